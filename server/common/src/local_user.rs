//! Admits only the member's own user and root to a port that has no secret.
//!
//! Every user of a machine can reach a port on loopback, and could download there the store that its file's mode protects. So the
//! port asks the kernel once for each connection who owns the other end. Only Linux is asked, and other systems admit every user.

#[cfg(target_os = "linux")]
mod owner;

use core::net::SocketAddr;
use std::sync::{Mutex, PoisonError};

use socket2::SockRef;
use tokio::time::Instant;

use crate::throttle::Throttle;

/// The users of this machine who may use a port that has no secret.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LocalUsers {
    /// The member's own user and root.
    #[default]
    Own,
    /// Every user.
    All,
}

/// Reason why a client does not count as the member's own user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UserRefusal {
    /// The client runs as the user with this id.
    OtherUser(u32),
    /// The client's socket is closed already, or is not on this machine.
    NoOwner,
    /// The kernel does not answer the question.
    Unanswered(std::io::ErrorKind),
}

impl UserRefusal {
    /// Returns the error for the client, which names the fix.
    pub(crate) const fn text(self) -> &'static str {
        match self {
            Self::OtherUser(_) => {
                "Permission denied: a member without a token or password admits only its own user and root: run the client as \
                 one of those, or start the member with a token and a Redis password, or with --insecure loopback"
            }
            Self::NoOwner => {
                "Permission denied: a member without a token or password admits only its own user and root, and this \
                 connection has no owner on this machine: keep it open until the reply, or start the member with a token and \
                 a Redis password, or with --insecure loopback"
            }
            Self::Unanswered(_) => {
                "Permission denied: a member without a token or password admits only its own user and root, and this system \
                 does not say who has connected: start the member with a token and a Redis password, or with --insecure loopback"
            }
        }
    }

    /// Logs the refusal, because a client that has closed its connection cannot read the error.
    pub(crate) fn log(self, from: Option<SocketAddr>) {
        static THROTTLE: Mutex<Throttle> = Mutex::new(Throttle::new());
        let passed = THROTTLE.lock().unwrap_or_else(PoisonError::into_inner).pass(Instant::now());
        if let Some(suppressed) = passed {
            let from = from.map(tracing::field::display);
            tracing::warn!(from, reason = ?self, suppressed, "a client was refused: {}", self.text());
        }
    }
}

/// Checks the users behind the connections of one port.
#[derive(Debug)]
pub struct UserCheck {
    /// `None` if the port admits every user.
    #[cfg(target_os = "linux")]
    owners: Option<owner::SocketOwners>,
}

impl UserCheck {
    /// Creates the check of a port. If the port `has_secret`, that secret decides instead, and the check admits everybody.
    #[must_use]
    pub fn new(users: LocalUsers, has_secret: bool) -> Self {
        let is_restricted = users == LocalUsers::Own && !has_secret;
        #[cfg(not(target_os = "linux"))]
        let _ = is_restricted;
        Self {
            #[cfg(target_os = "linux")]
            owners: is_restricted.then(owner::SocketOwners::new),
        }
    }

    /// Checks a connection that has just been accepted from the address `from`.
    pub(crate) fn check(
        &mut self,
        socket: &SockRef<'_>,
        from: SocketAddr,
    ) -> Result<(), UserRefusal> {
        #[cfg(target_os = "linux")]
        if let Some(owners) = &mut self.owners {
            return owners.require_own(socket, from);
        }
        let _ = (socket, from);
        Ok(())
    }

    /// Returns whether a Redis client may use its connection, which must not block. Otherwise the client has been sent an error, and
    /// the caller must close the connection.
    pub fn admit_redis_client<'s, S>(&mut self, stream: &'s S, from: SocketAddr) -> bool
    where
        SockRef<'s>: From<&'s S>,
    {
        let socket = SockRef::from(stream);
        let Err(refusal) = self.check(&socket, from) else { return true };
        // A health check connects and closes without a command, and loses nothing by the refusal.
        let has_sent =
            || socket.peek(&mut [core::mem::MaybeUninit::uninit()]).is_ok_and(|it| it > 0);
        if refusal != UserRefusal::NoOwner || has_sent() {
            refusal.log(Some(from));
        }
        // Redis has the same code for its protected mode. The client may be gone already.
        let _ = socket.send(format!("-DENIED {}\r\n", refusal.text()).as_bytes());
        false
    }
}
