//! Published figures of Leitão, Pereira, Rodrigues (TR-07-14), and the comparison with them.

use serde::Serialize;

use super::{CrashResults, Cycle};
use crate::experiment::epidemic::{Printed, Verdict};

/// Number of nodes in the published study.
pub(super) const NODES: usize = 10_000;
/// Number of broadcasts after which the last one is compared with the published cycle 100. Both have a stable tree by
/// then.
pub(super) const SETTLED: usize = 4;
/// Tolerance for a mean share, in percentage points.
const POINTS: f64 = 10.0;
/// Tolerance for hops read from a figure, as a share.
const HOPS_SHARE: f64 = 0.2;

/// RMR of the first cycles, while the nodes still join. Therefore the first value is not that of a flood on the whole
/// graph, 3.
pub(super) const RMR: [Printed; 4] =
    [Printed("2.05"), Printed("0.88"), Printed("0.04"), Printed("0.02")];

/// Cost of one message in cycle 100.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct PublishedCost {
    /// Variant of the protocol, with a single sender.
    pub variant: &'static str,
    /// Number of payloads.
    pub payload: Printed,
    /// Number of control messages.
    pub control: Printed,
    /// Minimum and maximum of the last hop, read from a figure.
    pub last_hop: (u8, u8),
}

/// Variants with a single sender, as in this study.
pub(super) const COSTS: [PublishedCost; 2] = [
    PublishedCost {
        variant: "one sender",
        payload: Printed("9999.00"),
        control: Printed("29987.33"),
        last_hop: (10, 10),
    },
    PublishedCost {
        variant: "one sender, optimised",
        payload: Printed("9999.00"),
        control: Printed("29989.33"),
        last_hop: (8, 9),
    },
];

/// Effect of crashes, read from figures.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Reliability {
    /// Share of live nodes reached by the first message, in percent, with a single sender.
    pub one_sender: Printed,
    /// Shares of other variants, where different.
    pub others: &'static [Printed],
    /// RMR in the next cycle, where given.
    pub rmr: Option<Printed>,
    /// Number of cycles until the reliability has recovered.
    pub heals: &'static str,
}

impl Reliability {
    /// Published figures for this share of crashes, in percent.
    #[must_use]
    pub(crate) fn of(percent: u32) -> Option<Self> {
        let row = |one_sender, rmr| Self { one_sender, others: &[], rmr, heals: "1" };
        let whole = Printed("100");
        Some(match percent {
            10 | 20 => row(whole, None),
            30 => row(Printed("99.8"), None),
            40 => row(Printed("98.7"), Some(Printed("1.9"))),
            50 => row(Printed("95"), None),
            60 => Self { others: &[Printed("84")], ..row(Printed("56"), Some(Printed("2.3"))) },
            70 => Self { others: &[Printed("15"), Printed("0")], ..row(Printed("31"), None) },
            80 => Self { heals: "1-3", ..row(Printed("0"), Some(Printed("2.0"))) },
            _ => return None,
        })
    }
}

/// Comparison of a broadcast with a published variant.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(crate) struct PublishedComparison {
    /// Published costs.
    pub published: PublishedCost,
    /// Number of payloads here.
    pub payload: u64,
    /// Comparison of the payloads.
    pub payload_is: Verdict,
    /// Number of control messages here.
    pub said: u64,
    /// Comparison of the control messages.
    pub said_is: Verdict,
    /// Last hop here.
    pub last_hop: u8,
    /// Comparison of the last hop.
    pub last_hop_is: Verdict,
}

impl PublishedComparison {
    /// Compares the last broadcast with each variant. Empty if the number of nodes or broadcasts does not match.
    pub(super) fn all(nodes: usize, cycles: &[Cycle]) -> Vec<Self> {
        match cycles.last() {
            Some(last) if nodes == NODES && cycles.len() >= SETTLED => {
                COSTS.map(|published| Self::of(published, *last)).to_vec()
            }
            _ => Vec::new(),
        }
    }

