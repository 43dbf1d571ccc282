//! One name, two nodes: who keeps it, who is told, and how soon one that is free is taken up.

use std::net::SocketAddr;
use std::time::Duration;

use crate::util::{Accuse, Cluster, accusation, addr, alive_message, name, still};
use rumormill::{Config, EventKind, MemberState, Node};

const SECOND: Duration = Duration::from_secs(1);
const MILLI: Duration = Duration::from_millis(1);

/// Three nodes that know each other, and room for more.
fn trio(size: usize, config: &Config) -> Cluster {
    let mut cluster = Cluster::joined(3, config);
    cluster.grow(size);
    cluster.run_for(5 * SECOND);
    (0..3).for_each(|index| drop(cluster.facts(index)));
    cluster
}

fn taken(fact: &EventKind) -> Option<SocketAddr> {
    match fact {
        EventKind::NameTaken { by } => Some(*by),
        _ => None,
    }
}

/// Who was told that its name is taken, and by whom, in the order of the nodes.
fn losers(cluster: &mut Cluster) -> Vec<(usize, SocketAddr)> {
    let mut losers = Vec::new();
    for index in 0..cluster.size() {
        losers.extend(cluster.facts(index).iter().filter_map(taken).map(|by| (index, by)));
    }
    losers
}

/// Where `index` sees the live member of a name.
fn home_of(cluster: &Cluster, index: usize, named: usize) -> Option<SocketAddr> {
    let member = cluster.node(index).member(name(named).as_bytes())?;
    (member.state == MemberState::Alive).then_some(member.addr)
}

#[test]
fn a_newcomer_is_told_that_its_name_is_taken_before_its_join_is_done() {
    for seeds in [&[0][..], &[1], &[2, 1, 0]] {
        let mut cluster = trio(4, &Config::memberlist());
        cluster.start_as(3, 1, Config::memberlist());
        let seeds: Vec<_> = seeds.iter().copied().map(addr).collect();
        cluster.act(3, |node, now| node.join(now, &seeds));
        cluster.run_for(SECOND);
        let facts = cluster.facts(3);
        let told = facts.iter().position(|fact| taken(fact) == Some(addr(1)));
        let joined = facts.iter().position(|fact| matches!(fact, EventKind::SeedReached { .. }));
        assert!(told.is_some() && told < joined, "{seeds:?}: {facts:?}");
        cluster.run_for(120 * SECOND);
        assert_eq!(losers(&mut cluster), [], "once, and the owner never");
        assert!((0..3).all(|index| home_of(&cluster, index, 1) == Some(addr(1))));
    }
}

#[test]
fn each_join_under_a_taken_name_is_told_so() {
    let mut cluster = trio(4, &Config::memberlist());
    cluster.start_as(3, 1, Config::memberlist());
    for seed in [0, 1, 2] {
        cluster.act(3, |node, now| node.join(now, &[addr(seed)]));
        cluster.run_for(SECOND);
        assert_eq!(losers(&mut cluster), [(3, addr(1))]);
    }
}

/// Each has the other for its seed, as where all are started by one command line.
#[test]
fn of_two_that_stand_alone_the_second_is_told_whoever_asks_first() {
    for later in [0, 1, 2, 3, 5, 700, 1_100, 5_000, 40_000] {
        let mut cluster = Cluster::new(1, &Config::memberlist());
        cluster.grow(2);
        cluster.act(0, |node, now| node.join(now, &[addr(1)]));
        cluster.run_for(later * MILLI);
        cluster.start_as(1, 0, Config::memberlist());
        cluster.act(1, |node, now| node.join(now, &[addr(0)]));
        cluster.run_for(120 * SECOND);
        assert_eq!(losers(&mut cluster), [(1, addr(0))], "{later} ms later");
    }
}

