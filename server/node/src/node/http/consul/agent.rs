//! `/v1/agent`: services and checks of this node.

use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use kv_catalog::record::NODE_CHECKS_ID;
use kv_catalog::{Health, Service};
use kv_common::consul::{REVISION, Staleness, VERSION, agent_member, agent_self, json, with_index};
use kv_common::http_error::HttpError;
use kv_common::query::QueryParams;
use kv_status::answers::{DISK_TIMEOUT, OPERATOR};
use serde_json::{Value, json};

use super::{ConsulRequest, filter, objects, parse_body, refused, unacknowledged};
use crate::node::directory::host;
use crate::node::http::state::read_node;
use crate::services::{ChangeError, Found, read_check, read_report, read_service};

type ReadResult = Result<Response, HttpError>;
/// Consul's clients expect an empty body after a change.
type ChangeResult = Result<(), HttpError>;

pub(in crate::node::http) async fn describe_self(request: ConsulRequest) -> ReadResult {
    let about = read_node(&request.state.handle, |snapshot| {
        let local = snapshot.node.local();
        agent_self(&local, host(&local).datacenter(), false)
    });
    Ok(json(&about.await?))
}

pub(in crate::node::http) async fn members(request: ConsulRequest) -> ReadResult {
    let members = read_node(&request.state.handle, |snapshot| {
        snapshot.node.members().map(|it| agent_member(&it)).collect::<Vec<_>>()
    });
    Ok(json(&members.await?))
}

pub(in crate::node::http) async fn version(_: ConsulRequest) -> Response {
    json(&json!({"HumanVersion": VERSION, "SHA": REVISION}))
}

pub(in crate::node::http) async fn services(request: ConsulRequest) -> ReadResult {
    let (_, services) = request.state.agent.services().await;
    let visible = services.iter().filter(|it| request.permit.may_read_service(&it.name));
    let all = visible.map(|it| objects::agent_service(it, 1)).collect();
    Ok(json(&map_by(filter(&request.params)?.apply(all), "ID")))
}

pub(in crate::node::http) async fn checks(request: ConsulRequest) -> ReadResult {
    let own = &*request.state.name;
    let (node_checks, services) = request.state.agent.services().await;
    let visible = services.iter().filter(|it| request.permit.may_read_service(&it.name));
    let of_node = node_checks.iter().map(|check| objects::health_check(own, None, check, 1));
    let all = of_node.chain(visible.flat_map(|it| checks_of(own, it))).collect();
    Ok(json(&map_by(filter(&request.params)?.apply(all), "CheckID")))
}

pub(in crate::node::http) async fn service(request: ConsulRequest) -> ReadResult {
    let service = find_service(&request).await?;
    Ok(with_index(json(&objects::agent_service(&service, 1)), 1, Staleness::default()))
}

pub(in crate::node::http) async fn health_by_id(request: ConsulRequest) -> ReadResult {
    let service = find_service(&request).await?;
    health(&[&service], &service_health(&request.state.name, &service), &request.params)
}

pub(in crate::node::http) async fn health_by_name(request: ConsulRequest) -> ReadResult {
    let ConsulRequest { state, permit, argument: name, params, .. } = &request;
    let (_, services) = state.agent.services().await;
    let named = services.iter().filter(|it| it.name.eq_ignore_ascii_case(name));
    let found: Vec<_> = named.filter(|it| permit.may_read_service(&it.name)).collect();
    if found.is_empty() {
        return Err(service_not_found(name));
    }
    let all: Vec<_> = found.iter().map(|service| service_health(&state.name, service)).collect();
    health(&found, &json!(all), params)
}

/// Returns the service whose id ends the path.
async fn find_service(request: &ConsulRequest) -> Result<Service, HttpError> {
    let ConsulRequest { state, permit, argument: id, .. } = request;
    let (_, services) = state.agent.services().await;
    let service =
        services.into_iter().find(|it| it.id == *id).ok_or_else(|| service_not_found(id))?;
    // The id of a service that the client may not see looks like an unknown id. Only the audit log tells them apart.
    if !permit.may_read_service(&service.name) {
        permit.record_refusal(Some(service.name.as_bytes()));
        return Err(service_not_found(id));
    }
    Ok(service)
}

/// Turns a list of objects into a map, whose keys are the texts of one field.
fn map_by(all: Vec<Value>, field: &str) -> Value {
    let name = |it: &Value| it[field].as_str().unwrap_or_default().to_owned();
    Value::Object(all.into_iter().map(|it| (name(&it), it)).collect())
}

fn checks_of(own: &str, service: &Service) -> Vec<Value> {
    service.checks.iter().map(|check| objects::health_check(own, Some(service), check, 1)).collect()
}

fn service_health(own: &str, service: &Service) -> Value {
    json!({
        "AggregatedStatus": service.health(),
        "Service": objects::agent_service(service, 1),
        "Checks": checks_of(own, service),
    })
}

/// Answers with the services' health. The status code follows from the worst of them, since load balancers read nothing
/// else.
fn health(found: &[&Service], all: &Value, params: &QueryParams) -> Result<Response, HttpError> {
    let worst = found.iter().map(|service| service.health()).max().unwrap_or_default();
    let status = match worst {
        Health::Passing => StatusCode::OK,
        Health::Warning => StatusCode::TOO_MANY_REQUESTS,
        Health::Critical => StatusCode::SERVICE_UNAVAILABLE,
    };
    if params.text("format")?.as_deref() == Some("text") {
        return Ok((status, worst.name()).into_response());
    }
    Ok((status, json(all)).into_response())
}

