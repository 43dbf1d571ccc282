//! Tests of the way from the store to the disk, in which the test decides when the disk syncs.

use kv_store::{CollectionKind, Completeness, Element, ElementUpdate};
use rumormill::{Identity, Params};

use super::handoff::DISK_GRACE;
use super::*;
use crate::disk::Fsync;
use crate::node::gate::StartupProgress;
use crate::node::simulation::disk::MemoryDisk;

const START: Time = Time { now: Instant::ZERO, wall_ms: 1_000_000 };
/// Number of members of the large set. The store writes one member in each step.
const MEMBERS: u8 = 10;
/// Number of steps of a rename that are left after the command's own two steps.
const LATER_STEPS: u64 = MEMBERS as u64 - 2;
const WHOLE: usize = MEMBERS as usize;
const NAMES: [Bytes; 2] = [Bytes::from_static(b"old"), Bytes::from_static(b"new")];

/// A lone node whose disk has the set `old`.
struct Fixture {
    node: Node,
    service: StoreService,
    disk: MemoryDisk,
    time: Time,
}

impl Fixture {
    fn new(fsync: Option<Fsync>) -> Self {
        let (name, addr) = (NodeName::new("a").unwrap(), "127.0.0.1:7946".parse().unwrap());
        let (identity, seed) = Identity::derive(name, addr, Duration::ZERO, [7; 32]);
        let node = Node::new(START.now, identity, Params::quick(), seed);
        let disk = MemoryDisk::default();
        let opened = disk.open();
        let opened = fsync.map(|fsync| (Persistence::new(opened.disk, fsync), opened.saved));
        let service =
            StoreService::new(&node, START, [7; 16], Limits::default(), opened, Gate::Open);
        let mut fixture = Self { node, service: service.unwrap(), disk, time: START };
        let store = fixture.service.replica.store_mut();
        for name in 0..MEMBERS {
            let element = Element { kind: CollectionKind::Set, key: &NAMES[0], name: &[name] };
            store.change_element(START.into(), &element, ElementUpdate::Join, None).unwrap();
        }
        store.set_pace(1);
        fixture.run_turn(0);
        fixture.run_turn(250);
        fixture.sync();
        fixture
    }

    /// Lets some milliseconds pass, and runs a turn in which a client has written.
    fn run_turn(&mut self, ms: u64) {
        let Time { now, wall_ms } = self.time;
        self.time = Time { now: now + Duration::from_millis(ms), wall_ms: wall_ms + ms };
        self.service.on_turn(&mut self.node, self.time, true);
    }

    fn sync(&mut self) {
        self.service.on_saved(self.disk.sync(), None);
    }

    fn set(&mut self, key: &[u8], value: Option<&[u8]>) {
        self.service.write(&mut self.node, self.time, key, value).unwrap();
    }

    fn begin_rename(&mut self) {
        let (store, now) = (self.service.replica.store_mut(), self.time.into());
        store.copy_elements(now, CollectionKind::Set, NAMES.each_ref(), None).unwrap();
        store.remove_elements(now, &NAMES[0]);
    }

    /// Lets `peer` exchange statuses with the node, and fetch what the node gives it.
    fn exchange(&mut self, peer: &mut Replica) {
        let now = self.time.into();
        self.service.replica.set_members(now, [&b"b"[..]]);
        peer.set_members(now, [&b"a"[..]]);
        peer.request_statuses(now);
        for _ in 0..5 {
            while let Some(request) = peer.poll() {
                self.service.replica.receive(now, &request.message).unwrap();
            }
            while let Some(reply) = self.service.poll_message() {
                peer.receive(now, &reply.message).unwrap();
            }
        }
    }
}

/// Returns the sizes of the sets `old` and `new`.
fn count_members(store: &Store) -> [usize; 2] {
    NAMES.map(|key| store.collections(&key).map(|set| set.len()).sum())
}

fn count_saved_members(disk: &MemoryDisk) -> [usize; 2] {
    count_members(&disk.read_store().unwrap())
}

/// Returns a second replica that has fetched the node's store.
fn load_peer(fixture: &mut Fixture) -> Replica {
    let own = Origin { name: b"b"[..].into(), generation: 1 };
    let mut peer = Replica::new(Store::new(own, Limits::default(), [8; 16]), [8; 16]);
    fixture.exchange(&mut peer);
    assert_eq!(count_members(peer.store()), [WHOLE, 0]);
    peer
}

