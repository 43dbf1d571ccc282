//! Backs up a cell through a server of release 0.1.5 or earlier.
//!
//! Such a server sends the keys and the Redis data in separate responses, and at most 64 MiB of values in one. So we
//! read the cell in several requests, and then check that no write came in between. Keys from different moments could
//! hold half a transaction, and are never saved. No transaction spans keys and Redis data, so a backup in which only
//! those two are from different moments is saved, with a warning.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufReader, Write};
use std::path::Path;

use rumormill_coord::backup::{RedisWriter, write_file};
use rumormill_coord::restore::{CurrentKey, KeyContent, PART_MAX};
use rumormill_lock::ClientError;
use rumormill_lock::blocking::Client;
use serde_json::Value;

use super::{BackupError, Saved, destination, read_mode};
use crate::keys::{fetch_records, parse_key};
use crate::operate::{is_without_leader, parse};
use crate::redis_data;

/// Number of attempts to read more than 64 MiB of values while no key changes.
const ATTEMPTS: usize = 3;

/// The names of all keys, and the index of the last change or deletion of any key.
#[derive(Default, PartialEq)]
struct Listing {
    names: Vec<String>,
    index: u64,
}

/// Reads the keys and the Redis data, and saves them as a backup.
pub(super) fn save(client: &Client, path: &Path, is_stale: bool) -> Result<Saved, BackupError> {
    let mode = read_mode(is_stale);
    let before = list_keys(client, mode)?;
    let text = redis_data::fetch(client, is_stale)?;
    let records = match client.get_path(&format!("kv/?recurse&{mode}")) {
        Ok(text) => parse(&text)?,
        // An empty cell answers with 404 and an empty body.
        Err(ClientError::Refused { status: 404, why }) if why.is_empty() => Vec::new(),
        // Stale parts could come from servers that lag by different amounts, so the leader confirms each part.
        // A busy server may need longer than our timeout just to find that the response is too large.
        Err(ClientError::Refused { status: 413, .. } | ClientError::Unanswered(_)) => {
            fetch_in_parts(client, read_mode(is_stale && is_without_leader(client)))?
        }
        Err(error) => return Err(error.into()),
    };
    let keys = parse_records(client, records, mode)?;
    let snapshot = text.as_deref().map(|text| redis_data::parse(text).ok_or(ClientError::NoCell));
    let snapshot = snapshot.transpose()?;
    let redis_keys = snapshot.as_ref().map_or(Some(0), redis_data::DataSnapshot::count);
    let redis_keys = redis_keys.ok_or(ClientError::NoCell)?;
    // The backup is one moment if either of its halves has not changed while the other half was read.
    let is_one_moment = snapshot.is_none() || list_keys(client, mode)? == before || {
        let again = redis_data::fetch(client, is_stale)?;
        let again = again.as_deref().and_then(redis_data::parse);
        again.zip(snapshot).is_some_and(|(again, first)| again.has_same_writes(&first))
    };
    let saved = Saved { keys: keys.len() as u64, redis_keys: redis_keys as u64, is_one_moment };
    let text = text.unwrap_or_default();
    let write_redis = |out: &mut dyn Write| out.write_all(text.trim_end().as_bytes());
    let redis = (redis_keys > 0).then_some::<RedisWriter<'_>>(&write_redis);
    let mut keys = keys.into_iter();
    destination::save(path, &mut |file| write_file(file, &mut keys, redis))?;
    Ok(saved)
}

fn list_keys(client: &Client, mode: &str) -> Result<Listing, ClientError> {
    let download = match client.download(&format!("kv/?keys&{mode}")) {
        Err(ClientError::Refused { status: 404, why }) if why.is_empty() => {
            return Ok(Listing::default());
        }
        download => download?,
    };
    let index = download.number("x-consul-index").ok_or(ClientError::NoCell)?;
    let names = serde_json::from_reader(BufReader::new(download)).map_err(|error| {
        if error.is_io() { ClientError::Unanswered(error.to_string()) } else { ClientError::NoCell }
    })?;
    Ok(Listing { names, index })
}

/// Reads all keys in several requests, between which no key has changed.
fn fetch_in_parts(client: &Client, mode: &str) -> Result<Vec<Value>, BackupError> {
    for _ in 0..ATTEMPTS {
        let before = list_keys(client, mode)?;
        let names: Vec<_> = before.names.iter().map(String::as_str).collect();
        let mut records = Vec::with_capacity(names.len());
        let is_as_listed = |record: &Value| {
            record["ModifyIndex"].as_u64().is_some_and(|index| (1..=before.index).contains(&index))
        };
        for part in names.chunks(PART_MAX) {
            let part = fetch_records(client, part, mode)?;
            if !part.iter().all(is_as_listed) {
                break;
            }
            records.extend(part);
        }
        if records.len() == names.len() && list_keys(client, mode)? == before {
            return Ok(records);
        }
    }
    Err(BackupError::KeepsChanging)
}

/// Converts the records of a response, and finds out which keys would be deleted with their sessions.
fn parse_records(
    client: &Client,
    records: Vec<Value>,
    mode: &str,
) -> Result<BTreeMap<String, KeyContent>, ClientError> {
    let mut deleting = BTreeSet::new();
    if records.iter().any(|record| record["Session"].is_string()) {
        let sessions: Vec<Value> = parse(&client.get_path(&format!("session/list?{mode}"))?)?;
        let deletes = sessions.iter().filter(|session| session["Behavior"] == "delete");
        deleting.extend(deletes.filter_map(|session| Some(session["ID"].as_str()?.to_owned())));
    }
    let mut keys = BTreeMap::new();
    for record in records {
        let Some(CurrentKey { mut content, .. }) = parse_key(&record)? else { continue };
        // The session's behaviour deletes the locked key, too, unless the lock is shared.
        let holder = record["Session"].as_str().filter(|_| record["Readers"].is_null());
        if let Some(holder) = holder.filter(|&holder| deleting.contains(holder)) {
            content.owner = content.owner.or(holder.parse().ok());
        }
        keys.insert(record["Key"].as_str().unwrap_or_default().to_owned(), content);
    }
    Ok(keys)
}
