//! Remembers the expiries that clients have set, and applies them to older values that arrive late.
//!
//! For example, a client sets a key on A, and then sets the key's expiry on B before the value has reached B. When the
//! value arrives, B sees that the value is older than the expiry command, and applies the expiry to the value.
//!
//! A newer part can miss the command too. Suppose that a hash expires at noon. B extends the hash by an hour while A adds
//! a field, which inherits the expiry at noon. B recognises the field by that replaced expiry, and extends the field too.
//! The repair is an ordinary write of B, so the other nodes need no rule of their own.

use bytes::Bytes;

use super::{Now, Store, check};
use crate::element::Element;
use crate::hlc::Hlc;
use crate::item::Item;
use crate::origin::Stamp;
use crate::state::requested_expiry::RequestedExpiry;

/// Minimum number of expiries that are remembered. The maximum is twice as many.
const KEPT_MIN: usize = 4_096;

impl Store {
    /// Sets the expiry of a key that has no value here, in milliseconds since the Unix epoch. It applies to values that
    /// other nodes have written before and that arrive later, unless they have an expiry.
    pub fn expire_absent(&mut self, now: Now, key: &[u8], expires: u64) {
        self.pass_time(now);
        self.remember_expiry(key, expires, true);
    }

    /// Remembers the expiry of a key, whether or not the key has a value here.
    pub(super) fn remember_expiry(&mut self, key: &[u8], expires: u64, is_default: bool) {
        if check(key, &[]).is_err() {
            return;
        }
        let present = self.expires(key).unwrap_or_else(|| self.collections(key).next()?.end());
        let expiries = &mut self.requested_expiries;
        let mut replaced =
            expiries.get(key).map(|requested| requested.replaced).unwrap_or_default();
        // A part without an expiry is never recognised. It may belong to a key that was deleted and created again, and
        // the old key's expiry would then delete it.
        if let Some(present) = present.filter(|&present| present != expires) {
            replaced.rotate_right(1);
            replaced[0] = present;
        }
        if expiries.new.len() >= KEPT_MIN {
            expiries.old = core::mem::take(&mut expiries.new);
        }
        let at = self.clock.tick(self.now.wall_ms);
        let requested = RequestedExpiry { at, expires, is_default, replaced };
        expiries.new.insert(Bytes::copy_from_slice(key), requested);
    }

    /// Sets the expiry again on an item that has arrived after the command, but was written without knowing of it.
    pub(super) fn repeat_expiry(&mut self, item_key: &[u8], item: &mut Item) {
        // An expiry of a hash applies to all fields.
        let key = Element::owner(item_key);
        let Some(&requested) = self.requested_expiries.get(key) else { return };
        let RequestedExpiry { at, expires, is_default, replaced } = requested;
        let clock_ms = self.now.wall_ms;
        let is_older = item.has_missed_expiry(clock_ms, at, expires)
            && !(is_default && item.expires(clock_ms) != 0);
        let is_replaced = |inherited| inherited != expires && replaced.contains(&inherited);
        let is_concurrent = item.inherited_expiries(clock_ms).any(is_replaced)
            && self.still_has_expiry(item_key, item, expires)
            && !self.may_precede_its_expiry(key, item);
        if is_older || is_concurrent {
            // The write counts from the time of the command, or from just after the item if that is later. With the present
            // time, it would overrule a later command of the item's writer that is still on its way.
            let after_item = item.times().max().map(Hlc::successor).unwrap_or_default();
            let (stamp, number) = self.next();
            item.end(clock_ms, Stamp { at: at.max(after_item), ..stamp }, number, expires);
        }
    }

    /// Returns whether an element may have overtaken the command that has given its collection the replaced expiry again. The
    /// writes of a command on a large collection are fetched, while a later write to one element is broadcast at once.
    fn may_precede_its_expiry(&self, key: &[u8], item: &Item) -> bool {
        self.collections(key).any(|collection| collection.is_large())
            && item
                .dots()
                .any(|dot| dot.number > self.origins.get(dot.writer).received.frontier() + 1)
    }

    /// Returns whether the key of an arriving item has this expiry, so that no later command has set an earlier one again.
    fn still_has_expiry(&self, item_key: &[u8], item: &Item, expires: u64) -> bool {
        match Element::of(item_key) {
            Some(Element { kind, key, .. }) => self
                .collections(key)
                .any(|found| found.kind() == kind && found.end().unwrap_or(0) == expires),
            None => item.expires(self.now.wall_ms) == expires,
        }
    }
}
