//! Records a simulation as a *film*, a list of events that the browser playground (the *page*) animates.
//!
//! The film shows datagrams in flight, the members that have received the latest broadcast message, and the members
//! that have noticed a crash. It also keeps statistics for each message and each crash.

use core::net::{IpAddr, SocketAddr};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use rumormill::{Cause, Event, EventKind, Instant, Node, NodeName, ShortId, TreeControl};

use crate::process::ProcessId;
use crate::world::{HEADERS_LEN, Watch};

/// Number of integers per encoded event.
pub const EVENT_LEN: usize = 6;
/// The arrival time that encodes a lost datagram.
const LOST: u32 = u32::MAX;
// Codes for the state in which one member sees another.
const ALIVE: u32 = 0;
const SUSPECT: u32 = 1;
const DEAD: u32 = 2;

/// An event that the page displays. Members are counted from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FilmEvent {
    /// A member receives a message.
    Heard {
        /// Number of the member.
        who: usize,
        /// Number of the sender; the receiver's own number if the receiver wrote the message, or if the sender is
        /// unknown.
        from: usize,
        /// Number of hops that the message travelled.
        hops: u32,
        /// Number of the message, from 1.
        message: usize,
    },
    /// A datagram is sent.
    Leaves {
        /// Number of the sender.
        from: usize,
        /// Number of the recipient.
        to: usize,
        /// Purpose of the datagram.
        load: Load,
        /// Number of copies of the latest message in the datagram.
        copies: u32,
        /// Time of arrival in microseconds since the film began; `None` if lost.
        arrives: Option<u32>,
    },
    /// A member is running, paused or down.
    Changes(usize, State),
    /// A member's view of another changes: observer, subject, and 0 (alive), 1 (suspect) or 2 (dead).
    Believes(usize, usize, u32),
}

/// Purpose of a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Load {
    /// The datagram carries the message as part of periodic gossip.
    Tick = 0,
    /// The datagram forwards the message immediately after its receipt.
    AtOnce = 1,
    /// The datagram is a probe or an ack on which the message is piggybacked.
    Ride = 2,
    /// The datagram carries the message because the recipient requested it.
    Repair = 3,
    /// The datagram carries no payload, only the message's id or a control message of the broadcast tree.
    Words = 4,
}

/// State of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// The member runs.
    Runs = 0,
    /// The member is paused.
    Still = 1,
    /// The member is down.
    Down = 2,
}

impl FilmEvent {
    /// Encodes the event for the page: its kind, its time in microseconds, and four numbers that depend on the kind.
    #[must_use]
    pub fn numbers(self, at_us: u32) -> [u32; EVENT_LEN] {
        let small = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
        let (what, [a, b, c, d]) = match self {
            Self::Heard { who, from, hops, message } => {
                (0, [small(who), small(from), hops, small(message)])
            }
            Self::Leaves { from, to, load, copies, arrives } => {
                (1, [small(from << 16 | to), load as u32, copies, arrives.unwrap_or(LOST)])
            }
            Self::Changes(who, state) => (2, [small(who), state as u32, 0, 0]),
            Self::Believes(who, of, what) => (3, [small(who), small(of), what, 0]),
        };
        [what, at_us, a, b, c, d]
    }
}

/// Statistics on the spread of one broadcast message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scene {
    /// Number of the origin.
    pub writer: usize,
    /// Time of the broadcast.
    pub at: Instant,
    /// Running members that have the message.
    pub informed: BTreeSet<usize>,
    /// Time of the last receipt.
    pub last: Instant,
    /// Number of copies sent.
    pub copies: u32,
    /// Statistics at the moment when all running members had the message, or `None` before that moment.
    pub whole: Option<Whole>,
}

/// The time and the number of copies that a message needed to reach every running member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Whole {
    /// Number of members.
    pub members: usize,
    /// Duration until the last receipt.
    pub took: Duration,
    /// Number of copies sent until then.
    pub copies: u32,
}

/// A member that is down.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Death {
    /// Time of the death.
    pub at: Instant,
    /// Time at which the last member learned of the death.
    pub last: Instant,
    /// Duration until all running members knew of the death.
    pub took: Option<Duration>,
}

