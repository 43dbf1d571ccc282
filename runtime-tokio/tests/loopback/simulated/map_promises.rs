//! What the documentation of `Map` promises, under bursts, restarts and partitions.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rumormill_tokio::simulation::{Simulation, simulate};
use rumormill_tokio::{Bytes, Map};
use tokio::time::sleep;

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
    simulate(0..4, async |sim| {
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
