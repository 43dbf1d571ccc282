//! Restores the key-value data of a backup into a running cell. Keys that a session holds are never overwritten.
//!
//! A large backup does not fit into one transaction. So the client first reads all affected keys, and then writes the
//! backup in parts. Each part succeeds only if its keys are unchanged since that read. If a part fails, the client
//! reverts the earlier parts, so that either all keys are restored or none.

mod data;

use std::collections::BTreeMap;

use bytes::Bytes;
use thiserror::Error;

pub use self::data::encode_cleanup;
pub use self::data::{DataClient, DataRestore};
use crate::command::SessionId;
pub use rumormill_redis::data::{Dataset, KeyVersion};

/// Maximum number of keys in one part, as in Consul's transactions.
pub const PART_MAX: usize = 64;
/// Maximum size in bytes of the names and values in one part, except for a single larger key.
const PART_BYTES_MAX: usize = 384 << 10;

/// A key's content in a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyContent {
    /// Value of the key.
    pub value: Bytes,
    /// Number for the client's own use.
    pub flags: u64,
    /// Session whose end deletes the key.
    pub owner: Option<SessionId>,
}

/// A key's present state in the cell.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CurrentKey {
    /// Content of the key, as in a backup.
    pub content: KeyContent,
    /// Modify index of the key.
    pub modified: u64,
    /// Set while a session holds the key's lock.
    pub is_locked: bool,
    /// Set if any session has ever held the key's lock.
    pub is_lock: bool,
}

impl CurrentKey {
    /// Returns whether a session relies on the key.
    const fn is_held(&self) -> bool {
        self.is_locked || self.content.owner.is_some()
    }
}

/// One step of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyChange {
    /// The key.
    pub key: String,
    /// The step fails unless the key has this modify index. `None` requires that the key does not exist.
    pub modified: Option<u64>,
    /// New content; `None` deletes the key.
    pub to: Option<KeyContent>,
}

/// Reason why a transaction failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeFailure {
    /// Positions of the failed steps.
    pub positions: Vec<usize>,
    /// Reason of the first failure.
    pub why: String,
}

/// The operations on a cell that a restore needs.
pub trait KeyClient {
    /// The error for a request that got no response. The request may still have taken effect.
    type NoResponse;

    /// Reads keys.
    ///
    /// # Errors
    ///
    /// If there is no response.
    fn read(&mut self, keys: &[&str]) -> Result<Vec<Option<CurrentKey>>, Self::NoResponse>;

    /// Applies the steps as one transaction, and returns the index of its log entry.
    ///
    /// A step whose key is owned by a session must be alone in `steps`. It fails if that session has ended.
    ///
    /// # Errors
    ///
    /// If there is no response.
    fn change(
        &mut self,
        steps: &[KeyChange],
    ) -> Result<Result<u64, ChangeFailure>, Self::NoResponse>;

    /// Announces that all further writes revert the restore.
    fn on_rollback(&mut self) {}
}

/// Result of a successful restore.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Restored {
    /// Number of keys that now equal the backup.
    pub keys: usize,
    /// Keys that were not restored because a session holds them.
    pub held: Vec<String>,
    /// Keys that were not restored because the sessions that owned them have ended.
    pub ended: Vec<String>,
    /// Keys that have been used as locks and are now unlocked. Their restored values may name a former holder.
    pub free: Vec<String>,
}

/// The reason why a backup was not restored. Each message is one line that tells the operator what to do.
#[derive(Debug, Error)]
pub enum RestoreError<E> {
    /// A key exists with another value.
    #[error(
        "{0:?} exists with another value, and nothing was restored: restore into a new cell, or add --overwrite"
    )]
    Exists(String),
    /// A key cannot be stored. All others were reverted.
    #[error("{key:?}: {why}. Nothing was changed")]
    Refused {
        /// The key.
        key: String,
        /// The reason.
        why: String,
    },
    /// A key cannot be stored, and not all others could be reverted.
    #[error("{key:?}: {why}. The restore is partial: run the same command again to complete it")]
    HalfDone {
        /// The key.
        key: String,
        /// The reason.
        why: String,
    },
    /// The cell's keys could not be read.
    #[error("{0}. Nothing was restored")]
    Unseen(E),
    /// A request in the middle of the restore got no response.
    #[error(
        "{0}. The restore may be partial: when the cell responds, run the same command again to complete it"
    )]
    Silent(E),
}

