//! The methods of [`Node`] that read the steady view.

use super::Node;
use crate::hash::mix;
use crate::membership::exclusion::Exclusion;
use crate::membership::member::{Member, MemberId, Members};
use crate::membership::table::Record;

/// # The steady view
impl Node {
    /// Returns the *steady view*: the live members, without those that flap or lose much of their traffic.
    ///
    /// A sick member refutes each suspicion, so [`members`](Self::members) keeps listing it, or lists it on and off.
    /// The steady view [excludes](crate::EventKind::Excluded) such a member until it has been quiet for 45 probe
    /// intervals. Use the view to choose the members that get requests or own keys.
    ///
    /// A single restart or partition excludes nobody. Neither does a network that is bad for all members.
    /// A member that is only far away stays in the view. The view excludes at most a fifth of the live members, or one
    /// member in a small cluster.
    ///
    /// **The view is not consensus.** Each node computes its own view from gossip, so two views can differ for a while.
    /// In particular, a node never excludes itself, and a node that has just joined has excluded nobody yet. A node
    /// without a [`probe_interval`](crate::Config::probe_interval) excludes nobody.
    pub fn steady_members(&self) -> Members<impl Iterator<Item = Member<'_>> + '_> {
        Members(self.steady_records().map(|(id, record)| self.membership.view(id, record)))
    }

    /// Returns why a live member is missing from the [steady view](Self::steady_members).
    ///
    /// Returns `None` for a member that is in the view, and for a member that is not live.
    #[must_use]
    pub fn exclusion(&self, name: &[u8]) -> Option<Exclusion> {
        self.membership.exclusion(self.membership.table().find(name)?)
    }

    /// Returns the live members that are missing from the [steady view](Self::steady_members), with the reasons.
    pub fn excluded_members(&self) -> impl Iterator<Item = (Member<'_>, Exclusion)> {
        self.membership.exclusions().filter_map(|(id, exclusion)| {
            let record = self.membership.table().get(id)?;
            Some((self.membership.view(id, record), exclusion))
        })
    }

    /// Returns a hash of the names in the [steady view](Self::steady_members).
    ///
    /// Nodes whose views have the same members return the same hash. The call visits every member.
    #[must_use]
    #[allow(
        clippy::cast_possible_truncation,
        reason = "32 bits fit the floats of a metric exactly"
    )]
    pub fn steady_view_hash(&self) -> u32 {
        let hashes = self.steady_records().map(|(_, record)| mix(record.name_key.into()) as u32);
        hashes.fold(0, u32::wrapping_add)
    }

    fn steady_records(&self) -> impl Iterator<Item = (MemberId, &Record)> {
        let records = self.membership.table().iter();
        records.filter(|&(id, record)| record.state.is_live() && !self.membership.is_excluded(id))
    }
}
