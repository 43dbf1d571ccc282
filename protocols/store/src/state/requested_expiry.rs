//! The expiries that clients have set lately, for values that may still arrive.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::hlc::Hlc;

/// Number of replaced expiries that are remembered for a key. Another node may have missed that many commands.
const REPLACED_MAX: usize = 8;

/// Expiry of a key, and the time of the command.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RequestedExpiry {
    pub(crate) at: Hlc,
    /// Milliseconds since the Unix epoch. 0: the key never expires.
    pub(crate) expires: u64,
    /// True if the expiry applies only to a value without one.
    pub(crate) is_default: bool,
    /// The expiries that this command and the earlier ones have replaced, latest first. Unused entries hold 0.
    pub(crate) replaced: [u64; REPLACED_MAX],
}

/// The last expiries that clients have set at this node, by key.
#[derive(Clone, Debug, Default)]
pub(crate) struct RequestedExpiries {
    pub(crate) new: BTreeMap<Bytes, RequestedExpiry>,
    /// The previous contents of `new`. When `new` is full, it replaces this map.
    pub(crate) old: BTreeMap<Bytes, RequestedExpiry>,
}

impl RequestedExpiries {
    pub(crate) fn get(&self, key: &[u8]) -> Option<&RequestedExpiry> {
        self.new.get(key).or_else(|| self.old.get(key))
    }
}
