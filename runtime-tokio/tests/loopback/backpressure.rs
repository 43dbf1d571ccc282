//! Writers that are faster than the cluster.

use std::collections::BTreeSet;
use std::pin::pin;
use std::task::{Context, Waker};

use super::*;

/// Starts two members whose broadcasts take the relay route.
async fn pair() -> (Cluster, Cluster) {
    let mut clusters = joined(&["ada", "bob"], &Config::quick()).await;
    let (bob, ada) = (clusters.pop().unwrap(), clusters.pop().unwrap());
    let takes_large = |seen: &Cluster| seen.call(|node, _| node.broadcast_len_max()) >= 4 << 20;
    until(&ada, "ada relays", takes_large).await;
    (ada, bob)
}

/// Makes a member backlogged. On a runtime with one thread it stays so until the test awaits.
fn fill_backlog(cluster: &Cluster) {
    cluster.call(|node, now| {
        node.broadcast(now, Channel(2), &vec![0; 3 << 20]).unwrap();
        assert!(node.is_backlogged());
    });
}

async fn next_payload(events: &mut Events) -> Vec<u8> {
    let is_wanted = |fact: &EventKind| {
        assert!(!matches!(fact, EventKind::Resync { .. } | EventKind::RumorsMissed { .. }));
        matches!(fact, EventKind::Rumor { channel: CHANNEL, .. })
    };
    match hears(events, is_wanted).await {
        EventKind::Rumor { payload, .. } => payload.to_vec(),
        _ => unreachable!(),
    }
}

#[tokio::test]
async fn many_tasks_broadcast_more_than_the_queue_holds_and_nothing_is_lost() {
    let (ada, bob) = pair().await;
    let mut events = bob.events();
    for task in 0..50_u8 {
        let ada = ada.clone();
        tokio::spawn(async move { ada.broadcast(CHANNEL, &vec![task; 500_000]).await.unwrap() });
    }
    let mut tasks = BTreeSet::new();
    while tasks.len() < 50 {
        assert!(tasks.insert(next_payload(&mut events).await[0]));
    }
    assert_eq!(ada.call(|node, _| node.stats().rumors_dropped), 0);
}

#[tokio::test]
async fn waiting_broadcasts_start_in_order_and_a_cancelled_one_sends_nothing() {
    let (ada, bob) = pair().await;
    let mut events = bob.events();
    fill_backlog(&ada);
    let mut cx = Context::from_waker(Waker::noop());
    let mut cancelled = Box::pin(ada.broadcast(CHANNEL, b"cancelled"));
    let mut first = pin!(ada.broadcast(CHANNEL, b"first"));
    let mut second = pin!(ada.broadcast(CHANNEL, b"second"));
    assert!(cancelled.as_mut().poll(&mut cx).is_pending());
    assert!(first.as_mut().poll(&mut cx).is_pending());
    assert!(second.as_mut().poll(&mut cx).is_pending());
    drop(cancelled);
    let (second, first) = timeout(TIMEOUT, async { tokio::join!(second, first) }).await.unwrap();
    assert!(first.is_ok() && second.is_ok());
    assert_eq!(next_payload(&mut events).await, b"first");
    assert_eq!(next_payload(&mut events).await, b"second");
}

#[tokio::test]
async fn a_waiting_broadcast_fails_when_the_member_leaves() {
    let (ada, _bob) = pair().await;
    fill_backlog(&ada);
    let (sent, ()) = tokio::join!(biased; ada.broadcast(CHANNEL, b"late"), ada.leave());
    assert_eq!(sent, Err(BroadcastError::Left));
    assert_eq!(ada.broadcast(CHANNEL, b"later").await, Err(BroadcastError::Left));
}

#[tokio::test]
async fn the_last_broadcast_is_sent_although_the_member_is_dropped_at_once() {
    let (ada, bob) = pair().await;
    let mut events = bob.events();
    ada.broadcast(CHANNEL, b"last").await.unwrap();
    drop(ada);
    assert_eq!(next_payload(&mut events).await, b"last");
}

#[tokio::test]
async fn a_reader_on_the_same_thread_gets_a_burst_of_more_events_than_its_queue_holds() {
    const COUNT: usize = 3 * rumormill_tokio::EVENTS_MAX;
    let (ada, bob) = pair().await;
    let mut events = bob.events();
    ada.call(|node, now| {
        for number in 0..COUNT {
            node.broadcast(now, CHANNEL, &number.to_be_bytes()).unwrap();
        }
    });
    let mut payloads = BTreeSet::new();
    while payloads.len() < COUNT {
        assert!(payloads.insert(next_payload(&mut events).await));
    }
}

#[tokio::test]
async fn writes_to_a_map_wait_out_a_backlog_and_are_broadcast_together() {
    let (ada, bob) = pair().await;
    let (written, read) = (ada.map("flags").await.unwrap(), bob.map("flags").await.unwrap());
    written.set("ready", "yes").unwrap();
    until(&bob, "the map is shared", |_| read.get("ready").is_some()).await;
    let started = || ada.call(|node, _| node.stats().rumors_started);
    fill_backlog(&ada);
    let before = started();
    for number in 0..500 {
        written.set("count", number.to_string()).unwrap();
    }
    until(&bob, "the last write arrives", |_| read.get("count").is_some_and(|it| it == "499"))
        .await;
    assert!(started() - before <= 1);
}