    fn of(published: PublishedCost, cycle: Cycle) -> Self {
        let Cycle { payload, said, last_hop, .. } = cycle;
        let count = |count: u64| f64::from(u32::try_from(count).unwrap_or(u32::MAX));
        Self {
            published,
            payload,
            payload_is: Verdict::of(published.payload, count(payload)),
            said,
            said_is: Verdict::of(published.control, count(said)),
            last_hop,
            last_hop_is: of_hops(published.last_hop, last_hop),
        }
    }

    pub(super) fn verdicts(&self) -> [Verdict; 3] {
        [self.payload_is, self.said_is, self.last_hop_is]
    }
}

fn of_hops((least, most): (u8, u8), found: u8) -> Verdict {
    let (least, most, found) = (f64::from(least), f64::from(most), f64::from(found));
    verdict(found >= least * (1.0 - HOPS_SHARE) && found <= most * (1.0 + HOPS_SHARE))
}

/// Compares a mean share in percent with the published one.
pub(super) fn of_share(published: Printed, found: f64) -> Verdict {
    verdict((found - published.value()).abs() <= POINTS)
}

pub(super) const fn verdict(is_within: bool) -> Verdict {
    if is_within { Verdict::Within } else { Verdict::Outside }
}

/// Number of thirds of `own` closest to the published share. Both are in percent.
pub(super) fn thirds(published: Printed, own: f64) -> u8 {
    let far = |k: &u8| (own * f64::from(*k) / 3.0 - published.value()).abs();
    (0..=3).min_by(|a, b| far(a).total_cmp(&far(b))).unwrap_or_default()
}

impl CrashResults {
    /// Adds the published figures, if the number of nodes matches.
    pub(super) fn beside_published(self, nodes: usize) -> Self {
        let published = Reliability::of(self.percent).filter(|_| nodes == NODES);
        let one_sender = published.map(|published| published.one_sender);
        Self {
            published,
            any_is: one_sender.map(|printed| of_share(printed, self.any_percent)),
            thirds: one_sender.map(|printed| thirds(printed, self.own_percent)),
            ..self
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_within_ten_percentage_points_are_accepted() {
        for (published, found, is) in [
            ("31", 21.0, Verdict::Within),
            ("31", 41.0, Verdict::Within),
            ("31", 20.9, Verdict::Outside),
            ("56", 70.9, Verdict::Outside),
        ] {
            assert_eq!(of_share(Printed(published), found), is, "{published} {found}");
        }
    }

    #[test]
    fn hops_within_a_fifth_of_the_published_value_are_accepted() {
        let near = |hops, found| of_hops(hops, found) == Verdict::Within;
        assert!(near((10, 10), 8) && near((10, 10), 12) && near((8, 9), 7));
        assert!(!near((10, 10), 7) && !near((10, 10), 13) && !near((8, 9), 11));
    }

    #[test]
    fn published_shares_after_crashes_are_thirds_of_the_largest_component() {
        // Theoretical values of percolation on 5-regular graphs, see docs/design/experiment.md.
        for (percent, own, k) in [(40, 98.7, 3), (50, 95.2, 3), (60, 84.2, 2), (70, 47.4, 2)] {
            let Reliability { one_sender, others, .. } = Reliability::of(percent).unwrap();
            assert_eq!(thirds(one_sender, own), k, "{percent}");
            for printed in others.iter().chain([&one_sender]) {
                let k = f64::from(thirds(*printed, own));
                assert!((own * k / 3.0 - printed.value()).abs() < 1.0, "{percent} {printed:?}");
            }
        }
    }

    #[test]
    fn every_figure_is_a_number() {
        for percent in (10..=80).step_by(10) {
            let row = Reliability::of(percent).unwrap();
            let read = row.others.iter().copied().chain([row.one_sender]).chain(row.rmr);
            assert!(read.into_iter().all(|printed| printed.value() >= 0.0));
        }
        assert!(Reliability::of(90).is_none() && Reliability::of(15).is_none());
        assert!(RMR.into_iter().all(|printed| printed.value() > 0.0));
        assert!(COSTS.iter().all(|cost| cost.control.value() > cost.payload.value()));
    }
}
