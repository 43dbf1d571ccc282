//! A member of Rumormill for `mixed.py`. The upper half of a message's id says how the message is sent.

#[path = "../../protocol.rs"]
mod protocol;

use std::time::Duration;

use rumormill_tokio::rumormill::{Channel, EventKind, Key, Keyring, NodeName};
use rumormill_tokio::{Cluster, Map, NodeOptions};

const BULK: Channel = Channel(1);
const ECHO: Channel = Channel(2);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone)]
struct Member {
    cluster: Cluster,
    map: Map,
}

impl protocol::Library for Member {
    async fn join(&self) {
        while protocol::args().0 > 0 && self.cluster.join(&[protocol::addr(0)]).await.is_err() {}
    }

    async fn broadcast(&self, payload: Vec<u8>) -> bool {
        let id = u64::from_le_bytes(payload[..8].try_into().unwrap());
        let (cluster, peer) = (self.cluster.clone(), NodeName::new("n1").unwrap());
        match id >> 32 {
            0 => cluster.broadcast(BULK, &payload).await.is_ok(),
            1 => cluster.send(&peer, BULK, &payload).await.is_ok(),
            2 => self.map.set(&id.to_string(), payload).is_ok(),
            _ => {
                // A slow answer must not put off the next request.
                tokio::spawn(async move {
                    let answer = cluster.request(&peer, ECHO, &payload, REQUEST_TIMEOUT).await;
                    answer.map(|answer| protocol::record_arrival(&answer))
                });
                true
            }
        }
    }

    fn stats(&self) -> String {
        String::new()
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let (index, _) = protocol::args();
    let mut keyring = Keyring::new();
    keyring.install(Key::new(b"0123456789abcdef").unwrap()).unwrap();
    let options =
        NodeOptions::quick(format!("n{index}"), &protocol::addr(index).to_string()).unwrap();
    let options = options.configure(|config| config.keyring = keyring);
    let cluster = Cluster::start(options.unwrap()).await.unwrap();
    cluster.set_bulk(BULK);
    let map = cluster.map("flags").await.unwrap();
    let (mut events, mut watch) = (cluster.events(), map.watch());
    let mut requests = cluster.serve(ECHO).unwrap();
    tokio::spawn(async move {
        while let Some(event) = events.next().await {
            if let EventKind::Rumor { channel: BULK, payload, .. }
            | EventKind::Message { channel: BULK, payload, .. } = &event.fact
            {
                protocol::record_arrival(payload);
            }
        }
    });
    tokio::spawn(async move {
        while let Some((_, Some(value))) = watch.next().await {
            protocol::record_arrival(&value);
        }
    });
    tokio::spawn(async move {
        while let Some(request) = requests.next().await {
            let answer = request.payload.clone();
            request.reply(answer);
        }
    });
    protocol::serve(Member { cluster, map }).await;
}
