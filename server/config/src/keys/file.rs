//! The file in which a node stores its keyring. The file is replaced atomically: at any time it holds the
//! keyring either from before or from after a change.

use std::fmt;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use kv_basics::escape::shell_word;
use kv_terminal::output_file::{self, Readers};
use kv_terminal::program::{ENCRYPT_KEY, variable_name};
use kv_terminal::text_file::{self, TextError};
use rumormill::Keyring;
use thiserror::Error;
use zeroize::Zeroizing;

use super::{Form, KeyTextError, parse, to_text};
use crate::secret::{FILE_LEN_MAX, in_environment, is_missing, no_such_file};

/// First line of key files written by a node.
const HEADER: &str =
    "# The keys of a kv-demo node, which wrote this file. The first one encrypts.\n";

/// A key file, or the variable that stands in for one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyFile {
    /// The path of the file, or the name of the variable.
    path: PathBuf,
    form: Form,
    source: Source,
}

/// The place from which a member has its keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    RegularFile,
    /// A pipe, as with `<(fetch-key)`, which can be read only once and cannot be replaced.
    Pipe,
    Variable,
}

impl fmt::Display for KeyFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.path.display().fmt(f)
    }
}

/// Error of reading or writing a key file: one line that names the fix.
#[derive(Debug, Error)]
pub enum KeyFileError {
    /// The file does not exist.
    #[error(
        "{}: copy the key file from a member, or for a new cluster make one with `kv-demo keygen > FILE`; if that is the key \
         itself, write it into a file, which nobody else may read, and name that",
        no_such_file(.path)
    )]
    Missing {
        /// Path of the file.
        path: PathBuf,
    },
    /// The file cannot be read.
    #[error("{}: cannot be read ({reason}): name a file of keys that this user may read", .path.display())]
    Unreadable {
        /// Path of the file.
        path: PathBuf,
        /// Error of the operating system.
        reason: io::Error,
    },
    /// The file is too large.
    #[error("{}: {reason}", .path.display())]
    TooLarge {
        /// Path of the file.
        path: PathBuf,
        /// The error with the limit.
        reason: TextError,
    },
    /// The file is not text. It may hold the raw bytes of a key, which saving the file as UTF-8 would destroy.
    #[error(
        "{}:{line}: this is not text, but a key must be in base64: if the file has the key's raw bytes, as when Kubernetes has \
         decoded the `data` of a secret, encode them with `base64`. Comments must be in UTF-8",
        .path.display()
    )]
    NoText {
        /// Path of the file.
        path: PathBuf,
        /// The first line that is not UTF-8, counted from 1.
        line: usize,
    },
    /// Standard input was given, which cannot be written back.
    #[error(
        "--encrypt-key-file takes no `-`: the node writes its keys back when they change, so name a file"
    )]
    StandardInput,
    /// The file contains something that is not a key.
    #[error("{}{}: {reason}", .path.display(), line_suffix(*.line))]
    Text {
        /// Path of the file.
        path: PathBuf,
        /// Line, counted from 1.
        line: Option<usize>,
        /// Problem on this line.
        reason: KeyTextError,
    },
    /// Someone else changed the file since the node read it.
    #[error(
        "{}: it was changed since this member read it, so the keys stay as they are: put the member's keys back, or restart the node or server",
        .path.display()
    )]
    ChangedMeanwhile {
        /// Path of the file.
        path: PathBuf,
    },
    /// The file cannot be replaced.
    #[error(
        "{}: cannot be replaced ({reason}), so the keys stay as they are: give the member a --data-dir, or let it own the file and write to its folder",
        .path.display()
    )]
    NotWritten {
        /// Path of the file.
        path: PathBuf,
        /// Error of the operating system.
        reason: io::Error,
    },
}

impl KeyFileError {
    /// Converts the error of reading the text at `path`.
    #[must_use]
    pub fn of_text(path: &Path, error: TextError) -> Self {
        let path = path.to_owned();
        match error {
            TextError::Unreadable(reason) if is_missing(&reason) => Self::Missing { path },
            TextError::Unreadable(reason) => Self::Unreadable { path, reason },
            TextError::NotUtf8 { line } => Self::NoText { path, line },
            reason @ TextError::TooLarge { .. } => Self::TooLarge { path, reason },
        }
    }
}

fn line_suffix(line: Option<usize>) -> String {
    line.map(|line| format!(":{line}")).unwrap_or_default()
}

