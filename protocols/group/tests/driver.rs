//! The order in which a driver reports changes of members to its machine.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use rumormill::{Channel, Config, Event, Instant, NodeName, Params};
use rumormill_group::{Machine, MachineDriver, Malformed, Output, Peer};
use rumormill_sim::{App, Ctl, Network, Spawn, World};

/// A machine that records the number of members, live or dead, after each call.
#[derive(Debug, Default)]
struct Census {
    live: BTreeSet<NodeName>,
    dead: BTreeSet<NodeName>,
    counts: Vec<usize>,
}

impl Machine for Census {
    type Event = ();

    fn handle_dead(&mut self, _: Instant, dead: &BTreeSet<NodeName>) {
        self.dead.clone_from(dead);
        self.counts.push(self.live.union(&self.dead).count());
    }

    fn handle_members(&mut self, _: Instant, live: &BTreeSet<Peer>) {
        self.live = live.iter().map(|peer| peer.name.clone()).collect();
        self.counts.push(self.live.union(&self.dead).count());
    }

    fn handle_message(&mut self, _: Instant, _: &Peer, _: &Bytes) -> Result<(), Malformed> {
        Ok(())
    }

    fn handle_tick(&mut self, _: Instant) {}

    fn poll_output(&mut self) -> Output<()> {
        Output::Timer(None)
    }
}

#[derive(Default)]
struct Observer(Option<MachineDriver<Census>>);

impl App for Observer {
    fn on_event(&mut self, ctl: &mut Ctl<'_>, event: Event) {
        if let Some(driver) = &mut self.0 {
            driver.on_event(ctl.now(), &event);
        }
    }

    fn on_turn(&mut self, ctl: &mut Ctl<'_>) {
        let driver = self.0.get_or_insert_with(|| {
            MachineDriver::new(ctl.node(), Channel(1), "", Box::new(|_| true), |_| {
                Census::default()
            })
        });
        ctl.call(|node, now| driver.poll(node, now));
    }
}

#[test]
fn a_member_that_dies_and_returns_is_counted_throughout() {
    let params = Params::try_from(Config::memberlist()).unwrap();
    let mut world = World::new(1, Network::default());
    let member = |index| (Spawn::numbered(index, params.clone()), Observer::default());
    let ids = world.spawn_known((0..3).map(member).collect::<Vec<_>>());
    let counts = |world: &World<Observer>| {
        let census = &world.app(ids[0])?.0.as_ref()?.machine;
        Some((census.live.len(), census.dead.len(), census.counts.clone()))
    };
    let has = |live, dead| {
        move |world: &World<Observer>| counts(world).is_some_and(|it| (it.0, it.1) == (live, dead))
    };
    world.crash(ids[2]);
    assert!(world.run_until(Duration::from_secs(60), has(2, 1)));
    world.restart(ids[2], params.clone(), Observer::default());
    let seed = world.addr(ids[0]);
    world.call(ids[2], |ctl, _| ctl.call(|node, now| node.join(now, &[seed])));
    assert!(world.run_until(Duration::from_secs(60), has(3, 0)));
    assert_eq!(counts(&world).unwrap().2, [3; 5]);
}
