//! A cluster in virtual time, and what its clients were promised.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kv_store::{
    Collection, Element, Limits, Now, Origin, Replica, SetOptions, Store, TOMBSTONE_TIME_MS,
    WriteError, WriteReceipt, snapshot,
};

/// The wall clock of every world starts here, in milliseconds since the Unix epoch.
pub(crate) const EPOCH_MS: u64 = 1_700_000_000_000;
pub(crate) const MINUTE: u64 = 60_000;
/// What does not fit a datagram goes by a stream, which has no random loss.
pub(crate) const DATAGRAM_LEN: usize = 1_300;

/// Types of messages, which their second byte shows.
pub(crate) const NEWS: u8 = 1;
pub(crate) const BATCH: u8 = 4;

/// Numbers that follow from a seed.
#[derive(Clone, Debug)]
pub(crate) struct SeededRng(u64);

impl SeededRng {
    pub(crate) const fn new(seed: u64) -> Self {
        Self(seed)
    }

    pub(crate) fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ mixed >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ mixed >> 31
    }

    pub(crate) fn below(&mut self, limit: u64) -> u64 {
        self.next() % limit
    }

    pub(crate) fn index(&mut self, count: usize) -> usize {
        usize::try_from(self.below(count as u64)).unwrap()
    }

    pub(crate) fn choose<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.index(choices.len())]
    }

    pub(crate) fn happens(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }
}

#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) replica: Replica,
    pub(crate) is_up: bool,
    /// Nodes with the same number hear each other.
    pub(crate) side: u64,
    /// How far its wall clock is ahead.
    pub(crate) skew_ms: i64,
    /// Its own writes up to here were told as they happened.
    pub(crate) told: u64,
}

#[derive(Debug)]
pub(crate) struct World {
    pub(crate) now_ms: u64,
    pub(crate) nodes: Vec<Node>,
    pub(crate) rng: SeededRng,
    /// How many datagrams in a hundred are lost.
    pub(crate) loss: u64,
    /// From whom to whom none arrives.
    pub(crate) is_silent: fn(usize, usize) -> bool,
    /// Maximum extra delay of a broadcast, in milliseconds.
    pub(crate) lateness_ms: u64,
    /// Speed of each node's downlink in bytes per millisecond, or `None` without a limit.
    pub(crate) bandwidth: Option<u64>,
    /// Time until which each node's downlink is busy.
    busy_until: BTreeMap<usize, u64>,
    /// Whether the nodes report their broadcasts to their replicas, as the driver does.
    reports_broadcasts: bool,
    /// Bytes sent, by the type of the message.
    pub(crate) bytes_by_type: BTreeMap<u8, usize>,
    /// What is under way, by the time when it arrives.
    mail: BTreeMap<(u64, u64), (usize, usize, Bytes, bool)>,
    letters: u64,
    pub(crate) bytes_sent: usize,
    /// How many messages went by streams.
    pub(crate) streams: usize,
    /// Whether all that is sent is kept, too.
    pub(crate) keep_mail: bool,
    pub(crate) kept: Vec<Bytes>,
    boots: u64,
    tombstone_time_ms: u64,
    /// The budget for tombstones, or `None` for the default.
    tombstone_budget: Option<usize>,
    /// Repairs of the self-check in the replicas that have been replaced.
    former_repairs: u64,
}

pub(crate) fn name(node: usize) -> Vec<u8> {
    format!("node-{node}").into_bytes()
}

impl World {
    pub(crate) fn new(seed: u64, nodes: usize) -> Self {
        let mut world = Self {
            now_ms: 0,
            nodes: Vec::new(),
            rng: SeededRng::new(seed),
            loss: 0,
            is_silent: |_, _| false,
            lateness_ms: 0,
            bandwidth: None,
            busy_until: BTreeMap::new(),
            reports_broadcasts: false,
            bytes_by_type: BTreeMap::new(),
            mail: BTreeMap::new(),
            letters: 0,
            bytes_sent: 0,
            streams: 0,
            keep_mail: false,
            kept: Vec::new(),
            boots: 0,
            tombstone_time_ms: TOMBSTONE_TIME_MS,
            tombstone_budget: None,
            former_repairs: 0,
        };
        for node in 0..nodes {
            let replica = world.empty(node);
            world.nodes.push(Node { replica, is_up: true, side: 0, skew_ms: 0, told: 0 });
        }
        world.meet();
        world
    }

