//! Commands that a script calls through `redis.call` and `redis.pcall`.

use bytes::Bytes;
use mlua::MultiValue;

use super::{ExecuteCommand, convert};
use crate::commands::{CommandKind, Mismatch};
use crate::data::{COMMANDS, Context, Dataset, parse_wait};
use crate::reply::{Fault, Reply};
use crate::words::{option, shown};

/// Redis commands that scripts may not call.
const NOT_IN_SCRIPTS: &[&str] = &[
    "auth",
    "bgrewriteaof",
    "bgsave",
    "blmove",
    "blpop",
    "brpop",
    "brpoplpush",
    "bzpopmax",
    "bzpopmin",
    "client",
    "cluster",
    "config",
    "discard",
    "eval",
    "evalsha",
    "evalsha_ro",
    "eval_ro",
    "exec",
    "fcall",
    "fcall_ro",
    "function",
    "hello",
    "info",
    "multi",
    "psubscribe",
    "punsubscribe",
    "quit",
    "reset",
    "save",
    "script",
    "subscribe",
    "unsubscribe",
    "unwatch",
    "wait",
    "waitaof",
    "watch",
];

/// Maximum length of all words in the commands of one script that write, in bytes.
const WRITTEN_MAX: usize = 64 << 20;

/// Execution of the commands of one script.
pub(super) struct ScriptCalls<'a> {
    pub(super) dataset: &'a mut Dataset,
    pub(super) ctx: &'a mut Context,
    pub(super) only_reads: bool,
    /// Total length of the words of all write commands so far, in bytes.
    pub(super) written: usize,
    pub(super) execute: &'a mut ExecuteCommand<'a>,
}

impl ScriptCalls<'_> {
    pub(super) fn call(&mut self, words: &MultiValue) -> Reply {
        convert::command_words(words)
            .and_then(|words| self.run(&words))
            .unwrap_or_else(Reply::Fault)
    }

    fn run(&mut self, words: &[Bytes]) -> Result<Reply, Fault> {
        let refusal = "This Redis command is not allowed from script";
        if COMMANDS.named(&words[0]).is_none() {
            let name = option(&words[0]).to_ascii_lowercase();
            let is_known = NOT_IN_SCRIPTS.contains(&name.as_str());
            let unknown = "Unknown Redis command called from script";
            return Err(if is_known { refusal } else { unknown }.into());
        }
        let command = COMMANDS.classify(words).map_err(|mismatch| match mismatch {
            Mismatch::WrongNumber { .. } => {
                "Wrong number of args calling Redis command from script"
            }
            _ => "Unknown Redis command called from script",
        })?;
        if NOT_IN_SCRIPTS.contains(&command.name) {
            return Err(refusal.into());
        }
        if command.name.starts_with("xread") && parse_wait(words).is_some() {
            let line = "command is not allowed with BLOCK option from scripts";
            return Err(format!("{} {line}", shown(&words[0])).into());
        }
        // Redis counts publishing as a write.
        let is_write = command.kind == CommandKind::Write || command.name.ends_with("publish");
        if self.only_reads && is_write {
            return Err("Write commands are not allowed from read-only scripts.".into());
        }
        if is_write {
            // The writes of a script are replicated as one unit.
            self.written += words.iter().map(Bytes::len).sum::<usize>();
            if self.written > WRITTEN_MAX {
                return Err("the script has written 64 MiB: leave the rest to another one".into());
            }
        }
        Ok((self.execute)(self.dataset, self.ctx, words))
    }
}
