//! Responses and errors that several routes share, with the status codes that Consul's clients expect.

use axum::http::header::{CONTENT_SECURITY_POLICY, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use kv_common::consul::json_text;
use kv_common::http_error::HttpError;
use kv_common::refusal_code::RefusalCode;

use crate::cell::request::RequestError;
use crate::command::{Refusal, Token};

/// Header with the fencing token of an acquired lock.
pub const FENCING_TOKEN: HeaderName = HeaderName::from_static("x-fencing-token");

impl From<RequestError> for HttpError {
    fn from(error: RequestError) -> Self {
        let code = match error {
            RequestError::NoMajority | RequestError::LeftBehind | RequestError::Stopped => {
                RefusalCode::OutcomeUnknown
            }
            RequestError::Busy
            | RequestError::NotFounded
            | RequestError::FounderGone
            | RequestError::Refused(_) => RefusalCode::ServerUnable,
        };
        Self::internal(error.to_string()).with_refusal_code(code)
    }
}

impl From<Refusal> for HttpError {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::TooMuch(_) => Self::new(StatusCode::PAYLOAD_TOO_LARGE, refusal.to_string()),
            // Consul's status and first words.
            Refusal::NoSession => Self::internal(
                "invalid session: it has expired or never existed, create another one",
            ),
            _ => Self::new(StatusCode::CONFLICT, refusal.to_string()),
        }
    }
}

/// Returns the error for a retry whose stored response has been discarded.
pub(super) fn ticket_used_up() -> HttpError {
    let why = "this ticket was used and its response acknowledged, or its session has expired: take the next number";
    HttpError::new(StatusCode::CONFLICT, why).with_refusal_code(RefusalCode::TicketUsedUp)
}

/// Responds with `true` or `false`.
pub(super) fn boolean(value: bool) -> Response {
    json_text(if value { "true" } else { "false" })
}

/// Responds to a request that has acquired a lock.
pub(super) fn granted(token: Token) -> Response {
    let mut response = boolean(true);
    response.headers_mut().insert(FENCING_TOKEN, token.into());
    response
}

/// Responds with a key's bare value. The headers keep browsers from rendering the value as a page.
pub(super) fn raw(value: Bytes) -> Response {
    let headers: [(HeaderName, HeaderValue); 3] = [
        (CONTENT_TYPE, HeaderValue::from_static("text/plain")),
        (X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
        (CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox")),
    ];
    (headers, value).into_response()
}
