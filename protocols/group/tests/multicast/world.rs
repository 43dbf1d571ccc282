//! Members and the network between them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use chacha20::ChaCha8Rng;
use chacha20::rand_core::{Rng as _, SeedableRng as _};
use rumormill::codec::{Malformed, Reader};
use rumormill::{BootEpoch, Instant, NodeName};
use rumormill_group::multicast::{Event, LeaveStatus, Multicast, Order, Settings};
use rumormill_group::{Machine as _, Output, Peer};

use super::application::{Application, Id, Message};

/// How long gossip takes to find out who is there, at most.
const NOTICED_AFTER: u64 = 3_000;

struct Member {
    machine: Multicast,
    application: Application,
    /// The running members that gossip has declared dead, because they are behind a partition.
    dead: BTreeSet<NodeName>,
    wake_at: Option<Instant>,
}

struct Process {
    boot: u32,
    running: Option<Member>,
    side: bool,
    /// How many messages were sent since the last start.
    sent: u64,
}

enum WorldEvent {
    Message {
        from: Peer,
        to: Peer,
        bytes: Bytes,
    },
    /// Gossip tells a process who is there by now.
    Look(usize),
}

/// More than so few members have to say to each other in a second.
const WORDS_A_SECOND_MAX: u64 = 100_000;

/// How bad the network is, in hundredths.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Weather {
    pub(crate) lost: u64,
    pub(crate) doubled: u64,
    pub(crate) delay_ms: u64,
}

pub(crate) struct World {
    order: Order,
    seed: u64,
    expect: usize,
    now: Instant,
    processes: Vec<Process>,
    planned: BTreeMap<(Instant, u64), WorldEvent>,
    count: u64,
    sent: u64,
    /// The present second, and how much had been sent when it began.
    second: (u64, u64),
    /// The order of all.
    agreed: Vec<Id>,
    pub(crate) rng: ChaCha8Rng,
    pub(crate) weather: Weather,
    /// Processes that discard the messages about leaves, and so answer no poll.
    pub(crate) deaf_to_leaves: BTreeSet<usize>,
    /// Processes that keep running after their leave is complete.
    pub(crate) lingering: BTreeSet<usize>,
    /// All broadcasts so far, with their senders.
    broadcasts: Vec<(Peer, Bytes)>,
}

/// Returns whether these bytes are a member's report or a leader's handover in a total order.
fn is_about_leaving(bytes: &[u8]) -> bool {
    let [_, 6, rest @ ..] = bytes else { return false };
    let mut reader = Reader::new(rest);
    for _ in 0..reader.u64("peers").unwrap() {
        Peer::read(&mut reader).unwrap();
    }
    reader.u8("kind").unwrap() > 3
}

