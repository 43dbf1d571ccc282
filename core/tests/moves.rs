//! Names that move to a new address, and addresses that go to a new name.

use std::time::Duration;

use crate::util::{Accuse, Cluster, accusation, addr, alive_message, name};
use rumormill::{
    Channel, Config, Delivery, EventKind, Key, Keyring, MemberState, Node, Sender, Verdict,
};

const SECOND: Duration = Duration::from_secs(1);

fn classic_wan() -> Config {
    Config { rumor_mode: rumormill::Mode::Classic, ..Config::wan() }
}

fn keyed(config: Config) -> Config {
    let mut keyring = Keyring::new();
    keyring.install(Key::new(&[7; 16]).unwrap()).unwrap();
    Config { keyring, ..config }
}

/// Returns a quiet cluster with room for one more node, the *claimant* of the name of node 1.
fn settled(size: usize, config: &Config) -> Cluster {
    let mut cluster = Cluster::joined(size, config);
    cluster.grow(size + 1);
    cluster.run_for(5 * SECOND);
    cluster.events.iter_mut().for_each(Vec::clear);
    cluster
}

fn start_claimant(cluster: &mut Cluster, config: &Config) {
    let claimant = cluster.size() - 1;
    cluster.start_as(claimant, 1, config.clone());
    cluster.act(claimant, |node, now| node.join(now, &[addr(0)]));
}

fn lists_name_at(cluster: &Cluster, index: usize, home: usize) -> bool {
    let member = cluster.node(index).member(name(1).as_bytes());
    member.is_some_and(|it| it.state == MemberState::Alive && it.addr == addr(home))
}

fn all_list_name_at(cluster: &Cluster, home: usize) -> bool {
    (0..cluster.size() - 1).all(|index| index == 1 || lists_name_at(cluster, index, home))
}

fn moves_in_time(cluster: &mut Cluster, config: &Config) -> bool {
    let claimant = cluster.size() - 1;
    cluster.run_until(3 * config.probe_interval.unwrap(), |it| all_list_name_at(it, claimant))
}

fn has_lost(cluster: &Cluster, index: usize) -> bool {
    cluster.events[index].iter().any(|event| matches!(event.fact, EventKind::NameTaken { .. }))
}

#[test]
fn with_a_key_a_killed_member_moves_within_three_probe_intervals() {
    let largest = if crate::is_whole() { 100 } else { 16 };
    for (size, config, lose_one_in) in
        [(2, Config::memberlist(), 0), (5, classic_wan(), 0), (largest, Config::quick(), 20)]
    {
        let config = keyed(config);
        let mut cluster = settled(size, &config);
        cluster.lose_one_in = lose_one_in;
        cluster.crash(1);
        start_claimant(&mut cluster, &config);
        assert!(moves_in_time(&mut cluster, &config), "among {size}");
        cluster.run_for(10 * SECOND);
        assert!(all_list_name_at(&cluster, size) && !has_lost(&cluster, size));
        let changes = cluster.facts(0).into_iter().filter_map(|fact| match fact {
            EventKind::Failed { addr, .. } => Some(("failed", addr)),
            EventKind::Joined { addr, .. } => Some(("joined", addr)),
            _ => None,
        });
        assert_eq!(changes.collect::<Vec<_>>(), [("failed", addr(1)), ("joined", addr(size))]);
    }
}

#[test]
fn neither_a_lower_incarnation_nor_a_new_name_at_the_old_address_delays_a_move() {
    let config = keyed(Config::memberlist());
    let mut cluster = settled(4, &config);
    for _ in 0..200 {
        cluster.act(1, |node, now| node.set_meta(now, b"")).unwrap();
    }
    cluster.run_for(2 * SECOND);
    cluster.crash(1);
    cluster.start_as(1, 9, config.clone());
    cluster.act(1, |node, now| node.join(now, &[addr(0)]));
    start_claimant(&mut cluster, &config);
    assert!(moves_in_time(&mut cluster, &config));
}

/// Node 0 is the claimant's seed.
#[test]
fn after_a_leave_a_name_moves_even_at_a_member_that_missed_the_leave() {
    for deaf in [0, 2] {
        let config = Config { push_pull_interval: None, ..classic_wan() };
        let mut cluster = settled(5, &config);
        cluster.isolate(deaf);
        cluster.act(1, Node::leave);
        cluster.run_for(4 * SECOND);
        cluster.crash(1);
        cluster.heal();
        assert!(cluster.state(deaf, 1).unwrap().is_live());
        assert_eq!(cluster.state(3, 1), Some(MemberState::Left));
        start_claimant(&mut cluster, &config);
        assert!(moves_in_time(&mut cluster, &config), "node {deaf} missed the leave");
    }
}

