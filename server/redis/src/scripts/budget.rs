//! Time and memory limits of the running script.
//!
//! Lua calls a hook after a number of instructions, in any coroutine. That is not enough where a single instruction or
//! call takes long: `library.lua` handles most of these cases, and functions in Rust count [`Work`].

use core::fmt;
use core::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::Arc;

use mlua::{Error, HookTriggers, Lua, LuaString, Result, VmState};

/// Maximum memory of all scripts, in bytes.
pub(super) const MEMORY_MAX: usize = 64 << 20;
/// Maximum number of Lua instructions between two checks of the clock.
const STEPS_MAX: usize = 2_048;
/// Upper limit of the instructions between two checks, multiplied by the bytes that the script uses. One instruction
/// can take about a nanosecond per byte in use, as when it adds two long strings of digits: so this limits the time
/// between two checks to about 0.15 s.
const STEP_BYTES: usize = 1 << 27;
/// Bytes allocated since the last collection above which garbage is collected before a script starts. Garbage freed
/// during the script would hide as much of the script's own memory, and the clock would be checked too rarely.
const GARBAGE_MAX: usize = 1 << 20;
/// Maximum bytes at the start of a script that do not count as the script's own: room for compiled scripts. More may
/// be a string that a library keeps, or a buffer that Lua frees only over several collections.
const UNCOUNTED_MAX: usize = 4 << 20;
/// Steps of [`Work`] between two checks of the clock.
const WORK: usize = 10_000;
/// Number of checks that always succeed for a script that starts at the same moment as one that was aborted.
const FREE: u32 = 64;

/// Maximum number of values that one call returns: Lua's stack takes 8000.
pub(super) const VALUES_MAX: usize = 7_900;

/// Error of an aborted script.
pub(super) const ENDED: &str = "the script took too long and was ended: it has written nothing";

/// Callback that decides whether a script may continue. Its argument is the number of earlier calls for the same
/// script.
type MayGoOn = dyn Fn(u32) -> bool + Send + Sync;

pub(super) struct Budget {
    may_go_on: Box<MayGoOn>,
    questions: AtomicU32,
    /// Time of the server when the script started, in milliseconds, and the same for the last aborted script.
    moment: AtomicU64,
    ended_moment: AtomicU64,
    is_running: AtomicBool,
    has_ended: AtomicBool,
    /// Memory in use when the script began, in bytes, up to [`UNCOUNTED_MAX`].
    memory_before: AtomicUsize,
    /// Memory in use after the last collection between two scripts, in bytes.
    memory_collected: AtomicUsize,
    /// Length of the longest string that Rust has created for the script, in bytes.
    longest_string: AtomicUsize,
    /// Instructions between two calls of the hook, in the running coroutine.
    steps: AtomicU32,
}

impl fmt::Debug for Budget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Budget").field("has_ended", &self.has_ended).finish_non_exhaustive()
    }
}

impl Budget {
    pub(super) fn new(may_go_on: impl Fn(u32) -> bool + Send + Sync + 'static) -> Self {
        Self {
            may_go_on: Box::new(may_go_on),
            questions: AtomicU32::new(0),
            moment: AtomicU64::new(0),
            ended_moment: AtomicU64::new(u64::MAX),
            is_running: AtomicBool::new(false),
            has_ended: AtomicBool::new(false),
            memory_before: AtomicUsize::new(0),
            memory_collected: AtomicUsize::new(0),
            longest_string: AtomicUsize::new(0),
            steps: AtomicU32::new(0),
        }
    }

    /// Starts the time of a script. Scripts of the same moment run in sequence before the server does anything else. So
    /// after an aborted script, the rest share the expired time, and only short scripts still run.
    pub(super) fn begin(self: &Arc<Self>, lua: &Lua, now_ms: u64) -> Result<()> {
        self.collect_garbage(lua)?;
        self.moment.store(now_ms, Relaxed);
        self.questions.store(0, Relaxed);
        self.longest_string.store(0, Relaxed);
        self.has_ended.store(false, Relaxed);
        self.is_running.store(true, Relaxed);
        self.memory_before.store(lua.used_memory().min(UNCOUNTED_MAX), Relaxed);
        self.set_hook(lua)?;
        self.ask();
        Ok(())
    }

    fn collect_garbage(&self, lua: &Lua) -> Result<()> {
        let used = lua.used_memory();
        if used > self.memory_collected.fetch_min(used, Relaxed) + GARBAGE_MAX {
            lua.gc_collect()?;
            self.memory_collected.store(lua.used_memory(), Relaxed);
        }
        Ok(())
    }

