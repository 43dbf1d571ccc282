//! Entries that expire or have an owner, snapshots, and copies that are overfull.

use std::io::{self, ErrorKind};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rumormill_tokio::simulation::{Simulation, simulate};
use rumormill_tokio::{Cluster, Map, MapError};
use tokio::time::{Instant, sleep, timeout};

use super::{HOSTS, MINUTE, SECOND, start_joined};

/// Starts members that have joined each other and opened the map `flags`.
pub(super) async fn start_with_maps<const N: usize>(
    sim: &Simulation,
    hosts: [&str; N],
) -> ([Cluster; N], [Map; N]) {
    let (members, mut maps) = (start_joined(sim, hosts).await, Vec::new());
    for member in &members {
        maps.push(member.map("flags").await.unwrap());
    }
    (members, maps.try_into().unwrap())
}

pub(super) fn keys(map: &Map) -> Vec<String> {
    map.iter().map(|(key, _)| key).collect()
}

/// Log of one run.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl Log {
    fn count_lines(&self, part: &str) -> usize {
        String::from_utf8_lossy(&self.0.lock().unwrap()).matches(part).count()
    }
}

impl io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(super) fn figure(cluster: &Cluster, name: &str) -> u64 {
    let (figures, start) = (cluster.figures(), format!("rumormill_map_{name}{{map=\"flags\"}} "));
    figures.lines().find_map(|line| line.strip_prefix(&start)).unwrap().parse().unwrap()
}

/// Waits until a figure has a value. It checks only once a second, because rendering all figures is expensive.
async fn wait_for_figure(cluster: &Cluster, name: &str, value: u64, limit: Duration) {
    let start = Instant::now();
    while figure(cluster, name) != value {
        assert!(start.elapsed() < limit, "the figure {name} has not reached {value}");
        sleep(SECOND).await;
    }
}

fn forget_after_a_minute<const N: usize>(members: [&Cluster; N]) {
    for member in members {
        member.set_tombstone_limits(MINUTE, 1 << 20);
    }
}

#[test]
fn an_entry_expires_on_time_also_behind_a_partition_and_after_the_member_has_ended() {
    simulate(0..1, async |sim| {
        let ([ada, _bob, eve], maps) = start_with_maps(&sim, HOSTS).await;
        forget_after_a_minute([&ada]);
        let (start, ttl) = (Instant::now(), Duration::from_millis(5_300));
        for key in ["brief", "extended", "kept"] {
            maps[0].set_with_ttl(key, "v", ttl)?;
        }
        maps[0].set_with_ttl("never", "v", Duration::ZERO)?;
        maps[0].set_with_ttl("extended", "v", Duration::MAX)?;
        maps[0].set("kept", "v")?;
        sleep(SECOND).await;
        sim.partition(&["bob"]);
        sim.crash("eve").await;
        let mut watch = maps[1].watch();
        for key in ["brief", "extended", "kept"] {
            assert_eq!(watch.next().await, Some((key.to_owned(), Some("v".into()))));
        }
        assert_eq!(watch.next().await, Some(("brief".to_owned(), None)));
        assert!(start.elapsed().abs_diff(ttl) < Duration::from_millis(3), "{:?}", start.elapsed());
        assert!(maps.iter().all(|map| keys(map) == ["extended", "kept"]));
        drop(eve);
        sim.heal();
        wait_for_figure(&ada, "tombstones", 0, 15 * MINUTE).await;
        Ok(())
    });
}

#[test]
fn a_burst_of_entries_expires_at_once() {
    simulate(0..1, async |sim| {
        let ([_ada, bob], [at_ada, at_bob]) = start_with_maps(&sim, ["ada", "bob"]).await;
        (0..5_000).try_for_each(|key| at_ada.set_with_ttl(&key.to_string(), "v", 5 * SECOND))?;
        sleep(5 * SECOND - Duration::from_millis(2)).await;
        assert_eq!(at_bob.iter().count(), 5_000);
        sleep(Duration::from_millis(3)).await;
        assert_eq!(at_bob.iter().count(), 0);
        wait_for_figure(&bob, "bytes", 0, 2 * MINUTE).await;
        Ok(())
    });
}

