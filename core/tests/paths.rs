//! Pieces that follow a shortest-path tree: among members with and without the setting, against forged subtrees and surveys,
//! and on drawn chains and rings. The simulator's tests measure the gain.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

use proptest::prelude::*;
use proptest::test_runner::TestRunner;
use rumormill::wire::message::{Message, MessageType};
use rumormill::{Cause, Config, ConfigError, Mode, Params, Stats};

use crate::util::overlay::{SECOND, clear, copies, receipts, say};
use crate::util::{Cluster, addr, parts};

const LINK: Duration = Duration::from_millis(10);

/// A link that is so short that neighbours share a region, and so long that the region is wide.
const SHORT_LINK: Duration = Duration::from_millis(2);

const SIZE: usize = 5;

/// The index of an address at which no member is.
const STRANGER: usize = 9;

const SURVEY: &[u8] = b"RM\x1c\x03\0\x02";
const PONG: &[u8] = b"RM\x1c\x04";
const VECTOR: &[u8] = b"RM\x1c\x0c";
const SUBTREE: &[u8] = b"RM\x1c\x0d";
const PIECE: &[u8] = b"RM\x1b";

fn with_paths(config: Config, follow_paths: bool) -> Result<Params, ConfigError> {
    Params::try_from(Config { follow_paths, ..config })
}

fn set_paths(cluster: &mut Cluster, index: usize, is_on: bool) {
    let params = with_paths(Config::quick(), is_on).unwrap();
    cluster.act(index, |node, now| node.set_params(now, params));
}

/// Returns members that have formed their regions. `delay` gives the delay between two members.
fn distant(
    size: usize,
    delay: impl Fn(u32, u32) -> Duration,
    follows: impl Fn(usize) -> bool,
) -> Cluster {
    let mut cluster = Cluster::new(size, &Config::quick());
    cluster.latency = Duration::from_micros(50);
    for from in 0..size {
        set_paths(&mut cluster, from, follows(from));
        let distance = |to: usize| ((from, to), delay(from as u32, to as u32));
        cluster.distances.extend((0..size).map(distance));
    }
    cluster.join_all();
    cluster.run_for(20 * SECOND);
    cluster
}

/// Returns a chain in which each member is the anchor of a region, and member 0 has surveyed the others.
fn chain(follows: impl Fn(usize) -> bool) -> Cluster {
    chain_of(LINK, follows)
}

fn chain_of(link: Duration, follows: impl Fn(usize) -> bool) -> Cluster {
    let mut cluster = distant(SIZE, |from, to| link * from.abs_diff(to), follows);
    spread(&mut cluster, b"first");
    clear(&mut cluster);
    cluster
}

/// Lets member 0 broadcast, and asserts that all others deliver the payload once.
#[track_caller]
fn spread(cluster: &mut Cluster, payload: &[u8]) {
    clear(cluster);
    say(cluster, 0, payload);
    cluster.run_for(SECOND);
    assert_eq!(receipts(cluster)[payload], BTreeSet::from_iter(1..SIZE));
}

/// Returns the sender and the recipient of each copy, in the order in which they were sent.
fn hops(cluster: &Cluster) -> Vec<(usize, usize)> {
    let index = |to| (0..cluster.size()).find(|&index| addr(index) == to).unwrap();
    cluster.sent.iter().filter(|sent| sent.copies > 0).map(|it| (it.from, index(it.to))).collect()
}

/// Counts the messages with this beginning that were sent to a member.
fn count_sent(cluster: &Cluster, to: usize, head: &[u8]) -> usize {
    let datagrams = cluster.sent.iter().filter(|sent| sent.to == addr(to));
    let messages = datagrams.flat_map(|sent| parts(&sent.bytes));
    messages.filter(|it| matches!(it, Message::User(user) if user.starts_with(head))).count()
}

fn stats(cluster: &Cluster, index: usize) -> &Stats {
    cluster.node(index).stats()
}

fn region_of(cluster: &Cluster, index: usize) -> u8 {
    cluster.node(index).local().advert.unwrap().capabilities.to_be_bytes()[0]
}

