//! The simulated network as a [`Transport`], and the start of a member on it.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rumormill::{BootEpoch, Identity, Incarnation, Instant, Node, NodeName};
use rumormill_net::{NodeOptions, StartError};
use tokio::time::sleep;

use super::endpoint::stream::{self, SimulatedStream};
use super::endpoint::{Binding, Endpoint};
use super::world::World;
use crate::Cluster;
use crate::transport::{self, Port, Transport};

/// The transport of a simulated member.
pub(super) struct SimulatedTransport(pub(super) Arc<Endpoint>);

impl Transport for SimulatedTransport {
    type Stream = SimulatedStream;

    async fn send(&self, to: SocketAddr, datagram: Vec<u8>) {
        let Endpoint { ref world, host, addr: from, .. } = *self.0;
        let Some(target) = world.find_host_at(to).filter(|_| !self.0.has_crashed()) else { return };
        world.record_traffic((from, to, &datagram));
        let Some(latency) = world.draw_latency(host, target) else { return };
        if world.is_udp_blocked(host, target)
            || world.links(host, target).any(|link| link.is_full())
        {
            return;
        }
        let latency = latency + world.transmit(host, target, datagram.len());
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
    /// Starts a member on the simulated network. [`Cluster::start`] calls this within a simulation.
    pub(crate) async fn start_member(
        self: Arc<Self>,
        options: NodeOptions,
    ) -> Result<Cluster, StartError> {
        // Maps identify a member's process by its start time in milliseconds, so a restart must take at least 1 ms.
        sleep(Duration::from_millis(1)).await;
        let binding = Binding::new(&self, &options)?;
        let addr = binding.0.addr;
        let seconds = u32::try_from(self.wall_clock_at(addr).as_secs()).unwrap_or(u32::MAX / 2);
        let identity = Identity {
            name: options.name.map_or_else(|| NodeName::new(addr.to_string()), Ok)?,
            addr,
            incarnation: options.incarnation.unwrap_or(Incarnation(seconds)),
            boot_epoch: BootEpoch(u32::from_be_bytes(self.entropy())),
        };
        let mut node = Node::new(Instant::ZERO, identity, options.params, self.entropy());
        if !options.tags.is_empty() {
            node.set_tags(Instant::ZERO, options.tags).map_err(StartError::Tags)?;
        }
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