#[test]
fn no_step_of_a_bulk_write_reaches_the_disk_or_a_peer_before_its_commit() {
    let mut fixture = Fixture::new(Some(Fsync::Always));
    let mut peer = load_peer(&mut fixture);
    fixture.begin_rename();
    fixture.run_turn(1);
    let awaited = fixture.service.awaited_change().unwrap();
    let vote = fixture.service.save_ballot(Bytes::from_static(b"vote")).unwrap();
    assert_eq!(fixture.disk.sync(), vote, "a vote does not wait");
    while fixture.service.store().has_bulk_writes() {
        fixture.sync();
        fixture.exchange(&mut peer);
        assert_eq!(count_saved_members(&fixture.disk), [WHOLE, 0]);
        assert!(fixture.service.acknowledgeable() < awaited);
        fixture.run_turn(1);
    }
    fixture.exchange(&mut peer);
    assert_eq!(count_members(peer.store()), [WHOLE, 0]);
    fixture.sync();
    assert_eq!(count_saved_members(&fixture.disk), [0, WHOLE]);
    assert_eq!(fixture.service.acknowledgeable(), awaited);
    fixture.exchange(&mut peer);
    fixture.exchange(&mut peer);
    assert_eq!(count_members(peer.store()), [0, WHOLE]);
}

#[test]
fn a_nearly_full_disk_takes_a_bulk_write_in_steps_and_the_reply_waits_for_the_last() {
    let mut fixture = Fixture::new(Some(Fsync::Always));
    fixture.disk.nearly_fill();
    let before = fixture.disk.sync();
    fixture.begin_rename();
    fixture.run_turn(1);
    let awaited = fixture.service.awaited_change().unwrap();
    while fixture.service.store().has_bulk_writes() {
        fixture.run_turn(1);
    }
    let last = fixture.disk.sync();
    assert!(last - before >= LATER_STEPS);
    fixture.service.on_saved(last - 1, None);
    assert!(fixture.service.acknowledgeable() < awaited);
    fixture.sync();
    assert_eq!(count_saved_members(&fixture.disk), [0, WHOLE]);
    assert_eq!(fixture.service.acknowledgeable(), awaited);
}

#[test]
fn a_bulk_write_takes_no_step_while_the_disk_is_behind() {
    let mut fixture = Fixture::new(Some(Fsync::Everysec));
    fixture.disk.nearly_fill();
    fixture.begin_rename();
    let count_steps = |fixture: &mut Fixture| {
        let before = fixture.service.store().bulk_progress();
        (0..5).for_each(|_| fixture.run_turn(1));
        // A step copies one member and deletes it.
        (fixture.service.store().bulk_progress() - before) / 2
    };
    assert_eq!([count_steps(&mut fixture), count_steps(&mut fixture)], [1, 0]);
    fixture.sync();
    assert_eq!(count_steps(&mut fixture), 1);
}

#[test]
fn an_aborted_leave_gives_a_nearly_full_disk_single_steps_and_does_not_count_on_them() {
    for fsync in [Fsync::Always, Fsync::Everysec, Fsync::No] {
        let mut fixture = Fixture::new(Some(fsync));
        fixture.disk.nearly_fill();
        fixture.begin_rename();
        fixture.service.start_handoff(fixture.time.now);
        fixture.sync();
        let before = fixture.disk.sync();
        let outcome = fixture.service.finish_handoff(fixture.time.now, DISK_GRACE);
        assert!(outcome.may_lose_keys() && !outcome.was_held_up_by_disk(), "{fsync:?}");
        assert!(fixture.disk.sync() - before >= LATER_STEPS, "{fsync:?}");
        assert_eq!(count_saved_members(&fixture.disk), [0, WHOLE], "{fsync:?}");
    }
}

#[test]
fn a_node_with_a_failing_disk_hands_out_a_bulk_write_after_its_last_step() {
    let mut fixture = Fixture::new(Some(Fsync::Always));
    let mut peer = load_peer(&mut fixture);
    fixture.begin_rename();
    fixture.service.on_saved(0, Some(StoreFault::FULL));
    fixture.exchange(&mut peer);
    assert_eq!(count_members(peer.store()), [WHOLE, 0]);
    fixture.service.replica.store_mut().finish_bulk_writes(|_| ());
    fixture.exchange(&mut peer);
    fixture.exchange(&mut peer);
    assert_eq!(count_members(peer.store()), [0, WHOLE]);
}

