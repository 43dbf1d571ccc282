//! Time since the other side of a connection was last active.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rumormill::Instant;
use rumormill_mio::Clock;

#[derive(Clone, Debug)]
pub(crate) struct ActivityTimer {
    clock: Clock,
    at_us: Arc<AtomicU64>,
}

impl Default for ActivityTimer {
    fn default() -> Self {
        Self { clock: Clock::start(), at_us: Arc::default() }
    }
}

impl ActivityTimer {
    pub(crate) fn note(&self) {
        self.at_us.store(self.clock.now().as_micros(), Ordering::Relaxed);
    }

    pub(crate) fn silence(&self) -> Duration {
        let at = Instant::from_micros(self.at_us.load(Ordering::Relaxed));
        self.clock.now().saturating_since(at)
    }
}
