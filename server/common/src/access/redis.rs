//! The caller of a Redis connection, at nodes and at cells. `rumormill_redis::access` says what a command needs, and
//! this module compares that with the caller's rules and writes the audit log.
//!
//! Suppose a client of a cell's follower sends `EVAL`. The follower checks the declared keys and writes them to its audit
//! log. The script runs at the leader, so the follower [encodes](RedisCaller::encode_for) the caller and sends it along.
//! The leader [decodes](RedisCaller::decode) the caller, and [runs](RedisCaller::run) each `redis.call` in its name.

use core::net::SocketAddr;
use std::sync::Arc;

use axum::body::Bytes;
use rumormill_redis::access::{self, Identity, Need as RedisNeed};
use rumormill_redis::commands::Command;
use rumormill_redis::data::{self, COMMANDS, Context, Dataset};
use rumormill_redis::reply::{Fault, Reply};
use rumormill_redis::session::Session;

use super::tokens::Token;
use super::{Access, Caller, DEFAULT_NAME, Need, Prefixes, Rules, Scope};

/// The caller of a Redis connection. It is anonymous until `AUTH` succeeds; the [`Session`] refuses commands until then
/// if the port requires a secret.
#[derive(Debug)]
pub struct RedisCaller {
    access: Access,
    addr: Option<SocketAddr>,
    caller: Caller,
    /// `None` if the caller may do everything.
    cache: Option<RuleCache>,
}

/// A snapshot of a token's rules, with which a command is checked without a lock. The rules of a token only grow until
/// it is revoked, so whatever the snapshot grants is still granted.
#[derive(Debug)]
struct RuleCache {
    rules: Arc<Rules>,
    /// Positions of the prefixes in `write_keys` and `read_keys` that matched last. Most keys of a connection share a
    /// prefix, so trying these first saves the search.
    last_write: usize,
    last_read: usize,
    /// The result of [`RedisCaller::encode_for`], once a command has needed it.
    encoded: Option<Bytes>,
}

impl RuleCache {
    const fn new(rules: Arc<Rules>) -> Self {
        Self { rules, last_write: 0, last_read: 0, encoded: None }
    }

    /// Returns whether the snapshot grants access to a key. Returns false for any other kind of permission.
    #[inline]
    fn grants(&mut self, need: RedisNeed<'_>) -> bool {
        let (key, is_read) = match need {
            RedisNeed::Read(key) => (key, true),
            RedisNeed::Write(key) => (key, false),
            _ => return false,
        };
        let matches = |prefixes: &Prefixes, last: usize| {
            prefixes.as_slice().get(last).is_some_and(|prefix| key.starts_with(prefix.as_bytes()))
        };
        let search = |prefixes: &Prefixes, last: &mut usize| {
            prefixes.position(key).map(|position| *last = position).is_some()
        };
        let Rules { read_keys, write_keys, .. } = &*self.rules;
        matches(write_keys, self.last_write)
            || is_read && matches(read_keys, self.last_read)
            || search(write_keys, &mut self.last_write)
            || is_read && search(read_keys, &mut self.last_read)
    }
}

/// A caller between servers: the token's name, the client's address, `read_keys` and `write_keys`. Servers of different
/// versions exchange it as JSON, and a server refuses the command if it cannot read the caller.
type EncodedCaller = (String, Option<SocketAddr>, Vec<String>, Vec<String>);

impl RedisCaller {
    /// Creates the caller of a new connection.
    #[must_use]
    pub fn new(access: &Access, addr: Option<SocketAddr>) -> Self {
        Self { access: access.clone(), addr, caller: access.admit_anonymous(addr), cache: None }
    }

    fn set_caller(&mut self, caller: Caller) {
        self.cache = caller.rules().map(RuleCache::new);
        self.caller = caller;
    }

