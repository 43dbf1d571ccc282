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

mod released;

pub use kv_store::{self as store, hlc};

pub use released::admin::*;
#[cfg(target_os = "linux")]
pub use released::configuration::config::parts;
pub use released::configuration::config::{
    keys, port_diagnosis as stranger, resolve, secret, signals, table, tag, terminal, wire,
};
pub use released::configuration::{config, settings};
#[cfg(feature = "lab")]
pub use released::lab::*;
pub use released::server::*;
