//! Starts the machines of a story, and runs the network and the pool of addresses that all its clusters share.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kv_config::settings::Settings;
use kv_config::{Mode, Overrides};
use kv_status::member_role::CELL;
use rumormill::{Instant, Key, NodeName};
use rumormill_net::{HostName, SeedNames};
use rumormill_sim::{Chance, Clock, Latency, Link, Network, ProcessId, Ratio, Spawn, World};

use super::cluster::{Cluster, Fault, Machine, Plan, Run, SERVER_NAME, Seeds};
use super::coverage::Rule;
use super::disk::MemoryDisk;
use super::exemptions::{Boot, Exemptions};
use super::process::{Process, virtual_time};
use super::wiretap::Wiretap;
use super::writer::VirtualWriter;
use crate::node::app::{AppSettings, KvApp};
use crate::node::command::Command;
use crate::node::election::Candidacy;
use crate::node::restore::{RandomSeeds, restore};
use crate::node::setup::NodeSetup;
use crate::node::snapshot::NodeSnapshot;

pub(super) const SECOND: Duration = Duration::from_secs(1);
pub(super) const HALF: Ratio = Ratio::percent(50);
pub(super) const SOMETIMES: Ratio = Ratio::percent(35);

pub(super) struct Fleet {
    pub(super) world: World<Process, Wiretap>,
    pub(super) chance: Chance,
    /// The cluster on which the operator works. Faults and indexes of machines refer to this cluster.
    pub(super) cluster: Cluster,
    /// The clusters that keep running meanwhile. Each clone and each stranger counts as a cluster of its own.
    pub(super) others: Vec<Cluster>,
    pub(super) exemptions: Exemptions,
    /// The addresses that machines have given up, and that any cluster may get next.
    pub(super) free_addrs: Vec<SocketAddr>,
    /// The present fault and its end.
    pub(super) fault: Option<(Fault, Instant)>,
    pub(super) story: Vec<String>,
    /// The rules of start and stop that the story has reached.
    pub(super) reached: BTreeSet<Rule>,
    last_number: u16,
}

impl Fleet {
    pub(super) fn new(seed: u64, chance: Chance, plan: Plan) -> Self {
        let network = Network {
            latency: Latency::Uniform(plan.latency),
            jitter: plan.latency / 2,
            ..Network::default()
        };
        Self {
            world: World::watched(seed, network, Wiretap::default()),
            chance,
            cluster: Cluster::new(0, plan),
            others: Vec::new(),
            exemptions: Exemptions::default(),
            free_addrs: Vec::new(),
            fault: None,
            story: Vec::new(),
            reached: BTreeSet::new(),
            last_number: 0,
        }
    }

    /// Adds a cluster without machines, and returns its position in `others`.
    pub(super) fn add_cluster(&mut self, plan: Plan) -> usize {
        self.others.push(Cluster::new(self.others.len() + 1, plan));
        self.others.len() - 1
    }

    /// Lets the operator work on the cluster at a position in `others`. No fault may be present.
    pub(super) fn visit<T>(&mut self, position: usize, work: impl FnOnce(&mut Self) -> T) -> T {
        assert!(self.fault.is_none(), "the fault would move to the other cluster");
        core::mem::swap(&mut self.cluster, &mut self.others[position]);
        let outcome = work(self);
        core::mem::swap(&mut self.cluster, &mut self.others[position]);
        outcome
    }

    pub(super) fn note(&mut self, what: impl Display) {
        let time = self.world.now().saturating_since(Instant::ZERO);
        self.story.push(format!("{time:>9.2?} cluster {}: {what}", self.cluster.number));
    }

    pub(super) const fn next_number(&mut self) -> u16 {
        self.last_number += 1;
        self.last_number
    }

    fn new_addr(&mut self) -> SocketAddr {
        let [high, low] = self.next_number().to_be_bytes();
        SocketAddr::from(([10, 0, high, low], 7_946))
    }

    /// Takes an address from the pool, which prefers those that have been used before.
    pub(super) fn draw_addr(&mut self) -> SocketAddr {
        if self.free_addrs.is_empty() || self.chance.happens(Ratio::percent(20)) {
            return self.new_addr();
        }
        self.free_addrs.swap_remove(self.chance.index_below(self.free_addrs.len()))
    }

    /// Discards a stopped machine with its disk, and returns its address to the pool.
    pub(super) fn remove_machine(&mut self, index: usize) {
        self.note(format_args!("machine {index} is removed"));
        let machine = &mut self.cluster.machines[index];
        (machine.disk, machine.is_removed) = (None, true);
        self.free_addrs.push(machine.addr);
    }

    pub(super) fn add_machine(&mut self) -> usize {
        let (name, addr) = (self.cluster.new_name(), self.draw_addr());
        let disk = self.chance.happens(self.cluster.plan.disks).then(MemoryDisk::default);
        self.cluster.machines.push(Machine {
            name,
            addr,
            disk,
            moved_store: None,
            seeds: None,
            skew_ms: 0,
            is_new: true,
            needs_join: true,
            is_removed: false,
            run: None,
        });
        self.cluster.machines.len() - 1
    }

