//! Members that found each other die, undetected at first, and come back.

use std::ops::Range;
use std::time::Duration;

use super::super::cast::{Cast, MS, SECOND, churn_seconds, seeds};
use super::{RACK, SIZE, met_with, near_links, settled};

/// What a message may cost beyond one copy each as soon as four others were said among those left.
const COST_MAX: f64 = 0.1;

/// These die at once, and node 0 talks on before anybody can know. All live members get all of it, and soon
/// for one copy each.
fn lose(cast: &mut Cast, victims: impl IntoIterator<Item = usize>) {
    victims.into_iter().for_each(|victim| cast.crash(victim));
    let said = cast.talk(&[0], 4 * SECOND, 200 * MS);
    cast.assert_repaired(said.clone());
    let costs: Vec<f64> = said.map(|number| cast.rmr(number)).collect();
    assert!(costs[4..].iter().all(|&cost| cost < COST_MAX), "{costs:?}");
}

/// `percent` of the members die, at least one.
fn crash(percent: usize) {
    for seed in seeds() {
        let mut cast = settled(seed);
        cast.warm(&[0]);
        let mut victims: Vec<usize> = (1..SIZE).collect();
        cast.rng.shuffle(&mut victims);
        victims.truncate((SIZE * percent / 100).max(1));
        lose(&mut cast, victims);
        cast.assert_whole(&[0]);
    }
}

#[test]
fn messages_arrive_whatever_share_of_the_members_crashes() {
    let shares: &[usize] = if crate::is_whole() { &[1, 5, 20, 50] } else { &[5, 50] };
    for &percent in shares {
        println!("{percent} %");
        crash(percent);
    }
}

/// Two racks of six.
fn region() -> Range<usize> {
    3 * RACK..5 * RACK
}

#[test]
fn a_region_dies_at_once_and_comes_back() {
    for seed in seeds() {
        let mut cast = settled(seed);
        cast.warm(&[0]);
        lose(&mut cast, region());
        assert!(cast.meet(120 * SECOND), "the dead are found dead");
        region().for_each(|index| cast.restart(index));
        let said = cast.talk(&[0], 3 * SECOND, 200 * MS);
        cast.assert_repaired(said);
        assert!(cast.meet(60 * SECOND), "all see all");
        let said = cast.talk(&[0, region().start], 3 * SECOND, 200 * MS);
        cast.assert_repaired(said.clone());
        assert!(
            said.clone().all(|number| cast.heard_by(number).len() == cast.size()),
            "seed {seed}"
        );
        cast.run(40 * SECOND);
        assert!(region().all(|index| near_links(&cast, index) >= 3), "seed {seed}");
        cast.assert_whole(&[0, region().start]);
    }
}

/// A region and the others do not hear each other for so long; both talk.
fn cut_off(duration: Duration, is_condemned: bool) {
    for seed in seeds() {
        let mut cast = met_with(seed, |config| {
            // So that they meet again while the payloads are kept.
            config.heal_interval = Some(2 * SECOND);
        });
        cast.run(40 * SECOND);
        let origins = [0, region().start];
        cast.warm(&origins);
        cast.cut_off(region(), origins, duration, is_condemned);
    }
}

#[test]
fn a_region_is_cut_off_and_back_before_anybody_is_condemned() {
    cut_off(3 * SECOND, false);
}

#[test]
fn a_region_is_cut_off_and_back_after_it_was_condemned() {
    cut_off(15 * SECOND, true);
}

/// Half of all members die per minute, each for ten seconds, while others talk.
#[test]
fn churn_of_50_percent_per_minute() {
    const WORDS_PER_DEATH: usize = 10;
    for seed in seeds() {
        let mut cast = settled(seed);
        let origins = [0, RACK, 2 * RACK];
        cast.warm(&origins);
        let mut victims: Vec<usize> = (0..SIZE).filter(|index| !origins.contains(index)).collect();
        cast.rng.shuffle(&mut victims);
        victims.truncate(SIZE / 2 * churn_seconds() as usize / 60);
        let mut words = 0;
        let said = cast.talk_while(&origins, churn_seconds() * SECOND, 250 * MS, |cast| {
            if words % WORDS_PER_DEATH == 0 {
                let deaths = words / WORDS_PER_DEATH;
                cast.crash(victims[deaths]);
                if let Some(back) = deaths.checked_sub(4) {
                    cast.restart(victims[back]);
                }
            }
            words += 1;
        });
        assert_eq!(words, victims.len() * WORDS_PER_DEATH);
        victims[victims.len() - 4..].iter().for_each(|&victim| cast.restart(victim));
        cast.assert_repaired(said);
        assert!(cast.meet(60 * SECOND), "all see all");
        cast.assert_whole(&origins);
    }
}
