//! The schedule of faults and user actions in a simulated scenario.
//!
//! The whole schedule is generated in advance. Each kind of fault has its own random number generator, so disabling one
//! kind leaves the rest of the schedule unchanged.

use core::net::SocketAddr;
use core::time::Duration;

use rumormill::Delivery;
use rumormill_sim::{Bandwidth, Chance, Firewall, Link, Part};

use super::Scenario;
use super::active_faults::Transition;
use super::class::Class;
use super::listener::MESSAGE_LEN;
use super::route::Route;

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
/// Time for which a process goes on answering after its leave message.
const LINGER: Duration = Duration::from_secs(6);
/// Maximum number of links in a *swizzle*, a fault that stalls links one by one and resumes them in another order.
const SWIZZLED_MAX: usize = 24;
/// A payload length in bytes that is too long for any datagram.
const LONG: usize = 2_000;
/// Payloads that test the datagram size limit are within this many bytes of the limit.
const NEARLY: usize = 200;
/// Exclusive bound on the number of changes of source addresses.
const SOURCES_CHANGE_MAX: u64 = 20;
/// Number of distinct keys for keyed broadcasts.
const KEYS: u64 = 3;
/// Maximum number of processes that broadcast large (*bulk*) payloads.
///
/// With few senders, each sends many broadcasts, so receivers are likely to see gaps in a sender's sequence.
pub(super) const BULK_WRITERS: usize = 3;
/// Maximum number of bursts of bulk payloads. `BURST_MAX` is the maximum number of payloads per burst.
const BURSTS_MAX: u64 = 12;
const BURST_MAX: u64 = 8;
/// Maximum length of a bulk payload in bytes.
const BULK_LEN_MAX: usize = 600_000;
/// Maximum number of bytes that all members together receive of one burst. It keeps large clusters cheap to simulate.
const BURST_BYTES_MAX: usize = 2_000_000;

/// A fault or a user action. Processes are identified by their index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Broadcast(usize),
    /// A broadcast of some size, which replaces earlier broadcasts with the same key, if it has a key.
    LongBroadcast(usize, Size, Option<u64>),
    /// A bulk payload of this many bytes.
    Bulk(usize, usize),
    Send(usize, usize, Delivery, Size),
    /// Changes the metadata of a process to tags derived from the given seed.
    Meta(usize, u64),
    Crash(usize),
    Restart(usize),
    RestartAt(usize, SocketAddr),
    /// Moves a process to this address, if running.
    Renumber(usize, SocketAddr),
    /// Moves a process to the address that was most recently vacated.
    Inherit(usize),
    /// Sends the process' datagrams from this address.
    Source(usize, SocketAddr),
    Leave(usize),
    Pause(usize),
    Resume(usize),
    Lag(Vec<usize>, Duration, Transition),
    /// Closes or opens these links.
    Links(Vec<(usize, usize)>, Link, Transition),
    Bandwidth(usize, Bandwidth, Transition),
    /// Sets the firewalls of these processes.
    Firewall(Vec<usize>, Firewall),
    /// Forged messages, drawn from a seed of their own.
    Attack(u64),
}

/// Length of a payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Size {
    /// This many bytes less than the maximum datagram size.
    Datagram(usize),
    /// Exactly this many bytes, which is enough to require a stream.
    Bytes(usize),
}

/// A scheduled action. `at` counts from the start of the scenario, and `class` is the kind of fault that it counts as.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Planned {
    pub(super) at: Duration,
    pub(super) class: Option<Class>,
    pub(super) action: Action,
}

struct Planner<'a> {
    scenario: &'a Scenario,
    planned: Vec<Planned>,
}

/// Returns all actions of a scenario, ordered by time.
pub(super) fn plan(scenario: &Scenario) -> Vec<Planned> {
    let mut plan = Planner { scenario, planned: Vec::new() };
    plan.broadcasts();
    plan.errands();
    if Route::of(scenario) != Route::Listed {
        plan.bulk();
    }
    for class in scenario.faults.iter() {
        plan.class(class);
    }
    let mut planned = plan.planned;
    planned.sort_by_key(|planned| planned.at);
    planned
}

