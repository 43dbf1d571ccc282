//! The items of internal crates that releases have made public.
//!
//! Each item is listed by name. A re-export of a whole module would also publish every item that the module gains
//! later, and we could then never change that item. Most hidden items are the names that earlier releases used.

pub(crate) mod admin;
pub(crate) mod configuration;
#[cfg(feature = "lab")]
pub(crate) mod lab;
pub(crate) mod server;
