//! The rules of the steady view, one at a time. `lab/swarm/tests/steady.rs` measures them in whole clusters.
//!
//! Only node 0 probes, and nobody gossips. The test plays the accusers and the refutations.

use std::time::Duration;

use rumormill::{Channel, Config, EventKind, ExclusionReason, MemberState, Node, Params, Watch};

use crate::util::{Accuse, Cluster, accusation, addr, alive_message, name, still};

const SECOND: Duration = Duration::from_secs(1);
const SICK: usize = 1;

fn world(size: usize) -> Cluster {
    world_with(size, Config::memberlist())
}

/// Returns a world whose limits leave no stream for a tunnel, so that a cut path stays cut.
fn world_without_tunnels(size: usize) -> Cluster {
    world_with(size, Config { streams_per_peer_max: 1, ..Config::memberlist() })
}

fn world_with(size: usize, config: Config) -> Cluster {
    let quiet = still(config);
    let probing = Config { probe_interval: Some(SECOND), ..quiet.clone() };
    let config = |index| if index == 0 { probing.clone() } else { quiet.clone() };
    let mut world = Cluster::with(size, config);
    world.join_pairwise();
    world.run_for(40 * SECOND);
    world.facts(0);
    world
}

fn incarnation(world: &Cluster, member: usize) -> u32 {
    world.node(0).member(name(member).as_bytes()).unwrap().incarnation.0
}

/// Tells node 0 that a member is alive, with a higher incarnation.
fn refute(world: &mut Cluster, member: usize) {
    let alive = alive_message(member, addr(member), incarnation(world, member) + 1);
    world.hear(0, member, &alive);
}

/// Tells node 0 of one refuted suspicion from each accuser.
fn strike(world: &mut Cluster, member: usize, accusers: &[usize]) {
    for &accuser in accusers {
        let suspect = accusation(Accuse::Suspect, member, accuser, incarnation(world, member));
        world.hear(0, accuser, &suspect);
        refute(world, member);
    }
}

fn crash_and_restart(world: &mut Cluster, member: usize) {
    world.crash(member);
    for accuser in 2..5 {
        let suspect = accusation(Accuse::Suspect, member, accuser, incarnation(world, member));
        world.hear(0, accuser, &suspect);
    }
    world.await_death(0, member);
    world.start_at(member, still(Config::memberlist()), incarnation(world, member) + 1);
    world.act(member, |node, now| node.join(now, &[addr(0)]));
    assert!(world.run_until(SECOND, |world| world.state(0, member) == Some(MemberState::Alive)));
}

fn reason(world: &Cluster, member: usize) -> Option<ExclusionReason> {
    world.node(0).exclusion(name(member).as_bytes()).map(|exclusion| exclusion.reason)
}

/// The changes of node 0's view since the last call.
fn changes(world: &mut Cluster) -> Vec<String> {
    let in_words = |fact| match fact {
        EventKind::Joined { name, .. } => Some(format!("{name} joined")),
        EventKind::Failed { name, .. } => Some(format!("{name} failed")),
        EventKind::Excluded { name, reason, .. } => Some(format!("{name} is {reason}")),
        EventKind::Readmitted { name, .. } => Some(format!("{name} readmitted")),
        _ => None,
    };
    world.facts(0).into_iter().filter_map(in_words).collect()
}

#[test]
fn four_strikes_exclude_a_member_until_it_has_been_quiet_for_45_intervals() {
    let mut world = world(6);
    let whole = world.node(0).steady_view_hash();
    assert_eq!(world.node(5).steady_view_hash(), whole);
    strike(&mut world, SICK, &[2, 3, 4]);
    assert_eq!(reason(&world, SICK), None);
    strike(&mut world, SICK, &[2]);
    assert_eq!(changes(&mut world), ["node-1 is lossy"]);
    let node = world.node(0);
    assert_eq!((node.live_members(), node.steady_members().count()), (6, 5));
    assert!(node.excluded_members().map(|(member, _)| member.name).eq([&name(SICK)]));
    assert_ne!(node.steady_view_hash(), whole);
    let metric = "\nrumormill_member_excluded{member=\"node-1\",reason=\"lossy\"} 1\n";
    assert!(node.figures().contains(metric));

    world.run_for(40 * SECOND);
    strike(&mut world, SICK, &[2]);
    world.run_for(44 * SECOND);
    assert_eq!(reason(&world, SICK), Some(ExclusionReason::Lossy), "one strike renews it");
    world.run_for(2 * SECOND);
    assert_eq!(changes(&mut world), ["node-1 readmitted"]);
    assert_eq!(world.node(0).steady_view_hash(), whole);
}

