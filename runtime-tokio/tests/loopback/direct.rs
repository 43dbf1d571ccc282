//! Reliable messages to one member, over real sockets.

use std::collections::BTreeSet;

use rumormill::{MessageFailure, SendError, Sender};
use rumormill_tokio::Receipt;

use super::*;

const FLOOD: u32 = 100_000;

fn name(name: &str) -> NodeName {
    NodeName::new(name).unwrap()
}

/// Sends numbered messages of 100 bytes to bob, and checks that their queue stays bounded. Waits while bob is dead.
async fn flood(ada: Cluster) -> Vec<Receipt> {
    let (bob, mut payload, mut receipts) = (name("bob"), [0; 100], Vec::new());
    while let Some(number) = u32::try_from(receipts.len()).ok().filter(|&number| number < FLOOD) {
        payload[..4].copy_from_slice(&number.to_be_bytes());
        match ada.send(&bob, CHANNEL, &payload).await {
            Ok(receipt) => receipts.push(receipt),
            Err(SendError::UnknownMember) => sleep(Duration::from_millis(10)).await,
            Err(error) => panic!("{error}"),
        }
        assert!(ada.call(|node, _| node.message_bytes_queued(&bob)) < (8 << 20) + 228);
    }
    receipts
}

/// Number of ada's next message; `None` when the member has ended.
async fn next_number(events: &mut Events) -> Option<u32> {
    loop {
        match timeout(TIMEOUT, events.next()).await.unwrap()?.fact {
            EventKind::Message { from, payload, .. } => {
                assert_eq!(from, Sender::Member(name("ada")));
                return Some(u32::from_be_bytes(*payload.first_chunk().unwrap()));
            }
            EventKind::Resync { dropped } => panic!("{dropped} events were dropped"),
            _ => {}
        }
    }
}

/// A loaded machine must make neither a message time out nor a member look dead.
fn patient() -> Config {
    Config { stream_timeout: 4 * TIMEOUT, suspicion_mult: 60, ..Config::quick() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hundred_thousand_messages_arrive_in_order() {
    let members = joined(&["ada", "bob"], &patient()).await;
    let mut events = members[1].events();
    let sending = tokio::spawn(flood(members[0].clone()));
    for number in 0..FLOOD {
        assert_eq!(next_number(&mut events).await, Some(number));
    }
    for receipt in sending.await.unwrap() {
        assert_eq!(timeout(TIMEOUT, receipt).await.unwrap(), Ok(()));
    }
}

#[tokio::test]
async fn each_message_is_delivered_or_reported_while_the_recipient_is_killed_and_restarted() {
    let mut members = joined(&["ada", "bob"], &patient()).await;
    let (bob, ada) = (members.pop().unwrap(), members.pop().unwrap());
    let (mut events, addr, mut arrived) = (bob.events(), bob.local_addr(), Vec::new());
    let sending = tokio::spawn(flood(ada.clone()));
    while arrived.len() < 20_000 {
        arrived.extend(next_number(&mut events).await);
    }
    drop(bob);
    while let Some(number) = next_number(&mut events).await {
        arrived.push(number);
    }

    // No other task runs between this start and the subscription, because the runtime has one thread. The sender dials
    // as soon as the port is open, and a message that nobody has subscribed to is acknowledged all the same.
    let options = NodeOptions::new(name("bob"), addr, Params::try_from(patient()).unwrap());
    let bob = Cluster::start(options).await.unwrap();
    let mut events = bob.events();
    bob.join(&[ada.local_addr()]).await.unwrap();
    while arrived.last() != Some(&(FLOOD - 1)) {
        arrived.extend(next_number(&mut events).await);
    }

    assert!(arrived.is_sorted_by(|earlier, later| earlier < later));
    let (arrived, mut failed) = (BTreeSet::from_iter(arrived), 0);
    for (number, receipt) in (0..).zip(sending.await.unwrap()) {
        match timeout(TIMEOUT, receipt).await.unwrap() {
            Ok(()) => assert!(arrived.contains(&number), "{number} was acknowledged and is lost"),
            Err(_) => failed += 1,
        }
    }
    assert_eq!(ada.call(|node, _| node.stats().messages_failed), failed);
    println!("{} messages arrived, and {failed} were reported as failed", arrived.len());
}

#[tokio::test]
async fn a_member_that_stops_fails_its_receipts_and_its_later_sends() {
    let mut members = joined(&["ada", "bob"], &patient()).await;
    let (bob, ada) = (members.pop().unwrap(), members.pop().unwrap());
    bob.call(|node, _| node.set_messages_paused(true));
    let receipt = ada.send(&name("bob"), CHANNEL, b"unread").await.unwrap();
    drop(ada);
    assert_eq!(timeout(TIMEOUT, receipt).await.unwrap(), Err(MessageFailure::Left));
    bob.leave().await;
    assert_eq!(bob.send(&name("ada"), CHANNEL, b"late").await.unwrap_err(), SendError::Left);
}

#[test]
fn a_thread_sends_and_waits_for_the_receipt() {
    let start = |name| blocking::Cluster::start(NodeOptions::quick(name, "127.0.0.1:0").unwrap());
    let (ada, bob) = (start("ada").unwrap(), start("bob").unwrap());
    let mut events = bob.events();
    ada.join(&[bob.local_addr()]).unwrap();
    assert_eq!(ada.send(&name("bob"), CHANNEL, b"hello").unwrap().wait(), Ok(()));
    assert!(events.any(
        |event| matches!(event.fact, EventKind::Message { payload, .. } if payload == "hello")
    ));
}
