//! A network in memory, which counts all bytes and connections. Each hop takes a millisecond, and nothing is lost.

use std::collections::BTreeMap;
use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use rumormill_tokio::Transport;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf, WriteHalf, duplex, split};
use tokio::sync::Mutex as AsyncMutex;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::{Instant, sleep, sleep_until};

const DELAY: Duration = Duration::from_millis(1);
/// Length of the headers of IPv4 and UDP.
const HEADERS_LEN: usize = 28;
const WINDOW: usize = 256 << 10;

/// A datagram with the time of its arrival and its sender.
type Datagram = (Instant, SocketAddr, Vec<u8>);
type Connection = (SocketAddr, DuplexStream);

#[derive(Clone, Copy, Default)]
pub(crate) struct Traffic {
    pub(crate) bytes: usize,
    pub(crate) connections: usize,
}

#[derive(Default)]
struct State {
    hosts: BTreeMap<SocketAddr, (UnboundedSender<Datagram>, UnboundedSender<Connection>)>,
    traffic: Traffic,
}

#[derive(Clone, Default)]
pub(crate) struct Network(Arc<Mutex<State>>);

impl Network {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("a panic ends the benchmark")
    }

    pub(crate) fn bind(&self, addr: SocketAddr) -> Endpoint {
        let (datagram_sender, datagrams) = unbounded_channel();
        let (connection_sender, connections) = unbounded_channel();
        self.lock().hosts.insert(addr, (datagram_sender, connection_sender));
        Endpoint {
            network: self.clone(),
            addr,
            datagrams: datagrams.into(),
            connections: connections.into(),
        }
    }

    /// Returns the traffic since the last call.
    pub(crate) fn take_traffic(&self) -> Traffic {
        std::mem::take(&mut self.lock().traffic)
    }

    async fn forward(self, mut from: ReadHalf<DuplexStream>, mut to: WriteHalf<DuplexStream>) {
        let mut bytes = Vec::with_capacity(8 << 10);
        while let Ok(len @ 1..) = from.read_buf(&mut bytes).await {
            self.lock().traffic.bytes += len;
            sleep(DELAY).await;
            if to.write_all(&bytes).await.is_err() {
                break;
            }
            bytes.clear();
            bytes.reserve((2 * len).min(WINDOW));
        }
        _ = to.shutdown().await;
    }
}

pub(crate) struct Endpoint {
    network: Network,
    addr: SocketAddr,
    datagrams: AsyncMutex<UnboundedReceiver<Datagram>>,
    connections: AsyncMutex<UnboundedReceiver<Connection>>,
}

impl Transport for Endpoint {
    type Stream = DuplexStream;

    async fn send(&self, to: SocketAddr, datagram: Vec<u8>) {
        let mut state = self.network.lock();
        state.traffic.bytes += HEADERS_LEN + datagram.len();
        if let Some((datagrams, _)) = state.hosts.get(&to) {
            _ = datagrams.send((Instant::now() + DELAY, self.addr, datagram));
        }
    }

    async fn receive(&self) -> (SocketAddr, Vec<u8>) {
        let Some((at, from, bytes)) = self.datagrams.lock().await.recv().await else {
            return pending().await;
        };
        if at > Instant::now() {
            sleep_until(at).await;
        }
        (from, bytes)
    }

    async fn connect(&self, to: SocketAddr) -> io::Result<DuplexStream> {
        self.network.lock().traffic.connections += 1;
        sleep(2 * DELAY).await;
        let ((near, near_wire), (far, far_wire)) = (duplex(WINDOW), duplex(WINDOW));
        let state = self.network.lock();
        if state.hosts.get(&to).is_none_or(|(_, listener)| listener.send((self.addr, far)).is_err())
        {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        let ((from_near, to_near), (from_far, to_far)) = (split(near_wire), split(far_wire));
        tokio::spawn(self.network.clone().forward(from_near, to_far));
        tokio::spawn(self.network.clone().forward(from_far, to_near));
        Ok(near)
    }

    async fn accept(&self) -> Connection {
        let Some(connection) = self.connections.lock().await.recv().await else {
            return pending().await;
        };
        connection
    }
}
