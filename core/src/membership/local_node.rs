//! The local node: its name, address, meta and tags.

use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use super::claim::Claim;
use super::member::MemberId;
use super::table::Record;
use super::updates::Update;
use crate::Node;
use crate::config::Params;
use crate::errors::MetaError;
use crate::identity::{BootEpoch, Identity, Incarnation, NodeName, Zone};
use crate::time::Instant;
use crate::wire::message::{NodeAddr, Ping, Source, Versions};
use crate::wire::tags::{Advert, ROLE_HUB, write_tags};
use crate::wire::{META_LEN_MAX, PORTS_SINCE};

/// Identity of the local node. Fields that change with each statement are in its record.
#[derive(Debug)]
pub(crate) struct LocalNode {
    pub(crate) id: MemberId,
    pub(crate) name: NodeName,
    pub(crate) addr: NodeAddr,
    pub(crate) epoch: BootEpoch,
    /// Time until which this node states its name in its messages.
    named_until: Option<Instant>,
}

/// Time for which a node names itself after a request. Members to which it rarely sends should learn the name, too.
const NAMED_FOR: Duration = Duration::from_secs(60);

impl LocalNode {
    pub(crate) fn new(id: MemberId, identity: Identity) -> Self {
        let Identity { name, addr, boot_epoch: epoch, .. } = identity;
        Self { id, name, addr: addr.into(), epoch, named_until: None }
    }

    /// Names this node in its messages for a while, after a request or for a new link. Behind a router, this node may
    /// send from a known address of another member, and then no request comes.
    pub(crate) fn start_sending_name(&mut self, now: Instant) {
        self.named_until = Some(now + NAMED_FOR);
    }

    /// Returns whether this node names itself now.
    pub(crate) fn is_sending_name(&self, now: Instant) -> bool {
        self.named_until.is_some_and(|until| now < until)
    }

    /// Returns whether a ping is for this node. A ping without a name is for any recipient.
    pub(crate) fn is_pinged_by(&self, ping: &Ping<'_>) -> bool {
        ping.node.is_empty() || *ping.node == *self.name.as_bytes()
    }

    /// Address and name to which answers to a ping go.
    pub(crate) fn source(&self) -> Source<'_> {
        Source {
            addr: self.addr.ip_bytes().into(),
            port: self.addr.port,
            node: self.name.as_bytes().into(),
        }
    }

    /// Port of a member that stated `port`. A node with protocol 1 uses its own port for all members
    /// (`docs/protocol.md#versions`).
    pub(crate) fn port_or_own(&self, params: &Params, port: u16) -> u16 {
        let is_shared = params.protocol_version < PORTS_SINCE;
        if port == 0 || is_shared { self.addr.port } else { port }
    }
}

impl Node {
    /// Changes this node's meta as seen by other members: up to 512 bytes of any form. If empty or in Serf's tag form,
    /// our own tag is added if there is room; any other meta is sent unchanged. [`set_tags`](Self::set_tags) writes
    /// that form.
    ///
    /// # Errors
    ///
    /// [`MetaError`]; nothing changed.
    pub fn set_meta(&mut self, now: Instant, meta: &[u8]) -> Result<(), MetaError> {
        self.enter(now);
        if self.leaving.has_begun() {
            return Err(MetaError::Left);
        }
        let (len, max) = (meta.len(), META_LEN_MAX);
        if len > max {
            return Err(MetaError::TooLong { len, max });
        }
        self.advertise(meta, self.my_record().is_hub());
        Ok(())
    }

    /// Announces that this node has become a hub, or has resigned.
    pub(crate) fn advertise_hub(&mut self, is_hub: bool) {
        let meta = self.my_record().meta().to_vec();
        self.advertise(&meta, is_hub);
    }

    /// Announces a meta, with our own tag if it has room.
    fn advertise(&mut self, meta: &[u8], is_hub: bool) {
        let role = if is_hub { ROLE_HUB } else { 0 };
        let (tagged, versions) =
            advertised(meta, self.me.epoch, role, self.my_record().versions, &self.cx.params);
        if let Some(record) = self.table.get_mut(self.me.id) {
            record.set_meta(&tagged);
            record.versions = versions;
        }
        self.bump_incarnation();
    }