    /// Checks that the session's state and the caller's rules allow a command, and writes a refusal to the audit log.
    ///
    /// # Errors
    ///
    /// As [`Session::permit`] and [`authorize`](Self::authorize).
    pub fn permit<R>(
        &mut self,
        session: &Session,
        command: &Command<R>,
        words: &[Bytes],
    ) -> Result<(), Fault> {
        if let Err(fault) = session.permit(command) {
            if !session.is_authenticated() {
                let key = command.keys(words).next().map(|key| &key[..]);
                self.access.record_refusal(self.addr, &operation(command.name), key);
            }
            return Err(fault);
        }
        self.authorize(command, words)
    }

    /// Checks that the caller's rules allow a command, and writes a refusal to the audit log.
    ///
    /// # Errors
    ///
    /// `NOPERM`, or a syntax error if the command's keys cannot be found.
    pub fn authorize<R>(&mut self, command: &Command<R>, words: &[Bytes]) -> Result<(), Fault> {
        let Self { caller, cache: Some(cache), .. } = self else { return Ok(()) };
        let is_valid = !caller.is_revoked();
        if is_valid && access::only_need(command, words).is_some_and(|need| cache.grants(need)) {
            return Ok(());
        }
        access::check(command, words, &mut |need| {
            if is_valid && cache.grants(need) {
                return Ok(());
            }
            require(caller, cache, command.name, need)
        })
    }

    /// Writes to the audit log what a command may change. Call this when the command is executed, and not when `MULTI`
    /// queues it.
    pub fn record_changes<R>(&self, command: &Command<R>, words: &[Bytes]) {
        if self.caller.is_audited() {
            self.write_changes(command.name, &access::changes(command, words));
        }
    }

    fn write_changes(&self, name: &str, changes: &[RedisNeed<'_>]) {
        // A script may declare keys that its caller can only read.
        for change in changes.iter().filter(|change| self.may(**change)) {
            let key = if let RedisNeed::Write(key) = change { Some(*key) } else { None };
            self.caller.record_change(&operation(name), key);
        }
    }

    /// Returns a filter that accepts the keys which the caller may read now.
    pub fn key_filter(&self) -> impl Fn(&[u8]) -> bool + use<> {
        let rules = self.caller.rules();
        move |key| rules.as_ref().is_none_or(|rules| rules.allow(Need::Read(Scope::Keys, key)))
    }

    /// Returns whether a published message may be delivered to the caller.
    #[must_use]
    pub fn may_receive(&self, message: &Reply) -> bool {
        self.cache.is_none() || access::message_need(message).is_none_or(|need| self.may(need))
    }

    /// Returns whether the caller's token has been revoked. The port must then close the connection.
    #[must_use]
    pub fn is_revoked(&self) -> bool {
        self.caller.is_revoked()
    }

    /// Waits until the caller's token is revoked, which is forever if the caller has no token. Cancel safe.
    pub async fn wait_until_revoked(&self) {
        let _ = self.caller.unless_revoked(core::future::pending::<()>()).await;
    }

    /// Encodes the caller for the server that will execute `command`. Returns `None` if that server need not know the
    /// caller, because the rules cannot restrict the command any further.
    pub fn encode_for<R>(&mut self, command: &Command<R>) -> Option<Bytes> {
        access::unsupervised_need(command).filter(|need| !self.may(*need))?;
        self.encode()
    }

    fn encode(&mut self) -> Option<Bytes> {
        let Self { caller, cache: Some(cache), addr, .. } = self else { return None };
        refresh(caller, cache);
        let Rules { read_keys, write_keys, .. } = &*cache.rules;
        let encoded = cache.encoded.get_or_insert_with(|| {
            let fields = (caller.name(), *addr, read_keys.as_slice(), write_keys.as_slice());
            // Strings and addresses always serialize, and an empty result would be refused.
            serde_json::to_vec(&fields).unwrap_or_default().into()
        });
        Some(encoded.clone())
    }

    /// Decodes the caller of a command that another server has admitted. Its lines go to the audit log of `access`.
    ///
    /// # Errors
    ///
    /// The caller is in the format of a later version.
    pub fn decode(encoded: &[u8], access: &Access) -> Result<Self, Fault> {
        let (name, addr, read_keys, write_keys): EncodedCaller = serde_json::from_slice(encoded)
            .map_err(|_| "the leader cannot read the token's rules: finish the upgrade")?;
        let [read_keys, write_keys] = [read_keys, write_keys].map(Prefixes::new);
        let token = Token::new(name, Rules { read_keys, write_keys, ..Rules::default() });
        let mut decoded = Self::new(access, addr);
        decoded.set_caller(Caller::with_token(Arc::new(token), addr, access.audit.clone()));
        Ok(decoded)
    }

    /// Checks, audits and executes a command on a dataset. Lists contain only the keys that the caller may read.
    pub fn run(&mut self, dataset: &mut Dataset, ctx: &mut Context, words: &[Bytes]) -> Reply {
        let outcome = COMMANDS.find(words).and_then(|command| {
            self.authorize(command, words)?;
            self.record_changes(command, words);
            Ok(data::run_filtered(dataset, ctx, words, &self.key_filter()))
        });
        outcome.unwrap_or_else(Reply::Fault)
    }
}

impl Identity for RedisCaller {
    fn authenticate(
        &mut self,
        user: Option<&[u8]>,
        secret: &[u8],
        is_password: Option<bool>,
    ) -> Option<bool> {
        let caller = match is_password {
            None if !self.access.has_rules() => return None,
            Some(true) => Some(Caller::with_password(self.addr, self.access.audit.clone())),
            _ => self.access.authenticate(None, secret, self.addr),
        };
        // Libraries send the name `default` if they were given only a password.
        let user = user.filter(|user| *user != DEFAULT_NAME.as_bytes());
        let has_name = |caller: &Caller| user.is_none() || user == caller.name().map(str::as_bytes);
        let Some(caller) = caller.clone().filter(has_name) else {
            // The line omits the user name that the client has sent, because it may have been swapped with the secret.
            caller
                .unwrap_or_else(|| self.access.admit_anonymous(self.addr))
                .record_refusal("AUTH", None);
            return Some(false);
        };
        self.set_caller(caller);
        Some(true)
    }

