//! Storage of a member's keys across restarts: in the key file, or in the data directory if the key file is read-only.
//!
//! Suppose that a Kubernetes secret has the key A, and the operator rotates to B. The member cannot write the secret, so
//! it saves each new keyring in its data directory, along with the keyrings that it has *superseded*: first A, then A and
//! B, then B and A. After a restart the secret still has A. That keyring is superseded, so the saved keys apply. Once the
//! operator puts anything into the secret that the member has not superseded, the secret applies again.
//!
//! The saved keys are an ordinary key file. Each superseded keyring is a comment with its fingerprints in order:
//!
//! ```text
//! # supersedes 6b7756e130fd89ea 45a972d09471315e
//! ```

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use rumormill::Keyring;

use super::{Fingerprint, KeyFile, KeyFileError};

/// Name of the file with the saved keys in the data directory.
const SAVED_KEYS: &str = "gossip.keys";
/// Start of a comment that names a superseded keyring.
const SUPERSEDES: &str = "supersedes ";
/// Maximum number of superseded keyrings that are remembered: those of some 40 rotations. Even with the largest keyrings,
/// the file stays below the size limit of key files.
const SUPERSEDED_MAX: usize = 128;

/// The files to which a member writes its keys when they change.
#[derive(Debug)]
pub struct KeyStore {
    key_file: KeyFile,
    /// Fingerprints of the keyring that the key file had at the start.
    initial: String,
    /// Path of the saved keys. `None` if the member has no data directory.
    saved_path: Option<PathBuf>,
    /// Fingerprints of the superseded keyrings, oldest first. Empty as long as the key file has the member's keys.
    superseded: Vec<String>,
}

impl KeyStore {
    /// Opens the store of a member whose `key_file` contains `ring`. Returns the keys with which the member must start.
    ///
    /// # Errors
    ///
    /// [`KeyFileError`] if the data directory has saved keys that cannot be read. Starting without them could cut the
    /// member off.
    pub fn open(
        key_file: KeyFile,
        ring: &Keyring,
        data_dir: Option<&Path>,
    ) -> Result<(Self, Keyring), KeyFileError> {
        let saved_path = data_dir.map(|folder| folder.join(SAVED_KEYS));
        let initial = fingerprints(ring);
        let mut store = Self { key_file, initial, saved_path, superseded: Vec::new() };
        let Some(path) = store.saved_path.as_deref().filter(|path| path.exists()) else {
            return Ok((store, ring.clone()));
        };
        let (saved, comments) = KeyFile::at(path).read_with_comments()?;
        if saved == *ring {
            return Ok((store, saved));
        }
        let superseded = comments.iter().filter_map(|comment| comment.strip_prefix(SUPERSEDES));
        let superseded: Vec<_> = superseded.map(str::to_owned).collect();
        let (path, key_file) = (path.display(), store.key_file.path().display());
        if !superseded.contains(&store.initial) {
            tracing::info!("{key_file} has new keys, so the keys in {path} no longer apply");
            return Ok((store, ring.clone()));
        }
        tracing::warn!(
            "{key_file} has outdated keys, so this member uses those that `kv-demo keys` has saved in {path}: put them \
             into the key file, which new members and empty data directories depend on"
        );
        store.superseded = superseded;
        Ok((store, saved))
    }

    /// Returns the absolute paths of the files that may have the member's current keys.
    #[must_use]
    pub fn paths(&self) -> Vec<String> {
        let paths = [Some(self.key_file.path()), self.saved_path.as_deref()].into_iter().flatten();
        paths
            .filter_map(|path| std::path::absolute(path).ok()?.into_os_string().into_string().ok())
            .collect()
    }

    /// Stores `after` for the next start, in place of the member's present keys `before`.
    ///
    /// # Errors
    ///
    /// [`KeyFileError`]; the member must then keep its present keys.
    pub fn save(&mut self, before: &Keyring, after: &Keyring) -> Result<(), KeyFileError> {
        if self.superseded.is_empty() {
            match self.key_file.replace(before, after) {
                Ok(()) => return self.remove_saved_keys(),
                Err(error) if is_read_only(&error) && self.saved_path.is_some() => {}
                Err(error) => return Err(error),
            }
        }
        self.save_in_data_dir(before, after)
    }

    /// Removes the saved keys, which could otherwise supersede what the key file has now or later.
    fn remove_saved_keys(&self) -> Result<(), KeyFileError> {
        let Some(path) = self.saved_path.clone().filter(|path| path.exists()) else {
            return Ok(());
        };
        fs::remove_file(&path).map_err(|reason| KeyFileError::NotWritten { path, reason })
    }

    fn save_in_data_dir(&mut self, before: &Keyring, after: &Keyring) -> Result<(), KeyFileError> {
        if fingerprints(after) == self.initial {
            // The operator has undone the changes, so the key file has the member's keys again.
            self.remove_saved_keys()?;
            self.superseded.clear();
            return Ok(());
        }
        let Some(path) = &self.saved_path else { return Ok(()) };
        // The initial keyring comes first and is never dropped, because the next start probably finds it again.
        let mut superseded = vec![self.initial.clone()];
        for ring in self.superseded.iter().cloned().chain([fingerprints(before)]) {
            if !superseded.contains(&ring) {
                superseded.push(ring);
            }
        }
        superseded.drain(1..=superseded.len().saturating_sub(SUPERSEDED_MAX));
        let comments: Vec<_> =
            superseded.iter().map(|ring| format!("{SUPERSEDES}{ring}")).collect();
        KeyFile::at(path).write_with_comments(after, &comments)?;
        if self.superseded.is_empty() {
            let (path, key_file) = (path.display(), self.key_file.path().display());
            tracing::warn!(
                "{key_file} is read-only, so the keys are saved in {path}: put the new key into the key file when the \
                 rotation is complete"
            );
        }
        self.superseded = superseded;
        Ok(())
    }
}

