//! Handlers of `/v1/kv`, Consul's key-value API: reading, writing and deleting keys, and locking them with a session.

use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use kv_common::access::{Need, Scope};
use kv_common::blocking::WAIT_MAX;
use kv_common::http_error::HttpError;
use kv_common::query::QueryParams;

use super::kv_pair::{KvPair, key_text};
use super::lock_queue::{LockStatus, LockWait, leave_queue, wait_for_lock};
use super::params;
use super::request::ApiRequest;
use super::response::{boolean, granted, ticket_used_up};
use super::shared_response::{PreparedResponse, ReadQuery};
use super::tickets::WriteTicket;
use super::topic_read::TopicData;
use crate::cell::request::Topic;
use crate::command::{
    Answer, Command, Condition, LockMode, Op, Outcome, Refusal, SessionId, Ticket, Token, VALUE_MAX,
};
use crate::state::State;

/// Query parameters of a read.
const GET_PARAMS: &[&str] = &[
    "recurse",
    "keys",
    "separator",
    "seperator",
    "raw",
    "index",
    "wait",
    "stale",
    "consistent",
    "fencing-token",
];
/// Query parameters of a write.
const PUT_PARAMS: &[&str] = &[
    "flags",
    "cas",
    "acquire",
    "release",
    "mode",
    "wait-in-line",
    "keep-place",
    "ephemeral",
    "fencing-token",
    "ticket",
];
/// Query parameters of a deletion.
const DELETE_PARAMS: &[&str] = &["recurse", "cas", "fencing-token", "ticket"];

/// Maximum size of all values in one response, in bytes.
const VALUES_LEN_MAX: usize = 64 << 20;

// ── Reading ─────────────────────────────────────────────────────────────────────────────────────────

/// Form of the response to a read: one record, all records with a prefix, or only their keys.
#[derive(Clone, Debug, PartialEq, Eq)]
enum KeyFormat {
    Record { is_raw: bool },
    Records,
    Names { separator: Option<String> },
}

/// A read of a key or prefix.
struct KeyQuery {
    format: KeyFormat,
    key: Bytes,
    /// The prefixes under `key` that the client has permission to read. Usually the list contains only `key` itself.
    readable: Vec<Bytes>,
    /// If set, the read succeeds only while the key's lock is held with this fencing token.
    token: Option<Token>,
}

impl ReadQuery for KeyQuery {
    fn prepare<'a>(&'a self, data: &'a TopicData) -> Result<PreparedResponse<'a>, HttpError> {
        if self.token.is_some_and(|token| !data.has_token(&self.key, token)) {
            return Err(stale_token());
        }
        self.format.prepare(data, &self.key, &self.readable)
    }

    fn is_filtered(&self) -> bool {
        self.readable.first() != Some(&self.key)
    }
}

impl KeyFormat {
    fn parse(key: &Bytes, params: &QueryParams) -> Result<Self, HttpError> {
        if params.has("keys") {
            // Consul once misspelt this parameter as `seperator`, and still accepts both spellings.
            let separator = params.text("separator")?.or(params.text("seperator")?);
            let separator = separator.filter(|separator| !separator.is_empty());
            return Ok(Self::Names { separator });
        }
        if params.has("recurse") {
            return Ok(Self::Records);
        }
        require_key(key)?;
        Ok(Self::Record { is_raw: params.has("raw") })
    }

