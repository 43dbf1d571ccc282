//! Members whose metadata has a format of its own, and so shows neither a boot epoch nor that the member has maps.

use rumormill::Channel;
use rumormill_tokio::simulation::simulate;
use rumormill_tokio::{NodeOptions, RequestError};
use tokio::time::sleep;

use super::*;

const CHANNEL: Channel = Channel(1);

async fn start(name: &str, host_number: u8) -> Cluster {
    let addr = format!("10.7.0.{host_number}:7946");
    let member = Cluster::start(NodeOptions::quick(name, addr.as_str()).unwrap()).await.unwrap();
    member.call(|node, now| node.set_meta(now, b"version=1")).unwrap();
    member
}

async fn start_pair() -> [Cluster; 2] {
    let pair = [start("ada", 1).await, start("bob", 2).await];
    pair[1].join_hosts(["ada:7946"]).await.unwrap();
    sleep(10 * SECOND).await;
    pair
}

#[test]
fn a_member_counts_the_broadcasts_that_it_has_missed_but_not_those_before_its_restart() {
    for restarts in [false, true] {
        simulate(0..2, async |sim| {
            let [ada, mut bob] = start_pair().await;
            let eve = start("eve", 3).await;
            eve.join_hosts(["ada:7946"]).await?;
            sleep(SECOND).await;
            sim.partition(&["bob"]);
            for _ in 0..5 {
                ada.broadcast(CHANNEL, b"news").await?;
            }
            sleep(MINUTE).await;
            sim.heal();
            if restarts {
                sim.crash("bob").await;
                bob = start("bob", 2).await;
                bob.join_hosts(["ada:7946"]).await?;
            }
            sleep(MINUTE).await;
            assert_eq!(
                bob.call(|node, _| node.stats().rumors_missed),
                if restarts { 0 } else { 5 }
            );
            Ok(())
        });
    }
}

#[test]
fn a_request_survives_a_new_incarnation_of_its_recipient_but_not_a_restart() {
    simulate(0..2, async |sim| {
        let [ada, bob] = start_pair().await;
        let mut requests = bob.serve(CHANNEL)?;
        let [read, unread, lost] = [(); 3].map(|()| {
            let (caller, to) = (ada.clone(), bob.name());
            tokio::spawn(async move { caller.request(&to, CHANNEL, b"", MINUTE).await })
        });
        let request = requests.next().await.unwrap();
        bob.call(|node, now| node.set_meta(now, b"version=1"))?;
        sleep(3 * SECOND).await;
        request.reply("first");
        requests.next().await.unwrap().reply("second");
        assert_eq!([read.await??, unread.await??], ["first", "second"]);

        sim.crash("bob").await;
        let bob = start("bob", 2).await;
        bob.join_hosts(["ada:7946"]).await?;
        sim.wait_until(3 * SECOND, || lost.is_finished()).await;
        assert_eq!(lost.await?, Err(RequestError::MemberLost));
        Ok(())
    });
}

#[test]
fn a_request_notices_a_restart_whenever_its_recipient_shows_or_hides_its_epoch() {
    // Each bit of the seed decides for one stage whether the recipient shows its epoch.
    simulate(0..16, async |sim| {
        let begin_stage = async |member: &Cluster, stage: u8| {
            match (sim.seed() >> stage) & 1 {
                0 => member.set_tags([("version", "1")]).unwrap(),
                _ => member.call(|node, now| node.set_meta(now, b"version=1")).unwrap(),
            }
            sleep(3 * SECOND).await;
        };
        let [ada, bob] = start_pair().await;
        let to = bob.name();
        begin_stage(&bob, 0).await;
        assert_eq!(ada.request(&to, CHANNEL, b"", MINUTE).await, Err(RequestError::NotServed));

        begin_stage(&bob, 1).await;
        let mut requests = bob.serve(CHANNEL)?;
        let lost = tokio::spawn(async move { ada.request(&to, CHANNEL, b"", MINUTE).await });
        let _request = requests.next().await.unwrap();
        begin_stage(&bob, 2).await;
        assert!(!lost.is_finished());

        sim.crash("bob").await;
        let bob = start("bob", 2).await;
        begin_stage(&bob, 3).await;
        bob.join_hosts(["ada:7946"]).await?;
        sim.wait_until(3 * SECOND, || lost.is_finished()).await;
        assert_eq!(lost.await?, Err(RequestError::MemberLost));
        Ok(())
    });
}

