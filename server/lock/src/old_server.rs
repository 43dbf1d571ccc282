//! Exclusive locks at a server of 0.1.9 or earlier, which refuses `?mode=keep`.
//!
//! Such a server replaces the key's value whenever it grants or releases an exclusive lock. This client therefore takes
//! and releases the lock only while the value is empty, in a transaction that fails if the key has changed since the
//! client has read it.
//!
//! For the same reason, the client polls instead of joining the lock's queue. Suppose that B queues while A holds the lock
//! of an empty key, and that A then stores a value. The server would erase that value when it grants the lock to B.

use core::time::Duration;

use hyper::StatusCode;
use serde_json::{Value, json};

use crate::ClientError;
use crate::client::{REQUEST_TIMEOUT, path};
use crate::session::SessionState;
use crate::tickets::Ticket;

/// Interval between two attempts to take a lock.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Status of the [`ClientError::Refused`] for a key whose value the server would erase.
pub(crate) const UPGRADE_REQUIRED: u16 = StatusCode::UPGRADE_REQUIRED.as_u16();
/// Maximum number of attempts to release a lock whose key keeps changing.
const RELEASES_MAX: usize = 10;

/// A key in Consul's JSON format. It is `null` if the key does not exist.
struct KeyRecord(Value);

impl KeyRecord {
    fn has_value(&self) -> bool {
        !self.0["Value"].is_null()
    }

    fn is_locked(&self) -> bool {
        !self.0["Session"].is_null()
    }

    /// Returns the fencing token if `session` holds the lock exclusively.
    fn token_of(&self, session: &str) -> Option<u64> {
        let is_writer = self.0["Session"] == session && self.0["Readers"].is_null();
        self.0["FencingToken"].as_u64().filter(|_| is_writer)
    }
}

fn upgrade_required(why: String) -> ClientError {
    ClientError::Refused { status: UPGRADE_REQUIRED, why }
}

impl SessionState {
    /// Tries once to take an exclusive lock, and returns its fencing token. Set `may_be_queued` if a newer server may
    /// have put the session into the lock's queue.
    pub(crate) async fn try_lock_at_old_server(
        &self,
        key: &str,
        may_be_queued: bool,
        ticket: &mut Ticket,
    ) -> Result<Option<u64>, ClientError> {
        let record = self.read_record(key).await?;
        if let Some(token) = record.token_of(&self.id) {
            return Ok(Some(token));
        }
        if may_be_queued {
            // Otherwise the session could get the lock after the caller has given up.
            self.release_at_old_server(key, ticket).await?;
        }
        if record.has_value() {
            return Err(upgrade_required(format!(
                "the key {key:?} has a value, which a server of 0.1.9 would erase when it grants the lock: upgrade the \
                 cell's servers, or lock another key"
            )));
        }
        // The transaction decides whether a reader may turn its own lock into an exclusive one.
        if record.is_locked() && record.0["Session"] != self.id {
            return Ok(None);
        }
        let locked = self.apply_if_unchanged("lock", key, &record, ticket).await?;
        Ok(locked.and_then(|record| record.token_of(&self.id)))
    }

    /// Releases a lock, or leaves its queue. Returns `false` if the session neither held nor awaited the lock.
    pub(crate) async fn release_at_old_server(
        &self,
        key: &str,
        ticket: &mut Ticket,
    ) -> Result<bool, ClientError> {
        for _ in 0..RELEASES_MAX {
            let record = self.read_record(key).await?;
            if record.token_of(&self.id).is_none() {
                // Only the release of an exclusive holder changes the value.
                ticket.renew();
                let query = format!("release={}&{}", self.id, ticket.query());
                let reply = self.client.change(key, &query, "").await;
                ticket.renew();
                return Ok(reply?.is_true());
            }
            if record.has_value() {
                break;
            }
            if self.apply_if_unchanged("unlock", key, &record, ticket).await?.is_some() {
                return Ok(true);
            }
        }
        Err(upgrade_required(format!(
            "the lock on {key:?} stays held until its session is closed, because a server of 0.1.9 would erase the key's \
             value with the release: upgrade the cell's servers, or keep the value in another key"
        )))
    }

    async fn read_record(&self, key: &str) -> Result<KeyRecord, ClientError> {
        let reply = self.client.ask("GET", &path(key, "consistent"), "", REQUEST_TIMEOUT).await?;
        if reply.status == StatusCode::NOT_FOUND {
            return Ok(KeyRecord(Value::Null));
        }
        parse_record(&reply.expect()?.body, "/0")
    }

    /// Applies a transaction's `verb` to a key unless the key differs from `record`, and returns the new record.
    async fn apply_if_unchanged(
        &self,
        verb: &str,
        key: &str,
        record: &KeyRecord,
        ticket: &mut Ticket,
    ) -> Result<Option<KeyRecord>, ClientError> {
        let check = match record.0["ModifyIndex"].as_u64() {
            Some(index) => json!({ "Verb": "check-index", "Key": key, "Index": index }),
            None => json!({ "Verb": "check-not-exists", "Key": key }),
        };
        let change = json!({ "Verb": verb, "Key": key, "Session": self.id });
        let steps = json!([{ "KV": check }, { "KV": change }]).to_string();
        // The cell answers a number that it has seen with the stored reply, so no other request may share this number.
        ticket.renew();
        let path = format!("txn?{}", ticket.query());
        let reply = self.client.ask("PUT", &path, steps, REQUEST_TIMEOUT).await;
        ticket.renew();
        let reply = reply?;
        if reply.status == StatusCode::CONFLICT {
            return Ok(None);
        }
        // The check has a result only if the key exists.
        let pointer = if record.0.is_null() { "/Results/0/KV" } else { "/Results/1/KV" };
        parse_record(&reply.expect()?.body, pointer).map(Some)
    }
}

/// Parses a response, and returns the record to which the JSON `pointer` leads.
fn parse_record(body: &[u8], pointer: &str) -> Result<KeyRecord, ClientError> {
    let mut response: Value = serde_json::from_slice(body).map_err(|_| ClientError::NoCell)?;
    response.pointer_mut(pointer).map(|record| KeyRecord(record.take())).ok_or(ClientError::NoCell)
}
