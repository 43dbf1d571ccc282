//! Handler of `/v1/txn`, Consul's transaction API, which applies several operations on keys atomically.
//!
//! Each operation in the request has a verb, such as `set` or `cas`. The handler translates each operation into one or
//! more *steps* of type [`Op`], which the state machine executes.

use axum::http::StatusCode;
use axum::response::Response;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use kv_common::access::{Need, Scope};
use kv_common::consul::json;
use kv_common::http_error::HttpError;
use serde::de::{Error as _, IgnoredAny};
use serde::{Deserialize, Deserializer, Serialize};

use super::json_body::{self, OnlyDefault};
use super::kv_pair::{KvPair, key_text};
use super::params::{self, parse_session_id};
use super::permissions::Permissions;
use super::request::ApiRequest;
use super::response::ticket_used_up;
use super::tickets::WriteTicket;
use super::topic_read::staleness;
use crate::cell::Cell;
use crate::command::{Answer, Command, Condition, LockMode, Op, Outcome, Refusal, TXN_BYTES_MAX};

/// Query parameters of a transaction.
const PARAMS: &[&str] = &["stale", "consistent", "ticket"];

/// Maximum length of the body in bytes, with room for base64 and field names.
pub(super) const BODY_MAX: usize = 2 * TXN_BYTES_MAX;
/// Maximum number of operations, as in Consul.
const STEPS_MAX: usize = 128;

// ── Requests ────────────────────────────────────────────────────────────────────────────────────────

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct TxnOperation {
    kv: Option<KvOperation>,
    node: Option<IgnoredAny>,
    service: Option<IgnoredAny>,
    check: Option<IgnoredAny>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct KvOperation {
    verb: String,
    key: String,
    #[serde(default, deserialize_with = "base64")]
    value: Bytes,
    #[serde(default)]
    flags: u64,
    #[serde(default)]
    index: u64,
    #[serde(default)]
    session: String,
    #[serde(default, rename = "namespace")]
    _namespace: OnlyDefault,
    #[serde(default, rename = "partition")]
    _partition: OnlyDefault,
}

fn base64<'de, D: Deserializer<'de>>(value: D) -> Result<Bytes, D::Error> {
    let text: Option<String> = Option::deserialize(value)?;
    let bytes = text.map(|text| BASE64_STANDARD.decode(text)).transpose();
    bytes.map(|bytes| bytes.unwrap_or_default().into()).map_err(D::Error::custom)
}

/// Determines what an [`Op`] adds to the response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ResultFormat {
    Nothing,
    Record,
    RecordWithoutValue,
    /// The key's record, or only the key's name if there is no record.
    RecordOrKey,
}

/// A transaction translated into steps. Each step remembers the index of the client's operation that it came from.
#[derive(Debug, PartialEq, Eq)]
struct TxnPlan {
    ops: Vec<Op>,
    origins: Vec<(usize, ResultFormat)>,
}

impl TxnPlan {
    fn parse(body: &[u8]) -> Result<Self, HttpError> {
        let steps: Vec<TxnOperation> = json_body::parse(body)
            .map_err(|error| HttpError::bad_request(format!("Failed to parse body: {error}")))?;
        if steps.len() > STEPS_MAX {
            let why =
                format!("Transaction contains too many operations ({} > {STEPS_MAX})", steps.len());
            return Err(HttpError::new(StatusCode::PAYLOAD_TOO_LARGE, why));
        }
        let mut plan = Self { ops: Vec::new(), origins: Vec::new() };
        for (position, step) in steps.into_iter().enumerate() {
            let is_other = step.node.is_some() || step.service.is_some() || step.check.is_some();
            let kv = step.kv.filter(|_| !is_other);
            let only_kv = || {
                HttpError::bad_request(format!(
                    "operation {position} is not KV: a cell has only keys"
                ))
            };
            for (op, format) in kv.ok_or_else(only_kv)?.translate()? {
                plan.ops.push(op);
                plan.origins.push((position, format));
            }
        }
        Ok(plan)
    }

