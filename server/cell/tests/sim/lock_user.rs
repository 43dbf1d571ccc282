//! Clients that hold locks for a while, by their own clocks, and what they all must never see.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use rumormill_coord::cell::request::{AwaitedChange, ClientRequest, ClientResponse, Topic};
use rumormill_coord::command::{
    self, Command, Ending, LockMode, Op, Outcome, Refusal, SessionId, SessionSpec, Token,
};

use super::caller::{ACT, CallOutcome, Caller};
use super::rng::{Clock, MS, SECOND, Time};
use super::world::{ClientEvent, Reply, World};

/// History of all holders, and the resources that the locks protect.
#[derive(Default)]
pub(crate) struct LockHistory {
    holds: Vec<Hold>,
    resources: BTreeMap<Bytes, Resource>,
}

/// A client was sure that it held a lock.
#[derive(Clone, Debug)]
struct Hold {
    client: usize,
    key: Bytes,
    mode: LockMode,
    token: Token,
    /// Value that the client wrote under the lock, if any.
    value: Option<Bytes>,
    from: Time,
    until: Time,
    /// Set if the session expired, so that the lock delay applies.
    free_for: Time,
}

/// Refuses tokens that are older than what it has seen.
#[derive(Default)]
struct Resource {
    written: Token,
    read: Token,
}

impl LockHistory {
    /// Records a holder's access to the protected resource.
    fn use_resource(&mut self, hold: usize) {
        let Hold { key, mode, token, .. } = &self.holds[hold];
        let resource = self.resources.entry(key.clone()).or_default();
        let is_let_in = match mode {
            LockMode::Write => *token >= resource.written && *token > resource.read,
            LockMode::Read => *token > resource.written,
        };
        assert!(is_let_in, "a holder is refused: {:?}", self.holds[hold]);
        match mode {
            LockMode::Write => resource.written = *token,
            LockMode::Read => resource.read = resource.read.max(*token),
        }
    }

    /// Checks that a holder reads back its own value.
    fn read_own_word(&self, hold: usize, session: SessionId, world: &World) {
        let Hold { key, mode, token, value, .. } = &self.holds[hold];
        let (Some(value), LockMode::Write) = (value, mode) else { return };
        let record = world.last_state().and_then(|state| state.get(key));
        if let Some(record) = record.filter(|record| record.holders == [(session, *token)]) {
            assert_eq!(record.value, value, "somebody wrote under a lock: {:?}", self.holds[hold]);
        }
    }

    /// A session ends, and nobody says so.
    fn fall_silent(&mut self, session: &Session) {
        if let LockActivity::Hold { hold, .. } = session.doing {
            self.holds[hold].until = session.sure_until;
            self.holds[hold].free_for = session.spec.lock_delay.as_micros() as Time;
        }
    }

    /// Panics if somebody held a lock beside one who wrote, or got it too early.
    pub(crate) fn check(&self) {
        for (index, first) in self.holds.iter().enumerate() {
            for second in &self.holds[index + 1..] {
                let both_read = first.mode == LockMode::Read && second.mode == LockMode::Read;
                if first.key != second.key || both_read {
                    continue;
                }
                let (first, second) =
                    if first.from <= second.from { (first, second) } else { (second, first) };
                let was_alone = first.mode == LockMode::Write;
                let free_for = if was_alone { first.free_for } else { 0 };
                assert!(
                    first.until + free_for <= second.from && first.token < second.token,
                    "clients {} and {} held one lock:\n{first:?}\n{second:?}",
                    first.client,
                    second.client
                );
            }
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.holds.len()
    }
}

pub(crate) struct LockUser {
    caller: Caller,
    clock: Clock,
    /// Name of the client's machine. It changes after each crash.
    node: Bytes,
    session: Option<Session>,
}

struct Session {
    id: SessionId,
    spec: SessionSpec,
    /// The client is sure until then that the session lives.
    sure_until: Time,
    /// Remaining percentage of the TTL at which the client renews.
    renews_at: u64,
    renewal: Option<(u64, Time)>,
    doing: LockActivity,
    /// Last value that the client tried to write under a lock.
    value: Option<Bytes>,
}

enum LockActivity {
    Open {
        call: u64,
        asked: Time,
    },
    Rest {
        until: Time,
    },
    Acquire {
        call: u64,
        key: Bytes,
        mode: LockMode,
    },
    /// Queued for the lock, until a timeout.
    Wait {
        call: u64,
        key: Bytes,
        mode: LockMode,
        until: Time,
    },
    StopWaiting {
        call: u64,
        key: Bytes,
        mode: LockMode,
    },
    Hold {
        hold: usize,
        until: Time,
    },
    Release {
        call: u64,
    },
    Close {
        call: u64,
    },
}

impl LockUser {
    pub(crate) fn new(world: &mut World, client: usize) -> Self {
        world.wake(client, ACT, 0);
        let clock = Clock::new(&mut world.rng);
        Self { caller: Caller::new(client, 0), clock, node: Bytes::new(), session: None }
    }

    pub(crate) const fn is_idle(&self) -> bool {
        self.session.is_none()
    }

