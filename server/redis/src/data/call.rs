//! Access of a running command to the dataset: lookups at the present time, and changes.

use core::ops::Range;
use std::collections::BTreeSet;

use bytes::Bytes;
use triomphe::Arc;

use super::audience::Audience;
use super::collection::{ElementValue, Elements};
use super::dataset::{Database, Dataset, KeyEntry};
use super::store_keys::StoreKeys;
use super::stream::{Stream, StreamChange};
use super::text::Text;
use super::tree::Tree;
use super::value::{Type, Value};
use super::write::{Change, Write};
use super::write_set::KeyWrite;
use super::{Context, out_of_memory};
use crate::commands::CommandHandler;
use crate::expiry::Now;
use crate::reply::{Fault, Reply};
use crate::words::{SYNTAX, number, option};

/// Result of a command.
pub(super) type Outcome = Result<Reply, Fault>;

/// Function that executes a command on a dataset.
#[derive(Clone, Copy, Debug)]
pub struct DataHandler(pub(super) fn(&mut Call<'_>, &[Bytes]) -> Outcome);

impl CommandHandler for DataHandler {}

pub(super) struct Call<'a> {
    dataset: &'a mut Dataset,
    ctx: &'a mut Context,
    /// Keys outside the dataset, at a server with a [`KeyStore`](super::KeyStore).
    store: Option<&'a StoreKeys<'a>>,
    /// Keys of `store` that this command has deleted.
    deleted: BTreeSet<Bytes>,
    /// Changes to these keys, recorded if further commands follow.
    changes: Vec<(Bytes, Change)>,
}

/// Error: the key holds a type that the command does not accept.
pub(super) fn wrong_type() -> Fault {
    Fault::new("WRONGTYPE", "Operation against a key holding the wrong kind of value")
}

impl<'a> Call<'a> {
    pub(super) const fn new(dataset: &'a mut Dataset, ctx: &'a mut Context) -> Self {
        Self { dataset, ctx, store: None, deleted: BTreeSet::new(), changes: Vec::new() }
    }

    /// Executes a command on the keys of a store. `dataset` has copies of all strings that the command names.
    pub(super) fn on_store(
        dataset: &'a mut Dataset,
        ctx: &'a mut Context,
        store: &'a StoreKeys<'a>,
    ) -> Self {
        Self { store: Some(store), ..Self::new(dataset, ctx) }
    }

    pub(super) fn into_changes(self) -> Vec<(Bytes, Change)> {
        self.changes
    }

    pub(super) fn audience(&self) -> Option<&dyn Audience> {
        self.ctx.audience.as_deref()
    }

    pub(super) const fn now_ms(&self) -> u64 {
        self.ctx.now_ms
    }

    pub(super) const fn now(&self) -> Now {
        Now { ms: self.ctx.now_ms, wall_ahead_ms: self.ctx.wall_ahead_ms }
    }

    /// Converts a time to the clock of the clients.
    pub(super) const fn to_client_clock(&self, ms: u64) -> u64 {
        ms.saturating_add_signed(self.ctx.wall_ahead_ms)
    }

    pub(super) const fn db_number(&self) -> u8 {
        self.ctx.db
    }

    pub(super) const fn select(&mut self, db: u8) {
        self.ctx.db = db;
    }

    /// Random number below `limit`; 0 if `limit` is 0.
    pub(super) fn random_below(&mut self, limit: usize) -> usize {
        // A step of splitmix64.
        self.ctx.chance = self.ctx.chance.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.ctx.chance;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^= mixed >> 31;
        usize::try_from((u128::from(mixed) * limit as u128) >> 64).unwrap_or(0)
    }

    // ── Lookups ──────────────────────────────────────────────────────────────────────────────────

    pub(super) const fn dataset(&self) -> &Dataset {
        self.dataset
    }

    pub(super) fn db(&self) -> &Database {
        &self.dataset.dbs[usize::from(self.ctx.db)]
    }

    pub(super) fn is_empty(&self, db: u8) -> bool {
        self.dataset.dbs[usize::from(db)].keys.is_empty()
    }

    /// Type and expiry time of a key that exists, in milliseconds since 1970; 0: never.
    pub(super) fn find_key(&self, key: &[u8]) -> Option<(Type, u64)> {
        self.find_key_in(self.ctx.db, key)
    }

    pub(super) fn find_key_in(&self, db: u8, key: &[u8]) -> Option<(Type, u64)> {
        if let Some(entry) = self.entry_in(db, key) {
            return Some((entry.value.kind(), entry.expires_at));
        }
        let (found, expires_at) = self.stored_collection(key).filter(|_| db == 0)?;
        Some((found.kind(), expires_at))
    }

    /// Hash, set or sorted set of the store, with the expiry time of the key.
    fn stored_collection(&self, key: &[u8]) -> Option<(Elements<'a>, u64)> {
        self.store.filter(|_| !self.deleted.contains(key))?.find(key)
    }

    /// Key of the dataset that has not expired.
    pub(super) fn entry(&self, key: &[u8]) -> Option<&KeyEntry> {
        self.entry_in(self.ctx.db, key)
    }

    fn entry_in(&self, db: u8, key: &[u8]) -> Option<&KeyEntry> {
        self.dataset.entry(db, key, self.ctx.now_ms)
    }

    /// Value of a key in the dataset.
    pub(super) fn value(&self, key: &[u8]) -> Option<&Value> {
        self.entry(key).map(|entry| &entry.value)
    }

    /// String of a key. `None`: there is no such key.
    pub(super) fn text(&self, key: &[u8]) -> Result<Option<&Value>, Fault> {
        match self.value(key) {
            Some(value) if value.kind() != Type::Text => Err(wrong_type()),
            None if self.store.is_some() && self.find_key(key).is_some() => Err(wrong_type()),
            value => Ok(value),
        }
    }

    pub(super) fn list(&self, key: &[u8]) -> Result<Option<Tree<Text>>, Fault> {
        match self.value(key) {
            Some(Value::List(list)) => Ok(Some(list.clone())),
            None => Ok(None),
            Some(_) => Err(wrong_type()),
        }
    }

    /// Hash, set or sorted set of a key. `None`: there is no such key.
    pub(super) fn collection(&self, key: &[u8]) -> Result<Option<Elements<'a>>, Fault> {
        let found: Elements<'a> = match self.value(key) {
            Some(
                value @ (Value::Hash(_) | Value::Set(_) | Value::Packed(_) | Value::Sorted(_)),
            ) => Box::new(value.clone()),
            Some(_) => return Err(wrong_type()),
            None => match self.stored_collection(key) {
                Some((found, _)) => found,
                None => return Ok(None),
            },
        };
        Ok(Some(found))
    }

    fn elements(&self, key: &[u8], kind: Type) -> Result<Option<Elements<'a>>, Fault> {
        match self.collection(key)? {
            Some(found) if found.kind() != kind => Err(wrong_type()),
            found => Ok(found),
        }
    }

    pub(super) fn hash(&self, key: &[u8]) -> Result<Option<Elements<'a>>, Fault> {
        self.elements(key, Type::Hash)
    }

    pub(super) fn set(&self, key: &[u8]) -> Result<Option<Elements<'a>>, Fault> {
        self.elements(key, Type::Set)
    }

    pub(super) fn sorted(&self, key: &[u8]) -> Result<Option<Elements<'a>>, Fault> {
        self.elements(key, Type::Sorted)
    }

    pub(super) fn stream(&self, key: &[u8]) -> Result<Option<Arc<Stream>>, Fault> {
        match self.value(key) {
            Some(Value::Stream(stream)) => Ok(Some(stream.clone())),
            None => Ok(None),
            Some(_) => Err(wrong_type()),
        }
    }

    /// Checks that a string may grow to `new_len` bytes. Call this before the change, because an offset in a short command
    /// can make the change allocate hundreds of megabytes.
    pub(super) fn check_growth(&self, len: usize, new_len: usize) -> Result<(), Fault> {
        if let Some(store) = self.store {
            store.check_text_len(new_len)?;
        }
        let more = new_len.saturating_sub(len);
        let is_too_much =
            |max: usize| self.dataset.bytes().saturating_add(more) > max.saturating_add(max / 8);
        if more > CHANGE_LEN && self.ctx.memory_max.is_some_and(is_too_much) {
            return Err(out_of_memory());
        }
        Ok(())
    }

    /// Refuses a command that names large keys many times: the work would have no limit.
    pub(super) fn limit_duplicate_keys(&self, keys: &[Bytes]) -> Result<(), Fault> {
        let mut seen = BTreeSet::new();
        let repeated = keys.iter().filter(|key| !seen.insert(&key[..]));
        let size = |key: &Bytes| match self.value(key) {
            Some(value) => value.heap_bytes(),
            None => self.stored_collection(key).map_or(0, |(found, _)| found.bytes()),
        };
        let bytes: usize = repeated.map(size).sum();
        if bytes > REPEATED_MAX {
            return Err("the same keys are named too often".into());
        }
        Ok(())
    }

    // ── Changes ──────────────────────────────────────────────────────────────────────────────────

    pub(super) fn write(&mut self, write: Write) {
        match write {
            Write::Key { db: 0, key, change } if self.store.is_some() => {
                let meaning = KeyWrite::from(change.clone());
                self.write_to_store(&key, change, meaning);
            }
            // A snapshot from a replica that knows only the first format would lose the time.
            Write::Key { change: Change::Stream(change), .. }
                if change.marks_active() && !self.dataset.is_upgraded() => {}
            write => {
                self.dataset.apply(&write);
                self.ctx.writes.push(write);
            }
        }
    }

    fn write_to_store(&mut self, key: &Bytes, change: Change, mut meaning: KeyWrite) {
        let is_text = |key: &Bytes| self.dataset.changed(0, key, 0) != 0;
        // Strings are read from the dataset, so changes to strings are also applied there.
        let text_change = match &change {
            change if change.is_about_elements() => None,
            Change::CopyOf { key: from, .. } if !is_text(from) => Some(Change::Delete),
            change => Some(change.clone()),
        };
        if matches!(text_change, Some(Change::CopyOf { .. })) {
            meaning = KeyWrite::Text;
        }
        if let Some(change) = text_change {
            self.dataset.apply(&Write::Key { db: 0, key: key.clone(), change });
        }
        if change == Change::Delete {
            self.deleted.insert(key.clone());
        }
        self.ctx.write_set.push(key, meaning);
        if self.store.is_some_and(StoreKeys::has_several_commands) {
            self.changes.push((key.clone(), change));
        }
    }

    pub(super) fn change(&mut self, key: &Bytes, change: Change) {
        self.change_in(self.ctx.db, key, change);
    }

    pub(super) fn change_in(&mut self, db: u8, key: &Bytes, change: Change) {
        let (all, now_ms) = (&self.dataset.dbs[usize::from(db)], self.ctx.now_ms);
        let is_expired =
            !all.expiries.is_empty() && all.get(key).is_some_and(|entry| entry.is_expired(now_ms));
        if is_expired && change != Change::Delete {
            self.write(Write::Key { db, key: key.clone(), change: Change::Delete });
        }
        self.write(Write::Key { db, key: key.clone(), change });
    }

    /// Makes one change of the distinct items, if there are any. Replies with the number of items.
    pub(super) fn change_distinct<T: Ord>(
        &mut self,
        key: &Bytes,
        items: impl Iterator<Item = T>,
        change: impl FnOnce(Vec<T>) -> Change,
    ) -> Reply {
        let mut items: Vec<T> = items.collect();
        items.sort_unstable();
        items.dedup();
        let count = items.len();
        if count > 0 {
            self.change(key, change(items));
        }
        Reply::count(count)
    }

    pub(super) fn change_stream(&mut self, key: &Bytes, change: StreamChange) {
        self.change(key, Change::Stream(change));
    }

    /// Returns whether the writes merge with writes of other servers.
    pub(super) const fn merges(&self) -> bool {
        self.store.is_some()
    }

    /// Makes a change with a `meaning` from which a store learns more than from the result, such as an addition.
    pub(super) fn change_with_intent(&mut self, key: &Bytes, change: Change, meaning: KeyWrite) {
        if self.store.is_some() {
            self.write_to_store(key, change, meaning);
        } else {
            self.change(key, change);
        }
    }

    /// Removes the members of a sorted set that have some ranks. At least one member must remain.
    pub(super) fn remove_ranks(&mut self, key: &Bytes, sorted: &Elements<'_>, ranks: Range<usize>) {
        if self.store.is_some_and(|store| !store.has_several_commands()) {
            self.ctx.write_set.push(key, KeyWrite::RemoveRanks(ranks));
            return;
        }
        let members = sorted.ranked(ranks).into_iter().map(|(_, member)| member);
        for change in split_changes(members, Bytes::len, Change::Without) {
            self.change(key, change);
        }
    }

    pub(super) fn delete(&mut self, key: &Bytes) -> bool {
        let is_there = self.find_key(key).is_some();
        if is_there {
            self.change(key, Change::Delete);
        }
        is_there
    }

    /// Sets a key to a string. `None`: the key does not expire.
    pub(super) fn set_text(&mut self, key: &Bytes, value: Bytes, expires_at: Option<u64>) {
        let may_expire = !self.db().expiries.is_empty();
        let before = may_expire.then(|| self.entry(key)).flatten();
        let before = before.map_or(0, |entry| entry.expires_at);
        self.change(key, Change::Put(value));
        if expires_at.unwrap_or(0) != before {
            self.set_expiry(key, expires_at);
        }
    }

    /// Sets or removes the expiry time of a key. An expired key is not deleted first, so that this is a single change.
    pub(super) fn set_expiry(&mut self, key: &Bytes, expires_at: Option<u64>) {
        let change = Change::Ends(expires_at.unwrap_or(0));
        self.write(Write::Key { db: self.ctx.db, key: key.clone(), change });
    }

    /// Replaces a key by the result of some changes.
    pub(super) fn recreate(&mut self, key: &Bytes, changes: impl IntoIterator<Item = Change>) {
        self.delete(key);
        changes.into_iter().for_each(|change| self.change(key, change));
    }
}

