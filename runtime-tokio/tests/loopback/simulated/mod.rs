//! Members in virtual time: tests of the simulation itself, and of the library under its faults.

mod absences;
mod broadcasts;
mod cache;
mod classes;
mod counters;
mod determinism;
mod direct;
mod elections;
mod failover;
mod faults;
mod former_seeds;
mod futures;
mod groups;
mod harness;
mod host_names;
mod joining;
mod leaving;
mod long_tags;
mod map_discovery;
mod map_endings;
mod map_entries;
mod map_handoff;
mod map_large_values;
mod map_loading;
mod map_prefixes;
mod map_promises;
mod map_republishing;
mod map_tombstones;
mod membership;
mod mixed_traffic;
mod own_metadata;
mod queries;
mod requests;
mod rotation;
mod seeded_starts;
mod service;
mod settings;

use std::ops::Range;
use std::time::Duration;

use rumormill_tokio::simulation::Simulation;
use rumormill_tokio::{Cluster, Map};

const HOSTS: [&str; 3] = ["ada", "bob", "eve"];
const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);

/// Returns `usual` seeds, or `whole` seeds if `RUMORMILL_WHOLE` asks for the full form of the tests.
fn choose_seeds(usual: u64, whole: u64) -> Range<u64> {
    let is_whole = std::env::var_os("RUMORMILL_WHOLE").is_some_and(|value| value != "0");
    0..if is_whole { whole } else { usual }
}

/// Starts a member on each host, and waits until all know each other.
async fn start_joined<const N: usize>(sim: &Simulation, hosts: [&str; N]) -> [Cluster; N] {
    let mut members = Vec::new();
    for host in hosts {
        let member = sim.start(host).await;
        member.join_hosts([format!("{}:7946", hosts[0])]).await.unwrap();
        members.push(member);
    }
    sim.wait_until(MINUTE, || members.iter().all(|member| member.members().len() == N)).await;
    members.try_into().unwrap()
}

/// Starts the members `m00`, `m01` and so on, and waits until all know each other.
async fn start_many<const N: usize>(sim: &Simulation) -> [Cluster; N] {
    let hosts: [_; N] = std::array::from_fn(|index| format!("m{index:02}"));
    start_joined(sim, hosts.each_ref().map(String::as_str)).await
}

/// Opens one map at each member, and lets the discovery settle.
async fn open_maps(members: &[Cluster]) -> Vec<Map> {
    let mut maps = Vec::new();
    for member in members {
        maps.push(member.map("flags").await.unwrap());
    }
    tokio::time::sleep(2 * SECOND).await;
    maps
}

/// Names of the members that this member lists.
fn list_names(member: &Cluster) -> Vec<String> {
    member.members().iter().map(|member| member.name.to_string()).collect()
}