    fn prepare<'a>(
        &'a self,
        data: &'a TopicData,
        key: &'a Bytes,
        readable: &'a [Bytes],
    ) -> Result<PreparedResponse<'a>, HttpError> {
        let is_empty =
            |state: &State| readable.iter().all(|part| state.keys(part).next().is_none());
        Ok(match (self, data) {
            (_, TopicData::Record(None)) => PreparedResponse::Missing,
            (Self::Record { is_raw: true }, TopicData::Record(Some(record))) => {
                PreparedResponse::Raw(record.value.clone())
            }
            (_, TopicData::Record(Some(record))) => {
                PreparedResponse::list(core::iter::once(Ok(Some(record))), |record, out| {
                    serde_json::to_writer(out, &KvPair::new(record))
                })
            }
            (Self::Names { .. }, TopicData::State(state)) => {
                // As in Consul, an empty store lists its keys as `[]`, not with a 404.
                if is_empty(state) && !key.is_empty() {
                    return Ok(PreparedResponse::Missing);
                }
                PreparedResponse::list(self.names(state, key, readable).map(Ok), |key, out| {
                    serde_json::to_writer(out, &key_text(key))
                })
            }
            (_, TopicData::State(state)) => {
                if is_empty(state) {
                    return Ok(PreparedResponse::Missing);
                }
                let mut budget = VALUES_LEN_MAX;
                let records = readable.iter().flat_map(|part| state.list(part));
                let records = records.map(move |record| {
                    budget = budget.checked_sub(record.value.len()).ok_or_else(too_long)?;
                    Ok(Some(record))
                });
                PreparedResponse::list(records, |record, out| {
                    serde_json::to_writer(out, &KvPair::new(record))
                })
            }
        })
    }

    /// Lists the names of the readable keys under the prefix.
    ///
    /// Each name is truncated after the first separator that follows the prefix, like a directory name. Several
    /// readable prefixes can lie in one directory, and the iterator yields `None` for such a duplicate.
    fn names<'a>(
        &'a self,
        state: &'a State,
        prefix: &'a Bytes,
        readable: &'a [Bytes],
    ) -> impl Iterator<Item = Option<Bytes>> + Send + 'a {
        let separator = match self {
            Self::Names { separator: Some(separator) } => separator.as_bytes(),
            _ => &[],
        };
        let mut last = Bytes::new();
        let names = readable.iter().flat_map(move |part| {
            let mut keys = state.keys_from(part);
            core::iter::from_fn(move || {
                let key = keys.next().filter(|key| key.starts_with(part))?;
                let Some(directory) = directory_of(key, prefix.len(), separator) else {
                    return Some(key.clone());
                };
                // Skip the other keys of the directory, which may be millions. The separator is UTF-8, so its last byte
                // is below 255.
                let mut behind = directory.to_vec();
                *behind.last_mut()? += 1;
                keys = state.keys_from(&behind);
                Some(directory)
            })
        });
        names.map(move |name| (core::mem::replace(&mut last, name.clone()) != name).then_some(name))
    }
}

/// Returns the start of `key` up to and including the first `separator` behind the prefix, if there is one.
fn directory_of(key: &Bytes, prefix_len: usize, separator: &[u8]) -> Option<Bytes> {
    if separator.is_empty() {
        return None;
    }
    let offset = key[prefix_len..].windows(separator.len()).position(|part| part == separator)?;
    Some(key.slice(..prefix_len + offset + separator.len()))
}

fn too_long() -> HttpError {
    let why = "the values have more than 64 MiB: ask for a longer prefix, or for ?keys";
    HttpError::new(StatusCode::PAYLOAD_TOO_LARGE, why)
}

/// Handles a read of a key or of a prefix.
pub(super) async fn get(request: ApiRequest<'_>) -> Result<Response, HttpError> {
    let params = request.params(GET_PARAMS)?;
    let ApiRequest { api, client, head, argument: key, .. } = request;
    let format = KeyFormat::parse(&key, &params)?;
    let token = params.optional_number("fencing-token")?;
    let is_list = !matches!(format, KeyFormat::Record { .. });
    // A fencing token is checked against the lock on the key that equals the prefix. With a fencing token, the client
    // therefore needs permission to read that key, not just some of the keys under it.
    let readable = if is_list && token.is_none() {
        client.readable_prefixes(&key)?
    } else {
        client.require(Need::Read(Scope::Keys, &key))?;
        vec![key.clone()]
    };
    // This request copies all keys, as a backup does.
    if matches!(format, KeyFormat::Records) && key.is_empty() && !params.has("index") {
        client.record_key_change(&key, true);
    }
    let topic =
        if is_list { Topic::Prefix(common_prefix(&readable)) } else { Topic::Key(key.clone()) };
    let query = KeyQuery { format, key, readable, token };
    api.queries.respond(head.uri.path(), &params, topic, &query).await
}

/// Returns the longest common prefix of the `sorted` prefixes.
///
/// If a client may read only part of a listing, its blocking query watches this narrower prefix. Changes to keys that
/// the client cannot see then wake the query less often.
fn common_prefix(sorted: &[Bytes]) -> Bytes {
    let Some((first, last)) = sorted.first().zip(sorted.last()) else { return Bytes::new() };
    first.slice(..first.iter().zip(last).take_while(|(one, other)| one == other).count())
}

fn stale_token() -> HttpError {
    let why = "the lock of this key is not held with this token: its client must stop";
    HttpError::new(StatusCode::PRECONDITION_FAILED, why)
}

fn require_key(key: &Bytes) -> Result<(), HttpError> {
    if key.is_empty() {
        Err(HttpError::bad_request("Missing key name: /v1/kv/KEY"))
    } else {
        Ok(())
    }
}