/// Returns a datagram with a piece for member 1, whose subtree has these members' regions and numbers of descendants.
fn forge_subtree(cluster: &Cluster, serial: u8, subtree: &[(usize, u8)]) -> Vec<u8> {
    let whole = |&(index, behind): &(usize, u8)| ([region_of(cluster, index), 0, 0], behind);
    let span = [region_of(cluster, 1), 0, 0, 0, 0, 255, 255, 255, 255];
    forge_piece(serial, span, &Vec::from_iter(subtree.iter().map(whole)))
}

/// Returns a datagram with a piece for an encoded span, whose subtree has these encoded stops and numbers of descendants.
fn forge_piece(serial: u8, span: [u8; 9], subtree: &[([u8; 3], u8)]) -> Vec<u8> {
    let branches = subtree.iter().flat_map(|&([region, a, b], behind)| [region, a, b, 255, behind]);
    let head = [&[MessageType::USER.0], SUBTREE, &[0, 0, subtree.len() as u8]].concat();
    let ticket = [0, 0, 0, serial, 0];
    let position = [0, 0, 0, 0, 0, 0, 0, 77, 0, 0, 0, serial, 0, 0];
    // The epoch, the sequence, the hop, the age, the origin and the payload.
    let data = [0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, serial, 1, 0, 0, 1, b'x', serial];
    let piece = [&b"RM\x1b\x01\0\x01"[..], &ticket, &span, &position, &data].concat();
    [head, branches.collect(), piece].concat()
}

/// Returns the encoded span of the last piece that was sent to a member.
fn last_span(cluster: &Cluster, to: usize) -> [u8; 9] {
    let sent = cluster.sent.iter().rfind(|sent| sent.to == addr(to) && sent.copies > 0).unwrap();
    let piece_at = sent.bytes.windows(PIECE.len()).position(|bytes| bytes == PIECE).unwrap();
    *sent.bytes[piece_at + 11..].first_chunk().unwrap()
}

#[test]
fn a_piece_passes_from_region_to_region_once_its_origin_has_surveyed_them() {
    let mut cluster = distant(SIZE, |from, to| LINK * from.abs_diff(to), |_| true);
    spread(&mut cluster, b"first");
    assert!(hops(&cluster).iter().all(|&(from, _)| from == 0));
    spread(&mut cluster, b"second");
    assert_eq!(hops(&cluster), [(0, 1), (1, 2), (2, 3), (3, 4)]);
    let metrics = cluster.node(0).figures();
    for line in ["pieces_on_paths_total 1", "pieces_off_paths_total 1", "regions_bypassed_total 0"]
    {
        assert!(metrics.contains(&format!("\nrumormill_{line}\n")), "{line}");
    }
}

#[test]
fn a_piece_passes_from_member_to_member_of_a_wide_region() {
    let mut cluster = chain_of(SHORT_LINK, |_| true);
    assert!(BTreeSet::from_iter((0..SIZE).map(|it| region_of(&cluster, it))).len() <= 3);
    spread(&mut cluster, b"second");
    assert_eq!(hops(&cluster), [(0, 1), (1, 2), (2, 3), (3, 4)]);
}

