//! Operator routes: join, forget, leave. They change the cluster, so access is stricter than for the store: see
//! [`Operator`].

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use axum::Json;
use axum::extract::{FromRequestParts, RawQuery, State};
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use bytes::Bytes;
use kv_common::guard::{is_asked_by_address, is_local};
use kv_common::http_error::HttpError;
use kv_config::Seed;
use kv_config::resolve::{Addresses, LookupResult};
use kv_status::answers::{
    AddressView, JOIN_WAIT_MAX_MS, JoinOutcome, JoinView, LEAVE_LOSSES, OPERATOR, SeedView,
};
use rumormill::SEEDS_MAX;

use super::guard::{Trusted, admit};
use super::query::QueryParams;
use super::state::{HttpState, send_command};
use crate::node::command::Command;
use crate::permit::Permit;

pub(super) const HELP: &str =
    "kv-demo join, forget, leave and keys ask for more, from this host only\n";

/// Extractor that admits requests from this host or with a token, unless a web page made them. The route's
/// rule has checked that a named token has `operate`.
pub(super) struct Operator(pub(super) Permit);

impl<S: Send + Sync> FromRequestParts<S> for Operator {
    type Rejection = HttpError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, HttpError> {
        let check = |parts: &Parts| {
            let has_token = parts.extensions.get::<Trusted>().is_some();
            let authorized = authorize(parts, has_token);
            authorized.map_err(|why| HttpError::new(StatusCode::FORBIDDEN, why))
        };
        admit(parts, check).map(Self)
    }
}

fn authorize(head: &Parts, has_token: bool) -> Result<(), &'static str> {
    let headers = &head.headers;
    if !has_token && !is_local(head) {
        return Err(
            "a node is operated from its own host, and not through a proxy: run the command there, or start the node \
             with --http-token-file",
        );
    }
    if !headers.contains_key(OPERATOR) || headers.contains_key(header::ORIGIN) {
        return Err(
            "this endpoint is not for web pages: use kv-demo join, forget, leave or keys, \
                    or send the header `kv-demo-operator: 1`",
        );
    }
    if !has_token && !is_asked_by_address(headers) {
        return Err("ask for this node by its address or as localhost, not by another name");
    }
    Ok(())
}

fn bad_request(reason: impl Into<String>) -> HttpError {
    HttpError::new(StatusCode::BAD_REQUEST, reason.into())
}

pub(super) async fn join(
    State(state): State<HttpState>,
    Operator(permit): Operator,
    RawQuery(query): RawQuery,
) -> Result<Json<JoinView>, HttpError> {
    let params = QueryParams::read(query.as_deref(), &["seed", "wait_ms"])?;
    let seeds = seeds(&params)?;
    let wait_ms = params.number("wait_ms")?.clamp(1, JOIN_WAIT_MAX_MS);
    let wait = Duration::from_millis(wait_ms);
    seeds.iter().for_each(|seed| permit.record_change(Some(seed.to_string().as_bytes())));
    let found = state.resolver.resolve_all(&seeds, wait).await;
    let first = found.iter().flatten().flat_map(|found| &found.first);
    let mut reached = join_once(&state, first, wait).await?;
    let is_joined = |reached: &[(SocketAddr, JoinOutcome)], addr| {
        reached.iter().any(|(known, reached)| *known == addr && *reached == JoinOutcome::Joined)
    };
    let silent = |found: &&Addresses| !found.first.iter().any(|&addr| is_joined(&reached, addr));
    let otherwise = found.iter().flatten().filter(silent).flat_map(|found| &found.otherwise);
    let reached_otherwise = join_once(&state, otherwise, wait).await?;
    reached.extend(reached_otherwise);
    let views = seeds.iter().zip(found).map(|(seed, found)| seed_view(seed, found, &reached));
    let joined = reached.iter().filter(|(_, reached)| *reached == JoinOutcome::Joined).count();
    Ok(Json(JoinView { joined, seeds: views.collect() }))
}

/// Tries once to join each address.
async fn join_once(
    state: &HttpState,
    addrs: impl Iterator<Item = &SocketAddr>,
    within: Duration,
) -> Result<Vec<(SocketAddr, JoinOutcome)>, HttpError> {
    // Skip the node's own addresses: it would mistake its own answer for a member's.
    let (own, seeds): (BTreeSet<SocketAddr>, BTreeSet<SocketAddr>) =
        addrs.partition(|&&addr| state.resolver.is_own(addr));
    let own = own.into_iter().map(|addr| (addr, JoinOutcome::Itself));
    if seeds.is_empty() {
        return Ok(own.collect());
    }
    if seeds.len() > SEEDS_MAX {
        let many = seeds.len();
        return Err(bad_request(format!(
            "these are {many} addresses, a node joins {SEEDS_MAX} at a time"
        )));
    }
    let seeds = seeds.into_iter().collect();
    let reached =
        send_command(&state.handle, |reply| Command::JoinOnce { seeds, within, reply }).await?;
    let reached = reached.ok_or_else(|| {
        let why = "the node is busy joining: try again in a moment";
        HttpError::new(StatusCode::SERVICE_UNAVAILABLE, why)
    })?;
    Ok(own.chain(reached).collect())
}

