//! Behaviour of a cell under one fault at a time.

use std::time::Duration;

use bytes::Bytes;
use rumormill_coord::cell::Remains;
use rumormill_coord::cell::request::{
    AwaitedChange, ClientRequest, ClientResponse, Freshness, Operation, RequestError, Topic,
};
use rumormill_coord::command::{self, Command, LockMode, Op, Outcome, SessionId, SessionSpec};

use super::rng::{MS, SECOND, Time};
use super::trio::{Trio, put};
use super::world::World;

#[test]
fn writes_go_on_soon_after_the_leader_has_died() {
    let mut pauses: Vec<_> = (1..=21)
        .map(|seed| {
            let mut cell = Trio::new(seed);
            let (leader, others) = cell.servers();
            cell.world.stop(leader);
            let died = cell.world.now;
            let answer = cell.ask(others[0], put("key"));
            assert!(matches!(answer, Ok(ClientResponse::Changed(Outcome::Done(_)))), "{answer:?}");
            cell.world.now - died
        })
        .collect();
    pauses.sort_unstable();
    assert!(pauses[10] < 2 * SECOND, "half of them take longer than {} ms", pauses[10] / MS);
}

#[test]
fn a_lost_proposal_is_retransmitted() {
    let mut cell = Trio::new(1);
    let (leader, others) = cell.servers();
    let until = cell.world.now + 100 * MS;
    cell.world.network.cut.insert((others[0], leader), until);
    let put = cell.begin(others[0], put("key"));
    let (answer, at) = cell.answer(put);
    assert!(answer.is_ok() && at < until + SECOND, "{answer:?} after {} ms", (at - until) / MS);
}

#[test]
fn a_watcher_is_woken_at_once() {
    let mut cell = Trio::new(1);
    let (_, others) = cell.servers();
    for (of, key) in [(Topic::Key("key".into()), "key"), (Topic::Prefix("k".into()), "kin")] {
        let until =
            Some(AwaitedChange { topic: of, after: cell.world.last_state().unwrap().applied() });
        let look =
            cell.begin(others[0], ClientRequest::Read { freshness: Freshness::Agreed, until });
        cell.wait(100 * MS);
        cell.ask(others[1], put("other")).unwrap();
        cell.ask(others[1], put(key)).unwrap();
        let written = cell.world.now;
        let (answer, at) = cell.answer(look);
        assert_eq!(answer, Ok(ClientResponse::ReadAllowed));
        assert!(at < written + 200 * MS, "{} ms", (at - written) / MS);
    }
}

#[test]
fn a_queued_session_is_woken_only_for_its_own_turn() {
    let mut cell = Trio::new(1);
    let (leader, _) = cell.servers();
    let (key, sessions) = (Bytes::from("lock"), [1, 2, 3].map(SessionId));
    for session in sessions {
        let spec = SessionSpec {
            name: Bytes::new(),
            node: Bytes::new(),
            ends_with_node: false,
            ttl: None,
            lock_delay: Duration::ZERO,
            deletes_locked: false,
        };
        cell.ask(leader, ClientRequest::Change(Command::OpenSession(session, spec), None)).unwrap();
        let (key, mode) = (key.clone(), LockMode::Write);
        let acquire = Op::Acquire { key, session, mode, waits: true, value: None, flags: None };
        cell.ask(leader, ClientRequest::Change(Command::Txn(vec![acquire]), None)).unwrap();
    }
    let until = Some(AwaitedChange { topic: Topic::Turn(key.clone(), sessions[2]), after: 0 });
    let look = cell.begin(leader, ClientRequest::Read { freshness: Freshness::Local, until });
    for session in &sessions[..2] {
        cell.wait(100 * MS);
        let (key, session) = (key.clone(), *session);
        let release = Op::Release { key, session, value: None, flags: None };
        cell.ask(leader, ClientRequest::Change(Command::Txn(vec![release]), None)).unwrap();
    }
    let (answer, at) = cell.answer(look);
    assert_eq!(answer, Ok(ClientResponse::ReadAllowed));
    assert!(at + 100 * MS > cell.world.now, "it was woken by another's turn");
}

#[test]
fn a_server_that_the_others_need_is_not_removed() {
    let mut cell = Trio::new(1);
    let (leader, others) = cell.servers();
    cell.world.stop(others[0]);
    cell.wait(2 * SECOND);
    let answer = cell.ask(leader, ClientRequest::Operate(Operation::Remove(others[1])));
    assert!(matches!(answer, Err(RequestError::Refused(_))), "{answer:?}");
    cell.ask(leader, put("key")).unwrap();
}

