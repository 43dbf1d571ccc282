//! Members on real sockets: with each other, with other runtimes, and with memberlist and Serf.

#![allow(clippy::unwrap_used, reason = "this is test code")]

mod interop;
mod keys;
mod loopback;
mod other_runtimes;
#[cfg(unix)]
mod outer_loop;
