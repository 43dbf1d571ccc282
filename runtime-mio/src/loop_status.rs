//! Status of the event loop, which lets a waiting thread check that the loop still runs. A *turn* is one iteration of
//! the loop.

use std::ptr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// Status written by the loop and read by all handles.
#[derive(Debug, Default)]
pub(crate) struct LoopStatus {
    /// Whether the loop has ended. Its `Runtime` may still exist.
    has_ended: AtomicBool,
    /// The [`this_thread`] value of the thread that runs the current turn, or 0 between turns.
    turn_thread: AtomicUsize,
    /// Number of turns begun so far.
    turns: AtomicUsize,
}

/// Marks a turn as running until dropped, also if the application panics.
#[derive(Debug)]
pub(crate) struct TurnGuard(Arc<LoopStatus>);

impl TurnGuard {
    pub(crate) fn begin(status: &Arc<LoopStatus>) -> Self {
        status.turns.fetch_add(1, Ordering::AcqRel);
        status.turn_thread.store(this_thread(), Ordering::Release);
        Self(Arc::clone(status))
    }
}

impl Drop for TurnGuard {
    fn drop(&mut self) {
        self.0.turn_thread.store(0, Ordering::Release);
    }
}

impl LoopStatus {
    /// Records whether the loop has ended.
    pub(crate) fn set_ended(&self, has_ended: bool) {
        self.has_ended.store(has_ended, Ordering::Release);
    }

    /// Number of turns begun so far, wrapping around.
    pub(crate) fn turns(&self) -> usize {
        self.turns.load(Ordering::Acquire)
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.has_ended.load(Ordering::Acquire)
    }

    /// Returns whether a turn is running.
    pub(crate) fn is_in_turn(&self) -> bool {
        self.turn_thread.load(Ordering::Acquire) != 0
    }

    /// Returns whether the caller runs on the loop's thread, within a turn.
    pub(crate) fn is_loop_thread(&self) -> bool {
        self.turn_thread.load(Ordering::Acquire) == this_thread()
    }
}

/// A number unique among the live threads: the address of a thread-local variable.
fn this_thread() -> usize {
    thread_local!(static MARK: u8 = const { 0 });
    MARK.with(|mark| ptr::from_ref(mark).addr())
}
