//! Statements about a member lead to the same record in whatever order they arrive.

use std::time::Duration;

use proptest::prelude::*;
use rumormill::{Config, MemberState};

use crate::util::{Accuse, Cluster, accusation, addr, alive_message, name, still};

/// A state of node 1, and the incarnation for which it is stated.
type Statement = (MemberState, u32);

const STATES: [MemberState; 4] =
    [MemberState::Alive, MemberState::Suspect, MemberState::Dead, MemberState::Left];

/// Node 0, which does nothing by itself, knows nodes 1 and 2 in their first incarnation.
fn world() -> Cluster {
    let mut world = Cluster::new(1, &still(Config::memberlist()));
    for index in 1..=2 {
        world.hear(0, index, &alive_message(index, addr(index), 1));
    }
    world
}

fn hear(world: &mut Cluster, (state, incarnation): Statement) {
    let packet = match state {
        MemberState::Alive => alive_message(1, addr(1), incarnation),
        MemberState::Suspect => accusation(Accuse::Suspect, 1, 2, incarnation),
        MemberState::Dead => accusation(Accuse::Dead, 1, 2, incarnation),
        MemberState::Left => accusation(Accuse::Dead, 1, 1, incarnation),
    };
    world.hear(0, 2, &packet);
}

fn record(world: &Cluster) -> Statement {
    let member = world.node(0).member(name(1).as_bytes()).unwrap();
    (member.state, member.incarnation.0)
}

/// The record of node 1 after these statements, when suspicions have run out.
fn record_after(statements: &[Statement]) -> Statement {
    let mut world = world();
    statements.iter().for_each(|&statement| hear(&mut world, statement));
    world.run_for(Duration::from_secs(60));
    record(&world)
}

/// The highest incarnation wins, and within an incarnation the later state in [`STATES`].
fn expected(statements: &[Statement]) -> Statement {
    let rank = |&&(state, incarnation): &&Statement| {
        (incarnation, STATES.iter().position(|&other| other == state))
    };
    match *statements.iter().chain(&[(MemberState::Alive, 1)]).max_by_key(rank).unwrap() {
        (MemberState::Suspect, incarnation) => (MemberState::Dead, incarnation),
        statement => statement,
    }
}

#[test]
fn any_three_statements_give_the_record_of_the_highest() {
    let all: Vec<Statement> = (1..=3).flat_map(|at| STATES.map(|state| (state, at))).collect();
    for &a in &all {
        for &b in &all {
            for &c in &all {
                assert_eq!(record_after(&[a, b, c]), expected(&[a, b, c]), "{a:?} {b:?} {c:?}");
            }
        }
    }
}

/// Statements, and the same in another order with some of them twice.
fn two_orders() -> impl Strategy<Value = (Vec<Statement>, Vec<Statement>)> {
    let statement = (proptest::sample::select(&STATES[..]), 0..8_u32);
    proptest::collection::vec((statement, 1..=2_usize), 1..12).prop_flat_map(|drawn| {
        let once = drawn.iter().map(|&(statement, _)| statement).collect();
        let repeated: Vec<_> =
            drawn.iter().flat_map(|&(statement, times)| vec![statement; times]).collect();
        (Just(once), Just(repeated).prop_shuffle())
    })
}

proptest! {
    #[test]
    fn order_and_repetition_of_statements_do_not_matter((one, other) in two_orders()) {
        prop_assert_eq!(record_after(&one), expected(&one));
        prop_assert_eq!(record_after(&other), expected(&one));
    }
}

#[test]
fn a_forged_incarnation_does_not_raise_the_record_of_a_member_that_is_gone() {
    // The name is free after five seconds.
    for dead_for in [1, 10] {
        for state in [MemberState::Suspect, MemberState::Dead, MemberState::Left] {
            let mut world = world();
            hear(&mut world, (MemberState::Dead, 1));
            world.await_death(0, 1);
            world.run_for(Duration::from_secs(dead_for));
            hear(&mut world, (state, 4_000_000_000));
            assert_eq!(record(&world), (MemberState::Dead, 1), "{state:?} after {dead_for} s");
        }
    }
}

#[test]
fn a_statement_from_before_a_move_does_not_revive_a_member() {
    let probing = Config {
        probe_interval: Config::memberlist().probe_interval,
        ..still(Config::memberlist())
    };
    for gone in [MemberState::Dead, MemberState::Left] {
        // The name is taken, then free, then the member is buried.
        for seconds in [1, 3, 6, 15, 29, 40] {
            let config =
                |index| if index == 0 { probing.clone() } else { still(Config::memberlist()) };
            let mut world = Cluster::with(3, config);
            world.crash(1);
            world.act(2, |node, now| node.join(now, &[addr(0)]));
            world.run_for(Duration::from_secs(2));
            world.hear(0, 9, &alive_message(1, addr(9), 5));
            hear(&mut world, (gone, 5));
            if gone == MemberState::Dead {
                world.await_death(0, 1);
            }
            world.run_for(Duration::from_secs(seconds));
            hear(&mut world, (MemberState::Alive, 2));
            world.run_for(Duration::from_millis(1));
            assert_ne!(world.state(0, 1), Some(MemberState::Alive), "{gone:?} {seconds} s ago");
        }
    }
}

#[test]
fn a_new_owner_of_a_free_name_gets_it_though_it_starts_with_a_lower_incarnation() {
    for gone in [MemberState::Dead, MemberState::Left] {
        for seconds in [10, 60] {
            let mut world = Cluster::joined(3, &Config::memberlist());
            world.grow(4);
            world.crash(1);
            hear(&mut world, (gone, 500));
            if gone == MemberState::Dead {
                world.await_death(0, 1);
            }
            world.run_for(Duration::from_secs(seconds));
            world.start_as(3, 1, Config::memberlist());
            assert!(world.node(3).local().incarnation.0 < 500);
            world.act(3, |node, now| node.join(now, &[addr(0)]));
            let all_meet =
                |world: &Cluster| [0, 2, 3].iter().all(|&at| world.node(at).live_members() == 3);
            let within = Duration::from_secs(2);
            assert!(world.run_until(within, all_meet), "{gone:?} {seconds} s ago");
        }
    }
}
