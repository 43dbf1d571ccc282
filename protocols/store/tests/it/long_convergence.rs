//! Seeds draw long histories of partitions, restarts, old snapshots and wrong clocks, with several writers per key.
//!
//! The contract has two parts. Whatever happens, all copies become equal. And if every disturbance ends within the
//! tombstone time, the copies equal a model that keeps every tombstone, without a single repair by the self-check.
//! That includes clocks which stay wrong for long enough that expired values lose their bytes.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use bytes::Bytes;
use kv_store::{
    CollectionKind, Element, ElementUpdate, Origin, SetOptions, WriteReceipt, snapshot,
};

use crate::convergence::seeds;
use crate::world::{EPOCH_MS, MINUTE, SeededRng, World};

const TOMBSTONE_TIME_MS: u64 = MINUTE;
const HOUR: u64 = 60 * MINUTE;
const KEYS: u64 = 40;

/// The last write to a key. Writes are ordered by their timestamp, and then by their writer.
struct LastWrite {
    version: (u64, Origin),
    /// The value and its expiry, or `None` for a delete.
    value: Option<(String, Option<u64>)>,
}

struct History {
    world: World,
    /// Draws the history. The network has its own generator, so that a seed keeps its history when the messages change.
    rng: SeededRng,
    /// For each node, the time at which its copy was last equal to all others.
    equal_at_ms: Vec<u64>,
    /// Age above which a copy gets no change of an expiry while it loads, because that is a known limit.
    loading_age_max_ms: u64,
    /// The model, which never forgets a delete.
    last: BTreeMap<String, LastWrite>,
    counted: i64,
    writes: u64,
    /// The errors of a node's clock, in milliseconds, with which clients still write to that node.
    writing_skews: RangeInclusive<i64>,
    /// Snapshots, each with its node's entry of `equal_at_ms`.
    snapshots: Vec<(Vec<u8>, u64)>,
}

impl History {
    fn note(
        &mut self,
        node: usize,
        key: String,
        receipt: WriteReceipt,
        value: Option<(String, Option<u64>)>,
    ) {
        let version = (receipt.at.bits(), self.world.store(node).own().clone());
        if self.last.get(&key).is_none_or(|last| last.version < version) {
            self.last.insert(key, LastWrite { version, value });
        }
    }

    fn write(&mut self, node: usize) {
        let world = &mut self.world;
        if !self.writing_skews.contains(&world.nodes[node].skew_ms) {
            return;
        }
        self.writes += 1;
        let key = format!("k{}", self.rng.below(KEYS));
        match self.rng.below(17) {
            0..5 => {
                // Large values make a load take many batches.
                let value =
                    format!("{}{}", self.writes, " ".repeat(self.rng.choose(&[0, 0, 9_000])));
                let ttl_ms =
                    self.rng.choose(&[None, None, Some(5_000), Some(HOUR), Some(900 * HOUR)]);
                let expires = ttl_ms.map(|ttl_ms| EPOCH_MS + world.now_ms + ttl_ms);
                let receipt = world.set_until(node, &key, &value, expires);
                self.note(node, key, receipt, Some((value, expires)));
            }
            5..9 => {
                let now = world.now(node);
                let store = world.nodes[node].replica.store_mut();
                let receipt = store.delete_unseen(now, key.as_bytes()).unwrap();
                self.note(node, key, receipt, None);
            }
            9 => {
                world.add(node, "counter", 1).unwrap();
                self.counted += 1;
            }
            10 => self.evict(node, &key),
            11..14 => self.refresh_session(node),
            _ => self.write_unmodelled(node),
        }
        if self.rng.happens(80) {
            self.world.broadcast(node);
        }
    }

    /// Evicts a key. That removes only the value which the node has, and no two values are equal.
    fn evict(&mut self, node: usize, key: &str) {
        let now = self.world.now(node);
        let store = self.world.nodes[node].replica.store_mut();
        store.pass_time(now);
        if let Some(evicted) = store.get(key.as_bytes()) {
            store.evict(now, key.as_bytes()).unwrap();
            self.last.get_mut(key).unwrap().value.take_if(|(value, _)| *value == evicted);
        }
    }

