//! Checks that the window, the horizon and the traces cover the whole spread of each message.

use std::collections::BTreeSet;

use kv_config::Mode;

use super::{counted, join_names, name_modes};
use crate::metrics::RunFigures;
use crate::report::Results;
use crate::topology;

/// Counts the selected messages, and names their modes and networks. `None` if no message is selected.
fn name_messages(results: &Results, is_selected: impl Fn(&RunFigures) -> bool) -> Option<String> {
    let selected: Vec<&RunFigures> = results.runs.iter().filter(|run| is_selected(run)).collect();
    let modes: BTreeSet<_> = selected.iter().map(|run| run.mode).collect();
    let networks: BTreeSet<_> = selected.iter().map(|run| (run.topology, run.nodes)).collect();
    let is_named = |run: &&RunFigures| {
        modes.contains(&run.mode) && networks.contains(&(run.topology, run.nodes))
    };
    let total = counted(results.runs.iter().filter(is_named).count(), "message");
    let &(topology, nodes) = networks.first()?;
    let place = match networks.len() {
        1 => topology::short_title(topology, nodes as usize),
        count => counted(count, "network"),
    };
    Some(format!("{} of {total} of {} ({place})", selected.len(), join_names(modes)?))
}

pub(super) fn window(results: &Results) -> Option<String> {
    // A node that catches up after its restart does not make the window too short, so the live nodes decide.
    let late_ms = |run: &RunFigures| {
        run.delivery.t_full_ms.or(run.convergence_ms).filter(|ms| *ms >= run.window_ms as f64)
    };
    let messages = name_messages(results, |run| late_ms(run).is_some())?;
    let latest_ms = results.runs.iter().filter_map(late_ms).fold(0.0, f64::max);
    Some(format!(
        "The window is too short: it ended before the last receipt for {messages}. The copies, bytes and RMR \
         in the window therefore cover only a part of the spread. Use --window {}s.",
        (latest_ms / 1_000.0).floor() + 1.0
    ))
}

pub(super) fn horizon(results: &Results) -> Option<String> {
    let messages = name_messages(results, |run| run.delivery.unreached.is_some())?;
    Some(format!(
        "At the horizon, {messages} had not reached all live nodes. The times leave out these misses, and are \
         therefore too low. A longer --horizon shows whether the messages were late or lost."
    ))
}

pub(super) fn no_receiver(results: &Results) -> Option<String> {
    let messages = name_messages(results, |run| run.delivery.live <= 1 && run.error.is_none())?;
    Some(format!(
        "Only the writer stayed up for {messages}. Such a message counts as delivered in 0 ms, which means \
         nothing: use more nodes, or fewer deaths."
    ))
}

pub(super) fn incomplete_traces(results: &Results) -> Option<String> {
    let messages = name_messages(results, |run| run.error.is_some())?;
    Some(format!("Traces are missing or cut off for {messages}, so the figures may be too low."))
}

pub(super) fn thesis_logs(results: &Results) -> Option<String> {
    let modes = name_modes(results, |group| group.immediate_copies.is_none())?;
    Some(format!(
        "The traces of {modes} have the format of the thesis, which does not show the whole load. To compare \
         copies and bytes, use --trace-format json."
    ))
}

pub(super) fn overlap(results: &Results) -> Option<String> {
    let dedup = results.header.parse_overrides().dedup;
    let modes = name_modes(results, |group| {
        let drops_duplicates =
            group.mode == Mode::Matching || dedup.unwrap_or(group.mode != Mode::ThesisClassic);
        !drops_duplicates && group.delivery.messages > group.repeats
    })?;
    Some(format!(
        "In {modes}, duplicates are forwarded again, so earlier messages keep competing with later ones. To \
         measure a message alone, use --messages 1 and a higher --repeat."
    ))
}
