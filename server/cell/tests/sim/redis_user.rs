//! Clients of Redis, who set, watch, count and queue, take locks that end by themselves, and write down what they saw.

use std::collections::BTreeMap;

use bytes::Bytes;
use rumormill_coord::cell::request::{ClientRequest, ClientResponse};
use rumormill_coord::command::{Batch, BatchStep as Act, End, Runner, Watched};
use rumormill_redis::data::{Context, Dataset};

use super::caller::{ACT, CallOutcome, Caller};
use super::history::{KeyOperation, NEVER, Step, Value};
use super::rng::{MS, SECOND, Time};
use super::store_user::History;
use super::world::{ClientEvent, World};

/// Keys live for so long, so that their histories are short.
const ERA: Time = 4 * SECOND;
/// TTL of a lock.
const LOCKED_MS: u64 = 1_000;
/// Time for which the holder relies on a lock. It is shorter, because clocks may run a tenth too fast.
const LOCKED_FOR: Time = 900 * MS;

/// Everything that clients did.
#[derive(Default)]
pub(crate) struct RedisHistory {
    history: History,
    counters: BTreeMap<Bytes, Vec<Increment>>,
    queues: BTreeMap<Bytes, Queue>,
    /// Elements that blocking commands have popped from all queues.
    taken: Vec<u64>,
    /// Number of blocking commands without a reply.
    unsure_takes: usize,
    /// Times at which each holder requested a lock and was granted it.
    locks: BTreeMap<Bytes, Vec<(Time, Time)>>,
}

/// One `INCR` with its result, if the reply arrived.
struct Increment {
    asked: Time,
    ended: Time,
    sum: Option<i64>,
}

/// History of a queue's elements.
#[derive(Default)]
struct Queue {
    /// Each with whether the push was answered.
    pushed: Vec<(u64, bool)>,
    popped: Vec<u64>,
    /// Number of pops without a reply.
    unsure_pops: usize,
}

pub(crate) struct RedisUser {
    caller: Caller,
    doing: Option<(u64, Time, RedisActivity)>,
    /// A key that it has looked at, and watches since.
    watched: Option<(Bytes, Value, Watched)>,
    /// Number of blocking commands so far. Each uses a new client ID.
    waits: u64,
}

enum RedisActivity {
    Look(Bytes),
    Step(Bytes, KeyOperation),
    SetIfFree(Bytes, u64),
    Exchange(Bytes, u64),
    Exec(Bytes, Value, u64),
    Count(Bytes),
    Push(Bytes, u64),
    Pop(Bytes),
    Take,
    Lock(Bytes),
}

fn words(line: &str) -> Act {
    Act::Run(line.split(' ').map(|word| Bytes::from(word.to_owned())).collect())
}

fn batch(world: &World, steps: Vec<Act>) -> Batch {
    Batch { wall_ms: 1_000_000 + world.now / MS, steps, ..Batch::default() }
}

/// Executes a command on a dataset, without a server.
fn read(data: &(Dataset, u64), line: &str) -> String {
    let (mut dataset, now_ms) = data.clone();
    let mut ctx = Context { now_ms, ..Context::default() };
    let said = Batch { steps: vec![words(line)], ..Batch::default() }.run(
        &mut Runner::default(),
        &mut dataset,
        &mut ctx,
    );
    assert!(ctx.writes.is_empty());
    text(said.open())
}

fn text(said: Option<(u8, Bytes)>) -> String {
    String::from_utf8(said.expect("short answers are kept").1.into()).unwrap()
}

/// The last line of an answer, if it is a number.
fn number(answer: &str) -> Option<u64> {
    answer.trim_end().rsplit(['\n', ':']).next().and_then(|line| line.parse().ok())
}

fn value(answer: &str) -> Value {
    if answer == "$-1\r\n" { None } else { Some(number(answer).unwrap()) }
}