    pub(crate) fn hear(
        &mut self,
        world: &mut World,
        book: &mut LockHistory,
        word: ClientEvent,
        is_over: bool,
    ) {
        if let Some(session) = self.session.take_if(|session| session.sure_until <= world.now) {
            world.trace(format_args!("client {} is unsure of its session", self.caller.client));
            book.fall_silent(&session);
        }
        if !matches!(word, ClientEvent::Wake(ACT)) {
            if let Some((call, heard)) = self.caller.hear(world, word) {
                self.on_heard(world, book, call, heard);
            }
            return;
        }
        let mut wake_at = world.now + world.rng.between(10 * MS, 100 * MS);
        if self.session.is_none() {
            if !is_over {
                self.open(world);
            }
        } else if world.rng.one_in(200) && !is_over {
            wake_at = self.die(world, book);
        } else {
            self.renew(world);
            self.go_on(world, book, is_over);
        }
        world.wake(self.caller.client, ACT, wake_at);
    }

    fn open(&mut self, world: &mut World) {
        if self.node.is_empty() {
            self.node = format!("client-{}-{}", self.caller.client, world.now).into();
            world.clients.insert(self.node.clone());
        }
        let rng = &mut world.rng;
        let id = SessionId(rng.id());
        let ttl = Duration::from_millis(rng.pick(&[400, 1_000, 2_000, 4_000]));
        let renews_at = rng.pick(&[70, 40, 10]);
        let ends_with_node = rng.one_in(3);
        let spec = SessionSpec {
            name: Bytes::new(),
            node: self.node.clone(),
            ends_with_node,
            ttl: (!ends_with_node || rng.one_in(2)).then_some(ttl),
            lock_delay: Duration::from_millis(rng.pick(&[0, 0, 3_000])),
            deletes_locked: rng.one_in(4),
        };
        self.caller.begin_anew(id.0);
        let call = self.caller.change(world, Command::OpenSession(id, spec.clone()));
        let doing = LockActivity::Open { call, asked: world.now };
        let (sure_until, renewal, value) = (Time::MAX, None, None);
        self.session = Some(Session { id, spec, sure_until, renews_at, renewal, doing, value });
    }

    /// The client's machine is gone for a while, and with it all that it knew.
    fn die(&mut self, world: &mut World, book: &mut LockHistory) -> Time {
        world.trace(format_args!("client {} dies", self.caller.client));
        world.clients.remove(&core::mem::take(&mut self.node));
        if let Some(mut session) = self.session.take() {
            session.sure_until = world.now;
            book.fall_silent(&session);
        }
        self.caller.begin_anew(0);
        world.now + world.rng.between(SECOND, 10 * SECOND)
    }

    fn renew(&mut self, world: &mut World) {
        let Some(session) = &mut self.session else { return };
        let Some(ttl) = session.spec.ttl else { return };
        let is_due =
            session.sure_until < world.now + self.clock.really(ttl) * session.renews_at / 100;
        if is_due && session.renewal.is_none() {
            let call =
                self.caller.call(world, ClientRequest::RenewSession(session.id), Vec::new(), true);
            session.renewal = Some((call, world.now));
        }
    }

    /// Takes the client's next step when its timer fires.
    fn go_on(&mut self, world: &mut World, book: &mut LockHistory, is_over: bool) {
        let Some(session) = &mut self.session else { return };
        let (id, now) = (session.id, world.now);
        session.doing = match &session.doing {
            LockActivity::Rest { until } if is_over || *until <= now && world.rng.one_in(10) => {
                return self.close(world);
            }
            LockActivity::Rest { until } if *until <= now => {
                let key = Bytes::from(format!("lock/{}", world.rng.below(2)));
                let mode = world.rng.pick(&[LockMode::Write, LockMode::Write, LockMode::Read]);
                let waits = world.rng.one_in(2);
                let value = world.rng.one_in(2).then(|| self.node.clone());
                session.value.clone_from(&value);
                let step =
                    Op::Acquire { key: key.clone(), session: id, mode, waits, value, flags: None };
                let call = self.caller.change(world, Command::Txn(vec![step]));
                LockActivity::Acquire { call, key, mode }
            }
            LockActivity::Wait { key, mode, until, .. } if *until <= now || is_over => {
                let (key, mode) = (key.clone(), *mode);
                let command = Command::StopWaiting { key: key.clone(), session: id };
                LockActivity::StopWaiting { call: self.caller.change(world, command), key, mode }
            }
            LockActivity::Hold { hold, until } => {
                book.use_resource(*hold);
                book.read_own_word(*hold, id, world);
                if now < *until && !is_over {
                    return;
                }
                let key = book.holds[*hold].key.clone();
                book.holds[*hold].until = now;
                let step = Op::Release { key, session: id, value: None, flags: None };
                LockActivity::Release { call: self.caller.change(world, Command::Txn(vec![step])) }
            }
            _ => return,
        };
    }

    fn close(&mut self, world: &mut World) {
        if let Some(session) = &mut self.session {
            let command = Command::EndSession(session.id, Ending::Closed);
            session.doing = LockActivity::Close { call: self.caller.change(world, command) };
        }
    }

