//! Reads elements for which a bulk write is still pending.
//!
//! A bulk write deletes, expires or copies the elements of a large collection in small steps. Readers must see the
//! result at once, so this module computes the value that an element will have after its pending writes.

use crate::element::{Content, Element};
use crate::item::VisibleValue;
use crate::log::RowId;
use crate::state::bulk_writes::{Action, BulkWrite};
use crate::store::Store;

impl Store {
    /// Returns the value and expiry that an element will have after its pending writes.
    ///
    /// Returns `None` if no write is pending, and `Some(None)` if the element will not exist.
    pub(in crate::store) fn pending_value(
        &self,
        item_key: &[u8],
    ) -> Option<Option<(Content, u64)>> {
        if self.bulk.writes.is_empty() {
            return None;
        }
        let found = self.find_pending_value(item_key)?;
        Some(found.filter(|&(_, expires)| expires == 0 || expires > self.now.wall_ms))
    }

    fn find_pending_value(&self, item_key: &[u8]) -> Option<Option<(Content, u64)>> {
        let Element { kind, key, name } = Element::of(item_key)?;
        let owner = self.table.owner(kind, key);
        for (source, id) in self.sources_of(owner, name) {
            let writes = self.bulk.writes.get(&source)?;
            let copy = writes.iter().enumerate().find_map(|(index, write)| match &write.action {
                Action::Copy(copy) if copy.target == owner && write.rows.contains(id) => {
                    Some((copy.expires, &writes[..index], write.clock_ms))
                }
                _ => None,
            });
            if let Some((expires, before, clock_ms)) = copy {
                let found = self.after(id, before, clock_ms);
                return Some(found.map(|(content, _)| (content, expires)));
            }
        }
        let (id, writes) = (self.table.find(item_key)?, self.bulk.writes.get(&owner)?);
        let waits = writes.iter().any(|write| write.rows.contains(id));
        waits.then(|| self.after(id, writes, self.now.wall_ms))
    }

    /// Returns the value and expiry that an item has at `clock_ms` once `writes` have been applied to it.
    fn after(&self, id: RowId, writes: &[BulkWrite], clock_ms: u64) -> Option<(Content, u64)> {
        let (item, mut said) = (self.table.item(id)?, None);
        let is_there = |said: Option<(u64, u64)>, clock_ms| match said {
            Some((_, expires)) => expires == 0 || expires > clock_ms,
            None => item.value_at(clock_ms) != VisibleValue::Nothing,
        };
        for write in writes.iter().filter(|write| write.rows.contains(id)) {
            match write.action {
                Action::Copy(_) => {}
                Action::Expire(expires) if is_there(said, write.clock_ms) => {
                    said = Some((said.map_or(write.clock_ms, |(first_ms, _)| first_ms), expires));
                }
                Action::Delete(_) | Action::Expire(_) => return None,
            }
        }
        if !is_there(said, clock_ms) {
            return None;
        }
        // A bulk expiry applies to all parts that were live when it began.
        let (seen_ms, expires) = said.unwrap_or_else(|| (clock_ms, item.expires(clock_ms)));
        Some((self.content(self.table.key(id)?, &item, seen_ms)?, expires))
    }

    /// Estimated memory of elements that are about to be deleted, in bytes.
    pub(in crate::store) const fn pending_delete_bytes(&self) -> usize {
        self.bulk.pending_delete_bytes
    }
}