#[test]
fn a_removed_server_learns_that_it_is_out() {
    let mut cell = Trio::new(1);
    let (leader, others) = cell.servers();
    assert_eq!(
        cell.ask(leader, ClientRequest::Operate(Operation::Remove(others[0]))),
        Ok(ClientResponse::OperationStarted)
    );
    let is_out = |world: &World| world.servers[&others[0]].cell.as_ref().unwrap().is_removed();
    cell.run(5 * SECOND, is_out);
    cell.run(SECOND, |world| world.voters().is_none_or(|voters| voters.len() == 2));
}

#[test]
fn uncommitted_entries_are_also_truncated_on_disk() {
    let mut cell = Trio::new(1);
    let (leader, _) = cell.servers();
    // The cut outlasts the questions: nobody repeats them.
    cell.cut_off(leader, 4 * SECOND);
    for _ in 0..20 {
        cell.begin(leader, put("lost"));
    }
    cell.wait(5 * SECOND);
    cell.restart(leader);
    cell.run(5 * SECOND, World::is_formed);
}

/// Several writes wait for one slow disk. When the disk finishes the first write, the later ones are not safe yet.
#[test]
fn each_write_waits_for_its_own_sync() {
    const SYNC: Time = 500 * MS;
    let mut cell = Trio::new(1);
    let (leader, others) = cell.servers();
    cell.lose(others[1]);
    cell.world.servers.get_mut(&others[0]).unwrap().disk_takes_at_least = SYNC;
    let writes = ["first", "second", "third"].map(|key| {
        cell.wait(100 * MS);
        (key, cell.world.now, cell.begin(leader, put(key)))
    });
    for (key, began, call) in writes {
        let (answer, at) = cell.answer(call);
        assert!(matches!(answer, Ok(ClientResponse::Changed(Outcome::Done(_)))), "{answer:?}");
        assert!(at - began >= SYNC, "the {key} write is answered before a majority has saved it");
    }
}

/// A restarted server must not ask removed servers for a vote.
#[test]
fn a_change_of_the_servers_outlives_a_power_failure() {
    let mut cell = Trio::new(1);
    let (leader, others) = cell.servers();
    let newcomer = cell.world.add_server("server-3".into(), 3, 1 << 20, cell.world.now);
    let are = |count| move |world: &World| world.voters().is_some_and(|all| all.len() == count);
    cell.run(10 * SECOND, are(4));
    cell.ask(leader, ClientRequest::Operate(Operation::Remove(others[0]))).unwrap();
    cell.lose(others[0]);
    cell.run(5 * SECOND, |world| are(3)(world) && world.is_settled());
    cell.lose(others[1]);
    cell.restart(leader);
    cell.restart(newcomer);
    cell.run(5 * SECOND, World::is_formed);
}

/// Then it has no leader, and a stale backup of it is all that is left.
#[test]
fn a_server_that_starts_alone_after_a_power_failure_has_applied_all_but_the_last_entry() {
    let mut cell = Trio::new(1);
    let (leader, others) = cell.servers();
    for key in ["first", "second", "last"] {
        cell.ask(leader, put(key)).unwrap();
        cell.run(5 * SECOND, World::is_settled);
    }
    for server in cell.world.running() {
        cell.world.stop(server);
    }
    for server in [leader, others[0]] {
        cell.world.start_at(server, cell.world.now);
        cell.wait(SECOND);
        let state = cell.world.last_state().unwrap();
        assert!(["first", "second"].iter().all(|key| state.get(key.as_bytes()).is_some()));
        cell.world.stop(server);
    }
}

#[test]
fn a_server_with_unsaved_entries_does_not_campaign() {
    let mut cell = Trio::with(1, 256);
    let (leader, others) = cell.servers();
    cell.cut_off(others[0], 60 * SECOND);
    for _ in 0..100 {
        cell.ask(leader, put("key")).unwrap();
    }
    // What it missed comes as a snapshot, which takes long to save.
    cell.world.servers.get_mut(&others[0]).unwrap().disk_takes = 10 * SECOND;
    cell.world.network.cut.clear();
    cell.wait(SECOND);
    cell.cut_off(others[0], 3 * SECOND);
    cell.wait(4 * SECOND);
    cell.ask(leader, put("key")).unwrap();
}

#[test]
fn a_server_invited_by_a_dead_founder_joins_the_others() {
    let (mut cell, never) = (Trio::without_servers(1), Time::MAX);
    for index in 0..5 {
        cell.world.add_server(format!("server-{index}").into(), 3, 1 << 20, never);
    }
    let servers: Vec<_> = cell.world.servers.keys().copied().collect();
    let (founder, waiting) = (servers[0], servers[4]);
    cell.world.network.cut.insert((founder, servers[1]), never);
    for server in [founder, servers[1], waiting] {
        cell.world.start_at(server, 0);
    }
    let waits_for = |world: &World| world.servers[&waiting].cell.as_ref()?.awaited_cell();
    cell.run(5 * SECOND, |world| waits_for(world).is_some_and(|(_, by)| by == founder));
    cell.lose(founder);
    for &server in &servers[2..4] {
        cell.world.start_at(server, cell.world.now);
    }
    cell.run(10 * SECOND, World::is_formed);
}

