//! Key rotation among simulated members.

use core::time::Duration;

use rumormill::{Channel, Config, Event, EventKind, Instant, Key, Keyring, Params};
use rumormill_sim::{App, Ctl, Latency, Network, ProcessId, Ratio, Spawn, World};

use super::rotation::Rotation;
use crate::error::RotateError;
use crate::tags::KEYS_TAG;

const MEMBERS: usize = 5;
/// Upper limit for any rotation, in virtual time.
const TIMEOUT: Duration = Duration::from_secs(120);

/// A program that stores its keys and counts received broadcasts.
struct Member {
    rotation: Rotation,
    disk: Result<Keyring, String>,
    received: usize,
}

impl Member {
    fn new(seed: u64, ring: Keyring) -> Self {
        Self { rotation: Rotation::new(seed), disk: Ok(ring), received: 0 }
    }
}

impl App for Member {
    fn on_event(&mut self, ctl: &mut Ctl<'_>, event: Event) {
        let is_taken = ctl.call(|node, now| self.rotation.on_event(node, now, &event));
        self.received += usize::from(!is_taken && matches!(event.fact, EventKind::Rumor { .. }));
    }

    fn on_turn(&mut self, ctl: &mut Ctl<'_>) {
        let Some(ring) = ctl.call(|node, now| self.rotation.turn(node, now)) else { return };
        let kept = self.disk.as_mut().map(|kept| *kept = ring).map_err(|error| error.clone());
        ctl.call(|node, now| self.rotation.on_saved(node, now, kept));
    }

    fn wake_at(&self) -> Option<Instant> {
        self.rotation.wake_at()
    }
}

type Cluster = World<Member>;

fn key(byte: u8) -> Key {
    Key::new(&[byte; 32]).unwrap()
}

fn ring(keys: &[u8]) -> Keyring {
    let mut ring = Keyring::new();
    for &byte in keys {
        ring.install(key(byte)).unwrap();
    }
    ring
}

fn params(keyring: Keyring) -> Params {
    Params::try_from(Config { keyring, ..Config::quick() }).unwrap()
}

fn join(world: &mut Cluster, id: ProcessId, takes_part: bool) {
    let seed = world.addr(ProcessId::new(0));
    world.call(id, |ctl, _| {
        ctl.call(|node, now| {
            let tags = takes_part.then_some((KEYS_TAG, ""));
            node.set_tags(now, tags).unwrap();
            node.join(now, &[seed]);
        });
    });
}

fn add_member(world: &mut Cluster, takes_part: bool) -> ProcessId {
    let index = world.size();
    let spawn = Spawn::numbered(index, params(ring(&[1])));
    let id = world.spawn(spawn, Member::new(index as u64, ring(&[1])));
    join(world, id, takes_part);
    id
}

/// Starts members that use key 1 and take part.
fn cluster(seed: u64, loss: u32) -> (Cluster, Vec<ProcessId>) {
    let latency = Latency::Uniform(Duration::from_millis(20));
    let network = Network { latency, loss: Ratio::percent(loss), ..Network::default() };
    let mut world = World::new(seed, network);
    let ids: Vec<_> = (0..MEMBERS).map(|_| add_member(&mut world, true)).collect();
    assert!(world.run_until(TIMEOUT, |world| all_know_all(world, &ids)), "seed {seed}");
    (world, ids)
}

fn all_know_all(world: &Cluster, ids: &[ProcessId]) -> bool {
    ids.iter().all(|&id| {
        let members = world.node(id).unwrap().members().live();
        members.filter(|member| member.tag(KEYS_TAG).is_some()).count() == ids.len()
    })
}

fn start_rotation(world: &mut Cluster, id: ProcessId, to: u8) -> Result<(), RotateError> {
    world.call(id, |ctl, member| ctl.call(|node, now| member.rotation.rotate(node, now, key(to))))
}

