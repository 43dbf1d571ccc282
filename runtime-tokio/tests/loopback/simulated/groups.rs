//! The promises of groups, under bursts, partitions and restarts.

use std::ops::Range;

use rumormill_group::multicast::{Order, Refused, total::Way};
use rumormill_tokio::simulation::simulate;
use rumormill_tokio::{FlushError, Group, GroupEvent};
use tokio::time::{sleep, timeout};

use super::*;

const TOTAL: Order = Order::Total(Way::Sequencer);

/// Has all members take part in a group, and waits until they have found each other.
async fn join_group(members: &[Cluster; 3], order: Order) -> [Group; 3] {
    let groups = members.each_ref().map(|member| member.group("log", order, 3).unwrap());
    sleep(10 * SECOND).await;
    groups
}

async fn send_all(group: &Group, numbers: Range<u32>) {
    for number in numbers {
        group.send([&number.to_be_bytes()[..], &[0; 1_000]].concat()).await.unwrap();
    }
}

/// The unread events of a group.
#[derive(Debug, Default)]
struct Unread {
    numbers: Vec<u32>,
    has_missed: bool,
    serves: Option<bool>,
}

async fn read(group: &Group) -> Unread {
    let mut unread = Unread::default();
    while let Ok(Some(event)) = timeout(SECOND, group.next()).await {
        match event {
            GroupEvent::Message { message, .. } => {
                unread.numbers.push(u32::from_be_bytes(message[..4].try_into().unwrap()));
            }
            GroupEvent::Missed => unread.has_missed = true,
            GroupEvent::Serves(serves) => unread.serves = Some(serves),
            other => panic!("{other:?}"),
        }
    }
    unread
}

#[test]
fn bursts_of_all_members_arrive_once_and_in_order_although_packets_are_lost() {
    for order in Order::ALL {
        simulate(choose_seeds(1, 2), async |sim| {
            let members = start_joined(&sim, HOSTS).await;
            let groups = join_group(&members, order).await;
            sim.set_loss("eve", 10);
            // Each burst is larger than the sender's window.
            let burst =
                |index: u32| send_all(&groups[index as usize], index * 300..(index + 1) * 300);
            tokio::join!(biased; burst(0), burst(1), burst(2));
            sleep(MINUTE / 2).await;
            let mut sequences = Vec::new();
            for group in &groups {
                let Unread { numbers, has_missed, .. } = read(group).await;
                let mut sorted = numbers.clone();
                // The sort is stable, so it keeps the order in which each sender's messages arrived.
                sorted.sort_by_key(
                    |&number| if order == Order::None { number } else { number / 300 },
                );
                assert!(sorted.into_iter().eq(0..900) && !has_missed, "{order:?}");
                sequences.push(numbers);
            }
            let is_same = sequences.iter().all(|numbers| *numbers == sequences[0]);
            assert!(is_same || !matches!(order, Order::Total(_)), "{order:?}");
            Ok(())
        });
    }
}

#[test]
fn each_side_of_a_partition_gets_all_messages_or_learns_that_it_has_missed_some() {
    for (order, seconds) in [(Order::Fifo, 3), (Order::Fifo, 65), (TOTAL, 3), (TOTAL, 65)] {
        simulate(choose_seeds(1, 2), async |sim| {
            let members = start_joined(&sim, HOSTS).await;
            let [ada, bob, eve] = join_group(&members, order).await;
            sim.partition(&["eve"]);
            send_all(&ada, 0..100).await;
            send_all(&eve, 100..101).await;
            sleep(seconds * SECOND).await;
            let alone = read(&eve).await;
            if order == TOTAL && seconds > 60 {
                assert_eq!((alone.numbers.len(), alone.serves), (0, Some(false)));
            }
            sim.heal();
            sim.wait_until(2 * MINUTE, || members.iter().all(|one| one.members().len() == 3)).await;
            sleep(15 * SECOND).await;
            send_all(&ada, 101..102).await;
            sleep(5 * SECOND).await;
            for (group, read_before) in [(&ada, 0), (&bob, 0), (&eve, alone.numbers.len())] {
                let Unread { numbers, has_missed, .. } = read(group).await;
                let count = read_before + numbers.len();
                assert!(
                    count == 102 || seconds > 60 && has_missed,
                    "{order:?}, {seconds} s: {count}"
                );
                assert_eq!(numbers.last(), Some(&101), "{order:?}, {seconds} s");
            }
            Ok(())
        });
    }
}

#[test]
fn a_restarted_member_gets_no_message_again_that_all_had_received() {
    for order in Order::ALL {
        simulate(choose_seeds(1, 2), async |sim| {
            let members = start_joined(&sim, HOSTS).await;
            let [ada, bob, eve] = join_group(&members, order).await;
            send_all(&ada, 0..10).await;
            send_all(&eve, 10..20).await;
            sleep(2 * SECOND).await;
            sim.crash("eve").await;
            let member = sim.start("eve").await;
            let eve = member.group("log", order, 3)?;
            member.join_hosts(["ada:7946"]).await?;
            sleep(MINUTE / 2).await;
            send_all(&ada, 20..30).await;
            sleep(5 * SECOND).await;
            send_all(&eve, 30..40).await;
            sleep(5 * SECOND).await;
            let mut at_eve = read(&eve).await;
            at_eve.numbers.sort_unstable();
            assert_eq!(at_eve.numbers, Vec::from_iter(20..40), "{order:?}");
            assert!(at_eve.has_missed, "{order:?}");
            assert_eq!(read(&bob).await.numbers.len(), 40, "{order:?}");
            Ok(())
        });
    }
}

