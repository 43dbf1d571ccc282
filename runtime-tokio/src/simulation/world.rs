//! The *world*: all state of one simulated run.
//!
//! The world holds the hosts with their faults, tasks and files, the DNS records, and the random number generators.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;
use std::{array, fmt, io};

use rumormill_net::{NodeOptions, StartError};
use tokio::sync::Notify;
use tokio::task::{AbortHandle, JoinHandle};
use tokio::time::{Instant, timeout};

use super::endpoint::Endpoint;
use super::link::Link;
use crate::sync::lock;

/// Wall clock at the start of each run, as time since the Unix epoch.
const WALL_CLOCK_AT_START: Duration = Duration::from_secs(1_800_000_000);
/// Default of the virtual time after which a run fails.
const TIME_LIMIT: Duration = Duration::from_secs(3_600);
/// Address of the first host. Further hosts count up from there.
const FIRST_IP: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 1);
/// First port that is assigned to a member which binds port 0, or to an outgoing stream.
const FIRST_EPHEMERAL_PORT: u16 = 32_768;

/// Index of a host in the order of first use.
pub(super) type HostId = usize;

pub(crate) struct World {
    pub(super) seed: u64,
    start: Instant,
    state: Mutex<WorldState>,
    /// Message of the first panic. It has its own lock, because a panic may happen while `state` is locked.
    panic: Mutex<Option<String>>,
    /// Notified of a panic, and of a new time limit.
    supervisor: Notify,
}

struct WorldState {
    hosts: Vec<Host>,
    /// For each address, the host that bound it last, and the endpoint there while its member is running.
    addresses: BTreeMap<SocketAddr, (HostId, Weak<Endpoint>)>,
    /// The active partitions. Each set of hosts is cut off from all hosts outside the set.
    partitions: Vec<BTreeSet<HostId>>,
    /// Pairs of a sender and a receiver between which no packet passes.
    cuts: BTreeSet<(HostId, HostId)>,
    /// The further delay between two hosts. The host with the lower id comes first.
    distances: BTreeMap<(HostId, HostId), Duration>,
    /// Names in DNS that stand for several hosts.
    dns: BTreeMap<String, Vec<String>>,
    ports_assigned: u16,
    time_limit: Duration,
    /// Source of latencies, losses and the members' entropy.
    random: Generator,
    /// Source of the test's choices.
    choices: Generator,
    traffic: DefaultHasher,
}

#[derive(Default)]
pub(super) struct Host {
    name: String,
    /// Address of the member that has started here last.
    ip: Option<IpAddr>,
    pub(super) delay: Duration,
    pub(super) loss_percent: u8,
    pub(super) is_udp_blocked: bool,
    /// Number of times that the host's firewall has forgotten its connections.
    pub(super) firewall_restarts: u64,
    /// The two directions of the host's link. `None` means unlimited bandwidth.
    pub(super) uplink: Option<Link>,
    pub(super) downlink: Option<Link>,
    /// The time at which the test has last set the wall clock, and the value. `None`: the clock is right.
    pub(super) clock_setting: Option<(Instant, Duration)>,
    /// The tasks that wait for the end of a pause. `None` while the host runs.
    paused: Option<Vec<Waker>>,
    tasks: Vec<AbortHandle>,
    files: BTreeMap<PathBuf, Vec<u8>>,
}

impl Host {
    pub(super) fn pause(&mut self) {
        self.paused.get_or_insert_default();
    }

    pub(super) fn resume(&mut self) {
        self.paused.take().into_iter().flatten().for_each(Waker::wake);
    }
}

/// The random number generator `SplitMix64`. It works well even with small seeds such as 0 and 1.
struct Generator(u64);

impl Generator {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % bound
    }
}

impl WorldState {
    fn find_host(&self, name: &str) -> Option<HostId> {
        self.hosts.iter().position(|host| host.name == name)
    }

    #[track_caller]
    fn expect_host(&self, name: &str) -> HostId {
        let Some(host) = self.find_host(name) else {
            let hosts: Vec<_> = self.hosts.iter().map(|host| &host.name).collect();
            panic!(
                "no host is called {name:?}: start a member with that name, or use one of {hosts:?}"
            );
        };
        host
    }

    fn find_or_add_host(&mut self, name: &str) -> HostId {
        self.find_host(name).unwrap_or_else(|| {
            self.hosts.push(Host { name: name.to_owned(), ..Host::default() });
            self.hosts.len() - 1
        })
    }

    fn assign_port(&mut self) -> u16 {
        self.ports_assigned = self.ports_assigned.wrapping_add(1);
        FIRST_EPHEMERAL_PORT | self.ports_assigned
    }

