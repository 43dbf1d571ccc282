//! Behaviour of Redis commands under one fault at a time.

use bytes::Bytes;
use rumormill_coord::ServerId;
use rumormill_coord::cell::request::{ClientRequest, ClientResponse, Freshness, RequestError};
use rumormill_coord::command::{Batch, BatchStep, LEVEL, Runner, Watched};
use rumormill_redis::data::Context;

use super::rng::{MS, SECOND, Time};
use super::trio::Trio;
use super::world::World;

/// A cell whose servers all know Redis.
pub(super) fn trio(snapshot_after: usize) -> Trio {
    let mut cell = Trio::with(1, snapshot_after);
    cell.world.servers.values_mut().for_each(|server| server.reads = LEVEL);
    cell.run(5 * SECOND, |world: &World| world.last_data().is_some());
    cell
}

pub(super) fn run(line: &str) -> ClientRequest {
    ClientRequest::RunBatch(batch(line).into())
}

pub(super) fn batch(line: &str) -> Batch {
    let words = line.split(' ').map(|word| Bytes::from(word.to_owned())).collect();
    Batch { wall_ms: 1 << 40, steps: vec![BatchStep::Run(words)], ..Batch::default() }
}

pub(super) fn ask(cell: &mut Trio, server: ServerId, line: &str) -> String {
    match cell.ask(server, run(line)) {
        Ok(ClientResponse::BatchReply(said)) => {
            String::from_utf8(said.open().unwrap().1.into()).unwrap()
        }
        answer => panic!("{line:.50}: {answer:?}"),
    }
}

#[test]
fn any_server_takes_commands_and_a_dead_leader_costs_a_pause() {
    let mut cell = trio(1 << 20);
    let (leader, others) = cell.servers();
    assert_eq!(ask(&mut cell, others[0], "RPUSH list a b"), ":2\r\n");
    assert_eq!(ask(&mut cell, leader, "RPUSH list c"), ":3\r\n");
    let push = cell.begin(others[1], run("RPUSH list d"));
    cell.world.stop(leader);
    let (answer, _) = cell.answer(push);
    assert!(matches!(answer, Ok(ClientResponse::BatchReply(_))), "{answer:?}");
    assert_eq!(ask(&mut cell, others[0], "LLEN list"), ":4\r\n", "it happened once");
}

#[test]
fn long_writes_happen_at_once_and_outlive_restarts() {
    let mut cell = trio(64 << 10);
    let (leader, others) = cell.servers();
    let long = "x".repeat(2 << 20);
    ask(&mut cell, others[0], &format!("MSET a {long} b {long}"));
    for server in cell.world.running() {
        cell.restart(server);
    }
    assert_eq!(ask(&mut cell, leader, "STRLEN b"), format!(":{}\r\n", long.len()));
}

/// What the next leader has of it must not become part of the next write.
#[test]
fn half_a_long_write_goes_with_its_leader() {
    let mut cell = trio(64 << 10);
    let long = "x".repeat(1 << 20);
    for delay in 1..=12 {
        let (leader, others) = cell.servers();
        cell.begin(leader, run(&format!("MSET {delay} {long} b {long}")));
        cell.wait(delay * MS);
        // Nobody is left who would ask again.
        cell.world.stop(leader);
        ask(&mut cell, others[0], "SET short 1");
        assert_eq!(ask(&mut cell, others[1], "GET short"), "$1\r\n1\r\n");
        let len = ask(&mut cell, others[0], &format!("STRLEN {delay}"));
        assert!(len == ":0\r\n" || len == format!(":{}\r\n", long.len()), "{len:?}");
        cell.world.start_at(leader, cell.world.now);
        cell.run(10 * SECOND, World::is_formed);
    }
}

#[test]
fn locks_and_watches_outlive_snapshots() {
    let mut cell = trio(1 << 10);
    let (leader, others) = cell.servers();
    ask(&mut cell, leader, "SET lock me PX 3000");
    ask(&mut cell, leader, "SET watched 1");
    for _ in 0..20 {
        ask(&mut cell, leader, &format!("SET other {}", "x".repeat(1_000)));
    }
    cell.restart(others[0]);
    cell.run(5 * SECOND, World::is_formed);
    cell.wait(SECOND);
    let (data, now_ms) = cell.world.servers[&others[0]].cell.as_ref().unwrap().data().unwrap();
    let key = Bytes::from("watched");
    let watched = vec![Watched { db: 0, changed: data.changed(0, &key, now_ms), key }];
    let ClientRequest::RunBatch(set) = run("SET watched 2") else { unreachable!() };
    let steps = [&[BatchStep::Exec { watched, len: 1 }][..], &set.steps].concat();
    let answer =
        cell.ask(leader, ClientRequest::RunBatch(Batch { steps, ..Batch::default() }.into()));
    let Ok(ClientResponse::BatchReply(said)) = answer else { panic!("{answer:?}") };
    assert_eq!(said.open().unwrap().1, "*1\r\n+OK\r\n", "nobody has changed it");

    for server in cell.world.running() {
        cell.restart(server);
    }
    let until = cell.world.now + 20 * SECOND;
    while ask(&mut cell, others[0], "SET lock you NX") != "+OK\r\n" {
        assert!(cell.world.now < until, "the lock stays for ever");
        cell.wait(100 * MS);
    }
}

