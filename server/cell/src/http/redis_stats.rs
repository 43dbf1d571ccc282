//! `/v1/redis`, and Redis' part of `/metrics`: the size of Redis' data in the cell, and the load of Redis clients on this server.

use core::sync::atomic::Ordering;

use axum::response::Response;
use kv_common::consul::json;
use kv_common::http_error::HttpError;
use kv_common::metrics::Metrics;
use serde::Serialize;

use super::redis_data::read_dataset;
use super::request::{ApiRequest, ApiState};
use crate::cell::Cell;
use crate::cell::request::Freshness;
use crate::serve::{SlowCommand, memory_limits, wall_ms};

/// Maximum number of slow commands in a response. The slowest are listed.
const SLOW_COMMANDS_MAX: usize = 5;
/// Maximum number of characters shown of each command.
const COMMAND_CHARS_MAX: usize = 200;

/// Response of `/v1/redis`.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct RedisStats {
    /// Name of this server. The numbers of clients and commands are its own.
    node: String,
    /// Number of keys in all databases.
    keys: usize,
    bytes: usize,
    /// The leader's memory limit.
    max_bytes: usize,
    policy: String,
    /// Servers whose memory limit or eviction policy differs from the leader's.
    others_allow: Vec<String>,
    /// Lag of the cell's time, by which keys expire, behind the wall clock.
    behind_ms: i64,
    clients: usize,
    commands: u64,
    commands_per_second: u64,
    slow_commands: u64,
    slowest: Vec<SlowCommandInfo>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct SlowCommandInfo {
    command: String,
    took_us: u128,
    /// Unix time in seconds.
    at: u64,
}

impl SlowCommandInfo {
    fn new(slow: &SlowCommand) -> Self {
        let words: Vec<_> = slow.words.iter().map(|word| String::from_utf8_lossy(word)).collect();
        Self {
            command: words.join(" ").chars().take(COMMAND_CHARS_MAX).collect(),
            took_us: slow.duration.as_micros(),
            at: slow.at.as_secs(),
        }
    }
}

impl RedisStats {
    async fn read(api: &ApiState, freshness: Freshness) -> Result<Self, HttpError> {
        let read = |cell: &Cell| (read_dataset(cell), cell.leader());
        let ((dataset, now_ms), leader) = api.handle.read(freshness, None, read).await?;
        let limits = memory_limits(&api.cluster);
        let stats = &api.stats;
        let leader_limit = leader.and_then(|leader| Some(limits.get(&leader)?.1));
        let memory = leader_limit.unwrap_or(stats.memory);
        let others =
            limits.into_values().filter(|(_, other)| leader_limit.is_some_and(|it| it != *other));
        let mut slowest = stats.slow_commands();
        slowest.sort_by_key(|slow| core::cmp::Reverse(slow.duration));
        Ok(Self {
            node: String::from_utf8_lossy(&api.node_name).into_owned(),
            keys: dataset.count(now_ms),
            bytes: dataset.bytes(),
            max_bytes: memory.max,
            policy: memory.policy.to_string(),
            others_allow: others.map(|(name, _)| name).collect(),
            behind_ms: wall_ms().cast_signed().wrapping_sub(now_ms.cast_signed()),
            clients: stats.clients().len(),
            commands: stats.commands.load(Ordering::Relaxed),
            commands_per_second: stats.commands_per_second(),
            slow_commands: stats.slow_total(),
            slowest: slowest.iter().take(SLOW_COMMANDS_MAX).map(SlowCommandInfo::new).collect(),
        })
    }
}

/// Handles `/v1/redis`.
pub(super) async fn handle(request: ApiRequest<'_>) -> Result<Response, HttpError> {
    let freshness = request.freshness()?;
    let mut stats = RedisStats::read(request.api, freshness).await?;
    // Arguments contain keys and values, so a client that may not read all keys sees only the command's name.
    if !request.client.may_read(b"") {
        for SlowCommandInfo { command, .. } in &mut stats.slowest {
            command.truncate(command.find(' ').unwrap_or(command.len()));
        }
    }
    Ok(json(&stats))
}

/// Adds the metrics of Redis' data and clients. Works without a quorum.
pub(super) async fn add_metrics(metrics: &mut Metrics, api: &ApiState) -> Result<(), HttpError> {
    let stats = RedisStats::read(api, Freshness::Local).await?;
    metrics.add("redis_keys", "Number of Redis keys in the cell.", stats.keys as u64);
    metrics.add("redis_bytes", "Bytes of memory that Redis keys use.", stats.bytes as u64);
    metrics.add(
        &format!("redis_max_bytes{{policy=\"{}\"}}", stats.policy),
        "Memory limit for Redis keys in bytes. The label is the eviction policy.",
        stats.max_bytes as u64,
    );
    api.stats.client_metrics().iter().for_each(|it| metrics.add(it.name, it.help, it.value));
    let help = "Redis commands that ran for more than 10 ms at this server.";
    metrics.add("redis_slow_commands_total", help, stats.slow_commands);
    Ok(())
}
