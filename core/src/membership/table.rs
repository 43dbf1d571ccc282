//! The one owner of members: a slab, an index by name, an index by address, counters.

mod round_trips;
mod slots;
mod summary;
mod tombstones;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use hashbrown::HashTable;

use super::claim::Claim;
use super::detection::suspicion::Suspicion;
use super::member::{Member, MemberId, MemberState, Reach};
use crate::hash::{Keyed, KeyedAddr, ring_position};
use crate::identity::{Incarnation, NodeName, Zone};
use crate::rng::Rng;
use crate::time::Instant;
use crate::wire::message::{NodeAddr, Versions};
use crate::wire::tags::{
    Advert, CAPABILITY_DIFFERENCES, CAPABILITY_ENVELOPE, CAPABILITY_HUBS, CAPABILITY_LINKS,
    ROLE_HUB,
};
use round_trips::RoundTrips;
use slots::Slots;
use summary::Summary;
pub(crate) use tombstones::Retention;

/// Stored data of a member. Thousands may be in memory, so each byte counts; rarely needed data is kept elsewhere in
/// the table.
#[derive(Clone, Debug)]
pub(crate) struct Record {
    pub(crate) name: NodeName,
    /// The first 16 bits of the name's positions in both rings of the floor: a hash that all nodes agree on.
    pub(crate) name_key: u32,
    pub(crate) addr: NodeAddr,
    meta: Box<[u8]>,
    pub(crate) versions: Versions,
    pub(crate) incarnation: Incarnation,
    pub(crate) state: MemberState,
    pub(crate) since: Instant,
    flags: Flags,
    /// Generation of the slot, from the table.
    generation: u32,
}

/// Flags in a byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Flags(u8);

impl Flags {
    /// Capability from the member's tag, cached so that the meta need not be parsed for each message.
    const TAKES_ENVELOPES: u8 = 1;
    /// The record is a tombstone: the member has been gone for so long that the cluster no longer counts it.
    const TOMBSTONE: u8 = 2;
    /// Capability from the member's tag, cached too.
    const FOLLOWS_LINKS: u8 = 4;
    /// Capability from the member's tag, cached too.
    const TAKES_DIFFERENCES: u8 = 8;
    /// Capability and role from the member's tag, cached too.
    const SUPPORTS_HUBS: u8 = 0x40;
    const IS_HUB: u8 = 0x80;

    const fn has(self, mark: u8) -> bool {
        self.0 & mark != 0
    }

    fn set(&mut self, mark: u8, is_true: bool) {
        self.0 = if is_true { self.0 | mark } else { self.0 & !mark };
    }
}

/// A smoothed round trip in microseconds; 0 while nothing was measured.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Rtt(u32);

impl Rtt {
    /// Takes a measurement into account: an eighth of the difference, rounded, as TCP's estimate
    /// does (RFC 6298 §2).
    pub(crate) fn measure(&mut self, sample: Duration) {
        let sample = u32::try_from(sample.as_micros()).unwrap_or(u32::MAX).max(1);
        let smoothed = match self.0 {
            0 => sample.into(),
            old => (u64::from(old) * 7 + u64::from(sample) + 4) / 8,
        };
        self.0 = u32::try_from(smoothed).unwrap_or(u32::MAX);
    }

    pub(crate) fn get(self) -> Option<Duration> {
        (self.0 > 0).then(|| Duration::from_micros(self.0.into()))
    }
}

impl Record {
    /// Record of a newcomer by its own statement, alive since `now`.
    pub(crate) fn alive(name: NodeName, claim: &Claim<'_>, now: Instant) -> Self {
        let prefix = |ring| (ring_position(ring, name.as_bytes()) >> 112) as u32;
        let mut record = Self {
            name_key: prefix(0) << 16 | prefix(1),
            name,
            addr: claim.addr,
            meta: Box::default(),
            versions: claim.versions,
            incarnation: claim.incarnation,
            state: MemberState::Alive,
            since: now,
            flags: Flags(0),
            generation: 0,
        };
        record.set_meta(claim.meta);
        record
    }

    pub(crate) const fn is_tombstone(&self) -> bool {
        self.flags.has(Flags::TOMBSTONE)
    }

    pub(crate) fn meta(&self) -> &[u8] {
        &self.meta
    }