/// Lost datagrams, any seeds in any order, and the owner calls the newcomer, too, sometimes anew after a crash.
#[test]
fn the_owner_is_never_told_that_it_lost_and_the_newcomer_always() {
    let mut rng = 0x2545_f491_4f6c_dd1d_u64;
    let mut draw = |below: u64| {
        rng ^= rng << 13;
        rng ^= rng >> 7;
        rng ^= rng << 17;
        (rng >> 33) % below
    };
    let worlds = if crate::is_whole() { 300 } else { 30 };
    for world in 0..worlds {
        let mut cluster = trio(4, &Config::memberlist());
        cluster.lose_one_in = [0, 3, 10][draw(3) as usize];
        cluster.latency = (1 + draw(80) as u32) * MILLI;
        cluster.start_as(3, 1, Config::memberlist());
        for _ in 0..1 + draw(4) {
            let (who, seed) = if draw(3) == 0 { (1, 3) } else { (3, draw(3) as usize) };
            cluster.act(who, |node, now| node.join(now, &[addr(seed)]));
            cluster.run_for(draw(300) as u32 * MILLI);
        }
        cluster.act(3, |node, now| node.join(now, &[addr(0)]));
        cluster.run_for(20 * SECOND);
        let mut told = losers(&mut cluster);
        told.dedup();
        assert_eq!(told, [(3, addr(1))], "world {world}");
        if draw(2) == 0 {
            cluster.crash(1);
            cluster.start_as(1, 1, Config::memberlist());
            let seeds = [[3, 0], [0, 3]][draw(2) as usize].map(addr);
            cluster.act(1, |node, now| node.join(now, &seeds));
        }
        cluster.run_for(60 * SECOND);
        assert!(losers(&mut cluster).iter().all(|&(loser, _)| loser == 3), "world {world}");
    }
}

#[test]
fn a_lost_name_is_left_without_a_word() {
    for config in [Config::memberlist(), Config { advertise: false, ..Config::serf() }] {
        let mut cluster = trio(4, &config);
        cluster.start_as(3, 1, config.clone());
        cluster.act(3, |node, now| node.join(now, &[addr(0)]));
        cluster.run_for(5 * SECOND);
        cluster.facts(3);
        cluster.sent.clear();
        cluster.act(3, Node::leave);
        cluster.run_for(SECOND);
        let facts = cluster.facts(3);
        assert!(matches!(facts[..], [EventKind::LeaveDone]), "{facts:?}");
        let intents = |sent: &&crate::util::Sent| sent.from == 3 && sent.copies > 0;
        assert_eq!(cluster.sent.iter().filter(intents).count(), 0, "nor in Serf's words");
        // It goes on answering, and asking.
        cluster.run_for(120 * SECOND);
        for index in 0..3 {
            assert_eq!(home_of(&cluster, index, 1), Some(addr(1)));
            let facts = cluster.facts(index);
            let is_gone = |fact: &EventKind| {
                matches!(fact, EventKind::Left { .. } | EventKind::Refuted { .. })
            };
            assert!(!facts.iter().any(is_gone), "{facts:?}");
        }
    }
}

/// A second seed answers after the first has led to the truth, and the program leaves at once, as it was told to.
#[test]
fn a_lost_name_stays_lost_while_another_seed_is_heard() {
    for pause in 0..20 {
        let mut cluster = trio(4, &Config::memberlist());
        cluster.start_as(3, 1, Config::memberlist());
        cluster.act(3, |node, now| node.join(now, &[addr(0)]));
        cluster.run_for(SECOND);
        assert_eq!(losers(&mut cluster), [(3, addr(1))]);
        cluster.act(3, |node, now| node.join(now, &[addr(2)]));
        cluster.run_for(pause * MILLI);
        cluster.act(3, Node::leave);
        cluster.run_for(5 * SECOND);
        for index in 0..3 {
            let facts = cluster.facts(index);
            let is_gone = |fact: &EventKind| {
                matches!(fact, EventKind::Left { .. } | EventKind::Refuted { .. })
            };
            assert!(!facts.iter().any(is_gone), "left after {pause} ms: {facts:?}");
        }
    }
}

