//! Retries of simulated clients, at one server after the other.

use std::collections::BTreeMap;

use bytes::Bytes;
use rumormill_coord::ServerId;
use rumormill_coord::cell::request::{AwaitedChange, ClientRequest, Freshness, RequestError};
use rumormill_coord::command::{Command, Ticket};

use super::rng::{MS, SECOND, Time};
use super::world::{ClientEvent, Reply, World};

/// The word by which a client wakes itself.
pub(crate) const ACT: u64 = 0;

/// A request without a response yet.
pub(crate) struct Caller {
    pub(crate) client: usize,
    /// Under which it counts its changes.
    pub(crate) asker: u128,
    changes: u64,
    /// Number up to which the client has all responses, or no longer needs them.
    done: u64,
    calls: u64,
    open: BTreeMap<u64, Call>,
}

struct Call {
    ask: ClientRequest,
    reads: Vec<Bytes>,
    give_up_at: Time,
    /// Asking twice does no harm.
    may_repeat: bool,
}

/// Result of a call.
pub(crate) enum CallOutcome {
    Reply(Reply),
    /// The client waits no longer. What it wanted may happen all the same.
    Nothing,
    /// It did not happen, and will not.
    Refused,
}

impl Caller {
    pub(crate) const fn new(client: usize, asker: u128) -> Self {
        Self { client, asker, changes: 0, done: 0, calls: 0, open: BTreeMap::new() }
    }

    /// The client has another name from now on, and has asked nothing.
    pub(crate) fn begin_anew(&mut self, asker: u128) {
        (self.asker, self.changes, self.done) = (asker, 0, 0);
        self.open.clear();
    }

    /// Asks for a change that happens once, however often it is sent.
    pub(crate) fn change(&mut self, world: &mut World, command: Command) -> u64 {
        self.changes += 1;
        let ticket = Ticket { asker: self.asker, number: self.changes, done: self.done };
        self.call(world, ClientRequest::Change(command, Some(ticket)), Vec::new(), true)
    }

    /// Asks for a change once, because the second time it would happen again.
    pub(crate) fn change_once(&mut self, world: &mut World, command: Command) -> u64 {
        self.call(world, ClientRequest::Change(command, None), Vec::new(), false)
    }

    /// The client has asked for one change at a time, and goes on.
    pub(crate) const fn goes_on(&mut self) {
        self.done = self.changes;
    }

    pub(crate) fn read(
        &mut self,
        world: &mut World,
        keys: Vec<Bytes>,
        until: Option<AwaitedChange>,
    ) -> u64 {
        self.call(world, ClientRequest::Read { freshness: Freshness::Agreed, until }, keys, true)
    }

    pub(crate) fn call(
        &mut self,
        world: &mut World,
        ask: ClientRequest,
        reads: Vec<Bytes>,
        may_repeat: bool,
    ) -> u64 {
        self.calls += 1;
        let give_up_at = world.now + world.rng.between(2 * SECOND, 8 * SECOND);
        self.open.insert(self.calls, Call { ask, reads, give_up_at, may_repeat });
        self.send(world, self.calls);
        self.calls
    }

    fn send(&self, world: &mut World, number: u64) {
        let call = &self.open[&number];
        let servers: Vec<ServerId> = world.running();
        if !servers.is_empty() {
            let server = world.rng.pick(&servers);
            world.ask((self.client, number), server, call.ask.clone(), call.reads.clone());
        }
        let again_at = world.now + world.rng.between(300 * MS, 2 * SECOND);
        let wake_at = if call.may_repeat { again_at } else { call.give_up_at };
        world.wake(self.client, number, wake_at.min(call.give_up_at));
    }

    /// Takes a word, and tells what became of a call if that is over.
    pub(crate) fn hear(
        &mut self,
        world: &mut World,
        word: ClientEvent,
    ) -> Option<(u64, CallOutcome)> {
        let number = match &word {
            ClientEvent::Wake(number) => *number,
            ClientEvent::Reply(reply) => reply.call,
        };
        let call = self.open.get(&number)?;
        let heard = match word {
            ClientEvent::Wake(_) if call.give_up_at <= world.now => CallOutcome::Nothing,
            ClientEvent::Wake(_) => {
                self.send(world, number);
                return None;
            }
            ClientEvent::Reply(Reply { answer: Err(_), .. }) if call.may_repeat => return None,
            ClientEvent::Reply(Reply {
                answer: Err(RequestError::NoMajority | RequestError::LeftBehind),
                ..
            }) => CallOutcome::Nothing,
            ClientEvent::Reply(Reply { answer: Err(_), .. }) => CallOutcome::Refused,
            ClientEvent::Reply(reply) => CallOutcome::Reply(reply),
        };
        self.open.remove(&number);
        Some((number, heard))
    }
}
