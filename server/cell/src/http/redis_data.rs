//! `/v1/redis/data`: the backup of a whole cell, and the export and import of its Redis data.
//!
//! A backup of the whole cell is a parameter of the same route.

use std::io::Write;
use std::sync::Arc;

use axum::http::StatusCode;
use axum::response::Response;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use kv_common::consul::{json, json_text};
use kv_common::http_error::HttpError;
use rumormill_redis::data::Dataset;
use rumormill_redis::reply::Protocol;
use rumormill_redis::request::COMMAND_LEN_MAX;
use serde::Deserialize;

use super::kv_pair::key_text;
use super::request::ApiRequest;
use super::streamed_body::stream;
use crate::backup::{self, ESTIMATE_HEADER, KEYS_HEADER, REDIS_KEYS_HEADER, RedisWriter};
use crate::cell::Cell;
use crate::cell::request::RequestError;
use crate::command::{APPLY_WRITES, Batch, BatchStep, Command, Record, TOKEN_FLOOR_MAX, Watched};
use crate::restore::KeyContent;
use crate::serve::{wall_ms, wall_us};

/// Maximum length of the body in bytes: the longest command in base64, with its JSON.
const BODY_MAX: usize = 2 * COMMAND_LEN_MAX;

// ── Backup ──────────────────────────────────────────────────────────────────────────────────────

/// Returns the dataset and the cell's time. That time starts with the first write; until then the wall clock stands in.
pub(super) fn read_dataset(cell: &Cell) -> (Dataset, u64) {
    match cell.data().filter(|_| cell.state().data().now_ms > 0) {
        Some(data) => data,
        None => (Dataset::default(), wall_ms()),
    }
}

/// Streams a snapshot of the Redis data, or with `?backup` a backup of the whole cell.
///
/// The snapshot is a cheap copy of the state at one index, so the server applies further writes while the client reads.
pub(super) async fn export(request: ApiRequest<'_>) -> Result<Response, HttpError> {
    let (api, freshness) = (request.api, request.freshness()?);
    let is_backup = request.params(&["backup"])?.has("backup");
    request.client.record_change(&[]);
    let caller = request.client.caller().clone();
    let read = |cell: &Cell| (cell.state().clone(), read_dataset(cell));
    let (state, (dataset, now_ms)) = api.handle.read_data(freshness, read).await?;
    let (redis_keys, wall_ms) = (dataset.count(now_ms) + dataset.library_count(), wall_ms());
    let write_redis =
        move |out: &mut dyn Write| backup::write_redis(out, &dataset, now_ms, wall_ms);
    if !is_backup {
        let write = move |out: &mut dyn Write| write_redis(out).and_then(|()| out.write_all(b"\n"));
        return Ok(json_text(stream(caller, write)));
    }
    let headers = [
        ("x-consul-index", state.applied()),
        (KEYS_HEADER, state.key_count() as u64),
        (REDIS_KEYS_HEADER, redis_keys as u64),
        (ESTIMATE_HEADER, state.estimate_backup_len() as u64),
    ];
    let mut response = json_text(stream(caller, move |out| {
        let mut keys = state.into_backup().map(|Record { key, value, flags, owner, .. }| {
            (key_text(&key).into_owned(), KeyContent { value, flags, owner })
        });
        let redis = (redis_keys > 0).then_some::<RedisWriter<'_>>(&write_redis);
        backup::write_file(out, &mut keys, redis)
    }));
    for (name, number) in headers {
        response.headers_mut().insert(name, number.into());
    }
    Ok(response)
}

// ── Restore ─────────────────────────────────────────────────────────────────────────────────────

/// Writes that apply only if the listed keys still have the given versions.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RestorePart<'a> {
    /// Database, key in base64, and version.
    #[serde(borrow)]
    keys: Vec<(u8, &'a str, u64)>,
    writes: &'a str,
}

/// Raises the fencing tokens above all that the backup's cell can have granted. `index` is the highest index in the backup.
///
/// That cell may have run long after the backup. But no cell writes an entry in every microsecond, so its tokens have not
/// overtaken the Unix time in microseconds.
async fn raise_tokens(request: ApiRequest<'_>, index: u64) -> Result<Response, HttpError> {
    let floor = index.max(wall_us());
    if floor > TOKEN_FLOOR_MAX {
        let why = format!(
            "fencing tokens cannot be raised to {floor}: check the backup's indexes and this server's clock"
        );
        return Err(HttpError::new(StatusCode::PAYLOAD_TOO_LARGE, why));
    }
    request.client.record_change(&[]);
    match request.api.handle.write(Command::RaiseTokens(floor), None).await {
        Ok(_) => Ok(json(&true)),
        // The cell has a server of an older release, so the client need not try the other servers.
        Err(RequestError::Refused(why)) => Err(HttpError::new(StatusCode::CONFLICT, why)),
        Err(error) => Err(error.into()),
    }
}

/// Applies a part of a backup, and responds with the new version. With `?restore`, completes a restore instead.
pub(super) async fn import(mut request: ApiRequest<'_>) -> Result<Response, HttpError> {
    request.refuse_unknown_params(&["restore"])?;
    if let Some(index) = request.params(&["restore"])?.optional_number("restore")? {
        return raise_tokens(request, index).await;
    }
    let body = request.read_body(BODY_MAX).await?;
    let part: RestorePart<'_> = serde_json::from_slice(&body).map_err(|error| {
        HttpError::bad_request(format!(
            "send {{\"keys\":[[DATABASE,KEY,CHANGED]],\"writes\":…}}: {error}"
        ))
    })?;
    let bytes = |text: &str| {
        let bytes = BASE64_STANDARD.decode(text);
        bytes
            .map(Bytes::from)
            .map_err(|error| HttpError::bad_request(format!("invalid base64: {error}")))
    };
    let watched = part.keys.iter().map(|&(db, key, changed)| {
        let key = bytes(key)?;
        Ok(Watched { db, key, changed })
    });
    let watched: Vec<_> = watched.collect::<Result<_, HttpError>>()?;
    let keys: Vec<_> = watched.iter().map(|watched| watched.key.clone()).collect();
    let steps = vec![
        BatchStep::Exec { watched, len: 1 },
        BatchStep::Run(vec![Bytes::from_static(APPLY_WRITES), bytes(part.writes)?]),
    ];
    let batch = Batch { db: 0, protocol: Protocol::Resp2, wall_ms: wall_ms(), steps };
    request.client.record_change(&keys);
    let reply = request.api.handle.run_batch(Arc::new(batch)).await?;
    let reply = reply.open().map(|(_, reply)| String::from_utf8_lossy(&reply).into_owned());
    let reply = reply.as_deref().map(str::trim_end);
    match reply.and_then(|reply| reply.strip_prefix("*1\r\n")) {
        Some(result) => match result.strip_prefix(':') {
            Some(number) => Ok(json(&number.parse::<u64>().unwrap_or_default())),
            None => {
                Err(HttpError::new(StatusCode::PAYLOAD_TOO_LARGE, result.trim_start_matches('-')))
            }
        },
        None => {
            let why = "another client has changed a key in the meantime: try again";
            Err(HttpError::new(StatusCode::CONFLICT, why))
        }
    }
}
