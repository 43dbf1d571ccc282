//! [`rumormill_lock::blocking`] under the names of the first release. New programs use `rumormill-lock` directly, which
//! builds in a fraction of the time.

pub use rumormill_lock::blocking::{Client, Mode, Session};
pub use rumormill_lock::{ClientError, Entry, GRACE, Standing, Tree};