    pub(crate) fn set_meta(&mut self, meta: &[u8]) {
        self.meta = meta.into();
        let capabilities = self.advert().map_or(0, |advert| advert.capabilities);
        self.flags.set(Flags::TAKES_ENVELOPES, capabilities & CAPABILITY_ENVELOPE != 0);
        self.flags.set(Flags::FOLLOWS_LINKS, capabilities & CAPABILITY_LINKS != 0);
        self.flags.set(Flags::SUPPORTS_HUBS, capabilities & CAPABILITY_HUBS != 0);
        self.flags.set(Flags::IS_HUB, capabilities & ROLE_HUB != 0);
        self.flags.set(Flags::TAKES_DIFFERENCES, capabilities & CAPABILITY_DIFFERENCES != 0);
    }

    /// The first 16 bits of the member's position in ring 0 or 1 of the floor.
    pub(crate) const fn ring_prefix(&self, ring: usize) -> u16 {
        let bytes = self.name_key.to_be_bytes();
        u16::from_be_bytes([bytes[2 * ring], bytes[2 * ring + 1]])
    }

    /// Our tag in the member's meta, parsed at each call.
    pub(crate) fn advert(&self) -> Option<Advert> {
        Advert::find(&self.meta)
    }

    /// Returns whether both records hold the same statement about the same member, regardless of time.
    pub(crate) fn states_the_same(&self, other: &Self) -> bool {
        let statement = |record: &Self| (record.addr, record.incarnation, record.versions);
        self.name == other.name && statement(self) == statement(other) && self.meta == other.meta
    }

    pub(crate) fn view(&self) -> Member<'_> {
        Member {
            name: &self.name,
            addr: self.addr.socket_addr(),
            state: self.state,
            since: self.since,
            incarnation: self.incarnation,
            meta: &self.meta,
            versions: self.versions,
            advert: self.advert(),
            // The record has no such fields: the node adds the values.
            reach: Reach::default(),
            rtt: None,
        }
    }

    /// An alive member at `10.0.0.1:port`, for tests.
    #[cfg(test)]
    pub(crate) fn sample(name: &str, port: u16) -> Self {
        let claim = Claim {
            name: name.as_bytes(),
            addr: NodeAddr::from_wire(&[10, 0, 0, 1], port).unwrap(),
            incarnation: Incarnation(1),
            meta: b"",
            versions: Versions::new([1, 5, 2], [0; 3]),
        };
        Self::alive(NodeName::new(name).unwrap(), &claim, Instant::ZERO)
    }

    /// Returns whether the member understands our envelope.
    pub(crate) fn takes_envelopes(&self) -> bool {
        self.flags.has(Flags::TAKES_ENVELOPES) || self.has_version_capability(CAPABILITY_ENVELOPE)
    }

    /// Returns whether the member sends rumours along links.
    pub(crate) fn follows_links(&self) -> bool {
        self.flags.has(Flags::FOLLOWS_LINKS) || self.has_version_capability(CAPABILITY_LINKS)
    }

    /// Returns whether the member compares digests of tables, and exchanges their differences.
    pub(crate) fn takes_differences(&self) -> bool {
        self.flags.has(Flags::TAKES_DIFFERENCES)
            || self.has_version_capability(CAPABILITY_DIFFERENCES)
    }

    /// Code of the zone that the member names.
    pub(crate) fn zone(&self) -> Option<u64> {
        self.advert().map(|advert| advert.zone).filter(|&code| code != 0)
    }

    /// Returns whether a `zone` is given, and the member names another.
    pub(crate) fn is_outside(&self, zone: Option<Zone>) -> bool {
        zone.is_some() && self.zone().is_some_and(|code| code != Zone::code(zone))
    }

    /// Returns whether the member attaches to a hub, and can become one.
    pub(crate) const fn supports_hubs(&self) -> bool {
        self.flags.has(Flags::SUPPORTS_HUBS)
    }

    pub(crate) const fn is_hub(&self) -> bool {
        self.flags.has(Flags::IS_HUB)
    }

    /// Returns whether a member of ours sends rumours to random members: one in mode `classic`, or of a version without
    /// the capability to follow links.
    pub(crate) fn is_unlinked(&self) -> bool {
        self.takes_envelopes() && !self.follows_links()
    }

    fn has_version_capability(&self, capability: u16) -> bool {
        self.versions.capabilities() & capability != 0
    }
}