    /// Checks the client's permission for every step, so that a forbidden transaction is rejected before any step runs.
    ///
    /// A step that lists a prefix is replaced by one step for each part of that prefix that the client may read.
    fn restrict(self, client: &Permissions) -> Result<Self, HttpError> {
        let mut plan = Self { ops: Vec::new(), origins: Vec::new() };
        for (op, origin) in self.ops.into_iter().zip(self.origins) {
            match &op {
                Op::List(prefix) => {
                    plan.ops.extend(client.readable_prefixes(prefix)?.into_iter().map(Op::List));
                }
                _ => {
                    client.require(need_of(&op))?;
                    plan.ops.push(op);
                }
            }
            plan.origins.resize(plan.ops.len(), origin);
        }
        Ok(plan)
    }

    /// Writes a line to the audit log for each step that changes something.
    fn record_changes(&self, client: &Permissions) {
        for op in &self.ops {
            if let Need::Write(_, key) = need_of(op) {
                client.record_key_change(key, matches!(op, Op::DeleteTree(_)));
            }
        }
    }

    fn is_read_only(&self) -> bool {
        let reads =
            |op: &Op| matches!(op, Op::Get(_) | Op::List(_) | Op::Check(..) | Op::CheckSession(_));
        self.ops.iter().all(reads)
    }
}

/// Returns the permission that a step needs.
fn need_of(op: &Op) -> Need<'_> {
    match op {
        Op::Get(key) | Op::List(key) | Op::Check(key, _) => Need::Read(Scope::Keys, key),
        // No verb is translated into this step. The step would reveal whether an arbitrary session exists, so it
        // requires permission to read all keys.
        Op::CheckSession(_) => Need::Read(Scope::Keys, b""),
        Op::Set { key, .. }
        | Op::Delete(key, _)
        | Op::DeleteTree(key)
        | Op::Acquire { key, .. }
        | Op::Release { key, .. } => Need::Write(Scope::Keys, key),
    }
}

impl KvOperation {
    /// Translates one operation into steps. Some verbs need two steps, of which the second reads the first's result.
    fn translate(self) -> Result<Vec<(Op, ResultFormat)>, HttpError> {
        use ResultFormat::{Nothing, RecordOrKey, RecordWithoutValue};
        let Self { verb, key, value, flags, index, session: id, .. } = self;
        let key = Bytes::from(key);
        let check = |condition, format| {
            vec![(Op::Check(key.clone(), condition), Nothing), (Op::Get(key.clone()), format)]
        };
        let set = |condition| {
            let (key, value) = (key.clone(), value.clone());
            vec![(
                Op::Set { key, value, flags: Some(flags), condition, owner: None },
                RecordWithoutValue,
            )]
        };
        Ok(match verb.as_str() {
            "set" => set(Condition::Always),
            "cas" if index == 0 => set(Condition::Absent),
            "cas" => set(Condition::Modified(index)),
            "lock" => {
                let (session, value, flags) = (parse_session_id(&id)?, Some(value), Some(flags));
                let key = key.clone();
                let mode = LockMode::Write;
                let acquire =
                    Op::Acquire { key: key.clone(), session, mode, waits: false, value, flags };
                vec![(acquire, Nothing), (Op::Get(key), RecordWithoutValue)]
            }
            "unlock" => {
                let (session, value, flags) = (parse_session_id(&id)?, Some(value), Some(flags));
                let release = Op::Release { key: key.clone(), session, value, flags };
                vec![(release, Nothing), (Op::Get(key), RecordWithoutValue)]
            }
            "get" => check(Condition::Present, ResultFormat::Record),
            "get-or-empty" => vec![(Op::Get(key), RecordOrKey)],
            "get-tree" => vec![(Op::List(key), ResultFormat::Record)],
            "check-index" => check(Condition::Modified(index), RecordWithoutValue),
            "check-session" => check(Condition::HeldBy(parse_session_id(&id)?), RecordWithoutValue),
            "check-not-exists" => vec![(Op::Check(key, Condition::Absent), Nothing)],
            "delete" => vec![(Op::Delete(key, Condition::Always), Nothing)],
            "delete-cas" => vec![(Op::Delete(key, Condition::Modified(index)), Nothing)],
            "delete-tree" => vec![(Op::DeleteTree(key), Nothing)],
            _ => {
                let why = format!(
                    "unknown KV verb {verb:?}: there are set, cas, lock, unlock, get, get-or-empty, get-tree, \
                     check-index, check-session, check-not-exists, delete, delete-cas, delete-tree"
                );
                return Err(HttpError::bad_request(why));
            }
        })
    }
}

