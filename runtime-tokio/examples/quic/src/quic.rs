//! A transport over QUIC, in place of UDP and TCP.

use std::{collections::HashMap, io, net::SocketAddr, sync::Arc, sync::Mutex};

use async_channel::{Receiver, Sender, bounded};
use quinn::{Connection, Endpoint, RecvStream, SendStream};
use rumormill_tokio::Transport;
use tokio::io::{Join, join};

use crate::endpoint::SERVER_NAME;

type Bytes = Join<RecvStream, SendStream>;
/// Queue of received items with their senders.
type Inbox<T> = (Sender<(SocketAddr, T)>, Receiver<(SocketAddr, T)>);

#[derive(Clone)]
pub struct Quic {
    endpoint: Endpoint,
    open: Arc<Mutex<HashMap<SocketAddr, Connection>>>,
    datagrams: Inbox<Vec<u8>>,
    streams: Inbox<Bytes>,
}

impl Quic {
    pub fn new(endpoint: Endpoint) -> Self {
        Self { endpoint, open: Arc::default(), datagrams: bounded(64), streams: bounded(64) }
    }

    /// Returns the connection to a member. Both sides use the same one.
    async fn to(&self, to: SocketAddr) -> io::Result<Connection> {
        let known = self.open.lock().unwrap().get(&to).cloned();
        if let Some(known) = known.filter(|known| known.close_reason().is_none()) {
            return Ok(known);
        }
        Ok(self.keep(self.endpoint.connect(to, SERVER_NAME).map_err(io::Error::other)?.await?))
    }

    fn keep(&self, connection: Connection) -> Connection {
        let (from, inside) = (connection.remote_address(), connection.clone());
        self.open.lock().unwrap().insert(from, connection.clone());
        let (datagrams, streams) = (self.datagrams.0.clone(), self.streams.0.clone());
        tokio::spawn(async move {
            while tokio::select! {
                Ok(one) = inside.read_datagram() => datagrams.send((from, one.to_vec())).await.is_ok(),
                Ok((out, back)) = inside.accept_bi() => streams.send((from, join(back, out))).await.is_ok(),
                else => false,
            } {}
        });
        connection
    }
}

impl Transport for Quic {
    type Stream = Bytes;

    async fn send(&self, to: SocketAddr, datagram: Vec<u8>) {
        if let Ok(connection) = self.to(to).await {
            let _ = connection.send_datagram(datagram.into());
        }
    }

    async fn receive(&self) -> (SocketAddr, Vec<u8>) {
        loop {
            tokio::select! {
                Ok(datagram) = self.datagrams.1.recv() => return datagram,
                Some(incoming) = self.endpoint.accept() => {
                    let quic = self.clone(); // A slow handshake must not block others.
                    tokio::spawn(async move { incoming.await.map(|new| quic.keep(new)) });
                }
            }
        }
    }

    async fn connect(&self, to: SocketAddr) -> io::Result<Bytes> {
        let (sender, receiver) = self.to(to).await?.open_bi().await?;
        Ok(join(receiver, sender))
    }

    async fn accept(&self) -> (SocketAddr, Bytes) {
        self.streams.1.recv().await.expect("this transport holds a sender, too")
    }
}
