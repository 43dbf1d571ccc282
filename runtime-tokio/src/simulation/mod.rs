//! Deterministic tests of your own service in virtual time, under partitions, delay, packet loss and crashes.
//!
//! The same random seed always produces the same run. This module needs the feature `simulation`, which you should
//! enable only for tests:
//!
//! ```toml
//! [dev-dependencies]
//! rumormill-tokio = { version = "0.2", features = ["simulation"] }
//! ```
//!
//! # A test
//!
//! The service below does not know of the simulation. Within [`simulate`], [`Cluster::start`] starts the member on a
//! simulated network, and tokio's clock jumps to the next timer whenever all tasks wait.
//!
//! ```
//! use std::time::Duration;
//!
//! use rumormill_tokio::simulation::simulate;
//! use rumormill_tokio::{Cluster, ElectionMethod};
//! use tokio::time::sleep;
//!
//! /// The service: its leader writes its own name into a map.
//! async fn serve(name: &str, cluster: Cluster) -> std::io::Result<()> {
//!     let election = cluster.elect("chief", ElectionMethod::majority_of(3, "chief.vote"))?;
//!     let status = cluster.map("status").await?;
//!     // A member that reaches no seed keeps trying.
//!     let _ = cluster.join_hosts(["ada:7946", "bob:7946", "eve:7946"]).await;
//!     loop {
//!         if election.leads() {
//!             status.set("chief", name).map_err(std::io::Error::other)?;
//!         }
//!         sleep(Duration::from_secs(1)).await;
//!     }
//! }
//!
//! // The body of an ordinary #[test], not of a #[tokio::test].
//! simulate(0..5, async |sim| {
//!     let (hosts, minute) = (["ada", "bob", "eve"], Duration::from_secs(60));
//!     let mut maps = Vec::new();
//!     for host in hosts {
//!         let cluster = sim.start(host).await;
//!         maps.push(cluster.map("status").await?);
//!         sim.spawn(host, async move { serve(host, cluster).await.unwrap() });
//!     }
//!     let chief_at = |index: usize| hosts.iter().position(|host| maps[index].get("chief").is_some_and(|it| it == host));
//!     sim.wait_until(minute, || chief_at(0).is_some()).await;
//!
//!     // The seed chooses how the leader fails. Another member must take over.
//!     let old = chief_at(0).unwrap();
//!     match sim.random(2) {
//!         0 => sim.partition(&[hosts[old]]),
//!         _ => sim.crash(hosts[old]).await,
//!     }
//!     sim.wait_until(minute, || chief_at((old + 1) % 3).is_some_and(|new| new != old)).await;
//!     Ok(())
//! });
//! ```
//!
//! A failure names its seed, and `RUMORMILL_SEED=17 cargo test` runs that seed alone.
//!
//! # Hosts
//!
//! Each member runs on a simulated host that has the same name as the member. You inject faults into hosts.
//!
//! - **Addresses.** A member uses the address in its [`NodeOptions`]. All hosts can reach that address, even if it is
//!   `127.0.0.1`. A member that binds `0.0.0.0` or `[::]` gets its host's address in `10.0.0.0/8`.
//! - **DNS.** [`Cluster::join_hosts`] resolves the name of a host once a member has started there. See also
//!   [`Simulation::set_dns`].
//! - **Datagrams** take 1 to 3 ms, so they may be reordered.
//! - **Streams** behave like TCP: bytes stay in order, and are retransmitted with exponential backoff. A writer waits
//!   when 256 KiB are unread.
//! - **Disks.** Each host stores the votes of its elections in memory, where they survive a crash. Files that your own
//!   code writes are real.
//! - **Clocks.** All hosts have the same time, with a resolution of 1 ms, until you [set a wall clock](Simulation::set_unix_time).
//!   Computation takes no virtual time.
//!
//! To restart a host, [crash](Simulation::crash) it or let its member leave, and start a member with the same name.
//!
//! # What is not modelled
//!
//! - **A crash runs destructors**, because it drops the host's tasks. A real crash runs none, so a test can miss the
//!   loss of data that your service saves in `Drop`.
//! - **Processors and memory are unlimited**, so overload never delays a member. Use [`Simulation::pause`] instead.
//! - **Clocks** never drift, and **disks** never fail or stall.
//! - **Streams have no congestion control.** They share a [narrow link](Simulation::set_bandwidth) fairly and keep its
//!   queue short. Real TCP starts slowly, and then fills the queue so that datagrams are lost.
//! - **Packets** are never duplicated, corrupted or too long for a link, and there is no NAT.
//!
//! # What your code must avoid
//!
//! A seed repeats a run only if your service and your test are deterministic, too. [`simulate`] runs a failed seed a
//! second time, and tells you if that run was different.
//!
//! | avoid | because | use |
//! |---|---|---|
//! | `tokio::select!` without `biased;` | tokio picks among ready branches at random | `biased;` as its first line |
//! | several tasks that wait on one `tokio::sync::watch` | tokio wakes them in random order | `Notify`, or `broadcast` |
//! | iterating over a `HashMap` or `HashSet`; `RandomState` | the order differs in each run | `BTreeMap`, `BTreeSet` |
//! | `std::time::Instant`, `SystemTime` | they show real time | `tokio::time::Instant`, [`Cluster::now`], [`Cluster::unix_time`] |
//! | random numbers of the system | | a generator that the test seeds with [`Simulation::seed`] |
//! | threads, `spawn_blocking`, `tokio::fs`, the [`blocking`](crate::blocking) module | they run in real time | tasks |
//! | [`resolve`](crate::resolve()), host names in [`NodeOptions`] | they ask the real DNS | [`Cluster::join_hosts`]; binding `0.0.0.0` |
//! | [`Cluster::with_transport`] | faults do not reach your transport | [`Cluster::start`] |
//! | tokio's sockets and signals | the simulated runtime has none, and panics | arguments, such as a future that stands for Ctrl-C |
//! | a loop that never waits for a timer or a message | virtual time stands still, and the test hangs | `sleep` in place of `yield_now` |
//!
//! The first two rows do not apply if you build with `RUSTFLAGS="--cfg tokio_unstable"`, which lets the simulation seed
//! tokio's generator. A seed belongs to one version of your code and of this crate.

