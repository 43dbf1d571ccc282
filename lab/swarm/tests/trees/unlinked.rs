//! Members of mode `classic` among those of `matching`, as in an upgrade: they follow no links.

use std::collections::BTreeSet;

use rumormill::{Channel, Mode};
use rumormill_sim::Ratio;

use super::cast::{Cast, MS, SECOND, seeds};

/// A cluster of `linked` members that find their links and `unlinked` members of mode `classic`.
fn mixed(seed: u64, linked: usize, unlinked: usize) -> Cast {
    Cast::with(seed, vec![BTreeSet::new(); linked + unlinked], |index, config| {
        if index >= linked {
            config.rumor_mode = Mode::Classic;
        }
    })
}

#[test]
fn everybody_hears_everything_at_a_loss_of_5_percent() {
    for (seed, linked, unlinked) in seeds().flat_map(|seed| [(seed, 4, 4), (seed, 1, 1)]) {
        let mut cast = mixed(seed, linked, unlinked);
        cast.world.network_mut().loss = Ratio::percent(5);
        for number in 0..300 {
            cast.say_long(number % (linked + unlinked), Channel(1), 64);
            cast.run(50 * MS);
        }
        cast.run(3 * SECOND);
        cast.assert_heard(0..300, "by members with links and without");
        cast.assert_sound();
    }
}

/// The first one that is upgraded has no more to send than before.
#[test]
fn one_with_links_among_many_without_sends_as_often_as_they_do() {
    const BUDGET: u64 = 8;
    for seed in seeds() {
        let mut cast = mixed(seed, 1, 31);
        let copies = |cast: &Cast| {
            let stats = cast.node(0).stats();
            stats.rumor_copies_tick + stats.rumor_copies_forwarded + stats.rumor_copies_piggybacked
        };
        let before = copies(&cast);
        cast.say_long(0, Channel(1), 64);
        cast.run(5 * SECOND);
        cast.assert_heard(0..1, "by members without links");
        assert_eq!(copies(&cast) - before, BUDGET, "seed {seed}");
    }
}