/// All members. A clone shares the records and the indexes until either copy changes.
#[derive(Clone, Debug)]
pub(crate) struct Table {
    slots: Slots,
    free: Vec<u32>,
    /// Slots of all members except tombstones, in the order of probes.
    order: Vec<u32>,
    /// Slots of tombstones, oldest first.
    tombstones: VecDeque<u32>,
    by_name: Arc<HashTable<u32>>,
    by_addr: Arc<HashTable<u32>>,
    round_trips: RoundTrips,
    /// Suspicions by slot: exactly of the members in state suspect.
    suspicions: BTreeMap<u32, Suspicion>,
    name_hash: Keyed,
    addr_hash: KeyedAddr,
    live: usize,
    /// Sums over all records but the one in `edited`.
    summary: Summary,
    /// Slot of the record that was last handed out for a change.
    edited: Option<u32>,
    members_max: usize,
    /// Incremented whenever a member's liveness, address or statement changes.
    version: u64,
}

/// All members except tombstones, in the order of probes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Order<'a>(&'a Table);

impl Order<'_> {
    pub(crate) fn len(self) -> usize {
        self.0.order.len()
    }

    pub(crate) fn get(self, index: usize) -> Option<MemberId> {
        self.0.order.get(index).map(|&index| self.0.id_of(index))
    }
}

/// The table is full, in all or for an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NoRoom;

/// Maximum number of members at one address. An honest address has one live name and perhaps a few dead ones; each
/// further name makes the search for every message from there longer.
pub(super) const MEMBERS_PER_ADDR_MAX: usize = 16;

impl Table {
    pub(crate) fn new(rng_seed: [u8; 32], members_max: usize) -> Self {
        Self {
            slots: Slots::default(),
            free: Vec::new(),
            order: Vec::new(),
            tombstones: VecDeque::new(),
            by_name: Arc::default(),
            by_addr: Arc::default(),
            round_trips: RoundTrips::default(),
            suspicions: BTreeMap::new(),
            name_hash: Keyed::new(rng_seed, 0),
            addr_hash: KeyedAddr::new(rng_seed),
            live: 0,
            summary: Summary::default(),
            edited: None,
            members_max,
            version: 0,
        }
    }

    /// Copy of the table for another node, with a random order of probes.
    pub(crate) fn clone_for_node(&self, members_max: usize, rng: &mut Rng) -> Self {
        let mut table = Self { members_max, ..self.clone() };
        rng.shuffle(&mut table.order);
        table
    }

    /// An empty table that will share each record of this one, once the same statement is inserted.
    pub(crate) fn clone_hidden(&self, members_max: usize) -> Self {
        Self {
            slots: self.slots.clone_hidden(),
            by_name: Arc::clone(&self.by_name),
            by_addr: Arc::clone(&self.by_addr),
            name_hash: self.name_hash.clone(),
            addr_hash: self.addr_hash.clone(),
            ..Self::new([0; 32], members_max)
        }
    }

    /// Sums over the live members.
    pub(crate) fn summary(&self) -> Summary {
        let mut summary = self.summary;
        if let Some(index) = self.edited {
            summary.add(self.record(index));
        }
        summary
    }

    /// Takes a record out of the sums until the next one is edited, so that no caller has to report its change.
    fn begin_edit(&mut self, index: u32) {
        if self.edited != Some(index) {
            self.summary = self.summary();
            self.summary.subtract(self.slots.record(index));
            self.edited = Some(index);
        }
    }

    /// Number of members, including dead and left ones but not tombstones: the cluster size in memberlist's formulas.
    pub(crate) fn len(&self) -> usize {
        self.order.len()
    }

    /// Number of records, including tombstones.
    pub(crate) fn records(&self) -> usize {
        self.order.len() + self.tombstones.len()
    }

    /// Alive and suspect members, this node included.
    pub(crate) fn live(&self) -> usize {
        self.live
    }

    /// Version of the table. It changes whenever a member comes, goes, moves, or changes its statements about itself.
    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    /// Notes a change of a member's statements about itself.
    pub(super) fn note_change(&mut self) {
        self.version += 1;
    }

    pub(crate) fn get(&self, id: MemberId) -> Option<&Record> {
        self.slots.get(id)
    }