fn seeds(params: &QueryParams) -> Result<Vec<Seed>, HttpError> {
    let texts: Vec<&Bytes> = params.all("seed").collect();
    if texts.is_empty() {
        return Err(bad_request("the seed is missing: add ?seed=HOST:PORT"));
    }
    if texts.len() > SEEDS_MAX {
        return Err(bad_request(format!("{} seeds, at most {SEEDS_MAX} at a time", texts.len())));
    }
    texts
        .iter()
        .map(|text| {
            String::from_utf8_lossy(text)
                .parse::<Seed>()
                .map_err(|error| bad_request(error.to_string()))
        })
        .collect()
}

fn seed_view(seed: &Seed, found: LookupResult, reached: &[(SocketAddr, JoinOutcome)]) -> SeedView {
    let outcome = |addr: SocketAddr| {
        let (_, reached) = reached.iter().find(|(reached, _)| *reached == addr)?;
        Some(AddressView { addr, reached: reached.clone() })
    };
    let (unresolved, addresses) = match found {
        Ok(found) => (None, found.all().filter_map(outcome).collect()),
        Err(why) => (Some(why), Vec::new()),
    };
    SeedView { seed: seed.to_string(), unresolved, addresses }
}

pub(super) async fn forget(
    State(state): State<HttpState>,
    Operator(permit): Operator,
    RawQuery(query): RawQuery,
) -> Result<&'static str, HttpError> {
    let name = QueryParams::read(query.as_deref(), &["name"])?.text("name")?;
    let name = name.ok_or_else(|| bad_request("the name is missing: add ?name=NAME"))?;
    permit.record_change(Some(name.as_bytes()));
    let refused = format!(
        "no member `{name}` has failed or left, and the node waits for no such seed: kv-demo members shows the states"
    );
    if send_command(&state.handle, |reply| Command::Forget { name, reply }).await? {
        Ok("the node has forgotten the member\n")
    } else {
        Err(HttpError::new(StatusCode::NOT_FOUND, refused))
    }
}

/// The header that reports losses, and the text of the report.
type LeaveResponse = Result<([(&'static str, &'static str); 1], String), HttpError>;

pub(super) async fn leave(
    State(state): State<HttpState>,
    Operator(permit): Operator,
    RawQuery(query): RawQuery,
) -> LeaveResponse {
    QueryParams::expect_none(query.as_deref())?;
    leave_and_report(&state, &permit, false).await
}

/// Leaves without counting on the disk.
pub(super) async fn decommission(
    State(state): State<HttpState>,
    Operator(permit): Operator,
    RawQuery(query): RawQuery,
) -> LeaveResponse {
    QueryParams::expect_none(query.as_deref())?;
    leave_and_report(&state, &permit, true).await
}

/// Responds once the leave message has been sent; the process exits right afterwards.
async fn leave_and_report(
    state: &HttpState,
    permit: &Permit,
    decommissions: bool,
) -> LeaveResponse {
    permit.record_change(None);
    let report =
        send_command(&state.handle, |reply| Command::LeaveAndReply { decommissions, reply })
            .await?;
    // The status stays 200 despite losses, because the node has left and the request must not be repeated.
    let losses = (LEAVE_LOSSES, if report.has_losses() { "true" } else { "false" });
    Ok(([losses], format!("the node has left the cluster: {report}\n")))
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use axum::extract::ConnectInfo;
    use axum::http::Request;

    use super::*;

    fn head(peer: Option<IpAddr>, pairs: &[(&'static str, &'static str)]) -> Parts {
        let (mut head, ()) = Request::new(()).into_parts();
        if let Some(peer) = peer {
            head.extensions.insert(ConnectInfo(SocketAddr::new(peer, 1)));
        }
        for &(name, value) in pairs {
            head.headers.insert(name, value.parse().unwrap());
        }
        head
    }

    #[test]
    fn local_operators_are_admitted() {
        for (peer, host) in [
            ("127.0.0.1", "127.0.0.1:30500"),
            ("::1", "[::1]:30500"),
            ("::ffff:127.0.0.1", "localhost:30500"),
            ("127.0.0.2", "127.0.0.2"),
        ] {
            let head = head(peer.parse().ok(), &[("kv-demo-operator", "1"), ("host", host)]);
            assert_eq!(authorize(&head, false), Ok(()), "{peer} {host}");
        }
    }

    #[test]
    fn remote_hosts_and_web_pages_are_rejected() {
        let here: Option<IpAddr> = "127.0.0.1".parse().ok();
        let good = [("kv-demo-operator", "1"), ("host", "127.0.0.1:30500")];
        let refused = |peer, pairs: &[_]| authorize(&head(peer, pairs), false).unwrap_err();
        assert!(refused("192.0.2.1".parse().ok(), &good).contains("own host"));
        assert!(refused(None, &good).contains("own host"));
        for name in ["x-forwarded-for", "forwarded", "x-real-ip"] {
            let proxied = [good[0], good[1], (name, "192.0.2.1")];
            assert!(refused(here, &proxied).contains("proxy"), "{name}");
            assert_eq!(authorize(&head(here, &proxied), true), Ok(()));
        }
        // A cross-site form can post, but cannot set this header.
        assert!(refused(here, &good[1..]).contains("web pages"));
        let from_page = [good[0], good[1], ("origin", "http://example.org")];
        assert!(refused(here, &from_page).contains("web pages"));
        // DNS rebinding of `example.org` to this host.
        for host in ["example.org:30500", "example.org", "127.0.0.1.example.org", ""] {
            let pairs = [good[0], ("host", host)];
            assert!(refused(here, &pairs).contains("another name"), "{host}");
        }
    }
}