fn rotate(world: &mut Cluster, id: ProcessId, to: u8) -> Result<(), RotateError> {
    start_rotation(world, id, to)?;
    let has_ended = |world: &Cluster| world.app(id).unwrap().rotation.outcome.is_some();
    assert!(world.run_until(TIMEOUT, has_ended), "the rotation does not end");
    world.call(id, |_, member| member.rotation.outcome.take()).unwrap()
}

fn reasons(error: RotateError) -> Vec<(String, String)> {
    error.members.into_iter().map(|(name, why)| (name.to_string(), why)).collect()
}

fn assert_all_have(world: &Cluster, ids: &[ProcessId], keys: &[u8]) {
    for &id in ids {
        assert_eq!(world.node(id).unwrap().keyring(), &ring(keys), "{}", world.name(id));
        assert_eq!(world.app(id).unwrap().disk, Ok(ring(keys)), "{}", world.name(id));
    }
}

#[test]
fn five_members_change_their_key_and_lose_no_message() {
    for seed in 0..5 {
        let (mut world, ids) = cluster(seed, 0);
        start_rotation(&mut world, ids[2], 2).unwrap();
        let mut sent = 0;
        while world.app(ids[2]).unwrap().rotation.outcome.is_none() {
            let from = ids[sent % MEMBERS];
            world.call(from, |ctl, _| {
                ctl.call(|node, now| node.broadcast(now, Channel(1), b"hello")).unwrap();
            });
            sent += 1;
            world.run_for(Duration::from_millis(7));
        }
        world.run_for(Duration::from_secs(1));
        assert_eq!(world.app(ids[2]).unwrap().rotation.outcome, Some(Ok(())));
        assert_all_have(&world, &ids, &[2]);
        let received: usize = ids.iter().map(|&id| world.app(id).unwrap().received).sum();
        assert_eq!(received, sent * (MEMBERS - 1), "seed {seed}");
        for &id in &ids {
            assert_eq!(world.node(id).unwrap().stats().undecryptable, 0, "seed {seed}");
        }
    }
}

#[test]
fn rotation_succeeds_under_packet_loss() {
    for seed in 0..20 {
        let (mut world, ids) = cluster(seed, 30);
        assert_eq!(rotate(&mut world, ids[0], 2), Ok(()), "seed {seed}");
        assert_all_have(&world, &ids, &[2]);
    }
}

#[test]
fn the_error_names_a_silent_member_which_can_return() {
    let (mut world, ids) = cluster(1, 0);
    let silent = world.name(ids[3]).to_string();
    world.pause(ids[3]);
    let error = rotate(&mut world, ids[0], 2).unwrap_err();
    assert!(error.to_string().contains(&silent), "{error}");
    assert_eq!(reasons(error), [(silent, "has failed or is cut off".to_owned())]);
    // Members with both keys still encrypt with the old one.
    assert_eq!(world.node(ids[1]).unwrap().keyring(), &ring(&[1, 2]));
    world.resume(ids[3]);
    world.run_for(Duration::from_secs(10));
    assert!(world.run_until(TIMEOUT, |world| all_know_all(world, &ids)), "it is cut off");
    assert_eq!(rotate(&mut world, ids[1], 3), Ok(()));
    assert_all_have(&world, &ids, &[3]);
}

#[test]
fn a_suspended_coordinator_gives_up() {
    let (mut world, ids) = cluster(1, 0);
    start_rotation(&mut world, ids[0], 2).unwrap();
    world.run_for(Duration::from_millis(100));
    world.pause(ids[0]);
    world.run_for(Duration::from_secs(7));
    world.resume(ids[0]);
    world.run_for(Duration::from_secs(2));
    let outcome = world.call(ids[0], |_, member| member.rotation.outcome.take());
    let name = world.name(ids[0]).to_string();
    assert_eq!(reasons(outcome.unwrap().unwrap_err()), [(name, "was suspended".to_owned())]);
}