/// Locks must not end early, nor stay for ever.
#[test]
fn keys_expire_by_the_cells_time_under_any_leader() {
    let mut cell = trio(1 << 20);
    let (leader, others) = cell.servers();
    ask(&mut cell, others[0], "SET lock me PX 5000");
    let taken: Time = cell.world.now;
    cell.wait(2 * SECOND);
    cell.world.stop(leader);
    let take = "SET lock you NX";
    while ask(&mut cell, others[0], take) != "+OK\r\n" {
        assert!(cell.world.now < taken + 8 * SECOND, "it does not end");
        cell.wait(10 * MS);
    }
    let took = (cell.world.now - taken) / MS;
    assert!((4_500..6_500).contains(&took), "{took} ms");
}

/// Returns the seconds for which a key lives on, as a linearizable read at this server sees them. An expired key has none.
fn seconds_left(cell: &mut Trio, server: ServerId, key: &str) -> Option<u64> {
    let read = ClientRequest::Read { freshness: Freshness::Agreed, until: None };
    assert_eq!(cell.ask(server, read), Ok(ClientResponse::ReadAllowed));
    let (mut data, now_ms) = cell.world.cell(server).data().unwrap();
    let mut ctx = Context { now_ms, ..Context::default() };
    let reply = batch(&format!("TTL {key}")).run(&mut Runner::default(), &mut data, &mut ctx);
    str::from_utf8(&reply.open().unwrap().1).unwrap().trim_matches([':', '\r', '\n']).parse().ok()
}

#[test]
fn an_outage_of_all_servers_counts_once() {
    let mut cell = trio(1 << 10);
    let (leader, others) = cell.servers();
    ask(&mut cell, leader, "SET long 1 EX 1000");
    for left in [900, 800] {
        ask(&mut cell, leader, "SET short 1 EX 50");
        let servers = cell.world.running();
        for &server in &servers {
            cell.world.stop(server);
            cell.world.start_at(server, cell.world.now + 100 * SECOND);
        }
        cell.run(110 * SECOND, |world| world.running() == servers);
        assert_eq!(seconds_left(&mut cell, others[0], "short"), None);
        let seen = seconds_left(&mut cell, others[1], "long").unwrap();
        assert!((left - 10..=left).contains(&seen), "{seen} instead of {left}");
    }
}

#[test]
fn an_election_adds_no_time_even_if_the_wall_clocks_differ() {
    let mut cell = trio(1 << 20);
    let (leader, others) = cell.servers();
    ask(&mut cell, leader, "SET key 1 EX 1000");
    for &server in &others {
        cell.world.servers.get_mut(&server).unwrap().wall_start_ms += 3_600_000;
        cell.restart(server);
        cell.wait(2 * SECOND);
    }
    cell.world.stop(leader);
    assert!(seconds_left(&mut cell, others[0], "key") > Some(980));
}

#[test]
fn a_deposed_leader_serves_no_stale_reads() {
    let mut cell = trio(1 << 20);
    let (leader, others) = cell.servers();
    ask(&mut cell, leader, "SET a old");
    let until = cell.world.now + 3 * SECOND;
    cell.cut_off(leader, Time::MAX / 2);
    cell.world.servers.get_mut(&leader).unwrap().stands_until = until;
    ask(&mut cell, others[0], "SET a new");
    cell.wait(until - cell.world.now - 2 * MS);
    let answer = cell.ask(leader, run("SET a other NX GET"));
    assert_eq!(answer, Err(RequestError::NoMajority));
}

/// A leader answers a follower's question at once where the two are the majority. Among five they are not.
#[test]
fn a_leader_and_a_follower_that_were_away_show_nothing_old() {
    let mut cell = Trio::without_servers(1);
    for index in 0..5 {
        cell.world.add_server(format!("server-{index}").into(), 5, 1 << 20, 0);
    }
    cell.world.servers.values_mut().for_each(|server| server.reads = LEVEL);
    cell.run(5 * SECOND, |world: &World| world.is_formed() && world.last_data().is_some());
    let (leader, others) = cell.servers();
    let until = cell.world.now + 3 * SECOND;
    for away in [leader, others[0]] {
        for other in &others[1..] {
            for way in [(away, *other), (*other, away)] {
                cell.world.network.cut.insert(way, Time::MAX);
            }
        }
        cell.world.servers.get_mut(&away).unwrap().stands_until = until;
    }
    ask(&mut cell, others[1], "SET a new");
    cell.wait(until - cell.world.now - 2 * MS);
    let look = ClientRequest::Read { freshness: Freshness::Agreed, until: None };
    assert_eq!(cell.ask(others[0], look), Err(RequestError::NoMajority));
}

#[test]
fn commands_overwritten_by_a_new_leader_are_executed_again() {
    let mut cell = trio(1 << 20);
    let (leader, others) = cell.servers();
    cell.cut_off(leader, 1_800 * MS);
    let push = cell.begin(leader, run("RPUSH list late"));
    for element in ["a", "b", "c"] {
        ask(&mut cell, others[0], &format!("RPUSH list {element}"));
    }
    assert!(matches!(cell.answer(push).0, Ok(ClientResponse::BatchReply(_))));
    assert_eq!(ask(&mut cell, others[1], "LPOS list late"), ":3\r\n");
}

#[test]
fn without_a_quorum_the_client_gets_an_error() {
    let mut cell = trio(1 << 20);
    let (leader, others) = cell.servers();
    others.iter().for_each(|&other| cell.world.stop(other));
    assert_eq!(cell.ask(leader, run("SET a 1")), Err(RequestError::NoMajority));
}
