//! Log format of the original program.
//!
//! Its scripts match three patterns from the start of each line, and skip all other lines:
//!
//! ```text
//! .*I create a message called (\d+), now time (\d+).*
//! .*I receive a message called (\d+), now time is (\d+).*
//! .*I send a packet to ([\d,.]+):(\d+), now time (\d+).*
//! ```
//!
//! Times are in nanoseconds since the Unix epoch. A send line stands for one copy. The original does not log the copies
//! that it adds to probes. The third pattern supports only IPv4. Our lines with IPv6 addresses have the same form, but
//! only our reader understands them.
//!
//! Our nodes spread several rumours at a time, and not only at ticks. They record this where the scripts do not look,
//! which is at the end of a line and in lines of other kinds:
//!
//! ```text
//! I start in mode thesis-matching
//! I receive a message called 42, now time is 170, rumour 00000000000000ff
//! I send a packet to 10.0.0.1:30000, now time 171, rumour 00000000000000ff, why tick
//! I piggyback a copy to 10.0.0.2:30000, now time 172, rumour 00000000000000ff, why probe
//! ```

use core::net::SocketAddr;

use kv_config::Mode;

use super::{CopyKind, Event, RumorTag, Why};

pub(super) const START: &str = "I start in mode ";
const CREATE: &str = "I create a message called ";
const RECEIVE: &str = "I receive a message called ";
const SEND: &str = "I send a packet to ";
const PIGGYBACK: &str = "I piggyback a copy to ";
const RUMOR: &str = ", rumour ";
const WHY: &str = ", why ";
const TIME: &str = ", now time ";
const TIME_OF_RECEIPT: &str = ", now time is ";

pub(super) fn create_line(id: u64, t: u64) -> String {
    format!("{CREATE}{id}{TIME}{t}, broadcast to others")
}

pub(super) fn receive_line(id: u64, t: u64) -> String {
    format!("{RECEIVE}{id}{TIME_OF_RECEIPT}{t}")
}

fn send_line(to: SocketAddr, t: u64) -> String {
    format!("{SEND}{to}{TIME}{t}")
}

/// Formats one copy of a rumour. The original's scripts count the line as a packet unless the copy was piggybacked.
pub(super) fn copy_line(to: SocketAddr, t: u64, tag: RumorTag, why: Why) -> String {
    let line = match why.kind() {
        CopyKind::Piggyback => format!("{PIGGYBACK}{to}{TIME}{t}"),
        CopyKind::Tick | CopyKind::Immediate | CopyKind::Repair => send_line(to, t),
    };
    let why = serde_json::json!(why);
    format!("{}{WHY}{}", with_tag(&line, tag), why.as_str().unwrap_or_default())
}

/// Appends the tag of the rumour that a line is about.
pub(super) fn with_tag(line: &str, tag: RumorTag) -> String {
    format!("{line}{RUMOR}{tag}")
}

/// Returns the tag that [`with_tag`] has appended. `None` for a line of the original.
pub(super) fn parse_tag(line: &str) -> Option<RumorTag> {
    field(line, RUMOR)?.parse().ok()
}

/// Returns the mode that the first line of one of our logs names. `None` for any other line.
pub(super) fn parse_start(line: &str) -> Option<Mode> {
    field(line, START)?.parse().ok()
}

/// Returns the text between a label and the next comma.
fn field<'a>(line: &'a str, label: &str) -> Option<&'a str> {
    line.split_once(label)?.1.split(',').next()
}

/// Error for a line that starts like a message, but does not continue like one.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Garbled;

/// Parses a line. `Ok(None)` for a line about something else.
pub(super) fn parse_line(line: &str) -> Result<Option<Event>, Garbled> {
    // Find the last match, as the leading `.*` of the patterns does.
    let find = |start| line.rfind(start).map(|at| (at, start));
    let last = [CREATE, RECEIVE, SEND, PIGGYBACK].into_iter().filter_map(find).max();
    let Some((at, start)) = last else { return Ok(None) };
    let rest = &line[at + start.len()..];
    let event = match start {
        CREATE => parse_message(rest, TIME).map(|(id, t)| Event::Create { t, id }),
        RECEIVE => parse_message(rest, TIME_OF_RECEIPT).map(|(id, t)| Event::Recv {
            t,
            id,
            from: None,
            hop: None,
        }),
        _ => parse_send(rest),
    };
    event.map(Some).ok_or(Garbled)
}

fn parse_message(rest: &str, separator: &str) -> Option<(RumorTag, u64)> {
    let (id, t) = rest.split_once(separator)?;
    Some((RumorTag(id.parse().ok()?), leading_number(t)?))
}

fn parse_send(rest: &str) -> Option<Event> {
    let (to, t) = rest.split_once(TIME)?;
    let (to, t) = (to.parse().ok()?, leading_number(t)?);
    let why = match field(rest, WHY) {
        Some(word) => serde_json::from_value(word.into()).ok()?,
        None => Why::Tick,
    };
    let rumors = parse_tag(rest).map(|tag| (tag, 1)).into_iter().collect();
    Some(Event::Send { t, to, why, bytes: 0, rumors })
}

fn leading_number(text: &str) -> Option<u64> {
    let end = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    text[..end].parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_equal_those_of_the_original_program() {
        let to = "10.0.0.1:30000".parse().unwrap();
        assert_eq!(
            create_line(123, 1_700_000_000_000_000_000),
            "I create a message called 123, now time 1700000000000000000, broadcast to others"
        );
        assert_eq!(
            receive_line(123, 1_700_000_000_000_000_000),
            "I receive a message called 123, now time is 1700000000000000000"
        );
        assert_eq!(
            send_line(to, 1_700_000_000_000_000_000),
            "I send a packet to 10.0.0.1:30000, now time 1700000000000000000"
        );
    }

    #[test]
    fn each_line_reads_back_behind_the_originals_prefix() {
        let to = "10.0.0.1:30000".parse().unwrap();
        let id = RumorTag(u64::MAX);
        let cases = [
            (create_line(id.0, 7), Event::Create { t: 7, id }),
            (receive_line(id.0, 7), Event::Recv { t: 7, id, from: None, hop: None }),
            (send_line(to, 7), Event::Send { t: 7, to, why: Why::Tick, bytes: 0, rumors: vec![] }),
        ];
        for (line, event) in cases {
            let prefixed = format!("2024/05/01 12:00:00.000001 delegate.go:51: {line}");
            assert_eq!(parse_line(&prefixed), Ok(Some(event)));
        }
    }

    #[test]
    fn ipv6_targets_read_back_too() {
        let to = "[::1]:30000".parse().unwrap();
        let event = parse_line(&send_line(to, 7)).unwrap().unwrap();
        assert!(matches!(event, Event::Send { to: read, .. } if read == to));
    }

    #[test]
    fn other_lines_are_skipped() {
        for line in ["", "2024/05/01 [DEBUG] memberlist: Stream connection from=10.0.0.1", "{}"] {
            assert_eq!(parse_line(line), Ok(None), "{line}");
        }
    }

    #[test]
    fn a_truncated_line_is_invalid() {
        for line in [
            "I create a message called ",
            "I create a message called 12",
            "I create a message called x, now time 7",
            "I create a message called 12, now time ",
            "I create a message called 18446744073709551616, now time 7",
            "I receive a message called 12, now time 7",
            "I send a packet to 10.0.0.1, now time 7",
            "I send a packet to 10.0.0.1:30000, now time x",
        ] {
            assert_eq!(parse_line(line), Err(Garbled), "{line}");
        }
    }
}
