//! Tests of the limits that all classes of traffic share, and of the queue and the order of each class.

use std::pin::pin;

use rumormill::{Channel, EventKind, MessageFailure, SendError, TrafficClass};
use rumormill_group::multicast::Order;
use rumormill_tokio::simulation::simulate;
use rumormill_tokio::{Events, GroupEvent, NodeOptions};
use tokio::spawn;
use tokio::time::{Instant, sleep, timeout};

use super::*;

const BULK: Channel = Channel(1);
const SMALL: Channel = Channel(2);
const WRITES: Channel = Channel(3);
const MOMENT: Duration = Duration::from_millis(1);

/// Returns the first byte of each message and broadcast, until none has arrived for five seconds.
async fn read_marks(mut events: Events) -> Vec<u8> {
    let mut marks = Vec::new();
    while let Ok(Some(event)) = timeout(5 * SECOND, events.next()).await {
        if let EventKind::Message { payload, .. } | EventKind::Rumor { payload, .. } = event.fact {
            marks.push(payload[0]);
        }
    }
    marks
}

#[test]
fn senders_wait_in_order_and_only_behind_polled_calls_for_the_same_recipient() {
    simulate([0], async |sim| {
        let [ada, bob, eve] = start_joined(&sim, HOSTS).await;
        let (to, marks) = (bob.name(), spawn(read_marks(bob.events())));
        sim.pause("bob");
        drop(ada.send(&to, SMALL, &vec![0; 8 << 20]).await?);
        let mut forgotten = pin!(ada.send(&to, SMALL, &[99]));
        assert!(timeout(MOMENT, &mut forgotten).await.is_err());
        assert!(timeout(MOMENT, ada.send(&to, SMALL, &[98])).await.is_err());
        let mut callers = Vec::new();
        for mark in 1..=3 {
            let (ada, to) = (ada.clone(), to.clone());
            callers.push(spawn(async move {
                drop(ada.send(&to, SMALL, &[mark]).await);
                drop(ada.send(&to, SMALL, &[mark + 3]).await);
            }));
            sleep(MOMENT).await;
        }
        drop(timeout(MOMENT, ada.send(&eve.name(), SMALL, &[0])).await??);
        let oversized = timeout(MOMENT, ada.send(&to, SMALL, &vec![0; 64 << 20])).await?;
        assert!(matches!(oversized, Err(SendError::TooLarge { .. })));
        sim.resume("bob");
        assert_eq!(marks.await?, [0, 1, 2, 3, 4, 5, 6]);
        Ok(())
    });
}

#[test]
fn a_receipt_says_nothing_about_the_earlier_messages_of_another_class() {
    simulate([0], async |sim| {
        let ada = sim.start("ada").await;
        let options = NodeOptions::quick("bob", "10.9.0.1:7946")?;
        let bob = Cluster::start(options.configure(|it| it.stream_message_max = 1 << 20)?).await?;
        bob.join(&[ada.local_addr()]).await?;
        sleep(SECOND).await;
        ada.set_bulk(BULK);
        sim.set_bandwidth("ada", 1_000_000);
        let mut slow = ada.send(&bob.name(), BULK, &vec![0; 500_000]).await?;
        let refused = ada.send(&bob.name(), SMALL, &vec![0; 2 << 20]).await?;
        assert_eq!(refused.await, Err(MessageFailure::TooLarge));
        ada.send(&bob.name(), SMALL, &[0]).await?.await?;
        assert!(timeout(MOMENT, &mut slow).await.is_err());
        Ok(slow.await?)
    });
}

