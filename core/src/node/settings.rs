//! The methods that read and change the parameters and the keys of a running [`Node`].

use super::Node;
use crate::config::Params;
use crate::context::Context;
use crate::identity::AskId;
use crate::time::Instant;
use crate::wire::keyring::Keyring;

/// # Parameters and keys
impl Node {
    /// The parameters in force.
    #[must_use]
    pub fn params(&self) -> &Params {
        &self.cx.params
    }

    /// Replaces the parameters of a running node.
    ///
    /// A periodic action is rescheduled if its interval changes. Work in progress finishes with the old values. Memory
    /// limits keep their initial values. Keys do not change either: use [`keyring_mut`](Self::keyring_mut) for those.
    ///
    /// Broadcast trees and pending requests for payloads stay. A link is dropped only if the new parameters do not want
    /// it. Only a change to or from [`Mode::Matching`](crate::Mode::Matching) discards all links and trees.
    ///
    /// This call does not tell the other members of a new mode. If you switch a node from `Classic` to `Matching`, they
    /// still send it copies at every gossip tick. So create a node with the mode in which it will run.
    #[doc(alias("set_config", "reconfigure"))]
    pub fn set_params(&mut self, now: Instant, params: Params) {
        self.enter(now);
        let Context { now, params: old, rngs, .. } = &mut self.cx;
        self.ticks.change(*now, old, &params, self.membership.table().len(), rngs);
        self.broadcast.set_params(old, &params);
        self.cx.params = params;
        if self.cx.params.probe_interval.is_none() {
            self.membership.reset_steady_view(&mut self.cx);
        }
    }

    /// The keys in force.
    #[must_use]
    pub const fn keyring(&self) -> &Keyring {
        &self.cx.packing.keyring
    }

    /// Returns the keyring for modification, so that you can install, select and remove keys.
    ///
    /// Changes apply at once. The node encrypts with the primary key, and decrypts with any installed key.
    #[doc(alias("rotate_key", "encryption"))]
    pub const fn keyring_mut(&mut self) -> &mut Keyring {
        &mut self.cx.packing.keyring
    }

    /// Reports the result of an [`EventKind::AskKeyChange`](crate::EventKind::AskKeyChange) to the Serf operator who
    /// requested the change.
    ///
    /// On failure, pass the reason as one line of text. Returns `false` if the request has expired.
    ///
    /// `true` does not promise that the operator gets the answer. For example, the node drops the answer if it does not
    /// list the operator's agent as a live member yet, and counts it in
    /// [`Stats::query_answers_dropped`](crate::Stats::query_answers_dropped).
    pub fn answer_key_change(
        &mut self,
        now: Instant,
        ask: AskId,
        outcome: Result<(), &str>,
    ) -> bool {
        self.enter(now);
        self.serf.on_key_outcome(&mut self.cx, &self.membership, ask, outcome)
    }
}
