//! `kv-demo agent`: starts and stops the processes of an experiment on its host. The coordinator starts the agent and
//! communicates over its standard input and output.
//!
//! An agent listens on no port, runs no program but itself, and writes files only to a temporary folder of its own.
//! When its input ends or stays silent, the agent exits with all its children.
//!
//! ```text
//! standard input ─► reader ─┐  (answers pings at once)     ┌─► writer ─► standard output
//! children's reports ───────┴─► one queue ─► the agent ────┘
//! ```

pub(crate) mod activity;
pub(crate) mod children;
pub(crate) mod job;
pub(crate) mod key;
pub(crate) mod lines;
mod outbox;
pub(crate) mod protocol;
pub(crate) mod temp_dir;
mod traces;

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;

use kv_terminal::signals;
use kv_thesis::wall;
use thiserror::Error;

use activity::ActivityTimer;
use children::{ChildEvent, ChildOutput, Children};
use job::{Job, trace_path};
use key::GossipKey;
use lines::{LineReader, ReadLine};
use outbox::Outbox;
use protocol::{
    AgentMessage, CHILDREN_MAX, COORDINATOR_SILENT_MAX, CoordinatorMessage, LINE_LEN_MAX, PROTOCOL,
    VERSION,
};
use traces::TraceUpload;

/// Interval between checks that the coordinator is still active.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Shorter interval while traces wait for space in the outbox.
const LOOK_EVERY_BUSY: Duration = Duration::from_millis(5);

/// Reason why an agent ended, other than a closed input. One line.
#[derive(Debug, Error)]
pub(crate) enum AgentError {
    /// The temporary folder could not be created.
    #[error("{}: the folder for traces cannot be created ({source}): set TMPDIR to one that can be written", path.display())]
    Folder {
        /// Path of the folder.
        path: PathBuf,
        /// Error of the operating system.
        source: io::Error,
    },
    /// A thread, a signal handler or the path of this program was not available.
    #[error("the system refused to {what}: {reason}")]
    System {
        /// Attempted action.
        what: &'static str,
        /// Error of the operating system.
        reason: String,
    },
    /// The coordinator has been silent for too long.
    #[error("no message from the coordinator for {seconds} s: ended with all children")]
    Silent {
        /// Duration of the silence.
        seconds: u64,
    },
    /// The coordinator does not read the output of the agent.
    #[error("the coordinator does not read the output: ended with all children")]
    Unread,
}

/// Serves one coordinator on standard input and output until the input is closed.
///
/// # Errors
///
/// [`AgentError`]. All children have exited in this case, too.
pub(crate) fn run() -> Result<(), AgentError> {
    let system =
        |what| move |error: io::Error| AgentError::System { what, reason: error.to_string() };
    let program = std::env::current_exe().map_err(system("tell where this program is"))?;
    let temp_dir =
        temp_dir::create().map_err(|(path, source)| AgentError::Folder { path, source })?;
    let outbox = Outbox::open(io::stdout()).map_err(system("start a thread"))?;
    outbox.send(&AgentMessage::Hello { version: VERSION.to_owned(), protocol: PROTOCOL })?;
    let (event_sender, events) = channel();
    let on_signal = event_sender.clone();
    signals::on_stop(move |_| drop(on_signal.send(AgentEvent::HungUp)))
        .map_err(system("handle signals"))?;
    let activity = ActivityTimer::default();
    let reader = Reader {
        event_sender: event_sender.clone(),
        outbox: outbox.clone(),
        activity: activity.clone(),
    };
    std::thread::Builder::new()
        .name("input".to_owned())
        .spawn(move || reader.read())
        .map_err(system("start a thread"))?;
    let children = Children::new(&program, temp_dir.path(), 0, event_sender.clone());
    let agent = Agent {
        program,
        temp_dir,
        children,
        generation: 0,
        numbers: BTreeMap::new(),
        outbox,
        activity,
        event_sender,
    };
    agent.serve(&events)
}

/// Input of the agent's main loop.
#[derive(Debug)]
enum AgentEvent {
    /// A message from the coordinator.
    Message(CoordinatorMessage),
    /// A line from the coordinator that this version does not understand.
    Unparsed(String),
    /// Output of a child.
    Child(ChildEvent),
    /// The input was closed, or a signal has arrived: the agent should exit.
    HungUp,
}

impl From<ChildEvent> for AgentEvent {
    fn from(event: ChildEvent) -> Self {
        Self::Child(event)
    }
}

/// Reads messages of the coordinator on a thread of its own, so that nothing delays the answer to a ping.
struct Reader {
    event_sender: Sender<AgentEvent>,
    outbox: Outbox,
    activity: ActivityTimer,
}