    fn may_change_expiry(&self, node: usize) -> bool {
        let replica = &self.world.nodes[node].replica;
        let has_loaded = replica.has_synced() && !replica.is_incomplete();
        has_loaded || self.world.now_ms - self.equal_at_ms[node] <= self.loading_age_max_ms
    }

    /// Begins a session, or changes its expiry. A session is set only once, so the latest expiry decides.
    fn refresh_session(&mut self, node: usize) {
        let may_change_expiry = self.may_change_expiry(node);
        let world = &mut self.world;
        let key = format!("session-{}", self.writes / 30 + self.rng.below(3));
        let ttl_ms = self.rng.choose(&[5_000, 40_000, 3 * MINUTE, HOUR]);
        let (now, expires) = (world.now(node), Some(EPOCH_MS + world.now_ms + ttl_ms));
        let receipt = if self.last.contains_key(&key) {
            // A node without the value would apply the expiry later, with a timestamp that the model cannot know.
            let store = world.nodes[node].replica.store_mut();
            store.pass_time(now);
            store
                .get(key.as_bytes())
                .filter(|_| may_change_expiry)
                .and_then(|_| store.expire(now, key.as_bytes(), expires))
        } else {
            Some(world.set_until(node, &key, &key, expires))
        };
        if let Some(receipt) = receipt {
            self.note(node, key.clone(), receipt, Some((key, expires)));
        }
    }

    /// Mixes all kinds of writes on a few keys and fields. The model does not know them, but the copies must agree.
    fn write_unmodelled(&mut self, node: usize) {
        let may_change_expiry = self.may_change_expiry(node);
        let world = &mut self.world;
        let (now, key) = (world.now(node), [b'a' + self.rng.choose(&[0, 1, 2])]);
        let expires = Some(EPOCH_MS + world.now_ms + self.rng.choose(&[5_000, 900 * HOUR]));
        let field = Element { kind: CollectionKind::Hash, key: b"hash", name: &key };
        let (action, is_persisted) = (self.rng.below(9), self.rng.happens(50));
        let store = world.nodes[node].replica.store_mut();
        match action {
            0 => _ = store.set(now, &key, b"7", SetOptions { expires, is_bound: false }).unwrap(),
            1 | 2 => _ = store.add(now, &key, 1).unwrap(),
            3 => _ = store.delete(now, &key),
            4 => _ = store.evict(now, &key),
            5 if !may_change_expiry => {}
            5 => _ = store.expire(now, &key, expires.filter(|_| !is_persisted)),
            6 => _ = store.change_element(now, &field, ElementUpdate::Add(1), None).unwrap(),
            7 => _ = store.change_element(now, &field, ElementUpdate::Put(b"7"), None).unwrap(),
            _ => _ = store.remove_element(now, &field),
        }
    }

    fn restart(&mut self, node: usize) {
        let saved = snapshot::encode(self.world.store(node), "");
        self.world.restore(node, &saved);
        self.snapshots.push((saved, self.equal_at_ms[node]));
    }

    /// Replaces a node by an empty one, or by an old snapshot of any node. The node hands its writes over first, and
    /// merely restarts if it finds no heir.
    fn replace(&mut self, node: usize) {
        // These are drawn first, because the network decides whether they are used.
        let (is_emptied, chosen) = (self.rng.happens(50), self.rng.index(1 << 16));
        let cut_off_after_ms = self.rng.happens(60).then(|| self.rng.below(200));
        let world = &mut self.world;
        world.nodes[node].replica.start_handoff();
        for _ in 0..20 {
            let now = world.now(node);
            if world.nodes[node].replica.lacks_heir() {
                world.nodes[node].replica.request_statuses(now);
                world.send_all(node);
                world.run(100);
            }
        }
        if world.nodes[node].replica.lacks_heir() {
            return self.restart(node);
        }
        // The others see the node go, so that none of them relies on what the node had confirmed.
        world.nodes[node].is_up = false;
        world.meet();
        world.nodes[node].is_up = true;
        if self.snapshots.is_empty() || is_emptied {
            world.lose_memory(node);
            world.meet();
        } else {
            let (saved, equal_at_ms) = &self.snapshots[chosen % self.snapshots.len()];
            world.restore(node, saved);
            self.equal_at_ms[node] = *equal_at_ms;
        }
        if let Some(loading_ms) = cut_off_after_ms {
            // The node is cut off in the middle of its load.
            world.run(loading_ms);
            self.isolate(node);
        }
    }

