//! A yardstick without encryption or relays: the origin writes each message to every member over TCP.

#[path = "../../protocol.rs"]
mod protocol;

use std::sync::{Arc, Mutex};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader, BufWriter};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

type Payload = Arc<Vec<u8>>;

/// The queues of the connections to all other members.
#[derive(Clone, Default)]
struct FanOut(Arc<Mutex<Vec<mpsc::Sender<Payload>>>>);

async fn write(tcp: TcpStream, mut queue: mpsc::Receiver<Payload>) -> std::io::Result<()> {
    tcp.set_nodelay(true)?;
    let mut tcp = BufWriter::with_capacity(1 << 16, tcp);
    while let Some(payload) = queue.recv().await {
        tcp.write_u32(payload.len() as u32).await?;
        tcp.write_all(&payload).await?;
        if queue.is_empty() {
            tcp.flush().await?;
        }
    }
    Ok(())
}

async fn read(tcp: TcpStream) -> std::io::Result<()> {
    let (mut tcp, mut payload) = (BufReader::with_capacity(1 << 16, tcp), Vec::new());
    loop {
        payload.resize(tcp.read_u32().await? as usize, 0);
        tcp.read_exact(&mut payload).await?;
        protocol::record_arrival(&payload);
    }
}

impl protocol::Library for FanOut {
    async fn join(&self) {
        let (index, members) = protocol::args();
        for other in (0..members).filter(|other| *other != index) {
            let (sender, queue) = mpsc::channel(256);
            tokio::spawn(write(TcpStream::connect(protocol::addr(other)).await.unwrap(), queue));
            self.0.lock().unwrap().push(sender);
        }
    }

    async fn broadcast(&self, payload: Vec<u8>) -> bool {
        let (payload, peers) = (Arc::new(payload), self.0.lock().unwrap().clone());
        for peer in peers {
            let _ = peer.send(payload.clone()).await;
        }
        true
    }

    fn stats(&self) -> String {
        String::new()
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let listener = TcpListener::bind(protocol::addr(protocol::args().0)).await.unwrap();
    tokio::spawn(async move {
        loop {
            tokio::spawn(read(listener.accept().await.unwrap().0));
        }
    });
    protocol::serve(FanOut::default()).await;
}
