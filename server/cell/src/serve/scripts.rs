//! Runs the Lua scripts of Redis clients, with a time limit.
//!
//! A script runs in the leader's main loop, so the leader cannot send heartbeats until the script has finished.

use core::time::Duration;

use kv_common::script_timer::limit_time;
use rumormill_redis::data::run;
use rumormill_redis::scripts::Scripts;

use crate::command::Runner;

/// Maximum run time of a script. It must stay below half a second, after which followers start an election.
const SCRIPT_TIMEOUT: Duration = Duration::from_millis(250);

/// Returns a runner that executes scripts as well as other commands.
pub(super) fn runner() -> Runner {
    let mut scripts = match Scripts::new(limit_time(SCRIPT_TIMEOUT)) {
        Ok(scripts) => scripts,
        Err(error) => {
            tracing::error!(%error, "cannot start Lua: scripts are disabled at this server");
            return Runner::default();
        }
    };
    Runner::with_callers(Box::new(move |dataset, ctx, words, caller| match caller {
        None if Scripts::has(words) => scripts.run(dataset, ctx, words),
        None => run(dataset, ctx, words),
        Some(caller) if Scripts::has(words) => {
            scripts.run_with(dataset, ctx, words, &mut |dataset, ctx, words| {
                caller.run(dataset, ctx, words)
            })
        }
        Some(caller) => caller.run(dataset, ctx, words),
    }))
}
