//! A member of iroh-gossip over QUIC, without relay servers, discovery or port mapping.
//!
//! The gossip settings are the defaults, except that messages may be longer than 4 kB.

#[path = "../../protocol.rs"]
mod protocol;

use iroh::address_lookup::memory::MemoryLookup;
use iroh::{Endpoint, EndpointAddr, RelayMode, SecretKey, endpoint::presets, protocol::Router};
use iroh_gossip::api::{Event, GossipSender};
use iroh_gossip::{Gossip, TopicId};
use n0_future::StreamExt;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

// These count the events for the command `stats`.
static LAGGED: AtomicU64 = AtomicU64::new(0);
static UP: AtomicU64 = AtomicU64::new(0);
static DOWN: AtomicU64 = AtomicU64::new(0);

/// Derives a member's key from its index, so that the members know each other without discovery.
fn key(index: usize) -> SecretKey {
    SecretKey::from_bytes(&[index as u8 + 1; 32])
}

impl protocol::Library for GossipSender {
    async fn join(&self) {
        if protocol::args().0 > 0 {
            self.join_peers(vec![key(0).public()]).await.unwrap();
        }
    }

    async fn broadcast(&self, payload: Vec<u8>) -> bool {
        GossipSender::broadcast(self, payload.into()).await.is_ok()
    }

    fn stats(&self) -> String {
        format!(
            "lagged {};up {};down {}",
            LAGGED.load(Relaxed),
            UP.load(Relaxed),
            DOWN.load(Relaxed)
        )
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let (index, members) = protocol::args();
    let known = MemoryLookup::new();
    for other in 0..members {
        known.add_endpoint_info(
            EndpointAddr::new(key(other).public()).with_ip_addr(protocol::addr(other)),
        );
    }
    let builder =
        Endpoint::builder(presets::Minimal).relay_mode(RelayMode::Disabled).secret_key(key(index));
    let builder = builder
        .address_lookup(known)
        .clear_ip_transports()
        .bind_addr(protocol::addr(index))
        .unwrap();
    let endpoint = builder.bind().await.unwrap();
    let gossip = Gossip::builder().max_message_size(2 << 20).spawn(endpoint.clone());
    let _router = Router::builder(endpoint).accept(iroh_gossip::ALPN, gossip.clone()).spawn();
    let (sender, mut events) =
        gossip.subscribe(TopicId::from_bytes([1; 32]), vec![]).await.unwrap().split();
    tokio::spawn(async move {
        while let Some(Ok(event)) = events.next().await {
            match event {
                Event::Received(message) => protocol::record_arrival(&message.content),
                Event::Lagged => _ = LAGGED.fetch_add(1, Relaxed),
                Event::NeighborUp(_) => _ = UP.fetch_add(1, Relaxed),
                Event::NeighborDown(_) => _ = DOWN.fetch_add(1, Relaxed),
            }
        }
    });
    protocol::serve(sender).await;
}
