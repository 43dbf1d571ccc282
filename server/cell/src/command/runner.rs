//! Executes single Redis commands on the leader, and enforces the memory limit.
//!
//! Servers also send a few internal commands this way. Their names contain spaces, so they match no Redis command.

use core::fmt;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use kv_common::access::{Access, RedisCaller};
use rumormill_redis::data::{
    AccessTracker, COMMANDS, Context, Dataset, Memory, Write, restore_key, run,
};
use rumormill_redis::reply::{Fault, Reply};
use rumormill_redis::topics::TopicKind;

/// Internal command that applies the encoded writes in its first argument. Used to restore backups.
pub(crate) const APPLY_WRITES: &[u8] = b"put what was kept";

/// Internal command that returns the number of subscribers to the channel in its first argument.
pub(crate) const COUNT_SUBSCRIBERS: &[u8] = b"how many hear";

/// Internal command to the leader that lists the blocked clients as [`KeyWaiters`](super::KeyWaiters).
pub(crate) const LIST_BLOCKED: &[u8] = b"who waits";

/// Internal command that wraps the command of a restricted caller, one whose token has access rules.
///
/// The arguments are the wrapped command, followed by the encoded caller. An older leader executes nothing and replies
/// `unknown command` with this name. So the name doubles as the error message for the client. It must never change.
pub(crate) const RUN_RESTRICTED: &[u8] =
    b"for a token with rules: the leader is too old to check them, so upgrade all servers of the cell";

/// An executor for single Redis commands. A server can extend the dataset's own commands, for example with scripting.
pub struct Runner {
    execute: Box<Execute>,
    memory: Memory,
    uses: Arc<AccessTracker>,
    /// The audit log, which records the commands called by the scripts of restricted callers.
    access: Arc<OnceLock<Access>>,
}

/// A function that executes a command. If it is given a restricted caller, it must enforce that caller's access rules.
type Execute =
    dyn FnMut(&mut Dataset, &mut Context, &[Bytes], Option<&mut RedisCaller>) -> Reply + Send;

impl Default for Runner {
    fn default() -> Self {
        Self::new(run)
    }
}

impl fmt::Debug for Runner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Runner")
    }
}

impl Runner {
    /// Creates a runner from a function. The function must support at least the commands of [`run`].
    #[must_use]
    pub fn new(
        mut run: impl FnMut(&mut Dataset, &mut Context, &[Bytes]) -> Reply + Send + 'static,
    ) -> Self {
        // `run` does not check access rules, so restricted callers bypass it and get only the dataset's commands.
        Self::with_callers(Box::new(move |dataset, ctx, words, caller| match caller {
            Some(caller) => caller.run(dataset, ctx, words),
            None => run(dataset, ctx, words),
        }))
    }

    /// Creates a runner from a function that enforces the access rules of restricted callers itself.
    pub(crate) fn with_callers(execute: Box<Execute>) -> Self {
        Self { execute, memory: Memory::default(), uses: Arc::default(), access: Arc::default() }
    }

    /// Sets the audit log, which the first port for clients provides when it opens.
    #[must_use]
    pub(crate) fn with_access(self, access: Arc<OnceLock<Access>>) -> Self {
        Self { access, ..self }
    }

    /// Sets the memory limit for the data.
    ///
    /// `uses` tracks key accesses to choose keys for eviction. Share it with any other code that reads the same data.
    #[must_use]
    pub fn with_memory_limit(self, memory: Memory, uses: Arc<AccessTracker>) -> Self {
        Self { memory, uses, ..self }
    }

    /// Wraps the execution of each command in `around`.
    #[must_use]
    pub(crate) fn wrap(
        self,
        mut around: impl FnMut(&[Bytes], &mut dyn FnMut() -> Reply) -> Reply + Send + 'static,
    ) -> Self {
        let Self { mut execute, memory, uses, access } = self;
        let execute: Box<Execute> = Box::new(move |dataset, ctx, words, mut caller| {
            around(words, &mut || execute(dataset, ctx, words, caller.as_deref_mut()))
        });
        Self { execute, memory, uses, access }
    }

