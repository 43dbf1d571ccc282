//! Getting to know a cluster.

use std::time::Duration;

use crate::util::{Accuse, Cluster, accusation, addr, alive, name, still};
use bytes::Bytes;
use rumormill::wire::stream::StreamError;
use rumormill::{Channel, Config, EventKind, Key, Keyring, StreamFailure};

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn a_join_makes_both_sides_know_each_other_at_once() {
    let mut cluster = Cluster::new(2, &Config::memberlist());
    cluster.act(1, |node, now| node.join(now, &[addr(0)]));
    cluster.run_for(Duration::from_millis(10));
    assert_eq!(cluster.node(0).live_members(), 2);
    assert_eq!(cluster.node(1).live_members(), 2);
    let told = cluster.facts(1);
    assert!(told.iter().any(
        |fact| matches!(fact, EventKind::Joined { name, .. } if *name == crate::util::name(0))
    ));
    assert!(
        told.iter().any(|fact| matches!(fact, EventKind::SeedReached { seed } if *seed == addr(0)))
    );
}

#[test]
fn newcomers_spread_by_gossip() {
    let cluster = Cluster::joined(20, &Config::memberlist());
    for index in 0..20 {
        assert_eq!(cluster.node(index).members().count(), 20);
    }
}

#[test]
fn the_own_address_among_the_seeds_is_skipped() {
    let mut cluster = Cluster::new(1, &Config::memberlist());
    cluster.act(0, |node, now| node.join(now, &[addr(0)]));
    assert_eq!(cluster.node(0).gauges().seeds_waiting(), 0);
    assert_eq!(cluster.node(0).stats().streams, 0);
}

/// Somebody else may have the address by now, which only a call can show.
#[test]
fn whoever_is_alone_calls_its_own_address_and_tells_nothing_of_it() {
    for is_reached in [true, false] {
        let mut cluster = Cluster::new(1, &Config::memberlist());
        cluster.act(0, |node, now| node.join(now, &[addr(0)]));
        if !is_reached {
            cluster.cut_streams(0, 0);
        }
        cluster.facts(0);
        cluster.run_for(300 * SECOND);
        let stats = cluster.node(0).stats();
        assert!((9..=10).contains(&stats.heals_tried), "{}", stats.heals_tried);
        assert_eq!((stats.heals_answered, stats.push_pulls_served), (0, 0));
        assert_eq!(stats.streams_failed == 0, is_reached);
        let is_over = |cluster: &Cluster| cluster.node(0).gauges().streams_open() == 0;
        assert!(cluster.run_until(15 * SECOND, is_over));
        let told = cluster.facts(0);
        assert!(told.is_empty(), "{told:?}");
    }
}

#[test]
fn a_seed_that_nobody_wants_any_more_is_not_tried_again() {
    let mut cluster = Cluster::new(1, &Config::memberlist());
    cluster.act(0, |node, now| node.join(now, &[addr(8), addr(9)]));
    cluster.act(0, |node, _| node.forget_seeds(&[addr(9)]));
    assert_eq!(cluster.node(0).gauges().seeds_waiting(), 1);
    cluster.run_for(60 * SECOND);
    let told = cluster.facts(0);
    let failed = |seed| {
        told.iter().any(|fact| matches!(fact, EventKind::SeedFailed { seed: s, .. } if *s == seed))
    };
    assert!(failed(addr(8)) && !failed(addr(9)), "{told:?}");
}

#[test]
fn seeds_beyond_the_limit_are_counted() {
    let mut cluster = Cluster::new(1, &Config::memberlist());
    let seeds: Vec<_> = (1..=rumormill::SEEDS_MAX + 3).map(addr).collect();
    cluster.act(0, |node, now| node.join(now, &seeds));
    let stats = cluster.node(0).stats();
    assert_eq!((stats.seeds_refused, stats.streams_refused), (3, 0));
}

#[test]
fn state_too_long_for_peers_is_left_out_and_counted() {
    let mut cluster = Cluster::new(2, &Config::memberlist());
    let max = rumormill::wire::stream::USER_STATE_MAX as usize;
    cluster.act(0, |node, _| {
        node.set_channel_state(Channel(1), Bytes::from(vec![7; max]));
    });
    cluster.act(1, |node, now| node.join(now, &[addr(0)]));
    cluster.run_for(SECOND);
    assert_eq!(cluster.node(1).live_members(), 2, "the members are exchanged all the same");
    assert!(cluster.node(0).stats().channel_states_unsent > 0);
}

