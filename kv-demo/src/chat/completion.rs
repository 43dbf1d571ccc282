//! Agreement on when members with `--stay` may leave.
//!
//! A member whose input has ended announces in a tag how many lines it has sent, and later that it has received all
//! lines of the others. When all members have announced the latter, no line is missing anywhere, and all may leave.
//!
//! A member that fails before that may only be cut off, with lines that the others lack. So the others wait for it, and
//! report an error if it does not return.

use core::fmt;
use std::collections::BTreeSet;
use std::time::Duration;

use rumormill::{Instant, NodeName};

/// Maximum number of failed members that are awaited.
const AWAITED_MAX: usize = 1_024;

/// Members that have failed before all their lines were delivered here.
#[derive(Debug, Default)]
pub(crate) struct AwaitedMembers(BTreeSet<NodeName>);

impl AwaitedMembers {
    /// Records a failure, given the member's last announcement and the number of its lines that have arrived.
    pub(crate) fn on_failed(&mut self, name: &NodeName, progress: Option<Progress>, received: u64) {
        if progress.is_none_or(|progress| received < progress.lines) && self.0.len() < AWAITED_MAX {
            self.0.insert(name.clone());
        }
    }

    pub(crate) fn on_returned(&mut self, name: &NodeName) {
        self.0.remove(name);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Value of the tag: progress of a member whose input has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Progress {
    /// Number of lines sent by the member.
    pub(crate) lines: u64,
    /// Whether the member has received all lines of the others.
    pub(crate) has_all: bool,
}

const HAS_ALL: &str = "+";

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.lines, if self.has_all { HAS_ALL } else { "" })
    }
}

impl Progress {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let number = text.strip_suffix(HAS_ALL);
        Some(Self { lines: number.unwrap_or(text).parse().ok()?, has_all: number.is_some() })
    }
}

/// Timeout that restarts with every progress.
#[derive(Debug)]
pub(crate) struct StallTimer<T> {
    limit: Duration,
    last: Option<(Instant, T)>,
}

impl<T: PartialEq> StallTimer<T> {
    pub(crate) const fn new(limit: Duration) -> Self {
        Self { limit, last: None }
    }

    /// Returns whether the timeout has expired while `progress` stayed the same.
    pub(crate) fn has_expired(&mut self, now: Instant, progress: T) -> bool {
        if self.last.as_ref().is_none_or(|(_, last)| *last != progress) {
            self.last = Some((now, progress));
        }
        self.expires_at().is_some_and(|end| end <= now)
    }

    /// Stops the timer, because nothing is pending.
    pub(crate) fn reset(&mut self) {
        self.last = None;
    }

    pub(crate) fn expires_at(&self) -> Option<Instant> {
        self.last.as_ref().map(|(since, _)| *since + self.limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_survives_encoding() {
        for word in [Progress { lines: 0, has_all: false }, Progress { lines: 17, has_all: true }] {
            assert_eq!(Progress::parse(&word.to_string()), Some(word));
        }
        for text in ["", "+", "many", "-1"] {
            assert_eq!(Progress::parse(text), None, "{text}");
        }
    }

    #[test]
    fn the_timer_expires_without_progress() {
        let at = |secs| Instant::ZERO + Duration::from_secs(secs);
        let mut stall_timer = StallTimer::new(Duration::from_secs(10));
        assert!(!stall_timer.has_expired(at(0), 1));
        assert!(!stall_timer.has_expired(at(9), 2));
        assert!(!stall_timer.has_expired(at(18), 2));
        assert!(stall_timer.has_expired(at(19), 2));
        stall_timer.reset();
        assert!(!stall_timer.has_expired(at(50), 2));
    }
}
