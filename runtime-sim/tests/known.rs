//! Processes that know each other from the start.

use core::time::Duration;

use rumormill::{Channel, Config, Event, EventKind, Params, Stagger};
use rumormill_sim::{App, Ctl, Latency, Network, ProcessId, Spawn, World};

const SECOND: Duration = Duration::from_secs(1);

/// Counts what its node tells.
#[derive(Debug, Default)]
struct Ear {
    rumors: usize,
    others: usize,
}

impl App for Ear {
    fn on_event(&mut self, _: &mut Ctl<'_>, event: Event) {
        match event.fact {
            EventKind::Rumor { .. } => self.rumors += 1,
            _ => self.others += 1,
        }
    }
}

fn world(size: usize) -> World<Ear> {
    let latency = Latency::Uniform(Duration::from_millis(2));
    let mut world = World::new(11, Network { latency, ..Network::default() });
    let config =
        Config { stagger: Stagger::Random, push_pull_interval: None, ..Config::memberlist() };
    let params = Params::try_from(config).unwrap();
    let spawns = (0..size).map(|index| (Spawn::numbered(index, params.clone()), Ear::default()));
    let ids = world.spawn_known(spawns);
    assert_eq!(ids, world.ids().collect::<Vec<_>>());
    world
}

fn all(world: &World<Ear>, holds: impl Fn(&rumormill::Node, &Ear) -> bool) -> bool {
    world.ids().all(|id| holds(world.node(id).unwrap(), world.app(id).unwrap()))
}

#[test]
fn they_need_not_say_who_is_there() {
    let mut world = world(50);
    assert!(all(&world, |node, ear| node.live_members() == 50 && ear.others == 0));
    assert_eq!(world.stats().datagrams, 0);
    world.run_for(5 * SECOND);
    let probes = 50 * 5;
    // Each is a ping and its ack; nothing else is to be said.
    assert!((2 * (probes - 50)..=2 * probes).contains(&world.stats().datagrams));
    assert!(all(&world, |node, _| node.live_members() == 50 && node.health() == 0));
}

#[test]
fn they_tell_each_other_what_is_new() {
    let mut world = world(30);
    let (first, last) = (ProcessId::new(0), ProcessId::new(29));
    world.call(first, |ctl, _| {
        ctl.call(|node, now| node.broadcast(now, Channel(1), b"news")).unwrap();
    });
    assert!(world.run_until(10 * SECOND, |world| {
        world.ids().skip(1).all(|id| world.app(id).unwrap().rumors == 1)
    }));
    world.crash(last);
    let counts = |world: &World<Ear>, size| {
        world.ids().take(29).all(|id| world.node(id).unwrap().live_members() == size)
    };
    assert!(world.run_until(60 * SECOND, |world| counts(world, 29)), "a death is found");
    let params = world.node(first).unwrap().params().clone();
    world.restart(last, params, Ear::default());
    let seed = world.addr(first);
    world.call(last, |ctl, _| ctl.call(|node, now| node.join(now, &[seed])));
    assert!(world.run_until(30 * SECOND, |world| counts(world, 30)), "a newcomer is met");
}

#[test]
fn the_same_seed_gives_the_same_run() {
    let hash = || {
        let mut world = world(20);
        world.run_for(5 * SECOND);
        world.hash()
    };
    assert_eq!(hash(), hash());
}
