//! Remarks on what the summary does not show: the cause of a difference between two modes, any difference at all, or
//! the routes of a settled cluster.

use super::Results;
use super::grid::Section;
use super::sentences::{has_churn, largest, prefix, recipients, timing};
use super::short::short;
use crate::metrics::Overlay;
use crate::summary::{GroupSummary, Statistics};
use crate::world::Delay;

/// Time that a few hundred nodes need to form their regions with the preset `thesis`, in milliseconds.
const REGIONS_FORM_MS: u64 = 60_000;

/// Remarks that nodes may have been measured while they were still looking for their routes. `None` if no node finds its
/// links, if there are no distances to learn, or after a sufficient warm-up.
pub(super) fn unsettled(results: &Results) -> Option<String> {
    let header = &results.header;
    let delay = header.world.map(|world| world.delay).or(header.delay)?;
    let finds_links = results.summary.iter().any(|group| group.overlay == Overlay::Auto);
    let text = "Nodes that find their own routes need up to a minute to learn which members are near. To measure \
                them afterwards, add --warm-up 60s.";
    let is_early = header.barrier?.warm_up_ms < REGIONS_FORM_MS;
    (finds_links && delay != Delay::None && is_early).then(|| text.to_owned())
}

/// Names what differs between the modes, so that nobody credits the whole difference to the topology. `None` if each
/// network has only one mode.
pub(super) fn varied(results: &Results) -> Option<String> {
    let sections = largest(results);
    let differs = |property: &dyn Fn(&GroupSummary) -> &'static str| {
        let groups = sections.iter().flat_map(|section| section.groups.windows(2));
        groups.into_iter().any(|pair| property(pair[0]) != property(pair[1]))
    };
    if !differs(&|group| group.mode.name()) {
        return None;
    }
    let text = match (differs(&recipients), differs(&|group| timing(group, &results.header))) {
        (true, true) => {
            "The modes differ in whom they send to, in when they forward, and in how they repeat, so the \
             difference is not the gain of matching the topology alone."
        }
        (true, false) => {
            "The modes have the same timing, but differ in whom they send to and in how they repeat."
        }
        (false, true) => {
            "The modes send to the same recipients, but differ in when they forward and in how they repeat."
        }
        (false, false) => "The modes differ neither in whom they send to nor in when they forward.",
    };
    Some(format!("{text} `kv-demo compare` measures each effect by itself."))
}

/// Remarks on modes whose times may differ by chance alone, for each network of the summary.
pub(super) fn unproven(results: &Results) -> Vec<String> {
    let sections = largest(results);
    let compared = || sections.iter().filter(|section| section.groups.len() > 1);
    let mut remarks: Vec<String> = compared().filter_map(|it| overlaps(results, it)).collect();
    if compared().any(|section| section.groups.iter().any(|group| group.delivery.messages == 1)) {
        let text = "A single message has no confidence interval, so a difference in time may be chance: \
                    raise --repeat.";
        remarks.push(text.to_owned());
    }
    remarks
}

/// Mean time of a mode with half the width of its 95 % confidence interval, in milliseconds.
#[derive(Clone, Copy)]
struct Interval<'a> {
    group: &'a GroupSummary,
    mean: f64,
    ci95: f64,
}

impl<'a> Interval<'a> {
    /// The interval of the column `convergence`, or under churn that of `full`, as in the summary's sentence. `None` for
    /// fewer than two times.
    fn of(group: &'a GroupSummary, results: &Results) -> Option<Self> {
        if !has_churn(&results.header) {
            return Some(Self { group, mean: group.mean?, ci95: group.ci95? });
        }
        let runs = results.runs.iter().filter(|run| group.sums_up(run));
        let times: Statistics = runs.filter_map(|run| run.delivery.t_full_ms).collect();
        Some(Self { group, mean: times.mean()?, ci95: times.ci95()? })
    }

    fn overlaps(self, other: Self) -> bool {
        (self.mean - other.mean).abs() <= self.ci95 + other.ci95
    }

    fn describe(self) -> String {
        format!("{} ({} ± {} ms)", self.group.mode, short(self.mean), short(self.ci95))
    }
}

/// Names the pairs of modes whose intervals overlap. `None` if there are none.
fn overlaps(results: &Results, section: &Section<'_>) -> Option<String> {
    let groups = section.groups.iter().rev();
    let intervals: Vec<Interval<'_>> = groups.filter_map(|it| Interval::of(it, results)).collect();
    let mut pairs = Vec::new();
    for (index, first) in intervals.iter().enumerate() {
        let later = intervals[index + 1..].iter().filter(|other| first.overlaps(**other));
        let later: Vec<String> = later.map(|other| other.describe()).collect();
        if !later.is_empty() {
            pairs.push(format!("between {} and {}", first.describe(), later.join(" or ")));
        }
    }
    (!pairs.is_empty()).then(|| {
        format!(
            "{}No difference in time is shown {}: the 95 % intervals of these means overlap, whatever the medians are. A higher --repeat narrows them.",
            prefix(results, section),
            pairs.join(", nor ")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::super::tests::results;
    use super::*;
    use kv_config::Mode;

    /// Modes `classic` and `matching` on the hypercube, in this order.
    fn two_modes() -> Results {
        let mut results = results();
        let is_kept = |mode| matches!(mode, Mode::Classic | Mode::Matching);
        results.summary.retain(|group| group.nodes == 16 && is_kept(group.mode));
        results
    }

    #[test]
    fn the_summary_names_what_was_varied() {
        let mut results = two_modes();
        let text = varied(&results).unwrap();
        assert!(text.starts_with("The modes differ in whom they send to, in when they"), "{text}");
        assert!(text.contains("`kv-demo compare`"), "{text}");
        results.summary[0].immediate_copies = Some(48.0);
        let text = varied(&results).unwrap();
        assert!(text.starts_with("The modes have the same timing, but"), "{text}");
        results.summary.pop();
        assert_eq!(varied(&results), None);
    }

    #[test]
    fn overlapping_intervals_show_no_difference() {
        let mut results = two_modes();
        assert!(unproven(&results).is_empty());
        (results.summary[0].mean, results.summary[0].ci95) = (Some(694.0), Some(850.0));
        let start = "No difference in time is shown between matching (1.52 ± 0.06 ms) and classic (694 ± \
                     850 ms): ";
        assert!(unproven(&results)[0].starts_with(start), "{:?}", unproven(&results));
    }

    #[test]
    fn a_single_message_shows_no_difference() {
        let runs = results().runs.into_iter().filter(|run| run.repeat == 0).collect();
        let remarks = unproven(&Results::new(results().header.versions, Vec::new(), runs));
        assert!(remarks.len() == 1 && remarks[0].starts_with("A single message "), "{remarks:?}");
    }
}
