//! Reliable direct messages: order, acknowledgements and failures.

mod frames;
mod limits;
mod plain_members;

use std::collections::BTreeSet;
use std::time::Duration;

use rumormill::{
    Channel, Config, EventKind, Key, Keyring, MessageFailure, MessageId, Node, SendError, Sender,
};

use crate::util::{Cluster, name, still};

const CHANNEL: Channel = Channel(7);
const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(10);

/// Members that know each other and send nothing by themselves.
fn quiet(size: usize, config: Config) -> Cluster {
    let mut cluster = Cluster::new(size, &still(config));
    cluster.join_pairwise();
    cluster.run_for(SECOND);
    cluster.written.clear();
    cluster
}

/// A payload of 100 bytes that begins with its number.
fn numbered(number: u32) -> [u8; 100] {
    let mut payload = [b'.'; 100];
    payload[..4].copy_from_slice(&number.to_be_bytes());
    payload
}

fn number_of(payload: &[u8]) -> u32 {
    u32::from_be_bytes(*payload.first_chunk().unwrap())
}

/// Queues numbered messages in one call, until one is refused. Returns the ids of the others.
fn send(
    cluster: &mut Cluster,
    from: usize,
    to: usize,
    numbers: std::ops::Range<u32>,
) -> Vec<MessageId> {
    let to = name(to);
    cluster.act(from, |node, now| {
        numbers.map_while(|it| node.send_reliable(now, &to, CHANNEL, &numbered(it)).ok()).collect()
    })
}

/// Numbers of the messages that a node has got from a member, in order.
fn received(cluster: &Cluster, index: usize, from: usize) -> Vec<u32> {
    let sender = Sender::Member(name(from));
    let number = |event: &rumormill::Event| match &event.fact {
        EventKind::Message { from, payload, .. } if *from == sender => Some(number_of(payload)),
        _ => None,
    };
    cluster.events[index].iter().filter_map(number).collect()
}

/// Number, reason and `may_have_arrived` of each failure that a node has reported.
fn failures(cluster: &Cluster, index: usize) -> Vec<(u32, MessageFailure, bool)> {
    let failure = |event: &rumormill::Event| match &event.fact {
        EventKind::MessageFailed { payload, reason, may_have_arrived, .. } => {
            Some((number_of(payload), *reason, *may_have_arrived))
        }
        _ => None,
    };
    cluster.events[index].iter().filter_map(failure).collect()
}

fn is_settled(cluster: &Cluster, index: usize) -> bool {
    let stats = cluster.node(index).stats();
    stats.messages_sent == stats.messages_acknowledged + stats.messages_failed
}

fn pause(cluster: &mut Cluster, index: usize, is_paused: bool) {
    cluster.act(index, |node, _| node.set_messages_paused(is_paused));
}

/// Sends 100 000 messages from node 0 to node 1 as fast as they are accepted, and calls `disturb` every millisecond.
fn flood(cluster: &mut Cluster, mut disturb: impl FnMut(&mut Cluster, u32)) {
    let mut next = 0;
    for millis in 0..120_000 {
        next += send(cluster, 0, 1, next..100_000).len() as u32;
        assert!(cluster.node(0).message_bytes_queued(&name(1)) < (8 << 20) + 228);
        assert!(cluster.node(0).gauges().stream_bytes() < 128 << 10, "one batch at a time");
        disturb(cluster, millis);
        cluster.run_for(MS);
        if next == 100_000 && is_settled(cluster, 0) {
            return;
        }
    }
    panic!("only {next} messages were accepted");
}

#[test]
fn a_flood_arrives_in_order_over_one_stream_with_few_acknowledgements() {
    let mut cluster = quiet(2, Config { events_max: 16, ..Config::memberlist() });
    flood(&mut cluster, |_, _| {});
    assert!(received(&cluster, 1, 0).into_iter().eq(0..100_000));
    assert_eq!(cluster.node(0).stats().messages_acknowledged, 100_000);
    assert!(cluster.node(0).stats().stream_buffers_full > 0, "the queue was full at times");
    let written: Vec<_> = cluster.written.values().map(Vec::len).collect();
    assert!(matches!(written[..], [..10_700_000, ..10_000]), "{written:?}");
}

