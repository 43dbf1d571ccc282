//! Former names of methods, for programs that were written for earlier versions.

use bytes::Bytes;

use crate::exchange::Replica;
use crate::store::{Now, Store, WriteError, WriteReceipt};

impl Replica {
    #[doc(hidden)]
    #[deprecated = "a full store always keeps fetching"]
    pub const fn keep_fetching_when_full(&mut self) {}

    #[doc(hidden)]
    #[deprecated = "renamed to `expect_members`"]
    pub const fn await_others(&mut self, are_expected: bool) {
        self.expect_members(are_expected);
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `finish_initial_sync`"]
    pub fn begin(&mut self) {
        self.finish_initial_sync();
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `has_synced`"]
    #[must_use]
    pub const fn has_begun(&self) -> bool {
        self.has_synced()
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `start_handoff`"]
    pub fn part(&mut self) {
        self.start_handoff();
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `is_isolated`"]
    #[must_use]
    pub fn is_cut_off(&self) -> bool {
        self.is_isolated()
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `is_handed_off`"]
    #[must_use]
    pub fn has_heir(&self) -> bool {
        self.is_handed_off()
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `request_statuses`"]
    pub fn ask_all(&mut self, now: Now) {
        self.request_statuses(now);
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `request_missing_acks`"]
    pub fn ask_unheard(&mut self, now: Now, number: u64) -> usize {
        self.request_missing_acks(now, number)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `count_acks`"]
    #[must_use]
    pub fn heard_by(&self, number: u64) -> usize {
        self.count_acks(number)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `acks`"]
    pub fn heard(&self) -> impl Iterator<Item = (&[u8], u64)> {
        self.acks()
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `last_acknowledged`"]
    #[must_use]
    pub fn heard_by_any(&self) -> u64 {
        self.last_acknowledged()
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `silent_members`"]
    #[must_use]
    pub fn silent(&self) -> usize {
        self.silent_members()
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `clock_behind_ms`"]
    #[must_use]
    pub fn behind_ms(&self) -> Option<i64> {
        self.clock_behind_ms()
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `clock_skew_ms`"]
    #[must_use]
    pub fn clock_off_ms(&self) -> u64 {
        self.clock_skew_ms()
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `clock_ahead_ms`"]
    #[must_use]
    pub fn ahead_ms(&self, member: &[u8]) -> i64 {
        self.clock_ahead_ms(member)
    }
}

impl Store {
    #[doc(hidden)]
    #[deprecated = "renamed to `set_eviction_failed`"]
    pub const fn shut(&mut self, has_failed: bool) {
        self.set_eviction_failed(has_failed);
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `random_key`"]
    #[must_use]
    pub fn draw(&self, random: u64, must_end: bool) -> Option<(Bytes, u64)> {
        self.random_key(random, must_end)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `next_to_expire`"]
    #[must_use]
    pub fn first_to_end(&self) -> Option<Bytes> {
        self.next_to_expire()
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `expire_absent`"]
    pub fn expect_end(&mut self, now: Now, key: &[u8], expires: u64) {
        self.expire_absent(now, key, expires);
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `delete_unseen`"]
    pub fn erase(&mut self, now: Now, key: &[u8]) -> Result<WriteReceipt, WriteError> {
        self.delete_unseen(now, key)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `last_write`"]
    #[must_use]
    pub fn written(&self) -> u64 {
        self.last_write()
    }
}
