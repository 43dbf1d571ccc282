//! Checks the permissions of one HTTP request, and records the request in the audit log.

use std::sync::Arc;

use bytes::Bytes;
use kv_common::access::{Caller, Need, Rules, Scope};
use kv_common::http_error::HttpError;

/// The client of a request, together with the name of the request's route.
#[derive(Debug)]
pub(super) struct Permissions {
    caller: Caller,
    /// The name of the operation in the audit log: the HTTP method and the route, without the key.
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

    /// Returns whether the client has a permission. Writes nothing to the audit log.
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

    /// Writes one line to the audit log for each of the `keys`, or one line without a key if `keys` is empty.
    ///
    /// Call this before proposing the change. If the client disconnects, the handler is cancelled but the change is
    /// still applied, so a later call might never happen.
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

    /// Writes a refusal to the audit log. Use this for a refusal that does not come from [`require`](Self::require).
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
        // Check again, because the token may have been revoked at the same moment as the work finished.
        self.require(Need::Token)?;
        Ok(done)
    }

    /// Returns the client, for work that outlives the request's handler.
    pub(super) const fn caller(&self) -> &Caller {
        &self.caller
    }
}