#[test]
fn a_name_moves_once_the_process_that_left_has_ended() {
    let config = classic_wan();
    let mut cluster = settled(3, &config);
    cluster.act(1, Node::leave);
    cluster.run_for(2 * SECOND);
    start_claimant(&mut cluster, &config);
    cluster.run_for(8 * SECOND);
    assert_eq!(cluster.state(0, 1), Some(MemberState::Left));
    cluster.crash(1);
    assert!(moves_in_time(&mut cluster, &config));
}

#[test]
fn without_an_enforced_key_a_silent_member_keeps_its_name() {
    let lenient = Config { verify_incoming: false, ..keyed(Config::memberlist()) };
    let reserving = Config { reclaim_after: None, ..keyed(Config::memberlist()) };
    for config in [Config::memberlist(), lenient, reserving] {
        let mut cluster = settled(3, &config);
        cluster.crash(1);
        start_claimant(&mut cluster, &config);
        assert!(!cluster.run_until(5 * SECOND, |it| lists_name_at(it, 0, 3)));
    }
}

#[test]
fn a_node_that_admits_successors_frees_the_name_of_a_dead_member_but_no_other_node_does() {
    for reclaim_after in [Config::wan().reclaim_after, None] {
        let config = Config { reclaim_after, ..classic_wan() };
        let mut cluster = settled(3, &config);
        cluster.crash(1);
        let is_dead =
            |it: &Cluster| [0, 2].map(|at| it.state(at, 1)) == [Some(MemberState::Dead); 2];
        assert!(cluster.run_until(300 * SECOND, is_dead));
        start_claimant(&mut cluster, &config);
        cluster.run_for(2 * SECOND);
        cluster.act(0, Node::admit_successors);
        let has_moved = cluster.run_until(8 * SECOND, |it| lists_name_at(it, 0, 3));
        assert_eq!(has_moved, reclaim_after.is_some());
        cluster.run_for(2 * SECOND);
        assert!(!lists_name_at(&cluster, 2, 3));
    }
}

#[test]
fn a_node_that_admits_successors_keeps_the_name_for_a_member_that_answers() {
    let config = Config::memberlist();
    let mut cluster = settled(3, &config);
    cluster.act(0, Node::admit_successors);
    cluster.start_as(3, 1, config);
    cluster.hear(0, 3, &alive_message(1, addr(3), 9));
    assert!(!cluster.run_until(5 * SECOND, |it| lists_name_at(it, 0, 3)));
    assert!(cluster.sent.iter().any(|sent| sent.to == addr(3)), "the claim was checked");
}

#[test]
fn a_silent_address_gets_three_pings_and_must_wait_for_the_name() {
    let mut cluster = settled(3, &Config::memberlist());
    cluster.crash(1);
    cluster.hear(0, 2, &accusation(Accuse::Dead, 1, 1, 1));
    (2..20).for_each(|incarnation| cluster.hear(0, 2, &alive_message(1, addr(3), incarnation)));
    assert!(!cluster.run_until(3 * SECOND, |it| lists_name_at(it, 0, 3)));
    assert_eq!(cluster.sent.iter().filter(|sent| sent.to == addr(3)).count(), 3);
}

#[test]
fn a_false_leave_message_does_not_give_the_name_to_a_claimant_that_answers() {
    let mut cluster = settled(3, &Config::memberlist());
    cluster.start_as(3, 1, Config::memberlist());
    cluster.cut_datagrams(0, 1);
    cluster.cut_datagrams(0, 2);
    cluster.hear(0, 3, &accusation(Accuse::Dead, 1, 1, 1));
    cluster.hear(0, 3, &alive_message(1, addr(3), 9));
    assert!(!cluster.run_until(3 * SECOND, |it| lists_name_at(it, 0, 3)), "the stream answers");
    cluster.heal();
    assert!(!cluster.run_until(10 * SECOND, |it| lists_name_at(it, 0, 3)));
    assert!(all_list_name_at(&cluster, 1));
}

