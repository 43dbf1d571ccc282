//! `COMMAND`, and `HELP` of commands with subcommands.

use bytes::Bytes;

use super::keys::{KeyPositions, find_keys};
use super::{Command, CommandHandler, Commands, Mismatch};
use crate::reply::{Fault, Reply};
use crate::words::SYNTAX;

impl<R: Copy + CommandHandler> Commands<R> {
    /// Executes `COMMAND` with all subcommands, and `HELP` of any command with subcommands.
    ///
    /// # Errors
    ///
    /// The arguments are invalid.
    pub fn explain(&self, words: &[Bytes]) -> Result<Reply, Fault> {
        let is_command = words[0].eq_ignore_ascii_case(b"command");
        let subcommand = words.get(1).filter(|_| is_command).map(|name| name.to_ascii_lowercase());
        match subcommand.as_deref() {
            None if is_command => {
                Ok(Reply::List(self.top_level().map(|all| self.describe(all)).collect()))
            }
            Some(b"count") => Ok(Reply::count(self.top_level().count())),
            Some(b"list") if words.len() > 2 => Err(SYNTAX.into()),
            Some(b"list") => {
                Ok(Reply::List(self.top_level().map(|all| Reply::word(all.name)).collect()))
            }
            Some(b"getkeys") => self.keys_of_call(&words[2..]),
            Some(b"info") => Ok(self.info(&words[2..])),
            Some(b"docs") => Ok(self.docs(&words[2..])),
            _ => Ok(self.help(&words[0])),
        }
    }

    /// `COMMAND GETKEYS`, with the error texts of Redis.
    fn keys_of_call(&self, words: &[Bytes]) -> Result<Reply, Fault> {
        let command = self.classify(words).map_err(|mismatch| match mismatch {
            Mismatch::WrongNumber { .. } => "Invalid number of arguments specified for command",
            _ => "Invalid command specified",
        })?;
        let keys = match command.key_positions {
            KeyPositions { has_movable: true, .. } => {
                find_keys(&command.usage.0, command.may_be_keys(words))
                    .ok_or("Invalid arguments specified for command")?
            }
            KeyPositions { first: 0, .. } => return Err("The command has no key arguments".into()),
            _ => command.keys(words).collect(),
        };
        Ok(Reply::List(keys.into_iter().cloned().map(Reply::Bytes).collect()))
    }

    /// Lists the subcommands of a command.
    fn help(&self, name: &[u8]) -> Reply {
        let subcommands =
            self.named(name).into_iter().flat_map(|command| self.subcommands(command));
        let lines = subcommands.flat_map(|part| {
            let name = part.name.replace('|', " ").to_ascii_uppercase();
            [Reply::text(name), Reply::text(format!("    {}", part.summary))]
        });
        Reply::List(lines.collect())
    }

    fn info(&self, names: &[Bytes]) -> Reply {
        Reply::List(if names.is_empty() {
            self.top_level().map(|command| self.describe(command)).collect()
        } else {
            let found = names.iter().map(|name| self.named(name));
            found
                .map(|found| found.map_or(Reply::Nothing, |command| self.describe(command)))
                .collect()
        })
    }

    fn describe(&self, command: &Command<R>) -> Reply {
        let KeyPositions { first, last, step, has_movable } = command.key_positions;
        let flags = command.kind.flags().iter().chain(command.needs_memory.then_some(&"denyoom"));
        let flags = flags.chain(has_movable.then_some(&"movablekeys"));
        Reply::List(vec![
            Reply::word(command.name),
            Reply::Number(command.arity),
            Reply::List(flags.map(|&flag| Reply::Word(flag)).collect()),
            Reply::count(first),
            Reply::Number(last as i64),
            Reply::count(step),
            // ACL categories, tips and key specifications: clients work without.
            Reply::List(Vec::new()),
            Reply::List(Vec::new()),
            Reply::List(Vec::new()),
            Reply::List(self.subcommands(command).map(|part| self.describe(part)).collect()),
        ])
    }

    /// `COMMAND DOCS`: help and hints of redis-cli.
    fn docs(&self, names: &[Bytes]) -> Reply {
        match names {
            [] => self.pages(self.top_level()),
            names => self.pages(names.iter().filter_map(|name| self.named(name))),
        }
    }

    fn pages<'a>(&'a self, commands: impl Iterator<Item = &'a Command<R>>) -> Reply {
        let pages = commands.map(|command| {
            let summary = match command.run.refusal() {
                Some(reason) => format!("Refused: it {reason}"),
                None => command.summary.to_owned(),
            };
            let mut page = vec![
                ("summary", Reply::text(summary)),
                ("since", Reply::word(env!("CARGO_PKG_VERSION"))),
                ("group", Reply::word(command.group)),
            ];
            page.push(if command.has_subcommands {
                ("subcommands", self.pages(self.subcommands(command)))
            } else {
                ("arguments", command.usage.arguments())
            });
            (Reply::word(command.name), Reply::map(page))
        });
        Reply::Map(pages.collect())
    }
}
