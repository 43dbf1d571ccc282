//! Random requests, done by the state and by a model that is too simple to be wrong in the same
//! way: it copies everything before each transaction, and looks at everything after each entry.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use rumormill_coord::command::{
    Answer, Command, Condition, Ending, LockMode, Op, Outcome, Record, Refusal, SessionId,
    SessionSpec, Ticket, Timer, Token,
};

#[derive(Clone, Debug, Default)]
pub(crate) struct Model {
    pub(crate) now: u64,
    pub(crate) keys: BTreeMap<Bytes, Record>,
    /// All that wait, for whatever lock, the first first.
    pub(crate) line: Vec<Waiting>,
    delays: BTreeMap<Bytes, (u64, Duration)>,
    pub(crate) sessions: BTreeMap<SessionId, SessionSpec>,
    ended: BTreeSet<SessionId>,
    /// Modify index of each key, including deleted keys.
    pub(crate) changes: BTreeMap<Bytes, u64>,
    replies: BTreeMap<(u128, u64), Outcome>,
    confirmed: BTreeMap<u128, u64>,
}

#[derive(Clone, Debug)]
pub(crate) struct Waiting {
    pub(crate) key: Bytes,
    pub(crate) session: SessionId,
    mode: LockMode,
    value: Option<Bytes>,
    flags: Option<u64>,
}

impl Model {
    pub(crate) fn ask(&mut self, ticket: Option<Ticket>, command: &Command) -> Outcome {
        self.now += 1;
        let Some(Ticket { asker, number, done }) = ticket else {
            return self.run(command);
        };
        if self.ended.contains(&SessionId(asker)) || number <= done {
            return Outcome::Forgotten;
        }
        // Who was never answered has nothing to confirm yet.
        let confirmed = self.confirmed.entry(asker).or_default();
        *confirmed = done.max(*confirmed);
        if number <= *confirmed {
            return Outcome::Forgotten;
        }
        if let Some(outcome) = self.replies.get(&(asker, number)) {
            return outcome.clone();
        }
        let outcome = self.run(command);
        self.replies.insert((asker, number), outcome.clone());
        outcome
    }

    fn run(&mut self, command: &Command) -> Outcome {
        let refused = |refusal| Outcome::Refused(vec![(0, refusal)]);
        let mut answers = Vec::new();
        match command {
            Command::Txn(ops) => {
                let before = self.clone();
                let mut taken = BTreeSet::new();
                let mut refusals = Vec::new();
                for (index, op) in ops.iter().enumerate() {
                    match self.step(op, &mut taken) {
                        Ok(answer) => answers.push(answer),
                        Err(refusal) => refusals.push((index, refusal)),
                    }
                }
                if !refusals.is_empty() {
                    *self = before;
                    return Outcome::Refused(refusals);
                }
            }
            Command::OpenSession(id, _) if self.sessions.contains_key(id) => {
                return refused(Refusal::SessionExists);
            }
            Command::OpenSession(id, _) if self.ended.contains(id) => {
                return refused(Refusal::NoSession);
            }
            Command::OpenSession(id, spec) => drop(self.sessions.insert(*id, spec.clone())),
            Command::EndSession(id, _) if !self.sessions.contains_key(id) => {
                return refused(Refusal::NoSession);
            }
            Command::EndSession(id, ending) => self.end(*id, *ending),
            Command::StopWaiting { key, session } => {
                self.line.retain(|waiting| (&waiting.key, waiting.session) != (key, *session));
                answers.extend(self.hold(key, *session).map(|(token, _)| Answer::Granted(token)));
            }
            Command::TimerExpired(Timer::Session(id)) => {
                if self.sessions.get(id).is_some_and(|spec| spec.ttl.is_some()) {
                    self.end(*id, Ending::Expired);
                }
            }
            Command::TimerExpired(Timer::LockDelay { key, since }) => {
                if self.delays.get(key).is_some_and(|delay| delay.0 == *since) {
                    self.delays.remove(key);
                }
            }
            Command::RaiseVersion(_) | Command::RedisWrites(_) | Command::StoreScript(_) => {}
            Command::Dated { .. } | Command::RaiseTokens(_) | Command::ClockLag(_) => {
                unreachable!("the model draws no commands of later levels")
            }
        }
        self.let_in();
        Outcome::Done(answers)
    }