#[test]
fn a_payload_that_fits_a_datagram_is_split_only_where_it_follows_the_tree() {
    // Returns how many payloads of a burst have left member 0 in one piece.
    let count_whole = |cluster: &mut Cluster, len: usize, payloads: u8| {
        clear(cluster);
        (1..=payloads).for_each(|number| say(cluster, 0, &vec![number; len]));
        cluster.run_for(SECOND);
        assert!(receipts(cluster).values().map(BTreeSet::len).eq(vec![SIZE - 1; payloads.into()]));
        let is_whole = |&number: &u8| {
            let mut own = cluster.sent.iter().filter(|sent| sent.from == 0);
            own.any(|sent| sent.bytes.ends_with(&vec![number; len]))
        };
        (1..=payloads).filter(is_whole).count() as u64
    };
    let mut plain = chain(|_| false);
    let longest = (1_100..1_232).take_while(|&len| count_whole(&mut plain, len, 1) == 1).last();
    // Member 1 is a hub with three children, so a short burst exhausts the origin's budget for the tree.
    let mut cluster =
        distant(SIZE, |from, to| if from == 1 || to == 1 { LINK } else { 2 * LINK }, |_| true);
    spread(&mut cluster, b"first");
    let whole = count_whole(&mut cluster, longest.unwrap(), 16);
    let Stats { pieces_on_paths, pieces_off_paths, .. } = *stats(&cluster, 0);
    assert!(pieces_on_paths > 0 && whole > 0, "{pieces_on_paths} on the tree, and {whole} whole");
    assert_eq!((pieces_off_paths - 1, pieces_on_paths), (whole, 16 - whole));
}

#[test]
fn every_piece_of_a_light_payload_leaves_room_for_the_tree_but_a_large_payload_falls_back() {
    let mut cluster = chain(|_| true);
    for len in 1_100..1_200 {
        spread(&mut cluster, &vec![1; len]);
    }
    assert_eq!(stats(&cluster, 0).pieces_off_paths, 1, "only the first broadcast has had no tree");
    let on_paths = stats(&cluster, 0).pieces_on_paths;
    say(&mut cluster, 0, &vec![2; 200_000]);
    cluster.run_for(5 * SECOND);
    assert_eq!(receipts(&mut cluster)[&vec![2; 200_000]].len(), SIZE - 1);
    assert_eq!(stats(&cluster, 0).pieces_on_paths, on_paths);
}

/// Such an anchor answers a survey with a pong, and refuses a subtree.
#[test]
fn an_anchor_without_the_setting_gets_no_subtree() {
    for link in [LINK, SHORT_LINK] {
        let mut cluster = chain_of(link, |index| index != 2);
        spread(&mut cluster, b"second");
        assert_eq!(hops(&cluster), [(0, 1), (1, 3), (1, 2), (3, 4)], "{link:?}");
        assert_eq!((count_sent(&cluster, 2, SUBTREE), stats(&cluster, 2).controls_refused), (0, 0));
    }
}

#[test]
fn an_anchor_that_stops_following_paths_delays_one_piece_and_is_bypassed_until_it_follows_again() {
    let mut cluster = chain(|_| true);
    set_paths(&mut cluster, 2, false);
    spread(&mut cluster, b"second");
    assert_eq!(stats(&cluster, 2).controls_refused, 2, "the subtree is sent twice");
    for number in 0..5 {
        spread(&mut cluster, &[number]);
        assert_eq!(hops(&cluster), [(0, 1), (1, 3), (1, 2), (3, 4)]);
    }
    assert_eq!(stats(&cluster, 1).regions_bypassed, 6);
    set_paths(&mut cluster, 2, true);
    (0..10).for_each(|number| spread(&mut cluster, &[number]));
    assert_eq!(hops(&cluster), [(0, 1), (1, 2), (2, 3), (3, 4)]);
}

#[test]
fn a_member_that_restarts_without_the_setting_gets_no_subtree() {
    let mut cluster = chain(|_| true);
    say(&mut cluster, 1, b"member 1 surveys member 2");
    cluster.run_for(SECOND);
    cluster.start_at(2, Config::quick(), 50);
    cluster.act(2, |node, now| node.join(now, &[addr(1)]));
    for number in 0..20 {
        cluster.run_for(SECOND);
        spread(&mut cluster, &[number]);
        assert_eq!(count_sent(&cluster, 2, SUBTREE), 0);
    }
    assert!(count_sent(&cluster, 3, SUBTREE) > 0, "the other members still follow paths");
}

