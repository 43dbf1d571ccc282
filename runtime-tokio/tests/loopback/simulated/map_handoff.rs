//! Maps whose members leave together, or go away while others load.

use std::time::Duration;

use rumormill_tokio::Map;
use rumormill_tokio::simulation::simulate;
use tokio::time::{Instant, sleep};

use super::map_entries::start_with_maps;
use super::{HOSTS, MINUTE, SECOND, choose_seeds, open_maps, start_many};

/// Time in which a leaving member must learn that a member has its values, although the links are congested.
const CONFIRMED_WITHIN: Duration = Duration::from_secs(2);

fn list_keys(prefix: &str, count: usize) -> impl Iterator<Item = String> {
    (0..count).map(move |key| format!("{prefix}{key}"))
}

fn fill(map: &Map, prefix: &str, count: usize, len: usize) {
    list_keys(prefix, count).for_each(|key| map.set(&key, vec![7; len]).unwrap());
}

#[test]
fn every_loss_is_reported_and_a_handoff_with_enough_time_succeeds() {
    let mut losses = 0;
    // With seed 872, a member that stays fetches from a leaving member at the moment of its exit.
    simulate(choose_seeds(20, 2_000).chain([872]), async |sim| {
        let hosts = ["ada", "bob", "eve", "new", "newer"];
        let (members, maps) = start_with_maps(&sim, HOSTS).await;
        let mut members = Vec::from(members);
        let mut maps = Vec::from(maps);
        fill(&maps[0], "old", 40, 4_000);
        sleep(SECOND).await;
        for host in &hosts[3..] {
            let member = sim.start(host).await;
            maps.push(member.map("flags").await?);
            members.push(member.clone());
            sim.spawn(host, async move { member.join_hosts(["ada:7946"]).await });
        }
        for host in hosts {
            sim.set_bandwidth(host, [256_000, 1_000_000, 8_000_000][sim.random(3)]);
        }
        sleep(Duration::from_millis(sim.random(1_000) as u64)).await;

        let survivor = sim.random(5);
        let (staying, leaving): (Vec<_>, Vec<_>) =
            (0..5).partition(|&index| index == survivor || sim.random(5) == 0);
        let limit = [SECOND / 20, SECOND, 4 * SECOND, MINUTE, MINUTE][sim.random(5)];
        let mut tasks = Vec::new();
        for &index in &leaving {
            // The second round supersedes the first, so other members receive the values beyond a gap.
            fill(&maps[index], hosts[index], 3, 100);
            fill(&maps[index], hosts[index], 3, [100, 2_000][sim.random(2)]);
            let member = members[index].clone();
            let sim = sim.clone();
            tasks.push(tokio::spawn(async move {
                let result = member.hand_off(limit).await;
                if limit < MINUTE {
                    sim.crash(hosts[index]).await;
                } else {
                    member.leave().await;
                }
                result.is_err()
            }));
        }
        let new_keys = leaving.iter().flat_map(|&index| list_keys(hosts[index], 3));
        let keys: Vec<_> = new_keys.chain(list_keys("old", 40)).collect();
        // This runs for every 10 ms of virtual time, so it stops at the first missing key.
        let has_all = |&index: &usize| keys.iter().all(|key| maps[index].get(key).is_some());
        let mut was_safe = false;
        if limit < MINUTE {
            sleep(limit.saturating_sub(CONFIRMED_WITHIN)).await;
            was_safe = staying.iter().any(has_all);
        }
        let mut is_reported = false;
        for task in tasks {
            is_reported |= task.await?;
        }
        if is_reported {
            assert!(limit < MINUTE, "a minute is enough for a member that stays to get everything");
            assert!(!was_safe, "a loss is reported although a member that stays had everything");
            losses += u32::from(!staying.iter().any(has_all));
        } else {
            sim.wait_until(2 * MINUTE, || staying.iter().all(has_all)).await;
        }
        Ok(())
    });
    let is_one_seed = std::env::var_os("RUMORMILL_SEED").is_some();
    assert!(losses > 0 || is_one_seed, "no seed has tested the report of a loss");
}

#[test]
fn members_that_leave_together_wait_for_their_successor() {
    simulate(0..3, async |sim| {
        let ([ada, bob, _eve], maps) = start_with_maps(&sim, HOSTS).await;
        sim.set_bandwidth("eve", 500_000);
        fill(&maps[0], "key", 100, 5_000);
        tokio::join!(ada.leave(), bob.leave());
        assert_eq!(maps[2].iter().count(), 100);
        Ok(())
    });
}