#[test]
fn owned_entries_are_hidden_during_a_partition_and_return_without_a_write() {
    simulate(super::choose_seeds(1, 3), async |sim| {
        let (members, maps) = start_with_maps(&sim, HOSTS).await;
        maps.iter().zip(HOSTS).try_for_each(|(map, host)| map.set_owned(host, "load"))?;
        sim.wait_until(SECOND, || maps.iter().all(|map| keys(map) == HOSTS)).await;
        assert_eq!(maps[0].remove("eve"), Err(MapError::Owned));
        let mut watch = maps[0].watch();
        for _ in HOSTS {
            watch.next().await;
        }
        sim.partition(&["eve"]);
        assert_eq!(watch.next().await, Some(("eve".to_owned(), None)));
        assert_eq!(members[0].members().len(), 2);
        sleep(3 * MINUTE).await;
        assert!(keys(&maps[1]) == ["ada", "bob"] && keys(&maps[2]) == ["eve"]);

        let late = sim.start("late").await;
        late.join(&[members[0].local_addr()]).await?;
        assert_eq!(keys(&late.map("flags").await?), ["ada", "bob"]);

        sim.heal();
        assert_eq!(watch.next().await, Some(("eve".to_owned(), Some("load".into()))));
        sim.wait_until(2 * MINUTE, || maps.iter().all(|map| keys(map) == HOSTS)).await;
        assert!(timeout(MINUTE, watch.next()).await.is_err(), "an entry has flickered");
        assert!(members.iter().all(|member| figure(member, "writes_total") == 1));
        Ok(())
    });
}

#[test]
fn entries_of_a_dead_owner_free_their_memory_and_an_owner_that_was_cut_off_restores_its_own() {
    simulate(0..1, async |sim| {
        sim.set_time_limit(120 * MINUTE);
        let ([ada, bob, _eve], maps) = start_with_maps(&sim, HOSTS).await;
        forget_after_a_minute([&ada, &bob]);
        maps.iter().zip(HOSTS).try_for_each(|(map, host)| map.set_owned(host, "load"))?;
        sleep(SECOND).await;
        sim.crash("eve").await;
        sim.partition(&["bob"]);
        sleep(59 * MINUTE).await;
        assert_eq!([figure(&ada, "tombstones"), figure(&bob, "tombstones")], [2, 2]);
        sleep(4 * MINUTE).await;
        assert_eq!([figure(&ada, "tombstones"), figure(&bob, "tombstones")], [0, 0]);
        sim.heal();
        bob.join(&[ada.local_addr()]).await?;
        sleep(10 * SECOND).await;
        assert!(maps[..2].iter().all(|map| keys(map) == ["ada", "bob"]), "{maps:?}");
        Ok(())
    });
}

#[test]
fn an_owner_restores_what_was_removed_while_it_was_hidden_but_not_what_was_overwritten() {
    simulate(0..4, async |sim| {
        let (_members, [at_ada, at_bob]) = start_with_maps(&sim, ["ada", "bob"]).await;
        for key in ["removed", "released", "replaced"] {
            at_bob.set_owned(key, "bob")?;
        }
        sleep(SECOND).await;
        sim.partition(&["bob"]);
        sim.wait_until(MINUTE, || keys(&at_ada).is_empty()).await;
        at_ada.remove("removed")?;
        at_ada.set("replaced", "ada")?;
        at_bob.remove("released")?;
        sim.heal();
        sim.wait_until(2 * MINUTE, || at_bob.get("replaced") == Some("ada".into())).await;
        at_ada.remove("replaced")?;
        sleep(10 * SECOND).await;
        assert!(keys(&at_ada) == ["removed"] && keys(&at_bob) == ["removed"]);
        Ok(())
    });
}

