//! Handlers of `/v1/session`, Consul's session API.
//!
//! A client creates a session, and then acquires locks on behalf of that session. The session loses its locks when it
//! expires or is destroyed.

use core::time::Duration;

use axum::http::StatusCode;
use axum::response::Response;
use bytes::Bytes;
use kv_common::consul::json;
use kv_common::duration;
use kv_common::forward::AGENT;
use kv_common::http_error::HttpError;
use kv_common::refusal_code::RefusalCode;
use rumormill_net::entropy;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::json_body::{self, OnlyDefault};
use super::params::{READ_PARAMS, parse_session_id};
use super::permissions::Permissions;
use super::request::{ApiRequest, ApiState};
use super::response::{boolean, ticket_used_up};
use super::session_access::{session_id_of_ticket, session_keys};
use super::shared_response::{PreparedResponse, ReadQuery};
use super::tickets::WriteTicket;
use super::topic_read::TopicData;
use crate::cell::Cell;
use crate::cell::request::{Freshness, Topic};
use crate::command::{
    Command, Ending, LOCK_DELAY_MAX, Outcome, Refusal, SessionId, SessionSpec, TTL_MAX,
};
use crate::state::Session;

/// Maximum length of the body that creates a session, in bytes.
const BODY_MAX: usize = 16 << 10;
/// Default for the minimum TTL of a session.
///
/// Sessions cannot be renewed while a dead leader is being replaced, which takes a cell up to two seconds. Consul takes
/// longer, and so has a minimum of 10 seconds.
pub const SESSION_TTL_MIN: Duration = Duration::from_secs(2);
/// Default time for which the locks of an expired session cannot be acquired.
const LOCK_DELAY_DEFAULT: Duration = Duration::from_secs(15);
/// Threshold for a lock delay without a unit. As in Consul, smaller numbers mean seconds and the others nanoseconds.
const NANOSECONDS_FROM: f64 = 1_000.0;
/// Time for which a new session waits until gossip lists the node that has forwarded the request. The node may have just
/// joined through another member.
const AGENT_TIMEOUT: Duration = Duration::from_secs(2);
/// Interval between two looks at the members during that time.
const AGENT_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Name of the only supported health check. It passes while the session's node is a live member of the gossip cluster.
const SERF_HEALTH: &str = "serfHealth";

// ── Request bodies ──────────────────────────────────────────────────────────────────────────────────

/// Body of `/v1/session/create`.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct CreateRequest {
    name: Option<String>,
    node: Option<String>,
    #[serde(rename = "lockdelay")]
    lock_delay: Option<DelayValue>,
    behavior: Option<String>,
    ttl: Option<String>,
    checks: Option<Vec<String>>,
    #[serde(rename = "nodechecks")]
    node_checks: Option<Vec<String>>,
    #[serde(rename = "servicechecks")]
    service_checks: Option<Vec<serde_json::Value>>,
    #[serde(rename = "namespace")]
    _namespace: OnlyDefault,
    #[serde(rename = "partition")]
    _partition: OnlyDefault,
    /// Ignored, like the two indexes. Clients send these fields when they reuse an old session's JSON for a new one.
    #[serde(rename = "id")]
    _id: Option<IgnoredAny>,
    #[serde(rename = "createindex")]
    _created: Option<IgnoredAny>,
    #[serde(rename = "modifyindex")]
    _modified: Option<IgnoredAny>,
}

#[derive(Debug, Deserialize)]
#[serde(untagged)]
enum DelayValue {
    Text(String),
    Number(f64),
}

impl DelayValue {
    fn read(self) -> Result<Duration, HttpError> {
        let delay = match self {
            Self::Text(text) => duration::parse(&text),
            Self::Number(number) if number < NANOSECONDS_FROM => {
                Duration::try_from_secs_f64(number).ok()
            }
            Self::Number(nanoseconds) => Duration::try_from_secs_f64(nanoseconds / 1e9).ok(),
        };
        // A longer delay is capped, as in Consul.
        delay.map(|delay| delay.min(LOCK_DELAY_MAX)).ok_or_else(|| {
            HttpError::bad_request("LockDelay is a time with its unit, as in \"15s\"")
        })
    }
}

