//! TLS for ports. The certificates come from the loader that clients use too, which reloads changed files.

pub mod expiry;
mod http;

pub use rumormill_lock::tls::{TlsError, TlsFiles};
pub use rustls::{ServerConfig, ServerConnection};

pub use self::http::HttpTls;

/// First byte of a TLS connection: the record type of the handshake.
const HANDSHAKE: u8 = 22;

/// Error for clients that connect without TLS.
pub const TLS_REQUIRED: &str =
    "this port takes TLS alone: write rediss:// in place of redis://, or give redis-cli --tls";

/// Returns whether the first byte of a connection begins a TLS handshake.
#[must_use]
pub const fn is_tls_handshake(first: u8) -> bool {
    first == HANDSHAKE
}
