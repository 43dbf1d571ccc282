//! Replication as in the thesis' original programs: one message per write, and the whole store in each push/pull. A
//! node accepts both in every mode, and sends them in the thesis' modes.

use bytes::Bytes;
use kv_store::plain::{StateReader, Version, encode_state};
use kv_store::{Now, Store};
use kv_thesis::message::{self, Snowflake};
use rumormill::{BroadcastError, Channel, Instant, Node, RumorId};

use super::write::WriteRejection;
use crate::channels::STORE;

/// The pause after encoding the whole store is this multiple of the time that encoding took.
const PAUSE_FACTOR: u32 = 20;

/// Sends writes and state in the thesis' format.
#[derive(Debug)]
pub(super) struct ThesisSync {
    ids: Snowflake,
    /// Digest of the store when its state was last encoded.
    encoded_digest: u64,
    refresh_at: Instant,
}

impl ThesisSync {
    pub(super) fn new(name: &[u8]) -> Self {
        let ids = Snowflake::new(message::machine_of(name));
        Self { ids, encoded_digest: 0, refresh_at: Instant::ZERO }
    }

    /// Broadcasts a write and applies it. Returns its version, and the rumour's id and payload.
    pub(super) fn write(
        &mut self,
        (node, now): (&mut Node, Instant),
        (store, at): (&mut Store, Now),
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(Version, (RumorId, Bytes)), WriteRejection> {
        kv_store::check(key, value.unwrap_or_default())?;
        let (message, entry) = self.ids.write(at.wall_ms, store.last_time(), key, value)?;
        let rumor = node.broadcast(now, Channel::BARE, &message).map_err(|error| match error {
            BroadcastError::TooLarge { len, max } => WriteRejection::TooLarge { len, max },
            _ => WriteRejection::Leaving,
        })?;
        let version = entry.version.clone();
        store.take_plain(at, key, entry)?;
        Ok((version, (rumor, message)))
    }

    /// Re-encodes the state sent in push/pull exchanges, if the store has changed.
    pub(super) fn refresh_state(&mut self, node: &mut Node, now: Instant, store: &Store) {
        let digest = store.digest();
        if self.encoded_digest == digest || now < self.refresh_at {
            return;
        }
        self.encoded_digest = digest;
        // The pause depends on the work of the processor, which only the real clock shows.
        let began = tokio::time::Instant::now();
        match encode_state(store) {
            Ok(state) => node.set_channel_state(STORE, state),
            Err(error) => {
                tracing::error!(%error, "the store cannot be encoded: new members get its previous state");
            }
        }
        let cost = began.elapsed();
        self.refresh_at = now + cost + cost * PAUSE_FACTOR;
    }

    /// Returns when [`refresh_state`](Self::refresh_state) must be called next.
    pub(super) fn wake_at(&self, store: &Store) -> Option<Instant> {
        (self.encoded_digest != store.digest()).then_some(self.refresh_at)
    }
}

/// Applies a message in the thesis' format. Other memberlist programs use the same channel, so a message in another
/// format is ignored and is no error.
pub(super) fn apply_message(store: &mut Store, now: Now, message: &[u8]) -> Result<(), String> {
    let writes = match message::read(message, now.wall_ms) {
        Ok(writes) => writes,
        Err(_) if !message::resembles_message(message) => return Ok(()),
        Err(error) => return Err(error.to_string()),
    };
    for (key, entry) in writes {
        store.take_plain(now, &key, entry).map_err(|error| error.to_string())?;
    }
    Ok(())
}

/// Merges the full state of another store.
pub(super) fn apply_state(store: &mut Store, now: Now, state: &[u8]) -> Result<(), String> {
    for item in StateReader::new(state).map_err(|error| error.to_string())? {
        let (key, entry) = item.map_err(|error| error.to_string())?;
        store.take_plain(now, &key, entry).map_err(|error| error.to_string())?;
    }
    Ok(())
}