/// The old one has left but still answers, and the new one asks a member that has not received the leave message.
#[test]
fn whoever_takes_the_place_of_one_that_leaves_is_not_told_that_it_lives() {
    let mut cluster = trio(4, &Config::memberlist());
    cluster.cut(1, 0);
    cluster.cut(1, 2);
    cluster.act(1, Node::leave);
    cluster.start_as(3, 1, Config::memberlist());
    cluster.act(3, |node, now| node.join(now, &[addr(0)]));
    cluster.run_for(5 * SECOND);
    assert_eq!(losers(&mut cluster), []);
}

/// How long after the last of the others found its old self dead a member was seen elsewhere by all, if it
/// was started there at once.
fn restart_elsewhere(size: usize, home: SocketAddr) -> Duration {
    let mut cluster = Cluster::joined(size, &Config::memberlist());
    cluster.homes.insert(size, home);
    cluster.grow(size + 1);
    cluster.run_for(60 * SECOND);
    losers(&mut cluster);
    cluster.crash(1);
    cluster.start_as(size, 1, Config::memberlist());
    cluster.act(size, |node, now| node.join(now, &[addr(0)]));
    let others = || (0..size).filter(|&index| index != 1);
    let state = |cluster: &Cluster, index| {
        let member = cluster.node(index).member(name(1).as_bytes()).unwrap();
        (member.addr, member.state)
    };
    let is_found = |cluster: &Cluster| {
        let thinks = |index| state(cluster, index);
        others().map(thinks).all(|(addr, state)| addr == home || !state.is_live())
    };
    assert!(cluster.run_until(60 * SECOND, is_found));
    let found = cluster.now;
    let is_back = |cluster: &Cluster| {
        others().all(|index| state(cluster, index) == (home, MemberState::Alive))
    };
    assert!(cluster.run_until(90 * SECOND, is_back));
    let back = cluster.now;
    cluster.run_for(60 * SECOND);
    assert!(is_back(&cluster), "for good");
    assert_eq!(losers(&mut cluster), [], "the name was its own");
    back.saturating_since(found)
}

#[test]
fn a_member_that_restarts_elsewhere_is_back_soon_after_its_death_is_found() {
    for size in [2, 3, 10, 30] {
        let took = restart_elsewhere(size, SocketAddr::new(addr(1).ip(), 9_000));
        assert!(took <= 3 * SECOND / 2, "{took:?} at another port, among {size}");
        let took = restart_elsewhere(size, addr(size));
        assert!(took <= 11 * SECOND / 2, "{took:?} on another host, among {size}");
    }
}

/// The last probe of its former self ends after it is back, and that one counted higher.
#[test]
fn a_member_that_is_back_is_not_accused_for_its_former_self() {
    let mut cluster = Cluster::joined(2, &Config::memberlist());
    cluster.homes.insert(2, SocketAddr::new(addr(1).ip(), 9_000));
    cluster.grow(3);
    for _ in 0..200 {
        cluster.act(1, |node, now| node.set_meta(now, b"")).unwrap();
    }
    cluster.run_for(5 * SECOND);
    cluster.crash(1);
    cluster.start_as(2, 1, Config::memberlist());
    cluster.act(2, |node, now| node.join(now, &[addr(0)]));
    let is_back = |cluster: &Cluster| home_of(cluster, 0, 1) == Some(cluster.home(2));
    assert!(cluster.run_until(30 * SECOND, is_back));
    cluster.facts(0);
    cluster.run_for(20 * SECOND);
    let facts = cluster.facts(0);
    assert!(facts.is_empty(), "{facts:?}");
}

