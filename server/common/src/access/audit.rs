//! The audit log: one line for each change and each refusal.
//!
//! A thread of its own writes the lines, because a slow disk must not stop an event loop, which would make the other
//! members suspect this one. If the disk falls too far behind or fails, lines are lost. The next line that can be
//! written then says how many are missing, and the server's log has an error.
//!
//! Anybody can cause a refusal, so refusals without a valid token have a budget of bytes. Beyond that budget they are
//! only counted. Otherwise a stranger could fill the disk, or crowd the lines about tokens out of the backlog.

use core::fmt::Write as _;
use core::net::{IpAddr, SocketAddr};
use core::sync::atomic::{AtomicU64, Ordering};
use core::time::Duration;
use std::fs::OpenOptions;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::UNIX_EPOCH;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use kv_basics::owner::name_owner;
use rumormill_net::wall_clock;
use tokio::time::Instant;

use crate::escape::escape_with;
use crate::metrics::Metrics;

/// The path that stands for standard output.
const STDOUT: &str = "-";
/// Maximum size of the lines that wait for the disk, in bytes.
const BACKLOG_MAX: usize = 16 << 20;
/// Maximum length of a key or an operation in a line, in bytes. Clients choose both, so longer ones are truncated.
const FIELD_LEN_MAX: usize = 1024;
/// Pause after each write, during which further lines gather for the next write.
const WRITE_PAUSE: Duration = Duration::from_millis(10);
/// Pause after a failed write.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Maximum time for which an exiting server waits for the disk.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);
/// Bytes of refusals without a valid token that may be written at once. That is more than a thousand usual lines.
const STRANGER_BURST: usize = 256 << 10;
/// Bytes by which that budget grows each second. That is about seven usual lines, or 84 MiB a day.
const STRANGER_BYTES_PER_SECOND: usize = 1 << 10;

/// Number of lines that this process has lost, because the disk was too slow or has failed.
static LOST_LINES: AtomicU64 = AtomicU64::new(0);
/// Number of refusals without a valid token that this process has only counted.
static SUPPRESSED_LINES: AtomicU64 = AtomicU64::new(0);

/// Number of requests that this process has refused.
static REFUSALS: AtomicU64 = AtomicU64::new(0);

/// Counts a decision, and writes it to the audit log if there is one.
pub(super) fn record(log: Option<&AuditLog>, record: &Record<'_>) {
    if matches!(record.outcome, Outcome::Denied) {
        REFUSALS.fetch_add(1, Ordering::Relaxed);
    }
    if let Some(log) = log {
        log.write(record);
    }
}

/// Adds the metrics about refusals, and about lines that are missing from the log.
pub(super) fn add_metrics(metrics: &mut Metrics) {
    let help =
        "Requests and Redis commands that were refused for lack of a secret or a permission.";
    metrics.add("access_refusals_total", help, REFUSALS.load(Ordering::Relaxed));
    let help =
        "Lines of the audit log that were lost, because its disk was too slow or had failed.";
    metrics.add("audit_lines_lost_total", help, LOST_LINES.load(Ordering::Relaxed));
    let help = "Refusals without a valid token that exceeded their budget in the audit log, and were only counted.";
    metrics.add("audit_lines_suppressed_total", help, SUPPRESSED_LINES.load(Ordering::Relaxed));
}

/// The budget for refusals without a valid token: a token bucket of bytes.
#[derive(Debug)]
struct StrangerBudget {
    /// Bytes that were written and not yet refilled. The last line may overdraw the budget.
    used: usize,
    refilled_at: Instant,
    /// Number of suppressed refusals that the log has not reported yet.
    suppressed: u64,
}

impl StrangerBudget {
    /// Returns whether another line may be written. Otherwise counts the line as suppressed.
    fn admit(&mut self, now: Instant) -> bool {
        let seconds = now.saturating_duration_since(self.refilled_at).as_secs();
        self.refilled_at += Duration::from_secs(seconds);
        let refill = usize::try_from(seconds)
            .unwrap_or(usize::MAX)
            .saturating_mul(STRANGER_BYTES_PER_SECOND);
        self.used = self.used.saturating_sub(refill);
        if self.used >= STRANGER_BURST {
            self.suppressed += 1;
            SUPPRESSED_LINES.fetch_add(1, Ordering::Relaxed);
        }
        self.used < STRANGER_BURST
    }
}

/// Format of the lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuditFormat {
    /// Pairs of the form `name="value"`.
    Text,
    /// One JSON object per line.
    Json,
}

/// The decision about a request. An allowed change may still fail later, as a compare-and-set does.
#[derive(Clone, Copy, Debug)]
pub(super) enum Outcome {
    Allowed,
    Denied,
}

