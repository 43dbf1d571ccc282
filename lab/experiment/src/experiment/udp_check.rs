//! Check that UDP datagrams pass between all hosts of an experiment.
//!
//! Nodes join over TCP, so a cluster forms even where a firewall drops UDP. A message then reaches only the writer's
//! host, or arrives late by repair, and the result would look like a property of the protocol.
//!
//! Each host runs two flooding processes of the calibration: a sender, and a receiver without links. The sender of host A
//! is linked to the receivers of B and C. Since receivers forward nothing, a receipt at C proves the direct path from A.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use super::cluster::{Cluster, ProcessHosts};
use super::cluster_error::ClusterError;
use super::flood::start_flooders;
use super::hosts::HostsPlan;
use crate::control::{NodeCommand, NodeReport};
use crate::report::HostClock;

/// Time between two attempts.
const ATTEMPT_EVERY: Duration = Duration::from_millis(250);
/// Number of attempts. One datagram per pair suffices, so even a very lossy path passes.
const ATTEMPTS: u32 = 20;
/// Maximum number of blocked directions that the error names.
const NAMED_MAX: usize = 4;

/// Opens the hosts as [`ProcessHosts::open`] does, and checks that UDP passes between them.
pub(super) fn open_checked(
    program: &Path,
    plan: Option<&HostsPlan>,
    dir: &Path,
) -> Result<ProcessHosts, ClusterError> {
    let mut hosts = ProcessHosts::open(program, plan, dir)?;
    check_udp(&mut hosts, dir)?;
    Ok(hosts)
}

/// Checks both directions between each two hosts. Passes at once if all processes run on one host.
///
/// # Errors
///
/// [`ClusterError::TimedOut`] with the blocked directions, or another [`ClusterError`] if the processes fail.
pub(super) fn check_udp(hosts: &mut ProcessHosts, dir: &Path) -> Result<(), ClusterError> {
    let count = match hosts {
        ProcessHosts::There(agents) if agents.hosts() > 1 => agents.hosts(),
        _ => return Ok(()),
    };
    let others = |host: usize| (0..count).filter(move |other| *other != host);
    // Hosts take processes in blocks, so host h runs the sender 2h and the receiver 2h + 1.
    let links = |index: usize, addrs: &[SocketAddr]| match index % 2 {
        0 => others(index / 2).map(|other| addrs[2 * other + 1]).collect(),
        _ => Vec::new(),
    };
    let mut cluster = start_flooders(hosts, dir, 2 * count, &links)?;
    let pairs = (0..count).flat_map(|from| others(from).map(move |to| (from, to)));
    let mut unproven: BTreeSet<(usize, usize)> = pairs.collect();
    for attempt in 0..ATTEMPTS {
        if attempt_once(&mut cluster, attempt, &mut unproven)? {
            return Ok(());
        }
    }
    Err(ClusterError::TimedOut {
        seconds: (ATTEMPT_EVERY * ATTEMPTS).as_secs(),
        what: "UDP datagrams pass between the hosts",
        progress: describe(&unproven, &cluster.clocks()?),
    })
}

/// Lets each sender send once, and removes the pairs of hosts with a receipt. Returns whether no pair is left.
fn attempt_once(
    cluster: &mut Cluster<'_>,
    attempt: u32,
    unproven: &mut BTreeSet<(usize, usize)>,
) -> Result<bool, ClusterError> {
    let count = cluster.size() / 2;
    // The number of a round names its sender, so that a late receipt counts in a later attempt.
    let first_round = attempt * u32::try_from(count).unwrap_or(u32::MAX / ATTEMPTS);
    for (host, round) in (0..count).zip(first_round..) {
        cluster.order(2 * host, &NodeCommand::Flood { round });
    }
    let note = |index: usize, report| {
        if let NodeReport::Flooded { round, .. } = report {
            unproven.remove(&(round as usize % count, index / 2));
        }
        unproven.is_empty()
    };
    match cluster.wait_until("all datagrams have arrived", ATTEMPT_EVERY, note, String::new) {
        Ok(()) => Ok(true),
        Err(ClusterError::TimedOut { .. }) => Ok(false),
        Err(error) => Err(error),
    }
}

fn describe(blocked: &BTreeSet<(usize, usize)>, hosts: &[HostClock]) -> String {
    let name = |host: usize| format!("{} at {}", hosts[host].host, hosts[host].addr);
    let direction = |&(from, to): &(usize, usize)| format!("from {} to {}", name(from), name(to));
    let mut directions: Vec<String> = blocked.iter().take(NAMED_MAX).map(direction).collect();
    if blocked.len() > NAMED_MAX {
        directions.push(format!("in {} more directions", blocked.len() - NAMED_MAX));
    }
    format!(
        "none arrived {}: let the firewalls pass UDP on all ports between these addresses",
        directions.join(", or ")
    )
}