#[test]
fn a_longer_route_pauses_the_tree_until_a_survey_has_renewed_it() {
    let mut cluster = chain(|_| true);
    // Member 3 is no longer on the path to member 4, but at the end of a long spur.
    for (_, distance) in cluster.distances.iter_mut().filter(|(it, _)| it.0 == 3 || it.1 == 3) {
        *distance += 10 * LINK;
    }
    (0..=u8::MAX).for_each(|number| spread(&mut cluster, &[number]));
    assert!(stats(&cluster, 0).pieces_off_paths > 15);
    assert_eq!(hops(&cluster), [(0, 1), (1, 2), (2, 3), (2, 4)]);
}

#[test]
fn a_wide_region_finds_its_new_paths_although_only_the_origin_writes() {
    let mut cluster = chain_of(SHORT_LINK, |_| true);
    // Member 4 gets a long link to member 2 in place of its link to member 3, so the origin's own round trips stay the same.
    cluster.distances.extend([(3, 4), (4, 3)].map(|ends| (ends, 3 * SHORT_LINK)));
    (0..100).for_each(|number| spread(&mut cluster, &[number]));
    assert_eq!(hops(&cluster), [(0, 1), (1, 2), (2, 4), (2, 3)]);
}

#[test]
fn a_rare_writer_follows_its_tree_again_within_minutes_of_a_passing_fault() {
    let mut cluster = chain(|_| true);
    let healthy = cluster.distances.clone();
    for (_, distance) in cluster.distances.iter_mut().filter(|(it, _)| it.0 == 3 || it.1 == 3) {
        *distance += 10 * LINK;
    }
    for number in 0..20 {
        spread(&mut cluster, &[number]);
        if hops(&cluster).iter().all(|&(from, _)| from == 0) {
            break;
        }
    }
    assert_eq!(stats(&cluster, 0).pieces_off_paths, 2, "a pause has begun");
    cluster.distances = healthy;
    let on_paths = stats(&cluster, 0).pieces_on_paths;
    for number in 0..2 {
        cluster.run_for(60 * SECOND);
        spread(&mut cluster, &[number]);
    }
    assert_eq!(stats(&cluster, 0).pieces_on_paths, on_paths + 1);
}

#[test]
fn a_short_stall_of_a_member_pauses_the_tree_only_briefly() {
    let mut cluster = chain(|_| true);
    for number in 0..300_u16 {
        if number == 10 {
            cluster.stand_still(2, 3 * SECOND);
        }
        say(&mut cluster, 0, &number.to_be_bytes());
        cluster.run_for(SECOND / 5);
    }
    let fallbacks = stats(&cluster, 0).pieces_off_paths;
    assert!(fallbacks <= 50, "{fallbacks} pieces have fallen back");
}

#[test]
fn a_subtree_is_refused_from_a_stranger_and_while_the_setting_is_off() {
    for (from, is_on) in [(STRANGER, true), (0, false)] {
        let mut cluster = chain(|index| is_on || index != 1);
        let packet = forge_subtree(&cluster, 1, &[(2, 1), (3, 0)]);
        cluster.hear(1, from, &packet);
        assert_eq!(count_sent(&cluster, from, b"RM\x1c"), 0, "the piece gets no ack");
        cluster.run_for(SECOND);
        assert_eq!((copies(&cluster), stats(&cluster, 1).controls_refused), (0, 1));
        assert!(receipts(&mut cluster).is_empty());
    }
}

#[test]
fn a_forged_subtree_causes_one_copy_for_each_region_at_most() {
    let mut cluster = chain(|_| true);
    let subtrees: [(&[(usize, u8)], u32); 6] = [
        (&[(4, 3), (0, 2), (3, 1), (2, 0)], 4),
        (&[(4, 0), (0, 0), (3, 0), (2, 0)], 4),
        (&[(2, 1), (1, 0)], 0),
        (&[(2, 2), (3, 1), (2, 0)], 0),
        (&[(2, 0), (2, 0)], 0),
        (&[(2, 9), (3, 0)], 0),
    ];
    for ((subtree, expected), serial) in subtrees.into_iter().zip(0..) {
        clear(&mut cluster);
        let packet = forge_subtree(&cluster, serial, subtree);
        cluster.hear(1, 0, &packet);
        cluster.run_for(SECOND);
        assert_eq!(copies(&cluster), expected, "{subtree:?}");
    }
}