// ── Changes ─────────────────────────────────────────────────────────────────────────────────────────

pub(in crate::node::http) async fn register_service(request: ConsulRequest) -> ChangeResult {
    let ConsulRequest { state, permit, params, body, .. } = &request;
    let definition = read_service(parse_body(body)?).map_err(refused)?;
    let replaces_checks = params.boolean("replace-existing-checks")?.unwrap_or_default();
    state.agent.register(permit, definition, replaces_checks).await.map_err(unacknowledged)
}

pub(in crate::node::http) async fn deregister_service(request: ConsulRequest) -> ChangeResult {
    let ConsulRequest { state, permit, head, argument: id, .. } = &request;
    // Consul's clients may remove any service. One that a file defines comes back with the next change of the file, so
    // our own command tells its user to remove it there.
    if head.headers.contains_key(OPERATOR)
        && let Some(file) = state.agent.file_of(permit, id).await
    {
        let why = format!(
            "{id:?} is defined in {}: remove it there, and it is gone within seconds",
            file.display()
        );
        return Err(HttpError::new(StatusCode::CONFLICT, why));
    }
    found_or_404(state.agent.deregister(permit, id).await, || service_not_found(id))
}

pub(in crate::node::http) async fn maintain_service(request: ConsulRequest) -> ChangeResult {
    let ConsulRequest { state, permit, argument: id, params, .. } = &request;
    let found = state.agent.set_maintenance(permit, id, maintenance_reason(params)?).await;
    found_or_404(found, || service_not_found(id))
}

pub(in crate::node::http) async fn maintain_node(request: ConsulRequest) -> ChangeResult {
    let reason = maintenance_reason(&request.params)?;
    let found = request.state.agent.set_maintenance(&request.permit, NODE_CHECKS_ID, reason).await;
    found.map(drop).map_err(unacknowledged)
}

pub(in crate::node::http) async fn register_check(request: ConsulRequest) -> ChangeResult {
    let (id, check) = read_check(parse_body(&request.body)?).map_err(refused)?;
    let found = request.state.agent.add_check(&request.permit, &id, check).await;
    found_or_404(found, || service_not_found(&id))
}

pub(in crate::node::http) async fn deregister_check(request: ConsulRequest) -> ChangeResult {
    let ConsulRequest { state, permit, argument: id, .. } = &request;
    found_or_404(state.agent.remove_check(permit, id).await, || check_not_found(id))
}

pub(in crate::node::http) async fn pass_check(request: ConsulRequest) -> ChangeResult {
    report(&request, Health::Passing, request.params.text("note")?).await
}

pub(in crate::node::http) async fn warn_check(request: ConsulRequest) -> ChangeResult {
    report(&request, Health::Warning, request.params.text("note")?).await
}

pub(in crate::node::http) async fn fail_check(request: ConsulRequest) -> ChangeResult {
    report(&request, Health::Critical, request.params.text("note")?).await
}

pub(in crate::node::http) async fn update_check(request: ConsulRequest) -> ChangeResult {
    let (health, output) = read_report(parse_body(&request.body)?).map_err(refused)?;
    report(&request, health, Some(output)).await
}

/// Sets the result of the check whose id ends the path.
async fn report(request: &ConsulRequest, health: Health, output: Option<String>) -> ChangeResult {
    let ConsulRequest { state, permit, argument: id, .. } = request;
    let found = state.agent.report(permit, id, health, &output.unwrap_or_default()).await;
    found_or_404(found, || check_not_found(id))
}

pub(in crate::node::http) async fn reload(request: ConsulRequest) -> ChangeResult {
    request.permit.record_change(None);
    let reload = request.state.agent.start_reload();
    let reload = reload.map_err(|error| HttpError::internal(error.to_string()))?;
    tokio::time::timeout(DISK_TIMEOUT, reload).await.map(drop).map_err(|_| {
        let why = "the disk with the files of --services does not respond: the node reloads them when it does";
        HttpError::new(StatusCode::SERVICE_UNAVAILABLE, why)
    })
}

/// Reads `?enable` and `?reason`. `None` ends the maintenance.
fn maintenance_reason(params: &QueryParams) -> Result<Option<String>, HttpError> {
    // An empty value is more likely an unset variable than a wish to enable.
    let enable =
        params.boolean("enable")?.filter(|_| params.all("enable").all(|it| !it.is_empty()));
    let enable = enable.ok_or_else(|| refused("add ?enable=true or ?enable=false"))?;
    let reason = params.text("reason")?.filter(|reason| !reason.is_empty());
    Ok(enable
        .then(|| reason.unwrap_or_else(|| "maintenance mode was enabled by a request".to_owned())))
}

fn found_or_404(
    found: Result<Found, ChangeError>,
    not_found: impl FnOnce() -> HttpError,
) -> Result<(), HttpError> {
    if found.map_err(unacknowledged)? { Ok(()) } else { Err(not_found()) }
}

fn service_not_found(id: &str) -> HttpError {
    let why = format!("Unknown service ID {id:?}: /v1/agent/services lists those of this node");
    HttpError::new(StatusCode::NOT_FOUND, why)
}

fn check_not_found(id: &str) -> HttpError {
    let why = format!("Unknown check ID {id:?}: /v1/agent/checks lists those of this node");
    HttpError::new(StatusCode::NOT_FOUND, why)
}
