//! Blocking commands, such as `BLPOP`. The connection's I/O continues meanwhile; further commands are buffered.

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
        // Copied, because slices would keep the whole receive buffer in memory.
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
            // A blocked session is also aborted by the mere end of its input, so this tells whether it may still read.
            let was_aborted = self.session.is_aborted();
            (self.session.is_blocked, self.session.is_over) = (false, true);
            let may_read = was_aborted && !self.session.is_aborted();
            // The client may be gone, so no later element may be popped for it. If this server has stopped, the leader
            // notices by itself. But a client that has only half-closed must receive an element that is already popped.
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

    /// `CLIENT UNBLOCK`, for clients of this server.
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
