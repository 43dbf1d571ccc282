//! Rumormill's nodes, whole and on real bytes.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;

use rumormill::{
    Channel, Config, Datagram, Event, EventKind, Instant, Mode, Params, RumorId, ShortId,
};
use rumormill_sim::{App, Ctl, ProcessId, Spawn, World};

use crate::plan::{self, Plan};
use crate::regions_file;
use crate::run::Side;
use crate::tally::SharedTally;

const CHANNEL: Channel = Channel(1);

/// The rows of the table that are ours.
pub fn configs() -> Vec<(&'static str, Config)> {
    vec![
        ("classic", Config { rumor_mode: Mode::Classic, ..Config::lan() }),
        ("matching", Config { rumor_mode: Mode::Matching, ..Config::lan() }),
    ]
}

pub struct OurSide {
    world: World<Listener>,
}

impl OurSide {
    pub fn start(plan: &Plan, config: Config, tally: &SharedTally) -> Self {
        let params = Params::try_from(config).expect("a valid configuration");
        let mut world = World::new(plan.seed, plan.network());
        world.set_distances(plan.distances());
        world.set_distance_jitter(regions_file::JITTER);
        let numbers = Numbers::default();
        let processes = (0..plan.nodes).map(|index| {
            let (tally, numbers) = (Rc::clone(tally), Rc::clone(&numbers));
            (Spawn::numbered(index, params.clone()), Listener { index, tally, numbers })
        });
        world.spawn_known(processes);
        Self { world }
    }
}

impl Side for OurSide {
    fn now(&self) -> Instant {
        self.world.now()
    }

    fn run_until(&mut self, end: Instant) {
        self.world.run_for(end.saturating_since(self.world.now()));
    }

    fn broadcast(&mut self, origin: usize, number: usize) {
        self.world.act(ProcessId::new(origin), |ctl, listener| {
            let sent = ctl.act(|node, now| node.broadcast(now, CHANNEL, &plan::payload(number)));
            let id = sent.as_ref().map(RumorId::short).expect("the payload fits a datagram");
            listener.numbers.borrow_mut().insert(id, number);
        });
    }

    fn bytes(&self) -> u64 {
        self.world.stats().wire_bytes()
    }
}

/// Which message a rumour is.
type Numbers = Rc<RefCell<BTreeMap<ShortId, usize>>>;

/// Writes down what its node sends and hears.
struct Listener {
    index: usize,
    tally: SharedTally,
    numbers: Numbers,
}

impl App for Listener {
    fn on_event(&mut self, ctl: &mut Ctl<'_>, event: Event) {
        if let EventKind::Rumor { payload, .. } = event.fact {
            self.tally.borrow_mut().deliver(plan::number_in(&payload), self.index, ctl.now());
        }
    }

    fn on_datagram(&mut self, _: Instant, to: SocketAddr, _: usize, datagram: &Datagram) {
        for (id, copies) in datagram.rumors() {
            let number = self.numbers.borrow()[id];
            for _ in 0..*copies {
                self.tally.borrow_mut().copy(number, self.index, index_of(to));
            }
        }
    }
}

/// The inverse of [`Spawn::numbered`].
fn index_of(addr: SocketAddr) -> usize {
    let IpAddr::V4(ip) = addr.ip() else { unreachable!("all nodes have IPv4 addresses") };
    (ip.to_bits() & 0xff_ffff) as usize - 1
}
