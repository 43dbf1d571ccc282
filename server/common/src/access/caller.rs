//! A client that has been admitted: its permissions, and its lines in the audit log.

use core::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::body::Bytes;
use axum::http::{HeaderMap, StatusCode};
use thiserror::Error;

use super::DEFAULT_NAME;
use super::audit::{self, AuditLog, Outcome, Record};
use super::rules::{Need, Prefixes, Rules, Scope};
use super::tokens::Token;
use crate::guard::forwarded_for;
use crate::http_error::HttpError;

/// The way in which a client was admitted.
#[derive(Clone, Debug)]
enum Identity {
    /// The entrance requires no secret from this client.
    Anonymous,
    /// The client knows the entrance's single token or password.
    Password,
    Token(Arc<Token>),
}

/// A client that has been admitted, for one request or for one connection.
#[derive(Clone, Debug)]
pub struct Caller {
    identity: Identity,
    addr: Option<SocketAddr>,
    /// The clients for which the peer at `addr` says that it forwards the request.
    forwarded_for: Vec<IpAddr>,
    audit: Option<Arc<AuditLog>>,
}

/// Refusal of a request. The text names the missing rule but never a key, because the key may be one that the client
/// did not send, such as the key of a session's lock.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("the token \"{token}\" {reason}")]
pub struct Denied {
    token: String,
    reason: &'static str,
}

impl Denied {
    /// Replaces the reason, for a refusal in which the missing rule would mislead the client.
    #[must_use]
    pub fn because(self, reason: &'static str) -> Self {
        Self { reason, ..self }
    }
}

impl From<Denied> for HttpError {
    fn from(denied: Denied) -> Self {
        // Consul's clients look for these first words.
        Self::new(StatusCode::FORBIDDEN, format!("Permission denied: {denied}"))
    }
}

const REVOKED: &str = "was revoked, or has lost a permission";

impl Caller {
    pub(super) const fn anonymous(addr: Option<SocketAddr>, audit: Option<Arc<AuditLog>>) -> Self {
        Self { identity: Identity::Anonymous, addr, forwarded_for: Vec::new(), audit }
    }

    pub(super) const fn with_password(
        addr: Option<SocketAddr>,
        audit: Option<Arc<AuditLog>>,
    ) -> Self {
        Self { identity: Identity::Password, addr, forwarded_for: Vec::new(), audit }
    }

    pub(super) const fn with_token(
        token: Arc<Token>,
        addr: Option<SocketAddr>,
        audit: Option<Arc<AuditLog>>,
    ) -> Self {
        Self { identity: Identity::Token(token), addr, forwarded_for: Vec::new(), audit }
    }

    /// Notes for the audit log on whose behalf a proxy has sent the request with these headers.
    #[must_use]
    pub fn behind_proxies(self, headers: &HeaderMap) -> Self {
        Self { forwarded_for: forwarded_for(headers), ..self }
    }

    /// Returns the name of the client's token, or `None` if the client gave no secret.
    #[must_use]
    pub fn name(&self) -> Option<&str> {
        match &self.identity {
            Identity::Anonymous => None,
            Identity::Password => Some(DEFAULT_NAME),
            Identity::Token(token) => Some(&token.name),
        }
    }

    const fn token(&self) -> Option<&Arc<Token>> {
        match &self.identity {
            Identity::Token(token) => Some(token),
            Identity::Anonymous | Identity::Password => None,
        }
    }

    /// Returns the client's present rules, or `None` if the client may do everything.
    #[must_use]
    pub fn rules(&self) -> Option<Arc<Rules>> {
        self.token().map(|token| token.rules())
    }

    /// Returns whether the client has a permission. This filters lists, and so writes nothing to the audit log.
    #[must_use]
    pub fn may(&self, need: Need<'_>) -> bool {
        self.token().is_none_or(|token| !token.is_revoked() && token.rules().allow(need))
    }

    /// Checks a permission for an `operation`, and writes a refusal to the audit log.
    ///
    /// # Errors
    ///
    /// [`Denied`] if the client lacks the permission.
    pub fn require(&self, operation: &str, need: Need<'_>) -> Result<(), Denied> {
        if self.may(need) {
            return Ok(());
        }
        let key = match need {
            Need::Read(_, name) | Need::Write(_, name) => Some(name),
            _ => None,
        };
        self.record(Outcome::Denied, operation, key);
        Err(self.denied(if self.is_revoked() { REVOKED } else { missing_rule(need) }))
    }

