//! Protocol between the coordinator of an experiment and its agents: JSON lines over the agent's standard input and
//! output, over SSH or any other transport.
//!
//! ```text
//! coordinator ─► agent                            agent ─► coordinator
//!                                                 {"news":"hello","version":"0.3.0","protocol":5}
//! {"wish":"ping","t":170}                         {"news":"pong","ping":170,"received":…,"sent":…}
//! {"wish":"spawn","index":8,"bind":"192.0.2.2",…} {"news":"report","index":8,"report":{…}}
//! {"wish":"order","index":8,"order":{…}}          {"news":"ended","index":8,"last_words":"…"}
//! {"wish":"kill","index":9}                       {"news":"ended","index":9,"last_words":"…"}
//! {"wish":"traces"}                               {"news":"trace","index":8,"piece":"…"} …
//! {"wish":"dismiss"}                              {"news":"dismissed"}
//! ```
//!
//! The agent's first line is its hello. The form of that line never changes, so that any two versions can detect that
//! they differ. Both sides send something every second, and each gives up after a longer silence.
//!
//! TCP can take minutes to report a dead connection, so the coordinator and its agents use their own timeouts.

use std::net::IpAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::job::Job;
use super::key::GossipKey;
use crate::control::{NodeCommand, NodeReport};
use crate::topology::DIM_MAX;

/// Version of the protocol, increased with every incompatible change.
pub(crate) const PROTOCOL: u32 = 5;

/// Version of this program. Coordinator and agents measure together only if they run the same version.
pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Maximum length of a trace chunk in one line, in bytes.
pub(crate) const PIECE_LEN_MAX: usize = 32 << 10;

/// Maximum length of a line, in bytes: a chunk in which JSON escapes every byte with six, and the text around.
pub(crate) const LINE_LEN_MAX: usize = 6 * PIECE_LEN_MAX + (4 << 10);

/// Maximum number of children per agent: the nodes of the largest topology.
pub(crate) const CHILDREN_MAX: usize = 1 << DIM_MAX;

/// Interval between the coordinator's pings.
pub(crate) const PING_EVERY: Duration = Duration::from_secs(1);

/// Timeout after which a coordinator considers a silent agent lost.
pub(crate) const AGENT_SILENT_MAX: Duration = Duration::from_secs(10);

/// Timeout after which an agent exits with its children if the coordinator is silent. Longer than [`AGENT_SILENT_MAX`],
/// so that the side that is still connected can report the failure.
pub(crate) const COORDINATOR_SILENT_MAX: Duration = Duration::from_secs(15);

/// Message from the coordinator to an agent, one per line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "wish", rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) enum CoordinatorMessage {
    /// Request for the agent's time.
    Ping {
        /// Sending time in nanoseconds since the Unix epoch, by the coordinator's clock.
        t: u64,
    },
    /// Start a child.
    Spawn {
        /// Index of the child in the topology, its id from now on.
        index: usize,
        /// Address to bind and advertise.
        bind: IpAddr,
        /// Task of the child.
        job: Job,
        /// Key with which the child encrypts its gossip. This field comes last, because errors quote the start of a line.
        key: Option<GossipKey>,
    },
    /// Pass a command on to a child.
    Order {
        /// Index of the child.
        index: usize,
        /// Command to pass on.
        order: NodeCommand,
    },
    /// Kill a child.
    Kill {
        /// Index of the child.
        index: usize,
    },
    /// Send the traces of all children.
    Traces,
    /// End all children and forget them.
    Dismiss,
}

