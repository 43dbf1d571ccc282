//! Runs a command for its exit status and its output.

use std::io;
use std::pin::pin;
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::process::Child;
use tokio::time::{sleep, timeout};

use super::Group;
use super::running::running;

/// Maximum time to wait for the end of the output after the command has ended. Only a daemon that the command has
/// started can keep the pipes open for longer.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(100);
/// Maximum time for which a command's process group outlives the command. A daemon that the command has started with
/// `setsid daemon &` may not have left the group yet.
const DETACH_TIMEOUT: Duration = Duration::from_millis(100);
/// Interval at which the group is checked during that time.
const DETACH_INTERVAL: Duration = Duration::from_millis(5);

/// The process group of a running command, which is killed when this value is dropped.
struct RunningGroup(u32);

impl RunningGroup {
    fn start(mut command: Command) -> io::Result<(Child, Self)> {
        let mut running = running();
        let groups = running.as_mut().ok_or_else(|| io::Error::other("the program is exiting"))?;
        Group::request_for(crate::program::withhold_keys(&mut command));
        let child = tokio::process::Command::from(command).kill_on_drop(true).spawn()?;
        let id = child.id().ok_or_else(|| io::Error::other("the command has no process id"))?;
        groups.insert(id);
        Ok((child, Self(id)))
    }

    /// Kills the processes that stay in the group after the command has exited.
    async fn end(self) {
        let emptied = async {
            while !Group(self.0).is_empty() {
                sleep(DETACH_INTERVAL).await;
            }
        };
        let _ = timeout(DETACH_TIMEOUT, emptied).await;
    }
}

impl Drop for RunningGroup {
    fn drop(&mut self) {
        Group(self.0).kill();
        if let Some(groups) = &mut *running() {
            groups.remove(&self.0);
        }
    }
}

/// Runs a command without input. Returns its exit status, and the first `len_max` bytes of both its standard output and
/// its standard error.
///
/// The command's child processes are killed when the command ends, or when the future is dropped, as at a timeout.
///
/// # Errors
///
/// If the command cannot be started or awaited.
pub async fn capture_output(
    mut command: Command,
    len_max: u64,
) -> io::Result<(ExitStatus, Vec<u8>)> {
    super::signals::keep_exit_statuses();
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let (mut child, group) = RunningGroup::start(command)?;
    let (stdout, stderr) = (child.stdout.take(), child.stderr.take());
    let (mut out, mut err) = (Vec::new(), Vec::new());
    let status = {
        let mut reading = pin!(async {
            let out = read_start(stdout, len_max, &mut out);
            // The exit status counts even if the output cannot be read.
            let _ = tokio::join!(out, read_start(stderr, len_max, &mut err));
        });
        tokio::select! {
            () = &mut reading => {
                let status = child.wait().await?;
                group.end().await;
                status
            }
            status = child.wait() => {
                // A process in the background would keep the pipes open.
                group.end().await;
                let _ = timeout(DRAIN_TIMEOUT, reading).await;
                status?
            }
        }
    };
    out.append(&mut err);
    Ok((status, out))
}

/// Appends the first `len_max` bytes of a pipe to `start`. Reads the rest too, so that the command does not block.
async fn read_start(
    pipe: Option<impl AsyncRead + Unpin>,
    len_max: u64,
    start: &mut Vec<u8>,
) -> io::Result<()> {
    let Some(mut pipe) = pipe else { return Ok(()) };
    tokio::io::copy(&mut (&mut pipe).take(len_max), start).await?;
    tokio::io::copy(&mut pipe, &mut tokio::io::sink()).await.map(drop)
}
