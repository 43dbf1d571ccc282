//! Data of Redis' clients, in the text format that backups and the HTTP API share.

use std::io;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use rumormill_coord::restore::{DataClient, Dataset, KeyVersion, encode_cleanup};
use rumormill_lock::ClientError;
use rumormill_lock::blocking::Client;
use rumormill_lock::download::Download;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::cell::backup::RestoreProgress;
use crate::cell::operate;
use crate::cell::restore_turn::Turn;

/// Path of the data in the HTTP API.
const PATH: &str = "redis/data";

/// Consistent snapshot of the data.
#[derive(Debug, Deserialize)]
pub(crate) struct DataSnapshot<'a> {
    /// Time of the cell, by which keys expire, and wall-clock time, both in milliseconds since 1970.
    now_ms: u64,
    wall_ms: u64,
    /// Writes that recreate the data, in base64.
    #[serde(borrow)]
    writes: Vec<&'a str>,
}

impl DataSnapshot<'_> {
    /// Difference between wall-clock time and the cell's time, which does not follow the steps of a wall clock.
    pub(crate) const fn behind_ms(&self) -> i64 {
        self.wall_ms.cast_signed().wrapping_sub(self.now_ms.cast_signed())
    }

    /// Number of keys and libraries of functions. `None` if the data is invalid.
    #[cfg(test)]
    pub(crate) fn count(&self) -> Option<usize> {
        self.read(0).map(|dataset| dataset.count(self.now_ms) + dataset.library_count())
    }

    /// Size of the decoded writes in bytes.
    pub(crate) fn writes_len(&self) -> usize {
        self.writes.iter().map(|line| line.len() / 4 * 3).sum()
    }

    /// Decodes the data and postpones all expiry times by `later_ms`. `None` if the data is invalid.
    pub(crate) fn read(&self, later_ms: i64) -> Option<Dataset> {
        let mut dataset = Dataset::default();
        for writes in &self.writes {
            let writes = BASE64_STANDARD.decode(writes).ok()?;
            dataset.read_writes(writes.into(), later_ms).ok()?;
        }
        Some(dataset)
    }
}

/// Requests the data with this query.
pub(crate) fn download(client: &Client, query: &str) -> Result<Download, ClientError> {
    client.download(&format!("{PATH}?{query}"))
}

/// Raises the cell's fencing tokens above those of the backup's cell. `index` is the highest index in the backup.
pub(crate) fn raise_tokens(client: &Client, index: u64) -> Result<(), ClientError> {
    client.ask_path("PUT", &format!("{PATH}?restore={index}"), "").map(drop)
}

/// Restores the data of Redis' clients over HTTP.
pub(crate) struct DataRestorer<'a> {
    pub(crate) client: &'a Client,
    pub(crate) progress: &'a RestoreProgress,
    pub(crate) turn: &'a Turn,
}

impl DataRestorer<'_> {
    /// Difference between wall-clock time and the cell's time.
    pub(crate) fn behind_ms(&self) -> Result<i64, ClientError> {
        let stats: Value = operate::parse(&self.client.get_path("redis")?)?;
        stats["BehindMs"].as_i64().ok_or(ClientError::NoCell)
    }

    fn send_part(
        &self,
        keys: &[KeyVersion],
        writes: &[u8],
    ) -> Result<Result<u64, String>, ClientError> {
        let keys = keys
            .iter()
            .map(|KeyVersion { db, key, changed }| (db, BASE64_STANDARD.encode(key), changed));
        let keys: Vec<_> = keys.collect();
        let body = json!({ "keys": keys, "writes": BASE64_STANDARD.encode(writes) }).to_string();
        match self.client.ask_path("PUT", PATH, &body) {
            Ok(text) => text.trim().parse().map(Ok).map_err(|_| ClientError::NoCell),
            Err(ClientError::Refused { why, .. }) => Ok(Err(why)),
            Err(error) => Err(error),
        }
    }
}

impl DataClient for DataRestorer<'_> {
    type NoResponse = ClientError;

    fn on_rollback(&mut self) {
        self.turn.on_rollback();
    }

    fn read(&mut self) -> Result<(Dataset, u64), ClientError> {
        let text = io::read_to_string(download(self.client, "consistent")?);
        let text = text.map_err(|error| ClientError::Unanswered(error.to_string()))?;
        let snapshot: DataSnapshot<'_> =
            serde_json::from_str(&text).map_err(|_| ClientError::NoCell)?;
        Ok((snapshot.read(0).ok_or(ClientError::NoCell)?, snapshot.now_ms))
    }

    fn put(
        &mut self,
        keys: &[KeyVersion],
        writes: &[u8],
    ) -> Result<Result<u64, String>, ClientError> {
        if self.progress.is_interrupted() {
            // If a large value is half built, this part names its temporary key with the current version.
            for key in keys {
                if let Some(write) = encode_cleanup(key) {
                    // If this request fails, the key still expires.
                    let _ = self.send_part(std::slice::from_ref(key), &write);
                }
            }
            self.turn.release();
            self.progress.exit_interrupted();
        }
        self.turn.confirm(self.client)?;
        self.progress.on_write(writes.len());
        self.send_part(keys, writes)
    }
}
