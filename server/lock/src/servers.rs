//! Servers of a cell, and the choice of the one to ask.

use core::fmt;
use core::time::Duration;
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::http::{ConnectionPool, Reply, Request};

pub(crate) struct ServerPool {
    list: Mutex<ServerList>,
    /// Returns current addresses. Called again whenever no server answers.
    find: Box<dyn Fn() -> Vec<String> + Send + Sync>,
    pub(crate) connections: ConnectionPool,
}

#[derive(Default)]
struct ServerList {
    servers: Vec<String>,
    /// Index of the server that answered last.
    current: usize,
}

impl fmt::Debug for ServerPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(&self.lock().servers).finish()
    }
}

impl ServerPool {
    pub(crate) fn new(find: impl Fn() -> Vec<String> + Send + Sync + 'static) -> Self {
        Self {
            list: Mutex::default(),
            find: Box::new(find),
            connections: ConnectionPool::default(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, ServerList> {
        self.list.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Addresses of all known servers.
    pub(crate) fn all(&self) -> Vec<String> {
        if self.lock().servers.is_empty() {
            self.refresh();
        }
        self.lock().servers.clone()
    }

    fn refresh(&self) {
        let found = (self.find)();
        let mut list = self.lock();
        // An empty result is no improvement: keep the previous addresses.
        if !found.is_empty() {
            list.servers = found;
        }
        list.current = 0;
    }

    /// Moves on to the next server, unless another task has done so already.
    fn skip_server(&self, from: usize) {
        let mut list = self.lock();
        if list.current == from {
            list.current += 1;
        }
        if list.current >= list.servers.len() {
            drop(list);
            self.refresh();
        }
    }

    /// Sends a request to the server that answered last. If the server fails, returns the reason, and moves on to the
    /// next server.
    pub(crate) async fn ask(&self, request: &Request, within: Duration) -> Result<Reply, String> {
        let servers = self.all();
        let current = self.lock().current;
        let Some(server) = servers.get(current) else {
            return Err("no server is known yet".to_owned());
        };
        let reason = match self.connections.ask(server, request.clone(), within).await {
            Ok(reply) if !reply.may_succeed_elsewhere() => return Ok(reply),
            Ok(reply) => format!("{server}: {}", reply.reason()),
            Err(silence) => format!("{server}: {silence}"),
        };
        self.skip_server(current);
        Err(reason)
    }
}
