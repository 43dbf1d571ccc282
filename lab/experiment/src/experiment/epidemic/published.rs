//! Tables 1 to 3 of Demers et al. 1987, and the comparison with them.

use rumormill::{Epidemic, Exchange, Stop};
use serde::Serialize;

/// Number of sites in the published epidemics.
pub(crate) const SITES: u32 = 1_000;

/// Largest accepted difference from an expected figure, as a share of that figure.
pub(super) const TOLERANCE: f64 = 0.1;

/// Minimum number of missed sites, over all runs, for the comparison of a residue. With fewer, the random error exceeds
/// the tolerance of a tenth.
const MISSED_MIN: u64 = 100;

/// Expected number of missed sites, if the published residue is right, that makes a comparison safe. Twice the minimum,
/// so that fewer than [`MISSED_MIN`] missed sites in so many runs refute the residue by themselves.
const EXPECTED_MIN: u64 = 2 * MISSED_MIN;

/// A number as printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub struct Printed(pub &'static str);

impl Printed {
    /// Numeric value.
    #[must_use]
    pub fn value(self) -> f64 {
        self.0.parse().expect("the tables hold numbers")
    }

    /// Half a unit of the last printed digit: the rounding error.
    fn half_unit(self) -> f64 {
        let (digits, exponent) = self.0.split_once('e').unwrap_or((self.0, "0"));
        let places = digits.split_once('.').map_or(0, |(_, places)| places.len());
        let exponent: i32 = exponent.parse().expect("the tables hold numbers");
        0.5 * 10_f64.powi(exponent - i32::try_from(places).unwrap_or_default())
    }

    /// Returns whether a value is within a tenth of the printed one, or within its rounding error.
    fn is_near(self, found: f64) -> bool {
        // Keeps the limits themselves inside in spite of floating-point errors.
        const SLACK: f64 = 1.0 + 1e-9;
        let allowed = self.half_unit().max(self.value() * TOLERANCE) * SLACK;
        (found - self.value()).abs() <= allowed
    }
}

/// Row of a published table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Published {
    /// Residue: share of the sites that never received the rumour.
    pub residue: Printed,
    /// Traffic: copies sent per site.
    pub traffic: Printed,
    /// Mean number of cycles until a site received the rumour.
    pub t_ave: Printed,
    /// Number of cycles until the last site received the rumour.
    pub t_last: Printed,
}

/// Result of a comparison with a published figure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    /// Within a tenth, or within half a unit of the last printed digit.
    Within,
    /// Outside of the tolerance.
    Outside,
    /// Not compared: all runs together missed too few sites for an accuracy of a tenth.
    TooFew,
}

impl Verdict {
    /// Short form in tables.
    pub(crate) const fn word(self) -> &'static str {
        match self {
            Self::Within => "ok",
            Self::Outside => "OUT",
            Self::TooFew => "few",
        }
    }

    pub(super) fn of_residue(published: Printed, found: f64, missed: u64, runs: u32) -> Self {
        let is_few = missed < MISSED_MIN && u64::from(runs) < runs_to_judge(published);
        if is_few { Self::TooFew } else { Self::of(published, found) }
    }

    /// Compares a figure with the published one.
    pub(crate) fn of(published: Printed, found: f64) -> Self {
        if published.is_near(found) { Self::Within } else { Self::Outside }
    }
}

/// Number of runs that suffice to compare this residue.
#[allow(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a count, and rounded up"
)]
pub(super) fn runs_to_judge(published: Printed) -> u64 {
    (EXPECTED_MIN as f64 / (published.value() * f64::from(SITES))).ceil() as u64
}

/// A published table: name, policy with any k, and rows from k = 1 on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Table {
    /// Name of the table.
    pub name: &'static str,
    /// Policy of the table. Its k is ignored.
    pub policy: Epidemic,
    rows: &'static [Published],
}

