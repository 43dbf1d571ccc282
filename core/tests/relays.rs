//! The relay route against forged and replayed messages, and across a change of parameters. The simulator's tests cover
//! the route on faulty networks.

use std::collections::BTreeSet;
use std::ops::Range;

use rumormill::wire::message::{Message, MessageType};
use rumormill::{Config, EventKind, Mode};

use crate::util::overlay::{SECOND, clear, copies, receipts, say, settled};
use crate::util::{Cluster, addr, parts};

const SIZE: usize = 5;

/// The index of an address at which no member is.
const STRANGER: usize = 9;

/// The default of `Config::relay_bytes_max`.
const BYTES_MAX: usize = 20 << 20;

const PIECE: &[u8] = b"RM\x1b";
const CONTROL: &[u8] = b"RM\x1c";

const TO_RECIPIENT: u8 = 0;
const TO_CLUSTER: u8 = 3;

/// The offset, in a [`piece`], of the low byte of the number of earlier broadcasts that are still under way.
const UNSETTLED_AT: usize = 25;

/// The offset, in a [`piece`], of its age in milliseconds.
const AGE_AT: usize = 47;

const ACKS: u8 = 0;
const POLL: u8 = 2;
const PING: u8 = 3;
const PONG: u8 = 4;
const OFFERS: u8 = 5;
const REQUEST: u8 = 6;

fn relaying() -> Cluster {
    settled(&vec![Vec::new(); SIZE], |_, _| ())
}

fn numbers(numbers: &[u32]) -> Vec<u8> {
    numbers.iter().flat_map(|number| number.to_be_bytes()).collect()
}

/// Returns a datagram with the bytes `range` of a payload of `total` bytes, from an origin that is no member.
fn piece(scope: u8, ticket: u32, serial: u32, range: Range<u32>, total: u32) -> Vec<u8> {
    const PARTIAL: u8 = 4;
    let head = [&[MessageType::USER.0], PIECE, &[scope | PARTIAL, 0, 1]].concat();
    let position = [&numbers(&[0, 77, serial])[..], &[0, 0]].concat();
    // The epoch, the sequence, the hop, the age and the origin.
    let id = [&numbers(&[1, 0, serial])[..], b"\x01\0\0\x01x"].concat();
    let (ticket, part) = ([numbers(&[ticket]), vec![0]].concat(), numbers(&[range.start, total]));
    [head, ticket, position, part, id, vec![7; range.len()]].concat()
}

fn control(kind: u8, body: &[u8]) -> Vec<u8> {
    [&[MessageType::USER.0], CONTROL, &[kind, 0, 0], body].concat()
}

/// Returns a request for all bytes of all broadcasts of a feed, as many times over as a request may have ranges.
fn request_all(feed: &[u8]) -> Vec<u8> {
    control(REQUEST, &[feed, &numbers(&[0, u32::MAX, 0, u32::MAX]).repeat(48)].concat())
}

/// Returns the feed of the first piece that was sent.
fn first_feed(cluster: &Cluster) -> Vec<u8> {
    let feed = |message| match message {
        Message::User(user) if user.starts_with(PIECE) => {
            let has_span = matches!(user[3] & 3, 1 | 2);
            Some(user[if has_span { 20 } else { 11 }..][..8].to_vec())
        }
        _ => None,
    };
    cluster.sent.iter().flat_map(|sent| parts(&sent.bytes)).find_map(feed).unwrap()
}

fn bytes_sent_to(cluster: &Cluster, index: usize) -> usize {
    cluster.sent.iter().filter(|sent| sent.to == addr(index)).map(|sent| sent.bytes.len()).sum()
}

/// Asserts that a new broadcast reaches all members with one copy each.
#[track_caller]
fn assert_route_works(cluster: &mut Cluster) {
    clear(cluster);
    say(cluster, 0, b"after");
    cluster.run_for(SECOND);
    assert_eq!(receipts(cluster)[&b"after"[..]], BTreeSet::from_iter(1..SIZE));
    assert_eq!(copies(cluster) as usize, SIZE - 1);
}

