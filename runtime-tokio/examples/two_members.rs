//! Two members on this host: one joins through the other, publishes its role, broadcasts a greeting and leaves.

use rumormill_tokio::rumormill::{Channel, EventKind};
use rumormill_tokio::{Cluster, NodeOptions};

/// The channel of this program's own messages.
const GREETINGS: Channel = Channel(100);

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    // Port 0 chooses a free port. Members on other hosts need an address that they can reach.
    let ada = Cluster::start(NodeOptions::quick("ada", "127.0.0.1:0")?).await?;
    let bob = Cluster::start(NodeOptions::quick("bob", "127.0.0.1:0")?).await?;
    let mut events = ada.events();
    bob.set_tags([("role", "web"), ("port", "8080")])?;
    bob.join(&[ada.local_addr()]).await?;
    bob.broadcast(GREETINGS, b"hello").await?;
    while let Some(event) = events.next().await {
        if let EventKind::Rumor { payload, .. } = event.kind() {
            println!("ada received {payload:?}");
            break;
        }
    }
    for member in ada.members_with("role", "web") {
        println!("{} serves the web at {}", member.name, member.addr);
    }
    bob.leave().await;
    ada.leave().await;
    Ok(())
}
