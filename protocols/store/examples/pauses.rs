//! Measures the longest time for which a single call blocks a node.
//!
//! Two nodes run in one process. One node fills a set with a million members, and the other node fetches the set. The
//! set then gets an expiry and is copied. Finally the copy is deleted, the set expires, and the tombstones are
//! collected.
//!
//! `cargo run --release -p rumormill-store --example pauses -- 1000000`

#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "this is a measurement")]

use std::time::{Duration, Instant};

use bytes::Bytes;
use kv_store::{
    CollectionKind, Element, ElementUpdate, Limits, Now, Origin, OutgoingMessage, Replica, Store,
};

const NAMES: [&[u8]; 2] = [b"a", b"b"];

struct Pair {
    replicas: [Replica; 2],
    now_ms: u64,
    /// The longest call of each node.
    longest: [Duration; 2],
}

impl Pair {
    fn new() -> Self {
        let replicas = NAMES.map(|name| {
            let origin = Origin { name: name.into(), generation: 1 };
            let limits = Limits { bytes_max: 8 << 30, ..Limits::default() };
            let mut store = Store::new(origin, limits, [7; 16]);
            store.set_tombstone_time_ms(60_000);
            Replica::new(store, [7; 16])
        });
        let mut pair = Self { replicas, now_ms: 1, longest: [Duration::ZERO; 2] };
        for node in 0..2 {
            let now = pair.now();
            pair.call(node, |replica| replica.set_members(now, [NAMES[1 - node]]));
        }
        pair
    }

    fn now(&self) -> Now {
        Now { wall_ms: 1_800_000_000_000 + self.now_ms, steady_ms: self.now_ms }
    }

    fn call<R>(&mut self, node: usize, call: impl FnOnce(&mut Replica) -> R) -> R {
        let began = Instant::now();
        let result = call(&mut self.replicas[node]);
        self.longest[node] = self.longest[node].max(began.elapsed());
        result
    }

    /// Runs both nodes until `is_done` returns true. Panics if that takes more than `ms` of virtual time.
    fn run(&mut self, ms: u64, is_done: impl Fn(&[Replica; 2]) -> bool) {
        let end = self.now_ms + ms;
        while self.now_ms < end && !is_done(&self.replicas) {
            let now = self.now();
            let mut is_quiet = true;
            for node in 0..2 {
                if self.replicas[node].wake_at() <= self.now_ms {
                    self.call(node, |replica| replica.tick(now));
                    is_quiet &= self.replicas[node].wake_at() > self.now_ms;
                }
                while let Some(OutgoingMessage { message, .. }) = self.replicas[node].poll() {
                    self.call(1 - node, |replica| replica.receive_by_stream(now, &message))
                        .unwrap();
                    is_quiet = false;
                }
            }
            self.now_ms += u64::from(is_quiet);
        }
        assert!(is_done(&self.replicas), "it takes too long");
    }

    fn step(&mut self, what: &str, ms: u64, act: impl FnOnce(&mut Self)) {
        self.longest = [Duration::ZERO; 2];
        let began = Instant::now();
        act(self);
        self.run(ms, |[a, b]| {
            a.store().digest() == b.store().digest() && a.wake_at() > 0 && b.wake_at() > 0
        });
        let [a, b] = self.longest.map(|longest| longest.as_secs_f64() * 1e3);
        let took = began.elapsed().as_secs_f64();
        println!(
            "{what:20} {took:6.2} s; longest call at the node {a:6.1} ms, at the other {b:6.1} ms"
        );
    }

    fn fill(&mut self, key: &[u8], count: usize) {
        let now = self.now();
        for number in 0..count {
            let name = format!("member:{number}");
            let element = Element { kind: CollectionKind::Set, key, name: name.as_bytes() };
            let store = self.replicas[0].store_mut();
            store.change_element(now, &element, ElementUpdate::Join, None).unwrap();
        }
    }
}

fn main() {
    let count = std::env::args().nth(1).map_or(1_000_000, |count| count.parse().unwrap());
    let mut pair = Pair::new();
    let [key, other] = ["key", "other"].map(Bytes::from);
    pair.step("filled", 600_000, |pair| pair.fill(&key, count));
    pair.step("is to expire", 600_000, |pair| {
        let now = pair.now();
        let end = Some(now.wall_ms + 700_000);
        pair.call(0, |replica| replica.store_mut().expire_elements(now, &key, end));
    });
    pair.step("copied", 600_000, |pair| {
        let now = pair.now();
        let copied = |replica: &mut Replica| {
            replica.store_mut().copy_elements(now, CollectionKind::Set, [&key, &other], None)
        };
        pair.call(0, copied).unwrap();
    });
    pair.step("deleted", 600_000, |pair| {
        let now = pair.now();
        pair.call(0, |replica| replica.store_mut().remove_elements(now, &other));
    });
    pair.step("expired", 2_000_000, |pair| {
        pair.run(2_000_000, |[a, b]| a.store().keys() + b.store().keys() == 0);
    });
    pair.step("forgotten", 2_000_000, |pair| {
        pair.run(2_000_000, |[a, b]| a.store().deleted() + b.store().deleted() == 0);
    });
}
