//! A small world: members whose clocks drift, lines that lose, double and delay words, a gossip that errs, and the
//! layer beneath the order, which brings parcels in causal order. It checks every parcel that comes out.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use chacha20::ChaCha8Rng;
use chacha20::rand_core::{Rng as _, SeedableRng as _};
use rumormill::codec::Reader;
use rumormill::{BootEpoch, Instant, NodeName};
use rumormill_group::Peer;
use rumormill_group::multicast::parcel::ParcelId;
use rumormill_group::multicast::total::{Total, Way};

/// The last parcel of each sender.
pub(crate) type LastParcels = BTreeMap<Peer, u64>;

/// What the layer beneath has at a member, and what its application has got.
#[derive(Clone, Default)]
struct State {
    /// What has come in causal order.
    seen: LastParcels,
    /// Parcels that it can give to others.
    held: BTreeSet<ParcelId>,
    /// What the application has got.
    got: LastParcels,
    /// How much of the common order that is.
    at: usize,
}

pub(crate) struct Process {
    pub(crate) peer: Peer,
    pub(crate) total: Total,
    /// How fast its clock runs, in thousandths, and since when.
    pace: u64,
    offset: u64,
    live: BTreeSet<Peer>,
    state: State,
    /// Something has come that the order may have to be told.
    has_news: bool,
    is_leaving: bool,
}

impl Process {
    pub(crate) fn leave(&mut self, now: u64) {
        self.is_leaving = true;
        self.total.leave(self.clock(now));
    }

    pub(crate) fn clock(&self, now: u64) -> Instant {
        Instant::from_micros(now * self.pace + self.offset)
    }
}

/// What is on its way to a member.
#[derive(Clone)]
enum Post {
    Word(Peer, Bytes),
    Parcel(ParcelId),
    /// The state of another, until the next restart.
    State(Peer, Vec<u8>, Box<State>),
}

pub(crate) struct World {
    pub(crate) now: u64,
    way: Way,
    expect: usize,
    pub(crate) rng: ChaCha8Rng,
    /// Indexed by name; `None` for a member that is down.
    pub(crate) processes: Vec<Option<Process>>,
    epochs: u32,
    crashed_at: u64,
    /// Members on different sides do not hear each other.
    pub(crate) side: Vec<bool>,
    post: BTreeMap<(u64, u64), (usize, Post)>,
    posted: u64,
    /// All that was sent, and what the sender had seen.
    sent: BTreeMap<ParcelId, LastParcels>,
    /// The one order, as far as anybody has got it.
    pub(crate) order: Vec<ParcelId>,
    placed: LastParcels,
    /// How many of a thousand words are lost, and as many doubled.
    pub(crate) loss: u64,
    /// How many of a thousand members send in a millisecond.
    pub(crate) rate: u64,
    /// Whether members get what they lack from each other.
    pub(crate) mends: bool,
    pub(crate) transfers: usize,
}

fn node(name: usize) -> NodeName {
    NodeName::new([b'm', b'0' + u8::try_from(name).unwrap()]).unwrap()
}

impl World {
    pub(crate) fn new(way: Way, expect: usize, members: usize, seed: u64) -> Self {
        let mut bytes = [0; 32];
        bytes[..8].copy_from_slice(&seed.to_le_bytes());
        let mut world = Self {
            now: 0,
            way,
            expect,
            rng: ChaCha8Rng::from_seed(bytes),
            processes: (0..members).map(|_| None).collect(),
            epochs: 0,
            crashed_at: 0,
            side: vec![false; members],
            post: BTreeMap::new(),
            posted: 0,
            sent: BTreeMap::new(),
            order: Vec::new(),
            placed: LastParcels::new(),
            loss: 0,
            rate: 20,
            mends: true,
            transfers: 0,
        };
        (0..members).for_each(|name| world.start(name));
        world
    }

    pub(crate) fn below(&mut self, end: u64) -> u64 {
        self.rng.next_u64() % end
    }

    pub(crate) fn flip_coin(&mut self) -> bool {
        self.below(2) == 0
    }

    fn happens(&mut self, of_a_million: u64) -> bool {
        self.below(1_000_000) < of_a_million
    }

    // ── Members ─────────────────────────────────────────────────────────────────────────────────

