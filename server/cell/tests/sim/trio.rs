//! A cell of three servers in which little goes wrong, and one client.

use std::collections::BTreeMap;

use bytes::Bytes;
use rumormill_coord::ServerId;
use rumormill_coord::cell::request::{ClientRequest, ClientResponse, RequestError};
use rumormill_coord::command::{Command, Condition, Op};

use super::rng::{MS, SECOND, Time};
use super::world::{ClientEvent, Reply, World, WorldEvent};

/// A cell of three servers, and one client.
pub(crate) struct Trio {
    pub(crate) world: World,
    calls: u64,
    answers: BTreeMap<u64, (Result<ClientResponse, RequestError>, Time)>,
}

impl Trio {
    pub(crate) fn new(seed: u64) -> Self {
        Self::with(seed, 1 << 20)
    }

    pub(crate) fn with(seed: u64, snapshot_after: usize) -> Self {
        let mut cell = Self::without_servers(seed);
        for index in 0..3 {
            cell.world.add_server(format!("server-{index}").into(), 3, snapshot_after, 0);
        }
        cell.run(5 * SECOND, World::is_formed);
        cell
    }

    pub(crate) fn without_servers(seed: u64) -> Self {
        let world = World::new(seed, super::number("COORD_SEED").is_some());
        Self { world, calls: 0, answers: BTreeMap::new() }
    }

    pub(crate) fn run(&mut self, within: Time, is_so: impl FnMut(&World) -> bool) {
        self.run_with_step(within, 10 * MS, is_so);
    }

    /// Like [`run`](Self::run), for conditions that hold only for a moment.
    pub(crate) fn run_by_steps(&mut self, within: Time, is_so: impl FnMut(&World) -> bool) {
        self.run_with_step(within, MS / 10, is_so);
    }

    fn run_with_step(&mut self, within: Time, step: Time, mut is_so: impl FnMut(&World) -> bool) {
        let until = self.world.now + within;
        while !is_so(&self.world) {
            assert!(self.world.now < until, "it does not happen: {}", self.world.describe());
            self.world.next(self.world.now + step);
        }
    }

    pub(crate) fn wait(&mut self, duration: Time) {
        let until = self.world.now + duration;
        while self.world.next(until).is_some() {}
    }

    pub(crate) fn begin(&mut self, server: ServerId, ask: ClientRequest) -> u64 {
        self.calls += 1;
        self.world.ask((0, self.calls), server, ask, Vec::new());
        self.calls
    }

    /// The answer, and when it came.
    pub(crate) fn answer(&mut self, call: u64) -> (Result<ClientResponse, RequestError>, Time) {
        let until = self.world.now + 10 * SECOND;
        loop {
            if let Some(answer) = self.answers.remove(&call) {
                return answer;
            }
            let happened = self.world.next(until).expect("there is an answer");
            if let WorldEvent::Client(_, ClientEvent::Reply(Reply { call, answer, .. })) = happened
            {
                self.answers.insert(call, (answer, self.world.now));
            }
        }
    }

    pub(crate) fn ask(
        &mut self,
        server: ServerId,
        ask: ClientRequest,
    ) -> Result<ClientResponse, RequestError> {
        let call = self.begin(server, ask);
        self.answer(call).0
    }

    pub(crate) fn cut_off(&mut self, server: ServerId, duration: Time) {
        let until = self.world.now + duration;
        for other in self.world.running() {
            self.world.network.cut.insert((server, other), until);
            self.world.network.cut.insert((other, server), until);
        }
    }

    /// It never comes back.
    pub(crate) fn lose(&mut self, server: ServerId) {
        self.world.stop(server);
        self.world.servers.get_mut(&server).unwrap().is_gone = true;
    }

    pub(crate) fn restart(&mut self, server: ServerId) {
        self.world.stop(server);
        self.world.start_at(server, self.world.now);
    }

    /// The leader, and the others.
    pub(crate) fn servers(&self) -> (ServerId, Vec<ServerId>) {
        let leader = self.world.leader().unwrap();
        let others = self.world.running().into_iter().filter(|&server| server != leader);
        (leader, others.collect())
    }
}

pub(crate) fn put(key: &'static str) -> ClientRequest {
    put_value(key, Bytes::new())
}

pub(crate) fn put_value(key: &'static str, value: Bytes) -> ClientRequest {
    let (key, condition, owner) = (key.into(), Condition::Always, None);
    ClientRequest::Change(
        Command::Txn(vec![Op::Set { key, value, flags: None, condition, owner }]),
        None,
    )
}
