//! When a member waits for a seed, whoever has given that seed to its node.

use rumormill::{Config, LEAVE_LIMIT};
use rumormill_cluster::Protocols;
use rumormill_sim::ProcessId;

use crate::maps::{is_ready, open};
use crate::members::{MINUTE, Members, SECOND};

/// Starts the member 0 with a map. The member 1 is cut off from it.
fn start_cut_off() -> Members {
    let mut members = Members::start(2, &Config::quick());
    members.0.set_partition(&[ProcessId::new(1)]);
    open(&mut members, 0);
    members
}

#[track_caller]
fn expect_waiting(members: &mut Members, is_waiting: bool) {
    let state = members.call(0, |it, node, _| {
        [it.awaits_seed(node), it.share("m").unwrap().is_incomplete(), !it.is_ready(node)]
    });
    assert_eq!(state, [is_waiting; 3]);
}

/// The mio runtime passes the addresses of its names to the node, without the protocols.
#[test]
fn a_seed_counts_that_a_runtime_has_given_to_the_node() {
    let mut members = start_cut_off();
    let seed = members.0.addr(ProcessId::new(1));
    members.call(0, |_, node, time| node.join(time.now, &[seed]));
    for wait in [SECOND, 10 * MINUTE] {
        members.0.run_for(wait);
        expect_waiting(&mut members, true);
    }
    members.0.set_partition(&[]);
    members.0.run_for(MINUTE);
    expect_waiting(&mut members, false);
}

#[test]
fn an_expected_seed_that_turns_out_to_be_the_member_itself_ends_the_wait() {
    let mut members = start_cut_off();
    let own = members.0.addr(ProcessId::FIRST);
    members.call(0, Protocols::expect_seed);
    members.0.run_for(MINUTE);
    expect_waiting(&mut members, true);
    members.call(0, |_, node, time| node.join(time.now, &[own]));
    members.0.run_for(SECOND);
    expect_waiting(&mut members, false);
}

#[test]
fn the_wait_goes_on_if_a_name_lists_the_member_itself_before_another_seed() {
    let mut members = Members::start(2, &Config::quick());
    members.0.set_partition(&[ProcessId::new(1)]);
    let seeds = [0, 1].map(|index| members.0.addr(ProcessId::new(index)));
    members.call(0, Protocols::expect_seed);
    members.0.run_for(MINUTE);
    members.call(0, |protocols, node, time| {
        for seed in seeds {
            protocols.add_seed(node, time, seed);
        }
    });
    members.0.run_for(SECOND);
    assert!(!is_ready(&mut members, 0));
}

#[test]
fn the_wait_ends_when_the_last_unanswered_seed_is_forgotten() {
    let mut members = start_cut_off();
    let stale = members.0.addr(ProcessId::new(1));
    assert!(members.join(0, 1).unwrap_err().is_retried());
    expect_waiting(&mut members, true);
    assert!(members.call(0, |protocols, node, _| protocols.forget_seed(node, stale)));
    members.0.run_for(SECOND);
    expect_waiting(&mut members, false);
}

#[test]
fn a_member_that_was_found_stays_ready_when_its_only_peer_goes() {
    for is_crash in [false, true] {
        let mut members = Members::start(3, &Config::quick());
        members.0.crash(ProcessId::new(2));
        (0..2).for_each(|index| open(&mut members, index));
        assert!(members.join(0, 2).unwrap_err().is_retried());
        assert_eq!(members.join(1, 0), Ok(()));
        members.0.run_for(SECOND);
        expect_waiting(&mut members, false);
        if is_crash {
            members.0.crash(ProcessId::new(1));
        } else {
            members.call(1, |protocols, node, time| protocols.leave(node, time, LEAVE_LIMIT));
        }
        members.0.run_for(10 * MINUTE);
        expect_waiting(&mut members, false);
    }
}

#[test]
fn a_member_in_service_stays_ready_when_it_joins_an_absent_peer_unless_a_map_is_new() {
    for (has_old_map, has_new_map) in [(false, false), (true, false), (false, true)] {
        let mut members = Members::start(2, &Config::quick());
        members.0.crash(ProcessId::new(1));
        if has_old_map {
            open(&mut members, 0);
        }
        members.0.run_for(MINUTE);
        if has_new_map {
            open(&mut members, 0);
        }
        assert!(members.join(0, 1).unwrap_err().is_retried());
        members.0.run_for(MINUTE);
        assert_eq!(is_ready(&mut members, 0), !has_new_map);
    }
}

#[test]
fn a_leave_does_not_complete_a_map_that_waits_for_a_seed() {
    let mut members = start_cut_off();
    assert!(members.join(0, 1).unwrap_err().is_retried());
    members.call(0, |protocols, node, time| protocols.leave(node, time, LEAVE_LIMIT));
    members.0.run_for(MINUTE);
    assert!(members.call(0, |it, _, _| it.share("m").unwrap().is_incomplete()));
}
