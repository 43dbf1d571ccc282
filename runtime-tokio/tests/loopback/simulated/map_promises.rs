//! What the documentation of `Map` promises, under bursts, restarts and partitions.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rumormill::Channel;
use rumormill_tokio::simulation::{Simulation, simulate};
use rumormill_tokio::{Bytes, Map};
use tokio::time::{sleep, timeout};

use super::map_entries::{keys, start_with_maps};
use super::{HOSTS, MINUTE, SECOND};

type Entries = BTreeMap<String, Bytes>;

/// Keeps a copy of the map by a watch that reads slowly.
fn mirror(sim: &Simulation, host: &str, map: &Map) -> Arc<Mutex<Entries>> {
    let (entries, mut watch) = (Arc::<Mutex<Entries>>::default(), map.watch());
    let copy = Arc::clone(&entries);
    sim.spawn(host, async move {
        while let Some((key, value)) = watch.next().await {
            match value {
                Some(value) => copy.lock().unwrap().insert(key, value),
                None => copy.lock().unwrap().remove(&key),
            };
            sleep(Duration::from_millis(20)).await;
        }
    });
    entries
}

#[test]
fn the_last_write_wins_and_slow_watches_miss_no_key_under_bursts_restarts_and_partitions() {
    simulate(super::choose_seeds(1, 4), async |sim| {
        let (mut members, mut maps) = start_with_maps(&sim, HOSTS).await;
        let mut mirrors = [0, 1, 2].map(|index| mirror(&sim, HOSTS[index], &maps[index]));
        let mut expected = Entries::new();
        for round in 0..12 {
            let index = sim.random(3);
            match sim.random(4) {
                0 => sim.partition(&[HOSTS[index]]),
                1 => sim.set_loss(HOSTS[index], 30),
                2 => sim.heal(),
                _ => {
                    // The member restarts from a snapshot, since it may be the only one with some writes.
                    let snapshot = maps[index].snapshot();
                    sim.crash(HOSTS[index]).await;
                    members[index] = sim.start(HOSTS[index]).await;
                    maps[index] = members[index].restore_map("flags", &snapshot).await?;
                    mirrors[index] = mirror(&sim, HOSTS[index], &maps[index]);
                    let _ = members[index].join_hosts(HOSTS.map(|it| format!("{it}:7946"))).await;
                }
            }
            for (writer, map) in maps.iter().enumerate() {
                for write in 0..[3, 30, 600][sim.random(3)] {
                    let key = format!("key-{}", sim.random(100));
                    let value =
                        format!("{round} {writer} {write} ").repeat(1 + write % 7 / 6 * 200);
                    if sim.random(3) == 0 {
                        map.remove(&key)?;
                        expected.remove(&key);
                    } else {
                        map.set(&key, &value)?;
                        assert_eq!(map.get(&key).unwrap(), value);
                        expected.insert(key, value.into());
                    }
                }
                sleep(SECOND).await;
            }
        }
        sim.heal();
        let is_right = |mirror: &Arc<Mutex<Entries>>| *mirror.lock().unwrap() == expected;
        sim.wait_until(3 * MINUTE, || mirrors.iter().all(is_right)).await;
        assert!(maps.iter().all(|map| map.iter().eq(expected.clone())));
        Ok(())
    });
}

#[test]
fn a_write_arrives_within_milliseconds_and_a_burst_outlives_its_writer() {
    simulate(0..3, async |sim| {
        let ([ada, bob, eve], maps) = start_with_maps(&sim, HOSTS).await;
        sleep(SECOND).await;
        maps[0].set("first", "v")?;
        sleep(Duration::from_millis(20)).await;
        assert!(maps.iter().all(|map| keys(map) == ["first"]));

        (0..12_000).try_for_each(|key| maps[0].set(&key.to_string(), "v"))?;
        ada.leave().await;
        let has_all = |map: &Map| map.iter().count() == 12_001;
        assert!(maps[1..].iter().any(has_all));
        sleep(5 * SECOND).await;
        assert!(maps[1..].iter().all(has_all));

        bob.leave().await;
        eve.leave().await;
        assert!(keys(&sim.start("ada").await.map("flags").await?).is_empty());
        Ok(())
    });
}

#[test]
fn a_later_removal_beats_a_write_behind_a_partition_of_nine_minutes() {
    simulate(0..1, async |sim| {
        let (_members, maps) = start_with_maps(&sim, ["ada", "bob"]).await;
        sim.partition(&["ada"]);
        maps[0].set("removed", "v")?;
        maps[0].set("kept", "v")?;
        sleep(SECOND).await;
        maps[1].remove("removed")?;
        sleep(9 * MINUTE).await;
        sim.heal();
        sim.wait_until(MINUTE, || maps.iter().all(|map| keys(map) == ["kept"])).await;
        Ok(())
    });
}

#[test]
fn every_search_through_a_watch_finds_an_existing_key() {
    simulate(0..1, async |sim| {
        let (_ada, [map]) = start_with_maps(&sim, ["ada"]).await;
        ["a", "b", "c"].into_iter().try_for_each(|key| map.set(key, ""))?;
        for wanted in ["a", "a", "a", "b", "c", "a", "c", "b"] {
            let mut watch = map.watch();
            while timeout(3 * SECOND, watch.next()).await?.unwrap().0 != wanted {}
        }
        Ok(())
    });
}

#[test]
fn ownership_ends_even_if_the_owner_never_sees_the_replacement() {
    simulate(0..2, async |sim| {
        let (_members, maps) = start_with_maps(&sim, HOSTS).await;
        maps[0].set_owned("removed", "old")?;
        maps[0].set_owned("expired", "old")?;
        sleep(SECOND).await;
        maps[1].set("removed", "new")?;
        maps[1].remove("removed")?;
        maps[1].set_with_ttl("expired", "new", Duration::from_millis(1))?;
        sleep(5 * SECOND).await;
        assert!(maps.iter().all(|map| keys(map).is_empty()));
        Ok(())
    });
}

#[test]
fn a_backlog_of_messages_from_one_member_does_not_hold_up_the_values_of_another() {
    simulate(super::choose_seeds(1, 6), async |sim| {
        let ([ada, bob, _eve], maps) = start_with_maps(&sim, HOSTS).await;
        let mut events = bob.events();
        sim.spawn("bob", async move {
            while events.next().await.is_some() {
                sleep(SECOND / 50).await;
            }
        });
        for _ in 0..4_000 {
            ada.send(&bob.name(), Channel(1), b"work").await?;
        }
        for key in ["first", "second", "third"] {
            sleep(SECOND).await;
            maps[2].set(key, [1; 8_000])?;
            sim.wait_until(SECOND * 3 / 2, || maps[1].get(key).is_some()).await;
        }
        Ok(())
    });
}

#[test]
fn the_tags_of_maps_are_not_among_the_tags_of_the_user() {
    simulate(0..1, async |sim| {
        let ([ada], _maps) = start_with_maps(&sim, ["ada"]).await;
        ada.set_tags([("index", "7")])?;
        let member = &ada.members()[0];
        assert!(member.tags().iter().count() > 1);
        assert!(member.user_tags().eq([("index", "7")]));
        Ok(())
    });
}
