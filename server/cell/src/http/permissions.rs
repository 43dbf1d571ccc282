//! The permission checks of one HTTP request, and the request's lines in the audit log.

use std::sync::Arc;

use bytes::Bytes;
use rumormill_host::access::{Caller, Need, Rules, Scope};
use rumormill_host::http_error::HttpError;

/// The client of a request, together with the name of the request's route.
#[derive(Debug)]
pub(super) struct Permissions {
    caller: Caller,
    /// The method and the route without its key, as the audit log names them.
    operation: &'static str,
}

impl Permissions {
    pub(super) const fn new(caller: Caller, operation: &'static str) -> Self {
        Self { caller, operation }
    }

    /// Returns the name and the rules of the client's token, or `None` if no rules apply to the client.
    pub(super) fn named_token(&self) -> Option<(&str, Arc<Rules>)> {
        self.caller.name().zip(self.caller.rules())
    }

    /// Refuses the request unless the client has a permission.
    pub(super) fn require(&self, need: Need<'_>) -> Result<(), HttpError> {
        Ok(self.caller.require(self.operation, need)?)
    }

    /// Returns whether the client has a permission, without a line in the audit log.
    pub(super) fn may(&self, need: Need<'_>) -> bool {
        self.caller.may(need)
    }

    /// Returns whether the client may read `key`, and therefore all keys that begin with `key`.
    pub(super) fn may_read(&self, key: &[u8]) -> bool {
        self.may(Need::Read(Scope::Keys, key))
    }

    /// Returns the [readable parts](Caller::readable_prefixes) of the tree below `prefix`, or refuses the request.
    pub(super) fn readable_prefixes(&self, prefix: &Bytes) -> Result<Vec<Bytes>, HttpError> {
        Ok(self.caller.readable_prefixes(self.operation, prefix)?)
    }

    /// Returns whether the server has an audit log.
    pub(super) const fn is_audited(&self) -> bool {
        self.caller.is_audited()
    }

    /// Writes one line to the audit log for each of the `keys`, or a line without a key if there are none. Call this
    /// before the change is proposed, because a client that disconnects cancels its request but not its change.
    pub(super) fn record_change(&self, keys: &[Bytes]) {
        if keys.is_empty() {
            self.caller.record_change(self.operation, None);
        }
        for key in keys {
            self.caller.record_change(self.operation, Some(key));
        }
    }

    /// Writes the line for a change of one key, or for the deletion of all keys that begin with `key`.
    pub(super) fn record_key_change(&self, key: &[u8], is_recursive: bool) {
        if is_recursive {
            self.caller.record_change(&format!("{} (recursive)", self.operation), Some(key));
        } else {
            self.caller.record_change(self.operation, Some(key));
        }
    }

    /// Writes a refusal to the audit log that [`require`](Self::require) has not decided.
    pub(super) fn record_refusal(&self) {
        self.caller.record_refusal(self.operation, None);
    }

    /// Runs `work`, but drops it and refuses the request as soon as the client's token is revoked.
    pub(super) async fn unless_revoked<T>(
        &self,
        work: impl Future<Output = T>,
    ) -> Result<T, HttpError> {
        let done = self.caller.unless_revoked(work).await;
        let done = done.inspect_err(|_| self.record_refusal())?;
        // The work and the revocation may have become ready together.
        self.require(Need::Token)?;
        Ok(done)
    }

    /// Returns the client, for work that outlives the request's handler.
    pub(super) const fn caller(&self) -> &Caller {
        &self.caller
    }
}
