//! The supervisor of the service. It gives each process a name and an address, and lists the ready ones in DNS.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rumormill::{Config, Mode, Params};
use rumormill_tokio::NodeOptions;
use rumormill_tokio::simulation::Simulation;

use super::checks::{expect_within, require, watch_leaders};
use super::history::{OperationKind, SharedHistory};
use super::process::{Boot, Metadata, Process};
use super::{MINUTE, draw};

/// Maximum number of processes at a time.
pub(super) const MEMBERS_MAX: usize = 5;
/// Number of processes that the election needs, and with which the group starts.
pub(super) const QUORUM: usize = 3;

/// The one-way delay between neighbouring sites, if the service is spread over sites.
const LINK: Duration = Duration::from_millis(25);

/// Returns whether a seed spreads the service over a chain or a ring of sites, in which most processes follow paths.
pub(super) const fn has_sites(seed: u64) -> bool {
    seed % 8 >= 6
}

/// Source of a new process's name or address.
#[derive(Clone, Copy, Debug)]
enum Reuse {
    /// It is that of the process that has stopped last.
    Kept,
    /// Nobody has had it before.
    New,
    /// It is that of any stopped process, or a new one.
    Reused,
}

impl Reuse {
    fn take<T>(self, sim: &Simulation, free: &mut Vec<T>) -> Option<T> {
        match self {
            Self::Kept => free.pop(),
            Self::New => None,
            Self::Reused => {
                let index = sim.random(free.len() + 1);
                (index < free.len()).then(|| free.remove(index))
            }
        }
    }
}

pub(super) struct Fleet {
    pub(super) sim: Simulation,
    pub(super) history: SharedHistory,
    /// The processes that have not been told to stop, oldest first.
    pub(super) running: VecDeque<Arc<Process>>,
    /// All processes that have not exited, including those that are leaving.
    alive: Arc<Mutex<Vec<Arc<Process>>>>,
    params: Params,
    /// Time after the end of a fault within which the service must be healthy.
    pub(super) recovery_limit: Duration,
    metadata: Metadata,
    names: Reuse,
    addresses: Reuse,
    free_names: Vec<String>,
    free_addresses: Vec<SocketAddr>,
}

impl Fleet {
    pub(super) fn new(sim: &Simulation) -> Self {
        let (timings, config, recovery_limit) = match sim.random(2) {
            0 => ("quick", Config::quick(), 2 * MINUTE),
            // A suspicion that nobody confirms lasts for three minutes with these timings.
            _ => ("wan", Config { rumor_mode: Mode::Matching, ..Config::wan() }, 4 * MINUTE),
        };
        let [names, addresses] =
            [(); 2].map(|()| draw(sim, &[Reuse::Kept, Reuse::New, Reuse::Reused]));
        let metadata = draw(
            sim,
            &[Metadata::ShortTags, Metadata::ShortTags, Metadata::LongTags, Metadata::Json],
        );
        // Other metadata leaves no room for the tag by which members offer to relay, so no paths could form.
        let metadata = if has_sites(sim.seed()) { Metadata::ShortTags } else { metadata };
        println!(
            "seed {}: {timings}, {metadata:?}, names {names:?}, addresses {addresses:?}",
            sim.seed()
        );
        let alive = Arc::default();
        let history = SharedHistory::new();
        tokio::spawn(watch_leaders(Arc::clone(&alive), history.clone()));
        Self {
            sim: sim.clone(),
            history,
            running: VecDeque::new(),
            alive,
            params: Params::try_from(config).unwrap(),
            recovery_limit,
            metadata,
            names,
            addresses,
            free_names: Vec::new(),
            free_addresses: Vec::new(),
        }
    }

    /// Starts a process, without waiting until it is ready.
    pub(super) async fn start(&mut self) -> Arc<Process> {
        self.start_with(Boot::default()).await
    }

    /// Like [`start`](Self::start), under special circumstances.
    pub(super) async fn start_with(&mut self, boot: Boot) -> Arc<Process> {
        let name = self
            .names
            .take(&self.sim, &mut self.free_names)
            .unwrap_or_else(|| format!("m{}", self.history.lock().processes.len()));
        self.start_as(name, boot).await
    }