/// Parses the options of a new session. The session belongs to the node `node_name` unless the body specifies a node.
fn parse_spec(body: &[u8], node_name: &Bytes, ttl_min: Duration) -> Result<SessionSpec, HttpError> {
    let options: Option<CreateRequest> = match body {
        b"" => None,
        // Reject arrays explicitly. Serde would accept an array, and assign its elements to the fields in order.
        body if body.trim_ascii_start().starts_with(b"[") => {
            return Err(HttpError::bad_request(
                "Request decode failed: send an object, as {\"TTL\": \"15s\"}",
            ));
        }
        body => json_body::parse(body)
            .map_err(|error| HttpError::bad_request(format!("Request decode failed: {error}")))?,
    };
    let options = options.unwrap_or_default();
    let ttl = options.ttl.filter(|ttl| !ttl.is_empty()).map(|text| {
        let is_valid = |ttl: &Duration| ttl.is_zero() || (ttl_min..=TTL_MAX).contains(ttl);
        duration::parse(&text).filter(is_valid).ok_or_else(|| {
            let min = duration::format(ttl_min);
HttpError::bad_request(format!("Invalid Session TTL {text:?}: it must be between {min} and 24h (the server's --session-ttl-min sets the minimum)"))
        })
    });
    // As in Consul, zero means no expiry.
    let ttl = ttl.transpose()?.filter(|ttl| !ttl.is_zero());
    let deletes_locked = match options.behavior.as_deref() {
        None | Some("" | "release") => false,
        Some("delete") => true,
        Some(_) => return Err(HttpError::bad_request("Behavior is release or delete")),
    };
    let checks = match (options.checks, options.node_checks) {
        (None, None) => None,
        (checks, more) => Some([checks.unwrap_or_default(), more.unwrap_or_default()].concat()),
    };
    let has_others = checks.iter().flatten().any(|check| check != SERF_HEALTH);
    if has_others || options.service_checks.is_some_and(|checks| !checks.is_empty()) {
        let why = "the only check is serfHealth, whether the session's Node is alive: give the session a TTL instead";
        return Err(HttpError::bad_request(why));
    }
    Ok(SessionSpec {
        name: options.name.unwrap_or_default().into(),
        node: options
            .node
            .filter(|node| !node.is_empty())
            .map_or_else(|| node_name.clone(), Bytes::from),
        // By default, a session with a TTL does not depend on its node: the renewals show that its client is alive.
        ends_with_node: checks.map_or(ttl.is_none(), |checks| !checks.is_empty()),
        ttl,
        lock_delay: options.lock_delay.map_or(Ok(LOCK_DELAY_DEFAULT), DelayValue::read)?,
        deletes_locked,
    })
}

// ── Responses ───────────────────────────────────────────────────────────────────────────────────────

/// A session in Consul's JSON format.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct SessionInfo {
    #[serde(rename = "ID")]
    id: String,
    name: String,
    node: String,
    /// In nanoseconds.
    lock_delay: u64,
    behavior: &'static str,
    #[serde(rename = "TTL")]
    ttl: String,
    node_checks: &'static [&'static str],
    service_checks: Option<()>,
    create_index: u64,
    modify_index: u64,
}

impl SessionInfo {
    fn new(id: SessionId, session: &Session) -> Self {
        let spec = &session.spec;
        let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
        Self {
            id: id.to_string(),
            name: text(&spec.name),
            node: text(&spec.node),
            lock_delay: u64::try_from(spec.lock_delay.as_nanos()).unwrap_or(u64::MAX),
            behavior: if spec.deletes_locked { "delete" } else { "release" },
            ttl: spec.ttl.map(duration::format).unwrap_or_default(),
            node_checks: if spec.ends_with_node { &[SERF_HEALTH] } else { &[] },
            service_checks: None,
            create_index: session.created,
            modify_index: session.created,
        }
    }
}

