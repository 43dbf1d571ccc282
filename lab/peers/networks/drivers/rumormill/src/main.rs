//! A member of Rumormill, with `NodeOptions::quick` and encryption.

#[path = "../../protocol.rs"]
mod protocol;

use rumormill_tokio::rumormill::{Channel, EventKind, Key, Keyring};
use rumormill_tokio::{Cluster, NodeOptions};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Number of events that the subscription has dropped.
static RESYNC: AtomicU64 = AtomicU64::new(0);
/// Number of times that a member was declared dead.
static FAILED: AtomicU64 = AtomicU64::new(0);

impl protocol::Library for Cluster {
    async fn join(&self) {
        while protocol::args().0 > 0 && Cluster::join(self, &[protocol::addr(0)]).await.is_err() {}
    }

    async fn broadcast(&self, payload: Vec<u8>) -> bool {
        Cluster::broadcast(self, Channel(1), &payload)
            .await
            .inspect_err(|error| eprintln!("{error}"))
            .is_ok()
    }

    fn stats(&self) -> String {
        let figures = self.figures();
        let figures =
            figures.lines().filter(|line| !line.starts_with('#') && !line.ends_with(" 0"));
        let (resync, failed, shed) =
            (RESYNC.load(Relaxed), FAILED.load(Relaxed), self.datagrams_shed());
        format!(
            "resync {resync};failed_events {failed};shed {shed};{}",
            figures.collect::<Vec<_>>().join(";")
        )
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
    let mut events = cluster.events();
    tokio::spawn(async move {
        while let Some(event) = events.next().await {
            match &event.fact {
                EventKind::Rumor { payload, .. } => protocol::record_arrival(payload),
                EventKind::Resync { dropped } => _ = RESYNC.fetch_add(*dropped, Relaxed),
                EventKind::Failed { .. } => _ = FAILED.fetch_add(1, Relaxed),
                _ => {}
            }
        }
    });
    protocol::serve(cluster).await;
}
