//! `/v1/agent`: services and checks of this node.

use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use kv_catalog::record::NODE_CHECKS_ID;
use kv_catalog::{Health, Service};
use rumormill_host::consul::{
    REVISION, Staleness, VERSION, agent_member, agent_self, json, with_index,
};
use rumormill_host::http_error::HttpError;
use rumormill_host::query::QueryParams;
use serde_json::{Value, json};

use super::{filter, not_found, objects, parse_body, refused, unacknowledged};
use crate::node::directory::host;
use crate::node::http::state::{HttpState, read_node};
use crate::permit::Permit;
use crate::services::{ChangeError, Found, read_check, read_report, read_service};

pub(super) async fn answer_get(
    state: &HttpState,
    permit: &Permit,
    path: &[&str],
    params: &QueryParams,
) -> Result<Response, HttpError> {
    match path {
        ["self"] => {
            let about = read_node(&state.handle, |snapshot| {
                let local = snapshot.node.local();
                agent_self(&local, host(&local).datacenter(), false)
            });
            Ok(json(&about.await?))
        }
        ["members"] => {
            let members = read_node(&state.handle, |snapshot| {
                snapshot.node.members().map(|it| agent_member(&it)).collect::<Vec<_>>()
            });
            Ok(json(&members.await?))
        }
        ["version"] => Ok(json(&json!({"HumanVersion": VERSION, "SHA": REVISION}))),
        _ => get_services_and_checks(state, permit, path, params).await,
    }
}

async fn get_services_and_checks(
    state: &HttpState,
    permit: &Permit,
    path: &[&str],
    params: &QueryParams,
) -> Result<Response, HttpError> {
    let own = &*state.name;
    let (node_checks, mut services) = state.agent.services().await;
    // The id of a service that the client may not see looks like an unknown id. Only the audit log tells them apart.
    services.retain(|service| {
        let is_visible = permit.may_read_service(&service.name);
        if !is_visible && matches!(path, ["service", id] | [.., "id", id] if *id == service.id) {
            permit.record_refusal(Some(service.name.as_bytes()));
        }
        is_visible
    });
    let by_id =
        |id: &str| services.iter().find(|it| it.id == id).ok_or_else(|| service_not_found(id));
    match path {
        ["services"] => {
            let all = filter(params)?
                .apply(services.iter().map(|it| objects::agent_service(it, 1)).collect());
            Ok(json(&map_by(all, "ID")))
        }
        ["service", id] => {
            Ok(with_index(json(&objects::agent_service(by_id(id)?, 1)), 1, Staleness::default()))
        }
        ["checks"] => {
            let of_node =
                node_checks.iter().map(|check| objects::health_check(own, None, check, 1));
            let checks = of_node.chain(services.iter().flat_map(|it| checks_of(own, it))).collect();
            Ok(json(&map_by(filter(params)?.apply(checks), "CheckID")))
        }
        ["health", "service", "id", id] => {
            let service = by_id(id)?;
            health(&[service], &service_health(own, service), params)
        }
        ["health", "service", "name", name] => {
            let found: Vec<_> =
                services.iter().filter(|it| it.name.eq_ignore_ascii_case(name)).collect();
            if found.is_empty() {
                return Err(service_not_found(name));
            }
            let all: Vec<_> = found.iter().map(|service| service_health(own, service)).collect();
            health(&found, &json!(all), params)
        }
        _ => Err(not_found()),
    }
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

pub(super) async fn answer_put(
    state: &HttpState,
    permit: &Permit,
    path: &[&str],
    params: &QueryParams,
    body: &[u8],
) -> Result<Response, HttpError> {
    let agent = &state.agent;
    match path {
        ["service", "register"] => {
            let definition = read_service(parse_body(body)?).map_err(refused)?;
            let replaces_checks = params.boolean("replace-existing-checks")?.unwrap_or_default();
            agent.register(permit, definition, replaces_checks).await.map_err(unacknowledged)?;
        }
        ["service", "deregister", id] => {
            found_or_404(agent.deregister(permit, id).await, || service_not_found(id))?;
        }
        ["service", "maintenance", id] => {
            found_or_404(
                agent.set_maintenance(permit, id, maintenance_reason(params)?).await,
                || service_not_found(id),
            )?;
        }
        ["maintenance"] => {
            agent
                .set_maintenance(permit, NODE_CHECKS_ID, maintenance_reason(params)?)
                .await
                .map_err(unacknowledged)?;
        }
        ["check", "register"] => {
            let (id, check) = read_check(parse_body(body)?).map_err(refused)?;
            found_or_404(agent.add_check(permit, &id, check).await, || service_not_found(&id))?;
        }
        ["check", "deregister", id] => {
            found_or_404(agent.remove_check(permit, id).await, || check_not_found(id))?;
        }
        ["check", verb, id] => {
            let note = params.text("note")?.unwrap_or_default();
            let (health, output) = match *verb {
                "pass" => (Health::Passing, note),
                "warn" => (Health::Warning, note),
                "fail" => (Health::Critical, note),
                "update" => read_report(parse_body(body)?).map_err(refused)?,
                _ => return Err(not_found()),
            };
            found_or_404(agent.report(permit, id, health, &output).await, || check_not_found(id))?;
        }
        ["reload"] => {
            permit.record_change(None);
            let reload =
                agent.start_reload().map_err(|error| HttpError::internal(error.to_string()))?;
            if tokio::time::timeout(kv_config::answers::DISK_TIMEOUT, reload).await.is_err() {
                let why = "the disk with the files of --services does not respond: the node reloads them when it does";
                return Err(HttpError::new(StatusCode::SERVICE_UNAVAILABLE, why));
            }
        }
        _ => return Err(not_found()),
    }
    // Consul's clients expect an empty body.
    Ok(StatusCode::OK.into_response())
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
