//! Lua scripts, in cache mode. Keys are read from the store on first access.

use core::time::Duration;

use bytes::Bytes;
use kv_common::script_timer::limit_time;
use rumormill_redis::data::{Context, Dataset, StoreKeys};
use rumormill_redis::glob;
use rumormill_redis::reply::{Fault, Reply};
use rumormill_redis::scripts::Scripts;
use rumormill_redis::topics;

use super::super::collections::StoredKeys;
use super::super::session::{CommandEnv, Session};
use super::{Outcome, connection, data, find_command, keys};

/// Time limit of a script. A script blocks the event loop, and other members start to suspect the node after half a
/// second.
const TIME_LIMIT: Duration = Duration::from_millis(100);

fn new_engine() -> Result<Scripts, Fault> {
    Scripts::new(limit_time(TIME_LIMIT))
        .map_err(|error| format!("there is no memory for scripts: {error}").into())
}

pub(super) fn run(words: &[Bytes], session: &mut Session, env: &mut CommandEnv<'_>) -> Outcome {
    let mut scripts = env.shared.scripts.take().map_or_else(new_engine, Ok)?;
    let mut ctx = data::context(env);
    let store = StoredKeys(env.replica.store());
    let mut calls = ScriptCalls { keys: StoreKeys::for_script(&store), session, env };
    // The dataset stays empty: all commands go through the callback to the store.
    let reply = scripts.run_with(&mut Dataset::default(), &mut ctx, words, &mut |_, ctx, words| {
        calls.execute(ctx, words).unwrap_or_else(Reply::Fault)
    });
    let texts = calls.keys.into_texts();
    env.shared.scripts = Some(scripts);
    data::finish(reply, &ctx, &texts, env)
}

/// Executes the `redis.call`s of a script.
struct ScriptCalls<'a, 'w> {
    /// View of the store that includes the script's writes so far.
    keys: StoreKeys<'a>,
    session: &'a mut Session,
    env: &'a CommandEnv<'w>,
}

impl ScriptCalls<'_, '_> {
    fn execute(&mut self, ctx: &mut Context, words: &[Bytes]) -> Outcome {
        let command = find_command(words, self.env.node)?;
        self.session.caller.authorize(command, words)?;
        match command.name {
            "keys" => return Ok(Reply::List(self.keys(words))),
            "select" => return connection::select(words, self.session),
            "dbsize" | "flushall" | "flushdb" | "randomkey" | "scan" => {
                let name = command.name.to_ascii_uppercase();
                return Err(format!("{name} is not for scripts of nodes: let them use KEYS").into());
            }
            _ => {}
        }
        self.session.caller.record_changes(command, words);
        let reply = self.keys.run(ctx, words);
        if command.name == "publish" {
            // The message is published when the script has ended.
            let reach = self.env.shared.topics.reach(topics::TopicKind::Channel, &words[1]);
            return Ok(Reply::count(reach));
        }
        Ok(reply)
    }

    fn keys(&self, words: &[Bytes]) -> Vec<Reply> {
        let stored = keys::all_keys(self.env.replica.store()).map(Bytes::copy_from_slice);
        let named = self.keys.named().iter().filter(|key| glob::matches(&words[1], key));
        let is_untouched = |key: &Bytes| !self.keys.named().contains(key);
        let stored = stored.filter(|key| glob::matches(&words[1], key) && is_untouched(key));
        let is_readable = self.session.caller.key_filter();
        let found = stored.chain(named.filter(|key| self.keys.has(key)).cloned());
        found.filter(|key| is_readable(key)).map(Reply::Bytes).collect()
    }
}