impl KeyFile {
    /// Opens the file at `path` and returns its keyring, with warnings for the operator.
    pub fn open(path: &Path) -> Result<(Self, Keyring, Vec<String>), KeyFileError> {
        if path.as_os_str() == "-" {
            return Err(KeyFileError::StandardInput);
        }
        // For a symbolic link, the target is replaced, not the link.
        let target = fs::canonicalize(path).ok().filter(|target| target.is_file());
        // A pipe has no such target, but can be read. If the path is simply wrong, the read reports that.
        let source = if target.is_some() { Source::RegularFile } else { Source::Pipe };
        let mut file =
            Self { path: target.unwrap_or_else(|| path.to_owned()), form: Form::Lines, source };
        let (text, metadata) = file.read()?;
        file.form = Form::of(&text);
        let ring = file.parse(&text)?;
        let hints = warnings(&file.path, &metadata, &text);
        Ok((file, ring, hints))
    }

    /// Reads the keys in the variable [`ENCRYPT_KEY`], which has the format of a key file. `None` if the variable is unset or empty.
    pub fn of_variable() -> Result<Option<(Self, Keyring)>, KeyFileError> {
        let Some(text) = in_environment(ENCRYPT_KEY) else { return Ok(None) };
        let path = PathBuf::from(&*variable_name(ENCRYPT_KEY));
        match parse(&text) {
            Ok(ring) => {
                Ok(Some((Self { path, form: Form::Lines, source: Source::Variable }, ring)))
            }
            Err((line, reason)) => Err(KeyFileError::Text { path, line, reason }),
        }
    }

    /// Refers to a file with one key per line, which need not exist yet.
    pub(super) fn at(path: &Path) -> Self {
        Self { path: path.to_owned(), form: Form::Lines, source: Source::RegularFile }
    }

    /// Returns the keyring, and the text of each line that is a comment.
    pub(super) fn read_with_comments(&self) -> Result<(Keyring, Vec<String>), KeyFileError> {
        let (text, _) = self.read()?;
        let comments = text.lines().filter_map(|line| line.strip_prefix("# ")).map(str::to_owned);
        Ok((self.parse(&text)?, comments.collect()))
    }

    /// Replaces the file, whatever it contains, by one that only its owner can read.
    pub(super) fn write_with_comments(
        &self,
        ring: &Keyring,
        comments: &[String],
    ) -> Result<(), KeyFileError> {
        let comments: String = comments.iter().flat_map(|comment| ["# ", comment, "\n"]).collect();
        self.write(&text_of(ring, Form::Lines, &comments), None)
    }

    /// Path of the file; for a symbolic link, of its target. `None` for the variable.
    #[must_use]
    pub fn path(&self) -> Option<&Path> {
        (self.source != Source::Variable).then_some(&self.path)
    }

    /// Replaces the keyring in the file by `after`, if the file still contains `before`.
    ///
    /// # Errors
    ///
    /// [`KeyFileError`]; the file is then unchanged.
    pub fn replace(&self, before: &Keyring, after: &Keyring) -> Result<(), KeyFileError> {
        if self.source != Source::RegularFile {
            // Reading a named pipe again would block. This kind of error makes the member use its data directory instead.
            let reason =
                io::Error::new(io::ErrorKind::ReadOnlyFilesystem, "it is not a regular file");
            return Err(KeyFileError::NotWritten { path: self.path.clone(), reason });
        }
        let (form, old) = match self.read() {
            Ok((text, metadata)) => {
                let found = self.parse(&text)?;
                // Nodes on one host may share a file, and another node may already have made this change.
                if found == *after {
                    return Ok(());
                }
                if found != *before {
                    return Err(KeyFileError::ChangedMeanwhile { path: self.path.clone() });
                }
                (Form::of(&text), Some(metadata))
            }
            // The file was deleted. The next start needs it, so it is written again.
            Err(KeyFileError::Missing { .. }) => (self.form, None),
            Err(error) => return Err(error),
        };
        self.write(&text_of(after, form, ""), old.as_ref())
    }

    fn read(&self) -> Result<(Zeroizing<String>, fs::Metadata), KeyFileError> {
        let explain = |error| KeyFileError::of_text(&self.path, error);
        let text = Zeroizing::new(text_file::read(&self.path, FILE_LEN_MAX).map_err(explain)?);
        let metadata = fs::metadata(&self.path).map_err(|error| explain(error.into()))?;
        Ok((text, metadata))
    }

