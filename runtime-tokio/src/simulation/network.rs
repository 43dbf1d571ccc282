//! The simulated network as a [`Transport`], and the start of a member on it.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rumormill::{BootEpoch, Identity, Incarnation, Instant, Node, NodeName};
use rumormill_mio::{NodeOptions, StartError};
use tokio::sync::{Mutex, Notify, mpsc};
use tokio::time::sleep;

use super::stream::{self, SimulatedStream};
use super::world::{HostId, World};
use crate::Cluster;
use crate::transport::{self, Port, Transport};

/// Maximum number of datagrams, and of new streams, that wait for a member. Further ones are dropped, as by a kernel.
const BACKLOG: usize = 4_096;

/// The sockets of one member. A restarted member has a new endpoint at the same address.
pub(super) struct Endpoint {
    pub(super) world: Arc<World>,
    pub(super) host: HostId,
    pub(super) addr: SocketAddr,
    datagrams: Inbox<Vec<u8>>,
    pub(super) streams: Inbox<SimulatedStream>,
    has_ended: AtomicBool,
    has_crashed: AtomicBool,
    /// Notified of the crash.
    crashed: Notify,
}

/// Queue of what has arrived for a member, each item with its sender's address.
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

    async fn next(&self) -> (SocketAddr, T) {
        self.receiver.lock().await.recv().await.expect("the inbox holds a sender")
    }

    /// Drops the queued items. No task may wait for one.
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

    /// Returns whether the endpoint receives. A member that has ended without a crash may still send its last datagrams.
    pub(super) fn is_open(&self) -> bool {
        !self.has_crashed() && !self.has_ended.load(Ordering::Relaxed)
    }
}

/// The transport of a simulated member.
pub(super) struct SimulatedTransport(pub(super) Arc<Endpoint>);

impl Transport for SimulatedTransport {
    type Stream = SimulatedStream;

    async fn send(&self, to: SocketAddr, datagram: Vec<u8>) {
        let Endpoint { ref world, host, addr: from, .. } = *self.0;
        let Some(target) = world.find_host_at(to).filter(|_| !self.0.has_crashed()) else { return };
        world.record_traffic((from, to, &datagram));
        let Some(latency) = world.draw_latency(host, target) else { return };
        let world = Arc::clone(world);
        // The datagram travels in a task of its own, because a slow link does not fill the sender's socket.
        tokio::spawn(async move {
            sleep(latency).await;
            if let Some(endpoint) = world.find_endpoint(to)
                && !world.is_cut(host, target)
            {
                endpoint.datagrams.push(from, datagram);
            }
        });
    }

    async fn receive(&self) -> (SocketAddr, Vec<u8>) {
        self.0.datagrams.next().await
    }

    async fn connect(&self, to: SocketAddr) -> io::Result<SimulatedStream> {
        stream::connect(&self.0, to).await
    }

    async fn accept(&self) -> (SocketAddr, SimulatedStream) {
        self.0.streams.next().await
    }
}

impl World {
    /// Does for a simulated member what [`Cluster::start`] does for a real one.
    pub(crate) async fn start_member(
        self: Arc<Self>,
        options: NodeOptions,
    ) -> Result<Cluster, StartError> {
        // No real process restarts within a millisecond, and maps tell a member's boots apart by that time.
        sleep(Duration::from_millis(1)).await;
        let binding = Binding::new(&self, &options)?;
        let addr = binding.0.addr;
        let seconds = u32::try_from(self.wall_clock().as_secs()).unwrap_or(u32::MAX / 2);
        let identity = Identity {
            name: options.name.map_or_else(|| NodeName::new(addr.to_string()), Ok)?,
            addr,
            incarnation: options.incarnation.unwrap_or(Incarnation(seconds)),
            boot_epoch: BootEpoch(u32::from_be_bytes(self.entropy())),
        };
        let node = Node::new(Instant::ZERO, identity, options.params, self.entropy());
        let transport = Arc::new(SimulatedTransport(Arc::clone(&binding.0)));
        Ok(Cluster::spawn(node, addr, Port::new(&transport), |shared| {
            // The member's driver stops when this input ends.
            Box::pin(async move {
                let binding = binding;
                tokio::select! {
                    biased;
                    () = binding.0.crashed.notified() => {}
                    () = transport::receive_all(&shared, &*transport) => {}
                }
            })
        }))
    }
}
