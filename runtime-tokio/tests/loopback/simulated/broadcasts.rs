//! The promises of `Cluster::broadcast` and `Cluster::events`, under bursts, restarts and partitions.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::task::{Context, Waker};

use rumormill::{Channel, EventKind};
use rumormill_tokio::simulation::simulate;
use rumormill_tokio::{EVENTS_MAX, NodeOptions};
use tokio::time::{sleep, timeout};

use super::*;

const CHANNEL: Channel = Channel(1);

/// The events of a member, which a task reads as they come.
struct EventLog(Cluster, Arc<Mutex<Vec<EventKind>>>);

impl EventLog {
    fn start(cluster: &Cluster) -> Self {
        let (mut events, log) = (cluster.events(), Arc::<Mutex<Vec<_>>>::default());
        let writer = Arc::clone(&log);
        tokio::spawn(async move {
            while let Some(event) = events.next().await {
                writer.lock().unwrap().push(event.fact);
            }
        });
        Self(cluster.clone(), log)
    }

    /// Returns the sorted numbers of the replayed broadcasts, or of the fresh ones.
    fn numbers(&self, replayed: bool) -> Vec<u32> {
        let number = |fact: &EventKind| match fact {
            EventKind::Rumor { id, payload, .. } if self.0.is_replayed(id) == replayed => {
                Some(u32::from_be_bytes(payload[..].try_into().unwrap()))
            }
            _ => None,
        };
        let mut numbers: Vec<_> = self.1.lock().unwrap().iter().filter_map(number).collect();
        numbers.sort_unstable();
        numbers
    }

    fn missed(&self) -> u64 {
        let count = |fact: &EventKind| match fact {
            EventKind::RumorsMissed { count, .. } => *count,
            _ => 0,
        };
        self.1.lock().unwrap().iter().map(count).sum()
    }
}

async fn broadcast_all(cluster: &Cluster, numbers: Range<u32>) {
    for number in numbers {
        cluster.broadcast(CHANNEL, &number.to_be_bytes()).await.unwrap();
    }
}

#[test]
fn a_burst_reaches_each_subscription_once_although_packets_are_lost() {
    simulate(0..2, async |sim| {
        let [ada, bob, eve] = start_joined(&sim, HOSTS).await;
        let logs = [&bob, &eve, &eve, &ada].map(EventLog::start);
        sim.set_loss("eve", 10);
        broadcast_all(&ada, 0..1_000).await;
        sleep(MINUTE / 2).await;
        for log in &logs[..3] {
            assert_eq!((log.numbers(false), log.missed()), (Vec::from_iter(0..1_000), 0));
        }
        assert_eq!(logs[3].numbers(false), [0; 0], "the origin receives nothing");
        Ok(())
    });
}