    fn files_of(&mut self, member: SocketAddr) -> io::Result<&mut BTreeMap<PathBuf, Vec<u8>>> {
        let outside = || io::Error::other("in a simulation, start members with `Cluster::start`");
        let (host, _) = self.addresses.get(&member).ok_or_else(outside)?;
        Ok(&mut self.hosts[*host].files)
    }
}

thread_local! {
    /// The world that this thread is simulating. All tasks of a run stay on one thread.
    pub(super) static CURRENT: RefCell<Option<Arc<World>>> = const { RefCell::new(None) };
}

impl World {
    /// The world that this thread simulates, if any.
    pub(crate) fn current() -> Option<Arc<Self>> {
        CURRENT.try_with(|current| current.borrow().clone()).ok().flatten()
    }
}

/// Description of a failed run. Two runs of a deterministic test with the same seed produce equal values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Failure {
    pub(super) message: String,
    /// Virtual time since the start of the run.
    pub(super) at: Duration,
    /// Hash of all traffic until the failure.
    pub(super) traffic: u64,
}

/// The run as a whole.
impl World {
    /// Creates the world. Call it inside the run's tokio runtime, because it reads that runtime's clock.
    pub(super) fn new(seed: u64) -> Self {
        let mut choices = Generator(seed);
        let state = WorldState {
            hosts: Vec::new(),
            addresses: BTreeMap::new(),
            partitions: Vec::new(),
            cuts: BTreeSet::new(),
            distances: BTreeMap::new(),
            dns: BTreeMap::new(),
            ports_assigned: 0,
            time_limit: TIME_LIMIT,
            random: Generator(choices.below(u64::MAX)),
            choices,
            traffic: DefaultHasher::new(),
        };
        let (state, panic, supervisor) = (Mutex::new(state), Mutex::default(), Notify::new());
        Self { seed, start: Instant::now(), state, panic, supervisor }
    }

    pub(super) fn set_time_limit(&self, limit: Duration) {
        lock(&self.state).time_limit = limit;
        self.supervisor.notify_one();
    }

    pub(super) fn record_panic(&self, message: String) {
        lock(&self.panic).get_or_insert(message);
        self.supervisor.notify_one();
    }

    pub(super) fn take_panic(&self) -> Option<String> {
        lock(&self.panic).take()
    }

    /// Waits until a task has panicked or the time limit has passed, and returns the message.
    pub(super) async fn wait_for_failure(&self) -> String {
        loop {
            if let Some(message) = self.take_panic() {
                return message;
            }
            let limit = lock(&self.state).time_limit;
            let remaining = limit.saturating_sub(self.start.elapsed());
            if timeout(remaining, self.supervisor.notified()).await.is_err() {
                return "the test still waits. If it needs more time, call `Simulation::set_time_limit`".to_owned();
            }
        }
    }

    pub(super) fn describe_failure(&self, message: String) -> Failure {
        Failure { message, at: self.start.elapsed(), traffic: lock(&self.state).traffic.finish() }
    }

    /// Returns the hash of all packets so far.
    pub(super) fn hash_traffic(&self) -> u64 {
        lock(&self.state).traffic.finish()
    }

    /// Adds a packet and its time to the hash by which two runs are compared.
    pub(super) fn record_traffic(&self, packet: impl Hash) {
        (self.start.elapsed(), packet).hash(&mut lock(&self.state).traffic);
    }

    pub(super) fn choose(&self, bound: usize) -> usize {
        let choice = lock(&self.state).choices.below(bound as u64);
        usize::try_from(choice).expect("the choice is below a usize")
    }
}

/// Hosts and their faults.
impl World {
    #[track_caller]
    pub(super) fn change_host(&self, name: &str, change: impl FnOnce(&mut Host)) {
        let mut state = lock(&self.state);
        let host = state.expect_host(name);
        change(&mut state.hosts[host]);
    }