    /// Mutable record, for fields without an index or a counter; all other fields have setters below. Call this only
    /// for changes, because the sharing of the record ends.
    pub(crate) fn get_mut(&mut self, id: MemberId) -> Option<&mut Record> {
        self.get(id)?;
        self.begin_edit(id.index);
        self.slots.get_mut(id)
    }

    pub(crate) fn name_of(&self, id: MemberId) -> Option<NodeName> {
        self.get(id).map(|record| record.name.clone())
    }

    pub(crate) fn find(&self, name: &[u8]) -> Option<MemberId> {
        self.find_record(name).map(|(id, _)| id)
    }

    pub(super) fn find_record(&self, name: &[u8]) -> Option<(MemberId, &Record)> {
        let index = self.slot_of(name).filter(|&index| !self.slots.is_hidden(index))?;
        let record = self.record(index);
        Some((MemberId { index, generation: record.generation }, record))
    }

    /// Slot of the record with a name, hidden or not.
    fn slot_of(&self, name: &[u8]) -> Option<u32> {
        let is_named = |&index: &u32| self.record(index).name.as_bytes() == name;
        self.by_name.find(self.name_hash.bytes(name), is_named).copied()
    }

    /// Member at an address. A live member precedes dead ones; among equals, the first known member counts.
    pub(crate) fn find_addr(&self, addr: SocketAddr) -> Option<MemberId> {
        self.find_record_at(addr).map(|(id, _)| id)
    }

    pub(super) fn find_record_at(&self, addr: SocketAddr) -> Option<(MemberId, &Record)> {
        // On the path of every ping: an iterator's `min_by_key` takes 4 % more instructions.
        let mut found: Option<(bool, u32, &Record)> = None;
        for &index in self.by_addr.iter_hash(self.addr_hash.hash(addr)) {
            let record = self.record(index);
            if record.addr.is_at(addr) && !self.slots.is_hidden(index) {
                let is_gone = !record.state.is_live();
                if found.is_none_or(|(other_is, other, _)| (is_gone, index) < (other_is, other)) {
                    found = Some((is_gone, index, record));
                }
            }
        }
        found.map(|(_, index, record)| (MemberId { index, generation: record.generation }, record))
    }

    /// All members at an address, in arbitrary order.
    pub(crate) fn at(&self, addr: SocketAddr) -> impl Iterator<Item = (MemberId, &Record)> {
        let candidates = self.by_addr.iter_hash(self.addr_hash.hash(addr));
        let candidates = candidates.filter(|&&index| !self.slots.is_hidden(index));
        let records = candidates.map(|&index| (index, self.record(index)));
        let there = records.filter(move |(_, record)| record.addr.is_at(addr));
        there.map(|(index, record)| (MemberId { index, generation: record.generation }, record))
    }

    fn check_room_at(&self, addr: NodeAddr) -> Result<(), NoRoom> {
        if self.at(addr.socket_addr()).count() >= MEMBERS_PER_ADDR_MAX {
            return Err(NoRoom);
        }
        Ok(())
    }