#[test]
fn old_strikes_do_not_count() {
    let mut world = world(6);
    for accuser in [2, 3, 4, 5, 2, 3] {
        strike(&mut world, SICK, &[accuser]);
        world.run_for(16 * SECOND);
    }
    assert!(changes(&mut world).is_empty());
}

#[test]
fn an_exclusion_needs_three_accusers_or_both_in_a_cluster_of_three() {
    for (size, accusers, is_excluded) in [(6, [2, 3], false), (3, [0, 2], true), (2, [0, 0], false)]
    {
        let mut world = world(size);
        strike(&mut world, SICK, &accusers.repeat(20));
        assert_eq!(reason(&world, SICK).is_some(), is_excluded, "{size} members");
    }
}

#[test]
fn the_accusations_of_an_excluded_member_do_not_count() {
    let mut world = world(6);
    strike(&mut world, SICK, &[2, 3, 4, 2]);
    strike(&mut world, 5, &[2, 3, SICK].repeat(5));
    assert_eq!(changes(&mut world), ["node-1 is lossy"]);
}

#[test]
fn the_threshold_rises_when_other_members_have_strikes_too() {
    let mut world = world(6);
    strike(&mut world, 4, &[2]);
    strike(&mut world, 5, &[2]);
    strike(&mut world, SICK, &[2, 3, 4, 2, 3]);
    assert_eq!(reason(&world, SICK), None);
    strike(&mut world, SICK, &[4]);
    assert_eq!(reason(&world, SICK), Some(ExclusionReason::Lossy));
}

fn count_excluded(world: &Cluster) -> usize {
    world.node(0).excluded_members().count()
}

#[test]
fn at_most_a_fifth_of_the_members_is_excluded_even_after_the_cluster_has_shrunk() {
    let mut world = world(10);
    strike(&mut world, 1, &[4, 5, 6].repeat(3));
    crash_and_restart(&mut world, 7);
    crash_and_restart(&mut world, 7);
    assert_eq!(count_excluded(&world), 2);
    strike(&mut world, 8, &[4, 5, 6].repeat(5));
    assert_eq!(count_excluded(&world), 2);
    world.hear(0, 9, &accusation(Accuse::Dead, 9, 9, incarnation(&world, 9)));
    world.facts(0);
    world.run_for(SECOND);
    assert_eq!(changes(&mut world), ["node-7 readmitted"]);
    assert_eq!(count_excluded(&world), 1);
}

#[test]
fn nobody_is_excluded_while_more_than_a_fifth_of_the_members_have_many_strikes() {
    let mut world = world(10);
    for member in [1, 2, 3].repeat(5) {
        strike(&mut world, member, &[4, 5]);
    }
    strike(&mut world, SICK, &[6]);
    assert!(changes(&mut world).is_empty());
}

#[test]
fn a_member_gets_at_most_six_pings_for_its_strikes_and_none_for_the_first() {
    let mut world = world(6);
    world.sent.clear();
    let pings = |world: &Cluster| world.sent.iter().filter(|sent| sent.to == addr(SICK)).count();
    strike(&mut world, SICK, &[2]);
    assert_eq!(pings(&world), 0);
    strike(&mut world, SICK, &[2, 3, 4].repeat(5));
    assert_eq!(pings(&world), 6);
}

#[test]
fn a_node_whose_own_probes_are_missed_excludes_nobody() {
    let mut world = world_without_tunnels(6);
    // Relays still get answers from these two, so neither is suspected.
    world.cut_datagrams(4, 0);
    world.cut_datagrams(5, 0);
    world.run_for(32 * SECOND);
    strike(&mut world, SICK, &[2, 3, 4].repeat(5));
    assert!(changes(&mut world).is_empty());
}

#[test]
fn a_path_that_loses_everything_is_no_reason_for_a_suspicion() {
    let mut world = world(6);
    world.cut_datagrams(SICK, 0);
    world.run_for(60 * SECOND);
    assert!(world.node(0).stats().loss_checks > 0);
    assert!(!world.facts(0).iter().any(|fact| matches!(fact, EventKind::Suspected { .. })));
}