#[test]
fn a_member_that_restarts_at_its_old_port_or_moves_is_not_told_of_itself() {
    let mut cluster = trio(4, &Config::memberlist());
    cluster.crash(1);
    cluster.start_as(1, 1, Config::memberlist());
    cluster.act(1, |node, now| node.join(now, &[addr(0), addr(2)]));
    cluster.run_for(60 * SECOND);
    assert_eq!(losers(&mut cluster), []);
    cluster.act(2, |node, now| node.set_addr(now, addr(3)));
    cluster.run_for(60 * SECOND);
    assert_eq!(losers(&mut cluster), []);
}

/// Where the machine of its former self is gone, too, nobody even refuses the call.
#[test]
fn a_join_waits_two_seconds_at_most_for_whoever_may_have_the_name() {
    let mut cluster = trio(4, &Config::memberlist());
    cluster.hear(0, 1, &alive_message(3, addr(50), 1));
    cluster.start_as(3, 3, Config::memberlist());
    cluster.act(3, |node, now| node.join(now, &[addr(0)]));
    let is_reached = |fact: &EventKind| matches!(fact, EventKind::SeedReached { .. });
    cluster.run_for(2 * SECOND);
    assert!(!cluster.facts(3).iter().any(is_reached));
    cluster.run_for(10 * MILLI);
    assert!(cluster.facts(3).iter().any(is_reached));
    assert!(cluster.run_until(20 * SECOND, |cluster| home_of(cluster, 0, 3) == Some(addr(3))));
    assert_eq!(losers(&mut cluster), []);
}

/// Somebody who lost the name stays, lives under it by its own account, and answers first.
#[test]
fn a_loser_does_not_win_by_being_asked_first() {
    let mut cluster = trio(4, &Config::memberlist());
    cluster.start_as(3, 1, Config::memberlist());
    cluster.act(3, |node, now| node.join(now, &[addr(0)]));
    cluster.run_for(5 * SECOND);
    assert_eq!(losers(&mut cluster), [(3, addr(1))]);
    cluster.crash(1);
    cluster.start_as(1, 1, Config::memberlist());
    cluster.act(1, |node, now| node.join(now, &[addr(3)]));
    cluster.run_for(60 * SECOND);
    assert_eq!(losers(&mut cluster), []);
    assert_eq!(home_of(&cluster, 0, 1), Some(addr(1)));
}

/// It has had that time to contradict. A thief elsewhere waits as long as ever.
#[test]
fn a_suspicion_counts_for_the_time_in_which_a_dead_name_is_not_free_on_its_host() {
    let port = SocketAddr::new(addr(1).ip(), 9_000);
    for (home, suspected_for, waits) in [
        (port, 1_000, 4_000),
        (port, 3_000, 2_000),
        (addr(9), 1_000, 5_000),
        (addr(9), 3_000, 5_000),
    ] {
        // The timeout of a suspicion is this many probe intervals.
        let config =
            Config { suspicion_mult: suspected_for / 1_000, ..still(Config::memberlist()) };
        let mut cluster = Cluster::new(3, &Config { suspicion_max_mult: 1, ..config });
        cluster.join_pairwise();
        cluster.hear(0, 2, &accusation(Accuse::Suspect, 1, 2, 1));
        cluster.await_death(0, 1);
        cluster.hear(0, 9, &alive_message(1, home, 2));
        cluster.run_for(waits * MILLI);
        assert_eq!(home_of(&cluster, 0, 1), None, "{home}, {suspected_for} ms");
        cluster.run_for(MILLI);
        assert_eq!(home_of(&cluster, 0, 1), Some(home), "{suspected_for} ms");
    }
}

/// Its old port went to somebody else, who believes that its former self is there.
#[test]
fn whoever_is_at_a_members_old_port_is_not_taken_for_its_namesake() {
    let mut cluster = trio(4, &Config::memberlist());
    cluster.crash(1);
    cluster.start_as(1, 9, Config::memberlist());
    cluster.act(1, |node, now| node.join(now, &[addr(0)]));
    cluster.run_for(100 * MILLI);
    cluster.start_as(3, 1, Config::memberlist());
    cluster.act(3, |node, now| node.join(now, &[addr(1), addr(0)]));
    cluster.run_for(120 * SECOND);
    assert_eq!(losers(&mut cluster), []);
    assert!([0, 1, 2].iter().all(|&index| home_of(&cluster, index, 1) == Some(addr(3))));
}

