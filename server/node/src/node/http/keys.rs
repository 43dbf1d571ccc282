//! Changes of the encryption keys, requested by HTTP (`kv-demo keys`) or by a Serf agent (`serf keys`).

use std::io;
use std::sync::LazyLock;

use axum::Json;
use axum::body::Bytes;
use axum::extract::{
    DefaultBodyLimit, FromRequest as _, FromRequestParts, RawQuery, Request, State,
};
use axum::http::request::Parts;
use kv_common::http_error::HttpError;
use kv_common::http_server::key_routes::{BODY_LEN_MAX, KeyCredential, KeySelection};
use kv_config::keys::KeyChange;
use kv_status::answers::KeysView;
use kv_status::key_manager::{RotationError, parse_install};
use rumormill::AskId;
use tokio::runtime;

use super::operate::Operator;
use super::query::QueryParams;
use super::state::HttpState;
use crate::node::command::Command;
use crate::permit::Permit;

type KeysResponse = Result<Json<KeysView>, HttpError>;

/// Extractor for an [`Operator`] who requests a change of the keys. Being local does not suffice for that change.
pub(super) struct KeyOperator {
    permit: Permit,
    credential: KeyCredential,
}

impl<S: Send + Sync> FromRequestParts<S> for KeyOperator {
    type Rejection = HttpError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, HttpError> {
        let Operator(permit) = Operator::from_request_parts(parts, state).await?;
        let credential = KeyCredential::of(parts, Some(&permit.caller));
        if matches!(credential, KeyCredential::Token) {
            permit.record_change(None);
        }
        Ok(Self { permit, credential })
    }
}

impl KeyOperator {
    async fn change(self, state: HttpState, change: KeyChange, is_forced: bool) -> KeysResponse {
        if let KeyCredential::Proof(proof) = &self.credential {
            let proven = state.keys.require_proof(&change, is_forced, proof).await;
            if matches!(proven, Err(RotationError::Unproven)) {
                self.permit.record_refusal(None);
            }
            proven.map_err(|error| to_http(&error))?;
            self.permit.record_change(None);
        }
        state.keys.change(change, is_forced).await.map(Json).map_err(|error| to_http(&error))
    }
}

pub(super) async fn list(State(state): State<HttpState>, _: Operator) -> KeysResponse {
    state.keys.list().await.map(Json).map_err(|error| to_http(&error))
}

pub(super) async fn install(
    State(state): State<HttpState>,
    operator: KeyOperator,
    mut request: Request,
) -> KeysResponse {
    QueryParams::expect_none(request.uri().query())?;
    DefaultBodyLimit::max(BODY_LEN_MAX).apply(&mut request);
    let text = Bytes::from_request(request, &()).await;
    let text = text.map_err(|error| HttpError::new(error.status(), error.body_text()))?;
    let change = parse_install(&text).map_err(|error| to_http(&error))?;
    operator.change(state, change, false).await
}

pub(super) async fn make_primary(
    State(state): State<HttpState>,
    operator: KeyOperator,
    RawQuery(query): RawQuery,
) -> KeysResponse {
    let key = KeySelection::parse(query.as_deref())?;
    operator.change(state, KeyChange::Use(key.fingerprint), key.is_forced).await
}

pub(super) async fn remove(
    State(state): State<HttpState>,
    operator: KeyOperator,
    RawQuery(query): RawQuery,
) -> KeysResponse {
    let key = KeySelection::parse(query.as_deref())?;
    operator.change(state, KeyChange::Remove(key.fingerprint), key.is_forced).await
}

fn to_http(error: &RotationError) -> HttpError {
    HttpError::with_code(error.status(), error.to_string())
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