/// What a peer refuses is the frame: members, state, and the layers around them.
#[test]
fn states_near_the_limit_arrive_or_are_told_and_never_keep_anybody_out() {
    const MIB: usize = 1 << 20;
    let mut keyring = Keyring::new();
    keyring.install(Key::new(&[1; 16]).unwrap()).unwrap();
    let with_key = Config { keyring, ..Config::memberlist() };
    let small = Config { stream_message_max: MIB, ..Config::memberlist() };
    let compressing = Config { compression: true, ..Config::memberlist() };
    for (config, len, arrives) in [
        (&with_key, 20 * MIB - 1_000, true),
        (&with_key, 20 * MIB - 30, false),
        (&small, MIB - 1_000, true),
        (&small, MIB, false),
        // It shrinks so well that a peer would take it for an attack.
        (&compressing, 4 * MIB, true),
    ] {
        let mut cluster = Cluster::new(2, config);
        let state = Bytes::from(vec![7; len]);
        cluster.act(0, |node, _| node.set_channel_state(Channel(1), state));
        cluster.act(1, |node, now| node.join(now, &[addr(0)]));
        cluster.run_for(3 * SECOND);
        assert_eq!([0, 1].map(|index| cluster.node(index).live_members()), [2, 2], "{len}");
        let came = |fact: &EventKind| matches!(fact, EventKind::PeerState { bytes, .. } if bytes.len() == len);
        assert_eq!(cluster.facts(1).iter().any(came), arrives, "{len}");
        let told = |fact: &&EventKind| matches!(fact, EventKind::StateTooLong { .. });
        assert_eq!(cluster.facts(0).iter().filter(told).count(), usize::from(!arrives), "{len}");
    }
}

#[test]
fn an_unreachable_seed_is_retried_until_it_answers() {
    let mut cluster = Cluster::new(2, &Config::memberlist());
    cluster.crash(0);
    cluster.act(1, |node, now| node.join(now, &[addr(0)]));
    cluster.run_for(60 * SECOND);
    let failures: Vec<_> = cluster
        .facts(1)
        .into_iter()
        .filter_map(|fact| match fact {
            EventKind::SeedFailed { attempts, reason, .. } => Some((attempts, reason)),
            _ => None,
        })
        .collect();
    assert!(failures.len() >= 4, "{failures:?}");
    assert!(failures.iter().all(|(_, reason)| *reason == StreamFailure::Connection));
    cluster.start(0, Config::memberlist());
    assert!(cluster.run_until(60 * SECOND, |cluster| cluster.node(1).live_members() == 2));
    assert_eq!(cluster.node(1).gauges().seeds_waiting(), 0);
}

#[test]
fn a_seed_that_swallows_everything_costs_the_stream_timeout() {
    let mut cluster = Cluster::new(2, &Config::memberlist());
    cluster.cut(1, 0);
    cluster.act(1, |node, now| node.join(now, &[addr(0)]));
    cluster.run_for(Config::memberlist().stream_timeout - Duration::from_millis(1));
    assert!(!cluster.facts(1).iter().any(|fact| matches!(fact, EventKind::SeedFailed { .. })));
    cluster.run_for(Duration::from_millis(1));
    let told = cluster.facts(1);
    let timed_out = |fact: &EventKind| {
        matches!(fact, EventKind::SeedFailed { reason: StreamFailure::TimedOut, attempts: 1, .. })
    };
    assert!(told.iter().any(timed_out), "{told:?}");
}

#[test]
fn clusters_with_different_labels_do_not_merge() {
    let labelled = |label: &str| Config { label: label.into(), ..Config::memberlist() };
    let mut cluster = Cluster::with(3, |index| labelled(if index == 2 { "green" } else { "blue" }));
    for index in 1..3 {
        cluster.act(index, |node, now| node.join(now, &[addr(0)]));
    }
    cluster.run_for(10 * SECOND);
    let live: Vec<_> = (0..3).map(|index| cluster.node(index).live_members()).collect();
    assert_eq!(live, [2, 2, 1]);
}

#[test]
fn both_sides_hear_why_a_stranger_was_refused() {
    let labelled = |label: &str| Config { label: label.into(), ..Config::memberlist() };
    let mut cluster = Cluster::with(2, |index| labelled(["blue", "green"][index]));
    cluster.act(1, |node, now| node.join(now, &[addr(0)]));
    cluster.run_for(9 * SECOND);
    let (here, there) = (cluster.facts(0), cluster.facts(1));
    let refused = |fact: &&EventKind| {
        matches!(fact, EventKind::StrangerRefused { reason: StreamError::LabelMismatch, .. })
    };
    assert_eq!(here.iter().filter(refused).count(), 1, "once, however often it tries: {here:?}");
    let hung_up = |fact: &EventKind| {
        matches!(fact, EventKind::SeedFailed { reason: StreamFailure::HungUp, .. })
    };
    assert!(there.iter().any(hung_up), "{there:?}");
}

