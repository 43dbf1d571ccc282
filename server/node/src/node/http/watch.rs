//! Monitoring routes: members, services, leader, events, health, metrics, status.

use std::sync::Arc;

use axum::extract::{RawQuery, State};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use kv_catalog::Catalog;
use kv_common::access::{Caller, Need, Scope};
use kv_common::consul::json;
use kv_common::http_error::HttpError;
use kv_common::http_server::member_routes::{parse_events_query, parse_rtt_query};
use kv_common::log_output;
use kv_common::metrics::Metrics;
use kv_common::tls::expiry;
use kv_status::answers::{
    Change, KnownLeader, LeaderQuery, LeaderView, MembersBody, NameView, StatusView,
};
use kv_status::diagnosis::diagnose;
use kv_status::membership::problems::Problem;
use kv_status::membership::{Caveats, StatusBody, round_trip};
use kv_store::Element;
use kv_terminal::terminal::escape;
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use rumormill_group::election::Algorithm;
use rumormill_mio::Handle;

use super::query::QueryParams;
use super::state::{HttpState, read_node, send_command};
use crate::node::command::Command;
use crate::node::leader::LeaderError;
use crate::node::metrics;
use crate::node::snapshot::NodeSnapshot;
use crate::node::unready::Unready;
use crate::permit::{Permit, fold_service_name};
use crate::services::{failing_checks, first_service_names, service_names, services_named};

/// Version of the program, which all packages of the workspace share.
const VERSION: &str = env!("CARGO_PKG_VERSION");

pub(super) const HELP: &str = "GET /members           the members, JSON\n\
     GET /services          the names of all services, JSON; ?name=S for those of a name\n\
     GET /rtt?from=A&to=B   the round trip between two members, JSON\n\
     GET /leader            who leads, JSON; ?key=K for the leader of a key\n\
     GET /events?after=N    changes after number N, JSON; &wait_ms=M waits for one\n\
     GET /healthz, /readyz  whether the node runs, and whether it has caught up\n\
     GET /readyz?connected  also fails while the node is alone after losing nodes\n\
     GET /metrics           figures for Prometheus\n\
     GET /status            what this address shows in a browser, JSON\n";

pub(super) async fn members(State(handle): State<Handle<Command>>) -> Result<Response, HttpError> {
    let members =
        read_node(&handle, |snapshot| MembersBody::new(snapshot.members(), snapshot.exclusions()))
            .await?;
    Ok(json(&members))
}

pub(super) async fn services(
    State(state): State<HttpState>,
    Extension(permit): Extension<Permit>,
    RawQuery(query): RawQuery,
) -> Result<Response, HttpError> {
    let catalog = state.catalog().await?;
    let Some(name) = QueryParams::read(query.as_deref(), &["name"])?.text("name")? else {
        return Ok(Json(readable_services(&catalog, &permit)).into_response());
    };
    permit.require(Need::Read(Scope::Services, &fold_service_name(&name)))?;
    Ok(Json(services_named(&catalog, &name)).into_response())
}

fn readable_services(catalog: &Catalog, permit: &Permit) -> Vec<NameView> {
    let mut names = service_names(catalog);
    names.retain(|service| permit.may_read_service(&service.name));
    names
}

pub(super) async fn rtt(
    State(handle): State<Handle<Command>>,
    RawQuery(query): RawQuery,
) -> Result<Response, HttpError> {
    let (from, to) = parse_rtt_query(query.as_deref())?;
    let result =
        read_node(&handle, move |snapshot| round_trip(snapshot.node, from.as_deref(), &to)).await?;
    Ok(json(&result.map_err(|error| HttpError::new(StatusCode::NOT_FOUND, error.to_string()))?))
}

