//! When a map calls itself complete.

use rumormill_tokio::simulation::simulate;
use tokio::time::{Instant, sleep};

use super::map_entries::start_with_maps;
use super::*;

#[test]
fn a_joiner_that_is_cut_off_at_any_moment_has_the_values_or_is_incomplete() {
    simulate(0..8, async |sim| {
        let (_members, maps) = start_with_maps(&sim, ["ada", "bob"]).await;
        maps[0].set("key", [1; 2_000])?;
        let eve = sim.start("eve").await;
        let map = eve.map("flags").await?;
        sim.set_delay("eve", SECOND / 50);
        let cut_off = async {
            sim.wait_until(SECOND, || eve.members().len() > 1).await;
            sleep(Duration::from_millis(20 * sim.seed())).await;
            sim.partition(&["eve"]);
        };
        let start = Instant::now();
        tokio::join!(eve.join_hosts(["ada:7946"]), cut_off).0?;
        // This includes the time after eve has declared the others dead.
        while start.elapsed() < MINUTE {
            assert!(map.is_incomplete() || map.get("key").is_some());
            sleep(SECOND).await;
        }
        sim.heal();
        sim.wait_until(2 * MINUTE, || !map.is_incomplete()).await;
        assert!(map.get("key").is_some());
        Ok(())
    });
}

#[test]
fn one_silent_member_keeps_a_map_incomplete_until_it_answers_or_dies() {
    simulate(0..2, async |sim| {
        let [ada, _bob, eve] = start_joined(&sim, HOSTS).await;
        ada.map("flags").await?.set("key", "value")?;
        sleep(2 * SECOND).await;
        // Indirect probes through bob keep ada alive.
        sim.cut("ada", "eve");
        let start = Instant::now();
        let map = eve.map("flags").await?;
        assert!(map.is_incomplete() && start.elapsed() < 11 * SECOND);
        let answers = sim.seed() == 0;
        if answers {
            sim.heal();
        } else {
            sim.crash("ada").await;
        }
        sim.wait_until(MINUTE, || !map.is_incomplete()).await;
        assert_eq!(map.get("key").is_some(), answers);
        Ok(())
    });
}

#[test]
fn a_loaded_map_stays_complete_whenever_a_newcomer_dies() {
    simulate(0..8, async |sim| {
        let ([ada], [map]) = start_with_maps(&sim, ["ada"]).await;
        sleep(SECOND).await;
        let bob = sim.start("bob").await;
        bob.map("flags").await?.set_owned("bob", [1; 2_000])?;
        sim.set_delay("bob", SECOND / 50);
        let joiner = bob.clone();
        sim.spawn("bob", async move { joiner.join_hosts(["ada:7946"]).await });
        sim.wait_until(SECOND, || ada.members().len() == 2).await;
        sleep(Duration::from_millis(25 * sim.seed())).await;
        sim.partition(&["bob"]);
        sim.crash("bob").await;
        for _ in 0..40 {
            assert!(!map.is_incomplete());
            sleep(SECOND).await;
        }
        let eve = sim.start("eve").await;
        ada.join(&[eve.local_addr()]).await?;
        assert!(!map.is_incomplete(), "a later join waits for the dead newcomer");
        Ok(())
    });
}

#[test]
fn newcomers_that_have_found_only_each_other_load_again_when_the_cluster_finds_them() {
    simulate(0..2, async |sim| {
        let ([ada], [old]) = start_with_maps(&sim, ["ada"]).await;
        old.set("key", vec![1; 50_000])?;
        sleep(SECOND).await;
        let (_members, maps) = start_with_maps(&sim, ["bob", "eve"]).await;
        sim.set_bandwidth("ada", 256_000);
        ada.join_hosts(["bob:7946"]).await?;
        assert!(maps[0].is_incomplete());
        sim.wait_until(MINUTE, || !maps[0].is_incomplete()).await;
        assert!(maps[0].get("key").is_some());
        Ok(())
    });
}

async fn start_with_seed_timeout(name: &str, seconds: u32) -> Cluster {
    let options = rumormill_tokio::NodeOptions::builder(name, "0.0.0.0:7946");
    Cluster::start(options.seed_timeout(seconds * SECOND).build().unwrap()).await.unwrap()
}

