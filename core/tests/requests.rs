//! What members of an overlay ask each other for: digests, bare answers, large payloads.

use std::time::Duration;

use crate::util::overlay::{Graph, SECOND, bus, clear, copies, receipts, said, say, settled};
use crate::util::{Cluster, addr};
use rumormill::wire::control::{Control, Entries};
use rumormill::wire::envelope::Envelope;
use rumormill::wire::message::MessageType;
use rumormill::{BootEpoch, EventKind, RumorId, ShortId, TreeControl};

/// What a member says of rumours, as a datagram.
fn word(control: Control<'_>) -> Vec<u8> {
    let mut packet = vec![MessageType::USER.0];
    Envelope::Control(control).encode(&mut packet).unwrap();
    packet
}

/// A digest of rumours of one tree, as the wire has it: 9 bytes each.
fn digest(answer: bool, tree: u8, ids: impl IntoIterator<Item = ShortId>) -> Vec<u8> {
    let entries = ids.into_iter().flat_map(|id| [&[tree][..], &id.0.to_be_bytes()].concat());
    let entries: Vec<u8> = entries.collect();
    let entries = Entries::decode(&entries).unwrap();
    word(Control::Digest { answer, whole: false, entries })
}

fn numbered(origin: usize, sequence: u64) -> ShortId {
    RumorId::Numbered { origin: crate::util::name(origin), epoch: BootEpoch(1), sequence }.short()
}

/// What a plain member passes on.
fn bare(round: u8) -> Vec<u8> {
    [&[MessageType::USER.0][..], b"plain", &[round]].concat()
}

/// Without repair; the words came in at node 0.
fn bus_warmed_by_plain_words(size: usize) -> Cluster {
    let mut cluster = settled(&bus(size), |_, config| config.repair = None);
    for round in 0..4 {
        cluster.hear(0, 900, &bare(round));
        cluster.run_for(SECOND);
    }
    clear(&mut cluster);
    cluster
}

#[test]
fn a_bare_copy_that_was_asked_for_cuts_no_tree() {
    let mut cluster = bus_warmed_by_plain_words(6);
    cluster.cut_datagrams(1, 2);
    cluster.hear(0, 900, &bare(4));
    let id = RumorId::of_content(&bare(4)[1..]).short();
    cluster.hear(3, 0, &digest(false, 0, [id]));
    // It is asked for after 200 ms, and passes on from there both ways.
    cluster.run_for(Duration::from_millis(380));
    assert_eq!(receipts(&mut cluster)[&bare(4)[1..]].len(), 6);
    cluster.heal();
    cluster.run_for(SECOND);
    assert_eq!(said(&cluster, |said| *said == TreeControl::Prune), [0; 0]);
    clear(&mut cluster);
    cluster.hear(0, 900, &bare(5));
    cluster.run_for(Duration::from_millis(5));
    assert_eq!(receipts(&mut cluster)[&bare(5)[1..]].len(), 6, "along the tree");
    cluster.run_for(SECOND);
    assert_eq!(copies(&cluster), 5);
}

/// What a tree lost is asked for along it, and goes on along it, bare or not.
#[test]
fn a_bare_copy_that_was_lost_delays_those_behind_it_once() {
    let mut cluster = bus_warmed_by_plain_words(32);
    cluster.cut_datagrams(1, 2);
    cluster.hear(0, 900, &bare(4));
    cluster.run_for(Duration::from_millis(4));
    cluster.heal();
    cluster.run_for(Duration::from_millis(250));
    assert_eq!(receipts(&mut cluster)[&bare(4)[1..]].len(), 32);
    cluster.run_for(SECOND);
    assert!(copies(&cluster) <= 32, "one twice: {}", copies(&cluster));
}

#[test]
fn a_bare_copy_that_comes_after_somebody_else_was_asked_cuts_no_tree() {
    let mut cluster = bus_warmed_by_plain_words(6);
    cluster.cut_datagrams(1, 2);
    cluster.hear(0, 900, &bare(4));
    let id = RumorId::of_content(&bare(4)[1..]).short();
    for holder in [0, 1] {
        cluster.hear(3, holder, &digest(false, 0, [id]));
        cluster.cut_datagrams(3, holder);
    }
    cluster.run_for(Duration::from_millis(600));
    let asked = said(&cluster, |said| matches!(said, TreeControl::Pull(_)));
    assert_eq!(asked, [3, 3], "both, in vain");
    cluster.hear(3, 0, &bare(4));
    cluster.run_for(Duration::from_millis(380));
    assert_eq!(receipts(&mut cluster)[&bare(4)[1..]].len(), 6);
    cluster.heal();
    cluster.run_for(SECOND);
    assert_eq!(said(&cluster, |said| *said == TreeControl::Prune), [0; 0]);
}

