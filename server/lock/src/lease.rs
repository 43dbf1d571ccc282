//! Lifetime of a session as seen by its client, measured by the local clock alone.

use core::time::Duration;

use crate::clock::Moment;

/// Grace period after the expected end of a session, in which the client still tries to renew it, as in Chubby.
pub const GRACE: Duration = Duration::from_secs(45);
/// Number of renewals sent per time to live. One would suffice.
const RENEWALS_PER_TTL: u32 = 3;
/// Maximum timeout of a renewal at one server. Short sessions have shorter timeouts.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// State of a session according to the local clock, which also counts the time for which the machine was suspended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// The session lives, and so do its locks, except those whose keys were deleted: see
    /// [`is_held`](crate::Client::is_held).
    Safe,
    /// No server has answered for so long that the session may have expired. Work under its locks has to pause.
    InJeopardy,
    /// The session has expired, or the grace period is over. All locks are lost.
    Expired,
}

/// Lifetime of a session.
#[derive(Clone, Debug)]
pub(crate) struct Lease {
    ttl: Duration,
    /// Sending time of the last renewal that succeeded. The servers count from a later moment, so the client errs on
    /// the safe side.
    renewed_at: Moment,
    has_ended: bool,
}

impl Lease {
    pub(crate) const fn new(ttl: Duration, opened_at: Moment) -> Self {
        Self { ttl, renewed_at: opened_at, has_ended: false }
    }

    pub(crate) fn standing(&self, now: Moment) -> Standing {
        let silent = now.since(self.renewed_at);
        if self.has_ended || silent >= self.ttl.saturating_add(GRACE) {
            Standing::Expired
        } else if silent >= self.ttl {
            Standing::InJeopardy
        } else {
            Standing::Safe
        }
    }

    /// Remaining time in the state `Safe` without further renewals.
    pub(crate) fn safe_for(&self, now: Moment) -> Duration {
        let silent = now.since(self.renewed_at);
        if self.has_ended { Duration::ZERO } else { self.ttl.saturating_sub(silent) }
    }

    /// Interval between renewals.
    pub(crate) fn renewal_interval(&self) -> Duration {
        self.ttl / RENEWALS_PER_TTL
    }

    /// Timeout of a renewal at one server. Two servers may be silent, and the third one still receives the renewal in
    /// time.
    pub(crate) fn renewal_timeout(&self) -> Duration {
        (self.renewal_interval() / 2).min(ANSWER_TIMEOUT)
    }

    /// Ends the lease, because the client closes the session.
    pub(crate) const fn end(&mut self) {
        self.has_ended = true;
    }

    /// Handles the answer to a renewal. Renewals must not overlap. Returns whether the session is over.
    pub(crate) fn on_renewal(&mut self, sent_at: Moment, now: Moment, is_alive: bool) -> bool {
        // An expired session stays expired even if the servers renew it, as its owner has acted on the loss.
        self.has_ended |= !is_alive || self.standing(now) == Standing::Expired;
        self.renewed_at = sent_at;
        self.has_ended
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missed_renewals_lead_to_jeopardy_and_then_to_expiry() {
        let began = Moment::now();
        let second = |seconds| began + Duration::from_secs(seconds);
        let mut lease = Lease::new(Duration::from_secs(15), second(0));
        assert_eq!(lease.renewal_interval(), Duration::from_secs(5));
        assert_eq!(lease.standing(second(14)), Standing::Safe);
        assert_eq!(lease.safe_for(second(14)), Duration::from_secs(1));
        assert_eq!(lease.standing(second(15)), Standing::InJeopardy);
        assert_eq!(lease.safe_for(second(15)), Duration::ZERO);
        assert!(!lease.on_renewal(second(20), second(22), true));
        assert_eq!(lease.standing(second(34)), Standing::Safe);
        assert_eq!(lease.standing(second(79)), Standing::InJeopardy);
        assert_eq!(lease.standing(second(80)), Standing::Expired);
        assert!(lease.on_renewal(second(79), second(81), true), "its owner has given it up");
        assert_eq!(lease.standing(second(81)), Standing::Expired);
    }

    #[test]
    fn a_session_survives_two_silent_servers() {
        for seconds in [2, 15, 3_600] {
            let ttl = Duration::from_secs(seconds);
            let lease = Lease::new(ttl, Moment::now());
            assert!(lease.renewal_interval() + 3 * lease.renewal_timeout() < ttl, "{ttl:?}");
        }
    }

    #[test]
    fn a_session_that_the_servers_ended_is_over_at_once() {
        let now = Moment::now();
        let mut lease = Lease::new(Duration::from_secs(15), now);
        assert!(lease.on_renewal(now, now, false));
        assert_eq!((lease.standing(now), lease.safe_for(now)), (Standing::Expired, Duration::ZERO));
    }
}
