//! Unspecified addresses, which a member can bind but cannot advertise, and addresses that need a key.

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
    let options = NodeOptions::builder("dual", "[::]:0").advertise("127.0.0.1:0").insecure();
    let dual = Cluster::start(options.build().unwrap()).await.unwrap();
    dual.join(&[seed.local_addr()]).await.unwrap();
    until(&seed, "the seed sees the joiner", |seen| seen.members().len() == 2).await;
}

#[tokio::test]
async fn every_entrance_refuses_a_member_without_a_key_beyond_loopback() {
    for addr in ["0.0.0.0:0", "[::]:0", "[::ffff:0.0.0.0]:0", "192.0.2.7:7946"] {
        // Strangers reach the bound address, whatever address the member advertises.
        let options = NodeOptions::builder("ada", addr).advertise("127.0.0.1:0").build().unwrap();
        let for_thread = options.clone();
        let thread = std::thread::spawn(|| blocking::Cluster::start(for_thread).err());
        let errors = [
            options.clone().bind().err(),
            Cluster::start(options).await.err(),
            thread.join().unwrap(),
        ];
        for error in errors.map(|error| error.expect(addr)) {
            assert!(matches!(error, StartError::Unprotected { .. }), "{error}");
            assert!(error.to_string().contains(&format!("anybody who reaches {addr} could join")));
        }
    }
}

#[test]
fn a_key_or_consent_or_loopback_lets_a_member_bind() {
    let at = |addr| NodeOptions::builder("ada", addr).advertise("127.0.0.1:0");
    let admitted = [
        at("0.0.0.0:0").key([7; 32]),
        at("0.0.0.0:0").key([7; 32]).configure(|config| config.verify_incoming = false),
        at("0.0.0.0:0").insecure(),
        at("127.0.0.2:0"),
        at("[::1]:0"),
        at("[::ffff:127.0.0.1]:0"),
    ];
    for builder in admitted {
        // The bind may fail for another reason, such as a host without IPv6.
        let error = builder.clone().build().unwrap().bind().err();
        assert!(!matches!(error, Some(StartError::Unprotected { .. })), "{builder:?}");
    }
    // Without a key, nothing is verified anyway, so this setting expresses no consent.
    let lenient = at("0.0.0.0:0").configure(|config| config.verify_incoming = false);
    assert!(matches!(lenient.build().unwrap().bind(), Err(StartError::Unprotected { .. })));
}

#[test]
fn an_operator_consents_with_the_word_gossip_in_a_variable() {
    const VARIABLE: &str = "RUMORMILL_INSECURE";
    if std::env::var_os(VARIABLE).is_some() {
        let options = NodeOptions::builder("ada", "0.0.0.0:0").advertise("127.0.0.1:0");
        println!("refused: {}", options.build().unwrap().bind().is_err());
        return;
    }
    // A variable affects all tests of a process, so this test runs itself in further processes.
    for (value, is_refused) in
        [("gossip", false), ("http, gossip", false), ("http", true), ("", true)]
    {
        let mut test = std::process::Command::new(std::env::current_exe().unwrap());
        test.args(["--nocapture", "an_operator_consents_with_the_word_gossip"])
            .env(VARIABLE, value);
        let output = String::from_utf8(test.output().unwrap().stdout).unwrap();
        assert!(output.contains(&format!("refused: {is_refused}")), "{value}: {output}");
    }
}

#[tokio::test]
async fn a_member_on_a_custom_transport_awaits_the_seeds_of_its_options() {
    let options = NodeOptions::builder("ada", "127.0.0.1:7946").tags([("role", "web")]);
    let options = options.seeds(["127.0.0.1:7947"]).build().unwrap();
    let ada = Cluster::with_transport(SilentTransport, options).unwrap();
    assert!(ada.awaits_seed() && !ada.is_ready());
    assert_eq!(ada.tag_values("role"), ["web"]);
    until(&ada, "the seed is followed", |ada| ada.follows_seed(([127, 0, 0, 1], 7947).into()))
        .await;
}

#[tokio::test]
async fn a_member_on_mio_starts_with_the_tags_and_seeds_of_its_options() {
    struct Idle;

    impl rumormill_mio::App for Idle {
        type Command = ();

        fn on_event(
            &mut self,
            _: &mut rumormill_mio::Ctl<'_>,
            _: rumormill_mio::NodeKey,
            _: rumormill::Event,
        ) {
        }
    }

    let ada = start("ada", Config::quick()).await;
    let options = |name| {
        let builder = NodeOptions::builder(name, "127.0.0.1:0").tags([("role", name)]);
        builder.seeds([ada.local_addr().to_string()]).build().unwrap()
    };
    let (mut runtime, handle) =
        rumormill_mio::Runtime::with_node(options("bob"), |_| Idle).unwrap();
    runtime.add(options("eve")).unwrap();
    let thread = std::thread::spawn(move || runtime.run());
    until(&ada, "both have joined", |ada| ada.tag_values("role") == ["bob", "eve"]).await;
    handle.leave_and_stop();
    tokio::task::spawn_blocking(|| thread.join()).await.unwrap().unwrap().unwrap();
}
