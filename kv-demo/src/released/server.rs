//! The released items of `kv-node`.

/// A running node of the store, and the responses of its HTTP API.
pub mod node {
    pub use kv_config::answers::{
        AddressView, BasisView, Change, ChangeKind, HostFault, JOIN_WAIT_MAX_MS, JoinOutcome,
        JoinView, KeyView, KeysView, KnownLeader, LeaderQuery, LeaderView, MemberView, MembersView,
        NameView, RttView, SeedView, ServiceView, StatusView, StoreView, WriteView,
    };
    #[doc(hidden)]
    pub use kv_config::answers::{Known, Question, Reached, Trouble, What};
    pub use kv_node::node::{
        Algorithm, Arrival, CHANGES_MAX, CHANNEL, Candidacy, DnsConfig, DnsError, Domain,
        ExtraSettings, NodeError, NodeSetup, OPERATOR, Observer, Storage, Wall, check, run,
        run_observed, run_with, run_with_extra, wall, wall_before,
    };
    #[doc(hidden)]
    pub use kv_node::node::{DnsDoor, http_routes};

    /// Protocol between the coordinator of an experiment and its nodes: JSON lines over standard input and output.
    #[cfg(feature = "lab")]
    pub mod control {
        pub use kv_lab::control::{
            DELAYS_MAX, LINE_LEN_MAX, NodeCommand, NodeReport, Order, Report, parse_order, report,
        };
    }
}

/// Services registered at nodes, and requests to a running node about them.
pub mod services {
    pub use kv_config::answers::{NameView, ServiceView};
    #[doc(hidden)]
    pub use kv_node::services::Offer;
    pub use kv_node::services::{FileError, ServicesConfig};

    /// `kv-demo service` and `services`: registers services at a running node, and lists them.
    pub mod ask {
        #[doc(hidden)]
        pub use kv_admin::services::{
            BEAT_EVERY, Checked, Wanted, add, keep, print_change, remove,
        };
        pub use kv_admin::services::{
            HealthCheck, RENEW_EVERY, ServiceDefinition, deregister, print, register, release,
            renew,
        };
    }
}

/// Persistence of a node's store: one file, written by a dedicated thread so that a slow disk does not stall gossip.
pub mod disk {
    pub use kv_node::disk::{Disk, DiskError, Fsync, Saved};
}

/// The node's Redis port, served on the node's event loop.
pub mod resp {
    #[doc(hidden)]
    pub use kv_node::resp::{Door, DoorError};
    pub use kv_node::resp::{Memory, Policy, RespConfig, RespError, TlsError, TlsFiles};
}

/// The message format of the thesis' original programs, for the thesis modes.
pub mod thesis {
    pub use kv_node_shared::thesis::{
        MACHINE_MAX, MESSAGE_LEN_MAX, MessageId, Snowflake, ThesisError, ThesisMessage, WRITES_MAX,
        decode, encode, id_of, machine_of, read, version_at, version_of,
    };
}
