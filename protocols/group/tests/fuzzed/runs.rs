//! Three members in a run that is drawn from bytes: their messages are delivered, lost, duplicated and corrupted.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use rumormill::{BootEpoch, Instant, NodeName};
use rumormill_group::election::{Algorithm, Election, Terms};
use rumormill_group::multicast::total::Way;
use rumormill_group::multicast::{Event, Multicast, Order, Settings};
use rumormill_group::votes::Ballot;
use rumormill_group::{Machine, Output, Peer};

/// More than a call may lead to, whatever was said.
const OUTPUTS_MAX: usize = 100_000;
/// More than members keep of what such short runs can send.
const KEPT_MAX: usize = 8 << 20;

/// Lets members of the order that the first byte names live through the others.
pub(crate) fn multicast(bytes: &[u8]) {
    let Some((&order, course)) = bytes.split_first() else { return };
    let order = match order % 5 {
        0 => Order::None,
        1 => Order::Fifo,
        2 => Order::Causal,
        3 => Order::Total(Way::Sequencer),
        _ => Order::Total(Way::Stamps),
    };
    let make = |own: &Peer| {
        let settings = Settings { order, expect: 3, seed: [3; 32] };
        Multicast::new(Instant::ZERO, own.clone(), &settings)
    };
    Group::new(make).live(course, |member, now, byte| {
        let message = vec![byte; usize::from(byte) * 20];
        let _ = member.multicast(now, message.into());
        assert!(member.bytes_kept() <= KEPT_MAX);
    });
}

/// Lets members elect a leader by the algorithm that the first byte names, and live through the others.
pub(crate) fn election(bytes: &[u8]) {
    let Some((&algorithm, course)) = bytes.split_first() else { return };
    let algorithm = match algorithm % 4 {
        0 => Algorithm::Bully,
        1 => Algorithm::Ring,
        2 => Algorithm::Votes,
        _ => Algorithm::ZooKeeper,
    };
    let make = |own: &Peer| {
        let ballot = Ballot { epoch: 0, vote: None };
        let terms = Terms { algorithm: algorithm.clone(), expected: 3, ballot, seed: [3; 32] };
        Election::new(Instant::ZERO, own.clone(), terms)
    };
    Group::new(make).live(course, |member, now, byte| {
        member.set_position((1, byte.into()));
        // The wall clock jumps in both directions, and also beyond the times that may become epochs.
        member.set_unix_time(now, Duration::from_secs(u64::from(byte) << 25));
    });
}

struct Group<M: Machine> {
    members: Vec<(Peer, M)>,
    now: Instant,
    /// What is under way: from whom, to whom, and what.
    mail: VecDeque<(usize, usize, Bytes)>,
}

/// What a member has to do for another before it polls on.
pub(crate) trait Obliging: Machine {
    fn oblige(&mut self, now: Instant, event: &Self::Event);
}

impl Obliging for Multicast {
    fn oblige(&mut self, now: Instant, event: &Event) {
        if let Event::StateWanted(ticket) = event {
            self.give_state(now, ticket, Bytes::from_static(b"state"))
                .expect("it is asked in time");
        }
    }
}

impl Obliging for Election {
    fn oblige(&mut self, _: Instant, _: &rumormill_group::election::Event) {}
}

impl<M: Obliging> Group<M> {
    fn new(make: impl Fn(&Peer) -> M) -> Self {
        let member = |name: &str| {
            let peer = Peer { name: NodeName::new(name).expect("a name"), epoch: BootEpoch(1) };
            let machine = make(&peer);
            (peer, machine)
        };
        let members = ["a", "b", "c"].map(member).into();
        let mut group = Self { members, now: Instant::ZERO, mail: VecDeque::new() };
        (0..3).for_each(|member| group.meet(member, 7));
        group
    }

    /// Gossip tells a member who is there: itself, and those whose bits are set.
    fn meet(&mut self, member: usize, who: u8) {
        let is_there = |&other: &usize| other == member || who >> other & 1 == 1;
        let live: BTreeSet<Peer> =
            (0..3).filter(is_there).map(|other| self.members[other].0.clone()).collect();
        self.members[member].1.handle_members(self.now, &live);
        self.drain(member);
    }

    fn drain(&mut self, member: usize) {
        for _ in 0..OUTPUTS_MAX {
            let machine = &mut self.members[member].1;
            match machine.poll_output() {
                Output::Timer(_) => return,
                Output::Event(event) => machine.oblige(self.now, &event),
                Output::Broadcast(bytes) => {
                    let others = (0..3).filter(|&other| other != member);
                    self.mail.extend(others.map(|other| (member, other, bytes.clone())));
                }
                Output::Send(to, bytes) => {
                    let to = self.members.iter().position(|(peer, _)| *peer == to);
                    self.mail.extend(to.map(|to| (member, to, bytes)));
                }
            }
        }
        panic!("a call leads to no end of outputs");
    }

    fn deliver(&mut self, change: Option<(u8, u8)>) {
        let Some((from, to, bytes)) = self.mail.pop_front() else { return };
        let bytes = match change {
            Some((index, byte)) if !bytes.is_empty() => {
                let mut changed = bytes.to_vec();
                let index = usize::from(index) % changed.len();
                changed[index] ^= byte;
                changed.into()
            }
            _ => bytes,
        };
        let from = self.members[from].0.clone();
        // Whoever says nothing sensible is not heard.
        let _ = self.members[to].1.handle_message(self.now, &from, &bytes);
        self.drain(to);
    }

    fn live(&mut self, course: &[u8], mut act: impl FnMut(&mut M, Instant, u8)) {
        let mut course = course.iter().copied();
        while let Some(step) = course.next() {
            let mut byte = || course.next().unwrap_or(0);
            let member = usize::from(step >> 4) % 3;
            match step % 16 {
                0..5 => self.deliver(None),
                5 | 6 => self.deliver(Some((byte(), byte()))),
                7 => _ = self.mail.pop_front(),
                8 => self.mail.extend(self.mail.front().cloned()),
                9 => self.meet(member, byte()),
                10 => {
                    // What nobody said.
                    let words = (0..byte() % 64).map(|_| byte()).collect();
                    self.mail.push_front((member, usize::from(byte()) % 3, words));
                    self.deliver(None);
                }
                11..13 => {
                    act(&mut self.members[member].1, self.now, byte());
                    self.drain(member);
                }
                _ => {
                    self.now += Duration::from_millis(u64::from(byte()) * 4);
                    for member in 0..3 {
                        self.members[member].1.handle_tick(self.now);
                        self.drain(member);
                    }
                }
            }
            // Old news are lost.
            let late = self.mail.len().saturating_sub(1_000);
            self.mail.drain(..late);
        }
    }
}
