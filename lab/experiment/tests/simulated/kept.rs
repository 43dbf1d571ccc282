//! The store that people rely on, on real nodes in a hostile world: all hold the same soon after all is well, and
//! no increment is lost.

use core::time::Duration;
use std::collections::BTreeSet;

use kv_store::{Limits, Now, Origin, Replica, SetOptions, Store};
use proptest::collection::vec;
use proptest::prelude::*;
use rumormill::{Channel, Config, Delivery, Event, EventKind, Instant, NodeName, Params};
use rumormill_sim::{
    App, Clock, Ctl, Latency, Link, Network, ProcessId, Ratio, Spawn, Streams, World,
};

use crate::hostile::config;

const SECOND: Duration = Duration::from_secs(1);
const NODES: usize = 5;
const CHANNEL: Channel = Channel(1);
/// What surely fits a datagram, in bytes.
const SHORT_MAX: usize = 1_200;
/// The wall clocks begin here, in milliseconds since the Unix epoch.
const EPOCH_MS: u64 = 1_700_000_000_000;
/// As long as it may take until everybody has met everybody again.
const MEETS_WITHIN: Duration = Duration::from_secs(120);
/// And then until the stores are equal.
const EQUAL_WITHIN: Duration = Duration::from_secs(5);

/// A replica beside its node.
pub(crate) struct Kept {
    pub(crate) replica: Replica,
    told: u64,
    is_membership_new: bool,
}

impl Kept {
    /// An empty replica: each boot of a node is an origin of its own.
    pub(crate) fn new(index: usize, boot: u64) -> Self {
        let name = Spawn::numbered(index, params()).name;
        let origin = Origin { name: name.as_bytes().into(), generation: EPOCH_MS + boot };
        let seed = (u128::from(boot) << 64 | index as u128).to_be_bytes();
        let replica = Replica::new(Store::new(origin, Limits::default(), seed), seed);
        Self { replica, told: 0, is_membership_new: true }
    }

    fn tell(&mut self, ctl: &mut Ctl<'_>) {
        let store = self.replica.store_mut();
        let (written, news) = (store.last_write(), store.news(self.told, SHORT_MAX));
        self.told = written;
        for part in news {
            // Nobody may be there; whoever comes fetches it.
            let _ = ctl.call(|node, now| node.broadcast(now, CHANNEL, &part));
        }
        while let Some(letter) = self.replica.poll() {
            let to = NodeName::new(&letter.to).unwrap();
            let is_short = letter.message.len() <= SHORT_MAX && !letter.by_stream;
            let delivery = if is_short { Delivery::BestEffort } else { Delivery::Reliable };
            let _ = ctl.call(|node, now| node.send(now, &to, CHANNEL, &letter.message, delivery));
        }
    }
}

pub(crate) fn time(now: Instant) -> Now {
    let steady_ms = now.as_micros() / 1_000;
    Now { wall_ms: EPOCH_MS + steady_ms, steady_ms }
}

impl App for Kept {
    fn on_event(&mut self, ctl: &mut Ctl<'_>, event: Event) {
        let now = time(ctl.now());
        match event.fact {
            EventKind::Rumor { payload, .. }
            | EventKind::Message { payload, delivery: Delivery::BestEffort, .. } => {
                self.replica.receive(now, &payload).unwrap();
            }
            EventKind::Message { payload, .. } => {
                self.replica.receive_by_stream(now, &payload).unwrap();
            }
            _ => self.is_membership_new = true,
        }
    }

    fn on_turn(&mut self, ctl: &mut Ctl<'_>) {
        let now = time(ctl.now());
        if core::mem::take(&mut self.is_membership_new) {
            let own = &ctl.node().local().name;
            let others = ctl.node().members();
            let others = others.filter(|it| it.state.is_live() && it.name != *own);
            let others: Vec<NodeName> = others.map(|it| it.name.clone()).collect();
            self.replica.set_members(now, others.iter().map(NodeName::as_bytes));
        }
        if self.replica.wake_at() <= now.steady_ms {
            self.replica.tick(now);
        }
        self.tell(ctl);
    }
}

