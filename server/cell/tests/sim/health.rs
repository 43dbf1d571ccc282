//! The health of servers, and the decisions that depend on it.

use std::time::Duration;

use bytes::Bytes;
use rumormill_coord::ServerId;
use rumormill_coord::cell::Health;
use rumormill_coord::cell::request::{
    ClientRequest, ClientResponse, Freshness, Operation, RequestError,
};
use rumormill_coord::command::{Command, SessionId, SessionSpec};

use super::rng::{MS, SECOND};
use super::trio::{Trio, put};
use super::world::World;

fn healthy_trio(seed: u64) -> (Trio, ServerId, Vec<ServerId>) {
    let mut cell = Trio::new(seed);
    cell.run(10 * SECOND, World::is_healthy);
    cell.wait(2 * SECOND);
    let (leader, others) = cell.servers();
    (cell, leader, others)
}

/// Waits until all running servers see a server in this state, and count on no spare voter.
fn await_verdict(cell: &mut Trio, server: ServerId, health: Health) {
    cell.run(8 * SECOND, |world| {
        world.running().into_iter().map(|at| world.cell(at)).all(|at| {
            at.health_of(server) == health && at.voter_counts().failure_tolerance() == Some(0)
        })
    });
}

fn is_refused(cell: &mut Trio, at: ServerId, request: ClientRequest) -> bool {
    matches!(cell.ask(at, request), Err(RequestError::Refused(_)))
}

#[test]
fn a_leader_whose_disk_hangs_hands_over_and_no_renewed_session_expires() {
    for seed in 1..=20 {
        let (mut cell, leader, others) = healthy_trio(seed);
        let spec = SessionSpec {
            name: Bytes::new(),
            node: Bytes::new(),
            ends_with_node: false,
            ttl: Some(Duration::from_secs(5)),
            lock_delay: Duration::ZERO,
            deletes_locked: false,
        };
        let session = SessionId(1);
        cell.ask(others[0], ClientRequest::Change(Command::OpenSession(session, spec), None))
            .unwrap();
        cell.world.hang_disk(leader, cell.world.now + 60 * SECOND);
        let hangs_at = cell.world.now;
        cell.ask(others[0], put("key")).unwrap();
        cell.run(5 * SECOND, |world| world.leader().is_some_and(|next| next != leader));
        assert!(cell.world.now < hangs_at + 5 * SECOND, "seed {seed}");
        for _ in 0..20 {
            let renewed = cell.ask(others[0], ClientRequest::RenewSession(session));
            assert_eq!(renewed, Ok(ClientResponse::Renewed(true)), "seed {seed}");
            cell.wait(SECOND);
        }
        await_verdict(&mut cell, leader, Health::DiskStalled);
        cell.run(50 * SECOND, World::is_healthy);
    }
}

#[test]
fn a_follower_whose_disk_hangs_sends_clients_elsewhere_and_collects_no_entries() {
    let (mut cell, leader, others) = healthy_trio(1);
    let sick = others[0];
    cell.world.hang_disk(sick, cell.world.now + 60 * SECOND);
    cell.ask(leader, put("first")).unwrap();
    await_verdict(&mut cell, sick, Health::DiskStalled);
    // These requests are still waiting when the server gives up on its disk.
    cell.wait(SECOND);
    let early_read =
        cell.begin(sick, ClientRequest::Read { freshness: Freshness::Agreed, until: None });
    let early_write = cell.begin(sick, put("early"));
    assert!(matches!(cell.answer(early_read).0, Err(RequestError::Refused(_))));
    assert_eq!(cell.answer(early_write).0, Err(RequestError::LeftBehind));
    let queued = cell.world.servers[&sick].queued_writes();
    for _ in 0..50 {
        cell.ask(leader, put("key")).unwrap();
        cell.wait(100 * MS);
    }
    assert_eq!(cell.world.servers[&sick].queued_writes(), queued);
    let read = |freshness| ClientRequest::Read { freshness, until: None };
    assert!(is_refused(&mut cell, sick, put("other")));
    assert!(is_refused(&mut cell, sick, read(Freshness::Agreed)));
    assert!(!is_refused(&mut cell, sick, read(Freshness::Local)));
    assert!(is_refused(&mut cell, leader, ClientRequest::Operate(Operation::Transfer(Some(sick)))));
    cell.run(60 * SECOND, World::is_healthy);
}