#[test]
fn a_flood_arrives_exactly_once_although_its_streams_break() {
    let mut cluster = quiet(2, Config::memberlist());
    flood(&mut cluster, |cluster, millis| {
        if millis % 37 == 0 {
            cluster.reset_streams(0);
        }
    });
    assert!(received(&cluster, 1, 0).into_iter().eq(0..100_000));
    assert_eq!(failures(&cluster, 0), []);
    assert!(cluster.node(0).stats().streams_failed > 5);
}

#[test]
fn each_message_of_a_flood_is_delivered_or_reported_while_the_recipient_restarts() {
    // The first pause goes unnoticed, and the second ends in a declared death.
    for downtime in [5, 30_000] {
        let mut cluster = Cluster::joined(2, &Config::memberlist());
        flood(&mut cluster, |cluster, millis| {
            if millis == 50 {
                cluster.crash(1);
            } else if millis == 50 + downtime {
                cluster.start_at(1, Config::memberlist(), 100);
                cluster.act(1, |node, now| node.join(now, &[crate::util::addr(0)]));
            }
        });
        let (arrived, failed) = (received(&cluster, 1, 0), failures(&cluster, 0));
        assert!(arrived.is_sorted_by(|a, b| a < b) && arrived.last() == Some(&99_999));
        let reason = [MessageFailure::RecipientRestarted, MessageFailure::RecipientFailed];
        assert_eq!(failed[0].1, reason[usize::from(downtime > 5)]);
        assert_eq!(failed.len() as u64, cluster.node(0).stats().messages_failed);
        let unsent = |it: &&(u32, _, bool)| !it.2;
        assert!(failed.iter().filter(unsent).all(|it| arrived.binary_search(&it.0).is_err()));
        let known: BTreeSet<_> = arrived.into_iter().chain(failed.iter().map(|it| it.0)).collect();
        assert_eq!(known.len(), 100_000);
    }
}

#[test]
fn a_single_message_leaves_at_once_and_an_idle_stream_closes() {
    let mut cluster = quiet(2, Config::memberlist());
    send(&mut cluster, 0, 1, 0..1);
    cluster.run_for(SECOND);
    let id = send(&mut cluster, 0, 1, 1..2)[0];
    cluster.run_for(MS);
    assert_eq!(received(&cluster, 1, 0), [0, 1]);
    assert!(cluster.node(0).is_message_pending(&name(1), id));
    cluster.run_for(MS);
    assert!(!cluster.node(0).is_message_pending(&name(1), id));
    cluster.run_for(TIMEOUT / 2 + MS);
    let streams = |node: &Node| (node.gauges().streams_open(), node.stats().streams_failed);
    assert_eq!([0, 1].map(|index| streams(cluster.node(index))), [(0, 0); 2]);
    send(&mut cluster, 0, 1, 2..3);
    cluster.run_for(SECOND);
    assert_eq!(received(&cluster, 1, 0), [0, 1, 2]);
}

#[test]
fn a_lost_acknowledgement_causes_neither_a_duplicate_nor_a_failure() {
    let mut cluster = quiet(2, Config::memberlist());
    send(&mut cluster, 0, 1, 0..1);
    cluster.run_for(SECOND);
    cluster.cut(1, 0);
    send(&mut cluster, 0, 1, 1..5);
    cluster.run_for(SECOND);
    assert!(!is_settled(&cluster, 0));
    cluster.heal();
    cluster.reset_streams(0);
    cluster.run_for(SECOND);
    assert_eq!(received(&cluster, 1, 0), [0, 1, 2, 3, 4]);
    assert_eq!(cluster.node(0).stats().messages_acknowledged, 5);
}

#[test]
fn a_partition_fails_each_message_after_its_timeout_and_later_ones_arrive() {
    let mut cluster = quiet(2, Config::memberlist());
    send(&mut cluster, 0, 1, 0..1);
    cluster.run_for(SECOND);
    cluster.isolate(1);
    for number in 1..300 {
        send(&mut cluster, 0, 1, number..number + 1);
        cluster.run_for(100 * MS);
    }
    let failed = failures(&cluster, 0);
    assert!(failed.iter().map(|it| it.0).eq(1..=200), "{failed:?}");
    assert_eq!(
        (failed[0], failed[199]),
        ((1, MessageFailure::TimedOut, true), (200, MessageFailure::TimedOut, false))
    );
    cluster.heal();
    cluster.run_for(TIMEOUT);
    let (arrived, failed) = (received(&cluster, 1, 0), failures(&cluster, 0));
    assert!(arrived.len() > 1 && is_settled(&cluster, 0));
    assert!(failed.iter().map(|it| it.0).chain(arrived[1..].iter().copied()).eq(1..300));
}

