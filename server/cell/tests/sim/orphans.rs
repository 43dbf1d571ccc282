//! Sessions whose node is missing from the leader's view of the gossip cluster.

use std::time::Duration;

use rumormill_coord::cell::request::ClientRequest;
use rumormill_coord::command::{Command, SessionId, SessionSpec};

use super::rng::SECOND;
use super::trio::Trio;
use super::world::World;

const LIVE: SessionId = SessionId(1);
const DEAD: SessionId = SessionId(2);

/// Returns a cell in which the nodes `live` and `dead` have one session each.
fn cell_with_sessions() -> Trio {
    let mut cell = Trio::new(1);
    open_session(&mut cell, LIVE, "live");
    open_session(&mut cell, DEAD, "dead");
    cell.wait(SECOND);
    cell
}

fn open_session(cell: &mut Trio, id: SessionId, node: &'static str) {
    cell.world.clients.insert(node.into());
    let spec = SessionSpec {
        name: "job".into(),
        node: node.into(),
        ends_with_node: true,
        ttl: None,
        lock_delay: Duration::ZERO,
        deletes_locked: false,
    };
    let open = ClientRequest::Change(Command::OpenSession(id, spec), None);
    cell.ask(cell.servers().0, open).unwrap();
}

fn sessions(world: &World) -> Vec<SessionId> {
    world.last_state().unwrap().sessions().map(|(id, _)| id).collect()
}

#[test]
fn after_a_restart_of_all_servers_nodes_have_ninety_seconds_to_appear() {
    let mut cell = cell_with_sessions();
    for server in cell.world.running() {
        cell.restart(server);
    }
    cell.world.clients.clear();
    cell.wait(85 * SECOND);
    assert_eq!(sessions(&cell.world), [LIVE, DEAD]);
    cell.world.clients.insert("live".into());
    cell.wait(15 * SECOND);
    assert_eq!(sessions(&cell.world), [LIVE]);

    // The leader has met this node by now.
    cell.world.clients.clear();
    cell.run(7 * SECOND, |world| sessions(world).is_empty());
}

#[test]
fn a_new_leader_does_not_wait_for_a_node_that_it_saw_die_as_a_follower() {
    let mut cell = cell_with_sessions();
    cell.world.clients.remove("dead".as_bytes());
    cell.wait(SECOND);
    cell.lose(cell.servers().0);
    cell.wait(10 * SECOND);
    assert_eq!(sessions(&cell.world), [LIVE]);
}

#[test]
fn the_long_wait_covers_only_the_nodes_that_have_kept_running() {
    const NEW: SessionId = SessionId(3);
    let mut cell = cell_with_sessions();
    for server in cell.world.running() {
        cell.restart(server);
    }
    cell.world.clients.clear();
    cell.wait(30 * SECOND);
    cell.world.clients.insert("live".into());
    open_session(&mut cell, NEW, "dead");
    cell.wait(2 * SECOND);
    cell.world.report_uptime("live", 40);
    cell.world.report_uptime("dead", 4);
    cell.wait(10 * SECOND);
    assert_eq!(sessions(&cell.world), [LIVE, NEW]);

    // The node that has kept running is upgraded after its return.
    cell.world.report_uptime("live", 1);
    cell.wait(2 * SECOND);
    assert_eq!(sessions(&cell.world), [LIVE, NEW]);
}