/// With no other server to turn to, a delay is better than an error.
#[test]
fn a_paused_server_does_not_blame_its_disk_and_an_only_server_waits_for_its_disk() {
    let mut cell = Trio::without_servers(1);
    let server = cell.world.add_server("only".into(), 1, 1 << 20, 0);
    cell.run(10 * SECOND, World::is_healthy);
    cell.begin(server, put("key"));
    cell.run_by_steps(SECOND, |world| world.servers[&server].queued_writes() > 0);
    let until = cell.world.now + 10 * SECOND;
    cell.world.servers.get_mut(&server).unwrap().stands_until = until;
    cell.run_by_steps(12 * SECOND, |world| {
        assert_eq!(world.cell(server).health(), Health::Healthy);
        world.now > until + SECOND
    });
    cell.world.hang_disk(server, cell.world.now + 10 * SECOND);
    cell.begin(server, put("key"));
    cell.wait(9 * SECOND);
    assert_eq!(cell.world.cell(server).health(), Health::DiskStalled);
    assert!(cell.ask(server, put("late")).is_ok());
}

#[test]
fn a_server_with_a_full_disk_does_not_count_and_no_other_may_be_removed() {
    let (mut cell, leader, others) = healthy_trio(1);
    cell.world.fill_disk(others[0], cell.world.now + 20 * SECOND);
    await_verdict(&mut cell, others[0], Health::DiskFull);
    assert!(is_refused(&mut cell, others[0], put("key")));
    let remove = |server| ClientRequest::Operate(Operation::Remove(server));
    for at in [leader, others[1]] {
        assert!(is_refused(&mut cell, at, remove(others[1])));
    }
    assert!(!is_refused(&mut cell, leader, remove(others[0])), "the sick server itself may go");
}

#[test]
fn a_leader_with_a_full_disk_hands_over_even_in_a_quiet_cell() {
    let (mut cell, leader, _) = healthy_trio(1);
    cell.world.fill_disk(leader, cell.world.now + 20 * SECOND);
    cell.run(2 * SECOND, |world| world.leader().is_some_and(|next| next != leader));
    cell.run(30 * SECOND, |world| {
        assert_ne!(world.cell(leader).health(), Health::DiskStalled, "the disk was only full");
        world.is_healthy()
    });
}

#[test]
fn a_server_that_hears_the_leader_but_gets_no_entries_is_catching_up() {
    let (mut cell, leader, others) = healthy_trio(1);
    cell.world.network.narrow = Some(others[0]);
    cell.ask(leader, super::trio::put_value("key", vec![0; 4_096].into())).unwrap();
    await_verdict(&mut cell, others[0], Health::CatchingUp);
    cell.world.network.narrow = None;
    cell.run(5 * SECOND, World::is_healthy);
}

/// The damaged server still counts three voters. The leader's successor counts two, and needs the damaged server's vote.
#[test]
fn a_damaged_server_that_missed_a_removal_votes_for_the_only_other_voter() {
    for seed in 1..=10 {
        let (mut cell, leader, others) = healthy_trio(seed);
        let (damaged, removed) = (others[0], others[1]);
        let older = cell.world.servers[&damaged].disk().clone();
        cell.ask(leader, put("key")).unwrap();
        cell.world.stop(damaged);
        cell.ask(leader, ClientRequest::Operate(Operation::Remove(removed))).unwrap();
        cell.run(5 * SECOND, |world| world.cell(leader).servers().len() == 2);
        cell.lose(removed);
        cell.run(5 * SECOND, |world| world.leader().is_none());
        cell.world.damage(damaged, older);
        cell.world.start_at(damaged, cell.world.now);
        cell.run(15 * SECOND, World::is_healthy);
        assert!(cell.world.cell(damaged).state().get(b"key").is_some(), "seed {seed}");
    }
}

#[test]
fn a_leader_is_elected_although_a_sync_takes_longer_than_the_election_timeout() {
    for seed in 1..=20 {
        let (mut cell, leader, others) = healthy_trio(seed);
        // In half of the cells only one voter is slow, so that the candidate cannot judge by its own disk.
        let slow = if seed % 2 == 0 { vec![leader, others[0], others[1]] } else { vec![others[0]] };
        for server in slow {
            cell.world.servers.get_mut(&server).unwrap().disk_takes_at_least = 1_200 * MS;
        }
        cell.world.stop(leader);
        cell.run(20 * SECOND, |world| world.leader().is_some());
        let (leader, _) = cell.servers();
        cell.wait(10 * SECOND);
        assert_eq!(cell.world.leader(), Some(leader), "seed {seed}");
    }
}
