//! The fingerprints of the gossip keys under which a node's store has last run.
//!
//! Suppose that a machine has run a trial with a key of its own, and then joins the real cluster with the real key and the same data
//! directory. The trial's writes and deletes would replace the real cluster's values. Only the gossip key tells the two clusters
//! apart, so a store with content starts only under keys that share one with those of its last run.
//!
//! The file has a line with its format, and then one fingerprint per line.

use std::fs;
use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};

use kv_terminal::output_file::{self, Readers};
use rumormill::Keyring;
use thiserror::Error;

use super::Fingerprint;

/// Name of the file in the data directory.
const FILE: &str = "gossip.fingerprints";
/// The first line of the file.
const FORMAT: &str = "fingerprints of the last run's gossip keys, format 1";

/// Reason why a store does not start under the given gossip keys: one line that names the fix.
#[derive(Debug, Error)]
pub enum LastRunError {
    /// The keys share none with those of the last run.
    #[error(
        "the store in {} has last run under other gossip keys, so it may belong to another cluster or to a trial, and would \
         overwrite this cluster's values: check the key, and start with an empty --data-dir to join with the cluster's data. If \
         the store does belong to this cluster, as after a missed rotation, add --accept-key {primary}",
        folder.display()
    )]
    OtherKeys {
        /// The data directory.
        folder: PathBuf,
        /// Fingerprint of the present primary key.
        primary: Fingerprint,
    },
    /// The file cannot be read, or has an unknown format.
    #[error(
        "{} cannot be read ({reason}): if the store belongs to this cluster, delete that file", path.display()
    )]
    Unreadable {
        /// Path of the file.
        path: PathBuf,
        /// Error of the operating system, or of the format.
        reason: io::Error,
    },
}

/// Refuses the keys `ring` for the store in `folder`, unless the store's last run or the operator's `accepted` fingerprint has one
/// of them. A run without encryption, on either side, shows nothing about the cluster and is never refused.
///
/// # Errors
///
/// [`LastRunError`]
pub fn check(folder: &Path, ring: &Keyring, accepted: Option<&str>) -> Result<(), LastRunError> {
    let Some(primary) = ring.primary().map(Fingerprint::of) else { return Ok(()) };
    let present = Vec::from_iter(ring.keys().map(|key| Fingerprint::of(key).to_string()));
    if accepted.is_some_and(|start| present.iter().any(|it| it.starts_with(start))) {
        return Ok(());
    }
    let path = folder.join(FILE);
    let text = match fs::read_to_string(&path) {
        Ok(text) if text.lines().next() == Some(FORMAT) => text,
        Ok(_) => {
            let reason = io::Error::other("it is damaged, or a later release has written it");
            return Err(LastRunError::Unreadable { path, reason });
        }
        Err(reason) if reason.kind() == ErrorKind::NotFound => return Ok(()),
        Err(reason) => return Err(LastRunError::Unreadable { path, reason }),
    };
    if text.lines().any(|last| present.iter().any(|it| it == last)) {
        return Ok(());
    }
    Err(LastRunError::OtherKeys { folder: folder.to_owned(), primary })
}

/// Records that the store in `folder` runs under the keys `ring`.
///
/// A failure is only logged, because a node must start on a full disk. The next start then compares with the keys of an earlier run.
pub fn record(folder: &Path, ring: &Keyring) {
    let path = folder.join(FILE);
    let lines = ring.keys().map(|key| format!("{}\n", Fingerprint::of(key)));
    let text = format!("{FORMAT}\n{}", lines.collect::<String>());
    let recorded = match fs::read_to_string(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound && ring.is_empty() => Ok(()),
        _ if ring.is_empty() => fs::remove_file(&path),
        Ok(found) if found == text => Ok(()),
        _ => output_file::replace(&path, Readers::Owner, |file| file.write_all(text.as_bytes())),
    };
    if let Err(error) = recorded {
        tracing::warn!(%error, path = %path.display(), "the fingerprints of the gossip keys cannot be recorded");
    }
}

/// Like [`record`], but only in a folder that has the file. The folders of a cell's servers have none.
pub(super) fn update(folder: &Path, ring: &Keyring) {
    if folder.join(FILE).exists() {
        record(folder, ring);
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{key, ring};
    use super::*;

    #[test]
    fn a_store_starts_under_keys_that_share_one_with_its_last_run() {
        let folder = tempfile::tempdir().unwrap();
        let starts = |keys: &[u8], accepted| check(folder.path(), &ring(keys), accepted).is_ok();
        assert!(starts(&[9], None), "a directory without the file starts");
        record(folder.path(), &ring(&[1, 2]));
        assert!(starts(&[1], None) && starts(&[3, 2], None) && starts(&[], None));
        let [old, new] = [1, 3].map(|byte| Fingerprint::of(&key(byte)).to_string());
        assert!(!starts(&[3], None) && !starts(&[3], Some(&old)) && starts(&[3], Some(&new[..6])));
        record(folder.path(), &ring(&[]));
        assert!(starts(&[3], None), "the last run had no encryption");
    }

    #[test]
    fn format_1_is_read_and_other_content_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let check_with = |text: &str, byte| {
            fs::write(folder.path().join("gossip.fingerprints"), text).unwrap();
            check(folder.path(), &ring(&[byte]), None)
        };
        let text = format!(
            "fingerprints of the last run's gossip keys, format 1\n{}\n",
            Fingerprint::of(&key(1))
        );
        assert!(check_with(&text, 1).is_ok());
        assert!(matches!(check_with(&text, 2), Err(LastRunError::OtherKeys { .. })));
        for other in ["", &text.replace("format 1", "format 2")] {
            assert!(matches!(check_with(other, 1), Err(LastRunError::Unreadable { .. })));
        }
    }
}
