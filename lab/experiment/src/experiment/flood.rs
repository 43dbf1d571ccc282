//! Calibration by a bare flood: the same processes send datagrams over the same links, and nothing else. No protocol
//! can spread messages faster on this machine.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use kv_thesis::wall;

use super::cluster::{Cluster, ProcessHosts};
use super::cluster_error::ClusterError;
use crate::agent::job::{Job, Task};
use crate::control::{self, NodeCommand, NodeReport};
use crate::report::offset_of;
use crate::summary::Statistics;
use crate::topology::Graph;

/// Length of a flooded datagram, in bytes: about that of a rumour in its envelope.
const DATAGRAM_LEN: usize = 100;
/// Idle time after which a node reports its receipts. Reporting earlier would disturb the flood.
const QUIET: Duration = Duration::from_millis(20);
/// Timeout of a round: many times the duration of a flood.
const ROUND_MAX: Duration = Duration::from_secs(2);
/// Timeout for the processes to start.
const START_MAX: Duration = Duration::from_secs(30);

/// Result of a calibration.
#[derive(Clone, Debug, PartialEq)]
pub struct Calibration {
    /// Time from the start to the last receipt in milliseconds, for each complete round.
    pub rounds_ms: Vec<f64>,
    /// Number of rounds in which a datagram was lost, so that not all nodes were reached.
    pub incomplete: u32,
}

impl Calibration {
    /// Median of the complete rounds, in milliseconds. `None` without complete rounds.
    #[must_use]
    pub fn median_ms(&self) -> Option<f64> {
        self.rounds_ms.iter().copied().collect::<Statistics>().median()
    }
}

/// Floods a graph of processes several times.
///
/// # Errors
///
/// [`ClusterError`] if the processes fail.
pub fn calibrate(
    hosts: &mut ProcessHosts,
    dir: &Path,
    graph: &Graph,
    rounds: u32,
) -> Result<Calibration, ClusterError> {
    let links = |index, addrs: &[SocketAddr]| {
        graph.neighbors(index).iter().map(|&end| addrs[end]).collect()
    };
    let mut cluster = start_flooders(hosts, dir, graph.nodes(), &links)?;
    let mut calibration = Calibration { rounds_ms: Vec::new(), incomplete: 0 };
    for round in 0..rounds {
        match flood_once(&mut cluster, round)? {
            Some(ms) => calibration.rounds_ms.push(ms),
            None => calibration.incomplete += 1,
        }
    }
    Ok(calibration)
}

/// Function that selects the neighbours of a process, given its index and the addresses of all processes.
type SelectLinks<'a> = &'a dyn Fn(usize, &[SocketAddr]) -> Vec<SocketAddr>;

/// Starts flooding processes, and waits until they know their links.
pub(super) fn start_flooders<'a>(
    hosts: &'a mut ProcessHosts,
    dir: &Path,
    nodes: usize,
    links: SelectLinks<'_>,
) -> Result<Cluster<'a>, ClusterError> {
    let numbers = 1..=u32::try_from(nodes).unwrap_or(u32::MAX);
    let jobs = numbers.map(|number| Job { number, task: Task::Flood }).collect();
    let mut cluster = Cluster::spawn(hosts, dir, jobs)?;
    let addrs = cluster.bound()?;
    for index in 0..nodes {
        let neighbors = links(index, &addrs);
        let start =
            NodeCommand::Start { neighbors, seed: None, push_pull_ms: 0, retransmit_mult: 0 };
        cluster.order(index, &start);
    }
    await_links(&mut cluster)?;
    Ok(cluster)
}

/// Waits until all nodes know their links. Otherwise a node would drop the flood.
fn await_links(cluster: &mut Cluster<'_>) -> Result<(), ClusterError> {
    let mut missing = cluster.size();
    let take = |_: usize, report| {
        missing -= usize::from(report == NodeReport::Linked);
        missing == 0
    };
    cluster.wait_until("all processes know their links", START_MAX, take, String::new)
}