// ── Requests ────────────────────────────────────────────────────────────────────────────────────────

/// Responds with one session, as a list.
pub(super) async fn describe(request: ApiRequest<'_>) -> Result<Response, HttpError> {
    let selection = SessionSelection::One(session_in_path(&request)?);
    read_sessions(request, selection).await
}

/// Responds with all sessions that the client may see.
pub(super) async fn list(request: ApiRequest<'_>) -> Result<Response, HttpError> {
    read_sessions(request, SessionSelection::All).await
}

/// Responds with the sessions of one node that the client may see.
pub(super) async fn list_of_node(request: ApiRequest<'_>) -> Result<Response, HttpError> {
    let selection = SessionSelection::OfNode(request.argument.clone());
    read_sessions(request, selection).await
}

async fn read_sessions(
    request: ApiRequest<'_>,
    selection: SessionSelection,
) -> Result<Response, HttpError> {
    let params = request.params(READ_PARAMS)?;
    let filter = Some(request.client).filter(|client| !client.may_read(b""));
    let query = SessionQuery { selection, filter };
    request.api.queries.respond(request.head.uri.path(), &params, Topic::Sessions, &query).await
}

fn session_in_path(request: &ApiRequest<'_>) -> Result<SessionId, HttpError> {
    parse_session_id(&String::from_utf8_lossy(&request.argument))
}

/// Creates a session, and responds with its ID.
pub(super) async fn create(mut request: ApiRequest<'_>) -> Result<Response, HttpError> {
    #[derive(Serialize)]
    struct CreateResponse {
        #[serde(rename = "ID")]
        id: String,
    }
    request.params(&[])?;
    let ApiState { handle, cluster, node_name, session_ttl_min, .. } = request.api;
    let agent = request.head.headers.get(AGENT).map(|name| Bytes::copy_from_slice(name.as_bytes()));
    let body = request.read_body(BODY_MAX).await?;
    let spec = parse_spec(&body, agent.as_ref().unwrap_or(node_name), *session_ttl_min)?;
    let is_live = || {
        cluster.call(|node, _| {
            node.members().live().any(|member| member.name.as_bytes() == &spec.node[..])
        })
    };
    if agent.as_ref() == Some(&spec.node) {
        // The node has just sent this request, so gossip will soon list it.
        let deadline = Instant::now() + AGENT_TIMEOUT;
        while spec.ends_with_node && !is_live() {
            if Instant::now() >= deadline {
                let why = "gossip does not list the session's node as alive: ask again, or give the session a TTL";
                return Err(HttpError::internal(why).with_refusal_code(RefusalCode::ServerUnable));
            }
            sleep(AGENT_POLL_INTERVAL).await;
        }
    } else if !is_live() {
        let why = "Node is not a live member of the gossip cluster, which /v1/agent/members lists: omit it to use the server \
                   that you ask";
        return Err(HttpError::bad_request(why));
    }
    let ticket = WriteTicket::read(&request, None)?;
    let random = match ticket.ticket {
        // The stored reply does not contain the ID, so every copy of the request must choose the same ID.
        Some(ticket) => session_id_of_ticket(ticket),
        None => {
            let bytes = entropy().map_err(|error| HttpError::internal(error.to_string()))?;
            SessionId(u128::from_be_bytes(bytes))
        }
    };
    let id = request.client.new_session_id(random);
    let command = Command::OpenSession(id, spec);
    command.check()?;
    request.client.record_change(&[]);
    match handle.write(ticket.date(command), ticket.ticket).await? {
        Outcome::Refused(refusals) => {
            Err(refusals.first().map_or(Refusal::NoSession, |&(_, refusal)| refusal).into())
        }
        Outcome::Done(_) => Ok(json(&CreateResponse { id: id.to_string() })),
        Outcome::Forgotten | Outcome::BatchReply(_) => Err(ticket_used_up()),
    }
}

