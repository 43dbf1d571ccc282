//! A row of the table of routes: the paths that it matches, its access rule, and its handler.

use std::pin::Pin;

use axum::body::Bytes;
use axum::extract::Request;
use axum::response::Response;
use kv_common::access::{Denied, Need, Scope};
use percent_encoding::percent_decode_str;

use super::state::HttpState;
use crate::permit::{Permit, fold_service_name};

/// The permission that a request needs before it reaches its handler.
#[derive(Clone, Copy, Debug)]
pub(super) enum Rule {
    /// Nothing, not even a token. Orchestrators' probes have none.
    Open,
    /// One of these permissions. The handler of a list then filters it, and the handler of a service's or a check's id
    /// then checks the name of that service.
    AnyOf(&'static [Need<'static>]),
    /// Reading the key in the path.
    ReadKey,
    /// Changing the key in the path.
    WriteKey,
    /// Reading the key in the field `key`, which the handler checks.
    ReadKeyField,
    /// Changing the key in the field `key`, even by `GET`. The field may be in the body, so the handler checks it.
    WriteKeyField,
    /// Reading the service whose name ends the path.
    ReadService,
    /// A valid token. The request is forwarded to a cell, which applies its own rules.
    Cell,
}

/// The decoded key, name or id that ends a request's path, or nothing. The handler gets the very argument that the rule
/// was applied to, as an extension of the request.
#[derive(Clone, Debug)]
pub(super) struct Argument(pub(super) Bytes);

impl Argument {
    /// Returns the argument as a name or an id, which unlike a key is always text.
    pub(super) fn text(&self) -> String {
        String::from_utf8_lossy(&self.0).into_owned()
    }
}

type PendingResponse = Pin<Box<dyn Future<Output = Response> + Send>>;

/// A route of the HTTP API.
#[derive(Debug)]
pub(super) struct Route {
    /// The method, or `*` for all methods. `GET` includes `HEAD`.
    pub(super) method: &'static str,
    /// The path. A final `*` stands for the [`Argument`], and a final `**` for any rest, even an empty one.
    pub(super) path: &'static str,
    pub(super) rule: Rule,
    pub(super) handler: fn(Request, HttpState) -> PendingResponse,
}

/// Returns whether a path belongs to Consul's API.
pub(super) fn is_consul_path(path: &str) -> bool {
    path.strip_prefix("/v1/").is_some_and(|rest| !rest.is_empty())
}

impl Route {
    /// Returns the path without its key, name or id, for the audit log.
    pub(super) fn name(&self) -> &'static str {
        self.path.split_once("/*").map_or(self.path, |(name, _)| name)
    }

    /// Returns whether the node changes something for the request. A revocation never stops such a request halfway.
    pub(super) fn is_change(&self) -> bool {
        !matches!(self.method, "GET" | "*") || matches!(self.rule, Rule::WriteKeyField)
    }

    /// Applies the route's rule to a request.
    pub(super) fn authorize(&self, permit: &Permit, argument: &Argument) -> Result<(), Denied> {
        match self.rule {
            Rule::Open => Ok(()),
            Rule::ReadKeyField | Rule::WriteKeyField | Rule::Cell => permit.require(Need::Token),
            Rule::AnyOf(needs) => permit.require_any(needs),
            Rule::ReadKey => permit.require(Need::Read(Scope::Keys, &argument.0)),
            Rule::WriteKey => permit.require(Need::Write(Scope::Keys, &argument.0)),
            Rule::ReadService => {
                permit.require(Need::Read(Scope::Services, &fold_service_name(&argument.text())))
            }
        }
    }

    /// Returns the argument if `path` is the path of this route.
    pub(super) fn match_path(&self, path: &str) -> Option<Argument> {
        let argument = if let Some(start) = self.path.strip_suffix("/**") {
            let rest = path.strip_prefix(start)?;
            (rest.is_empty() || rest.starts_with('/')).then_some("")?
        } else if let Some(pattern) = self.path.strip_prefix("/v1/") {
            match_segments(pattern, path.strip_prefix("/v1/")?)?
        } else if let Some(start) = self.path.strip_suffix('*') {
            path.strip_prefix(start).filter(|key| !key.is_empty())?
        } else {
            (self.path == path).then_some("")?
        };
        Some(Argument(percent_decode_str(argument).collect()))
    }
}

/// Matches a path of Consul's API, and returns its argument, which is still percent-encoded.
///
/// Empty segments and final slashes are ignored. The argument may have slashes, because most clients do not escape them.
fn match_segments<'a>(pattern: &str, mut rest: &'a str) -> Option<&'a str> {
    for expected in pattern.split('/') {
        if expected == "*" {
            return Some(rest.trim_end_matches('/')).filter(|argument| !argument.is_empty());
        }
        let start = rest.trim_start_matches('/');
        let (segment, after) = start.split_once('/').unwrap_or((start, ""));
        if !percent_decode_str(segment).eq(expected.bytes()) {
            return None;
        }
        rest = after;
    }
    rest.trim_end_matches('/').is_empty().then_some("")
}
