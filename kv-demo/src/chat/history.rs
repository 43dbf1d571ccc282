//! History of the chat: the last lines, for members that join later, and the numbers of all received lines.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use rumormill::codec::{Malformed, Reader, Write as _};
use rumormill_group::Peer;

/// Maximum number of lines kept.
pub(crate) const LINES_MAX: usize = 200;
/// Maximum total length of the lines kept, in bytes.
const BYTES_MAX: usize = 1 << 20;
/// Maximum length of a line, in bytes. Longer lines are split.
pub(crate) const LINE_LEN_MAX: usize = 64 << 10;
/// Number of senders above which absent ones without lines in the history are forgotten. Each restart of a member
/// counts as a new sender.
const PEERS_MAX: usize = 4_096;
/// Maximum number of ranges per sender, that is, of gaps between received lines. Flow control keeps correct senders far
/// below.
const RANGES_MAX: usize = 8_192;

/// A line of the chat.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ChatLine {
    pub(crate) from: Peer,
    /// Number of the line, counted from 1 at each start of the sender.
    pub(crate) number: u64,
    pub(crate) text: Bytes,
}

impl ChatLine {
    /// Encodes a line as a message.
    pub(crate) fn message(number: u64, text: &[u8]) -> Bytes {
        let mut message = Vec::with_capacity(text.len() + 10);
        message.put_u64(number);
        message.extend_from_slice(text);
        message.into()
    }

    pub(crate) fn read(from: Peer, message: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(message);
        let number = reader.u64("number")?;
        let text = &message[message.len() - reader.len()..];
        if number == 0 || text.len() > LINE_LEN_MAX {
            return Err(Malformed("line"));
        }
        // Copies the text: a slice would keep the whole message in memory.
        Ok(Self { from, number, text: Bytes::copy_from_slice(text) })
    }
}

/// Set of line numbers, stored as ranges: first number to last number.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct NumberRanges(BTreeMap<u64, u64>);

impl NumberRanges {
    fn has(&self, number: u64) -> bool {
        self.0.range(..=number).next_back().is_some_and(|(_, &last)| last >= number)
    }

    fn add(&mut self, mut first: u64, mut last: u64) {
        while let Some((&start, &end)) = self.0.range(..=last.saturating_add(1)).next_back()
            && end.saturating_add(1) >= first
        {
            self.0.remove(&start);
            (first, last) = (first.min(start), last.max(end));
        }
        self.0.insert(first, last);
        if self.0.len() > RANGES_MAX
            && let Some((first, _)) = self.0.pop_first()
            && let Some(second) = self.0.first_entry()
        {
            // No correct sender leaves so many gaps. Closes the oldest one.
            let last = second.remove();
            self.0.insert(first, last);
        }
    }

    /// Last number before the first gap.
    fn complete_until(&self) -> u64 {
        self.0.get(&1).copied().unwrap_or(0)
    }

    fn count(&self) -> u64 {
        let lens = self.0.iter().map(|(first, last)| last - first + 1);
        lens.fold(0, u64::saturating_add)
    }
}

/// Result of merging another member's history.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct MergeResult {
    /// Lines that had not been received before.
    pub(crate) lines: Vec<ChatLine>,
    /// Number of further lines that no member keeps any more.
    pub(crate) missing: u64,
}

#[derive(Debug, Default)]
pub(crate) struct History {
    lines: VecDeque<ChatLine>,
    bytes: usize,
    known: BTreeMap<Peer, NumberRanges>,
}

impl History {
    pub(crate) fn is_empty(&self) -> bool {
        self.known.is_empty()
    }

    /// Number up to which all lines of a sender have been received.
    pub(crate) fn complete_until(&self, peer: &Peer) -> u64 {
        self.known.get(peer).map_or(0, NumberRanges::complete_until)
    }

    /// Adds a line. Returns `false` for a duplicate.
    pub(crate) fn add(&mut self, line: ChatLine) -> bool {
        let known = self.known.entry(line.from.clone()).or_default();
        if known.has(line.number) {
            return false;
        }
        known.add(line.number, line.number);
        self.keep(line);
        true
    }

    fn keep(&mut self, line: ChatLine) {
        self.bytes += line.text.len();
        self.lines.push_back(line);
        while self.lines.len() > LINES_MAX || self.bytes > BYTES_MAX {
            let Some(oldest) = self.lines.pop_front() else { break };
            self.bytes -= oldest.text.len();
        }
    }

    /// Forgets absent senders above a total of [`PEERS_MAX`].
    pub(crate) fn forget(&mut self, live: &BTreeSet<Peer>) {
        if self.known.len() > PEERS_MAX {
            let kept: BTreeSet<&Peer> = self.lines.iter().map(|line| &line.from).collect();
            self.known.retain(|peer, _| live.contains(peer) || kept.contains(peer));
        }
    }

