//! Restores the Redis data of a backup into a running cell. Either all keys are restored or none.
//!
//! The client first reads the cell's current data. It then writes the backup in parts, and each part succeeds only if
//! its keys are unchanged since that read. If a part fails, the client reverts the earlier parts. A value that is too
//! large for one part is built under a temporary key, and then replaces the old value atomically.
//!
//! A temporary key counts towards the cell's memory limit, so a forgotten one can make the cell refuse the writes of all
//! clients. A restore that fails therefore deletes its temporary key.

use std::collections::BTreeSet;

use bytes::Bytes;
use rumormill_redis::data::{Change, Dataset, KeyVersion, Write};

use super::RestoreError;

/// Maximum size in bytes of a part, except for a single larger item.
const PART_LEN: usize = 256 << 10;
/// Maximum number of keys in a part.
const PART_KEYS: usize = 4_096;
/// Prefix of the temporary name under which a large value is built.
const TEMPORARY_PREFIX: &[u8] = b"being restored: ";
/// Time after which a temporary key expires if the restore is killed, or can no longer reach the cell.
const TEMPORARY_TTL_MS: u64 = 600_000;
/// Number of retries after a failure that other clients may have caused.
const RETRIES: usize = 3;

/// The operations on a cell's Redis data that a restore needs.
pub trait DataClient {
    /// The error for a request that got no response. The request may still have taken effect.
    type NoResponse;

    /// Reads all data, and the cell's time.
    ///
    /// # Errors
    ///
    /// If there is no response.
    fn read(&mut self) -> Result<(Dataset, u64), Self::NoResponse>;

    /// Applies `writes` if all `keys` still have the given versions. Returns the version of the last change, or the
    /// reason for a refusal.
    ///
    /// # Errors
    ///
    /// If there is no response.
    fn put(
        &mut self,
        keys: &[KeyVersion],
        writes: &[u8],
    ) -> Result<Result<u64, String>, Self::NoResponse>;

    /// Announces that all further writes revert the restore.
    fn on_rollback(&mut self) {}
}

/// A planned restore: the backup, and a copy of the cell's previous data for reverting it.
#[derive(Debug)]
pub struct DataRestore {
    backup: Dataset,
    before: Dataset,
    now_ms: u64,
    /// Keys whose value in the cell differs from the backup, or is missing there.
    missing: Vec<KeyVersion>,
}

/// A key that could not be stored, and the reason.
type FailedKey = (Bytes, String);

impl DataRestore {
    /// Plans a restore by comparing the cell's data with the backup, without changing anything. Keys that already have
    /// the backup's value will be left alone, and keep their current expiry.
    ///
    /// # Errors
    ///
    /// Returns a [`RestoreError`] if the cell does not respond, or if a key has a different value and `overwrite` is
    /// not set.
    pub fn new<D: DataClient>(
        cell: &mut D,
        backup: Dataset,
        overwrite: bool,
    ) -> Result<Self, RestoreError<D::NoResponse>> {
        let (before, now_ms) = cell.read().map_err(RestoreError::Unseen)?;
        let missing: Vec<_> = backup.missing_in(&before, now_ms).collect();
        match missing.iter().find(|version| version.changed > 0 && !overwrite) {
            Some(current) => Err(RestoreError::Exists(name(&current.key))),
            None => Ok(Self { backup, before, now_ms, missing }),
        }
    }

    /// Restores all keys or none. Returns the number of keys and libraries that now equal the backup.
    ///
    /// # Errors
    ///
    /// Returns a [`RestoreError`], whose variant tells whether the cell may have been changed.
    pub fn restore<D: DataClient>(
        &self,
        cell: &mut D,
    ) -> Result<usize, RestoreError<D::NoResponse>> {
        let (mut current, mut now_ms) = (self.before.clone(), self.now_ms);
        let (mut missing, mut tries) = (self.missing.clone(), 0..RETRIES);
        loop {
            let put = KeyCopier { cell, current: &current, now_ms }.put_all(&self.backup, &missing);
            let Err((key, why)) = put.map_err(RestoreError::Silent)? else {
                return Ok(self.backup.count(self.now_ms) + self.backup.library_count());
            };
            // The conflict may come from our own write, if its response was lost and it was retried.
            // Reread to find out.
            (current, now_ms) = cell.read().map_err(RestoreError::Silent)?;
            let left: Vec<_> = self.backup.missing_in(&current, now_ms).collect();
            let is_as_before =
                |at: &KeyVersion| at.changed == self.before.changed(at.db, &at.key, now_ms);
            let has_progressed = left.len() < missing.len() || tries.next().is_some();
            if !has_progressed || !left.iter().all(is_as_before) {
                self.undo(cell)?;
                return Err(RestoreError::Refused { key: name(&key), why });
            }
            missing = left;
        }
    }

