//! Servers of several versions in one cell.

use rumormill_coord::cell::request::{ClientRequest, RequestError};
use rumormill_coord::command::{Command, LEVEL};
use rumormill_coord::state::State;

use super::rng::SECOND;
use super::trio::{Trio, put};
use super::world::World;

fn level(world: &World) -> usize {
    world.last_state().map_or(0, State::level)
}

#[test]
fn the_log_has_only_entries_that_all_servers_can_read() {
    let mut cell = Trio::without_servers(1);
    for index in 0..3 {
        let server = cell.world.add_server(format!("server-{index}").into(), 3, 1 << 20, 0);
        cell.world.servers.get_mut(&server).unwrap().reads = 0;
    }
    cell.run(5 * SECOND, World::is_formed);
    let (leader, others) = cell.servers();
    for server in [others[0], leader] {
        cell.world.servers.get_mut(&server).unwrap().reads = LEVEL;
        cell.wait(2 * SECOND);
        assert_eq!(level(&cell.world), 0, "one cannot read it");
    }
    let newer = ClientRequest::Change(Command::RaiseVersion(LEVEL), None);
    assert!(matches!(cell.ask(others[1], newer), Err(RequestError::Refused(_))));
    cell.world.servers.get_mut(&others[1]).unwrap().reads = LEVEL;
    cell.run(2 * SECOND, |world| level(world) == LEVEL);

    // A server that cannot read the new level does not join.
    let newcomer = cell.world.add_server("old".into(), 3, 1 << 20, cell.world.now);
    cell.world.servers.get_mut(&newcomer).unwrap().reads = 0;
    cell.wait(5 * SECOND);
    assert_eq!(cell.world.servers[&leader].cell.as_ref().unwrap().servers().len(), 3);
    cell.world.servers.get_mut(&newcomer).unwrap().reads = LEVEL;
    cell.run(5 * SECOND, |world| world.voters().is_some_and(|voters| voters.len() == 4));

    // The level outlives a restart of all.
    for server in cell.world.running() {
        cell.restart(server);
    }
    cell.run(5 * SECOND, World::is_formed);
    cell.ask(leader, put("key")).unwrap();
    assert_eq!(level(&cell.world), LEVEL);
}
