//! Datasets: all databases, and how writes change them.

use core::cmp::Ordering;

use bytes::Bytes;
use triomphe::Arc;

use super::encoding::in_batches;
use super::fields;
use super::text::{Text, name_hash};
use super::tree::{Item, Tree};
use super::value::{self, Field, Member, Named, Type, Value, bytes_of, get, put, remove};
use super::watch::Tombstones;
use super::write::{Change, LIBRARIES, Write};

/// Maximum number of keys that [`Dataset::prefetch`] loads: about as many as a processor can wait for at once.
pub const PREFETCHED_MAX: usize = 16;
/// Minimum number of keys of a database for prefetching. A smaller one is in the processor's cache anyway.
const PREFETCHED_FROM: usize = 1_000;

/// Sixteen databases, and the libraries of functions. A clone is cheap, and is not affected by later changes.
#[derive(Clone, Debug)]
pub struct Dataset {
    pub(super) dbs: Arc<[Database; LIBRARIES as usize + 1]>,
    /// Number of writes so far, from which changed keys take a new version.
    pub(super) write_count: u64,
    /// Whether the dataset has the [second format](super::upgrade). The default is the first, with which a log begins.
    pub(super) is_upgraded: bool,
    /// Sum of the sizes of `dbs`, which each command compares with the memory limit.
    bytes: usize,
    /// Recently removed keys, for `WATCH`. Equal datasets may differ in them, and they do not count in `bytes`.
    pub(super) tombstones: Tombstones,
}

impl Default for Dataset {
    fn default() -> Self {
        let dbs = Arc::<[Database; LIBRARIES as usize + 1]>::default();
        let bytes = dbs.iter().map(Database::bytes).sum();
        Self { dbs, write_count: 0, is_upgraded: false, bytes, tombstones: Tombstones::default() }
    }
}

impl PartialEq for Dataset {
    fn eq(&self, other: &Self) -> bool {
        (self.write_count, self.is_upgraded) == (other.write_count, other.is_upgraded)
            && self.dbs == other.dbs
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Database {
    /// Keys, sorted by [name](Text::name_order).
    pub(super) keys: Tree<KeyEntry>,
    /// Keys that expire, by expiry time.
    pub(super) expiries: Tree<Expiry>,
}

/// Key with value, expiry time and version.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct KeyEntry {
    pub(super) key: Text,
    pub(super) value: Value,
    /// Expiry time in milliseconds since 1970; 0: never.
    pub(super) expires_at: u64,
    /// Version: the number of the last write that changed the key.
    pub(super) version: u64,
}

impl Named for KeyEntry {
    fn name(&self) -> &Text {
        &self.key
    }

    fn owned_bytes(&self) -> usize {
        self.key.heap_bytes() + self.value.heap_bytes()
    }
}

/// Expiry time of a key.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Expiry {
    pub(super) at: u64,
    pub(super) key: Text,
}

impl Item for Expiry {
    type Key = Self;

    fn key(&self) -> &Self {
        self
    }

    /// The entry of the key shares the bytes of the name, and counts them.
    fn heap_bytes(&self) -> usize {
        0
    }
}

impl Expiry {
    fn order(&self, at: u64, key: &[u8]) -> Ordering {
        self.at.cmp(&at).then_with(|| (*self.key).cmp(key))
    }
}

impl Dataset {
    /// Creates an empty dataset of the [second format](super::upgrade).
    #[must_use]
    pub fn upgraded() -> Self {
        Self { is_upgraded: true, ..Self::default() }
    }

    pub(crate) const fn is_upgraded(&self) -> bool {
        self.is_upgraded
    }

    /// Applies a write.
    pub fn apply(&mut self, write: &Write) {
        let (&Write::Key { db, .. } | &Write::Flush { db }) = write else {
            return self.change(write);
        };
        self.bytes -= self.dbs[usize::from(db)].bytes();
        self.change(write);
        self.bytes += self.dbs[usize::from(db)].bytes();
    }

