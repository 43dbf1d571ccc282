//! The machines of a story, with their configuration and their network.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kv_config::member_role::CELL;
use kv_config::resolve::Resolver;
use kv_config::settings::Settings;
use kv_config::{Mode, Overrides, Preset};
use rumormill::{Instant, Key, NodeName};
use rumormill_group::election::Algorithm;
use rumormill_mio::{HostName, SeedNames};
use rumormill_sim::{Chance, Clock, Latency, Link, Network, ProcessId, Ratio, Spawn, World};
use tokio::sync::oneshot;

use super::disk::MemoryDisk;
use super::process::{Process, virtual_time};
use crate::node::app::{AppSettings, KvApp};
use crate::node::command::Command;
use crate::node::election::Candidacy;
use crate::node::leave::LeaveReport;
use crate::node::restore::{RandomSeeds, restore};
use crate::node::setup::{ExtraSettings, NodeSetup, Storage};
use crate::node::snapshot::NodeSnapshot;

pub(super) const SECOND: Duration = Duration::from_secs(1);

/// The way in which the nodes find each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Seeds {
    /// Each node starts with the addresses that all machines have at that time.
    Addresses,
    /// The only seed is a server, which has no store.
    Server,
    /// A name lists all running nodes.
    RunningNodes,
    /// A name lists only the ready nodes.
    ReadyNodes,
    /// There are no seeds, and the operator runs `kv-demo join` for each new machine.
    Once,
    /// Like `Once`, but the nodes still have a seed whose machine is gone.
    Retired,
}

/// The settings that hold for a whole story.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) size: usize,
    pub(super) seeds: Seeds,
    pub(super) has_server: bool,
    pub(super) has_key: bool,
    pub(super) preset: Preset,
    /// The probability that a machine has a disk.
    pub(super) disks: Ratio,
    pub(super) election: Option<Algorithm>,
    pub(super) latency: Duration,
    pub(super) sync_takes: Duration,
}

/// A fault of the network or of a machine. The numbers are indexes of machines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    SwitchDown,
    CutOff(usize),
    NoRoute(usize, usize),
    UdpBlocked(usize),
    Paused(usize),
}

#[derive(Debug)]
pub(super) struct Machine {
    pub(super) name: NodeName,
    pub(super) addr: SocketAddr,
    pub(super) disk: Option<MemoryDisk>,
    pub(super) moved_store: Option<String>,
    /// Whether the machine's name, address or disk has changed since the cluster was last whole.
    pub(super) is_new: bool,
    pub(super) is_removed: bool,
    pub(super) run: Option<Run>,
}

/// The records about a running node.
#[derive(Debug)]
pub(super) struct Run {
    pub(super) id: ProcessId,
    pub(super) started_at: Instant,
    pub(super) was_ready: bool,
    pub(super) leave: Option<LeaveRequest>,
}

#[derive(Debug)]
pub(super) struct LeaveRequest {
    pub(super) at: Instant,
    pub(super) decommissions: bool,
    /// The keys that the node had when it was told to leave.
    pub(super) keys: Vec<String>,
    pub(super) report: oneshot::Receiver<LeaveReport>,
}

pub(super) struct Fleet {
    pub(super) world: World<Process>,
    pub(super) chance: Chance,
    pub(super) plan: Plan,
    pub(super) machines: Vec<Machine>,
    pub(super) server: Option<ProcessId>,
    /// The addresses behind the name of the seeds.
    pub(super) listed: Arc<Mutex<Vec<SocketAddr>>>,
    /// The present fault and its end.
    pub(super) fault: Option<(Fault, Instant)>,
    /// The faults since `whole_at`, the last time at which the cluster had recovered.
    pub(super) recent_faults: Vec<Fault>,
    pub(super) whole_at: Instant,
    /// The acknowledged keys, without those that a crash or a reported loss has taken.
    pub(super) keys: BTreeSet<String>,
    /// The keys that all nodes had at `whole_at`.
    pub(super) settled_keys: BTreeSet<String>,
    /// The last time at which a leave has reported a loss.
    pub(super) loss_reported_at: Option<Instant>,
    pub(super) story: Vec<String>,
    last_number: u16,
}