impl RedisUser {
    pub(crate) fn new(world: &mut World, client: usize) -> Self {
        world.wake(client, ACT, 0);
        Self { caller: Caller::new(client, world.rng.id()), doing: None, watched: None, waits: 0 }
    }

    pub(crate) const fn is_idle(&self) -> bool {
        self.doing.is_none()
    }

    pub(crate) fn hear(
        &mut self,
        world: &mut World,
        book: &mut RedisHistory,
        word: ClientEvent,
        is_over: bool,
    ) {
        if matches!(word, ClientEvent::Wake(ACT)) {
            if self.doing.is_none() && !is_over {
                self.begin(world, book);
            }
        } else if let Some((call, heard)) = self.caller.hear(world, word)
            && let Some((_, asked, doing)) = self.doing.take_if(|doing| doing.0 == call)
        {
            self.end(world, book, asked, doing, heard);
            let pause = world.rng.pick(&[0, 5 * MS, 50 * MS, 300 * MS]);
            world.wake(self.caller.client, ACT, world.now + pause);
        }
    }

    fn begin(&mut self, world: &mut World, book: &mut RedisHistory) {
        let era = world.now / ERA;
        let key = Bytes::from(format!("key/{era}/{}", world.rng.below(3)));
        let name = String::from_utf8(key.to_vec()).unwrap();
        let new = book.history.new_value();
        let (line, doing) = match world.rng.below(14) {
            0 | 1 => {
                let call = self.caller.read(world, Vec::new(), None);
                self.doing = Some((call, world.now, RedisActivity::Look(key)));
                return;
            }
            2 => (format!("GET {name}"), RedisActivity::Step(key, KeyOperation::Read(None))),
            3 => (
                format!("SET {name} {new}"),
                RedisActivity::Step(key, KeyOperation::Write(Some(new))),
            ),
            4 => (format!("DEL {name}"), RedisActivity::Step(key, KeyOperation::Write(None))),
            5 => (format!("SET {name} {new} NX"), RedisActivity::SetIfFree(key, new)),
            6 => (format!("SET {name} {new} GET"), RedisActivity::Exchange(key, new)),
            7 => (format!("INCR sum/{era}"), RedisActivity::Count(format!("sum/{era}").into())),
            8 => (
                format!("RPUSH queue/{era} {new}"),
                RedisActivity::Push(format!("queue/{era}").into(), new),
            ),
            9 => (format!("LPOP queue/{era}"), RedisActivity::Pop(format!("queue/{era}").into())),
            10 => (
                format!("SET lock/{era} 1 NX PX {LOCKED_MS}"),
                RedisActivity::Lock(format!("lock/{era}").into()),
            ),
            11 | 12 => return self.wait(world, era),
            _ => {
                let Some((key, known, watched)) = self.watched.take() else {
                    return world.wake(self.caller.client, ACT, world.now + MS);
                };
                let name = String::from_utf8(key.to_vec()).unwrap();
                let exec = Act::Exec { watched: vec![watched], len: 1 };
                let steps = vec![exec, words(&format!("SET {name} {new}"))];
                return self.ask(world, steps, RedisActivity::Exec(key, known, new));
            }
        };
        self.ask(world, vec![words(&line)], doing);
    }

    fn ask(&mut self, world: &mut World, steps: Vec<Act>, doing: RedisActivity) {
        world.trace(format_args!("client {} wants {steps:?}", self.caller.client));
        let ask = ClientRequest::RunBatch(batch(world, steps).into());
        let call = self.caller.call(world, ask, Vec::new(), false);
        self.doing = Some((call, world.now, doing));
    }

    fn wait(&mut self, world: &mut World, era: u64) {
        let seconds = world.rng.pick(&["0.05", "1", "5", "0"]);
        let line = format!("BLPOP queue/{era} queue/{} {seconds}", era + 1);
        self.waits += 1;
        let ask =
            ClientRequest::RunBlocking(self.waiting(), batch(world, vec![words(&line)]).into());
        let call = self.caller.call(world, ask, Vec::new(), false);
        self.doing = Some((call, world.now, RedisActivity::Take));
    }

