//! The released items of `kv-admin`.

/// `kv-demo doctor`: lists the present faults of a node or of a cell's server, each with its fix.
pub mod doctor {
    pub use kv_admin::doctor::{Finding, run, run_with_format};
}

/// `kv-demo leader`: asks a running node for the leader.
pub mod leader {
    pub use kv_admin::leader::{print, watch};
}

/// `kv-demo members` and `kv-demo rtt`.
pub mod members {
    #[doc(hidden)]
    pub use kv_admin::members::{AskError, Door};
    pub use kv_admin::members::{
        MembersFormat, NodeClient, RequestError, print, print_rtt, print_tagged, watch,
        watch_tagged,
    };
}

/// Commands that operate a running node: `join`, `forget`, `leave`, `keys`.
pub mod operate {
    #[doc(hidden)]
    pub use kv_admin::operate::{
        KeyStep, change_key, forget_as, install_keys_as, join_as, leave_as, list_keys_as,
    };
    pub use kv_admin::operate::{
        OperateError, forget, install_keys, join, leave, list_keys, remove_key, use_key,
    };
}

/// `kv-demo top`: the content of a node's status page, for a terminal.
pub mod top {
    #[doc(hidden)]
    pub use kv_admin::top::picture;
    pub use kv_admin::top::render;
}

/// Watches the members of a running node, prints their changes and runs a command for them.
pub mod watch {
    pub use kv_admin::watch::{Handler, TIME_LIMIT, Watch};
}