#[test]
fn a_map_is_incomplete_while_its_holder_cannot_answer() {
    for obstacle in ["old address", "partition", "blocked UDP"] {
        simulate(0..2, async |sim| {
            let [ada, mut bob] = start_pair().await;
            ada.map("flags").await?.set("key", "value")?;
            match obstacle {
                "partition" => sim.partition(&["ada"]),
                "blocked UDP" => sim.block_udp("ada"),
                _ => {
                    sim.crash("bob").await;
                    bob = start("bob", 3).await;
                    bob.join_hosts(["ada:7946"]).await?;
                }
            }
            let map = bob.map("flags").await?;
            for _ in 0..40 {
                assert!(map.is_incomplete() || map.get("key").is_some(), "{obstacle}");
                sleep(SECOND).await;
            }
            sim.heal();
            sim.wait_until(2 * MINUTE, || !map.is_incomplete()).await;
            assert!(map.get("key").is_some(), "{obstacle}");
            Ok(())
        });
    }
}

#[test]
fn a_dead_member_does_not_delay_a_map_that_has_an_established_holder() {
    simulate(0..2, async |sim| {
        let [ada, _bob] = start_pair().await;
        ada.map("flags").await?.set("key", "value")?;
        sleep(MINUTE).await;
        sim.crash("bob").await;
        let eve = start("eve", 3).await;
        let map = eve.map("flags").await?;
        eve.join_hosts(["ada:7946"]).await?;
        assert!(!map.is_incomplete() && map.get("key").is_some());
        Ok(())
    });
}

#[test]
fn a_moved_member_does_not_rely_on_the_empty_copy_of_a_newcomer() {
    simulate(0..8, async |sim| {
        let [ada, bob] = start_pair().await;
        ada.map("flags").await?.set("key", "value")?;
        bob.leave().await;
        let [bob, eve] = [start("bob", 3).await, start("eve", 4).await];
        let map = bob.map("flags").await?;
        eve.map("flags").await?;
        tokio::try_join!(bob.join_hosts(["ada:7946"]), eve.join_hosts(["ada:7946"]))?;
        sim.wait_until(5 * SECOND, || !map.is_incomplete()).await;
        assert!(map.get("key").is_some() && ada.members().len() == 3);
        Ok(())
    });
}

#[test]
fn holders_that_meet_while_udp_is_blocked_find_each_other() {
    simulate(0..2, async |sim| {
        let [ada, bob] = start_pair().await;
        ada.map("flags").await?;
        bob.map("flags").await?.set_owned("bob", "here")?;
        sleep(MINUTE).await;
        sim.block_udp("bob");
        let eve = start("eve", 3).await;
        let map = eve.map("flags").await?;
        eve.join_hosts(["ada:7946", "bob:7946"]).await?;
        sleep(20 * SECOND).await;
        sim.heal();
        sim.wait_until(10 * SECOND, || map.get("bob").is_some()).await;
        Ok(())
    });
}

#[test]
fn a_member_that_restarts_before_its_network_does_not_count_the_losses_of_its_predecessor() {
    simulate(0..2, async |sim| {
        let [ada, _bob] = start_pair().await;
        sim.crash("bob").await;
        ada.broadcast(CHANNEL, b"news").await?;
        sleep(MINUTE).await;
        let bob = start("bob", 2).await;
        sim.partition(&["bob"]);
        bob.join_hosts(["ada:7946"]).await.unwrap_err();
        sleep(MINUTE).await;
        sim.heal();
        sleep(2 * MINUTE).await;
        assert_eq!(bob.call(|node, _| (node.live_members(), node.stats().rumors_missed)), (2, 0));
        Ok(())
    });
}

#[test]
fn a_member_waits_for_a_holder_although_its_seed_has_not_told_it_of_its_move() {
    simulate(0..2, async |sim| {
        let [ada, _bob] = start_pair().await;
        ada.map("flags").await?.set("key", "value")?;
        sim.crash("bob").await;
        // Eve meets the successor first, and so accepts its address at once.
        let [bob, eve] = [start("bob", 3).await, start("eve", 4).await];
        bob.join_hosts(["eve:7946"]).await?;
        sleep(2 * SECOND).await;
        bob.join_hosts(["ada:7946"]).await?;
        let map = bob.map("flags").await?;
        sim.wait_until(2 * MINUTE, || !map.is_incomplete()).await;
        assert!(map.get("key").is_some());
        drop(eve);
        Ok(())
    });
}
