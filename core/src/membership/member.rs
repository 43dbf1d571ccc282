//! Members as seen by programs: state, tags, and lists of members.

use alloc::vec::Vec;
use core::fmt;
use core::net::SocketAddr;
use core::time::Duration;

use crate::identity::{BootEpoch, Incarnation, NodeName};
use crate::time::Instant;
use crate::wire::message::{Versions, WireState};
use crate::wire::tags::{Advert, Tags, takes_envelopes};

/// A generational index into the member table.
///
/// After its member is removed, the id finds no record, even if another member reuses the slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct MemberId {
    pub(super) index: u32,
    pub(super) generation: u32,
}

impl MemberId {
    /// Packs the id into an integer key, which differs from the key of every other present or past member.
    pub(super) const fn as_u64(self) -> u64 {
        (self.generation as u64) << 32 | self.index as u64
    }
}

/// State of a member as seen by this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "kebab-case"))]
pub enum MemberState {
    /// Answers probes, as far as is known.
    Alive,
    /// No answer to a probe; the member has some time to refute.
    Suspect,
    /// Declared dead: the suspicion ended without a refutation.
    Dead,
    /// Left the cluster gracefully.
    Left,
}

impl MemberState {
    /// Returns whether the member still counts: alive or suspect.
    #[must_use]
    pub const fn is_live(self) -> bool {
        matches!(self, Self::Alive | Self::Suspect)
    }

    pub(crate) const fn to_wire(self) -> WireState {
        match self {
            Self::Alive => WireState::ALIVE,
            Self::Suspect => WireState::SUSPECT,
            Self::Dead => WireState::DEAD,
            Self::Left => WireState::LEFT,
        }
    }

    pub(crate) fn from_wire(state: WireState) -> Option<Self> {
        let states = [Self::Alive, Self::Suspect, Self::Dead, Self::Left];
        states.into_iter().find(|known| known.to_wire() == state)
    }
}

impl fmt::Display for MemberState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Alive => "alive",
            Self::Suspect => "suspect",
            Self::Dead => "dead",
            Self::Left => "left",
        })
    }
}

/// Reachability of a member, as far as this node has found.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Reach {
    /// No problem is known.
    #[default]
    Both,
    /// Reachable by datagrams but not by streams: the member stays, but this node cannot exchange state with it.
    DatagramsOnly,
    /// Reachable by streams but not by datagrams, and without a tunnel: this node probes it, and exchanges state with it, only
    /// over streams. Broadcasts and other datagrams do not reach the member.
    StreamsOnly,
    /// Reachable only by streams, but this node's datagrams take a stream too, a *tunnel*. Everything works, although a lost packet
    /// delays all datagrams behind it. Members of release 0.2.0 and of memberlist have no tunnels.
    Tunneled,
}

impl fmt::Display for Reach {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Both => "datagrams and streams",
            Self::DatagramsOnly => "datagrams only",
            Self::StreamsOnly => "streams only",
            Self::Tunneled => "streams only (tunnel)",
        })
    }
}

/// A member as seen by this node.
#[derive(Clone, Copy, Debug)]
pub struct Member<'a> {
    /// Name of the member.
    pub name: &'a NodeName,
    /// Address of the member.
    pub addr: SocketAddr,
    /// State of the member as seen by this node.
    pub state: MemberState,
    /// Time of the last change of state.
    pub since: Instant,
    /// Last known incarnation.
    pub incarnation: Incarnation,
    /// The member's metadata. Rumormill adds its own tag to metadata that is empty or in Serf's tag format.
    pub meta: &'a [u8],
    /// Protocol versions of the member.
    pub versions: Versions,
    /// The boot epoch and the capabilities from Rumormill's own tag in the metadata.
    ///
    /// A Rumormill member has no such tag if its metadata leaves no room. To recognise Rumormill members, call
    /// [`takes_envelopes`](Self::takes_envelopes) instead.
    pub advert: Option<Advert>,
    /// Reachability of the member from this node.
    pub reach: Reach,
    /// Smoothed round-trip time of this node's probes of the member, including delays in both runtimes.
    ///
    /// Each sample has a weight of 1/8. The value is `None` before the first sample, and is reset when the member moves
    /// or restarts.
    pub rtt: Option<Duration>,
}