#[derive(Clone, Debug)]
enum Step {
    /// A write of a key by a node; without a value, a delete.
    Write(usize, u8, Option<u8>),
    /// Adds to a number that nobody sets or deletes.
    Add(usize, u8),
    /// Many writes at once.
    Burst(usize, u16),
    Crash(usize),
    Restart(usize),
    Pause(usize),
    Resume(usize),
    /// Nothing gets from one to the other.
    Cut(usize, usize),
    Open(usize, usize),
}

fn steps() -> impl Strategy<Value = Vec<(Step, u64)>> {
    let node = || 0..NODES;
    let step = prop_oneof![
        6 => (node(), 0..9_u8, any::<Option<u8>>()).prop_map(|(n, k, v)| Step::Write(n, k, v)),
        6 => (node(), any::<u8>()).prop_map(|(n, by)| Step::Add(n, by)),
        1 => (node(), 1..2_000_u16).prop_map(|(n, many)| Step::Burst(n, many)),
        1 => node().prop_map(Step::Crash),
        2 => node().prop_map(Step::Restart),
        1 => node().prop_map(Step::Pause),
        2 => node().prop_map(Step::Resume),
        2 => (node(), node()).prop_map(|(from, to)| Step::Cut(from, to)),
        2 => (node(), node()).prop_map(|(from, to)| Step::Open(from, to)),
    ];
    vec((step, 0..3_000_u64), 1..60)
}

fn networks() -> impl Strategy<Value = Network> {
    (0..=30_u32, 0..=10_u32, 0..=30_u32, 0..=20_u32).prop_map(
        |(loss, duplication, reordering, resets)| Network {
            latency: Latency::Uniform(Duration::from_millis(3)),
            jitter: Duration::from_millis(10),
            loss: Ratio::percent(loss),
            duplication: Ratio::percent(duplication),
            reordering: Ratio::percent(reordering),
            streams: Streams { resets: Ratio::percent(resets), ..Streams::default() },
            ..Network::default()
        },
    )
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn stores_soon_agree_after_reconnecting_and_lose_no_increment(
        seed: u64, network in networks(), steps in steps(),
        clocks in vec((0..100_u64, -1_000..1_000_i32), NODES),
    ) {
        let mut cluster = Cluster::new(seed, network, &clocks);
        for (step, pause) in steps {
            cluster.perform(&step);
            cluster.world.run_for(Duration::from_millis(pause));
        }
        cluster.heal();
        let have_met = cluster.world.run_until_seen(MEETS_WITHIN, SECOND / 10, |world| {
            world.ids().all(|id| world.node(id).is_some_and(|node| node.live_members() == NODES))
        });
        prop_assert!(have_met, "the nodes do not meet");
        let are_equal = cluster.world.run_until_seen(EQUAL_WITHIN, SECOND / 10, |world| {
            let digest = |id| world.app(id).map(|app| app.replica.store().digest());
            world.ids().all(|id| digest(id) == digest(ProcessId::new(0)))
        });
        prop_assert!(are_equal, "the stores differ still: {:#?}", cluster.differences());
        if let Some(added) = cluster.added {
            let counted = cluster.world.app(ProcessId::new(0)).unwrap().replica.store().get(b"sum");
            let counted = counted.map_or(0, |sum| String::from_utf8_lossy(&sum).parse().unwrap());
            prop_assert_eq!(added, counted);
        }
    }
}

struct Cluster {
    world: World<Kept>,
    boots: u64,
    /// What all have added; `None` once somebody has crashed, and lost what nobody else had yet.
    added: Option<i64>,
}

