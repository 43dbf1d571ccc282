//! The interface of a *subject*, which is a part of the protocol with a workload and the checks of its promises.

use core::time::Duration;

use rumormill::{EventKind, Params};
use rumormill_sim::ProcessId;

use super::cluster::SmallCluster;

/// The times of a subject. All but `warm_up` count from the start of the window.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timing {
    /// Time without faults before the window.
    pub(super) warm_up: Duration,
    /// Time in which every datagram and every write on a stream can have a fault.
    pub(super) window: Duration,
    /// The times at which a fault can strike a member, in ascending order.
    pub(super) moments: &'static [Duration],
    /// The times at which the applications have something new to send, in ascending order.
    pub(super) calls: &'static [Duration],
    /// Maximum time from the end of the faults until the cluster has recovered.
    pub(super) recovery_max: Duration,
    /// Time for which the cluster must stay recovered before the run ends.
    pub(super) calm: Duration,
}

/// The state of a subject in one run. Each `Err` describes a promise that is broken, or not yet kept.
pub(super) trait Subject {
    fn timing(&self) -> Timing;

    /// Returns the settings of one of `members` members.
    fn params(&self, member: ProcessId, members: usize) -> Params;

    /// Makes the calls of the applications that are due. The explorer calls this after every step.
    fn act(&mut self, _: &mut SmallCluster) {}

    /// Notes that a member has restarted, and so has forgotten everything.
    fn on_restart(&mut self, _: ProcessId) {}

    /// Checks an event that a member's application has received.
    fn on_event(
        &mut self,
        cluster: &mut SmallCluster,
        member: ProcessId,
        event: &EventKind,
    ) -> Result<(), String>;

    /// Checks the state after a step, once all events of that step have been seen.
    fn check_state(&mut self, _: &SmallCluster) -> Result<(), String> {
        Ok(())
    }

    /// Checks that the cluster has recovered, so that nothing remains to be done.
    fn check_recovery(&self, cluster: &SmallCluster) -> Result<(), String>;
}