// ── Responses ───────────────────────────────────────────────────────────────────────────────────────

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct TxnResponse<'a> {
    results: Option<Vec<TxnResult<'a>>>,
    errors: Option<Vec<TxnError>>,
}

#[derive(Debug, Serialize)]
struct TxnResult<'a> {
    #[serde(rename = "KV")]
    kv: KvPair<'a>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct TxnError {
    op_index: usize,
    what: String,
}

impl<'a> TxnResponse<'a> {
    fn done(plan: &'a TxnPlan, answers: &'a [Answer]) -> Self {
        let mut results = Vec::new();
        for ((op, (_, format)), answer) in plan.ops.iter().zip(&plan.origins).zip(answers) {
            let Answer::Records(records) = answer else { continue };
            let result = records.iter().filter_map(|record| match format {
                ResultFormat::Nothing => None,
                ResultFormat::Record | ResultFormat::RecordOrKey => Some(KvPair::new(record)),
                ResultFormat::RecordWithoutValue => Some(KvPair::without_value(record)),
            });
            results.extend(result.map(|kv| TxnResult { kv }));
            if let (ResultFormat::RecordOrKey, true, Op::Get(key)) =
                (format, records.is_empty(), op)
            {
                results.push(TxnResult { kv: KvPair::missing(key) });
            }
        }
        Self { results: Some(results), errors: None }
    }

    fn refused(plan: &TxnPlan, refusals: &[(usize, Refusal)]) -> Self {
        let failure = |&(op, refusal): &(usize, Refusal)| TxnError {
            op_index: plan.origins.get(op).map_or(0, |&(position, _)| position),
            what: plan
                .ops
                .get(op)
                .map_or_else(|| refusal.to_string(), |op| describe_failure(op, refusal)),
        };
        Self { results: None, errors: Some(refusals.iter().map(failure).collect()) }
    }
}

/// Describes why an operation failed.
fn describe_failure(op: &Op, refusal: Refusal) -> String {
    let (Op::Check(key, condition) | Op::Set { key, condition, .. } | Op::Delete(key, condition)) =
        op
    else {
        return if refusal == Refusal::NoSession {
            format!("invalid session: {refusal}")
        } else {
            refusal.to_string()
        };
    };
    let why = match (refusal, condition) {
        (Refusal::Changed, Condition::Present) => "it doesn't exist".to_owned(),
        (Refusal::Changed, Condition::Absent) => "it exists".to_owned(),
        (Refusal::Changed, _) => "index is stale".to_owned(),
        _ => refusal.to_string(),
    };
    format!("key {:?}: {why}", key_text(key))
}

/// Responds as Consul does: 200 if all operations were applied, 409 if none was.
fn respond(plan: &TxnPlan, outcome: &Outcome) -> Result<Response, HttpError> {
    match outcome {
        Outcome::Done(answers) => Ok(json(&TxnResponse::done(plan, answers))),
        Outcome::Refused(refusals) => {
            let mut response = json(&TxnResponse::refused(plan, refusals));
            *response.status_mut() = StatusCode::CONFLICT;
            Ok(response)
        }
        Outcome::Forgotten | Outcome::BatchReply(_) => Err(ticket_used_up()),
    }
}

