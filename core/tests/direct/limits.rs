//! Limits of memory and of streams: no member may take what the others need.

use super::*;
use crate::util::addr;

#[test]
fn slow_recipients_delay_only_their_own_messages() {
    let mut cluster = quiet(4, Config { stream_buffers_max: 12 << 20, ..Config::memberlist() });
    for slow in [1, 2] {
        pause(&mut cluster, slow, true);
    }
    let accepted = [1, 2].map(|slow| send(&mut cluster, 0, slow, 0..100_000).len());
    let refusals = [1, 2].map(|slow| {
        cluster.act(0, |node, now| node.send_reliable(now, &name(slow), CHANNEL, &numbered(0)))
    });
    assert_eq!(refusals, [8 << 20, 9 << 20].map(|max| Err(SendError::BuffersFull { max })));
    send(&mut cluster, 0, 3, 0..100);
    cluster.run_for(10 * MS);
    assert!(received(&cluster, 3, 0).into_iter().eq(0..100));

    cluster.run_for(TIMEOUT / 2);
    assert_eq!(received(&cluster, 1, 0), []);
    assert!(cluster.written.values().all(|bytes| bytes.len() < 2 << 20), "the window is full");
    pause(&mut cluster, 1, false);
    cluster.run_for(TIMEOUT);
    assert!(received(&cluster, 1, 0).into_iter().eq(0..accepted[0] as u32));
    assert_eq!(failures(&cluster, 0).len(), accepted[1], "no report is dropped");
}

#[test]
fn recipients_take_turns_when_there_are_more_than_streams() {
    let mut cluster = quiet(12, Config { streams_max: 16, ..Config::memberlist() });
    for silent in 1..=8 {
        cluster.cut_streams(0, silent);
    }
    for to in 1..12 {
        send(&mut cluster, 0, to, 0..10);
    }
    assert_eq!(cluster.node(0).gauges().streams_open(), 8);
    cluster.run_for(2 * SECOND);
    assert!((9..12).all(|to| received(&cluster, to, 0).len() == 10));
}

#[test]
fn a_busy_recipient_yields_its_stream() {
    let mut cluster = quiet(3, Config { streams_max: 3, ..Config::memberlist() });
    for number in 0..2_000 {
        send(&mut cluster, 0, 1, number..number + 1);
        if number == 10 {
            send(&mut cluster, 0, 2, 0..1);
        }
        cluster.run_for(MS);
    }
    assert_eq!(received(&cluster, 2, 0), [0]);
    cluster.run_for(SECOND);
    assert!(received(&cluster, 1, 0).into_iter().eq(0..2_000));
}

#[test]
fn more_senders_than_streams_all_get_through_and_a_newcomer_can_join() {
    let mut cluster = quiet(12, Config::memberlist());
    let small =
        rumormill::Params::try_from(still(Config { streams_max: 4, ..Config::memberlist() }));
    cluster.act(0, |node, now| node.set_params(now, small.unwrap()));
    for round in 0..10 {
        for from in 1..12 {
            send(&mut cluster, from, 0, round * 10..round * 10 + 10);
        }
        cluster.run_for(50 * MS);
    }
    cluster.run_for(2 * SECOND);
    assert!((1..12).all(|from| received(&cluster, 0, from).into_iter().eq(0..100)));
    assert_eq!(cluster.node(0).gauges().streams_open(), 4);
    cluster.grow(13);
    cluster.start(12, still(Config::memberlist()));
    cluster.act(12, |node, now| node.join(now, &[addr(0)]));
    cluster.run_for(10 * MS);
    assert_eq!(cluster.node(12).live_members(), 13);
}

#[test]
fn a_message_beyond_the_limit_of_the_recipient_fails_alone() {
    let limit = |index| if index == 1 { 4_096 } else { 32 << 20 };
    let mut cluster = Cluster::with(2, |index| Config {
        stream_message_max: limit(index),
        ..Config::memberlist()
    });
    cluster.join_all();
    send(&mut cluster, 0, 1, 0..100);
    cluster.act(0, |node, now| node.send_reliable(now, &name(1), CHANNEL, &[0; 5_000])).unwrap();
    send(&mut cluster, 0, 1, 100..200);
    cluster.run_for(SECOND);
    assert!(received(&cluster, 1, 0).into_iter().eq(0..200));
    assert_eq!(failures(&cluster, 0), [(0, MessageFailure::TooLarge, false)]);
}
