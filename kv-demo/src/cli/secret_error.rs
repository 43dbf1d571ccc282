//! The error with which a member refuses a secret before it starts.

/// Error for a secret, a certificate or an access file that a member cannot use: one line that names the flag and the fix.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct UnusableSecret(pub(super) String);
