//! Queue of the keys that a watch of a map has yet to report.

use core::time::Duration;
use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Unbounded};
use std::task::Waker;

use rumormill::Instant;

/// Time after which a resumed watch without changes repeats an entry.
const REPEAT_AFTER: Duration = Duration::from_secs(1);

/// Set of changed keys that the reader has not seen yet. It holds each key only once, so a slow reader cannot make it
/// grow beyond the size of the map.
#[derive(Debug, Default)]
pub(super) struct ChangedKeys {
    /// Text with which the watched keys begin. It is empty for a watch of the whole map.
    prefix: String,
    unread: BTreeSet<String>,
    /// Keys that the reader believes to exist. The removal of any other key need not be reported.
    reported: BTreeSet<String>,
    /// The key that was reported last. Keys are served round-robin from here, so that a hot key cannot starve the
    /// others.
    cursor: String,
    pub(super) reader: Option<Waker>,
    /// Time at which the watch was resumed, until it reports its next key.
    pub(super) resumed_at: Option<Instant>,
}

impl ChangedKeys {
    pub(super) fn new(prefix: &str) -> Self {
        Self { prefix: prefix.to_owned(), ..Self::default() }
    }

    pub(super) fn has_unread(&self) -> bool {
        !self.unread.is_empty()
    }

    /// Records that a key got a value or was removed. Keys without the prefix are ignored.
    pub(super) fn push(&mut self, key: &str, has_value: bool) {
        if !key.starts_with(&self.prefix) {
            return;
        }
        if has_value || self.reported.contains(key) {
            self.unread.insert(key.to_owned());
        } else {
            self.unread.remove(key);
        }
    }

    /// Repeats an entry if the watch was resumed a while ago and has had nothing to report. Its reader may have meant
    /// to start a new watch, and would otherwise wait forever for the existing entries.
    pub(super) fn repeat_if_idle(&mut self, now: Instant) {
        if self.resumed_at.take_if(|at| *at + REPEAT_AFTER <= now).is_some() {
            self.unread.extend(self.reported.first().cloned());
            self.reader.take().into_iter().for_each(Waker::wake);
        }
    }

    /// Queues all entries that were reported before the last one.
    pub(super) fn repeat_earlier(&mut self) {
        self.unread.extend(self.reported.iter().filter(|key| **key != self.cursor).cloned());
    }

    /// Takes the next key, with its present value.
    pub(super) fn pop<V>(
        &mut self,
        value_of: impl FnOnce(&str) -> Option<V>,
    ) -> Option<(String, Option<V>)> {
        let mut later = self.unread.range::<str, _>((Excluded(&*self.cursor), Unbounded));
        let key = later.next().or_else(|| self.unread.first())?.clone();
        self.unread.remove(&key);
        self.resumed_at = None;
        self.cursor.clone_from(&key);
        let value = value_of(&key);
        if value.is_some() {
            self.reported.insert(key.clone());
        } else {
            self.reported.remove(&key);
        }
        Some((key, value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_that_came_and_went_unread_leave_nothing_and_a_busy_key_starves_no_other() {
        let mut keys = ChangedKeys::default();
        for (key, has_value) in [("a", true), ("b", true), ("c", true), ("c", false)] {
            keys.push(key, has_value);
        }
        assert_eq!(keys.pop(|_| Some(1)), Some(("a".to_owned(), Some(1))));
        keys.push("a", false);
        assert_eq!(keys.pop(|_| Some(2)), Some(("b".to_owned(), Some(2))));
        assert_eq!(keys.pop(|_| None::<u8>), Some(("a".to_owned(), None)));
        assert_eq!(keys.pop(|_| Some(3)), None);
    }
}