/// The content of a line.
#[derive(Debug)]
pub(super) struct Record<'a> {
    pub(super) outcome: Outcome,
    pub(super) token: Option<&'a str>,
    pub(super) addr: Option<SocketAddr>,
    pub(super) forwarded_for: &'a [IpAddr],
    pub(super) operation: &'a str,
    pub(super) key: Option<&'a [u8]>,
}

/// An open audit log.
#[derive(Debug)]
pub struct AuditLog {
    format: AuditFormat,
    pub(super) is_stdout: bool,
    strangers: Mutex<StrangerBudget>,
    shared: Arc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    backlog: Mutex<Backlog>,
    changed: Condvar,
}

/// The work that waits for the writing thread.
#[derive(Debug, Default)]
struct Backlog {
    lines: String,
    lost: usize,
    must_reopen: bool,
    state: WriterState,
}

#[derive(Debug, Default, PartialEq, Eq)]
enum WriterState {
    #[default]
    Idle,
    Writing,
    Closed,
}

impl Backlog {
    const fn has_work(&self) -> bool {
        !self.lines.is_empty() || self.lost > 0 || self.must_reopen
    }
}

impl Shared {
    fn backlog(&self) -> MutexGuard<'_, Backlog> {
        self.backlog.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes the backlog, and wakes the writing thread if it waits.
    fn update(&self, change: impl FnOnce(&mut Backlog)) {
        let mut backlog = self.backlog();
        let was_idle = !backlog.has_work();
        change(&mut backlog);
        if was_idle {
            self.changed.notify_all();
        }
    }
}

type Output = Box<dyn Write + Send>;

impl AuditLog {
    /// Opens a file for appending, which only its owner may read if it is new. The path `-` is standard output.
    ///
    /// # Errors
    ///
    /// If the file cannot be opened, or the writing thread cannot be started.
    pub fn open(path: &Path, format: AuditFormat) -> io::Result<Self> {
        Self::start(open_output(path)?, path, format)
    }

    fn start(output: Output, path: &Path, format: AuditFormat) -> io::Result<Self> {
        let shared = Arc::<Shared>::default();
        let writer = Writer { output, path: path.to_owned(), format, shared: Arc::clone(&shared) };
        std::thread::Builder::new().name("audit".to_owned()).spawn(move || writer.run())?;
        let strangers =
            Mutex::new(StrangerBudget { used: 0, refilled_at: Instant::now(), suppressed: 0 });
        Ok(Self { format, is_stdout: is_stdout(path), strangers, shared })
    }

    pub(super) fn write(&self, record: &Record<'_>) {
        if record.token.is_some() || matches!(record.outcome, Outcome::Allowed) {
            return self.append(&format_record(self.format, wall_clock(), record));
        }
        let mut budget = self.strangers();
        if budget.admit(Instant::now()) {
            self.report_suppressed(&mut budget);
            let line = format_record(self.format, wall_clock(), record);
            budget.used += line.len();
            self.append(&line);
        }
    }

    fn strangers(&self) -> MutexGuard<'_, StrangerBudget> {
        self.strangers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes a line with the number of refusals that were only counted, if there are any.
    fn report_suppressed(&self, budget: &mut StrangerBudget) {
        let suppressed = core::mem::take(&mut budget.suppressed);
        if suppressed > 0 {
            let fields = [("outcome", "suppressed"), ("lines", &suppressed.to_string())];
            self.append(&format_line(self.format, wall_clock(), &fields));
        }
    }

    fn append(&self, line: &str) {
        self.shared.update(|backlog| {
            if backlog.lines.len() + line.len() > BACKLOG_MAX {
                backlog.lost += 1;
                LOST_LINES.fetch_add(1, Ordering::Relaxed);
            } else {
                backlog.lines.push_str(line);
            }
        });
    }

    /// Opens the file anew before the next write, because a tool such as logrotate may have moved it away.
    pub(super) fn request_reopen(&self) {
        self.shared.update(|backlog| backlog.must_reopen = true);
    }

    pub(super) fn flush(&self) {
        self.report_suppressed(&mut self.strangers());
        let is_busy =
            |backlog: &mut Backlog| backlog.has_work() || backlog.state == WriterState::Writing;
        let waited =
            self.shared.changed.wait_timeout_while(self.shared.backlog(), FLUSH_TIMEOUT, is_busy);
        if waited.unwrap_or_else(PoisonError::into_inner).1.timed_out() {
            tracing::error!("the last lines of the audit log could not be written in time");
        }
    }
}

