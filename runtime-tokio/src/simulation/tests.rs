//! The simulated network, without members: streams must behave like TCP, and datagrams like UDP.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use rumormill_net::NodeOptions;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{Instant, sleep, timeout};

use super::endpoint::Binding;
use super::endpoint::stream::SimulatedStream;
use super::network::SimulatedTransport;
use super::{Simulation, simulate};
use crate::Transport as _;

const SECOND: Duration = Duration::from_secs(1);

fn bind(sim: &Simulation, host: &str) -> (SimulatedTransport, Binding) {
    let options = NodeOptions::quick(host, "0.0.0.0:7946").unwrap();
    let binding = Binding::new(&sim.0, &options).unwrap();
    (SimulatedTransport(Arc::clone(&binding.0)), binding)
}

/// Returns both ends of a stream between the hosts `ada` and `bob`, and the guards that keep both hosts listening.
async fn open_stream(sim: &Simulation) -> (SimulatedStream, SimulatedStream, [Binding; 2]) {
    let ((ada, ada_binding), (bob, bob_binding)) = (bind(sim, "ada"), bind(sim, "bob"));
    let dialled = ada.connect(bob.0.addr).await.unwrap();
    let (source, accepted) = bob.accept().await;
    assert!(source.ip() == ada.0.addr.ip() && source.port() != ada.0.addr.port());
    (dialled, accepted, [ada_binding, bob_binding])
}

#[test]
fn a_distance_delays_only_its_pair_of_hosts_and_outlasts_healing() {
    simulate(0..1, async |sim| {
        let [ada, bob, eve] = ["ada", "bob", "eve"].map(|name| bind(&sim, name));
        sim.set_distance("bob", "ada", 2 * SECOND);
        sim.heal();
        for (to, seconds) in [(&bob, 4), (&eve, 0)] {
            let start = Instant::now();
            ada.0.connect(to.0.0.addr).await?;
            assert_eq!(start.elapsed().as_secs(), seconds);
        }
        Ok(())
    });
}

#[test]
fn a_stream_keeps_all_bytes_in_order_under_loss_changing_delay_and_a_partition() {
    simulate(0..10, async |sim| {
        let (mut ada, mut bob, _bindings) = open_stream(&sim).await;
        let sent: Vec<u8> = (0..=250).cycle().take(100_000).collect();
        sim.set_loss("bob", 30);
        for (index, chunk) in sent.chunks(1_000).enumerate() {
            ada.write_all(chunk).await?;
            sim.set_delay("ada", Duration::from_millis(sim.random(500) as u64));
            sleep(Duration::from_millis(10)).await;
            if index == 50 {
                sim.partition(&["ada"]);
            }
        }
        drop(ada);
        let mut received = Vec::new();
        assert!(timeout(20 * SECOND, bob.read_to_end(&mut received)).await.is_err());
        assert!(received.len() <= 51_000, "bytes have crossed the partition");
        sim.heal();
        bob.read_to_end(&mut received).await?;
        assert!(received == sent);
        Ok(())
    });
}

#[test]
fn a_writer_waits_for_its_reader_and_a_half_closed_stream_still_answers() {
    simulate([0], async |sim| {
        let (mut ada, mut bob, _bindings) = open_stream(&sim).await;
        assert_eq!(ada.write(&vec![7; 1 << 20]).await?, 256 << 10);
        assert!(timeout(60 * SECOND, ada.write(b"more")).await.is_err());
        bob.read_exact(&mut [0; 4]).await?;
        ada.write_all(b"more").await?;
        ada.shutdown().await?;
        assert_eq!(bob.read_to_end(&mut Vec::new()).await?, 256 << 10);
        bob.write_u8(42).await?;
        assert_eq!(ada.read_u8().await?, 42);
        Ok(())
    });
}

