//! Reader for traces from any source. No file can cause a panic, and no line can cause an allocation above
//! [`LINE_LEN_MAX`].

use core::net::SocketAddr;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;

use kv_config::{Mode, Place};
use kv_terminal::text_file;

use super::{Event, RumorTag, TraceFormat, thesis_log};

/// Maximum length of a line without the line feed, in bytes.
///
/// The longest lines written by a node list the rumours of one datagram. At three bytes or more each, 65 507 bytes
/// contain fewer than 22 000 copies, and a rumour takes at most 32 bytes of the line.
pub(crate) const LINE_LEN_MAX: usize = 1 << 20;

/// Trace of one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trace {
    /// Name of the node, as given by the trace, otherwise the name of the file without its extension.
    pub node: String,
    /// Source address of its datagrams. `None` if the trace does not contain it.
    pub addr: Option<SocketAddr>,
    /// Mode of broadcast. `None` if the trace does not contain it.
    pub mode: Option<Mode>,
    /// Format of the trace. A thesis log contains neither datagrams nor lengths nor senders.
    pub format: TraceFormat,
    /// Events in the order of the lines, without the initial [`Event::Node`].
    pub events: Vec<Event>,
    /// Whether the last line was truncated and therefore ignored: a truncated number would be a wrong number. A whole
    /// JSON object without a line feed does not count as truncated.
    pub is_torn: bool,
}

/// Error in a trace. No part of the trace is used.
#[derive(Debug, thiserror::Error)]
#[error("{place}{problem}")]
pub struct TraceError {
    /// File and line.
    pub place: Place,
    /// Kind of error.
    pub problem: TraceProblem,
}

/// Kind of error in a trace. The message names the fix.
#[derive(Debug, thiserror::Error)]
pub enum TraceProblem {
    /// The file could not be read.
    #[error("cannot be read ({reason}): make it a file that this user may read")]
    Unreadable {
        /// Error of the operating system.
        reason: io::Error,
    },
    /// A line is longer than [`LINE_LEN_MAX`].
    #[error("longer than {LINE_LEN_MAX} bytes, which no line of a trace is: remove the file")]
    LineTooLong,
    /// A line is not UTF-8, or the lines do not end with line feeds.
    #[error(
        "not UTF-8 with line feeds, as every trace is: save the file in that form, or remove it"
    )]
    NotText,
    /// A line of a JSON trace is not an event.
    #[error("not an event ({reason}): remove the line or the file")]
    NotAnEvent {
        /// Error of the parser.
        reason: String,
    },
    /// A line of a thesis log starts like a message, but does not continue like one.
    #[error("incomplete log line (`{start}`): remove the line or the file")]
    HalfALine {
        /// Beginning of the line.
        start: String,
    },
    /// A JSON trace does not begin with the node's identity.
    #[error("the first line is not a `node` event: remove the lines above that event, or the file")]
    NodeNotFirst,
    /// A JSON trace contains a second identity.
    #[error("a second `node` event: give each node of each run its own file")]
    NodeTwice,
}

/// Reads a trace from a file.
///
/// # Errors
///
/// [`TraceError`] with file and line, if any complete line is invalid.
pub fn read(path: &Path) -> Result<Trace, TraceError> {
    let stem = path.file_stem().unwrap_or_default().to_string_lossy();
    let read = || {
        let unreadable = |reason| at(None, TraceProblem::Unreadable { reason });
        let file = BufReader::new(File::open(path).map_err(unreadable)?);
        parse(&stem, text_file::decode_stream(file).map_err(unreadable)?)
    };
    read().map_err(|mut error| {
        error.place.file = Some(path.to_owned());
        error
    })
}

