//! Remembers the expiries that clients have set, and applies them to older values that arrive late.
//!
//! For example, a client sets a key on A, and then sets the key's expiry on B before the value has reached B. When the
//! value arrives, B sees that the value is older than the expiry command, and applies the expiry to the value.

use bytes::Bytes;

use super::{Now, Store, check};
use crate::element::Element;
use crate::item::Item;
use crate::state::requested_expiry::{RequestedExpiries, RequestedExpiry};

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
        let expiries = &mut self.requested_expiries;
        if expiries.new.len() >= KEPT_MIN {
            expiries.old = core::mem::take(&mut expiries.new);
        }
        let at = self.clock.tick(self.now.wall_ms);
        expiries
            .new
            .insert(Bytes::copy_from_slice(key), RequestedExpiry { at, expires, is_default });
    }

    /// Sets the expiry again on an item that was written before the command and has arrived after it.
    pub(super) fn repeat_expiry(&mut self, key: &[u8], item: &mut Item) {
        let RequestedExpiries { new, old } = &self.requested_expiries;
        // An expiry of a hash applies to all fields.
        let key = Element::owner(key);
        let Some(&said) = new.get(key).or_else(|| old.get(key)) else { return };
        let RequestedExpiry { at, expires, is_default } = said;
        let clock_ms = self.now.wall_ms;
        if item.has_missed_expiry(clock_ms, at, expires)
            && !(is_default && item.expires(clock_ms) != 0)
        {
            let (stamp, number) = self.next();
            item.end(clock_ms, stamp, number, expires);
        }
    }
}
