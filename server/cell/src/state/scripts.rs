//! The Lua scripts that Redis clients have loaded.
//!
//! Scripts are replicated, because a client may later call a script by its hash alone, after the leader has changed.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;

/// Maximum number of scripts.
pub(super) const SCRIPTS_MAX: usize = 1_024;
/// Maximum size of all scripts in bytes. A new leader compiles all of them before it serves clients.
const BYTES_MAX: usize = 2 << 20;

/// Scripts in the order in which they were stored. The oldest are deleted when a limit is exceeded.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Scripts(Arc<VecDeque<Bytes>>);

impl Scripts {
    pub(crate) fn has(&self, script: &[u8]) -> bool {
        self.0.iter().any(|known| known == script)
    }

    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = &Bytes> {
        self.0.iter()
    }

    /// Stores a script. `None` deletes all scripts.
    pub(super) fn store(&mut self, script: Option<&Bytes>) {
        let known = self.has(script.map_or(&[], |script| script));
        let all = Arc::make_mut(&mut self.0);
        let Some(script) = script else { return all.clear() };
        if !known {
            all.push_back(script.clone());
        }
        while all.len() > SCRIPTS_MAX || all.iter().map(Bytes::len).sum::<usize>() > BYTES_MAX {
            all.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{Command, Entry, REDIS_LEVEL, SCRIPT_MAX};
    use crate::state::State;

    #[test]
    fn the_last_scripts_are_kept_in_snapshots_too() {
        let (mut state, mut index) = (State::new(REDIS_LEVEL), 0);
        let mut store = |script: Option<Bytes>| {
            index += 1;
            let entry = Entry { ticket: None, command: Command::StoreScript(script) };
            state.apply(index, &entry, &mut Vec::new());
            let mut bytes = Vec::new();
            state.encode(&mut bytes);
            assert!(State::decode(&bytes).as_ref() == Ok(&state));
            state.data().scripts.clone()
        };
        let rest = "x".repeat(SCRIPT_MAX - 2);
        let long = |number: usize| Some(format!("{number:02}{rest}").into());
        assert!(store(Some("return 1".into())).has(b"return 1"));
        let fitting = BYTES_MAX / SCRIPT_MAX;
        let scripts = (0..fitting).map(|number| store(long(number))).last().unwrap();
        assert!(!scripts.has(b"return 1") && scripts.iter().len() == fitting);
        assert_eq!(store(long(3)), scripts, "it is known");
        assert_eq!(store(None), Scripts::default());
    }
}
