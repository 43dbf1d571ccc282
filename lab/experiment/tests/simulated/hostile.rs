//! The store in a hostile world: no replica ever takes a step back, nothing deleted comes back, and
//! all end up the same.

use core::time::Duration;
use std::collections::BTreeMap;

use bytes::Bytes;
use kv_config::settings::Settings;
use kv_config::{Mode, Overrides, Preset};
use kv_lab::peer::Peer;
use kv_lab::sim_node::{SimNode, wall};
use kv_store::plain::Entry;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use rumormill::{Config, Params};
use rumormill_sim::{Clock, Latency, Link, Network, ProcessId, Ratio, Spawn, Streams, World};

const SECOND: Duration = Duration::from_secs(1);
const NODES: usize = 5;
/// As long as it may take until everybody has met everybody again.
const HEALS_WITHIN: Duration = Duration::from_secs(120);

#[derive(Clone, Debug)]
enum Step {
    /// A write of a key by a node; without a value, a delete.
    Write(usize, u8, Option<u8>),
    Crash(usize),
    Restart(usize),
    Pause(usize),
    Resume(usize),
    /// Nothing gets from one to the other.
    Cut(usize, usize),
    /// What is sent from one to the other waits.
    Clog(usize, usize),
    Open(usize, usize),
}

fn steps() -> impl Strategy<Value = Vec<(Step, u64)>> {
    let node = || 0..NODES;
    let step = prop_oneof![
        6 => (node(), 0..4_u8, any::<Option<u8>>()).prop_map(|(n, k, v)| Step::Write(n, k, v)),
        1 => node().prop_map(Step::Crash),
        2 => node().prop_map(Step::Restart),
        1 => node().prop_map(Step::Pause),
        2 => node().prop_map(Step::Resume),
        2 => (node(), node()).prop_map(|(from, to)| Step::Cut(from, to)),
        2 => (node(), node()).prop_map(|(from, to)| Step::Clog(from, to)),
        2 => (node(), node()).prop_map(|(from, to)| Step::Open(from, to)),
    ];
    vec((step, 0..3_000_u64), 1..40)
}

fn networks() -> impl Strategy<Value = Network> {
    (0..=30_u32, 0..=10_u32, 0..=30_u32, 1..3_000_usize, 0..=20_u32).prop_map(
        |(loss, duplication, reordering, piece_max, resets)| Network {
            latency: Latency::Uniform(Duration::from_millis(3)),
            jitter: Duration::from_millis(10),
            loss: Ratio::percent(loss),
            duplication: Ratio::percent(duplication),
            reordering: Ratio::percent(reordering),
            streams: Streams {
                piece_max,
                resets: Ratio::percent(resets),
                black_holes: Ratio::percent(resets / 2),
            },
            ..Network::default()
        },
    )
}

/// The same cases each time, so that a rare one fails for whoever looks for it; `PROPTEST_RNG_SEED`
/// draws others.
pub(crate) fn config() -> ProptestConfig {
    let cases = if crate::is_whole() { 24 } else { 4 };
    let mut config = ProptestConfig { cases, ..ProptestConfig::default() };
    if config.rng_seed == RngSeed::Random {
        config.rng_seed = RngSeed::Fixed(1);
    }
    config
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn replicas_never_regress_and_agree_after_the_faults(
        seed: u64, mode in 0..4_usize, network in networks(), steps in steps(),
        clocks in vec((0..100_u64, -1_000..1_000_i32), NODES),
    ) {
        let mut store = Hosted::new(seed, Mode::ALL[mode], network, &clocks);
        for (step, pause) in steps {
            store.perform(&step);
            store.run(Duration::from_millis(pause))?;
        }
        store.heal();
        let agreed = store.world.run_until_seen(HEALS_WITHIN, SECOND / 10, |world| {
            let of = |index| world.app(ProcessId::new(index)).and_then(|app| app.peer.state());
            (1..NODES).all(|index| of(index) == of(0))
        });
        store.run(Duration::ZERO)?;
        prop_assert!(agreed, "they differ still");
    }
}

/// A replica that was away for long comes back with a value that all others have deleted.
/// Deletions are never forgotten, so it learns of this one and revives nothing.
#[test]
fn a_returning_replica_does_not_restore_deleted_values() {
    const DELETED: u8 = 0;
    const KEPT: u8 = 1;
    const AWAY: usize = NODES - 1;
    for mode in Mode::ALL {
        let network = Network { latency: Latency::Uniform(SECOND / 500), ..Network::default() };
        let mut store = Hosted::new(14, mode, network, &[(0, 0); NODES]);
        let all = |store: &Hosted, key| (0..NODES).filter(|&index| store.reads(index, key)).count();
        store.run(5 * SECOND).unwrap();
        store.write(0, DELETED, Some(1));
        store.write(0, KEPT, Some(2));
        store.run(5 * SECOND).unwrap();
        assert_eq!([DELETED, KEPT].map(|key| all(&store, key)), [NODES; 2], "{mode:?}");
        for other in 0..AWAY {
            store.perform(&Step::Cut(other, AWAY));
            store.perform(&Step::Cut(AWAY, other));
        }
        store.write(1, DELETED, None);
        store.run(60 * SECOND).unwrap();
        assert_eq!(all(&store, DELETED), 1, "{mode:?}: only who is away has it");
        assert!(store.reads(AWAY, DELETED));
        store.heal();
        store.run(20 * SECOND).unwrap();
        assert_eq!([DELETED, KEPT].map(|key| all(&store, key)), [0, NODES], "{mode:?}");
        for index in 0..NODES {
            let app = store.world.app(ProcessId::new(index)).unwrap();
            let entry = app.peer.replica.store().plain(b"a");
            assert!(entry.is_some_and(|entry| entry.value.is_none()), "its deletion is remembered");
        }
    }
}