impl Fleet {
    pub(super) fn new(seed: u64, chance: Chance, plan: Plan) -> Self {
        let network = Network {
            latency: Latency::Uniform(plan.latency),
            jitter: plan.latency / 2,
            ..Network::default()
        };
        let mut fleet = Self {
            world: World::new(seed, network),
            chance,
            story: vec![format!("{plan:?}")],
            plan,
            machines: Vec::new(),
            server: None,
            listed: Arc::default(),
            fault: None,
            recent_faults: Vec::new(),
            whole_at: Instant::ZERO,
            keys: BTreeSet::new(),
            settled_keys: BTreeSet::new(),
            loss_reported_at: None,
            last_number: 0,
        };
        if fleet.plan.has_server {
            let addr = fleet.new_addr();
            let id = fleet.spawn(NodeName::new("server").unwrap(), &fleet.setup(addr));
            fleet
                .world
                .call(id, |ctl, _| ctl.call(|node, now| node.set_tags(now, [(CELL, "1")])))
                .unwrap();
            fleet.server = Some(id);
        }
        fleet
    }

    pub(super) fn note(&mut self, what: impl Display) {
        self.story
            .push(format!("{:>9.2?} {what}", self.world.now().saturating_since(Instant::ZERO)));
    }

    pub(super) const fn next_number(&mut self) -> u16 {
        self.last_number += 1;
        self.last_number
    }

    pub(super) fn new_addr(&mut self) -> SocketAddr {
        let [high, low] = self.next_number().to_be_bytes();
        SocketAddr::from(([10, 0, high, low], 7_946))
    }

    pub(super) fn new_name(&mut self) -> NodeName {
        NodeName::new(format!("n{}", self.next_number())).unwrap()
    }

    pub(super) fn add_machine(&mut self) -> usize {
        let (name, addr) = (self.new_name(), self.new_addr());
        let disk = self.chance.happens(self.plan.disks).then(MemoryDisk::default);
        self.machines.push(Machine {
            name,
            addr,
            disk,
            moved_store: None,
            is_new: true,
            is_removed: false,
            run: None,
        });
        self.machines.len() - 1
    }

    /// Returns the indexes of the machines on which a node runs.
    pub(super) fn running(&self) -> Vec<usize> {
        (0..self.machines.len()).filter(|&index| self.snapshot(index).is_some()).collect()
    }

