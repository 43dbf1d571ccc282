//! `/v1/redis/data`: backup and restore of Redis' data.

use core::pin::Pin;
use core::task::{Context, Poll};
use std::io::Write as _;
use std::sync::Arc;

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::Response;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use hyper::body::Frame;
use rumormill_host::consul::{json, json_text};
use rumormill_host::http_error::HttpError;
use rumormill_redis::data::Dataset;
use rumormill_redis::reply::Protocol;
use rumormill_redis::request::COMMAND_LEN_MAX;
use serde::Deserialize;
use tokio::sync::mpsc;

use super::request::ApiRequest;
use crate::cell::Cell;
use crate::command::{APPLY_WRITES, Batch, BatchStep, Watched};
use crate::serve::wall_ms;

/// Approximate size of the writes in one line, in bytes.
const LINE_LEN: usize = 64 << 10;
/// Maximum number of lines buffered for a slow client.
const LINES_MAX: usize = 8;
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

/// Streams a consistent snapshot. The copy is cheap, and another thread encodes it as fast as the client reads.
pub(super) async fn export(request: ApiRequest<'_>) -> Result<Response, HttpError> {
    let (api, freshness) = (request.api, request.freshness()?);
    request.client.record_change(&[]);
    let caller = request.client.caller().clone();
    let (dataset, now_ms) = api.handle.read(freshness, None, read_dataset).await?;
    let wall_ms = wall_ms();
    let (lines, received) = mpsc::channel(LINES_MAX);
    tokio::task::spawn_blocking(move || {
        let header = format!("{{\"now_ms\":{now_ms},\"wall_ms\":{wall_ms},\"writes\":[");
        // The client may disconnect, or its token may be revoked. The JSON then lacks its end, and so is no backup.
        let send = |line: Bytes| {
            if caller.is_revoked() { Err(()) } else { lines.blocking_send(line).map_err(drop) }
        };
        let _ = send(header.into())
            .and_then(|()| write_lines(dataset, send))
            .and_then(|()| send("]}\n".into()));
    });
    Ok(json_text(Body::new(ChannelBody(received))))
}

/// Encodes the dataset. Each line is a JSON string with whole writes in base64.
fn write_lines<E>(dataset: Dataset, mut send: impl FnMut(Bytes) -> Result<(), E>) -> Result<(), E> {
    let (mut writes, mut comma) = (Vec::new(), "");
    let mut send_writes = |writes: &mut Vec<u8>| {
        let mut line = Vec::with_capacity(writes.len() / 3 * 4 + 8);
        // Writing to a vector cannot fail.
        let _ = write!(line, "{comma}\n\"{}\"", BASE64_STANDARD.encode(&writes));
        (comma, *writes) = (",", Vec::new());
        send(line.into())
    };
    for write in dataset.into_backup() {
        write.encode(&mut writes);
        if writes.len() >= LINE_LEN {
            send_writes(&mut writes)?;
        }
    }
    send_writes(&mut writes)
}

/// A body whose parts come from another thread.
struct ChannelBody(mpsc::Receiver<Bytes>);

impl hyper::body::Body for ChannelBody {
    type Data = Bytes;
    type Error = core::convert::Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        ctx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        self.0.poll_recv(ctx).map(|line| line.map(|line| Ok(Frame::data(line))))
    }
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

/// Applies a part of a backup, and responds with the new version.
pub(super) async fn import(mut request: ApiRequest<'_>) -> Result<Response, HttpError> {
    request.params(&[])?;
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