#[test]
fn a_cluster_that_shuts_down_reports_the_loss_and_does_not_linger() {
    simulate(0..3, async |sim| {
        let ([ada, bob], maps) = start_with_maps(&sim, ["ada", "bob"]).await;
        maps[0].set("key", "value")?;
        sleep(SECOND).await;
        let start = Instant::now();
        let (first, second) = tokio::join!(ada.hand_off(SECOND), bob.hand_off(SECOND));
        assert_eq!(first.unwrap_err().maps, ["flags"]);
        assert!(second.is_err());
        tokio::join!(ada.leave(), bob.leave());
        assert!(start.elapsed() < 4 * SECOND);
        Ok(())
    });
}

#[test]
fn loading_on_a_narrow_link_lasts_until_all_values_have_arrived() {
    // The link carries the megabyte in 33 s. A value of 250 kB takes longer than the first timeout of a fetch.
    for (count, len, limit) in [(1_000, 1_000, 45), (4, 250_000, 75)] {
        simulate(0..2, async |sim| {
            let (_members, maps) = start_with_maps(&sim, ["ada", "bob"]).await;
            fill(&maps[0], "key", count, len);
            sleep(MINUTE).await;
            let eve = sim.start("eve").await;
            let map = eve.map("flags").await?;
            sim.set_bandwidth("eve", 256_000);
            let start = Instant::now();
            eve.join_hosts(["ada:7946"]).await?;
            assert_eq!((map.iter().count(), map.is_incomplete()), (count, false));
            assert!((31..limit).contains(&start.elapsed().as_secs()), "{:?}", start.elapsed());
            Ok(())
        });
    }
}

#[test]
fn a_map_whose_source_is_lost_is_incomplete_until_the_source_returns() {
    simulate(0..2, async |sim| {
        let (_ada, [source]) = start_with_maps(&sim, ["ada"]).await;
        fill(&source, "key", 100, 5_000);
        let bob = sim.start("bob").await;
        let map = bob.map("flags").await?;
        sim.set_bandwidth("bob", 256_000);
        let lose_source = async {
            sleep(3 * SECOND).await;
            sim.partition(&["ada"]);
        };
        tokio::join!(bob.join_hosts(["ada:7946"]), lose_source).0?;
        assert!(map.is_incomplete() && map.iter().count() < 100);
        sim.heal();
        sim.wait_until(MINUTE, || !map.is_incomplete()).await;
        assert_eq!(map.iter().count(), 100);
        Ok(())
    });
}

#[test]
fn a_handoff_asks_few_members_and_further_ones_when_those_are_gone() {
    simulate(choose_seeds(1, 5), async |sim| {
        let members = start_many::<20>(&sim).await;
        let maps = open_maps(&members).await;
        fill(&maps[0], "small", 1, 10);
        sleep(SECOND).await;
        let count_sent = || members[0].call(|node, _| node.stats().packets_sent);
        let before = count_sent();
        members[0].hand_off(SECOND / 20).await?;
        assert!(count_sent() - before < 19, "not everybody is asked");
        sleep(SECOND).await;
        assert!(count_sent() - before < 60, "nobody is asked again");

        // Everybody must hear of a last write that is not broadcast.
        fill(&maps[1], "large", 1, 20_000);
        members[1].hand_off(SECOND).await?;
        sim.wait_until(SECOND / 10, || maps.iter().all(|map| map.get("large0").is_some())).await;

        sim.partition(&["m02", "m03", "m04", "m05"]);
        for member in &members[2..5] {
            member.hand_off(SECOND).await?;
        }
        Ok(())
    });
}

#[test]
fn nothing_is_lost_when_27_of_30_members_leave_at_once() {
    simulate(choose_seeds(1, 10), async |sim| {
        let members = start_many::<30>(&sim).await;
        let maps = open_maps(&members).await;
        let mut leaves = tokio::task::JoinSet::new();
        for (member, map) in members.iter().cloned().zip(&maps).skip(3) {
            map.set(&member.name().to_string(), vec![7; [60, 8_000, 20_000][sim.random(3)]])?;
            leaves.spawn(async move { member.leave_within(25 * SECOND).await });
        }
        leaves.join_all().await.into_iter().try_for_each(|outcome| outcome)?;
        sim.wait_until(MINUTE, || maps[..3].iter().all(|map| map.iter().count() == 27)).await;
        Ok(())
    });
}
