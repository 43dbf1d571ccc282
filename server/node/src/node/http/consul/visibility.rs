//! The part of the catalog that a client may see in lists.

use std::sync::Arc;

use kv_catalog::Node;
use kv_common::access::{Caller, Need, Rules, Scope};

use super::view::View;
use crate::permit::fold_service_name;

/// The rules by which a list is filtered, as they were when the list was requested. The default shows everything.
#[derive(Clone, Debug, Default)]
pub(super) struct Visibility(Option<Arc<Rules>>);

impl Visibility {
    /// Returns what `caller` may see of a view. The result is the default wherever nothing has to be
    /// filtered, so that clients with different tokens can share one response.
    pub(super) fn new(caller: &Caller, view: View) -> Self {
        // The route's rule has checked the name of the service, and the response contains no other service.
        if matches!(view, View::Service | View::ServiceHealth | View::ServiceChecks) {
            return Self::default();
        }
        Self(caller.rules().filter(|rules| !rules.allow(Need::Read(Scope::Services, b""))))
    }

    /// Returns a number that differs for different rules, as long as both values are alive.
    pub(super) fn id(&self) -> usize {
        self.0.as_ref().map_or(0, |rules| Arc::as_ptr(rules).addr())
    }

    pub(super) fn shows_service(&self, name: &str) -> bool {
        let allows =
            |rules: &Arc<Rules>| rules.allow(Need::Read(Scope::Services, &fold_service_name(name)));
        self.0.as_ref().is_none_or(allows)
    }

    /// Returns whether the client may see a node: it may list the members, or the node runs a service that it may see.
    pub(super) fn shows_node(&self, node: &Node) -> bool {
        self.0.as_ref().is_none_or(|rules| rules.allow(Need::Status))
            || node.services.values().any(|service| self.shows_service(&service.name))
    }
}