#[test]
fn a_loss_check_does_not_spend_the_transmissions_of_a_rumour() {
    let mut world = world_without_tunnels(6);
    world.cut_datagrams(SICK, 0);
    assert!(world.run_until(20 * SECOND, |world| world.node(0).stats().loss_checks > 0));
    world.act(0, |node, now| node.broadcast(now, Channel(1), b"news")).unwrap();
    world.sent.clear();
    world.run_for(SECOND);
    let (pings, others): (Vec<_>, Vec<_>) = world
        .sent
        .iter()
        .map(|sent| (sent.to, sent.bytes.windows(4).any(|bytes| bytes == b"news")))
        .partition(|&(to, _)| to == addr(SICK));
    assert_eq!(pings, [(addr(SICK), false); 4]);
    assert!(others.iter().any(|&(_, has_rumour)| has_rumour), "a probe carries the rumour");
}

#[test]
fn a_member_that_dies_again_soon_after_its_return_is_flapping() {
    let mut world = world(6);
    crash_and_restart(&mut world, SICK);
    world.run_for(46 * SECOND);
    crash_and_restart(&mut world, SICK);
    assert_eq!(changes(&mut world), ["node-1 failed", "node-1 joined"].repeat(2));
    for _ in 0..2 {
        world.run_for(30 * SECOND);
        crash_and_restart(&mut world, SICK);
        assert_eq!(changes(&mut world), ["node-1 failed", "node-1 joined", "node-1 is flapping"]);
    }
    world.run_for(46 * SECOND);
    assert_eq!(changes(&mut world), ["node-1 readmitted"]);
}

#[test]
fn a_leave_clears_the_history() {
    let mut world = world(6);
    strike(&mut world, SICK, &[2, 3, 4, 2]);
    world.hear(0, SICK, &accusation(Accuse::Dead, SICK, SICK, incarnation(&world, SICK)));
    refute(&mut world, SICK);
    assert_eq!(changes(&mut world), ["node-1 is lossy", "node-1 joined"]);
    assert_eq!(reason(&world, SICK), None);
}

#[test]
fn a_node_that_stops_probing_readmits_all_members() {
    let mut world = world(6);
    strike(&mut world, SICK, &[2, 3, 4, 2]);
    let params = Params::try_from(still(Config::memberlist())).unwrap();
    world.act(0, |node, now| node.set_params(now, params));
    strike(&mut world, SICK, &[2, 3, 4, 2]);
    assert_eq!(changes(&mut world), ["node-1 is lossy", "node-1 readmitted"]);
}

#[test]
fn only_a_steady_watch_drops_an_excluded_member() {
    let mut world = world(6);
    let set_role = |node: &mut Node, now| node.set_tags(now, [("role", "web")]).unwrap();
    world.act(SICK, set_role);
    let meta = world.node(SICK).local().meta.to_vec();
    let mut plain = Watch::new("role", "web");
    let mut steady = plain.clone().steady();
    let mut look = |world: &Cluster| {
        [&mut plain, &mut steady].map(|watch| watch.look(world.node(0)).map(<[_]>::len))
    };
    world.run_for(10 * SECOND);
    assert_eq!(look(&world), [Some(1), Some(1)]);
    for accuser in [2, 3, 4, 2] {
        let accused = incarnation(&world, SICK);
        world.hear(0, accuser, &accusation(Accuse::Suspect, SICK, accuser, accused));
        let refutation = crate::util::alive(SICK, |alive| {
            alive.incarnation.0 = accused + 1;
            alive.meta = crate::util::blob(&meta);
        });
        world.hear(0, SICK, &refutation);
    }
    assert_eq!(look(&world), [None, Some(0)]);
    world.run_for(46 * SECOND);
    assert_eq!(look(&world), [None, Some(1)]);
}

/// The new boot starts with a lower incarnation than the cluster remembers, so it must refute its former self.
#[test]
fn a_member_that_returns_does_not_get_its_earlier_tags_back() {
    for down_seconds in [0, 2, 20, 120] {
        let mut world = Cluster::joined(4, &Config::memberlist());
        world.act(SICK, |node, now| node.set_tags(now, [("role", "web")])).unwrap();
        world.run_for(5 * SECOND);
        world.crash(SICK);
        world.run_for(down_seconds * SECOND);
        world.start(SICK, Config::memberlist());
        world.act(SICK, |node, now| node.join(now, &[addr(0)]));
        world.run_for(SECOND);
        for _ in 0..60 {
            for node in (0..4).map(|index| world.node(index)) {
                assert_eq!(node.live_members(), 4, "down for {down_seconds} s");
                assert_eq!(node.members().with("role", "web").count(), 0);
            }
            world.run_for(SECOND);
        }
    }
}
