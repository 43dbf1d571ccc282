//! Three simulated members in a run that is drawn from bytes. They give commands, crash, leave and are cut off, and they send
//! each other damaged copies of the protocols' messages.
//!
//! Each step takes four bytes: the action, the member, and two arguments. Besides "no panic", a run checks these rules:
//!
//! - A member does not ask for turns without end.
//! - Each request, query and leave ends exactly once, and within its time limit.
//! - Without damaged messages, there are never two leaders, and the maps become equal once the network has healed.

use std::collections::BTreeMap;
use std::time::Duration;

use rumormill::{Channel, Config, Event, EventKind, Instant, Key, Keyring, Node, NodeName, Params};
use rumormill_cluster::{Bytes, ProtocolEvent, Protocols, Query, QueryId, Record, RequestId, Time};
use rumormill_group::election::{Algorithm, Terms};
use rumormill_group::multicast::{Order, Settings, total::Way};
use rumormill_group::votes::Ballot;
use rumormill_sim::{App, Chance, Ctl, Latency, Network, Part, ProcessId, Spawn, World};

const MEMBERS: usize = 3;
const STEPS_MAX: usize = 64;
/// The name of the map, the election and the group.
const NAME: &str = "n";
const CHANNEL: Channel = Channel(100);
/// The time limit of each request, query and leave.
const LIMIT: Duration = Duration::from_secs(3);
/// Maximum number of turns at the same instant. The work of a whole run needs far fewer.
const TURNS_MAX: usize = 10_000;

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Call {
    Request(RequestId),
    Query(QueryId),
    Leave,
}

#[derive(Default)]
struct Member {
    protocols: Option<Protocols>,
    /// The calls that have not ended, with their deadlines.
    calls: BTreeMap<Call, Instant>,
    has_left: bool,
    /// The latest message on each of the protocols' channels, which later steps damage.
    received: BTreeMap<Channel, Bytes>,
    ballot: Ballot<NodeName>,
    /// The time of the latest turn, and the number of turns at that time.
    turns: (Option<Instant>, usize),
}

impl Member {
    fn call<R>(
        &mut self,
        ctl: &mut Ctl<'_>,
        call: impl FnOnce(&mut Protocols, &mut Node, Time) -> R,
    ) -> R {
        let wall = ctl.unix_time();
        ctl.call(|node, now| {
            let protocols = self.protocols.get_or_insert_with(|| Protocols::new(node));
            call(protocols, node, Time { now, wall })
        })
    }

    fn end(&mut self, call: &Call) {
        assert!(self.calls.remove(call).is_some(), "{call:?} ended twice, or never began");
    }

    fn on_protocol_event(&mut self, ctl: &mut Ctl<'_>, event: ProtocolEvent) {
        match event {
            ProtocolEvent::Answered { id, .. } => self.end(&Call::Request(id)),
            ProtocolEvent::QueryEnded { id } => self.end(&Call::Query(id)),
            ProtocolEvent::Left(_) => {
                self.end(&Call::Leave);
                self.has_left = true;
            }
            ProtocolEvent::Request { caller, payload, .. } => {
                self.call(ctl, |protocols, node, time| match payload.first().map(|it| it % 4) {
                    Some(0) => drop(caller),
                    Some(1) => protocols.reject(node, time, caller),
                    _ => protocols.reply(node, time, caller, &payload),
                });
            }
            ProtocolEvent::Save { ticket, record } => {
                if let Record::Ballot { bytes, .. } = record {
                    self.ballot = Ballot::from_bytes(&bytes).expect("a stored ballot is valid");
                }
                self.call(ctl, |protocols, node, time| protocols.saved(node, time, ticket, Ok(())));
            }
            _ => {}
        }
    }