#[test]
fn a_send_fails_once_a_majority_of_a_total_order_has_restarted() {
    simulate(choose_seeds(1, 2), async |sim| {
        let members = start_joined(&sim, HOSTS).await;
        let [ada, _bob, _eve] = join_group(&members, TOTAL).await;
        sim.crash("bob").await;
        sim.crash("eve").await;
        let restarted = [sim.start("bob").await, sim.start("eve").await];
        let mut groups = vec![ada];
        for member in &restarted {
            groups.push(member.group("log", TOTAL, 3)?);
            member.join_hosts(["ada:7946"]).await?;
        }
        sleep(MINUTE / 2).await;
        for group in &groups {
            let error = group.send("lost").await.unwrap_err();
            assert_eq!(error.downcast::<Refused>()?, Refused::MajorityLost);
        }
        Ok(())
    });
}

#[test]
fn a_member_may_crash_once_its_messages_have_settled() {
    for order in [Order::Fifo, TOTAL] {
        simulate(0..2, async |sim| {
            let members = start_joined(&sim, HOSTS).await;
            let [ada, bob, eve] = join_group(&members, order).await;
            sim.set_loss("ada", 20);
            send_all(&ada, 0..50).await;
            ada.settled().await;
            sim.crash("ada").await;
            sleep(MINUTE).await;
            for group in [bob, eve] {
                assert_eq!(read(&group).await.numbers, Vec::from_iter(0..50), "{order:?}");
            }
            assert!(ada.send("late").await.is_err());
            Ok(())
        });
    }
}

#[test]
fn messages_settle_without_members_that_count_as_dead() {
    simulate(0..2, async |sim| {
        let members = start_joined(&sim, HOSTS).await;
        let [ada, bob, _eve] = join_group(&members, Order::Fifo).await;
        sim.partition(&["ada"]);
        send_all(&ada, 0..1).await;
        ada.settled().await;
        assert_eq!((members[0].members().len(), read(&bob).await.numbers.len()), (1, 0));
        Ok(())
    });
}

#[test]
fn a_flush_reports_the_messages_that_a_total_order_could_not_deliver() {
    for order in [TOTAL, Order::Total(Way::Stamps)] {
        simulate(choose_seeds(1, 2), async |sim| {
            let members = start_joined(&sim, HOSTS).await;
            let [ada, bob, eve] = join_group(&members, order).await;
            send_all(&ada, 0..10).await;
            ada.flush(SECOND).await?;
            sim.partition(&["ada"]);
            send_all(&ada, 10..17).await;
            ada.settled().await;
            assert_eq!(ada.flush(SECOND).await, Err(FlushError::Undelivered { count: 7 }));
            sim.heal();
            ada.flush(2 * MINUTE).await?;

            sim.partition(&["ada"]);
            send_all(&ada, 17..18).await;
            sim.crash("ada").await;
            assert_eq!(ada.flush(MINUTE).await, Err(FlushError::Undelivered { count: 1 }));
            sleep(MINUTE).await;
            for group in [bob, eve] {
                assert_eq!(read(&group).await.numbers, Vec::from_iter(0..17), "{order:?}");
            }
            Ok(())
        });
    }
}

#[test]
fn a_leave_drains_the_accepted_messages_and_refuses_new_ones() {
    for order in Order::ALL {
        simulate(choose_seeds(1, 4), async |sim| {
            let members = start_joined(&sim, HOSTS).await;
            let [ada, bob, eve] = join_group(&members, order).await;
            sim.set_loss("ada", 10);
            send_all(&ada, 0..50).await;
            // This message is too short to fill a parcel, so it has not reached the node when the leave begins.
            ada.send(50_u32.to_be_bytes().to_vec()).await?;
            let ((), late) = tokio::join!(biased; members[0].leave(), ada.send("late"));
            assert_eq!(late.unwrap_err().kind(), std::io::ErrorKind::NotConnected);
            for group in [&bob, &eve] {
                let mut numbers = read(group).await.numbers;
                numbers.sort_unstable();
                assert_eq!(numbers, Vec::from_iter(0..=50), "{order:?}");
            }
            Ok(())
        });
    }
}

#[test]
fn a_total_order_shrinks_to_one_member_and_then_survives_the_crash_of_that_member() {
    for order in [TOTAL, Order::Total(Way::Stamps)] {
        simulate(choose_seeds(2, 8), async |sim| {
            let members = start_joined(&sim, HOSTS).await;
            let [ada, _bob, eve] = join_group(&members, order).await;
            // A dropped handle gives up the seat too.
            drop(eve);
            tokio::join!(biased; members[1].leave(), members[2].leave());
            send_all(&ada, 0..1).await;
            ada.flush(5 * SECOND).await?;
            let mut joiners = Vec::new();
            for host in ["kim", "lea"] {
                let member = sim.start(host).await;
                let group = member.group("log", order, 3)?;
                member.join_hosts(["ada:7946"]).await?;
                joiners.push((member, group));
            }
            sleep(5 * SECOND).await;
            sim.crash("ada").await;
            send_all(&joiners[0].1, 1..2).await;
            Ok(joiners[0].1.flush(MINUTE).await?)
        });
    }
}

#[test]
fn dropped_handles_drain_and_give_up_their_seats_while_the_members_stay() {
    simulate(choose_seeds(2, 8), async |sim| {
        let members = start_joined(&sim, HOSTS).await;
        let [ada, bob, eve] = join_group(&members, TOTAL).await;
        send_all(&bob, 0..1).await;
        drop((bob, eve));
        sleep(5 * SECOND).await;
        send_all(&ada, 1..2).await;
        ada.flush(SECOND).await?;
        assert_eq!(read(&ada).await.numbers, [0, 1]);
        assert!(members[1].call(|node, _| node.local().tag("in:g/log").is_none()));
        Ok(())
    });
}
