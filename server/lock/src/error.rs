//! Errors of a client.

use thiserror::Error;

/// Reason why a request failed. The message names the fix.
#[derive(Debug, Error)]
pub enum ClientError {
    /// No server answered before the timeout.
    #[error("no server of the cell can answer: {0}")]
    Unanswered(String),
    /// A server returned an error.
    #[error("{}", if why.is_empty() { format!("a server answered {status}") } else { why.clone() })]
    Refused {
        /// HTTP status code.
        status: u16,
        /// Error message of the server, possibly empty.
        why: String,
    },
    /// The session has expired or was closed.
    #[error("the session has expired or was closed, and its locks are lost: open another one")]
    Expired,
    /// The response is not one of a cell: another program listens at the address.
    #[error("unexpected response: is this the HTTP port of a cell?")]
    NoCell,
    /// The background thread of the blocking client could not start.
    #[error("the client cannot start its thread: {0}")]
    Thread(std::io::Error),
}
