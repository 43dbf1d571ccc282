//! Calculates the residues of two published policies, without random numbers and without the code under test.
//!
//! Two published residues lie outside the tolerance around the values that their own policies imply, so a correct
//! simulation cannot reproduce them. The calculated value takes the place of such a residue in the exit code.

use super::{Printed, SITES, Verdict};

/// Number of iterations of each calculation, which is far more than the cycles of any published epidemic.
const ITERATIONS: usize = 300;

/// Returns the calculated residue of a published row, but only if the calculation contradicts the published residue.
pub(super) fn correct_residue(table: &str, k: u8, published: Printed) -> Option<f64> {
    let calculated = match table {
        "T2" => calculate_blind_push(k),
        "T3" => calculate_pull(k),
        _ => return None,
    };
    (Verdict::of(published, calculated) == Verdict::Outside).then_some(calculated)
}

/// Solves s = e^(-k(1 - s)), because each site that gets the rumour sends k copies on average.
fn calculate_blind_push(k: u8) -> f64 {
    (0..ITERATIONS).fold(0.0, |residue: f64, _| (-f64::from(k) * (1.0 - residue)).exp())
}

/// Follows the expected shares of the sites from cycle to cycle, for pull with feedback and a counter of at least 1.
fn calculate_pull(k: u8) -> f64 {
    // The share of the sites that spread the rumour, for each value of their counter.
    let mut infective = vec![0.0; usize::from(k)];
    infective[0] = 1.0 / f64::from(SITES);
    let mut ignorant: f64 = 1.0 - infective[0];
    // The requests that a site gets in one cycle have a Poisson distribution with a mean of 1.
    let unasked = (-1.0_f64).exp();
    for _ in 0..ITERATIONS {
        let spreading: f64 = infective.iter().sum();
        let useful = 1.0 - (-ignorant).exp();
        let useless = 1.0 - useful - unasked;
        // New sites start with a counter of 0, and a useful cycle returns a site there.
        let mut entering = spreading * (ignorant + useful);
        for share in &mut infective {
            let advancing = *share * useless;
            *share = *share * unasked + entering;
            entering = advancing;
        }
        ignorant *= 1.0 - spreading;
    }
    ignorant
}

#[cfg(test)]
mod tests {
    use super::super::TABLES;
    use super::*;

    #[test]
    fn the_calculation_contradicts_only_two_published_residues() {
        let mut corrections = Vec::new();
        for table in &TABLES {
            corrections.extend((1..=5).filter_map(|k| {
                let residue = correct_residue(table.name, k, table.row(k)?.residue)?;
                Some(format!("{} {k} {residue:.1e}", table.name))
            }));
        }
        assert_eq!(corrections, ["T2 5 7.0e-3", "T3 3 3.4e-6"]);
    }
}