    pub(crate) fn start(&mut self, name: usize) {
        self.epochs += 1;
        let peer = Peer { name: node(name), epoch: BootEpoch(self.epochs) };
        let (pace, offset) = (990 + self.below(20), self.below(1 << 40));
        let mut seed = [0; 32];
        self.rng.fill_bytes(&mut seed);
        let now = Instant::from_micros(self.now * pace + offset);
        let total = Total::new(now, peer.clone(), self.way, self.expect, seed);
        let live = BTreeSet::from([peer.clone()]);
        let mut process = Process {
            peer,
            total,
            pace,
            offset,
            live,
            state: State::default(),
            has_news: false,
            is_leaving: false,
        };
        process.total.on_members(now, &process.live);
        self.processes[name] = Some(process);
    }

    /// Whether the group can go on without that member: most of those who have a say live, whomever one asks.
    pub(crate) fn can_spare(&self, name: usize) -> bool {
        let processes = self.processes.iter().enumerate().filter(|(other, _)| *other != name);
        let live: BTreeSet<&Peer> =
            processes.flat_map(|(_, process)| process).map(|process| &process.peer).collect();
        let mut seats =
            self.processes.iter().flatten().filter_map(|process| process.total.seats()).peekable();
        // Perhaps it begins right now, with the last word of this member or of one that has just died.
        let may_begin = self.expect == 2 || self.now < self.crashed_at + 100;
        if seats.peek().is_none() && may_begin {
            return false;
        }
        // A member without a seat may be getting the seat of a live member that another member suspects.
        let is_seen =
            |peer| self.processes.iter().flatten().all(|process| process.live.contains(peer));
        let dead = self.processes[name].as_ref().map(|process| &process.peer);
        seats.all(|seats| {
            let left = || seats.iter().filter(|peer| live.contains(peer));
            let may_get_one = !seats.iter().any(|peer| Some(peer) == dead) && !left().all(is_seen);
            left().count() > seats.len() / 2 + usize::from(may_get_one)
        })
    }

    /// A member dies. Its last parcel gets to one other at most.
    pub(crate) fn crash(&mut self, name: usize) {
        let other = self.below(self.processes.len() as u64) as usize;
        self.crash_telling(name, other);
    }

    pub(crate) fn crash_telling(&mut self, name: usize, other: usize) {
        if let Some(parcel) = self.send(name) {
            self.post_to(other, Post::Parcel(parcel));
        }
        self.processes[name] = None;
        self.crashed_at = self.now;
    }

    /// Gossip notices who comes and goes some time later, and errs now and then. Called every 10 ms.
    fn gossip(&mut self) {
        for name in 0..self.processes.len() {
            let Some(mut process) = self.processes[name].take() else { continue };
            let mut has_changed = false;
            for other in (0..self.processes.len()).filter(|other| *other != name) {
                let is_near = self.side[name] == self.side[other];
                let peer =
                    self.processes[other].as_ref().filter(|_| is_near).map(|process| &process.peer);
                let is_known = peer.is_some_and(|peer| process.live.contains(peer));
                let new = peer.filter(|_| !is_known).cloned();
                let is_lost = peer.is_none();
                let is_error = is_known && self.loss > 0 && self.happens(200);
                if is_error || (is_lost && self.happens(10_000)) {
                    let node = node(other);
                    process.live.retain(|peer| peer.name != node);
                    has_changed = true;
                } else if let Some(peer) = new.filter(|_| self.happens(50_000)) {
                    process.live.retain(|known| known.name != peer.name);
                    process.live.insert(peer);
                    has_changed = true;
                }
            }
            if has_changed {
                process.total.on_members(process.clock(self.now), &process.live);
            }
            self.processes[name] = Some(process);
        }
    }

    // ── Lines ───────────────────────────────────────────────────────────────────────────────────

    fn post_to(&mut self, to: usize, post: Post) {
        let due = self.now + self.below(20);
        self.posted += 1;
        self.post.insert((due, self.posted), (to, post));
    }

    fn send_word(&mut self, from: usize, to: &Peer, peer: &Peer, bytes: &Bytes) {
        let to = (0..self.processes.len()).find(|name| node(*name) == to.name).unwrap();
        if self.side[from] != self.side[to] {
            return;
        }
        let is_doubled = self.below(1_000) < self.loss;
        for _ in 0..=u8::from(is_doubled) {
            if self.below(1_000) >= self.loss {
                self.post_to(to, Post::Word(peer.clone(), bytes.clone()));
            }
        }
    }