    /// Returns the parts of the tree of keys below `prefix` that the client may read, as prefixes in ascending order
    /// that do not overlap.
    ///
    /// A list must read only these parts, instead of reading the whole tree and dropping keys. Otherwise the list's
    /// index, its pages or its duration would reveal hidden keys.
    ///
    /// # Errors
    ///
    /// [`Denied`] if there is no such part. The refusal is written to the audit log.
    pub fn readable_prefixes(&self, operation: &str, prefix: &Bytes) -> Result<Vec<Bytes>, Denied> {
        let whole = Need::Read(Scope::Keys, prefix);
        if let Some(rules) = self.rules().filter(|rules| !rules.allow(whole)) {
            let granted = rules.read_keys.as_slice().iter().chain(rules.write_keys.as_slice());
            let below = granted.filter(|granted| granted.as_bytes().starts_with(prefix));
            let below = Prefixes::new(below.cloned().collect());
            if !below.as_slice().is_empty() {
                return Ok(below.as_slice().iter().cloned().map(Bytes::from).collect());
            }
        }
        self.require(operation, whole).map(|()| vec![prefix.clone()])
    }

    /// Writes to the audit log that the client was allowed to change `key`, or to change the cluster. The `operation`
    /// and the `key` must contain no value and no secret.
    pub fn record_change(&self, operation: &str, key: Option<&[u8]>) {
        self.record(Outcome::Allowed, operation, key);
    }

    /// Writes a refusal to the audit log that [`require`](Self::require) has not decided.
    pub fn record_refusal(&self, operation: &str, key: Option<&[u8]>) {
        self.record(Outcome::Denied, operation, key);
    }

    /// Returns whether the server has an audit log, so that an entrance can skip preparing its lines.
    #[must_use]
    pub const fn is_audited(&self) -> bool {
        self.audit.is_some()
    }

    /// Returns whether the client's token has been revoked. The entrance must then close the client's connection.
    #[must_use]
    pub fn is_revoked(&self) -> bool {
        self.token().is_some_and(|token| token.is_revoked())
    }

    /// Runs `work`, but drops it as soon as the client's token is revoked.
    ///
    /// # Errors
    ///
    /// [`Denied`] if the token was revoked before `work` was done.
    pub async fn unless_revoked<T>(&self, work: impl Future<Output = T>) -> Result<T, Denied> {
        let Some(token) = self.token() else { return Ok(work.await) };
        tokio::select! {
            // Most requests are done at once, and then never register for the revocation.
            biased;
            done = work => Ok(done),
            () = token.wait_until_revoked() => Err(self.denied(REVOKED)),
        }
    }

    fn denied(&self, reason: &'static str) -> Denied {
        Denied { token: self.name().unwrap_or_default().to_owned(), reason }
    }

    fn record(&self, outcome: Outcome, operation: &str, key: Option<&[u8]>) {
        let Self { addr, ref forwarded_for, .. } = *self;
        let record = Record { outcome, token: self.name(), addr, forwarded_for, operation, key };
        audit::record(self.audit.as_deref(), &record);
    }
}

/// Names the rule of the access file that would grant `need`.
const fn missing_rule(need: Need<'_>) -> &'static str {
    match need {
        Need::Token => REVOKED,
        Need::Status => "needs `metrics` or `operate` for this",
        Need::Metrics => "needs `metrics` for this",
        Need::Operate => "needs `operate` for this",
        Need::NetworkChecks => "has `network_checks = false`: give the service a `ttl` check",
        Need::Read(Scope::Keys, b"") => {
            "needs the empty prefix in `read_keys` for this, which covers all keys"
        }
        Need::Write(Scope::Keys, b"") => {
            "needs the empty prefix in `write_keys` for this, which covers all keys"
        }
        Need::Read(Scope::Keys, _) | Need::ReadSome(Scope::Keys) => {
            "has no prefix in `read_keys` or `write_keys` that allows this"
        }
        Need::Write(Scope::Keys, _) | Need::WriteSome(Scope::Keys) => {
            "has no prefix in `write_keys` that allows this"
        }
        Need::Read(Scope::Services, _) | Need::ReadSome(Scope::Services) => {
            "has no prefix in `read_services` or `write_services` that allows this"
        }
        Need::Write(Scope::Services, _) | Need::WriteSome(Scope::Services) => {
            "has no prefix in `write_services` that allows this"
        }
    }
}