impl Drop for AuditLog {
    fn drop(&mut self) {
        self.shared.update(|backlog| backlog.state = WriterState::Closed);
    }
}

fn is_stdout(path: &Path) -> bool {
    path == Path::new(STDOUT) || kv_basics::descriptor::is_standard_output(path)
}

fn open_output(path: &Path) -> io::Result<Output> {
    if is_stdout(path) {
        return Ok(Box::new(io::stdout()));
    }
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let file = options.create(true).append(true).open(path);
    Ok(Box::new(file.map_err(|error| name_owner(path, error))?))
}

struct Writer {
    output: Output,
    path: PathBuf,
    format: AuditFormat,
    shared: Arc<Shared>,
}

impl Writer {
    fn run(mut self) {
        // A failed write may have ended in the middle of a line.
        let mut separator = "";
        while let Some(Backlog { mut lines, lost, must_reopen, .. }) = self.take_backlog() {
            if must_reopen {
                self.reopen();
            }
            let count = lines.lines().count();
            if lost > 0 {
                tracing::error!(
                    lost,
                    "the audit log has lost lines: its disk is too slow or has failed"
                );
                let fields = [("outcome", "lost"), ("lines", &lost.to_string())];
                lines.push_str(&format_line(self.format, wall_clock(), &fields));
            }
            lines.insert_str(0, separator);
            let written =
                self.output.write_all(lines.as_bytes()).and_then(|()| self.output.flush());
            if let Err(error) = &written {
                LOST_LINES.fetch_add(count as u64, Ordering::Relaxed);
                tracing::error!(%error, path = %self.path.display(), "the audit log cannot be written");
            }
            separator = if written.is_ok() { "" } else { "\n" };
            self.finish_write(if written.is_ok() { 0 } else { count + lost });
            std::thread::sleep(if written.is_ok() { WRITE_PAUSE } else { RETRY_PAUSE });
        }
    }

    /// Waits for work and takes all of it. Returns `None` once the log has been dropped.
    fn take_backlog(&self) -> Option<Backlog> {
        let is_idle =
            |backlog: &mut Backlog| !backlog.has_work() && backlog.state != WriterState::Closed;
        let backlog = self.shared.changed.wait_while(self.shared.backlog(), is_idle);
        let mut backlog = backlog.unwrap_or_else(PoisonError::into_inner);
        let next = Backlog { state: WriterState::Writing, ..Backlog::default() };
        (backlog.state != WriterState::Closed).then(|| core::mem::replace(&mut *backlog, next))
    }

    fn finish_write(&self, lost: usize) {
        let mut backlog = self.shared.backlog();
        backlog.lost += lost;
        if backlog.state == WriterState::Writing {
            backlog.state = WriterState::Idle;
        }
        self.shared.changed.notify_all();
    }

    fn reopen(&mut self) {
        match open_output(&self.path) {
            Ok(output) => self.output = output,
            Err(error) => {
                let path = self.path.display();
                tracing::error!(%error, %path, "the audit log cannot be reopened, and stays in its previous file");
            }
        }
    }
}

fn format_record(format: AuditFormat, time: Duration, record: &Record<'_>) -> String {
    let outcome = match record.outcome {
        Outcome::Allowed => "allowed",
        Outcome::Denied => "denied",
    };
    let client =
        record.addr.map(|addr| SocketAddr::new(addr.ip().to_canonical(), addr.port()).to_string());
    let hops: Vec<_> = record.forwarded_for.iter().map(IpAddr::to_string).collect();
    let hops = hops.join(", ");
    let mut fields = vec![("outcome", outcome)];
    fields.extend(record.token.map(|token| ("token", token)));
    fields.extend(client.as_deref().map(|client| ("client", client)));
    fields.extend((!hops.is_empty()).then_some(("forwarded_for", &*hops)));
    fields.push(("operation", truncate(record.operation)));
    let encoded;
    if let Some(key) = record.key {
        if let Ok(text) = str::from_utf8(key) {
            fields.push(("key", truncate(text)));
        } else {
            encoded = BASE64_STANDARD.encode(&key[..key.len().min(FIELD_LEN_MAX)]);
            fields.push(("key_base64", &encoded));
        }
        fields.extend((key.len() > FIELD_LEN_MAX).then_some(("truncated", "true")));
    }
    format_line(format, time, &fields)
}

fn truncate(text: &str) -> &str {
    let end = (0..=text.len().min(FIELD_LEN_MAX)).rfind(|&end| text.is_char_boundary(end));
    &text[..end.unwrap_or(0)]
}

