//! Members that speak memberlist only: two of ours bring them what is theirs.

use std::collections::BTreeSet;

use rumormill::{Channel, Mode};
use rumormill_sim::Ratio;

use super::cast::{Cast, MS, SECOND, addr, id, seeds};
use super::graphs::cube;

const PLAIN: usize = 16;

/// How often `classic` sends a message in a cluster of fewer than ten.
const BUDGET: usize = 4;

/// A cluster of `ours` Rumormill nodes without a list and `plain` plain members.
fn mixed(seed: u64, ours: usize, plain: usize) -> Cast {
    Cast::with(seed, vec![BTreeSet::new(); ours + plain], |index, config| {
        if index < ours {
            config.spread_bare = Some(true);
        } else {
            (config.advertise, config.rumor_mode) = (false, Mode::Classic);
        }
    })
}

#[test]
fn plain_members_hear_everything_at_a_loss_of_5_percent() {
    for (seed, size) in seeds().flat_map(|seed| [(seed, 1), (seed, 4)]) {
        let mut cast = mixed(seed, size, size);
        cast.world.network_mut().loss = Ratio::percent(5);
        for number in 0..300 {
            cast.say_long(number % (2 * size), Channel::BARE, 64);
            cast.run(50 * MS);
        }
        cast.run(SECOND);
        cast.assert_heard(0..300, "by plain members and ours");
        cast.assert_sound();
    }
}

/// All of its proxies together send it each message as often as `classic` would, and ours get no more
/// than their tree brings.
#[test]
fn messages_are_repeated_to_plain_members_alone_and_within_the_budget() {
    for (seed, ours) in seeds().flat_map(|seed| [(seed, 1), (seed, 2), (seed, 5)]) {
        let mut cast = mixed(seed, ours, 1);
        for _ in 0..4 {
            cast.say_long(0, Channel::BARE, 64);
            cast.run(2 * SECOND);
        }
        let last = cast.say_long(0, Channel::BARE, 64);
        cast.run(2 * SECOND);
        assert_eq!(cast.copies(last), BUDGET + ours - 1, "seed {seed}, {ours} of ours");
    }
}

/// Both die at once, and nobody has noticed yet.
#[test]
fn both_proxies_of_a_plain_member_die() {
    for seed in seeds() {
        let mut graph = cube(4);
        graph.push(BTreeSet::new());
        let mut cast = Cast::with(seed, graph, |index, config| {
            if index == PLAIN {
                (config.advertise, config.rumor_mode) = (false, Mode::Classic);
            }
        });
        let say = |cast: &mut Cast, origin| {
            let number = cast.say_long(origin, Channel::BARE, 64);
            cast.run(200 * MS);
            number
        };
        for origin in 0..4 {
            say(&mut cast, origin);
        }
        cast.run(5 * SECOND);
        cast.assert_heard(0..4, "by proxy");
        let proxies = cast.world.watch().senders[&addr(PLAIN)].clone();
        assert_eq!(proxies.len(), 2, "seed {seed}");
        for proxy in proxies {
            cast.crash(proxy.index());
        }
        let origin = cast.running().find(|&index| index != PLAIN).unwrap();
        let first = cast.said.len();
        while cast.running().any(|index| cast.node(index).live_members() > 15) {
            say(&mut cast, origin);
            assert!(cast.said.len() < 200, "they are condemned");
        }
        let all = cast.kept(first..cast.said.len());
        cast.assert_repaired(all);
        assert!(cast.world.node(id(PLAIN)).is_some());
        cast.assert_sound();
    }
}

#[test]
fn a_plain_member_hears_what_is_told_right_after_it_joined() {
    for seed in seeds() {
        let mut cast = mixed(seed, 1, 1);
        cast.crash(1);
        cast.run(2 * SECOND);
        cast.restart(1);
        assert!(cast.meet(5 * SECOND));
        let number = cast.say_long(0, Channel::BARE, 64);
        cast.run(SECOND);
        cast.assert_heard(number..number + 1, "by the newcomer");
    }
}
