//! Members whose datagrams come from elsewhere than where they are reached: behind NAT, with several
//! addresses, with one that changes.

use std::net::SocketAddr;
use std::time::Duration;

use crate::util::{Cluster, addr, name, still};
use rumormill::wire::packet::{Checksum, PacketWriter};
use rumormill::{Cause, Channel, Config, Delivery, EventKind, Mode, RumorId, Sender, ShortId};

const SECOND: Duration = Duration::from_secs(1);
const CHANNEL: Channel = Channel(1);
const SIZE: usize = 8;

fn elsewhere(index: usize) -> SocketAddr {
    SocketAddr::from(([203, 0, 113, 1], 40_000 + u16::try_from(index).unwrap()))
}

/// A ring without a floor, whose members all speak from elsewhere.
fn ring(change: impl Fn(&mut Config)) -> Cluster {
    let mut cluster = Cluster::with(SIZE, |index| {
        let neighbors = [(index + 1) % SIZE, (index + SIZE - 1) % SIZE].map(addr).to_vec();
        let mut config =
            Config { rumor_mode: Mode::Matching, neighbors, floor: false, ..Config::memberlist() };
        change(&mut config);
        config
    });
    cluster.sources = (0..SIZE).map(|index| (index, elsewhere(index))).collect();
    cluster.join_all();
    let meet = |cluster: &Cluster| (0..SIZE).all(|i| cluster.node(i).live_members() == SIZE);
    assert!(cluster.run_until(60 * SECOND, meet));
    cluster
}

/// Broadcasts, and counts the copies that it took to reach all.
fn copies(cluster: &mut Cluster, payload: &[u8]) -> u32 {
    cluster.sent.clear();
    (0..SIZE).for_each(|index| drop(cluster.facts(index)));
    cluster.act(0, |node, now| node.broadcast(now, CHANNEL, payload)).unwrap();
    cluster.run_for(2 * SECOND);
    for index in 1..SIZE {
        let heard =
            cluster.facts(index).into_iter().any(|fact| matches!(fact, EventKind::Rumor { .. }));
        assert!(heard, "{index} has {payload:?}");
    }
    cluster.sent.iter().map(|sent| sent.copies).sum()
}

fn silenced(cluster: &Cluster) -> u64 {
    (0..SIZE).map(|index| cluster.node(index).stats().links_silenced).sum()
}

#[test]
fn links_take_shape_as_if_their_ends_spoke_from_where_they_are() {
    let mut cluster = ring(|_| ());
    // Each is probed once.
    cluster.run_for(10 * SECOND);
    copies(&mut cluster, b"flood");
    copies(&mut cluster, b"again");
    assert_eq!(copies(&mut cluster, b"tree"), 7, "one for each");
    assert_eq!(silenced(&cluster), 0);
}

#[test]
fn who_is_not_known_is_asked_and_need_not_wait_for_its_probe() {
    let mut cluster = ring(|config| config.probe_interval = Some(600 * SECOND));
    for payload in 0..3 {
        copies(&mut cluster, &[payload]);
    }
    assert_eq!(copies(&mut cluster, b"tree"), 7);
    // Routers forget, too.
    cluster.sources.values_mut().for_each(|source| source.set_port(source.port() + 100));
    for payload in 10..14 {
        copies(&mut cluster, &[payload]);
    }
    assert_eq!(copies(&mut cluster, b"anew"), 7);
}

#[test]
fn who_is_asked_may_be_farther_away_than_a_probe_waits() {
    let mut cluster = ring(|config| config.probe_interval = Some(600 * SECOND));
    cluster.latency = Duration::from_millis(260);
    cluster.sources.values_mut().for_each(|source| source.set_port(source.port() + 100));
    for payload in 0..8 {
        cluster.act(0, |node, now| node.broadcast(now, CHANNEL, &[payload])).unwrap();
        cluster.run_for(10 * SECOND);
    }
    assert_eq!(copies(&mut cluster, b"tree"), 7);
}

#[test]
fn who_speaks_from_where_another_is_reached_is_told_apart() {
    let mut cluster = ring(|_| ());
    // Two behind one router: what the first sends seems to come from the second.
    cluster.sources = [(1, addr(2)), (2, elsewhere(2))].into();
    cluster.run_for(20 * SECOND);
    for payload in 0..3 {
        copies(&mut cluster, &[payload]);
    }
    assert_eq!(copies(&mut cluster, b"tree"), 7);
    let payload = b"it is me";
    cluster
        .act(1, |node, now| node.send(now, &name(0), CHANNEL, payload, Delivery::BestEffort))
        .unwrap();
    cluster.run_for(SECOND);
    let from = cluster.facts(0).into_iter().find_map(|fact| match fact {
        EventKind::Message { from, .. } => Some(from),
        _ => None,
    });
    assert_eq!(from, Some(Sender::Member(name(1))));
}

#[test]
fn a_claimed_name_is_checked_where_its_owner_is_and_earns_nothing() {
    let config = Config { rumor_mode: Mode::Matching, ..still(Config::memberlist()) };
    let mut cluster = Cluster::new(3, &config);
    cluster.join_pairwise();
    let id = cluster.act(0, |node, now| node.broadcast(now, CHANNEL, b"secret")).unwrap();
    cluster.run_for(5 * SECOND);
    cluster.sent.clear();
    let stranger = SocketAddr::from(([203, 0, 113, 9], 666));
    for _ in 0..3 {
        let datagram = claim_and_ask("node-1", &id);
        cluster.act(0, |node, now| node.handle_packet(now, stranger, &datagram)).unwrap();
        cluster.run_for(SECOND);
    }
    let answers: Vec<_> = cluster.sent.iter().filter(|sent| sent.from == 0).collect();
    let pings = answers.iter().filter(|sent| sent.cause == Cause::RelayedProbe);
    assert!(pings.clone().all(|ping| ping.to == addr(1)), "its owner is asked: {answers:?}");
    assert_eq!((pings.count(), answers.len()), (3, 3), "and nobody gets a payload: {answers:?}");
    assert_eq!(cluster.node(0).stats().controls_refused, 3);
}

/// `I am node-1`, and a request for a payload.
fn claim_and_ask(name: &str, id: &RumorId) -> Vec<u8> {
    let ShortId(short) = id.short();
    let claim = [b"\x08RM\x16\0\0\0", name.as_bytes()].concat();
    let pull = [&b"\x08RM\x18\0\0\0"[..], &short.to_be_bytes()].concat();
    let mut buf = [0; 200];
    let mut writer = PacketWriter::new(&mut buf, b"", Checksum::Absent);
    for part in [claim, pull] {
        writer.part(|out| rumormill::wire::Sink::put(out, &part)).unwrap();
    }
    let len = writer.finish();
    buf[..len].to_vec()
}
