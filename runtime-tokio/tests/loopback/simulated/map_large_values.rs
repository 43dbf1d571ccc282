//! Values that exceed a datagram, which are broadcast only while that is cheap.

use rumormill_tokio::Cluster;
use rumormill_tokio::simulation::simulate;
use tokio::time::sleep;

use super::{MINUTE, SECOND, open_maps, start_many};

fn count_datagram_bytes(member: &Cluster) -> u64 {
    member.call(|node, _| node.stats().bytes_sent)
}

#[test]
fn values_of_a_few_kilobytes_arrive_before_a_later_small_one() {
    simulate(0..2, async |sim| {
        let members = start_many::<4>(&sim).await;
        members[0].broadcast_large_values();
        let maps = open_maps(&members).await;
        (0..20).try_for_each(|key| maps[0].set(&key.to_string(), [7; 2_000]))?;
        maps[0].set("largest", vec![7; 16 << 10])?;
        maps[0].set("ready", "yes")?;
        sim.wait_until(MINUTE, || maps.iter().all(|map| map.get("ready").is_some())).await;
        assert!(maps.iter().all(|map| map.iter().count() == 22));
        Ok(())
    });
}

#[test]
fn a_map_of_a_minority_does_not_send_them_to_everybody() {
    simulate(0..1, async |sim| {
        let members = start_many::<5>(&sim).await;
        members[0].broadcast_large_values();
        let maps = open_maps(&members[..2]).await;
        let before = count_datagram_bytes(&members[0]);
        maps[0].set("key", [7; 16_000])?;
        sim.wait_until(SECOND, || maps[1].get("key").is_some()).await;
        assert!(count_datagram_bytes(&members[0]) - before < 16_000);
        Ok(())
    });
}

#[test]
fn a_hot_key_builds_no_queue_on_a_narrow_link() {
    simulate(0..2, async |sim| {
        let members = start_many::<2>(&sim).await;
        members[0].broadcast_large_values();
        let maps = open_maps(&members).await;
        sim.set_bandwidth("m00", 400_000);
        for round in 0..100 {
            maps[0].set("key", [round; 10_000])?;
            sleep(SECOND / 10).await;
        }
        sim.wait_until(2 * SECOND, || maps[1].get("key") == maps[0].get("key")).await;
        Ok(())
    });
}

#[test]
fn bursts_are_fetched_once_a_slow_member_has_acknowledged_one_late() {
    simulate(0..2, async |sim| {
        let members = start_many::<2>(&sim).await;
        members[0].broadcast_large_values();
        let maps = open_maps(&members).await;
        sim.set_bandwidth("m01", 256_000);
        for is_broadcast in [true, false] {
            let before = count_datagram_bytes(&members[0]);
            (0..5).try_for_each(|key| maps[0].set(&key.to_string(), [7; 8_000]))?;
            sleep(15 * SECOND).await;
            assert_eq!(count_datagram_bytes(&members[0]) - before > 40_000, is_broadcast);
        }
        Ok(())
    });
}

#[test]
fn large_values_are_fetched_by_default() {
    simulate(0..1, async |sim| {
        let members = start_many::<2>(&sim).await;
        let maps = open_maps(&members).await;
        let before = count_datagram_bytes(&members[0]);
        maps[0].set("key", [7; 8_000])?;
        sim.wait_until(SECOND, || maps[1].get("key").is_some()).await;
        assert!(count_datagram_bytes(&members[0]) - before < 8_000);
        Ok(())
    });
}

#[test]
fn a_burst_that_must_be_fetched_anyway_is_not_broadcast_too() {
    for (keys, is_broadcast) in [("ab", true), ("aa", false), ("abcdefghij", false)] {
        simulate(0..1, async |sim| {
            let members = start_many::<2>(&sim).await;
            let maps = open_maps(&members).await;
            // Writes from before the call must not count as part of the burst.
            maps[0].set("earlier", vec![7; 100_000])?;
            sleep(5 * SECOND).await;
            members[0].broadcast_large_values();
            let before = count_datagram_bytes(&members[0]);
            keys.chars().try_for_each(|key| maps[0].set(&key.to_string(), [7; 8_000]))?;
            sim.wait_until(SECOND, || maps[1].iter().count() == maps[0].iter().count()).await;
            assert_eq!(count_datagram_bytes(&members[0]) - before > 8_000, is_broadcast, "{keys}");
            Ok(())
        });
    }
}

#[test]
fn a_leaver_hands_over_the_large_values_that_are_still_in_transit() {
    simulate(0..2, async |sim| {
        let members = start_many::<3>(&sim).await;
        members[0].broadcast_large_values();
        let maps = open_maps(&members).await;
        sim.set_bandwidth("m00", 1_000_000);
        for key in 0..6 {
            maps[0].set(&key.to_string(), [7; 8_000])?;
            sleep(SECOND / 500).await;
        }
        members[0].leave_within(MINUTE).await?;
        sim.crash("m00").await;
        sim.wait_until(MINUTE, || maps[1..].iter().all(|map| map.iter().count() == 6)).await;
        Ok(())
    });
}
