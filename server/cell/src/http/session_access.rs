//! Decides which access tokens may see and use a session, and keeps the tickets of different tokens apart.
//!
//! A *ticket* identifies a write request, so that the cell can deduplicate retries and return the stored response.
//!
//! Suppose that token A creates a session and locks `a/leader` with it. Token B may read `a/` and write `b/`, so B can
//! see the session's ID in the lock. B must not be able to destroy or renew that session. B must not be able to lock
//! `b/x` with the session either, because that would tie A's session to one of B's keys.
//!
//! The replicated state does not store who created a session. Instead, the second half of the session's ID is a hash of
//! the first half and the name of the token that created it. Every server can verify this hash. A client cannot forge
//! it, because the server chooses the ID.
//!
//! The *keys of a session* are the keys that it has locked, is waiting to lock, or owns. To *use* a session means to
//! renew it, to destroy it, or to add a key to it. The rules are:
//!
//! - The token that created a session may always see it. That token may use the session if the session has no keys, or
//!   if the token may write at least one of the keys.
//! - Any other token may see the session if it may read at least one of the session's keys. It may use the session if
//!   the session has keys and the token may write all of them.
//! - A token that may read all keys may see every session. A token that may write all keys may use every session.

use axum::http::StatusCode;
use bytes::Bytes;
use kv_common::access::{Need, Rules, Scope};
use kv_common::http_error::HttpError;
use sha2::{Digest as _, Sha256};

use super::permissions::Permissions;
use crate::cell::Cell;
use crate::cell::request::Freshness;
use crate::command::{Op, SessionId, Ticket};
use crate::serve::Handle;
use crate::state::Session;

/// The half of a session's ID that identifies its creator.
const CREATOR_BITS: u128 = u64::MAX as u128;

/// Hashes a number together with an access token's name.
///
/// Never change this function: stored sessions and tickets depend on its result.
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

/// Derives the ID of a new session from the ticket of its request. The hash keeps a client from choosing the ID, and
/// keeps those who see the session from learning the ticket.
pub(super) fn session_id_of_ticket(ticket: Ticket) -> SessionId {
    SessionId(hash_with_name(b'n', ticket.asker, &ticket.number.to_string()))
}

fn is_creator(id: SessionId, name: &str) -> bool {
    mark_creator(id, name) == id
}

/// Returns the keys that a session has locked, is waiting to lock, or owns.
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
    /// Turns a random ID into the ID for a new session, marking this client's token as the creator.
    pub(super) fn new_session_id(&self, random: SessionId) -> SessionId {
        self.named_token().map_or(random, |(name, _)| mark_creator(random, name))
    }

    /// Returns whether this session is included when the client lists sessions.
    pub(super) fn may_see_session(&self, id: SessionId, session: &Session) -> bool {
        self.may_read(b"")
            || session_keys(session).any(|key| self.may_read(key))
            || self.named_token().is_some_and(|(name, _)| is_creator(id, name))
    }

    /// Rejects the request unless the client may use the session `id`.
    ///
    /// A session that no longer exists passes the check. Its client then gets the usual error for an expired session,
    /// and knows that it must create a new one.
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
        // Checking another token's session needs a linearizable read. A lagging server might not know a new session
        // yet, and would let the request pass as if the session had expired.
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

    /// Rejects the request unless the client may use every session that `steps` makes the holder or owner of a key.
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

    /// Rewrites a ticket's client ID, so that the ticket cannot collide with the tickets of other access tokens.
    ///
    /// The client ID in a ticket is often a session ID, which anyone who can read the lock can see. Without the
    /// rewrite, such a reader could send the lock holder's ticket. The reader could then fetch the holder's stored
    /// responses, or acknowledge requests that the holder has not sent yet.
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