    /// Applies writes in order. That is faster than one by one, as their keys are [prefetched](Self::prefetch).
    pub fn apply_all(&mut self, writes: impl IntoIterator<Item = Write>) {
        let (mut writes, mut next) = (writes.into_iter().fuse(), Vec::new());
        loop {
            next.extend(writes.by_ref().take(PREFETCHED_MAX));
            let keys = next.iter().filter_map(|write| match write {
                Write::Key { db, key, .. } => Some((*db, &key[..])),
                _ => None,
            });
            if let Some((db, _)) = keys.clone().next() {
                self.prefetch(db, keys.map(|(_, key)| key));
            } else if next.is_empty() {
                return;
            }
            next.drain(..).for_each(|write| self.apply(&write));
        }
    }

    /// Loads the first [`PREFETCHED_MAX`] of some keys into the processor's cache, for the next commands. In a large
    /// database, waiting for memory is most of the cost of a lookup, and here the waits overlap.
    pub fn prefetch<'a>(&self, db: u8, keys: impl IntoIterator<Item = &'a [u8]>) {
        let db = self.dbs.get(usize::from(db));
        if let Some(db) = db.filter(|db| db.keys.len() >= PREFETCHED_FROM) {
            db.keys.prefetch(keys.into_iter().take(PREFETCHED_MAX).map(name_hash));
        }
    }

    fn change(&mut self, write: &Write) {
        self.write_count += 1;
        let dbs = Arc::make_mut(&mut self.dbs);
        match write {
            Write::Key { db, key, change: Change::CopyOf { db: from, key: other } } => {
                let Some(found) = dbs[usize::from(*from)].get(other) else { return };
                let entry =
                    KeyEntry { key: Text::name(key), version: self.write_count, ..found.clone() };
                dbs[usize::from(*db)].set(&entry);
            }
            Write::Key { db, key, change } => {
                if let Some(version) = dbs[usize::from(*db)].change(key, change, self.write_count) {
                    self.tombstones.record(*db, key, version);
                }
                if !self.is_upgraded && matches!(change, Change::Fields(_)) {
                    dbs[usize::from(*db)].forget_field_order(key);
                }
            }
            Write::Flush { db } => {
                let flushed = core::mem::take(&mut dbs[usize::from(*db)]);
                self.tombstones.record_all(*db, &flushed, self.write_count);
            }
            Write::Publish { .. } => {}
            &Write::Swap { a, b } => {
                // The keys of both databases leave one database and appear in the other.
                for (db, keys) in [(a, a), (a, b), (b, a), (b, b)] {
                    self.tombstones.record_all(db, &dbs[usize::from(keys)], self.write_count);
                }
                dbs.swap(usize::from(a), usize::from(b));
            }
            &Write::UPGRADE => self.is_upgraded = true,
            Write::Count(count) => {
                // This write ends a snapshot, which has no tombstones.
                (self.write_count, self.tombstones) = (*count, Tombstones::starting_at(*count));
            }
        }
    }

    /// Finds a key that has not expired.
    pub(super) fn entry(&self, db: u8, key: &[u8], now_ms: u64) -> Option<&KeyEntry> {
        let entry = self.dbs.get(usize::from(db))?.get(key)?;
        Some(entry).filter(|entry| !entry.is_expired(now_ms))
    }

    /// Version of a key; 0: the key does not exist or has expired. Each change gives a new version. `WATCH` needs
    /// [`watch_version`](Self::watch_version), which also covers missing keys.
    #[must_use]
    pub fn changed(&self, db: u8, key: &[u8], now_ms: u64) -> u64 {
        self.entry(db, key, now_ms).map_or(0, |entry| entry.version)
    }

    /// String of a key in the first database, and expiry time in milliseconds since 1970; 0: never.
    #[must_use]
    pub fn text(&self, key: &[u8]) -> Option<(Bytes, u64)> {
        let entry = self.dbs[0].get(key)?;
        (entry.value.kind() == Type::Text).then(|| (bytes_of(&entry.value), entry.expires_at))
    }

    /// Changes that recreate a key with value and expiry time. None if the key does not exist or has expired.
    pub fn changes_of(
        &self,
        db: u8,
        key: &[u8],
        now_ms: u64,
    ) -> impl Iterator<Item = Change> + use<'_> {
        let entry = self.entry(db, key, now_ms).into_iter();
        let writes = entry.flat_map(move |entry| entry.to_writes(db));
        writes.filter_map(|write| match write {
            Write::Key { change, .. } => Some(change),
            _ => None,
        })
    }

    /// Next expiry time of any key after `now_ms`, in milliseconds since 1970.
    #[must_use]
    pub fn next_end(&self, now_ms: u64) -> Option<u64> {
        let next = self.dbs.iter().filter_map(|db| db.expiries.get(db.count_expired(now_ms)));
        next.map(|expiry| expiry.at).min()
    }

    /// Approximate size in bytes. Equal datasets may differ a little.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Number of keys of a database. Expired keys count until they are deleted.
    #[must_use]
    pub fn keys(&self, db: u8) -> usize {
        self.dbs.get(usize::from(db)).map_or(0, |db| db.keys.len())
    }

    /// Number of libraries of functions.
    #[must_use]
    pub fn library_count(&self) -> usize {
        self.keys(LIBRARIES)
    }

    /// Number of keys of a database that have an expiry time in the future.
    #[must_use]
    pub fn ending(&self, db: u8, now_ms: u64) -> usize {
        self.dbs.get(usize::from(db)).map_or(0, |db| db.expiries.len() - db.count_expired(now_ms))
    }

    /// Writes that turn an empty dataset into a copy of this dataset. No write is much longer than the longest element.
    pub fn to_writes(&self) -> impl Iterator<Item = Write> + use<> {
        self.clone().into_writes().flatten()
    }

    /// Like [`to_writes`](Self::to_writes), with the writes of each key together.
    pub fn into_writes(self) -> impl Iterator<Item = Vec<Write>> + Send {
        let upgrade = self.is_upgraded.then(|| vec![Write::UPGRADE]);
        let keys = (0..=LIBRARIES).zip(Arc::unwrap_or_clone(self.dbs)).flat_map(|(db, all)| {
            (0..all.keys.len()).map(move |index| {
                let entry = all.keys.get(index);
                entry.map_or_else(Vec::new, |entry| entry.to_writes(db).collect())
            })
        });
        upgrade.into_iter().chain(keys).chain([vec![Write::Count(self.write_count)]])
    }
}

