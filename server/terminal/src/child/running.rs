//! The commands that must end when this process exits.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::group::Group;

/// The process groups of the running commands. `None` once this process is exiting.
static RUNNING: Mutex<Option<BTreeSet<u32>>> = Mutex::new(Some(BTreeSet::new()));

pub(super) fn running() -> MutexGuard<'static, Option<BTreeSet<u32>>> {
    RUNNING.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Kills all commands of [`capture_output`](super::capture_output), and lets no more start. Call this before the process exits, because an exit
/// drops no futures.
pub fn kill_captured_commands() {
    running().take().into_iter().flatten().for_each(|id| Group(id).kill());
}