    /// The replica of a node that remembers nothing.
    pub(crate) fn empty(&mut self, node: usize) -> Replica {
        self.boot(node, |origin, seed| Store::new(origin, Limits::default(), seed))
    }

    /// Creates the replica of a node's next incarnation, with the settings of this world.
    fn boot(&mut self, node: usize, open: impl FnOnce(Origin, [u8; 16]) -> Store) -> Replica {
        self.boots += 1;
        let origin = Origin { name: name(node).into(), generation: EPOCH_MS + self.boots };
        let seed = u128::from(self.rng.next()).to_be_bytes();
        let mut store = open(origin, seed);
        store.set_tombstone_time_ms(self.tombstone_time_ms);
        self.tombstone_budget.into_iter().for_each(|bytes| store.set_tombstone_budget(bytes));
        let mut replica = Replica::new(store, seed);
        if self.reports_broadcasts {
            replica.set_last_unbroadcast(0);
        }
        replica
    }

    /// Restarts a node as a new writer, with the store that `open` returns. Call `meet` afterwards.
    pub(crate) fn restart(&mut self, node: usize, open: impl FnOnce(Origin, [u8; 16]) -> Store) {
        self.former_repairs += self.store(node).repairs();
        self.nodes[node].replica = self.boot(node, open);
        self.nodes[node].told = 0;
    }

    /// Restarts a node as a new writer from a snapshot.
    pub(crate) fn restore(&mut self, node: usize, saved: &[u8]) {
        self.restart(node, |own, seed| {
            snapshot::decode(saved, "", own, Limits::default(), seed).unwrap()
        });
        self.meet();
    }

    pub(crate) fn store(&self, node: usize) -> &Store {
        self.nodes[node].replica.store()
    }

    /// Number of keys that the self-check has ever repaired at any node.
    pub(crate) fn repairs(&self) -> u64 {
        self.former_repairs
            + self.nodes.iter().map(|node| node.replica.store().repairs()).sum::<u64>()
    }

    pub(crate) fn set_tombstone_time(&mut self, time_ms: u64) {
        self.tombstone_time_ms = time_ms;
        self.nodes
            .iter_mut()
            .for_each(|node| node.replica.store_mut().set_tombstone_time_ms(time_ms));
    }

    pub(crate) fn set_tombstone_budget(&mut self, bytes: usize) {
        self.tombstone_budget = Some(bytes);
        self.nodes.iter_mut().for_each(|node| node.replica.store_mut().set_tombstone_budget(bytes));
    }

    /// Puts each node on a side. Only nodes on the same side hear each other.
    pub(crate) fn partition(&mut self, sides: &[u64]) {
        self.nodes.iter_mut().zip(sides).for_each(|(node, &side)| node.side = side);
        self.meet();
    }

    /// Ends all partitions.
    pub(crate) fn reunite(&mut self) {
        self.partition(&vec![0; self.nodes.len()]);
    }

    /// Makes the replicas expect a broadcast of every write. A write that is not broadcast then looks like a lost one.
    pub(crate) fn expect_broadcasts(&mut self) {
        self.reports_broadcasts = true;
        self.nodes.iter_mut().for_each(|node| node.replica.set_last_unbroadcast(0));
    }

    /// The node starts again without what it knew.
    pub(crate) fn lose_memory(&mut self, node: usize) {
        self.restart(node, |origin, seed| Store::new(origin, Limits::default(), seed));
    }

    pub(crate) fn now(&self, node: usize) -> Now {
        let wall_ms = (EPOCH_MS + self.now_ms).checked_add_signed(self.nodes[node].skew_ms);
        Now { wall_ms: wall_ms.unwrap(), steady_ms: self.now_ms }
    }

