//! Members whose options name their tags and seeds.

use rumormill::EventKind;
use rumormill_tokio::simulation::simulate;
use rumormill_tokio::{Cluster, NodeOptions, NodeOptionsBuilder, StartError};

use super::MINUTE;

fn seeded(name: &str, bind: &str) -> NodeOptionsBuilder {
    NodeOptions::builder(name, bind).seeds(["ada:7946"])
}

#[test]
fn a_member_starts_with_its_tags_and_loads_its_maps_from_its_seed() {
    simulate(0..2, async |_| {
        let ada = Cluster::start(seeded("ada", "0.0.0.0:7946").build()?).await?;
        ada.map("flags").await?.set("dark-mode", "on")?;
        assert!(ada.is_ready(), "its only seed is the member itself");
        let mut events = ada.events();
        let options = seeded("bob", "0.0.0.0:7946").tags([("role", "web")]).build()?;
        let bob = Cluster::start(options).await?;
        assert_eq!(bob.map("flags").await?.get("dark-mode").unwrap(), "on");
        assert!(bob.is_ready());
        loop {
            if let EventKind::Joined { meta, .. } = events.next().await.unwrap().fact {
                assert_eq!(rumormill::Tags::of(&meta).get("role"), Some("web"));
                return Ok(());
            }
        }
    });
}

#[test]
fn a_member_that_starts_before_its_seed_becomes_ready_with_it() {
    simulate(0..1, async |sim| {
        let bob = Cluster::start(seeded("bob", "0.0.0.0:7946").build()?).await?;
        tokio::time::sleep(MINUTE).await;
        assert!(!bob.is_ready());
        let _ada = sim.start("ada").await;
        sim.wait_until(2 * MINUTE, || bob.is_ready()).await;
        Ok(())
    });
}

#[test]
fn a_taken_name_fails_the_start_and_frees_the_port() {
    simulate(0..1, async |sim| {
        let _ada = sim.start("ada").await;
        let _bob = Cluster::start(seeded("bob", "10.1.0.1:7946").build()?).await?;
        let error = Cluster::start(seeded("bob", "10.1.0.2:7946").build()?).await.unwrap_err();
        assert!(matches!(error, StartError::NameTaken { .. }), "{error}");
        Cluster::start(seeded("eve", "10.1.0.2:7946").build()?).await?;
        Ok(())
    });
}

#[test]
fn the_builder_refuses_bad_tags_and_seeds() {
    let builder = || NodeOptions::builder("ada", "127.0.0.1:0");
    for (key, len) in [("notes", 512), ("rm", 1)] {
        let error = builder().tags([(key, "n".repeat(len))]).build().unwrap_err();
        assert!(matches!(error, StartError::Tags(_)), "{error}");
    }
    let error = builder().seeds(["no-port"]).build().unwrap_err();
    assert!(matches!(error, StartError::BadAddress { .. }), "{error}");
}

#[test]
fn a_first_member_becomes_ready_once_its_seeds_name_lists_only_itself() {
    for has_stale_address in [false, true] {
        simulate(0..1, async |sim| {
            if has_stale_address {
                let _old = sim.start("old").await;
                sim.set_dns("seeds", &["old"]);
                sim.partition(&["old"]);
            }
            let options = NodeOptions::builder("ada", "0.0.0.0:7946").seeds(["seeds:7946"]);
            let ada = Cluster::start(options.build()?).await?;
            let flags = ada.map("flags").await?;
            tokio::time::sleep(MINUTE).await;
            assert!(ada.awaits_seed() && flags.is_incomplete());
            sim.set_dns("seeds", &["ada"]);
            sim.wait_until(MINUTE, || ada.is_ready()).await;
            Ok(())
        });
    }
}
