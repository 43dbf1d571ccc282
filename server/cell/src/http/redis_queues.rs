//! `/v1/redis/queues`: the longest Redis lists, the age of their oldest elements, and the clients blocked on them.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use axum::response::Response;
use bytes::Bytes;
use kv_common::consul::json;
use kv_common::http_error::HttpError;
use serde::Serialize;
use tokio::time::timeout;

use super::index_ages::Age;
use super::kv_pair::key_text;
use super::list_ages::DatasetView;
use super::redis_data::read_dataset;
use super::request::{ApiRequest, ApiState};
use crate::cell::Cell;
use crate::command::{Batch, BatchReply, BatchStep, KeyWaiters, LIST_BLOCKED};
use crate::consensus::ServerId;

/// Maximum number of queues in a response.
const QUEUES_MAX: usize = 20;
/// Timeout for the leader's list of blocked clients.
const LEADER_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct QueueList {
    queues: Vec<QueueInfo>,
    /// Number of queues that are not listed.
    left_out: usize,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct QueueInfo {
    db: u8,
    key: String,
    length: i64,
    /// Age of a list's oldest element.
    #[serde(flatten)]
    age: Option<Age>,
    waiting: Vec<BlockedCount>,
}

/// Number of clients of one server that are blocked on a key.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct BlockedCount {
    node: String,
    clients: usize,
}

/// Responds with the lists whose keys the client may read.
pub(super) async fn handle(request: ApiRequest<'_>) -> Result<Response, HttpError> {
    let freshness = request.freshness()?;
    let read = |cell: &Cell| (read_dataset(cell), cell.servers());
    let api = request.api;
    let ((dataset, now_ms), servers) = api.handle.read_data(freshness, read).await?;
    let node = |id: ServerId| {
        let found = servers.iter().find(|(server, ..)| *server == id);
        found.map(|(_, name, _)| String::from_utf8_lossy(name).into_owned()).unwrap_or_default()
    };
    let mut data = DatasetView { dataset, now_ms };
    let mut all = BTreeMap::<(u8, Bytes), Vec<BlockedCount>>::new();
    for KeyWaiters { db, key, at } in list_blocked_clients(api).await {
        let at = at.into_iter().map(|(id, clients)| BlockedCount { node: node(id), clients });
        all.entry((db, key)).or_default().extend(at);
    }
    for list in api.list_ages.keys() {
        all.entry(list).or_default();
    }
    let mut all: Vec<_> = all
        .into_iter()
        .filter(|((_, key), _)| request.client.may_read(key))
        .map(|((db, key), waiting)| (data.len(db, &key), db, key, waiting))
        .filter(|(len, .., waiting)| *len > 0 || !waiting.is_empty())
        .collect();
    all.sort_by_key(|(len, ..)| core::cmp::Reverse(*len));
    let left_out = all.len().saturating_sub(QUEUES_MAX);
    all.truncate(QUEUES_MAX);
    let queues = all.into_iter().map(|(length, db, key, mut waiting)| {
        waiting.sort_by(|a, b| a.node.cmp(&b.node));
        let age = (length > 0).then(|| api.list_ages.age(&mut data, db, &key)).flatten();
        QueueInfo { db, key: key_text(&key).into_owned(), length, age, waiting }
    });
    Ok(json(&QueueList { queues: queues.collect(), left_out }))
}

/// Asks the leader for the blocked clients. Empty if no leader responds.
async fn list_blocked_clients(api: &ApiState) -> Vec<KeyWaiters> {
    let steps = vec![BatchStep::Run(vec![Bytes::from_static(LIST_BLOCKED)])];
    let reply = api.handle.run_batch(Arc::new(Batch { steps, ..Batch::default() }));
    let reply = timeout(LEADER_TIMEOUT, reply).await.ok().and_then(Result::ok);
    reply.and_then(BatchReply::awaited).unwrap_or_default()
}