#[test]
fn a_sender_is_named_although_the_recipient_does_not_list_it() {
    let mut cluster = quiet(2, Config::memberlist());
    cluster.crash(1);
    cluster.start(1, still(Config::memberlist()));
    send(&mut cluster, 0, 1, 0..1);
    cluster.run_for(SECOND);
    assert_eq!((cluster.state(1, 0), received(&cluster, 1, 0)), (None, vec![0]));
}

#[test]
fn a_member_can_send_to_itself() {
    let mut cluster = quiet(1, Config::memberlist());
    send(&mut cluster, 0, 0, 0..3);
    cluster.run_for(SECOND);
    assert_eq!(received(&cluster, 0, 0), [0, 1, 2]);
}

#[test]
fn a_member_that_leaves_delivers_or_reports_its_messages_first() {
    let mut cluster = Cluster::joined(3, &Config::memberlist());
    pause(&mut cluster, 2, true);
    send(&mut cluster, 0, 1, 0..20_000);
    send(&mut cluster, 0, 2, 0..5_000);
    cluster.act(0, Node::leave);
    cluster.run_for(TIMEOUT);
    assert!(received(&cluster, 1, 0).into_iter().eq(0..20_000));
    assert!(failures(&cluster, 0).into_iter().eq((0..5_000).map(|it| (
        it,
        MessageFailure::Left,
        true
    ))));
    let facts = cluster.facts(0);
    let last = facts
        .iter()
        .rfind(|it| matches!(it, EventKind::LeaveDone | EventKind::MessageFailed { .. }));
    assert!(matches!(last, Some(EventKind::LeaveDone)));
    let late = cluster.act(0, |node, now| node.send_reliable(now, &name(1), CHANNEL, b""));
    assert_eq!(late, Err(SendError::Left));
}

#[test]
fn messages_fail_when_their_recipient_leaves() {
    let mut cluster = Cluster::joined(2, &Config::memberlist());
    pause(&mut cluster, 1, true);
    let sent = send(&mut cluster, 0, 1, 0..1)[0];
    cluster.act(1, Node::leave);
    cluster.run_for(SECOND);
    assert!(cluster.facts(0).iter().any(|fact| matches!(
        fact,
        EventKind::MessageFailed { id, to, channel: CHANNEL, reason: MessageFailure::RecipientLeft, .. }
            if *id == sent && *to == name(1)
    )));
}

#[test]
fn a_pause_of_the_sender_does_not_time_its_messages_out() {
    let mut cluster = Cluster::joined(2, &Config { suspicion_mult: 60, ..Config::memberlist() });
    send(&mut cluster, 0, 1, 0..1);
    cluster.run_for(SECOND);
    send(&mut cluster, 0, 1, 1..2);
    cluster.stand_still(0, 2 * TIMEOUT);
    cluster.run_for(3 * TIMEOUT);
    assert_eq!((received(&cluster, 1, 0), failures(&cluster, 0)), (vec![0, 1], vec![]));
}

#[test]
fn a_session_is_encrypted_and_survives_a_change_of_keys() {
    let [old, new] = [1, 2].map(|byte| Key::new(&[byte; 16]).unwrap());
    let mut keyring = Keyring::new();
    keyring.install(old.clone()).unwrap();
    let mut cluster = quiet(2, Config { keyring, label: b"blue".to_vec(), ..Config::memberlist() });
    send(&mut cluster, 0, 1, 0..2);
    cluster.run_for(SECOND);
    for index in [0, 1] {
        cluster.act(index, |node, _| {
            node.keyring_mut().install(new.clone()).unwrap();
            node.keyring_mut().use_key(&new).unwrap();
            node.keyring_mut().remove(&old).unwrap();
        });
    }
    send(&mut cluster, 0, 1, 2..4);
    cluster.run_for(SECOND);
    assert_eq!((received(&cluster, 1, 0), cluster.written.len()), (vec![0, 1, 2, 3], 2));
    let has = |text: &[u8]| {
        cluster.written.values().any(|it| it.windows(text.len()).any(|it| it == text))
    };
    assert!(has(b"blue") && !has(b"......") && !has(b"node-0"));
}