impl Planner<'_> {
    fn broadcasts(&mut self) {
        let mut rng = Chance::child(self.scenario.seed, Part::Workload);
        for _ in 0..self.scenario.broadcasts {
            let (at, teller) = (self.random_time(&mut rng), self.random_process(&mut rng));
            self.planned.push(Planned { at, class: None, action: Action::Broadcast(teller) });
        }
    }

    /// Plans the user actions other than short broadcasts.
    fn errands(&mut self) {
        let mut rng = Chance::child(self.scenario.seed, Part::Errands);
        for _ in 0..self.scenario.errands {
            let (at, who) = (self.random_time(&mut rng), self.random_process(&mut rng));
            let size = match rng.below(3) {
                0 => Size::Bytes(LONG + rng.index_below(3 * LONG)),
                _ => Size::Datagram(rng.index_below(NEARLY)),
            };
            let action = match rng.below(4) {
                0 => Action::Meta(who, rng.below(u64::MAX)),
                1 => Action::LongBroadcast(who, size, None),
                2 => Action::LongBroadcast(who, size, Some(rng.below(KEYS))),
                _ => {
                    let kinds = [Delivery::BestEffort, Delivery::Reliable];
                    Action::Send(who, self.random_process(&mut rng), *rng.pick(&kinds), size)
                }
            };
            self.planned.push(Planned { at, class: None, action });
        }
    }

    /// Plans bursts of bulk payloads.
    ///
    /// Half of the scenarios with bandwidth faults also limit every sender's bandwidth for as long as faults last.
    fn bulk(&mut self) {
        let (mut rng, nodes) = (Chance::child(self.scenario.seed, Part::Bulk), self.scenario.nodes);
        for _ in 0..=rng.below(BURSTS_MAX) {
            let (at, writer) =
                (self.random_time(&mut rng), rng.index_below(BULK_WRITERS.min(nodes)));
            for len in draw_burst(&mut rng, nodes) {
                self.planned.push(Planned { at, class: None, action: Action::Bulk(writer, len) });
            }
        }
        if rng.below(2) == 0 && self.scenario.faults.has(Class::Bandwidth) {
            for index in 0..nodes {
                let action = Action::Bandwidth(index, draw_uplink(&mut rng), Transition::Begins);
                self.push(Duration::ZERO, Class::Bandwidth, action);
            }
        }
    }

    fn class(&mut self, class: Class) {
        let mut rng = class.rng(self.scenario.seed);
        // Skip the number that `Classes::draw` has used.
        rng.below(1);
        match class {
            Class::Crash => self.times(class, self.scenario.crashes, &mut rng, Self::crash),
            Class::Delay => self.some(class, 4, &mut rng, Self::lag),
            Class::Cut => self.some(class, 4, &mut rng, Self::cut),
            Class::Partition => self.some(class, 3, &mut rng, Self::partition),
            Class::Swizzle => self.some(class, 2, &mut rng, Self::swizzle),
            Class::Bandwidth => self.some(class, 4, &mut rng, Self::narrow),
            Class::Pause => self.some(class, 4, &mut rng, Self::pause),
            Class::Move => self.some(class, 3, &mut rng, Self::move_away),
            Class::Leave => self.some(class, 3, &mut rng, Self::leave),
            Class::Renumber => self.some(class, 4, &mut rng, Self::renumber),
            Class::Firewall => self.block_udp(class, &mut rng),
            Class::Sources => self.translate(class, &mut rng),
            Class::Replay => self.some(class, 40, &mut rng, Self::attack),
            Class::Reflect
            | Class::Ghosts
            | Class::Slowloris
            | Class::WrongKey
            | Class::Incarnation
            | Class::Hijack
            | Class::Suspects => self.some(class, 4, &mut rng, Self::attack),
            // Faults of datagrams, streams, clocks and disks need no scheduled actions.
            _ => {}
        }
    }

    fn some(
        &mut self,
        class: Class,
        most: u64,
        rng: &mut Chance,
        draw: fn(&mut Self, Class, &mut Chance),
    ) {
        let times = 1 + rng.below(most);
        self.times(class, times, rng, draw);
    }

    fn times(
        &mut self,
        class: Class,
        times: u64,
        rng: &mut Chance,
        draw: fn(&mut Self, Class, &mut Chance),
    ) {
        for _ in 0..times {
            draw(self, class, rng);
        }
    }

    fn push(&mut self, at: Duration, class: Class, action: Action) {
        self.planned.push(Planned { at, class: Some(class), action });
    }

    fn random_time(&self, rng: &mut Chance) -> Duration {
        rng.below_duration(self.scenario.faults_for)
    }

    fn random_process(&self, rng: &mut Chance) -> usize {
        rng.index_below(self.scenario.nodes)
    }

    /// Draws a non-empty subset of the processes.
    fn random_subset(&self, rng: &mut Chance) -> Vec<usize> {
        let mut all: Vec<_> = (0..self.scenario.nodes).collect();
        rng.shuffle(&mut all);
        all.truncate(1 + rng.index_below(all.len().div_ceil(2)));
        all
    }

    fn crash(&mut self, class: Class, rng: &mut Chance) {
        let (at, victim) = (self.random_time(rng), self.random_process(rng));
        self.push(at, class, Action::Crash(victim));
        self.push(at + rng.below_duration(20 * SECOND), class, Action::Restart(victim));
    }

    fn move_away(&mut self, class: Class, rng: &mut Chance) {
        let (at, victim) = (self.random_time(rng), self.random_process(rng));
        let [high, low] = u16::try_from(victim).unwrap_or(u16::MAX).to_be_bytes();
        let again = u8::try_from(100 + rng.below(150)).unwrap_or(u8::MAX);
        let addr = SocketAddr::from(([10, again, high, low], 7_946));
        // The process returns at another address.
        self.planned.push(Planned { at, class: None, action: Action::Crash(victim) });
        self.push(at + rng.below_duration(10 * SECOND), class, Action::RestartAt(victim, addr));
    }

    fn renumber(&mut self, class: Class, rng: &mut Chance) {
        let (at, victim) = (self.random_time(rng), self.random_process(rng));
        let [high, low] = u16::try_from(victim).unwrap_or(u16::MAX).to_be_bytes();
        // Use a range that does not overlap with the addresses of `move_away`.
        let net = u8::try_from(10 + rng.below(80)).unwrap_or(u8::MAX);
        let addr = SocketAddr::from(([10, net, high, low], 7_946));
        // Sometimes reuse an address that another process has vacated, as a DHCP pool does.
        let action = match rng.below(2) {
            0 => Action::Inherit(victim),
            _ => Action::Renumber(victim, addr),
        };
        self.push(at, class, action);
    }

    /// Simulates NAT: every process gets a different source address from the start, and some get a new one later.
    fn translate(&mut self, class: Class, rng: &mut Chance) {
        for index in 0..self.scenario.nodes {
            self.push(Duration::ZERO, class, Action::Source(index, source(index, rng)));
        }
        for _ in 0..rng.below(SOURCES_CHANGE_MAX) {
            let (at, who) = (self.random_time(rng), self.random_process(rng));
            self.push(at, class, Action::Source(who, source(who, rng)));
        }
    }

    fn leave(&mut self, class: Class, rng: &mut Chance) {
        let (at, leaver) = (self.random_time(rng), self.random_process(rng));
        let away = LINGER + rng.below_duration(10 * SECOND);
        self.push(at, class, Action::Leave(leaver));
        self.planned.push(Planned { at: at + LINGER, class: None, action: Action::Crash(leaver) });
        self.push(at + away, class, Action::Restart(leaver));
    }

    fn pause(&mut self, class: Class, rng: &mut Chance) {
        let (at, victim) = (self.random_time(rng), self.random_process(rng));
        self.push(at, class, Action::Pause(victim));
        self.push(at + rng.between(300 * MS, 12 * SECOND), class, Action::Resume(victim));
    }

    fn lag(&mut self, class: Class, rng: &mut Chance) {
        let (at, victims) = (self.random_time(rng), self.random_subset(rng));
        let lag = rng.between(50 * MS, 2 * SECOND);
        let end = at + rng.between(SECOND, 10 * SECOND);
        self.push(at, class, Action::Lag(victims.clone(), lag, Transition::Begins));
        self.push(end, class, Action::Lag(victims, lag, Transition::Ends));
    }

    fn closed(&mut self, class: Class, links: Vec<(usize, usize)>, at: Duration, end: Duration) {
        self.push(at, class, Action::Links(links.clone(), Link::Cut, Transition::Begins));
        self.push(end, class, Action::Links(links, Link::Cut, Transition::Ends));
    }

    /// Cuts one link, or all links to a process, or all links from it.
    fn cut(&mut self, class: Class, rng: &mut Chance) {
        let (at, victim, other) =
            (self.random_time(rng), self.random_process(rng), self.random_process(rng));
        let others = (0..self.scenario.nodes).filter(|&other| other != victim);
        let links = match rng.below(3) {
            0 => vec![(victim, other)],
            1 => others.map(|other| (victim, other)).collect(),
            _ => others.map(|other| (other, victim)).collect(),
        };
        self.closed(class, links, at, at + rng.between(SECOND, 15 * SECOND));
    }

    fn partition(&mut self, class: Class, rng: &mut Chance) {
        let (at, side) = (self.random_time(rng), self.random_subset(rng));
        let one_way = rng.below(3) == 0;
        let mut links = Vec::new();
        let others = (0..self.scenario.nodes).filter(|index| !side.contains(index));
        for other in others {
            links.extend(side.iter().map(|&here| (here, other)));
            if !one_way {
                links.extend(side.iter().map(|&here| (other, here)));
            }
        }
        self.closed(class, links, at, at + rng.between(SECOND, 30 * SECOND));
    }

    /// Drops the datagrams of one process, or one direction of them, or all datagrams. Half of the firewalls are there from the start.
    fn block_udp(&mut self, class: Class, rng: &mut Chance) {
        let at = if rng.below(2) == 0 { Duration::ZERO } else { self.random_time(rng) };
        let victim = vec![self.random_process(rng)];
        let (victims, firewall) = match rng.below(3) {
            0 => (victim, Firewall::Both),
            1 => (victim, *rng.pick(&[Firewall::Inbound, Firewall::Outbound])),
            _ => ((0..self.scenario.nodes).collect(), Firewall::Both),
        };
        let end = at + rng.between(2 * SECOND, 60 * SECOND);
        self.push(at, class, Action::Firewall(victims.clone(), firewall));
        self.push(end, class, Action::Firewall(victims, Firewall::Open));
    }

    fn swizzle(&mut self, class: Class, rng: &mut Chance) {
        let (at, ends) = (self.random_time(rng), self.random_subset(rng));
        let mut links: Vec<_> = ends
            .iter()
            .flat_map(|&end| (0..self.scenario.nodes).map(move |other| (end, other)))
            .flat_map(|(one, other)| [(one, other), (other, one)])
            .filter(|(one, other)| one != other)
            .collect();
        rng.shuffle(&mut links);
        links.truncate(SWIZZLED_MAX);
        let stopped = at + rng.between(SECOND, 8 * SECOND);
        for link in links {
            let stop = at + rng.below_duration(stopped - at);
            let resume = stopped + rng.below_duration(8 * SECOND);
            self.push(stop, class, Action::Links(vec![link], Link::Clogged, Transition::Begins));
            self.push(resume, class, Action::Links(vec![link], Link::Clogged, Transition::Ends));
        }
    }

    fn narrow(&mut self, class: Class, rng: &mut Chance) {
        let (at, victim) = (self.random_time(rng), self.random_process(rng));
        let bandwidth = Bandwidth {
            bytes_per_second: 5_000 + rng.below(95_000),
            queue_bytes_max: 5_000 + rng.below(60_000),
        };
        let end = at + rng.between(2 * SECOND, 20 * SECOND);
        self.push(at, class, Action::Bandwidth(victim, bandwidth, Transition::Begins));
        self.push(end, class, Action::Bandwidth(victim, bandwidth, Transition::Ends));
    }

    fn attack(&mut self, class: Class, rng: &mut Chance) {
        let at = self.random_time(rng);
        let action = Action::Attack(rng.below(u64::MAX));
        self.push(at, class, action);
    }
}

