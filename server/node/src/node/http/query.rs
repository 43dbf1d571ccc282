//! Query parameters that several of a node's own routes share.

use std::time::Duration;

pub(crate) use rumormill_host::query::{QueryError, QueryParams};

/// Maximum time that a request waits for a change, in milliseconds.
const WAIT_MAX_MS: u64 = 30_000;

/// Returns the time that a request waits for a change, from `?wait_ms`.
pub(super) fn wait_time(params: &QueryParams) -> Result<Duration, QueryError> {
    Ok(Duration::from_millis(params.number("wait_ms")?.min(WAIT_MAX_MS)))
}