/// Each row is a round of restarts, and stands beside the one before it.
#[test]
fn a_running_cluster_gets_a_label_in_three_rounds() {
    let mut with_key = Keyring::new();
    with_key.install(Key::new(&[7; 16]).unwrap()).unwrap();
    for keyring in [Keyring::new(), with_key] {
        let none = Config { keyring, ..Config::memberlist() };
        let round = |label_incoming, label_outgoing| {
            let label = b"blue".to_vec();
            Config { label, label_incoming, label_outgoing, ..none.clone() }
        };
        let rounds = [none.clone(), round(false, false), round(false, true), round(true, true)];
        let live = |first: usize, second: usize| {
            let mut cluster = Cluster::with(2, |index| rounds[[first, second][index]].clone());
            cluster.act(1, |node, now| node.join(now, &[addr(0)]));
            cluster.run_for(30 * SECOND);
            [0, 1].map(|index| cluster.node(index).live_members())
        };
        for (before, after) in [(0, 1), (1, 2), (2, 3)] {
            assert_eq!((live(before, after), live(after, before)), ([2, 2], [2, 2]), "{after}");
        }
        assert_eq!(live(0, 3), [1, 1]);
    }
}

#[test]
fn a_label_is_needed_to_join_a_labelled_cluster_with_and_without_a_key() {
    let mut with_key = Keyring::new();
    with_key.install(Key::new(&[7; 16]).unwrap()).unwrap();
    for keyring in [Keyring::new(), with_key] {
        let labels = ["blah", "blah", "", "not-blah"];
        let config = Config { keyring, ..Config::memberlist() };
        let mut cluster =
            Cluster::with(4, |index| Config { label: labels[index].into(), ..config.clone() });
        for (index, live) in [(1, 2), (2, 1), (3, 1)] {
            cluster.act(index, |node, now| node.join(now, &[addr(0)]));
            cluster.run_for(SECOND);
            assert_eq!(cluster.node(index).live_members(), live, "label {:?}", labels[index]);
            assert_eq!(cluster.node(0).live_members(), 2);
        }
        assert!(cluster.node(0).stats().streams_failed > 0);
    }
}

/// One that accepts the connection and then says nothing.
#[test]
fn a_seed_that_never_answers_fails_in_time() {
    let config = Config { stream_timeout: Duration::from_millis(50), ..Config::memberlist() };
    let mut cluster = Cluster::new(2, &config);
    cluster.cut(0, 1);
    cluster.act(1, |node, now| node.join(now, &[addr(0)]));
    let failed = |cluster: &Cluster| {
        let mut events = cluster.events[1].iter();
        events.any(|event| matches!(event.fact, EventKind::SeedFailed { .. }))
    };
    assert!(cluster.run_until(Duration::from_millis(60), failed));
    assert!(cluster.now >= rumormill::Instant::ZERO + config.stream_timeout);
    assert_eq!(cluster.node(1).live_members(), 1);
}

#[test]
fn a_late_joiner_gets_the_state_of_all_channels() {
    let mut cluster = Cluster::new(2, &Config::memberlist());
    let (one, two) = (Channel(1), Channel(2));
    cluster.act(0, |node, _| {
        node.set_channel_state(one, Bytes::from_static(b"first"));
        node.set_channel_state(two, Bytes::from(vec![7; 100_000]));
    });
    cluster.act(1, |node, _| node.set_channel_state(one, Bytes::from_static(b"mine")));
    cluster.act(1, |node, now| node.join(now, &[addr(0)]));
    cluster.run_for(SECOND);
    let states = |facts: Vec<EventKind>| -> Vec<(u16, Bytes)> {
        let state = |fact| match fact {
            EventKind::PeerState { channel, bytes, .. } => Some((channel.0, bytes)),
            _ => None,
        };
        facts.into_iter().filter_map(state).collect()
    };
    let at_joiner = states(cluster.facts(1));
    assert!(at_joiner.contains(&(1, Bytes::from_static(b"first"))));
    assert!(at_joiner.contains(&(2, Bytes::from(vec![7; 100_000]))));
    // The joiner held its own state back from a stranger; a second exchange brings it.
    assert_eq!(states(cluster.facts(0)), [(1, Bytes::from_static(b"mine"))]);
}

