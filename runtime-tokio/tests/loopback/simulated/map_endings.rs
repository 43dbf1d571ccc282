//! What a map says about itself when its member stops or leaves.

use rumormill_tokio::simulation::simulate;
use tokio::time::sleep;

use super::{MINUTE, SECOND, open_maps, start_joined};

#[test]
fn a_map_whose_cluster_was_dropped_is_incomplete() {
    simulate(0..2, async |sim| {
        let [ada, bob] = start_joined(&sim, ["ada", "bob"]).await;
        let (_flags, copy) = (ada.map("flags").await?, bob.map("flags").await?);
        assert!(!copy.is_incomplete());
        drop(bob);
        sleep(SECOND).await;
        assert!(copy.is_incomplete());
        Ok(())
    });
}

#[test]
fn a_loaded_map_is_still_complete_after_a_leave() {
    simulate(0..1, async |sim| {
        let ada = sim.start("ada").await;
        let flags = ada.map("flags").await?;
        flags.set("dark-mode", "on")?;
        assert_eq!(ada.leave_within(8 * SECOND).await.unwrap_err().maps, ["flags"]);
        assert!(!flags.is_incomplete());
        Ok(())
    });
}

#[test]
fn the_last_member_loses_nothing_with_its_owned_entries() {
    simulate(0..1, async |sim| {
        let ada = sim.start("ada").await;
        ada.map("loads").await?.set_owned("ada", "0.7")?;
        Ok(ada.leave_within(8 * SECOND).await?)
    });
}

#[test]
fn a_member_that_is_cut_off_reports_the_loss_of_a_removal() {
    simulate(0..2, async |sim| {
        let members = start_joined(&sim, ["ada", "bob"]).await;
        let maps = open_maps(&members).await;
        maps[0].set("dark-mode", "on")?;
        sleep(SECOND).await;
        sim.partition(&["bob"]);
        sleep(2 * MINUTE).await;
        maps[1].remove("dark-mode")?;
        assert_eq!(members[1].leave_within(8 * SECOND).await.unwrap_err().maps, ["flags"]);
        Ok(())
    });
}

/// A program that saves a snapshot only after a failed leave would otherwise restore the removed key at its next start.
#[test]
fn the_last_member_reports_the_removal_of_a_restored_key() {
    simulate(0..1, async |sim| {
        let first = sim.start("ada").await;
        let flags = first.map("flags").await?;
        flags.set("dark-mode", "on")?;
        first.leave().await;
        let second = sim.start("ada").await;
        second.restore_map("flags", &flags.snapshot()).await?.remove("dark-mode")?;
        assert_eq!(second.leave_within(8 * SECOND).await.unwrap_err().maps, ["flags"]);
        Ok(())
    });
}

#[test]
fn a_leave_whose_future_is_dropped_still_hands_the_map_over() {
    simulate(0..2, async |sim| {
        let members = start_joined(&sim, ["ada", "bob"]).await;
        let maps = open_maps(&members).await;
        maps[0].set("large", vec![7; 100_000])?;
        tokio::time::timeout(SECOND / 1_000, members[0].leave()).await.unwrap_err();
        sim.wait_until(MINUTE, || members[1].members().len() == 1).await;
        assert!(maps[1].get("large").is_some());
        Ok(members[0].leave_within(SECOND).await?)
    });
}
