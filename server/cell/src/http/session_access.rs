//! Access rules for sessions, and the separation of the tickets of different tokens.
//!
//! Suppose the token A creates a session and locks `a/leader` with it. The token B may read `a/` and write `b/`, so B
//! sees the session's ID in the lock. B must not destroy or renew the session. B must not lock `b/x` with it either,
//! because the session would then count as B's too.
//!
//! The state stores no owner of a session. Instead, the second half of the ID is a hash of the first half and of the
//! name of the token that created the session. Every server can check this hash, and no client can forge it, because
//! the server chooses the ID.
//!
//! | the token | may use the session | may see the session |
//! |---|---|---|
//! | created the session | if the session has no keys, or the token may write one of them | always |
//! | did not create it | if the session has keys, and the token may write all of them | if it may read one of them |
//!
//! The keys of a session are those that it holds, awaits or owns. To use a session is to renew it, to destroy it, or to
//! give it another key. A token with the empty prefix may use or see every session.

use axum::http::StatusCode;
use bytes::Bytes;
use rumormill_host::access::{Need, Rules, Scope};
use rumormill_host::http_error::HttpError;
use sha2::{Digest as _, Sha256};

use super::permissions::Permissions;
use crate::cell::Cell;
use crate::cell::request::Freshness;
use crate::command::{Op, SessionId, Ticket};
use crate::serve::Handle;
use crate::state::Session;

/// The half of a session's ID that identifies its creator.
const CREATOR_BITS: u128 = u64::MAX as u128;

/// Hashes a number with a token's name. Stored sessions and tickets depend on the result, so it must never change.
fn hash_with_name(purpose: u8, number: u128, name: &str) -> u128 {
    let hash = Sha256::new().chain_update([purpose]).chain_update(number.to_be_bytes());
    let hash = hash.chain_update(name).finalize();
    u128::from_be_bytes(core::array::from_fn(|index| hash[index]))
}

/// Replaces the second half of an ID, so that the ID identifies the token `name` as its creator.
fn mark_creator(SessionId(id): SessionId, name: &str) -> SessionId {
    let random = id & !CREATOR_BITS;
    SessionId(random | (hash_with_name(b's', random, name) & CREATOR_BITS))
}

fn is_creator(id: SessionId, name: &str) -> bool {
    mark_creator(id, name) == id
}

/// Returns the keys that a session holds, awaits or owns.
pub(super) fn session_keys(session: &Session) -> impl Iterator<Item = &Bytes> {
    session.holds.iter().chain(session.waits.keys()).chain(&session.owns)
}

fn may_use(rules: &Rules, is_creator: bool, session: &Session) -> bool {
    let mut keys = session_keys(session).peekable();
    let is_writable = |key: &Bytes| rules.allow(Need::Write(Scope::Keys, key));
    match (is_creator, keys.peek()) {
        (_, None) => is_creator,
        (true, Some(_)) => keys.any(is_writable),
        (false, Some(_)) => keys.all(is_writable),
    }
}

impl Permissions {
    /// Turns a random ID into the ID of a session that this client creates.
    pub(super) fn new_session_id(&self, random: SessionId) -> SessionId {
        self.named_token().map_or(random, |(name, _)| mark_creator(random, name))
    }

    /// Returns whether lists of sessions show this session to the client.
    pub(super) fn may_see_session(&self, id: SessionId, session: &Session) -> bool {
        self.may_read(b"")
            || session_keys(session).any(|key| self.may_read(key))
            || self.named_token().is_some_and(|(name, _)| is_creator(id, name))
    }

    /// Refuses the request unless the client may use a session. A session that has ended passes, so that its client
    /// gets the usual error and creates another session.
    pub(super) async fn require_session(
        &self,
        handle: &Handle,
        id: SessionId,
    ) -> Result<(), HttpError> {
        let is_limited = |rules: &Rules| !rules.allow(Need::Write(Scope::Keys, b""));
        let Some((name, rules)) = self.named_token().filter(|(_, rules)| is_limited(rules)) else {
            return Ok(());
        };
        let is_creator = is_creator(id, name);
        // A server that lags behind would take the new session of another token for one that has ended.
        let freshness = if is_creator { Freshness::Local } else { Freshness::Agreed };
        let check = move |cell: &Cell| {
            cell.state().session(id).is_none_or(|session| may_use(&rules, is_creator, session))
        };
        if self.unless_revoked(handle.read(freshness, None, check)).await?? {
            return Ok(());
        }
        self.record_refusal();
        let why = format!(
            "Permission denied: the token \"{name}\" may not use this session, which belongs to another token or to \
             keys outside `write_keys`: create a session with this token"
        );
        Err(HttpError::new(StatusCode::FORBIDDEN, why))
    }

    /// Refuses the request unless the client may use every session to which the `steps` give a key.
    pub(super) async fn require_sessions(
        &self,
        handle: &Handle,
        steps: &[Op],
    ) -> Result<(), HttpError> {
        let mut checked = Vec::new();
        for step in steps {
            if let Op::Acquire { session, .. } | Op::Set { owner: Some(session), .. } = step
                && !checked.contains(session)
            {
                self.require_session(handle, *session).await?;
                checked.push(*session);
            }
        }
        Ok(())
    }

    /// Moves a ticket into a range of client IDs that only this token's name can reach.
    ///
    /// A ticket often names a session, whose ID every reader of the lock sees. With the holder's ticket, a reader could
    /// fetch the holder's stored responses, or acknowledge requests that the holder has yet to send.
    pub(super) fn scope_ticket(&self, ticket: Ticket) -> Ticket {
        match self.named_token() {
            Some((name, _)) if !is_creator(SessionId(ticket.asker), name) => {
                Ticket { asker: hash_with_name(b't', ticket.asker, name), ..ticket }
            }
            _ => ticket,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sessions outlive an upgrade, so a later release must recognise the same creator.
    #[test]
    fn the_mark_of_a_creator_never_changes() {
        let id = mark_creator(SessionId(u128::MAX), "billing");
        assert_eq!(id.to_string(), "ffffffff-ffff-ffff-a8e1-a2ae54e38107");
        assert!(is_creator(id, "billing") && !is_creator(id, "shipping"));
    }
}
