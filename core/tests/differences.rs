//! Members whose tables differ notice that by probes, and exchange only the difference.

use std::time::Duration;

use crate::util::{Cluster, addr, encoded, name, parts};
use rumormill::wire::difference::{MAGIC, TableDigest};
use rumormill::wire::message::{Ack, Message, PushPullHeader};
use rumormill::wire::packet::{Checksum, PacketWriter};
use rumormill::{Config, EventKind, MemberState, SeqNo};

const SECOND: Duration = Duration::from_secs(1);

/// Settings under which no periodic push/pull repairs anything.
fn rare_push_pulls() -> Config {
    Config {
        push_pull_interval: Some(1_000_000 * SECOND),
        heal_interval: None,
        ..Config::memberlist()
    }
}

/// Settings under which, besides, no stream is left for a tunnel. A node whose datagrams are cut then misses all gossip.
fn without_tunnels() -> Config {
    Config { streams_per_peer_max: 1, ..rare_push_pulls() }
}

/// A cluster whose news has ebbed.
fn quiet(size: usize, config: &Config) -> Cluster {
    let mut cluster = Cluster::joined(size, config);
    cluster.run_for(40 * SECOND);
    cluster.written.clear();
    cluster.sent.clear();
    cluster
}

/// Runs the cluster while no datagram reaches the last node, which stays alive by streams.
fn deafen_last(cluster: &mut Cluster, duration: Duration) {
    let last = cluster.size() - 1;
    (0..last).for_each(|index| cluster.cut_datagrams(index, last));
    cluster.run_for(duration);
    cluster.heal();
}

fn pulled(cluster: &Cluster, index: usize) -> u64 {
    cluster.node(index).stats().differences_pulled
}

#[test]
fn a_missed_update_is_fetched_without_the_rest_of_the_table() {
    let mut cluster = quiet(12, &without_tunnels());
    cluster.act(0, |node, now| node.set_tags(now, [("role", "web")])).unwrap();
    deafen_last(&mut cluster, 3 * SECOND);
    assert!((0..11).all(|index| cluster.node(index).gauges().updates_waiting() == 0));
    let has_it = |cluster: &Cluster| {
        cluster.node(11).member(name(0).as_bytes()).unwrap().tag("role").is_some()
    };
    assert!(!has_it(&cluster));
    let before = pulled(&cluster, 11);
    assert!(cluster.run_until(10 * SECOND, has_it));
    assert!(pulled(&cluster, 11) > before);
    let longest = cluster.written.values().map(Vec::len).max().unwrap();
    assert!(longest < 600, "{longest} bytes, where twelve records take 1300");
}

#[test]
fn a_missed_death_becomes_a_suspicion_that_takes_the_shortest_time() {
    let config = Config { suspicion_max_mult: 64, ..without_tunnels() };
    let mut cluster = quiet(5, &config);
    // Node 4 hears nothing of node 3's end, and takes all others for alive.
    let deaf = Config { probe_interval: None, ..config.clone() };
    cluster.act(4, |node, now| node.set_params(now, deaf.try_into().unwrap()));
    cluster.crash(3);
    deafen_last(&mut cluster, 40 * SECOND);
    let states = |cluster: &Cluster| [0, 4].map(|index| cluster.state(index, 3).unwrap());
    assert_eq!(states(&cluster), [MemberState::Dead, MemberState::Alive]);
    cluster.act(4, |node, now| node.set_params(now, config.try_into().unwrap()));
    assert!(cluster.run_until(10 * SECOND, |cluster| states(cluster)[1] == MemberState::Suspect));
    assert!(cluster.run_until(10 * SECOND, |cluster| states(cluster)[1] == MemberState::Dead));
}

#[test]
fn equal_tables_cost_no_stream_and_periodic_exchanges_list_two_members() {
    let mut cluster = quiet(12, &rare_push_pulls());
    cluster.run_for(60 * SECOND);
    assert!(cluster.written.is_empty());

    let mut cluster = quiet(12, &Config::memberlist());
    cluster.run_for(60 * SECOND);
    assert_eq!(cluster.written.len(), 12 * 2 * 2, "two exchanges each, of two halves");
    assert!(cluster.written.values().all(|half| half.len() < 320));
}