#[test]
fn a_member_that_slept_until_its_name_was_anothers_is_told_so() {
    let mut cluster = trio(4, &Config::memberlist());
    cluster.stand_still(1, 60 * SECOND);
    cluster.run_for(40 * SECOND);
    cluster.start_as(3, 1, Config::memberlist());
    cluster.act(3, |node, now| node.join(now, &[addr(0)]));
    cluster.run_for(120 * SECOND);
    assert_eq!(losers(&mut cluster), [(1, addr(3))]);
}

#[test]
fn whoever_stays_gets_the_name_when_its_owner_is_gone() {
    let mut cluster = trio(4, &Config::memberlist());
    cluster.start_as(3, 1, Config::memberlist());
    cluster.act(3, |node, now| node.join(now, &[addr(0)]));
    cluster.run_for(5 * SECOND);
    assert_eq!(losers(&mut cluster), [(3, addr(1))]);
    cluster.act(1, Node::leave);
    cluster.run_for(SECOND);
    cluster.crash(1);
    let is_there =
        |cluster: &Cluster| [0, 2].iter().all(|&at| home_of(cluster, at, 1) == Some(addr(3)));
    assert!(cluster.run_until(60 * SECOND, is_there));
    cluster.run_for(60 * SECOND);
    assert!(is_there(&cluster));
    assert_eq!(losers(&mut cluster), []);
    // Now its leave message is its own.
    cluster.act(3, Node::leave);
    cluster.run_for(5 * SECOND);
    assert_eq!(cluster.state(0, 1), Some(MemberState::Left));
}

/// A loser that stays says nothing more under the name, neither to its owner nor to newcomers.
#[test]
fn who_has_lost_a_name_does_not_take_it_from_an_owner_that_restarts() {
    let mut cluster = Cluster::new(1, &Config::memberlist());
    cluster.grow(2);
    cluster.start_as(1, 0, Config::memberlist());
    cluster.act(1, |node, now| node.join(now, &[addr(0)]));
    cluster.run_for(5 * SECOND);
    assert_eq!(losers(&mut cluster), [(1, addr(0))]);
    cluster.crash(0);
    cluster.start_as(0, 0, Config::memberlist());
    cluster.act(0, |node, now| node.join(now, &[addr(1)]));
    cluster.run_for(120 * SECOND);
    assert_eq!(losers(&mut cluster), []);
}

#[test]
fn of_two_that_start_at_once_one_is_told_even_if_the_call_of_the_other_is_lost() {
    for deaf in [0, 1] {
        let mut cluster = Cluster::new(1, &Config::memberlist());
        cluster.grow(2);
        cluster.start_as(1, 0, Config::memberlist());
        cluster.cut_streams(1 - deaf, deaf);
        for index in [0, 1] {
            cluster.act(index, |node, now| node.join(now, &[addr(1 - index)]));
        }
        cluster.run_for(5 * SECOND);
        cluster.heal();
        cluster.run_for(120 * SECOND);
        assert_eq!(losers(&mut cluster), [(deaf, addr(1 - deaf))]);
    }
}

#[test]
fn a_newcomer_that_joins_through_a_loser_knows_the_owner_and_no_leave_message_of_it() {
    let mut cluster = trio(5, &Config::memberlist());
    cluster.start_as(3, 1, Config::memberlist());
    cluster.act(3, |node, now| node.join(now, &[addr(0)]));
    cluster.run_for(5 * SECOND);
    cluster.start_as(4, 4, Config::memberlist());
    cluster.act(4, |node, now| node.join(now, &[addr(3)]));
    cluster.run_for(SECOND);
    cluster.act(3, Node::leave);
    for _ in 0..100 {
        cluster.run_for(100 * MILLI);
        assert!([0, 2].iter().all(|&at| home_of(&cluster, at, 1) == Some(addr(1))));
    }
    cluster.run_for(60 * SECOND);
    assert_eq!(home_of(&cluster, 4, 1), Some(addr(1)));
    assert_eq!(losers(&mut cluster), [(3, addr(1))]);
}