    /// Gives a command. Any command may be refused, for example during a leave.
    fn command(&mut self, ctl: &mut Ctl<'_>, to: &NodeName, [action, first, second]: [u8; 3]) {
        let (key, value) = ((first % 4).to_string(), vec![second; usize::from(second) * 10]);
        let is_leaving = self.has_left || self.calls.contains_key(&Call::Leave);
        let call = self.call(ctl, |protocols, node, time| {
            match action {
                0 => _ = protocols.set(time, NAME, &key, &value),
                1 => _ = protocols.set_owned(time, NAME, &key, &value),
                2 => _ = protocols.set_with_ttl(time, NAME, &key, &value, LIMIT),
                3 => _ = protocols.add(time, NAME, &key, second.into()),
                4 => _ = protocols.remove(time, NAME, &key),
                5 => {
                    let id = protocols.request(node, time, (to, CHANNEL), &value, LIMIT);
                    return id.ok().map(Call::Request);
                }
                6 => {
                    let query = Query::new(CHANNEL, &value, LIMIT).concurrency(first.into());
                    return Some(Call::Query(protocols.query(node, time, query)));
                }
                7 => _ = protocols.multicast(node, time, NAME, value.into()),
                8 => _ = protocols.rotate(node, time, make_key(second)),
                _ => match first % 4 {
                    0 => protocols.resign(time, NAME),
                    1 => protocols.leave_group(time, NAME),
                    2 => {
                        _ = protocols.set_tag(
                            node,
                            time,
                            "tag",
                            Some(&"x".repeat(value.len() / 4)),
                        );
                    }
                    _ => {
                        protocols.leave(node, time, LIMIT);
                        return (!is_leaving).then_some(Call::Leave);
                    }
                },
            }
            None
        });
        self.calls.extend(call.map(|call| (call, ctl.now() + LIMIT)));
    }

    /// Sends a message that this member has received, with one byte changed or with its end cut off.
    fn send_damaged(&self, ctl: &mut Ctl<'_>, to: &NodeName, [kind, position, mask]: [u8; 3]) {
        let index = usize::from(kind) % self.received.len().max(1);
        let Some((&channel, message)) = self.received.iter().nth(index) else { return };
        let mut message = message.to_vec();
        let position = usize::from(position) % message.len().max(1);
        match message.get_mut(position) {
            Some(byte) if mask < u8::MAX => *byte ^= mask,
            _ => message.truncate(position),
        }
        ctl.call(|node, now| match kind {
            ..32 => _ = node.send_reliable(now, to, channel, &message),
            32.. => _ = node.broadcast(now, channel, &message),
        });
    }
}

impl App for Member {
    fn on_event(&mut self, ctl: &mut Ctl<'_>, event: Event) {
        if let EventKind::Message { channel, payload, .. }
        | EventKind::Rumor { channel, payload, .. } = event.kind()
        {
            self.received.insert(*channel, payload.clone());
        }
        self.call(ctl, |protocols, node, time| protocols.on_event(node, time, &event));
    }

    fn on_turn(&mut self, ctl: &mut Ctl<'_>) {
        let now = ctl.now();
        self.turns = (Some(now), if self.turns.0 == Some(now) { self.turns.1 + 1 } else { 1 });
        assert!(self.turns.1 < TURNS_MAX, "the member asks for turns without end");
        let overdue = self.calls.iter().find(|(_, deadline)| **deadline < now);
        assert!(overdue.is_none(), "{overdue:?} has not ended by {now:?}");
        self.call(ctl, Protocols::turn);
        while let Some(event) = self.call(ctl, |protocols, _, _| protocols.poll_event(now)) {
            self.on_protocol_event(ctl, event);
        }
    }

    fn wake_at(&self) -> Option<Instant> {
        self.protocols.as_ref()?.wake_at()
    }
}

fn make_key(byte: u8) -> Key {
    Key::new(&[byte; 16]).expect("a key may have 16 bytes")
}

fn configure(keyring: Keyring) -> Params {
    Params::try_from(Config { keyring, ..Config::quick() }).expect("the settings are valid")
}

struct Run {
    world: World<Member>,
    chance: Chance,
    has_damage: bool,
}

impl Run {
    fn start(&mut self, id: ProcessId) {
        let seeds: Vec<_> = self.world.ids().map(|id| self.world.addr(id)).collect();
        let (map, keys) = (self.draw_random(), self.draw_random());
        let (election, seed) = (self.draw_random(), self.draw_random());
        let settings = Settings { order: Order::Total(Way::Sequencer), expect: MEMBERS, seed };
        self.world.call(id, |ctl, member| {
            let (algorithm, ballot) = (Algorithm::Votes, member.ballot.clone());
            let terms = Terms { algorithm, expected: MEMBERS, ballot, seed: election };
            member.call(ctl, |protocols, node, time| {
                protocols.serve(CHANNEL).expect("the channel is free");
                protocols.open_map(node, time, NAME, map).expect("the name is short");
                protocols.accept_keys(node, time, keys).expect("the tags have room");
                protocols.elect(node, time, NAME, terms).expect("the tags have room");
                protocols.join_group(node, time, NAME, settings).expect("the tags have room");
                protocols.join(node, time, &seeds);
            });
        });
    }

