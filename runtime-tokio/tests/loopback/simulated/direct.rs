//! Reliable messages to one member, with slow readers and partitions.

use rumormill::{Channel, EventKind, MessageFailure, NodeName};
use rumormill_tokio::simulation::simulate;
use rumormill_tokio::{EVENTS_MAX, Events, Receipt};
use tokio::time::{sleep, timeout};

use super::*;

/// More messages than a subscription holds.
const BURST: usize = 3 * EVENTS_MAX;

async fn send_burst(from: Cluster, to: &str) -> Vec<Receipt> {
    let (to, mut receipts) = (NodeName::new(to).unwrap(), Vec::new());
    for number in 0..BURST {
        receipts.push(from.send(&to, Channel(1), &number.to_be_bytes()).await.unwrap());
    }
    receipts
}

/// Reads the whole burst, received or failed, with a rest after every hundred messages.
async fn read_burst(events: &mut Events, rest: Duration) {
    let mut number = 0;
    while number < BURST {
        match events.next().await.unwrap().fact {
            EventKind::Message { payload, .. } | EventKind::MessageFailed { payload, .. } => {
                assert_eq!(payload[..], number.to_be_bytes());
                number += 1;
                if number % 100 == 0 {
                    sleep(rest).await;
                }
            }
            EventKind::Resync { dropped } => panic!("{dropped} events were dropped"),
            _ => {}
        }
    }
}

#[test]
fn a_slow_reader_loses_nothing_and_a_subscription_without_a_reader_stops_nothing() {
    simulate(0..1, async |sim| {
        let [ada, bob] = start_joined(&sim, ["ada", "bob"]).await;
        let (mut events, mut unread) = (bob.events(), bob.events());
        let sending = tokio::spawn(send_burst(ada.clone(), "bob"));
        // Reading takes longer than the timeout of a message.
        read_burst(&mut events, SECOND / 8).await;
        for receipt in sending.await? {
            receipt.await?;
        }
        assert!(matches!(unread.next().await.unwrap().fact, EventKind::Resync { .. }));
        Ok(())
    });
}

#[test]
fn each_message_into_a_partition_fails_by_its_receipt_and_by_an_event() {
    simulate(0..2, async |sim| {
        let [ada, _bob] = start_joined(&sim, ["ada", "bob"]).await;
        let mut events = ada.events();
        sim.partition(&["bob"]);
        let receipts = send_burst(ada.clone(), "bob").await;
        read_burst(&mut events, SECOND / 100).await;
        for receipt in receipts {
            let failure = receipt.await.unwrap_err();
            assert!(matches!(failure, MessageFailure::RecipientFailed | MessageFailure::TimedOut));
        }
        Ok(())
    });
}

#[test]
fn a_member_that_leaves_right_after_a_burst_delivers_it() {
    simulate(0..2, async |sim| {
        let [ada, bob] = start_joined(&sim, ["ada", "bob"]).await;
        let mut events = bob.events();
        let reading = tokio::spawn(async move { read_burst(&mut events, Duration::ZERO).await });
        let receipts = send_burst(ada.clone(), "bob").await;
        ada.leave().await;
        for receipt in receipts {
            receipt.await?;
        }
        Ok(reading.await?)
    });
}

#[test]
fn a_long_message_continues_after_a_pause_of_its_recipient() {
    simulate(0..4, async |sim| {
        let [ada, bob, _eve] = start_joined(&sim, HOSTS).await;
        sim.set_bandwidth("bob", 1_000_000);
        // The link needs 20 s for this message.
        let receipt = ada.send(&bob.name(), Channel(1), &vec![1; 2_500_000]).await?;
        sleep(12 * SECOND).await;
        sim.pause("bob");
        sleep(3 * SECOND).await;
        sim.resume("bob");
        Ok(timeout(12 * SECOND, receipt).await??)
    });
}

#[test]
fn files_that_fill_the_shared_memory_starve_neither_requests_nor_the_last_recipient() {
    simulate(0..1, async |sim| {
        let [ada, others @ ..] = start_joined(&sim, ["ada", "bob", "eve", "joe", "zoe"]).await;
        let (mut requests, mut events) = (others[3].serve(Channel(2))?, others[3].events());
        for to in others.iter().map(Cluster::name) {
            sim.set_bandwidth(&to.to_string(), 40_000_000);
            let (from, file) = (ada.clone(), vec![1; 20_000_000]);
            tokio::spawn(async move { while from.send(&to, Channel(1), &file).await.is_ok() {} });
            sleep(SECOND / 10).await;
        }
        tokio::spawn(async move { requests.next().await.unwrap().reply("idle") });
        assert_eq!(ada.request(&others[3].name(), Channel(2), b"", SECOND).await?, "idle");
        let file = async {
            while !matches!(events.next().await.unwrap().fact, EventKind::Message { .. }) {}
        };
        Ok(timeout(15 * SECOND, file).await?)
    });
}

#[test]
fn a_long_message_does_not_time_out_while_tcp_backs_off_after_an_outage() {
    simulate(0..4, async |sim| {
        let [ada, bob, _eve] = start_joined(&sim, HOSTS).await;
        sim.set_bandwidth("bob", 1_000_000);
        let receipt = ada.send(&bob.name(), Channel(1), &vec![1; 1_000_000]).await?;
        sleep(4 * SECOND).await;
        sim.partition(&["bob"]);
        sleep(SECOND * 9 / 2).await;
        sim.heal();
        sim.set_bandwidth("bob", 1_000_000);
        // An outage of this length can also get the recipient declared dead.
        assert!(matches!(receipt.await, Ok(()) | Err(MessageFailure::RecipientFailed)));
        Ok(())
    });
}

#[test]
fn a_long_message_and_those_behind_it_arrive_after_a_firewall_has_forgotten_their_stream() {
    let mut judged = 0;
    simulate(0..8, async |sim| {
        let [ada, bob, _eve, _joe] = start_joined(&sim, ["ada", "bob", "eve", "joe"]).await;
        sim.set_bandwidth("bob", 1_000_000);
        let mut receipts = vec![ada.send(&bob.name(), Channel(1), &vec![1; 600_000]).await?];
        sleep(3 * SECOND).await;
        sim.partition(&["bob"]);
        sim.forget_streams("bob");
        for _ in 0..20 {
            receipts.push(ada.send(&bob.name(), Channel(1), b"short").await?);
        }
        // Only a refuted suspicion tells the sender of the outage, so the outage must last for one.
        sleep(SECOND * 7 / 2).await;
        sim.heal();
        for receipt in receipts {
            match receipt.await {
                // The suspicion may also end in a death.
                Err(MessageFailure::RecipientFailed) => return Ok(()),
                outcome => outcome?,
            }
        }
        judged += 1;
        Ok(())
    });
    assert!(
        judged >= 5 || std::env::var_os("RUMORMILL_SEED").is_some(),
        "only {judged} seeds count"
    );
}