#[test]
fn a_forged_subtree_gives_a_member_of_a_wide_region_one_copy_at_most() {
    let mut cluster = chain_of(SHORT_LINK, |_| true);
    spread(&mut cluster, b"second");
    let [scope, victim_span] = [1, 3].map(|index| last_span(&cluster, index));
    let victim @ [region, a, b] = *victim_span.first_chunk().unwrap();
    let in_all_regions = (0..64).map(|step| ([region.wrapping_add(step), a, b], 0));
    let as_a_chain = in_all_regions.clone().zip((0..64).rev()).map(|((stop, _), it)| (stop, it));
    let forgeries = [
        (scope, Vec::from_iter(in_all_regions), 1),
        (scope, Vec::from_iter(as_a_chain), 1),
        (scope, vec![(victim, 0), (victim, 0)], 0),
        (scope, vec![(victim, 0), ([region, 0, 0], 0)], 0),
        (victim_span, vec![(victim, 0)], 0),
    ];
    for ((span, subtree, expected), serial) in forgeries.into_iter().zip(0..) {
        clear(&mut cluster);
        cluster.hear(1, 0, &forge_piece(serial, span, &subtree));
        cluster.run_for(SECOND / 10);
        assert_eq!(hops(&cluster), vec![(1, 3); expected], "forgery {serial}");
    }
}

#[test]
fn a_replayed_subtree_is_followed_a_few_times_at_most() {
    let mut cluster = chain(|_| true);
    let mut packet = forge_subtree(&cluster, 0, &[(2, 2), (3, 1), (4, 0)]);
    let ticket_at = packet.windows(3).position(|bytes| bytes == PIECE).unwrap() + 6;
    for ticket in 0..100 {
        packet[ticket_at] = ticket;
        cluster.hear(1, 0, &packet);
        cluster.run_for(SECOND / 10);
    }
    let forwarded = cluster.sent.iter().filter(|sent| sent.cause == Cause::Forward).count();
    assert_eq!(forwarded, 3 * (1 + 8));
    assert!(receipts(&mut cluster)[&vec![0]].is_superset(&BTreeSet::from([1, 2, 3, 4])));
}

#[test]
fn only_a_member_gets_answers_to_surveys_and_at_most_four_for_one_datagram() {
    let mut cluster = chain(|index| index != 2);
    let survey = [&[MessageType::USER.0], SURVEY, &[0; 4]].concat();
    let lengths = (survey.len() as u16).to_be_bytes().repeat(50);
    let flood = [&[MessageType::COMPOUND.0, 50], &lengths[..], &survey.repeat(50)].concat();
    cluster.hear(1, STRANGER, &flood);
    assert_eq!(count_sent(&cluster, STRANGER, b"RM\x1c"), 0);
    cluster.hear(1, 0, &flood);
    assert_eq!(count_sent(&cluster, 0, VECTOR), 4);
    clear(&mut cluster);
    cluster.hear(2, 0, &survey);
    assert_eq!([VECTOR, PONG].map(|head| count_sent(&cluster, 0, head)), [0, 1]);
}

#[test]
fn a_distance_vector_that_answers_no_survey_changes_nothing() {
    let mut cluster = chain(|_| true);
    let vector = [&[MessageType::USER.0], VECTOR, &[0; 6]].concat();
    for from in [1, STRANGER] {
        cluster.hear(0, from, &vector);
    }
    assert_eq!(stats(&cluster, 0).controls_refused, 2);
    spread(&mut cluster, b"second");
    assert_eq!(hops(&cluster), [(0, 1), (1, 2), (2, 3), (3, 4)]);
}