/// Destroys a session. Succeeds even if the session does not exist.
///
/// As in Consul, the lock delay applies, unless the request has `?at-once`. The delay is needed because someone else
/// may destroy the session while its owner is still working under the lock.
pub(super) async fn destroy(request: ApiRequest<'_>) -> Result<Response, HttpError> {
    let (handle, client) = (&request.api.handle, request.client);
    let at_once = request.params(&["at-once"])?.boolean("at-once")? == Some(true);
    let id = session_in_path(&request)?;
    client.require_session(handle, id).await?;
    if client.is_audited() {
        let read_keys = move |cell: &Cell| -> Vec<_> {
            cell.state().session(id).into_iter().flat_map(session_keys).cloned().collect()
        };
        client.record_change(&handle.read(Freshness::Local, None, read_keys).await?);
    }
    let ending = if at_once { Ending::Closed } else { Ending::Expired };
    handle.write(Command::EndSession(id, ending), None).await?;
    Ok(boolean(true))
}

/// Renews a session. A renewal changes no key, so the audit log has no line for it.
pub(super) async fn renew(request: ApiRequest<'_>) -> Result<Response, HttpError> {
    request.params(&[])?;
    let (handle, session) = (&request.api.handle, session_in_path(&request)?);
    request.client.require_session(handle, session).await?;
    let find = move |cell: &Cell| {
        cell.state().session(session).map(|found| SessionInfo::new(session, found))
    };
    if handle.renew_session(session).await? {
        // If the session was just created through another server, this server may not have applied that entry yet.
        // In that case, repeat the lookup with a linearizable read.
        for freshness in [Freshness::Local, Freshness::Agreed] {
            if let Some(info) = handle.read(freshness, None, find).await? {
                return Ok(json(&[info]));
            }
        }
    }
    let why = format!("Session id '{session}' not found: it has expired, create another one");
    Err(HttpError::new(StatusCode::NOT_FOUND, why))
}

/// Selection of sessions in a read.
enum SessionSelection {
    One(SessionId),
    All,
    OfNode(Bytes),
}

/// A read of sessions.
struct SessionQuery<'a> {
    selection: SessionSelection,
    /// The client's permissions, by which the result is filtered. `None` if the client may see all sessions.
    filter: Option<&'a Permissions>,
}

impl SessionQuery<'_> {
    /// Describes a session, unless it is not selected or is hidden from the client.
    fn describe(&self, id: SessionId, session: &Session) -> Option<SessionInfo> {
        let is_selected = match &self.selection {
            SessionSelection::OfNode(node) => session.spec.node == node,
            SessionSelection::One(_) | SessionSelection::All => true,
        };
        let is_listed =
            is_selected && self.filter.is_none_or(|client| client.may_see_session(id, session));
        is_listed.then(|| SessionInfo::new(id, session))
    }
}

