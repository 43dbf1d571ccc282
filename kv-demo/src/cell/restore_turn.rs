//! Lets one restore run at a time, because a rollback cannot tell its own keys from those of another restore.
//!
//! Each restore opens a session with a fixed name, and the oldest of these sessions has the *turn*. Unlike a lock, a
//! session needs no key, which would appear in the users' data and in their backups.

use std::cell::{Cell, RefCell};
use std::thread::sleep;
use std::time::Duration;

use kv_terminal::terminal::{escape, tell};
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
pub(crate) struct Turn {
    /// The session, or the reason why the cell has refused one. A cell that is full of sessions must still be restorable.
    session: RefCell<Result<Session, ClientError>>,
    /// Whether an earlier session has expired, so that another restore may have run.
    was_lost: Cell<bool>,
    is_rolling_back: Cell<bool>,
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
    pub(crate) fn take(client: &Client) -> Result<Self, ClientError> {
        let session = RefCell::new(wait_in_line(client)?);
        Ok(Self { session, was_lost: Cell::new(false), is_rolling_back: Cell::new(false) })
    }

    /// Makes sure that no other restore runs, and takes a new turn after an outage. Call this before each write.
    pub(crate) fn confirm(&self, client: &Client) -> Result<(), ClientError> {
        let standing = || self.session.borrow().as_ref().map_or(Standing::Safe, Session::standing);
        // The next renewal decides, or else the end of the session's grace period.
        while standing() == Standing::InJeopardy {
            sleep(POLL_INTERVAL);
        }
        if standing() == Standing::Expired {
            self.was_lost.set(true);
            *self.session.borrow_mut() = wait_in_line(client)?;
        }
        if self.was_lost.get() && self.is_rolling_back.get() {
            let why = "the cell has refused a key after an outage, in which another restore may have run, so nothing is \
                       rolled back. If a client has written that key, the next run names it and asks for --overwrite";
            return Err(conflict(why.to_owned()));
        }
        Ok(())
    }

    pub(crate) fn on_rollback(&self) {
        self.is_rolling_back.set(true);
    }

    /// Gives up the turn, for a process that exits without running destructors.
    pub(crate) fn release(&self) {
        self.session.borrow().iter().for_each(Session::close);
    }

    /// Gives up the turn after a successful restore, with a warning if the restore had no session.
    pub(crate) fn finish(self) {
        if let Err(refusal) = self.session.into_inner() {
            tell(format_args!(
                "kv-demo: make sure that no other restore was running, because the cell refused the session that excludes one: {}",
                escape(&refusal.to_string())
            ));
        }
    }
}

/// Opens a session, and waits until it is the oldest. The inner error is the cell's refusal of the session.
fn wait_in_line(client: &Client) -> Result<Result<Session, ClientError>, ClientError> {
    let mut ttl = SESSION_TTL;
    let session = loop {
        match client.open_session(SESSION_NAME, ttl) {
            Err(ClientError::Refused { status: 400, .. }) if ttl < SESSION_TTL_MAX => ttl *= 2,
            Err(refusal @ ClientError::Refused { .. }) => return Ok(Err(refusal)),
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
    Ok(Ok(session))
}

fn read_sessions(client: &Client, path: &str) -> Result<Vec<ListedSession>, ClientError> {
    let text = client.get_path(&format!("session/{path}?consistent"))?;
    serde_json::from_str(&text).map_err(|_| ClientError::NoCell)
}

const fn conflict(why: String) -> ClientError {
    ClientError::Refused { status: 409, why }
}