#[test]
fn an_answer_to_a_digest_is_whole_and_so_is_what_goes_with_it() {
    // No links, no ticks: what comes, comes by the one digest.
    let mut cluster = settled(&vec![vec![], vec![]], |_, config| config.gossip_interval = None);
    let count = 128;
    (0..count).for_each(|number| say(&mut cluster, 0, &[number]));
    clear(&mut cluster);
    let unknown = (0..u64::from(count)).map(ShortId);
    cluster.hear(0, 1, &digest(true, 0, unknown));
    let answers: Vec<_> = cluster.sent.iter().filter(|sent| sent.to == addr(1)).collect();
    assert_eq!(answers.len(), 2, "neither fits beside the other");
    cluster.run_for(SECOND);
    assert_eq!(receipts(&mut cluster).len(), usize::from(count));
}

/// Node 0 in the middle of all others.
fn star(size: usize) -> Graph {
    (0..size).map(|index| if index == 0 { (1..size).collect() } else { vec![0] }).collect()
}

#[test]
fn who_fetches_when_much_is_sent_already_waits_a_moment() {
    let size = 10;
    let mut cluster = settled(&star(size), |_, config| config.repair = None);
    let large = vec![b'x'; 256 << 10];
    say(&mut cluster, 0, &large);
    // Three of them at a time, every fifth of a second.
    cluster.run_for(SECOND);
    assert_eq!(receipts(&mut cluster)[&large].len(), size - 1);
    let stats = cluster.node(0).stats();
    assert_eq!((stats.pulls_unanswered, stats.rumor_copies_grafted), (0, 9));
}

/// A runtime hears before it looks at the time, and so somebody else may ask in the very moment at which
/// those who wait are due.
#[test]
fn who_waits_for_a_large_payload_comes_before_who_asks_later() {
    let size = 12;
    let mut cluster = settled(&star(size), |_, config| config.repair = None);
    say(&mut cluster, 0, b"small");
    cluster.run_for(SECOND);
    let large = vec![b'x'; 256 << 10];
    say(&mut cluster, 0, &large);
    cluster.run_for(Duration::from_millis(2));
    let id = numbered(0, 0).0.to_be_bytes();
    let pull = word(Control::Pull { later: false, ids: Entries::decode(&id).unwrap() });
    for _ in 0..4 {
        cluster.run_for(Duration::from_micros(198_500));
        cluster.now += Duration::from_micros(2_000);
        cluster.hear(0, 11, &pull);
    }
    cluster.run_for(Duration::from_millis(10));
    assert_eq!(receipts(&mut cluster)[&large].len(), size - 1);
}

#[test]
fn who_has_waited_too_long_for_a_payload_is_sent_none() {
    let size = 60;
    let mut cluster = settled(&star(size), |_, config| config.repair = None);
    say(&mut cluster, 0, &vec![b'x'; 256 << 10]);
    cluster.run_for(Duration::from_millis(100));
    // Nobody asks again: they are gone, and nobody has noticed.
    (1..size).for_each(|index| cluster.cut(index, 0));
    cluster.run_for(5 * SECOND);
    let stats = cluster.node(0).stats();
    let supplied = stats.rumor_copies_grafted;
    assert!((27..=33).contains(&supplied), "three per fifth of a second, for two: {supplied}");
    assert_eq!(supplied + stats.pulls_unanswered, 59);
}

#[test]
fn who_has_left_sends_nobody_what_waits() {
    let mut cluster = settled(&star(20), |_, config| config.repair = None);
    say(&mut cluster, 0, &vec![b'x'; 256 << 10]);
    cluster.run_for(Duration::from_millis(50));
    // The limit is too short to serve all neighbours.
    cluster.act(0, |node, now| node.leave_within(now, SECOND / 2));
    assert!(cluster.run_until(10 * SECOND, |cluster| {
        cluster.events[0].iter().any(|event| matches!(event.fact, EventKind::LeaveDone))
    }));
    let supplied = cluster.node(0).stats().rumor_copies_grafted;
    assert!(supplied < 19);
    assert_eq!(cluster.node(0).abandoned().broadcasts, 1);
    cluster.run_for(2 * SECOND);
    assert_eq!(cluster.node(0).stats().rumor_copies_grafted, supplied);
}

#[test]
fn who_names_rumours_before_they_exist_teaches_nobody_to_wait() {
    let mut cluster = settled(&bus(3), |_, config| (config.repair, config.trees) = (None, 1));
    let said_of = |id| digest(false, 0, [id]);
    for (sequence, ahead_ms) in (0..).zip([700, 1_400, 2_400, 3_600, 5_000]) {
        cluster.hear(2, 0, &said_of(numbered(0, sequence)));
        cluster.run_for(Duration::from_millis(ahead_ms));
        say(&mut cluster, 0, b"early");
        cluster.run_for(SECOND);
    }
    clear(&mut cluster);
    cluster.cut_datagrams(1, 2);
    say(&mut cluster, 0, b"news");
    cluster.hear(2, 0, &said_of(numbered(0, 5)));
    cluster.run_for(SECOND + SECOND / 2);
    assert!(receipts(&mut cluster)[&b"news"[..]].contains(&2));
}