    fn may(&self, need: RedisNeed<'_>) -> bool {
        self.cache.is_none() || convert_need(need).is_some_and(|need| self.caller.may(need))
    }
}

/// Checks a permission against the token's present rules, which may have grown since the snapshot was taken.
fn require(
    caller: &Caller,
    cache: &mut RuleCache,
    name: &str,
    need: RedisNeed<'_>,
) -> Result<(), Fault> {
    refresh(caller, cache);
    match convert_need(need) {
        Some(need) if caller.may(need) => Ok(()),
        Some(need) => caller
            .require(&operation(name), need)
            .map_err(|denied| Fault::new("NOPERM", denied.to_string())),
        None => {
            caller.record_refusal(&operation(name), None);
            Err(Fault::new("NOPERM", "no rule allows this command: it needs the Redis password"))
        }
    }
}

fn refresh(caller: &Caller, cache: &mut RuleCache) {
    if let Some(rules) = caller.rules().filter(|rules| !Arc::ptr_eq(rules, &cache.rules)) {
        *cache = RuleCache::new(rules);
    }
}

/// Returns `None` for a permission that no token can have.
const fn convert_need(need: RedisNeed<'_>) -> Option<Need<'_>> {
    Some(match need {
        RedisNeed::Read(key) => Need::Read(Scope::Keys, key),
        RedisNeed::Write(key) => Need::Write(Scope::Keys, key),
        RedisNeed::ReadSome => Need::ReadSome(Scope::Keys),
        RedisNeed::WriteSome => Need::WriteSome(Scope::Keys),
        RedisNeed::WriteAll => Need::Write(Scope::Keys, b""),
        RedisNeed::Status => Need::Status,
        RedisNeed::Operate => Need::Operate,
        _ => return None,
    })
}

/// Converts a command's name, such as `config|set`, to the audit log's operation `CONFIG SET`.
fn operation(name: &str) -> String {
    name.replace('|', " ").to_ascii_uppercase()
}
