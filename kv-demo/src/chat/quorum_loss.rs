//! Reports when a total order has lost its majority of members.

use std::time::Duration;

use rumormill::Instant;

/// Minimum duration of a reported loss. On a bad network a leader loses its majority now and then.
const NEWS_AFTER: Duration = Duration::from_secs(3);

/// Time since the majority was lost, and whether the user was informed.
#[derive(Debug, Default)]
pub(crate) struct QuorumLoss {
    since: Option<Instant>,
    is_reported: bool,
}

impl QuorumLoss {
    pub(crate) const fn begin(&mut self, now: Instant) {
        self.since = Some(now);
    }

    /// Ends the loss. Returns `true` if the user was informed of it.
    pub(crate) const fn end(&mut self) -> bool {
        self.since = None;
        std::mem::replace(&mut self.is_reported, false)
    }

    /// Returns whether to inform the user now.
    pub(crate) fn is_report_due(&mut self, now: Instant) -> bool {
        let is_news = self.report_at().is_some_and(|at| at <= now);
        self.is_reported |= is_news;
        is_news
    }

    /// Time at which to inform the user.
    pub(crate) fn report_at(&self) -> Option<Instant> {
        self.since.filter(|_| !self.is_reported).map(|since| since + NEWS_AFTER)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_loss_and_its_end_are_reported() {
        let at = |secs| Instant::ZERO + Duration::from_secs(secs);
        let mut quorum_loss = QuorumLoss::default();
        quorum_loss.begin(at(1));
        assert!(!quorum_loss.is_report_due(at(3)) && !quorum_loss.end());
        quorum_loss.begin(at(10));
        assert!(quorum_loss.is_report_due(at(13)) && !quorum_loss.is_report_due(at(14)));
        assert!(quorum_loss.end() && !quorum_loss.is_report_due(at(20)));
    }
}
