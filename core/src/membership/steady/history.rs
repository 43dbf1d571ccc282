//! The recent history of one member that has refuted a suspicion or returned from death.

use alloc::collections::VecDeque;
use core::time::Duration;

use crate::membership::exclusion::Exclusion;
use crate::membership::member::MemberId;
use crate::time::Instant;

/// Maximum number of strikes that are kept for one member. A higher threshold excludes nobody.
pub(super) const STRIKES_MAX: usize = 16;

/// A suspicion that the member has refuted.
#[derive(Clone, Copy, Debug)]
struct Strike {
    at: Instant,
    accuser: MemberId,
}

/// The evidence against one member, and the verdict.
#[derive(Debug)]
pub(super) struct History {
    /// Oldest first.
    strikes: VecDeque<Strike>,
    /// Time of the member's latest return from death.
    pub(super) returned_at: Option<Instant>,
    /// Time of the latest strike or return.
    pub(super) updated_at: Instant,
    pub(super) verdict: Option<Verdict>,
}

/// An exclusion, with the time of the latest evidence that has confirmed it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Verdict {
    pub(super) exclusion: Exclusion,
    pub(super) renewed_at: Instant,
}

impl History {
    pub(super) const fn new(now: Instant) -> Self {
        Self { strikes: VecDeque::new(), returned_at: None, updated_at: now, verdict: None }
    }

    pub(super) fn add_strike(&mut self, now: Instant, accuser: MemberId) {
        if self.strikes.len() == STRIKES_MAX {
            self.strikes.pop_front();
        }
        self.strikes.push_back(Strike { at: now, accuser });
        self.updated_at = now;
    }

    /// Returns the accuser of each strike that is younger than `window`.
    pub(super) fn accusers(
        &self,
        now: Instant,
        window: Duration,
    ) -> impl Iterator<Item = MemberId> + Clone {
        let strikes = self.strikes.iter();
        let recent = strikes.filter(move |strike| now.saturating_since(strike.at) < window);
        recent.map(|strike| strike.accuser)
    }

    pub(super) fn check(&self) {
        assert!(self.strikes.len() <= STRIKES_MAX, "the strikes stay within their limit");
    }
}
