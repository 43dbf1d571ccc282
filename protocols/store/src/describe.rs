//! Describes the replicated state of a key as text, for operators who investigate why two nodes differ.

use crate::element::Element;
use crate::item::{CounterSlot, Expiry};
use crate::origin::{OriginIndex, Stamp};
use crate::store::Store;

impl Store {
    /// Describes the state of a collection's element, in the same format as [`describe`](Self::describe).
    #[must_use]
    pub fn describe_element(&self, element: &Element<'_>) -> Vec<String> {
        self.describe(&element.item_key())
    }

    /// Describes the state of a key, with one line each for its value, its delete and each writer's increments.
    ///
    /// The result is empty if the key is unknown.
    #[must_use]
    pub fn describe(&self, key: &[u8]) -> Vec<String> {
        let Some(item) = self.table.find(key).and_then(|id| self.table.item(id)) else {
            return Vec::new();
        };
        let mut lines = Vec::new();
        if let Some(set) = item.set {
            let what = set.bytes.map_or_else(
                || "a value that has ended".to_owned(),
                |bytes| format!("{} bytes", bytes.len()),
            );
            let bound = if set.is_ephemeral { ", ephemeral" } else { "" };
            let (write, end) = (self.write(set.stamp, set.number), self.end(set.end));
            lines.push(format!("set to {what}{write}{bound}{end}"));
        }
        if let Some(del) = item.del {
            lines.push(format!("deleted{}", self.write(del.stamp, del.number)));
        }
        lines.extend(item.slots.iter().map(|slot| self.slot(slot)));
        lines
    }

    fn slot(&self, slot: &CounterSlot) -> String {
        let CounterSlot { since, number, sum, deleted_number, deleted_sum, deleted_by, end } = slot;
        let added = format!("{sum} added since {} by {}", since.at, self.name(since.writer));
        let gone = if *deleted_number > 0 {
            format!(", of which {} deleted {deleted_sum}", self.name(deleted_by.writer))
        } else {
            String::new()
        };
        format!("{added}, last with its write {number}{gone}{}", self.end(*end))
    }

    fn write(&self, stamp: Stamp, number: u64) -> String {
        format!(" at {} by {}, its write {number}", stamp.at, self.name(stamp.writer))
    }

    fn end(&self, end: Expiry) -> String {
        let by = if end.number == 0 { String::new() } else { self.write(end.stamp(), end.number) };
        match end.expires {
            0 if end.number == 0 => String::new(),
            0 => format!("; to stay, as said{by}"),
            at => format!(
                "; ends at {at}{}",
                if by.is_empty() { by } else { format!(", as said{by}") }
            ),
        }
    }

    /// Name and generation of a writer.
    fn name(&self, writer: OriginIndex) -> String {
        let origin = &self.origins.get(writer).origin;
        format!("{} ({})", origin.name.escape_ascii(), origin.generation)
    }
}
