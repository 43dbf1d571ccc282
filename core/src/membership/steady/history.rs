//! The recent history of one member that has refuted a suspicion or returned from death.

use alloc::collections::VecDeque;
use core::time::Duration;

use crate::identity::SeqNo;
use crate::membership::exclusion::Exclusion;
use crate::membership::member::MemberId;
use crate::time::Instant;

/// Maximum number of strikes that are kept for one member. A higher threshold excludes nobody.
pub(super) const STRIKES_MAX: usize = 16;

/// Maximum number of recent strikes that have a ping. Every member pings, so the limit protects an overloaded member.
const PINGS_MAX: usize = 3;

/// A suspicion that the member has refuted.
#[derive(Clone, Copy, Debug)]
struct Strike {
    at: Instant,
    accuser: MemberId,
    /// The ping that this node sent at the time of the strike, to find out whether the member is just far away.
    ping: Option<SeqNo>,
    /// Whether the ping was answered, but later than a probe allows.
    is_answered_late: bool,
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
        self.strikes.push_back(Strike { at: now, accuser, ping: None, is_answered_late: false });
        self.updated_at = now;
    }

    fn recent_strikes(
        &self,
        now: Instant,
        window: Duration,
    ) -> impl Iterator<Item = &Strike> + Clone {
        self.strikes.iter().filter(move |strike| now.saturating_since(strike.at) < window)
    }

    /// Returns the accuser of each strike that is younger than `window`.
    pub(super) fn accusers(
        &self,
        now: Instant,
        window: Duration,
    ) -> impl Iterator<Item = MemberId> + Clone {
        self.recent_strikes(now, window).map(|strike| strike.accuser)
    }

    /// Returns whether the latest strike calls for a ping. A single strike does not, because healthy members get one
    /// now and then.
    pub(super) fn needs_ping(&self, now: Instant, window: Duration) -> bool {
        let recent = self.recent_strikes(now, window);
        recent.clone().count() > 1 && recent.filter_map(|strike| strike.ping).count() < PINGS_MAX
    }

    /// Records the ping that belongs to the latest strike.
    pub(super) fn add_ping(&mut self, seq: SeqNo) {
        if let Some(strike) = self.strikes.back_mut() {
            strike.ping = Some(seq);
        }
    }

    /// Records an ack. Returns `false` if the ack answers no ping of this history.
    pub(super) fn on_ack(&mut self, now: Instant, seq: SeqNo, timeout: Duration) -> bool {
        let strike = self.strikes.iter_mut().find(|strike| strike.ping == Some(seq));
        strike.map(|strike| strike.is_answered_late = strike.at + timeout <= now).is_some()
    }

    /// Returns whether distance explains the strikes, because at least half of the latest pings were answered late.
    ///
    /// A lossy member answers in time or not at all. A member that stalls now and then answers in time, because it is
    /// pinged just after it has refuted a suspicion.
    pub(super) fn is_far(&self) -> bool {
        // A ping counts until a newer one replaces it. Only the first strikes of a window have pings, so the proof of
        // distance would otherwise expire before the strikes that it explains.
        let pings = self.strikes.iter().rev().filter(|it| it.ping.is_some()).take(PINGS_MAX);
        let late = pings.clone().filter(|strike| strike.is_answered_late).count();
        late > 0 && 2 * late >= pings.count()
    }

    pub(super) fn check(&self) {
        assert!(self.strikes.len() <= STRIKES_MAX, "the strikes stay within their limit");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::table::Table;

    #[test]
    fn a_member_stays_far_until_newer_pings_say_otherwise() {
        let accuser = Table::sample(1).0.find(b"0").unwrap();
        let second = Duration::from_secs(1);
        let mut history = History::new(Instant::ZERO);
        let mut strike = |at: u32, answer_after: Duration| {
            let now = Instant::ZERO + second * at;
            history.add_strike(now, accuser);
            let is_far = history.is_far();
            if history.needs_ping(now, 45 * second) {
                history.add_ping(SeqNo(at));
                history.on_ack(now + answer_after, SeqNo(at), second / 2);
            }
            is_far
        };
        for at in [0, 1, 2, 3, 20, 30, 40] {
            strike(at, second);
        }
        // At second 50, all pings have left the window, but four strikes are in it.
        assert_eq!([50, 51, 52].map(|at| strike(at, Duration::ZERO)), [true, true, false]);
    }
}