    /// Spawns a task that pauses and crashes with its host.
    pub(super) fn spawn_task<T: Send + 'static>(
        self: &Arc<Self>,
        name: &str,
        task: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        let host = lock(&self.state).find_or_add_host(name);
        let task = self.spawn_pausable(host, task);
        let tasks = &mut lock(&self.state).hosts[host].tasks;
        tasks.retain(|task| !task.is_finished());
        tasks.push(task.abort_handle());
        task
    }

    /// Spawns the task of a member. A member with a custom transport has no host, and never pauses.
    pub(crate) fn spawn_member(
        self: &Arc<Self>,
        member: SocketAddr,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        match self.find_host_at(member) {
            Some(host) => self.spawn_pausable(host, task),
            None => tokio::spawn(task),
        };
    }

    fn spawn_pausable<T: Send + 'static>(
        self: &Arc<Self>,
        host: HostId,
        task: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        let world = Arc::clone(self);
        let mut task = Box::pin(task);
        tokio::spawn(poll_fn(move |cx| {
            ready!(world.poll_running(host, cx));
            task.as_mut().poll(cx)
        }))
    }

    /// Returns `Pending` while the host is paused.
    pub(super) fn poll_running(&self, host: HostId, cx: &Context<'_>) -> Poll<()> {
        let mut state = lock(&self.state);
        let Some(waiting) = &mut state.hosts[host].paused else { return Poll::Ready(()) };
        waiting.push(cx.waker().clone());
        Poll::Pending
    }

    pub(super) fn crash(&self, name: &str) {
        let mut state = lock(&self.state);
        let crashed = state.expect_host(name);
        // Abort the tasks first. In a real crash, the application never gets to see its member stop.
        state.hosts[crashed].tasks.drain(..).for_each(|task| task.abort());
        let endpoints = state.addresses.values().filter(|(host, _)| *host == crashed);
        endpoints.filter_map(|(_, endpoint)| endpoint.upgrade()).for_each(|it| it.crash());
        state.hosts[crashed].resume();
    }

    #[track_caller]
    pub(super) fn partition(&self, names: &[&str]) {
        let (mut state, mut side) = (lock(&self.state), BTreeSet::new());
        for name in names {
            side.insert(state.expect_host(name));
        }
        state.partitions.push(side);
    }

    #[track_caller]
    pub(super) fn cut(&self, from: &str, to: &str) {
        let mut state = lock(&self.state);
        let pair = (state.expect_host(from), state.expect_host(to));
        state.cuts.insert(pair);
    }

    #[track_caller]
    pub(super) fn set_distance(&self, one: &str, other: &str, delay: Duration) {
        let mut state = lock(&self.state);
        let (one, other) = (state.expect_host(one), state.expect_host(other));
        state.distances.insert((one.min(other), one.max(other)), delay);
    }

    pub(super) fn heal(&self) {
        let mut state = lock(&self.state);
        state.partitions.clear();
        state.cuts.clear();
        for host in &mut state.hosts {
            (host.delay, host.loss_percent) = (Duration::ZERO, 0);
            host.is_udp_blocked = false;
            host.uplink = None;
            host.downlink = None;
        }
    }

    pub(super) fn is_cut(&self, from: HostId, to: HostId) -> bool {
        let state = lock(&self.state);
        state.cuts.contains(&(from, to))
            || state.partitions.iter().any(|side| side.contains(&from) != side.contains(&to))
    }

    /// Returns whether the firewall of either host drops datagrams.
    pub(super) fn is_udp_blocked(&self, from: HostId, to: HostId) -> bool {
        let hosts = &lock(&self.state).hosts;
        hosts[from].is_udp_blocked || hosts[to].is_udp_blocked
    }

    /// Returns how often the firewalls of two hosts have forgotten their connections.
    pub(super) fn count_firewall_restarts(&self, from: HostId, to: HostId) -> u64 {
        let hosts = &lock(&self.state).hosts;
        hosts[from].firewall_restarts + hosts[to].firewall_restarts
    }

    /// Returns the links with limited bandwidth that a packet between two hosts must pass.
    pub(super) fn links(&self, from: HostId, to: HostId) -> impl Iterator<Item = Link> + use<> {
        let hosts = &lock(&self.state).hosts;
        hosts[from].uplink.into_iter().chain(hosts[to].downlink)
    }

    /// Queues a packet on its links, and returns the time by which the slower link delays it.
    pub(super) fn transmit(&self, from: HostId, to: HostId, len: usize) -> Duration {
        let hosts = &mut lock(&self.state).hosts;
        let up = hosts[from].uplink.as_mut().map(|link| link.transmit(len));
        let down = hosts[to].downlink.as_mut().map(|link| link.transmit(len));
        up.max(down).unwrap_or_default()
    }

    /// Draws the latency of a packet; `None` if the packet is lost.
    pub(super) fn draw_latency(&self, from: HostId, to: HostId) -> Option<Duration> {
        let is_cut = self.is_cut(from, to);
        let WorldState { hosts, distances, random, .. } = &mut *lock(&self.state);
        let distance = distances.get(&(from.min(to), from.max(to))).copied().unwrap_or_default();
        let (from, to) = (&hosts[from], &hosts[to]);
        let mut is_lost_at = |host: &Host| random.below(100) < host.loss_percent.into();
        if is_cut || is_lost_at(from) || is_lost_at(to) {
            return None;
        }
        Some(Duration::from_millis(1 + random.below(3)) + distance + from.delay + to.delay)
    }
}