    /// The number under which it waits.
    const fn waiting(&self) -> u64 {
        (self.caller.client as u64) << 32 | self.waits
    }

    fn end(
        &mut self,
        world: &mut World,
        book: &mut RedisHistory,
        asked: Time,
        doing: RedisActivity,
        heard: CallOutcome,
    ) {
        let reply = match heard {
            CallOutcome::Refused => return,
            CallOutcome::Nothing => {
                if matches!(doing, RedisActivity::Take) && world.rng.one_in(2) {
                    // Its server sees that the connection has ended.
                    for server in world.running() {
                        let end = ClientRequest::Unblock(self.waiting(), End::Timeout);
                        world.ask((self.caller.client, u64::MAX), server, end, Vec::new());
                    }
                }
                return book.note_unsure(asked, doing);
            }
            CallOutcome::Reply(reply) => reply,
        };
        let ended = world.now;
        let answer = match reply.answer {
            Ok(ClientResponse::BatchReply(said)) => text(said.open()),
            Ok(ClientResponse::ReadAllowed) => String::new(),
            answer => panic!("Redis was answered {answer:?}"),
        };
        world.trace(format_args!("client {} hears {answer:?}", self.caller.client));
        let sure = |deed| Step { deed, asked, ended, is_sure: true };
        let (key, deed) = match doing {
            RedisActivity::Look(key) => {
                // A cell whose servers do not all know Redis yet has no such data.
                let Some(data) = reply.data.0 else { return };
                let seen = value(&read(&data, &format!("GET {}", String::from_utf8_lossy(&key))));
                let changed = data.0.changed(0, &key, data.1);
                let watched = Watched { db: 0, key: key.clone(), changed };
                self.watched = Some((key.clone(), seen, watched));
                (key, KeyOperation::Read(seen))
            }
            RedisActivity::Step(key, KeyOperation::Read(_)) => {
                (key, KeyOperation::Read(value(&answer)))
            }
            RedisActivity::Step(key, deed) => (key, deed),
            RedisActivity::SetIfFree(key, to) if answer == "+OK\r\n" => {
                (key, KeyOperation::Swap { from: None, to })
            }
            RedisActivity::SetIfFree(key, _) => (key, KeyOperation::NoSwap { from: None }),
            RedisActivity::Exchange(key, to) => {
                (key, KeyOperation::Swap { from: value(&answer), to })
            }
            RedisActivity::Exec(key, from, _) if answer == "*-1\r\n" => {
                (key, KeyOperation::NoSwap { from })
            }
            RedisActivity::Exec(key, from, to) => (key, KeyOperation::Swap { from, to }),
            RedisActivity::Count(key) => {
                let sum = number(&answer).map(u64::cast_signed);
                return book.counters.entry(key).or_default().push(Increment { asked, ended, sum });
            }
            RedisActivity::Push(key, value) => {
                return book.queues.entry(key).or_default().pushed.push((value, true));
            }
            RedisActivity::Pop(key) => {
                return book.queues.entry(key).or_default().popped.extend(value(&answer));
            }
            RedisActivity::Take => {
                assert!(answer == "*-1\r\n" || answer.starts_with("*2\r\n"), "{answer}");
                return book.taken.extend(number(&answer));
            }
            RedisActivity::Lock(key) => {
                if answer == "+OK\r\n" {
                    book.locks.entry(key).or_default().push((asked, ended));
                }
                return;
            }
        };
        book.history.note(&key, sure(deed));
    }
}