mod endpoint;
mod link;
mod network;
mod run;
#[cfg(test)]
mod tests;
pub(crate) mod world;

use std::panic::Location;
use std::sync::Arc;
use std::time::Duration;

use rumormill_net::NodeOptions;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use crate::Cluster;
use link::Link;
pub use run::simulate;
use world::{Host, World};

/// Pause between two checks of [`Simulation::wait_until`].
const CHECK_EVERY: Duration = Duration::from_millis(10);

/// Handle of one simulated run, with which a test starts members and injects faults; see [`simulate`]. Clones are
/// handles of the same run.
///
/// Methods that inject a fault panic if no member or task was ever started on the given host. Otherwise a misspelt name
/// would silently disable the fault.
#[derive(Clone, Debug)]
pub struct Simulation(Arc<World>);

impl Simulation {
    /// Starts or restarts a member with [`NodeOptions::quick`] on the host with this name. Other members join it as
    /// `NAME:7946`. For other options, call [`Cluster::start`] as in production.
    ///
    /// # Panics
    ///
    /// If the name is invalid, or if the member still runs.
    pub async fn start(&self, name: &str) -> Cluster {
        let started = async { Cluster::start(NodeOptions::quick(name, "0.0.0.0:7946")?).await };
        started.await.unwrap_or_else(|error| panic!("cannot start the member {name}: {error}"))
    }