    /// Encodes the history for another member.
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        out.put_count(self.lines.len());
        for line in &self.lines {
            line.from.put(&mut out);
            out.put_bytes(&ChatLine::message(line.number, &line.text));
        }
        out.put_count(self.known.len().min(PEERS_MAX));
        for (peer, NumberRanges(ranges)) in self.known.iter().take(PEERS_MAX) {
            peer.put(&mut out);
            out.put_count(ranges.len());
            for (&first, &last) in ranges {
                out.put_u64(first);
                out.put_u64(last - first);
            }
        }
        out.into()
    }

    /// Merges the encoded history of another member.
    pub(crate) fn merge(&mut self, state: &Bytes) -> Result<MergeResult, Malformed> {
        let mut reader = Reader::new(state);
        let count = reader.count(LINES_MAX, "lines")?;
        let line = |_| {
            let from = Peer::read(&mut reader)?;
            ChatLine::read(from, reader.bytes(LINE_LEN_MAX + 10, "line")?)
        };
        let lines = (0..count).map(line).collect::<Result<Vec<_>, _>>()?;
        let count = reader.count(PEERS_MAX, "members")?;
        let known = |_| Ok((Peer::read(&mut reader)?, read_numbers(&mut reader)?));
        let known = (0..count).map(known).collect::<Result<Vec<_>, Malformed>>()?;
        reader.end("history")?;

        let before = self.count();
        let lines: Vec<ChatLine> =
            lines.into_iter().filter(|line| self.add(line.clone())).collect();
        for (peer, NumberRanges(ranges)) in known {
            let known = self.known.entry(peer).or_default();
            ranges.into_iter().for_each(|(first, last)| known.add(first, last));
        }
        let missing = self.count().saturating_sub(before).saturating_sub(lines.len() as u64);
        Ok(MergeResult { lines, missing })
    }

    fn count(&self) -> u64 {
        self.known.values().map(NumberRanges::count).fold(0, u64::saturating_add)
    }
}

fn read_numbers(reader: &mut Reader<'_>) -> Result<NumberRanges, Malformed> {
    let mut numbers = NumberRanges::default();
    for _ in 0..reader.count(RANGES_MAX, "ranges")? {
        let (first, more) = (reader.u64("first")?, reader.u64("last")?);
        let last = first.checked_add(more).filter(|_| first > 0);
        numbers.add(first, last.ok_or(Malformed("range"))?);
    }
    Ok(numbers)
}

#[cfg(test)]
mod tests {
    use rumormill::{BootEpoch, NodeName};

    use super::*;

    fn line(name: &str, number: u64) -> ChatLine {
        let from = Peer { name: NodeName::new(name).unwrap(), epoch: BootEpoch(1) };
        ChatLine { from, number, text: format!("{name}{number}").into() }
    }

    fn history(lines: impl IntoIterator<Item = ChatLine>) -> History {
        let mut history = History::default();
        lines.into_iter().for_each(|line| assert!(history.add(line)));
        history
    }

    #[test]
    fn duplicate_lines_are_ignored_in_any_order() {
        let mut history = history([3, 1, 5, 2].map(|number| line("a", number)));
        assert_eq!(history.complete_until(&line("a", 1).from), 3);
        let is_news = |number| history.add(line("a", number));
        assert_eq!([1, 2, 3, 4, 5, 6].map(is_news), [false, false, false, true, false, true]);
        assert_eq!(history.complete_until(&line("a", 1).from), 6);
    }

    #[test]
    fn a_late_member_gets_the_last_lines_and_counts_the_others() {
        let old = history((1..=300).map(|number| line("a", number)));
        let mut new = history([line("b", 1), line("a", 300)]);
        let MergeResult { lines, missing } = new.merge(&old.encode()).unwrap();
        assert_eq!(lines, (101..300).map(|number| line("a", number)).collect::<Vec<_>>());
        assert_eq!((missing, new.complete_until(&lines[0].from)), (100, 300));
        assert_eq!(new.merge(&old.encode()), Ok(MergeResult::default()));
    }

    #[test]
    fn a_history_is_bounded_in_bytes_too() {
        let long = |number| ChatLine { text: vec![b'x'; LINE_LEN_MAX].into(), ..line("a", number) };
        let history = history((1..=100).map(long));
        assert_eq!(history.lines.len(), BYTES_MAX / LINE_LEN_MAX);
    }

    #[test]
    fn invalid_histories_are_rejected() {
        let whole = history([line("a", 1), line("b", 7)]).encode();
        for len in 0..whole.len() {
            assert!(History::default().merge(&whole.slice(..len)).is_err(), "{len}");
        }
        let more = [&whole[..], b"x"].concat().into();
        assert!(History::default().merge(&more).is_err());
        let last = ChatLine { number: u64::MAX, ..line("a", 1) };
        let mut history = history([last.clone(), line("a", 1)]);
        assert!(!history.add(last));
        let message = ChatLine::message(0, b"from nowhere");
        assert!(ChatLine::read(line("a", 1).from, &message).is_err());
    }
}
