//! Members find their positions by the coordinates in each other's acks, and tell the round trips between any
//! two.

use std::time::Duration;

use crate::util::{Cluster, addr, name, parts};
use bytes::Bytes;
use rumormill::wire::message::Message;
use rumormill::wire::serf_coordinate::{COORDINATE_LEN, put_coordinate, read_coordinate};
use rumormill::{Cause, Config, Coordinate, EventKind};

const SECOND: Duration = Duration::from_secs(1);
const MILLI: Duration = Duration::from_millis(1);

fn place(cluster: &Cluster, index: usize, about: usize) -> Option<&Coordinate> {
    cluster.node(index).coordinate_of(name(about).as_bytes())
}

fn guess(cluster: &Cluster, from: usize, to: usize) -> Option<Duration> {
    cluster.node(from).rtt(name(to).as_bytes())
}

/// The payloads of all acks that a node sent for probes, and whether each is a coordinate.
fn payloads(cluster: &Cluster, index: usize) -> Vec<(usize, bool)> {
    let is_ack = |cause| cause == Cause::Ack;
    let acks = cluster.sent.iter().filter(|sent| sent.from == index && is_ack(sent.cause));
    let payloads = acks.filter_map(|sent| match &parts(&sent.bytes)[0] {
        Message::Ack(ack) => {
            Some((ack.payload.len(), matches!(read_coordinate(&ack.payload), Ok(Some(_)))))
        }
        _ => None,
    });
    payloads.collect()
}

#[test]
fn members_know_the_round_trip_between_any_two() {
    let mut cluster = Cluster::new(5, &Config::memberlist());
    cluster.latency = 10 * MILLI;
    cluster.join_all();
    cluster.run_for(300 * SECOND);
    let is_near = |rtt: Duration| (17 * MILLI..23 * MILLI).contains(&rtt);
    for index in 0..5 {
        let others = (0..5).filter(|&other| other != index);
        for (other, third) in others.clone().zip(others.skip(1)) {
            let rtt = guess(&cluster, index, other).unwrap();
            assert!(is_near(rtt), "{index} to {other}: {rtt:?}");
            let [one, two] = [other, third].map(|who| place(&cluster, index, who));
            let between = one.unwrap().distance(two.unwrap());
            assert!(is_near(between), "{other} to {third}: {between:?}");
        }
        let node = cluster.node(index);
        assert_eq!(place(&cluster, index, index), node.coordinate());
        assert_eq!((node.stats().coordinates_refused, node.stats().coordinate_resets), (0, 0));
    }
    assert_eq!(cluster.node(0).rtt(b"nobody"), None);
}

#[test]
fn the_same_seed_leads_to_the_same_places() {
    let places = || {
        let mut cluster = Cluster::joined(4, &Config::memberlist());
        cluster.run_for(30 * SECOND);
        let places = (0..4).map(|index| *cluster.node(index).coordinate().unwrap());
        places.collect::<Vec<_>>()
    };
    assert_eq!(places(), places());
}

#[test]
fn what_the_application_says_in_acks_has_precedence() {
    let config = Config { probe_events: true, ..Config::memberlist() };
    let mut cluster = Cluster::joined(2, &config);
    let payload = Bytes::from_static(b"mine");
    cluster.act(1, |node, _| node.set_ack_payload(payload.clone())).unwrap();
    cluster.run_for(SECOND);
    cluster.crash(0);
    cluster.start(0, config);
    cluster.act(0, |node, now| node.join(now, &[addr(1)]));
    cluster.sent.clear();
    cluster.run_for(10 * SECOND);
    let sent = payloads(&cluster, 1);
    assert!(sent.len() >= 4 && sent.iter().all(|&payload| payload == (4, false)), "{sent:?}");
    assert_eq!((guess(&cluster, 0, 1), place(&cluster, 0, 1)), (None, None));
    assert!(guess(&cluster, 1, 0).is_some(), "it hears the others all the same");
    let told = |fact: &EventKind| matches!(fact, EventKind::Probed { payload: told, .. } if *told == payload);
    assert!(cluster.facts(0).iter().any(told));

    cluster.act(1, |node, _| node.set_ack_payload(Bytes::new())).unwrap();
    cluster.sent.clear();
    cluster.run_for(10 * SECOND);
    let sent = payloads(&cluster, 1);
    assert!(sent.iter().all(|&payload| payload == (COORDINATE_LEN, true)), "{sent:?}");
    assert!(guess(&cluster, 0, 1).is_some());
}

#[test]
fn without_coordinates_acks_carry_nothing_and_what_comes_is_the_applications() {
    let config =
        |index| Config { coordinates: index == 1, probe_events: true, ..Config::memberlist() };
    let mut cluster = Cluster::with(2, config);
    cluster.join_all();
    cluster.run_for(10 * SECOND);
    let sent = payloads(&cluster, 0);
    assert!(sent.len() >= 4 && sent.iter().all(|&payload| payload == (0, false)), "{sent:?}");
    assert_eq!(cluster.node(0).coordinate(), None);
    for (index, other) in [(0, 1), (1, 0)] {
        assert_eq!(guess(&cluster, index, other), None);
        assert_eq!(place(&cluster, index, other), None);
    }
    let is_coordinate = |fact: &EventKind| match fact {
        EventKind::Probed { payload, .. } => matches!(read_coordinate(payload), Ok(Some(_))),
        _ => false,
    };
    assert!(cluster.facts(0).iter().any(is_coordinate));
}

#[test]
fn a_coordinate_where_nobody_can_be_is_refused() {
    let mut cluster = Cluster::joined(2, &Config::memberlist());
    let corner = Coordinate::new([0.5; 8], 0.001, 0.0, 1.0).unwrap();
    let mut payload = Vec::new();
    put_coordinate(&mut payload, &corner).unwrap();
    let honest = Bytes::from(payload.clone());
    payload[COORDINATE_LEN - 8..].copy_from_slice(&f64::NAN.to_be_bytes());
    cluster.act(1, |node, _| node.set_ack_payload(honest)).unwrap();
    cluster.run_for(5 * SECOND);
    assert_eq!(place(&cluster, 0, 1), Some(&corner));
    let before = *cluster.node(0).coordinate().unwrap();
    cluster.act(1, |node, _| node.set_ack_payload(payload.into())).unwrap();
    cluster.run_for(5 * SECOND);
    assert_eq!(place(&cluster, 0, 1), Some(&corner));
    assert_eq!(cluster.node(0).coordinate(), Some(&before));
    assert!(cluster.node(0).stats().coordinates_refused >= 2);
}

#[test]
fn a_member_that_begins_anew_is_nowhere_until_it_answers() {
    let mut cluster = Cluster::joined(3, &Config::memberlist());
    cluster.run_for(10 * SECOND);
    assert!(guess(&cluster, 0, 2).is_some());
    cluster.crash(2);
    let is_dead = |cluster: &Cluster| cluster.node(0).live_members() == 2;
    assert!(cluster.run_until(60 * SECOND, is_dead));
    assert!(guess(&cluster, 0, 2).is_some(), "it may have been a mistake");
    cluster.start_at(2, Config { coordinates: false, ..Config::memberlist() }, 9);
    cluster.act(2, |node, now| node.join(now, &[addr(0)]));
    assert!(cluster.run_until(60 * SECOND, |cluster| cluster.node(0).live_members() == 3));
    cluster.run_for(10 * SECOND);
    assert_eq!(guess(&cluster, 0, 2), None);
}
