//! Monitoring routes: members, services, leader, events, health, metrics, status.

use std::sync::Arc;

use axum::extract::{RawQuery, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use kv_config::answers::{
    Change, KnownLeader, LeaderQuery, LeaderView, MembersView, RttView, StatusView,
};
use kv_config::terminal::escape;
use rumormill_group::election::Algorithm;
use rumormill_mio::Handle;
use serde::Serialize;

use super::guard::ReadAccess;
use super::query::QueryParams;
use super::state::{HttpState, read_node, send_command};
use crate::node::command::Command;
use crate::node::leader::LeaderError;
use crate::node::metrics;
use crate::node::rtt::round_trip;
use crate::services::{first_service_names, service_names, services_named};
use rumormill_host::http_error::HttpError;

/// Version of the program, which all packages of the workspace share.
const VERSION: &str = env!("CARGO_PKG_VERSION");

pub(super) const HELP: &str = "GET /members           the members, JSON\n\
     GET /services          the names of all services, JSON; ?name=S for those of a name\n\
     GET /rtt?from=A&to=B   the round trip between two members, JSON\n\
     GET /leader            who leads, JSON; ?key=K for the leader of a key\n\
     GET /events?after=N    changes after number N, JSON; &wait_ms=M waits for one\n\
     GET /healthz, /readyz  whether the node runs, and whether it has caught up\n\
     GET /metrics           figures for Prometheus\n\
     GET /status            what this address shows in a browser, JSON\n";

pub(super) fn routes() -> Router<HttpState> {
    Router::new()
        .route("/members", get(members))
        .route("/services", get(services))
        .route("/rtt", get(rtt))
        .route("/leader", get(leader))
        .route("/events", get(events))
        .route("/healthz", get(health))
        .route("/readyz", get(readiness))
        .route("/metrics", get(metrics))
        .route("/status", get(status))
}

async fn members(State(handle): State<Handle<Command>>) -> Result<Json<MembersView>, HttpError> {
    read_node(&handle, |snapshot| Json(snapshot.members())).await
}

async fn services(
    State(state): State<HttpState>,
    RawQuery(query): RawQuery,
) -> Result<Response, HttpError> {
    let catalog = state.catalog().await?;
    Ok(match QueryParams::read(query.as_deref(), &["name"])?.text("name")? {
        Some(name) => Json(services_named(&catalog, &name)).into_response(),
        None => Json(service_names(&catalog)).into_response(),
    })
}

async fn rtt(
    State(handle): State<Handle<Command>>,
    RawQuery(query): RawQuery,
) -> Result<Json<RttView>, HttpError> {
    let params = QueryParams::read(query.as_deref(), &["from", "to"])?;
    let missing =
        || HttpError(StatusCode::BAD_REQUEST, "the member is missing: add ?to=NAME".to_owned());
    let (from, to) = (params.text("from")?, params.text("to")?.ok_or_else(missing)?);
    let result =
        read_node(&handle, move |snapshot| round_trip(snapshot.node, from.as_deref(), &to)).await?;
    result.map(Json).map_err(|error| HttpError(StatusCode::NOT_FOUND, error.to_string()))
}

async fn leader(
    State(handle): State<Handle<Command>>,
    RawQuery(query): RawQuery,
) -> Result<Json<LeaderView>, HttpError> {
    let params = ["algorithm", "key", "known", "epoch", "wait_ms"];
    let params = QueryParams::read(query.as_deref(), &params)?;
    let algorithm = params.text("algorithm")?.map(|word| {
        Algorithm::named(&word).ok_or_else(|| {
            let names = Algorithm::ALL.map(|known| known.name()).join(", ");
            let why = format!("`{word}` is not an algorithm: use one of {names}");
            HttpError(StatusCode::BAD_REQUEST, why)
        })
    });
    let question = LeaderQuery { algorithm: algorithm.transpose()?, key: params.one("key")? };
    let epoch = params.one("epoch")?.map(|_| params.number("epoch")).transpose()?;
    let known = KnownLeader { leader: params.text("known")?.unwrap_or_default(), epoch };
    let wait = super::query::wait_time(&params)?;
    if !wait.is_zero() {
        let question = question.clone();
        let changed = send_command(&handle, |reply| Command::Leader { question, known, reply });
        if let Ok(changed) = tokio::time::timeout(wait, changed).await {
            return Ok(Json(changed??));
        }
    }
    Ok(Json(read_node(&handle, move |snapshot| snapshot.leader(&question)).await??))
}

impl From<LeaderError> for HttpError {
    fn from(error: LeaderError) -> Self {
        let status = match error {
            LeaderError::NotParticipating(_) => StatusCode::NOT_FOUND,
            LeaderError::Busy => StatusCode::SERVICE_UNAVAILABLE,
            LeaderError::UnexpectedKey | LeaderError::NoKey => StatusCode::BAD_REQUEST,
        };
        Self(status, error.to_string())
    }
}

async fn events(
    State(handle): State<Handle<Command>>,
    RawQuery(query): RawQuery,
) -> Result<Json<Vec<Change>>, HttpError> {
    let params = QueryParams::read(query.as_deref(), &["after", "wait_ms"])?;
    let (after, wait) = (params.number("after")?, super::query::wait_time(&params)?);
    let changes =
        send_command(&handle, |reply| Command::Changes { after, waits: !wait.is_zero(), reply });
    if wait.is_zero() {
        return Ok(Json(changes.await?));
    }
    // A timeout means that there was no change.
    let changes = tokio::time::timeout(wait, changes).await;
    Ok(Json(changes.unwrap_or_else(|_| Ok(Vec::new()))?))
}

/// Liveness probe: succeeds as long as the event loop runs.
async fn health(State(handle): State<Handle<Command>>) -> Result<&'static str, HttpError> {
    read_node(&handle, |_| "the node runs\n").await
}

