//! Responses of Consul's HTTP API that nodes and cells give alike.

use core::time::Duration;
use std::collections::BTreeMap;

use axum::body::{Body, Bytes};
use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse as _, Response};
use rumormill::{Member, MemberState};
use serde::Serialize;
use serde_json::{Value, json};

use crate::http_error::HttpError;

/// Version of Consul that is reported to clients. Nomad places jobs with services only from this version on; a later
/// one would promise features that are missing here.
pub const VERSION: &str = "1.8.0";
/// The program's own name and version, reported where Consul names its commit.
pub const REVISION: &str = concat!("rumormill-", env!("CARGO_PKG_VERSION"));

/// Encodes a value as JSON.
///
/// # Errors
///
/// If a map has keys that are not strings.
pub fn to_json(value: &impl Serialize) -> Result<Bytes, HttpError> {
    Ok(serde_json::to_vec(value)?.into())
}

/// Responds with a value as JSON.
pub fn json(value: &impl Serialize) -> Response {
    to_json(value).map_or_else(HttpError::into_response, json_text)
}

/// Responds with JSON that is already encoded.
pub fn json_text(text: impl Into<Body>) -> Response {
    let mut response = Response::new(text.into());
    let media_type = HeaderValue::from_static("application/json");
    response.headers_mut().insert(header::CONTENT_TYPE, media_type);
    response
}

/// Returns the error for an unreachable datacentre. It begins with Consul's words, which some clients look for.
#[must_use]
pub fn no_path(datacenter: &str, reason: &str) -> HttpError {
    HttpError::internal(format!("No path to datacenter {datacenter:?}: {reason}"))
}

/// Staleness of a response. The default describes a response that the leader has confirmed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Staleness {
    /// Set if the server knows no leader.
    pub is_leaderless: bool,
    /// Time since the leader's last message.
    pub last_contact: Duration,
}

impl Staleness {
    /// Adds `X-Consul-KnownLeader` and `X-Consul-LastContact`.
    #[must_use]
    pub fn add_to(self, mut response: Response) -> Response {
        let known = HeaderValue::from_static(if self.is_leaderless { "false" } else { "true" });
        let millis = u64::try_from(self.last_contact.as_millis()).unwrap_or(u64::MAX);
        let headers = response.headers_mut();
        headers.insert("x-consul-knownleader", known);
        headers.insert("x-consul-lastcontact", millis.into());
        response
    }
}

/// Adds the headers of a read: the index for the next blocking query, and the staleness.
#[must_use]
pub fn with_index(mut response: Response, index: u64, staleness: Staleness) -> Response {
    response.headers_mut().insert("x-consul-index", index.into());
    staleness.add_to(response)
}

/// Describes a member for `/v1/agent/members`. Java's consul-client requires all six version fields.
#[must_use]
pub fn agent_member(member: &Member<'_>) -> Value {
    let name = member.name.as_bytes();
    let name = str::from_utf8(name).map_or_else(|_| name.escape_ascii().to_string(), str::to_owned);
    let (protocol, delegate) = (member.versions.protocol(), member.versions.delegate());
    // Serf's numbers.
    let status = match member.state {
        MemberState::Alive | MemberState::Suspect => 1,
        MemberState::Left => 3,
        MemberState::Dead => 4,
    };
    json!({
        "Name": name,
        "Addr": member.addr.ip().to_canonical(),
        "Port": member.addr.port(),
        "Tags": member.tags().iter().collect::<BTreeMap<_, _>>(),
        "Status": status,
        "ProtocolMin": protocol[0],
        "ProtocolMax": protocol[1],
        "ProtocolCur": protocol[2],
        "DelegateMin": delegate[0],
        "DelegateMax": delegate[1],
        "DelegateCur": delegate[2],
    })
}

/// Describes the local member for `/v1/agent/self`, with the fields that Nomad and the Java clients read.
#[must_use]
pub fn agent_self(local: &Member<'_>, datacenter: &str, is_server: bool) -> Value {
    let member = agent_member(local);
    json!({
        "Config": {
            "Datacenter": datacenter,
            "PrimaryDatacenter": datacenter,
            "NodeName": member["Name"],
            "Revision": REVISION,
            "Server": is_server,
            "Version": VERSION,
        },
        // There is no service mesh. Consul reports a disabled port as -1.
        "DebugConfig": { "ConnectEnabled": false, "GRPCPort": -1, "GRPCTLSPort": -1 },
        "Meta": member["Tags"],
        "Member": member,
    })
}