#[test]
fn entries_of_an_earlier_boot_do_not_return_with_the_member() {
    simulate(0..6, async |sim| {
        let ([ada, bob], [at_ada, at_bob]) = start_with_maps(&sim, ["ada", "bob"]).await;
        at_bob.set_owned("old", "load")?;
        sim.wait_until(SECOND, || keys(&at_ada) == ["old"]).await;
        let mut watch = at_ada.watch();
        watch.next().await;
        match sim.seed() % 3 {
            0 => bob.leave().await,
            1 => sim.crash("bob").await,
            _ => {
                sim.crash("bob").await;
                sleep(MINUTE).await;
            }
        }
        let bob = sim.start("bob").await;
        let at_bob = bob.map("flags").await?;
        bob.join(&[ada.local_addr()]).await?;
        assert!(keys(&at_bob).is_empty());
        assert_eq!(watch.next().await, Some(("old".to_owned(), None)));
        assert!(timeout(MINUTE, watch.next()).await.is_err(), "the old entry has returned");
        at_bob.set_owned("new", "load")?;
        assert_eq!(watch.next().await, Some(("new".to_owned(), Some("load".into()))));
        Ok(())
    });
}

#[test]
fn a_snapshot_revives_no_removed_key_whether_or_not_its_tombstone_is_left() {
    simulate(0..8, async |sim| {
        let ([ada, bob], [at_ada, at_bob]) = start_with_maps(&sim, ["ada", "bob"]).await;
        forget_after_a_minute([&ada]);
        for key in ["changed", "kept", "removed"] {
            at_bob.set(key, "old")?;
        }
        at_bob.set_with_ttl("expired", "old", 2 * SECOND)?;
        at_bob.set_owned("owned", "old")?;
        let snapshot = at_bob.snapshot();
        bob.leave().await;
        at_ada.remove("removed")?;
        at_ada.set("changed", "new")?;
        sleep(3 * SECOND).await;
        if sim.seed() % 2 == 0 {
            // Only the hidden entry stays in memory.
            wait_for_figure(&ada, "tombstones", 1, 15 * MINUTE).await;
        }
        let mut seed = ada;
        if sim.seed() % 4 < 2 {
            // The only member that saw the removal is replaced by a member that has fetched its copy.
            let eve = sim.start("eve").await;
            eve.join(&[seed.local_addr()]).await?;
            eve.map("flags").await?;
            std::mem::replace(&mut seed, eve).leave().await;
        }
        let bob = sim.start("bob").await;
        let at_bob = if sim.seed() < 4 {
            let map = bob.restore_map("flags", &snapshot).await?;
            assert_eq!(keys(&map), ["changed", "kept", "removed"]);
            bob.join(&[seed.local_addr()]).await?;
            map
        } else {
            bob.join(&[seed.local_addr()]).await?;
            bob.restore_map("flags", &snapshot).await?
        };
        let expected = [("changed".to_owned(), "new".into()), ("kept".to_owned(), "old".into())];
        assert!(at_bob.iter().eq(expected.clone()), "{at_bob:?}");
        sleep(10 * SECOND).await;
        assert!(seed.map("flags").await?.iter().eq(expected));
        Ok(())
    });
}