/// Converts the first and the last index of a range, both included, to indices below `len`. Negative indices count from
/// the end.
pub(super) fn index_range(from: i64, to: i64, len: usize) -> Range<usize> {
    let len = i64::try_from(len).unwrap_or(i64::MAX);
    let from = if from < 0 { from.saturating_add(len).max(0) } else { from };
    let to = if to < 0 { to.saturating_add(len) } else { to.min(len - 1) };
    if from > to || from >= len {
        return 0..0;
    }
    let index = |at: i64| usize::try_from(at).unwrap_or(0);
    index(from)..index(to) + 1
}

/// Maximum length of a reply in bytes, where each value counts [`VALUE_OVERHEAD`] more.
const REPLY_LEN_MAX: usize = 64 << 20;
const VALUE_OVERHEAD: usize = 32;
/// Maximum total size in bytes of the keys that a command names repeatedly.
const REPEATED_MAX: usize = 16 << 20;

/// Length so far of a reply that repeats values. Without a limit, a short command could request a reply of any length.
#[derive(Default)]
pub(super) struct ReplyLen(usize);

impl ReplyLen {
    /// Adds a value of `len` bytes.
    pub(super) fn add(&mut self, len: usize) -> Result<(), Fault> {
        self.0 = self.0.saturating_add(len).saturating_add(VALUE_OVERHEAD);
        if self.0 > REPLY_LEN_MAX {
            return Err("the answer is too long: ask for less at a time".into());
        }
        Ok(())
    }
}