#[test]
fn incompatible_versions_refuse_the_whole_exchange() {
    let serf = Config { delegate_version: [2, 5, 4], ..Config::memberlist() };
    let mut cluster =
        Cluster::with(2, |index| if index == 0 { serf.clone() } else { Config::memberlist() });
    cluster.act(1, |node, now| node.join(now, &[addr(0)]));
    cluster.run_for(SECOND);
    assert_eq!(cluster.node(0).live_members(), 1);
    assert_eq!(cluster.node(1).live_members(), 1);
    assert!(cluster.node(0).stats().push_pulls_incompatible > 0);
}

/// Such a record would make every later push/pull fail, with whomever.
#[test]
fn a_statement_with_versions_unlike_ours_does_not_block_joins() {
    for versions in [[1, 7, 6, 0, 0, 0], [3, 5, 3, 0, 0, 0], [1, 5, 2, 2, 5, 4]] {
        let mut cluster = Cluster::new(3, &Config::memberlist());
        cluster.act(1, |node, now| node.join(now, &[addr(0)]));
        cluster.run_for(SECOND);
        let ghost = crate::util::alive_with_versions(9, addr(9), 1, versions);
        cluster.act(0, |node, now| node.handle_packet(now, addr(9), &ghost)).unwrap();
        assert_eq!(cluster.node(0).stats().claims_refused, 1);
        cluster.act(2, |node, now| node.join(now, &[addr(0)]));
        cluster.run_for(SECOND);
        assert_eq!(cluster.node(2).live_members(), 3, "{versions:?}");
    }
}

#[test]
fn versions_that_a_node_never_said_of_itself_are_refuted() {
    let mut cluster = Cluster::new(1, &Config::memberlist());
    let forged = crate::util::alive_with_versions(0, addr(0), 1, [1, 7, 6, 0, 0, 0]);
    cluster.act(0, |node, now| node.handle_packet(now, addr(9), &forged)).unwrap();
    assert_eq!(cluster.node(0).stats().refutations, 1);
}

#[test]
fn nobody_beyond_the_limit_is_taken_in() {
    let config = Config { members_max: 3, ..Config::memberlist() };
    let mut cluster =
        Cluster::with(5, |index| if index == 0 { config.clone() } else { Config::memberlist() });
    for index in 1..5 {
        cluster.act(index, |node, now| node.join(now, &[addr(0)]));
    }
    cluster.run_for(5 * SECOND);
    assert_eq!(cluster.node(0).members().count(), 3);
    assert!(cluster.node(0).stats().members_refused > 0);
}

#[test]
fn names_at_one_address_are_limited() {
    let mut cluster = Cluster::new(1, &Config::memberlist());
    for index in 1..100 {
        let alive = crate::util::alive_message(index, addr(200), 1);
        cluster.act(0, |node, now| node.handle_packet(now, addr(200), &alive)).unwrap();
    }
    assert_eq!(cluster.node(0).members().count(), 1 + 16);
    assert_eq!(cluster.node(0).stats().members_refused, 99 - 16);
}

#[test]
fn two_nodes_with_one_name_are_reported_and_the_first_keeps_it() {
    let mut cluster = Cluster::joined(2, &Config::memberlist());
    cluster.facts(0);
    let twin = crate::util::alive_message(1, addr(9), 5);
    for _ in 0..3 {
        cluster.act(0, |node, now| node.handle_packet(now, addr(9), &twin)).unwrap();
    }
    let told = cluster.facts(0);
    assert!(
        matches!(&told[..], [EventKind::Conflict { name: who, existing, other }]
            if *who == name(1) && *existing == addr(1) && *other == addr(9)),
        "told once: {told:?}"
    );
    assert_eq!(cluster.node(0).stats().conflicts, 3);
    assert_eq!(cluster.node(0).member(name(1).as_bytes()).unwrap().addr, addr(1));
}

#[test]
fn the_unknown_suspects_of_a_seed_are_reported_up_to_a_limit() {
    let mut cluster = Cluster::new(2, &still(Config::memberlist()));
    for index in 2..22 {
        cluster.hear(1, index, &alive(index, |_| {}));
        cluster.hear(1, index, &accusation(Accuse::Suspect, index, 1, 1));
    }
    cluster.hear(0, 2, &alive(2, |_| {}));
    cluster.act(0, |node, now| node.join(now, &[addr(1)]));
    cluster.run_for(Duration::from_millis(100));
    let suspects = cluster.node(0).unknown_suspects();
    assert_eq!((suspects.len(), cluster.node(0).members().count()), (16, 3));
    assert!(suspects.iter().all(|it| cluster.node(0).member(it.name.as_bytes()).is_none()));
}
