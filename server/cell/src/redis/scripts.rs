//! Replication of Lua scripts.
//!
//! A client sends a script once, and then calls it by hash with `EVALSHA`. So each script is written to the Raft log,
//! to make it available to future leaders.

use bytes::Bytes;
use rumormill_redis::reply;

use super::client::Client;
use super::errors::read_error;
use crate::cell::Cell;
use crate::cell::request::Freshness;
use crate::command::Command;

impl Client<'_> {
    /// Replicates the script in a command before the command goes to the leader. A script too long for the log is
    /// cached only by the leader.
    pub(super) async fn replicate_script(
        &self,
        command: &str,
        words: &[Bytes],
    ) -> Result<(), reply::Fault> {
        let script = match command {
            "eval" | "eval_ro" => Some(words[1].clone()),
            "script|load" => Some(words[2].clone()),
            "script|flush" => None,
            _ => return Ok(()),
        };
        self.check_redis_supported().await.map_err(read_error)?;
        let handle = &self.shared.handle;
        if let Some(script) = script.clone() {
            let is_known = move |cell: &Cell| cell.state().data().scripts.has(&script);
            if handle.read(Freshness::Local, None, is_known).await.map_err(read_error)? {
                return Ok(());
            }
        }
        // Copied, because a slice would keep the whole receive buffer in memory.
        let store = Command::StoreScript(script.map(|script| Bytes::copy_from_slice(&script)));
        if store.check().is_ok() {
            handle.write(store, None).await.map_err(read_error)?;
        }
        Ok(())
    }
}