    /// Like [`start_with`](Self::start_with), but draws only the address.
    pub(super) async fn start_as(&mut self, name: String, boot: Boot) -> Arc<Process> {
        self.free_names.retain(|free| *free != name);
        let number = u8::try_from(self.history.lock().processes.len()).unwrap();
        let addr = self
            .addresses
            .take(&self.sim, &mut self.free_addresses)
            .unwrap_or_else(|| ([10, 9, number, 1], 7946).into());
        let mut options = NodeOptions::quick(name.as_str(), addr.to_string().as_str()).unwrap();
        let follow_paths = has_sites(self.sim.seed()) && number % 4 != 3;
        options.params =
            self.params.clone().configure(|config| config.follow_paths = follow_paths).unwrap();
        if number == 0 {
            // The founder must find itself, as nobody is ready yet.
            self.sim.set_dns("seeds", &[&name]);
        }
        let process = Process::start(&self.sim, &self.history, options, self.metadata, boot).await;
        for other in self.alive.lock().unwrap().iter() {
            self.sim.set_distance(
                &process.name,
                &other.name,
                self.measure_distance(&process, other),
            );
        }
        self.running.push_back(Arc::clone(&process));
        self.alive.lock().unwrap().push(Arc::clone(&process));
        process
    }

    /// Returns the delay between the sites of two processes, which is zero without sites. Processes fill the sites in turn.
    pub(super) fn measure_distance(&self, one: &Process, other: &Process) -> Duration {
        let apart = (one.id % MEMBERS_MAX).abs_diff(other.id % MEMBERS_MAX);
        let links = match self.sim.seed() {
            seed if !has_sites(seed) => 0,
            seed if seed % 16 < 8 => apart,
            // The sites form a ring.
            _ => apart.min(MEMBERS_MAX - apart),
        };
        LINK * u32::try_from(links).unwrap()
    }

    /// Lets the oldest `count` processes leave at the same time; see [`Process::leave`].
    pub(super) async fn stop(&mut self, count: usize, last_broadcast_len: Option<usize>) {
        let leaving: Vec<_> = self.running.drain(..count).collect();
        let leave = |it: &Arc<Process>| tokio::spawn(Arc::clone(it).leave(last_broadcast_len));
        let tasks: Vec<_> = leaving.iter().map(leave).collect();
        for (process, task) in leaving.iter().zip(tasks) {
            task.await.unwrap();
            self.release(process);
        }
    }

    pub(super) async fn kill(&mut self, process: &Process) {
        self.running.retain(|other| other.id != process.id);
        process.kill().await;
        self.release(process);
    }

    fn release(&mut self, process: &Process) {
        self.alive.lock().unwrap().retain(|other| other.id != process.id);
        self.free_names.push(process.name.clone());
        self.free_addresses.push(process.cluster.local_addr());
        self.update_dns();
    }

    fn update_dns(&self) {
        let ready = self.running.iter().filter(|process| process.is_ready());
        self.sim.set_dns("seeds", &ready.map(|process| &*process.name).collect::<Vec<_>>());
    }

    /// Starts or stops processes all at once, and waits until those that run are ready.
    pub(super) async fn scale_to(&mut self, size: usize) {
        self.stop(self.running.len().saturating_sub(size), None).await;
        while self.running.len() < size {
            self.start().await;
        }
        self.expect_of_all("is not ready", Process::is_ready).await;
        self.update_dns();
    }

    /// Scales up if the election lacks a quorum, and waits until the service is healthy.
    pub(super) async fn restore_quorum(&mut self) {
        self.scale_to(self.running.len().max(QUORUM)).await;
        self.wait_until_healthy().await;
    }

    /// Waits until all processes list exactly each other, follow a leader, and receive a new message of the group.
    pub(super) async fn wait_until_healthy(&self) {
        self.expect_of_all("lists the wrong members", |process| {
            let members = process.cluster.members();
            let is_listed = |other: &Arc<Process>| {
                members.iter().any(|it| {
                    it.name == other.cluster.name() && it.addr == other.cluster.local_addr()
                })
            };
            members.len() == self.running.len() && self.running.iter().all(is_listed)
        })
        .await;
        self.expect_of_all("has an incomplete map", |process| !process.map.is_incomplete()).await;
        self.expect_of_all("has no leader", |process| {
            process.election.as_ref().is_none_or(|it| it.leader().is_some())
        })
        .await;
        if self.running[0].group.is_some() {
            let first = self.running[0].operate(OperationKind::GroupMessage, 8).await;
            self.expect_of_all("receives nothing from the group", |process| {
                self.history.lock().processes[process.id].log.last().is_some_and(|&id| id >= first)
            })
            .await;
        }
        self.history.print("the service is healthy");
    }

    async fn expect_of_all(&self, problem: &str, holds: impl Fn(&Process) -> bool) {
        let check = |process: &Arc<Process>| {
            require(holds(process), || format!("process {} {problem}", process.id))
        };
        expect_within(self.recovery_limit, || self.running.iter().try_for_each(check)).await;
    }
}
