//! Reads and writes of single elements of hashes, sets and sorted sets.

use bytes::Bytes;

use super::{Now, Store, WriteError, WriteReceipt, check_element};
use crate::element::{CollectionKind, Content, Element, ElementUpdate};
use crate::item::{Item, VisibleValue, raise, score_bits};
use crate::log::RowId;
use crate::origin::Origins;
use crate::table::KEY_OVERHEAD;

impl Store {
    /// Value of an element. `None` if there is no such element.
    #[must_use]
    pub fn element(&self, element: &Element<'_>) -> Option<Content> {
        Some(self.element_at(&element.item_key())?.0)
    }

    /// Value and expiry of an element, by the key of its item. The expiry is in milliseconds since the Unix epoch, or
    /// `None` for never.
    #[must_use]
    pub fn element_at(&self, item_key: &[u8]) -> Option<(Content, Option<u64>)> {
        let found = self.pending_value(item_key).unwrap_or_else(|| {
            let id = self.table.find(item_key).filter(|&id| !self.is_hidden(id))?;
            let (item, clock_ms) = (self.table.item(id)?, self.now.wall_ms);
            Some((self.content(item_key, &item, clock_ms)?, item.expires(clock_ms)))
        });
        found.map(|(content, expires)| (content, Some(expires).filter(|&expires| expires != 0)))
    }

    /// Value that readers see of an element's item.
    pub(super) fn content(&self, item_key: &[u8], item: &Item, clock_ms: u64) -> Option<Content> {
        Some(match (Element::of(item_key)?.kind, item.value_at(clock_ms)) {
            (_, VisibleValue::Nothing) => return None,
            (CollectionKind::Set, _) => Content::Nothing,
            (CollectionKind::Sorted, _) => Content::Score(item.score(clock_ms, &self.origins)?),
            (_, VisibleValue::Bytes(bytes)) => Content::Text(bytes),
            (_, VisibleValue::Count(sum)) => Content::Text(sum.to_string().into()),
        })
    }

    /// Writes to an element. `expires` is the expiry of its collection, in milliseconds since the Unix epoch. Returns
    /// whether the element is new, and the receipt.
    ///
    /// # Errors
    ///
    /// Returns [`WriteError`] if a length is invalid, an increment is not possible, or the store is full.
    pub fn change_element(
        &mut self,
        now: Now,
        element: &Element<'_>,
        change: ElementUpdate<'_>,
        expires: Option<u64>,
    ) -> Result<(bool, WriteReceipt), WriteError> {
        self.pass_time(now);
        check_element(element, change)?;
        let (key, expires) = (element.item_key(), expires.unwrap_or(0));
        let len = if let ElementUpdate::Put(value) = change { value.len() } else { 0 };
        self.check_room(key.len() + len + KEY_OVERHEAD)?;
        self.settle(&key);
        let id = self.table.find(&key);
        if change == ElementUpdate::Join
            && expires == 0
            && let Some(written) = id.and_then(|id| self.unpublished_member(id))
        {
            return Ok((false, written));
        }
        let is_new = !id.is_some_and(|id| self.is_live(id));
        let mut item = Item::default();
        // A new value replaces the whole item, whereas an increment is added to the existing item.
        if let ElementUpdate::Add(_) | ElementUpdate::Raise(_) | ElementUpdate::Join = change {
            item = id.and_then(|id| self.table.item(id)).unwrap_or_default();
        }
        let clock_ms = self.now.wall_ms;
        if let ElementUpdate::Add(amount) = change {
            item.value_at(clock_ms).plus(amount)?;
        }
        let (stamp, number) = self.next();
        let value = |bytes| Item::of_value(stamp, number, bytes, expires, false);
        match change {
            ElementUpdate::Put(bytes) => item = value(Bytes::copy_from_slice(bytes)),
            ElementUpdate::Rank(score) => {
                item = value(Bytes::copy_from_slice(&score_bits(score).to_be_bytes()));
            }
            ElementUpdate::Join => item.begin(stamp, number, 0, expires),
            ElementUpdate::Add(amount) => {
                item.add(clock_ms, stamp, number, expires, |sum| sum.wrapping_add(amount));
            }
            ElementUpdate::Raise(amount) => {
                item.add(clock_ms, stamp, number, expires, |sum| raise(sum, amount));
            }
        }
        self.replace(id, &key, item);
        Ok((is_new, WriteReceipt { number, at: stamp.at }))
    }

    /// Returns the write that added a set's member, if that write has not been sent to any other node yet.
    ///
    /// Adding a member again normally needs a new write, to survive a concurrent delete. But no other node can delete a
    /// member that it has not received, so in this case the caller can skip the write.
    fn unpublished_member(&self, id: RowId) -> Option<WriteReceipt> {
        let (stamp, number) = self.table.member(id)?;
        let is_unpublished = stamp.writer == Origins::OWN && number > self.published;
        is_unpublished.then_some(WriteReceipt { number, at: stamp.at })
    }

    /// Deletes the known state of an element. Concurrent writes of other nodes survive. `None` if there is no such
    /// element.
    pub fn remove_element(&mut self, now: Now, element: &Element<'_>) -> Option<WriteReceipt> {
        self.delete(now, &element.item_key())
    }

    /// Sets the expiry of an element in milliseconds since the Unix epoch, or removes it with `None`. Returns `None` if
    /// there is no such element.
    pub fn expire_element(
        &mut self,
        now: Now,
        element: &Element<'_>,
        expires: Option<u64>,
    ) -> Option<WriteReceipt> {
        self.pass_time(now);
        self.set_item_expiry(&element.item_key(), expires.unwrap_or(0))
    }
}
