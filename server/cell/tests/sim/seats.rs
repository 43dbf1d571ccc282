//! Membership in Raft: servers that return with lost entries, and servers that replace others.

use std::collections::BTreeMap;

use rumormill_coord::ServerId;
use rumormill_coord::cell::request::{ClientRequest, ClientResponse, Operation, RequestError};
use rumormill_coord::saved::Saved;

use super::rng::{MS, SECOND};
use super::trio::{Trio, put};
use super::world::World;

/// The disk of a server as it is now. Much happens after that.
fn copy(cell: &mut Trio, server: ServerId) -> Saved {
    cell.run(10 * SECOND, World::is_settled);
    cell.world.servers[&server].disk().clone()
}

/// That takes a while: a leader that was cut off meanwhile knows that it leads no more. The copy has forgotten who leads now.
fn restart_with(cell: &mut Trio, server: ServerId, copy: Saved) {
    cell.world.stop(server);
    cell.world.servers.get_mut(&server).unwrap().put_back(copy);
    cell.world.start_at(server, cell.world.now + SECOND);
    cell.run(2 * SECOND, |world| world.servers[&server].cell.is_some());
}

#[test]
fn a_server_with_an_old_copy_catches_up_without_new_writes() {
    for snapshot_after in [256, 1 << 20] {
        let mut cell = Trio::with(1, snapshot_after);
        let (leader, others) = cell.servers();
        let old = copy(&mut cell, others[0]);
        for _ in 0..20 {
            cell.ask(leader, put("key")).unwrap();
        }
        cell.run(10 * SECOND, World::is_settled);
        restart_with(&mut cell, others[0], old);
        cell.run(8 * SECOND, |world| {
            world.cell(others[0]).applied() >= world.cell(leader).applied()
        });
    }
}

/// What the leader and a server with an old copy confirmed, the third one lacks: together the last two could forget it.
#[test]
fn a_server_with_a_truncated_log_does_not_vote_on_it() {
    for seed in 1..=10 {
        let mut cell = Trio::new(seed);
        let (leader, others) = cell.servers();
        let old = copy(&mut cell, others[0]);
        cell.cut_off(others[1], 20 * SECOND);
        cell.ask(leader, put("key")).unwrap();
        cell.run(10 * SECOND, |world| world.servers[&others[0]].has_synced());
        cell.world.stop(leader);
        restart_with(&mut cell, others[0], old);
        cell.world.network.cut.clear();
        cell.world.start_at(leader, cell.world.now + 500 * MS);
        cell.run(10 * SECOND, World::is_formed);
        cell.ask(leader, put("other")).unwrap();
        assert!(
            cell.world.last_state().unwrap().get(b"key").is_some(),
            "seed {seed}: it is forgotten"
        );
    }
}

/// Its log is as long as what it has confirmed since, and says something else.
#[test]
fn an_old_copy_whose_end_was_never_agreed_on_does_not_count() {
    let mut cell = Trio::new(1);
    let (leader, others) = cell.servers();
    cell.cut_off(leader, 5 * SECOND);
    for _ in 0..8 {
        cell.begin(leader, put("never"));
    }
    cell.wait(4 * SECOND);
    let old = copy(&mut cell, leader);
    for _ in 0..4 {
        cell.ask(others[0], put("key")).unwrap();
    }
    cell.wait(2 * SECOND);
    restart_with(&mut cell, leader, old);
    cell.run(5 * SECOND, |world| world.cell(leader).applied() >= world.cell(others[0]).applied());
}

/// One after the other, while the lead changes and some writes are never agreed on.
#[test]
fn old_copies_take_nothing_back() {
    for seed in super::seeds(1).0 {
        println!("COORD_SEED={seed}");
        let (mut cell, mut copies, mut written) = (Trio::new(seed), BTreeMap::new(), Vec::new());
        for _ in 0..10 {
            // What only the leader and a server with an old copy had is lost if the leader is cut off, too.
            cell.wait(SECOND);
            let (leader, others) = cell.servers();
            if cell.world.rng.one_in(2) {
                let time = cell.world.rng.between(100 * MS, 3 * SECOND);
                cell.cut_off(leader, time);
                (0..time / (300 * MS)).for_each(|_| _ = cell.begin(leader, put("never")));
            }
            for _ in 0..cell.world.rng.below(5) {
                let key: &str = format!("{seed}-{}", written.len()).leak();
                cell.ask(others[0], put(key)).unwrap();
                written.push(key);
            }
            let one = cell.world.rng.pick(&[leader, others[0], others[1]]);
            let now = cell.world.servers[&one].disk().clone();
            let old = copies.insert(one, now.clone()).unwrap_or(now);
            let takes = cell.world.rng.below(4 * SECOND);
            cell.wait(takes);
            restart_with(&mut cell, one, old);
            cell.run(15 * SECOND, |world| {
                let applied: Vec<_> =
                    world.running().iter().map(|&id| world.cell(id).applied()).collect();
                world.is_formed()
                    && applied.len() == 3
                    && applied.iter().all(|it| *it == applied[0])
            });
        }
        let lost = written
            .iter()
            .find(|key| cell.world.last_state().unwrap().get(key.as_bytes()).is_none());
        assert_eq!(lost, None, "seed {seed}");
    }
}

#[test]
fn a_server_that_does_not_answer_cannot_lead() {
    let mut cell = Trio::new(1);
    let (leader, others) = cell.servers();
    cell.world.stop(others[1]);
    cell.run(2 * SECOND, |world| world.cell(leader).unresponsive_voters() == [others[1]]);
    let transfer = |to| ClientRequest::Operate(Operation::Transfer(to));
    let answer = cell.ask(leader, transfer(Some(others[1])));
    assert!(matches!(answer, Err(RequestError::Refused(_))), "{answer:?}");
    assert_eq!(cell.ask(leader, transfer(None)), Ok(ClientResponse::OperationStarted));
    cell.run(SECOND, |world| world.leader() == Some(others[0]));
}

#[test]
fn a_replacement_never_raises_the_quorum() {
    for count in 3..=5 {
        let mut cell = Trio::without_servers(1);
        for index in 0..count {
            cell.world.add_server(format!("server-{index}").into(), count, 1 << 20, 0);
        }
        let voters = |world: &World, wanted| world.voters().is_some_and(|all| all.len() == wanted);
        cell.run(10 * SECOND, |world| voters(world, count));
        let (leader, others) = cell.servers();
        cell.lose(others[0]);
        let now = cell.world.now;
        let newcomer = cell.world.add_server("newcomer".into(), count, 1 << 20, now);
        let mut least = count - 1 - (count / 2 + 1);
        cell.run(20 * SECOND, |world| {
            let servers = world.cell(leader).servers();
            let voters = || servers.iter().filter(|(_, _, votes)| *votes);
            let alive = voters().filter(|(id, ..)| *id != others[0]).count();
            let can_fail = alive - (voters().count() / 2 + 1);
            assert!(can_fail >= least, "{can_fail} of {count} can fail, and {least} could before");
            assert!(voters().count() <= count | 1, "there is one more to need");
            least = can_fail;
            voters().any(|(id, ..)| *id == newcomer)
        });
    }
}
