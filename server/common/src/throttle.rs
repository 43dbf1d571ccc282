//! Limits the rate of log messages that peers and clients can cause.

use core::time::Duration;
use tokio::time::Instant;

/// Passes a message per second, and counts the suppressed ones.
#[derive(Debug, Default)]
pub struct Throttle {
    next: Option<Instant>,
    suppressed: u64,
}

impl Throttle {
    const INTERVAL: Duration = Duration::from_secs(1);

    /// Creates a throttle that passes the next message.
    #[must_use]
    pub const fn new() -> Self {
        Self { next: None, suppressed: 0 }
    }

    /// Returns the number of messages suppressed since the last one that passed; `None` if this message is suppressed,
    /// too.
    pub fn pass(&mut self, now: Instant) -> Option<u64> {
        if self.next.is_some_and(|next| now < next) {
            self.suppressed += 1;
            return None;
        }
        self.next = Some(now + Self::INTERVAL);
        Some(core::mem::take(&mut self.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_message_a_second_passes_and_the_others_are_counted() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let mut throttle = Throttle::new();
        assert_eq!(throttle.pass(at(0)), Some(0));
        for ms in 0..999 {
            assert_eq!(throttle.pass(at(ms)), None);
        }
        assert_eq!(throttle.pass(at(1_000)), Some(999));
        assert_eq!(throttle.pass(at(2_000)), Some(0));
    }
}
