//! Changes of the encryption keys, requested by HTTP (`kv-demo keys`) or by a Serf agent (`serf keys`).

use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::http::Method;
use axum::middleware::{Next, from_fn};
use axum::response::Response;
use kv_config::keys::{KeyChange, KeyManager};
use rumormill::AskId;
use rumormill_host::http_error::HttpError;
use rumormill_host::http_server::key_routes::{self, KeyRequest};

use super::operate::Operator;
use super::state::{EventLoop, HttpState};
use crate::node::command::Command;

pub(super) fn routes(manager: Arc<KeyManager<EventLoop>>) -> Router<HttpState> {
    let routes = key_routes::routes(move |request| {
        let manager = Arc::clone(&manager);
        async move {
            let view = match request {
                KeyRequest::List => manager.list().await,
                KeyRequest::Install(text) => manager.install(&text).await,
                KeyRequest::Use(key) => {
                    manager.change(KeyChange::Use(key.fingerprint), key.is_forced).await
                }
                KeyRequest::Remove(key) => {
                    manager.change(KeyChange::Remove(key.fingerprint), key.is_forced).await
                }
            };
            view.map_err(|error| HttpError::with_code(error.status(), error.to_string()))
        }
    });
    routes.route_layer(from_fn(admit_operator))
}

/// Admits operators, and writes their changes to the audit log.
async fn admit_operator(Operator(permit): Operator, request: Request, next: Next) -> Response {
    if request.method() == Method::POST {
        permit.record_change(None);
    }
    next.run(request).await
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