#[test]
fn an_aborted_leave_finishes_a_bulk_write_under_every_policy() {
    for fsync in [Fsync::Always, Fsync::Everysec, Fsync::No] {
        let mut fixture = Fixture::new(Some(fsync));
        fixture.begin_rename();
        fixture.service.start_handoff(fixture.time.now);
        fixture.sync();
        let outcome = fixture.service.finish_handoff(fixture.time.now, DISK_GRACE);
        assert!(!outcome.may_lose_keys() && !outcome.was_held_up_by_disk(), "{fsync:?}");
        drop(fixture.service);
        fixture.disk.sync();
        assert_eq!(count_saved_members(&fixture.disk), [0, WHOLE], "{fsync:?}");
    }
}

#[test]
fn a_late_disk_is_not_abandoned_with_a_part_of_a_bulk_write() {
    for (fsync, is_abandoned) in [(Fsync::Always, true), (Fsync::Everysec, false)] {
        let mut fixture = Fixture::new(Some(fsync));
        fixture.set(b"k", Some(b"v"));
        fixture.run_turn(1);
        fixture.begin_rename();
        fixture.service.start_handoff(fixture.time.now);
        fixture.run_turn(100);
        let outcome = fixture.service.finish_handoff(fixture.time.now, DISK_GRACE);
        assert!(outcome.may_lose_keys(), "the disk has not confirmed the last write");
        assert_eq!(outcome.was_held_up_by_disk(), is_abandoned, "{fsync:?}");
    }
}

#[test]
fn only_the_last_node_in_memory_may_stop_without_an_heir() {
    let loses_lasting_keys = |mut fixture: Fixture| {
        fixture.service.start_handoff(fixture.time.now);
        let outcome = fixture.service.finish_handoff(fixture.time.now, DISK_GRACE);
        assert!(outcome.may_lose_keys());
        outcome.may_lose_lasting_keys()
    };
    assert!(!loses_lasting_keys(Fixture::new(None)));
    let mut beside_silent_peer = Fixture::new(None);
    load_peer(&mut beside_silent_peer);
    assert!(loses_lasting_keys(beside_silent_peer));
    let mut without_file = Fixture::new(Some(Fsync::Always));
    without_file.service.on_saved(0, Some(StoreFault::Deleted));
    assert!(loses_lasting_keys(without_file));
}

#[test]
fn changes_merge_in_the_store_while_the_disk_is_behind() {
    let mut fixture = Fixture::new(Some(Fsync::Always));
    fixture.service.replica.store_mut().set_tombstone_budget(0);
    fixture.set(b"first", Some(b"v"));
    fixture.run_turn(1);
    for round in 0..3 {
        for key in 0..200 {
            fixture.set(&[key], Some(&[round; 10_000]));
        }
        fixture.set(&[b'x', round], Some(b"brief"));
        fixture.set(&[b'x', round], None);
        fixture.run_turn(2_000);
        assert!(fixture.service.wake_at() > Some(fixture.time.now), "the node must not spin");
    }
    assert_eq!(fixture.service.store().count_changes(), 200);
    let awaited = fixture.service.awaited_change().unwrap();
    // The waiting changes are too many for one turn, and still reach the disk together.
    let mut turns = 0;
    while fixture.service.store().count_changes() > 0 {
        fixture.sync();
        assert!(fixture.disk.read_store().unwrap().get(&[0]).is_none());
        assert!(fixture.service.acknowledgeable() < awaited);
        fixture.run_turn(1);
        turns += 1;
    }
    fixture.sync();
    assert!(turns > 1 && fixture.service.acknowledgeable() == awaited);
    let saved = fixture.disk.read_store().unwrap();
    assert!((0..200).all(|key| saved.get(&[key]).unwrap()[0] == 2));
}

#[test]
fn a_new_cache_is_complete_only_once_the_waiting_store_that_it_has_met_waits_no_more() {
    let mut fixture = Fixture::new(None);
    let now = fixture.time.into();
    let mut gate = Gate::Exempt { was_complete: false, awaited: None };
    fixture.service.replica.set_completeness(now, Completeness::Fresh);
    let own = Origin { name: b"b"[..].into(), generation: 1 };
    let mut peer = Replica::new(Store::new(own, Limits::default(), [8; 16]), [8; 16]);
    peer.set_completeness(now, Completeness::Waiting);
    let mut is_complete =
        |fixture: &mut Fixture| gate.try_open(&mut fixture.service.replica, StartupProgress::Over);
    fixture.exchange(&mut peer);
    assert!(!is_complete(&mut fixture));
    // The waiting node may only be restarting.
    fixture.service.replica.set_members(now, []);
    assert!(!is_complete(&mut fixture));
    peer.set_completeness(now, Completeness::Fresh);
    fixture.exchange(&mut peer);
    assert!(is_complete(&mut fixture));
}