impl KeyEntry {
    pub(super) fn to_writes(&self, db: u8) -> impl Iterator<Item = Write> + '_ {
        let key = Bytes::from(&self.key);
        let expiry = (self.expires_at != 0).then_some(Change::Ends(self.expires_at));
        let changes = self.value.to_changes().chain(expiry).chain([Change::Changed(self.version)]);
        changes.map(move |change| Write::Key { db, key: key.clone(), change })
    }

    pub(super) const fn is_expired(&self, now_ms: u64) -> bool {
        self.expires_at != 0 && self.expires_at <= now_ms
    }

    fn change(&mut self, change: &Change, number: u64) {
        self.version = number;
        match change {
            Change::Delete => self.value = Value::missing(),
            Change::Ends(at) => self.expires_at = *at,
            Change::Changed(number) => self.version = *number,
            change => self.value.change(change),
        }
    }
}

impl Database {
    fn bytes(&self) -> usize {
        self.keys.bytes() + self.expiries.bytes()
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&KeyEntry> {
        get(&self.keys, key)
    }

    /// Number of keys that have expired but have not been deleted.
    pub(super) fn count_expired(&self, now_ms: u64) -> usize {
        let found = self.expiries.find(|expiry| expiry.at.cmp(&now_ms).then(Ordering::Less));
        found.unwrap_or_else(|index| index)
    }

    /// Changes a key. If the change removes the key, returns the version that the key had.
    fn change(&mut self, key: &[u8], change: &Change, number: u64) -> Option<u64> {
        let changed = value::change(&mut self.keys, key, |entry| {
            let (old_expiry, old_version) = (entry.expires_at, entry.version);
            entry.change(change, number);
            (old_expiry, entry.expires_at, entry.value.is_empty_collection().then_some(old_version))
        });
        let Some((old_expiry, expiry, removed)) = changed else {
            let mut entry = KeyEntry {
                key: Text::name(key),
                expires_at: 0,
                version: 0,
                value: Value::missing(),
            };
            entry.change(change, number);
            if !entry.value.is_empty_collection() {
                self.set(&entry);
            }
            return None;
        };
        if removed.is_some() {
            self.remove_expiry(old_expiry, key);
            remove(&mut self.keys, key);
        } else if old_expiry != expiry
            && let Some(entry) = self.get(key).cloned()
        {
            self.update_expiry(old_expiry, &entry);
        }
        removed
    }

    /// Sorts the fields of a hash as all replicas of the first format do.
    fn forget_field_order(&mut self, key: &[u8]) {
        value::change(&mut self.keys, key, |entry| {
            if let Value::Hash(hash) = &mut entry.value {
                fields::forget_order(hash);
            }
        });
    }

    fn set(&mut self, entry: &KeyEntry) {
        let old = put(&mut self.keys, entry.clone());
        self.update_expiry(old.map_or(0, |old| old.expires_at), entry);
    }

    /// Replaces the expiry time `old_expiry` of a key by the present time of `entry`.
    fn update_expiry(&mut self, old_expiry: u64, entry: &KeyEntry) {
        if old_expiry == entry.expires_at {
            return;
        }
        self.remove_expiry(old_expiry, &entry.key);
        if entry.expires_at != 0 {
            let expiry = Expiry { at: entry.expires_at, key: entry.key.clone() };
            self.expiries.set_by(|other| other.order(entry.expires_at, &entry.key), expiry);
        }
    }

    fn remove_expiry(&mut self, at: u64, key: &[u8]) {
        if at != 0 {
            self.expiries.remove_by(|other| other.order(at, key));
        }
    }
}

impl Value {
    /// Value of a key that does not exist: an empty collection.
    fn missing() -> Self {
        Self::List(Tree::default())
    }

