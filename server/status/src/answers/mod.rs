//! Response bodies of a node's HTTP API, written by the server and read by the commands.

mod changes;
mod host_fault;
mod leader;
mod members;
mod operate;
mod services;
mod status;

pub use changes::{Change, ChangeKind};
pub use host_fault::{DISK_TIMEOUT, HostFault};
pub use leader::{BasisView, KnownLeader, LeaderQuery, LeaderView};
pub use members::{ExclusionView, Exclusions, MemberView, MembersBody, MembersView};
pub use operate::{
    AddressView, JOIN_WAIT_MAX_MS, JoinOutcome, JoinView, KeysView, LEAVE_LOSSES, OPERATOR,
    RttView, SeedView,
};
pub use services::{NameView, ServiceView};
pub use status::{KeyView, StatusView, StoreView, WriteView};
