//! The reasons why a node's disk takes no writes.

use std::io::ErrorKind;

use kv_status::answers::HostFault;
use thiserror::Error;

use crate::disk::{DELETED, OVERWRITTEN, STORE_DELETED, STORE_OVERWRITTEN};

/// A reason why writes cannot become durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("{}", self.message())]
pub(crate) enum StoreFault {
    /// The disk is full or failing, which may pass.
    Disk(HostFault),
    /// A restart would not find the store's file, which has been deleted, replaced, moved or hidden. The file can still be
    /// read, and the fault ends if the file comes back.
    Deleted,
    /// Another process has written to the store's file. The fault lasts until the node restarts.
    Overwritten,
}

impl StoreFault {
    pub(crate) const FULL: Self = Self::Disk(HostFault::DiskFull);

    /// Classifies an error that the writer thread reports.
    pub(super) const fn of(error: ErrorKind) -> Self {
        match error {
            DELETED => Self::Deleted,
            OVERWRITTEN => Self::Overwritten,
            error => Self::Disk(HostFault::of_disk(error)),
        }
    }

    /// Returns one line with the fault, a colon, and the fix.
    pub(crate) const fn message(self) -> &'static str {
        match self {
            Self::Disk(fault) => fault.words(),
            Self::Deleted => STORE_DELETED,
            Self::Overwritten => STORE_OVERWRITTEN,
        }
    }

    /// Returns one line for a client whose write has been applied, but has not become durable because of this fault.
    pub(crate) fn unknown_outcome(self) -> String {
        let fault = self.message().replace(", so writes are refused", "");
        format!(
            "the write is not durable, but may still take effect, so check the key before you repeat it; {fault}"
        )
    }
}
