//! The local node's identity, and the alive messages that announce it.
//!
//! *Meta* is memberlist's per-member metadata. If the meta has room, Rumormill adds its own tag, the *advert*. The
//! advert holds the node's capabilities and its *boot epoch*, a number that distinguishes one start (*boot*) of the
//! process from the next.

use alloc::vec::Vec;
use core::net::SocketAddr;

use bytes::Bytes;

use super::Membership;
use super::claim::Claim;
use super::member::{MemberId, MemberState};
use super::table::Record;
use super::updates::Update;
use crate::config::Params;
use crate::context::Context;
use crate::errors::MetaError;
use crate::event::RemoteMember;
use crate::identity::{BootEpoch, Identity, Incarnation, NodeName, SeqNo, Zone};
use crate::time::Instant;
use crate::wire::message::{NodeAddr, NodeState, Ping, Source, Versions, WireState};
use crate::wire::tags::{Advert, Place};
use crate::wire::{META_LEN_MAX, PORTS_SINCE};

/// Identity of the local node. Its incarnation, meta and state are kept in its record in the member table.
#[derive(Debug)]
pub(crate) struct LocalNode {
    pub(crate) id: MemberId,
    pub(crate) name: NodeName,
    pub(crate) addr: NodeAddr,
    pub(crate) epoch: BootEpoch,
    /// The highest incarnation that we have seen from an earlier boot which wrongly used the same epoch as this one.
    pub(crate) earlier_incarnation: Option<Incarnation>,
}

impl LocalNode {
    pub(crate) fn new(id: MemberId, identity: Identity) -> Self {
        let Identity { name, addr, boot_epoch: epoch, .. } = identity;
        Self { id, name, addr: addr.into(), epoch, earlier_incarnation: None }
    }

    /// Returns whether a ping is for this node. A ping without a name is for any recipient.
    pub(crate) fn is_pinged_by(&self, ping: &Ping<'_>) -> bool {
        ping.node.is_empty() || *ping.node == *self.name.as_bytes()
    }

    /// Returns the reply address and the sender's name that this node puts into its pings.
    pub(crate) fn source(&self) -> Source<'_> {
        Source {
            addr: self.addr.ip_bytes().into(),
            port: self.addr.port,
            node: self.name.as_bytes().into(),
        }
    }

    /// Returns the port at which to contact a member that advertises `port`.
    ///
    /// That is our own port if `port` is 0, or if we speak protocol version 1, in which all members share one port
    /// (`docs/reference/protocol.md#versions`).
    pub(crate) fn port_or_own(&self, params: &Params, port: u16) -> u16 {
        let is_shared = params.protocol_version < PORTS_SINCE;
        if port == 0 || is_shared { self.addr.port } else { port }
    }

    /// Converts a record in a peer's list for the application. Returns `None` for an invalid record, which the merge skips too.
    pub(super) fn remote_member(
        &self,
        params: &Params,
        node: &NodeState<'_>,
    ) -> Option<RemoteMember> {
        let (alive, port) = (&node.alive, self.port_or_own(params, node.alive.port));
        Some(RemoteMember {
            name: NodeName::new(&*alive.node).ok()?,
            addr: NodeAddr::from_wire(&alive.addr, port)?.socket_addr(),
            state: MemberState::from_wire(node.state)?,
            meta: Bytes::copy_from_slice(&alive.meta),
        })
    }

    /// Creates a ping from this node to a member.
    pub(crate) fn ping<'a>(&'a self, target: &'a Record, seq: SeqNo) -> Ping<'a> {
        Ping { seq, node: target.name.as_bytes().into(), source: self.source() }
    }
}

impl Membership {
    /// Announces a new meta of this node.
    pub(crate) fn set_meta(&mut self, cx: &mut Context, meta: &[u8]) -> Result<(), MetaError> {
        let (len, max) = (meta.len(), META_LEN_MAX);
        if len > max {
            return Err(MetaError::TooLong { len, max });
        }
        self.advertise(cx, meta, self.my_record().place());
        Ok(())
    }

    /// Announces a new address of this node.
    pub(crate) fn set_addr(&mut self, cx: &mut Context, addr: SocketAddr) {
        let addr = addr.into();
        if self.leaving.has_begun() || self.me.addr == addr {
            return;
        }
        self.name_claim.weaken();
        if self.table.set_addr(self.me.id, addr).is_ok() {
            self.me.addr = addr;
            self.bump_incarnation(cx);
            self.on_address_announced(cx, self.me.id);
            // A node that is alone finds out from its seed whether the members have another address for it.
            if self.table.live() > 1 {
                self.announce_move(cx);
            }
        }
    }