pub(super) async fn leader(
    State(handle): State<Handle<Command>>,
    RawQuery(query): RawQuery,
) -> Result<Json<LeaderView>, HttpError> {
    let params = ["algorithm", "key", "known", "epoch", "wait_ms"];
    let params = QueryParams::read(query.as_deref(), &params)?;
    let algorithm = params.text("algorithm")?.map(|word| {
        Algorithm::named(&word).ok_or_else(|| {
            let names = Algorithm::ALL.map(|known| known.name()).join(", ");
            let why = format!("`{word}` is not an algorithm: use one of {names}");
            HttpError::new(StatusCode::BAD_REQUEST, why)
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
        Self::new(status, error.to_string())
    }
}

pub(super) async fn events(
    State(handle): State<Handle<Command>>,
    RawQuery(query): RawQuery,
) -> Result<Response, HttpError> {
    let (after, wait) = parse_events_query(query.as_deref())?;
    let changes =
        send_command(&handle, |reply| Command::Changes { after, waits: !wait.is_zero(), reply });
    if wait.is_zero() {
        return Ok(json(&changes.await?));
    }
    // A timeout means that there was no change.
    let changes = tokio::time::timeout(wait, changes).await;
    let changes: Vec<Change> = changes.unwrap_or_else(|_| Ok(Vec::new()))?;
    Ok(json(&changes))
}

/// Liveness probe: succeeds as long as the event loop runs.
pub(super) async fn health(
    State(handle): State<Handle<Command>>,
) -> Result<&'static str, HttpError> {
    read_node(&handle, |_| "the node runs\n").await
}

pub(super) async fn readiness(
    State(handle): State<Handle<Command>>,
    RawQuery(query): RawQuery,
) -> Result<String, HttpError> {
    // Other parameters are ignored, because some probes add one to get past caches.
    let needs_others =
        QueryParams::pick(query.as_deref(), &["connected"]).boolean("connected")? == Some(true);
    let (unready, is_isolated, warnings) = read_node(&handle, move |snapshot| {
        let isolation = || snapshot.isolation.describe().filter(|_| needs_others);
        let reason = snapshot.unready();
        let is_isolated = reason.as_ref().is_some_and(Unready::has_reached_no_seed);
        (reason.map(|why| why.to_string()).or_else(isolation), is_isolated, snapshot.warnings())
    })
    .await?;
    if let Some(why) = unready {
        let code = is_isolated.then_some(kv_common::refusal_code::RefusalCode::NoSeedReached);
        return Err(HttpError::new(StatusCode::SERVICE_UNAVAILABLE, why).with_refusal_code(code));
    }
    let warnings = warnings.iter().map(|warning| format!("but {}\n", escape(warning)));
    Ok(["the node is ready\n".to_owned()].into_iter().chain(warnings).collect())
}

pub(super) async fn metrics(
    State(state): State<HttpState>,
) -> Result<impl IntoResponse, HttpError> {
    let mut metrics = read_node(&state.handle, |snapshot| {
        let mut metrics = snapshot.metrics(snapshot.clients);
        let help = "Datagrams dropped for hosts that do not answer ARP, or at a full socket.";
        metrics.add("packets_shed_total", help, snapshot.runtime_stats.datagrams_shed);
        let help = "Datagrams that the system refused to send; the log has the reason.";
        metrics.add("packets_unsendable_total", help, snapshot.runtime_stats.datagrams_refused);
        let help = "Size of the gossip socket's receive buffer, as the system has granted it.";
        metrics.add("receive_buffer_bytes", help, snapshot.runtime_stats.receive_buffer_bytes);
        metrics
    })
    .await?;
    state.access.add_metrics(&mut metrics);
    log_output::add_metrics(&mut metrics);
    kv_common::strangers::add_metrics(&mut metrics);
    expiry::add_metrics(&mut metrics);
    let build_info = format!("build_info{{version=\"{VERSION}\"}}");
    metrics.add(&build_info, "Always 1; the label is the version of the program.", 1);
    let catalog = Arc::clone(&state.catalog.borrow());
    // Omit service metrics until the catalog is loaded: wrong values would trigger alerts.
    if catalog.has_begun() {
        metrics::add_services(&mut metrics, &catalog);
    }
    Ok(metrics)
}

pub(super) async fn status(
    State(state): State<HttpState>,
    Extension(permit): Extension<Permit>,
    head: Parts,
) -> Result<Response, HttpError> {
    let caller = permit.caller.clone();
    let ((mut view, caveats), excluded, mut services) = read_node(&state.handle, move |snapshot| {
        let lost_services = snapshot.directory.lost_services(snapshot.node);
        (readable_status(snapshot, &caller), snapshot.exclusions(), lost_services)
    })
    .await?;
    services.retain(|service| permit.may_read_service(&service.name));
    services.extend(readable_services(&state.catalog.borrow(), &permit));
    (view.services, view.services_left_out) = first_service_names(services);
    view.file_errors = state.agent.file_errors();
    let findings = match QueryParams::pick(head.uri.query(), &["findings"]).text("findings")? {
        Some(cell) => Some(diagnose_node(&state, &permit, &view, &cell).await?),
        None => None,
    };
    Ok(json(&StatusBody::new(view, caveats).with_excluded(excluded).with_findings(findings)))
}

/// Returns the findings for the status page. `cell` describes what the client has learnt from the cell.
async fn diagnose_node(
    state: &HttpState,
    permit: &Permit,
    status: &StatusView,
    cell: &str,
) -> Result<Vec<Problem>, HttpError> {
    #[expect(
        clippy::redundant_closure_for_method_calls,
        reason = "the method's path would fix the snapshot's lifetime"
    )]
    let mut evidence = read_node(&state.handle, |snapshot| snapshot.evidence()).await?;
    evidence.add_cell(cell).map_err(|error| HttpError::bad_request(error.to_string()))?;
    evidence.add_status(status);
    let mut metrics = Metrics::default();
    state.access.add_metrics(&mut metrics);
    expiry::add_metrics(&mut metrics);
    evidence.add_metrics(&metrics.0);
    let catalog = Arc::clone(&state.catalog.borrow());
    evidence.checks = failing_checks(&catalog, &state.name, |name| permit.may_read_service(name));
    Ok(diagnose(&evidence))
}

/// Returns the status without the keys that `caller` may not read, and the caveats of that status.
fn readable_status(snapshot: &NodeSnapshot<'_>, caller: &Caller) -> (StatusView, Caveats) {
    let is_readable = |key: &[u8]| {
        caller.may(Need::Read(Scope::Keys, Element::of(key).map_or(key, |element| element.key)))
    };
    let mut view = snapshot.status();
    if let Some(store) = &mut view.store {
        // The view escapes binary keys, so the rules are applied to the lists from which its rows were made.
        let mut latest = snapshot.store_service.store().latest();
        store.latest.retain(|_| latest.next().is_some_and(|(key, _)| is_readable(&key)));
        let mut writes = snapshot.store_service.write_latency().iter();
        store.writes.retain(|_| writes.next().is_some_and(|write| is_readable(&write.key)));
    }
    let latest = snapshot.store_service.store().latest().filter(|(key, _)| is_readable(key));
    let binary = latest.enumerate().filter(|(_, (key, _))| str::from_utf8(key).is_err());
    let caveats = Caveats {
        is_loading: snapshot.loaded_store().is_none(),
        hides_keys: !caller.may(Need::Read(Scope::Keys, b"")),
        hides_services: !caller.may(Need::Read(Scope::Services, b"")),
        binary_keys: binary
            .map(|(index, (key, _))| (index, percent_encode(&key, NON_ALPHANUMERIC).to_string()))
            .collect(),
    };
    (view, caveats)
}
