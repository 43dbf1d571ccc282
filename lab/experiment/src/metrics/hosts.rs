//! Copies that were sent from one host to another.

use super::copies::Load;
use super::delivery::numbers;
use super::map::copies_between;
use super::{MetricsError, Run, Scene, history, is_blind, rumor_events};
use crate::report::{HostClock, HostCopies};
use crate::trace::Trace;

/// Counts the copies of each measured rumour in its window. Leaves out a rumour if the sender or the recipient of one of
/// its copies is unknown, as in thesis logs.
pub(crate) fn copies_between_hosts(
    run: &Run,
    scene: &Scene<'_>,
    traces: &[Trace],
    hosts: &[HostClock],
) -> Result<Vec<HostCopies>, MetricsError> {
    if is_blind(traces) {
        return Ok(Vec::new());
    }
    let blocks = hosts.iter().enumerate();
    let host_of = blocks.flat_map(|(index, host)| core::iter::repeat_n(index, host.nodes as usize));
    let host_of: Vec<usize> = host_of.take(run.nodes as usize).collect();
    let (names, senders) = (numbers(traces), history::nodes_by_address(traces));
    let count = |rumor: &rumor_events::RumorEvents| {
        let between_hosts = copies_between(&host_of, run, rumor, &names, &senders)?;
        Some(HostCopies { between_hosts, all: Load::of(run, rumor, None, false).in_window.total() })
    };
    Ok(rumor_events::group_by_rumor(scene, traces)?.iter().filter_map(count).collect())
}
