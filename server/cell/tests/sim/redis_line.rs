//! Blocked Redis clients under one fault at a time.

use rumormill_coord::ServerId;
use rumormill_coord::cell::request::{ClientRequest, ClientResponse};
use rumormill_coord::command::End;

use super::redis::{ask, batch, trio};
use super::rng::{MS, SECOND};
use super::trio::Trio;

/// A client with this number waits.
fn wait(cell: &mut Trio, server: ServerId, client: u64, line: &str) -> u64 {
    let call = cell.begin(server, ClientRequest::RunBlocking(client, batch(line).into()));
    cell.wait(20 * MS);
    call
}

fn found(cell: &mut Trio, call: u64) -> String {
    match cell.answer(call).0 {
        Ok(ClientResponse::BatchReply(said)) => {
            String::from_utf8(said.open().unwrap().1.into()).unwrap()
        }
        answer => panic!("{answer:?}"),
    }
}

#[test]
fn the_order_outlives_the_leader() {
    let mut cell = trio(1 << 20);
    let (leader, others) = cell.servers();
    let calls: Vec<u64> = (0..20)
        .map(|client| wait(&mut cell, others[client % 2], client as u64, "BLPOP a b 0"))
        .collect();
    cell.world.stop(leader);
    cell.wait(2 * SECOND);
    for (index, call) in calls.into_iter().enumerate() {
        let key = if index % 3 == 0 { "a" } else { "b" };
        ask(&mut cell, others[0], &format!("RPUSH {key} {index:02}"));
        assert_eq!(found(&mut cell, call), format!("*2\r\n$1\r\n{key}\r\n$2\r\n{index:02}\r\n"));
    }
}

#[test]
fn the_longest_blocked_client_is_served_first_right_after_a_failover() {
    let mut cell = trio(1 << 20);
    let (leader, others) = cell.servers();
    let calls: Vec<u64> = (0..10)
        .map(|client| {
            // How long a message takes to the new leader counts as if the client came later.
            cell.wait(100 * MS);
            wait(&mut cell, others[client % 2], client as u64, "BLPOP a 0")
        })
        .collect();
    cell.world.stop(leader);
    for index in 0..calls.len() {
        ask(&mut cell, others[index % 2], &format!("RPUSH a {index}"));
    }
    for (index, call) in calls.into_iter().enumerate() {
        assert_eq!(found(&mut cell, call), format!("*2\r\n$1\r\na\r\n$1\r\n{index}\r\n"));
    }
}

#[test]
fn nothing_is_popped_for_disconnected_clients() {
    let mut cell = trio(1 << 20);
    let (_, others) = cell.servers();
    wait(&mut cell, others[0], 1, "BLPOP list 0");
    let left = wait(&mut cell, others[1], 2, "BLPOP list 0");
    assert_eq!(
        cell.ask(others[1], ClientRequest::Unblock(2, End::Timeout)),
        Ok(ClientResponse::Unblocked(true))
    );
    assert_eq!(found(&mut cell, left), "*-1\r\n");
    cell.world.stop(others[0]);
    cell.wait(SECOND);
    assert_eq!(ask(&mut cell, others[1], "RPUSH list job"), ":1\r\n");
    assert_eq!(ask(&mut cell, others[1], "LLEN list"), ":1\r\n");
}

/// Waiting ends by the time since it began, whoever leads.
#[test]
fn waiting_ends_in_time() {
    let mut cell = trio(1 << 20);
    let (leader, others) = cell.servers();
    let began = cell.world.now;
    let call = wait(&mut cell, others[0], 1, "BLPOP list 4");
    cell.wait(SECOND);
    cell.world.stop(leader);
    let (_, ended) = cell.answer(call);
    let took = (ended - began) / MS;
    assert!((3_600..4_800).contains(&took), "{took} ms");
}