/// Runs one round. Returns the time from the start to the last receipt in milliseconds, or `None` if a node was not
/// reached.
fn flood_once(cluster: &mut Cluster<'_>, wanted: u32) -> Result<Option<f64>, ClusterError> {
    let mut times = Vec::with_capacity(cluster.size());
    let (nodes, clocks) = (cluster.size(), cluster.clocks()?);
    cluster.order(0, &NodeCommand::Flood { round: wanted });
    let take = |index: usize, report| {
        if let NodeReport::Flooded { round, t } = report
            && round == wanted
        {
            times.push(t.saturating_add_signed(offset_of(&clocks, index).saturating_neg()));
        }
        times.len() == nodes
    };
    match cluster.wait_until("the flood has reached all", ROUND_MAX, take, String::new) {
        Ok(()) => {}
        Err(ClusterError::TimedOut { .. }) => return Ok(None),
        Err(error) => return Err(error),
    }
    let (first, last) = (times.iter().min(), times.iter().max());
    let span = first.zip(last).map_or(0, |(first, last)| last - first);
    Ok(Some(Duration::from_nanos(span).as_secs_f64() * 1_000.0))
}

/// State shared by the two threads of a flooding process.
#[derive(Debug)]
struct Flooder {
    socket: UdpSocket,
    neighbors: OnceLock<Vec<SocketAddr>>,
    seen: Mutex<SeenRounds>,
}

#[derive(Debug, Default)]
struct SeenRounds {
    rounds: BTreeSet<u32>,
    unreported: Vec<(u32, u64)>,
}

/// Runs one process of a calibration until the coordinator closes standard input.
///
/// # Errors
///
/// Error of the socket.
pub fn run_node(bind: IpAddr) -> io::Result<()> {
    let socket = UdpSocket::bind((bind, 0))?;
    socket.set_read_timeout(Some(QUIET))?;
    let gossip = socket.local_addr()?;
    let flooder = Arc::new(Flooder {
        socket,
        neighbors: OnceLock::new(),
        seen: Mutex::new(SeenRounds::default()),
    });
    control::report(&NodeReport::Bound { gossip });
    let orders = Arc::clone(&flooder);
    std::thread::spawn(move || orders.execute_commands());
    let mut datagram = [0; DATAGRAM_LEN];
    loop {
        match flooder.socket.recv_from(&mut datagram) {
            Ok((len, from)) if len == DATAGRAM_LEN => {
                let round =
                    u32::from_be_bytes([datagram[0], datagram[1], datagram[2], datagram[3]]);
                flooder.flood(round, Some(from));
            }
            Ok(_) => {}
            Err(error) if is_quiet(&error) => flooder.report(),
            Err(error) => return Err(error),
        }
    }
}

fn is_quiet(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut | io::ErrorKind::Interrupted
    )
}

impl Flooder {
    /// Executes the coordinator's commands. When they end, so does the process.
    fn execute_commands(&self) {
        for line in io::stdin().lines().map_while(Result::ok) {
            match control::parse_order(&line) {
                Ok(NodeCommand::Start { neighbors, .. }) => {
                    // A second list would be an error of the coordinator. The first one remains.
                    let _ = self.neighbors.set(neighbors);
                    control::report(&NodeReport::Linked);
                }
                Ok(NodeCommand::Flood { round }) => self.flood(round, None),
                Ok(
                    NodeCommand::Delays { .. }
                    | NodeCommand::Settle
                    | NodeCommand::Write { .. }
                    | NodeCommand::Mark,
                ) => {}
                Ok(NodeCommand::Finish) | Err(_) => break,
            }
        }
        std::process::exit(0);
    }

    /// Sends a round to all neighbours except the sender, unless the round was seen before.
    fn flood(&self, round: u32, from: Option<SocketAddr>) {
        let t = wall().0;
        {
            let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
            if !seen.rounds.insert(round) {
                return;
            }
            seen.unreported.push((round, t));
        }
        let mut datagram = [0; DATAGRAM_LEN];
        datagram[..4].copy_from_slice(&round.to_be_bytes());
        let neighbors = self.neighbors.get().map_or(&[][..], Vec::as_slice);
        for &to in neighbors.iter().filter(|&&to| Some(to) != from) {
            // A lost datagram makes the round incomplete, as reported in the result.
            let _ = self.socket.send_to(&datagram, to);
        }
    }

    fn report(&self) {
        let unreported = {
            let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
            std::mem::take(&mut seen.unreported)
        };
        for (round, t) in unreported {
            control::report(&NodeReport::Flooded { round, t });
        }
    }
}
