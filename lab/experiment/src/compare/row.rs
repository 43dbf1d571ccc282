//! The rows of a comparison: whom a node sends to, crossed with when it sends.

use core::fmt;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

/// A way of forwarding broadcasts, which is one row of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Row {
    /// Random members, at ticks: classic gossip.
    MembersTicks,
    /// A random overlay, at ticks.
    OverlayTicks,
    /// The physical neighbours, at ticks: the thesis' proposal.
    NeighboursTicks,
    /// Random members, at once.
    MembersAtOnce,
    /// A random overlay, at once.
    OverlayAtOnce,
    /// The physical neighbours, at once.
    NeighboursAtOnce,
    /// The physical neighbours, at once, along pruned trees.
    Pruned,
    /// Pruned trees with ring links and repair: all parts of mode matching.
    Repaired,
    /// Relays, which mode matching uses if no neighbours are configured.
    Relays,
    /// Relays with --follow-paths, which reach a distant region through the regions on its path.
    Paths,
}

/// The nodes to which a node sends its copies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Targets {
    /// Members that are drawn anew each time.
    Members,
    /// The neighbours in an overlay that has the shape of the physical network, with the nodes in random places.
    Overlay,
    /// The neighbours in the physical network.
    Neighbours,
    /// Members that the relay route chooses by their round trips, without knowing the links.
    Relays,
    /// The next regions on the origin's shortest-path tree, which the origin derives from round trips.
    Paths,
}

impl Row {
    /// All rows, in the order of the table.
    pub const ALL: [Self; 10] = [
        Self::MembersTicks,
        Self::OverlayTicks,
        Self::NeighboursTicks,
        Self::MembersAtOnce,
        Self::OverlayAtOnce,
        Self::NeighboursAtOnce,
        Self::Pruned,
        Self::Repaired,
        Self::Relays,
        Self::Paths,
    ];

    /// Returns the nodes to which a node of this row sends.
    #[must_use]
    pub const fn targets(self) -> Targets {
        match self {
            Self::MembersTicks | Self::MembersAtOnce => Targets::Members,
            Self::OverlayTicks | Self::OverlayAtOnce => Targets::Overlay,
            Self::Relays => Targets::Relays,
            Self::Paths => Targets::Paths,
            Self::NeighboursTicks | Self::NeighboursAtOnce | Self::Pruned | Self::Repaired => {
                Targets::Neighbours
            }
        }
    }

    /// Returns whether a node forwards a new broadcast at once, instead of waiting for its next tick.
    #[must_use]
    pub(crate) const fn is_immediate(self) -> bool {
        !matches!(self, Self::MembersTicks | Self::OverlayTicks | Self::NeighboursTicks)
    }

    /// Returns whether the links are pruned to trees.
    #[must_use]
    pub const fn has_trees(self) -> bool {
        matches!(self, Self::Pruned | Self::Repaired)
    }

    /// Returns whether the nodes use the relay route, with or without following paths.
    pub(crate) const fn uses_relays(self) -> bool {
        matches!(self, Self::Relays | Self::Paths)
    }

    /// Returns whether the nodes learn their routes, and then send each copy once. Such a row needs a warm-up, and sends
    /// control messages in place of repeats.
    pub(crate) const fn learns_routes(self) -> bool {
        self.has_trees() || self.uses_relays()
    }

    /// Returns the words for when and how a node of this row sends, as the table has them.
    #[must_use]
    pub const fn timing(self) -> &'static str {
        match self {
            Self::Pruned => "+ pruning",
            Self::Repaired => "+ repair",
            _ if self.is_immediate() => "at once",
            _ => "at ticks",
        }
    }
}

impl fmt::Display for Row {
    /// Formats the row as a phrase that can stand alone, such as `random members, at ticks`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let timing = match self {
            Self::Pruned => "at once, pruned",
            Self::Repaired => "at once, pruned, with repair",
            _ => self.timing(),
        };
        f.pad(&format!("{}, {timing}", self.targets()))
    }
}

impl fmt::Display for Targets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Members => "random members",
            Self::Overlay => "random overlay",
            Self::Neighbours => "neighbours",
            Self::Relays => "relays",
            Self::Paths => "paths",
        })
    }
}
