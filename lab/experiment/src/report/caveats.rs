//! Remark on what the summary does not show: the cause of a difference between two modes.

use super::Results;
use super::sentences::{largest, recipients, timing};
use crate::summary::GroupSummary;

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
}
