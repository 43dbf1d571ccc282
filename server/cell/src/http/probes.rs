//! `/healthz` and `/readyz`, for supervisors such as Kubernetes. They need no token, and reveal no data.

use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse as _, Response};
use rumormill_host::http_error::HttpError;

use crate::cell::Cell;
use crate::cell::request::Freshness;
use crate::serve::Handle;

/// Responds to a probe. Returns `None` for any other request.
pub(super) async fn handle(server: &Handle, head: &Parts) -> Result<Option<Response>, HttpError> {
    let check = match (&head.method, head.uri.path()) {
        (&Method::GET, "/healthz") => |_: &Cell| Ok("the server runs\n"),
        (&Method::GET, "/readyz") => readiness,
        _ => return Ok(None),
    };
    let result = server.read(Freshness::Local, None, check).await?;
    let text = result.map_err(|why| HttpError::new(StatusCode::SERVICE_UNAVAILABLE, why))?;
    Ok(Some(text.into_response()))
}

/// A ready server counts towards the quorum, so that a rolling restart may stop the next server.
fn readiness(cell: &Cell) -> Result<&'static str, String> {
    match cell.health().problem() {
        Some(problem) => Err(format!("the server {problem}")),
        None if !cell.is_voter() => {
            Err("the server is catching up, and does not vote yet".to_owned())
        }
        None => Ok("the server is ready\n"),
    }
}