impl Cluster {
    fn new(seed: u64, network: Network, clocks: &[(u64, i32)]) -> Self {
        let mut world = World::new(seed, network);
        for (index, &(ahead, drift)) in clocks.iter().enumerate() {
            let clock = Clock::new(Duration::from_millis(ahead), drift);
            world.spawn(Spawn { clock, ..Spawn::numbered(index, params()) }, Kept::new(index, 0));
        }
        let mut cluster = Self { world, boots: 0, added: Some(0) };
        (0..NODES).for_each(|index| cluster.join(index));
        cluster
    }

    fn join(&mut self, index: usize) {
        let seeds = [0, 1].map(|index| self.world.addr(ProcessId::new(index)));
        self.world
            .call(ProcessId::new(index), |ctl, _| ctl.call(|node, now| node.join(now, &seeds)));
    }

    fn perform(&mut self, step: &Step) {
        let id = ProcessId::new;
        match *step {
            Step::Write(index, key, value) => self.write(index, |store, now| {
                let key = [key + b'a'];
                match value {
                    Some(value) => {
                        store.set(now, &key, &[value], SetOptions::default()).unwrap();
                    }
                    None => drop(store.delete(now, &key)),
                }
            }),
            Step::Add(index, by) => {
                if self.is_up(index) {
                    self.added = self.added.map(|added| added + i64::from(by));
                }
                self.write(index, |store, now| {
                    store.add(now, b"sum", by.into()).unwrap();
                });
            }
            Step::Burst(index, many) => self.write(index, |store, now| {
                for number in 0..many {
                    store.set(now, &number.to_be_bytes(), b"burst", SetOptions::default()).unwrap();
                }
            }),
            Step::Crash(index) => {
                self.world.crash(id(index));
                self.added = None;
            }
            Step::Restart(index) => self.restart(index),
            Step::Pause(index) => self.world.pause(id(index)),
            Step::Resume(index) => self.world.resume(id(index)),
            Step::Cut(from, to) if from != to => self.world.set_link(id(from), id(to), Link::Cut),
            Step::Open(from, to) if from != to => self.world.set_link(id(from), id(to), Link::Open),
            Step::Cut(..) | Step::Open(..) => {}
        }
    }

    fn is_up(&self, index: usize) -> bool {
        let id = ProcessId::new(index);
        self.world.node(id).is_some() && !self.world.is_paused(id)
    }

    fn write(&mut self, index: usize, write: impl FnOnce(&mut Store, Now)) {
        if self.is_up(index) {
            let id = ProcessId::new(index);
            self.world.call(id, |ctl, app| write(app.replica.store_mut(), time(ctl.now())));
        }
    }

    fn restart(&mut self, index: usize) {
        let id = ProcessId::new(index);
        if self.world.node(id).is_none() {
            self.boots += 1;
            self.world.restart(id, params(), Kept::new(index, self.boots));
            self.join(index);
        }
    }

    /// What each node knows of the first keys that they see differently.
    fn differences(&self) -> Vec<String> {
        let stores = || self.world.ids().map(|id| self.world.app(id).unwrap().replica.store());
        let keys: BTreeSet<_> = stores().flat_map(|store| store.scan(0, usize::MAX).0).collect();
        let is_seen_alike = |key: &[u8]| {
            stores().map(|store| store.describe(key)).collect::<BTreeSet<_>>().len() == 1
        };
        let keys = keys.into_iter().filter(|key| !is_seen_alike(key)).take(3);
        let known = |key: &[u8]| stores().map(|store| store.describe(key)).collect::<Vec<_>>();
        keys.map(|key| format!("{key:?}: {:?}", known(&key))).collect()
    }

    fn heal(&mut self) {
        *self.world.network_mut() = self.world.network_mut().healed();
        self.world.open_links();
        for index in 0..NODES {
            self.world.resume(ProcessId::new(index));
            self.restart(index);
            self.join(index);
        }
    }
}

fn params() -> Params {
    let config = Config {
        push_pull_interval: Some(SECOND),
        join_retry_max: 2 * SECOND,
        ..Config::memberlist()
    };
    Params::try_from(config).unwrap()
}
