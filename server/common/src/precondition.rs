//! Refuses writes whose headers restrict them in a way that no route supports.
//!
//! A server must not perform a write whose precondition is false (RFC 9110, section 13.1). Our resources have neither entity
//! tags nor modification dates, so ignoring such a header would overwrite the very value that the client wants to protect.

use axum::http::{HeaderMap, header};

use crate::http_error::HttpError;

/// Advice for a client that needs a conditional write.
pub const USE_CAS: &str =
    "for a conditional write, use ?cas=INDEX in the cell's store at /v1/kv/KEY";

/// Checks the headers of a request that changes something.
///
/// # Errors
///
/// Status 400 if the request is conditional or partial. Status 412 would tell the client that the condition is false, and
/// so for example that a missing key exists.
pub fn refuse_conditional_write(headers: &HeaderMap) -> Result<(), HttpError> {
    let conditions = [header::IF_MATCH, header::IF_NONE_MATCH, header::IF_UNMODIFIED_SINCE];
    if let Some(name) = conditions.iter().find(|name| headers.contains_key(*name)) {
        let why = format!("the header {name} is not supported, so nothing was changed: {USE_CAS}");
        return Err(HttpError::bad_request(why));
    }
    // The part would replace the whole value (RFC 9110, section 14.5).
    if headers.contains_key(header::CONTENT_RANGE) {
        let why = "the header content-range is not supported, so nothing was changed: send the whole value";
        return Err(HttpError::bad_request(why));
    }
    Ok(())
}
