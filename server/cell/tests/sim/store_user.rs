//! Clients that read and write keys, and write down what they saw.

use std::collections::BTreeMap;

use bytes::Bytes;
use rumormill_coord::cell::request::ClientResponse;
use rumormill_coord::command::{self, Command, Condition, Op, Outcome, Record, Refusal};

use super::caller::{ACT, CallOutcome, Caller};
use super::history::{KeyOperation, NEVER, Step, Value, has_order};
use super::rng::{MS, SECOND, Time};
use super::world::{ClientEvent, World};

/// Keys live for so long, so that their histories are short.
const ERA: Time = 4 * SECOND;

/// Everything that clients did to keys.
#[derive(Default)]
pub(crate) struct History {
    keys: BTreeMap<Bytes, Vec<Step>>,
    last_value: u64,
}

impl History {
    /// Records a step and returns its index.
    pub(crate) fn note(&mut self, key: &Bytes, step: Step) -> usize {
        let steps = self.keys.entry(key.clone()).or_default();
        steps.push(step);
        steps.len() - 1
    }

    pub(crate) fn new_value(&mut self) -> u64 {
        self.last_value += 1;
        self.last_value
    }

    /// Panics unless each key's history makes sense.
    pub(crate) fn check(&self) {
        for (key, steps) in &self.keys {
            assert!(
                has_order(steps),
                "what clients saw of {key:?} cannot have happened: {steps:#?}"
            );
        }
    }

    /// Reads every key once more: whatever was confirmed must be there.
    pub(crate) fn read_all(&mut self, now: Time, get: impl Fn(&Bytes) -> Value) {
        for (key, steps) in &mut self.keys {
            let deed = KeyOperation::Read(get(key));
            steps.push(Step { deed, asked: now, ended: now, is_sure: true });
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.keys.values().map(Vec::len).sum()
    }
}

pub(crate) struct StoreUser {
    caller: Caller,
    /// It asks again if it gets no answer.
    has_tickets: bool,
    doing: Option<Doing>,
    /// Steps that may still happen, until the next change is confirmed.
    unsure: Vec<(Bytes, usize)>,
    /// What it last saw of keys, and the entry that wrote it.
    known: BTreeMap<Bytes, Known>,
}

type Known = (Value, Option<u64>);

struct Doing {
    call: u64,
    asked: Time,
    /// The keys, and what is being done to them.
    deeds: Vec<(Bytes, KeyOperation)>,
}

pub(crate) fn value_of(record: &Record) -> Value {
    Some(u64::from_be_bytes(record.value[..8].try_into().unwrap()))
}

fn set(key: &Bytes, value: u64, condition: Condition, more: usize) -> Op {
    let value = [&value.to_be_bytes()[..], &vec![0; more]].concat().into();
    Op::Set { key: key.clone(), value, flags: None, condition, owner: None }
}

impl StoreUser {
    pub(crate) fn new(world: &mut World, client: usize) -> Self {
        let caller = Caller::new(client, world.rng.id());
        let has_tickets = !world.rng.one_in(3);
        world.wake(client, ACT, 0);
        Self { caller, has_tickets, doing: None, unsure: Vec::new(), known: BTreeMap::new() }
    }

    pub(crate) fn hear(
        &mut self,
        world: &mut World,
        history: &mut History,
        word: ClientEvent,
        is_over: bool,
    ) {
        if matches!(word, ClientEvent::Wake(ACT)) {
            if self.doing.is_none() && !is_over {
                self.begin(world, history);
            }
        } else if let Some((call, heard)) = self.caller.hear(world, word)
            && let Some(doing) = self.doing.take_if(|doing| doing.call == call)
        {
            self.end(world, history, doing, heard);
            let pause = world.rng.pick(&[0, 5 * MS, 50 * MS, 300 * MS]);
            world.wake(self.caller.client, ACT, world.now + pause);
        }
    }

    pub(crate) const fn is_idle(&self) -> bool {
        self.doing.is_none()
    }

    fn begin(&mut self, world: &mut World, history: &mut History) {
        let era = world.now / ERA;
        let name = |index: u64| Bytes::from(format!("key/{era}/{index}"));
        let key = name(world.rng.below(3));
        let (known, modified) = self.known.get(&key).copied().unwrap_or_default();
        let value = history.new_value();
        let more = world.rng.pick(&[0, 0, 100, 1_000]);
        let unless_changed = modified.map_or(Condition::Absent, Condition::Modified);
        let both = [name(8), name(9)];
        let (ops, deeds) = match world.rng.below(11) {
            // If the second step fails, the first one is undone.
            10 => {
                let (other, swap) = (name(4), KeyOperation::Swap { from: known, to: value });
                let ops = [(&other, Condition::Always), (&key, unless_changed)];
                (
                    ops.map(|(key, condition)| set(key, value, condition, more)).to_vec(),
                    vec![(other, KeyOperation::Write(Some(value))), (key, swap)],
                )
            }
            0..3 => return self.read(world, vec![key]),
            3 => return self.read(world, both.to_vec()),
            4 => (
                both.iter().map(|key| set(key, value, Condition::Always, more)).collect(),
                both.map(|key| (key, KeyOperation::Write(Some(value)))).to_vec(),
            ),
            5 => (
                vec![Op::Delete(key.clone(), Condition::Always)],
                vec![(key, KeyOperation::Write(None))],
            ),
            6 => (vec![Op::Get(key.clone())], vec![(key, KeyOperation::Read(None))]),
            7 => {
                let deed = KeyOperation::Swap { from: known, to: value };
                (vec![set(&key, value, unless_changed, more)], vec![(key, deed)])
            }
            8 => {
                let key = Bytes::from(format!("once/{value}"));
                (
                    vec![set(&key, value, Condition::Absent, more)],
                    vec![(key, KeyOperation::Swap { from: None, to: value })],
                )
            }
            _ => (
                vec![set(&key, value, Condition::Always, more)],
                vec![(key, KeyOperation::Write(Some(value)))],
            ),
        };
        world.trace(format_args!("client {} wants {deeds:?}", self.caller.client));
        let command = Command::Txn(ops);
        let call = if self.has_tickets {
            self.caller.change(world, command)
        } else {
            self.caller.change_once(world, command)
        };
        self.doing = Some(Doing { call, asked: world.now, deeds });
    }

