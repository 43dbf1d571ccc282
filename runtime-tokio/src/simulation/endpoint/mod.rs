//! The sockets of a simulated member.

pub(super) mod stream;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rumormill_net::{NodeOptions, StartError};
use tokio::sync::{Mutex, Notify, mpsc};

use super::world::{HostId, World};
use stream::SimulatedStream;

/// Maximum number of datagrams, and of new streams, that wait for a member. Further ones are dropped, as by a kernel.
const BACKLOG: usize = 4_096;

/// The sockets of one member. A restarted member has a new endpoint at the same address.
pub(super) struct Endpoint {
    pub(super) world: Arc<World>,
    pub(super) host: HostId,
    pub(super) addr: SocketAddr,
    pub(super) datagrams: Inbox<Vec<u8>>,
    pub(super) streams: Inbox<SimulatedStream>,
    has_ended: AtomicBool,
    has_crashed: AtomicBool,
    /// Notified of the crash.
    pub(super) crashed: Notify,
}

/// Queue of incoming datagrams or streams, each with the address of its sender.
pub(super) struct Inbox<T> {
    sender: mpsc::Sender<(SocketAddr, T)>,
    receiver: Mutex<mpsc::Receiver<(SocketAddr, T)>>,
}

impl<T> Inbox<T> {
    fn new() -> Self {
        let (sender, receiver) = mpsc::channel(BACKLOG);
        Self { sender, receiver: Mutex::new(receiver) }
    }

    /// Queues an item, or drops it if the queue is full.
    pub(super) fn push(&self, from: SocketAddr, item: T) {
        let _ = self.sender.try_send((from, item));
    }

    pub(super) async fn next(&self) -> (SocketAddr, T) {
        self.receiver.lock().await.recv().await.expect("the inbox holds a sender")
    }

    /// Drops the queued items. Does nothing while a task is waiting in `next`.
    fn clear(&self) {
        if let Ok(mut receiver) = self.receiver.try_lock() {
            while receiver.try_recv().is_ok() {}
        }
    }
}

/// Closes an endpoint when its member ends.
pub(super) struct Binding(pub(super) Arc<Endpoint>);

impl Binding {
    pub(super) fn new(world: &Arc<World>, options: &NodeOptions) -> Result<Self, StartError> {
        let create = |host, addr| Endpoint {
            world: Arc::clone(world),
            host,
            addr,
            datagrams: Inbox::new(),
            streams: Inbox::new(),
            has_ended: AtomicBool::new(false),
            has_crashed: AtomicBool::new(false),
            crashed: Notify::new(),
        };
        world.bind(options, create).map(Self)
    }
}

impl Drop for Binding {
    fn drop(&mut self) {
        self.0.has_ended.store(true, Ordering::Relaxed);
        // Streams that were never accepted are closed, too.
        self.0.streams.clear();
    }
}

impl Endpoint {
    pub(super) fn crash(&self) {
        self.has_crashed.store(true, Ordering::Relaxed);
        self.crashed.notify_one();
    }

    pub(super) fn has_crashed(&self) -> bool {
        self.has_crashed.load(Ordering::Relaxed)
    }

    /// Returns whether the endpoint can still receive. After a clean stop it cannot, but it may still send datagrams.
    pub(super) fn is_open(&self) -> bool {
        !self.has_crashed() && !self.has_ended.load(Ordering::Relaxed)
    }
}