#[test]
fn calls_that_are_no_longer_polled_block_no_other_broadcast_and_can_continue() {
    simulate(0..2, async |sim| {
        let [ada, bob, _eve] = start_joined(&sim, HOSTS).await;
        let log = EventLog::start(&bob);
        // The first loop fills a batch, so all of these futures wait, as in branches that `select!` has set aside.
        let ranges = std::iter::once(0..500).chain((500..999).map(|number| number..number + 1));
        let mut parked: Vec<_> = ranges.map(|range| Box::pin(broadcast_all(&ada, range))).collect();
        for call in &mut parked {
            assert!(call.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        }
        timeout(SECOND, broadcast_all(&ada, 999..1_000)).await?;
        sleep(SECOND).await;
        assert!(!log.numbers(false).iter().any(|number| (500..999).contains(number)));
        for call in parked.into_iter().rev() {
            timeout(SECOND, call).await?;
        }
        sleep(SECOND).await;
        assert_eq!(log.numbers(false), Vec::from_iter(0..1_000));
        Ok(())
    });
}

#[test]
fn a_loop_of_broadcasts_does_not_starve_another_call() {
    simulate(0..1, async |sim| {
        let [ada, _bob, _eve] = start_joined(&sim, HOSTS).await;
        tokio::select! {
            biased;
            () = broadcast_all(&ada, 0..1_000) => panic!("the loop has taken every turn"),
            () = broadcast_all(&ada, 1_000..1_010) => Ok(()),
        }
    });
}

#[test]
fn a_subscriber_that_is_briefly_held_up_during_a_burst_loses_nothing() {
    const COUNT: u32 = 20_000;
    simulate(0..1, async |sim| {
        let [ada, bob, _eve] = start_joined(&sim, HOSTS).await;
        let (mut events, _never_read) = (bob.events(), bob.events());
        let read = async {
            let mut received = 0;
            while received < COUNT {
                match events.next().await.unwrap().fact {
                    EventKind::Rumor { .. } => received += 1,
                    fact @ EventKind::Resync { .. } => panic!("{fact:?} after {received} events"),
                    _ => continue,
                }
                if received % 1_000 == 0 {
                    sleep(SECOND / 30).await;
                }
            }
        };
        timeout(MINUTE, async { tokio::join!(broadcast_all(&ada, 0..COUNT), read) }).await?;
        Ok(())
    });
}

#[test]
fn gossip_brings_nearly_all_of_a_burst_and_nothing_twice() {
    simulate(0..2, async |sim| {
        let mut members = Vec::new();
        for host in HOSTS {
            let mut options = NodeOptions::quick(host, "0.0.0.0:7946")?;
            options.params = rumormill::Params::memberlist();
            members.push(Cluster::start(options).await?);
            members.last().unwrap().join_hosts(["ada:7946"]).await?;
        }
        sim.wait_until(MINUTE, || members.iter().all(|member| member.members().len() == 3)).await;
        let logs = [&members[1], &members[2]].map(EventLog::start);
        broadcast_all(&members[0], 0..1_000).await;
        sleep(MINUTE).await;
        for log in logs {
            // Gossip may spend all transmissions of a message on members that have the message already.
            let numbers = log.numbers(false);
            assert!(numbers.len() >= 900, "only {} of 1000 have arrived", numbers.len());
            assert!(numbers.is_sorted_by(|one, next| one < next));
        }
        Ok(())
    });
}

#[test]
fn a_restarted_member_gets_replays_of_others_but_not_its_own_broadcasts() {
    simulate(0..4, async |sim| {
        let [ada, _bob, eve] = start_joined(&sim, HOSTS).await;
        broadcast_all(&ada, 0..100).await;
        broadcast_all(&eve, 1_000..1_100).await;
        sleep(SECOND).await;
        match sim.seed() % 2 {
            0 => eve.leave().await,
            _ => sim.crash("eve").await,
        }
        sleep(SECOND * u32::try_from(sim.random(15))?).await;
        let eve = sim.start("eve").await;
        let log = EventLog::start(&eve);
        eve.join_hosts(["ada:7946"]).await?;
        broadcast_all(&ada, 100..200).await;
        sleep(MINUTE).await;
        assert_eq!(log.numbers(true), Vec::from_iter(0..100));
        assert_eq!(log.numbers(false), Vec::from_iter(100..200));
        assert!(eve.call(|node, _| node.stats().own_rumors_ignored) > 0);
        Ok(())
    });
}

#[test]
fn a_member_that_joins_after_half_a_minute_gets_only_fresh_broadcasts() {
    simulate(0..2, async |sim| {
        let [ada, _bob] = start_joined(&sim, ["ada", "bob"]).await;
        broadcast_all(&ada, 0..100).await;
        sleep(30 * SECOND).await;
        let eve = sim.start("eve").await;
        let log = EventLog::start(&eve);
        eve.join_hosts(["ada:7946"]).await?;
        broadcast_all(&ada, 100..101).await;
        sleep(MINUTE).await;
        assert_eq!((log.numbers(true), log.numbers(false), log.missed()), (vec![], vec![100], 0));
        Ok(())
    });
}

#[test]
fn a_short_partition_is_repaired_and_a_long_one_is_reported() {
    for (seconds, is_repaired) in [(3, true), (18, true), (40, false)] {
        simulate(0..2, async |sim| {
            let [ada, _bob, eve] = start_joined(&sim, HOSTS).await;
            let log = EventLog::start(&eve);
            broadcast_all(&ada, 0..1).await;
            sleep(SECOND).await;
            sim.partition(&["eve"]);
            broadcast_all(&ada, 1..101).await;
            sleep(seconds * SECOND).await;
            sim.heal();
            sleep(2 * MINUTE).await;
            let (received, missed) = (log.numbers(false).len(), log.missed());
            let expected = if is_repaired { (101, 0) } else { (1, 100) };
            assert_eq!((received, missed), expected, "after a partition of {seconds} s");
            Ok(())
        });
    }
}

#[test]
fn events_keep_a_list_of_members_up_to_date_through_partitions_and_restarts() {
    simulate(0..2, async |sim| {
        let [ada, bob, _eve] = start_joined(&sim, HOSTS).await;
        let log = EventLog::start(&ada);
        let names = || BTreeSet::from_iter(ada.members().into_iter().map(|member| member.name));
        let mut listed = names();
        let mut check = async |size: usize| {
            sim.wait_until(2 * MINUTE, || ada.members().len() == size).await;
            sleep(SECOND).await;
            for fact in log.1.lock().unwrap().drain(..) {
                match fact {
                    EventKind::Joined { name, .. } => assert!(listed.insert(name)),
                    EventKind::Failed { name, .. } | EventKind::Left { name, .. } => {
                        assert!(listed.remove(&name));
                    }
                    _ => {}
                }
            }
            assert_eq!(listed, names());
        };
        sim.partition(&["ada"]);
        check(1).await;
        sim.heal();
        check(3).await;
        sim.crash("eve").await;
        bob.leave().await;
        check(1).await;
        let eve = sim.start("eve").await;
        eve.join_hosts(["ada:7946"]).await?;
        check(2).await;
        Ok(())
    });
}

#[test]
fn an_unread_subscription_accounts_for_every_event_and_ends_with_the_leave() {
    simulate(0..1, async |sim| {
        let [ada, bob] = start_joined(&sim, ["ada", "bob"]).await;
        let (mut unread, log) = (bob.events(), EventLog::start(&bob));
        broadcast_all(&ada, 0..5_000).await;
        sleep(10 * SECOND).await;
        bob.leave().await;
        let mut facts = Vec::new();
        while let Some(event) = unread.next().await {
            facts.push(event.fact);
        }
        sleep(SECOND).await;
        let [EventKind::Resync { dropped }, .., EventKind::LeaveDone] = facts[..] else {
            panic!("from {:?} to {:?}", facts.first(), facts.last());
        };
        assert_eq!(facts.len() - 1, EVENTS_MAX);
        assert_eq!(usize::try_from(dropped)? + EVENTS_MAX, log.1.lock().unwrap().len());
        Ok(())
    });
}