/// Message from an agent to the coordinator, one per line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "news", rename_all = "kebab-case")]
pub(crate) enum AgentMessage {
    /// First line: versions of the agent.
    Hello {
        /// Version of the program.
        version: String,
        /// Version of the protocol.
        protocol: u32,
    },
    /// Answer to a ping. All times are in nanoseconds since the Unix epoch.
    Pong {
        /// Sending time of the ping, copied.
        ping: u64,
        /// Time of arrival of the ping, by the agent's clock.
        received: u64,
        /// Time of departure of this answer, by the agent's clock.
        sent: u64,
    },
    /// Report of a child.
    Report {
        /// Index of the child.
        index: usize,
        /// Content of the report.
        report: NodeReport,
    },
    /// Invalid output of a child.
    Gibberish {
        /// Index of the child.
        index: usize,
        /// Beginning of the output.
        line: String,
    },
    /// Exit of a child.
    Ended {
        /// Index of the child.
        index: usize,
        /// Last line of its standard error.
        last_words: String,
    },
    /// Next chunk of a child's trace.
    Trace {
        /// Index of the child.
        index: usize,
        /// Text of at most [`PIECE_LEN_MAX`] bytes.
        piece: String,
    },
    /// All traces have been sent.
    TracesEnd,
    /// All children have exited. Later output belongs to new children.
    Dismissed,
    /// The agent could not execute a message.
    Refused {
        /// Reason in one line.
        reason: String,
    },
}

#[cfg(test)]
mod tests {
    use super::super::job::Task;
    use super::*;
    use crate::control;
    use crate::trace::TraceFormat;
    use kv_config::{Mode, Overrides, Preset};

    #[test]
    fn messages_have_these_json_lines() {
        let job = Job {
            number: 9,
            task: Task::Node {
                mode: Mode::Matching,
                preset: Preset::Thesis,
                overrides: Overrides { fanout: Some(2), ..Overrides::default() },
                trace_format: TraceFormat::Json,
            },
        };
        let spawn = CoordinatorMessage::Spawn {
            index: 8,
            bind: "192.0.2.2".parse().unwrap(),
            job,
            key: None,
        };
        let text = r#"{"wish":"spawn","index":8,"bind":"192.0.2.2","job":{"number":9,"task":{"do":"node","mode":"matching","preset":"thesis","overrides":{"fanout":2},"trace_format":"json"}}}"#;
        assert_eq!(serde_json::from_str::<CoordinatorMessage>(text).unwrap(), spawn);
        let again = serde_json::to_string(&spawn).unwrap();
        assert_eq!(serde_json::from_str::<CoordinatorMessage>(&again).unwrap(), spawn);
        let hello = AgentMessage::Hello { version: "0.1.0".into(), protocol: 2 };
        let text = r#"{"news":"hello","version":"0.1.0","protocol":2}"#;
        assert_eq!(serde_json::to_string(&hello).unwrap(), text);
        let report = AgentMessage::Report { index: 3, report: NodeReport::Live { members: 2 } };
        let text = r#"{"news":"report","index":3,"report":{"report":"live","members":2}}"#;
        assert_eq!(serde_json::from_str::<AgentMessage>(text).unwrap(), report);
    }

    #[test]
    fn the_hello_of_a_later_version_is_decoded_and_unknown_messages_are_not() {
        let hello = r#"{"news":"hello","version":"9.0.0","protocol":7,"more":[1]}"#;
        assert!(matches!(serde_json::from_str(hello), Ok(AgentMessage::Hello { protocol: 7, .. })));
        assert!(
            serde_json::from_str::<CoordinatorMessage>(r#"{"wish":"run","program":"sh"}"#).is_err()
        );
    }

    #[test]
    fn messages_cannot_name_a_program_a_path_or_a_flag() {
        let with = |field: &str| {
            let text = format!(
                r#"{{"wish":"spawn","index":0,"bind":"::1","job":{{"number":1,{field}"task":{{"do":"flood"}}}}}}"#
            );
            serde_json::from_str::<CoordinatorMessage>(&text)
        };
        assert!(with("").is_ok());
        for field in [r#""program":"sh","#, r#""arguments":["-c"],"#, r#""dir":"/etc","#] {
            assert!(with(field).is_err(), "{field}");
        }
    }

    #[test]
    fn the_longest_escaped_chunk_fits_a_line() {
        let piece = "\u{1}".repeat(PIECE_LEN_MAX);
        let worst = control::line(&AgentMessage::Trace { index: usize::MAX, piece });
        assert!(worst.len() <= LINE_LEN_MAX, "{}", worst.len());
    }
}