    /// Replaces the loaded scripts, if this runner supports scripts.
    pub(crate) fn load_scripts<'a>(&mut self, scripts: impl Iterator<Item = &'a Bytes>) {
        let word = Bytes::from_static;
        let load = |script: &Bytes| vec![word(b"script"), word(b"load"), script.clone()];
        for words in [vec![word(b"script"), word(b"flush")]].into_iter().chain(scripts.map(load)) {
            (self.execute)(&mut Dataset::default(), &mut Context::default(), &words, None);
        }
    }

    /// Executes a command, first evicting keys if the data exceeds the memory limit.
    ///
    /// If eviction cannot free enough memory, a command that grows the data is rolled back and returns an `OOM` error.
    pub(super) fn run(
        &mut self,
        dataset: &mut Dataset,
        ctx: &mut Context,
        words: &[Bytes],
    ) -> Reply {
        let (words, mut caller) = match words {
            [name, words @ .., caller] if name == RUN_RESTRICTED => {
                match RedisCaller::decode(caller, self.access.get().unwrap_or(&Access::default())) {
                    Ok(caller) => (words, Some(caller)),
                    Err(fault) => return Reply::Fault(fault),
                }
            }
            _ => (words, None),
        };
        let has_room = self.memory.make_room(dataset, ctx, &self.uses);
        let (before, writes) = ((!has_room).then(|| dataset.clone()), ctx.writes.len());
        let db = ctx.db;
        let reply = match words {
            [name, writes] if name == APPLY_WRITES => restore_key(dataset, ctx, writes.clone()),
            [name, channel] if name == COUNT_SUBSCRIBERS => {
                let audience = ctx.audience.as_ref();
                Reply::count(audience.map_or(0, |it| it.count(TopicKind::Channel, channel)))
            }
            _ => (self.execute)(dataset, ctx, words, caller.as_mut()),
        };
        if let Some(before) = before.filter(|before| dataset.bytes() > before.bytes()) {
            *dataset = before;
            ctx.writes.truncate(writes);
            let line = "command not allowed when used memory > 'maxmemory'.";
            return Reply::Fault(Fault::new("OOM", line));
        }
        if self.uses.are_noted() {
            self.record_access(db, words, &ctx.writes[writes..], ctx.now_ms);
        }
        reply
    }

    /// Records an access to each key that a command names or a script writes.
    fn record_access(&self, db: u8, words: &[Bytes], writes: &[Write], now_ms: u64) {
        let named = COMMANDS.find(words).into_iter().flat_map(|command| command.keys(words));
        let named = named.map(|key| (db, key));
        let written = writes.iter().filter_map(|write| match write {
            Write::Key { db, key, .. } => Some((*db, key)),
            _ => None,
        });
        // A key that is both named and written counts once.
        let mut last = None;
        for used in named.chain(written).filter(|used| last.replace(*used) != Some(*used)) {
            self.uses.note(used.0, used.1, now_ms);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn eviction_sees_the_keys_of_a_read_and_no_other_argument() {
        let tracker = Arc::new(AccessTracker::new("allkeys-lfu".parse().unwrap()));
        let mut runner = Runner::default().with_memory_limit(Memory::default(), tracker.clone());
        let mut ctx = Context { now_ms: 1_000, ..Context::default() };
        for line in ["xread count 1 streams a 0", "zunion 2 b c", "sismember d member"] {
            let words: Vec<Bytes> = line.split(' ').map(Bytes::from).collect();
            runner.run(&mut Dataset::default(), &mut ctx, &words);
        }
        let words = ["a", "b", "c", "d", "count", "streams", "0", "1", "2", "member"];
        let accesses = words.map(|word| tracker.of(0, word.as_bytes(), ctx.now_ms).often);
        assert_eq!(accesses, [1, 1, 1, 1, 0, 0, 0, 0, 0, 0]);
    }
}