/// Handles `/v1/txn`.
pub(super) async fn handle(mut request: ApiRequest<'_>) -> Result<Response, HttpError> {
    let (params, handle, client) =
        (request.write_params(PARAMS)?, &request.api.handle, request.client);
    let plan = TxnPlan::parse(&request.read_body(BODY_MAX).await?)?.restrict(client)?;
    let command = Command::Txn(plan.ops.clone());
    command.check()?;
    let ticket = WriteTicket::read(&request, params::ticket(&params)?)?;
    if plan.is_read_only() {
        let freshness = params::freshness(&params)?;
        let ops = plan.ops.clone();
        let has_list = ops.iter().any(|op| matches!(op, Op::List(_)));
        let read = move |cell: &Cell| {
            let (staleness, state) = (staleness(cell, freshness), cell.state());
            // A list may be long, so it is read from a copy of the state while the server keeps running.
            (staleness, if has_list { Err(state.clone()) } else { Ok(state.read(&ops)) })
        };
        let (staleness, result) = handle.read_data(freshness, read).await?;
        let outcome = result.unwrap_or_else(|state| state.read(&plan.ops));
        let outcome = outcome.unwrap_or(Outcome::Forgotten);
        return respond(&plan, &outcome).map(|response| staleness.add_to(response));
    }
    client.require_sessions(handle, &plan.ops).await?;
    plan.record_changes(client);
    let mut outcome = handle.write(ticket.date(command), ticket.ticket).await?;
    if ticket.ticket.is_some() {
        hide_unreadable(&mut outcome, client);
    }
    respond(&plan, &outcome)
}

