//! Statistics of the Redis commands that a server executes: their number, the slow log, and key accesses for eviction.
//! Reading them needs no request to the server's task.

use core::time::Duration;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use bytes::Bytes;
use kv_common::access::Access;
use rumormill_net::wall_clock;
use rumormill_redis::clients::{ClientMetric, Clients};
use rumormill_redis::data::{AccessTracker, Memory};
use tokio::time::{Instant, sleep};

use crate::command::Runner;

/// Execution time from which a command enters the slow log; Redis' default.
const SLOW_THRESHOLD: Duration = Duration::from_millis(10);
/// Maximum number of entries in the slow log.
const SLOW_LOG_LEN: usize = 128;
/// Maximum number of arguments in an entry of the slow log.
const WORDS_MAX: usize = 32;
/// Maximum length of each argument there, in bytes.
const WORD_LEN_MAX: usize = 128;

#[derive(Debug)]
pub(crate) struct CommandStats {
    /// Memory limit and eviction policy that apply while this server is the leader.
    pub(crate) memory: Memory,
    access_tracker: Arc<AccessTracker>,
    /// Tokens and audit log of the server, once one of its ports is open. The leader audits the commands of scripts there.
    pub(crate) access: Arc<OnceLock<Access>>,
    /// Clients of the Redis port.
    clients: Mutex<Clients>,
    /// Number of commands since the start.
    pub(crate) commands: AtomicU64,
    commands_per_second: AtomicU64,
    slow: Mutex<SlowLog>,
}

/// An entry of the slow log.
#[derive(Clone, Debug)]
pub(crate) struct SlowCommand {
    /// Sequence number, from 0.
    pub(crate) number: u64,
    /// Start of the execution, since the Unix epoch.
    pub(crate) at: Duration,
    pub(crate) duration: Duration,
    /// Name and arguments, truncated.
    pub(crate) words: Vec<Bytes>,
}

#[derive(Debug, Default)]
struct SlowLog {
    /// Newest first.
    entries: VecDeque<SlowCommand>,
    total: u64,
}

impl CommandStats {
    pub(super) fn new(memory: Memory) -> Self {
        Self {
            memory,
            access_tracker: Arc::new(AccessTracker::new(memory.policy)),
            access: Arc::default(),
            clients: Mutex::default(),
            commands: AtomicU64::new(0),
            commands_per_second: AtomicU64::new(0),
            slow: Mutex::default(),
        }
    }

    pub(crate) fn clients(&self) -> MutexGuard<'_, Clients> {
        // A panic cannot leave the list inconsistent.
        self.clients.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn client_metrics(&self) -> Vec<ClientMetric> {
        self.clients().metrics(self.commands.load(Ordering::Relaxed))
    }

    /// Adds the slow log and the memory limit to the runner that the leader uses.
    pub(super) fn leader_runner(self: &Arc<Self>, runner: Runner) -> Runner {
        self.log_slow_commands(runner)
            .with_access(Arc::clone(&self.access))
            .with_memory_limit(self.memory, Arc::clone(&self.access_tracker))
    }

    /// Returns a runner for read-only commands of this server's own clients.
    pub(crate) fn read_runner(self: &Arc<Self>) -> Runner {
        // Writes of this runner are discarded, so they must not cause evictions.
        let memory = Memory { max: usize::MAX, ..Memory::default() };
        self.log_slow_commands(Runner::default())
            .with_memory_limit(memory, Arc::clone(&self.access_tracker))
    }

    fn log_slow_commands(self: &Arc<Self>, runner: Runner) -> Runner {
        let stats = Arc::clone(self);
        runner.wrap(move |words, run| {
            let start = Instant::now();
            let reply = run();
            let duration = start.elapsed();
            if duration >= SLOW_THRESHOLD {
                stats.slow().add(words, duration);
            }
            reply
        })
    }

    fn slow(&self) -> MutexGuard<'_, SlowLog> {
        // A panic cannot leave the log inconsistent.
        self.slow.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Updates the command rate once a second. Never returns.
    pub(crate) async fn measure_rate(self: Arc<Self>) {
        loop {
            let (before, start) = (self.commands.load(Ordering::Relaxed), Instant::now());
            sleep(Duration::from_secs(1)).await;
            let count = u128::from(self.commands.load(Ordering::Relaxed) - before);
            let rate = count * 1_000 / start.elapsed().as_millis().max(1);
            self.commands_per_second.store(u64::try_from(rate).unwrap_or(0), Ordering::Relaxed);
        }
    }

    /// Returns the number of commands in the last full second.
    pub(crate) fn commands_per_second(&self) -> u64 {
        self.commands_per_second.load(Ordering::Relaxed)
    }

    /// Returns the slow log, newest first.
    pub(crate) fn slow_commands(&self) -> Vec<SlowCommand> {
        self.slow().entries.iter().cloned().collect()
    }

    /// Returns the number of slow commands since the start.
    pub(crate) fn slow_total(&self) -> u64 {
        self.slow().total
    }

    pub(crate) fn reset_slow_log(&self) {
        self.slow().entries.clear();
    }
}

impl SlowLog {
    fn add(&mut self, words: &[Bytes], duration: Duration) {
        let mut kept: Vec<_> = words.iter().take(WORDS_MAX).map(truncate_word).collect();
        if words.len() > WORDS_MAX {
            let omitted = words.len() - WORDS_MAX + 1;
            kept[WORDS_MAX - 1] = format!("... ({omitted} more arguments)").into();
        }
        self.entries.truncate(SLOW_LOG_LEN - 1);
        let at = wall_clock().saturating_sub(duration);
        self.entries.push_front(SlowCommand { number: self.total, at, duration, words: kept });
        self.total += 1;
    }
}

/// Copies the start of an argument. A slice would keep the whole receive buffer in memory.
fn truncate_word(word: &Bytes) -> Bytes {
    let Some(omitted) = word.len().checked_sub(WORD_LEN_MAX).filter(|&len| len > 0) else {
        return Bytes::copy_from_slice(word);
    };
    [&word[..WORD_LEN_MAX], format!("... ({omitted} more bytes)").as_bytes()].concat().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_slow_log_keeps_the_newest_commands_truncated() {
        let stats = CommandStats::new(Memory::default());
        let duration = |number: u64| Duration::from_millis(number);
        for number in 0..200 {
            let long = vec![b'x'; 1_000].into();
            let words = [vec![Bytes::from("sort"), long], vec![Bytes::from("a"); 100]].concat();
            stats.slow().add(&words, duration(number));
        }
        let kept = stats.slow_commands();
        assert_eq!((kept.len(), stats.slow_total()), (SLOW_LOG_LEN, 200));
        let SlowCommand { number, duration: last, words, .. } = &kept[0];
        assert_eq!((*number, *last, words.len()), (199, duration(199), WORDS_MAX));
        assert!(words[1].ends_with(b"x... (872 more bytes)"), "{words:?}");
        assert_eq!(words[WORDS_MAX - 1], "... (71 more arguments)");
        stats.reset_slow_log();
        assert_eq!((stats.slow_commands().len(), stats.slow_total()), (0, 200));
    }
}
