//! Accepts the connections of Redis clients, up to the maximum number of clients.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use kv_common::file_limit;
use kv_common::strangers::count_displaced;
use mio::Interest;
use mio::net::TcpStream;
use rumormill_mio::Ctl;
use rumormill_redis::clients::ClientInfo;
use rumormill_redis::introduction::Names;
use rumormill_redis::reply::{Fault, Reply};
use rumormill_redis::topics::ClientKey;

use super::super::client::Client;
use super::super::session::Session;
use super::super::transport::Transport;
use super::{Clients, token_of};

/// Maximum number of clients.
const CLIENTS_MAX: usize = 800;
/// Maximum number of connections accepted per turn, so that a flood of connections delays neither gossip nor clients.
const ACCEPTS_PER_TURN: usize = 32;
/// Backoff after `accept` failed, usually because too many files are open.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// Returns the maximum number of clients, which is lower where a process may open few files.
pub(crate) fn clients_max() -> usize {
    CLIENTS_MAX.min(file_limit::Share::NODE_REDIS.files())
}

impl Clients {
    pub(super) fn accept_connections(&mut self, ctl: &mut Ctl<'_>) {
        let now = ctl.now();
        if self.token.is_none() {
            self.shared.since_ms = now.as_micros() / 1_000;
            self.token = ctl.register(&mut self.listener, Interest::READABLE).ok();
        }
        if self.accept_at.is_none_or(|at| now < at) {
            return;
        }
        self.accept_at = None;
        for _ in 0..ACCEPTS_PER_TURN {
            match self.listener.accept() {
                Ok((socket, addr)) => self.add_client(ctl, socket, addr),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                // The client closed the connection before it was accepted.
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                // Too many open files: `accept` keeps failing until one is closed.
                Err(_) => {
                    self.accept_at = Some(now + ACCEPT_BACKOFF);
                    return;
                }
            }
        }
        self.accept_at = Some(now);
    }

    fn add_client(&mut self, ctl: &mut Ctl<'_>, mut socket: TcpStream, addr: SocketAddr) {
        if !self.users.admit_redis_client(&socket, addr) {
            return;
        }
        // At the limit, an unauthenticated client is disconnected to make room.
        if self.clients.len() >= clients_max()
            && !self
                .shared
                .clients
                .first_unauthenticated()
                .inspect(|_| count_displaced())
                .is_some_and(|key| self.remove(ctl, token_of(key)))
        {
            let mut reply = Vec::new();
            // Client libraries recognize this error and retry.
            let fault = Fault::from("max number of clients reached");
            Reply::Fault(fault).encode(Default::default(), &mut reply);
            // Best effort: the socket is closed next.
            let _ = io::Write::write(&mut socket, &reply);
            return;
        }
        // Replies are small, and clients wait for each.
        let _ = socket.set_nodelay(true);
        let interest = Interest::READABLE | Interest::WRITABLE;
        let Ok(token) = ctl.register(&mut socket, interest) else { return };
        let local = socket.local_addr().unwrap_or(addr);
        let Some(transport) = Transport::new(socket, self.tls.as_ref()) else { return };
        let (key, since_ms) = (token.0 as ClientKey, ctl.now().as_micros() / 1_000);
        let id = self.shared.clients.next_id();
        let info = ClientInfo { id, addr, local, since_ms, names: Names::default() };
        self.shared.clients.insert(key, info);
        self.shared.clients.set_authenticated(key, !self.shared.requires_secret());
        let session = Session::new(key, &self.shared, since_ms);
        self.clients.insert(token, Client::new(transport, token, session));
        self.memory.add(key);
        self.enqueue(token);
    }
}