async fn readiness(State(handle): State<Handle<Command>>) -> Result<String, HttpError> {
    let (unready, warnings) =
        read_node(&handle, |snapshot| (snapshot.unready(), snapshot.warnings())).await?;
    if let Some(why) = unready {
        return Err(HttpError(StatusCode::SERVICE_UNAVAILABLE, why.to_owned()));
    }
    let warnings = warnings.iter().map(|warning| format!("but {}\n", escape(warning)));
    Ok(["the node is ready\n".to_owned()].into_iter().chain(warnings).collect())
}

async fn metrics(State(state): State<HttpState>) -> Result<impl IntoResponse, HttpError> {
    let mut metrics = read_node(&state.handle, |snapshot| {
        let mut metrics = metrics::collect(snapshot.node, snapshot.store_service, snapshot.clients);
        let help = "Datagrams dropped for hosts that do not answer ARP, or at a full socket.";
        metrics.add("packets_shed_total", help, snapshot.runtime_stats.datagrams_shed);
        metrics
    })
    .await?;
    let build_info = format!("build_info{{version=\"{VERSION}\"}}");
    metrics.add(&build_info, "Always 1; the label is the version of the program.", 1);
    let catalog = Arc::clone(&state.catalog.borrow());
    // Omit service metrics until the catalog is loaded: wrong values would trigger alerts.
    if catalog.has_begun() {
        metrics::add_services(&mut metrics, &catalog);
    }
    Ok(metrics)
}

/// Response body of `/status`. [`StatusView`] is public and exhaustive, so new fields stand beside it.
#[derive(Serialize)]
struct StatusBody {
    version: &'static str,
    #[serde(flatten)]
    view: StatusView,
}

async fn status(
    State(state): State<HttpState>,
    reader: Result<ReadAccess, HttpError>,
) -> Result<Json<StatusBody>, HttpError> {
    let Json(mut view) = read_node(&state.handle, |snapshot| Json(snapshot.status())).await?;
    // The status page works under any host name, but shows no keys or values if that may be DNS rebinding.
    if let Some(store) = view.store.as_mut().filter(|_| reader.is_err()) {
        store.latest.clear();
        store.writes.clear();
    }
    (view.services, view.services_left_out) = first_service_names(&state.catalog.borrow());
    view.file_errors = state.agent.file_errors();
    Ok(Json(StatusBody { version: VERSION, view }))
}
