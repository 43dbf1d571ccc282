//! The reasons why a node's disk takes no writes.

use std::io::ErrorKind;

use kv_status::answers::HostFault;
use thiserror::Error;

use crate::disk::{DELETED, STORE_DELETED};

/// A reason why writes cannot become durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("{}", self.message())]
pub(crate) enum StoreFault {
    /// The disk is full or failing, which may pass.
    Disk(HostFault),
    /// The store's file is gone as soon as the node closes it. This fault lasts, but the file can still be read.
    Deleted,
}

impl StoreFault {
    pub(super) const FULL: Self = Self::Disk(HostFault::DiskFull);

    /// Classifies an error that the writer thread reports.
    pub(super) const fn of(error: ErrorKind) -> Self {
        match error {
            DELETED => Self::Deleted,
            error => Self::Disk(HostFault::of_disk(error)),
        }
    }

    /// Returns one line with the fault, a colon, and the fix.
    pub(super) const fn message(self) -> &'static str {
        match self {
            Self::Disk(fault) => fault.words(),
            Self::Deleted => STORE_DELETED,
        }
    }
}
