//! Connection from the coordinator to one agent: the process of the launcher, a thread that writes and pings, and a
//! thread that reads and measures the clock offset.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kv_thesis::wall;
use rumormill_mio::Clock;
use thiserror::Error;

use super::clock::{ClockOffset, OffsetEstimator, PingExchange};
use super::hosts::Host;
use crate::agent::activity::ActivityTimer;
use crate::agent::children;
use crate::agent::lines::{self, LineReader, ReadLine};
use crate::agent::protocol::{
    AgentMessage, CoordinatorMessage, LINE_LEN_MAX, PING_EVERY, PROTOCOL, VERSION,
};
use crate::control;

/// Number of pings in a burst. With several, at least one is likely to meet both hosts idle.
const BURST: u32 = 8;
/// Interval between the pings of a burst.
const BURST_EVERY: Duration = Duration::from_millis(50);
/// Maximum number of unhandled bytes per host: all output of its nodes while a large cluster starts. Above this limit
/// the host has to wait.
const WAITING_MAX: usize = 16 << 20;
/// Memory of a waiting line in addition to its bytes.
const LINE_COST: usize = 64;
/// Maximum wait for the error message of a launcher whose agent has ended.
const LAST_WORDS_WAIT: Duration = Duration::from_millis(500);

/// Failure of a host, in one line.
#[derive(Debug, Error)]
#[error("host {host}: {trouble}")]
pub struct HostError {
    /// Name of the host.
    pub host: String,
    /// Cause.
    pub trouble: HostTrouble,
}

/// Cause of a failure.
#[derive(Debug, Error)]
pub enum HostTrouble {
    /// The launcher could not be started.
    #[error("the launcher `{program}` cannot be started ({reason})")]
    NoLauncher {
        /// Program of the launcher.
        program: String,
        /// Error of the operating system.
        reason: String,
    },
    /// The launcher exited before an agent said hello.
    #[error("could not be reached: {last_words}")]
    Unreachable {
        /// Last line of the launcher's errors.
        last_words: String,
    },
    /// The launcher runs, but no agent said hello before the timeout.
    #[error(
        "could not be reached in {seconds} s: try the launcher by hand; it must ask for nothing"
    )]
    NoHello {
        /// Timeout in seconds.
        seconds: u64,
    },
    /// The output does not come from an agent.
    #[error(
        "sent `{line}` instead of an agent's hello: the launcher must start `kv-demo agent`, and the \
         host must print nothing of its own"
    )]
    NotAnAgent {
        /// Beginning of the output.
        line: String,
    },
    /// The agent has another version, which may measure differently.
    #[error(
        "has kv-demo {theirs} (protocol {their_protocol}), and this is {VERSION} (protocol \
         {PROTOCOL}): install the same on both"
    )]
    OtherVersion {
        /// Version of the agent's program.
        theirs: String,
        /// Version of the agent's protocol.
        their_protocol: u32,
    },
    /// The agent has been silent for too long.
    #[error("no answer for {seconds} s: the connection is lost")]
    Silent {
        /// Duration of the silence.
        seconds: u64,
    },
    /// The agent has ended.
    #[error("its agent has ended: {last_words}")]
    Ended {
        /// Last line of the launcher's errors.
        last_words: String,
    },
    /// The output of the agent could not be decoded.
    #[error("its agent sent an invalid line: `{line}`")]
    Gibberish {
        /// Beginning of the output.
        line: String,
    },
    /// The agent could not execute a message.
    #[error("its agent failed:  {reason}")]
    Refused {
        /// Reason given by the agent.
        reason: String,
    },
    /// No ping was answered.
    #[error("its clock offset is unknown: it answered no ping")]
    NoClock,
}

/// Received line of an agent, with its memory usage until handled.
#[derive(Debug)]
pub(super) struct ReceivedLine {
    /// Index of the host.
    pub(super) host: usize,
    pub(super) output: AgentOutput,
    cost: usize,
}

/// Decoded line of an agent.
#[derive(Debug)]
pub(super) enum AgentOutput {
    /// A valid message.
    Message(AgentMessage),
    /// Beginning of an invalid line.
    Gibberish(String),
    /// End of the output.
    End,
}

/// State shared with the reading thread.
#[derive(Debug)]
struct LinkState {
    activity: ActivityTimer,
    offset: Mutex<OffsetEstimator>,
    /// Number of bytes received and not yet handled.
    waiting: AtomicUsize,
    is_hung_up: AtomicBool,
}