    fn parse(&self, text: &str) -> Result<Keyring, KeyFileError> {
        let wrong = |(line, reason)| KeyFileError::Text { path: self.path.clone(), line, reason };
        // A truncated key may be valid as a shorter key, so a file that a node wrote must be complete.
        if text.starts_with(HEADER) && may_be_truncated(text) {
            return Err(wrong((Some(text.lines().count()), KeyTextError::CutOff)));
        }
        parse(text).map_err(wrong)
    }

    /// Writes a new file beside the old one, and moves it into place once all of it is on disk.
    fn write(&self, text: &str, old: Option<&fs::Metadata>) -> Result<(), KeyFileError> {
        let write = |file: &mut File| {
            old.map_or(Ok(()), |old| keep_access(file, old))?;
            file.write_all(text.as_bytes())
        };
        output_file::replace(&self.path, Readers::Owner, write)
            .map_err(|reason| KeyFileError::NotWritten { path: self.path.clone(), reason })
    }
}

/// Returns whether the last line of a file may have lost its end.
///
/// Tools that copy a file often drop only the final newline. Base64 has `=` only at the end of a key, so a key that
/// ends with `=` is complete. Keys of 16 and 32 bytes end that way, but keys of 24 bytes do not.
fn may_be_truncated(text: &str) -> bool {
    !text.ends_with(['\n', '='])
}

/// Gives a new file the owner, the group and the mode of the `old` one.
///
/// With the member's own group instead, the old mode could open the keys to other users. A member that may not keep the owner and the
/// group therefore treats the file as read-only.
fn keep_access(file: &File, old: &fs::Metadata) -> io::Result<()> {
    #[cfg(unix)]
    {
        use std::os::unix::fs::{MetadataExt as _, fchown};
        let new = file.metadata()?;
        if (new.uid(), new.gid()) != (old.uid(), old.gid()) {
            fchown(file, Some(old.uid()), Some(old.gid())).map_err(|error| {
                let why = format!("this user cannot keep the file's owner and group: {error}");
                io::Error::new(io::ErrorKind::PermissionDenied, why)
            })?;
        }
    }
    file.set_permissions(old.permissions())
}

/// Formats the keyring in the file's format. `comments` are whole lines, for which a JSON list has no place.
fn text_of(ring: &Keyring, form: Form, comments: &str) -> Zeroizing<String> {
    let keys: Vec<Zeroizing<String>> = ring.keys().map(to_text).collect();
    let len = keys.iter().map(|key| key.len() + "  \"\",\n".len()).sum::<usize>() + comments.len();
    // The capacity is reserved at once: a growing string would leave copies behind that are not wiped.
    let mut text = Zeroizing::new(String::with_capacity(HEADER.len() + len + "[\n]\n".len()));
    match form {
        Form::Lines => {
            text.extend([HEADER, comments]);
            for key in &keys {
                text.extend([key, "\n"]);
            }
        }
        // Serf indents its file like this.
        Form::List => {
            for (index, key) in keys.iter().enumerate() {
                text.extend([if index == 0 { "[\n  \"" } else { ",\n  \"" }, key, "\""]);
            }
            text.push_str("\n]\n");
        }
    }
    text
}

fn warnings(path: &Path, metadata: &fs::Metadata, text: &str) -> Vec<String> {
    let mut warnings = Vec::new();
    #[cfg(unix)]
    {
        const OTHERS: u32 = 0o007;
        let mode = std::os::unix::fs::MetadataExt::mode(metadata) & 0o777;
        if mode & OTHERS != 0 {
            let path = path.to_string_lossy();
            let word = shell_word(&path);
            warnings.push(format!("{path}: every user may read it ({mode:o}): chmod 600 {word}"));
        }
    }
    #[cfg(not(unix))]
    let _ = metadata;
    if may_be_truncated(text) && Form::of(text) == Form::Lines {
        let path = path.display();
        warnings.push(format!("{path}: it ends within a line: was it cut off, with its last key?"));
    }
    let is_hex = |line: &str| line.len() == 32 && line.bytes().all(|b| b.is_ascii_hexdigit());
    if let Some(index) = text.lines().position(|line| is_hex(line.trim())) {
        warnings.push(format!(
            "{}:{}: it looks like a hexadecimal key of 16 bytes and is read as base64, of 24, as \
             Serf and Consul read it",
            path.display(),
            index + 1
        ));
    }
    warnings
}

#[cfg(test)]
pub(super) mod tests {
    use super::super::tests::{key, ring};
    use super::*;
    use std::fs::Permissions;
    use std::sync::atomic::{AtomicBool, Ordering};
    use tempfile::TempDir;

    /// Temporary folder of a test.
    pub(crate) struct Dir(pub(crate) TempDir);

