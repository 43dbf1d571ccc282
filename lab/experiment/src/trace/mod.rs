//! Traces: events recorded by a node during an experiment, with writer and reader.
//!
//! A trace is a file per node. In [`TraceFormat::Json`] each line is one [`Event`], and the first one names the node:
//!
//! ```json
//! {"ev":"node","t":170,"node":"Node1","addr":"127.0.0.1:4001","mode":"matching"}
//! {"ev":"create","t":171,"id":"00000000000000ff"}
//! {"ev":"recv","t":173,"id":"00000000000000aa","from":"[::1]:2","hop":3}
//! {"ev":"send","t":174,"to":"[::1]:2","why":"now","bytes":97,"rumors":[["00000000000000ff",1]]}
//! {"ev":"tell","t":194,"to":"[::1]:3","said":[["ihave","00000000000000ff"]]}
//! {"ev":"end","t":990,"counters":{"packets_in":12}}
//! ```
//!
//! [`TraceFormat::Thesis`] writes the log lines that the original's scripts read, with less information; see
//! `thesis_log.rs`. [`read`] distinguishes the formats by their first byte.

mod reader;
mod recorder;
mod thesis_log;
mod writer;

use core::fmt;
use core::net::SocketAddr;
use core::str::FromStr;
use std::collections::BTreeMap;

use clap::ValueEnum;
use kv_config::Mode;
use serde::{Deserialize, Serialize};

pub(crate) use reader::Trace;
pub use reader::TraceError;
pub(crate) use reader::is_trace_file;
pub use reader::{parse, read};
pub use recorder::tag;
pub(crate) use recorder::{Recorder, TraceFileError, record_to};
pub use writer::TraceWriter;

/// Maximum number of datagrams with nothing but ids in the trace of a node. A large overlay sends several for each
/// rumour, so the trace of a long run would otherwise consist of little else.
pub const TOLD_MAX: u32 = 1_000;

/// Id of a rumour in traces: the short form of its full id.
///
/// Formatted as 16 lowercase hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct RumorTag(pub u64);

impl fmt::Display for RumorTag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// Error for text that is not a [`RumorTag`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{given}` is not a rumour ID: use 16 lower-case hexadecimal digits")]
pub struct BadRumorTag {
    /// Rejected text.
    pub given: String,
}

impl FromStr for RumorTag {
    type Err = BadRumorTag;

    fn from_str(text: &str) -> Result<Self, BadRumorTag> {
        let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        let tag = (text.len() == 16 && text.bytes().all(is_digit))
            .then(|| u64::from_str_radix(text, 16).ok())
            .flatten();
        tag.map(Self).ok_or_else(|| BadRumorTag { given: text.to_owned() })
    }
}

kv_config::written_as_text!(RumorTag);

