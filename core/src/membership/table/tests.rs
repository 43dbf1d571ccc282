//! Tests of the table as a whole.

use super::*;
use crate::membership::detection::suspicion::Bounds;
use crate::rng::RngStream;
use alloc::format;

fn rng() -> Rng {
    Rng::child([3; 32], RngStream::Membership)
}

fn record(name: &str, port: u16) -> Record {
    Record::sample(name, port)
}

fn addr(port: u16) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, 1], port))
}

#[test]
fn members_are_found_by_name_and_address() {
    let (mut table, mut rng) = (Table::new([1; 32], 100), rng());
    for port in 1..=50 {
        table.insert(record(&format!("node-{port}"), port), &mut rng).unwrap();
    }
    let id = table.find(b"node-7").unwrap();
    assert_eq!(table.find_addr(addr(7)), Some(id));
    table.set_addr(id, NodeAddr::from(addr(1_007))).unwrap();
    assert_eq!(table.find_addr(addr(7)), None);
    assert_eq!(table.find_addr(addr(1_007)), Some(id));
    table.check();
}

#[test]
fn a_live_member_is_preferred_at_a_shared_address() {
    let (mut table, mut rng) = (Table::new([1; 32], 100), rng());
    let old = table.insert(record("old", 1), &mut rng).unwrap();
    let new = table.insert(record("new", 1), &mut rng).unwrap();
    assert_eq!(table.find_addr(addr(1)), Some(old));
    table.set_state(old, MemberState::Dead, Instant::ZERO);
    assert_eq!(table.find_addr(addr(1)), Some(new));
}

#[test]
fn a_handle_of_a_reaped_member_finds_nobody_even_when_its_slot_is_reused() {
    let (mut table, mut rng) = (Table::new([1; 32], 100), rng());
    let me = table.insert(record("me", 9), &mut rng).unwrap();
    let gone = table.insert(record("gone", 1), &mut rng).unwrap();
    table.set_state(me, MemberState::Left, Instant::ZERO);
    table.set_state(gone, MemberState::Left, Instant::ZERO);
    let later = Instant::ZERO + Duration::from_secs(31);
    let mut names = Vec::new();
    let keep = Retention { gossip: Duration::from_secs(30), tombstones: Duration::ZERO };
    table.reap_and_shuffle(me, later, keep, &mut rng, |_, name| names.push(name));
    assert_eq!(names, [NodeName::new("gone").unwrap()]);
    let new = table.insert(record("new", 2), &mut rng).unwrap();
    assert_eq!((new.index, table.len(), table.live()), (gone.index, 2, 1));
    assert!(table.get(gone).is_none());
    table.check();
}

#[test]
fn a_suspicion_lasts_as_long_as_the_state() {
    let (mut table, mut rng) = (Table::new([1; 32], 100), rng());
    let id = table.insert(record("a", 1), &mut rng).unwrap();
    let bounds = Bounds { min: Duration::ZERO, max: Duration::ZERO, expected: 0 };
    for next in [MemberState::Alive, MemberState::Dead] {
        table.suspect(id, Suspicion::start(Instant::ZERO, bounds, None), Instant::ZERO);
        assert_eq!((table.get(id).unwrap().state, table.live()), (MemberState::Suspect, 1));
        assert!(table.suspicion(id).is_some() && table.suspicion_mut(id).is_some());
        assert_eq!(table.suspicions().map(|(id, _)| id).collect::<Vec<_>>(), [id]);
        table.check();
        table.set_state(id, next, Instant::ZERO);
        assert!(table.suspicion(id).is_none());
        table.check();
    }
    assert_eq!(table.live(), 0);
}

#[test]
fn the_recently_dead_are_kept() {
    let (mut table, mut rng) = (Table::new([1; 32], 100), rng());
    let me = table.insert(record("me", 9), &mut rng).unwrap();
    let dead = table.insert(record("dead", 1), &mut rng).unwrap();
    table.set_state(dead, MemberState::Dead, Instant::ZERO);
    let keep = Retention { gossip: Duration::from_secs(30), tombstones: Duration::ZERO };
    let now = Instant::ZERO + keep.gossip;
    table.reap_and_shuffle(me, now, keep, &mut rng, |_, _| panic!("too early"));
    assert_eq!((table.len(), table.live()), (2, 1));
}

#[test]
fn a_member_beyond_the_limit_is_refused() {
    let (mut table, mut rng) = (Table::new([1; 32], 2), rng());
    assert!(table.insert(record("a", 1), &mut rng).is_ok());
    assert!(table.insert(record("b", 2), &mut rng).is_ok());
    assert_eq!(table.insert(record("c", 3), &mut rng), Err(NoRoom));
    table.check();
}

#[test]
fn members_at_one_address_are_limited() {
    let (mut table, mut rng) = (Table::new([1; 32], 100), rng());
    for index in 0..MEMBERS_PER_ADDR_MAX {
        assert!(table.insert(record(&format!("{index}"), 1), &mut rng).is_ok());
    }
    assert_eq!(table.insert(record("one more", 1), &mut rng), Err(NoRoom));
    let elsewhere = table.insert(record("elsewhere", 2), &mut rng).unwrap();
    assert_eq!(table.set_addr(elsewhere, NodeAddr::from(addr(1))), Err(NoRoom));
    assert_eq!(table.find_addr(addr(2)), Some(elsewhere));
    let first = table.find(b"0").unwrap();
    assert_eq!(table.set_addr(first, NodeAddr::from(addr(3))), Ok(()));
    assert_eq!(table.set_addr(elsewhere, NodeAddr::from(addr(1))), Ok(()));
    table.check();
}

