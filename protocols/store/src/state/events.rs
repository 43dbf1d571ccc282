//! The kinds of changes that a store reports to watchers.

/// Event of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyEvent {
    /// The key has a new value or a new expiry.
    Set,
    /// The key was deleted.
    Deleted,
    /// The key expired.
    Expired,
}