    impl Dir {
        pub(crate) fn new() -> Self {
            Self(TempDir::new().unwrap())
        }

        pub(crate) fn file(&self, text: &str) -> PathBuf {
            let path = self.0.path().join("keys");
            fs::write(&path, text).unwrap();
            path
        }

        fn names(&self) -> Vec<String> {
            let names = fs::read_dir(self.0.path()).unwrap();
            names.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
        }
    }

    pub(crate) fn text(bytes: &[u8]) -> String {
        bytes.iter().map(|&byte| format!("{}\n", *to_text(&key(byte)))).collect()
    }

    fn read(path: &Path) -> Keyring {
        KeyFile::open(path).unwrap().1
    }

    #[test]
    fn a_changed_ring_replaces_the_file_and_leaves_nothing_beside_it() {
        let dir = Dir::new();
        let path = dir.file(&text(&[1]));
        let (file, before, _) = KeyFile::open(&path).unwrap();
        file.replace(&before, &ring(&[1, 2])).unwrap();
        assert_eq!(read(&path), ring(&[1, 2]));
        file.replace(&ring(&[1, 2]), &ring(&[2, 1])).unwrap();
        assert_eq!(read(&path), ring(&[2, 1]));
        assert_eq!(dir.names(), ["keys"]);
    }