// ── Writing ─────────────────────────────────────────────────────────────────────────────────────────

/// A write or deletion of a key.
#[derive(Debug, PartialEq, Eq)]
struct KeyWrite {
    steps: Vec<Op>,
    ticket: Option<Ticket>,
    /// Set if the request waits in the lock's queue.
    waits: Option<LockWait>,
    /// For a release, the session to remove from the lock's queue if it turns out not to hold the lock.
    releases: Option<SessionId>,
}

/// Result of a write.
#[derive(Debug, PartialEq, Eq)]
enum WriteResult {
    Applied,
    NotApplied,
    Granted(Token),
    /// The session is still queued for the lock, and the client must repeat its request.
    Queued,
}

impl KeyWrite {
    fn new(key: &Bytes, step: Op, params: &QueryParams) -> Result<Self, HttpError> {
        let token = params.optional_number("fencing-token")?;
        let fence = token.map(|token| Op::Check(key.clone(), Condition::Token(token)));
        Ok(Self {
            steps: fence.into_iter().chain([step]).collect(),
            ticket: params::ticket(params)?,
            waits: None,
            releases: None,
        })
    }

    /// Parses a `PUT`.
    fn put(key: &Bytes, value: Bytes, params: &QueryParams) -> Result<Self, HttpError> {
        require_key(key)?;
        if ["cas", "acquire", "release"].into_iter().filter(|name| params.has(name)).count() > 1 {
            return Err(HttpError::bad_request(
                "Conflicting flags: cas, acquire and release exclude each other",
            ));
        }
        // As in Consul, a write without `flags` resets them to 0.
        let flags = Some(params.optional_number("flags")?.unwrap_or_default());
        let (key, owner) = (key.clone(), params::session(params, "ephemeral")?);
        let acquires = params::session(params, "acquire")?;
        let releases = params::session(params, "release")?;
        if owner.is_some() && (acquires.is_some() || releases.is_some()) {
            let why = "?ephemeral is for keys without a lock: a locked key is deleted with its session if the session's Behavior is delete";
            return Err(HttpError::bad_request(why));
        }
        let timeout = params.duration("wait-in-line")?.map(|timeout| timeout.min(WAIT_MAX));
        let mode = params.text("mode")?;
        let keeps_value = mode.as_deref() == Some("keep");
        if keeps_value && (!value.is_empty() || params.has("flags")) {
            let why = "?mode=keep does not write the key: send no value and no flags";
            return Err(HttpError::bad_request(why));
        }
        let has_lock_mode = mode.is_some() && !(keeps_value && releases.is_some());
        if acquires.is_none() && (timeout.is_some() || has_lock_mode) {
            return Err(HttpError::bad_request("?mode and ?wait-in-line need ?acquire=SESSION"));
        }
        let keeps_position = params.boolean("keep-place")? == Some(true);
        if keeps_position && timeout.is_none() {
            return Err(HttpError::bad_request("?keep-place needs ?wait-in-line=TIME"));
        }
        let step = if let Some(session) = acquires {
            let (mode, stored) = match mode.as_deref() {
                None | Some("write") => (LockMode::Write, Some(value)),
                Some("keep") => (LockMode::Write, None),
                Some("read") if value.is_empty() => (LockMode::Read, None),
                Some("read") => {
                    return Err(HttpError::bad_request(
                        "a read lock cannot write the key: send no value",
                    ));
                }
                Some(_) => return Err(HttpError::bad_request("?mode is keep, read or write")),
            };
            let flags = flags.filter(|_| stored.is_some());
            let waits = timeout.is_some();
            Op::Acquire { key: key.clone(), session, mode, waits, value: stored, flags }
        } else if let Some(session) = releases {
            let (value, flags) = if keeps_value { (None, None) } else { (Some(value), flags) };
            Op::Release { key: key.clone(), session, value, flags }
        } else {
            let condition = match params.optional_number("cas")? {
                None => Condition::Always,
                Some(0) => Condition::Absent,
                Some(index) => Condition::Modified(index),
            };
            Op::Set { key: key.clone(), value, flags, condition, owner }
        };
        let wait = |(session, timeout)| LockWait { session, timeout, keeps_position };
        let waits = acquires.zip(timeout).map(wait);
        // A release with a fencing token applies only to a lock that is held. It never removes a queued session.
        let releases = releases.filter(|_| !params.has("fencing-token"));
        Ok(Self { waits, releases, ..Self::new(&key, step, params)? })
    }