/// Record of all events of a world, from its beginning on.
#[derive(Debug, Default)]
pub struct Film {
    began: Option<Instant>,
    nodes: usize,
    numbers: Vec<u32>,
    /// The latest message.
    message: Option<ShortId>,
    scenes: Vec<Scene>,
    /// Deaths by member.
    deaths: BTreeMap<usize, Death>,
    /// For each member that is believed dead, the members that believe it.
    mourned: BTreeMap<usize, BTreeSet<usize>>,
    /// Purpose of the last datagram sent; `None` if unrelated to the message.
    load: Option<Load>,
    copies: u32,
    /// Bytes of all datagrams related to messages.
    bytes: u64,
}

impl Film {
    /// Starts the recording of the given number of members.
    pub(super) const fn begin(&mut self, at: Instant, nodes: usize) {
        (self.began, self.nodes) = (Some(at), nodes);
    }

    /// Returns whether the film has begun.
    pub(super) const fn has_begun(&self) -> bool {
        self.began.is_some()
    }

    /// Removes and returns the encoded events that were recorded since the last call.
    pub fn take(&mut self) -> Vec<u32> {
        core::mem::take(&mut self.numbers)
    }

    /// Returns the statistics of each message, in the order in which the messages were sent.
    #[must_use]
    pub fn scenes(&self) -> &[Scene] {
        &self.scenes
    }

    /// Deaths by member.
    #[must_use]
    pub const fn deaths(&self) -> &BTreeMap<usize, Death> {
        &self.deaths
    }

    /// Number of running members.
    #[must_use]
    pub fn running(&self) -> usize {
        self.nodes - self.deaths.len()
    }

    /// Number of members that consider a member dead.
    #[must_use]
    pub fn mourners_of(&self, who: usize) -> usize {
        self.mourned.get(&who).map_or(0, BTreeSet::len)
    }

    /// Bytes of the datagrams with copies or ids of messages.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Records that a member has broadcast a new message. From now on, the film follows only this message.
    pub(super) fn wrote(&mut self, at: Instant, writer: usize, message: ShortId) {
        if !self.has_begun() {
            return;
        }
        self.message = Some(message);
        let informed = BTreeSet::new();
        self.scenes.push(Scene { writer, at, informed, last: at, copies: 0, whole: None });
        self.heard(at, writer, writer, 0);
    }

    fn heard(&mut self, at: Instant, who: usize, from: usize, hops: u32) {
        self.see(at, FilmEvent::Heard { who, from, hops, message: self.scenes.len() });
    }

    fn believes(&mut self, at: Instant, who: ProcessId, of: Option<usize>, what: u32) {
        if let Some(of) = of.filter(|&of| of != who.index()) {
            self.see(at, FilmEvent::Believes(who.index(), of, what));
        }
    }

    pub(super) fn see(&mut self, at: Instant, film_event: FilmEvent) {
        if let Some(micros) = self.micros(at) {
            self.numbers.extend(film_event.numbers(micros));
            self.count(at, film_event);
        }
    }

    /// Updates the statistics. A member counts once per message, even if it receives the message again after a restart.
    fn count(&mut self, at: Instant, film_event: FilmEvent) {
        match film_event {
            FilmEvent::Heard { who, .. } => {
                let Some(scene) = self.scenes.last_mut() else { return };
                if scene.informed.insert(who) {
                    scene.last = at;
                }
                self.conclude_message();
            }
            FilmEvent::Changes(who, state) => {
                let was_down = self.deaths.remove(&who).is_some();
                if state == State::Down {
                    self.scenes.iter_mut().for_each(|scene| _ = scene.informed.remove(&who));
                    self.deaths.insert(who, Death { at, last: at, took: None });
                }
                if was_down || state == State::Down {
                    self.mourned.values_mut().for_each(|mourners| _ = mourners.remove(&who));
                }
                self.conclude_message();
                let down: Vec<usize> = self.deaths.keys().copied().collect();
                down.into_iter().for_each(|who| self.conclude_death(who));
            }
            FilmEvent::Believes(who, of, DEAD) => {
                self.mourned.entry(of).or_default().insert(who);
                if let Some(death) = self.deaths.get_mut(&of) {
                    death.last = at;
                }
                self.conclude_death(of);
            }
            FilmEvent::Believes(who, of, ALIVE) => {
                if let Some(mourners) = self.mourned.get_mut(&of) {
                    mourners.remove(&who);
                }
            }
            FilmEvent::Believes(..) | FilmEvent::Leaves { .. } => {}
        }
    }

