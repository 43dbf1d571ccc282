//! What must hold for any bytes that a member sends to a node's store. The fuzz target `store` runs this, and the
//! tests of this crate do so for its corpus.

use bytes::Bytes;
use kv_store::{Limits, Now, Origin, Replica, SetOptions, Store};

const EPOCH_MS: u64 = 1_700_000_000_000;

fn now(after_ms: u64) -> Now {
    Now { wall_ms: EPOCH_MS + after_ms, steady_ms: after_ms }
}

fn replica(name: &[u8]) -> Replica {
    let own = Origin { name: name.into(), generation: 1 };
    let limits = Limits { bytes_max: 1 << 20, ..Limits::default() };
    let mut replica = Replica::new(Store::new(own, limits, [1; 16]), [1; 16]);
    replica.set_members(now(0), [&b"a"[..], b"b", b"c"].into_iter().filter(|&it| it != name));
    replica.store_mut().set(now(0), b"k", b"v", SetOptions::default()).expect("there is room");
    replica.store_mut().add(now(0), b"n", 1).expect("there is room");
    replica
}

/// What `b` says to `a` to make it fetch, and then ask what is left.
pub(crate) const OPENINGS: [&[u8]; 2] = [
    b"\x02\x02\x01b\0\x01\0\0\0\0\0\0\0\0\x01stranger\x09",
    b"\x02\x04\x01b\x01\0\0\0\x01stranger\x09\x01\0",
];

/// A node that has received so many of the opening messages survives the message, and others understand it.
pub(crate) fn message(bytes: &[u8], openings: usize) {
    let message = Bytes::copy_from_slice(bytes);
    let mut node = replica(b"a");
    for opening in &OPENINGS[..openings] {
        node.receive(now(1), &Bytes::from_static(opening)).expect("it is what nodes say");
    }
    // Taken or refused, and once more: the network repeats itself.
    let _ = (node.receive(now(2), &message), node.receive(now(2), &message));
    let written = node.store().last_write();
    node.tick(now(1_000));
    node.tick(now(3_000));
    assert!(node.store().bytes() < 2 << 20, "it fills nothing");
    node.store_mut()
        .set(now(4_000), b"last", b"word", SetOptions::default())
        .expect("there is room");
    let mut other = replica(b"b");
    for news in node.store_mut().news(written, 1_300) {
        other.receive(now(4_000), &news).expect("what we write we read");
    }
    assert_eq!(other.store().get(b"last").as_deref(), Some(&b"word"[..]));
    while let Some(letter) = node.poll() {
        other.receive(now(4_000), &letter.message).expect("what we write we read");
    }
}
