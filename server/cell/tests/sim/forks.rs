//! A server whose disk is rolled back to its time as the only voter must not lead beside the cell that has grown since.

use rumormill_coord::ServerId;
use rumormill_coord::cell::request::{ClientRequest, Operation};
use rumormill_coord::command::LEVEL;

use super::rng::{MS, SECOND};
use super::trio::{Trio, put};
use super::world::World;

/// A cell that began with one server and has grown. The founder is stopped, and has its disk from before the
/// others had votes.
struct GrownCell {
    cell: Trio,
    founder: ServerId,
    others: Vec<ServerId>,
}

impl GrownCell {
    fn new(seed: u64, newcomers: usize, knows_learners: bool) -> Self {
        let mut cell = Trio::without_servers(seed);
        let snapshot_after = cell.world.rng.pick(&[256, 1 << 20]);
        let add = |cell: &mut Trio, name: String, expect| {
            let server = cell.world.add_server(name.into(), expect, snapshot_after, cell.world.now);
            cell.world.servers.get_mut(&server).unwrap().reads = LEVEL;
            server
        };
        let founder = add(&mut cell, "founder".to_owned(), 1);
        cell.world.has_old_copies = true;
        cell.run(10 * SECOND, World::is_healthy);
        cell.ask(founder, put("early")).unwrap();
        let mut image = cell.world.servers[&founder].disk().clone();
        let others =
            (0..newcomers).map(|index| add(&mut cell, format!("new-{index}"), 0)).collect();
        if knows_learners {
            cell.run(10 * SECOND, |world| world.cell(founder).servers().len() > 1);
            cell.wait(500 * MS);
            image = cell.world.servers[&founder].disk().clone();
        }
        cell.run(20 * SECOND, World::is_healthy);
        cell.ask(founder, put("late")).unwrap();
        cell.wait(SECOND);
        cell.world.stop(founder);
        cell.world.servers.get_mut(&founder).unwrap().put_back(image);
        Self { cell, founder, others }
    }
}

#[test]
fn a_rolled_back_founder_is_restored_and_never_leads_alone() {
    for seed in 1..=40 {
        let GrownCell { mut cell, founder, .. } =
            GrownCell::new(seed, 1 + seed as usize % 2, seed % 4 < 2);
        cell.world.start_at(founder, cell.world.now + 2 * SECOND);
        cell.run(20 * SECOND, |world| {
            let own = world.servers[&founder].cell.as_ref();
            assert!(!own.is_some_and(|own| own.leads() && own.is_only_voter()), "seed {seed}");
            world.is_healthy()
        });
        assert!(cell.world.cell(founder).state().get(b"late").is_some(), "seed {seed}");
    }
}

/// The server that the founder sees cannot elect a leader, so only the founder's question reveals the rollback.
#[test]
fn a_rolled_back_founder_waits_beside_a_single_server_of_its_cell() {
    for seed in 1..=10 {
        let GrownCell { mut cell, founder, others } = GrownCell::new(seed, 2, false);
        cell.world.stop(others[1]);
        cell.world.start_at(founder, cell.world.now + 2 * SECOND);
        cell.wait(30 * SECOND);
        assert!(
            cell.world.leader().is_none() && cell.world.cell(founder).has_loss(),
            "seed {seed}"
        );
        cell.world.start_at(others[1], cell.world.now);
        cell.run(20 * SECOND, World::is_healthy);
        assert!(cell.world.cell(founder).state().get(b"late").is_some(), "seed {seed}");
    }
}

/// Nothing can tell a server that is cut off. When it meets the others again, the fork is its own loss and not theirs.
#[test]
fn the_majority_never_yields_to_a_founder_that_has_led_alone() {
    for seed in 1..=40 {
        let GrownCell { mut cell, founder, others } = GrownCell::new(seed, 2, seed % 2 == 0);
        cell.world.fork = Some(founder);
        cell.cut_off(founder, 20 * SECOND);
        cell.world.start_at(founder, cell.world.now + SECOND);
        cell.wait(8 * SECOND);
        for _ in 0..cell.world.rng.pick(&[1, 30]) {
            cell.ask(founder, put("forked")).unwrap();
        }
        cell.wait(25 * SECOND);
        cell.ask(others[0], put("last")).unwrap();
        for state in others.iter().map(|&server| cell.world.cell(server).state()) {
            assert!(state.get(b"late").is_some() && state.get(b"forked").is_none(), "seed {seed}");
        }
        let own = cell.world.cell(founder);
        assert!(own.failure().is_some() || own.state().get(b"forked").is_none(), "seed {seed}");
    }
}

/// The stale server still counts itself as a voter, and must not keep the only voter from leading.
#[test]
fn a_cell_that_has_shrunk_to_one_voter_starts_beside_a_stale_server() {
    let mut cell = Trio::new(1);
    cell.run(10 * SECOND, World::is_healthy);
    let (leader, others) = cell.servers();
    cell.world.stop(others[0]);
    cell.world.servers.get_mut(&others[0]).unwrap().has_left = true;
    cell.run(20 * SECOND, |world| world.cell(leader).servers().len() == 2);
    cell.ask(leader, ClientRequest::Operate(Operation::Remove(others[1]))).unwrap();
    cell.run(5 * SECOND, |world| world.cell(leader).is_only_voter());
    cell.lose(others[1]);
    cell.world.servers.get_mut(&others[0]).unwrap().has_left = false;
    cell.restart(leader);
    cell.world.start_at(others[0], cell.world.now);
    cell.run(20 * SECOND, World::is_healthy);
}
