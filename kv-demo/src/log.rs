//! Logging to standard error, and shutdown when nobody reads the log any more.

use std::io::{self, Write};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use kv_common::escape::hide_passwords;
use kv_common::log_output::LogOutput;
use kv_config::server_options::{LogFormat, LogLevel};
use kv_terminal::program::Renaming;
use kv_terminal::terminal::escape;
use tracing::Level;
use tracing_subscriber::Layer as _;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

/// Whether standard error has become a log in JSON.
static IS_JSON: AtomicBool = AtomicBool::new(false);

/// Standard error of a process that logs. `None` if the system has refused the thread that writes it.
static OUTPUT: OnceLock<Option<LogOutput>> = OnceLock::new();

/// Returns standard error. Once the log has started, a stalled reader cannot block the writer.
fn output() -> Renaming<Box<dyn Write>> {
    match OUTPUT.get() {
        Some(Some(output)) => Renaming(Box::new(output.clone())),
        _ => Renaming(Box::new(io::stderr())),
    }
}

/// Reports the error with which the program exits.
pub(crate) fn report_error(error: &str) {
    report_lines([error]);
}

/// Reports an error that has several lines. A line break within one of these lines is escaped.
pub(crate) fn report_lines<'a>(lines: impl IntoIterator<Item = &'a str>) {
    let lines: Vec<_> = lines.into_iter().map(hide_passwords).collect();
    // A line of plain text would break the parser of a log in JSON.
    if IS_JSON.load(Ordering::Relaxed) && tracing::enabled!(Level::ERROR) {
        return tracing::error!("{}", lines.join("\n"));
    }
    // Errors quote files, flags and messages of other nodes, so they are escaped.
    let lines: Vec<_> = lines.iter().map(|line| escape(line)).collect();
    let _ = output().write_all(format!("kv-demo: {}\n", lines.join("\n")).as_bytes());
}

/// Waits briefly until the log is written. Call this before the process exits.
pub(crate) fn flush() {
    let _ = output().flush();
}

/// Starts logging from the level of `--log`. Without the flag, `RUST_LOG` may hold a filter, such as `warn` or
/// `info,rumormill=debug`; otherwise the `default` applies.
pub(crate) fn init(flag: Option<LogLevel>, default: LogLevel, format: Option<LogFormat>) {
    let level = match flag.unwrap_or(default) {
        LogLevel::Off => LevelFilter::OFF,
        LogLevel::Error => LevelFilter::ERROR,
        LogLevel::Warn => LevelFilter::WARN,
        LogLevel::Info => LevelFilter::INFO,
        LogLevel::Debug => LevelFilter::DEBUG,
        LogLevel::Trace => LevelFilter::TRACE,
    };
    // `kv_demo=debug` is meant for the node, which logs as the crate `kv_node`.
    let filter = std::env::var("RUST_LOG").map(|filter| filter.replace("kv_demo", "kv_node"));
    // An empty variable, as templates leave them, would hide all but errors.
    let filter = filter.ok().filter(|filter| flag.is_none() && !filter.trim().is_empty());
    let filter = filter.and_then(|filter| filter.parse::<Targets>().ok());
    OUTPUT.get_or_init(|| LogOutput::start(io::stderr()).ok());
    let lines = tracing_subscriber::fmt::layer().with_writer(output);
    // Otherwise the logger reports its own write errors to the closed pipe, and panics.
    let lines = lines.log_internal_errors(false);
    let is_json = format == Some(LogFormat::Json);
    IS_JSON.store(is_json, Ordering::Relaxed);
    let lines = if is_json { lines.json().flatten_event(true).boxed() } else { lines.boxed() };
    let filter = filter.unwrap_or_else(|| Targets::new().with_default(level));
    let filter = if is_json { filter } else { hide_start_record(filter) };
    tracing_subscriber::registry().with(lines).with(filter).init();
}

/// Shows the library's record "node starts" only at the debug level, because the first lines of a node or a server give
/// the same name and addresses. A filter that names the record's target is obeyed.
fn hide_start_record(filter: Targets) -> Targets {
    const TARGET: &str = "rumormill_net::bound";
    let is_shown = |level| filter.would_enable(TARGET, &level);
    if is_shown(Level::INFO) && !is_shown(Level::DEBUG) && filter.iter().all(|it| it.0 != TARGET) {
        filter.with_target(TARGET, Level::WARN)
    } else {
        filter
    }
}

/// Makes the node leave the cluster and stop when the reader of its log closes the pipe, as `head` does.
/// Otherwise the node would keep running unnoticed.
#[cfg(unix)]
pub(crate) fn stop_with_reader() {
    use std::fs::File;
    use std::io;
    use std::os::fd::AsFd as _;
    use std::os::unix::fs::FileTypeExt as _;

    use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

    // Other kinds of files, such as the socket of the system's journal, may become readable again.
    let Ok(log) = io::stderr().as_fd().try_clone_to_owned().map(File::from) else { return };
    if !log.metadata().is_ok_and(|about| about.file_type().is_fifo()) {
        return;
    }
    let watch = move || {
        // With no requested events, this only waits for the other end to close.
        let mut ends = [PollFd::new(log.as_fd(), PollFlags::empty())];
        while poll(&mut ends, PollTimeout::NONE) == Err(nix::errno::Errno::EINTR) {}
        kv_terminal::signals::request_stop();
    };
    // Without this thread, the node simply keeps running.
    let _ = std::thread::Builder::new().name("log".to_owned()).spawn(watch);
}

/// Only Unix ends a process whose reader has gone.
#[cfg(not(unix))]
pub(crate) const fn stop_with_reader() {}
