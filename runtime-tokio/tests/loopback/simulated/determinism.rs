//! The same seed gives the same run.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use rumormill::{Channel, Key, Keyring};
use rumormill_group::multicast::{Order, total::Way};
use rumormill_tokio::simulation::{Simulation, simulate};
use rumormill_tokio::{Cluster, ElectionMethod, NodeOptions};
use tokio::time::{Instant, interval, sleep};

use super::{HOSTS, SECOND, choose_seeds};

/// Everything that the services of a run have observed, with the virtual time.
#[derive(Clone)]
struct Trace {
    start: Instant,
    lines: Arc<Mutex<Vec<String>>>,
}

/// A service that uses every part of the library, and starts its member as in production.
async fn serve(host: &str, trace: Trace) {
    let record = |line: String| {
        trace.lines.lock().unwrap().push(format!("{:?} {host} {line}", trace.start.elapsed()));
    };
    let mut keyring = Keyring::new();
    keyring.install(Key::new(&[1; 16]).unwrap()).unwrap();
    let options = NodeOptions::quick(host, "0.0.0.0:7946").unwrap();
    let options = options.configure(|config| config.keyring = keyring).unwrap();
    let cluster = Cluster::start(options).await.unwrap();
    let (mut events, keys) = (cluster.events(), cluster.keys(|_| Ok(())).unwrap());
    let election = cluster.elect("chief", ElectionMethod::majority_of(3, "chief.vote")).unwrap();
    let group = cluster.group("log", Order::Total(Way::Sequencer), 3).unwrap();
    let map = cluster.map("flags").await.unwrap();
    let mut changes = map.watch();
    record(format!("join {:?}", cluster.join_hosts(["seeds:7946"]).await));
    let observe = async {
        loop {
            record(tokio::select! {
                biased;
                event = events.next() => format!("event {event:?}"),
                leader = election.changed() => format!("leader {leader:?}"),
                event = group.next() => format!("group {event:?}"),
                change = changes.next() => format!("map {change:?}"),
            });
        }
    };
    let write = async {
        let mut ticks = interval(SECOND / 2);
        for round in 0..=u32::MAX {
            ticks.tick().await;
            // All members write the same keys, so their clocks decide.
            map.set(&format!("key-{}", round % 7), format!("{host} {round}")).unwrap();
            cluster.broadcast(Channel(1), &round.to_be_bytes()).await.unwrap();
            group.send(format!("{host} {round}")).await.unwrap();
        }
    };
    let rotate = async {
        if host == "ada" {
            sleep(20 * SECOND).await;
            record(format!("rotate {:?}", keys.rotate(Key::new(&[2; 16]).unwrap()).await));
        }
    };
    tokio::join!(observe, write, rotate);
}

async fn inject_faults(sim: &Simulation, trace: &Trace) {
    sim.set_dns("seeds", &HOSTS);
    for host in HOSTS {
        sim.spawn(host, serve(host, trace.clone()));
    }
    sleep(5 * SECOND).await;
    for fault in 0..4 {
        let host = HOSTS[sim.random(3)];
        match fault {
            0 => {
                sim.crash(host).await;
                sim.spawn(host, serve(host, trace.clone()));
            }
            1 => sim.set_delay(host, Duration::from_millis(300)),
            2 => sim.set_loss(host, 30),
            _ => sim.partition(&[host]),
        }
        sleep(8 * SECOND).await;
        sim.heal();
    }
}

fn record_run(seed: u64) -> Vec<String> {
    let lines = Arc::default();
    simulate([seed], async |sim| {
        inject_faults(&sim, &Trace { start: Instant::now(), lines: Arc::clone(&lines) }).await;
        Ok(())
    });
    lines.lock().unwrap().clone()
}

#[test]
fn a_seed_repeats_its_trace_and_another_seed_gives_another() {
    let mut previous = Vec::new();
    for seed in choose_seeds(2, 3) {
        // Another thread has other keys for its hash maps, and another state of tokio's generator.
        let (first, second) = (record_run(seed), std::thread::spawn(move || record_run(seed)));
        let second = second.join().unwrap();
        let difference = first.iter().zip(&second).find(|(first, second)| first != second);
        assert_eq!((difference, first.len()), (None, second.len()), "seed {seed}");
        for part in ["event Some", "leader Some(Some", "group Some(Message", "map Some"] {
            assert!(first.iter().any(|line| line.contains(part)), "seed {seed} has no {part}");
        }
        assert!(first != previous, "seed {seed} repeats the seed before");
        previous = first;
    }
}