    /// The members in probe order.
    pub(crate) fn order(&self) -> Order<'_> {
        Order(self)
    }

    /// Records in the order of their first appearance.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (MemberId, &Record)> {
        self.slots.iter()
    }

    /// Adds a member at a random position of the probe order, so that new members are not all probed last.
    pub(crate) fn insert(&mut self, record: Record, rng: &mut Rng) -> Result<MemberId, NoRoom> {
        debug_assert!(self.find(record.name.as_bytes()).is_none(), "names are unique");
        if self.records() >= self.members_max {
            return Err(NoRoom);
        }
        self.check_room_at(record.addr)?;
        self.live += usize::from(record.state.is_live());
        self.version += 1;
        self.summary.add(&record);
        let id = self.store(record);
        self.append_to_order(id.index);
        let last = self.order.len() - 1;
        self.order.swap(last, rng.below(last + 1));
        Ok(id)
    }

    /// Puts a new member's record into a slot and the indexes, unless a hidden record states the same.
    fn store(&mut self, record: Record) -> MemberId {
        if let Some(hidden) = self.slot_of(record.name.as_bytes()) {
            self.slots.reveal(hidden);
            if self.record(hidden).states_the_same(&record) {
                return self.id_of(hidden);
            }
            self.free_slot(self.id_of(hidden));
        }
        let index = self.free.pop().unwrap_or_else(|| self.slots.add());
        let id = self.slots.fill(index, record);
        self.index_name(index);
        self.index_addr(index);
        id
    }

    fn append_to_order(&mut self, index: u32) {
        grow_gently(&mut self.order);
        self.order.push(index);
    }

    /// Brings a member into a state other than suspect; a suspicion ends with it.
    pub(crate) fn set_state(&mut self, id: MemberId, state: MemberState, now: Instant) {
        debug_assert!(state != MemberState::Suspect, "a suspect has a suspicion");
        let Some(record) = self.get_mut(id) else { return };
        let was_live = record.state.is_live();
        record.state = state;
        record.since = now;
        self.suspicions.remove(&id.index);
        self.live = self.live + usize::from(state.is_live()) - usize::from(was_live);
        if state.is_live() {
            self.revive(id);
        }
        self.version += u64::from(was_live != state.is_live());
    }

    /// Makes a live member a suspect.
    pub(super) fn suspect(&mut self, id: MemberId, suspicion: Suspicion, now: Instant) {
        let Some(record) = self.get_mut(id) else { return };
        debug_assert!(record.state.is_live(), "the dead are beyond suspicion");
        record.state = MemberState::Suspect;
        record.since = now;
        self.suspicions.insert(id.index, suspicion);
    }

    /// Brings a member into any state.
    #[cfg(test)]
    pub(super) fn put_in_state(&mut self, id: MemberId, state: MemberState, at: Instant) {
        if state == MemberState::Suspect {
            let none = Duration::ZERO;
            let bounds = super::detection::suspicion::Bounds { min: none, max: none, expected: 0 };
            self.suspect(id, Suspicion::start(at, bounds, None), at);
        } else {
            self.set_state(id, state, at);
        }
    }

    /// The running suspicion of a member.
    pub(super) fn suspicion(&self, id: MemberId) -> Option<&Suspicion> {
        self.get(id).and_then(|_| self.suspicions.get(&id.index))
    }

    /// Returns whether a member is suspected in this incarnation.
    pub(crate) fn is_suspect_at(&self, id: MemberId, incarnation: Incarnation) -> bool {
        let stated = self.get(id).map(|record| (record.state, record.incarnation));
        stated == Some((MemberState::Suspect, incarnation))
    }

    pub(super) fn suspicion_mut(&mut self, id: MemberId) -> Option<&mut Suspicion> {
        self.get(id)?;
        self.suspicions.get_mut(&id.index)
    }

    /// All running suspicions.
    pub(crate) fn suspicions(&self) -> impl Iterator<Item = (MemberId, &Suspicion)> {
        self.suspicions.iter().map(|(&index, suspicion)| (self.id_of(index), suspicion))
    }

    pub(super) fn set_addr(&mut self, id: MemberId, addr: NodeAddr) -> Result<(), NoRoom> {
        let Some(old) = self.get(id).map(|record| record.addr) else { return Ok(()) };
        if old == addr {
            return Ok(());
        }
        self.check_room_at(addr)?;
        self.unindex_addr(id.index, old);
        if let Some(record) = self.get_mut(id) {
            record.addr = addr;
        }
        self.version += 1;
        self.index_addr(id.index);
        Ok(())
    }

    /// The round trip to a member, smoothed; `None` while nothing was measured.
    pub(crate) fn rtt(&self, id: MemberId) -> Option<Duration> {
        self.get(id).and_then(|_| self.round_trips.get(id.index))
    }

    pub(crate) fn measure_rtt(&mut self, id: MemberId, sample: Duration) {
        if self.get(id).is_some() {
            self.round_trips.measure(id.index, sample);
        }
    }

    /// Drops the round trips of a member that moved or restarted.
    pub(super) fn forget_rtt(&mut self, id: MemberId) {
        if self.get(id).is_some() {
            self.round_trips.forget(id.index);
        }
    }

    fn remove(&mut self, id: MemberId) -> Option<Record> {
        self.get(id)?;
        self.begin_edit(id.index);
        self.edited = None;
        let record = self.free_slot(id)?;
        self.round_trips.forget(id.index);
        self.suspicions.remove(&id.index);
        self.live -= usize::from(record.state.is_live());
        self.version += 1;
        Some(record)
    }

    /// Takes a record out of its slot and the indexes.
    fn free_slot(&mut self, id: MemberId) -> Option<Record> {
        let addr = self.get(id)?.addr;
        self.unindex_addr(id.index, addr);
        let hash = self.name_hash.bytes(self.get(id)?.name.as_bytes());
        let by_name = Arc::make_mut(&mut self.by_name);
        if let Ok(entry) = by_name.find_entry(hash, |&index| index == id.index) {
            entry.remove();
        }
        self.free.push(id.index);
        self.slots.clear(id)
    }

    fn record(&self, index: u32) -> &Record {
        self.slots.record(index)
    }

    fn id_of(&self, index: u32) -> MemberId {
        MemberId { index, generation: self.record(index).generation }
    }

    fn index_name(&mut self, index: u32) {
        let hash = self.name_hash.bytes(self.record(index).name.as_bytes());
        let (slots, hasher) = (&self.slots, &self.name_hash);
        Arc::make_mut(&mut self.by_name)
            .insert_unique(hash, index, |&other| hasher.bytes(slots.record(other).name.as_bytes()));
    }

    fn index_addr(&mut self, index: u32) {
        let hash = self.addr_hash.hash(self.record(index).addr.socket_addr());
        let (slots, hasher) = (&self.slots, &self.addr_hash);
        Arc::make_mut(&mut self.by_addr).insert_unique(hash, index, |&other| {
            hasher.hash(slots.record(other).addr.socket_addr())
        });
    }

    fn unindex_addr(&mut self, index: u32, addr: NodeAddr) {
        let hash = self.addr_hash.hash(addr.socket_addr());
        let by_addr = Arc::make_mut(&mut self.by_addr);
        if let Ok(entry) = by_addr.find_entry(hash, |&other| other == index) {
            entry.remove();
        }
    }

    /// Members `0` to `size - 1` at the ports of their numbers, for tests.
    #[cfg(test)]
    pub(crate) fn sample(size: u16) -> (Self, Rng) {
        let mut rng = Rng::child([5; 32], crate::rng::RngStream::Membership);
        let mut table = Self::new([1; 32], 10_000);
        for port in 0..size {
            table.insert(Record::sample(&alloc::format!("{port}"), port), &mut rng).unwrap();
        }
        (table, rng)
    }

    /// Checks all invariants.
    #[cfg(test)]
    pub(crate) fn check(&self) {
        self.check_in_part(0, 1);
    }

    /// Checks the counters and indexes against the records, but only one in `parts` of the names: a search for every
    /// member of a large table takes longer than all work of the node since the last check.
    pub(crate) fn check_in_part(&self, part: u64, parts: u64) {
        let (mut records, mut live, mut buried, mut suspects) = (0, 0, 0, 0);
        for (id, record) in self.iter() {
            let is_suspect = record.state == MemberState::Suspect;
            records += 1;
            live += usize::from(record.state.is_live());
            buried += usize::from(record.is_tombstone());
            suspects += usize::from(is_suspect);
            if u64::from(id.index) % parts == part {
                assert_eq!(
                    self.find(record.name.as_bytes()),
                    Some(id),
                    "the name finds the member"
                );
            }
            if is_suspect {
                assert!(self.suspicion(id).is_some(), "suspects run out");
            }
        }
        let placed = "every member has a position in the probe order, or a tombstone";
        assert_eq!(records, self.records(), "{placed}");
        let stored = records + self.slots.hidden_len();
        assert_eq!(stored, self.by_name.len(), "every member has a name");
        assert_eq!(stored, self.by_addr.len(), "every member has an address");
        assert_eq!(live, self.live, "the count of live members is kept");
        assert_eq!(suspects, self.suspicions.len(), "no suspicion outlives its member");
        self.check_tombstones(buried);
        if part == 0 {
            let mut summary = Summary::default();
            self.iter().for_each(|(_, record)| summary.add(record));
            assert_eq!(summary, self.summary(), "the sums over live members are kept");
        }
    }
}

/// Makes room for more elements, a 32nd at a time: doubling would leave up to half of a large table empty. An element
/// is moved some thirty times in its life, little beside the cost of its arrival.
fn grow_gently<T>(list: &mut Vec<T>) {
    if list.len() == list.capacity() {
        list.reserve_exact(list.len() / 32 + 4);
    }
}

#[cfg(test)]
mod tests {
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
}
