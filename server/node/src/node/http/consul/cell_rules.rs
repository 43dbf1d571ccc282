//! Access rules for requests that are forwarded to a cell. The cell applies its own access file to the client's token.
//!
//! Suppose the node has an access file, and the cell behind it listens on loopback without any token. A client whose
//! token covers only `billing/` could then change all keys of the cell through the node. So the node names the cell by
//! a host name, which every cell without a token refuses as DNS rebinding. A cell with only the single token refuses
//! the client's token anyway.

use axum::body::to_bytes;
use axum::extract::{Request, State};
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;
use kv_common::forward::RULES_REQUIRED;
use kv_common::guard::{FORWARDED_FOR, client_addr, is_local};
use kv_common::http_error::HttpError;
use kv_common::refusal_code::RefusalCode;

use super::{admit_by_method, cell_proxy};
use crate::node::http::guard::Trusted;
use crate::node::http::state::HttpState;

/// Maximum length of a cell's refusal, in bytes.
const REFUSAL_LEN_MAX: usize = 16 << 10;

/// Forwards a request to a cell. The cell's audit log has the changes, and the node's has only the refusals.
pub(in crate::node::http) async fn forward(
    State(state): State<HttpState>,
    request: Request,
) -> Result<Response, HttpError> {
    let (mut head, body) = request.into_parts();
    let permit = admit_by_method(&head)?;
    // A cell on loopback may protect its Redis data with a password alone. A node that is open to other hosts must not
    // let them bypass that password.
    let is_known = head.extensions.get::<Trusted>().is_some() || is_local(&head);
    if !is_known && head.uri.path().starts_with("/v1/redis") {
        permit.record_refusal(None);
        let why = "a node forwards requests for the cell's Redis data only from its own host, or with a token that the \
                   node knows: run the command on the node's host, or give --http the address of a cell's server";
        return Err(HttpError::new(StatusCode::FORBIDDEN, why));
    }
    let is_restricted = permit.caller.rules().is_some();
    if is_restricted {
        head.headers.insert(header::HOST, HeaderValue::from_static(RULES_REQUIRED));
    }
    let client = client_addr(&head).map(|addr| addr.ip().to_canonical().to_string());
    if let Some(client) = client.and_then(|ip| HeaderValue::try_from(ip).ok()) {
        head.headers.append(FORWARDED_FOR, client);
    }
    let result = cell_proxy::forward(&state, head, body).await;
    let status = result.as_ref().map_or_else(|error| error.status, Response::status);
    if !matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
        return result;
    }
    permit.record_refusal(None);
    if is_restricted { explain_refusal(result?).await } else { result }
}

/// Replaces the refusal of a cell that does not know the token, because the cell's own advice would mislead the client.
async fn explain_refusal(refusal: Response) -> Result<Response, HttpError> {
    let (head, body) = refusal.into_parts();
    let text = to_bytes(body, REFUSAL_LEN_MAX).await;
    let text = text.map_err(|_| HttpError::new(head.status, "Permission denied by the cell"))?;
    let code = head.headers.get(RefusalCode::HEADER).map(HeaderValue::as_bytes);
    if RefusalCode::UnknownToken.matches(code) {
        let why = "Permission denied: this node knows the token, but its cell does not: give the cell's servers an \
                   --access-file that has the token";
        return Err(HttpError::new(StatusCode::FORBIDDEN, why));
    }
    Ok(Response::from_parts(head, text.into()))
}