    /// Changes the advertised address of this node, and announces the change. Members that know the node as alive
    /// accept the new address only after finding the old one dead.
    ///
    /// A new stream shows its local address. If that differs, call this before you pass on
    /// [`StreamInput::Connected`](crate::streams::StreamInput::Connected): then the node states the right address
    /// there.
    pub fn set_addr(&mut self, now: Instant, addr: SocketAddr) {
        self.enter(now);
        let addr = addr.into();
        if self.leaving.has_begun() || self.me.addr == addr {
            return;
        }
        self.name_claim.weaken();
        if self.table.set_addr(self.me.id, addr).is_ok() {
            self.me.addr = addr;
            self.bump_incarnation();
        }
    }

    /// Changes this node's tags as seen by other members, such as the services that run beside it. The tags are Serf's:
    /// its agents list ours, and [`Member::tag`](crate::Member::tag) reads theirs.
    ///
    /// ```
    /// # use rumormill::{BootEpoch, Config, Identity, Incarnation, Instant, Node, NodeName, Params};
    /// # let name = NodeName::new("a")?;
    /// # let addr = "127.0.0.1:7946".parse()?;
    /// # let identity = Identity { name, addr, incarnation: Incarnation(1), boot_epoch: BootEpoch(1) };
    /// # let (now, params) = (Instant::ZERO, Params::try_from(Config::lan())?);
    /// # let mut node = Node::new(now, identity, params, [0; 32]);
    /// node.set_tags(now, [("role", "web"), ("port", "8080")])?;
    /// let web: Vec<_> = node.members().live().with("role", "web").map(|member| member.addr).collect();
    /// # assert_eq!(web, [addr]);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// The tags replace all earlier ones and any meta of [`set_meta`](Self::set_meta), because both use the same 512
    /// bytes. Each tag takes two bytes more than its texts, or up to six with a text of 32 bytes or more.
    ///
    /// # Errors
    ///
    /// [`MetaError`]; nothing changed.
    pub fn set_tags<K: AsRef<str>, V: AsRef<str>>(
        &mut self,
        now: Instant,
        tags: impl IntoIterator<Item = (K, V)>,
    ) -> Result<(), MetaError> {
        let meta = write_tags(tags).ok_or(MetaError::OwnTag)?;
        self.set_meta(now, &meta)
    }

    pub(crate) fn my_record(&self) -> &Record {
        self.table.get(self.me.id).expect("this node is never removed from its own table")
    }

    /// Announces this node with a new incarnation.
    pub(super) fn announce_as(&mut self, incarnation: Incarnation) {
        if let Some(record) = self.table.get_mut(self.me.id) {
            record.incarnation = incarnation;
        }
        self.announce_myself();
    }

    pub(crate) fn announce_myself(&mut self) {
        if !self.name_claim.is_lost() {
            self.queue_update(Update::Alive(self.me.id));
        }
    }

    /// Announces a changed statement of this node with a new incarnation.
    fn bump_incarnation(&mut self) {
        let next = self.my_record().incarnation.0.saturating_add(1);
        self.announce_as(Incarnation(next));
    }
}

pub(crate) fn own_record(now: Instant, identity: &Identity, params: &Params) -> Record {
    let versions = Versions::new([1, 5, params.protocol_version], params.delegate_version);
    let (meta, versions) = advertised(&[], identity.boot_epoch, 0, versions, params);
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

/// Outgoing meta and versions. Either the meta or the versions state this node's capabilities.
fn advertised(
    meta: &[u8],
    epoch: BootEpoch,
    role: u16,
    versions: Versions,
    params: &Params,
) -> (Vec<u8>, Versions) {
    let capabilities = params.capabilities();
    let advert = Advert { capabilities: capabilities | role, epoch, zone: Zone::code(params.zone) };
    match advert.add_to(meta).filter(|_| params.advertise) {
        Some(tagged) => (tagged, versions.marked(0)),
        None => (meta.to_vec(), versions.marked(capabilities)),
    }
}
