//! The refusal of requests that lack the client certificate which their port requires.

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};

use super::client_method;
use super::handshake::Security;
use crate::access::Access;
use crate::guard::{Password, client_addr, request_secret};
use crate::http_error::HttpError;
use crate::refusal_code::RefusalCode;

/// Paths that need no client certificate, because orchestrators' probes have none.
const PROBE_PATHS: [&str; 2] = ["/healthz", "/readyz"];

const CERTIFICATE_REQUIRED: &str = "this server requires a client certificate: name one with --client-cert and \
     --client-key; a node that forwards requests presents its --http-tls-cert";

/// The tokens of a port. With them, the audit log can name the token of a client that has no certificate.
#[derive(Clone, Debug, Default)]
pub struct PortTokens {
    /// The named tokens and the audit log.
    pub access: Access,
    /// The port's single token.
    pub single: Option<Password>,
}

/// Lets a request pass only if its client has a verified certificate, or if it is a probe.
pub(super) async fn require(
    State(tokens): State<PortTokens>,
    request: Request,
    next: Next,
) -> Response {
    let is_verified = request.extensions().get::<Security>() == Some(&Security::Tls);
    if is_verified || PROBE_PATHS.contains(&request.uri().path()) {
        return next.run(request).await;
    }
    let (head, _) = request.into_parts();
    let addr = client_addr(&head);
    // The path stays out of the audit log, because it may contain a secret.
    let operation = format!("{} (no client certificate)", client_method(&head));
    let secret = request_secret(&head.headers, true);
    match secret
        .and_then(|secret| tokens.access.authenticate(tokens.single.as_ref(), &secret, addr))
    {
        Some(caller) => caller.record_refusal(&operation, None),
        None => tokens.access.record_refusal(addr, &operation, None),
    }
    let error = HttpError::new(StatusCode::FORBIDDEN, CERTIFICATE_REQUIRED);
    error.with_refusal_code(RefusalCode::CertificateRequired).into_response()
}
