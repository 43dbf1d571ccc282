//! Detects changes in the set of live members, or of those that have a given tag.

use alloc::string::String;
use alloc::vec::Vec;

use crate::Node;
use crate::membership::member::{Member, Members, OwnedMember};

/// A watcher of the live members that have a given tag, or of [all](Self::all) live members.
///
/// A watch has no callback. Call [`look`](Self::look) after each event, or in each iteration of your event loop.
///
/// ```
/// # use rumormill::{BootEpoch, Config, Identity, Incarnation, Instant, Node, NodeName, Params, Watch};
/// # let name = NodeName::new("ada")?;
/// # let addr = "127.0.0.1:7946".parse()?;
/// # let identity = Identity { name, addr, incarnation: Incarnation(1), boot_epoch: BootEpoch(1) };
/// # let (now, params) = (Instant::ZERO, Params::try_from(Config::lan())?);
/// # let mut node = Node::new(now, identity, params, [0; 32]);
/// let mut watch = Watch::new("role", "web");
/// assert_eq!(watch.look(&node), Some(&[][..]), "nobody yet");
/// node.set_tags(now, [("role", "web")])?;
/// if let Some(web) = watch.look(&node) {
///     assert_eq!(web[0].addr, addr);
/// }
/// assert_eq!(watch.look(&node), None, "nothing new");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct Watch {
    /// The key and the value that a member must have, or `None` for all members.
    tag: Option<(String, String)>,
    is_steady: bool,
    /// The version of the node's member table at the last call of `look`, or `None` before the first call.
    version: Option<u64>,
    /// The list that was returned last.
    members: Vec<OwnedMember>,
}

impl Watch {
    /// Watches the members whose tag `key` has this value.
    #[must_use]
    pub fn new(key: impl Into<String>, value: impl Into<String>) -> Self {
        Self { tag: Some((key.into(), value.into())), ..Self::all() }
    }

    /// Watches all live members.
    ///
    /// Unlike a watch of a tag, this watch also reports a restart that nobody has seen as a failure. The restarted member
    /// has a new [`boot_epoch`](OwnedMember::boot_epoch). If a member shows no boot epoch, each change of its metadata is reported.
    #[must_use]
    pub const fn all() -> Self {
        Self { tag: None, is_steady: false, version: None, members: Vec::new() }
    }

    /// Restricts the watch to the [steady view](Node::steady_members), which excludes members that flap or lose much of
    /// their traffic.
    #[must_use]
    pub fn steady(self) -> Self {
        Self { is_steady: true, version: None, ..self }
    }

    /// Returns the watched members, sorted by name, if that list has changed since the last call.
    ///
    /// The first call returns the list in any case. The list includes the local node unless that node lacks the tag. It changes when
    /// a member joins, goes away, changes its address or changes its tags, but not when a member is suspected. Once the
    /// local node has left, the method always returns `None`.
    ///
    /// Always pass the same node. The call is cheap while the membership is unchanged: it compares two numbers.
    pub fn look(&mut self, node: &Node) -> Option<&[OwnedMember]> {
        let is_first = self.version.is_none();
        let version = Some(node.members_version());
        if self.version == version || !node.local().state.is_live() {
            return None;
        }
        self.version = version;
        let members = if self.is_steady {
            self.select(node.steady_members())
        } else {
            self.select(node.members().live())
        };
        let is_same = members.len() == self.members.len()
            && members.iter().zip(&self.members).all(|(new, old)| self.is_unchanged(new, old));
        self.members = members;
        (is_first || !is_same).then_some(&self.members)
    }

    fn select<'a>(&self, members: Members<impl Iterator<Item = Member<'a>>>) -> Vec<OwnedMember> {
        match &self.tag {
            Some((key, value)) => members.with(key, value).by_name(),
            None => members.by_name(),
        }
    }

    fn is_unchanged(&self, new: &OwnedMember, old: &OwnedMember) -> bool {
        // Metadata with a boot epoch is not compared as bytes, because it also changes with the member's region.
        let is_same_boot = || match new.boot_epoch() {
            Some(epoch) => old.boot_epoch() == Some(epoch),
            None => new.meta == old.meta,
        };
        new.name == old.name
            && new.addr == old.addr
            && new.tags().iter().eq(old.tags().iter())
            && (self.tag.is_some() || is_same_boot())
    }
}
