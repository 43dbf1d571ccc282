//! The parts of the catalog that the routes below `/v1/catalog` and `/v1/health` show.

use kv_catalog::{Catalog, Resource};

/// The data that a request reads. The request's path gives the name of the service or the node, or the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::node::http) enum View {
    Datacenters,
    Nodes,
    /// The names and tags of all services.
    Services,
    /// The instances of a service.
    Service,
    /// The instances of a service, each with its node and its checks.
    ServiceHealth,
    ServiceChecks,
    /// A node, with its services in a map by their ids.
    Node,
    /// A node, with its services in a list.
    NodeServices,
    NodeChecks,
    ChecksInState,
    /// The proxies or gateways of a service. There is no service mesh, so this view is always empty.
    Mesh,
}

impl View {
    /// Returns the index of the view's last change.
    pub(super) fn index(self, catalog: &Catalog, argument: &str) -> u64 {
        catalog.index(match self {
            Self::Datacenters | Self::Nodes => Resource::Hosts,
            Self::Services => Resource::Names,
            Self::Service | Self::ServiceHealth | Self::ServiceChecks => {
                Resource::Service(argument)
            }
            Self::Node | Self::NodeServices | Self::NodeChecks => Resource::Node(argument),
            Self::ChecksInState => Resource::Everything,
            Self::Mesh => return 1,
        })
    }
}
