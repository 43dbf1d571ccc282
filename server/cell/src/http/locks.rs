//! Handler of `/v1/locks`, which lists each lock with the sessions that hold it or wait for it, and for how long.

use std::collections::{BTreeMap, BTreeSet};

use axum::response::Response;
use bytes::Bytes;
use kv_common::consul::json;
use kv_common::http_error::HttpError;
use serde::Serialize;

use super::index_ages::{Age, IndexAges};
use super::kv_pair::key_text;
use super::permissions::Permissions;
use super::request::ApiRequest;
use crate::cell::Cell;
use crate::command::{LockMode, SessionId};
use crate::state::State;

/// Maximum number of locks in a response. If there are more, those with the smallest keys are listed.
const LOCKS_MAX: usize = 200;
/// Maximum number of holders, and of queued sessions, that are listed per lock.
const SESSIONS_MAX: usize = 20;
/// Maximum number of characters shown of a lock's value.
const VALUE_CHARS_MAX: usize = 200;

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct LockList {
    locks: Vec<LockInfo>,
    /// Number of locks that are not listed.
    left_out: usize,
    /// Whether the client's token does not cover all keys. This depends only on the rules, so it reveals no lock.
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    hides_keys: bool,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct LockInfo {
    key: String,
    /// Start of the key's value, where holders often identify themselves.
    value: String,
    is_shared: bool,
    /// The sessions that hold the lock. Empty during the lock delay that follows the expiry of the last holder.
    holders: Vec<LockSession>,
    /// The first sessions in the lock's queue.
    #[serde(rename = "Line")]
    queue: Vec<LockSession>,
    /// Total number of holders.
    held: usize,
    waiting: usize,
}

/// A session that holds a lock or is queued for it.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct LockSession {
    session: String,
    name: String,
    node: String,
    #[serde(flatten)]
    age: Age,
}

/// Responds with the locks whose keys the client may read.
pub(super) async fn handle(request: ApiRequest<'_>) -> Result<Response, HttpError> {
    let freshness = request.freshness()?;
    let copy = |cell: &Cell| cell.state().clone();
    let state = request.api.handle.read_data(freshness, copy).await?;
    Ok(json(&LockList::new(&state, &request.api.index_ages, request.client)))
}

impl LockList {
    fn new(state: &State, index_ages: &IndexAges, client: &Permissions) -> Self {
        let mut keys = BTreeSet::new();
        for (_, session) in state.sessions() {
            let locked = session.holds.iter().chain(session.waits.keys());
            keys.extend(locked.filter(|key| client.may_read(key)));
        }
        let left_out = keys.len().saturating_sub(LOCKS_MAX);
        let mut queues: BTreeMap<_, BTreeMap<u64, SessionId>> =
            keys.into_iter().take(LOCKS_MAX).map(|key| (key, BTreeMap::new())).collect();
        for (id, session) in state.sessions() {
            for (key, &queued_at) in &session.waits {
                if let Some(queue) = queues.get_mut(key) {
                    queue.insert(queued_at, id);
                }
            }
        }
        let locks =
            queues.into_iter().map(|(key, queue)| LockInfo::new(state, index_ages, key, &queue));
        Self { locks: locks.collect(), left_out, hides_keys: !client.may_read(b"") }
    }
}

impl LockInfo {
    fn new(
        state: &State,
        index_ages: &IndexAges,
        key: &Bytes,
        queue: &BTreeMap<u64, SessionId>,
    ) -> Self {
        // The key may have been deleted while sessions are queued.
        let record = state.get(key);
        let holders = record.as_ref().map_or(&[][..], |record| &record.holders);
        let value = record.as_ref().map(|record| key_text(&record.value));
        let describe = |id: SessionId, index: u64| {
            let spec = state.session(id).map(|session| &session.spec);
            let text = |text: &Bytes| String::from_utf8_lossy(text).into_owned();
            LockSession {
                session: id.to_string(),
                name: spec.map(|spec| text(&spec.name)).unwrap_or_default(),
                node: spec.map(|spec| text(&spec.node)).unwrap_or_default(),
                age: index_ages.age(index),
            }
        };
        Self {
            key: key_text(key).into_owned(),
            value: value.unwrap_or_default().chars().take(VALUE_CHARS_MAX).collect(),
            is_shared: record.as_ref().is_some_and(|record| record.lock == Some(LockMode::Read)),
            held: holders.len(),
            waiting: queue.len(),
            holders: holders
                .iter()
                .take(SESSIONS_MAX)
                .filter_map(|&(id, _)| Some(describe(id, state.granted_at(key, id)?)))
                .collect(),
            queue: queue
                .iter()
                .take(SESSIONS_MAX)
                .map(|(&queued_at, &id)| describe(id, queued_at))
                .collect(),
        }
    }
}
