//! What `Cluster::leave`, `Cluster::watch` and `Cluster::members` promise, under bursts, restarts and partitions.

use std::time::Duration;

use rumormill::{Channel, EventKind, MemberState};
use rumormill_tokio::simulation::simulate;
use rumormill_tokio::{Cluster, MapError, NodeOptions, Watch};
use tokio::time::{Instant, sleep, timeout};

use super::{HOSTS, MINUTE, SECOND, list_names, start_joined};

/// Longest time that `leave` may take: 5 s for the maps and 5 s for the leave message.
const LEAVE_MAX: Duration = Duration::from_millis(10_010);

fn state_of(observer: &Cluster, name: &str) -> Option<MemberState> {
    observer.call(|node, _| node.member(name.as_bytes()).map(|member| member.state))
}

async fn next_names(watch: &mut Watch) -> Vec<String> {
    let members = timeout(2 * MINUTE, watch.next()).await.unwrap().unwrap();
    members.iter().map(|member| member.name.to_string()).collect()
}

#[test]
fn after_leave_the_others_know_and_have_a_burst_of_writes_and_broadcasts() {
    simulate(0..3, async |sim| {
        let [ada, bob, eve] = start_joined(&sim, HOSTS).await;
        let (copy, flags) = (ada.map("flags").await?, eve.map("flags").await?);
        let (mut events, mut own_events, mut watch) =
            (bob.events(), eve.events(), eve.watch("a", "b"));
        sleep(SECOND).await;
        for number in 0..300_u16 {
            flags.set(&number.to_string(), "on")?;
            eve.broadcast(Channel(1), &number.to_be_bytes()).await?;
        }
        let clone = eve.clone();
        tokio::join!(eve.leave(), clone.leave());
        // Nobody acknowledges the leave message, whose last copy is still under way.
        sleep(Duration::from_millis(5)).await;
        assert_eq!([&ada, &bob].map(|it| state_of(it, "eve")), [Some(MemberState::Left); 2]);
        assert_eq!(copy.iter().count(), 300);
        let mut rumors = 0;
        while let Ok(Some(event)) = timeout(SECOND, events.next()).await {
            rumors +=
                usize::from(matches!(event.fact, EventKind::Rumor { channel: Channel(1), .. }));
        }
        assert_eq!(rumors, 300);
        while own_events.next().await.is_some() {}
        assert!(watch.next().await.is_none());
        assert_eq!(list_names(&eve), ["ada", "bob"]);
        Ok(())
    });
}

#[test]
fn a_member_that_has_left_restarts_at_once_on_the_same_port() {
    simulate(0..3, async |sim| {
        let [ada, mut bob] = start_joined(&sim, ["ada", "bob"]).await;
        for _ in 0..5 {
            bob.leave().await;
            bob = sim.start("bob").await;
            bob.join(&[ada.local_addr()]).await?;
            sim.wait_until(5 * SECOND, || list_names(&ada) == ["ada", "bob"]).await;
        }
        Ok(())
    });
}

#[test]
fn leave_ends_in_time_behind_a_partition_and_the_others_see_a_failure() {
    simulate(0..3, async |sim| {
        let [ada, bob] = start_joined(&sim, ["ada", "bob"]).await;
        let (copy, flags) = (ada.map("flags").await?, bob.map("flags").await?);
        sleep(SECOND).await;
        sim.partition(&["bob"]);
        flags.set("key", "lost")?;
        timeout(LEAVE_MAX, bob.leave()).await?;
        sim.heal();
        sim.wait_until(MINUTE, || state_of(&ada, "bob") == Some(MemberState::Dead)).await;
        assert_eq!(copy.get("key"), None);
        Ok(())
    });
}

#[test]
fn all_members_leave_at_once() {
    simulate(0..3, async |sim| {
        let [ada, bob, eve] = start_joined(&sim, HOSTS).await;
        for member in [&ada, &bob, &eve] {
            member.map("flags").await?.set("key", member.local_addr().to_string())?;
        }
        timeout(LEAVE_MAX, async { tokio::join!(ada.leave(), bob.leave(), eve.leave()) }).await?;
        Ok(())
    });
}

#[test]
fn a_cancelled_leave_refuses_writes_and_a_second_call_completes_it() {
    simulate([0], async |sim| {
        let [ada, bob] = start_joined(&sim, ["ada", "bob"]).await;
        let (_copy, flags) = (ada.map("flags").await?, bob.map("flags").await?);
        sleep(SECOND).await;
        sim.partition(&["bob"]);
        flags.set("key", "value")?;
        assert!(timeout(SECOND, bob.leave()).await.is_err());
        assert_eq!(flags.set("key", "value"), Err(MapError::Left));
        sim.heal();
        bob.leave().await;
        sim.wait_until(SECOND, || state_of(&ada, "bob") == Some(MemberState::Left)).await;
        Ok(())
    });
}

#[test]
fn members_are_sorted_and_include_suspects_and_return_after_a_partition() {
    simulate(0..3, async |sim| {
        let [eve, bob, ada] = start_joined(&sim, ["eve", "bob", "ada"]).await;
        sim.partition(&["bob"]);
        sim.wait_until(MINUTE, || state_of(&eve, "bob") == Some(MemberState::Suspect)).await;
        assert_eq!(list_names(&eve), HOSTS);
        sim.wait_until(MINUTE, || {
            list_names(&eve) == ["ada", "eve"] && list_names(&bob) == ["bob"]
        })
        .await;
        sleep(MINUTE).await;
        sim.heal();
        sim.wait_until(2 * MINUTE, || [&ada, &bob, &eve].map(list_names) == [HOSTS; 3]).await;
        Ok(())
    });
}

