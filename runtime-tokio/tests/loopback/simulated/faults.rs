//! Paused processes, cuts in one direction, and short partitions.

use rumormill::{Channel, Delivery, EventKind, Reach};
use rumormill_tokio::simulation::simulate;
use tokio::time::{sleep, timeout};

use super::{HOSTS, MINUTE, SECOND, list_names, start_joined};

#[test]
fn a_paused_host_runs_nothing_and_returns_when_it_resumes() {
    simulate(0..2, async |sim| {
        let [ada, _bob, eve] = start_joined(&sim, HOSTS).await;
        let task = sim.spawn("eve", sleep(SECOND));
        sim.pause("eve");
        sleep(MINUTE).await;
        assert_eq!(list_names(&ada), ["ada", "bob"]);
        assert_eq!(list_names(&eve), HOSTS, "a paused member notices nothing");
        assert!(!task.is_finished());
        sim.resume("eve");
        task.await?;
        sim.wait_until(MINUTE, || list_names(&ada) == HOSTS).await;

        sim.pause("eve");
        sim.crash("eve").await;
        sim.start("eve").await.join_hosts(["ada:7946"]).await?;
        Ok(())
    });
}

#[test]
fn a_host_that_keeps_being_cut_off_is_excluded_from_the_steady_view_for_a_while() {
    simulate(0..2, async |sim| {
        let [ada, _bob, eve] = start_joined(&sim, HOSTS).await;
        eve.set_tags([("role", "web")])?;
        for is_steady in [true, false] {
            sim.partition(&["eve"]);
            sim.wait_until(MINUTE, || ada.members().len() == 2).await;
            sim.heal();
            sim.wait_until(MINUTE, || ada.members_with("role", "web").len() == 1).await;
            assert_eq!(ada.steady_members() == ada.members(), is_steady);
        }
        assert!(ada.steady_members_with("role", "web").is_empty());
        let mut watch = ada.watch_steady("role", "web");
        assert_eq!(watch.next().await, Some(Vec::new()));
        let readmitted = timeout(MINUTE, watch.next()).await?;
        assert_eq!(readmitted, Some(ada.members_with("role", "web")));
        Ok(())
    });
}

#[test]
fn a_cut_drops_datagrams_in_one_direction_and_stalls_streams() {
    simulate(0..2, async |sim| {
        let [ada, bob, _eve] = start_joined(&sim, HOSTS).await;
        sim.cut("ada", "bob");
        for (from, to, passes) in [(&ada, &bob, false), (&bob, &ada, true)] {
            let mut events = to.events();
            let name = to.name();
            from.call(|node, now| node.send(now, &name, Channel(1), b"hi", Delivery::BestEffort))?;
            let arrival = async {
                while !matches!(events.next().await.unwrap().fact, EventKind::Message { .. }) {}
            };
            assert_eq!(timeout(SECOND / 10, arrival).await.is_ok(), passes);
        }
        let mut receipt = bob.send(&ada.name(), Channel(1), b"hi").await?;
        assert!(timeout(SECOND, &mut receipt).await.is_err());
        sim.heal();
        Ok(receipt.await?)
    });
}

#[test]
fn a_forgotten_stream_stays_silent_but_a_new_one_works() {
    simulate(0..2, async |sim| {
        let [ada, bob] = start_joined(&sim, ["ada", "bob"]).await;
        let send = async || ada.send(&bob.name(), Channel(1), b"hi").await.unwrap().await;
        send().await?;
        sim.forget_streams("bob");
        assert_eq!(send().await, Err(rumormill::MessageFailure::TimedOut));
        Ok(send().await?)
    });
}

#[test]
fn a_request_ends_soon_after_a_partition_of_any_length() {
    simulate(0..30, async |sim| {
        let [ada, bob, _eve] = start_joined(&sim, HOSTS).await;
        let mut requests = bob.serve(Channel(1))?;
        let answer_behind_partition = async {
            let request = requests.next().await.unwrap();
            sleep(SECOND).await;
            sim.partition(&[HOSTS[sim.random(2)]]);
            request.reply("answer");
            sleep(SECOND * (3 + u32::try_from(sim.seed() % 10).unwrap())).await;
            sim.heal();
        };
        let name = bob.name();
        let call = timeout(MINUTE, ada.request(&name, Channel(1), b"", 10 * MINUTE));
        match tokio::join!(call, answer_behind_partition).0? {
            Ok(answer) => assert_eq!(answer, "answer"),
            Err(error) => assert!(error.may_have_run()),
        }
        Ok(())
    });
}

#[test]
fn broadcasts_take_a_tunnel_while_udp_is_blocked() {
    simulate(0..1, async |sim| {
        let [ada, bob] = start_joined(&sim, ["ada", "bob"]).await;
        let mut events = bob.events();
        let mut receive_broadcast = async || {
            while !matches!(events.next().await.unwrap().fact, EventKind::Rumor { .. }) {}
        };
        sim.block_udp("bob");
        ada.broadcast(Channel(1), b"news").await?;
        ada.send(&bob.name(), Channel(1), b"job").await?.await?;
        timeout(5 * SECOND, receive_broadcast()).await?;
        let reach = || ada.call(|node, _| node.member(b"bob").unwrap().reach);
        assert_eq!(reach(), Reach::Tunneled);
        sim.heal();
        sim.wait_until(5 * SECOND, || reach() == Reach::Both).await;
        Ok(())
    });
}
