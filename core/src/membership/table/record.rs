//! The record of one member in the member table.
//!
//! A Rumormill member adds its own tag, the *advert*, to its metadata (*meta*). The advert lists the protocol
//! extensions that the member supports. One of them is the *envelope*, Rumormill's header inside a memberlist user
//! message. The others concern the ways in which broadcasts (*rumours*) travel: along fixed *links* to neighbours, or
//! through relays.

use alloc::boxed::Box;

use crate::hash::ring_position;
use crate::identity::{Incarnation, NodeName, Zone};
use crate::membership::claim::Claim;
use crate::membership::member::{Member, MemberState, Reach};
use crate::time::Instant;
use crate::wire::CRC_SINCE;
use crate::wire::message::{NodeAddr, Versions};
use crate::wire::packet::Checksum;
use crate::wire::tags::{
    Advert, CAPABILITY_DIFFERENCES, CAPABILITY_ENVELOPE, CAPABILITY_LINKS, CAPABILITY_RELAYS, Place,
};

/// Stored data of a member. Thousands may be in memory, so each byte counts; rarely needed data is kept elsewhere in
/// the table.
#[derive(Clone, Debug)]
pub(crate) struct Record {
    pub(crate) name: NodeName,
    /// A hash of the name that is equal on all nodes. It consists of the top 16 bits of the member's position in each
    /// of the two hash rings from which broadcast neighbours are chosen.
    pub(crate) name_key: u32,
    pub(crate) addr: NodeAddr,
    meta: Box<[u8]>,
    pub(crate) versions: Versions,
    pub(crate) incarnation: Incarnation,
    pub(crate) state: MemberState,
    pub(crate) since: Instant,
    flags: Flags,
    /// Generation of the slot that holds this record. The table sets it on insertion.
    pub(super) generation: u32,
}

/// The tombstone bit, and bits cached from the advert so that the meta need not be parsed for each message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Flags(u8);

impl Flags {
    /// The member understands envelopes.
    const TAKES_ENVELOPES: u8 = 1;
    /// The record is a tombstone: the member has been gone for so long that the cluster no longer counts it.
    const TOMBSTONE: u8 = 2;
    /// The member sends rumours along links.
    const FOLLOWS_LINKS: u8 = 4;
    /// The member can exchange differences between member tables.
    const TAKES_DIFFERENCES: u8 = 8;
    /// This bit and the next two describe the member's role in relaying broadcasts.
    const IS_REMOTE: u8 = 0x20;
    const RELAYS: u8 = 0x40;
    const IS_ANCHOR: u8 = 0x80;

    const fn has(self, mark: u8) -> bool {
        self.0 & mark != 0
    }

    fn set(&mut self, mark: u8, is_true: bool) {
        self.0 = if is_true { self.0 | mark } else { self.0 & !mark };
    }
}

impl Record {
    /// Creates the record of a new member from its alive message.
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

    pub(super) fn set_tombstone(&mut self, is_tombstone: bool) {
        self.flags.set(Flags::TOMBSTONE, is_tombstone);
    }

    pub(crate) fn meta(&self) -> &[u8] {
        &self.meta
    }

    pub(crate) fn set_meta(&mut self, meta: &[u8]) {
        self.meta = meta.into();
        let capabilities = self.advert().map_or(0, |advert| advert.capabilities);
        self.flags.set(Flags::TAKES_ENVELOPES, capabilities & CAPABILITY_ENVELOPE != 0);
        self.flags.set(Flags::FOLLOWS_LINKS, capabilities & CAPABILITY_LINKS != 0);
        self.flags.set(Flags::RELAYS, capabilities & CAPABILITY_RELAYS != 0);
        let place = Place::of(capabilities);
        self.flags.set(Flags::IS_ANCHOR, place.is_anchor);
        self.flags.set(Flags::IS_REMOTE, place.is_remote);
        self.flags.set(Flags::TAKES_DIFFERENCES, capabilities & CAPABILITY_DIFFERENCES != 0);
    }

    /// Returns the top 16 bits of the member's position in hash ring 0 or 1.
    pub(crate) const fn ring_prefix(&self, ring: usize) -> u16 {
        let bytes = self.name_key.to_be_bytes();
        u16::from_be_bytes([bytes[2 * ring], bytes[2 * ring + 1]])
    }

    /// Parses the advert from the member's meta. The result is not cached.
    pub(crate) fn advert(&self) -> Option<Advert> {
        Advert::find(&self.meta)
    }

    /// Returns whether both records have the same name, address, incarnation, versions and meta.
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
            // The record does not store these two values. `Membership::view` fills them in.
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

    /// Returns the numeric code of the member's zone, if it advertises a zone.
    pub(crate) fn zone(&self) -> Option<u64> {
        self.advert().map(|advert| advert.zone).filter(|&code| code != 0)
    }

    /// Returns whether the member advertises a zone other than `zone`. Returns `false` if either zone is missing.
    pub(crate) fn is_outside(&self, zone: Option<Zone>) -> bool {
        zone.is_some() && self.zone().is_some_and(|code| code != Zone::code(zone))
    }

    /// Returns whether the member takes part in the relay route.
    pub(crate) fn relays(&self) -> bool {
        self.flags.has(Flags::RELAYS) || self.has_version_capability(CAPABILITY_RELAYS)
    }

    pub(crate) const fn is_anchor(&self) -> bool {
        self.flags.has(Flags::IS_ANCHOR)
    }

    pub(crate) const fn is_remote(&self) -> bool {
        self.flags.has(Flags::IS_REMOTE)
    }

    /// Parses the member's region and relay role from its advert. A member without an advert is in region 0.
    pub(crate) fn place(&self) -> Place {
        self.advert().map_or_else(Place::default, |advert| Place::of(advert.capabilities))
    }

    /// Returns whether the member runs Rumormill but gossips rumours to random members instead of along links.
    ///
    /// That is the case in mode `classic`, and in releases that do not support links.
    pub(crate) fn is_unlinked(&self) -> bool {
        self.takes_envelopes() && !self.follows_links()
    }

    fn has_version_capability(&self, capability: u16) -> bool {
        self.versions.capabilities() & capability != 0
    }

    /// Returns whether datagrams to the member carry a checksum, which older versions of the protocol lack.
    pub(crate) fn checksum(&self) -> Checksum {
        if self.versions.protocol_max() >= CRC_SINCE { Checksum::Present } else { Checksum::Absent }
    }
}
