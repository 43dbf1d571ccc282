//! Forwards log messages of the crate `raft`, on elections, votes and leaders, to `tracing`.

use core::fmt::{self, Write as _};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use kv_common::escape::escape;
use slog::{Drain, KV as _, Key, Never, OwnedKVList, Record, Serializer};

use super::ServerId;

/// A logger that passes the messages of `raft` to `tracing`, at the level `debug`.
/// Messages below `info` are dropped, because they list every heartbeat and contain users' values.
/// Clones share the names of the servers.
#[derive(Clone, Debug, Default)]
pub(super) struct ToTracing {
    names: Arc<Mutex<BTreeMap<ServerId, Bytes>>>,
}

impl ToTracing {
    fn names(&self) -> MutexGuard<'_, BTreeMap<ServerId, Bytes>> {
        self.names.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets the names that are logged in place of IDs.
    pub(super) fn set_names(&self, names: &BTreeMap<ServerId, Bytes>) {
        if tracing::enabled!(tracing::Level::DEBUG) {
            self.names().clone_from(names);
        }
    }

    /// Replaces server IDs in `line` by names. IDs are random 64-bit numbers, so a term or index will not match one.
    fn replace_ids(&self, line: &str) -> String {
        let (names, mut named) = (self.names(), String::new());
        for part in line.split_inclusive(|it: char| !it.is_ascii_digit()) {
            let digits = part.trim_end_matches(|it: char| !it.is_ascii_digit());
            match digits.parse().ok().and_then(|id| names.get(&ServerId(id))) {
                Some(name) if !name.is_empty() => {
                    named.extend([&*escape(&String::from_utf8_lossy(name)), &part[digits.len()..]]);
                }
                _ => named.push_str(part),
            }
        }
        named
    }
}

/// A message followed by its key-value pairs.
struct LogLine(String);

impl Serializer for LogLine {
    fn emit_arguments(&mut self, key: Key, value: &fmt::Arguments<'_>) -> slog::Result {
        Ok(write!(self.0, " {key}={value}")?)
    }
}

impl Drain for ToTracing {
    type Ok = ();
    type Err = Never;

    fn log(&self, record: &Record<'_>, values: &OwnedKVList) -> Result<(), Never> {
        if record.level().is_at_least(slog::Level::Info) && tracing::enabled!(tracing::Level::DEBUG)
        {
            let mut line = LogLine(record.msg().to_string());
            // A value that cannot be formatted is omitted.
            let _ = record.kv().serialize(record, &mut line);
            let _ = values.serialize(record, &mut line);
            tracing::debug!("{}", self.replace_ids(&line.0));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_ids_of_known_servers_become_names() {
        let logger = ToTracing::default();
        logger.names().extend([(ServerId(1234), "a\u{e9}".into()), (ServerId(77), Bytes::new())]);
        let line = logger.replace_ids("1234 voted: {12345, 1234, 77} \u{e9} raft_id=1234");
        assert_eq!(line, "a\u{e9} voted: {12345, a\u{e9}, 77} \u{e9} raft_id=a\u{e9}");
    }
}
