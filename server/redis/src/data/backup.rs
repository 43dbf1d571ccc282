//! Backups of datasets. A backup can also be restored key by key while clients use the data.
//!
//! A backup consists of the writes that recreate the dataset. To restore a single key, [`Dataset::to_put`] selects the
//! writes for this key, and [`restore_key`] applies all or none.

use bytes::Bytes;

use super::call::Call;
use super::dataset::KeyEntry;
use super::encoding::DecodeWriteError;
use super::write::{Change, LIBRARIES, Write};
use super::{Context, Dataset, NOT_UPGRADED, within_memory};
use crate::reply::Reply;

/// Key of a dataset, with the present version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyVersion {
    /// Number of the database.
    pub db: u8,
    /// Name of the key.
    pub key: Bytes,
    /// Version of the key, as [`Dataset::changed`] returns it; 0 if the key does not exist.
    pub changed: u64,
}

impl Dataset {
    /// Writes of a backup. They lack [`Write::UPGRADE`], so that earlier versions can read a backup without libraries.
    pub fn into_backup(self) -> impl Iterator<Item = Write> {
        self.into_writes().flatten().filter(|write| *write != Write::UPGRADE)
    }

    /// Like [`into_backup`](Self::into_backup), but creates each write only when it is needed. A large value is thus
    /// never in memory a second time.
    pub fn to_backup(&self) -> impl Iterator<Item = Write> + '_ {
        let dbs = (0..=LIBRARIES).zip(self.dbs.iter());
        let keys = dbs.flat_map(|(db, all)| all.keys.iter().flat_map(move |it| it.to_writes(db)));
        keys.chain([Write::Count(self.write_count)])
    }

    /// Restores a backup: the encoded writes of [`into_backup`](Self::into_backup). All expiry times are moved by
    /// `later_ms`.
    ///
    /// # Errors
    ///
    /// The bytes are not a backup.
    pub fn read_writes(&mut self, mut bytes: Bytes, later_ms: i64) -> Result<(), DecodeWriteError> {
        self.is_upgraded = true;
        while !bytes.is_empty() {
            let mut write = Write::decode(&mut bytes)?;
            if let Write::Key { change: Change::Ends(at @ 1..), .. } = &mut write {
                *at = at.saturating_add_signed(later_ms).max(1);
            }
            self.apply(&write);
        }
        Ok(())
    }

    /// Libraries, and keys that have not expired, with the numbers of the databases.
    fn live_keys(&self, now_ms: u64) -> impl Iterator<Item = (u8, &KeyEntry)> {
        let all = (0..=LIBRARIES).zip(self.dbs.iter());
        let all = all.flat_map(|(db, all)| all.keys.iter().map(move |entry| (db, entry)));
        all.filter(move |(_, entry)| !entry.is_expired(now_ms))
    }

    /// Number of keys in all databases that have not expired.
    #[must_use]
    pub fn count(&self, now_ms: u64) -> usize {
        let dbs = self.dbs[..usize::from(LIBRARIES)].iter();
        dbs.map(|db| db.keys.len() - db.count_expired(now_ms)).sum()
    }

    /// Keys and libraries that `other` lacks or has with a different value, with the versions in `other`. Expiry times are not
    /// compared.
    pub fn missing_in(&self, other: &Self, now_ms: u64) -> impl Iterator<Item = KeyVersion> {
        self.live_keys(now_ms).filter_map(move |(db, entry)| {
            let found = other.entry(db, &entry.key, now_ms);
            let is_same = found.is_some_and(|found| found.value.has_same_content(&entry.value));
            let changed = found.map_or(0, |found| found.version);
            (!is_same).then(|| KeyVersion { db, key: (&entry.key).into(), changed })
        })
    }

    /// Writes that restore a key to the present state of this dataset, or delete the key if it does not exist here. No
    /// write is much longer than the longest element.
    #[must_use]
    pub fn to_put(&self, db: u8, key: &Bytes, now_ms: u64) -> Vec<Write> {
        let delete = Write::Key { db, key: key.clone(), change: Change::Delete };
        let found = self.entry(db, key, now_ms).into_iter();
        let made = found.flat_map(|entry| entry.to_writes(db)).filter(is_restorable);
        [delete].into_iter().chain(made).collect()
    }
}

/// Versions are not restored: each dataset counts its own.
const fn is_restorable(write: &Write) -> bool {
    matches!(write, Write::Key { change, .. } if !matches!(change, Change::Changed(_)))
}