    /// Announces this node's new region and role among the members that relay broadcasts.
    pub(crate) fn advertise_place(&mut self, cx: &mut Context, place: Place) {
        let meta = self.my_record().meta().to_vec();
        self.advertise(cx, &meta, place);
    }

    /// Announces `meta` with a new incarnation. The advert is added if there is room for it.
    fn advertise(&mut self, cx: &mut Context, meta: &[u8], place: Place) {
        let (tagged, versions) =
            advertised(meta, self.me.epoch, place, self.my_record().versions, &cx.params);
        if let Some(record) = self.table.get_mut(self.me.id) {
            record.set_meta(&tagged);
            record.versions = versions;
        }
        self.table.note_change();
        self.bump_incarnation(cx);
    }

    /// Checks whether an earlier boot used our boot epoch, given the incarnation and meta of a record from that boot.
    ///
    /// A reused epoch is reported, because the broadcast ids of the two boots collide.
    pub(super) fn check_epoch_of_earlier_boot(
        &mut self,
        cx: &mut Context,
        incarnation: Incarnation,
        meta: &[u8],
    ) {
        if Advert::find(meta).is_some_and(|advert| advert.epoch == self.me.epoch) {
            self.me.earlier_incarnation = self.me.earlier_incarnation.max(Some(incarnation));
            cx.report_reused_epoch(self.me.epoch);
        }
    }

    /// Checks a suspect, dead or left entry in a peer's member list for a reused boot epoch.
    ///
    /// An entry with our name stems from an earlier boot if its incarnation is higher than ours. So does an entry which
    /// says that our current incarnation has left.
    pub(super) fn check_epoch_of_gone_entry(&mut self, cx: &mut Context, node: &NodeState<'_>) {
        if *node.alive.node != *self.me.name.as_bytes() || self.leaving.has_begun() {
            return;
        }
        let (stated, own) = (node.alive.incarnation, self.my_record().incarnation);
        if stated > own || stated == own && node.state == WireState::LEFT {
            self.check_epoch_of_earlier_boot(cx, stated, &node.alive.meta);
        }
    }

    pub(crate) fn my_record(&self) -> &Record {
        self.table.get(self.me.id).expect("this node is never removed from its own table")
    }

    /// Announces this node with a new incarnation.
    pub(super) fn announce_as(&mut self, cx: &mut Context, incarnation: Incarnation) {
        if let Some(record) = self.table.get_mut(self.me.id) {
            record.incarnation = incarnation;
        }
        self.announce_myself(cx);
    }

    pub(crate) fn announce_myself(&mut self, cx: &mut Context) {
        if !self.name_claim.is_lost() {
            self.queue_update(cx, Update::Alive(self.me.id));
        }
    }

    /// Announces a changed statement of this node with a new incarnation.
    fn bump_incarnation(&mut self, cx: &mut Context) {
        let next = self.my_record().incarnation.0.saturating_add(1);
        self.announce_as(cx, Incarnation(next));
    }
}

pub(crate) fn own_record(now: Instant, identity: &Identity, params: &Params) -> Record {
    let versions = Versions::new([1, 5, params.protocol_version], params.delegate_version);
    let (meta, versions) = advertised(&[], identity.boot_epoch, Place::default(), versions, params);
    let claim = Claim {
        name: identity.name.as_bytes(),
        addr: identity.addr.into(),
        // Peers ignore an incarnation of 0.
        incarnation: identity.incarnation.max(Incarnation(1)),
        meta: &meta,
        versions,
    };
    Record::alive(identity.name.clone(), &claim, now)
}

/// Returns the meta and the version bytes to advertise.
///
/// Our capabilities go into the advert in the meta. If no advert can be added, they go into the version bytes.
fn advertised(
    meta: &[u8],
    epoch: BootEpoch,
    place: Place,
    versions: Versions,
    params: &Params,
) -> (Vec<u8>, Versions) {
    let capabilities = params.capabilities();
    let advert =
        Advert { capabilities: capabilities | place.bits(), epoch, zone: Zone::code(params.zone) };
    match advert.add_to(meta).filter(|_| params.advertise) {
        Some(tagged) => (tagged, versions.marked(0)),
        None => (meta.to_vec(), versions.marked(capabilities)),
    }
}
