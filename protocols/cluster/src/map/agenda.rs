//! Tracks which maps need a turn, so that the cost of a turn does not grow with the number of idle maps.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use rumormill::Instant;

use crate::sync::lock;

/// The names of a member's maps, by urgency. No other lock is taken while the agenda is locked.
#[derive(Debug, Default)]
pub(super) struct Agenda {
    timers: BTreeSet<(Instant, Arc<str>)>,
    /// The maps that take part in every turn, because they have input or are loading. They cause no turn by themselves.
    busy: BTreeSet<Arc<str>>,
    /// The maps that may have changes which are not reported as events yet.
    pub(super) unreported: BTreeSet<Arc<str>>,
}

impl Agenda {
    pub(super) fn wake_at(&self) -> Option<Instant> {
        self.timers.first().map(|&(at, _)| at)
    }

    /// Returns the maps that are busy or whose timers are due.
    pub(super) fn list_due(&self, now: Instant) -> BTreeSet<Arc<str>> {
        let due = self.timers.iter().take_while(|&&(at, _)| at <= now).map(|(_, name)| name);
        due.chain(&self.busy).cloned().collect()
    }
}

/// The place of one map in the [`Agenda`].
#[derive(Debug)]
pub(super) struct AgendaEntry {
    agenda: Arc<Mutex<Agenda>>,
    name: Arc<str>,
    wake_at: Instant,
    is_busy: bool,
    is_unreported: bool,
}

impl AgendaEntry {
    /// Adds a map that is due at once.
    pub(super) fn new(agenda: &Arc<Mutex<Agenda>>, name: &str) -> Self {
        let name = Arc::<str>::from(name);
        lock(agenda).timers.insert((Instant::ZERO, Arc::clone(&name)));
        Self {
            agenda: Arc::clone(agenda),
            name,
            wake_at: Instant::ZERO,
            is_busy: false,
            is_unreported: false,
        }
    }

    pub(super) fn set_unreported(&mut self, is_unreported: bool) {
        match (std::mem::replace(&mut self.is_unreported, is_unreported), is_unreported) {
            (false, true) => _ = lock(&self.agenda).unreported.insert(Arc::clone(&self.name)),
            (true, false) => _ = lock(&self.agenda).unreported.remove(&self.name),
            _ => {}
        }
    }

    pub(super) fn update(&mut self, wake_at: Instant, is_busy: bool) {
        let before = std::mem::replace(&mut self.wake_at, wake_at);
        if before != wake_at {
            let timers = &mut lock(&self.agenda).timers;
            timers.remove(&(before, Arc::clone(&self.name)));
            timers.insert((wake_at, Arc::clone(&self.name)));
        }
        match (std::mem::replace(&mut self.is_busy, is_busy), is_busy) {
            (false, true) => _ = lock(&self.agenda).busy.insert(Arc::clone(&self.name)),
            (true, false) => _ = lock(&self.agenda).busy.remove(&self.name),
            _ => {}
        }
    }
}
