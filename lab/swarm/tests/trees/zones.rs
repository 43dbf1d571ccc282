//! Members that say in which zone they are.

use std::collections::BTreeSet;

use rumormill::Zone;

use super::cast::{Cast, SECOND, addr, seeds};

/// All are equally far from each other, and only what they say tells zones apart.
#[test]
fn members_link_with_others_of_their_zone_first() {
    const SIZE: usize = 48;
    const ZONES: usize = 3;
    /// Ring links of each member.
    const RINGS: usize = 4;
    for seed in seeds() {
        let mut cast = Cast::with(seed, vec![BTreeSet::new(); SIZE], |index, config| {
            config.zone = Some(Zone::named(["a", "b", "c"][index % ZONES]));
            // A member without coordinates does not relay, which puts the cluster on trees.
            config.coordinates = index > 0;
        });
        cast.run(120 * SECOND);
        for index in 1..SIZE {
            let zone_of = |end: usize| end % ZONES;
            let ends = (0..SIZE).filter(|&end| cast.node(index).links().any(|at| at == addr(end)));
            let (own, others): (Vec<_>, Vec<_>) =
                ends.partition(|&end| zone_of(end) == zone_of(index));
            assert!(own.len() >= 3, "seed {seed}, {index}: {own:?} are near");
            assert!(others.len() <= RINGS, "seed {seed}, {index}: {others:?} by their names alone");
        }
    }
}
