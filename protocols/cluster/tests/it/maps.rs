//! Maps, counters, readiness and the handoff.

use rumormill::{Config, LEAVE_LIMIT};
use rumormill_cluster::{Bytes, MapError, ProtocolEvent, Protocols, RestoredMap};
use rumormill_sim::ProcessId;

use crate::members::{MINUTE, Members, SECOND};

pub(crate) fn open(members: &mut Members, index: usize) {
    let random = [index.to_le_bytes()[0]; 16];
    let opened =
        members.call(index, |protocols, node, time| protocols.open_map(node, time, "m", random));
    assert_eq!(opened, Ok(()));
    members.expect(index, |event| matches!(event, ProtocolEvent::MapLoaded { .. }).then_some(()));
}

pub(crate) fn start_with_maps(count: usize) -> Members {
    let mut members = Members::start_joined(count, &Config::quick());
    (0..count).for_each(|index| open(&mut members, index));
    members
}

fn get(members: &mut Members, index: usize, key: &str) -> Option<Bytes> {
    members.call(index, |protocols, _, _| protocols.get("m", key))
}

fn expect_change(members: &mut Members, index: usize) -> (String, Option<Bytes>) {
    members.expect(index, |event| match event {
        ProtocolEvent::MapChanged { key, value, .. } => Some((key, value)),
        _ => None,
    })
}

pub(crate) fn is_ready(members: &mut Members, index: usize) -> bool {
    members.call(index, |protocols, node, _| protocols.is_ready(node))
}

#[test]
fn a_write_and_its_expiry_are_events_at_every_member() {
    let mut members = start_with_maps(2);
    members.call(0, |it, _, time| it.set_with_ttl(time, "m", "k", b"v", MINUTE)).unwrap();
    for value in [Some(Bytes::from("v")), None] {
        for index in 0..2 {
            assert_eq!(expect_change(&mut members, index), ("k".to_owned(), value.clone()));
        }
    }
    assert_eq!(
        members.call(0, |it, _, time| it.set(time, "other", "k", b"")),
        Err(MapError::NotOpen)
    );
}

#[test]
fn a_leave_hands_the_last_write_over_and_the_last_member_can_restore_it() {
    let mut members = start_with_maps(2);
    for (index, lost_maps) in [(0, vec![]), (1, vec!["m".to_owned()])] {
        members.call(index, |protocols, node, time| {
            protocols.set(time, "m", &index.to_string(), b"last").unwrap();
            protocols.leave(node, time, LEAVE_LIMIT);
            assert_eq!(protocols.remove(time, "m", "0"), Err(MapError::Left));
            assert!(!protocols.is_ready(node));
        });
        let result = members.expect(index, |event| match event {
            ProtocolEvent::Left(result) => Some(result),
            _ => None,
        });
        assert_eq!(result.err().map_or(vec![], |error| error.maps), lost_maps);
    }
    let snapshot = members.call(1, |protocols, _, _| protocols.share("m").unwrap().snapshot());

    let mut members = Members::start(1, &Config::quick());
    members.0.run_for(MINUTE);
    members.call(0, |protocols, node, time| {
        let limits = protocols.tombstone_limits();
        let map = RestoredMap::decode((node.local().name, "m"), time, [9; 16], &snapshot, limits);
        protocols.restore_map(node, time, map.unwrap()).unwrap();
    });
    for key in ["0", "1"] {
        assert_eq!(expect_change(&mut members, 0), (key.to_owned(), Some("last".into())));
    }
}

#[test]
fn additions_on_both_sides_of_a_partition_all_count_and_outlive_their_member() {
    let mut members = start_with_maps(3);
    members.0.set_partition(&[ProcessId::new(0)]);
    for (index, amount) in [(0, 5), (1, 20), (2, -1)] {
        members.call(index, |it, _, time| it.add(time, "m", "k", amount)).unwrap();
    }
    members.0.run_for(5 * SECOND);
    members.0.set_partition(&[]);
    members.0.run_for(MINUTE);
    members.0.crash(ProcessId::new(0));
    members.0.run_for(MINUTE);
    assert_eq!(get(&mut members, 1, "k").unwrap(), "24");
    assert_eq!(members.call(2, |it, _, time| it.add(time, "m", "k", 1)), Ok(25));
}

