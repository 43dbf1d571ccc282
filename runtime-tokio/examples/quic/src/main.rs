//! Two members that communicate over QUIC, and authenticate each other with the cluster's certificate.
//!
//! Run `cargo run` in this folder. `cargo test` shows that peers without the certificate are refused.

mod endpoint;
mod quic;
#[cfg(test)]
mod tests;

use endpoint::{Credentials, PACKET_SIZE_MAX, Result, bind};
use quic::Quic;
use quinn::Endpoint;
use rumormill_tokio::rumormill::{Channel, EventKind};
use rumormill_tokio::{Cluster, NodeOptions};

fn start(name: &str, endpoint: Endpoint) -> Result<Cluster> {
    let addr = endpoint.local_addr()?.to_string();
    let options = NodeOptions::builder(name, &addr).packet_size_max(PACKET_SIZE_MAX).build()?;
    Ok(Cluster::with_transport(Quic::new(endpoint), options)?)
}

#[tokio::main]
async fn main() -> Result<()> {
    let credentials = Credentials::generate()?;
    let ada = start("ada", bind(&credentials, credentials.roots()?)?)?;
    let bob = start("bob", bind(&credentials, credentials.roots()?)?)?;
    let mut events = ada.events();
    bob.join(&[ada.local_addr()]).await?;
    bob.broadcast(Channel(100), b"hello").await?;
    while let Some(event) = events.next().await {
        if let EventKind::Rumor { payload, .. } = event.kind() {
            println!("ada received: {}", payload.escape_ascii());
            break;
        }
    }
    bob.leave().await;
    Ok(())
}