#[test]
fn a_watch_follows_tags_partitions_moves_and_leaves() {
    simulate(0..3, async |sim| {
        let [ada, bob, _eve] = start_joined(&sim, HOSTS).await;
        let mut web = ada.watch("role", "web");
        assert!(next_names(&mut web).await.is_empty());
        for round in 0..=500 {
            bob.set_tags([("role", "web"), ("round", &round.to_string())])?;
        }
        sleep(5 * SECOND).await;
        assert_eq!(web.next().await.unwrap()[0].tag("round"), Some("500"));

        sim.partition(&["bob"]);
        assert!(next_names(&mut web).await.is_empty());
        sim.heal();
        assert_eq!(next_names(&mut web).await, ["bob"]);

        sim.crash("bob").await;
        let bob = Cluster::start(NodeOptions::quick("bob", "192.0.2.9:7946")?).await?;
        bob.set_tags([("role", "web")])?;
        bob.join(&[ada.local_addr()]).await?;
        while web.next().await.unwrap().first().is_none_or(|it| it.addr != bob.local_addr()) {}
        bob.leave().await;
        assert!(next_names(&mut web).await.is_empty());
        Ok(())
    });
}

#[test]
fn a_watch_does_not_show_a_quick_restart_with_the_same_address_and_tags() {
    simulate(0..3, async |sim| {
        let [ada, bob] = start_joined(&sim, ["ada", "bob"]).await;
        bob.set_tags([("role", "web")])?;
        sleep(2 * SECOND).await;
        let mut web = ada.watch("role", "web");
        assert_eq!(next_names(&mut web).await, ["bob"]);
        sim.crash("bob").await;
        let bob = sim.start("bob").await;
        bob.set_tags([("role", "web")])?;
        bob.join(&[ada.local_addr()]).await?;
        assert!(timeout(MINUTE, web.next()).await.is_err());
        Ok(())
    });
}

#[test]
fn a_loop_that_watches_in_each_round_gets_the_set_once_a_second() {
    simulate([0], async |sim| {
        let (ada, start) = (sim.start("ada").await, Instant::now());
        for _ in 0..5 {
            assert!(ada.watch("role", "web").next().await.is_some());
        }
        assert_eq!(start.elapsed(), 4 * SECOND);
        Ok(())
    });
}

#[test]
fn members_whose_moves_overlap_soon_list_each_other_and_never_depart_again() {
    simulate(0..8, async |sim| {
        let [ada, bob, eve] = start_joined(&sim, HOSTS).await;
        sleep(10 * SECOND).await;
        let mut members = vec![ada];
        for (old, addr) in [(bob, "10.7.0.1:7946"), (eve, "10.7.0.2:7946")] {
            old.leave().await;
            let moved =
                Cluster::start(NodeOptions::quick(old.name().to_string().as_str(), addr)?).await?;
            moved.join_hosts(["ada:7946"]).await?;
            members.push(moved);
            sleep(Duration::from_millis(200 * sim.seed())).await;
        }
        let addrs: Vec<_> = members.iter().map(Cluster::local_addr).collect();
        let is_right = |member: &Cluster| member.members().iter().map(|it| &it.addr).eq(&addrs);
        sim.wait_until(9 * SECOND, || members.iter().all(is_right)).await;
        // A newcomer gets the leave messages of the predecessors, and must not apply them to the successors.
        let joe = sim.start("joe").await;
        let mut events = joe.events();
        joe.join_hosts(["ada:7946"]).await?;
        while let Ok(Some(event)) = timeout(5 * SECOND, events.next()).await {
            assert!(!matches!(event.fact, EventKind::Left { .. }), "{event:?}");
        }
        Ok(())
    });
}

#[test]
fn only_the_watch_of_all_members_reports_a_quick_restart() {
    simulate(0..2, async |sim| {
        let [ada, bob, eve] = start_joined(&sim, HOSTS).await;
        eve.set_tags([("role", "web")])?;
        sleep(5 * SECOND).await;
        let (mut all, mut web) = (ada.watch_all(), ada.watch("role", "web"));
        let before = all.next().await.unwrap();
        assert_eq!(next_names(&mut web).await, ["eve"]);

        sim.crash("eve").await;
        let eve = sim.start("eve").await;
        eve.set_tags([("role", "web")])?;
        eve.join_hosts(["ada:7946"]).await?;
        let after = timeout(5 * SECOND, all.next()).await?.unwrap();
        let has_restarted = [0, 1, 2].map(|it| after[it].boot_epoch() != before[it].boot_epoch());
        assert_eq!(has_restarted, [false, false, true]);
        assert!(timeout(10 * SECOND, web.next()).await.is_err());
        assert!(timeout(SECOND, all.next()).await.is_err());
        assert_eq!(ada.dead_members(), []);

        bob.leave().await;
        assert_eq!(next_names(&mut all).await, ["ada", "eve"]);
        sim.crash("eve").await;
        assert_eq!(next_names(&mut all).await, ["ada"]);
        let states: Vec<_> = ada.dead_members().iter().map(|it| it.state).collect();
        assert_eq!(states, [MemberState::Left, MemberState::Dead]);
        Ok(())
    });
}