impl RedisHistory {
    /// The command may take effect at any time, or never.
    fn note_unsure(&mut self, asked: Time, doing: RedisActivity) {
        let (key, deed) = match doing {
            RedisActivity::Look(_)
            | RedisActivity::Step(_, KeyOperation::Read(_))
            | RedisActivity::Lock(_) => return,
            RedisActivity::Take => return self.unsure_takes += 1,
            RedisActivity::Step(key, deed) => (key, deed),
            RedisActivity::SetIfFree(key, to) => (key, KeyOperation::Swap { from: None, to }),
            RedisActivity::Exec(key, from, to) => (key, KeyOperation::Swap { from, to }),
            RedisActivity::Exchange(key, to) => (key, KeyOperation::Write(Some(to))),
            RedisActivity::Count(key) => {
                let unsure = Increment { asked, ended: NEVER, sum: None };
                return self.counters.entry(key).or_default().push(unsure);
            }
            RedisActivity::Push(key, value) => {
                return self.queues.entry(key).or_default().pushed.push((value, false));
            }
            RedisActivity::Pop(key) => {
                return self.queues.entry(key).or_default().unsure_pops += 1;
            }
        };
        self.history.note(&key, Step { deed, asked, ended: NEVER, is_sure: false });
    }

    pub(crate) fn len(&self) -> (usize, usize) {
        let counts: usize = self.counters.values().map(Vec::len).sum();
        let pushes: usize =
            self.queues.values().map(|queue| queue.pushed.len() + queue.popped.len()).sum();
        (
            self.history.len() + counts + pushes + self.taken.len(),
            self.locks.values().map(Vec::len).sum(),
        )
    }

    /// Panics unless all that was heard can be true, and the cell has it at the end.
    pub(crate) fn check(&mut self, now: Time, data: &(Dataset, u64)) {
        let get = |key: &Bytes| read(data, &format!("GET {}", String::from_utf8_lossy(key)));
        self.history.read_all(now, |key| value(&get(key)));
        self.history.check();
        for (key, counted) in &self.counters {
            let sum = value(&get(key)).unwrap_or_default() as usize;
            let sure = counted.iter().filter(|one| one.sum.is_some()).count();
            assert!((sure..=counted.len()).contains(&sum), "{key:?}: {sum}, {sure} were heard");
            for (one, other) in pairs(counted) {
                let (Some(a), Some(b)) = (one.sum, other.sum) else { continue };
                assert!(a != b && (one.ended >= other.asked || a < b), "{key:?}: {a}, then {b}");
            }
        }
        let mut lost = 0;
        for (key, Queue { pushed, popped, unsure_pops }) in &self.queues {
            let all = read(data, &format!("LRANGE {} 0 -1", String::from_utf8_lossy(key)));
            let is_value = |line: &&str| !line.starts_with(['*', '$']);
            let all = all.lines().filter(is_value).map(|it| it.parse::<u64>().unwrap());
            let all: Vec<u64> = all.chain(popped.iter().copied()).collect();
            let mut missing = 0;
            for &(value, is_sure) in pushed {
                let found = all.iter().chain(&self.taken).filter(|&&other| other == value);
                let times = found.count();
                assert!(times < 2, "{value} is {times} times in {key:?}, or was popped");
                missing += usize::from(times == 0 && is_sure);
            }
            lost += missing.saturating_sub(*unsure_pops);
        }
        let may_be_lost = self.unsure_takes;
        assert!(lost <= may_be_lost, "{lost} are lost from queues, {may_be_lost} may be");
        for (key, held) in &self.locks {
            for (one, other) in pairs(held) {
                let overlaps = one.1 < other.0 + LOCKED_FOR && other.1 < one.0 + LOCKED_FOR;
                assert!(!overlaps, "{key:?} was held twice: {one:?}, {other:?}");
            }
        }
    }
}

/// Each with each other, in both orders.
fn pairs<T>(all: &[T]) -> impl Iterator<Item = (&T, &T)> {
    let indices = (0..all.len()).flat_map(|a| (0..all.len()).map(move |b| (a, b)));
    indices.filter(|(a, b)| a != b).map(|(a, b)| (&all[a], &all[b]))
}
