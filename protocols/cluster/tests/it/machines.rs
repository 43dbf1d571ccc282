//! Elections, groups, key rotation and their tags.

use rumormill::{Config, Key, Keyring};
use rumormill_cluster::{GroupEvent, MulticastError, ParticipationError, ProtocolEvent};
use rumormill_group::election::{Algorithm, Terms};
use rumormill_group::multicast::{Order, Settings};

use crate::members::{MINUTE, Members, SECOND};

fn elect(members: &mut Members, index: usize, expected: usize) -> Result<(), ParticipationError> {
    let seed = [index.to_le_bytes()[0]; 32];
    let terms = Terms { algorithm: Algorithm::Votes, expected, ballot: Default::default(), seed };
    members.call(index, |protocols, node, time| protocols.elect(node, time, "e", terms))
}

fn list_leaders(members: &mut Members, count: usize) -> Vec<usize> {
    members.0.run_for(MINUTE);
    (0..count).filter(|&index| members.call(index, |it, _, time| it.leads(time.now, "e"))).collect()
}

#[test]
fn another_member_leads_after_the_leader_has_resigned() {
    let mut members = Members::start_joined(3, &Config::quick());
    (0..3).for_each(|index| elect(&mut members, index, 3).unwrap());
    assert_eq!(elect(&mut members, 0, 3), Err(ParticipationError::AlreadyTakesPart));
    let [first] = list_leaders(&mut members, 3)[..] else { panic!("one member must lead") };
    members.call(first, |protocols, _, time| protocols.resign(time, "e"));
    let [second] = list_leaders(&mut members, 3)[..] else { panic!("one member must lead") };
    assert_ne!(first, second);
    let name = members.name(second);
    members.expect(second, |event| match event {
        ProtocolEvent::Leader { leadership: Some(it), .. } if it.leader.name == name => Some(()),
        _ => None,
    });
}

#[test]
fn a_vote_counts_only_after_it_is_stored() {
    for (result, leaders) in [(Ok(()), 1), (Err("the disk is full".to_owned()), 0)] {
        let mut members = Members::start_joined(2, &Config::quick());
        members.make_disk_manual(0);
        (0..2).for_each(|index| elect(&mut members, index, 2).unwrap());
        let ticket = members.expect(0, |event| match event {
            ProtocolEvent::Save { ticket, .. } => Some(ticket),
            _ => None,
        });
        assert_eq!(list_leaders(&mut members, 2), []);
        members.call(0, |protocols, node, time| protocols.saved(node, time, ticket, result));
        assert_eq!(list_leaders(&mut members, 2).len(), leaders);
    }
}

#[test]
fn changing_one_tag_keeps_the_others_and_those_of_the_protocols() {
    let mut members = Members::start(1, &Config::quick());
    elect(&mut members, 0, 1).unwrap();
    members.call(0, |protocols, node, time| {
        protocols.set_tags(node, time, &[("a", "1"), ("b", "2"), ("c", "3")]).unwrap();
        protocols.set_tag(node, time, "a", Some("new")).unwrap();
        protocols.set_tag(node, time, "b", None).unwrap();
        protocols.set_tag(node, time, "c", Some(&"long".repeat(200))).unwrap_err();
        let tags = Vec::from_iter(node.local().tags());
        assert_eq!(tags, [("a", "new"), ("c", "3"), ("in:e/e", "")]);
    });
}

#[test]
fn a_full_group_becomes_writable_and_delivers_in_order() {
    let mut members = Members::start_joined(2, &Config::quick());
    let settings = |byte| Settings { order: Order::Fifo, expect: 2, seed: [byte; 32] };
    for index in 0..2 {
        let settings = settings(index);
        members
            .call(index.into(), |it, node, time| it.join_group(node, time, "g", settings))
            .unwrap();
    }
    members.0.run_for(5 * SECOND);
    let count = members.call(0, |protocols, node, time| {
        let mut send =
            |number: u32| protocols.multicast(node, time, "g", number.to_string().into());
        (0..100_000).find(|&number| send(number) == Err(MulticastError::Full)).unwrap()
    });
    members.expect(0, |event| matches!(event, ProtocolEvent::Writable).then_some(()));
    for number in 0..count {
        let message = members.expect(1, |event| match event {
            ProtocolEvent::Group { event: GroupEvent::Message { message, .. }, .. } => {
                Some(message)
            }
            _ => None,
        });
        assert_eq!(message, number.to_string());
    }
    members.call(0, |protocols, node, time| {
        protocols.leave_group(time, "g");
        assert_eq!(protocols.multicast(node, time, "g", "late".into()), Err(MulticastError::Left));
        let rejoined = protocols.join_group(node, time, "g", settings(9));
        assert_eq!(rejoined, Err(ParticipationError::LeftGroup));
    });
}

#[test]
fn a_rotation_leaves_each_member_with_only_the_new_key() {
    let key = |byte| Key::new(&[byte; 32]).unwrap();
    let ring = |byte| {
        let mut ring = Keyring::new();
        ring.install(key(byte)).unwrap();
        ring
    };
    let mut members = Members::start_joined(3, &Config { keyring: ring(1), ..Config::quick() });
    members.call(0, |protocols, node, time| protocols.rotate(node, time, key(2))).unwrap_err();
    for index in 0..3 {
        members
            .call(index.into(), |it, node, time| it.accept_keys(node, time, [index; 8]))
            .unwrap();
    }
    members.0.run_for(5 * SECOND);
    members.call(0, |protocols, node, time| protocols.rotate(node, time, key(2))).unwrap();
    let result = members.expect(0, |event| match event {
        ProtocolEvent::Rotated(result) => Some(result),
        _ => None,
    });
    assert_eq!(result, Ok(()));
    assert!((0..3).all(|index| members.call(index, |_, node, _| *node.keyring() == ring(2))));
}