    fn deliver(&mut self) {
        while let Some(first) = self.post.first_entry().filter(|first| first.key().0 <= self.now) {
            let (to, post) = first.remove();
            let Some(mut process) = self.processes[to].take() else { continue };
            let now = process.clock(self.now);
            process.has_news |= !matches!(post, Post::Word(..));
            match post {
                Post::Word(from, bytes) => process.total.on_message(now, &from, &bytes).unwrap(),
                Post::Parcel(parcel) => {
                    process.state.held.insert(parcel);
                }
                Post::State(peer, bytes, state) if peer == process.peer => {
                    if process.total.restore(now, &mut Reader::new(&bytes)).is_ok() {
                        let own = std::mem::replace(&mut process.state, *state);
                        process.state.held.extend(own.held);
                        // What has no place yet is told when it has come here.
                        process.state.seen = own.seen;
                        for (peer, number) in &process.state.got {
                            let seen = process.state.seen.entry(peer.clone()).or_default();
                            *seen = (*number).max(*seen);
                        }
                        self.transfers += 1;
                    }
                }
                Post::State(..) => {}
            }
            self.processes[to] = Some(process);
        }
    }

    // ── The layer beneath ───────────────────────────────────────────────────────────────────────

    fn send(&mut self, name: usize) -> Option<ParcelId> {
        let process = self.processes[name].as_mut()?;
        let now = process.clock(self.now);
        if !process.total.serves(now) || process.is_leaving {
            return None;
        }
        let after = process.state.seen.clone();
        let number = process.state.seen.entry(process.peer.clone()).or_default();
        *number += 1;
        let parcel = ParcelId { from: process.peer.clone(), number: *number };
        process.state.held.insert(parcel.clone());
        process.total.on_parcel(now, &parcel);
        self.sent.insert(parcel.clone(), after);
        Some(parcel)
    }

    fn send_to_all(&mut self, name: usize) {
        let Some(parcel) = self.send(name) else { return };
        for other in 0..self.processes.len() {
            if self.side[other] == self.side[name] && self.below(1_000) >= self.loss {
                self.post_to(other, Post::Parcel(parcel.clone()));
            }
        }
    }

    /// Tells the order what has come, each parcel behind those that its sender had seen.
    fn tell(&mut self, name: usize) {
        let Some(process) = &mut self.processes[name] else { return };
        let now = process.clock(self.now);
        while std::mem::take(&mut process.has_news) {
            let peers: BTreeSet<&Peer> =
                process.state.held.iter().map(|parcel| &parcel.from).collect();
            for peer in peers.into_iter().cloned().collect::<Vec<_>>() {
                let number = process.state.seen.get(&peer).map_or(1, |seen| seen + 1);
                let parcel = ParcelId { from: peer.clone(), number };
                let seen = |(peer, number)| process.state.seen.get(peer) >= Some(number);
                if process.state.held.contains(&parcel) && self.sent[&parcel].iter().all(seen) {
                    process.state.seen.insert(peer, number);
                    process.total.on_parcel(now, &parcel);
                    process.has_news = true;
                }
            }
        }
    }

    /// A member gets what it lacks from another one: parcels, and the state if it is behind.
    fn mend(&mut self, name: usize) {
        let other = self.below(self.processes.len() as u64) as usize;
        let (Some(process), Some(from)) = (&self.processes[name], &self.processes[other]) else {
            return;
        };
        if name == other || self.side[name] != self.side[other] {
            return;
        }
        if process.total.is_behind() {
            let mut bytes = Vec::new();
            from.total.save(&mut bytes);
            let mut state = from.state.clone();
            state.held.retain(|parcel| state.got.get(&parcel.from) < Some(&parcel.number));
            let post = Post::State(process.peer.clone(), bytes, Box::new(state));
            self.post_to(name, post);
            return;
        }
        let next = |parcel: &&ParcelId| process.total.peek() == Some(*parcel);
        let is_news = |parcel: &&ParcelId| {
            !process.state.held.contains(*parcel)
                && process.state.seen.get(&parcel.from) < Some(&parcel.number)
        };
        let wanted = from.state.held.iter().find(next).into_iter();
        let parcels: Vec<_> =
            wanted.chain(from.state.held.iter().filter(is_news).take(30)).cloned().collect();
        for parcel in parcels {
            self.post_to(name, Post::Parcel(parcel));
        }
    }