    fn read(&mut self, world: &mut World, keys: Vec<Bytes>) {
        let deeds = keys.iter().map(|key| (key.clone(), KeyOperation::Read(None))).collect();
        let call = self.caller.read(world, keys, None);
        self.doing = Some(Doing { call, asked: world.now, deeds });
    }

    fn end(&mut self, world: &World, history: &mut History, doing: Doing, heard: CallOutcome) {
        let Doing { asked, deeds, .. } = doing;
        self.caller.goes_on();
        let reply = match heard {
            CallOutcome::Refused => return,
            CallOutcome::Nothing => {
                world.trace(format_args!("client {} gives up {deeds:?}", self.caller.client));
                for (key, deed) in deeds {
                    if !matches!(deed, KeyOperation::Read(_)) {
                        let step = Step { deed, asked, ended: NEVER, is_sure: false };
                        self.unsure.push((key.clone(), history.note(&key, step)));
                    }
                }
                return;
            }
            CallOutcome::Reply(reply) => reply,
        };
        world.trace(format_args!("client {}: {deeds:?}: {reply:?}", self.caller.client));
        let happened = match reply.answer {
            Ok(ClientResponse::ReadAllowed) => read(deeds, reply.records),
            Ok(ClientResponse::Changed(Outcome::Done(answers))) => {
                self.settle_unsure(world.now, history);
                let records = answers.into_iter().map(|answer| match answer {
                    command::Answer::Records(records) => records.into_iter().next(),
                    _ => None,
                });
                done(deeds, records)
            }
            Ok(ClientResponse::Changed(Outcome::Refused(refusals))) => {
                self.settle_unsure(world.now, history);
                assert_eq!(refusals, [(deeds.len() - 1, Refusal::Changed)], "{deeds:?}");
                let [.., (key, KeyOperation::Swap { from, .. })] = &deeds[..] else {
                    panic!("{deeds:?} has no condition, and was refused");
                };
                let step = Step {
                    deed: KeyOperation::NoSwap { from: *from },
                    asked,
                    ended: world.now,
                    is_sure: true,
                };
                // In a new cell all keys count as changed, though most are not.
                let known = self.known.remove(key).and_then(|(_, modified)| modified);
                if known.is_none_or(|modified| modified > world.moved_at) {
                    history.note(key, step);
                }
                return;
            }
            answer => panic!("{deeds:?} was answered {answer:?}"),
        };
        for (key, deed, known) in happened {
            history.note(&key, Step { deed, asked, ended: world.now, is_sure: true });
            self.known.insert(key, known);
        }
    }

    /// A change was confirmed that said that the client no longer waits for those before.
    fn settle_unsure(&mut self, now: Time, history: &mut History) {
        if self.has_tickets {
            for (key, index) in self.unsure.drain(..) {
                history.keys.get_mut(&key).unwrap()[index].ended = now;
            }
        }
    }
}

/// What a look has shown.
fn read(
    deeds: Vec<(Bytes, KeyOperation)>,
    records: Vec<Option<Record>>,
) -> Vec<(Bytes, KeyOperation, Known)> {
    let seen: Vec<_> = records.iter().map(|record| record.as_ref().and_then(value_of)).collect();
    if let [first, second] = seen[..] {
        assert_eq!(first, second, "a transaction is seen in part: {deeds:?}");
    }
    let known = records.into_iter().map(|record| record.map(|record| record.modified));
    let each = deeds.into_iter().zip(seen.into_iter().zip(known));
    each.map(|((key, _), known)| (key, KeyOperation::Read(known.0), known)).collect()
}

/// What a transaction has done.
fn done(
    deeds: Vec<(Bytes, KeyOperation)>,
    records: impl Iterator<Item = Option<Record>>,
) -> Vec<(Bytes, KeyOperation, Known)> {
    let each = deeds.into_iter().zip(records).map(|((key, deed), record)| {
        let (deed, value) = match deed {
            KeyOperation::Read(_) => {
                let value = record.as_ref().and_then(value_of);
                (KeyOperation::Read(value), value)
            }
            KeyOperation::Swap { to, .. } => (deed, Some(to)),
            KeyOperation::Write(value) => (deed, value),
            KeyOperation::NoSwap { .. } => unreachable!("nobody asks for that"),
        };
        (key, deed, (value, record.map(|record| record.modified)))
    });
    each.collect()
}
