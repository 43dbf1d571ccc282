//! Child processes on this host. They communicate over standard input and output, and end together with their owner,
//! even if the owner is killed.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::mpsc::Sender;
use std::time::Duration;

use rumormill_mio::Clock;

use super::job::Job;
use super::key::GossipKey;
use super::lines::{self, LineReader, ReadLine};
use crate::control::{self, NodeCommand, NodeReport};

/// Timeout for children to exit by themselves after their standard input was closed.
const EXIT_TIMEOUT: Duration = Duration::from_secs(2);
/// Number of bytes at the end of an error file that are searched for the last line.
const LAST_WORDS_LEN_MAX: u64 = 4 << 10;

/// Output of a child.
#[derive(Debug)]
pub(crate) enum ChildOutput {
    /// A report.
    Report(NodeReport),
    /// A line that is not a report, shortened.
    Gibberish(String),
    /// End of the output, with the last line of the child's errors.
    Ended(String),
}

/// Output of a child, with its origin.
#[derive(Debug)]
pub(crate) struct ChildEvent {
    /// Generation of the child. Output of an earlier generation may arrive late and is ignored.
    pub(crate) generation: u64,
    /// Index of the child within its generation.
    pub(crate) index: usize,
    /// Received output.
    pub(crate) output: ChildOutput,
}

/// A running child process.
#[derive(Debug)]
struct ChildProcess {
    process: Child,
    /// Standard input of the child. Closing the pipe tells the child to exit.
    orders: Option<ChildStdin>,
    errors: PathBuf,
}

/// Child processes started from one program.
#[derive(Debug)]
pub(crate) struct Children<E> {
    program: PathBuf,
    dir: PathBuf,
    /// Flags that every child gets after the arguments of its job.
    flags: &'static [&'static str],
    generation: u64,
    processes: BTreeMap<usize, ChildProcess>,
    events: Sender<E>,
    clock: Clock,
}

impl<E: From<ChildEvent> + Send + 'static> Children<E> {
    /// Creates an empty set of children. They will be processes of `program` with their files in `dir`. Their output
    /// goes to `events` and carries the `generation`.
    pub(crate) fn new(program: &Path, dir: &Path, generation: u64, events: Sender<E>) -> Self {
        let (program, dir) = (program.to_owned(), dir.to_owned());
        let (processes, clock) = (BTreeMap::new(), Clock::start());
        Self { program, dir, flags: &[], generation, processes, events, clock }
    }

    /// Passes these flags to every child that is started from now on.
    pub(crate) const fn with_flags(mut self, flags: &'static [&'static str]) -> Self {
        self.flags = flags;
        self
    }

    /// Returns whether a child with this index exists.
    pub(crate) fn has(&self, index: usize) -> bool {
        self.processes.contains_key(&index)
    }

    /// Starts a child process, with its standard error in `NAME.err`. The child encrypts its gossip with `key`.
    ///
    /// # Errors
    ///
    /// Error of the operating system.
    pub(crate) fn spawn(
        &mut self,
        index: usize,
        job: &Job,
        bind: IpAddr,
        key: Option<&GossipKey>,
    ) -> io::Result<()> {
        let errors = self.dir.join(format!("{}.err", job.name()));
        let mut arguments = job.arguments(bind, &self.dir);
        arguments.extend(self.flags.iter().map(Into::into));
        arguments.extend(key.map(|_| "--read-key".into()));
        let mut process = start(&self.program, &arguments, &errors)?;
        if let Some(stdout) = process.stdout.take() {
            self.listen(index, stdout, errors.clone());
        }
        let mut orders = process.stdin.take();
        if let Some((orders, key)) = orders.as_mut().zip(key) {
            // A broken pipe means that the child has exited, which the end of its output reports.
            let _ = orders.write_all(&control::line(key));
        }
        self.processes.insert(index, ChildProcess { process, orders, errors });
        Ok(())
    }

    /// Sends a command to a child. If the child has exited, the end of its output reports so.
    pub(crate) fn order(&mut self, index: usize, order: &NodeCommand) {
        let orders = self.processes.get_mut(&index).and_then(|child| child.orders.as_mut());
        if let Some(orders) = orders {
            // A broken pipe means that the child has exited.
            let _ = orders.write_all(&control::line(order)).and_then(|()| orders.flush());
        }
    }

    /// Kills a child. The end of its output reports the exit as usual.
    pub(crate) fn kill(&mut self, index: usize) {
        if let Some(child) = self.processes.get_mut(&index) {
            // The child may have exited by itself.
            let _ = child.process.kill();
        }
    }

    fn listen(&self, index: usize, stdout: ChildStdout, errors: PathBuf) {
        let (generation, events) = (self.generation, self.events.clone());
        std::thread::spawn(move || {
            let mut lines = LineReader::new(stdout, control::LINE_LEN_MAX);
            loop {
                let output = match lines.next() {
                    ReadLine::Text(line) => match serde_json::from_str(line) {
                        Ok(report) => ChildOutput::Report(report),
                        Err(_) => ChildOutput::Gibberish(lines.quote()),
                    },
                    ReadLine::Invalid => ChildOutput::Gibberish(lines.quote()),
                    ReadLine::End => ChildOutput::Ended(last_words(&errors)),
                };
                let is_last = !matches!(output, ChildOutput::Report(_));
                if events.send(ChildEvent { generation, index, output }.into()).is_err() || is_last
                {
                    return;
                }
            }
        });
    }
}