#[test]
fn later_additions_do_not_extend_the_time_to_live_of_a_counter() {
    let mut members = start_with_maps(2);
    let mut add = |index| {
        let sum = members.call(index, |it, _, time| it.add_with_ttl(time, "m", "k", 1, MINUTE));
        members.0.run_for(25 * SECOND);
        sum.unwrap()
    };
    assert_eq!([add(0), add(1), add(0), add(1), add(0)], [1, 2, 3, 1, 2]);
    members.0.run_for(25 * SECOND);
    assert_eq!([get(&mut members, 0, "k"), get(&mut members, 1, "k")], [None, None]);
}

#[test]
fn a_refused_addition_changes_nothing() {
    start_with_maps(1).call(0, |protocols, _, time| {
        protocols.set(time, "m", "text", b"on").unwrap();
        protocols.set_owned(time, "m", "owned", b"1").unwrap();
        protocols.add(time, "m", "large", i64::MAX).unwrap();
        for (key, error) in [
            ("text", MapError::NotACounter),
            ("owned", MapError::NotACounter),
            ("large", MapError::Overflow),
            ("", MapError::KeyLength { len: 0 }),
        ] {
            let before = protocols.get("m", key);
            assert_eq!(protocols.add_with_ttl(time, "m", key, 1, SECOND), Err(error));
            assert_eq!(protocols.get("m", key), before);
        }
    });
}

#[test]
fn the_hidden_entry_of_a_dead_owner_takes_no_addition_until_it_is_removed() {
    let mut members = start_with_maps(2);
    members.call(0, |it, _, time| it.set_owned(time, "m", "k", b"7")).unwrap();
    members.0.run_for(SECOND);
    members.0.crash(ProcessId::new(0));
    members.0.run_for(MINUTE);
    members.call(1, |protocols, _, time| {
        assert_eq!(protocols.get("m", "k"), None);
        assert_eq!(protocols.add(time, "m", "k", 1), Err(MapError::NotACounter));
        protocols.remove(time, "m", "k").unwrap();
        assert_eq!(protocols.add(time, "m", "k", 1), Ok(1));
        assert_eq!(protocols.get("m", "k").unwrap(), "1");
    });
}

#[test]
fn a_member_is_unready_until_its_seed_has_answered() {
    let mut members = Members::start(2, &Config::quick());
    (0..2).for_each(|index| open(&mut members, index));
    members.call(0, |it, _, time| it.set(time, "m", "k", b"v")).unwrap();
    members.0.set_partition(&[ProcessId::new(0)]);
    assert!(members.join(1, 0).unwrap_err().is_retried());
    members.0.run_for(10 * MINUTE);
    assert!(is_ready(&mut members, 0) && !is_ready(&mut members, 1));
    members.0.set_partition(&[]);
    expect_change(&mut members, 1);
    members.0.run_for(5 * SECOND);
    assert!(is_ready(&mut members, 1));
}

#[test]
fn a_reader_learns_that_its_protocols_are_gone() {
    let mut members = start_with_maps(1);
    let reader = members.call(0, |protocols, _, _| protocols.share("m").unwrap());
    assert!(!reader.is_incomplete());
    drop(members);
    assert!(reader.is_incomplete());
}

#[test]
fn an_heir_reports_the_loss_of_a_removal_unless_the_entry_was_owned() {
    for is_owned in [false, true] {
        let mut members = start_with_maps(3);
        members.0.set_partition(&[ProcessId::new(2)]);
        members.0.run_for(MINUTE);
        if is_owned {
            members.call(1, |it, _, time| it.set_owned(time, "m", "k", b"v")).unwrap();
        } else {
            members.call(2, |it, _, time| it.set(time, "m", "k", b"v")).unwrap();
        }
        members.0.run_for(SECOND);
        members.call(1, |protocols, node, time| {
            protocols.remove(time, "m", "k").unwrap();
            protocols.leave(node, time, LEAVE_LIMIT);
        });
        members.0.run_for(LEAVE_LIMIT);
        members.call(0, Protocols::hand_off);
        members.0.run_for(SECOND);
        assert_eq!(members.call(0, |it, _, _| it.check_handoff()).is_ok(), is_owned);
    }
}
