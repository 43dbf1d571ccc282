//! Weighted random order: the greater the weight, the more likely an item comes early.

use core::cmp::Reverse;
use std::collections::BinaryHeap;

use crate::random::next_random;

/// The number 1 in fixed-point arithmetic with 32 fraction bits.
const ONE: u64 = 1 << 32;

/// Returns the index of each weight once, drawn without replacement with a probability proportional to the weight.
/// Weights of 0 come last.
pub(super) fn weighted_order(
    weights: impl Iterator<Item = u16>,
    seed: u64,
) -> impl Iterator<Item = usize> {
    let mut state = seed;
    // Draws an exponentially distributed time for each weight as rate, and sorts by time: the same distribution as
    // repeated draws, in one pass.
    let timed =
        weights.enumerate().map(|(index, weight)| Reverse((draw_time(&mut state, weight), index)));
    let mut waiting: BinaryHeap<_> = timed.collect();
    core::iter::from_fn(move || waiting.pop().map(|Reverse((_, index))| index))
}

/// Draws the time until the next event of a Poisson process with this rate.
fn draw_time(state: &mut u64, rate: u16) -> u64 {
    // At least 1, because 0 has no logarithm.
    let drawn = next_random(state) | 1;
    let zeros = drawn.leading_zeros();
    let beyond = (drawn << zeros << 1) >> 32;
    // log2(1 + x) is approximately x + 0.34 x (1 - x).
    let log = beyond + ((beyond * (ONE - beyond)) >> 32) * 87 / 256;
    let draw_time = (u64::from(zeros) + 1) * ONE - log;
    (draw_time << 16).checked_div(rate.into()).unwrap_or((1 << 60) + draw_time)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Number of times that each index comes first, in 10 000 draws.
    fn first_counts(weights: &[u16]) -> Vec<usize> {
        let mut first_counts = vec![0; weights.len()];
        for seed in 0..10_000 {
            let order: Vec<_> = weighted_order(weights.iter().copied(), seed).collect();
            first_counts[order[0]] += 1;
            let mut all = order.clone();
            all.sort_unstable();
            assert!(all.iter().copied().eq(0..weights.len()), "each once: {order:?}");
        }
        first_counts
    }

    #[test]
    fn services_with_a_higher_weight_come_first_more_often() {
        for (weights, shares) in [
            (&[1, 1][..], &[5_000, 5_000][..]),
            (&[3, 1], &[7_500, 2_500]),
            (&[1, 65_535], &[0, 10_000]),
            (&[10, 0, 10], &[5_000, 0, 5_000]),
            (&[5, 2, 2, 1], &[5_000, 2_000, 2_000, 1_000]),
        ] {
            for (found, share) in first_counts(weights).into_iter().zip(shares) {
                assert!(found.abs_diff(*share) < 200, "{weights:?}: {found}, not {share}");
            }
        }
        assert_eq!(weighted_order([].into_iter(), 1).next(), None);
    }
}