#[test]
fn pieces_that_never_complete_take_bounded_memory_which_is_freed() {
    let mut cluster = relaying();
    let mut most = 0;
    for serial in 0..6_000 {
        let total = if serial % 8 == 0 { u32::MAX } else { 4 << 20 };
        cluster.hear(1, STRANGER, &piece(TO_RECIPIENT, serial, serial, 0..1_000, total));
        most = most.max(cluster.node(1).gauges().relay_bytes());
    }
    assert!((BYTES_MAX / 2..=BYTES_MAX).contains(&most), "{most} bytes");
    assert!(receipts(&mut cluster).is_empty());

    // Four forged payloads have reserved their room, and the rest suffices for a real one.
    let payload = vec![1; 100_000];
    say(&mut cluster, 0, &payload);
    cluster.run_for(SECOND);
    assert_eq!(receipts(&mut cluster)[&payload].len(), SIZE - 1);
    cluster.run_for(40 * SECOND);
    assert_eq!(cluster.node(1).gauges().relay_bytes(), 0);
    assert_route_works(&mut cluster);
}

#[test]
fn a_missing_broadcast_holds_back_later_ones_only_once() {
    let mut cluster = relaying();
    // The length of each payload is its serial. The piece says that all broadcasts from serial 0 on are under way.
    let hear = |cluster: &mut Cluster, serial: u8| {
        let len = u32::from(serial);
        let mut packet = piece(TO_RECIPIENT, len, len, 0..len, len);
        packet[UNSETTLED_AT] = serial;
        cluster.hear(1, STRANGER, &packet);
    };
    let lengths_after = |cluster: &mut Cluster, time| {
        cluster.run_for(time);
        receipts(cluster).keys().map(Vec::len).collect::<Vec<_>>()
    };
    hear(&mut cluster, 1);
    assert_eq!(lengths_after(&mut cluster, SECOND / 2), []);
    assert_eq!(lengths_after(&mut cluster, SECOND), [1]);
    hear(&mut cluster, 2);
    assert!(lengths_after(&mut cluster, SECOND / 100).contains(&2));
}

#[test]
fn a_stranger_gets_fewer_bytes_than_it_sends() {
    let mut cluster = relaying();
    say(&mut cluster, 0, &vec![1; 100_000]);
    cluster.run_for(SECOND);
    let packets = [
        request_all(&first_feed(&cluster)),
        control(PING, &[0; 4]),
        control(POLL, &[0; 5]),
        control(OFFERS, &[&numbers(&[0, 78, 0, u32::MAX])[..], &[255]].concat()),
        piece(TO_CLUSTER, 1, 1_000, 0..1, 1),
        piece(TO_RECIPIENT, 2, 2_000, 0..1, 1 << 20),
    ];
    for packet in packets {
        clear(&mut cluster);
        cluster.hear(1, STRANGER, &packet);
        cluster.run_for(10 * SECOND);
        let answered = bytes_sent_to(&cluster, STRANGER);
        assert!(answered < packet.len(), "{answered} bytes answer {packet:?}");
    }
}

#[test]
fn a_flood_of_requests_in_a_members_name_gets_few_answers() {
    let mut cluster = relaying();
    say(&mut cluster, 0, &vec![1; 1 << 20]);
    cluster.run_for(5 * SECOND);
    let request = request_all(&first_feed(&cluster));
    clear(&mut cluster);
    (0..100).for_each(|_| cluster.hear(1, 2, &request));
    cluster.run_for(5 * SECOND);
    let answered = bytes_sent_to(&cluster, 2);
    // An answer fills four of the peer's windows: 256 KiB at first, and about twice that once the window has grown.
    assert!((256 << 10..4 * (256 << 10)).contains(&answered), "{answered} bytes");
    assert!(receipts(&mut cluster).is_empty(), "the member has had the broadcast before");
}

#[test]
fn a_replayed_piece_is_told_once_and_relayed_a_few_times_at_most() {
    const REPEATS_MAX: usize = 8;
    let mut cluster = relaying();
    let packet = piece(TO_CLUSTER, 1, 0, 0..100, 100);
    for round in 0..200 {
        // Each further source address makes the piece look like a copy from another relay.
        cluster.hear(1, STRANGER + round, &packet);
        cluster.run_for(SECOND / 4);
    }
    assert_eq!(receipts(&mut cluster)[&vec![7; 100]].len(), SIZE);
    let copies = copies(&cluster) as usize;
    assert!(copies <= (1 + REPEATS_MAX) * (SIZE - 1), "{copies} copies");
    assert_route_works(&mut cluster);
}

#[test]
fn a_piece_that_has_outlived_the_archive_is_acknowledged_but_not_relayed() {
    let mut cluster = relaying();
    cluster.hear(1, STRANGER, &piece(TO_CLUSTER, 1, 0, 0..100, 100));
    cluster.run_for(40 * SECOND);
    clear(&mut cluster);
    let mut late = piece(TO_CLUSTER, 2, 0, 0..100, 100);
    late[AGE_AT..][..2].copy_from_slice(&40_000_u16.to_be_bytes());
    cluster.hear(1, STRANGER + 1, &late);
    cluster.run_for(SECOND);
    assert!(bytes_sent_to(&cluster, STRANGER + 1) > 0, "silence would look like a lossy path");
    assert_eq!(copies(&cluster), 0);
}

