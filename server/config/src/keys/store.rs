//! Storage of a member's keys across restarts: in the data directory, and also in the key file if that can be written.
//!
//! Suppose that a Kubernetes secret has the key A, and the operator rotates to B. The member's key file is either the read-only
//! secret, or a copy that each start makes anew. So the member saves each new keyring in its data directory, along with the keyrings
//! that it has *superseded*: first A, then A and B, then B and A. After a restart the key file has A again. That keyring is
//! superseded, so the saved keys apply. Once the operator puts anything into the key file that the member has not superseded, the key
//! file applies again.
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

use super::{Fingerprint, KeyFile, KeyFileError, last_run};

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
    /// Whether the key file has the member's present keys.
    is_file_current: bool,
    /// `None` if the member has no data directory.
    data_dir: Option<PathBuf>,
    /// Fingerprints of the superseded keyrings, oldest first.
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
        let (initial, data_dir) = (fingerprints(ring), data_dir.map(Path::to_owned));
        let mut store =
            Self { key_file, initial, is_file_current: true, data_dir, superseded: Vec::new() };
        let Some(path) = store.saved_path().filter(|path| path.exists()) else {
            return Ok((store, ring.clone()));
        };
        let (saved, comments) = KeyFile::at(&path).read_with_comments()?;
        let superseded = comments.iter().filter_map(|comment| comment.strip_prefix(SUPERSEDES));
        let superseded: Vec<_> = superseded.map(str::to_owned).collect();
        if saved != *ring {
            let (path, key_file) = (path.display(), &store.key_file);
            if !superseded.contains(&store.initial) {
                tracing::info!("{key_file} has new keys, so the keys in {path} no longer apply");
                return Ok((store, ring.clone()));
            }
            tracing::warn!(
                "{key_file} has outdated keys, so this member uses those that `kv-demo keys` has saved in {path}: put them \
                 into {key_file}, which new members and empty data directories depend on"
            );
            store.is_file_current = false;
        }
        store.superseded = superseded;
        Ok((store, saved))
    }

    fn saved_path(&self) -> Option<PathBuf> {
        self.data_dir.as_ref().map(|folder| folder.join(SAVED_KEYS))
    }

    /// Returns the absolute paths of the files that may have the member's current keys.
    #[must_use]
    pub fn paths(&self) -> Vec<String> {
        let paths = self.key_file.path().map(Path::to_owned).into_iter().chain(self.saved_path());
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
        let replaced = self.is_file_current.then(|| self.key_file.replace(before, after));
        let Some(folder) = self.data_dir.clone() else { return replaced.unwrap_or(Ok(())) };
        let path = folder.join(SAVED_KEYS);
        match replaced {
            Some(Ok(())) => {
                // The key file has the change, which therefore holds even if the data directory is full.
                if let Err(error) = self.save_in_data_dir(&path, before, after) {
                    tracing::warn!(
                        "only the key file has the new keys, so keep that file as it is: {error}"
                    );
                    // Earlier saved keys could otherwise supersede the key file.
                    let _ = fs::remove_file(&path);
                }
            }
            Some(Err(error)) if !is_read_only(&error) => return Err(error),
            Some(Err(_)) => {
                self.save_in_data_dir(&path, before, after)?;
                self.is_file_current = false;
                let (path, key_file) = (path.display(), &self.key_file);
                tracing::warn!(
                    "this member cannot rewrite {key_file}, so the keys are saved in {path}: put the new key into {key_file} \
                     when the rotation is complete"
                );
            }
            None => self.save_in_data_dir(&path, before, after)?,
        }
        last_run::update(&folder, after);
        Ok(())
    }

    fn save_in_data_dir(
        &mut self,
        path: &Path,
        before: &Keyring,
        after: &Keyring,
    ) -> Result<(), KeyFileError> {
        let mut superseded = self.superseded.clone();
        superseded.push(fingerprints(before));
        // A return to an earlier keyring undoes the later ones, so that the operator can still put those into the key file.
        let after_text = fingerprints(after);
        superseded.truncate(superseded.iter().take_while(|ring| **ring != after_text).count());
        // The next start probably finds the initial keyring again, which therefore stays in any case.
        superseded.drain(..superseded.len().saturating_sub(SUPERSEDED_MAX - 1));
        if after_text != self.initial && !superseded.contains(&self.initial) {
            superseded.insert(0, self.initial.clone());
        }
        let comments: Vec<_> =
            superseded.iter().map(|ring| format!("{SUPERSEDES}{ring}")).collect();
        KeyFile::at(path).write_with_comments(after, &comments)?;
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
    fn a_rotation_outlives_a_writable_key_file_that_is_made_anew() {
        let (secret, data) = (Dir::new(), Dir::new());
        let path = secret.file(&text(&[1]));
        // The member restarts between the steps, each time with the file that it has rewritten.
        for step in [&[1, 2][..], &[2, 1], &[2]] {
            let (file, keys, _) = KeyFile::open(&path).unwrap();
            let (mut store, before) = KeyStore::open(file, &keys, Some(data.0.path())).unwrap();
            store.save(&before, &ring(step)).unwrap();
            assert_eq!(KeyFile::open(&path).unwrap().1, ring(step));
            assert_eq!(keys_at_start(&[1], &data), ring(step));
        }
    }

    #[test]
    fn a_writable_key_file_gets_a_change_that_undoes_the_saved_one() {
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