    fn hears(&self, from: usize, to: usize) -> bool {
        let (from, to) = (&self.nodes[from], &self.nodes[to]);
        from.is_up && to.is_up && from.side == to.side
    }

    /// Members see who is there; call it after each change.
    pub(crate) fn meet(&mut self) {
        for node in 0..self.nodes.len() {
            let others = (0..self.nodes.len()).filter(|&other| other != node);
            let names: Vec<_> = others.filter(|&it| self.hears(it, node)).map(name).collect();
            let now = self.now(node);
            self.nodes[node].replica.set_members(now, names.iter().map(|name| &name[..]));
        }
    }

    pub(crate) fn set(&mut self, node: usize, key: &str, value: &str) -> WriteReceipt {
        self.set_until(node, key, value, None)
    }

    pub(crate) fn set_until(
        &mut self,
        node: usize,
        key: &str,
        value: &str,
        expires: Option<u64>,
    ) -> WriteReceipt {
        let (now, how) = (self.now(node), SetOptions { expires, ..SetOptions::default() });
        let store = self.nodes[node].replica.store_mut();
        store.set(now, key.as_bytes(), value.as_bytes(), how).unwrap()
    }

    pub(crate) fn delete(&mut self, node: usize, key: &str) -> Option<WriteReceipt> {
        let now = self.now(node);
        self.nodes[node].replica.store_mut().delete(now, key.as_bytes())
    }

    pub(crate) fn add(&mut self, node: usize, key: &str, amount: i64) -> Result<i64, WriteError> {
        let now = self.now(node);
        let added = self.nodes[node].replica.store_mut().add(now, key.as_bytes(), amount);
        added.map(|(sum, _)| sum)
    }

    pub(crate) fn get(&self, node: usize, key: &str) -> Option<String> {
        let value = self.nodes[node].replica.store().get(key.as_bytes())?;
        Some(String::from_utf8(value.to_vec()).unwrap())
    }

    /// Tells everybody what a node has written since the last time.
    pub(crate) fn broadcast(&mut self, node: usize) {
        let told = self.nodes[node].told;
        let store = self.nodes[node].replica.store_mut();
        let (written, news) = (store.last_write(), store.news(told, DATAGRAM_LEN));
        self.nodes[node].told = written;
        for message in news {
            for to in (0..self.nodes.len()).filter(|&to| to != node) {
                self.post(node, to, message.clone(), false);
            }
        }
    }

    fn post(&mut self, from: usize, to: usize, message: Bytes, by_stream: bool) {
        self.bytes_sent += message.len();
        *self.bytes_by_type.entry(message[1]).or_default() += message.len();
        if self.keep_mail {
            self.kept.push(message.clone());
        }
        let by_stream = by_stream || message.len() > DATAGRAM_LEN;
        self.streams += usize::from(by_stream);
        let is_lost = !by_stream && ((self.is_silent)(from, to) || self.rng.happens(self.loss));
        if !is_lost && self.hears(from, to) {
            self.letters += 1;
            let lateness_ms = if message[1] == NEWS { self.lateness_ms } else { 0 };
            let mut at = self.now_ms + 1 + self.rng.below(20 + lateness_ms);
            if let Some(bandwidth) = self.bandwidth {
                let busy_until = self.busy_until.entry(to).or_default();
                at = at.max(*busy_until) + message.len() as u64 / bandwidth;
                *busy_until = at;
            }
            self.mail.insert((at, self.letters), (from, to, message, by_stream));
        }
    }

