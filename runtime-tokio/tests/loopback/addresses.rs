//! Unspecified addresses, which a member can bind but cannot advertise.

use std::future::pending;
use std::io;

use rumormill_tokio::{StartError, Transport};
use tokio::io::DuplexStream;

use super::*;

/// A transport on which nothing ever arrives.
struct SilentTransport;

impl Transport for SilentTransport {
    type Stream = DuplexStream;

    async fn send(&self, _: SocketAddr, _: Vec<u8>) {}

    async fn receive(&self) -> (SocketAddr, Vec<u8>) {
        pending().await
    }

    async fn connect(&self, _: SocketAddr) -> io::Result<DuplexStream> {
        pending().await
    }

    async fn accept(&self) -> (SocketAddr, DuplexStream) {
        pending().await
    }
}

#[tokio::test]
async fn every_entrance_refuses_to_advertise_an_unspecified_address() {
    for addr in ["0.0.0.0:7946", "[::]:7946", "[::ffff:0.0.0.0]:7946"] {
        let mut options = NodeOptions::quick("ada", "127.0.0.1:0").unwrap();
        options.advertise = addr.parse().ok();
        let errors = [
            options.clone().bind().err(),
            Cluster::start(options.clone()).await.err(),
            Cluster::with_transport(SilentTransport, options).err(),
        ];
        for error in errors.map(|error| error.expect(addr)) {
            assert!(matches!(error, StartError::BadAdvertiseAddress { .. }), "{error}");
            assert!(error.to_string().contains("choose a unicast address of this host"));
        }
    }
}

#[tokio::test]
async fn a_custom_transport_still_takes_an_unspecified_bind_address() {
    let options = NodeOptions::quick("ada", "0.0.0.0:7946").unwrap();
    let ada = Cluster::with_transport(SilentTransport, options).unwrap();
    assert_eq!(ada.members()[0].addr.to_string(), "0.0.0.0:7946");
}

#[tokio::test]
async fn a_member_on_an_unspecified_v6_address_joins_a_v4_seed() {
    let seed = start("seed", Config::quick()).await;
    let options = NodeOptions::builder("dual", "[::]:0").advertise("127.0.0.1:0").build().unwrap();
    let dual = Cluster::start(options).await.unwrap();
    dual.join(&[seed.local_addr()]).await.unwrap();
    until(&seed, "the seed sees the joiner", |seen| seen.members().len() == 2).await;
}
