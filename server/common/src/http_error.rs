//! Error responses of the HTTP APIs.

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};

use crate::escape::{escape, hide_passwords};
use crate::query::QueryError;
use crate::refusal_code::RefusalCode;

/// An error response: its status, and one line of text that names the fix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpError {
    /// Status of the response.
    pub status: StatusCode,
    /// Body of the response, without the final newline.
    pub text: String,
    refusal_code: Option<RefusalCode>,
}

impl HttpError {
    /// Creates an error with any status.
    pub fn new(status: StatusCode, text: impl Into<String>) -> Self {
        Self { status, text: text.into(), refusal_code: None }
    }

    /// Adds the code by which our other programs recognise the error.
    #[must_use]
    pub fn with_refusal_code(self, code: impl Into<Option<RefusalCode>>) -> Self {
        Self { refusal_code: code.into(), ..self }
    }

    /// Creates an error from the number of a status. An invalid number becomes 500.
    pub fn with_code(code: u16, text: impl Into<String>) -> Self {
        Self::new(StatusCode::from_u16(code).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR), text)
    }

    /// Creates an error with status 400.
    pub fn bad_request(text: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, text)
    }

    /// Creates an error with status 500, the only status after which Consul's client retries a read.
    pub fn internal(text: impl Into<String>) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, text)
    }
}

impl IntoResponse for HttpError {
    fn into_response(self) -> Response {
        // The text usually ends up on a terminal, and may quote the input of another client.
        let mut response =
            (self.status, format!("{}\n", escape(&hide_passwords(&self.text)))).into_response();
        if self.status == StatusCode::SERVICE_UNAVAILABLE {
            response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
        }
        if let Some(code) = self.refusal_code {
            response
                .headers_mut()
                .insert(RefusalCode::HEADER, HeaderValue::from_static(code.name()));
        }
        response
    }
}

/// Returns the response 405 for a path whose routes have these `methods`, or `None` if the path has no route. `GET`
/// implies `HEAD`.
pub fn method_not_allowed(methods: &mut dyn Iterator<Item = &str>) -> Option<Response> {
    let mut allowed = String::new();
    for method in methods {
        let separator = if allowed.is_empty() { "" } else { ", " };
        allowed.extend([separator, method, if method == "GET" { ", HEAD" } else { "" }]);
    }
    let allow = HeaderValue::from_str(&allowed).ok().filter(|allow| !allow.is_empty())?;
    let why = format!("this path needs another method: it allows {allowed}");
    let error = HttpError::new(StatusCode::METHOD_NOT_ALLOWED, why);
    Some(([(header::ALLOW, allow)], error).into_response())
}

impl From<QueryError> for HttpError {
    fn from(error: QueryError) -> Self {
        Self::bad_request(error.to_string())
    }
}

impl From<serde_json::Error> for HttpError {
    /// Converts a failure to encode a response. The project's own types cannot cause one.
    fn from(error: serde_json::Error) -> Self {
        Self::internal(error.to_string())
    }
}