#[test]
fn bulk_data_for_more_members_than_streams_leaves_a_stream_for_small_messages() {
    simulate([0], async |sim| {
        let others = start_joined(&sim, ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j"]).await;
        let options = NodeOptions::quick("ada", "10.9.0.1:7946")?;
        let ada = Cluster::start(options.configure(|it| it.streams_max = 16)?).await?;
        ada.join(&[others[0].local_addr()]).await?;
        ada.set_bulk(BULK);
        sim.set_bandwidth("ada", 10_000_000);
        let mut receipts = Vec::new();
        for other in &others {
            receipts.push(ada.send(&other.name(), BULK, &vec![0; 300_000]).await?);
        }
        sleep(SECOND / 10).await;
        timeout(SECOND / 2, ada.send(&others[9].name(), SMALL, &[0]).await?).await??;
        for receipt in receipts {
            receipt.await?;
        }
        Ok(())
    });
}

#[test]
fn an_announcement_waits_for_a_write_that_has_taken_another_feed() {
    simulate(0..2, async |sim| {
        let [ada, bob, _eve] = start_joined(&sim, HOSTS).await;
        let marks = spawn(read_marks(bob.events()));
        sim.set_bandwidth("ada", 10_000_000);
        sim.set_loss("bob", 2);
        ada.call(|node, now| {
            node.set_traffic_class(WRITES, TrafficClass::Writes);
            // The second write is so long that it ends after the broadcast which it was meant to pass.
            for (channel, mark, len) in
                [(SMALL, 1, 800_000), (WRITES, 0, 1), (WRITES, 2, 1_400_000), (SMALL, 3, 1)]
            {
                node.broadcast(now, channel, &vec![mark; len]).unwrap();
            }
        });
        assert_eq!(marks.await?, [0, 1, 2, 3]);
        Ok(())
    });
}

#[test]
fn a_steady_writer_follows_its_broadcasts_again_some_seconds_after_a_large_one() {
    // Steady broadcasts of 10 kB keep the common feed busy.
    for steady_len in [1, 10_000] {
        simulate([0], async |sim| {
            let [ada, bob, _eve] = start_joined(&sim, HOSTS).await;
            sim.set_bandwidth("ada", 100_000_000);
            sim.set_delay("eve", 75 * MOMENT);
            ada.call(|node, _| node.set_traffic_class(WRITES, TrafficClass::Writes));
            let send_steadily = async |rounds| {
                for mark in 0..rounds {
                    // These calls do not wait for the backlog, so that some writes pass the large broadcast.
                    for (channel, payload) in
                        [(SMALL, vec![mark; steady_len]), (WRITES, vec![mark + 1])]
                    {
                        ada.call(|node, now| node.broadcast(now, channel, &payload)).unwrap();
                    }
                    sleep(50 * MOMENT).await;
                }
            };
            send_steadily(100).await;
            ada.broadcast(SMALL, &vec![0; 2_000_000]).await?;
            send_steadily(200).await;
            let marks = spawn(read_marks(bob.events()));
            send_steadily(40).await;
            let marks = marks.await?;
            let expected: Vec<_> = (0..40).flat_map(|mark| [mark, mark + 1]).collect();
            assert!(marks.ends_with(&expected), "{marks:?}");
            Ok(())
        });
    }
}

#[test]
fn all_feeds_share_one_memory_limit_and_a_leave_counts_what_each_gives_up() {
    simulate([0], async |sim| {
        let [ada, _bob] = start_joined(&sim, ["ada", "bob"]).await;
        ada.set_bulk(BULK);
        sim.partition(&["ada"]);
        let accepted = ada.call(|node, now| {
            let payload = vec![0; node.broadcast_len_max()];
            let count = 2 * (node.params().relay_bytes_max / payload.len() - 1);
            for channel in [BULK, SMALL].into_iter().cycle().take(count) {
                node.broadcast(now, channel, &payload).unwrap();
            }
            assert_eq!(node.stats().rumors_dropped, count as u64 / 2);
            count as u64 / 2
        });
        assert_eq!(ada.leave_within(SECOND).await.unwrap_err().broadcasts, accepted);
        Ok(())
    });
}

#[test]
fn a_member_counts_its_losses_in_a_feed_that_began_while_it_was_away() {
    simulate([0], async |sim| {
        let [ada, bob, _eve] = start_joined(&sim, HOSTS).await;
        ada.set_bulk(BULK);
        ada.broadcast(SMALL, &[0]).await?;
        sleep(SECOND).await;
        sim.partition(&["bob"]);
        sim.wait_until(MINUTE, || ada.members().len() == 2).await;
        for channel in [BULK, SMALL, BULK] {
            ada.broadcast(channel, &[0]).await?;
        }
        sleep(MINUTE).await;
        sim.heal();
        sleep(2 * MINUTE).await;
        assert_eq!(bob.call(|node, _| node.stats().rumors_missed), 3);
        Ok(())
    });
}

#[test]
fn a_group_repeats_a_long_message_only_if_gossip_has_lost_it() {
    simulate([0], async |sim| {
        let members = start_joined(&sim, HOSTS).await;
        let [ada, bob, _eve] =
            members.each_ref().map(|it| it.group("log", Order::Fifo, 3).unwrap());
        sleep(5 * SECOND).await;
        sim.set_bandwidth("ada", 4_000_000);
        let deliver = async |len| {
            let start = Instant::now();
            ada.send(vec![0; len]).await.unwrap();
            while !matches!(bob.next().await.unwrap(), GroupEvent::Message { .. }) {}
            start.elapsed()
        };
        deliver(500_000).await;
        sleep(SECOND).await;
        assert_eq!(members[0].call(|node, _| node.stats().messages_sent), 0);

        let writer = members[0].clone();
        spawn(async move {
            while writer.broadcast(SMALL, &[0; 1_000]).await.is_ok() {
                sleep(10 * MOMENT).await;
            }
        });
        sim.block_udp("bob");
        let repaired_after = deliver(10_000).await;
        assert!(repaired_after < SECOND, "{repaired_after:?}");
        Ok(())
    });
}