/// It cannot know whether it is its own former self that others find there. Each copy of its claim is one
/// more conflict to them.
#[test]
fn who_cannot_call_the_owner_claims_the_name_for_a_while_and_is_told_when_it_can() {
    let mut cluster = trio(4, &Config::memberlist());
    cluster.start_as(3, 1, Config::memberlist());
    cluster.cut_streams(3, 1);
    cluster.act(3, |node, now| node.join(now, &[addr(0)]));
    cluster.run_for(60 * SECOND);
    let conflicts = |cluster: &Cluster| -> u64 {
        [0, 1, 2].iter().map(|&index| cluster.node(index).stats().conflicts).sum()
    };
    let before = conflicts(&cluster);
    cluster.run_for(300 * SECOND);
    let more = conflicts(&cluster) - before;
    assert!(more <= 60, "{more} conflicts in five minutes");
    assert_eq!(losers(&mut cluster), []);
    cluster.heal();
    cluster.run_for(60 * SECOND);
    assert_eq!(losers(&mut cluster), [(3, addr(1))]);
}

/// Its machine has two addresses. The others know the one, and it now says the other.
#[test]
fn a_member_that_is_still_reached_where_others_know_it_announces_its_leave() {
    let mut cluster = trio(3, &Config::memberlist());
    cluster.crash(1);
    cluster.homes.insert(1, addr(9));
    cluster.start_as(1, 1, Config::memberlist());
    cluster.homes.clear();
    cluster.act(1, |node, now| node.join(now, &[addr(0)]));
    cluster.run_for(5 * SECOND);
    let before = cluster.node(0).stats().conflicts;
    cluster.run_for(20 * SECOND);
    assert!(cluster.node(0).stats().conflicts <= before + 2, "it does not insist");
    assert_eq!(losers(&mut cluster), []);
    cluster.act(1, Node::leave);
    cluster.run_for(5 * SECOND);
    assert_eq!(cluster.state(0, 1), Some(MemberState::Left));
}

#[test]
fn a_seed_that_knows_nobody_does_not_keep_a_newcomer_from_being_told() {
    let mut cluster = Cluster::joined(4, &Config::memberlist());
    cluster.grow(5);
    cluster.run_for(5 * SECOND);
    cluster.crash(0);
    cluster.start_as(0, 0, Config::memberlist());
    cluster.start_as(4, 1, Config::memberlist());
    cluster.act(4, |node, now| node.join(now, &[addr(0), addr(2)]));
    cluster.run_for(SECOND);
    assert_eq!(losers(&mut cluster), [(4, addr(1))]);
}

#[test]
fn who_calls_itself_at_another_address_of_its_own_is_told_all_the_same() {
    let mut cluster = trio(4, &Config::memberlist());
    cluster.homes.insert(3, addr(9));
    cluster.start_as(3, 1, Config::memberlist());
    cluster.homes.clear();
    cluster.act(3, |node, now| node.join(now, &[addr(3)]));
    cluster.run_for(10 * MILLI);
    cluster.act(3, |node, now| node.join(now, &[addr(0)]));
    cluster.run_for(SECOND);
    assert_eq!(losers(&mut cluster), [(3, addr(1))]);
}

