//! Members in virtual time: tests of the simulation itself, and of the library under its faults.

mod broadcasts;
mod cache;
mod determinism;
mod direct;
mod elections;
mod faults;
mod futures;
mod groups;
mod harness;
mod joining;
mod map_discovery;
mod map_entries;
mod map_handoff;
mod map_promises;
mod membership;
mod requests;
mod rotation;

use std::time::Duration;

use rumormill_tokio::Cluster;
use rumormill_tokio::simulation::Simulation;

const HOSTS: [&str; 3] = ["ada", "bob", "eve"];
const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);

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

/// Names of the members that this member lists.
fn list_names(member: &Cluster) -> Vec<String> {
    member.members().iter().map(|member| member.name.to_string()).collect()
}