#[test]
fn a_crash_closes_or_resets_a_stream_and_may_lose_the_last_write() {
    let mut endings = BTreeSet::new();
    simulate(0..20, async |sim| {
        let (mut ada, mut bob, _bindings) = open_stream(&sim).await;
        bob.write_all(b"last").await?;
        sim.0.crash("bob");
        drop(bob);
        endings.insert(ada.read_to_end(&mut Vec::new()).await.map_err(|error| error.kind()));
        // The first write after an orderly close succeeds, and provokes the reset.
        let _ = ada.write_all(b"first").await;
        sleep(SECOND).await;
        assert_eq!(ada.write_all(b"second").await.unwrap_err().kind(), ErrorKind::ConnectionReset);
        Ok(())
    });
    assert_eq!(endings, BTreeSet::from([Ok(4), Err(ErrorKind::ConnectionReset)]));
}

#[test]
fn a_crash_behind_a_partition_is_silent_until_the_stream_times_out() {
    simulate(0..4, async |sim| {
        let (mut ada, bob, _bindings) = open_stream(&sim).await;
        sim.partition(&["bob"]);
        sim.crash("bob").await;
        drop(bob);
        let start = Instant::now();
        ada.write_all(b"anybody there?").await?;
        assert_eq!(ada.read_u8().await.unwrap_err().kind(), ErrorKind::TimedOut);
        assert!(start.elapsed() > 900 * SECOND);
        Ok(())
    });
}

#[test]
fn connecting_takes_a_round_trip_and_is_refused_or_times_out_as_with_tcp() {
    simulate([0], async |sim| {
        let ((ada, _binding), (bob, _old)) = (bind(&sim, "ada"), bind(&sim, "bob"));
        let connect = async |to| {
            let start = Instant::now();
            let error = ada.connect(to).await.err().map(|error| error.kind());
            (error, start.elapsed().as_secs())
        };
        sim.set_delay("bob", 2 * SECOND);
        assert_eq!(connect(bob.0.addr).await, (None, 4));
        sim.crash("bob").await;
        assert_eq!(connect(bob.0.addr).await, (Some(ErrorKind::ConnectionRefused), 4));
        let _restarted = bind(&sim, "bob");
        assert_eq!(connect(bob.0.addr).await, (None, 4));
        sim.partition(&["bob"]);
        assert_eq!(connect(bob.0.addr).await, (Some(ErrorKind::TimedOut), 127));
        assert_eq!(connect("192.0.2.1:1".parse()?).await, (Some(ErrorKind::TimedOut), 127));
        Ok(())
    });
}

#[test]
fn datagrams_are_reordered_and_lost_and_none_crosses_a_partition_or_leaves_a_crashed_host() {
    simulate([0], async |sim| {
        let ((ada, _ada), (bob, _bob)) = (bind(&sim, "ada"), bind(&sim, "bob"));
        let exchange = async || {
            for number in 0..1_000_u16 {
                ada.send(bob.0.addr, number.to_be_bytes().into()).await;
            }
            let mut received = Vec::new();
            while let Ok((_, datagram)) = timeout(SECOND, bob.receive()).await {
                received.push(datagram);
            }
            received
        };
        let all = exchange().await;
        assert!(all.len() == 1_000 && !all.is_sorted());
        sim.set_loss("bob", 30);
        assert!((650..750).contains(&exchange().await.len()));
        sim.partition(&["ada"]);
        assert_eq!(exchange().await.len(), 0);
        sim.heal();
        assert_eq!(exchange().await.len(), 1_000);
        sim.crash("ada").await;
        assert_eq!(exchange().await.len(), 0);
        Ok(())
    });
}

#[test]
fn short_writes_fill_a_fast_link_and_do_not_exceed_it() {
    simulate([0], async |sim| {
        let (mut ada, mut bob, _bindings) = open_stream(&sim).await;
        sim.set_bandwidth("ada", 80_000_000);
        let start = Instant::now();
        tokio::spawn(async move {
            for _ in 0..1_000 {
                ada.write_all(&[7; 1_000]).await.unwrap();
            }
        });
        assert_eq!(bob.read_to_end(&mut Vec::new()).await?, 1_000_000);
        assert!((100..120).contains(&start.elapsed().as_millis()), "{:?}", start.elapsed());
        Ok(())
    });
}
