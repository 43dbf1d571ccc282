//! Queue of the keys that a watch of a map has yet to report.

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Unbounded};
use std::task::Waker;

/// Set of changed keys that the reader has not seen yet. It holds each key only once, so a slow reader cannot make it
/// grow beyond the size of the map.
#[derive(Debug, Default)]
pub(super) struct ChangedKeys {
    unread: BTreeSet<String>,
    /// Keys that the reader believes to exist. The removal of any other key need not be reported.
    reported: BTreeSet<String>,
    /// The key that was reported last. Keys are served round-robin from here, so that a hot key cannot starve the
    /// others.
    cursor: String,
    pub(super) reader: Option<Waker>,
}

impl ChangedKeys {
    /// Records that a key got a value or was removed.
    pub(super) fn push(&mut self, key: &str, has_value: bool) {
        if has_value || self.reported.contains(key) {
            self.unread.insert(key.to_owned());
        } else {
            self.unread.remove(key);
        }
    }

    /// Takes the next key, with its present value.
    pub(super) fn pop<V>(
        &mut self,
        value_of: impl FnOnce(&str) -> Option<V>,
    ) -> Option<(String, Option<V>)> {
        let mut later = self.unread.range::<str, _>((Excluded(&*self.cursor), Unbounded));
        let key = later.next().or_else(|| self.unread.first())?.clone();
        self.unread.remove(&key);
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
