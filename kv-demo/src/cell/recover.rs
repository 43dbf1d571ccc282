//! `kv-demo cell recover`: founds a new cell from the data of the last remaining server.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::path::Path;

use kv_common::escape::shell_word;
use kv_terminal::terminal::escape;
use rumormill_coord::serve::{Survivor, SurvivorError};
use thiserror::Error;

use crate::cell::backup::describe_keys;

/// Reason why no new cell was founded: one line that names the fix.
#[derive(Debug, Error)]
pub(crate) enum RecoverError {
    /// The server's data cannot be used.
    #[error(transparent)]
    Survivor(#[from] SurvivorError),
    /// The server is the only one of its cell, and can simply be started.
    #[error("this server is the only one of its cell: simply start it again")]
    Alone,
    /// The other servers were not declared lost.
    #[error(
        "this server has {}, and its last entry is {index} of term {term}. It needs a majority of its cell, whose other servers are: {others}. If these are gone for good, or if you rename their --data-dir before they start again, \
         then add --lost {}", describe_keys(*keys, *redis_keys), shell_word(others)
    )]
    NotLost {
        /// Number of keys on this server.
        keys: usize,
        /// Number of keys of Redis' clients.
        redis_keys: usize,
        /// Index of the last log entry.
        index: u64,
        /// Term of the last log entry.
        term: u64,
        /// Names of the other servers.
        others: String,
    },
    /// The output cannot be written.
    #[error("the output cannot be written: {0}")]
    Output(#[from] io::Error),
}

/// Founds a new cell from the data of a stopped server. `lost` must list all other servers of the old cell,
/// as a confirmation that they will not come back.
///
/// # Errors
///
/// [`RecoverError`]; the data is then unchanged.
pub(crate) fn recover(
    folder: &Path,
    lost: &[String],
    out: &mut impl Write,
) -> Result<(), RecoverError> {
    let survivor = Survivor::open(folder)?;
    let remains = survivor.remains();
    let others: BTreeSet<_> =
        remains.others().map(|(_, name)| escape(&name).into_owned()).collect();
    // A server that has lost a part of its log cannot serve alone.
    if others.is_empty() && !remains.has_loss() {
        return Err(RecoverError::Alone);
    }
    if remains.has_loss() {
        writeln!(out, "the disk of this server may lack entries that it had acknowledged")?;
    }
    let keys = remains.state().keys(b"").count();
    let redis_keys = remains.redis_keys();
    if !others.iter().eq(lost.iter().collect::<BTreeSet<_>>()) {
        let (term, index) = remains.last_entry();
        let others = others.into_iter().collect::<Vec<_>>().join(",");
        return Err(RecoverError::NotLost { keys, redis_keys, index, term, others });
    }
    let sessions = remains.state().sessions().count();
    let old = survivor.found()?;
    Ok(writeln!(
        out,
        "a new cell has the {} and {sessions} sessions of this server: start it as before, and then others with an \
         empty --data-dir and --join\nthe old file is now {}",
        describe_keys(keys, redis_keys),
        old.display()
    )?)
}