impl LinkState {
    /// Blocks while too many bytes are waiting.
    fn wait_for_room(&self) {
        let is_full = || self.waiting.load(Ordering::Relaxed) > WAITING_MAX;
        while is_full() && !self.is_hung_up.load(Ordering::Relaxed) {
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    fn offset(&self) -> MutexGuard<'_, OffsetEstimator> {
        self.offset.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Debug)]
enum WriterCommand {
    Message(CoordinatorMessage),
    /// Send several pings in quick succession.
    Burst,
}

/// Connection to one agent.
#[derive(Debug)]
pub(super) struct AgentLink {
    pub(super) host: Host,
    process: Child,
    errors: PathBuf,
    /// Standard input of the agent. Nothing is sent before the agent has said hello.
    stdin: Option<ChildStdin>,
    outgoing: Option<Sender<WriterCommand>>,
    shared: Arc<LinkState>,
}

impl AgentLink {
    /// Starts the launcher. All output of the agent goes to `sender` with the host's index.
    ///
    /// # Errors
    ///
    /// [`HostTrouble::NoLauncher`] if the launcher cannot be started.
    pub(super) fn launch(
        number: usize,
        host: Host,
        dir: &Path,
        sender: Sender<ReceivedLine>,
    ) -> Result<Self, HostError> {
        let errors = dir.join(format!("host-{}.err", number + 1));
        let program = Path::new(&host.command[0]);
        let started = children::start(program, &host.command[1..], &errors);
        let mut process = started.map_err(|error| HostError {
            host: host.name.clone(),
            trouble: HostTrouble::NoLauncher {
                program: program.display().to_string(),
                reason: error.to_string(),
            },
        })?;
        let shared = Arc::new(LinkState {
            activity: ActivityTimer::default(),
            offset: Mutex::default(),
            waiting: AtomicUsize::new(0),
            is_hung_up: AtomicBool::new(false),
        });
        if let Some(stdout) = process.stdout.take() {
            let shared = Arc::clone(&shared);
            std::thread::spawn(move || read(number, stdout, &shared, &sender));
        }
        let stdin = process.stdin.take();
        Ok(Self { host, process, errors, stdin, outgoing: None, shared })
    }

    /// Checks the agent's hello, and starts the writing thread.
    ///
    /// # Errors
    ///
    /// [`HostError`] if the line is not a valid hello.
    pub(super) fn greet(&mut self, output: AgentOutput) -> Result<(), HostError> {
        match output {
            AgentOutput::Message(AgentMessage::Hello { version, protocol })
                if (version.as_str(), protocol) == (VERSION, PROTOCOL) =>
            {
                let (outgoing, commands) = channel();
                if let Some(stdin) = self.stdin.take() {
                    std::thread::spawn(move || write(stdin, &commands));
                }
                self.outgoing = Some(outgoing);
                Ok(())
            }
            AgentOutput::Message(AgentMessage::Hello { version, protocol: their_protocol }) => {
                let theirs = lines::words(&version);
                Err(self.trouble(HostTrouble::OtherVersion { theirs, their_protocol }))
            }
            AgentOutput::Message(_) => {
                let line = "a message before its hello".to_owned();
                Err(self.trouble(HostTrouble::NotAnAgent { line }))
            }
            AgentOutput::Gibberish(line) => Err(self.trouble(HostTrouble::NotAnAgent { line })),
            AgentOutput::End => {
                let last_words = self.last_words();
                Err(self.trouble(HostTrouble::Unreachable { last_words }))
            }
        }
    }

    /// Releases the memory of a message, and returns its contents.
    pub(super) fn take(&self, line: ReceivedLine) -> AgentOutput {
        self.shared.waiting.fetch_sub(line.cost, Ordering::Relaxed);
        line.output
    }

    /// Returns whether the agent has said hello.
    pub(super) const fn is_up(&self) -> bool {
        self.outgoing.is_some()
    }

    /// Sends a message to the agent. If the agent is gone, its output ends or falls silent.
    pub(super) fn send(&self, message: CoordinatorMessage) {
        self.put(WriterCommand::Message(message));
    }

    /// Restarts the measurement of the clock offset.
    pub(super) fn forget_clock(&self) {
        self.shared.offset().forget();
        self.ping();
    }