    /// Reverts the restore, except for keys that other clients have changed since.
    ///
    /// # Errors
    ///
    /// [`RestoreError`] if not all keys could be reverted.
    pub fn undo<D: DataClient>(&self, cell: &mut D) -> Result<(), RestoreError<D::NoResponse>> {
        cell.on_rollback();
        let mut tries = 0..RETRIES;
        loop {
            let (now, now_ms) = cell.read().map_err(RestoreError::Silent)?;
            let mut copier = KeyCopier { cell, current: &now, now_ms };
            // A temporary key is still there if a lost response has hidden its version from us, or if an earlier run
            // was killed. The old values may need its memory.
            for version in &self.missing {
                copier
                    .delete_temporary(copier.temporary_for(version))
                    .map_err(RestoreError::Silent)?;
            }
            let others: BTreeSet<_> = self
                .backup
                .missing_in(&now, now_ms)
                .map(|version| (version.db, version.key))
                .collect();
            let is_ours =
                |version: &&KeyVersion| !others.contains(&(version.db, version.key.clone()));
            let mut ours: Vec<_> = self.missing.iter().filter(is_ours).cloned().collect();
            // New keys are deleted first, to free memory for the others.
            ours.sort_by_key(|version| version.changed > 0);
            let put = copier.put_all(&self.before, &ours);
            match put.map_err(RestoreError::Silent)? {
                Ok(()) => return Ok(()),
                Err((key, why)) if tries.next().is_none() => {
                    return Err(RestoreError::HalfDone { key: name(&key), why });
                }
                Err(_) => {}
            }
        }
    }
}

fn name(key: &[u8]) -> String {
    String::from_utf8_lossy(key).into_owned()
}

/// Returns the write that deletes a key, if `version` is that of a temporary key which exists.
///
/// A [`DataClient`] that abandons a restore must send this write instead of the next part.
#[must_use]
pub fn encode_cleanup(version: &KeyVersion) -> Option<Vec<u8>> {
    if version.changed == 0 || !version.key.starts_with(TEMPORARY_PREFIX) {
        return None;
    }
    let mut write = Vec::new();
    Write::Key { db: version.db, key: version.key.clone(), change: Change::Delete }
        .encode(&mut write);
    Some(write)
}

/// Copies keys of a dataset to the cell, unless they have changed since the cell was read.
struct KeyCopier<'a, D> {
    cell: &'a mut D,
    /// Data of the cell when it was read, and the time.
    current: &'a Dataset,
    now_ms: u64,
}

