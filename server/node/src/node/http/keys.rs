//! Changes of the encryption keys, requested by HTTP (`kv-demo keys`) or by a Serf agent (`serf keys`).

use axum::Json;
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, FromRequest as _, RawQuery, Request, State};
use kv_config::answers::KeysView;
use kv_config::keys::{KeyChange, RotationError};
use rumormill::AskId;
use rumormill_host::http_error::HttpError;
use rumormill_host::http_server::key_routes::{BODY_LEN_MAX, KeySelection};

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

/// Applies a Serf agent's change on a new thread and reports the outcome to the event loop. The core limits the number
/// of pending changes.
pub(crate) fn change_keys(state: HttpState, ask: AskId, change: &rumormill::KeyChange) {
    let change = change.clone();
    let run = move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
        let outcome = match runtime {
            Ok(runtime) => runtime.block_on(state.keys.change_for_serf(&change)),
            Err(error) => Err(error.to_string()),
        };
        // If the node has stopped, no answer is needed.
        let _ = state.handle.send(Command::KeysChanged { ask, outcome });
    };
    if let Err(error) = std::thread::Builder::new().name("keys".to_owned()).spawn(run) {
        tracing::error!(%error, "the keys cannot be changed");
    }
}