    /// Parses a `DELETE`.
    fn delete(key: &Bytes, params: &QueryParams) -> Result<Self, HttpError> {
        let step = match (params.has("recurse"), params.optional_number("cas")?) {
            (true, Some(_)) => {
                return Err(HttpError::bad_request(
                    "Conflicting flags: recurse and cas exclude each other",
                ));
            }
            (true, None) => Op::DeleteTree(key.clone()),
            (false, cas) => {
                require_key(key)?;
                Op::Delete(key.clone(), cas.map_or(Condition::Always, Condition::Modified))
            }
        };
        Self::new(key, step, params)
    }
}

/// Converts the outcome of a write into its result.
///
/// A conflict that Consul's clients handle by retrying is reported as the response `false`, not as an HTTP error.
fn write_result(outcome: &Outcome) -> Result<WriteResult, HttpError> {
    match outcome {
        Outcome::Done(answers) => Ok(match answers.last() {
            Some(&Answer::Granted(token)) => WriteResult::Granted(token),
            Some(Answer::Waits) => WriteResult::Queued,
            _ => WriteResult::Applied,
        }),
        Outcome::Refused(refusals) => {
            let is_retryable = |refusal: Refusal| {
                matches!(refusal, Refusal::Changed | Refusal::Locked | Refusal::NotHeld)
            };
            match refusals.first() {
                Some(&(_, refusal)) if !is_retryable(refusal) => Err(refusal.into()),
                _ => Ok(WriteResult::NotApplied),
            }
        }
        Outcome::Forgotten | Outcome::BatchReply(_) => Err(ticket_used_up()),
    }
}

/// Handles a write of a key, which may also acquire or release its lock.
pub(super) async fn put(mut request: ApiRequest<'_>) -> Result<Response, HttpError> {
    let params = request.write_params(PUT_PARAMS)?;
    let value = request.read_body(VALUE_MAX).await?;
    let change = KeyWrite::put(&request.argument, value, &params)?;
    write(request, change).await
}

/// Handles the deletion of a key or of a prefix.
pub(super) async fn delete(request: ApiRequest<'_>) -> Result<Response, HttpError> {
    let change = KeyWrite::delete(&request.argument, &request.write_params(DELETE_PARAMS)?)?;
    write(request, change).await
}

