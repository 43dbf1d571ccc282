//! The gossip key-value store and its experiments, as the library behind the `kv-demo` binary.
//!
//! | crate | contents |
//! |---|---|
//! | `kv-config` | settings, seeds and key files, shared by all commands |
//! | `kv-node` | the node |
//! | `kv-admin` | commands that query or control a running node |
//! | `rumormill-store` | the store of a node |
//! | `kv-lab`, by the feature `lab` | experiments: clusters, topologies, measurements |
//! | `kv-cell`, for the binary alone | servers of a cell, their administration, and `kv-demo lock` |
//! | `kv-chat`, for the binary alone | the chat |
//! | `kv-import`, for the binary alone | import of keys from a running Redis |

pub use kv_admin::{doctor, leader, members, operate, top, watch};
#[cfg(target_os = "linux")]
pub use kv_config::parts;
pub use kv_config::{
    self as config, keys, port_diagnosis as stranger, resolve, secret, signals, table, tag,
    terminal, wire,
};
#[cfg(feature = "lab")]
pub use kv_lab::{
    agent, child, election, experiment, metrics, multicast, page, peer, plot, plumtree, replica,
    sim_node, summary, topology, trace,
};
pub use kv_node::{disk, resp};
pub use kv_node_shared::thesis;
pub use kv_store::{self as store, hlc};

/// A running node of the store, and the responses of its HTTP API.
pub mod node {
    pub use kv_config::answers::*;
    #[cfg(feature = "lab")]
    pub use kv_lab::control;
    pub use kv_node::node::{OPERATOR, *};
}

/// Services registered at nodes, and requests to a running node about them.
pub mod services {
    pub use kv_admin::services as ask;
    pub use kv_config::answers::{NameView, ServiceView};
    pub use kv_node::services::*;
}

/// Results of an experiment: formats, files, and reading them back.
#[cfg(feature = "lab")]
pub mod report {
    /// Duration of a bare flood along a topology's links on this machine.
    pub use kv_lab::report::Flood as Floor;
    pub use kv_lab::report::*;
}

/// Builds a node's parameters from a preset, a mode and overrides; also the default time of a measurement.
pub mod settings {
    pub use kv_config::settings::*;
    #[cfg(feature = "lab")]
    pub use kv_lab::metrics::window_ms;
}