    /// Ends the limits: what follows does not belong to a script.
    pub(super) fn end(&self, lua: &Lua) {
        if self.has_ended() {
            self.ended_moment.store(self.moment.load(Relaxed), Relaxed);
        }
        self.is_running.store(false, Relaxed);
        lua.remove_hook();
        lua.remove_global_hook();
    }

    pub(super) fn has_ended(&self) -> bool {
        self.has_ended.load(Relaxed)
    }

    /// Returns whether the script may continue. After the first `false`, it never may.
    fn ask(&self) -> bool {
        let question = self.questions.fetch_add(1, Relaxed);
        let is_late = self.moment.load(Relaxed) == self.ended_moment.load(Relaxed);
        let uses_little = usize::try_from(self.steps.load(Relaxed)) == Ok(STEPS_MAX);
        if is_late && uses_little && question < FREE {
            return !self.has_ended();
        }
        // The server takes question 0 as the start of a new script, which would renew the time.
        if !self.has_ended() && !(self.may_go_on)(question + u32::from(is_late)) {
            self.has_ended.store(true, Relaxed);
        }
        !self.has_ended()
    }

    /// Aborts the script if its time is over.
    pub(super) fn check(&self) -> Result<()> {
        if self.ask() { Ok(()) } else { Err(Error::runtime(ENDED)) }
    }

    /// Checks the clock without raising an error, and adjusts the interval of the hook. If the time is over, the next
    /// instruction raises the error.
    pub(super) fn pace(self: &Arc<Self>, lua: &Lua) -> Result<bool> {
        if !self.is_running.load(Relaxed) {
            return Ok(true);
        }
        let may_go_on = self.ask();
        self.set_hook(lua)?;
        Ok(may_go_on)
    }

    /// Interval of the hook in instructions. A power of two, so that it rarely changes.
    fn steps_now(&self, lua: &Lua) -> u32 {
        if self.has_ended() {
            return 1;
        }
        let used = lua.used_memory().saturating_sub(self.memory_before.load(Relaxed));
        let used = used.max(self.longest_string.load(Relaxed));
        let steps = (STEP_BYTES / used.max(1)).clamp(2, STEPS_MAX);
        1 << steps.ilog2()
    }

    fn set_hook(self: &Arc<Self>, lua: &Lua) -> Result<()> {
        let steps = self.steps_now(lua);
        self.steps.store(steps, Relaxed);
        let budget = Arc::clone(self);
        lua.set_global_hook(HookTriggers::new().every_nth_instruction(steps), move |lua, _| {
            let may_go_on = budget.check();
            if budget.steps_now(lua) != budget.steps.load(Relaxed) {
                budget.set_hook(lua)?;
            }
            may_go_on.map(|()| VmState::Continue)
        })
    }

    /// Creates a counter for work done in Rust.
    pub(super) const fn work(&self) -> Work<'_> {
        Work { budget: self, left: WORK }
    }
}

/// Counts steps of some nanoseconds each, and checks the clock regularly.
#[derive(Debug)]
pub(super) struct Work<'a> {
    budget: &'a Budget,
    left: usize,
}

impl Work<'_> {
    /// Announces the next steps.
    pub(super) fn add(&mut self, steps: usize) -> Result<()> {
        if let Some(left) = self.left.checked_sub(steps) {
            self.left = left;
            return Ok(());
        }
        self.left = WORK;
        self.budget.check()
    }

    /// Like [`add`](Self::add), for code that writes to `out`. Fails if that exceeds the memory limit of scripts.
    pub(super) fn add_to(&mut self, out: &[u8], steps: usize) -> Result<()> {
        if out.len() > MEMORY_MAX {
            return Err(no_memory());
        }
        self.add(steps)
    }
}

/// Creates a string for a script. A long string shortens the hook's interval at once, because the next garbage
/// collection, which normally does that, may never come.
pub(super) fn create_string(lua: &Lua, bytes: impl AsRef<[u8]>) -> Result<LuaString> {
    let string = lua.create_string(bytes.as_ref())?;
    let len = bytes.as_ref().len();
    if len > STEP_BYTES / STEPS_MAX
        && let Some(budget) = lua.app_data_ref::<Arc<Budget>>().map(|budget| Arc::clone(&budget))
        && budget.longest_string.fetch_max(len, Relaxed) < len
    {
        budget.pace(lua)?;
    }
    Ok(string)
}

/// Lua's own error for exhausted memory.
pub(super) fn no_memory() -> Error {
    Error::MemoryError("not enough memory".to_owned())
}