impl<E> Drop for Children<E> {
    /// Ends all children, first by closing their input, then by killing them. Touches only processes that were started
    /// here.
    fn drop(&mut self) {
        for child in self.processes.values_mut() {
            child.orders = None;
        }
        let deadline = self.clock.now() + EXIT_TIMEOUT;
        for child in self.processes.values_mut() {
            let left = deadline.saturating_since(self.clock.now());
            end(&mut child.process, left);
            remove_if_empty(&child.errors);
        }
    }
}

/// Waits for a child to exit, and kills the process after the timeout.
pub(crate) fn end(process: &mut Child, timeout: Duration) {
    let clock = Clock::start();
    let deadline = clock.now() + timeout;
    while matches!(process.try_wait(), Ok(None)) {
        if clock.now() >= deadline {
            let _ = process.kill();
            let _ = process.wait();
            return;
        }
        std::thread::sleep(Duration::from_millis(2));
    }
}

/// Starts a process that communicates over pipes. Standard error goes to a file, which cannot block the process as a
/// full pipe could.
pub(crate) fn start(program: &Path, arguments: &[OsString], errors: &Path) -> io::Result<Child> {
    let mut command = Command::new(program);
    kv_terminal::program::withhold_keys(&mut command)
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(File::create(errors)?);
    #[cfg(unix)]
    {
        use std::os::unix::process::CommandExt as _;
        // Ctrl-C at the terminal goes to the coordinator only. The others exit when it closes their input.
        command.process_group(0);
    }
    command.spawn()
}

/// Last line of a child's errors, or a text in its place.
fn last_words(errors: &Path) -> String {
    last_line(errors).unwrap_or_else(|| "it did not say why".to_owned())
}

/// Last non-empty line of an error file.
pub(crate) fn last_line(errors: &Path) -> Option<String> {
    let tail = tail(errors).ok()?;
    let last = tail.lines().rev().find(|line| !line.trim().is_empty())?;
    Some(lines::words(last))
}

fn tail(path: &Path) -> io::Result<String> {
    let mut file = File::open(path)?;
    let len = file.metadata()?.len();
    file.seek(SeekFrom::Start(len.saturating_sub(LAST_WORDS_LEN_MAX)))?;
    let mut bytes = Vec::new();
    file.take(LAST_WORDS_LEN_MAX).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Removes an error file if it is empty.
pub(crate) fn remove_if_empty(errors: &Path) {
    if std::fs::metadata(errors).is_ok_and(|errors| errors.len() == 0) {
        let _ = std::fs::remove_file(errors);
    }
}