    fn draw_random<const N: usize>(&mut self) -> [u8; N] {
        *self.chance.node_seed().first_chunk().expect("a seed has enough bytes")
    }

    /// Crashes a member, and starts it again with its ballot and its keys.
    fn restart(&mut self, id: ProcessId) {
        let keyring = self.world.node(id).expect("the member runs").keyring().clone();
        let ballot = self.world.crash(id).expect("the member runs").ballot;
        self.run_for(Duration::from_millis(10));
        self.world.restart(id, configure(keyring), Member { ballot, ..Member::default() });
        self.start(id);
    }

    fn run_for(&mut self, duration: Duration) {
        let has_two_leaders = |world: &World<Member>| {
            let leads =
                |id| find_protocols(world, id).is_some_and(|it| it.leads(world.now(), NAME));
            !self.has_damage && world.ids().filter(|&id| leads(id)).count() > 1
        };
        assert!(!self.world.run_until(duration, has_two_leaders), "two members lead");
    }

    fn step(&mut self, [action, member, first, second]: [u8; 4]) {
        let [id, other] = [member, member / 4].map(|it| ProcessId::new(usize::from(it) % MEMBERS));
        let to = self.world.name(other).clone();
        match action % 16 {
            action @ ..10 => {
                self.world.call(id, |ctl, it| it.command(ctl, &to, [action, first, second]));
            }
            10 | 11 => self.run_for(Duration::from_millis(u64::from(first) << (second % 6))),
            12 => self.world.set_partition(&[id]),
            13 => self.world.open_links(),
            14 => self.restart(id),
            _ => {
                self.has_damage = true;
                self.world
                    .call(id, |ctl, it| it.send_damaged(ctl, &to, [action / 4, first, second]));
            }
        }
    }
}

fn find_protocols(world: &World<Member>, id: ProcessId) -> Option<&Protocols> {
    world.app(id)?.protocols.as_ref()
}

/// Returns whether the members that stay have equal maps, or keys with which they cannot talk to each other.
fn has_settled(world: &World<Member>) -> bool {
    let staying = world.ids().filter(|&id| world.app(id).is_some_and(|it| !it.has_left));
    let read = |id| {
        let map = find_protocols(world, id)?.share(NAME)?;
        Some((world.node(id)?.keyring(), map.iter_prefix("").collect::<Vec<_>>()))
    };
    let states: Vec<_> = staying.filter_map(read).collect();
    // A rotation leaves out a member that is cut off at its start.
    states.iter().any(|it| it.0 != states[0].0) || states.iter().all(|it| it.1 == states[0].1)
}

/// Runs the steps that the bytes describe, and panics if a rule is broken.
pub(crate) fn run(bytes: &[u8]) {
    let latency = Latency::Uniform(Duration::from_millis(2));
    let world = World::new(1, Network { latency, ..Network::default() });
    let mut run = Run { world, chance: Chance::child(1, Part::Workload), has_damage: false };
    let mut keyring = Keyring::new();
    keyring.install(make_key(0)).expect("an empty keyring has room");
    for index in 0..MEMBERS {
        let spawn = Spawn::numbered(index, configure(keyring.clone()));
        let id = run.world.spawn(spawn, Member::default());
        run.start(id);
    }
    run.run_for(LIMIT);
    bytes.as_chunks().0.iter().take(STEPS_MAX).for_each(|&step| run.step(step));

    run.world.open_links();
    run.run_for(2 * LIMIT);
    assert!(run.world.ids().filter_map(|id| run.world.app(id)).all(|it| it.calls.is_empty()));
    let limit = Duration::from_secs(300);
    assert!(run.has_damage || run.world.run_until(limit, has_settled), "the maps stay different");
}