async fn write(request: ApiRequest<'_>, write: KeyWrite) -> Result<Response, HttpError> {
    let (api, client, key) = (request.api, request.client, &request.argument);
    let KeyWrite { steps, ticket, waits, releases } = write;
    let ticket = WriteTicket::read(&request, ticket)?;
    client.require_sessions(&api.handle, &steps).await?;
    let is_recursive = steps.iter().any(|step| matches!(step, Op::DeleteTree(_)));
    let command = Command::Txn(steps);
    command.check()?;
    client.record_key_change(key, is_recursive);
    let outcome = api.handle.write(ticket.date(command), ticket.ticket).await?;
    let write_result = match (write_result(&outcome)?, waits, releases) {
        (WriteResult::Queued, Some(wait), _) => {
            let _permit = api.queries.wait_permit()?;
            match wait_for_lock(&api.handle, client, key, wait).await? {
                LockStatus::Granted(token) => WriteResult::Granted(token),
                LockStatus::Queued => WriteResult::Queued,
                LockStatus::NotHeld => WriteResult::NotApplied,
            }
        }
        // A queued session does not hold the lock, so a release takes it out of the queue.
        (WriteResult::NotApplied, _, Some(session)) => {
            match leave_queue(&api.handle, key, session).await? {
                Some(_) => {
                    let step = Op::Release { key: key.clone(), session, value: None, flags: None };
                    api.handle.write(Command::Txn(vec![step]), None).await?;
                    WriteResult::Applied
                }
                None => WriteResult::NotApplied,
            }
        }
        (write_result, ..) => write_result,
    };
    Ok(match write_result {
        WriteResult::Applied => boolean(true),
        WriteResult::NotApplied => boolean(false),
        WriteResult::Granted(token) => granted(token),
        WriteResult::Queued => (StatusCode::ACCEPTED, boolean(false)).into_response(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Entry;

    const ID: &str = "00000000-0000-0000-0000-000000000001";

    fn put(params: &str, value: &'static str) -> Result<KeyWrite, String> {
        let params = params::parse(Some(params), PUT_PARAMS).unwrap();
        let write = KeyWrite::put(&"k".into(), value.into(), &params);
        write.map_err(|refused| refused.text)
    }

    fn step(params: &str) -> Op {
        put(params, "v").unwrap().steps.pop().unwrap()
    }

    #[test]
    fn a_value_is_stored_on_a_condition() {
        for (params, condition) in [
            ("", Condition::Always),
            ("cas=0", Condition::Absent),
            ("cas=7", Condition::Modified(7)),
        ] {
            let (key, value, flags) = ("k".into(), "v".into(), Some(0));
            assert_eq!(
                step(params),
                Op::Set { key, value, flags, condition, owner: None },
                "{params}"
            );
        }
        let fenced = put("fencing-token=5", "v").unwrap();
        assert_eq!(fenced.steps[0], Op::Check("k".into(), Condition::Token(5)));
        assert_eq!(fenced.steps.len(), 2);
    }

    #[test]
    fn a_lock_is_tried_once_unless_the_client_asks_to_queue() {
        let waits = |params: &str| match step(params) {
            Op::Acquire { waits, .. } => waits,
            other => panic!("{other:?}"),
        };
        // Consul's clients may add `wait` to every request, although it concerns only reads.
        assert!(!waits(&format!("acquire={ID}&wait=10s")));
        assert!(waits(&format!("acquire={ID}&wait-in-line=10s")));
        let long = put(&format!("acquire={ID}&wait-in-line=9999999h"), "").unwrap();
        let wait = LockWait { session: SessionId(1), timeout: WAIT_MAX, keeps_position: false };
        assert_eq!(long.waits, Some(wait));
    }

    #[test]
    fn a_read_lock_does_not_write_the_key() {
        let params = format!("acquire={ID}&mode=read");
        let write = put(&params, "").unwrap();
        let stored = |op: &Op| matches!(op, Op::Acquire { value, flags, .. } if value.is_some() || flags.is_some());
        assert!(!write.steps.iter().any(stored), "{write:?}");
        assert!(put(&params, "v").unwrap_err().contains("no value"));
    }

    #[test]
    fn conflicting_parameters_are_refused() {
        for (params, hint) in [
            (format!("acquire={ID}&release={ID}"), "exclude"),
            (format!("acquire={ID}&cas=1"), "exclude"),
            (format!("acquire={ID}&ephemeral={ID}"), "Behavior"),
            ("mode=read".to_owned(), "acquire"),
            ("mode=keep".to_owned(), "acquire"),
            (format!("release={ID}&mode=keep&flags=1"), "no flags"),
            (format!("acquire={ID}&keep-place"), "wait-in-line"),
            (format!("acquire={ID}&mode=both"), "read or write"),
            ("flags=-1".to_owned(), "whole number"),
        ] {
            let why = put(&params, "").unwrap_err();
            assert!(why.contains(hint), "{params}: {why}");
        }
    }

    #[test]
    fn names_are_cut_after_the_separator() {
        let mut state = State::default();
        let set = |key: &'static str| Op::Set {
            key: key.into(),
            value: Bytes::new(),
            flags: None,
            condition: Condition::Always,
            owner: None,
        };
        let command = Command::Txn(["a/1", "a/b/2", "a/b/3", "a/c", "a0", "b"].map(set).into());
        state.apply(1, &Entry { ticket: None, command }, &mut Vec::new());
        let names = |prefix: &'static str, params: &str| {
            let (key, params) =
                (Bytes::from(prefix), params::parse(Some(params), GET_PARAMS).unwrap());
            let format = KeyFormat::parse(&key, &params).unwrap();
            format.names(&state, &key, core::slice::from_ref(&key)).flatten().collect::<Vec<_>>()
        };
        assert_eq!(names("a/", "keys"), ["a/1", "a/b/2", "a/b/3", "a/c"]);
        assert_eq!(names("a/", "keys&separator=/"), ["a/1", "a/b/", "a/c"]);
        assert_eq!(names("", "keys&separator=/"), ["a/", "a0", "b"]);
        assert_eq!(names("a/", "keys&separator=b/"), ["a/1", "a/b/", "a/c"]);
        let (format, root) = (KeyFormat::Names { separator: Some("/".into()) }, Bytes::new());
        let examined = format.names(&state, &root, core::slice::from_ref(&root)).count();
        assert_eq!(examined, 3, "only one key of each directory is read");
        let readable = ["a/b/", "a/c", "b"].map(Bytes::from);
        assert_eq!(
            format.names(&state, &root, &readable).flatten().collect::<Vec<_>>(),
            ["a/", "b"]
        );
    }
}