    fn step(&mut self, op: &Op, taken: &mut BTreeSet<Bytes>) -> Result<Answer, Refusal> {
        match op {
            Op::Get(key) => {
                return Ok(Answer::Records(self.record(key).into_iter().collect()));
            }
            Op::List(prefix) => {
                let keys = self.keys.keys().filter(|key| key.starts_with(prefix));
                return Ok(Answer::Records(keys.filter_map(|key| self.record(key)).collect()));
            }
            Op::Check(key, condition) => self.check(key, *condition)?,
            Op::CheckSession(id) => self.alive(*id)?,
            Op::Set { key, value, flags, condition, owner } => {
                self.check(key, *condition)?;
                owner.map_or(Ok(()), |owner| self.alive(owner))?;
                self.store(key, Some(value), *flags);
                let record = self.keys.get_mut(key).unwrap();
                record.owner = owner.or(record.owner);
                let record = Record { value: Bytes::new(), ..self.record(key).unwrap() };
                return Ok(Answer::Records(vec![record]));
            }
            Op::Delete(key, Condition::Modified(_)) if !self.keys.contains_key(key) => {}
            Op::Delete(key, condition) => {
                self.check(key, *condition)?;
                self.delete(key);
            }
            Op::DeleteTree(prefix) => {
                for key in self.keys.clone().keys().filter(|key| key.starts_with(prefix)) {
                    self.delete(key);
                }
            }
            Op::Acquire { key, session, mode, waits, value, flags } => {
                self.alive(*session)?;
                if !taken.insert(key.clone()) {
                    return Err(Refusal::TakenTwice);
                }
                let (key, session, mode) = (key.clone(), *session, *mode);
                let (value, flags) = (value.clone(), *flags);
                let waiting = Waiting { key, session, mode, value, flags };
                return self.acquire(waiting, *waits);
            }
            Op::Release { key, session, value, flags } => {
                self.hold(key, *session).ok_or(Refusal::NotHeld)?;
                self.let_go(key, *session);
                self.store(key, value.as_ref(), *flags);
            }
        }
        Ok(Answer::Ok)
    }

    fn acquire(&mut self, wish: Waiting, waits: bool) -> Result<Answer, Refusal> {
        let is_wanted = self.line.iter().any(|waiting| waiting.key == wish.key);
        if let Some((token, mode)) = self.hold(&wish.key, wish.session) {
            let record = &self.keys[&wish.key];
            if mode == LockMode::Read && wish.mode == LockMode::Write {
                let is_delayed = self.delays.contains_key(&wish.key);
                if record.holders.len() > 1 || is_wanted || is_delayed {
                    return Err(Refusal::Locked);
                }
                self.store(&wish.key, wish.value.as_ref(), wish.flags);
                let record = self.keys.get_mut(&wish.key).unwrap();
                record.lock = Some(LockMode::Write);
                record.holders = vec![(wish.session, self.now)];
                return Ok(Answer::Granted(self.now));
            }
            let is_as_wanted = wish.value.as_ref().is_none_or(|value| *value == record.value)
                && wish.flags.is_none_or(|flags| flags == record.flags);
            if !is_as_wanted {
                self.store(&wish.key, wish.value.as_ref(), wish.flags);
            }
            return Ok(Answer::Granted(token));
        }
        if !is_wanted && self.is_open(&wish.key, wish.mode) {
            self.grant(&wish);
            return Ok(Answer::Granted(self.now));
        }
        if !waits {
            return Err(Refusal::Locked);
        }
        let is_same = |old: &&mut Waiting| (&old.key, old.session) == (&wish.key, wish.session);
        match self.line.iter_mut().find(is_same) {
            Some(old) => *old = wish,
            None => self.line.push(wish),
        }
        Ok(Answer::Waits)
    }

    fn end(&mut self, id: SessionId, ending: Ending) {
        let spec = self.sessions.remove(&id).unwrap();
        self.ended.insert(id);
        self.replies.retain(|(asker, _), _| *asker != id.0);
        self.line.retain(|waiting| waiting.session != id);
        for (key, record) in self.keys.clone() {
            let hold = self.hold(&key, id);
            if hold.is_some() {
                self.let_go(&key, id);
                self.store(&key, None, None);
                if ending != Ending::Closed && spec.lock_delay > Duration::ZERO {
                    let before = self.delays.get(&key).map_or(Duration::ZERO, |delay| delay.1);
                    self.delays.insert(key.clone(), (self.now, before.max(spec.lock_delay)));
                }
            }
            let was_written = hold.is_some_and(|(_, mode)| mode == LockMode::Write);
            if record.owner == Some(id) || (spec.deletes_locked && was_written) {
                self.delete(&key);
            }
        }
    }

