//! Simulated group with the measurement of its messages.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use rumormill::codec::{Reader, Write as _};
use rumormill::{Channel, Config, Event as NodeEvent, Instant, Mode, Params};
use rumormill_group::MachineDriver;
use rumormill_group::multicast::{Event, Multicast, Order, Settings};
use rumormill_sim::{App, Ctl, Latency, Network, ProcessId, Ratio, Spawn, World};
use rumormill_sim::{Chance, Part};

use super::MESSAGE_LEN;

const CHANNEL: Channel = Channel(1);
/// Minimum delay of a datagram.
pub(super) const DELAY: Duration = Duration::from_millis(10);
/// Maximum random addition to the delay.
pub(super) const JITTER: Duration = Duration::from_millis(2);
/// Time by which links and a leader have been found.
const SETTLED: Duration = Duration::from_secs(30);
/// Time after which undelivered messages count as missing.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Interval between checks whether all messages have been delivered.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// A member with the arrival times of its messages.
struct GroupMember {
    settings: Settings,
    seat: Option<MachineDriver<Multicast>>,
    got: BTreeMap<u64, Instant>,
}

impl GroupMember {
    fn on_group(&mut self, now: Instant, event: Event) {
        match event {
            Event::Message { message, .. } => {
                let number = Reader::new(&message).u64("number").expect("it was written here");
                self.got.entry(number).or_insert(now);
            }
            Event::StateWanted(ticket) => {
                let mut state = Vec::new();
                self.got.keys().for_each(|&number| state.put_u64(number));
                if let Some(seat) = &mut self.seat {
                    let given = seat.machine.give_state(now, &ticket, state.into());
                    given.expect("nothing was polled since it was wanted");
                }
            }
            Event::State { state, .. } => {
                let mut reader = Reader::new(&state);
                while !reader.is_empty() {
                    let number = reader.u64("number").expect("it was written here");
                    self.got.entry(number).or_insert(now);
                }
            }
            Event::Serves(_) | Event::OtherOrder(_) => {}
        }
    }
}

impl App for GroupMember {
    fn on_event(&mut self, ctl: &mut Ctl<'_>, event: NodeEvent) {
        if let Some(seat) = &mut self.seat {
            seat.on_event(ctl.now(), &event);
        }
    }

    fn on_turn(&mut self, ctl: &mut Ctl<'_>) {
        let (settings, now) = (self.settings, ctl.now());
        self.seat.get_or_insert_with(|| {
            let make = |own| Multicast::new(now, own, &settings);
            MachineDriver::new(ctl.node(), CHANNEL, "", Box::new(|_| true), make)
        });
        while let Some(seat) = &mut self.seat
            && let Some(event) = ctl.call(|node, now| seat.poll(node, now))
        {
            self.on_group(now, event);
        }
    }

    fn wake_at(&self) -> Option<Instant> {
        self.seat.as_ref().and_then(MachineDriver::wake_at)
    }
}

/// Traffic on the wire.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Traffic {
    pub(super) datagrams: u64,
    /// Bytes of datagrams with their headers, and of streams.
    pub(super) bytes: u64,
}

/// Measurements of the sending phase.
pub(super) struct SendingPhase {
    pub(super) sent: usize,
    /// Latency until the last member, for each message that reached all.
    pub(super) latencies: Vec<Duration>,
    pub(super) traffic: Traffic,
    /// Duration of the measurement.
    pub(super) time: Duration,
}

pub(super) struct Group {
    world: World<GroupMember>,
    members: usize,
    rng: Chance,
}

impl Group {
    /// Creates members that know each other, and waits until they have settled.
    pub(super) fn new(seed: u64, members: usize, order: Order, loss: Ratio) -> Self {
        let config = Config { rumor_mode: Mode::Matching, ..Config::memberlist() };
        let params = Params::try_from(config).expect("a preset fits together");
        let mut rng = Chance::child(seed, Part::Workload);
        let latency = Latency::Uniform(DELAY);
        let network = Network { latency, jitter: JITTER, loss, ..Network::default() };
        let mut world = World::new(seed, network);
        let all: Vec<_> = (0..members)
            .map(|index| {
                let settings = Settings { order, expect: members, seed: rng.node_seed() };
                let member = GroupMember { settings, seat: None, got: BTreeMap::new() };
                (Spawn::numbered(index, params.clone()), member)
            })
            .collect();
        world.spawn_known(all);
        world.run_for(SETTLED);
        Self { world, members, rng }
    }

    fn traffic(&self) -> Traffic {
        let stats = self.world.stats();
        Traffic { datagrams: stats.datagrams, bytes: stats.wire_bytes() }
    }

    fn traffic_since(&self, before: Traffic) -> Traffic {
        let now = self.traffic();
        Traffic { datagrams: now.datagrams - before.datagrams, bytes: now.bytes - before.bytes }
    }

    /// Measures the idle traffic.
    pub(super) fn measure_idle(&mut self, time: Duration) -> Traffic {
        let before = self.traffic();
        self.world.run_for(time);
        self.traffic_since(before)
    }

    /// Lets members send messages in turn, at random times, and waits until all are delivered.
    pub(super) fn send_messages(
        &mut self,
        time: Duration,
        rate: u32,
        senders: usize,
    ) -> SendingPhase {
        let (before, began) = (self.traffic(), self.world.now());
        let mut sent: Vec<Instant> = Vec::new();
        let pause = Duration::from_secs(1) / rate;
        while self.world.now().saturating_since(began) < time {
            let wait = self.rng.below_duration(2 * pause);
            self.world.run_for(wait);
            let number = sent.len() as u64;
            let mut message = Vec::with_capacity(MESSAGE_LEN);
            message.put_u64(number);
            message.resize(MESSAGE_LEN, 0);
            let sender = ProcessId::new(sent.len() % senders * (self.members / senders));
            let is_sent = self.world.call(sender, |ctl, member| {
                let seat = member.seat.as_mut()?;
                let sent = seat.machine.multicast(ctl.now(), Bytes::from(message));
                member.on_turn(ctl);
                sent.ok()
            });
            if is_sent.is_some() {
                sent.push(self.world.now());
            }
        }
        let end = self.world.now() + TIMEOUT;
        while self.world.now() < end && !self.is_delivered(sent.len()) {
            self.world.run_for(LOOK_EVERY);
        }
        let traffic = self.traffic_since(before);
        let time = self.world.now().saturating_since(began);
        SendingPhase { sent: sent.len(), latencies: self.latencies(&sent), traffic, time }
    }

    fn apps(&self) -> impl Iterator<Item = &GroupMember> {
        self.world.ids().filter_map(|id| self.world.app(id))
    }

    fn is_delivered(&self, messages: usize) -> bool {
        self.apps().all(|member| member.got.len() >= messages)
    }

    fn latencies(&self, sent: &[Instant]) -> Vec<Duration> {
        let of = |(number, at): (u64, &Instant)| {
            let got: Option<BTreeSet<&Instant>> =
                self.apps().map(|member| member.got.get(&number)).collect();
            Some(got?.last()?.saturating_since(*at))
        };
        (0..).zip(sent).filter_map(of).collect()
    }
}
