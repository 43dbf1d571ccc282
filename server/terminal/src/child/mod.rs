//! Child processes that run a user's command: those of `lock`, `run`, `watch --exec` and script checks.
//!
//! A command should behave as it does when a shell starts it. `lock` and `run` are *wrappers*, like `env` or `nice`.
//! Their command stays in the caller's process group, so the terminal treats the command, a pager behind it and a script
//! around it as one job. A wrapper forwards the signals that only the wrapper has received, and ends as its command did.
//!
//! Handlers and checks have a time limit instead. Each gets a process group of its own, which can be killed as a whole.
//!
//! | file | contents |
//! |---|---|
//! | `job.rs` | starts a command, waits for it, and ends it |
//! | `signals.rs` | receives the signals that are meant for a command, and exits as a command did |
//! | `witness.rs` | tells a signal to the whole process group from a signal to the wrapper alone (Linux) |
//! | `group.rs` | the process group of a command that has its own |
//! | `terminal.rs` | lends the terminal to such a group for a prompt |
//! | `capture.rs` | runs a command for its output |
//! | `running.rs` | kills such commands when this process exits |
//! | `descendants.rs` | finds the processes that have left a command's group, and inspects groups (Linux) |
//! | `helper.rs` | helper processes that clean up after a killed wrapper (Linux) |

mod capture;
#[cfg(target_os = "linux")]
mod descendants;
mod group;
#[cfg(target_os = "linux")]
pub mod helper;
mod job;
mod running;
mod signals;
#[cfg(unix)]
mod terminal;
mod witness;

pub use capture::capture_output;
#[cfg(target_os = "linux")]
pub use descendants::is_orphaned;
pub use group::Group;
pub use job::{Job, KILL_AFTER, POLL_INTERVAL};
pub use running::kill_captured_commands;
#[cfg(target_os = "linux")]
pub use signals::BlockedSignals;
pub use signals::{Signal, exit_as, intercept_signals, on_signal};
pub use witness::Witness;