impl ReadQuery for SessionQuery<'_> {
    fn is_filtered(&self) -> bool {
        self.filter.is_some()
    }

    /// Lists the sessions. An expired session gives an empty list, not a 404.
    fn prepare<'a>(&'a self, data: &'a TopicData) -> Result<PreparedResponse<'a>, HttpError> {
        let TopicData::State(state) = data else { return Ok(PreparedResponse::Missing) };
        let write = |info: &SessionInfo, out: &mut Vec<u8>| serde_json::to_writer(out, info);
        if let SessionSelection::One(id) = self.selection {
            let session = state.session(id).map(|session| Ok(self.describe(id, session)));
            return Ok(PreparedResponse::list(session.into_iter(), write));
        }
        let info = |(id, session)| Ok(self.describe(id, session));
        Ok(PreparedResponse::list(state.sessions().map(info), write))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(body: &str) -> Result<SessionSpec, String> {
        parse_spec(body.as_bytes(), &"here".into(), SESSION_TTL_MIN).map_err(|refused| refused.text)
    }

    #[test]
    fn a_session_expires_by_its_ttl_or_else_ends_with_its_node() {
        let plain = read("").unwrap();
        assert_eq!((&plain.node[..], plain.ends_with_node, plain.ttl), (&b"here"[..], true, None));
        assert_eq!((plain.lock_delay, plain.deletes_locked), (Duration::from_secs(15), false));
        assert_eq!(read("null"), read("{}"));
        let leased = read(r#"{"TTL":"10s","Node":"there","Behavior":"delete"}"#).unwrap();
        assert_eq!((&leased.node[..], leased.ends_with_node), (&b"there"[..], false));
        assert_eq!((leased.ttl, leased.deletes_locked), (Some(Duration::from_secs(10)), true));
        assert!(read(r#"{"TTL":"10s","Checks":["serfHealth"]}"#).unwrap().ends_with_node);
        assert_eq!(read(r#"{"TTL":"0s"}"#), read("{}"));
        assert!(
            !read(r#"{"NodeChecks":[]}"#).unwrap().ends_with_node,
            "it lives until it is closed"
        );
    }

    /// Consul's clients spell field names in any case, because Go's decoder accepts that.
    #[test]
    fn no_spelling_of_a_field_is_dropped() {
        let wanted = read(r#"{"TTL":"10s","LockDelay":"1s"}"#).unwrap();
        for body in
            [r#"{"Ttl":"10s","lock_delay":"1s"}"#, r#"{"ttl":"10s","lockDelay":"1s","ID":""}"#]
        {
            assert_eq!(read(body).unwrap(), wanted, "{body}");
        }
    }

    #[test]
    fn the_operator_sets_the_minimum_ttl() {
        let ttl = |min| {
            parse_spec(br#"{"TTL":"1s"}"#, &"here".into(), Duration::from_secs(min))
                .map(|spec| spec.ttl)
        };
        assert_eq!(ttl(1), Ok(Some(Duration::from_secs(1))));
        assert!(ttl(10).unwrap_err().text.contains("between 10s and 24h"));
    }

    #[test]
    fn a_lock_delay_is_a_duration_or_seconds_or_nanoseconds() {
        for (delay, millis) in [
            (r#""1500ms""#, 1_500),
            ("5", 5_000),
            ("2000000000", 2_000),
            ("0", 0),
            (r#""2h""#, 60_000),
        ] {
            let spec = read(&format!(r#"{{"lockdelay":{delay}}}"#)).unwrap();
            assert_eq!(spec.lock_delay, Duration::from_millis(millis), "{delay}");
        }
    }

    #[test]
    fn invalid_options_are_refused_with_the_valid_values() {
        for (body, hint) in [
            (r#"{"TTL":"1s"}"#, "between 2s and 24h"),
            (r#"{"TTL":"25h"}"#, "between 2s and 24h"),
            (r#"{"TTL":"long"}"#, "between 2s and 24h"),
            (r#"{"LockDelay":"-1s"}"#, "as in \"15s\""),
            (r#"{"Behavior":"keep"}"#, "release or delete"),
            (r#"{"Checks":["disk"]}"#, "serfHealth"),
            (r#"{"ServiceChecks":[{"ID":"web"}]}"#, "serfHealth"),
            ("{", "decode failed"),
            (r#"{"Lifetime":"10s"}"#, "expected one of `name`"),
            (r#"{"TTL":"10s","ttl":"20s"}"#, "twice"),
            (r#"{"Namespace":"mine"}"#, "only be `default`"),
        ] {
            let why = read(body).unwrap_err();
            assert!(why.contains(hint), "{body}: {why}");
        }
    }
}
