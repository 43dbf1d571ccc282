//! Input of a server's task: requests of clients, messages of other servers, outcomes of writes to the disk.

use core::fmt;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use bytes::Bytes;

use crate::cell::request::{ClientRequest, ClientResponse, RequestError};
use crate::cell::{Cell, DiscoveredServer, PeerMessage};
use crate::consensus::ServerId;

/// Callback that receives the reply to a request.
pub(super) type Reply = Box<dyn FnOnce(Result<ClientResponse, RequestError>, &Cell) + Send>;

/// A client's request with its timeout and the callback for the reply.
pub(super) struct PendingRequest {
    pub(super) request: ClientRequest,
    pub(super) timeout: Duration,
    pub(super) reply: Reply,
}

/// One input of a server's task.
pub(super) enum Input {
    ClientRequest(PendingRequest),
    Message(Box<PeerMessage>),
    Unreachable(ServerId),
    Saved(Result<u64, String>),
    View { servers: BTreeMap<ServerId, DiscoveredServer>, nodes: BTreeSet<Bytes> },
    Addresses(BTreeMap<ServerId, SocketAddr>),
    Stop,
}

impl fmt::Debug for Input {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Input")
    }
}
