//! Regression tests for Jepsen's findings in [RedisRaft](https://jepsen.io/analyses/redis-raft-1b3fbf6).
//!
//! | its issue | what happened there | here |
//! |---|---|---|
//! | 13 | a push at a follower was done again and again | `a_push_at_any_server_happens_once` |
//! | 14 | whoever led next had no data | `each_next_leader_has_all_data` |
//! | 17 | writes were lost when servers changed behind a cut | `no_write_is_lost_when_servers_change_behind_a_cut` |
//! | 18, 30 | keys were empty after restarts and changes of the servers | `nothing_is_missing_when_all_start_again` |
//! | 19 | old values after an election | `redis::a_deposed_leader_serves_no_stale_reads` |
//! | 21, 34 | healthy servers lost their leader | `healthy_servers_keep_their_leader` |
//! | 23 | an error said no of what had happened | `redis::without_a_quorum_the_client_gets_an_error` |
//! | 25 | part of a transaction with a mistake | `a_pipeline_is_answered_in_its_order`, at a real server |
//! | 26 | clients heard answers for others | `each_client_gets_its_own_reply` |
//! | 28, 44 | two leaders took writes under mixed faults | `redis_keeps_its_word_under_all_faults` |
//! | 42, 43, 51, 53, 54 | servers ended, or did not start, when log and snapshot did not fit | `servers_killed_beside_their_snapshots_start_again` |
//! | 48 | a removed server ended by an assertion | `a_removed_server_learns_that_it_is_out` |

use rumormill_coord::ServerId;
use rumormill_coord::cell::request::{ClientRequest, ClientResponse, Operation};
use rumormill_coord::command::LEVEL;

use super::redis::{ask, run, trio};
use super::rng::{MS, SECOND};
use super::trio::Trio;
use super::world::World;

fn stop_all(cell: &mut Trio) {
    cell.world.running().into_iter().for_each(|server| cell.world.stop(server));
}

fn start_all(cell: &mut Trio) {
    let all: Vec<ServerId> = cell.world.servers.keys().copied().collect();
    all.into_iter().for_each(|server| cell.world.start_at(server, cell.world.now));
}

#[test]
fn a_push_at_any_server_happens_once() {
    let mut cell = trio(1 << 20);
    let (leader, others) = cell.servers();
    // The first words of one of them are lost, so that it asks again.
    cell.world.network.cut.insert((leader, others[0]), cell.world.now + 100 * MS);
    for (server, len) in [(others[0], 1), (leader, 2), (others[1], 3)] {
        assert_eq!(ask(&mut cell, server, "RPUSH list x"), format!(":{len}\r\n"));
    }
    cell.wait(5 * SECOND);
    assert_eq!(ask(&mut cell, leader, "LLEN list"), ":3\r\n");
}

#[test]
fn each_next_leader_has_all_data() {
    let mut cell = trio(1 << 10);
    for keys in 1..10 {
        let (leader, others) = cell.servers();
        ask(&mut cell, others[0], &format!("SET {keys} {}", "x".repeat(200)));
        cell.world.stop(leader);
        assert_eq!(ask(&mut cell, others[1], "DBSIZE"), format!(":{keys}\r\n"));
        cell.world.start_at(leader, cell.world.now);
        cell.run(5 * SECOND, World::is_formed);
    }
}