/// Node 3 had the name in a cluster of its own, so it does not know that it has lost it, as a Go member never
/// does. Node 4 knows it by that name, all others know node 1.
#[test]
fn one_who_knows_a_loser_by_the_name_does_not_outvote_the_others() {
    let mut cluster = trio(5, &Config::memberlist());
    cluster.start_as(3, 1, Config::memberlist());
    cluster.start_as(4, 4, Config::memberlist());
    cluster.act(4, |node, now| node.join(now, &[addr(3)]));
    cluster.run_for(5 * SECOND);
    cluster.act(4, |node, now| node.join(now, &[addr(0)]));
    cluster.run_for(5 * SECOND);
    assert_eq!(home_of(&cluster, 4, 1), Some(addr(3)));
    assert_eq!(home_of(&cluster, 0, 1), Some(addr(1)));
    cluster.crash(1);
    cluster.start_as(1, 1, Config::memberlist());
    cluster.act(1, |node, now| node.join(now, &[addr(3)]));
    cluster.run_for(60 * SECOND);
    assert_eq!(losers(&mut cluster), []);
}

#[test]
fn a_member_that_has_just_moved_announces_its_leave() {
    let mut cluster = trio(3, &Config::memberlist());
    cluster.homes.insert(1, addr(9));
    cluster.act(1, |node, now| node.set_addr(now, addr(9)));
    cluster.act(1, |node, now| node.join(now, &[addr(0)]));
    cluster.run_for(100 * MILLI);
    cluster.act(1, Node::leave);
    cluster.run_for(SECOND);
    assert_eq!(cluster.state(0, 1), Some(MemberState::Left));
}

/// Others still know its former self as alive.
#[test]
fn a_member_that_has_begun_anew_elsewhere_announces_its_leave() {
    for later in [50, 1_000, 2_000] {
        let mut cluster = trio(4, &Config::memberlist());
        cluster.crash(1);
        cluster.start_as(3, 1, Config::memberlist());
        cluster.act(3, |node, now| node.join(now, &[addr(0)]));
        cluster.run_for(later * MILLI);
        cluster.act(3, Node::leave);
        cluster.run_for(SECOND);
        assert_eq!(cluster.state(2, 1), Some(MemberState::Left), "{later} ms later");
    }
}

#[test]
fn whoever_waits_for_a_join_hears_of_it_before_the_node_has_left() {
    let mut cluster = trio(4, &Config::memberlist());
    cluster.hear(0, 1, &alive_message(3, addr(50), 1));
    cluster.start_as(3, 3, Config::memberlist());
    cluster.act(3, |node, now| node.join(now, &[addr(0)]));
    cluster.run_for(100 * MILLI);
    cluster.facts(3);
    cluster.act(3, Node::leave);
    cluster.run_for(5 * SECOND);
    let facts = cluster.facts(3);
    let reached = facts.iter().position(|fact| matches!(fact, EventKind::SeedReached { .. }));
    let left = facts.iter().position(|fact| matches!(fact, EventKind::LeaveDone));
    assert!(reached.is_some() && reached < left, "{facts:?}");
}

#[test]
fn a_name_is_displayed_with_its_letters_and_without_hidden_characters() {
    let display = |name: &[u8]| rumormill::NodeName::new(name).unwrap().to_string();
    for name in ["München", "Mu\u{308}nchen", "节点1", "दिल्ली", "กรุงเทพ", "חיפה", "O'Brien 🦀"]
    {
        assert_eq!(display(name.as_bytes()), name);
    }
    let controls = "\u{85}\u{9b}\u{2028}\u{2029}";
    let directions = "\u{61c}\u{200e}\u{200f}\u{202a}\u{202e}\u{2066}\u{2069}";
    let invisible = "\u{a0}\u{ad}\u{34f}\u{200b}\u{200d}\u{2060}\u{3164}\u{fe0f}\u{feff}\u{e0041}";
    for hidden in [controls, directions, invisible].concat().chars() {
        assert_eq!(
            display(format!("ü{hidden}").as_bytes()),
            format!("ü{}", hidden.escape_unicode())
        );
    }
    assert_eq!(display("\u{308}a".as_bytes()), r"\u{308}a");
    assert_eq!(display(b"\xc3\xbc\xc3\n\x7f\"\\n"), r#"ü\xc3\n\x7f\"\\n"#);
}
