//! Links that members find themselves: nobody lists any.
//!
//! Such members use trees only beside a member that follows links without relaying, as during an upgrade. So each
//! cluster here has one member without coordinates, which advertises links but no relays.
//!
//! | file | says |
//! |---|---|
//! | `mod` | whom members link with |
//! | `deaths` | crashes, churn, a region that is gone |
//! | `joins` | many that come at once |
//! | `ways` | losses, delays that change, false coordinates |

mod deaths;
mod joins;
mod ways;

use std::collections::BTreeSet;

use rumormill::Config;

use super::cast::{Cast, SECOND, addr, seeds};

/// Members of a rack, which are near each other.
const RACK: usize = 8;
const SIZE: usize = 6 * RACK;

/// Two rings, and up to ten near links.
const LINKS_MAX: usize = 14;

/// They know each other, and begin to look who is near.
fn met(seed: u64) -> Cast {
    met_with(seed, |_| ())
}

/// Like [`met`], with changed configurations. The member that does not relay comes after the `SIZE` others.
fn met_with(seed: u64, change: impl Fn(&mut Config)) -> Cast {
    Cast::with(seed, vec![BTreeSet::new(); SIZE + 1], |index, config| {
        config.coordinates = index < SIZE;
        change(config);
    })
}

/// They have had the time to find near ones.
fn settled(seed: u64) -> Cast {
    let mut cast = met(seed);
    cast.run(40 * SECOND);
    cast
}

fn near_links(cast: &Cast, index: usize) -> usize {
    let rack = index / RACK * RACK;
    let near: BTreeSet<_> = (rack..rack + RACK).map(addr).collect();
    cast.node(index).links().filter(|link| near.contains(link)).count()
}

#[test]
fn members_link_with_those_near_them_and_each_gets_one_copy() {
    for seed in seeds() {
        let mut cast = settled(seed);
        for index in 0..SIZE {
            let links = cast.node(index).links().count();
            assert!((4..=LINKS_MAX).contains(&links), "seed {seed}: {index} has {links} links");
            let near = near_links(&cast, index);
            assert!(near >= 3, "seed {seed}: {index} has {near} near links");
        }
        cast.warm(&[0]);
        cast.assert_whole(&[0]);
    }
}

/// The member without coordinates knows only the first ring, so its links in the second ring exist at one end.
#[test]
fn a_link_that_exists_at_only_one_end_is_pruned() {
    let mut cast = settled(1);
    let is_one_sided = |index: usize| {
        cast.node(index).links().any(|link| link == addr(SIZE))
            && cast.node(SIZE).links().all(|link| link != addr(index))
    };
    assert!((0..SIZE).any(is_one_sided));
    cast.warm(&[0]);
    assert!(cast.cost_of_a_round(&[0]) <= 0.0);
}

#[test]
fn links_stay_where_nothing_changes() {
    let mut cast = settled(0);
    cast.run(60 * SECOND);
    let before = cast.sum(|stats| stats.links_changed);
    cast.run(120 * SECOND);
    let changed = cast.sum(|stats| stats.links_changed) - before;
    assert!(changed < SIZE as u64 / 4, "{changed} ends of links in two minutes");
}

/// Listed links stay what they are; the others come beside them.
#[test]
fn a_list_and_found_links_go_together() {
    // Of each rack the first is listed with the first of the next.
    let ring = |index: usize| match index % RACK {
        0 => BTreeSet::from([(index + RACK) % SIZE, (index + SIZE - RACK) % SIZE]),
        _ => BTreeSet::new(),
    };
    let graph = (0..SIZE).map(ring).chain([BTreeSet::new()]).collect();
    let mut cast = Cast::with(1, graph, |index, config| {
        (config.find_links, config.coordinates) = ((index < SIZE).then_some(true), index < SIZE);
    });
    cast.run(40 * SECOND);
    let first: BTreeSet<_> = cast.node(0).links().collect();
    assert!(first.contains(&addr(RACK)) && first.contains(&addr(SIZE - RACK)));
    assert!(near_links(&cast, 0) >= 3);
    cast.warm(&[0]);
    cast.assert_sound();
}
