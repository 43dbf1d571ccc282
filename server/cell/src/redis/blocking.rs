//! Executes blocking Redis commands, such as `BLPOP`, and `CLIENT UNBLOCK`.
//!
//! The server keeps reading from the socket while a client is blocked, so that it notices a disconnect. Any further
//! commands from the client are buffered until the blocking command has finished.
//!
//! A disconnect needs care. Suppose that client A waits in `BLPOP jobs 0` and then disconnects. The server must cancel
//! the command, or the next job would be popped for A and lost. However, A may only have half-closed its connection and
//! still be reading. If a job was popped just before the cancellation, A must receive that job.

use core::pin::pin;

use bytes::Bytes;
use rumormill_redis::data::resolve_last_ids;
use rumormill_redis::reply::{Fault, Reply};
use rumormill_redis::words::{number, option};
use tokio::time::timeout;

use super::client::Client;
use super::errors::{read_error, reply_lost, write_error};
use crate::command::{BatchStep, End};
use crate::serve::REQUEST_TIMEOUT;

impl Client<'_> {
    /// Executes a blocking command, waits for its result, and appends the reply to the session's output.
    ///
    /// `words` holds the command's name and arguments.
    pub(super) async fn run_blocking(&mut self, is_read_only: bool, words: &[Bytes]) {
        if let Err(fault) = self.check_redis_supported().await {
            return self.reply(Err(read_error(fault)));
        }
        let words = if is_read_only {
            match self.read_dataset().await {
                Ok((dataset, now_ms)) => resolve_last_ids(&dataset, self.session.db, now_ms, words),
                Err(fault) => return self.reply(Err(read_error(fault))),
            }
        } else {
            words.to_vec()
        };
        // The arguments are slices of the receive buffer. We copy them, so that a long wait does not keep that whole
        // buffer in memory.
        let words: Vec<_> = words.iter().map(|word| Bytes::copy_from_slice(word)).collect();
        self.connection.in_flight_len = words.iter().map(Bytes::len).sum();
        self.connection.update_memory(&mut self.session);
        let batch = self.batch(vec![BatchStep::Run(words)]);
        let (handle, id) = (&self.shared.handle, self.session.client);
        self.session.is_blocked = true;
        self.record_activity();
        let mut command = pin!(handle.run_blocking(id, batch));
        let result = if let Some(result) = self.wait_for(&mut command).await {
            result
        } else {
            // The connection has ended during the wait. A blocked session counts as aborted as soon as its input ends.
            // If the session no longer counts as aborted once it is unblocked, then only its input has ended, and the
            // client may still read a reply.
            let was_aborted = self.session.is_aborted();
            (self.session.is_blocked, self.session.is_over) = (false, true);
            let may_read = was_aborted && !self.session.is_aborted();
            // Cancel the command, so that no element is popped for a client that may be gone. We can ignore a failure
            // to cancel: it means that this server has stopped, which the Raft leader detects by itself. If the client
            // may still read, we also wait for the command's result, because an element may already have been popped.
            tokio::select! {
                biased;
                result = &mut command, if may_read => result,
                _ = handle.unblock(id, End::Timeout) => {
                    if !may_read {
                        return;
                    }
                    let Ok(result) = timeout(REQUEST_TIMEOUT, command).await else { return };
                    result
                }
            }
        };
        (self.session.is_blocked, self.connection.in_flight_len) = (false, 0);
        match result.map_err(write_error).and_then(|reply| reply.open().ok_or_else(reply_lost)) {
            Ok((_, encoded)) => self.session.reply_encoded(&encoded),
            Err(fault) => self.reply(Err(fault)),
        }
        self.connection.update_memory(&mut self.session);
    }

    /// Executes `CLIENT UNBLOCK`. The command can only unblock clients that are connected to this server.
    pub(super) async fn unblock(&self, words: &[Bytes]) -> Result<Reply, Fault> {
        let client = u64::try_from(number(&words[2])?).unwrap_or_default();
        let end = match words.get(3).map(option).as_deref() {
            None | Some("TIMEOUT") => End::Timeout,
            Some("ERROR") => End::Error,
            _ => return Err("CLIENT UNBLOCK reason should be TIMEOUT or ERROR".into()),
        };
        let was_blocked = self.shared.handle.unblock(client, end).await.map_err(read_error)?;
        Ok(Reply::Number(was_blocked.into()))
    }
}