#[test]
fn a_broken_link_does_not_cost_the_owner_its_name() {
    let config = keyed(Config::memberlist());
    let mut cluster = settled(4, &config);
    cluster.cut(0, 1);
    cluster.cut(4, 1);
    start_claimant(&mut cluster, &config);
    assert!(!cluster.run_until(10 * SECOND, |it| lists_name_at(it, 0, 4)));
    assert!(cluster.node(0).stats().conflicts > 0 && !has_lost(&cluster, 1));
}

/// The claimant starts during a short partition. The bits of `side` are the nodes that stay with the owner.
#[test]
fn two_live_claimants_end_with_one_winner() {
    let config = keyed(Config::memberlist());
    let all = (2..7).flat_map(|size| (2..1 << size).step_by(4).map(move |side| (size, side)));
    for (size, side) in all.step_by(if crate::is_whole() { 1 } else { 6 }) {
        let mut cluster = settled(size, &config);
        for (a, b) in (0..=size).flat_map(|a| (0..=size).map(move |b| (a, b))) {
            if (side >> a ^ side >> b) & 1 == 1 {
                cluster.cut(a, b);
            }
        }
        start_claimant(&mut cluster, &config);
        cluster.run_for(3 * SECOND);
        assert!(lists_name_at(&cluster, 0, size));
        cluster.heal();
        cluster.run_for(70 * SECOND);
        let winners: Vec<_> = [1, size].into_iter().filter(|&it| !has_lost(&cluster, it)).collect();
        assert_eq!(winners.len(), 1, "{side:b} of {size}");
        assert!(all_list_name_at(&cluster, winners[0]), "{side:b} of {size}");
    }
}

#[test]
fn the_application_is_asked_before_a_name_moves() {
    for verdict in [Verdict::Accept, Verdict::Refuse] {
        let config = keyed(Config::memberlist());
        let mut cluster = Cluster::with(2, |it| Config { ask_joins: it == 0, ..config.clone() });
        let answer = |cluster: &mut Cluster, verdict| {
            cluster.run_for(2 * SECOND);
            let ask = cluster.facts(0).into_iter().find_map(|fact| match fact {
                EventKind::AskJoin { ask, .. } => Some(ask),
                _ => None,
            });
            assert!(cluster.act(0, |node, now| node.answer(now, ask.unwrap(), verdict)));
        };
        cluster.act(1, |node, now| node.join(now, &[addr(0)]));
        answer(&mut cluster, Verdict::Accept);
        cluster.crash(1);
        cluster.grow(3);
        start_claimant(&mut cluster, &config);
        answer(&mut cluster, verdict);
        assert_eq!(lists_name_at(&cluster, 0, 2), verdict == Verdict::Accept);
    }
}

fn senders(cluster: &mut Cluster, index: usize) -> Vec<Sender> {
    let sender = |fact| match fact {
        EventKind::Message { from, .. } => Some(from),
        _ => None,
    };
    cluster.facts(index).into_iter().filter_map(sender).collect()
}

/// The name 9 replaces the name 1 at its address. Late gossip then also puts the name 8, of memberlist, there.
#[test]
fn a_new_name_neither_sends_nor_receives_as_its_predecessors() {
    let mut cluster = settled(3, &Config::memberlist());
    cluster.crash(1);
    cluster.start_as(1, 9, Config::memberlist());
    cluster.act(1, |node, now| node.join(now, &[addr(0)]));
    cluster.run_for(SECOND / 10);
    let send = |cluster: &mut Cluster, from, to, delivery| {
        let to = name(to);
        cluster.act(from, |node, now| node.send(now, &to, Channel::BARE, b"hi", delivery)).unwrap();
        cluster.run_for(SECOND / 10);
    };
    for predecessor in [1, 8] {
        cluster.hear(0, 2, &alive_message(predecessor, addr(1), 1));
        cluster.run_for(SECOND / 10);
        send(&mut cluster, 1, 0, Delivery::BestEffort);
        assert_eq!(senders(&mut cluster, 0), [Sender::Member(name(9))]);
        send(&mut cluster, 0, predecessor, Delivery::BestEffort);
        send(&mut cluster, 0, predecessor, Delivery::Reliable);
        assert_eq!(senders(&mut cluster, 1), []);
        send(&mut cluster, 0, 9, Delivery::BestEffort);
        assert_eq!(senders(&mut cluster, 1), [Sender::Member(name(0))]);
    }
}