/// One line of a trace. Every `t` is in nanoseconds since the Unix epoch, by the node's own clock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "ev", rename_all = "lowercase")]
pub enum Event {
    /// Identity of the node. Only as the first line of a file.
    Node {
        /// Time of the start.
        t: u64,
        /// Name in the plan.
        node: String,
        /// Source address of its datagrams, as seen by the others.
        addr: SocketAddr,
        /// Mode of broadcast.
        mode: Mode,
    },
    /// The node created a rumour.
    Create {
        /// Time of creation.
        t: u64,
        /// Id of the rumour.
        id: RumorTag,
    },
    /// The node received a rumour for the first time. Later copies are not recorded.
    Recv {
        /// Time of receipt.
        t: u64,
        /// Id of the rumour.
        id: RumorTag,
        /// Address of the sender. `None` if the trace does not contain it.
        from: Option<SocketAddr>,
        /// Number of links from the creator, including the last one. `None` if the wire format lacks it.
        hop: Option<u32>,
    },
    /// The node sent a datagram with copies of rumours. The nodes of a comparison also record their other datagrams.
    Send {
        /// Time of sending.
        t: u64,
        /// Address of the receiver.
        to: SocketAddr,
        /// Reason for sending.
        why: Why,
        /// Length of the datagram without UDP and IP headers. 0 if the trace does not contain it.
        bytes: u32,
        /// Rumours in the datagram with their number of copies. In a thesis log, each copy is an event of its own.
        /// Empty in a log of the original program, which does not name the rumour.
        rumors: Vec<(RumorTag, u32)>,
    },
    /// The node sent a datagram with control messages about rumours, but without a rumour. Recorded only during the
    /// measurement; for datagrams with nothing but ids, see the limit [`TOLD_MAX`].
    Tell {
        /// Time of sending.
        t: u64,
        /// Address of the receiver.
        to: SocketAddr,
        /// Control messages with their rumours. `None` for a message about the link.
        said: Vec<(Saying, Option<RumorTag>)>,
    },
    /// The measurement begins, after the warm-up.
    Mark {
        /// Time of the mark.
        t: u64,
        /// Counters of the node at this time, by name.
        counters: BTreeMap<String, u64>,
    },
    /// The node stopped in order.
    End {
        /// Time of the stop.
        t: u64,
        /// Final counters of the node, by name.
        counters: BTreeMap<String, u64>,
    },
}

impl Event {
    /// Shifts the time of the event, to correct a clock offset.
    pub const fn shift(&mut self, by_ns: i64) {
        match self {
            Self::Node { t, .. }
            | Self::Create { t, .. }
            | Self::Recv { t, .. }
            | Self::Send { t, .. }
            | Self::Tell { t, .. }
            | Self::Mark { t, .. }
            | Self::End { t, .. } => *t = t.saturating_add_signed(by_ns),
        }
    }
}

/// Reason for sending a datagram with rumours.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Why {
    /// A gossip tick.
    Tick,
    /// Forwarding of the rumour at its arrival.
    Now,
    /// A direct or indirect probe with piggybacked rumours.
    Probe,
    /// An ack of a probe.
    Ack,
    /// A nack of an indirect probe.
    Nack,
    /// A request for an indirect probe.
    Ask,
    /// A relayed ack.
    Relay,
    /// Maintenance of links and repairs.
    Control,
    /// A request by a node that lacked the rumour.
    Repair,
    /// Any other reason.
    Other,
}

impl Why {
    /// Category of copies with this reason, for all tables and pages.
    #[must_use]
    pub const fn kind(self) -> CopyKind {
        match self {
            Self::Tick => CopyKind::Tick,
            Self::Now => CopyKind::Immediate,
            Self::Repair => CopyKind::Repair,
            Self::Probe
            | Self::Ack
            | Self::Nack
            | Self::Ask
            | Self::Relay
            | Self::Control
            | Self::Other => CopyKind::Piggyback,
        }
    }
}

/// Control message about a rumour or a link, named as on the wire ([`rumormill::wire::control`]).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Saying {
    /// The sender has the rumour.
    IHave,
    /// Send the rumour, and whole rumours from now on.
    Graft,
    /// Send whole rumours from now on, but not this one.
    Swap,
    /// Send the rumour.
    Pull,
    /// Do not send the rumour.
    IDontWant,
    /// Send only ids from now on.
    Prune,
}

/// Category of copies in tables and plots.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum CopyKind {
    /// Sent by a gossip tick.
    Tick,
    /// Forwarded at arrival.
    Immediate,
    /// Added to a datagram that was sent anyway.
    Piggyback,
    /// Sent to a node that lacked the rumour.
    Repair,
}

