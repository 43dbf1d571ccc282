//! Members find each other's maps, with and without room in their tags.

use rumormill::EventKind;
use rumormill_tokio::simulation::simulate;
use rumormill_tokio::{Cluster, ElectionMethod};
use tokio::time::{Instant, sleep};

use super::{HOSTS, MINUTE, SECOND, start_joined};

fn own_meta(cluster: &Cluster) -> Vec<u8> {
    cluster.call(|node, _| node.local().meta.to_vec())
}

#[test]
fn a_map_opens_with_what_its_creator_wrote_a_moment_ago() {
    simulate(0..12, async |sim| {
        let members = start_joined(&sim, HOSTS).await;
        if sim.seed() % 2 == 1 {
            sim.set_loss("bob", 15);
        }
        for round in 0..6 {
            let (name, writer) = (format!("map-{round}"), sim.random(3));
            members[writer].map(&name).await?.set("key", "value")?;
            let opened = members[(writer + 1) % 3].map(&name).await?;
            assert_eq!(opened.get("key"), Some("value".into()), "round {round}");
        }
        Ok(())
    });
}

#[test]
fn hundreds_of_maps_leave_all_room_for_tags_and_reach_a_restarted_member() {
    simulate(0..2, async |sim| {
        let [ada, bob] = start_joined(&sim, ["ada", "bob"]).await;
        let mut events = bob.events();
        let (names, start) = ((0..200).map(|number| format!("tenant-{number}")), Instant::now());
        for name in names.clone() {
            ada.map(&name).await?.set("name", &name)?;
        }
        assert!(start.elapsed() < 3 * SECOND, "each map has waited for a timeout");
        let _election = ada.elect("chief", ElectionMethod::highest_name())?;
        ada.set_tags([("notes", "n".repeat(480))])?;
        assert_eq!(bob.map("tenant-199").await?.get("name"), Some("tenant-199".into()));

        sim.crash("bob").await;
        while let Some(event) = events.next().await {
            assert!(!matches!(event.fact, EventKind::Message { .. }), "{event:?}");
        }
        let bob = sim.start("bob").await;
        for name in names.clone() {
            bob.map(&name).await?;
        }
        bob.join(&[ada.local_addr()]).await?;
        for name in names {
            assert_eq!(bob.map(&name).await?.get("name"), Some(name.into()));
        }
        Ok(())
    });
}

#[test]
fn a_member_that_restarts_without_a_map_no_longer_counts() {
    simulate(0..4, async |sim| {
        let [ada, bob] = start_joined(&sim, ["ada", "bob"]).await;
        let (_at_ada, _at_bob) = (ada.map("flags").await?, bob.map("flags").await?);
        let counts = |count| {
            ada.figures().contains(&format!("rumormill_map_members{{map=\"flags\"}} {count}\n"))
        };
        sim.wait_until(SECOND, || counts(2)).await;
        sim.crash("bob").await;
        let bob = sim.start("bob").await;
        bob.map("other").await?;
        bob.join(&[ada.local_addr()]).await?;
        sim.wait_until(MINUTE, || counts(1) && ada.members().len() == 2).await;
        Ok(())
    });
}

#[test]
fn a_map_waits_for_a_slow_member_but_not_for_ever_and_only_the_first_time() {
    simulate(0..4, async |sim| {
        let [ada, bob] = start_joined(&sim, ["ada", "bob"]).await;
        for name in ["slow", "cut"] {
            ada.map(name).await?.set("key", "value")?;
        }
        sim.set_delay("ada", SECOND / 5);
        assert!(bob.map("slow").await?.get("key").is_some());

        sim.partition(&["ada"]);
        let start = Instant::now();
        bob.map("slow").await?;
        assert!(start.elapsed().is_zero());
        let map = bob.map("cut").await?;
        assert!(map.get("key").is_none() && start.elapsed() < 11 * SECOND);
        sim.heal();
        sim.wait_until(2 * MINUTE, || map.get("key").is_some()).await;
        Ok(())
    });
}

#[test]
fn a_second_join_waits_for_the_values_of_the_new_members() {
    simulate(0..4, async |sim| {
        let [ada, bob] = start_joined(&sim, ["ada", "bob"]).await;
        let (_at_ada, at_bob) = (ada.map("flags").await?, bob.map("flags").await?);
        let eve = sim.start("eve").await;
        eve.map("flags").await?.set("key", vec![1; 500_000])?;
        bob.join(&[eve.local_addr()]).await?;
        assert!(at_bob.get("key").is_some());
        Ok(())
    });
}

#[test]
fn maps_keep_a_meta_that_is_not_tags_and_elections_refuse_it() {
    simulate(0..2, async |sim| {
        let [ada, bob] = start_joined(&sim, ["ada", "bob"]).await;
        ada.call(|node, now| node.set_meta(now, b"before"))?;
        ada.map("flags").await?.set("key", "value")?;
        let at_bob = bob.map("flags").await?;
        assert!(at_bob.get("key").is_some());
        bob.call(|node, now| node.set_meta(now, b"after"))?;
        sleep(20 * SECOND).await;
        ada.map("flags").await?.remove("key")?;
        sim.wait_until(SECOND, || at_bob.get("key").is_none()).await;
        assert_eq!([own_meta(&ada), own_meta(&bob)], [&b"before"[..], b"after"]);

        // An election cannot do without its tag.
        let _election = ada.elect("chief", ElectionMethod::highest_name())?;
        assert_ne!(own_meta(&ada), b"before");
        Ok(())
    });
}