impl<D: DataClient> KeyCopier<'_, D> {
    fn version(&self, db: u8, key: Bytes) -> KeyVersion {
        KeyVersion { db, changed: self.current.changed(db, &key, self.now_ms), key }
    }

    /// Returns the temporary key under which a large value for `target` is built.
    fn temporary_for(&self, target: &KeyVersion) -> KeyVersion {
        self.version(target.db, [TEMPORARY_PREFIX, &target.key].concat().into())
    }

    /// Deletes a temporary key if it still has this version.
    fn delete_temporary(&mut self, temporary: KeyVersion) -> Result<(), D::NoResponse> {
        if let Some(write) = encode_cleanup(&temporary) {
            // A refusal is no error, because another restore may have taken the key over.
            let _ = self.cell.put(&[temporary], &write)?;
        }
        Ok(())
    }

    /// Copies keys from `from`, and deletes keys that are missing there.
    fn put_all(
        &mut self,
        from: &Dataset,
        all: &[KeyVersion],
    ) -> Result<Result<(), FailedKey>, D::NoResponse> {
        let (mut keys, mut writes) = (Vec::new(), Vec::new());
        for version in all {
            let version = self.version(version.db, version.key.clone());
            let (value, mut bytes) =
                (from.to_put(version.db, &version.key, self.now_ms), Vec::new());
            value.iter().for_each(|write| write.encode(&mut bytes));
            if bytes.len() > PART_LEN {
                if let Err(refused) = self.put_large(version, value)? {
                    return Ok(Err(refused));
                }
                continue;
            }
            if writes.len() + bytes.len() > PART_LEN || keys.len() == PART_KEYS {
                if let Err(refused) = self.put(&keys, &writes)? {
                    return Ok(Err(refused));
                }
                (keys, writes) = (Vec::new(), Vec::new());
            }
            keys.push(version);
            writes.extend(bytes);
        }
        if keys.is_empty() { Ok(Ok(())) } else { Ok(self.put(&keys, &writes)?.map(drop)) }
    }

    /// Builds a large value under a temporary name, then renames it.
    fn put_large(
        &mut self,
        version: KeyVersion,
        value: Vec<Write>,
    ) -> Result<Result<(), FailedKey>, D::NoResponse> {
        let (db, key) = (version.db, version.key.clone());
        let change = |key: &Bytes, change| Write::Key { db, key: key.clone(), change };
        let mut temporary = self.temporary_for(&version);
        let expiry = change(&temporary.key, Change::Ends(self.now_ms + TEMPORARY_TTL_MS));
        let (mut writes, mut ends) = (Vec::new(), 0);
        let mut value = value.into_iter().peekable();
        while let Some(write) = value.next() {
            match write {
                Write::Key { change: Change::Ends(at), .. } => ends = at,
                Write::Key { change: part, .. } => change(&temporary.key, part).encode(&mut writes),
                _ => {}
            }
            if writes.len() >= PART_LEN || value.peek().is_none() {
                expiry.encode(&mut writes);
                match self.put(&[temporary.clone()], &writes)? {
                    Ok(changed) => temporary.changed = changed,
                    Err((_, why)) => {
                        self.delete_temporary(temporary)?;
                        return Ok(Err((key, why)));
                    }
                }
                writes.clear();
            }
        }
        let take = Change::CopyOf { db, key: temporary.key.clone() };
        change(&key, take).encode(&mut writes);
        change(&key, Change::Ends(ends)).encode(&mut writes);
        change(&temporary.key, Change::Delete).encode(&mut writes);
        let renamed = self.put(&[version, temporary.clone()], &writes)?;
        if renamed.is_err() {
            self.delete_temporary(temporary)?;
        }
        Ok(renamed.map(drop))
    }

    fn put(
        &mut self,
        keys: &[KeyVersion],
        writes: &[u8],
    ) -> Result<Result<u64, FailedKey>, D::NoResponse> {
        let put = self.cell.put(keys, writes)?;
        Ok(put.map_err(|why| (keys[0].key.clone(), why)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::convert::Infallible;
    use std::sync::LazyLock;

    use rumormill_redis::data::{Context, restore_key, run};
    use rumormill_redis::reply::Reply;

    /// Data without servers. Another client may set a key before a certain part.
    #[derive(Default)]
    struct TestClient {
        dataset: Dataset,
        parts: usize,
        disturbed_at: Option<(usize, &'static str)>,
        /// The response to this part is lost, so that a retry is refused.
        lost_at: usize,
        /// Size in bytes above which the data must not grow any further.
        memory_max: Option<usize>,
    }

    const NOW_MS: u64 = 5;

    impl TestClient {
        fn with(lines: &[&str]) -> Self {
            let mut client = Self::default();
            lines.iter().for_each(|line| client.run(line));
            client
        }

        fn run(&mut self, line: &str) {
            let words: Vec<_> = line.split(' ').map(|word| Bytes::from(word.to_owned())).collect();
            let mut ctx = Context { now_ms: NOW_MS, ..Context::default() };
            assert!(!matches!(run(&mut self.dataset, &mut ctx, &words), Reply::Fault(_)), "{line}");
        }
    }

    impl DataClient for TestClient {
        type NoResponse = Infallible;

        fn read(&mut self) -> Result<(Dataset, u64), Infallible> {
            Ok((self.dataset.clone(), NOW_MS))
        }

        fn put(
            &mut self,
            keys: &[KeyVersion],
            writes: &[u8],
        ) -> Result<Result<u64, String>, Infallible> {
            self.parts += 1;
            if let Some((_, line)) = self.disturbed_at.take_if(|(part, _)| *part == self.parts) {
                self.run(line);
            }
            assert!(writes.len() < 2 * PART_LEN);
            if keys.iter().any(|at| self.dataset.changed(at.db, &at.key, NOW_MS) != at.changed) {
                return Ok(Err("changed".to_owned()));
            }
            let mut ctx = Context { now_ms: NOW_MS, ..Context::default() };
            let before = self.dataset.clone();
            let reply = restore_key(&mut self.dataset, &mut ctx, Bytes::copy_from_slice(writes));
            let is_full = self.memory_max.is_some_and(|max| before.bytes() > max);
            if is_full && self.dataset.bytes() > before.bytes() {
                self.dataset = before;
                return Ok(Err("OOM".to_owned()));
            }
            match reply {
                Reply::Number(_) if self.parts == self.lost_at => Ok(Err("changed".to_owned())),
                Reply::Number(number) => Ok(Ok(number.cast_unsigned())),
                other => panic!("{other:?}"),
            }
        }
    }

    /// Some keys, one of which is larger than a part.
    fn backup() -> Dataset {
        static BACKUP: LazyLock<Dataset> = LazyLock::new(make_backup);
        BACKUP.clone()
    }

    fn make_backup() -> Dataset {
        let mut client = TestClient::with(&["set a 1", "sadd b 1 2", "set c 3 pxat 9000"]);
        let members: Vec<_> = (0..30_000).map(|number| format!("member:{number}")).collect();
        client.run(&format!("sadd long {}", members.join(" ")));
        client.run("pexpireat long 8000");
        client.dataset
    }

    #[test]
    fn all_keys_are_restored_with_their_expiry() {
        let (backup, mut cell) = (backup(), TestClient::with(&["set a 1", "set other 1"]));
        let plan = DataRestore::new(&mut cell, backup.clone(), false).unwrap();
        assert_eq!(plan.restore(&mut cell).unwrap(), 4);
        assert!(cell.parts > 3, "{}", cell.parts);
        assert_eq!(backup.missing_in(&cell.dataset, NOW_MS).count(), 0);
        assert_eq!((cell.dataset.count(NOW_MS), cell.dataset.next_end(NOW_MS)), (5, Some(8_000)));
    }

    #[test]
    fn lost_responses_do_no_harm() {
        for lost_at in 1..=6 {
            let mut cell = TestClient { lost_at, ..TestClient::with(&["set c 4"]) };
            let plan = DataRestore::new(&mut cell, backup(), true).unwrap();
            assert_eq!(plan.restore(&mut cell).unwrap(), 4, "{lost_at}");
            assert_eq!(backup().missing_in(&cell.dataset, NOW_MS).count(), 0);
        }
    }

    #[test]
    fn existing_keys_are_replaced_only_on_request() {
        let mut cell = TestClient::with(&["set c 4"]);
        let refused = DataRestore::new(&mut cell, backup(), false).unwrap_err();
        assert!(matches!(refused, RestoreError::Exists(key) if key == "c"));
        let plan = DataRestore::new(&mut cell, backup(), true).unwrap();
        assert_eq!((plan.restore(&mut cell).unwrap(), cell.dataset.count(NOW_MS)), (4, 4));
    }

    #[test]
    fn a_concurrent_change_of_a_key_reverts_the_restore() {
        let before = TestClient::with(&["set c 5", "set other 1"]).dataset;
        let mut refused = 0;
        for part in 1.. {
            let mut cell = TestClient::with(&["set c 4", "set other 1"]);
            cell.disturbed_at = Some((part, "set c 5"));
            let plan = DataRestore::new(&mut cell, backup(), true).unwrap();
            let done = plan.restore(&mut cell);
            if cell.disturbed_at.is_some() {
                break;
            }
            if done.is_err() {
                refused += 1;
                assert_eq!(before.missing_in(&cell.dataset, NOW_MS).count(), 0, "{part}");
                assert_eq!(cell.dataset.missing_in(&before, NOW_MS).count(), 0, "{part}");
            }
        }
        assert!(refused > 0);
    }

    #[test]
    fn a_restore_that_does_not_fit_leaves_nothing_behind_whichever_response_is_lost() {
        let mut backup = TestClient::with(&["set c 3"]);
        for field in 0..8 {
            backup.run(&format!("hset large {field} {}", "x".repeat(100_000)));
        }
        for lost_at in 0..=12 {
            let mut cell =
                TestClient { lost_at, memory_max: Some(10_000), ..TestClient::with(&["set c 4"]) };
            let plan = DataRestore::new(&mut cell, backup.dataset.clone(), true).unwrap();
            assert!(matches!(plan.restore(&mut cell), Err(RestoreError::Refused { .. })));
            assert_eq!(cell.dataset.missing_in(&plan.before, NOW_MS).count(), 0, "{lost_at}");
        }
    }

    #[test]
    fn a_restored_backup_can_be_undone() {
        let mut cell = TestClient::with(&["set c 4"]);
        let plan = DataRestore::new(&mut cell, backup(), true).unwrap();
        plan.restore(&mut cell).unwrap();
        plan.undo(&mut cell).unwrap();
        assert!(cell.dataset.missing_in(&plan.before, NOW_MS).next().is_none());
        assert!(plan.before.missing_in(&cell.dataset, NOW_MS).next().is_none());
    }
}
