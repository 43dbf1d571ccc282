//! Clusters of distant or named groups, in which a broadcast enters each region once.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use rumormill::{Config, Mode, Zone};
use rumormill_sim::{Latency, Link, Network, Ratio};

use super::time_to_all;
use crate::trees::cast::{CHANNEL, Cast, MS, SECOND, id, seeds};

/// Members of a region: more than a relay serves itself.
const REGION: usize = 20;
const REGIONS: usize = 2;
const SIZE: usize = REGIONS * REGION;

/// The delay between regions.
const FAR: Duration = Duration::from_millis(50);

/// The longest wait of a candidate, and the time for superfluous anchors to resign.
const ELECTION: Duration = Duration::from_secs(20);

fn elected(seed: u64, inside: Duration, change: impl Fn(usize, &mut Config)) -> Cast {
    let latency = Latency::Groups { size: REGION, inside, between: FAR };
    let network = Network { latency, ..Network::default() };
    let mut cast = Cast::within(seed, network, vec![BTreeSet::new(); SIZE], |index, config| {
        config.heal_interval = Some(2 * SECOND);
        change(index, config);
    });
    cast.run(ELECTION);
    cast
}

fn regions(seed: u64) -> Cast {
    elected(seed, MS, |_, _| ())
}

/// The bit by which a member states that it is an anchor. The high byte of the same number is its region.
const ROLE_ANCHOR: u16 = 0x80;

fn capabilities(cast: &Cast, index: usize) -> u16 {
    cast.node(index).local().advert.unwrap().capabilities
}

fn anchors(cast: &Cast) -> Vec<usize> {
    cast.running().filter(|&index| capabilities(cast, index) & ROLE_ANCHOR != 0).collect()
}

/// Each running member writes once, 200 times a second in all.
fn all_write(cast: &mut Cast) -> Range<usize> {
    let origins: Vec<usize> = cast.running().collect();
    cast.talk(&origins, 5 * MS * origins.len() as u32, 5 * MS)
}

/// Asserts that each region has one anchor, and that any member's rumour takes the direct path and two hops within the
/// region, with one copy per member.
fn assert_direct(cast: &mut Cast) {
    let regions: Vec<usize> = anchors(cast).iter().map(|anchor| anchor / REGION).collect();
    assert_eq!(regions, Vec::from_iter(0..REGIONS));
    let metrics = cast.node(anchors(cast)[0]).figures();
    assert!(metrics.contains("\nrumormill_hubs 2\n") && metrics.contains("\nrumormill_is_hub 0\n"));
    let said = all_write(cast);
    cast.run(SECOND);
    cast.assert_heard(said.clone(), "from relays");
    for number in said {
        assert_eq!(cast.copies(number), cast.running().count() - 1, "rumour {number}");
        let took = time_to_all(cast, number);
        assert!(took <= FAR + 2 * MS, "rumour {number}: {took:?}");
    }
    cast.assert_sound();
}

#[test]
fn the_first_rumour_of_every_member_takes_the_direct_path() {
    for seed in seeds() {
        let mut cast = regions(seed);
        assert_direct(&mut cast);
        // An anchor that changes its tags stays one, also beyond the time after which round trips are measured anew.
        let before = anchors(&cast);
        cast.world
            .call(id(before[0]), |ctl, _| {
                ctl.call(|node, now| node.set_tags(now, [("role", "web")]))
            })
            .unwrap();
        cast.run(75 * SECOND);
        assert_eq!(anchors(&cast), before);
        assert_direct(&mut cast);
    }
}

#[test]
fn rumours_arrive_when_an_anchor_and_another_member_crash() {
    for seed in seeds() {
        let mut cast = regions(seed);
        let [first, second] = anchors(&cast)[..] else { panic!("an anchor in each region") };
        let other = (REGION..SIZE).find(|&index| index != second).unwrap();
        cast.crash(first);
        cast.crash(other);
        let said = all_write(&mut cast);
        cast.run(SECOND);
        cast.assert_heard(said.clone(), "before anybody knows of the crashes");
        let rmr = said.clone().map(|number| cast.rmr(number)).sum::<f64>() / said.len() as f64;
        let slowest = said.map(|number| time_to_all(&cast, number)).max().unwrap();
        println!("seed {seed}: all have each rumour within {slowest:?}, at an RMR of {rmr:.2}");
        assert!(slowest < 700 * MS && rmr < 1.0);
        assert!(cast.meet(60 * SECOND), "the dead are found dead");
        cast.run(ELECTION);
        assert_direct(&mut cast);
        cast.restart(first);
        cast.restart(other);
        assert!(cast.meet(60 * SECOND), "all see all");
        // A newcomer has to measure the anchors, and to state its region.
        cast.run(6 * SECOND);
        assert_direct(&mut cast);
    }
}