    fn on_heard(
        &mut self,
        world: &mut World,
        book: &mut LockHistory,
        call: u64,
        heard: CallOutcome,
    ) {
        let Some(session) = &mut self.session else { return };
        if let Some((_, asked)) = session.renewal.take_if(|(renewal, _)| *renewal == call) {
            let is_closing = matches!(session.doing, LockActivity::Close { .. });
            if let CallOutcome::Reply(reply) = heard
                && !is_closing
            {
                assert_eq!(
                    reply.answer,
                    Ok(ClientResponse::Renewed(true)),
                    "a session ended too early"
                );
                let ttl = session.spec.ttl.unwrap_or_default();
                session.sure_until = session.sure_until.max(asked + self.clock.really(ttl));
                if let LockActivity::Hold { hold, .. } = session.doing {
                    book.holds[hold].until = session.sure_until;
                }
            }
            return;
        }
        let is_awaited = match &session.doing {
            LockActivity::Open { call: awaited, .. }
            | LockActivity::Acquire { call: awaited, .. }
            | LockActivity::Wait { call: awaited, .. }
            | LockActivity::StopWaiting { call: awaited, .. }
            | LockActivity::Release { call: awaited }
            | LockActivity::Close { call: awaited } => *awaited == call,
            LockActivity::Rest { .. } | LockActivity::Hold { .. } => false,
        };
        if !is_awaited {
            return;
        }
        let is_wait = matches!(session.doing, LockActivity::Wait { .. });
        if !is_wait {
            self.caller.goes_on();
        }
        match heard {
            CallOutcome::Reply(reply) => self.on_reply(world, book, reply),
            _ if is_wait => self.look(world, None),
            // The session may be queued or hold the lock without the client knowing.
            _ => self.close(world),
        }
    }

    fn on_reply(&mut self, world: &mut World, book: &mut LockHistory, reply: Reply) {
        let (client, now) = (self.caller.client, world.now);
        let Some(session) = &mut self.session else { return };
        let rest = LockActivity::Rest { until: now + world.rng.pick(&[0, 100 * MS, SECOND]) };
        let (key, mode) = match &session.doing {
            LockActivity::Open { asked, .. } => {
                let lives = session.spec.ttl.map(|ttl| asked + self.clock.really(ttl));
                session.sure_until = lives.unwrap_or(Time::MAX);
                session.doing = rest;
                if session.sure_until <= now {
                    self.session = None;
                    return;
                }
                assert_eq!(reply.answer, Ok(ClientResponse::Changed(Outcome::Done(vec![]))));
                return;
            }
            LockActivity::Close { .. } => {
                self.session = None;
                return;
            }
            LockActivity::Acquire { key, mode, .. }
            | LockActivity::Wait { key, mode, .. }
            | LockActivity::StopWaiting { key, mode, .. } => (key.clone(), *mode),
            LockActivity::Release { .. } => {
                let released = Outcome::Done(vec![command::Answer::Ok]);
                assert_eq!(reply.answer, Ok(ClientResponse::Changed(released)), "client {client}");
                session.doing = rest;
                return;
            }
            LockActivity::Rest { .. } | LockActivity::Hold { .. } => return,
        };
        let granted = match reply.answer {
            Ok(ClientResponse::ReadAllowed) => {
                let holders = reply.records[0].iter().flat_map(|record| &record.holders);
                let token = holders.filter(|(id, _)| *id == session.id).map(|(_, token)| *token);
                let Some(token) = token.last() else {
                    let news = AwaitedChange { topic: Topic::Key(key), after: reply.applied };
                    return self.look(world, Some(news));
                };
                Some(token)
            }
            Ok(ClientResponse::Changed(Outcome::Done(answers))) => match answers[..] {
                [command::Answer::Granted(token)] => Some(token),
                [command::Answer::Waits] => {
                    let until = now + world.rng.between(100 * MS, 6 * SECOND);
                    session.doing = LockActivity::Wait { call: 0, key, mode, until };
                    return self.look(world, None);
                }
                _ => None,
            },
            Ok(ClientResponse::Changed(Outcome::Refused(refusals))) => {
                assert_eq!(refusals, [(0, Refusal::Locked)], "client {client}");
                None
            }
            answer => panic!("client {client} wanted a lock and was answered {answer:?}"),
        };
        session.doing = rest;
        if let Some(token) = granted {
            world.trace(format_args!(
                "client {client} holds {key:?} to {mode:?} with token {token}"
            ));
            let (until, value) = (session.sure_until, session.value.take());
            let hold = Hold { client, key, mode, token, value, from: now, until, free_for: 0 };
            book.holds.push(hold);
            let until = now + world.rng.between(0, 2 * SECOND);
            session.doing = LockActivity::Hold { hold: book.holds.len() - 1, until };
        }
    }

    /// Checks whether the lock was granted: now, or after the next change.
    fn look(&mut self, world: &mut World, news: Option<AwaitedChange>) {
        if let Some(Session { doing: LockActivity::Wait { call, key, .. }, .. }) = &mut self.session
        {
            *call = self.caller.read(world, vec![key.clone()], news);
        }
    }
}