#[test]
fn a_member_without_key_rotation_prevents_any_change() {
    let (mut world, mut ids) = cluster(1, 0);
    let outsider = add_member(&mut world, false);
    let sees = |world: &Cluster| world.node(ids[0]).unwrap().live_members() == MEMBERS + 1;
    assert!(world.run_until(TIMEOUT, sees));
    let error = rotate(&mut world, ids[0], 2).unwrap_err();
    let why = "does not take part in key rotation".to_owned();
    assert_eq!(reasons(error), [(world.name(outsider).to_string(), why)]);
    assert_all_have(&world, &ids, &[1]);
    join(&mut world, outsider, true);
    ids.push(outsider);
    assert!(world.run_until(TIMEOUT, |world| all_know_all(world, &ids)));
    assert_eq!(rotate(&mut world, ids[0], 2), Ok(()));
}

#[test]
fn keys_that_cannot_be_stored_are_not_used() {
    for broken in [0, 4] {
        let (mut world, ids) = cluster(1, 0);
        world.call(ids[broken], |_, member| member.disk = Err("disk full".to_owned()));
        let error = rotate(&mut world, ids[0], 2).unwrap_err();
        let name = world.name(ids[broken]).to_string();
        assert_eq!(reasons(error), [(name, "disk full".to_owned())]);
        assert_eq!(world.node(ids[broken]).unwrap().keyring(), &ring(&[1]));
    }
}

#[test]
fn another_member_completes_the_rotation_of_a_crashed_one() {
    for seed in 0..40 {
        let (mut world, ids) = cluster(seed, 5);
        start_rotation(&mut world, ids[0], 2).unwrap();
        // Crashes between the first command and the last.
        world.run_for(Duration::from_millis(10 + seed * 160));
        let kept = world.app(ids[0]).unwrap().disk.clone().unwrap();
        world.crash(ids[0]);
        world.run_for(Duration::from_secs(seed % 8));
        world.restart(ids[0], params(kept.clone()), Member::new(100, kept));
        let others = world.addr(ids[1]);
        world.call(ids[0], |ctl, _| {
            ctl.call(|node, now| {
                node.set_tags(now, [(KEYS_TAG, "")]).unwrap();
                node.join(now, &[others]);
            });
        });
        assert!(
            world.run_until(TIMEOUT, |world| all_know_all(world, &ids)),
            "seed {seed}: cut off"
        );
        assert_eq!(rotate(&mut world, ids[1], 3), Ok(()), "seed {seed}");
        assert_all_have(&world, &ids, &[3]);
    }
}

#[test]
fn simultaneous_rotations_cut_off_no_member() {
    let mut ends = Vec::new();
    for seed in 0..20 {
        let (mut world, ids) = cluster(seed, 5);
        start_rotation(&mut world, ids[0], 2).unwrap();
        world.run_for(Duration::from_millis(seed * 10));
        let second = rotate(&mut world, ids[1], 3);
        let has_ended = |world: &Cluster| world.app(ids[0]).unwrap().rotation.outcome.is_some();
        assert!(world.run_until(TIMEOUT, has_ended), "seed {seed}");
        ends.extend([
            second,
            world.call(ids[0], |_, member| member.rotation.outcome.take()).unwrap(),
        ]);
        assert!(
            world.run_until(TIMEOUT, |world| all_know_all(world, &ids)),
            "seed {seed}: cut off"
        );
        let last = rotate(&mut world, ids[2], 4);
        assert_eq!(last, Ok(()), "seed {seed}");
        assert_all_have(&world, &ids, &[4]);
    }
    // Either one rotation waits for the other, or both have started and both time out.
    assert!(ends.iter().any(Result::is_ok) && ends.iter().any(Result::is_err), "{ends:?}");
}

#[test]
fn keys_are_never_sent_without_encryption() {
    let mut world: Cluster = World::new(1, Network::default());
    let plain = params(Keyring::new());
    let ada = world.spawn(Spawn::numbered(0, plain), Member::new(0, Keyring::new()));
    let error = rotate(&mut world, ada, 2).unwrap_err();
    assert_eq!(
        reasons(error),
        [(world.name(ada).to_string(), "sends or accepts plaintext".to_owned())]
    );
}
