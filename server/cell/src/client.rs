//! Re-exports of [`rumormill_lock::blocking`], for programs written against the first release.
//!
//! New programs should depend on `rumormill-lock` directly, which builds much faster.

pub use rumormill_lock::blocking::{Client, Mode, Session};
pub use rumormill_lock::{ClientError, Entry, GRACE, Standing, Tree};