    /// Lets in whoever is first for its key and finds room.
    fn let_in(&mut self) {
        let is_first = |line: &[Waiting], index: usize| {
            line[..index].iter().all(|before| before.key != line[index].key)
        };
        let next = |model: &Self| {
            (0..model.line.len()).find(|&index| {
                let waiting = &model.line[index];
                is_first(&model.line, index) && model.is_open(&waiting.key, waiting.mode)
            })
        };
        while let Some(index) = next(self) {
            let waiting = self.line.remove(index);
            self.grant(&waiting);
        }
    }

    fn is_open(&self, key: &Bytes, mode: LockMode) -> bool {
        let held = self.keys.get(key).and_then(|record| record.lock);
        let has_room = held.is_none() || (held, mode) == (Some(LockMode::Read), LockMode::Read);
        has_room && !self.delays.contains_key(key)
    }

    fn grant(&mut self, wish: &Waiting) {
        self.store(&wish.key, wish.value.as_ref(), wish.flags);
        let record = self.keys.get_mut(&wish.key).unwrap();
        record.lock_count += u64::from(record.lock.is_none());
        record.lock = Some(wish.mode);
        record.holders.push((wish.session, self.now));
        record.holders.sort_unstable();
    }

    fn hold(&self, key: &Bytes, id: SessionId) -> Option<(Token, LockMode)> {
        let record = self.keys.get(key)?;
        let (_, token) = record.holders.iter().find(|(holder, _)| *holder == id)?;
        Some((*token, record.lock?))
    }

    fn let_go(&mut self, key: &Bytes, id: SessionId) {
        let record = self.keys.get_mut(key).unwrap();
        record.holders.retain(|(holder, _)| *holder != id);
        if record.holders.is_empty() {
            record.lock = None;
        }
    }

    fn store(&mut self, key: &Bytes, value: Option<&Bytes>, flags: Option<u64>) {
        let new = || Record {
            key: key.clone(),
            value: Bytes::new(),
            flags: 0,
            created: self.now,
            modified: 0,
            lock_count: 0,
            lock: None,
            holders: vec![],
            waiting: 0,
            owner: None,
        };
        let record = self.keys.entry(key.clone()).or_insert_with(new);
        record.value = value.unwrap_or(&record.value).clone();
        record.flags = flags.unwrap_or(record.flags);
        record.modified = self.now;
        self.changes.insert(key.clone(), self.now);
    }

    fn delete(&mut self, key: &Bytes) {
        if self.keys.remove(key).is_some() {
            self.changes.insert(key.clone(), self.now);
        }
    }

    pub(crate) fn record(&self, key: &Bytes) -> Option<Record> {
        let waiting = self.line.iter().filter(|waiting| waiting.key == *key).count();
        Some(Record { waiting, ..self.keys.get(key)?.clone() })
    }

    fn alive(&self, id: SessionId) -> Result<(), Refusal> {
        self.sessions.get(&id).map(|_| ()).ok_or(Refusal::NoSession)
    }

    fn check(&self, key: &Bytes, condition: Condition) -> Result<(), Refusal> {
        let record = self.keys.get(key);
        let changed_unless = |holds| if holds { Ok(()) } else { Err(Refusal::Changed) };
        let held_if = |holds: &dyn Fn(&(SessionId, Token)) -> bool| {
            let is_held = record.is_some_and(|record| record.holders.iter().any(holds));
            if is_held { Ok(()) } else { Err(Refusal::NotHeld) }
        };
        match condition {
            Condition::Always => Ok(()),
            Condition::Absent => changed_unless(record.is_none()),
            Condition::Present => changed_unless(record.is_some()),
            Condition::Modified(at) => changed_unless(record.is_some_and(|r| r.modified == at)),
            Condition::HeldBy(id) => held_if(&|(holder, _)| *holder == id),
            Condition::Token(token) => held_if(&|(_, held)| *held == token),
        }
    }

    pub(crate) fn timers(&self) -> BTreeMap<Timer, Duration> {
        let sessions = self.sessions.iter().filter_map(|(&id, spec)| Some((id, spec.ttl?)));
        let sessions = sessions.map(|(id, ttl)| (Timer::Session(id), ttl));
        let delays = self.delays.iter().map(|(key, &(since, duration))| {
            (Timer::LockDelay { key: key.clone(), since }, duration)
        });
        sessions.chain(delays).collect()
    }
}
