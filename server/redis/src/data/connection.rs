//! Connections to a dataset: transactions, watched keys and the selected database.

use std::sync::LazyLock;

use bytes::Bytes;

use super::call::{Call, Outcome};
use super::table::{DataHandler, handlers};
use super::{Context, Dataset, Request};
use crate::commands::{Command, CommandHandler, CommandKind, Commands};
use crate::reply::{Fault, OK, Protocol, Reply};
use crate::transaction::{Transaction, WatchedKey};

/// Further commands of a server, such as `EVAL`.
pub trait ServerCommands {
    /// Returns whether the server handles a command.
    fn knows(&self, words: &Request) -> bool;

    /// Executes a command, perhaps in a transaction.
    fn run(&mut self, dataset: &mut Dataset, ctx: &mut Context, words: &Request) -> Reply;
}

/// No further commands.
impl ServerCommands for () {
    fn knows(&self, _: &Request) -> bool {
        false
    }

    fn run(&mut self, _: &mut Dataset, _: &mut Context, _: &Request) -> Reply {
        Reply::Nothing
    }
}

/// Connection of one client.
#[derive(Debug, Default)]
pub struct Connection {
    /// Version of the protocol for replies.
    pub protocol: Protocol,
    /// Number of the selected database.
    pub db: u8,
    transaction: Option<Transaction>,
    watched: Vec<WatchedKey>,
}

#[derive(Clone, Copy, Debug)]
enum ConnectionCommand {
    Data(DataHandler),
    Multi,
    Exec,
    Discard,
    Watch,
    Unwatch,
}

impl CommandHandler for ConnectionCommand {}

static COMMANDS: LazyLock<Commands<ConnectionCommand>> = LazyLock::new(|| {
    let own = [
        ("multi", ConnectionCommand::Multi),
        ("exec", ConnectionCommand::Exec),
        ("discard", ConnectionCommand::Discard),
        ("watch", ConnectionCommand::Watch),
        ("unwatch", ConnectionCommand::Unwatch),
    ];
    let data = handlers().map(|(name, run)| (name, ConnectionCommand::Data(run)));
    Commands::new(&[], &own.into_iter().chain(data).collect::<Vec<_>>())
});

/// Finds a command of the dataset. `None`: the server handles it.
fn find(
    others: &impl ServerCommands,
    words: &Request,
) -> Result<Option<&'static Command<ConnectionCommand>>, Fault> {
    if others.knows(words) { Ok(None) } else { COMMANDS.find(words).map(Some) }
}

impl Connection {
    /// Executes a command, or queues it until `EXEC`. `ctx` collects the writes of a whole transaction together, as for
    /// [`run`].
    ///
    /// [`run`]: super::run
    pub fn run(
        &mut self,
        others: &mut impl ServerCommands,
        dataset: &mut Dataset,
        ctx: &mut Context,
        words: &Request,
    ) -> Reply {
        ctx.db = self.db;
        let found = find(others, words);
        // Errors of commands such as `MULTI` do not abort the transaction.
        let is_transaction_command =
            matches!(&found, Ok(Some(command)) if command.kind == CommandKind::Transaction);
        let outcome = found.and_then(|command| match &mut self.transaction {
            Some(transaction) if !is_transaction_command => transaction.add(words),
            _ => self.execute(command, others, dataset, ctx, words),
        });
        if let Some(transaction) = &mut self.transaction
            && outcome.is_err()
            && !is_transaction_command
        {
            transaction.abort();
        }
        self.db = ctx.db;
        outcome.unwrap_or_else(Reply::Fault)
    }

    fn execute(
        &mut self,
        command: Option<&Command<ConnectionCommand>>,
        others: &mut impl ServerCommands,
        dataset: &mut Dataset,
        ctx: &mut Context,
        words: &Request,
    ) -> Outcome {
        let Some(command) = command else { return Ok(others.run(dataset, ctx, words)) };
        match command.run {
            ConnectionCommand::Data(run) => return (run.0)(&mut Call::new(dataset, ctx), words),
            ConnectionCommand::Multi if self.transaction.is_some() => {
                return Err("MULTI calls can not be nested".into());
            }
            ConnectionCommand::Multi => self.transaction = Some(Transaction::default()),
            ConnectionCommand::Discard => {
                self.transaction.take().ok_or("DISCARD without MULTI")?;
                self.watched.clear();
            }
            ConnectionCommand::Watch if self.transaction.is_some() => {
                return Err("WATCH inside MULTI is not allowed".into());
            }
            ConnectionCommand::Watch => {
                self.watched.extend(words[1..].iter().map(|key| WatchedKey {
                    db: ctx.db,
                    key: Bytes::copy_from_slice(key),
                    version: dataset.watch_version(ctx.db, key, ctx.now_ms),
                }));
            }
            ConnectionCommand::Unwatch => self.watched.clear(),
            ConnectionCommand::Exec => return self.exec(others, dataset, ctx),
        }
        Ok(OK)
    }

    fn exec(
        &mut self,
        others: &mut impl ServerCommands,
        dataset: &mut Dataset,
        ctx: &mut Context,
    ) -> Outcome {
        let transaction = self.transaction.take().ok_or("EXEC without MULTI")?;
        let watched = core::mem::take(&mut self.watched);
        let commands = transaction.commands()?;
        let watched = watched.iter().map(|one| (one.db, &one.key[..], one.version));
        if dataset.has_any_changed(watched, ctx.now_ms) {
            return Ok(Reply::NoList);
        }
        let replies = commands.iter().map(|words| {
            let found = find(others, words);
            let done = found.and_then(|command| self.execute(command, others, dataset, ctx, words));
            done.unwrap_or_else(Reply::Fault)
        });
        Ok(Reply::List(replies.collect()))
    }
}
