//! Removals outlast partitions, within the limits that a program sets.

use std::time::Duration;

use rumormill_tokio::simulation::simulate;
use tokio::time::sleep;

use super::map_entries::figure;
use super::{HOSTS, MINUTE, SECOND, choose_seeds, start_joined};

/// Eve rewrites a key behind a partition, and Ada removes it later. Bob restarts, and so never learns that Eve exists.
#[test]
fn a_removal_wins_after_a_long_partition_in_which_a_member_has_restarted() {
    simulate(choose_seeds(1, 12), async |sim| {
        sim.set_time_limit(30 * MINUTE);
        let [ada, bob, eve] = start_joined(&sim, HOSTS).await;
        let (at_ada, at_eve) = (ada.map("flags").await?, eve.map("flags").await?);
        bob.map("flags").await?;
        sim.partition(&["eve"]);
        at_eve.set("session", "older")?;
        sleep(SECOND).await;
        at_ada.remove("session")?;
        sleep(MINUTE).await;
        bob.leave().await;
        let bob = sim.start("bob").await;
        bob.join(&[ada.local_addr()]).await?;
        let at_bob = bob.map("flags").await?;
        sleep(14 * MINUTE).await;
        sim.heal();
        sim.wait_until(5 * MINUTE, || at_eve.get("session").is_none()).await;
        sleep(10 * SECOND).await;
        assert_eq!([at_ada.get("session"), at_bob.get("session")], [None, None]);
        assert!([&ada, &bob, &eve].iter().all(|member| figure(member, "repairs_total") == 0));
        Ok(())
    });
}

#[test]
fn the_limits_of_tombstones_apply_to_open_maps_and_to_a_snapshot_that_is_restored_later() {
    simulate(0..1, async |sim| {
        let [ada, bob] = [sim.start("ada").await, sim.start("bob").await];
        let map = ada.map("flags").await?;
        assert_eq!(figure(&ada, "tombstones_cover_seconds"), 86_400);
        // These tombstones take more than the default of 8 MiB.
        let (week, bytes) = (Duration::from_secs(7 * 86_400), 16 << 20);
        ada.set_tombstone_limits(week, bytes);
        (0..15_000).try_for_each(|key| map.remove(&format!("{key:0500}")))?;
        bob.set_tombstone_limits(week, bytes);
        bob.restore_map("flags", &map.snapshot()).await?;
        sleep(2 * SECOND).await;
        for member in [&ada, &bob] {
            assert_eq!([figure(member, "tombstones"), figure(member, "bytes")], [15_000, 0]);
            assert_eq!(figure(member, "tombstones_cover_seconds"), week.as_secs());
        }
        ada.set_tombstone_limits(week, 1 << 20);
        sleep(2 * SECOND).await;
        assert!(figure(&ada, "tombstone_bytes") <= 1 << 20);
        assert!(figure(&ada, "tombstones_cover_seconds") < 60);
        Ok(())
    });
}