/// Removes the records that the client may not read from the outcome.
///
/// Checking the steps beforehand is not enough. A request with a ticket (a deduplication ID) may return the stored
/// outcome of an earlier transaction, which may have run while the client's token had more permissions.
fn hide_unreadable(outcome: &mut Outcome, client: &Permissions) {
    let Outcome::Done(answers) = outcome else { return };
    for answer in answers {
        if let Answer::Records(records) = answer {
            records.retain(|record| client.may_read(&record.key));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{Entry, SessionId, SessionSpec};
    use crate::state::State;

    const ID: &str = "00000000-0000-0000-0000-000000000001";

    fn state() -> State {
        let mut state = State::default();
        let spec = SessionSpec {
            name: Bytes::new(),
            node: Bytes::new(),
            ends_with_node: false,
            ttl: None,
            lock_delay: core::time::Duration::ZERO,
            deletes_locked: false,
        };
        let command = Command::OpenSession(SessionId(1), spec);
        state.apply(1, &Entry { ticket: None, command }, &mut Vec::new());
        state
    }

    /// Applies a transaction, and returns the response's status and body.
    fn run(state: &mut State, steps: &str) -> (u16, serde_json::Value) {
        let plan = TxnPlan::parse(steps.as_bytes()).unwrap();
        let outcome = if plan.is_read_only() {
            state.read(&plan.ops).unwrap()
        } else {
            let command = Command::Txn(plan.ops.clone());
            state.apply(state.applied() + 1, &Entry { ticket: None, command }, &mut Vec::new())
        };
        let report = match &outcome {
            Outcome::Done(answers) => TxnResponse::done(&plan, answers),
            Outcome::Refused(refusals) => TxnResponse::refused(&plan, refusals),
            Outcome::Forgotten | Outcome::BatchReply(_) => panic!("no ticket"),
        };
        let status = respond(&plan, &outcome).unwrap().status().as_u16();
        (status, serde_json::to_value(report).unwrap())
    }

    #[test]
    fn every_verb_answers_as_in_consul() {
        let mut state = state();
        let steps = format!(
            r#"[{{"KV":{{"Verb":"check-not-exists","Key":"a"}}}},
                {{"KV":{{"Verb":"set","Key":"a","Value":"aGVsbG8=","Flags":7}}}},
                {{"KV":{{"Verb":"cas","Key":"b","Value":null,"Index":0}}}},
                {{"KV":{{"Verb":"lock","Key":"l","Session":"{ID}"}}}},
                {{"KV":{{"Verb":"check-session","Key":"l","Session":"{ID}"}}}},
                {{"KV":{{"Verb":"get","Key":"a"}},"Node":null,"Service":null,"Check":null}}]"#
        );
        let (status, done) = run(&mut state, &steps);
        assert_eq!((status, &done["Errors"]), (200, &serde_json::Value::Null), "{done}");
        let results = done["Results"].as_array().unwrap();
        let result: Vec<_> =
            results.iter().map(|result| (&result["KV"]["Key"], &result["KV"]["Value"])).collect();
        let null = &serde_json::Value::Null;
        assert_eq!(
            result,
            [
                (&"a".into(), null),
                (&"b".into(), null),
                (&"l".into(), null),
                (&"l".into(), null),
                (&"a".into(), &"aGVsbG8=".into())
            ]
        );
        assert_eq!(results[2]["KV"]["Session"], ID);

        let reads = r#"[{"KV":{"Verb":"get-or-empty","Key":"x"}},{"KV":{"Verb":"get-tree","Key":""}},
                        {"KV":{"Verb":"check-index","Key":"a","Index":2}}]"#;
        let (status, read) = run(&mut state, reads);
        let keys: Vec<_> =
            read["Results"].as_array().unwrap().iter().map(|result| &result["KV"]["Key"]).collect();
        assert_eq!(
            (status, keys),
            (
                200,
                vec!["x", "a", "b", "l", "a"]
                    .into_iter()
                    .map(Into::into)
                    .collect::<Vec<serde_json::Value>>()
                    .iter()
                    .collect()
            )
        );

        let rest = format!(
            r#"[{{"KV":{{"Verb":"unlock","Key":"l","Session":"{ID}"}}}},{{"KV":{{"Verb":"delete","Key":"l"}}}},
                {{"KV":{{"Verb":"delete-cas","Key":"a","Index":2}}}},{{"KV":{{"Verb":"delete-tree","Key":"b"}}}}]"#
        );
        assert_eq!(run(&mut state, &rest).0, 200);
        assert_eq!(state.keys(b"").count(), 0);
    }

    #[test]
    fn a_failed_operation_is_reported_with_its_index_in_the_request() {
        let steps = r#"[{"KV":{"Verb":"set","Key":"a"}},{"KV":{"Verb":"get","Key":"x"}},{"KV":{"Verb":"cas","Key":"a","Index":9}}]"#;
        let (status, failed) = run(&mut state(), steps);
        assert_eq!((status, &failed["Results"]), (409, &serde_json::Value::Null));
        let errors = &failed["Errors"];
        assert_eq!((&errors[0]["OpIndex"], &errors[1]["OpIndex"]), (&1.into(), &2.into()));
        assert!(errors[0]["What"].as_str().unwrap().contains("doesn't exist"));
        assert!(errors[1]["What"].as_str().unwrap().contains("stale"));
    }

    #[test]
    fn malformed_transactions_are_refused() {
        let why = |body: &str| TxnPlan::parse(body.as_bytes()).unwrap_err().text;
        assert!(why("{").contains("Failed to parse body"));
        assert!(why(r#"[{"KV":{"Verb":"append","Key":"a"}}]"#).contains("check-not-exists"));
        assert!(
            why(r#"[{"KV":{"Verb":"set","Key":"a","Value":"%"}}]"#).contains("Failed to parse")
        );
        assert!(why(r#"[{"KV":{"Verb":"lock","Key":"a"}}]"#).contains("/v1/session/create"));
        assert!(why(r#"[{"Node":{"Verb":"set"}}]"#).contains("only keys"));
        assert!(why(r#"[{"kv":{"verb":"cas","key":"a","idx":5}}]"#).contains("`idx`"));
        let many = vec![r#"{"KV":{"Verb":"get","Key":"a"}}"#; 129].join(",");
        assert!(why(&format!("[{many}]")).contains("129 > 128"));
    }
}
