//! The sequence of one run, independent of the kind of nodes.
//!
//! ```text
//! all know all ─► warm-up of the routes ─► the failure ─► measured broadcasts, one at a time ─► the last repeats
//! ```

use core::time::Duration;

use rumormill_sim::{Chance, Part};

use super::error::RunFailure;
use super::log::RunLog;
use super::plan::RunSpec;

/// Time between two looks at the number of receivers.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Time that a node may take to request a broadcast that its tree did not bring.
const REPAIR_TIME: Duration = Duration::from_secs(2);
/// Number of ticks in a round of the relays' election of regions, as in the core.
const ELECTION_ROUND_TICKS: u32 = 5;

/// A cluster in which all nodes know each other, and whose datagrams follow the physical network.
pub(super) trait Nodes: Sized {
    /// Lets time pass.
    fn pass(&mut self, time: Duration) -> Result<(), RunFailure>;
    /// Starts a broadcast at a node.
    fn broadcast(&mut self, origin: usize) -> Result<(), RunFailure>;
    /// Returns the number of nodes that have received the latest broadcast.
    fn receivers(&self) -> usize;
    /// Returns whether copies are known to be on their way, which can take long on links with a capacity.
    fn has_copies_in_transit(&self) -> bool;
    /// Ends the warm-up: lets the planned node or link fail, and begins to count control messages.
    fn begin_measurement(&mut self) -> Result<(), RunFailure>;
    /// Ends the nodes, and returns what they did.
    fn end(self) -> Result<RunLog, RunFailure>;
}

/// Executes a run. Calls `progress` after each measured broadcast.
pub(super) fn run(
    mut nodes: impl Nodes,
    spec: &RunSpec<'_>,
    progress: &dyn Fn(),
) -> Result<RunLog, RunFailure> {
    let testbed = spec.testbed;
    let (interval, diameter) = (testbed.interval(), testbed.routes().diameter);
    let mean_degree = testbed.degrees().sum::<usize>().div_ceil(testbed.nodes());
    let longest_repeats = repeat_time(spec, testbed.degrees().min().unwrap_or(1));
    let repair = if spec.row.learns_routes() { REPAIR_TIME } else { Duration::ZERO };
    let timeout = longest_repeats + repair + 2 * interval + 3 * diameter;
    // In a large cluster, a node takes up its links at its first tick.
    nodes.pass(interval)?;
    for (number, origin) in spec.warm_up_origins().into_iter().enumerate() {
        nodes.broadcast(origin)?;
        wait_for_receivers(&mut nodes, testbed.nodes() - 1, timeout)?;
        wait_for_copies(&mut nodes, POLL_INTERVAL)?;
        // The acks of the first broadcast reveal distant members, which starts the election.
        if number == 0 && spec.row.uses_relays() {
            nodes.pass(election_time(spec))?;
        }
    }
    if spec.row.learns_routes() {
        wait_for_copies(&mut nodes, interval + diameter)?;
    }
    nodes.begin_measurement()?;
    let mut rng = Chance::child(spec.seed, Part::Workload);
    for &origin in &spec.origins {
        // The previous wait ended in step with some node's ticks. A broadcast must start at a random time between ticks.
        nodes.pass(rng.below_duration(interval))?;
        nodes.broadcast(origin)?;
        wait_for_receivers(&mut nodes, testbed.receivers(), timeout)?;
        wait_for_copies(&mut nodes, repeat_time(spec, mean_degree))?;
        progress();
    }
    // Nodes with few links repeat a broadcast for longest, and their last copies must be counted too.
    wait_for_copies(&mut nodes, longest_repeats + interval + diameter)?;
    nodes.end()
}

/// Returns the time in which relays form their regions.
///
/// A candidate waits for up to log2 n rounds. The nodes that have measured no round trip become candidates only when they
/// learn of the first anchor, so that time passes twice. Further rounds let all nodes choose and announce their regions.
fn election_time(spec: &RunSpec<'_>) -> Duration {
    let testbed = spec.testbed;
    let round = ELECTION_ROUND_TICKS * testbed.interval() + testbed.intact_routes.diameter;
    round * (2 * testbed.nodes().ilog2() + 3)
}

/// Returns the time after its first receipt in which a node with this many links sends all its copies.
fn repeat_time(spec: &RunSpec<'_>, degree: usize) -> Duration {
    if spec.row.learns_routes() {
        return spec.testbed.interval();
    }
    let fanout = u32::try_from(degree).unwrap_or(u32::MAX);
    let ticks = spec.testbed.copies_per_node().div_ceil(fanout);
    // After forwarding at once, a node pauses for an interval.
    spec.testbed.interval() * (ticks + u32::from(spec.row.is_immediate()))
}

/// Waits until the latest broadcast has this many receivers, or has found no new receiver for `timeout`.
///
/// The timeout does not count from the start, because a broadcast on a long bus needs minutes.
fn wait_for_receivers(
    nodes: &mut impl Nodes,
    expected: usize,
    timeout: Duration,
) -> Result<(), RunFailure> {
    let mut stalled = Duration::ZERO;
    while nodes.receivers() < expected && stalled < timeout {
        let before = nodes.receivers();
        nodes.pass(POLL_INTERVAL)?;
        let is_moving = nodes.receivers() > before || nodes.has_copies_in_transit();
        stalled = if is_moving { Duration::ZERO } else { stalled + POLL_INTERVAL };
    }
    Ok(())
}

/// Lets `time` pass, and then waits until the links are free, so that two broadcasts do not compete for them.
fn wait_for_copies(nodes: &mut impl Nodes, time: Duration) -> Result<(), RunFailure> {
    nodes.pass(time)?;
    while nodes.has_copies_in_transit() {
        nodes.pass(POLL_INTERVAL)?;
    }
    Ok(())
}