    // ── What comes out ──────────────────────────────────────────────────────────────────────────

    /// The application takes what it can, and everything about it is checked.
    fn take(&mut self, name: usize) {
        let Some(process) = &mut self.processes[name] else { return };
        while let Some(parcel) =
            process.total.peek().filter(|next| process.state.held.contains(*next))
        {
            let parcel = parcel.clone();
            match self.order.get(process.state.at) {
                Some(common) => assert_eq!(*common, parcel, "m{name} has another order"),
                None => {
                    let last = self.placed.insert(parcel.from.clone(), parcel.number).unwrap_or(0);
                    assert_eq!(
                        parcel.number,
                        last + 1,
                        "a parcel of {parcel:?} comes twice or too early"
                    );
                    let after = self.sent.get(&parcel).expect("it was sent");
                    let placed = |(peer, number)| self.placed.get(peer) >= Some(number);
                    assert!(after.iter().all(placed), "{parcel:?} comes before its causes");
                    self.order.push(parcel.clone());
                }
            }
            process.state.at += 1;
            process.state.got.insert(parcel.from, parcel.number);
            process.total.pop();
        }
    }

    /// Lets a millisecond pass.
    pub(crate) fn step(&mut self) {
        self.now += 1;
        if self.now.is_multiple_of(10) {
            self.gossip();
        }
        self.deliver();
        for name in 0..self.processes.len() {
            if self.below(1_000) < self.rate {
                self.send_to_all(name);
            }
            if self.mends && self.happens(100_000) {
                self.mend(name);
            }
            self.tell(name);
            self.take(name);
            let Some(process) = &mut self.processes[name] else { continue };
            let now = process.clock(self.now);
            if process.total.wake_at(now).is_some_and(|at| at <= now) {
                process.total.on_tick(now);
            }
            let peer = process.peer.clone();
            let words: Vec<_> = std::iter::from_fn(|| process.total.next_message()).collect();
            assert!(words.len() < 1_000, "m{name} floods the others");
            for (to, bytes) in words {
                self.send_word(name, &to, &peer, &bytes);
            }
        }
    }

    pub(crate) fn run(&mut self, ms: u64) {
        (0..ms).for_each(|_| self.step());
    }

    /// Whether everybody serves and has got all that anybody has.
    pub(crate) fn is_settled(&self) -> bool {
        self.processes.iter().flatten().all(|process| {
            process.total.serves(process.clock(self.now))
                && process.state.at == self.order.len()
                && process.state.seen.iter().all(|(peer, seen)| self.placed.get(peer) >= Some(seen))
        })
    }

    pub(crate) fn serves(&self, process: &Option<Process>) -> bool {
        process.as_ref().is_some_and(|process| process.total.serves(process.clock(self.now)))
    }

    /// All that had a say are gone, so another order may begin.
    pub(crate) fn forget_order(&mut self) {
        self.order.clear();
        self.placed.clear();
    }

    /// Runs until everything is settled.
    pub(crate) fn settle(&mut self, ms: u64) {
        let end = self.now + ms;
        while !self.is_settled() {
            assert!(self.now < end, "nothing goes on: {}", self.report());
            self.step();
        }
    }

    /// What is known of each member.
    pub(crate) fn report(&self) -> String {
        let mut text = format!("{} ms, {} in order\n", self.now, self.order.len());
        for process in self.processes.iter().flatten() {
            let now = process.clock(self.now);
            let (serves, leads) = (process.total.serves(now), process.total.leads(now));
            let (at, next) = (process.state.at, process.total.peek());
            text += &format!(
                "{}.{}: serves {serves}, leads {leads}, at {at}, next {next:?}, behind {}, live {}, seats {:?}\n",
                process.peer,
                process.peer.epoch.0,
                process.total.is_behind(),
                process.live.len(),
                process
                    .total
                    .seats()
                    .map(|seats| seats.iter().map(|peer| peer.epoch.0).collect::<Vec<_>>()),
            );
        }
        text
    }
}