#[test]
fn the_setting_is_refused_where_it_would_do_nothing() {
    let quick = Config::quick;
    for (config, reason) in [
        (Config { rumor_mode: Mode::Classic, ..quick() }, "only mode `matching`"),
        (Config { neighbors: vec![addr(1)], ..quick() }, "configured neighbours"),
        (Config { find_links: Some(false), ..quick() }, "`find_links`"),
        (Config { coordinates: false, ..quick() }, "`coordinates`"),
        (Config { prune: false, ..quick() }, "`prune`"),
        (Config { advertise: false, ..quick() }, "`advertise`"),
        (Config { gossip_interval: None, ..quick() }, "`gossip_interval`"),
    ] {
        assert!(with_paths(config.clone(), false).is_ok());
        let error = with_paths(config.clone(), true).unwrap_err();
        assert!(error.to_string().contains(reason), "{error}");
        let change = |it: &mut Config| *it = Config { follow_paths: it.follow_paths, ..config };
        let changed = with_paths(quick(), true).unwrap().configure(change);
        assert_eq!(changed, Err(error), "the order of the calls does not matter");
    }
}

/// A thing that happens to a member other than the origin, which is member 0.
#[derive(Clone, Copy, Debug)]
enum Change {
    Toggle,
    /// The member can no longer exchange datagrams with the member before it.
    CutLink,
    StandStill,
    Nothing,
}

/// Lets member 0 write a broadcast before each change, and asserts that all members deliver each of them once.
fn write_through(cluster: &mut Cluster, changes: &[(Change, usize, usize)]) {
    let size = cluster.size();
    let payload = |number: usize| vec![number as u8; 1 + changes[number].2];
    clear(cluster);
    for (number, &(change, member, _)) in changes.iter().enumerate() {
        say(cluster, 0, &payload(number));
        cluster.run_for(2 * LINK);
        let member = 1 + member % (size - 1);
        match change {
            Change::Toggle => {
                let is_on = cluster.node(member).params().follow_paths;
                set_paths(cluster, member, !is_on);
            }
            Change::CutLink => cluster.cut_datagrams(member - 1, member),
            Change::StandStill => cluster.stand_still(member, SECOND / 2),
            Change::Nothing => {}
        }
        cluster.run_for(SECOND / 5);
    }
    cluster.heal();
    cluster.run_for(20 * SECOND);
    let receipts = receipts(cluster);
    for number in 0..changes.len() {
        assert_eq!(receipts[&payload(number)], BTreeSet::from_iter(1..size), "broadcast {number}");
    }
}

/// `PROPTEST_CASES` sets the number of cases.
#[test]
fn every_broadcast_arrives_once_on_drawn_chains_and_rings() {
    let change = prop_oneof![
        1 => Just(Change::Toggle),
        1 => Just(Change::CutLink),
        1 => Just(Change::StandStill),
        12 => Just(Change::Nothing),
    ];
    let changes = prop::collection::vec((change, 0..9_usize, 0..2_500_usize), 10..30);
    let follows = prop::collection::vec(prop::bool::weighted(0.8), 9);
    let link = prop::sample::select(&[LINK, SHORT_LINK][..]);
    let network = (5..10_usize, link, any::<bool>(), prop::sample::select(&[0, 0, 50, 15][..]));
    let mut config = ProptestConfig { failure_persistence: None, ..ProptestConfig::default() };
    if std::env::var_os("PROPTEST_CASES").is_none() {
        config.cases = if crate::is_whole() { 200 } else { 24 };
    }
    let (cases, with_paths) = (config.cases, Cell::new(0));
    let result = TestRunner::new(config).run(&(network, follows, changes), |case| {
        let ((size, link, is_ring, lose_one_in), follows, changes) = case;
        let hops = |apart: u32| if is_ring { apart.min(size as u32 - apart) } else { apart };
        let mut cluster = distant(
            size,
            |from, to| link * hops(from.abs_diff(to)),
            |index| index == 0 || follows[index],
        );
        cluster.lose_one_in = lose_one_in;
        write_through(&mut cluster, &changes);
        with_paths.set(with_paths.get() + u32::from(stats(&cluster, 0).pieces_on_paths > 0));
        Ok(())
    });
    result.unwrap();
    println!("paths formed in {} of {cases} cases", with_paths.get());
    assert!(with_paths.get() * 2 > cases);
}