    fn isolate(&mut self, node: usize) {
        self.world.nodes[node].side = 10 + node as u64;
        self.world.meet();
    }

    fn disturb(&mut self) {
        let count = self.world.nodes.len();
        let node = self.rng.index(count);
        match self.rng.below(7) {
            6 => {
                // These clocks jump while their nodes stay connected.
                let are_all_ahead = self.rng.happens(50);
                for other in (0..count).filter(|&other| are_all_ahead || other == node) {
                    self.world.nodes[other].skew_ms = 2 * HOUR.cast_signed();
                }
            }
            0 | 1 => {
                let sides: Vec<_> = (0..count).map(|_| self.rng.below(3)).collect();
                self.world.nodes.iter_mut().for_each(|node| node.skew_ms = 0);
                self.world.partition(&sides);
            }
            2 => self.restart(node),
            3 | 4 => self.replace(node),
            _ => {
                self.isolate(node);
                let skew_ms = self.rng.choose(&[2 * HOUR, 1_000 * HOUR]).cast_signed();
                self.world.nodes[node].skew_ms =
                    self.rng.choose(&[skew_ms, skew_ms, -skew_ms, -5_000]);
                if self.rng.happens(50) {
                    self.restart(node);
                }
            }
        }
    }

    /// Disturbs the cluster for about `span_ms` while clients write, and then heals it.
    fn live_through(&mut self, span_ms: u64) {
        let end_ms = self.world.now_ms + span_ms;
        self.equal_at_ms.fill(self.world.now_ms);
        // A slower handoff may leave time for one disturbance less, which must not shift the rest of the history.
        let later_rng = SeededRng::new(self.rng.next());
        self.world.loss = self.rng.choose(&[0, 0, 20]);
        while self.world.now_ms < end_ms {
            self.disturb();
            for _ in 0..self.rng.below(30) {
                let node = self.rng.index(self.world.nodes.len());
                self.write(node);
                let pause_ms = self.rng.below(10);
                self.world.run(pause_ms);
            }
            let pause_ms = self.rng.choose(&[0, span_ms / 100, span_ms / 4]);
            self.world.run(pause_ms.min(end_ms.saturating_sub(self.world.now_ms)));
        }
        self.rng = later_rng;
        self.world.loss = 0;
        self.world.nodes.iter_mut().for_each(|node| node.skew_ms = 0);
        self.world.reunite();
    }

    fn new(seed: u64) -> Self {
        let mut world = World::new(seed, 2 + usize::try_from(seed % 4).unwrap());
        world.set_tombstone_time(TOMBSTONE_TIME_MS);
        world.expect_broadcasts();
        Self {
            rng: SeededRng::new(!seed),
            equal_at_ms: vec![0; world.nodes.len()],
            loading_age_max_ms: u64::MAX,
            world,
            last: BTreeMap::new(),
            counted: 0,
            writes: 0,
            writing_skews: i64::MIN..=i64::MAX,
            snapshots: Vec::new(),
        }
    }

    fn assert_equals_model(&mut self, seed: u64) {
        let now_ms = EPOCH_MS + self.world.now_ms;
        for node in 0..self.world.nodes.len() {
            // A session may have expired since the node's last tick.
            let now = self.world.now(node);
            self.world.nodes[node].replica.store_mut().pass_time(now);
            for (key, last) in &self.last {
                let value =
                    last.value.as_ref().filter(|(_, expires)| expires.is_none_or(|at| at > now_ms));
                let found = self.world.get(node, key);
                assert_eq!(
                    found.as_deref().map(str::trim_end),
                    value.map(|(value, _)| value.trim_end()),
                    "seed {seed}: {key} at node {node}: {:?}",
                    self.world.store(node).describe(key.as_bytes())
                );
            }
            let counter = self.world.get(node, "counter").map_or(0, |sum| sum.parse().unwrap());
            assert_eq!(counter, self.counted, "seed {seed}: the counter at node {node}");
        }
    }

