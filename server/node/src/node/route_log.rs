//! Logs when the route of broadcasts changes, and when a configured neighbour does not exist.

use std::time::Duration;

use kv_config::names;
use kv_status::diagnosis::RouteEvidence;
use kv_status::membership::problems::Problem;
use kv_terminal::terminal::escape;
use rumormill::{Instant, Node};

/// Minimum time between two checks. It also limits how fast a flapping member can fill the log.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Time for which the same neighbours must be unknown before they are logged. The nodes of a cluster start one after the
/// other, so a neighbour is often unknown at first.
const NEIGHBOR_GRACE: Duration = Duration::from_secs(10);

/// The state that was logged last, so that each change is logged once.
#[derive(Debug, Default)]
pub(super) struct RouteLog {
    check_at: Instant,
    notes: Vec<Problem>,
    neighbor_finding: Option<Problem>,
    /// The time at which `neighbor_finding` is due. `None` once it has been logged.
    warn_at: Option<Instant>,
}

impl RouteLog {
    /// Logs what has changed. The log needs no timer of its own, because gossip wakes the node often enough.
    pub(super) fn on_turn(&mut self, now: Instant, node: &Node) {
        if now < self.check_at {
            return;
        }
        self.check_at = now + CHECK_INTERVAL;
        let evidence = RouteEvidence::of(node);
        self.log_route(&evidence, &names::text(node.local().name));

        let finding = evidence.neighbor_finding();
        if finding != self.neighbor_finding {
            (self.neighbor_finding, self.warn_at) = (finding, Some(now + NEIGHBOR_GRACE));
        }
        if self.warn_at.take_if(|at| *at <= now).is_some()
            && let Some(Problem { what, fix, .. }) = &self.neighbor_finding
        {
            tracing::warn!("{what}; {fix}");
        }
    }

    fn log_route(&mut self, evidence: &RouteEvidence, own: &str) {
        let notes = evidence.notes(own);
        if notes.is_empty() && !self.notes.is_empty() {
            tracing::info!("broadcasts reach all members by relays again");
        }
        for note in notes.iter().filter(|note| !self.notes.contains(note)) {
            let (what, fix) = (escape(&note.what), &note.fix);
            // The operator of this node has asked for its own route, but may not know about another node's flags.
            if evidence.is_own_choice(own) {
                tracing::info!("{what}; {fix}");
            } else {
                tracing::warn!("{what}; {fix}");
            }
        }
        self.notes = notes;
    }
}
