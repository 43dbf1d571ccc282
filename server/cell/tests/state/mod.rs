//! The state of a cell, as the servers and clients that are built on it see it.

pub(crate) mod cell;
mod chubby_go;
mod fencing;
mod files;
mod fuzzed;
mod hostile;
mod keys;
mod locks;
mod model;
mod properties;
mod random;
mod replies;
mod requests;
mod sessions;