    /// Sends a burst of pings.
    pub(super) fn ping(&self) {
        self.put(WriterCommand::Burst);
    }

    /// Best clock offset since the measurement was restarted.
    pub(super) fn clock(&self) -> Option<ClockOffset> {
        self.shared.offset().best()
    }

    /// Time since the agent last sent anything.
    pub(super) fn silence(&self) -> Duration {
        self.shared.activity.silence()
    }

    /// Builds the error for an agent that has ended.
    pub(super) fn ended(&mut self) -> HostError {
        let last_words = self.last_words();
        self.trouble(HostTrouble::Ended { last_words })
    }

    pub(super) fn trouble(&self, trouble: HostTrouble) -> HostError {
        HostError { host: self.host.name.clone(), trouble }
    }

    /// Disconnects the agent by closing its input. The launcher exits after the agent.
    pub(super) fn hang_up(&mut self) {
        self.stdin = None;
        self.outgoing = None;
        self.shared.is_hung_up.store(true, Ordering::Relaxed);
    }

    /// Waits for the launcher to exit, and kills it after the timeout.
    pub(super) fn end(&mut self, timeout: Duration) {
        children::end(&mut self.process, timeout);
        children::remove_if_empty(&self.errors);
    }

    fn put(&self, outgoing: WriterCommand) {
        if let Some(sender) = &self.outgoing {
            // Sending fails if the pipe is closed, which the reader notices and reports.
            let _ = sender.send(outgoing);
        }
    }

    /// Last line of the launcher's errors, otherwise its exit status.
    fn last_words(&mut self) -> String {
        let clock = Clock::start();
        let deadline = clock.now() + LAST_WORDS_WAIT;
        let status = loop {
            match self.process.try_wait() {
                Ok(None) if clock.now() < deadline => std::thread::sleep(Duration::from_millis(2)),
                ended => break ended.ok().flatten(),
            }
        };
        children::last_line(&self.errors).unwrap_or_else(|| match status {
            Some(status) => format!("the launcher has ended ({status}) and did not say why"),
            None => "the launcher still runs and does not say why".to_owned(),
        })
    }
}

/// Writes messages until the link is closed. Sends a ping at regular intervals.
fn write(mut stdin: ChildStdin, commands: &Receiver<WriterCommand>) {
    let clock = Clock::start();
    let (mut burst, mut ping_at) = (BURST, clock.now());
    loop {
        let message = match commands.recv_timeout(ping_at.saturating_since(clock.now())) {
            Ok(WriterCommand::Message(message)) => message,
            Ok(WriterCommand::Burst) => {
                (burst, ping_at) = (BURST, clock.now());
                continue;
            }
            Err(RecvTimeoutError::Timeout) => {
                burst = burst.saturating_sub(1);
                ping_at = clock.now() + if burst > 0 { BURST_EVERY } else { PING_EVERY };
                CoordinatorMessage::Ping { t: wall().0 }
            }
            Err(RecvTimeoutError::Disconnected) => return,
        };
        if stdin.write_all(&control::line(&message)).and_then(|()| stdin.flush()).is_err() {
            return;
        }
    }
}

fn read(host: usize, stdout: ChildStdout, shared: &LinkState, sender: &Sender<ReceivedLine>) {
    let mut lines = LineReader::new(stdout, LINE_LEN_MAX);
    loop {
        let output = match lines.next() {
            ReadLine::Text(line) => match serde_json::from_str(line) {
                Ok(AgentMessage::Pong { ping, received, sent }) => {
                    let exchange = PingExchange { ping, received, sent, returned: wall().0 };
                    shared.offset().add(&exchange);
                    shared.activity.note();
                    continue;
                }
                Ok(message) => AgentOutput::Message(message),
                Err(_) => AgentOutput::Gibberish(lines.quote()),
            },
            ReadLine::Invalid => AgentOutput::Gibberish(lines.quote()),
            ReadLine::End => AgentOutput::End,
        };
        let (is_last, cost) = (!matches!(output, AgentOutput::Message(_)), lines.len() + LINE_COST);
        shared.wait_for_room();
        shared.waiting.fetch_add(cost, Ordering::Relaxed);
        shared.activity.note();
        if sender.send(ReceivedLine { host, output, cost }).is_err() || is_last {
            return;
        }
    }
}
