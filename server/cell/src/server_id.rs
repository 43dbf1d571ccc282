//! The ID by which the log, Raft and gossip refer to a server.

/// ID of a server in a cell. Never 0, and never used again by another server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ServerId(pub u64);