    fn conclude_message(&mut self) {
        let members = self.running();
        let Some(scene) = self.scenes.last_mut() else { return };
        if scene.whole.is_none() && members > 0 && scene.informed.len() == members {
            let took = scene.last.saturating_since(scene.at);
            scene.whole = Some(Whole { members, took, copies: scene.copies });
        }
    }

    fn conclude_death(&mut self, who: usize) {
        let do_all_know = self.mourners_of(who) >= self.running();
        if let Some(death) = self.deaths.get_mut(&who).filter(|death| death.took.is_none()) {
            death.took = do_all_know.then(|| death.last.saturating_since(death.at));
        }
    }

    fn micros(&self, at: Instant) -> Option<u32> {
        let micros = at.saturating_since(self.began?).as_micros();
        Some(u32::try_from(micros).unwrap_or(LOST - 1))
    }
}

/// Number of the member with this address in a world of numbered processes.
pub(super) fn member_at(addr: SocketAddr) -> Option<usize> {
    let IpAddr::V4(ip) = addr.ip() else { return None };
    usize::try_from(ip.to_bits() & 0xff_ffff).ok()?.checked_sub(1)
}

/// Number of the member with this name; the name is the member's address.
fn member(name: &NodeName) -> Option<usize> {
    member_at(core::str::from_utf8(name.as_bytes()).ok()?.parse().ok()?)
}

impl Watch for Film {
    fn sent(&mut self, _: Instant, _: ProcessId, node: &Node, _: SocketAddr, bytes: &[u8]) {
        if self.began.is_none() {
            return;
        }
        let datagram = node.last_datagram();
        let message = self.message;
        let copies = datagram.rumors().iter().filter(|(id, _)| Some(*id) == message);
        self.copies = copies.map(|(_, copies)| copies).sum();
        if let Some(scene) = self.scenes.last_mut() {
            scene.copies += self.copies;
        }
        let is_about = |said: &TreeControl| match *said {
            TreeControl::IHave(id)
            | TreeControl::Graft(id)
            | TreeControl::Swap(id)
            | TreeControl::Pull(id)
            | TreeControl::IDontWant(id) => Some(id) == message,
            TreeControl::Prune => true,
        };
        self.load = match datagram.cause {
            _ if self.copies == 0 => datagram.said().iter().any(is_about).then_some(Load::Words),
            Cause::Tick => Some(Load::Tick),
            Cause::Repair => Some(Load::Repair),
            Cause::Forward | Cause::Control | Cause::Direct => Some(Load::AtOnce),
            _ => Some(Load::Ride),
        };
        if self.load.is_some() {
            self.bytes += bytes.len() as u64 + HEADERS_LEN;
        }
    }

    fn travels(&mut self, at: Instant, from: ProcessId, to: ProcessId, arrives: Option<Instant>) {
        let Some(load) = self.load else { return };
        let arrives = arrives.and_then(|arrives| self.micros(arrives));
        let (from, to) = (from.index(), to.index());
        // If the network duplicates a datagram, count its copies only once, because the member sent them only once.
        let copies = core::mem::take(&mut self.copies);
        self.see(at, FilmEvent::Leaves { from, to, load, copies, arrives });
    }

    fn told(&mut self, at: Instant, id: ProcessId, _: &Node, event: &Event) {
        match &event.fact {
            EventKind::Rumor { id: message, hop, via, .. }
                if Some(message.short()) == self.message =>
            {
                let from = member_at(*via).unwrap_or_default();
                self.heard(at, id.index(), from, hop.unwrap_or_default().into());
            }
            EventKind::Joined { addr, .. } => self.believes(at, id, member_at(*addr), ALIVE),
            EventKind::Recovered { name, .. } => self.believes(at, id, member(name), ALIVE),
            EventKind::Suspected { name, .. } => self.believes(at, id, member(name), SUSPECT),
            EventKind::Failed { addr, .. } => self.believes(at, id, member_at(*addr), DEAD),
            _ => {}
        }
    }
}
