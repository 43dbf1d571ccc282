//! `MULTI`, `EXEC` and `WATCH`: executing commands at once, queuing, and aborting.

use bytes::Bytes;

use super::Session;
use crate::commands::{Command, CommandHandler, CommandKind};
use crate::reply::{Fault, OK, Reply};
use crate::transaction::{Transaction, WatchedKey};

impl Session {
    /// Decides whether to execute a command now. After `MULTI`, commands are queued until `EXEC`, and a refused command
    /// aborts the transaction.
    ///
    /// # Errors
    ///
    /// The reply to a command that is not executed now.
    pub fn admit<'a, R: CommandHandler>(
        &mut self,
        found: Result<&'a Command<R>, Fault>,
        words: &[Bytes],
    ) -> Result<&'a Command<R>, Reply> {
        self.connection.last_command = found.as_ref().ok().map(|command| command.name);
        let command = match found {
            Ok(command) => command,
            Err(fault) if words.first().is_some_and(|name| name.eq_ignore_ascii_case(b"exec")) => {
                // There is nothing to wait for any more.
                self.transaction = None;
                self.unwatch();
                return Err(Reply::Fault(fault.aborted()));
            }
            Err(fault) => {
                self.transaction.iter_mut().for_each(Transaction::abort);
                return Err(Reply::Fault(fault));
            }
        };
        match &mut self.transaction {
            Some(transaction) if command.run.refusal().is_some() => transaction.abort(),
            Some(transaction) if command.kind != CommandKind::Transaction => {
                return Err(transaction.add(words).unwrap_or_else(Reply::Fault));
            }
            _ => {}
        }
        Ok(command)
    }

    /// Returns whether commands are kept until `EXEC`.
    #[must_use]
    pub const fn is_in_transaction(&self) -> bool {
        self.transaction.is_some()
    }

    /// Begins a transaction.
    ///
    /// # Errors
    ///
    /// A transaction has begun already, and continues.
    pub(super) fn multi(&mut self) -> Result<Reply, Fault> {
        if self.transaction.is_some() {
            return Err("MULTI calls can not be nested".into());
        }
        self.transaction = Some(Transaction::default());
        Ok(OK)
    }

    /// Ends the transaction without executing any command.
    ///
    /// # Errors
    ///
    /// There is none.
    pub(super) fn discard(&mut self) -> Result<Reply, Fault> {
        self.transaction.take().ok_or("DISCARD without MULTI")?;
        Ok(self.unwatch())
    }

    /// Ends the transaction. Returns the watched keys, and the commands for `EXEC` to execute if none of these keys has
    /// changed.
    ///
    /// # Errors
    ///
    /// There is no transaction, or the transaction was aborted.
    pub fn exec(&mut self) -> Result<(Vec<WatchedKey>, Vec<Vec<Bytes>>), Fault> {
        let transaction = self.transaction.take().ok_or("EXEC without MULTI")?;
        let (has_failed_to_watch, watched) = (self.has_failed_to_watch, self.watched.take());
        self.unwatch();
        let commands = transaction.commands()?;
        if has_failed_to_watch {
            return Err(Fault::from("WATCH was refused").aborted());
        }
        Ok((watched, commands))
    }

    /// Executes `WATCH`. `version` returns a number for each key that differs after the next change, if the server has
    /// current data.
    ///
    /// # Errors
    ///
    /// The keys cannot be watched. The next transaction will fail as well.
    pub fn watch<V: Fn(&Bytes) -> u64>(
        &mut self,
        words: &[Bytes],
        version: Result<V, Fault>,
    ) -> Result<Reply, Fault> {
        if self.transaction.is_some() {
            return Err("WATCH inside MULTI is not allowed".into());
        }
        let watched = version.and_then(|version| self.watched.add(self.db, &words[1..], version));
        self.has_failed_to_watch |= watched.is_err();
        watched.map(|()| OK)
    }

    /// Returns whether the client watches any key.
    #[must_use]
    pub fn is_watching(&self) -> bool {
        self.watched.bytes() > 0
    }

    /// Forgets all watched keys.
    pub(super) fn unwatch(&mut self) -> Reply {
        self.watched.take();
        self.has_failed_to_watch = false;
        OK
    }
}
