//! How soon a write is everywhere, when nodes in all cities of the world write at once.

use core::time::Duration;
use std::collections::BTreeMap;

use bytes::Bytes;
use kv_config::settings::Settings;
use kv_config::{Mode, Overrides, Preset};
use kv_store::SetOptions;
use rumormill::{Event, Instant, Params};
use rumormill_sim::regions::{REGIONS, one_way};
use rumormill_sim::{App, Ctl, Network, ProcessId, Spawn, World};

use crate::kept::{Kept, time};

/// One in each city.
const NODES: usize = REGIONS.len();
/// In which nodes find their links.
const SETTLES_FOR: Duration = Duration::from_secs(30);
/// Each node writes as often,
const EVERY: Duration = Duration::from_millis(250);
/// first without being measured,
const WARM: usize = 60;
/// and then so many times.
const MEASURED: usize = 20;
/// With other links each time.
const SEEDS: u64 = 3;
const BAR: Duration = Duration::from_millis(250);

/// A store that notes when it got each key.
struct Site {
    kept: Kept,
    got: BTreeMap<Bytes, Instant>,
}

impl App for Site {
    fn on_event(&mut self, ctl: &mut Ctl<'_>, event: Event) {
        self.kept.on_event(ctl, event);
    }

    fn on_turn(&mut self, ctl: &mut Ctl<'_>) {
        let now = ctl.now();
        for (key, _) in self.kept.replica.store_mut().take_events() {
            self.got.entry(key).or_insert(now);
        }
        self.kept.on_turn(ctl);
    }
}

fn cluster(seed: u64) -> World<Site> {
    let network = Network { jitter: Duration::from_millis(1), ..Network::default() };
    let settings = Settings::new(Preset::Lan, Mode::Matching, Overrides::default());
    let params = Params::try_from(settings.config()).unwrap();
    let mut world = World::new(seed, network);
    let sites = (0..NODES).map(|index| {
        let mut kept = Kept::new(index, 0);
        kept.replica.store_mut().keep_events(true);
        (Spawn::numbered(index, params.clone()), Site { kept, got: BTreeMap::new() })
    });
    world.spawn_known(sites);
    let ways = |from| (0..NODES).map(|to| one_way(from, to)).collect();
    world.set_distances((0..NODES).map(ways).collect());
    world
}

/// How long each write took to be everywhere. All nodes write at the same moments.
fn write_and_wait(world: &mut World<Site>, times: usize) -> Vec<Duration> {
    let mut written = Vec::new();
    for _ in 0..times {
        for node in 0..NODES {
            let (key, at) = world.call(ProcessId::new(node), |ctl, site| {
                let (now, store) = (ctl.now(), site.kept.replica.store_mut());
                let key = Bytes::from(format!("{node} at {}", now.as_micros()));
                store.set(time(now), &key, b"a session", SetOptions::default()).unwrap();
                (key, now)
            });
            written.push((key, at));
        }
        world.run_for(EVERY);
    }
    world.run_for(Duration::from_secs(5));
    let last = |key: &Bytes| world.ids().map(|id| world.app(id).unwrap().got.get(key)).max();
    let took = written.iter().map(|(key, at)| {
        assert!(
            world.ids().all(|id| world.app(id).unwrap().got.contains_key(key)),
            "{key:?} is lost"
        );
        last(key).flatten().unwrap().saturating_since(*at)
    });
    took.collect()
}

#[test]
fn simultaneous_writes_of_all_cities_soon_reach_all_nodes() {
    let mut took = Vec::new();
    for seed in 1..=SEEDS {
        let mut world = cluster(seed);
        world.run_for(SETTLES_FOR);
        write_and_wait(&mut world, WARM);
        took.extend(write_and_wait(&mut world, MEASURED));
    }
    took.sort_unstable();
    let in_time = took.partition_point(|took| *took <= BAR) * 1_000 / took.len();
    let within = |percent: usize| took[(took.len() - 1) * percent / 100].as_millis();
    println!(
        "{}.{} % of {} writes were everywhere within {BAR:?}: half within {} ms, 99 % within {} ms, all within {} ms",
        in_time / 10,
        in_time % 10,
        took.len(),
        within(50),
        within(99),
        within(100),
    );
    assert!(in_time >= 990, "99 % are in time");
}