#[test]
fn a_map_stays_incomplete_until_a_seed_answers_or_another_member_appears() {
    for address in ["10.7.0.1:7946", "10.7.0.2:7946"] {
        simulate(0..1, async |sim| {
            let ada = sim.start("ada").await;
            let map = ada.map("flags").await?;
            assert!(ada.join_hosts(["10.7.0.1:7946"]).await.is_err());
            sleep(10 * MINUTE).await;
            assert!(ada.awaits_seed() && map.is_incomplete() && !ada.is_ready());
            assert!(ada.map("later").await?.is_incomplete());
            let bob = Cluster::start(rumormill_tokio::NodeOptions::quick("bob", address)?).await?;
            bob.map("flags").await?.set("key", "value")?;
            bob.join_hosts(["ada:7946"]).await?;
            sim.wait_until(MINUTE, || ada.is_ready()).await;
            assert!(!ada.awaits_seed() && !map.is_incomplete() && map.get("key").is_some());
            Ok(())
        });
    }
}

#[test]
fn a_first_member_waits_until_its_timeout_for_its_seeds_however_often_it_joins() {
    for (seed, seconds) in [("10.7.0.1:7946", 30), ("bob:7946", 20), ("bob:7946", 45)] {
        simulate(0..1, async |sim| {
            let ada = start_with_seed_timeout("ada", seconds).await;
            let map = ada.map("flags").await?;
            let start = Instant::now();
            while start.elapsed() < 15 * SECOND {
                assert!(ada.join_hosts([seed]).await.is_err() && map.is_incomplete());
                sleep(SECOND).await;
            }
            sim.wait_until(MINUTE, || !map.is_incomplete()).await;
            assert_eq!((start.elapsed().as_secs(), ada.awaits_seed()), (seconds.into(), true));
            assert!(ada.is_ready());
            let options = rumormill_tokio::NodeOptions::quick("bob", "10.7.0.1:7946")?;
            let bob = Cluster::start(options).await?;
            bob.join_hosts(["ada:7946"]).await?;
            sim.wait_until(MINUTE, || !ada.awaits_seed() && !map.is_incomplete()).await;
            Ok(())
        });
    }
}

#[test]
fn neither_a_founder_nor_an_established_member_waits_for_a_seed() {
    simulate(0..1, async |sim| {
        let ada = sim.start("ada").await;
        let map = ada.map("flags").await?;
        ada.join_hosts(["ada:7946"]).await?;
        assert!(!map.is_incomplete() && !ada.awaits_seed());
        let bob = sim.start("bob").await;
        bob.join_hosts(["ada:7946"]).await?;
        assert!(ada.join_hosts(["10.7.0.1:7946"]).await.is_err());
        assert!(!map.is_incomplete() && !ada.awaits_seed());
        Ok(())
    });
}

#[test]
fn a_lone_holder_that_is_in_service_stays_complete_when_it_joins_an_absent_peer() {
    simulate(0..1, async |sim| {
        let ada = sim.start("ada").await;
        let map = ada.map("flags").await?;
        sleep(MINUTE).await;
        for seed in ["10.9.9.9:7946", "ada:7946", "10.9.9.9:7946"] {
            let _ = ada.join_hosts([seed]).await;
            assert!(!map.is_incomplete());
        }
        assert!(ada.awaits_seed());
        Ok(())
    });
}

#[test]
fn a_founder_is_complete_again_when_a_newcomer_that_it_cannot_reach_has_gone() {
    simulate(0..2, async |sim| {
        let ada = start_with_seed_timeout("ada", 30).await;
        let map = ada.map("flags").await?;
        assert!(ada.join(&["10.9.9.9:7946".parse()?]).await.is_err());
        sleep(MINUTE).await;
        let bob = sim.start("bob").await;
        bob.map("flags").await?;
        sim.spawn("bob", async move { (bob.join_hosts(["ada:7946"]).await, sleep(MINUTE).await) });
        while ada.members().len() < 2 {
            sleep(SECOND / 1_000).await;
        }
        sim.cut("ada", "bob");
        sim.wait_until(SECOND, || map.is_incomplete()).await;
        sim.crash("bob").await;
        sim.wait_until(MINUTE, || !map.is_incomplete()).await;
        Ok(())
    });
}

#[test]
fn a_newcomer_that_has_waited_long_for_its_seed_does_not_take_itself_for_the_founder() {
    simulate(0..2, async |sim| {
        let (ada, bob) = (sim.start("ada").await, start_with_seed_timeout("bob", 30).await);
        ada.map("flags").await?.set("key", "value")?;
        sim.partition(&["bob"]);
        let map = bob.map("flags").await?;
        assert!(bob.join_hosts(["ada:7946"]).await.is_err());
        sim.wait_until(MINUTE, || !map.is_incomplete()).await;
        sim.heal();
        sim.block_udp("bob");
        sim.wait_until(MINUTE, || bob.members().len() == 2).await;
        sim.partition(&["bob"]);
        sleep(MINUTE).await;
        assert!(map.is_incomplete());
        Ok(())
    });
}
