//! Keeps a server down once it has found that it runs a second cell beside the real one.
//!
//! A supervisor restarts a server that has failed. The server would then elect itself and grant held locks again, until it
//! meets the other cell. It may never do so, because that cell replaces its missing voter.

use std::io::Write as _;
use std::path::Path;

use kv_common::storage::replace_private_file;

use super::ServeError;

/// Name of the file whose presence stops a server. Its content is only a note for the operator.
const FILE: &str = "second-cell";

/// Records in a data directory why its server must not start again.
pub(super) fn record(folder: &Path, reason: &ServeError) {
    if let Err(error) = replace_private_file(&folder.join(FILE), |file| writeln!(file, "{reason}"))
    {
        tracing::error!(%error, "cannot record that this server runs a second cell: do not let it restart");
    }
}

/// Refuses a data directory whose server has found that it runs a second cell.
///
/// # Errors
///
/// [`ServeError::WasSecondCell`].
pub fn check(folder: &Path) -> Result<(), ServeError> {
    let file = folder.join(FILE);
    if file.exists() { Err(ServeError::WasSecondCell(file)) } else { Ok(()) }
}