#[test]
fn forged_control_messages_lose_no_broadcast() {
    let mut cluster = relaying();
    say(&mut cluster, 0, b"first");
    cluster.run_for(SECOND);
    let feed = first_feed(&cluster);
    let offer =
        |first, end| control(OFFERS, &[&feed, &numbers(&[first, end])[..], &[255]].concat());
    let mut packets = vec![offer(0, 0), offer(9, 3), offer(0, u32::MAX), request_all(&feed)];
    for byte in [0, 255] {
        let lens = [(ACKS, 600), (ACKS + 1, 6), (POLL, 5), (PING, 4), (PONG, 4), (OFFERS, 1_190)];
        packets.extend(lens.map(|(kind, len)| control(kind, &vec![byte; len])));
        packets.extend([REQUEST, 7].map(|kind| control(kind, &[byte; 24])));
    }
    packets.extend([0, u32::MAX - 1, u32::MAX].map(|serial| piece(TO_CLUSTER, 0, serial, 1..2, 9)));
    for (number, packet) in (0..).zip(packets) {
        // The forgeries arrive while the copies of a broadcast wait for their acks.
        say(&mut cluster, 0, &[number]);
        for (to, from) in (0..SIZE).flat_map(|to| (0..=SIZE).map(move |from| (to, from))) {
            cluster.hear(to, from, &packet);
            cluster.hear(to, from, &packet[..packet.len() - 1]);
        }
        cluster.run_for(3 * SECOND);
        assert_eq!(receipts(&mut cluster)[&[number][..]].len(), SIZE - 1, "{packet:?}");
    }
    cluster.run_for(40 * SECOND);
    assert_route_works(&mut cluster);
}

#[test]
fn an_offer_of_broadcasts_that_do_not_exist_causes_few_requests() {
    let mut cluster = relaying();
    cluster.hear(1, 2, &control(OFFERS, &[&numbers(&[0, 78, 0, u32::MAX])[..], &[0]].concat()));
    cluster.run_for(30 * SECOND);
    let requests = cluster.node(1).stats().pulls_sent;
    assert!((1..20).contains(&requests), "{requests} requests");
    cluster.run_for(30 * SECOND);
    assert_eq!(cluster.node(1).stats().pulls_sent, requests);
    assert!(!cluster.facts(1).iter().any(|fact| matches!(fact, EventKind::RumorsMissed { .. })));
}

#[test]
fn a_broadcast_that_is_under_way_survives_a_change_of_parameters() {
    let payload = vec![1; 600_000];
    for mode in [Mode::Matching, Mode::Classic] {
        let mut cluster = relaying();
        say(&mut cluster, 0, &payload);
        cluster.run_for(SECOND / 250);
        assert!(
            cluster.node(0).gauges().rumors_waiting() > 0
                && cluster.node(1).gauges().relay_bytes() > 0
        );
        for index in 0..SIZE {
            let params = cluster.node(index).params().clone();
            let other = Config { rumor_mode: mode, ..Config::memberlist() }.try_into().unwrap();
            cluster.act(index, |node, now| node.set_params(now, other));
            cluster.act(index, |node, now| node.set_params(now, params));
        }
        cluster.run_for(5 * SECOND);
        assert_eq!(receipts(&mut cluster)[&payload].len(), SIZE - 1, "{mode:?}");
        assert_route_works(&mut cluster);
    }
}

#[test]
fn a_restarted_member_does_not_miss_its_own_broadcasts() {
    let mut cluster = relaying();
    say(&mut cluster, 1, b"news");
    cluster.run_for(SECOND);
    let feed = first_feed(&cluster);
    cluster.start_as(1, 1, Config::quick());
    cluster.act(1, |node, now| node.join(now, &[addr(0)]));
    assert!(
        cluster.run_until(20 * SECOND, |cluster| cluster.node(1).stats().own_rumors_ignored > 0)
    );
    // Members 1 and 3 learn of four more broadcasts of the earlier boot, which nobody has.
    let offer = control(OFFERS, &[&feed[..], &numbers(&[0, 5]), &[0]].concat());
    [1, 3].into_iter().for_each(|index| cluster.hear(index, 2, &offer));
    cluster.run_for(30 * SECOND);
    assert_eq!([1, 3].map(|index| cluster.node(index).stats().rumors_missed), [0, 4]);
}