    fn assert_all_equal(&self, seed: u64) {
        let entries = |node| -> BTreeMap<Bytes, _> {
            let store = self.world.store(node);
            let keys = store.scan(0, usize::MAX).0.into_iter();
            keys.map(|key| (key.clone(), (store.get(&key), store.expires(&key)))).collect()
        };
        let are_equal = (1..self.world.nodes.len()).all(|node| entries(node) == entries(0));
        assert!(
            are_equal && self.world.digests().len() == 1,
            "seed {seed}: {}",
            self.world.differences()
        );
    }
}

#[test]
fn within_the_tombstone_time_all_copies_equal_a_model_that_keeps_every_tombstone() {
    let mut have_dropped = 0;
    for seed in seeds() {
        let mut history = History::new(seed);
        // A write under a clock that is hours behind gets a timestamp from long ago, like a write from a longer
        // partition. A write under a clock that is ahead keeps all later tombstones, so only some histories have one.
        history.writing_skews = -5_000..=history.rng.choose(&[0, 0, i64::MAX]);
        history.loading_age_max_ms = TOMBSTONE_TIME_MS;
        for _ in 0..3 {
            history.live_through(TOMBSTONE_TIME_MS - 5_000);
            history.world.run(10_000);
            history.assert_equals_model(seed);
            history.assert_all_equal(seed);
            // After the longer pause, the next snapshots that are restored are older than every tombstone.
            let pause_ms = history.rng.choose(&[0, TOMBSTONE_TIME_MS * 5 / 4]);
            history.world.run(pause_ms);
            have_dropped += usize::from(history.world.store(0).deleted() == 0);
        }
        history.assert_equals_model(seed);
        assert_eq!(history.world.repairs(), 0, "seed {seed}");
    }
    assert!(have_dropped > 0 || seeds().count() < 4, "no history has outlived its tombstones");
}

#[test]
fn clocks_that_are_wrong_for_minutes_lose_no_value_although_expired_values_are_stripped() {
    let mut stripped = 0;
    for seed in seeds() {
        let mut history = History::new(seed);
        history.world.set_tombstone_time(kv_store::TOMBSTONE_TIME_MS);
        for _ in 0..2 {
            history.live_through(10 * MINUTE);
            history.world.run(10_000);
            history.assert_equals_model(seed);
            history.assert_all_equal(seed);
        }
        assert_eq!(history.world.repairs(), 0, "seed {seed}");
        let parts = history.last.keys().map(|key| history.world.store(0).describe(key.as_bytes()));
        stripped +=
            parts.filter(|parts| parts.len() == 1 && parts[0].contains("has ended")).count();
    }
    assert!(stripped > 0 || seeds().count() < 4, "no history has stripped a value");
}

#[test]
fn beyond_the_tombstone_time_or_budget_all_copies_still_become_equal() {
    let mut repairs = 0;
    for seed in seeds() {
        let mut history = History::new(seed);
        let time_ms = history.rng.choose(&[1_000, 10_000, TOMBSTONE_TIME_MS]);
        history.world.set_tombstone_time(time_ms);
        let budget = history.rng.choose(&[0, 1_000, 20_000, 1 << 20]);
        history.world.set_tombstone_budget(budget);
        for _ in 0..2 {
            history.live_through(2 * TOMBSTONE_TIME_MS);
            // Keys with a short life expire first, so that the copies stay equal once they are equal.
            history.world.run(10_000);
            history.world.run_until_equal(4 * MINUTE);
            history.assert_all_equal(seed);
        }
        repairs += history.world.repairs();
    }
    println!("the self-check has repaired {repairs} keys");
}
