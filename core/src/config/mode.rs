//! The modes in which application broadcasts (*rumours*) spread, and the rules of each mode.
//!
//! A node sends rumours either to random members or along *links*, which connect it to a few fixed *neighbours*. All
//! links together form the *overlay*. A rumour's *budget* is the number of times that a node may send it.

// To add a mode of gossip:
//
// 1. Add a variant to `Mode` in this file, and define its `ModeRules`. Nodes, settings and experiments consult these
//    rules instead of testing for a particular mode.
// 2. Choose the mode's `Strategy` in `core/src/broadcast/strategy/`. If the mode needs a new strategy, put the strategy
//    in a new file, and begin the file with a worked example.
// 3. Add the mode's name to `server/config/src/node_file/choice.rs`.
// 4. Give the mode a colour in `lab/experiment/src/plot/canvas.rs`, `lab/play/page/page.css` and `strip.js`.
// 5. Add the mode to the random choices in `lab/swarm/src/scenario/mod.rs` and `fuzz/src/node.rs`.
// 6. Describe the mode in `docs/how-to/experiment.md`.

/// The way in which application broadcasts (rumours) spread.
///
/// The two *thesis modes* reproduce the experiment of the thesis from which this project started. In those modes,
/// membership updates spread exactly as in memberlist.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "kebab-case"))]
pub enum Mode {
    /// The baseline of the thesis, not meant for production. At each gossip tick, the node sends rumours to
    /// `gossip_fanout` random members. Every received copy is queued again with a fresh budget, even a duplicate.
    ThesisClassic,
    /// The improvement that the thesis proposed. At each gossip tick, the node sends rumours to `gossip_fanout` of its
    /// static neighbours. Duplicates are dropped.
    ThesisMatching,
    /// Random gossip as in memberlist, except that duplicates are dropped. This is the baseline for fair comparisons.
    Classic,
    /// Rumours travel along the links of the overlay, and duplicates are dropped.
    ///
    /// Four features can be switched on or off individually:
    ///
    /// - [`immediate`](crate::Config::immediate) forwards a rumour as soon as it arrives.
    /// - [`prune`](crate::Config::prune) reduces the links to broadcast trees.
    /// - [`repair`](crate::Config::repair) recovers lost rumours by exchanging their ids.
    /// - [`floor`](crate::Config::floor) adds backup links in case the static links fail.
    ///
    /// Members that [find their own links](crate::Config::find_links) use relays instead of trees, with congestion
    /// control and end-to-end [backpressure](crate::Node::is_backlogged).
    Matching,
}

/// The properties in which the modes differ. Fields of [`Config`](crate::Config) adjust a mode further.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ModeRules {
    /// Whether rumours travel along links. Otherwise they go to random members at each gossip tick.
    pub(crate) follows_links: bool,
    /// Whether the [overlay](crate::broadcast::overlay) forwards rumours as they arrive, and not only at ticks.
    pub(crate) has_overlay: bool,
    /// Whether a duplicate of a known rumour is dropped. Otherwise the rumour is queued again with a fresh budget.
    pub(crate) drops_duplicates: bool,
    /// Whether rumours carry Rumormill's header (the *envelope*), with a sequence number and a channel. Otherwise they
    /// are ordinary memberlist user messages on channel 0, identified by the hash of their bytes.
    pub(crate) has_envelopes: bool,
    /// Whether gossip behaves as memberlist did at the time of the thesis:
    ///
    /// - A tick draws its targets with replacement, so it may reach fewer members than intended.
    /// - Copies sent to suspect and dead members use up a rumour's budget.
    /// - A rumour without recipients stays in the queue indefinitely.
    pub(crate) gossips_as_original: bool,
}

const THESIS_CLASSIC: ModeRules = ModeRules {
    follows_links: false,
    has_overlay: false,
    drops_duplicates: false,
    has_envelopes: false,
    gossips_as_original: true,
};
const THESIS_MATCHING: ModeRules =
    ModeRules { follows_links: true, drops_duplicates: true, ..THESIS_CLASSIC };
const CLASSIC: ModeRules = ModeRules {
    follows_links: false,
    has_overlay: false,
    drops_duplicates: true,
    has_envelopes: true,
    gossips_as_original: false,
};
const MATCHING: ModeRules = ModeRules { follows_links: true, has_overlay: true, ..CLASSIC };

impl Mode {
    pub(crate) const fn rules(self) -> ModeRules {
        match self {
            Self::ThesisClassic => THESIS_CLASSIC,
            Self::ThesisMatching => THESIS_MATCHING,
            Self::Classic => CLASSIC,
            Self::Matching => MATCHING,
        }
    }

    /// Returns whether rumours follow the neighbour list rather than random members.
    #[must_use]
    pub const fn follows_links(self) -> bool {
        self.rules().follows_links
    }

    /// Returns whether rumours may use any [`Channel`](crate::Channel). Otherwise there is only
    /// [`Channel::BARE`](crate::Channel::BARE), and an application cannot keep several protocols apart.
    #[must_use]
    pub const fn has_channels(self) -> bool {
        self.rules().has_envelopes
    }

    /// Returns whether rumours are forwarded when they arrive, along an overlay that can be pruned to trees.
    #[must_use]
    pub const fn has_overlay(self) -> bool {
        self.rules().has_overlay
    }

    /// Returns whether the mode gossips exactly as the programs of the thesis did, including their flaws, so that their
    /// results can be reproduced.
    #[must_use]
    pub const fn gossips_as_original(self) -> bool {
        self.rules().gossips_as_original
    }

    /// Returns whether this is a thesis mode, in which rumours are ordinary memberlist user messages.
    #[must_use]
    pub const fn is_thesis(self) -> bool {
        !self.rules().has_envelopes
    }

    /// Returns whether a copy of a known rumour is dropped rather than queued again, unless
    /// [`Config::dedup`](crate::Config::dedup) is set.
    #[must_use]
    pub const fn drops_duplicates(self) -> bool {
        self.rules().drops_duplicates
    }
}