impl World {
    pub(crate) fn new(seed: u64, order: Order, size: usize) -> Self {
        let mut key = [0; 32];
        key[..8].copy_from_slice(&seed.to_be_bytes());
        let mut world = Self {
            order,
            seed,
            expect: size,
            deaf_to_leaves: BTreeSet::new(),
            lingering: BTreeSet::new(),
            broadcasts: Vec::new(),
            now: Instant::ZERO,
            processes: Vec::new(),
            planned: BTreeMap::new(),
            count: 0,
            sent: 0,
            second: (0, 0),
            agreed: Vec::new(),
            rng: ChaCha8Rng::from_seed(key),
            weather: Weather { delay_ms: 5, ..Weather::default() },
        };
        for _ in 0..size {
            world.processes.push(Process { boot: 0, running: None, side: false, sent: 0 });
        }
        (0..size).for_each(|process| world.restart(process));
        world.run(Duration::from_millis(NOTICED_AFTER));
        world
    }

    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        self.rng.next_u64() % bound.max(1)
    }

    fn plan(&mut self, after_ms: u64, what: WorldEvent) {
        let at = self.now + Duration::from_micros(after_ms * 1_000 + self.below(1_000));
        self.count += 1;
        self.planned.insert((at, self.count), what);
    }

    fn peer(&self, process: usize) -> Peer {
        let name = NodeName::new(format!("p{process}")).unwrap();
        Peer { name, epoch: BootEpoch(self.processes[process].boot) }
    }

    fn process(peer: &Peer) -> usize {
        std::str::from_utf8(&peer.name.as_bytes()[1..]).unwrap().parse().unwrap()
    }

    // ── What happens to processes ───────────────────────────────────────────────────────────────

    pub(crate) fn size(&self) -> usize {
        self.processes.len()
    }

    /// Whether a total order goes on without a process: most of those who have a say must live.
    pub(crate) fn can_spare(&self, process: usize) -> bool {
        if !matches!(self.order, Order::Total(_)) {
            return true;
        }
        let own = self.peer(process);
        let up: BTreeSet<Peer> =
            (0..self.size()).filter(|&one| self.is_up(one)).map(|one| self.peer(one)).collect();
        let running = self.processes.iter().filter_map(|process| process.running.as_ref());
        let seats = running.filter_map(|member| member.machine.total()?.seats());
        let mut seats = seats.peekable();
        seats.peek().is_some()
            && seats.all(|seats| {
                let left = seats.iter().filter(|seat| **seat != own && up.contains(seat)).count();
                left > seats.len() / 2
            })
    }

    pub(crate) fn is_up(&self, process: usize) -> bool {
        self.processes[process].running.is_some()
    }

    pub(crate) fn restart(&mut self, process: usize) {
        assert!(!self.is_up(process));
        self.processes[process].boot += 1;
        self.processes[process].sent = 0;
        let mut seed = [process as u8; 32];
        seed[..8].copy_from_slice(&self.seed.to_be_bytes());
        seed[8] = self.processes[process].boot as u8;
        let settings = Settings { order: self.order, expect: self.expect, seed };
        let machine = Multicast::new(self.now, self.peer(process), &settings);
        let application = Application::default();
        self.processes[process].running =
            Some(Member { machine, application, dead: BTreeSet::new(), wake_at: None });
        self.look_around();
    }

    pub(crate) fn crash(&mut self, process: usize) {
        self.processes[process].running = None;
        self.look_around();
    }

    /// Starts a process beyond the expected number.
    pub(crate) fn add_process(&mut self) {
        self.processes.push(Process { boot: 0, running: None, side: false, sent: 0 });
        self.restart(self.size() - 1);
    }

    /// Begins a graceful leave. The process stops as soon as the leave is complete.
    pub(crate) fn leave(&mut self, process: usize) {
        self.processes[process].running.as_mut().unwrap().machine.leave(self.now);
        self.drain(process);
    }

    /// Lets a new order begin, after all members have stopped.
    pub(crate) fn forget_order(&mut self) {
        self.agreed.clear();
    }

    /// Sends all earlier broadcasts to a process, as gossip does for a newcomer.
    pub(crate) fn replay_broadcasts(&mut self, process: usize) {
        for (from, bytes) in self.broadcasts.clone() {
            self.transmit(&from, &self.peer(process), &bytes);
        }
    }

    pub(crate) fn part(&mut self, sides: impl IntoIterator<Item = bool>) {
        for (process, side) in self.processes.iter_mut().zip(sides) {
            process.side = side;
        }
        self.look_around();
    }

    pub(crate) fn heal(&mut self) {
        self.part(vec![false; self.size()]);
    }

    /// Gossip notices what has changed, everywhere at another time.
    fn look_around(&mut self) {
        for process in 0..self.size() {
            let after = self.below(NOTICED_AFTER);
            self.plan(after, WorldEvent::Look(process));
        }
    }

    /// A member sends a message; `false` if it may not at the moment.
    pub(crate) fn send(&mut self, process: usize) -> bool {
        let number = self.processes[process].sent;
        let id = (process, self.processes[process].boot, number);
        let Some(member) = &mut self.processes[process].running else { return false };
        let after = member.application.newest();
        let bytes = Message { id, after }.encode().into();
        let is_taken = member.machine.multicast(self.now, bytes).is_ok();
        self.processes[process].sent += u64::from(is_taken);
        self.drain(process);
        is_taken
    }

    // ── Time ────────────────────────────────────────────────────────────────────────────────────

    pub(crate) fn run(&mut self, duration: Duration) {
        let end = self.now + duration;
        loop {
            let wakes = self.processes.iter().enumerate().filter_map(|(process, one)| {
                Some((one.running.as_ref()?.wake_at?.max(self.now), process))
            });
            let wake = wakes.min();
            let next = self.planned.first_key_value().map(|(&(at, _), _)| at);
            match (wake, next) {
                (Some((at, process)), next) if next.is_none_or(|next| at <= next) && at <= end => {
                    self.now = at;
                    let now = self.now;
                    let member = self.processes[process].running.as_mut().unwrap();
                    member.machine.handle_tick(now);
                    self.drain(process);
                }
                (_, Some(next)) if next <= end => {
                    self.now = next;
                    let (_, what) = self.planned.pop_first().unwrap();
                    self.happen(what);
                }
                _ => break,
            }
        }
        self.now = end;
    }

    /// Lets time pass until something holds, but no longer than `limit`.
    pub(crate) fn run_until(&mut self, limit: Duration, reached: impl Fn(&Self) -> bool) {
        let end = self.now + limit;
        while self.now < end && !reached(self) {
            self.run(Duration::from_secs(1));
        }
    }

    fn happen(&mut self, what: WorldEvent) {
        let now = self.now;
        match what {
            WorldEvent::Message { from, to, bytes } => {
                let (sender, process) = (Self::process(&from), Self::process(&to));
                if self.peer(process) != to
                    || (self.deaf_to_leaves.contains(&process) && is_about_leaving(&bytes))
                    || self.processes[sender].side != self.processes[process].side
                {
                    return;
                }
                let Some(member) = &mut self.processes[process].running else { return };
                let heard = member.machine.handle_message(now, &from, &bytes);
                // Who was asked for its state may know no more than who asked.
                assert!(matches!(heard, Ok(()) | Err(Malformed("older state"))), "{heard:?}");
                self.drain(process);
            }
            WorldEvent::Look(process) => {
                let side = self.processes[process].side;
                let near = (0..self.size())
                    .filter(|&other| self.is_up(other) && self.processes[other].side == side);
                let live: BTreeSet<Peer> = near.map(|other| self.peer(other)).collect();
                let far =
                    self.running().into_iter().filter(|&other| self.processes[other].side != side);
                let dead: BTreeSet<NodeName> = far.map(|other| self.peer(other).name).collect();
                let Some(member) = &mut self.processes[process].running else { return };
                // As in the driver, a member enters its new set before it leaves the old one.
                member.machine.handle_dead(now, &(&member.dead | &dead));
                member.machine.handle_members(now, &live);
                member.machine.handle_dead(now, &dead);
                member.dead = dead;
                self.drain(process);
            }
        }
    }

    /// Carries out what a member wants.
    fn drain(&mut self, process: usize) {
        let (own, order, now) = (self.peer(process), self.order, self.now);
        loop {
            let Some(member) = &mut self.processes[process].running else { return };
            match member.machine.poll_output() {
                Output::Send(to, bytes) => self.transmit(&own, &to, &bytes),
                Output::Broadcast(bytes) => {
                    self.broadcasts.push((own.clone(), bytes.clone()));
                    let others =
                        (0..self.size()).filter(|&other| other != process && self.is_up(other));
                    for to in others.map(|other| self.peer(other)).collect::<Vec<_>>() {
                        self.transmit(&own, &to, &bytes);
                    }
                }
                Output::Event(Event::Message { from, message }) => {
                    let message = Message::decode(&message);
                    assert_eq!((message.id.0, message.id.1), (Self::process(&from), from.epoch.0));
                    assert!(
                        message.id.1 < self.processes[message.id.0].boot
                            || message.id.2 <= self.processes[message.id.0].sent
                    );
                    let member = self.processes[process].running.as_mut().unwrap();
                    member.application.deliver(order, &message);
                    if matches!(order, Order::Total(_)) {
                        let place = member.application.log.len() - 1;
                        if place == self.agreed.len() {
                            self.agreed.push(message.id);
                        }
                        assert_eq!(
                            self.agreed[place], message.id,
                            "process {process}, place {place}"
                        );
                    }
                }
                Output::Event(Event::StateWanted(ticket)) => {
                    let state = member.application.save(order).into();
                    member.machine.give_state(now, &ticket, state).unwrap();
                }
                Output::Event(Event::State { state, .. }) => {
                    member.application.merge(order, &state);
                }
                Output::Event(Event::Serves(_)) => {}
                Output::Event(Event::OtherOrder(peer)) => panic!("{peer} has another order"),
                Output::Timer(at) => {
                    member.wake_at = at;
                    if member.machine.leave_status() == Some(LeaveStatus::Done)
                        && !self.lingering.contains(&process)
                    {
                        self.crash(process);
                    }
                    return;
                }
            }
        }
    }

    fn transmit(&mut self, from: &Peer, to: &Peer, bytes: &Bytes) {
        self.sent += 1;
        let second = self.now.as_micros() / 1_000_000;
        if second > self.second.0 {
            self.second = (second, self.sent);
        }
        assert!(self.sent - self.second.1 < WORDS_A_SECOND_MAX, "members lead each other on");
        let Weather { lost, doubled, delay_ms } = self.weather;
        if self.below(100) < lost {
            return;
        }
        for _ in 0..=usize::from(self.below(100) < doubled) {
            let delay = self.below(delay_ms + 1);
            let what =
                WorldEvent::Message { from: from.clone(), to: to.clone(), bytes: bytes.clone() };
            self.plan(delay, what);
        }
    }

    // ── To look at ──────────────────────────────────────────────────────────────────────────────

    pub(crate) fn running(&self) -> Vec<usize> {
        (0..self.size()).filter(|&process| self.is_up(process)).collect()
    }

    pub(crate) fn leave_status(&self, process: usize) -> Option<LeaveStatus> {
        self.processes[process].running.as_ref()?.machine.leave_status()
    }

    /// Whether the seats that each running member knows pass a check. True without a total order.
    fn check_seats(&self, check: impl Fn(Option<&BTreeSet<Peer>>) -> bool) -> bool {
        let running = self.processes.iter().filter_map(|process| process.running.as_ref());
        running.filter_map(|member| member.machine.total()).all(|total| check(total.seats()))
    }

    /// Whether every running member knows of `count` seats, all of which are held by running members.
    pub(crate) fn has_seats(&self, count: usize) -> bool {
        let running = self.running().into_iter().map(|process| self.peer(process)).collect();
        self.check_seats(|seats| {
            seats.is_some_and(|seats| seats.len() == count && seats.is_subset(&running))
        })
    }

    /// Whether a voter other than `leaver` stays.
    pub(crate) fn has_successor(&self, leaver: usize) -> bool {
        let stays = |one: &usize| *one != leaver && self.leave_status(*one).is_none();
        self.running().into_iter().filter(stays).any(|one| {
            self.check_seats(|seats| seats.is_some_and(|seats| seats.contains(&self.peer(one))))
        })
    }

    /// All that a member's application knows.
    pub(crate) fn all_known(&self, process: usize) -> &BTreeSet<Id> {
        &self.processes[process].running.as_ref().unwrap().application.known
    }

    /// How many messages of each process its application knows.
    pub(crate) fn known(&self, process: usize) -> Vec<usize> {
        let known = self.all_known(process);
        (0..self.size()).map(|of| known.iter().filter(|id| id.0 == of).count()).collect()
    }

    pub(crate) fn states(&self, process: usize) -> usize {
        self.processes[process].running.as_ref().unwrap().application.states
    }

    pub(crate) fn bytes_kept(&self, process: usize) -> usize {
        self.processes[process].running.as_ref().unwrap().machine.bytes_kept()
    }

    pub(crate) fn is_settled(&self, process: usize) -> bool {
        self.processes[process].running.as_ref().unwrap().machine.is_settled()
    }

    /// How many messages were sent over the network.
    pub(crate) const fn sent(&self) -> u64 {
        self.sent
    }

    /// What a process sent since its last start.
    pub(crate) fn own(&self, process: usize) -> impl Iterator<Item = Id> + use<> {
        let (boot, sent) = (self.processes[process].boot, self.processes[process].sent);
        (0..sent).map(move |number| (process, boot, number))
    }
}