#[test]
fn no_write_is_lost_when_servers_change_behind_a_cut() {
    let mut cell = trio(1 << 20);
    let newcomer = cell.world.add_server("server-3".into(), 3, 1 << 20, cell.world.now);
    cell.world.servers.get_mut(&newcomer).unwrap().reads = LEVEL;
    cell.run(10 * SECOND, |world| world.voters().is_some_and(|voters| voters.len() == 4));
    let (leader, others) = cell.servers();
    ask(&mut cell, leader, "RPUSH list a");
    cell.cut_off(leader, 4 * SECOND);
    // Behind the cut there is no majority for that.
    cell.begin(leader, ClientRequest::Operate(Operation::Remove(others[0])));
    let late = cell.begin(leader, run("RPUSH list late"));
    for element in ["b", "c", "d"] {
        ask(&mut cell, others[1], &format!("RPUSH list {element}"));
    }
    let least = if cell.answer(late).0.is_ok() { 5 } else { 4 };
    cell.wait(5 * SECOND);
    cell.run(10 * SECOND, World::is_formed);
    let pushed = ask(&mut cell, others[2], "LRANGE list 0 3").replace("\r\n$1\r\n", " ");
    assert_eq!(pushed, "*4 a b c d\r\n");
    let found = ask(&mut cell, others[2], "LLEN list");
    assert!((least..=5).any(|len| found == format!(":{len}\r\n")), "{found:?}");
}

#[test]
fn nothing_is_missing_when_all_start_again() {
    let mut cell = trio(1 << 10);
    for len in 1..=5 {
        let (leader, _) = cell.servers();
        assert_eq!(ask(&mut cell, leader, "RPUSH list element"), format!(":{len}\r\n"));
        stop_all(&mut cell);
        start_all(&mut cell);
        cell.wait(50 * MS * len);
        stop_all(&mut cell);
        start_all(&mut cell);
        // The first that is asked has it, as soon as it answers.
        let any = cell.world.servers.keys().copied().next().unwrap();
        cell.run(SECOND, |world| world.servers[&any].cell.is_some());
        assert_eq!(ask(&mut cell, any, "LLEN list"), format!(":{len}\r\n"));
        cell.run(5 * SECOND, World::is_formed);
    }
}

#[test]
fn healthy_servers_keep_their_leader() {
    let mut cell = trio(4 << 10);
    let (leader, others) = cell.servers();
    let term = |cell: &Trio| cell.world.servers[&leader].cell.as_ref().unwrap().term();
    let before = term(&cell);
    for _ in 0..200 {
        for &server in [&leader, &others[0], &others[1]] {
            let asked = cell.world.now;
            ask(&mut cell, server, &format!("APPEND text {}", "x".repeat(100)));
            assert!(cell.world.now < asked + SECOND);
        }
        cell.wait(100 * MS);
    }
    assert_eq!((cell.world.leader(), term(&cell)), (Some(leader), before));
}

#[test]
fn each_client_gets_its_own_reply() {
    let mut cell = trio(1 << 20);
    let servers = cell.world.running();
    let calls: Vec<_> = (1..=60)
        .map(|len| {
            let push = format!("RPUSH list-{len} {}", vec!["x"; len].join(" "));
            let call = cell.begin(servers[len % 3], run(&push));
            if len == 30 {
                let (leader, _) = cell.servers();
                cell.cut_off(leader, 1_800 * MS);
            }
            (len, call)
        })
        .collect();
    for (len, call) in calls {
        match cell.answer(call).0 {
            Ok(ClientResponse::BatchReply(said)) => {
                assert_eq!(said.open().unwrap().1, format!(":{len}\r\n"));
            }
            answer => panic!("{answer:?}"),
        }
    }
}

#[test]
fn servers_killed_beside_their_snapshots_start_again() {
    let mut cell = trio(512);
    for round in 1..=30 {
        let (_, others) = cell.servers();
        for server in others {
            cell.begin(server, run(&format!("APPEND text {}", "x".repeat(400))));
        }
        cell.wait(round * MS);
        // One after the other, so that the first lacks what the last has.
        for server in cell.world.running() {
            cell.world.stop(server);
            cell.wait(round * MS);
        }
        start_all(&mut cell);
        cell.run(10 * SECOND, |world| world.is_formed() && world.leader().is_some());
    }
    let (leader, _) = cell.servers();
    let len = ask(&mut cell, leader, "STRLEN text");
    assert!(len.starts_with(':') && len != ":0\r\n", "{len:?}");
}
