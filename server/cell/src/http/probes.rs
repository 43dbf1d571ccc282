//! `/healthz` and `/readyz`, for supervisors such as Kubernetes. They need no token, and reveal no data.

use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use kv_common::http_error::HttpError;

use super::request::ApiRequest;
use crate::cell::Cell;
use crate::cell::request::Freshness;

/// Handles `/healthz`.
pub(super) async fn health(request: ApiRequest<'_>) -> Result<Response, HttpError> {
    request.api.handle.read(Freshness::Local, None, |_| ()).await?;
    Ok("the server runs\n".into_response())
}

/// Handles `/readyz`.
pub(super) async fn readiness(request: ApiRequest<'_>) -> Result<Response, HttpError> {
    let result = request.api.handle.read(Freshness::Local, None, check_readiness).await?;
    let text = result.map_err(|why| HttpError::new(StatusCode::SERVICE_UNAVAILABLE, why))?;
    Ok(text.into_response())
}

/// A ready server counts towards the quorum, so that a rolling restart may stop the next server.
pub(super) fn check_readiness(cell: &Cell) -> Result<&'static str, String> {
    match cell.health().problem() {
        Some(_) if cell.are_files_deleted() => Err(crate::saved::FILES_DELETED.to_owned()),
        Some(problem) => Err(format!("the server {problem}")),
        None if !cell.is_voter() => {
            Err("the server is catching up, and does not vote yet".to_owned())
        }
        None => Ok("the server is ready\n"),
    }
}