    /// Returns the indexes of the machines on which a node runs.
    pub(super) fn running(&self) -> Vec<usize> {
        (0..self.cluster.machines.len()).filter(|&index| self.snapshot(index).is_some()).collect()
    }

    /// Returns the view from which a running node answers its clients.
    pub(super) fn snapshot(&self, index: usize) -> Option<NodeSnapshot<'_>> {
        self.process_snapshot(self.cluster.machines[index].run.as_ref()?.id)
    }

    pub(super) fn process_snapshot(&self, id: ProcessId) -> Option<NodeSnapshot<'_>> {
        let process = self.world.app(id)?;
        let time = virtual_time(self.world.now(), process.skew_ms);
        Some(process.app.as_ref()?.snapshot(self.world.node(id)?, time))
    }

    pub(super) fn run(&self, index: usize) -> &Run {
        self.cluster.machines[index].run.as_ref().unwrap()
    }

    pub(super) fn run_mut(&mut self, index: usize) -> &mut Run {
        self.cluster.machines[index].run.as_mut().unwrap()
    }

    /// Returns the time since the start of a running node.
    pub(super) fn age(&self, index: usize) -> Duration {
        self.world.now().saturating_since(self.run(index).started_at)
    }

    /// Returns whether a running node lists a machine as live, under that machine's present name and address.
    pub(super) fn lists(&self, viewer: usize, listed: usize) -> bool {
        let Machine { name, addr, .. } = &self.cluster.machines[listed];
        self.snapshot(viewer).unwrap().node.members_at(*addr).live().any(|it| it.name == name)
    }

    pub(super) fn writer(&self, index: usize) -> Option<&VirtualWriter> {
        self.world.app(self.cluster.machines[index].run.as_ref()?.id)?.writer.as_ref()
    }

    /// Returns whether the last report of a node's writer has named a fault.
    pub(super) fn has_disk_fault(&self, index: usize) -> bool {
        self.writer(index).is_some_and(|writer| writer.reported.is_some())
    }

    pub(super) fn command(&mut self, index: usize, command: Command) {
        let id = self.cluster.machines[index].run.as_ref().unwrap().id;
        self.world.call(id, |ctl, process| process.command(ctl, command));
    }

    fn setup(&self, bind: SocketAddr) -> NodeSetup {
        let mut settings =
            Settings::new(self.cluster.plan.preset, Mode::Matching, Overrides::default());
        settings.wire.label = self.cluster.plan.label.into();
        if self.cluster.plan.has_key {
            settings.wire.keyring.install(Key::new(&[7; 16]).unwrap()).unwrap();
        }
        NodeSetup {
            fsync: self.cluster.plan.fsync,
            election: self
                .cluster
                .plan
                .election
                .clone()
                .map(|algorithm| Candidacy { algorithm, expected: self.cluster.plan.size }),
            ..NodeSetup::new(bind, settings)
        }
    }

    fn spawn(&mut self, boot: Boot, setup: &NodeSetup) -> ProcessId {
        let params = setup.params().unwrap();
        // The simulator reserves an address even for a process that is down.
        if let Some(former) = self.world.ids().find(|&id| self.world.addr(id) == setup.bind) {
            let unused = self.new_addr();
            self.world.renumber(former, unused);
        }
        let (name, addr) = (boot.name.clone(), boot.addr);
        self.cluster.identities.push((name.clone(), addr));
        let id = if let Some(&id) = self.cluster.processes.get(&name) {
            if self.world.addr(id) != addr {
                // Unlike `restart_at`, this drops the connections to the former address that wait behind a cut link.
                self.world.renumber(id, addr);
            }
            self.world.restart(id, params, Process::default());
            id
        } else {
            let spawn = Spawn { name: name.clone(), addr, params, clock: Clock::default() };
            self.world.spawn(spawn, Process::default())
        };
        self.cluster.processes.insert(name, id);
        self.exemptions.on_start(id, boot);
        id
    }

    /// Starts the cluster's server, which is a member without a store.
    pub(super) fn start_server(&mut self) {
        let (name, addr) = (NodeName::new(SERVER_NAME).unwrap(), self.draw_addr());
        self.note(format_args!("the server starts at {addr}"));
        let id =
            self.spawn(Boot::new(&self.cluster, name, addr, self.world.now()), &self.setup(addr));
        self.cluster.server = Some(id);
        self.apply_fault();
        self.world
            .call(id, |ctl, _| ctl.call(|node, now| node.set_tags(now, [(CELL, "1")])))
            .unwrap();
    }

    /// Returns the addresses of all machines, including that of the server.
    pub(super) fn addresses(&self) -> Vec<SocketAddr> {
        let server = self.cluster.server.map(|id| self.world.addr(id));
        let nodes = self.cluster.machines.iter().filter(|it| !it.is_removed).map(|it| it.addr);
        nodes.chain(server).collect()
    }

    /// Returns the seeds of a node. Each successful lookup of their name is copied to `resolved`.
    fn seeds(&self, resolved: Arc<Mutex<Vec<SocketAddr>>>) -> (Vec<SocketAddr>, SeedNames) {
        let server = self.cluster.server.iter().map(|&id| self.world.addr(id)).collect();
        let mut names = SeedNames::default();
        let addresses = match self.cluster.plan.seeds {
            Seeds::Addresses => self.addresses(),
            Seeds::Server => server,
            Seeds::Once => Vec::new(),
            Seeds::Retired => vec![SocketAddr::from(([10, 1, 0, 1], 7_946))],
            Seeds::RunningNodes | Seeds::ReadyNodes => {
                let listed = Arc::clone(&self.cluster.listed);
                names.replace([HostName::new("nodes".to_owned(), move || {
                    let listed = listed.lock().unwrap().clone();
                    if listed.is_empty() {
                        Err("no such name".to_owned())
                    } else {
                        resolved.lock().unwrap().clone_from(&listed);
                        Ok(listed.into())
                    }
                })]);
                server
            }
        };
        (addresses, names)
    }

    pub(super) fn start(&mut self, index: usize) {
        let Machine { name, addr, disk, moved_store, .. } = &self.cluster.machines[index];
        let setup = NodeSetup { moved_store: moved_store.clone(), ..self.setup(*addr) };
        let (name, disk) = (name.clone(), disk.clone());
        self.note(format_args!(
            "machine {index} starts as {name} at {}, disk: {}",
            setup.bind,
            disk.is_some()
        ));
        let mut boot = Boot::new(&self.cluster, name, setup.bind, self.world.now());
        let (seeds, seed_names) = match self.cluster.machines[index].seeds.clone() {
            Some(own_seeds) => (own_seeds, SeedNames::default()),
            None => self.seeds(Arc::clone(&boot.resolved)),
        };
        boot.seeds.clone_from(&seeds);
        if disk.as_ref().is_some_and(MemoryDisk::was_opened) {
            boot.saved_addrs.clone_from(&self.cluster.recent_addrs);
        }
        self.cluster.recent_addrs.push(setup.bind);
        let id = self.spawn(boot, &setup);
        let peers = self.running().into_iter().map(|it| (it, self.keys_in_memory(it))).collect();
        let listed_by = self.running().into_iter().filter(|&it| self.lists(it, index)).collect();
        let has_served = disk.as_ref().is_some_and(MemoryDisk::has_served);
        self.cluster.machines[index].run =
            Some(Run { listed_by, has_served, ..Run::new(id, self.world.now(), peers) });
        self.apply_fault();
        let random = RandomSeeds {
            store: *self.chance.node_seed().first_chunk().unwrap(),
            election: self.chance.node_seed(),
        };
        self.world.call(id, |ctl, process| {
            let settings = AppSettings {
                is_log_json: false,
                host: Box::new(process.host.clone()),
                seeds,
                seed_names,
                random_seed: self.chance.below(u64::MAX),
                is_first_node: false,
                uses_steady_view: true,
                leave_timeout: None,
                uptime: Duration::ZERO,
            };
            process.skew_ms = self.cluster.machines[index].skew_ms;
            let opened = disk.as_ref().map(MemoryDisk::open);
            // A real node cannot open a disk that takes no writes, so the operator has repaired any fault by now.
            process.writer =
                disk.map(|disk| VirtualWriter::new(disk, self.cluster.plan.sync_takes));
            ctl.call(|node, now| {
                setup.set_tags(node, now).unwrap();
                let time = virtual_time(now, process.skew_ms);
                let restored = restore(node, time, opened, &setup, random);
                process.app = Some(KvApp::start(node, time, restored.unwrap(), settings));
            });
        });
        self.count_start(index);
    }

    /// Makes the simulator's links and processes show the present fault, if any, and the firewall of the exemptions.
    pub(super) fn apply_fault(&mut self) {
        let fault = self.fault.map(|(fault, _)| fault);
        let is_on = |id, index: usize| {
            self.cluster.machines[index].run.as_ref().is_some_and(|run| run.id == id)
        };
        let is_ours = |id| self.cluster.processes.values().any(|&it| it == id);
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
                    _ if self.exemptions.is_blocked(from, to, self.world.addr(to)) => true,
                    Some(Fault::SwitchDown) => is_ours(from) || is_ours(to),
                    Some(Fault::CutOff(index)) => touches(index),
                    Some(Fault::OnlyServer(index)) => {
                        touches(index)
                            && self.cluster.server.is_none_or(|it| it != from && it != to)
                    }
                    Some(Fault::NoRoute(one, other)) => touches(one) && touches(other),
                    _ => false,
                };
                self.world.set_link(from, to, if is_cut { Link::Cut } else { Link::Open });
            }
        }
    }
}