/// Chooses the payload lengths of a burst. Most are below 12 kB, but one in twelve may reach hundreds of kB.
pub(super) fn draw_burst(rng: &mut Chance, nodes: usize) -> Vec<usize> {
    let mut budget = BURST_BYTES_MAX / nodes;
    let lens = (0..=rng.below(BURST_MAX)).map(|_| {
        let max = match rng.below(12) {
            0 => BULK_LEN_MAX,
            1..6 => 6 * LONG,
            _ => LONG,
        };
        let len = rng.index_below(max).min(budget);
        budget -= len;
        len.max(MESSAGE_LEN)
    });
    lens.collect()
}

/// Chooses a bandwidth limit of 1 to 10 Mbit/s, with a queue that holds 100 ms of traffic.
pub(super) fn draw_uplink(rng: &mut Chance) -> Bandwidth {
    let bytes_per_second = 125_000 * (1 + rng.below(10));
    Bandwidth { bytes_per_second, queue_bytes_max: bytes_per_second / 10 }
}

/// Returns a NAT address with a random port for a process. The IP address is unique to that process.
fn source(index: usize, rng: &mut Chance) -> SocketAddr {
    let [high, low] = u16::try_from(index).unwrap_or(u16::MAX).to_be_bytes();
    let port = u16::try_from(1_024 + rng.below(60_000)).unwrap_or(u16::MAX);
    SocketAddr::from(([100, 64, high, low], port))
}