    /// Returns whether two values are equal, apart from the order of fields.
    pub(super) fn has_same_content(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Hash(a), Self::Hash(b)) => fields::are_equal(a, b),
            _ => self == other,
        }
    }

    /// Creates a value by changes.
    pub(super) fn from_changes(changes: &[Change]) -> Self {
        let mut value = Self::missing();
        changes.iter().for_each(|change| value.change(change));
        value
    }

    pub(super) fn change(&mut self, change: &Change) {
        match change {
            Change::Put(bytes) => *self = Self::from(&bytes[..]),
            Change::Patch { at, bytes } => {
                if !matches!(self, Self::Text(_) | Self::Long(_)) {
                    *self = Self::from(&b""[..]);
                }
                self.patch(usize::try_from(*at).unwrap_or(usize::MAX), bytes);
            }
            Change::Splice { at, without, with } => {
                if !matches!(self, Self::List(_)) {
                    *self = Self::List(Tree::default());
                }
                let Self::List(list) = self else { return };
                let at = usize::try_from(*at).unwrap_or(usize::MAX).min(list.len());
                let without = usize::try_from(*without).unwrap_or(usize::MAX);
                let to = at.saturating_add(without).min(list.len());
                list.splice(at..to, with.iter().map(|element| Text::from(&element[..])));
            }
            Change::Fields(all) => {
                if !matches!(self, Self::Hash(_)) {
                    *self = Self::Hash(Tree::default());
                }
                let Self::Hash(hash) = self else { return };
                all.iter().for_each(|(name, value)| fields::set(hash, name, value));
            }
            Change::Members(members) => {
                if !matches!(self, Self::Set(_)) {
                    *self = Self::Set(Tree::default());
                }
                let Self::Set(set) = self else { return };
                add_members(set, members);
            }
            Change::Scores(scores) => {
                // Without scores, too, a value of another type is replaced.
                if self.kind() != Type::Sorted {
                    *self = Self::missing();
                }
                scores.iter().for_each(|(score, member)| self.set_score(*score, member));
            }
            Change::Stream(change) => {
                if !matches!(self, Self::Stream(_)) {
                    *self = Self::Stream(Arc::default());
                }
                let Self::Stream(stream) = self else { return };
                Arc::make_mut(stream).change(change);
            }
            Change::Without(names) => names.iter().for_each(|name| self.remove(name)),
            // Changes to the key, not to the value.
            Change::Delete | Change::Ends(_) | Change::Changed(_) | Change::CopyOf { .. } => {}
        }
    }

    fn remove(&mut self, name: &[u8]) {
        match self {
            Self::Set(set) => drop(remove(set, name)),
            Self::Hash(hash) => fields::remove(hash, name),
            Self::Packed(packed) => _ = packed.remove(name),
            Self::Sorted(sorted) => Arc::make_mut(sorted).remove(name),
            Self::Text(_) | Self::Long(_) | Self::List(_) | Self::Stream(_) => {}
        }
    }

    /// Changes that create this value, each of limited length.
    fn to_changes(&self) -> Box<dyn Iterator<Item = Change> + '_> {
        match self {
            Self::Text(text) => Box::new([Change::Put(text.into())].into_iter()),
            Self::Long(pieces) => Box::new(pieces.iter().scan(0, |at, piece| {
                let start = *at;
                *at += piece.len() as u64;
                Some(Change::Patch { at: start, bytes: piece.into() })
            })),
            Self::List(list) => {
                let elements = list.iter().enumerate();
                Box::new(in_batches(
                    elements,
                    |(_, element)| element.len(),
                    |part| {
                        let at = part.first().map_or(0, |(index, _)| *index as u64);
                        let with = part.into_iter().map(|(_, element)| element.into()).collect();
                        Change::Splice { at, without: 0, with }
                    },
                ))
            }
            Self::Set(set) => Box::new(in_batches(
                set.iter(),
                |member| member.0.len(),
                |part| {
                    Change::Members(part.into_iter().map(|member| Bytes::from(&member.0)).collect())
                },
            )),
            Self::Hash(hash) => {
                let len = |field: &&Field| field.name.len() + field.value.len();
                Box::new(in_batches(hash.iter(), len, |part| {
                    let pairs = part.into_iter();
                    Change::Fields(
                        pairs.map(|field| ((&field.name).into(), (&field.value).into())).collect(),
                    )
                }))
            }
            Self::Stream(stream) => Box::new(stream.to_changes().map(Change::Stream)),
            Self::Packed(_) | Self::Sorted(_) => Box::new(in_batches(
                self.scored(0..usize::MAX),
                |(_, member)| member.len(),
                |part| {
                    let own = |(score, member)| (score, Bytes::copy_from_slice(member));
                    Change::Scores(part.into_iter().map(own).collect())
                },
            )),
        }
    }
}

/// Building a new set from a sorted list avoids a search for each member.
fn add_members(set: &mut Tree<Member>, members: &[Bytes]) {
    if set.is_empty() {
        let mut all: Vec<Text> = members.iter().map(|member| Text::name(member)).collect();
        all.sort_unstable_by(Text::name_order);
        all.dedup();
        *set = all.into_iter().map(Member).collect();
        return;
    }
    for member in members {
        put(set, Member(Text::name(member)));
    }
}
