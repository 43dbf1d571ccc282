//! Subtrees and distance vectors, which reach a node that follows paths among two regions.
//!
//! Both messages name members by the prefixes of their keys, and a vector must echo the number of a survey. No fuzzer would guess
//! those numbers, so this module fills them in. `core/src/wire/paths.rs` describes the bytes.

use std::collections::BTreeSet;
use std::time::Duration;

use rumormill::wire::message::{Alive, Message, NodeAddr};
use rumormill::wire::tags::{Advert, CAPABILITY_ENVELOPE, CAPABILITY_LINKS, CAPABILITY_RELAYS};
use rumormill::{BootEpoch, Channel, Incarnation, Mode};

use super::relay::{PIECE, STOP_LEN, SUBTREE};
use super::world::{FRIEND, NetworkAction, RELAYS, Setup, World, addr, alive, bytes_of, datagram};

const PING: &[u8] = b"RM\x1c\x03\0\0";
const PONG: &[u8] = b"RM\x1c\x04\0\0";
const SURVEY: &[u8] = b"RM\x1c\x03\0\x02";
const VECTOR: &[u8] = b"RM\x1c\x0c\0\0";

/// The capability bits of an anchor, and of a member that is far from its anchor.
const ANCHOR: u16 = 0x80;
const REMOTE: u16 = 0x08;

/// The relaying members with their regions and roles. Region 1 is wide, so the first three members are landmarks.
const MEMBERS: [(&str, u16); 4] = [
    (FRIEND, 1 << 8 | ANCHOR),
    (RELAYS[0], 1 << 8 | REMOTE),
    (RELAYS[1], 2 << 8 | ANCHOR),
    (RELAYS[2], 2 << 8),
];
const LANDMARKS: usize = 3;

/// The first byte of a prefix that stands for a real landmark. The second byte selects the landmark.
const PLACEHOLDER: u8 = 0xff;

/// Length up to which a message is short enough that no relay splits its piece.
const UNSPLIT_LEN_MAX: usize = 1_000;

/// Checks a subtree or a distance vector, and ignores any other message.
pub(super) fn check_message(user: &[u8]) {
    if let Some(&[_, _, stops, ..]) = user.strip_prefix(SUBTREE) {
        check_subtree(user, stops.into());
    } else if let Some([_, _, _, _, entries @ ..]) = user.strip_prefix(VECTOR) {
        check_vector(entries);
    }
}

/// No subtree may make the node send two copies to one member.
fn check_subtree(user: &[u8], stops: usize) {
    let (mut world, prefixes) = measured_world();
    let mut user = user.to_vec();
    let (list, piece_at) = (SUBTREE.len() + 3, SUBTREE.len() + 3 + STOP_LEN * stops);
    let Some(list) = user.get_mut(list..piece_at) else { return };
    fill_in(list, &prefixes);
    send(&mut world, FRIEND, &user);
    // A member that has acknowledged nothing gets each broadcast of a bundle as a piece of its own.
    if user.len() <= UNSPLIT_LEN_MAX && user[piece_at..].starts_with(PIECE) {
        let has_piece = |(name, _): &&(&str, u16)| find_sent(&world, name, PIECE).is_some();
        let recipients = MEMBERS.iter().filter(has_piece).count();
        assert_eq!(world.node.stats().pieces_sent, recipients as u64, "a member gets one copy");
    }
    // Nobody answers, so the node bypasses each transit relay.
    world.wake(24);
}

/// Whatever the landmarks answer to a survey, the node's broadcasts must leave for somebody.
fn check_vector(entries: &[u8]) {
    let (mut world, prefixes) = measured_world();
    let mut entries = entries.to_vec();
    fill_in(&mut entries, &prefixes);
    broadcast(&mut world, 100);
    for (index, (name, _)) in MEMBERS[..LANDMARKS].iter().enumerate() {
        let number = find_sent(&world, name, SURVEY).expect("the first piece starts a survey");
        // Each landmark omits more of the entries, so that the vectors differ.
        let own = entries.get(index * STOP_LEN..).unwrap_or_default();
        let vector = [VECTOR, &number[..4], own].concat();
        world.now += Duration::from_millis(10);
        send(&mut world, name, &vector);
    }
    for len in [100, 1_140] {
        world.actions.clear();
        broadcast(&mut world, len);
        assert!(MEMBERS.iter().any(|(name, _)| find_sent(&world, name, PIECE).is_some()));
    }
    world.wake(24);
}

/// Returns a node that has measured the landmarks, and the prefixes of their keys.
fn measured_world() -> (World, Vec<[u8; 2]>) {
    let plain = Setup::plain(Mode::Matching, b"");
    let mut world = World::new(Setup { relays: true, follows_paths: true, ..plain });
    for (name, place) in MEMBERS {
        let capabilities = CAPABILITY_ENVELOPE | CAPABILITY_LINKS | CAPABILITY_RELAYS | place;
        let meta = Advert { capabilities, epoch: BootEpoch(5), zone: 0 }.add_to(b"");
        let (meta, home) = (meta.expect("our tag fits an empty meta"), NodeAddr::from(addr(name)));
        let alive = Alive { incarnation: Incarnation(9), ..alive(name, &home, &meta) };
        hear(&mut world, name, &Message::Alive(alive));
    }
    while find_sent(&world, FRIEND, PING).is_none() {
        world.wake(1);
    }
    for (name, _) in &MEMBERS[..LANDMARKS] {
        let ping = find_sent(&world, name, PING).expect("one tick pings all landmarks");
        let pong = [PONG, &ping[..4]].concat();
        world.now += Duration::from_millis(10);
        send(&mut world, name, &pong);
    }
    send(&mut world, FRIEND, &[SURVEY, &[0; 4]].concat());
    let vector = find_sent(&world, FRIEND, VECTOR).expect("a member's survey is answered");
    let entries = vector[4..].as_chunks::<STOP_LEN>().0.iter().take(LANDMARKS);
    let prefixes: Vec<_> = entries.map(|entry| [entry[1], entry[2]]).collect();
    assert_eq!(BTreeSet::from_iter(&prefixes).len(), LANDMARKS, "the vector lists each landmark");
    (world, prefixes)
}

/// Replaces the placeholders in the stops of a subtree, or in the entries of a vector, which have the same length.
fn fill_in(list: &mut [u8], prefixes: &[[u8; 2]]) {
    for stop in list.as_chunks_mut::<STOP_LEN>().0.iter_mut().filter(|stop| stop[1] == PLACEHOLDER)
    {
        let prefix = prefixes[usize::from(stop[2]) % prefixes.len()];
        stop[1..3].copy_from_slice(&prefix);
    }
}

/// Returns the bytes that follow `head` in the first datagram to a member that contains it.
fn find_sent<'a>(world: &'a World, name: &str, head: &[u8]) -> Option<&'a [u8]> {
    world.actions.iter().find_map(|action| match action {
        NetworkAction::Send { to, bytes } if *to == addr(name) => {
            let start = bytes.windows(head.len()).position(|window| window == head)?;
            Some(&bytes[start + head.len()..])
        }
        _ => None,
    })
}

fn broadcast(world: &mut World, len: usize) {
    world.node.broadcast(world.now, Channel(1), &vec![0; len]).expect("the payload is short");
    world.drain();
}

fn send(world: &mut World, from: &str, user: &[u8]) {
    hear(world, from, &Message::User(user));
}

fn hear(world: &mut World, from: &str, message: &Message<'_>) {
    let heard = world.hear(from, &datagram(b"", &[bytes_of(message)]));
    assert_eq!(heard, Ok(()), "the layers around the message are valid");
    world.drain();
}