/// Restores a backup.
///
/// A key that exists with a different value is replaced if `overwrite` is set, and is an error otherwise. Keys that
/// already match the backup count as restored.
///
/// # Errors
///
/// Returns a [`RestoreError`], whose variant tells whether the cell may have been changed.
pub fn restore<K: KeyClient>(
    cell: &mut K,
    backup: &BTreeMap<String, KeyContent>,
    overwrite: bool,
) -> Result<Restored, RestoreError<K::NoResponse>> {
    let (mut steps, mut before, mut owned) = (Vec::new(), Vec::new(), Vec::new());
    let mut restored = Restored::default();
    let keys: Vec<_> = backup.keys().map(String::as_str).collect();
    for keys in keys.chunks(PART_MAX) {
        for (&key, found) in keys.iter().zip(cell.read(keys).map_err(RestoreError::Unseen)?) {
            let content = &backup[key];
            if found.as_ref().is_some_and(|found| found.is_lock && !found.is_held()) {
                restored.free.push(key.to_owned());
            }
            let step = KeyChange {
                key: key.to_owned(),
                modified: found.as_ref().map(|found| found.modified),
                to: Some(content.clone()),
            };
            match found {
                Some(found) if found.content == *content => restored.keys += 1,
                None if content.owner.is_some() => owned.push(step),
                // The backup's key was ephemeral. Its session has ended, and another client has since
                // recreated the key.
                Some(found) if content.owner.is_some() && !found.is_held() => {
                    restored.ended.push(step.key);
                }
                Some(_) if !overwrite && content.owner.is_none() => {
                    return Err(RestoreError::Exists(step.key));
                }
                Some(found) if found.is_held() => restored.held.push(step.key),
                found => {
                    steps.push(step);
                    before.push(found.map(|found| found.content));
                }
            }
        }
    }
    let mut done = Vec::new();
    for part in parts(&steps) {
        match cell.change(part).map_err(RestoreError::Silent)? {
            Ok(entry) => done.extend(part.iter().map(|step| (step.key.clone(), entry))),
            Err(ChangeFailure { positions, why }) => {
                let undo = done.into_iter().zip(before);
                let undo =
                    undo.map(|((key, entry), to)| KeyChange { key, modified: Some(entry), to });
                let is_reverted =
                    revert(cell, &undo.collect::<Vec<_>>()).map_err(RestoreError::Silent)?;
                let refused =
                    positions.first().and_then(|&position| part.get(position)).unwrap_or(&part[0]);
                let key = refused.key.clone();
                return Err(match is_reverted {
                    true => RestoreError::Refused { key, why },
                    false => RestoreError::HalfDone { key, why },
                });
            }
        }
    }
    restored.keys += done.len();
    // Restore ephemeral keys last, one at a time. If a key's session has ended, skip the key without
    // reverting anything.
    for step in owned {
        match cell.change(core::slice::from_ref(&step)).map_err(RestoreError::Silent)? {
            Ok(_) => restored.keys += 1,
            Err(_) => restored.ended.push(step.key),
        }
    }
    Ok(restored)
}

/// Reverts restored keys, except those that other clients have changed since. Returns `false` if a restored key remains.
fn revert<K: KeyClient>(cell: &mut K, steps: &[KeyChange]) -> Result<bool, K::NoResponse> {
    cell.on_rollback();
    let mut is_reverted = true;
    for part in parts(steps) {
        let mut part = part.to_vec();
        while !part.is_empty()
            && let Err(refused) = cell.change(&part)?
        {
            let mut positions = 0..;
            let failed: Vec<_>;
            (failed, part) = part.into_iter().partition(|_| {
                positions.next().is_some_and(|position| refused.positions.contains(&position))
            });
            // The cell may also refuse a key that nobody has changed, for example because our token was revoked.
            let keys: Vec<_> = failed.iter().map(|step| step.key.as_str()).collect();
            let found = cell.read(&keys)?.into_iter().map(|found| found.map(|it| it.modified));
            is_reverted &= found.zip(&failed).all(|(modified, step)| modified != step.modified);
        }
    }
    Ok(is_reverted)
}

/// Splits the steps into parts that a cell accepts as one transaction.
fn parts(mut steps: &[KeyChange]) -> impl Iterator<Item = &[KeyChange]> {
    core::iter::from_fn(move || {
        let mut budget = PART_BYTES_MAX;
        let fits = |step: &&KeyChange| {
            let len = step.key.len() + step.to.as_ref().map_or(0, |content| content.value.len());
            let fits = len <= budget;
            budget = budget.saturating_sub(len);
            fits
        };
        let count = steps.iter().take(PART_MAX).take_while(fits).count().max(1);
        let (part, rest) = steps.split_at_checked(count)?;
        steps = rest;
        Some(part)
    })
}

#[cfg(test)]
mod tests {
    use core::convert::Infallible;

    use super::*;

    /// A cell that accepts a number of transactions, and refuses all later ones.
    struct TestCell {
        keys: BTreeMap<String, CurrentKey>,
        accepted: u64,
    }

    impl KeyClient for TestCell {
        type NoResponse = Infallible;

        fn read(&mut self, keys: &[&str]) -> Result<Vec<Option<CurrentKey>>, Infallible> {
            Ok(keys.iter().map(|&key| self.keys.get(key).cloned()).collect())
        }

        fn change(
            &mut self,
            steps: &[KeyChange],
        ) -> Result<Result<u64, ChangeFailure>, Infallible> {
            let modified = self.accepted;
            if modified == 0 {
                return Ok(Err(ChangeFailure { positions: vec![0], why: "denied".to_owned() }));
            }
            self.accepted -= 1;
            for KeyChange { key, to, .. } in steps.iter().cloned() {
                let content = to.unwrap();
                self.keys.insert(
                    key,
                    CurrentKey { content, modified, is_locked: false, is_lock: false },
                );
            }
            Ok(Ok(modified))
        }
    }

    #[test]
    fn a_restore_that_cannot_be_reverted_is_reported_as_partial_and_can_be_completed() {
        let content = KeyContent { value: "x".into(), flags: 0, owner: None };
        let backup: BTreeMap<_, _> =
            (0..2 * PART_MAX).map(|key| (key.to_string(), content.clone())).collect();
        let mut cell = TestCell { keys: BTreeMap::new(), accepted: 0 };
        assert!(matches!(restore(&mut cell, &backup, false), Err(RestoreError::Refused { .. })));
        cell.accepted = 1;
        assert!(matches!(restore(&mut cell, &backup, false), Err(RestoreError::HalfDone { .. })));
        cell.accepted = 1;
        assert_eq!(restore(&mut cell, &backup, false).unwrap().keys, 2 * PART_MAX);
        assert_eq!(cell.keys.len(), 2 * PART_MAX);
    }
}