/// Returns whether the beginning of a file has the first line of one of our traces, in either format.
pub(crate) fn is_trace_file(path: &Path) -> bool {
    let mut start = Vec::new();
    // Opening a named pipe would block.
    let is_read = path.is_file()
        && File::open(path).and_then(|file| file.take(1024).read_to_end(&mut start)).is_ok();
    // An editor may have added a byte order mark, or the zeros of UTF-16.
    start.retain(|byte| (b' '..=b'~').contains(byte));
    let start = String::from_utf8_lossy(&start);
    is_read
        && (start.contains(thesis_log::START) || start.replace(' ', "").contains(r#""ev":"node""#))
}

/// Parses a trace. `node` is the name of the node, unless the trace contains it.
///
/// # Errors
///
/// As [`read`], but without a file name.
pub fn parse(node: &str, input: impl BufRead) -> Result<Trace, TraceError> {
    let mut lines = TraceLines { input, line: Vec::new(), number: 0 };
    let mut trace = Trace {
        node: node.to_owned(),
        addr: None,
        mode: None,
        format: TraceFormat::Json,
        events: Vec::new(),
        is_torn: false,
    };
    let mut is_first = true;
    let mut message_ids = BTreeMap::new();
    loop {
        match lines.next()? {
            // UTF-16 without a mark, or carriage returns as line ends, would otherwise pass as a trace without events.
            TraceLine::Complete(line, _) | TraceLine::Torn(line)
                if is_first && line.trim_end().trim_end_matches('\0').contains(['\0', '\r']) =>
            {
                return Err(at(Some(1), TraceProblem::NotText));
            }
            // Editors may leave empty lines.
            TraceLine::Complete("", _) => {}
            TraceLine::Complete(line, number) => {
                if is_first && !line.starts_with('{') {
                    trace.format = TraceFormat::Thesis;
                }
                let pushed = trace.push(line, is_first);
                pushed.map_err(|problem| at(Some(number), problem))?;
                is_first = false;
                if trace.format == TraceFormat::Thesis
                    && let Some(Event::Create { id, .. } | Event::Recv { id, .. }) =
                        trace.events.last()
                {
                    message_ids.extend(thesis_log::parse_tag(line).map(|tag| (tag, *id)));
                }
            }
            // Editors may remove the last line feed. A JSON object is complete without it.
            TraceLine::Torn(line) if line.starts_with('{') && line.ends_with('}') => {
                trace.is_torn = trace.push(line, is_first).is_err();
            }
            TraceLine::Torn(_) => trace.is_torn = true,
            TraceLine::End => {
                trace.rename_copies(&message_ids);
                return Ok(trace);
            }
        }
    }
}

fn at(line: Option<usize>, problem: TraceProblem) -> TraceError {
    TraceError { place: Place { file: None, line }, problem }
}

impl Trace {
    /// Returns whether the trace is empty. A JSON trace contains at least the node's identity, while a thesis log is
    /// empty if its node saw nothing.
    #[must_use]
    pub const fn is_blank(&self) -> bool {
        self.addr.is_none() && self.events.is_empty()
    }

    /// Replaces the tags of sent copies by the ids under which a thesis log records creations and receipts. Only those
    /// ids also appear in the logs of the original program, whose nodes may be part of the same cluster.
    fn rename_copies(&mut self, message_ids: &BTreeMap<RumorTag, RumorTag>) {
        for event in &mut self.events {
            if let Event::Send { rumors, .. } = event {
                for (tag, _) in rumors {
                    *tag = *message_ids.get(tag).unwrap_or(tag);
                }
            }
        }
    }

    fn push(&mut self, line: &str, is_first: bool) -> Result<(), TraceProblem> {
        match self.format {
            TraceFormat::Json => self.push_json(line, is_first),
            TraceFormat::Thesis => self.push_thesis(line),
        }
    }

    fn push_json(&mut self, line: &str, is_first: bool) -> Result<(), TraceProblem> {
        let event = serde_json::from_str(line).map_err(|error| {
            // The parser sees only this line, so its column is right, but its line number is always 1.
            let reason = error.to_string().replace("at line 1 column", "at column");
            TraceProblem::NotAnEvent { reason }
        })?;
        match event {
            Event::Node { node, addr, mode, .. } if is_first => {
                self.node = node;
                self.addr = Some(addr);
                self.mode = Some(mode);
            }
            Event::Node { .. } => return Err(TraceProblem::NodeTwice),
            _ if is_first => return Err(TraceProblem::NodeNotFirst),
            event => self.events.push(event),
        }
        Ok(())
    }

    fn push_thesis(&mut self, line: &str) -> Result<(), TraceProblem> {
        if line.starts_with("{\"ev\":") {
            return Err(TraceProblem::NodeNotFirst);
        }
        let event = thesis_log::parse_line(line).map_err(|thesis_log::Garbled| {
            TraceProblem::HalfALine { start: line.chars().take(80).collect() }
        })?;
        self.mode = self.mode.or_else(|| thesis_log::parse_start(line));
        self.events.extend(event);
        Ok(())
    }
}

/// Reader of lines with one reused buffer.
struct TraceLines<R> {
    input: R,
    line: Vec<u8>,
    number: usize,
}

enum TraceLine<'a> {
    /// A line without its line feed, with the line number from 1.
    Complete(&'a str, usize),
    /// Truncated last line. Empty if truncated within a character.
    Torn(&'a str),
    End,
}

impl<R: BufRead> TraceLines<R> {
    fn next(&mut self) -> Result<TraceLine<'_>, TraceError> {
        self.line.clear();
        self.number += 1;
        let number = self.number;
        let most = u64::try_from(LINE_LEN_MAX + 1).unwrap_or(u64::MAX);
        let read = self.input.by_ref().take(most).read_until(b'\n', &mut self.line);
        read.map_err(|reason| at(None, TraceProblem::Unreadable { reason }))?;
        if self.line.pop_if(|last| *last == b'\n').is_none() {
            return match self.line.len() {
                0 => Ok(TraceLine::End),
                1..=LINE_LEN_MAX => {
                    Ok(TraceLine::Torn(str::from_utf8(&self.line).unwrap_or_default()))
                }
                _ => Err(at(Some(number), TraceProblem::LineTooLong)),
            };
        }
        match str::from_utf8(&self.line) {
            Ok(line) if number == 1 => {
                Ok(TraceLine::Complete(line.trim_start_matches('\u{feff}').trim(), number))
            }
            Ok(line) => Ok(TraceLine::Complete(line.trim(), number)),
            Err(_) => Err(at(Some(number), TraceProblem::NotText)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{TraceWriter, Why};
    use super::*;
    use proptest::prelude::*;

    const NODE: &str =
        r#"{"ev":"node","t":1,"node":"Node7","addr":"127.0.0.1:4001","mode":"matching"}"#;
    const CREATE: &str = r#"{"ev":"create","t":2,"id":"00000000000000ff"}"#;

    #[test]
    fn a_json_trace_names_its_node() {
        let trace = parse_text(&format!("{NODE}\n{CREATE}\n")).unwrap();
        assert_eq!(trace.node, "Node7");
        assert_eq!(trace.addr, "127.0.0.1:4001".parse().ok());
        assert_eq!(trace.mode, Some(Mode::Matching));
        assert_eq!(trace.format, TraceFormat::Json);
        assert_eq!(trace.events, [Event::Create { t: 2, id: RumorTag(0xff) }]);
        assert!(!trace.is_torn);
    }

    #[test]
    fn the_node_of_a_thesis_log_is_named_by_its_file() {
        let log = "2024/05/01 12:00:00.000001 [DEBUG] memberlist: hello\n\
                   2024/05/01 12:00:00.000001 main.go:51: I create a message called 5, \
                   now time 2, broadcast to others\n\
                   2024/05/01 12:00:00.000001 state.go:51: I send a packet to 10.0.0.1:3, \
                   now time 9\n";
        let trace = parse_text(log).unwrap();
        assert_eq!(trace.node, "stem");
        assert_eq!(trace.format, TraceFormat::Thesis);
        assert_eq!(trace.events.len(), 2);
        assert_eq!(trace.events[0], Event::Create { t: 2, id: RumorTag(5) });
    }

    #[test]
    fn the_reader_reads_the_output_of_the_writer() {
        let to = "127.0.0.1:4002".parse().unwrap();
        let events = [
            Event::Create { t: 2, id: RumorTag(9) },
            Event::Send { t: 3, to, why: Why::Now, bytes: 0, rumors: vec![(RumorTag(9), 1)] },
            Event::Recv { t: 4, id: RumorTag(8), from: None, hop: None },
        ];
        for format in [TraceFormat::Json, TraceFormat::Thesis] {
            let mut out = Vec::new();
            let mut writer = TraceWriter::new(&mut out, format);
            let addr = "127.0.0.1:4001".parse().unwrap();
            let node = Event::Node { t: 1, node: "stem".into(), addr, mode: Mode::Classic };
            writer.record(&node, None).unwrap();
            for event in &events {
                writer.record(event, None).unwrap();
            }
            drop(writer);
            let trace = parse("stem", out.as_slice()).unwrap();
            assert_eq!((trace.format, trace.node.as_str()), (format, "stem"));
            assert_eq!(trace.events, events);
        }
    }

    #[test]
    fn a_torn_last_line_is_left_out_and_reported() {
        let trace = parse_text(&format!("{NODE}\n{CREATE}\n{{\"ev\":\"cre")).unwrap();
        assert_eq!((trace.events.len(), trace.is_torn), (1, true));
        let log = "I receive a message called 5, now time is 1700\n\
                   I receive a message called 6, now time is 17";
        let trace = parse_text(log).unwrap();
        assert_eq!(trace.events.len(), 1, "17 may be the start of a longer number");
        assert!(trace.is_torn);
    }

    #[test]
    fn an_empty_file_is_a_node_without_events() {
        let trace = parse_text("").unwrap();
        assert_eq!((trace.node.as_str(), trace.events.len()), ("stem", 0));
        assert!(parse_text("{\"ev\"").unwrap().is_torn);
    }

    #[test]
    fn a_trace_is_the_same_however_an_editor_saved_it() {
        let text = format!("{NODE}\n{CREATE}\n{CREATE}\n");
        let trace = parse_text(&text).unwrap();
        let utf16 = |text: &str, bytes: fn(u16) -> [u8; 2]| -> Vec<u8> {
            text.encode_utf16().flat_map(bytes).collect()
        };
        let marked = format!("\u{feff}{text}");
        let temp_dir = tempfile::tempdir().unwrap();
        let path = temp_dir.path().join("graz.log");
        for saved in [
            marked.clone().into_bytes(),
            utf16(&marked, u16::to_le_bytes),
            utf16(&marked, u16::to_be_bytes),
            text.replace('\n', "\r\n").into_bytes(),
            text.replace('\n', " \n\n").into_bytes(),
            format!("\n{text}").into_bytes(),
            text.trim_end().as_bytes().to_vec(),
        ] {
            std::fs::write(&path, &saved).unwrap();
            assert_eq!(read(&path).unwrap(), trace, "{}", saved.escape_ascii());
        }
        for saved in [utf16(&text, u16::to_be_bytes), text.replace('\n', "\r").into_bytes()] {
            std::fs::write(&path, &saved).unwrap();
            assert!(matches!(read(&path).unwrap_err().problem, TraceProblem::NotText));
        }
    }

    #[test]
    fn files_without_trace_lines_are_blank() {
        for text in ["", "hello\n", "{\"ev\""] {
            assert!(parse_text(text).unwrap().is_blank(), "{text}");
        }
        for text in [format!("{NODE}\n"), "I create a message called 5, now time 2\n".to_owned()] {
            assert!(!parse_text(&text).unwrap().is_blank(), "{text}");
        }
    }

    #[test]
    fn the_error_for_an_invalid_line_contains_that_of_the_parser() {
        for (line, reason) in [
            ("hello", "expected value at column 1"),
            (
                r#"{"ev":"party","t":1}"#,
                "unknown variant `party`, expected one of `node`, `create`",
            ),
            (r#"{"ev":"create","t":-1,"id":"00000000000000ff"}"#, "invalid value: integer `-1`"),
            (r#"{"ev":"create","t":1,"id":"FF"}"#, "`FF` is not a rumour ID: use 16 lower-case"),
        ] {
            let error = parse_text(&format!("{NODE}\n{line}\n")).unwrap_err().to_string();
            assert!(error.starts_with(&format!("line 2: not an event ({reason}")), "{error}");
            assert!(error.ends_with("): remove the line or the file"), "{error}");
        }
    }

    #[test]
    fn errors_name_the_invalid_line_and_a_fix() {
        let cases = [
            (
                format!("{CREATE}\n"),
                "line 1: the first line is not a `node` event: remove the lines above that event, or the file",
            ),
            (
                format!("{NODE}\n{NODE}\n"),
                "line 2: a second `node` event: give each node of each run its own file",
            ),
            (
                format!("My trace\n{NODE}\n"),
                "line 2: the first line is not a `node` event: remove the lines above that event, or the file",
            ),
            (
                "\nI send a packet to nowhere\n".to_owned(),
                "line 2: incomplete log line (`I send a packet to nowhere`): \
                 remove the line or the file",
            ),
        ];
        for (text, message) in cases {
            assert_eq!(parse_text(&text).unwrap_err().to_string(), message);
        }
        let error = parse("stem", &b"ok\n\xff\n"[..]).unwrap_err().to_string();
        assert_eq!(
            error,
            "line 2: not UTF-8 with line feeds, as every trace is: save the file in that form, or remove it"
        );
    }

    #[test]
    fn overlong_lines_are_rejected() {
        let of_length = |len: usize, end: &str| parse_text(&format!("{}{end}", "x".repeat(len)));
        for len in [LINE_LEN_MAX - 1, LINE_LEN_MAX] {
            assert!(!of_length(len, "\n").unwrap().is_torn);
            assert!(of_length(len, "").unwrap().is_torn);
        }
        for end in ["\n", ""] {
            assert_eq!(
                of_length(LINE_LEN_MAX + 1, end).unwrap_err().to_string(),
                "line 1: longer than 1048576 bytes, which no line of a trace is: remove the file"
            );
        }
    }

    #[test]
    fn a_file_is_named_in_its_errors_and_names_its_node() {
        let temp_dir = tempfile::tempdir().unwrap();
        let path = temp_dir.path().join("graz.log");
        std::fs::write(&path, "I create a message called 5\n").unwrap();
        let error = read(&path).unwrap_err().to_string();
        std::fs::write(&path, "hello\n").unwrap();
        let trace = read(&path).unwrap();
        std::fs::remove_file(&path).unwrap();
        assert!(
            error.starts_with(&format!("{}:1: incomplete log line", path.display())),
            "{error}"
        );
        assert_eq!(trace.node, "graz");
        let error = read(&path).unwrap_err().to_string();
        assert!(error.starts_with(&format!("{}: cannot be read (", path.display())), "{error}");
    }

    proptest! {
        #[test]
        fn no_file_makes_the_reader_panic(bytes in proptest::collection::vec(any::<u8>(), 0..400)) {
            let _ = parse("stem", bytes.as_slice());
        }

        #[test]
        fn a_trace_truncated_anywhere_can_be_read(cut in 0..NODE.len() + CREATE.len() + 2) {
            let text = format!("{NODE}\n{CREATE}\n");
            let trace = parse("stem", &text.as_bytes()[..cut]).unwrap();
            prop_assert_eq!(trace.is_torn, cut != 0 && !text[..cut].ends_with(['\n', '}']));
        }
    }

    fn parse_text(text: &str) -> Result<Trace, TraceError> {
        parse("stem", text.as_bytes())
    }
}
