//! The data structures that a store keeps beside its table.
//!
//! These modules know nothing of the store. The store owns one of each structure, and the modules in `store` implement
//! the operations that involve several of them.

pub(crate) mod bulk_writes;
pub(crate) mod collections;
pub(crate) mod collector;
pub(crate) mod ephemeral;
pub(crate) mod events;
pub(crate) mod latest;
pub(crate) mod live_rows;
pub(crate) mod overflow;
pub(crate) mod requested_expiry;
pub(crate) mod scan;
pub(crate) mod transfers;
