//! Protocol between the coordinator of an experiment and its nodes: JSON lines over standard input and output. When its
//! standard input ends, the coordinator is gone, and the node exits: no process outlives an experiment.

use std::io::{self, Write as _};
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::trace::RumorTag;

/// Command from the coordinator to a node, one per line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "order", rename_all = "kebab-case")]
pub enum NodeCommand {
    /// Delay outgoing datagrams. Sent before the start, possibly in several parts.
    Delays {
        /// Delay per destination address, in microseconds.
        to: Vec<(SocketAddr, u64)>,
    },
    /// Start the protocol. Until now the node was silent, and its periodic actions count from here.
    Start {
        /// Addresses of the node's neighbours in the topology.
        neighbors: Vec<SocketAddr>,
        /// Member to join through. `None` for the first node.
        seed: Option<SocketAddr>,
        /// Interval of push/pulls until [`Settle`](Self::Settle), in milliseconds.
        push_pull_ms: u64,
        /// Factor of the retransmit limit of membership updates until [`Settle`](Self::Settle).
        retransmit_mult: u32,
    },
    /// Return to the parameters of the preset, because every node sees all others.
    Settle,
    /// Write a key, which broadcasts a message.
    Write {
        /// The key.
        key: String,
        /// The value.
        value: String,
    },
    /// Write the counters into the trace, because the measurement begins.
    Mark,
    /// Flood a numbered datagram along the links, once. Used for calibration only.
    Flood {
        /// Number of the round.
        round: u32,
    },
    /// Complete the trace and exit.
    Finish,
}

/// Report from a node to the coordinator, one per line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "report", rename_all = "kebab-case")]
pub enum NodeReport {
    /// The node has bound its ports.
    Bound {
        /// Source address of its datagrams, as seen by the others.
        gossip: SocketAddr,
    },
    /// Number of live members changed.
    Live {
        /// Live members as seen by the node, itself included.
        members: usize,
    },
    /// The node has its links and forwards datagrams. Used for calibration only.
    Linked,
    /// The node has returned to the parameters of the preset, and has no membership updates left to send.
    Settled,
    /// The node has written the key.
    Written,
    /// The node has received a rumour.
    Infected {
        /// Time of arrival in nanoseconds since the Unix epoch.
        t: u64,
        /// Id of the rumour.
        id: RumorTag,
    },
    /// The counters are in the trace.
    Marked,
    /// The node has flooded the datagram of a round.
    Flooded {
        /// Number of the round.
        round: u32,
        /// Time when the datagram arrived or was created, in nanoseconds since the Unix epoch.
        t: u64,
    },
    /// The trace is complete.
    Done,
}

/// Maximum length of a line, in bytes. A list of 64 neighbours takes about 3 KB.
pub(crate) const LINE_LEN_MAX: usize = 64 << 10;

/// Maximum number of addresses in one [`NodeCommand::Delays`], which take up to 35 KB.
pub(crate) const DELAYS_MAX: usize = 512;

/// Decodes one command.
///
/// # Errors
///
/// Description of the error.
pub(crate) fn parse_order(line: &str) -> Result<NodeCommand, String> {
    if line.len() > LINE_LEN_MAX {
        return Err(format!("a line of {} bytes, at most {LINE_LEN_MAX} are read", line.len()));
    }
    serde_json::from_str(line).map_err(|error| error.to_string())
}

/// Encodes a message as a JSON line.
pub(crate) fn line(message: &impl Serialize) -> Vec<u8> {
    // Cannot fail: no message has a map key or number that JSON does not support.
    let mut line = serde_json::to_vec(message).unwrap_or_default();
    line.push(b'\n');
    line
}

/// Sends a report to the coordinator, as a line of standard output.
pub(crate) fn report(report: &NodeReport) {
    // Errors are only logged: if the coordinator is gone, standard input ends as well.
    let mut out = io::stdout().lock();
    if let Err(error) = out.write_all(&line(report)).and_then(|()| out.flush()) {
        tracing::debug!(%error, "the coordinator does not read the reports");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_and_reports_have_these_json_lines() {
        let start = NodeCommand::Start {
            neighbors: vec!["127.0.0.1:2".parse().unwrap()],
            seed: None,
            push_pull_ms: 1_000,
            retransmit_mult: 4,
        };
        let line = r#"{"order":"start","neighbors":["127.0.0.1:2"],"seed":null,"push_pull_ms":1000,"retransmit_mult":4}"#;
        assert_eq!(serde_json::to_string(&start).unwrap(), line);
        assert_eq!(parse_order(line), Ok(start));
        assert_eq!(parse_order(r#"{"order":"finish"}"#), Ok(NodeCommand::Finish));
        let delays = NodeCommand::Delays { to: vec![("127.0.0.1:2".parse().unwrap(), 2_000)] };
        assert_eq!(parse_order(r#"{"order":"delays","to":[["127.0.0.1:2",2000]]}"#), Ok(delays));
        let infected =
            serde_json::to_string(&NodeReport::Infected { t: 7, id: RumorTag(255) }).unwrap();
        assert_eq!(infected, r#"{"report":"infected","t":7,"id":"00000000000000ff"}"#);
    }

    #[test]
    fn the_longest_list_of_delays_fits_a_line() {
        let addr = "[2001:db8:1111:2222:3333:4444:5555:6666]:65535".parse().unwrap();
        let order = NodeCommand::Delays { to: vec![(addr, 60_000_000); DELAYS_MAX] };
        let line = serde_json::to_string(&order).unwrap();
        assert!(line.len() <= 35_000, "{}", line.len());
        assert_eq!(parse_order(&line), Ok(order));
    }

    #[test]
    fn invalid_lines_are_rejected_with_a_reason() {
        assert!(parse_order("").is_err());
        assert!(parse_order(r#"{"order":"dance"}"#).unwrap_err().contains("dance"));
        assert!(parse_order(&" ".repeat(LINE_LEN_MAX + 1)).unwrap_err().contains("bytes"));
    }
}
