//! An HTTP request that has been admitted: its client's permissions, and its lines in the audit log.

use axum::http::Method;
use bytes::Bytes;
use kv_common::access::{Caller, Denied, Need, Scope};

/// Permissions of which one is needed to change the node's own checks or an external node. Such a change affects
/// services of any name.
pub(crate) const ALL_SERVICES: &[Need<'static>] =
    &[Need::Write(Scope::Services, b""), Need::Operate];

/// The client of a request, together with the route that the request has matched.
#[derive(Clone, Debug)]
pub(crate) struct Permit {
    pub(crate) caller: Caller,
    pub(crate) method: Method,
    /// Path of the route without its key or id, such as `/kv`.
    pub(crate) route: &'static str,
}

impl Permit {
    /// Checks a permission, and writes a refusal to the audit log.
    pub(crate) fn require(&self, need: Need<'_>) -> Result<(), Denied> {
        if self.caller.may(need) { Ok(()) } else { self.caller.require(&self.operation(), need) }
    }

    /// Checks that the client has at least one of `needs`. A refusal names the last one.
    pub(crate) fn require_any(&self, needs: &[Need<'_>]) -> Result<(), Denied> {
        let granted = needs.iter().find(|need| self.caller.may(**need));
        self.require(*granted.or(needs.last()).unwrap_or(&Need::Operate))
    }

    /// Returns the [readable parts](Caller::readable_prefixes) of the tree below `prefix`.
    pub(crate) fn readable_prefixes(&self, prefix: &Bytes) -> Result<Vec<Bytes>, Denied> {
        self.caller.readable_prefixes(&self.operation(), prefix)
    }

    /// Returns whether the client may look up the service of this name.
    pub(crate) fn may_read_service(&self, name: &str) -> bool {
        self.caller.may(Need::Read(Scope::Services, &fold_service_name(name)))
    }

    /// Writes to the audit log that the client was allowed to change `key`, or to change the cluster.
    pub(crate) fn record_change(&self, key: Option<&[u8]>) {
        if self.caller.is_audited() {
            self.caller.record_change(&self.operation(), key);
        }
    }

    /// Writes a refusal to the audit log that [`require`](Self::require) has not decided.
    pub(crate) fn record_refusal(&self, key: Option<&[u8]>) {
        self.caller.record_refusal(&self.operation(), key);
    }

    fn operation(&self) -> String {
        format!("{} {}", self.method, self.route)
    }
}

/// Returns a service's name as rules compare it. The catalog treats `Web` and `web` as one service, so the rules must,
/// too. Otherwise a token for `W` could add instances to `web`.
pub(crate) fn fold_service_name(name: &str) -> Vec<u8> {
    name.to_lowercase().into_bytes()
}