    /// Lets time pass.
    pub(crate) fn run(&mut self, ms: u64) {
        let end = self.now_ms + ms;
        loop {
            let wakes = self.nodes.iter().filter(|node| node.is_up);
            let wake = wakes.map(|node| node.replica.wake_at()).min().unwrap_or(u64::MAX);
            let mail = self.mail.first_key_value().map_or(u64::MAX, |(&(at, _), _)| at);
            let next = wake.min(mail).max(self.now_ms);
            if next > end {
                break;
            }
            self.now_ms = next;
            while let Some(first) = self.mail.first_entry().filter(|it| it.key().0 <= next) {
                let (from, to, message, by_stream) = first.remove();
                if self.hears(from, to) {
                    let now = self.now(to);
                    let replica = &mut self.nodes[to].replica;
                    let written = replica.store().last_write();
                    let taken = if by_stream {
                        replica.receive_by_stream(now, &message)
                    } else {
                        replica.receive(now, &message)
                    };
                    taken.unwrap();
                    // A merge may write, as when it repeats an expiry.
                    if self.reports_broadcasts && replica.store().last_write() > written {
                        self.broadcast(to);
                    }
                    self.send_all(to);
                }
            }
            for node in 0..self.nodes.len() {
                if self.nodes[node].is_up && self.nodes[node].replica.wake_at() <= next {
                    let now = self.now(node);
                    self.nodes[node].replica.tick(now);
                    self.send_all(node);
                }
            }
        }
        self.now_ms = end;
    }

    pub(crate) fn send_all(&mut self, from: usize) {
        while let Some(letter) = self.nodes[from].replica.poll() {
            let to = (0..self.nodes.len()).find(|&node| name(node)[..] == letter.to[..]).unwrap();
            self.post(from, to, letter.message, letter.by_stream);
        }
    }

    pub(crate) fn digests(&self) -> BTreeSet<u64> {
        let up = self.nodes.iter().filter(|node| node.is_up);
        up.map(|node| node.replica.store().digest()).collect()
    }

    /// The keys that not all nodes see alike, for whoever looks into a failure.
    pub(crate) fn differences(&self) -> String {
        let keys = |node: &Node| node.replica.store().scan(0, usize::MAX).0;
        let mut views = String::new();
        for key in self.nodes.iter().flat_map(keys).collect::<BTreeSet<_>>() {
            let seen = |node: &Node| {
                let store = node.replica.store();
                (store.get(&key), store.expires(&key))
            };
            if self.nodes.iter().all(|node| seen(node) == seen(&self.nodes[0])) {
                continue;
            }
            for node in &self.nodes {
                let known = node.replica.store().describe(&key).join("; ");
                views += &format!("\n{key:?}: {:?}: {known}", seen(node));
            }
        }
        let items = |all: Collection<'_>| {
            let element = move |name| Element { kind: all.kind(), key: all.key(), name }.item_key();
            all.elements(0..all.len()).map(|(name, _)| element(name)).collect::<Vec<_>>()
        };
        let elements = |node: &Node| {
            node.replica.store().collections_from(0).flat_map(items).collect::<Vec<_>>()
        };
        for key in self.nodes.iter().flat_map(elements).collect::<BTreeSet<_>>() {
            let element = Element::of(&key).unwrap();
            let known = |node: &Node| {
                let mut known = node.replica.store().describe_element(&element);
                known.sort_unstable();
                known.join("; ")
            };
            let seen = |node: &Node| {
                let store = node.replica.store();
                store.element_at(&key)
            };
            if self.nodes.iter().all(|node| seen(node) == seen(&self.nodes[0])) {
                continue;
            }
            for node in &self.nodes {
                views += &format!("\n{}: {:?}: {}", key.escape_ascii(), seen(node), known(node));
            }
        }
        let vectors = self.nodes.iter().map(|node| node.replica.store().vector());
        let is_known = vectors.collect::<Vec<_>>().windows(2).all(|pair| pair[0] == pair[1]);
        format!("{views}\nvectors are equal: {is_known}")
    }

    /// Runs until all stores are equal. Returns how long that took, in milliseconds.
    pub(crate) fn run_until_equal(&mut self, limit_ms: u64) -> Option<u64> {
        let began = self.now_ms;
        while self.digests().len() > 1 {
            if self.now_ms - began >= limit_ms {
                return None;
            }
            self.run(20);
        }
        Some(self.now_ms - began)
    }
}