    /// Returns the view from which a running node answers its clients.
    pub(super) fn snapshot(&self, index: usize) -> Option<NodeSnapshot<'_>> {
        let id = self.machines[index].run.as_ref()?.id;
        Some(
            self.world
                .app(id)?
                .app
                .as_ref()?
                .snapshot(self.world.node(id)?, virtual_time(self.world.now())),
        )
    }

    pub(super) fn has_key(&self, index: usize, key: &str) -> bool {
        self.snapshot(index).is_some_and(|it| it.store_service.get(key.as_bytes()).is_some())
    }

    pub(super) fn command(&mut self, index: usize, command: Command) {
        let id = self.machines[index].run.as_ref().unwrap().id;
        self.world.call(id, |ctl, process| process.command(ctl, command));
    }

    fn setup(&self, bind: SocketAddr) -> NodeSetup {
        let mut settings = Settings::new(self.plan.preset, Mode::Matching, Overrides::default());
        if self.plan.has_key {
            settings.wire.keyring.install(Key::new(&[7; 16]).unwrap()).unwrap();
        }
        NodeSetup {
            trace_name: None,
            name: None,
            bind,
            advertise: None,
            http: None,
            seeds: Vec::new(),
            resolver: Resolver::new(None),
            settings,
            key_file: None,
            hints: Vec::new(),
            election: self
                .plan
                .election
                .clone()
                .map(|algorithm| Candidacy { algorithm, expected: self.plan.size }),
        }
    }

    fn spawn(&mut self, name: NodeName, setup: &NodeSetup) -> ProcessId {
        let params = setup.params(&ExtraSettings::default().server).unwrap();
        // The simulator reserves an address even for a process that is down.
        if let Some(former) = self.world.ids().find(|&id| self.world.addr(id) == setup.bind) {
            let unused = self.new_addr();
            self.world.renumber(former, unused);
        }
        let Some(id) = self.world.ids().find(|&id| *self.world.name(id) == name) else {
            return self.world.spawn(
                Spawn { name, addr: setup.bind, params, clock: Clock::default() },
                Process::default(),
            );
        };
        self.world.restart_at(id, setup.bind, params, Process::default());
        id
    }

    /// Starts a member of a cluster with another label at an address that our cluster has given up.
    pub(super) fn start_stranger(&mut self, addr: SocketAddr) {
        let mut setup = self.setup(addr);
        setup.settings.wire.label = b"other".to_vec();
        let name = self.new_name();
        self.note(format_args!("the stranger {name} starts at {addr}"));
        self.spawn(name, &setup);
    }

    /// Returns the addresses of all machines, including that of the server.
    pub(super) fn addresses(&self) -> Vec<SocketAddr> {
        let nodes = self.machines.iter().filter(|it| !it.is_removed).map(|it| it.addr);
        nodes.chain(self.server.map(|id| self.world.addr(id))).collect()
    }

    fn seeds(&self) -> (Vec<SocketAddr>, SeedNames) {
        let server = self.server.iter().map(|&id| self.world.addr(id)).collect();
        let mut names = SeedNames::default();
        let addresses = match self.plan.seeds {
            Seeds::Addresses => self.addresses(),
            Seeds::Server => server,
            Seeds::Once => Vec::new(),
            Seeds::Retired => vec![SocketAddr::from(([10, 1, 0, 1], 7_946))],
            Seeds::RunningNodes | Seeds::ReadyNodes => {
                let listed = Arc::clone(&self.listed);
                names.replace([HostName::new("nodes".to_owned(), move || {
                    let listed = listed.lock().unwrap().clone();
                    if listed.is_empty() {
                        Err("no such name".to_owned())
                    } else {
                        Ok(listed.into())
                    }
                })]);
                server
            }
        };
        (addresses, names)
    }

    pub(super) fn start(&mut self, index: usize) {
        let Machine { name, addr, disk, moved_store, .. } = &self.machines[index];
        let extra = ExtraSettings { moved_store: moved_store.clone(), ..ExtraSettings::default() };
        let (name, setup, disk) = (name.clone(), self.setup(*addr), disk.clone());
        self.note(format_args!(
            "machine {index} starts as {name} at {}, disk: {}",
            setup.bind,
            disk.is_some()
        ));
        let id = self.spawn(name, &setup);
        self.machines[index].run =
            Some(Run { id, started_at: self.world.now(), was_ready: false, leave: None });
        self.apply_fault();
        let (seeds, seed_names) = self.seeds();
        let random = RandomSeeds {
            store: *self.chance.node_seed().first_chunk().unwrap(),
            election: self.chance.node_seed(),
        };
        self.world.call(id, |ctl, process| {
            let settings = AppSettings {
                host: Box::new(process.host.clone()),
                seeds,
                seed_names,
                random_seed: self.chance.below(u64::MAX),
                uses_steady_view: true,
                leave_timeout: None,
                uptime: Duration::ZERO,
            };
            let opened = disk.as_ref().map(MemoryDisk::open);
            (process.disk, process.sync_takes) = (disk, self.plan.sync_takes);
            ctl.call(|node, now| {
                setup.set_tags(node, now).unwrap();
                let time = virtual_time(now);
                let restored = restore(
                    node,
                    time,
                    opened,
                    &Storage::default(),
                    &extra,
                    setup.election,
                    random,
                );
                process.app = Some(KvApp::start(node, time, restored.unwrap(), settings));
            });
        });
    }

    /// Makes the simulator's links and processes show the present fault, or no fault.
    pub(super) fn apply_fault(&mut self) {
        let fault = self.fault.map(|(fault, _)| fault);
        let is_on =
            |id, index: usize| self.machines[index].run.as_ref().is_some_and(|run| run.id == id);
        for from in self.world.ids() {
            let is_blocked = matches!(fault, Some(Fault::UdpBlocked(index)) if is_on(from, index));
            self.world.set_loss(from, if is_blocked { Ratio::ONE } else { Ratio::ZERO });
            if matches!(fault, Some(Fault::Paused(index)) if is_on(from, index)) {
                self.world.pause(from);
            } else {
                self.world.resume(from);
            }
            for to in self.world.ids().filter(|&to| to != from) {
                let touches = |index| is_on(from, index) || is_on(to, index);
                let is_cut = match fault {
                    Some(Fault::SwitchDown) => true,
                    Some(Fault::CutOff(index)) => touches(index),
                    Some(Fault::NoRoute(one, other)) => touches(one) && touches(other),
                    _ => false,
                };
                self.world.set_link(from, to, if is_cut { Link::Cut } else { Link::Open });
            }
        }
    }
}
