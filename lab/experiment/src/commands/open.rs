//! Opens a file in the program that the system uses for it.

use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use thiserror::Error;

/// Number and interval of checks whether the opener has failed. If it is still running afterwards, it has
/// probably become the browser, and is left alone.
const LOOKS: u32 = 30;
const BETWEEN_LOOKS: Duration = Duration::from_millis(100);

/// Reason why a file was not opened: one line that names the fix.
#[derive(Debug, Error)]
pub(crate) enum OpenError {
    /// The opener cannot be started.
    #[error("{opener} cannot be started ({reason}): open {} in a browser", file.display())]
    NotStarted { opener: &'static str, reason: io::Error, file: PathBuf },
    /// The opener failed.
    #[error("{opener} gave up ({status}): open {} in a browser", file.display())]
    GaveUp { opener: &'static str, status: ExitStatus, file: PathBuf },
}

/// Opens `file` with the system's default program.
///
/// # Errors
///
/// [`OpenError`], if the opener fails within three seconds.
pub(crate) fn open(file: &Path) -> Result<(), OpenError> {
    // A relative path that begins with a dash would be read as an option.
    let file = std::path::absolute(file).unwrap_or_else(|_| file.to_owned());
    let (opener, mut command) = command(&file);
    // The opener's output is not useful here.
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    let started = kv_terminal::program::withhold_keys(&mut command).spawn();
    let child =
        started.map_err(|reason| OpenError::NotStarted { opener, reason, file: file.clone() })?;
    match early_end(child) {
        Some(status) if !status.success() => Err(OpenError::GaveUp { opener, status, file }),
        _ => Ok(()),
    }
}

fn early_end(mut child: Child) -> Option<ExitStatus> {
    for _ in 0..LOOKS {
        if let Ok(Some(status)) = child.try_wait() {
            return Some(status);
        }
        std::thread::sleep(BETWEEN_LOOKS);
    }
    None
}

#[cfg(windows)]
fn command(file: &Path) -> (&'static str, Command) {
    use std::os::windows::process::CommandExt as _;
    let mut command = Command::new("cmd");
    // `start` takes its first quoted argument as a title. File names cannot contain quotes.
    command.raw_arg(format!("/c start \"\" \"{}\"", file.display()));
    ("cmd /c start", command)
}

#[cfg(not(windows))]
fn command(file: &Path) -> (&'static str, Command) {
    let opener = if cfg!(target_os = "macos") { "open" } else { "xdg-open" };
    let mut command = Command::new(opener);
    command.arg(file);
    (opener, command)
}
