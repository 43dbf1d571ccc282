//! Changes of the encryption keys, requested by HTTP (`kv-demo keys`) or by a Serf agent (`serf keys`).

use std::io;
use std::sync::LazyLock;

use axum::Json;
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, FromRequest as _, RawQuery, Request, State};
use kv_config::answers::KeysView;
use kv_config::keys::{KeyChange, RotationError};
use rumormill::AskId;
use rumormill_host::http_error::HttpError;
use rumormill_host::http_server::key_routes::{BODY_LEN_MAX, KeySelection};
use tokio::runtime;

use super::operate::Operator;
use super::state::HttpState;
use crate::node::command::Command;

type KeysResponse = Result<Json<KeysView>, HttpError>;

pub(super) async fn list(State(state): State<HttpState>, _: Operator) -> KeysResponse {
    respond(state.keys.list().await)
}

pub(super) async fn install(
    State(state): State<HttpState>,
    Operator(permit): Operator,
    mut request: Request,
) -> KeysResponse {
    permit.record_change(None);
    DefaultBodyLimit::max(BODY_LEN_MAX).apply(&mut request);
    let text = Bytes::from_request(request, &()).await;
    let text = text.map_err(|error| HttpError::new(error.status(), error.body_text()))?;
    respond(state.keys.install(&text).await)
}

pub(super) async fn make_primary(
    State(state): State<HttpState>,
    Operator(permit): Operator,
    RawQuery(query): RawQuery,
) -> KeysResponse {
    permit.record_change(None);
    let key = KeySelection::parse(query.as_deref())?;
    respond(state.keys.change(KeyChange::Use(key.fingerprint), key.is_forced).await)
}

pub(super) async fn remove(
    State(state): State<HttpState>,
    Operator(permit): Operator,
    RawQuery(query): RawQuery,
) -> KeysResponse {
    permit.record_change(None);
    let key = KeySelection::parse(query.as_deref())?;
    respond(state.keys.change(KeyChange::Remove(key.fingerprint), key.is_forced).await)
}

fn respond(result: Result<KeysView, RotationError>) -> KeysResponse {
    result.map(Json).map_err(|error| HttpError::with_code(error.status(), error.to_string()))
}

/// Runtime for the changes that Serf agents request, since a node may run without its HTTP thread.
///
/// The runtime never ends. A change that has timed out on a slow disk must still be applied once it is saved.
static SERF_RUNTIME: LazyLock<io::Result<runtime::Handle>> = LazyLock::new(|| {
    let runtime = runtime::Builder::new_current_thread().enable_time().build()?;
    let handle = runtime.handle().clone();
    let run = move || runtime.block_on(std::future::pending::<()>());
    std::thread::Builder::new().name("keys".to_owned()).spawn(run)?;
    Ok(handle)
});

/// Applies a Serf agent's change in the background, and reports the outcome to the event loop.
pub(crate) fn change_keys(state: HttpState, ask: AskId, change: &rumormill::KeyChange) {
    let runtime = match &*SERF_RUNTIME {
        Ok(runtime) => runtime,
        Err(error) => return tracing::error!(%error, "the keys cannot be changed"),
    };
    let change = change.clone();
    runtime.spawn(async move {
        let outcome = state.keys.change_for_serf(&change).await;
        // If the node has stopped, no answer is needed.
        let _ = state.handle.send(Command::KeysChanged { ask, outcome });
    });
}