#[test]
fn members_that_all_restart_from_snapshots_of_different_ages_agree_on_the_latest() {
    simulate(0..4, async |sim| {
        let ([ada, _bob], [at_ada, at_bob]) = start_with_maps(&sim, ["ada", "bob"]).await;
        forget_after_a_minute([&ada]);
        at_bob.set("removed", "v")?;
        let old = at_bob.snapshot();
        sleep(SECOND).await;
        at_ada.remove("removed")?;
        at_ada.set("added", "v")?;
        wait_for_figure(&ada, "tombstones", 0, 2 * MINUTE).await;
        let (new, mut maps) = (at_ada.snapshot(), Vec::new());
        sim.crash("ada").await;
        sim.crash("bob").await;
        let members = start_joined(&sim, HOSTS).await;
        // The member without a snapshot fetches the old state first.
        maps.push(members[1].restore_map("flags", &old).await?);
        maps.push(members[2].map("flags").await?);
        assert_eq!(keys(&maps[1]), ["removed"]);
        maps.push(members[0].restore_map("flags", &new).await?);
        assert_eq!(keys(&maps[2]), ["added"]);
        maps[0].set("later", "v")?;
        sim.wait_until(MINUTE, || maps.iter().all(|map| keys(map) == ["added", "later"])).await;
        Ok(())
    });
}

#[test]
fn a_snapshot_is_refused_if_damaged_of_another_map_or_too_late() {
    simulate(0..1, async |sim| {
        let (ada, bob) = (sim.start("ada").await, sim.start("bob").await);
        let map = ada.map("flags").await?;
        map.set("key", "value")?;
        let snapshot = map.snapshot();
        let refusal = ada.restore_map("flags", &snapshot).await.unwrap_err();
        assert_eq!(refusal.kind(), ErrorKind::AlreadyExists);
        let refusal = bob.restore_map("other", &snapshot).await.unwrap_err();
        assert!(refusal.to_string().contains("\"flags\""), "{refusal}");
        for index in 0..snapshot.len() {
            let mut damaged = snapshot.clone();
            damaged[index] ^= 2;
            for bytes in [&damaged[..], &snapshot[..index]] {
                let refusal = bob.restore_map("flags", bytes).await.unwrap_err();
                assert_eq!(refusal.kind(), ErrorKind::InvalidData);
            }
        }
        assert_eq!(keys(&bob.restore_map("flags", &snapshot).await?), ["key"]);
        Ok(())
    });
}

#[test]
fn copies_that_cannot_converge_say_so_until_keys_are_removed() {
    // Seed 1 is the harder case, so the short form runs that one.
    simulate(super::choose_seeds(1, 2).map(|index| 1 - index), async |sim| {
        let log = Log::default();
        let writer = log.clone();
        let subscriber = tracing_subscriber::fmt().with_writer(move || writer.clone()).finish();
        let _guard = tracing::subscriber::set_default(subscriber);
        let (members, maps) = start_with_maps(&sim, ["ada", "bob"]).await;
        sim.partition(&["ada"]);
        for (side, map) in maps.iter().enumerate() {
            (0..40).try_for_each(|key| map.set(&format!("{side}-{key}"), vec![0; 1 << 20]))?;
        }
        assert!(!maps.iter().any(Map::is_overfull));
        sim.heal();
        sim.wait_until(2 * MINUTE, || maps.iter().all(Map::is_overfull)).await;
        for _ in 0..35 {
            sleep(SECOND).await;
            assert!(members.iter().all(|member| figure(member, "overfull") == 1));
        }
        assert_eq!(log.count_lines("has no room for the writes of other members"), 2);
        assert_eq!(maps[0].set("more", "v"), Err(MapError::Full));
        assert_eq!(figure(&members[0], "writes_refused_total"), 1);

        // The broadcasts of these removals are lost in one run, so the other copy must fetch them while it is full.
        if sim.seed() == 1 {
            sim.partition(&["ada"]);
            sim.wait_until(MINUTE, || members[0].members().len() == 1).await;
        }
        (0..20).try_for_each(|key| maps[0].remove(&format!("0-{key}")))?;
        sleep(SECOND).await;
        sim.heal();
        sim.wait_until(2 * MINUTE, || members.iter().all(|it| it.members().len() == 2)).await;
        let has_converged =
            |member| (figure(member, "keys"), figure(member, "overfull")) == (60, 0);
        sim.wait_until(12 * SECOND, || members.iter().all(has_converged)).await;
        assert_eq!(keys(&maps[0]), keys(&maps[1]));
        Ok(())
    });
}