/// Applies the encoded writes of [`to_put`](Dataset::to_put), all or none. Replies with the new version of the key.
pub fn restore_key(dataset: &mut Dataset, ctx: &mut Context, mut bytes: Bytes) -> Reply {
    let mut writes = Vec::new();
    while !bytes.is_empty() {
        match Write::decode(&mut bytes) {
            Ok(
                Write::Key { db: LIBRARIES, .. }
                | Write::Key { change: Change::CopyOf { db: LIBRARIES, .. }, .. },
            ) if !dataset.is_upgraded() => {
                return Reply::Fault(NOT_UPGRADED.into());
            }
            Ok(write) if is_restorable(&write) => writes.push(write),
            Ok(_) => return Reply::Fault("this is no change of a key".into()),
            Err(error) => return Reply::Fault(error.to_string().into()),
        }
    }
    within_memory(dataset, ctx, true, |dataset, ctx| {
        let last = writes.last().cloned();
        let mut call = Call::new(dataset, ctx);
        writes.into_iter().for_each(|write| call.write(write));
        let changed = last.map_or(0, |write| match write {
            Write::Key { db, key, .. } => dataset.changed(db, &key, 0),
            _ => 0,
        });
        Reply::Number(changed.cast_signed())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::run;
    use crate::words::words;

    fn made_by(lines: &[&str]) -> Dataset {
        let (mut dataset, mut ctx) =
            (Dataset::upgraded(), Context { now_ms: 1, ..Context::default() });
        for line in lines {
            run(&mut dataset, &mut ctx, &words(line));
        }
        dataset
    }

    fn bytes(writes: impl IntoIterator<Item = Write>) -> Bytes {
        let mut bytes = Vec::new();
        writes.into_iter().for_each(|write| write.encode(&mut bytes));
        bytes.into()
    }

    const ALL: [&str; 8] = [
        "set same 1",
        "set text other pxat 5000",
        "rpush list a b c",
        "sadd set 1 2 3",
        "hset hash a 1 b 2",
        "zadd sorted 1 a -inf b",
        "setrange long 9000 x",
        "xadd stream 1-1 name value",
    ];

    #[test]
    fn expiry_times_of_a_backup_are_moved() {
        let backup = made_by(&ALL);
        let mut read = Dataset::default();
        read.read_writes(bytes(backup.clone().into_backup()), 0).unwrap();
        assert!(read == backup);
        assert!(backup.to_backup().eq(backup.clone().into_backup()));
        let mut later = Dataset::default();
        later.read_writes(bytes(backup.to_writes()), 300).unwrap();
        assert_eq!((backup.next_end(0), later.next_end(0)), (Some(5_000), Some(5_300)));
        let cut = bytes(backup.to_writes()).slice(..20);
        assert!(Dataset::default().read_writes(cut, 0).is_err());
    }

    #[test]
    fn keys_are_restored_one_by_one() {
        let backup = made_by(&ALL);
        let mut now = made_by(&["set same 1 px 7", "sadd text a", "rpush list a b", "set more 1"]);
        let (before, mut ctx) = (now.clone(), Context { now_ms: 2, ..Context::default() });
        let missing: Vec<_> = backup.missing_in(&now, 2).collect();
        assert_eq!(missing.len(), ALL.len() - 1);
        assert_eq!(missing.iter().filter(|key_version| key_version.changed > 0).count(), 2);
        for KeyVersion { db, key, changed } in &missing {
            assert_eq!(now.changed(*db, key, 2), *changed);
            let reply = restore_key(&mut now, &mut ctx, bytes(backup.to_put(*db, key, 2)));
            assert_eq!(reply, Reply::Number(now.changed(*db, key, 2).cast_signed()));
        }
        assert_eq!((backup.missing_in(&now, 2).count(), now.count(2)), (0, ALL.len() + 1));
        assert_eq!(now.next_end(10), Some(5_000));
        // Restores the former state in the same way.
        for KeyVersion { db, key, .. } in &missing {
            restore_key(&mut now, &mut ctx, bytes(before.to_put(*db, key, 2)));
        }
        assert_eq!((before.missing_in(&now, 2).count(), now.count(2)), (0, before.count(2)));
    }

    #[test]
    fn only_writes_to_keys_are_restored() {
        let (mut dataset, mut ctx) = (made_by(&ALL), Context::default());
        let before = dataset.clone();
        let good = dataset.to_put(0, &Bytes::from_static(b"none"), 0);
        for bad in [Write::Flush { db: 0 }, Write::Count(7), Write::Swap { a: 0, b: 1 }] {
            let reply =
                restore_key(&mut dataset, &mut ctx, bytes(good.clone().into_iter().chain([bad])));
            assert!(matches!(reply, Reply::Fault(_)));
        }
        assert!(matches!(
            restore_key(&mut dataset, &mut ctx, Bytes::from_static(b"\xff")),
            Reply::Fault(_)
        ));
        assert!(dataset == before && ctx.writes.is_empty());
    }
}