/// Approximate maximum size of the items in one write, in bytes, which keeps the entries of a log small.
const CHANGE_LEN: usize = 64 << 10;

/// Distributes items among several changes of limited size.
pub(super) fn split_changes<T, C>(
    items: impl IntoIterator<Item = T>,
    len: impl Fn(&T) -> usize,
    make: impl Fn(Vec<T>) -> C,
) -> Vec<C> {
    let (mut changes, mut part, mut sum) = (Vec::new(), Vec::new(), 0);
    for item in items {
        sum += len(&item) + 8;
        part.push(item);
        if sum > CHANGE_LEN {
            changes.push(make(core::mem::take(&mut part)));
            sum = 0;
        }
    }
    if !part.is_empty() {
        changes.push(make(part));
    }
    changes
}

/// Converts a length or an index for a reply.
pub(super) fn to_i64(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

/// Number of random elements that a client requests.
pub(super) enum Sample {
    /// Distinct elements.
    Distinct(usize),
    /// Elements that may repeat.
    Repeating(usize),
}

impl Sample {
    /// Parses the number, and whether the option `with` follows, such as `WITHVALUES`. A negative number allows
    /// repetitions.
    pub(super) fn read(words: &[Bytes], with: &str) -> Result<(Self, bool), Fault> {
        let count = number(&words[0])?;
        if count == i64::MIN {
            let max = i64::MAX;
            let line = format!("value is out of range, value must between -{max} and {max}");
            return Err(line.into());
        }
        let has_option = match &words[1..] {
            [] => false,
            [word] if option(word) == with => true,
            _ => return Err(SYNTAX.into()),
        };
        if has_option && count.unsigned_abs() > i64::MAX.unsigned_abs() / 2 {
            return Err("value is out of range".into());
        }
        let len = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX);
        Ok((if count < 0 { Self::Repeating(len) } else { Self::Distinct(len) }, has_option))
    }

    /// Chooses random elements of a collection.
    pub(super) fn pick(
        self,
        call: &mut Call<'_>,
        all: &Elements<'_>,
    ) -> Result<Vec<(Bytes, ElementValue)>, Fault> {
        // One large element may repeat millions of times, so the length is checked after each copy. Distinct elements take
        // at most as much memory as the collection, and are faster to read in one pass.
        let step = if matches!(self, Self::Repeating(_)) { 1 } else { usize::MAX };
        let (mut found, mut len) = (Vec::new(), ReplyLen::default());
        for indices in self.indices(call, all.len())?.chunks(step) {
            for (name, value) in all.pick(indices) {
                let value_len = if let ElementValue::Text(text) = &value { text.len() } else { 0 };
                len.add(name.len() + value_len)?;
                found.push((name, value));
            }
        }
        Ok(found)
    }

    /// Chooses random indices below `len`.
    fn indices(self, call: &mut Call<'_>, len: usize) -> Result<Vec<usize>, Fault> {
        match self {
            Self::Repeating(count) => {
                ReplyLen::default().add(count.saturating_mul(VALUE_OVERHEAD))?;
                Ok((0..count).map(|_| call.random_below(len)).collect())
            }
            Self::Distinct(count) => Ok(random_indices(call, count, len)),
        }
    }
}

/// Chooses `count` distinct random indices below `len`, in ascending order.
pub(super) fn random_indices(call: &mut Call<'_>, count: usize, len: usize) -> Vec<usize> {
    if count >= len {
        return (0..len).collect();
    }
    // Floyd's algorithm: all combinations are equally likely.
    let mut chosen = BTreeSet::new();
    for last in len - count..len {
        let index = call.random_below(last + 1);
        if !chosen.insert(index) {
            chosen.insert(last);
        }
    }
    chosen.into_iter().collect()
}