#[test]
fn newcomers_land_anywhere_in_the_probe_order() {
    let (mut table, mut rng) = (Table::new([1; 32], 1_000), rng());
    for port in 1..=100 {
        table.insert(record(&format!("{port}"), port), &mut rng).unwrap();
    }
    let last = table.find(b"100").unwrap();
    let first = table.find(b"1").unwrap();
    let order = table.order();
    assert!(order.get(0) != Some(first) || order.get(99) != Some(last));
}

#[test]
fn the_order_of_the_rings_is_dropped_when_a_record_is_added_or_removed() {
    let (mut table, mut rng) = (Table::new([1; 32], 10), rng());
    table.sort_rings();
    let id = table.insert(record("new", 1), &mut rng).unwrap();
    assert!(table.walk_ring(0, 0).is_none());
    table.sort_rings();
    assert_eq!(table.walk_ring(0, 0).unwrap().count(), 1);
    table.free_slot(id);
    assert!(table.walk_ring(0, 0).is_none());
}

#[test]
fn tables_share_what_neither_has_changed() {
    let (one, mut rng) = Table::sample(100);
    let mut other = one.clone_for_node(100, &mut rng);
    let [quiet, dead] = [&b"7"[..], b"77"].map(|name| one.find(name).unwrap());
    other.measure_rtt(quiet, Duration::from_millis(3));
    assert_eq!(one.slots.pages_apart(&other.slots), 0, "a round trip is no news of a member");
    assert_eq!((one.rtt(quiet), other.rtt(quiet)), (None, Some(Duration::from_millis(3))));
    other.set_state(dead, MemberState::Dead, Instant::ZERO);
    assert_eq!(one.slots.pages_apart(&other.slots), 1);
    assert!(Arc::ptr_eq(&one.by_name, &other.by_name));
    other.forget(quiet);
    other.forget(dead);
    let states = [&one, &other].map(|table| table.get(dead).map(|record| record.state));
    assert_eq!(states, [Some(MemberState::Alive), None]);
    assert_eq!((one.live(), other.live(), other.find(b"77")), (100, 99, None));
    assert!(other.insert(record("new", 500), &mut rng).is_ok());
    assert_eq!(one.find(b"new"), None);
    one.check();
    other.check();
}

#[test]
fn hidden_records_are_unknown_until_inserted_and_shared_if_they_state_the_same() {
    let (roster, mut rng) = Table::sample(100);
    let mut table = roster.clone_hidden(100);
    assert_eq!((table.find(b"7"), table.find_addr(addr(7))), (None, None));
    assert_eq!((table.iter().count(), table.at(addr(7)).count(), table.live()), (0, 0, 0));
    let same = table.insert(record("7", 7), &mut rng).unwrap();
    assert_eq!((table.find(b"7"), table.find_addr(addr(7))), (Some(same), Some(same)));
    assert_eq!(roster.slots.pages_apart(&table.slots), 0);
    let moved = table.insert(record("99", 8), &mut rng).unwrap();
    let new = table.insert(record("new", 9), &mut rng).unwrap();
    let found = [8, 9, 99].map(|port| table.find_addr(addr(port)));
    assert_eq!((found, table.iter().count()), ([Some(moved), Some(new), None], 3));
    assert_eq!(roster.find_addr(addr(99)), roster.find(b"99"));
    table.check();
    roster.check();
}

#[test]
fn a_round_trip_is_forgotten_with_its_member() {
    let (mut table, mut rng) = Table::sample(70);
    let id = table.find(b"69").unwrap();
    table.measure_rtt(id, Duration::from_millis(8));
    table.measure_rtt(id, Duration::from_millis(16));
    assert_eq!(table.rtt(id), Some(Duration::from_millis(9)));
    table.set_state(id, MemberState::Dead, Instant::ZERO);
    table.forget(id);
    let next = table.insert(record("next", 500), &mut rng).unwrap();
    assert_eq!((next.index, table.rtt(next), table.rtt(id)), (id.index, None, None));
}

#[test]
fn of_nine_members_only_the_long_gone_are_reaped() {
    let (mut table, mut rng) = (Table::new([1; 32], 100), rng());
    let now = Instant::ZERO + Duration::from_secs(100);
    let states = [
        ("me", MemberState::Alive, 90),
        ("long dead", MemberState::Dead, 20),
        ("alive", MemberState::Alive, 20),
        ("just dead", MemberState::Dead, 10),
        ("long left", MemberState::Left, 20),
        ("suspect", MemberState::Suspect, 20),
        ("just left", MemberState::Left, 10),
        ("dead for the whole time", MemberState::Dead, 15),
        ("young", MemberState::Alive, 1),
    ];
    let mut ids = Vec::new();
    for (port, (name, state, seconds)) in (1..).zip(states) {
        let id = table.insert(record(name, port), &mut rng).unwrap();
        let at = Instant::from_micros(now.as_micros() - seconds * 1_000_000);
        table.put_in_state(id, state, at);
        ids.push(id);
    }
    let (mut names, keep) =
        (Vec::new(), Retention { gossip: Duration::from_secs(15), tombstones: Duration::ZERO });
    table.reap_and_shuffle(ids[0], now, keep, &mut rng, |_, name| names.push(name));
    names.sort();
    assert_eq!(names, ["long dead", "long left"].map(|name| NodeName::new(name).unwrap()));
    assert_eq!((table.len(), table.order().len(), table.live()), (7, 7, 4));
}