/// Formats a line. Both formats quote values as JSON strings, so that a client cannot forge a line with its key.
fn format_line(format: AuditFormat, time: Duration, fields: &[(&str, &str)]) -> String {
    let time = humantime::format_rfc3339_micros(UNIX_EPOCH + time);
    let mut line = match format {
        AuditFormat::Text => format!("{time}"),
        AuditFormat::Json => format!("{{\"timestamp\":\"{time}\""),
    };
    for (name, value) in fields {
        let value = serde_json::Value::from(*value).to_string();
        let value = escape_with(&value, |escaped, special| {
            let _ = write!(escaped, "\\u{:04x}", u32::from(special));
        });
        let _ = match format {
            AuditFormat::Text => write!(line, " {name}={value}"),
            AuditFormat::Json => write!(line, ",\"{name}\":{value}"),
        };
    }
    line + if format == AuditFormat::Json { "}\n" } else { "\n" }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

    use serde_json::{Value, json};

    use super::*;

    fn record(key: &[u8]) -> Record<'_> {
        let addr = "[::ffff:192.0.2.1]:4000".parse().ok();
        Record {
            outcome: Outcome::Denied,
            token: Some("billing"),
            addr,
            forwarded_for: &[],
            operation: "SET",
            key: Some(key),
        }
    }

    fn line(format: AuditFormat, key: &[u8]) -> String {
        format_record(format, Duration::ZERO, &record(key))
    }

    #[test]
    fn a_key_cannot_forge_a_line_or_a_field() {
        let key = "a\" outcome=\"allowed\"\n\u{1b}[2J\u{2028}";
        assert_eq!(
            line(AuditFormat::Text, key.as_bytes()),
            "1970-01-01T00:00:00.000000Z outcome=\"denied\" token=\"billing\" client=\"192.0.2.1:4000\" \
             operation=\"SET\" key=\"a\\\" outcome=\\\"allowed\\\"\\n\\u001b[2J\\u2028\"\n"
        );
        let expected = json!({
            "timestamp": "1970-01-01T00:00:00.000000Z", "outcome": "denied", "token": "billing",
            "client": "192.0.2.1:4000", "operation": "SET", "key": key,
        });
        assert_eq!(line(AuditFormat::Json, key.as_bytes()).parse::<Value>().unwrap(), expected);
    }

    #[test]
    fn binary_keys_are_encoded_and_long_keys_are_truncated() {
        assert!(line(AuditFormat::Text, b"\xff\0").ends_with(" key_base64=\"/wA=\"\n"));
        let long: Value = line(AuditFormat::Json, "€".repeat(1000).as_bytes()).parse().unwrap();
        assert_eq!((&long["key"], &long["truncated"]), (&json!("€".repeat(341)), &json!("true")));
    }

    /// A disk that takes a write only when the test receives it, and that fails as often as it is told to.
    struct Disk(SyncSender<String>, usize);

    impl Write for Disk {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            if self.1 > 0 {
                self.1 -= 1;
                return Err(io::ErrorKind::StorageFull.into());
            }
            self.0.send(String::from_utf8(bytes.to_vec()).unwrap()).unwrap();
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn log_on_disk(failures: usize) -> (AuditLog, Receiver<String>) {
        let (sender, writes) = sync_channel(0);
        let disk = Box::new(Disk(sender, failures));
        (AuditLog::start(disk, Path::new("audit.log"), AuditFormat::Json).unwrap(), writes)
    }

    /// Reads until `total` lines are accounted for. Returns how many of them were reported as lost.
    fn count_lost(writes: &Receiver<String>, total: usize) -> usize {
        let (mut written, mut lost) = (0, 0);
        while written + lost < total {
            let text = writes.recv_timeout(Duration::from_secs(60)).unwrap();
            for line in text.lines().filter(|line| !line.is_empty()) {
                match line.parse::<Value>().unwrap()["lines"].as_str() {
                    Some(count) => lost += count.parse::<usize>().unwrap(),
                    None => written += 1,
                }
            }
        }
        assert_eq!(written + lost, total);
        lost
    }

    #[test]
    fn a_stalled_disk_blocks_no_client_and_lost_lines_are_counted() {
        let (log, writes) = log_on_disk(0);
        // The stalled write and the backlog can each hold up to `BACKLOG_MAX`.
        let total = 2 * BACKLOG_MAX / FIELD_LEN_MAX;
        (0..total).for_each(|_| log.write(&record(&[b'k'; FIELD_LEN_MAX])));
        assert!(count_lost(&writes, total) > 0);
    }

    #[test]
    fn lines_that_a_full_disk_refused_are_counted_once_it_has_room() {
        let (log, writes) = log_on_disk(1);
        log.write(&record(b"a"));
        assert_eq!(count_lost(&writes, 1), 1);
    }
}