impl<'a> Member<'a> {
    /// Value of a tag; `None` if the member has no such tag.
    #[must_use]
    pub fn tag(&self, key: &str) -> Option<&'a str> {
        self.tags().get(key)
    }

    /// Tags of the member, set by [`Node::set_tags`](crate::Node::set_tags) or by an agent of Serf.
    #[must_use]
    pub fn tags(&self) -> Tags<'a> {
        Tags::of(self.meta)
    }

    /// The tags that the member's application has set, as pairs of key and value.
    ///
    /// Unlike [`tags`](Self::tags), this leaves out the keys that begin with `in:`. Rumormill reserves those keys to
    /// announce a member's elections, groups and maps.
    pub fn user_tags(&self) -> impl Iterator<Item = (&'a str, &'a str)> + use<'a> {
        self.tags().iter().filter(is_user_tag)
    }

    /// Returns whether the member runs Rumormill, and so understands all channels. Other members only have channel 0.
    #[must_use]
    pub fn takes_envelopes(&self) -> bool {
        takes_envelopes(self.meta, self.versions)
    }
}

/// An owned snapshot of the most commonly used fields of a [`Member`].
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct OwnedMember {
    /// Name of the member.
    pub name: NodeName,
    /// Gossip address of the member. To announce the ports of its other services, a member should use tags.
    pub addr: SocketAddr,
    /// State of the member. In a list of live members, it is alive or suspect.
    pub state: MemberState,
    /// Meta of the member, as bytes.
    pub meta: Vec<u8>,
}

impl OwnedMember {
    /// Value of a tag; `None` if the member has no such tag.
    #[must_use]
    pub fn tag(&self, key: &str) -> Option<&str> {
        self.tags().get(key)
    }

    /// Tags of the member.
    #[must_use]
    pub fn tags(&self) -> Tags<'_> {
        Tags::of(&self.meta)
    }

    /// Returns the number that differs at each start of the member, and so shows a restart.
    ///
    /// The number travels among the tags. It is `None` if the member runs memberlist or has turned
    /// [`advertise`](crate::Config::advertise) off, if its metadata has a format of its own, or if its tags leave no room.
    #[must_use]
    pub fn boot_epoch(&self) -> Option<BootEpoch> {
        Advert::find(&self.meta).map(|advert| advert.epoch)
    }

    /// The tags that the member's application has set; see [`Member::user_tags`].
    pub fn user_tags(&self) -> impl Iterator<Item = (&str, &str)> {
        self.tags().iter().filter(is_user_tag)
    }
}

fn is_user_tag((key, _): &(&str, &str)) -> bool {
    !key.starts_with("in:")
}

impl From<Member<'_>> for OwnedMember {
    fn from(member: Member<'_>) -> Self {
        let Member { name, addr, state, meta, .. } = member;
        Self { name: name.clone(), addr, state, meta: meta.to_vec() }
    }
}

/// Prints the metadata as tags instead of raw bytes.
impl fmt::Debug for OwnedMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Member")
            .field("name", &self.name)
            .field("addr", &self.addr)
            .field("state", &self.state)
            .field("tags", &self.tags())
            .finish()
    }
}

/// Iterator over members; see [`Node::members`](crate::Node::members).
#[derive(Clone, Debug)]
#[must_use = "members are looked up when they are asked for"]
pub struct Members<I>(pub(crate) I);

impl<'a, I: Iterator<Item = Member<'a>>> Members<I> {
    /// Keeps only members that are alive or suspect.
    pub fn live(self) -> Members<impl Iterator<Item = Member<'a>>> {
        Members(self.0.filter(|member| member.state.is_live()))
    }

    /// Keeps only members that have failed or left.
    pub fn dead(self) -> Members<impl Iterator<Item = Member<'a>>> {
        Members(self.0.filter(|member| !member.state.is_live()))
    }

    /// Keeps only members whose [tag](Member::tag) has this value.
    pub fn with<'t>(
        self,
        key: &'t str,
        value: &'t str,
    ) -> Members<impl Iterator<Item = Member<'a>>> {
        Members(self.0.filter(move |member| member.tag(key) == Some(value)))
    }

    /// Returns copies of the members, sorted by name. All nodes therefore list the same members in the same order.
    #[must_use]
    pub fn by_name(self) -> Vec<OwnedMember> {
        let mut members: Vec<_> = self.0.map(OwnedMember::from).collect();
        members.sort_unstable_by(|one, other| one.name.cmp(&other.name));
        members
    }
}

impl<I: Iterator> Iterator for Members<I> {
    type Item = I::Item;

    fn next(&mut self) -> Option<I::Item> {
        self.0.next()
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.0.size_hint()
    }
}
