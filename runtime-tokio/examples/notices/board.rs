use std::collections::BTreeMap;

use rumormill_tokio::rumormill::{BroadcastError, Channel, Event, EventKind, Instant, Node};

/// The channel of this program's own messages.
const NOTES: Channel = Channel(100);

/// Maximum number of members whose notes are stored. The names come from the network, so their number must be limited.
const NOTES_MAX: usize = 1_000;

/// The last note of each member, and its number.
#[derive(Debug, Default)]
pub(crate) struct Board(BTreeMap<String, (u32, String)>);

impl Board {
    /// Publishes a note of this member.
    pub(crate) fn post(
        &mut self,
        node: &mut Node,
        now: Instant,
        text: &str,
    ) -> Result<(), BroadcastError> {
        let name = node.local().name.to_string();
        let number = self.0.get(&name).map_or(1, |(last, _)| last.saturating_add(1));
        let note = format!("{number}\t{name}\t{}", text.replace(['\t', '\n'], " "));
        node.broadcast(now, NOTES, note.as_bytes())?;
        self.merge(node, note.as_bytes());
        Ok(())
    }

    /// Handles notes of other members: broadcasts, and the whole board of a member that this one has just met.
    pub(crate) fn on_event(&mut self, node: &mut Node, event: &Event) {
        match event.kind() {
            EventKind::Rumor { channel: NOTES, payload, .. } => self.merge(node, payload),
            EventKind::PeerState { channel: NOTES, bytes, .. } => self.merge(node, bytes),
            _ => {}
        }
    }

    /// Last note of a member.
    pub(crate) fn note_of(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(|(_, text)| text.as_str())
    }

    fn merge(&mut self, node: &mut Node, lines: &[u8]) {
        for line in String::from_utf8_lossy(lines).lines() {
            let mut parts = line.splitn(3, '\t');
            let (Some(Ok(number)), Some(name), Some(text)) =
                (parts.next().map(str::parse), parts.next(), parts.next())
            else {
                continue;
            };
            let is_news = match self.0.get(name) {
                Some((last, _)) => number > *last,
                None => self.0.len() < NOTES_MAX,
            };
            if is_news {
                self.0.insert(name.to_owned(), (number, text.to_owned()));
            }
        }
        // Members that join later receive the whole board.
        let notes =
            self.0.iter().map(|(name, (number, text))| format!("{number}\t{name}\t{text}\n"));
        node.set_channel_state(NOTES, notes.collect::<String>().into());
    }
}
