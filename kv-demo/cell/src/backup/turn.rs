//! Lets one restore run at a time, because a rollback cannot tell its own keys from those of another restore.
//!
//! Each restore opens a session with a fixed name, and the oldest of these sessions has the *turn*. Unlike a lock, a
//! session needs no key, which would appear in the users' data and in their backups.

use std::thread::sleep;
use std::time::Duration;

use kv_config::terminal::{escape, tell};
use rumormill_lock::blocking::{Client, Session};
use rumormill_lock::{ClientError, Standing};
use serde::Deserialize;

const SESSION_NAME: &str = "kv-demo cell restore";
/// Time after which a killed restore loses its turn, unless `--session-ttl-min` demands more.
const SESSION_TTL: Duration = Duration::from_secs(10);
/// No longer TTL is tried, because a killed restore would block its repetition for that long.
const SESSION_TTL_MAX: Duration = Duration::from_secs(80);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The right to restore, which ends when this value is dropped.
#[derive(Debug)]
pub(super) enum Turn {
    Held(Session),
    /// The cell has refused a session for this reason. A cell that is full of sessions must still be restorable.
    Unchecked(ClientError),
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ListedSession {
    #[serde(rename = "ID")]
    id: String,
    name: String,
    create_index: u64,
}

impl Turn {
    /// Waits a bounded time until all earlier restores have ended.
    pub(super) fn take(client: &Client) -> Result<Self, ClientError> {
        let mut ttl = SESSION_TTL;
        let session = loop {
            match client.open_session(SESSION_NAME, ttl) {
                Err(ClientError::Refused { status: 400, .. }) if ttl < SESSION_TTL_MAX => ttl *= 2,
                Err(refusal @ ClientError::Refused { .. }) => return Ok(Self::Unchecked(refusal)),
                opened => break opened?,
            }
        };
        let mut restores = read_sessions(client, "list")?;
        restores.retain(|listed| listed.name == SESSION_NAME);
        restores.sort_unstable_by_key(|listed| listed.create_index);
        // This outlasts the session of a killed restore, even if a new leader starts its TTL again.
        let mut polls = 0..(ttl * 5 / 2).as_millis() / POLL_INTERVAL.as_millis();
        for earlier in restores.iter().take_while(|listed| listed.id != session.id()) {
            tell("another restore is running, or was killed just now: waiting for it to end");
            while !read_sessions(client, &format!("info/{}", earlier.id))?.is_empty() {
                if polls.next().is_none() {
                    return Err(conflict(format!(
                        "another restore is still running, with the session {}: repeat this command when it has ended",
                        escape(&earlier.id)
                    )));
                }
                sleep(POLL_INTERVAL);
            }
        }
        Ok(Self::Held(session))
    }

    /// Checks that no other restore can have begun. Call this before each write.
    pub(super) fn confirm(&self) -> Result<(), ClientError> {
        let Self::Held(session) = self else { return Ok(()) };
        loop {
            match session.standing() {
                Standing::Safe => return Ok(()),
                // The next renewal decides, or else the end of the session's grace period.
                Standing::InJeopardy => sleep(POLL_INTERVAL),
                Standing::Expired => {
                    let why = "the restore was out of touch with the cell for so long that another one may have begun";
                    return Err(conflict(why.to_owned()));
                }
            }
        }
    }

    pub(super) fn is_lost(&self) -> bool {
        matches!(self, Self::Held(session) if session.standing() == Standing::Expired)
    }

    /// Gives up the turn, for a process that exits without running destructors.
    pub(super) fn release(&self) {
        if let Self::Held(session) = self {
            session.close();
        }
    }
}

fn read_sessions(client: &Client, path: &str) -> Result<Vec<ListedSession>, ClientError> {
    let text = client.get_path(&format!("session/{path}?consistent"))?;
    serde_json::from_str(&text).map_err(|_| ClientError::NoCell)
}

const fn conflict(why: String) -> ClientError {
    ClientError::Refused { status: 409, why }
}