#[test]
fn a_digest_counts_only_beside_the_ack_of_a_running_probe() {
    let mut cluster = quiet(2, &rare_push_pulls());
    let mut digest = Vec::new();
    TableDigest(1).encode(&mut digest).unwrap();
    let ack = Message::Ack(Ack { seq: SeqNo(1), ..Ack::default() });
    let mut buf = [0; 1_400];
    let mut writer = PacketWriter::new(&mut buf, b"", Checksum::Absent);
    for message in [ack, Message::User(&digest)] {
        writer.part(|out| message.encode(out)).unwrap();
    }
    let len = writer.finish();
    for _ in 0..50 {
        cluster.hear(0, 1, &buf[..len]);
        cluster.hear(0, 1, &encoded(&Message::User(&digest)));
        cluster.run_for(SECOND / 10);
    }
    assert!(cluster.written.is_empty());
}

#[test]
fn members_that_do_not_advertise_differences_get_no_digest_and_no_inventory() {
    let config = |index| match index {
        0 => Config::memberlist(),
        _ => Config { push_pull_interval: None, ..Config::memberlist() },
    };
    let mut cluster = Cluster::with(2, config);
    cluster.join_all();
    cluster.run_for(70 * SECOND);
    let is_user = |message: &Message<'_>| matches!(message, Message::User(_));
    assert!(!cluster.sent.iter().any(|sent| parts(&sent.bytes).iter().any(is_user)));
    assert!(cluster.node(0).stats().push_pulls_completed >= 2);
    assert_eq!((pulled(&cluster, 0), pulled(&cluster, 1)), (0, 0));
}

#[test]
fn a_member_that_is_not_approved_stays_out_and_exchanges_become_rare() {
    let mut cluster = quiet(2, &rare_push_pulls());
    let asking = Config { ask_joins: true, ..rare_push_pulls() };
    cluster.act(0, |node, now| node.set_params(now, asking.try_into().unwrap()));
    cluster.grow(3);
    cluster.start(2, rare_push_pulls());
    cluster.act(2, |node, now| node.join(now, &[addr(1)]));
    cluster.run_for(40 * SECOND);
    let before = pulled(&cluster, 0);
    cluster.facts(0);
    cluster.run_for(160 * SECOND);
    assert_eq!((cluster.state(0, 2), cluster.state(1, 2)), (None, Some(MemberState::Alive)));
    assert!(cluster.facts(0).iter().any(|fact| matches!(fact, EventKind::AskJoin { .. })));
    let exchanges = pulled(&cluster, 0) - before;
    assert!((8..=10).contains(&exchanges), "{exchanges} in ten times the longest pause");
}

fn request(state: &[u8], join: bool) -> Vec<u8> {
    let mut bytes = Vec::new();
    let header = PushPullHeader { nodes: 0, user_state_len: state.len() as u32, join };
    header.encode(&mut bytes).unwrap();
    [&bytes, state].concat()
}

#[test]
fn an_inventory_that_claims_more_than_it_holds_is_refused() {
    let mut cluster = quiet(2, &rare_push_pulls());
    let state = [&MAGIC[..], &[0; 8], &[0xff; 4], &[0; 6]].concat();
    let (stream, result) = cluster.hear_stream(0, &request(&state, false));
    assert!(result.is_err() && cluster.closed.contains(&(0, stream)) && cluster.written.is_empty());
}

#[test]
fn a_join_with_an_inventory_waits_for_the_verdict_like_any_other() {
    let mut cluster = Cluster::new(1, &Config { ask_merges: true, ..Config::memberlist() });
    let state = [&MAGIC[..], &[0; 12]].concat();
    cluster.hear_stream(0, &request(&state, true)).1.unwrap();
    assert!(cluster.facts(0).iter().any(|fact| matches!(fact, EventKind::AskMerge { .. })));
    assert!(cluster.written.is_empty());
}
