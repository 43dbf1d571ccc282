//! Modes of broadcasts, with their rules.

/// Mode in which user broadcasts (rumours) spread. In the thesis modes, membership spreads exactly as memberlist's
/// does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "kebab-case"))]
pub enum Mode {
    /// The thesis' baseline: `fanout` random members at each tick, every received copy queued again with a fresh
    /// budget, even of a known rumour. Kept so that the thesis' tables can be rerun; not for use.
    ThesisClassic,
    /// The thesis' improvement: `fanout` of the static neighbours at each tick, duplicates
    /// dropped.
    ThesisMatching,
    /// memberlist with duplicates dropped: the fair baseline.
    Classic,
    /// Along the overlay's links, in steps that can be switched one by one: forwarded at once
    /// ([`immediate`](crate::Config::immediate)), along trees ([`prune`](crate::Config::prune)), repaired by digests
    /// ([`repair`](crate::Config::repair)), over links that hold when the listed ones fail
    /// ([`floor`](crate::Config::floor)). Duplicates are dropped. Members that [find their
    /// links](crate::Config::find_links) use relays in place of trees, with congestion control and
    /// [backpressure](crate::Node::is_backlogged).
    Matching,
}

/// Behaviour of a mode where modes differ. The settings of [`Config`](crate::Config) that name a mode refine it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ModeRules {
    /// Rumours go along links; otherwise to random members, at each tick.
    pub(crate) follows_links: bool,
    /// Rumours go along the [overlay](crate::broadcast::overlay)'s links when they come, not only at ticks.
    pub(crate) has_overlay: bool,
    /// A copy of a known rumour is dropped; otherwise it is queued again with a fresh budget.
    pub(crate) drops_duplicates: bool,
    /// Rumours have numbers and travel in our envelope, on any channel; otherwise bare user messages on channel 0,
    /// identified by the hash of their bytes.
    pub(crate) has_envelopes: bool,
    /// Gossip repeats memberlist's behaviour at the time of the thesis. A tick draws its targets with replacement, so
    /// some may be missed. Copies to suspect and dead members use up a rumour's budget. A rumour without recipients
    /// waits for ever.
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

    /// Returns whether the mode repeats how the thesis' programs gossip, faults included, so that their figures can be
    /// reproduced.
    #[must_use]
    pub const fn gossips_as_original(self) -> bool {
        self.rules().gossips_as_original
    }

    /// Returns whether rumours travel as the bare user messages of the original experiment.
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
