//! Rumormill's nodes, whole and on real bytes.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;

use rumormill::{
    BroadcastError, Channel, Config, Datagram, Event, EventKind, Instant, Mode, Params, ShortId,
};
use rumormill_sim::{App, Ctl, HEADERS_LEN, ProcessId, Spawn, World};

use crate::plan::{self, Plan};
use crate::run::Side;
use crate::tally::{SharedTally, Traffic};

const CHANNEL: Channel = Channel(1);

/// The rows of the table that are ours.
pub fn configs() -> Vec<(&'static str, Config)> {
    vec![
        ("classic", Config { rumor_mode: Mode::Classic, ..Config::memberlist() }),
        ("matching", Config { rumor_mode: Mode::Matching, ..Config::memberlist() }),
    ]
}

pub struct OurSide {
    world: World<Listener>,
    size: u32,
}

impl OurSide {
    pub fn start(plan: &Plan, config: Config, tally: &SharedTally) -> Self {
        let params = Params::try_from(config).expect("a valid configuration");
        let mut world = World::new(plan.seed, plan.network());
        world.set_distances(plan.distances());
        world.set_distance_jitter(plan.distance_jitter());
        let numbers = Numbers::default();
        let processes = (0..plan.nodes).map(|index| {
            let (tally, numbers) = (Rc::clone(tally), Rc::clone(&numbers));
            (
                Spawn::numbered(index, params.clone()),
                Listener { index, tally, numbers, bytes_sent: 0 },
            )
        });
        world.spawn_known(processes);
        for id in world.ids() {
            world.set_bandwidth(id, plan.links.uplink(id.index()));
            world.set_downlink(id, plan.links.downlink(id.index()));
        }
        Self { world, size: plan.size }
    }
}

impl Side for OurSide {
    fn now(&self) -> Instant {
        self.world.now()
    }

    fn run_until(&mut self, end: Instant) {
        self.world.run_for(end.saturating_since(self.world.now()));
    }

    fn is_backlogged(&self, origin: usize) -> bool {
        self.world.node(ProcessId::new(origin)).is_some_and(rumormill::Node::is_backlogged)
    }

    fn broadcast(&mut self, origin: usize, number: usize) -> Result<(), String> {
        let payload = plan::payload(number, self.size);
        self.world.call(ProcessId::new(origin), |ctl, listener| {
            let sent = ctl.call(|node, now| node.broadcast(now, CHANNEL, &payload));
            let id = sent.map_err(|error| match error {
                BroadcastError::TooLarge { max, .. } => {
                    format!("payloads have at most {max} bytes: lower --size, or choose other rows with --only")
                }
                error => error.to_string(),
            })?;
            listener.numbers.borrow_mut().insert(id.short(), number);
            Ok(())
        })
    }

    fn traffic(&self) -> Traffic {
        let listeners = self.world.ids().filter_map(|id| self.world.app(id));
        Traffic {
            bytes: self.world.stats().wire_bytes(),
            by_node: listeners.map(|listener| listener.bytes_sent).collect(),
        }
    }
}

/// Which message a rumour is.
type Numbers = Rc<RefCell<BTreeMap<ShortId, usize>>>;

/// Writes down what its node sends and hears.
struct Listener {
    index: usize,
    tally: SharedTally,
    numbers: Numbers,
    /// Bytes of the datagrams that the node has sent, with their headers.
    bytes_sent: u64,
}

impl App for Listener {
    fn on_event(&mut self, ctl: &mut Ctl<'_>, event: Event) {
        match event.fact {
            EventKind::Rumor { payload, .. } => {
                self.tally.borrow_mut().deliver(plan::number_in(&payload), self.index, ctl.now());
            }
            EventKind::Failed { .. } => self.tally.borrow_mut().count_death(),
            _ => {}
        }
    }

    fn on_datagram(&mut self, _: Instant, to: SocketAddr, len: usize, datagram: &Datagram) {
        self.bytes_sent += len as u64 + HEADERS_LEN;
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
