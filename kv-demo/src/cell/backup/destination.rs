//! The destination of a backup, which is a file, a pipe or standard output. Backups of cells and of nodes share this code.

use std::io::{self, BufWriter, Read, Write};
use std::path::Path;

use kv_terminal::output_file::{self, Readers};
use kv_terminal::terminal::{escape_json, tell};
use serde_json::json;

use super::BackupError;

/// Returns whether a path stands for standard output, as `-`, `/dev/stdout` and `/dev/fd/1` do.
#[must_use]
pub(crate) fn is_standard_stream(path: &Path) -> bool {
    // A minimal container may lack the link `/dev/stdout`, and must not get a file of that name.
    path.as_os_str() == "-"
        || path.as_os_str() == "/dev/stdout"
        || output_file::is_standard_output(path)
}

/// Writes a backup. A file gets its name only when `write` has succeeded, so an earlier backup survives a failure.
pub(super) fn save(
    path: &Path,
    write: &mut dyn FnMut(&mut dyn Write) -> io::Result<()>,
) -> Result<(), BackupError> {
    let mut write_buffered = |out: &mut dyn Write| {
        let mut out = BufWriter::new(out);
        write(&mut out).and_then(|()| out.flush())
    };
    if is_standard_stream(path) {
        output_file::redirected_file(io::stdout()).inspect(output_file::make_private);
        return write_buffered(&mut io::stdout().lock()).map_err(BackupError::Incomplete);
    }
    output_file::replace(path, Readers::Owner, |file| write_buffered(file))
        .map_err(|reason| BackupError::NotWritten(path.to_owned(), reason))
}

/// Prints a line about a finished backup: on standard error if the backup itself has gone to standard output.
pub(super) fn report(path: &Path, line: &str, out: &mut dyn Write) -> io::Result<()> {
    if is_standard_stream(path) {
        tell(line);
        return Ok(());
    }
    writeln!(out, "{line}")
}

/// Returns the name of a destination for messages.
pub(super) fn describe(path: &Path) -> String {
    if is_standard_stream(path) { "standard output".to_owned() } else { path.display().to_string() }
}

/// Saves the backup that a node is sending, and prints its size.
///
/// # Errors
///
/// [`BackupError`], also if the download is cut off.
pub(crate) fn save_download(
    download: &mut dyn Read,
    path: &Path,
    is_json: bool,
    out: &mut dyn Write,
) -> Result<(), BackupError> {
    let mut len = 0;
    save(path, &mut |file| io::copy(download, file).map(|copied| len = copied))?;
    let line = if is_json {
        escape_json(&json!({ "file": path.to_string_lossy(), "bytes": len }).to_string()).into()
    } else {
        format!("the nodes' store is in {}: {len} bytes", describe(path))
    };
    Ok(report(path, &line, out)?)
}
