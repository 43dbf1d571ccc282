//! Limits of streams that peers open, and the order of a stream's inputs.

use std::net::SocketAddr;

use crate::util::{Cluster, addr, exchange, name};
use bytes::Bytes;
use rumormill::wire::message::{PushPullHeader, WireState};
use rumormill::wire::stream::StreamError;
use rumormill::{
    Channel, Config, Delivery, EventKind, Output, SendError, StreamFailure, StreamId, StreamInput,
};

/// A push/pull request from a stranger, answered with the blob of channel 0.
fn request(cluster: &mut Cluster, port: u16) -> (StreamId, Result<(), StreamError>) {
    let mut bytes = Vec::new();
    PushPullHeader { nodes: 0, user_state_len: 0, join: true }.encode(&mut bytes).unwrap();
    let from = SocketAddr::from(([10, 9, 9, 9], port));
    let stream = cluster.act(0, |node, now| node.handle_accept(now, from)).unwrap();
    let served =
        cluster.act(0, |node, now| node.handle_stream(now, stream, StreamInput::Bytes(&bytes)));
    (stream, served)
}

#[test]
fn answers_that_wait_to_be_written_count_against_the_buffers() {
    const STATE: usize = 200_000;
    let config = Config { stream_buffers_max: 1 << 20, ..Config::memberlist() };
    let mut cluster = Cluster::new(1, &config);
    let state = Bytes::from(vec![7; STATE]);
    cluster.act(0, |node, _| node.set_channel_state(Channel::BARE, state));
    let max = (1 << 20) / 8 * 7;
    let served: Vec<_> = (0..10).map(|port| request(&mut cluster, port)).collect();
    for (index, (_, served)) in served.iter().enumerate() {
        let expected =
            if index < max / STATE { Ok(()) } else { Err(StreamError::BuffersFull { max }) };
        assert_eq!(*served, expected, "request {index}");
    }
    let stats = cluster.node(0).stats();
    assert_eq!((stats.stream_buffers_full, stats.push_pulls_served), (6, 4));
    // A peer that reads its answer makes room.
    for _ in 0..=STATE / 65_536 {
        let first = served[0].0;
        cluster.act(0, |node, now| node.handle_stream(now, first, StreamInput::Written)).unwrap();
    }
    assert_eq!(request(&mut cluster, 11).1, Ok(()));
}

#[test]
fn a_reliable_message_beyond_the_buffers_is_refused() {
    let config = Config { stream_buffers_max: 1 << 16, ..Config::memberlist() };
    let mut cluster = Cluster::joined(2, &config);
    cluster.cut(0, 1);
    let send = |cluster: &mut Cluster, len: usize| {
        let payload = vec![1; len];
        cluster.act(0, |node, now| {
            node.send(now, &name(1), Channel::BARE, &payload, Delivery::Reliable)
        })
    };
    assert_eq!(send(&mut cluster, 40_000), Ok(()));
    assert_eq!(send(&mut cluster, 40_000), Err(SendError::BuffersFull { max: 1 << 16 }));
    assert_eq!(send(&mut cluster, 20_000), Ok(()));
    assert_eq!(cluster.node(0).stats().stream_buffers_full, 1);
}

#[test]
fn the_buffered_bytes_are_reported_until_their_stream_ends() {
    let mut cluster = Cluster::new(1, &Config::memberlist());
    assert_eq!(cluster.node(0).gauges().stream_bytes(), 0);
    let mut bytes = Vec::new();
    PushPullHeader { nodes: 0, user_state_len: 2_000, join: false }.encode(&mut bytes).unwrap();
    bytes.extend([7; 1_000]);
    let (stream, result) = cluster.hear_stream(0, &bytes);
    assert!(result.is_ok() && cluster.node(0).gauges().stream_bytes() >= 1_000);
    let _ = cluster.act(0, |node, now| node.handle_stream(now, stream, StreamInput::Failed));
    assert_eq!(cluster.node(0).gauges().stream_bytes(), 0);
}

/// Lets a node join, and passes it `input` after it has handed out its request, but before that request counts as written.
fn join_with_early(input: StreamInput<'_>) -> Vec<EventKind> {
    let mut cluster = Cluster::new(1, &Config::memberlist());
    let output = cluster.act(0, |node, now| {
        node.join(now, &[addr(1)]);
        node.poll_output(&mut vec![0; 65_536])
    });
    let Output::Connect { stream, .. } = output else { panic!("{output:?}") };
    for input in [StreamInput::Connected, input] {
        let _ = cluster.act(0, |node, now| node.handle_stream(now, stream, input));
    }
    cluster.facts(0)
}

#[test]
fn an_answer_or_a_hangup_may_overtake_the_report_of_the_write() {
    let answer = exchange(&[(1, 1, WireState::ALIVE)], false);
    let facts = join_with_early(StreamInput::Bytes(&answer));
    assert!(facts.iter().any(|it| matches!(it, EventKind::SeedReached { .. })), "{facts:?}");
    let facts = join_with_early(StreamInput::Closed);
    let is_hangup =
        |it: &_| matches!(it, EventKind::SeedFailed { reason: StreamFailure::HungUp, .. });
    assert!(facts.iter().any(is_hangup), "{facts:?}");
}
