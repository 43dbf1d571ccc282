//! Regression tests for ChubbyGo's bugs that need several servers.

use rumormill_coord::ServerId;
use rumormill_coord::cell::request::{ClientRequest, ClientResponse};
use rumormill_coord::command::LockMode::Write;
use rumormill_coord::command::{self, Command, Op, Outcome, SessionId, SessionSpec};

use super::rng::{MS, SECOND, Time};
use super::trio::Trio;
use super::world::World;
use crate::state::cell::{bytes, lock, release, set, spec, try_lock};

const SESSION: SessionId = SessionId(1);

impl Trio {
    fn change(&mut self, server: ServerId, command: Command) -> Vec<command::Answer> {
        match self.ask(server, ClientRequest::Change(command, None)) {
            Ok(ClientResponse::Changed(Outcome::Done(answers))) => answers,
            other => panic!("{other:?}"),
        }
    }

    fn txn(&mut self, server: ServerId, ops: impl Into<Vec<Op>>) -> Vec<command::Answer> {
        self.change(server, Command::Txn(ops.into()))
    }

    fn open_session(&mut self, server: ServerId) {
        let spec = SessionSpec { ends_with_node: false, ..spec() };
        self.change(server, Command::OpenSession(SESSION, spec));
    }
}

/// There, a follower stopped at a client's fourth operation on files. The next leader never answered that client.
#[test]
fn many_pending_requests_are_served_by_the_next_leader() {
    let mut cell = Trio::new(1);
    cell.open_session(cell.servers().0);
    let mut last = 0;
    for _ in 0..3 {
        let (leader, others) = cell.servers();
        for server in [leader, leader, leader, leader, leader, others[0], others[1]] {
            let answers = cell.txn(server, [set("file", "x"), lock("file", 1, Write)]);
            let [_, command::Answer::Granted(token)] = answers[..] else { panic!("{answers:?}") };
            assert!(token > last, "{token} after {last}");
            last = token;
            cell.txn(server, [release("file", 1)]);
        }
        cell.world.stop(leader);
        cell.txn(others[0], [lock("file", 1, Write)]);
        cell.txn(others[1], [release("file", 1)]);
        cell.world.start_at(leader, cell.world.now);
        cell.run(5 * SECOND, World::is_formed);
    }
}

/// There, snapshots held neither keys nor files nor locks, and the log was never cut.
#[test]
fn a_snapshot_has_all_that_clients_have_and_takes_the_place_of_the_log() {
    let mut cell = Trio::with(1, 1 << 10);
    let (leader, _) = cell.servers();
    cell.open_session(leader);
    cell.txn(leader, [set("key", "value"), try_lock("file", 1, Write)]);
    let look = |world: &World, server| {
        let state = world.servers[&server].cell.as_ref().unwrap().state();
        (state.get(b"key"), state.get(b"file"), state.session(SESSION).cloned())
    };
    let all = look(&cell.world, leader);
    let written = cell.world.last_state().unwrap().applied();
    for _ in 0..200 {
        cell.txn(leader, [set("other", "value")]);
    }
    // A new server can only learn the state from a snapshot.
    let newcomer = cell.world.add_server("server-3".into(), 3, 1 << 10, cell.world.now);
    cell.run(5 * SECOND, |world| world.is_formed() && world.is_settled());
    assert_eq!(look(&cell.world, newcomer), all);
    // So can all servers after a power failure.
    for server in cell.world.running() {
        let log = &cell.world.servers[&server].disk().entries;
        assert!(log.len() < 50 && log.keys().all(|&index| index > written), "{:?}", log.keys());
        cell.restart(server);
    }
    cell.run(5 * SECOND, World::is_formed);
    for server in cell.world.running() {
        assert_eq!(look(&cell.world, server), all);
    }
}

/// There, they were sent with the next heartbeat.
#[test]
fn changes_wait_for_no_tick() {
    let mut cell = Trio::new(1);
    let (leader, others) = cell.servers();
    cell.world.end_ticks();
    for server in [leader, others[0], others[1], leader] {
        cell.txn(server, [set("key", "value")]);
    }
}

/// There, a candidate forgot its own vote when it was started anew, and could vote again.
#[test]
fn a_vote_counts_when_it_is_on_the_disk() {
    let mut cell = Trio::new(1);
    let (leader, others) = cell.servers();
    cell.lose(leader);
    cell.world.servers.get_mut(&others[0]).unwrap().disk_takes = 1 << 50;
    cell.wait(10 * SECOND);
    assert_eq!(cell.world.leader(), None, "it leads by a vote that a crash would undo");
    cell.world.servers.get_mut(&others[0]).unwrap().disk_takes = MS;
    cell.restart(others[0]);
    cell.run(5 * SECOND, |world| world.leader().is_some());
}

/// There, each message cut the log behind its own entries, so that a late one took back what had been confirmed.
#[test]
fn late_messages_take_nothing_back() {
    for seed in 1..=20 {
        let mut cell = Trio::new(seed);
        let (leader, others) = cell.servers();
        cell.cut_off(others[1], Time::MAX / 2);
        // All come twice, and many after those that were sent later.
        let network = &mut cell.world.network;
        (network.doubled, network.delay) = (1_000, 10 * MS);
        (network.late, network.long_delay) = (100, 2 * SECOND);
        let keys: Vec<_> = (0..50).map(|number| format!("key-{number}")).collect();
        let put = |key| ClientRequest::Change(Command::Txn(vec![set(key, "value")]), None);
        let calls: Vec<_> = keys.iter().map(|key| cell.begin(leader, put(key))).collect();
        for call in calls {
            assert!(matches!(cell.answer(call).0, Ok(ClientResponse::Changed(Outcome::Done(_)))));
        }
        // What one disk has is now all that there is.
        cell.lose(leader);
        cell.restart(others[0]);
        cell.world.heal();
        cell.run(5 * SECOND, |world| world.leader().is_some());
        cell.txn(others[1], [set("last", "value")]);
        let state = cell.world.servers[&others[1]].cell.as_ref().unwrap().state();
        for key in &keys {
            assert_eq!(state.get(key.as_bytes()).map(|record| record.value), Some(bytes("value")));
        }
    }
}

/// There, a server that had been alone came back with a higher term, which ended the leader's.
#[test]
fn a_partitioned_server_rejoins_without_an_election() {
    let mut cell = Trio::new(1);
    let (leader, others) = cell.servers();
    let reign = |cell: &Trio| {
        let term = cell.world.servers[&leader].cell.as_ref().unwrap().term();
        (cell.world.leader(), term)
    };
    let before = reign(&cell);
    cell.cut_off(others[0], 8 * SECOND);
    cell.wait(9 * SECOND);
    cell.txn(others[0], [set("key", "value")]);
    assert_eq!(reign(&cell), before);
}