impl Reader {
    fn read(&self) {
        let mut lines = LineReader::new(io::stdin(), LINE_LEN_MAX);
        loop {
            let event = match lines.next() {
                ReadLine::Text(line) => match serde_json::from_str(line) {
                    Ok(CoordinatorMessage::Ping { t }) => {
                        self.activity.note();
                        self.outbox.pong(t, wall().0);
                        continue;
                    }
                    Ok(message) => AgentEvent::Message(message),
                    Err(error) => AgentEvent::Unparsed(format!("{error} in `{}`", lines.quote())),
                },
                ReadLine::Invalid => AgentEvent::Unparsed(format!("`{}`", lines.quote())),
                ReadLine::End => AgentEvent::HungUp,
            };
            self.activity.note();
            let is_last = matches!(event, AgentEvent::HungUp);
            if self.event_sender.send(event).is_err() || is_last {
                return;
            }
        }
    }
}

/// State of the agent. `children` is declared before `temp_dir`, because the children must exit before their folder is
/// removed.
struct Agent {
    program: PathBuf,
    children: Children<AgentEvent>,
    /// Number of times that all children were dismissed. Late output of earlier generations is ignored.
    generation: u64,
    /// Node numbers of the children by index.
    numbers: BTreeMap<usize, u32>,
    temp_dir: tempfile::TempDir,
    outbox: Outbox,
    activity: ActivityTimer,
    event_sender: Sender<AgentEvent>,
}

impl Agent {
    fn serve(mut self, events: &Receiver<AgentEvent>) -> Result<(), AgentError> {
        let mut traces = TraceUpload::default();
        loop {
            let wait = if traces.is_empty() { LOOK_EVERY } else { LOOK_EVERY_BUSY };
            match events.recv_timeout(wait) {
                Ok(AgentEvent::Message(CoordinatorMessage::Traces)) => traces = self.traces(),
                Ok(AgentEvent::Message(message)) => self.execute(message)?,
                Ok(AgentEvent::Unparsed(line)) => {
                    self.refuse(format!("unknown message:  {line}"))?;
                }
                Ok(AgentEvent::Child(event)) if event.generation == self.generation => {
                    self.forward(event)?;
                }
                Ok(AgentEvent::Child(_)) | Err(RecvTimeoutError::Timeout) => {}
                Ok(AgentEvent::HungUp) | Err(RecvTimeoutError::Disconnected) => return Ok(()),
            }
            traces.send_some(&self.outbox)?;
            if self.activity.silence() > COORDINATOR_SILENT_MAX {
                return Err(AgentError::Silent { seconds: COORDINATOR_SILENT_MAX.as_secs() });
            }
        }
    }

    fn execute(&mut self, message: CoordinatorMessage) -> Result<(), AgentError> {
        match message {
            // The reader has answered the ping, and the main loop sends the traces.
            CoordinatorMessage::Ping { .. } | CoordinatorMessage::Traces => Ok(()),
            CoordinatorMessage::Spawn { index, bind, job, key } => {
                match self.spawn(index, bind, &job, key.as_ref()) {
                    Ok(()) => Ok(()),
                    Err(reason) => self.refuse(format!("{} was not started: {reason}", job.name())),
                }
            }
            CoordinatorMessage::Order { index, order } => {
                self.children.order(index, &order);
                Ok(())
            }
            CoordinatorMessage::Kill { index } => {
                self.children.kill(index);
                Ok(())
            }
            CoordinatorMessage::Dismiss => {
                self.generation += 1;
                self.numbers.clear();
                // Dropping the former children ends them.
                self.children = Children::new(
                    &self.program,
                    self.temp_dir.path(),
                    self.generation,
                    self.event_sender.clone(),
                );
                temp_dir::clear(self.temp_dir.path());
                self.outbox.send(&AgentMessage::Dismissed)
            }
        }
    }

    fn spawn(
        &mut self,
        index: usize,
        bind: IpAddr,
        job: &Job,
        key: Option<&GossipKey>,
    ) -> Result<(), String> {
        if index >= CHILDREN_MAX {
            return Err(format!("its index {index} is not below {CHILDREN_MAX}"));
        }
        if self.children.has(index) {
            return Err(format!("its index {index} is taken"));
        }
        self.children.spawn(index, job, bind, key).map_err(|error| error.to_string())?;
        self.numbers.insert(index, job.number);
        Ok(())
    }

    fn forward(&mut self, ChildEvent { index, output, .. }: ChildEvent) -> Result<(), AgentError> {
        self.outbox.send(&match output {
            ChildOutput::Report(report) => AgentMessage::Report { index, report },
            ChildOutput::Gibberish(line) => AgentMessage::Gibberish { index, line },
            ChildOutput::Ended(last_words) => AgentMessage::Ended { index, last_words },
        })
    }

    fn traces(&self) -> TraceUpload {
        let path = |&number| trace_path(self.temp_dir.path(), number);
        TraceUpload::new(self.numbers.iter().map(|(&index, number)| (index, path(number))))
    }

    fn refuse(&self, reason: String) -> Result<(), AgentError> {
        self.outbox.send(&AgentMessage::Refused { reason })
    }
}