/// Addresses and names.
impl World {
    /// Assigns a host and an address to a new member, and registers the endpoint that `create` makes for them.
    pub(super) fn bind(
        &self,
        options: &NodeOptions,
        create: impl FnOnce(HostId, SocketAddr) -> Endpoint,
    ) -> Result<Arc<Endpoint>, StartError> {
        let mut addr = options.advertise.unwrap_or(options.bind);
        if addr.ip().is_multicast() || options.advertise.is_some() && addr.ip().is_unspecified() {
            return Err(StartError::BadAdvertiseAddress { addr });
        }
        let name = options.name.as_ref().map(|name| String::from_utf8_lossy(name.as_bytes()));
        let mut state = lock(&self.state);
        let host = state.find_or_add_host(&name.unwrap_or_else(|| addr.to_string().into()));
        if addr.ip().is_unspecified() {
            let offset = u32::try_from(host).expect("so many hosts do not fit into memory");
            addr.set_ip(Ipv4Addr::from_bits(FIRST_IP.to_bits() + offset).into());
        }
        let port = [addr.port(), options.bind.port()].into_iter().find(|port| *port != 0);
        addr.set_port(port.unwrap_or_else(|| state.assign_port()));
        let previous = state.addresses.get(&addr).and_then(|(_, endpoint)| endpoint.upgrade());
        if previous.is_some_and(|endpoint| endpoint.is_open()) {
            return Err(StartError::AddressInUse { addr, protocol: "UDP" });
        }
        let endpoint = Arc::new(create(host, addr));
        state.addresses.insert(addr, (host, Arc::downgrade(&endpoint)));
        state.hosts[host].ip = Some(addr.ip());
        Ok(endpoint)
    }

    pub(super) fn assign_port(&self) -> u16 {
        lock(&self.state).assign_port()
    }

    /// The host that has this address, if a member was ever started at the address.
    pub(super) fn find_host_at(&self, addr: SocketAddr) -> Option<HostId> {
        lock(&self.state).addresses.get(&addr).map(|(host, _)| *host)
    }

    /// The endpoint of the member that runs at this address.
    pub(super) fn find_endpoint(&self, addr: SocketAddr) -> Option<Arc<Endpoint>> {
        lock(&self.state).addresses.get(&addr)?.1.upgrade().filter(|endpoint| endpoint.is_open())
    }

    pub(super) fn set_dns(&self, name: &str, hosts: &[&str]) {
        let hosts = hosts.iter().map(ToString::to_string).collect();
        lock(&self.state).dns.insert(name.to_owned(), hosts);
    }
}

/// The simulated replacements for the system calls of [`environment`](crate::environment).
impl World {
    pub(crate) fn entropy<const N: usize>(&self) -> [u8; N] {
        let random = &mut lock(&self.state).random;
        array::from_fn(|_| random.below(256).to_le_bytes()[0])
    }

    pub(crate) fn wall_clock(&self) -> Duration {
        WALL_CLOCK_AT_START + self.start.elapsed()
    }

    /// Returns the wall clock of the host that has bound this address last.
    pub(crate) fn wall_clock_at(&self, member: SocketAddr) -> Duration {
        let state = lock(&self.state);
        let setting =
            state.addresses.get(&member).and_then(|&(host, _)| state.hosts[host].clock_setting);
        setting.map_or_else(|| self.wall_clock(), |(at, value)| value.saturating_add(at.elapsed()))
    }

    pub(crate) fn resolve(&self, seed: &str) -> Result<Vec<SocketAddr>, StartError> {
        if let Ok(addr) = seed.parse() {
            return Ok(vec![addr]);
        }
        let address = seed.to_owned();
        let parts = seed.rsplit_once(':').filter(|(name, _)| !name.is_empty());
        let Some((name, Ok(port))) = parts.map(|(name, port)| (name, port.parse())) else {
            return Err(StartError::BadAddress { address });
        };
        if name == "localhost" {
            return Ok(vec![(Ipv4Addr::LOCALHOST, port).into()]);
        }
        let state = lock(&self.state);
        let hosts = state.dns.get(name).cloned().unwrap_or_else(|| vec![name.to_owned()]);
        let ips = hosts.iter().filter_map(|name| state.hosts[state.find_host(name)?].ip);
        let found: Vec<_> = ips.map(|ip| SocketAddr::new(ip, port)).collect();
        if found.is_empty() {
            let source = io::Error::other("no simulated member has started on that host");
            return Err(StartError::UnknownHost { address, source });
        }
        Ok(found)
    }

    pub(crate) fn read_file(&self, member: SocketAddr, path: &Path) -> io::Result<Vec<u8>> {
        let content = lock(&self.state).files_of(member)?.get(path).cloned();
        content.ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    pub(crate) fn write_file(
        &self,
        member: SocketAddr,
        path: &Path,
        content: &[u8],
    ) -> io::Result<()> {
        lock(&self.state).files_of(member)?.insert(path.to_owned(), content.to_vec());
        Ok(())
    }
}

impl fmt::Debug for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("World").field("seed", &self.seed).finish_non_exhaustive()
    }
}