/// Format of traces.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum TraceFormat {
    /// One JSON object per line.
    Json,
    /// Log lines of the original program.
    Thesis,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_event_has_the_documented_line() {
        let tag = RumorTag(0xff);
        let addr: SocketAddr = "[::1]:1".parse().unwrap();
        let counters = BTreeMap::from([("packets_in".to_owned(), 12)]);
        let cases = [
            (
                Event::Node { t: 1, node: "Node1".into(), addr, mode: Mode::ThesisMatching },
                r#"{"ev":"node","t":1,"node":"Node1","addr":"[::1]:1","mode":"thesis-matching"}"#,
            ),
            (
                Event::Create { t: u64::MAX, id: tag },
                r#"{"ev":"create","t":18446744073709551615,"id":"00000000000000ff"}"#,
            ),
            (
                Event::Recv { t: 2, id: tag, from: Some(addr), hop: Some(3) },
                r#"{"ev":"recv","t":2,"id":"00000000000000ff","from":"[::1]:1","hop":3}"#,
            ),
            (
                Event::Recv { t: 2, id: tag, from: None, hop: None },
                r#"{"ev":"recv","t":2,"id":"00000000000000ff","from":null,"hop":null}"#,
            ),
            (
                Event::Send { t: 3, to: addr, why: Why::Now, bytes: 97, rumors: vec![(tag, 62)] },
                concat!(
                    r#"{"ev":"send","t":3,"to":"[::1]:1","why":"now","bytes":97,"#,
                    r#""rumors":[["00000000000000ff",62]]}"#
                ),
            ),
            (
                Event::Tell {
                    t: 3,
                    to: addr,
                    said: vec![(Saying::IHave, Some(tag)), (Saying::Prune, None)],
                },
                concat!(
                    r#"{"ev":"tell","t":3,"to":"[::1]:1","#,
                    r#""said":[["ihave","00000000000000ff"],["prune",null]]}"#
                ),
            ),
            (
                Event::Mark { t: 4, counters: counters.clone() },
                r#"{"ev":"mark","t":4,"counters":{"packets_in":12}}"#,
            ),
            (Event::End { t: 4, counters }, r#"{"ev":"end","t":4,"counters":{"packets_in":12}}"#),
        ];
        for (event, line) in cases {
            assert_eq!(serde_json::to_string(&event).unwrap(), line);
            assert_eq!(serde_json::from_str::<Event>(line).unwrap(), event);
        }
    }

    #[test]
    fn a_shift_moves_the_time_and_stops_at_the_ends_of_the_scale() {
        for (t, by_ns, moved) in [(7, -3, 4), (7, 3, 10), (7, -8, 0), (u64::MAX, 1, u64::MAX)] {
            let mut event = Event::Create { t, id: RumorTag(1) };
            event.shift(by_ns);
            assert_eq!(event, Event::Create { t: moved, id: RumorTag(1) });
        }
    }

    const REASONS: [Why; 10] = [
        Why::Tick,
        Why::Now,
        Why::Probe,
        Why::Ack,
        Why::Nack,
        Why::Ask,
        Why::Relay,
        Why::Control,
        Why::Repair,
        Why::Other,
    ];

    #[test]
    fn reasons_have_these_kinds_of_copies() {
        for why in REASONS {
            let kind = match why {
                Why::Tick => CopyKind::Tick,
                Why::Now => CopyKind::Immediate,
                Why::Repair => CopyKind::Repair,
                _ => CopyKind::Piggyback,
            };
            assert_eq!(why.kind(), kind, "{why:?}");
        }
    }

    #[test]
    fn reasons_are_single_words() {
        let words = serde_json::to_string(&REASONS).unwrap();
        assert_eq!(
            words,
            r#"["tick","now","probe","ack","nack","ask","relay","control","repair","other"]"#
        );
    }

    #[test]
    fn tags_have_sixteen_lower_case_digits_and_nothing_else() {
        assert_eq!("0123456789abcdef".parse(), Ok(RumorTag(0x0123_4567_89ab_cdef)));
        for bad in ["", "ff", "00000000000000FF", "00000000000000fff", "+00000000000000f"] {
            assert!(bad.parse::<RumorTag>().is_err(), "{bad}");
        }
    }
}