struct Hosted {
    world: World<SimNode>,
    mode: Mode,
    /// Last content of each replica, per boot.
    held: Vec<BTreeMap<Bytes, Entry>>,
}

impl Hosted {
    fn new(seed: u64, mode: Mode, network: Network, clocks: &[(u64, i32)]) -> Self {
        let mut world = World::new(seed, network);
        for (index, &(ahead, drift)) in clocks.iter().enumerate() {
            let clock = Clock::new(Duration::from_millis(ahead), drift);
            let spawn = Spawn { clock, ..Spawn::numbered(index, params(mode, index)) };
            world.spawn(spawn, SimNode::new(Peer::new(mode, None)));
        }
        let mut hosted = Self { world, mode, held: vec![BTreeMap::new(); NODES] };
        for index in 0..NODES {
            hosted.introduce(index);
        }
        hosted
    }

    fn introduce(&mut self, index: usize) {
        let seeds = [0, 1].map(|index| self.world.addr(ProcessId::new(index)));
        self.world.call(ProcessId::new(index), |ctl, app| {
            app.peer.adopt(wall(ctl.now()), ctl.node(), "node");
            ctl.call(|node, now| node.join(now, &seeds));
        });
    }

    fn perform(&mut self, step: &Step) {
        let id = ProcessId::new;
        let link = |world: &mut World<_>, from, to, link| {
            if from != to {
                world.set_link(id(from), id(to), link);
            }
        };
        match *step {
            Step::Write(index, key, value) => self.write(index, key, value),
            Step::Crash(index) => {
                self.world.crash(id(index));
                self.held[index].clear();
            }
            Step::Restart(index) => self.restart(index),
            Step::Pause(index) => self.world.pause(id(index)),
            Step::Resume(index) => self.world.resume(id(index)),
            Step::Cut(from, to) => link(&mut self.world, from, to, Link::Cut),
            Step::Clog(from, to) => link(&mut self.world, from, to, Link::Clogged),
            Step::Open(from, to) => link(&mut self.world, from, to, Link::Open),
        }
    }

    fn write(&mut self, index: usize, key: u8, value: Option<u8>) {
        let id = ProcessId::new(index);
        if self.world.node(id).is_none() || self.world.is_paused(id) {
            return;
        }
        let value = value.map(|value| Bytes::from(value.to_string()));
        self.world.call(id, |ctl, app| app.write(ctl, &[key + b'a'], value).unwrap());
    }

    /// Whether a replica has a value for a key.
    fn reads(&self, index: usize, key: u8) -> bool {
        let app = self.world.app(ProcessId::new(index)).unwrap();
        let entry = app.peer.replica.store().plain(&[key + b'a']);
        entry.is_some_and(|entry| entry.value.is_some())
    }

    fn restart(&mut self, index: usize) {
        let id = ProcessId::new(index);
        if self.world.node(id).is_none() {
            let app = SimNode::new(Peer::new(self.mode, None));
            self.world.restart(id, params(self.mode, index), app);
            self.introduce(index);
        }
    }

    /// Lets time pass, and looks every now and then whether a replica has forgotten something.
    fn run(&mut self, duration: Duration) -> Result<(), TestCaseError> {
        let (end, step) = (self.world.now() + duration, Duration::from_millis(50));
        loop {
            for index in 0..NODES {
                self.look(index)?;
            }
            let left = end.saturating_since(self.world.now());
            if left.is_zero() {
                return Ok(());
            }
            self.world.run_for(left.min(step));
        }
    }

    fn look(&mut self, index: usize) -> Result<(), TestCaseError> {
        let Some(app) = self.world.app(ProcessId::new(index)) else { return Ok(()) };
        let store = app.peer.replica.store();
        for (key, before) in &self.held[index] {
            let now = store.plain(key);
            let version = now.as_ref().map(|entry| &entry.version);
            prop_assert!(
                version >= Some(&before.version),
                "replica {index} fell back: {key:?} was {before:?}, is {now:?}"
            );
            let is_alike = now.as_ref().is_none_or(|now| !now.conflicts_with(before));
            prop_assert!(is_alike, "one version, two values: {before:?}, {now:?}");
        }
        let entries = store.plain_entries();
        self.held[index] =
            entries.map(|(key, entry)| (Bytes::copy_from_slice(key), entry)).collect();
        Ok(())
    }

    fn heal(&mut self) {
        *self.world.network_mut() = self.world.network_mut().healed();
        self.world.open_links();
        for index in 0..NODES {
            self.world.resume(ProcessId::new(index));
            self.restart(index);
        }
        let seeds = [0, 1].map(|index| self.world.addr(ProcessId::new(index)));
        for id in self.world.ids() {
            self.world.call(id, |ctl, _| ctl.call(|node, now| node.join(now, &seeds)));
        }
    }
}

fn params(mode: Mode, index: usize) -> Params {
    let links = [(index + 1) % NODES, (index + NODES - 1) % NODES];
    let plain = Params::try_from(Config::memberlist()).unwrap();
    let mut settings = Settings::new(Preset::Lan, mode, Overrides::default());
    settings.neighbors =
        links.iter().map(|&end| Spawn::numbered(end, plain.clone()).addr).collect();
    let config = Config {
        push_pull_interval: Some(SECOND),
        join_retry_max: 2 * SECOND,
        ..settings.config()
    };
    Params::try_from(config).unwrap()
}
