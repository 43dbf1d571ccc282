//! The messages of the relay route: pieces, and the messages that acknowledge and repair them. Only the core can decode
//! them, so this module writes their bytes itself, as `core/src/wire/relay/mod.rs` describes them.

use rumormill::wire::message::{Alive, Message, NodeAddr};
use rumormill::wire::tags::{Advert, CAPABILITY_ENVELOPE, CAPABILITY_LINKS, CAPABILITY_RELAYS};
use rumormill::{BootEpoch, EventKind, Incarnation};

use super::draw::{Draw, NAMES};
use super::world::{FRIEND, PLAIN, Setup, World, addr, alive, bytes_of, datagram};

pub(super) const PIECE: &[u8] = b"RM\x1b";
const CONTROL: &[u8] = b"RM\x1c";
const BUNDLE: &[u8] = b"RM\x1e";

pub(super) const SUBTREE: &[u8] = b"RM\x1c\x0d";

/// Bytes for each stop of a subtree.
pub(super) const STOP_LEN: usize = 5;

/// The flag that makes a message of the bundles' kind a segment of a train.
const SEGMENT: u8 = 16;

/// The flag of a piece that holds only a part of its payload.
const PARTIAL: u8 = 4;

/// Returns whether a user message has one of the route's three kinds.
pub(super) fn is_of_route(user: &[u8]) -> bool {
    user.starts_with(PIECE) || user.starts_with(CONTROL) || user.starts_with(BUNDLE)
}

/// Returns whether a piece with these flags names a span of members.
const fn has_span(flags: u8) -> bool {
    matches!(flags & 3, 1 | 2)
}

/// Sends a message from two members to a node that relays. The node must tell each rumour of the message at most once,
/// and unchanged. The world checks the node's invariants and all that the node sends.
pub(super) fn check_message(user: &[u8], setup: Setup<'_>) {
    let mut world = World::new(Setup { relays: true, ..setup });
    let capabilities = CAPABILITY_ENVELOPE | CAPABILITY_LINKS | CAPABILITY_RELAYS;
    let meta = Advert { capabilities, epoch: BootEpoch(5), zone: 0 }.add_to(b"");
    let (meta, home) = (meta.expect("our tag fits an empty meta"), NodeAddr::from(addr(FRIEND)));
    let relays =
        Message::Alive(Alive { incarnation: Incarnation(9), ..alive(FRIEND, &home, &meta) });
    for (from, message) in
        [(FRIEND, relays), (PLAIN, Message::User(user)), (FRIEND, Message::User(user))]
    {
        let packet = datagram(setup.label, &[bytes_of(&message)]);
        assert_eq!(world.hear(from, &packet), Ok(()), "the layers around the message are valid");
        world.drain();
    }
    // A rumour may wait for earlier ones of its origin.
    world.wake(24);
    let piece = match user.strip_prefix(SUBTREE).filter(|_| setup.follows_paths) {
        Some([_, _, len, rest @ ..]) => {
            rest.get(STOP_LEN * usize::from(*len)..).unwrap_or_default()
        }
        _ => user,
    };
    let mut told = Vec::new();
    for fact in &world.facts {
        let EventKind::Rumor { id, payload, .. } = fact else { continue };
        let is_unchanged = match piece.starts_with(BUNDLE) {
            true => (0..=user.len()).any(|start| user[start..].starts_with(payload)),
            false => piece.starts_with(PIECE) && user.ends_with(payload) && told.is_empty(),
        };
        assert!(is_unchanged, "a piece is told unchanged");
        assert!(!told.contains(&id), "a rumour is told once");
        told.push(id);
    }
}

/// The random numbers in a real piece, which no fuzzer would guess.
#[derive(Clone, Copy, Debug)]
pub(super) struct Numbers {
    ticket: [u8; 5],
    feed: [u8; 8],
}

impl Numbers {
    /// Reads the first piece of a datagram that is neither encrypted nor compressed.
    pub(super) fn find_in(datagram: &[u8]) -> Option<Self> {
        let piece = &datagram[datagram.windows(PIECE.len()).position(|bytes| bytes == PIECE)?..];
        let feed_at = if has_span(*piece.get(3)?) { 20 } else { 11 };
        Some(Self {
            ticket: *piece.get(6..)?.first_chunk()?,
            feed: *piece.get(feed_at..)?.first_chunk()?,
        })
    }
}

/// Draws a message of the route, mostly a valid one with small numbers or with those of a real piece.
pub(super) fn draw_message(draw: &mut Draw<'_>, real: Option<Numbers>) -> Vec<u8> {
    let numbers = real.filter(|_| !draw.once_in(4)).unwrap_or_else(|| Numbers {
        ticket: [0, 0, 0, draw.byte(), 0],
        feed: [draw.byte() % 2 * u8::MAX; 8],
    });
    if draw.once_in(2) { draw_piece(draw, numbers) } else { draw_control(draw, numbers) }
}

fn put_numbers(out: &mut Vec<u8>, draw: &mut Draw<'_>, count: usize) {
    (0..count).for_each(|_| out.extend(draw.number().to_be_bytes()));
}