    /// Spawns a task that ends when the host [crashes](Self::crash), such as the main function of your service. The
    /// task's result is ignored unless you await the handle, so unwrap errors within the task.
    pub fn spawn<T: Send + 'static>(
        &self,
        host: &str,
        task: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        self.0.spawn_task(host, task)
    }

    /// Kills the host's process: aborts the tasks from [`spawn`](Self::spawn), and stops the host's members without a
    /// leave message. Peers find their streams closed or reset, and new streams refused. For a power failure, after
    /// which peers receive nothing at all, [partition](Self::partition) the host first.
    ///
    /// **Tasks from `tokio::spawn` survive the crash**, because the simulation cannot tell which host spawned them.
    /// Such tasks cannot reach another member, and they see their own member as stopped: subscriptions and watches end,
    /// writes fail, and `leads` returns `false`. So a loop over [`Cluster::events`] exits by itself. Put any other task
    /// into a [`JoinSet`](tokio::task::JoinSet) that your service owns. The crash drops the set, which aborts its
    /// tasks.
    pub async fn crash(&self, host: &str) {
        self.0.crash(host);
        // Time advances only when no task can run, so the aborted tasks are gone after this sleep.
        sleep(Duration::from_millis(1)).await;
    }

    /// Cuts all links between these hosts and all others, in both directions, until [`heal`](Self::heal). Datagrams are
    /// lost, and streams stall. Earlier partitions stay in place, so two calls can make three sides.
    #[track_caller]
    pub fn partition(&self, side: &[&str]) {
        self.0.partition(side);
    }

    /// Delays all traffic from and to a host by this much in each direction. Replaces the host's earlier delay.
    #[track_caller]
    pub fn set_delay(&self, host: &str, delay: Duration) {
        self.0.change_host(host, |host| host.delay = delay);
    }

    /// Delays the traffic between two hosts by this much in each direction, in addition to their own [delays](Self::set_delay).
    ///
    /// Use this to place hosts in distant sites. A distance is no fault, so [`heal`](Self::heal) keeps it.
    #[track_caller]
    pub fn set_distance(&self, one: &str, other: &str, delay: Duration) {
        self.0.set_distance(one, other, delay);
    }

    /// Loses this percentage of the packets from and to a host. Streams retransmit, so they only become slower.
    ///
    /// # Panics
    ///
    /// If `percent` is above 100.
    #[track_caller]
    pub fn set_loss(&self, host: &str, percent: u8) {
        assert!(percent <= 100, "a loss of {percent} % is impossible: use 0 to 100");
        self.0.change_host(host, |host| host.loss_percent = percent);
    }

    /// Drops all packets that the host `from` sends to the host `to`, until [`heal`](Self::heal). Datagrams still pass
    /// in the other direction. Streams between the two hosts stall, because TCP needs both directions.
    #[track_caller]
    pub fn cut(&self, from: &str, to: &str) {
        self.0.cut(from, to);
    }

    /// Drops all datagrams from and to a host until [`heal`](Self::heal), like a firewall that is open only for TCP.
    /// After about a second, the members send their datagrams through [tunnels](rumormill::Reach::Tunneled) instead.
    #[track_caller]
    pub fn block_udp(&self, host: &str) {
        self.0.change_host(host, |host| host.is_udp_blocked = true);
    }

    /// Silently drops all further packets of the host's open streams, like a firewall that has restarted and forgotten its
    /// connections. Neither end gets an error for a quarter of an hour. New streams work.
    #[track_caller]
    pub fn forget_streams(&self, host: &str) {
        self.0.change_host(host, |host| host.firewall_restarts += 1);
    }

    /// Limits a host's link to this many bits per second in each direction, until [`heal`](Self::heal).
    ///
    /// All datagrams and streams of the host share the link. A datagram is dropped if it would wait for over 200 ms.
    ///
    /// # Panics
    ///
    /// If `bits_per_second` is 0.
    #[track_caller]
    pub fn set_bandwidth(&self, host: &str, bits_per_second: u64) {
        assert!(bits_per_second > 0, "a link needs some bandwidth: use `partition` to cut it");
        self.0.change_host(host, |host| {
            host.uplink = Some(Link::new(bits_per_second));
            host.downlink = host.uplink;
        });
    }

    /// Freezes the host's process until [`resume`](Self::resume), like `SIGSTOP` or a stalled virtual machine.
    ///
    /// The host's members and its tasks from [`spawn`](Self::spawn) stop running, while its clock goes on. Its kernel
    /// still accepts connections and buffers what arrives. Tasks from `tokio::spawn` are not paused.
    #[track_caller]
    pub fn pause(&self, host: &str) {
        self.0.change_host(host, Host::pause);
    }

    /// Lets a [paused](Self::pause) host continue. Does nothing if the host is running.
    #[track_caller]
    pub fn resume(&self, host: &str) {
        self.0.change_host(host, Host::resume);
    }

    /// Makes a host's wall clock jump to this time since the Unix epoch, forwards or backwards. The clock runs on from there, also
    /// across restarts. [`Cluster::unix_time`] reads it, and tokio's clock is not affected.
    #[track_caller]
    pub fn set_unix_time(&self, host: &str, unix_time: Duration) {
        self.0.change_host(host, |host| host.clock_setting = Some((Instant::now(), unix_time)));
    }

    /// Ends all faults of the network. Crashed hosts stay down, and paused hosts stay paused.
    pub fn heal(&self) {
        self.0.heal();
    }

    /// Makes a DNS name resolve to these hosts, like a headless service in Kubernetes. Replaces any earlier record.
    ///
    /// A host appears in the answer only after a member has started on it.
    pub fn set_dns(&self, name: &str, hosts: &[&str]) {
        self.0.set_dns(name, hosts);
    }

    /// Returns a random number below `bound`, determined by the seed. Use it to choose a victim, a key or a delay.
    ///
    /// The network uses a separate generator, so these numbers stay the same when you change your service.
    ///
    /// # Panics
    ///
    /// If `bound` is 0.
    #[must_use]
    #[track_caller]
    pub fn random(&self, bound: usize) -> usize {
        assert!(bound > 0, "no number is below 0: pass the number of choices to `random`");
        self.0.choose(bound)
    }

    /// Seed of this run.
    #[must_use]
    pub fn seed(&self) -> u64 {
        self.0.seed
    }

    /// Waits until the condition holds, and checks it every 10 ms of virtual time.
    ///
    /// # Panics
    ///
    /// If the condition does not hold within `timeout`. The message names the caller's line.
    #[track_caller]
    pub fn wait_until(
        &self,
        timeout: Duration,
        mut condition: impl FnMut() -> bool,
    ) -> impl Future<Output = ()> {
        let caller = Location::caller();
        async move {
            let start = Instant::now();
            while !condition() {
                let is_in_time = start.elapsed() < timeout;
                assert!(is_in_time, "the condition at {caller} did not hold within {timeout:?}");
                sleep(CHECK_EVERY).await;
            }
        }
    }

    /// Sets the maximum virtual duration of the run, after which the test fails. The default is one hour.
    ///
    /// Members always have a timer pending, so without a limit a stuck test would run forever.
    pub fn set_time_limit(&self, limit: Duration) {
        self.0.set_time_limit(limit);
    }
}
