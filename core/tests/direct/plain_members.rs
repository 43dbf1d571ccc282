//! Recipients without sessions, such as members of memberlist.

use rumormill::StreamInput;
use rumormill::wire::message::{Ack, Message};
use rumormill::wire::stream::put_user_message;

use super::frames::{Script, plain};
use super::*;
use crate::util::encoded;

/// Node 1 advertises nothing, like a member of memberlist.
fn with_plain_member() -> Cluster {
    let mut cluster =
        Cluster::with(2, |index| still(Config { advertise: index == 0, ..Config::memberlist() }));
    cluster.join_all();
    cluster.run_for(SECOND);
    cluster
}

fn send_bare(cluster: &mut Cluster, numbers: std::ops::Range<u32>) {
    for number in numbers {
        let send = |node: &mut Node, now| {
            node.send_reliable(now, &name(1), Channel::BARE, &numbered(number))
        };
        cluster.act(0, send).unwrap();
    }
}

fn received_anonymously(cluster: &mut Cluster) -> Vec<u32> {
    let number = |fact| match fact {
        EventKind::Message { from: Sender::Addr(_), payload, .. } => Some(number_of(&payload)),
        _ => None,
    };
    cluster.facts(1).into_iter().filter_map(number).collect()
}

#[test]
fn a_plain_member_gets_a_burst_in_order_over_one_stream_at_a_time() {
    let mut cluster = with_plain_member();
    send_bare(&mut cluster, 0..5_000);
    assert!(cluster.run_until(60 * SECOND, |cluster| {
        assert!(cluster.node(1).gauges().streams_open() <= 1);
        is_settled(cluster, 0)
    }));
    assert!(received_anonymously(&mut cluster).into_iter().eq(0..5_000));
    assert_eq!(cluster.node(0).stats().messages_acknowledged, 5_000);
}

#[test]
fn a_message_to_a_plain_member_is_never_written_twice() {
    let mut cluster = with_plain_member();
    send_bare(&mut cluster, 0..3);
    cluster.run_for(2 * MS);
    cluster.reset_streams(0);
    cluster.run_for(SECOND);
    assert_eq!(received_anonymously(&mut cluster), [0, 1, 2]);
    assert_eq!(failures(&cluster, 0), [(0, MessageFailure::Interrupted, true)]);
}

#[test]
fn a_member_that_answers_the_hello_like_any_ping_gets_only_bare_messages() {
    let mut script = Script::sending(0..2);
    for number in 0..2 {
        script
            .node
            .send_reliable(rumormill::Instant::ZERO, &name(1), Channel::BARE, &numbered(number))
            .unwrap();
    }
    script.wait(10 * MS);
    // A member at its limit of streams hangs up, which must not pass for a lack of sessions.
    let (stream, hello) = script.connect();
    script.input(stream, StreamInput::Closed).unwrap();
    script.wait(SECOND);
    let (stream, again) = script.connect();
    assert_eq!(again, hello);
    script.input(stream, StreamInput::Bytes(&encoded(&Message::Ack(Ack::default())))).unwrap();
    for number in 0..2 {
        let (stream, request) = script.connect();
        let mut expected = Vec::new();
        put_user_message(&mut expected, &numbered(number)).unwrap();
        assert_eq!(request, expected);
        assert!(script.dialled.is_empty(), "the next stream waits for the end of this one");
        script.input(stream, StreamInput::Closed).unwrap();
    }
    assert_eq!(script.node.stats().messages_acknowledged, 2);
    assert_eq!(
        script.node.stats().messages_failed,
        2,
        "the messages on another channel are reported"
    );
}

#[test]
fn the_envelope_of_a_sender_without_sessions_is_delivered() {
    let mut cluster = quiet(1, plain());
    let mut request = Vec::new();
    put_user_message(&mut request, b"RM\x11\0\0\x07hello").unwrap();
    cluster.hear_stream(0, &request).1.unwrap();
    assert!(matches!(
        cluster.facts(0).last(),
        Some(EventKind::Message { from: Sender::Addr(_), channel: CHANNEL, payload, .. }) if payload == "hello"
    ));
}