const fn row(figures: [&'static str; 4]) -> Published {
    let [residue, traffic, t_ave, t_last] = figures;
    Published {
        residue: Printed(residue),
        traffic: Printed(traffic),
        t_ave: Printed(t_ave),
        t_last: Printed(t_last),
    }
}

/// Published tables.
pub(crate) const TABLES: [Table; 3] = [
    Table {
        name: "T1",
        policy: Epidemic { exchange: Exchange::Push, feedback: true, stop: Stop::Counter(1) },
        rows: &[
            row(["0.18", "1.7", "11.0", "16.8"]),
            row(["0.037", "3.3", "12.1", "16.9"]),
            row(["0.011", "4.5", "12.5", "17.4"]),
            row(["0.0036", "5.6", "12.7", "17.5"]),
            row(["0.0012", "6.7", "12.8", "17.7"]),
        ],
    },
    Table {
        name: "T2",
        policy: Epidemic { exchange: Exchange::Push, feedback: false, stop: Stop::Coin(1) },
        rows: &[
            row(["0.96", "0.04", "19", "38"]),
            row(["0.20", "1.6", "17", "33"]),
            row(["0.060", "2.8", "15", "32"]),
            row(["0.021", "3.9", "14.1", "32"]),
            row(["0.008", "4.9", "13.8", "32"]),
        ],
    },
    Table {
        name: "T3",
        policy: Epidemic { exchange: Exchange::Pull, feedback: true, stop: Stop::Counter(1) },
        rows: &[
            row(["3.1e-2", "2.7", "9.97", "17.6"]),
            row(["5.8e-4", "4.5", "10.07", "15.4"]),
            row(["4.0e-6", "6.1", "10.08", "14.0"]),
        ],
    },
];

impl Table {
    /// Table of a policy, ignoring k.
    #[must_use]
    pub(crate) fn of(policy: Epidemic) -> Option<&'static Self> {
        TABLES.iter().find(|table| super::with_k(table.policy, 1) == super::with_k(policy, 1))
    }

    /// Row of a k.
    #[must_use]
    pub(crate) fn row(&self, k: u8) -> Option<Published> {
        self.rows.get(usize::from(k).checked_sub(1)?).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn half_a_unit_follows_from_what_was_printed() {
        for (text, half) in [("0.18", 0.005), ("0.060", 0.000_5), ("38", 0.5), ("3.1e-2", 5e-4)] {
            assert!((Printed(text).half_unit() - half).abs() < half * 1e-9, "{text}");
        }
        for row in TABLES.iter().flat_map(|table| table.rows) {
            for printed in [row.residue, row.traffic, row.t_ave, row.t_last] {
                assert!(printed.value() > 0.0 && printed.half_unit() > 0.0);
            }
        }
    }

    #[test]
    fn the_tolerance_is_a_tenth_or_half_a_unit_whichever_is_larger() {
        let tenth = Printed("0.011");
        assert!(tenth.is_near(0.0121) && tenth.is_near(0.0099));
        assert!(!tenth.is_near(0.01211) && !tenth.is_near(0.00989));
        let unit = Printed("0.04");
        assert!(unit.is_near(0.045) && unit.is_near(0.035) && !unit.is_near(0.0451));
    }

    #[test]
    fn a_residue_of_a_few_sites_is_not_compared() {
        let tiny = Printed("4.0e-6");
        let judge = |found, missed, runs| Verdict::of_residue(tiny, found, missed, runs);
        assert_eq!(judge(4.0e-6, 99, 1_000), Verdict::TooFew);
        assert_eq!(judge(4.0e-6, 100, 1_000), Verdict::Within);
        assert_eq!(judge(3.1e-6, 100, 1_000), Verdict::Outside);
    }

    #[test]
    fn the_requested_number_of_runs_suffices_for_a_comparison() {
        assert_eq!(runs_to_judge(Printed("4.0e-6")), 50_000);
        for residue in TABLES.iter().flat_map(|table| table.rows).map(|row| row.residue) {
            let runs = u32::try_from(runs_to_judge(residue)).unwrap();
            assert!(runs <= super::super::RUNS_MAX, "{residue:?}");
            // Few missed sites in this many runs refute the published residue.
            for missed in [0, 99] {
                let found = missed as f64 / f64::from(runs) / f64::from(SITES);
                let judge = |runs| Verdict::of_residue(residue, found, missed, runs);
                assert_eq!(judge(runs), Verdict::Outside, "{residue:?} {missed}");
                assert_eq!(judge(runs - 1), Verdict::TooFew, "{residue:?} {missed}");
            }
        }
    }

    #[test]
    fn every_policy_finds_its_table_for_any_k() {
        let pull = super::super::with_k(TABLES[2].policy, 7);
        let table = Table::of(pull).unwrap();
        assert_eq!((table.name, table.row(3).is_some(), table.row(4)), ("T3", true, None));
        assert_eq!(table.row(0), None);
        assert!(Table::of(Epidemic::DEFAULT).is_none());
    }
}