/// The lost servers may have granted locks of which the last one never heard.
#[test]
fn tokens_grow_though_the_last_server_had_missed_some() {
    let mut cell = Trio::new(1);
    let (leader, others) = cell.servers();
    let open = |id| {
        let name = Bytes::new();
        let spec = SessionSpec {
            name: name.clone(),
            node: name,
            ends_with_node: false,
            ttl: None,
            lock_delay: Duration::ZERO,
            deletes_locked: false,
        };
        ClientRequest::Change(Command::OpenSession(SessionId(id), spec), None)
    };
    let lock = |key: &'static str, id| {
        let (key, session, mode) = (key.into(), SessionId(id), LockMode::Write);
        let step = Op::Acquire { key, session, mode, waits: false, value: None, flags: None };
        ClientRequest::Change(Command::Txn(vec![step]), None)
    };
    let token = |answer| match answer {
        Ok(ClientResponse::Changed(Outcome::Done(answers))) => match answers[..] {
            [command::Answer::Granted(token)] => token,
            _ => panic!("{answers:?}"),
        },
        answer => panic!("{answer:?}"),
    };
    cell.ask(leader, open(1)).unwrap();
    let known = token(cell.ask(leader, lock("known", 1)));
    cell.run(SECOND, |world| world.servers[&others[0]].cell.as_ref().unwrap().applied() >= known);
    cell.cut_off(others[0], Time::MAX / 2);
    for _ in 0..20 {
        cell.ask(leader, put("key")).unwrap();
    }
    let missed = token(cell.ask(leader, lock("missed", 1)));

    for server in cell.world.running() {
        cell.world.stop(server);
    }
    let disk = cell.world.servers[&others[0]].disk().clone();
    let remains = Remains::open(others[0], disk).unwrap().unwrap();
    assert!(remains.last_entry().1 < missed && remains.others().count() == 2);
    let founder = cell.world.found_anew(others[0], remains);
    cell.run(5 * SECOND, World::is_formed);
    cell.ask(founder, open(2)).unwrap();
    assert!(token(cell.ask(founder, lock("missed", 2))) > missed);
    let state = cell.world.last_state().unwrap();
    assert_eq!(state.get(b"known").unwrap().holders, [(SessionId(1), known)]);
    // A watcher whose index is beyond the last surviving change must read again.
    assert!(state.key_changed_at(b"known") > missed && state.key_changed_at(b"none") > missed);
}

/// It elects itself, and could lead the same term twice with other entries.
#[test]
fn the_only_voter_says_nothing_in_a_term_that_its_disk_does_not_have() {
    let mut cell = Trio::without_servers(1);
    let voter = cell.world.add_server("server-0".into(), 1, 1 << 20, 0);
    cell.run(5 * SECOND, World::is_formed);
    let learner = cell.world.add_server("server-1".into(), 0, 1 << 20, cell.world.now);
    cell.world.servers.get_mut(&learner).unwrap().reads = command::LEVEL;
    cell.run(5 * SECOND, World::is_formed);
    let term = |cell: &Trio| cell.world.servers[&learner].cell.as_ref().unwrap().term();
    let before = term(&cell);
    cell.world.servers.get_mut(&voter).unwrap().disk_takes = Time::MAX >> 20;
    cell.restart(voter);
    cell.wait(3 * SECOND);
    assert!(cell.world.servers[&voter].cell.as_ref().unwrap().leads());
    assert_eq!(term(&cell), before);
}

/// The founder may have started the cell, so the servers that it has invited must not start another one.
#[test]
fn servers_whose_founder_is_lost_wait_and_say_so() {
    let mut cell = Trio::without_servers(1);
    for index in 0..3 {
        cell.world.add_server(format!("server-{index}").into(), 3, 1 << 20, 0);
    }
    let invited = |world: &World| {
        let awaited = |server| Some((server, world.cell(server).awaited_cell()?.1));
        world.running().into_iter().find_map(awaited)
    };
    cell.run_by_steps(10 * SECOND, |world| invited(world).is_some());
    let (server, founder) = invited(&cell.world).unwrap();
    cell.lose(founder);
    cell.wait(30 * SECOND);
    let read = ClientRequest::Read { freshness: Freshness::Agreed, until: None };
    assert_eq!(cell.ask(server, read), Err(RequestError::FounderGone));
}
