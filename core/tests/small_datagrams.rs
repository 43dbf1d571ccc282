//! Clusters whose datagrams are smaller than 1 200 bytes. The test cluster checks the size of every datagram.

use std::time::Duration;

use rumormill::{
    BroadcastRoute, Channel, Config, ConfigError, EventKind, Key, MemberState, NodeName, Params,
};

use crate::util::{Cluster, addr};

const SECOND: Duration = Duration::from_secs(1);
const SIZE: usize = 5;

fn size_min(config: &Config) -> usize {
    match Params::try_from(Config { packet_size_max: 0, ..config.clone() }) {
        Err(ConfigError::OutOfRange { knob: "packet_size_max", min, .. }) => min,
        other => panic!("{other:?}"),
    }
}

/// Adds a label and a key, and chooses the smallest datagrams that are then allowed.
fn smallest(mut config: Config) -> Config {
    config.label = b"blue".to_vec();
    config.keyring.install(Key::new(&[7; 32]).unwrap()).unwrap();
    Config { packet_size_max: size_min(&config), ..config }
}

fn long_name(index: usize) -> NodeName {
    NodeName::new(format!("{index:x>255}")).unwrap()
}

/// Forms a cluster whose members have the longest names.
fn joined(config: impl Fn(usize) -> Config) -> Cluster {
    let mut cluster = Cluster::with(SIZE, &config);
    (0..SIZE).for_each(|index| cluster.start_named(index, long_name(index), config(index)));
    cluster.join_all();
    cluster.run_for(10 * SECOND);
    cluster
}

fn assert_all_fitted(cluster: &Cluster) {
    (0..SIZE).for_each(|index| assert_eq!(cluster.node(index).stats().packets_unfit, 0));
}

#[test]
fn the_minimum_follows_the_label_and_the_encryption() {
    for (config, min) in [
        (Config::memberlist(), 918),
        (Config { verify_outgoing: false, ..Config::memberlist() }, 889),
        (Config { label: b"blue".to_vec(), ..Config::memberlist() }, 924),
        (Config { label: vec![b'x'; 255], protocol_version: 1, ..Config::memberlist() }, 1_191),
    ] {
        let is_valid =
            |size| Params::try_from(Config { packet_size_max: size, ..config.clone() }).is_ok();
        assert!(is_valid(min) && !is_valid(min - 1), "{min}");
    }
}

#[test]
fn broadcasts_arrive_on_every_route() {
    for route in [
        BroadcastRoute::Relays,
        BroadcastRoute::Trees,
        BroadcastRoute::Links,
        BroadcastRoute::Gossip,
    ] {
        let config = |index: usize| {
            let neighbors = vec![addr((index + 1) % SIZE), addr((index + SIZE - 1) % SIZE)];
            smallest(match route {
                BroadcastRoute::Relays => Config::quick(),
                BroadcastRoute::Trees => Config { neighbors, ..Config::quick() },
                BroadcastRoute::Links => Config { neighbors, prune: false, ..Config::quick() },
                _ => Config::memberlist(),
            })
        };
        let min = config(0).packet_size_max;
        for sizes in [[min, min], [1_178, 1_178], [min, 1_400], [1_178, 1_400]] {
            let mut cluster =
                joined(|index| Config { packet_size_max: sizes[index % 2], ..config(index) });
            assert_eq!(cluster.node(0).broadcast_route(), route);
            // The lengths in the middle fit the datagrams of only some members.
            let len_max = cluster.node(0).broadcast_len_max();
            for len in [1, 550, 700, 1_000, 30_000] {
                for origin in [0, 1] {
                    let payload = Vec::from_iter((0..len.min(len_max)).map(|at| (at + len) as u8));
                    assert!(
                        reaches_all(&mut cluster, origin, &payload),
                        "{route:?}, {sizes:?}, {len} bytes from {origin}"
                    );
                }
            }
            assert_all_fitted(&cluster);
        }
    }
}

fn reaches_all(cluster: &mut Cluster, origin: usize, sent: &[u8]) -> bool {
    cluster.events.iter_mut().for_each(Vec::clear);
    let sent_id = cluster.act(origin, |node, now| node.broadcast(now, Channel(1), sent)).unwrap();
    let is_sent = |fact: &EventKind| matches!(fact, EventKind::Rumor { id, payload, .. } if *id == sent_id && payload == sent);
    cluster.run_until(5 * SECOND, |cluster| {
        (0..SIZE).all(|index| {
            index == origin || cluster.events[index].iter().any(|event| is_sent(&event.fact))
        })
    })
}

#[test]
fn the_longest_metadata_spreads_by_datagrams_between_broadcasts() {
    for protocol_version in [1, 2] {
        let config = Config { protocol_version, push_pull_interval: None, ..Config::memberlist() };
        let mut cluster = joined(|_| smallest(config.clone()));
        cluster.act(0, |node, now| node.set_meta(now, &[b'm'; 512])).unwrap();
        for number in 0..30 {
            cluster.act(0, |node, now| node.broadcast(now, Channel(1), &[number; 100])).unwrap();
            cluster.run_for(SECOND / 10);
        }
        for index in 1..SIZE {
            assert_eq!(
                cluster.node(index).member(long_name(0).as_bytes()).unwrap().meta.len(),
                512
            );
        }
        assert_all_fitted(&cluster);
    }
}

#[test]
fn a_suspect_with_the_longest_name_is_probed_and_refutes() {
    let mut cluster = joined(|_| smallest(Config { suspicion_mult: 30, ..Config::memberlist() }));
    let state = |cluster: &Cluster| cluster.node(0).member(long_name(1).as_bytes()).unwrap().state;
    cluster.isolate(1);
    cluster.run_for(20 * SECOND);
    assert_eq!(state(&cluster), MemberState::Suspect);
    cluster.heal();
    assert!(cluster.run_until(20 * SECOND, |cluster| state(cluster) != MemberState::Suspect));
    assert_eq!(state(&cluster), MemberState::Alive);
    assert_all_fitted(&cluster);
}

#[test]
fn a_member_with_the_longest_name_announces_its_new_address() {
    let config = smallest(Config::memberlist());
    let mut cluster = joined(|_| config.clone());
    cluster.act(1, rumormill::Node::leave);
    cluster.run_for(2 * SECOND);
    cluster.crash(1);
    cluster.grow(SIZE + 1);
    cluster.start_named(SIZE, long_name(1), config);
    cluster.act(SIZE, |node, now| node.join(now, &[addr(0)]));
    cluster.run_for(5 * SECOND);
    assert_eq!(cluster.node(2).member(long_name(1).as_bytes()).unwrap().addr, addr(SIZE));
    assert!(
        cluster
            .sent
            .iter()
            .any(|sent| sent.from == SIZE && sent.cause == rumormill::Cause::Control)
    );
    assert_eq!(cluster.node(SIZE).stats().packets_unfit, 0);
}