fn draw_piece(draw: &mut Draw<'_>, Numbers { ticket, feed }: Numbers) -> Vec<u8> {
    let (form, serial) = (draw.byte(), draw.number());
    let is_bundle = form & 0x10 != 0;
    let (kind, flags) =
        if is_bundle { (BUNDLE, form & 0x0f & !PARTIAL) } else { (PIECE, form & 0x0f) };
    let mut out = [kind, &[flags, 0, draw.byte() % 2], &ticket].concat();
    if has_span(flags) {
        out.push(draw.byte() % 2);
        out.extend([draw.u32(), draw.u32()].map(u32::to_be_bytes).as_flattened());
    }
    out.extend(feed);
    out.extend(serial.to_be_bytes());
    out.extend([0, draw.byte()]);
    let bytes = draw.bytes(1_400);
    if flags & PARTIAL != 0 {
        // Payloads of three pieces, which further forgeries of the same length can complete.
        let len = u32::try_from(bytes.len()).expect("the piece is short");
        let total = if draw.once_in(4) { draw.u32() } else { 3 * len };
        out.extend((u32::from(draw.byte() % 3) * len).to_be_bytes());
        out.extend(total.to_be_bytes());
    }
    // The epoch, the sequence, the hop, the age and the origin.
    let origin = draw.pick(&NAMES).as_bytes();
    out.extend([0, 0, 0, 1]);
    out.extend(u64::from(serial).to_be_bytes());
    out.extend([
        draw.byte(),
        draw.byte(),
        0,
        u8::try_from(origin.len()).expect("the name is short"),
    ]);
    out.extend(origin);
    if is_bundle {
        for (payload, offset) in bytes.chunks(bytes.len() / 5 + 1).zip(0..) {
            let len = u16::try_from(payload.len()).expect("the payload is short");
            out.extend(
                [(draw.byte() % 4).into(), offset, len].map(u16::to_be_bytes).as_flattened(),
            );
            out.extend(payload);
        }
    } else {
        out.extend(bytes);
    }
    if has_span(flags) && form & 0x20 != 0 {
        out = [draw_subtree(draw), out].concat();
    }
    if form >= 0xc0 { draw_segment(draw, &out) } else { out }
}

/// Draws the bytes that wrap a piece in a subtree of up to three stops, which need not form a tree.
fn draw_subtree(draw: &mut Draw<'_>) -> Vec<u8> {
    let len = 1 + draw.byte() % 3;
    let mut out = [SUBTREE, &[0, 0, len]].concat();
    for later in (0..len).rev() {
        out.extend(draw_stop(draw).into_iter().chain([draw.byte(), draw.byte() % (later + 2)]));
    }
    out
}

/// Draws a whole region, or a member of one.
fn draw_stop(draw: &mut Draw<'_>) -> [u8; 3] {
    let [a, b] = if draw.once_in(2) { [0, 0] } else { draw.u16().to_be_bytes() };
    [draw.byte() % 4, a, b]
}

/// Draws a segment of a train with up to three segments, which further forgeries of the same length can complete.
fn draw_segment(draw: &mut Draw<'_>, piece: &[u8]) -> Vec<u8> {
    let count = 1 + draw.byte() % 3;
    let index = draw.byte() % count;
    let len = u16::try_from(piece.len()).expect("the piece is short").to_be_bytes();
    let bytes = piece.chunks(piece.len().div_ceil(count.into())).nth(index.into());
    [BUNDLE, &[SEGMENT, 0, 0], &[0; 4], &len, &[count, index], bytes.unwrap_or_default()].concat()
}

/// Draws the accounts of a witness, which travel on a stream.
pub(super) fn draw_accounts(draw: &mut Draw<'_>, real: Option<Numbers>) -> Vec<u8> {
    let mut out = [CONTROL, &[14, 0, 0]].concat();
    for _ in 0..draw.byte() % 4 {
        out.extend(real.filter(|_| draw.once_in(2)).map_or([0; 8], |numbers| numbers.feed));
        put_numbers(&mut out, draw, 3);
        out.push(draw.byte());
        let origin = draw.pick(&NAMES).as_bytes();
        out.push(u8::try_from(origin.len()).expect("the name is short"));
        out.extend(origin);
    }
    out
}

fn draw_control(draw: &mut Draw<'_>, Numbers { ticket, feed }: Numbers) -> Vec<u8> {
    let (kind, channel) =
        draw.pick(&[(0, 0), (1, 0), (2, 0), (3, 0), (3, 2), (4, 0), (5, 0), (6, 0), (12, 0)]);
    let mut out = [CONTROL, &[kind, 0, channel]].concat();
    match kind {
        // An ack, a poll, a ping, a survey or a pong, an offer, a distance vector, and a request.
        0 | 1 => out.extend(ticket.into_iter().chain([draw.byte()])),
        2 => out.extend(ticket),
        3 | 4 if draw.once_in(2) => {
            // The longer forms are a heartbeat and a progress report.
            out.extend(feed);
            put_numbers(&mut out, draw, 2);
            if kind == 3 {
                put_numbers(&mut out, draw, 2);
            } else {
                out.push(draw.byte());
            }
            out.extend(draw.pick(&NAMES).as_bytes());
        }
        3 | 4 => put_numbers(&mut out, draw, 1),
        5 => {
            out.extend(feed);
            put_numbers(&mut out, draw, 2);
            out.push(draw.byte());
        }
        12 => {
            put_numbers(&mut out, draw, 1);
            for _ in 0..draw.byte() % 4 {
                out.extend(draw_stop(draw).into_iter().chain([draw.byte(), draw.byte()]));
            }
        }
        _ => {
            out.extend(feed);
            put_numbers(&mut out, draw, 4);
        }
    }
    out
}