fn fingerprints(ring: &Keyring) -> String {
    let all: Vec<_> = ring.keys().map(|key| Fingerprint::of(key).to_string()).collect();
    all.join(" ")
}

/// Returns whether a key file was not written because it is not meant to be, unlike on a full or failing disk.
fn is_read_only(error: &KeyFileError) -> bool {
    let is_meant = |reason: &io::Error| {
        matches!(
            reason.kind(),
            ErrorKind::ReadOnlyFilesystem
                | ErrorKind::PermissionDenied
                // The file is a mount point, as when a container gets a single file as a volume.
                | ErrorKind::ResourceBusy
                // Kubernetes updates a secret by replacing its whole directory.
                | ErrorKind::NotFound
        )
    };
    matches!(error, KeyFileError::NotWritten { reason, .. } if is_meant(reason))
}

#[cfg(test)]
mod tests {
    use super::super::file::tests::{Dir, text};
    use super::super::tests::ring;
    use super::*;

    /// Starts a member whose key file has these keys and cannot be written. Root ignores file modes, so the file's
    /// directory vanishes instead, like that of an updated Kubernetes secret.
    fn start(keys: &[u8], data_dir: Option<&Path>) -> Result<(KeyStore, Keyring), KeyFileError> {
        let secret = Dir::new();
        let (file, ring, _) = KeyFile::open(&secret.file(&text(keys)))?;
        KeyStore::open(file, &ring, data_dir)
    }

    fn keys_at_start(keys: &[u8], data: &Dir) -> Keyring {
        start(keys, Some(data.0.path())).unwrap().1
    }

    #[test]
    fn each_step_of_a_rotation_survives_a_restart_with_a_read_only_file() {
        let data = Dir::new();
        for step in [&[1, 2][..], &[2, 1], &[2], &[2, 3], &[3, 2], &[3]] {
            let (mut store, before) = start(&[1], Some(data.0.path())).unwrap();
            store.save(&before, &ring(step)).unwrap();
            assert_eq!(keys_at_start(&[1], &data), ring(step));
        }
        for outdated in [&[1, 2][..], &[2]] {
            assert_eq!(keys_at_start(outdated, &data), ring(&[3]), "{outdated:?}");
        }
    }

    #[test]
    fn a_key_file_with_a_new_keyring_applies_again() {
        let data = Dir::new();
        let (mut store, before) = start(&[1], Some(data.0.path())).unwrap();
        store.save(&before, &ring(&[1, 2])).unwrap();
        for edited in [&[2, 1][..], &[2], &[9]] {
            assert_eq!(keys_at_start(edited, &data), ring(edited));
        }
        assert_eq!(keys_at_start(&[1], &data), ring(&[1, 2]), "a wrong file destroys nothing");
    }

    #[test]
    fn changes_that_were_undone_supersede_nothing() {
        let data = Dir::new();
        let (mut store, before) = start(&[1], Some(data.0.path())).unwrap();
        store.save(&before, &ring(&[1, 2])).unwrap();
        store.save(&ring(&[1, 2]), &before).unwrap();
        for keys in [&[1][..], &[1, 2]] {
            assert_eq!(keys_at_start(keys, &data), ring(keys));
        }
    }

    #[test]
    fn a_writable_key_file_gets_the_change_and_ends_the_saved_keys() {
        let (secret, data) = (Dir::new(), Dir::new());
        let (mut store, before) = start(&[1], Some(data.0.path())).unwrap();
        store.save(&before, &ring(&[1, 2])).unwrap();
        let path = secret.file(&text(&[1, 2]));
        let (file, keys, _) = KeyFile::open(&path).unwrap();
        let (mut store, before) = KeyStore::open(file, &keys, Some(data.0.path())).unwrap();
        store.save(&before, &ring(&[1])).unwrap();
        assert_eq!(KeyFile::open(&path).unwrap().1, ring(&[1]));
        assert_eq!(keys_at_start(&[1], &data), ring(&[1]));
    }

    #[test]
    fn without_a_data_directory_a_read_only_file_refuses_changes() {
        let (mut store, before) = start(&[1], None).unwrap();
        let refused = store.save(&before, &ring(&[1, 2])).unwrap_err().to_string();
        assert!(refused.contains("--data-dir"), "{refused}");
    }

    #[test]
    fn the_keyring_of_the_key_file_is_remembered_through_any_number_of_changes() {
        let data = Dir::new();
        let (mut store, mut before) = start(&[0], Some(data.0.path())).unwrap();
        for byte in 1..=140 {
            let after = ring(&(byte..byte + 16).collect::<Vec<_>>());
            store.save(&before, &after).unwrap();
            before = after;
        }
        assert_eq!(store.superseded.len(), SUPERSEDED_MAX);
        assert_eq!(keys_at_start(&[0], &data), before);
    }

    #[test]
    fn saved_keys_of_this_format_are_read_and_damaged_ones_are_refused() {
        let data = Dir::new();
        let path = data.0.path().join(SAVED_KEYS);
        let old = fingerprints(&ring(&[1]));
        fs::write(&path, format!("# supersedes {old}\n{}", text(&[2]))).unwrap();
        assert_eq!(keys_at_start(&[1], &data), ring(&[2]));
        fs::write(&path, "damaged\n").unwrap();
        let refused = start(&[1], Some(data.0.path())).unwrap_err().to_string();
        assert!(refused.contains("gossip.keys:1"), "{refused}");
    }
}