#[test]
fn rumours_arrive_at_a_loss_of_20_percent() {
    for seed in seeds() {
        let mut cast = regions(seed);
        cast.world.network_mut().loss = Ratio::percent(20);
        let said = cast.talk(&Vec::from_iter(0..SIZE), 5 * SECOND, 50 * MS);
        cast.world.network_mut().loss = Ratio::ZERO;
        cast.assert_repaired(said);
        // Members that have lost a copy are passed over for a while, and suspicions have to end.
        cast.run(ELECTION);
        assert_direct(&mut cast);
    }
}

/// Each side of the cut has a member list of its own, and the side without the anchor elects another.
#[test]
fn one_of_two_anchors_of_a_region_resigns_after_a_partition() {
    for seed in seeds() {
        let mut cast = regions(seed);
        let anchor = anchors(&cast)[0];
        let (cut_off, others): (Vec<_>, Vec<_>) =
            (0..SIZE).partition(|&index| index < REGION && index != anchor);
        cast.part(&cut_off, &others, Link::Cut);
        cast.run(ELECTION + 10 * SECOND);
        assert_eq!(anchors(&cast).len(), REGIONS + 1, "seed {seed}");
        cast.world.open_links();
        assert!(cast.meet(60 * SECOND), "they meet again");
        let said = all_write(&mut cast);
        cast.assert_repaired(said);
        cast.run(ELECTION);
        assert_direct(&mut cast);
    }
}

/// Without coordinates a member advertises links, but no relays.
#[test]
fn a_member_that_follows_links_without_relaying_keeps_the_cluster_on_trees() {
    let mut cast = elected(0, MS, |index, config| config.coordinates = index != 0);
    let number = cast.say(1);
    cast.assert_repaired(number..number + 1);
    assert!(cast.copies(number) > SIZE, "the first rumour of a tree floods");
    assert_eq!(cast.sum(|stats| stats.pieces_sent), 0);
}

#[test]
fn members_of_mode_classic_get_small_and_large_payloads() {
    let mut cast = elected(0, MS, |index, config| {
        if index % 10 == 9 {
            config.rumor_mode = Mode::Classic;
        }
    });
    assert_eq!(anchors(&cast).len(), REGIONS);
    let first = all_write(&mut cast).start;
    let last = cast.say_long(0, CHANNEL, 10_000);
    cast.assert_repaired_within(5 * SECOND, first..last + 1);
    cast.assert_sound();
}

#[test]
fn a_rumour_crosses_once_into_each_zone_of_a_region() {
    const ZONES: usize = 2 * REGIONS;
    let zone = |index: usize| index / (SIZE / ZONES);
    for seed in seeds() {
        let mut cast = elected(seed, MS, |index, config| {
            config.zone = Some(Zone::named(&format!("zone-{}", zone(index))));
        });
        assert_eq!(Vec::from_iter(anchors(&cast).into_iter().map(zone)), Vec::from_iter(0..ZONES));
        let said = all_write(&mut cast);
        cast.run(SECOND);
        cast.assert_heard(said.clone(), "from relays");
        for number in said {
            let crossings = |from| {
                cast.children(number, from).into_iter().filter(|&to| zone(to) != zone(from)).count()
            };
            assert_eq!((0..SIZE).map(crossings).sum::<usize>(), ZONES - 1, "seed {seed}");
        }
    }
}

#[test]
fn not_every_member_of_a_scattered_cluster_becomes_an_anchor() {
    let mut cast = elected(0, 7 * MS, |_, _| ());
    let anchors = anchors(&cast).len();
    assert!((24..SIZE).contains(&anchors), "{anchors} anchors");
    let said = all_write(&mut cast);
    cast.run(SECOND);
    cast.assert_heard(said.clone(), "from relays");
    assert!(said.into_iter().all(|number| cast.copies(number) == SIZE - 1));
}

#[test]
fn members_search_for_near_links_only_while_broadcasts_take_trees() {
    let mut cast = regions(0);
    assert_eq!(cast.sum(|stats| stats.links_changed), 0);
    cast.crash(0);
    cast.restart_with(0, Config { coordinates: false, ..Config::quick() });
    cast.run(ELECTION);
    assert!(cast.sum(|stats| stats.links_changed) > SIZE as u64);
}