    #[cfg(unix)]
    #[test]
    fn the_new_file_has_the_permissions_of_the_old_one() {
        use std::os::unix::fs::PermissionsExt as _;
        let dir = Dir::new();
        let path = dir.file(&text(&[1]));
        for mode in [0o600, 0o640, 0o400] {
            fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
            let (file, before, warnings) = KeyFile::open(&path).unwrap();
            assert!(warnings.is_empty(), "{warnings:?}");
            let after = if before == ring(&[1]) { ring(&[2]) } else { ring(&[1]) };
            file.replace(&before, &after).unwrap();
            assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, mode);
        }
        fs::set_permissions(&path, Permissions::from_mode(0o644)).unwrap();
        let (_, _, warnings) = KeyFile::open(&path).unwrap();
        assert!(warnings[0].contains("chmod 600"), "{warnings:?}");
    }

    #[cfg(unix)]
    #[test]
    fn a_link_stays_a_link() {
        let dir = Dir::new();
        let path = dir.file(&text(&[1]));
        let link = dir.0.path().join("link");
        std::os::unix::fs::symlink(&path, &link).unwrap();
        let (file, before, _) = KeyFile::open(&link).unwrap();
        file.replace(&before, &ring(&[2])).unwrap();
        assert!(fs::symlink_metadata(&link).unwrap().is_symlink());
        assert_eq!(read(&path), ring(&[2]));
    }

    /// Attack 18: a reader finds a complete keyring at any time. A process killed while writing leaves a
    /// separate file behind.
    #[test]
    fn a_reader_never_sees_a_partial_keyring() {
        let dir = Dir::new();
        let path = dir.file(&text(&[1, 2, 3]));
        let (file, ..) = KeyFile::open(&path).unwrap();
        let rings = [ring(&[1, 2, 3]), ring(&[4])];
        let is_done = AtomicBool::new(false);
        std::thread::scope(|scope| {
            let reader = scope.spawn(|| {
                let mut seen = [0_u32; 2];
                while !is_done.load(Ordering::Relaxed) || seen.contains(&0) {
                    let found = read(&path);
                    let at = rings.iter().position(|ring| *ring == found).expect("a whole ring");
                    seen[at] += 1;
                }
            });
            for _ in 0..100 {
                file.replace(&rings[0], &rings[1]).unwrap();
                file.replace(&rings[1], &rings[0]).unwrap();
            }
            // The reader stops after it has seen both keyrings.
            file.replace(&rings[0], &rings[1]).unwrap();
            is_done.store(true, Ordering::Relaxed);
            let mut at = 1;
            while !reader.is_finished() {
                file.replace(&rings[at], &rings[1 - at]).unwrap();
                at = 1 - at;
            }
        });
    }

    #[test]
    fn a_write_that_fails_is_reported_and_can_be_repeated() {
        let dir = Dir::new();
        let path = dir.file(&text(&[1]));
        let (file, before, _) = KeyFile::open(&path).unwrap();
        fs::remove_dir_all(dir.0.path()).unwrap();
        let refused = file.replace(&before, &ring(&[1, 2])).unwrap_err();
        assert!(refused.to_string().contains("the keys stay as they are"), "{refused}");
        fs::create_dir(dir.0.path()).unwrap();
        file.replace(&before, &ring(&[1, 2])).unwrap();
        assert_eq!(dir.names(), ["keys"]);
    }

    /// Attack 18: no part of a truncated file is taken for a different key.
    #[test]
    fn a_truncated_file_gives_whole_keys_or_an_error_with_the_fix() {
        let dir = Dir::new();
        let path = dir.file(&text(&[1]));
        let (file, before, _) = KeyFile::open(&path).unwrap();
        file.replace(&before, &ring(&[1, 2, 3])).unwrap();
        let whole = fs::read_to_string(&path).unwrap();
        let mut whole_keys = [0_u32; 4];
        for len in 0..=whole.len() {
            fs::write(&path, &whole[..len]).unwrap();
            match KeyFile::open(&path) {
                Ok((_, found, warnings)) => {
                    let count = found.keys().count();
                    assert_eq!(found, ring(&[1, 2, 3][..count]), "{len}");
                    whole_keys[count] += 1;
                    assert!(!warnings.iter().any(|warning| warning.contains("cut off")));
                }
                Err(error) => assert_eq!(error.to_string().lines().count(), 1, "{error}"),
            }
        }
        // Each key is complete both with and without the newline after it.
        assert_eq!(whole_keys, [0, 2, 2, 2]);
        // These 32 characters are also a valid key of 24 bytes.
        fs::write(&path, &to_text(&key(1))[..32]).unwrap();
        let warnings = KeyFile::open(&path).unwrap().2;
        assert!(warnings.iter().any(|warning| warning.contains("cut off")), "{warnings:?}");
    }

    #[test]
    fn an_edited_file_is_not_overwritten() {
        let dir = Dir::new();
        let path = dir.file(&text(&[1]));
        let (file, before, _) = KeyFile::open(&path).unwrap();
        dir.file(&text(&[1, 9]));
        let refused = file.replace(&before, &ring(&[1, 2])).unwrap_err();
        assert!(matches!(refused, KeyFileError::ChangedMeanwhile { .. }), "{refused}");
        assert_eq!(read(&path), ring(&[1, 9]));
        // Another node on this host made the same change; then the file is deleted and written again.
        file.replace(&before, &ring(&[1, 9])).unwrap();
        fs::remove_file(&path).unwrap();
        file.replace(&before, &ring(&[1, 2])).unwrap();
        assert_eq!(read(&path), ring(&[1, 2]));
    }

    #[test]
    fn a_json_list_keeps_its_format_when_keys_change() {
        let dir = Dir::new();
        let [one, two] = [1, 2].map(|byte| to_text(&key(byte)));
        let path = dir.file(&format!("[\"{}\"]", *one));
        let (file, before, warnings) = KeyFile::open(&path).unwrap();
        assert!(!warnings.iter().any(|warning| warning.contains("cut off")), "{warnings:?}");
        let written = format!("[\n  \"{}\",\n  \"{}\"\n]\n", *two, *one);
        file.replace(&before, &ring(&[2, 1])).unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), written);
        fs::remove_file(&path).unwrap();
        file.replace(&before, &ring(&[2, 1])).unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), written, "also when it was removed");
    }

    #[test]
    fn a_key_file_may_be_in_any_encoding() {
        let dir = Dir::new();
        let saved = format!("\u{feff}{}", text(&[1, 2]).replace('\n', "\r\n"));
        let utf16 = saved.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let path = dir.0.path().join("keys");
        for bytes in [saved.into_bytes(), utf16] {
            fs::write(&path, bytes).unwrap();
            assert_eq!(read(&path), ring(&[1, 2]));
        }
    }

    #[test]
    fn a_key_given_as_a_file_name_is_not_printed() {
        for byte in 0..=255 {
            let given = to_text(&key(byte));
            let refused = KeyFile::open(Path::new(&**given)).unwrap_err().to_string();
            assert!(!refused.contains(&given[..8]) && refused.contains("file"), "{refused}");
        }
        let refused = KeyFile::open(Path::new("/nowhere/cluster.keys")).unwrap_err().to_string();
        assert!(refused.starts_with("no such file in /: copy the key file"), "{refused}");
    }

    #[test]
    fn a_hexadecimal_key_is_read_as_base64_with_a_warning() {
        let dir = Dir::new();
        let path = dir.file("00112233445566778899aabbccddeeff\n");
        let (_, ring, warnings) = KeyFile::open(&path).unwrap();
        assert_eq!(ring.primary().unwrap().as_bytes().len(), 24);
        assert!(warnings.iter().any(|warning| warning.contains("hexadecimal")), "{warnings:?}");
    }
}
