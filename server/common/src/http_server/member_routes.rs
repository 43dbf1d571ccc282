//! The query parameters of the routes about members, which nodes and the servers of a cell both have.

use core::time::Duration;

use crate::http_error::HttpError;
use crate::query::{QueryError, QueryParams};

/// Maximum time that a request waits for a change, in milliseconds.
const WAIT_MAX_MS: u64 = 30_000;

/// Returns the time that a request waits for a change, from `?wait_ms`.
///
/// # Errors
///
/// If the value is not a whole number.
pub fn wait_time(params: &QueryParams) -> Result<Duration, QueryError> {
    Ok(Duration::from_millis(params.number("wait_ms")?.min(WAIT_MAX_MS)))
}

/// Parses the query of `/events`. Returns the number of the last change that the client has, and the time to wait for
/// a later change.
///
/// # Errors
///
/// If a parameter is unknown or is not a whole number.
pub fn parse_events_query(query: Option<&str>) -> Result<(u64, Duration), QueryError> {
    let params = QueryParams::read(query, &["after", "wait_ms"])?;
    Ok((params.number("after")?, wait_time(&params)?))
}

/// Parses the query of `/rtt`. Returns the names in `from` and `to`.
///
/// # Errors
///
/// If a parameter is unknown, or `to` is missing.
pub fn parse_rtt_query(query: Option<&str>) -> Result<(Option<String>, String), HttpError> {
    let params = QueryParams::read(query, &["from", "to"])?;
    let missing = || HttpError::bad_request("the member is missing: add ?to=NAME");
    Ok((params.text("from")?, params.text("to")?.ok_or_else(missing)?))
}
