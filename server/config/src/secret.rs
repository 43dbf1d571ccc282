//! Passwords and bearer tokens that clients must present.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

pub use kv_basics::password::Password;
use kv_basics::password::fits_header;
use thiserror::Error;
use zeroize::Zeroizing;

use kv_terminal::text_file::{self, TextError};

use crate::paths::credential;

/// Maximum size of a file with a secret, in bytes. It leaves room for plenty of comments.
pub(crate) const FILE_LEN_MAX: u64 = 64 << 10;

/// Source of a password.
#[derive(Clone, Default, PartialEq, Eq)]
pub enum Secret {
    /// No password: only clients on this host are accepted.
    #[default]
    None,
    /// A file with the password.
    File(PathBuf),
    /// The value of a variable, which follows the same rules as a file.
    Text(Zeroizing<String>),
}

impl core::fmt::Debug for Secret {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Self::None => f.write_str("None"),
            Self::File(path) => f.debug_tuple("File").field(path).finish(),
            Self::Text(_) => f.write_str("Text"),
        }
    }
}

/// Error for a missing or unusable password: one line that names the fix.
#[derive(Debug, Error)]
pub enum SecretError {
    /// The file does not exist.
    #[error("{}; if that is the secret itself, write it into a file, which nobody else may read, and name that", no_such_file(.0))]
    Missing(PathBuf),
    /// The file cannot be read.
    #[error("{}: {error}", path.display())]
    File {
        /// Path of the file.
        path: PathBuf,
        /// Error of reading the file.
        error: TextError,
    },
    /// The text has only comments and empty lines.
    #[error(
        "there is no secret, because empty lines and lines that begin with # are skipped: add the secret on a line of its own"
    )]
    Empty,
    /// The credential of this name, which systemd has passed, has only comments and empty lines.
    #[error(
        "the unit's credential {0} has no secret: write the secret into /etc/kv-demo/{0}, or into the file that LoadCredential names"
    )]
    EmptyCredential(String),
    /// This line, counted from 1, is a second candidate for the secret.
    #[error(
        "line {0} could be a second secret: keep only one line with the secret, and begin all other lines with #"
    )]
    SecondLine(usize),
    /// This line, counted from 1, has a `#` after a blank.
    #[error(
        "line {0} may end with a comment: put the comment on a line of its own, or give such a secret in its variable"
    )]
    TrailingComment(usize),
    /// The token contains characters that cannot be sent in an HTTP header.
    #[error(
        "use ASCII letters, digits and signs without blanks, such as `openssl rand -hex 32` prints"
    )]
    Unspeakable,
}

/// Reads a secret from an environment variable, without surrounding quotes. `None` if the variable is unset
/// or empty.
#[must_use]
pub fn in_environment(variable: &str) -> Option<Zeroizing<String>> {
    // A value that is not UTF-8 must not count as unset, which would leave a port without its secret.
    let text =
        Zeroizing::new(kv_terminal::program::variable(variable)?.to_string_lossy().into_owned());
    let text = text_file::unquoted(&text);
    (!text.is_empty()).then(|| Zeroizing::new(text.to_owned()))
}

impl Secret {
    /// Reads the password that clients must present. `None` if there is none.
    pub fn read(&self) -> Result<Option<Password>, SecretError> {
        Ok(self.text()?.map(|text| Password::new(text.as_bytes())))
    }

    /// Reads a bearer token. Sent in an HTTP header, a token may only contain printable ASCII characters.
    pub fn read_token(&self) -> Result<Option<Password>, SecretError> {
        let text = self.text()?;
        if text.iter().any(|text| !fits_header(text)) {
            return Err(SecretError::Unspeakable);
        }
        Ok(text.map(|text| Password::new(text.as_bytes())))
    }

    /// Reads the password. As in a key file, comments, empty lines and the blanks around a line are skipped. `None` if there is no
    /// password.
    pub fn text(&self) -> Result<Option<Zeroizing<String>>, SecretError> {
        let text = match self {
            Self::None => return Ok(None),
            Self::Text(text) => text.clone(),
            Self::File(path) => {
                let text = text_file::read(path, FILE_LEN_MAX);
                let error = |error| match error {
                    TextError::Unreadable(reason) if is_missing(&reason) => {
                        SecretError::Missing(path.clone())
                    }
                    error => SecretError::File { path: path.clone(), error },
                };
                Zeroizing::new(text.map_err(error)?)
            }
        };
        let lines = (1..).zip(text.lines().map(str::trim));
        let mut lines = lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
        let (number, line) = lines.next().ok_or_else(|| self.explain_emptiness())?;
        if let Some((second, _)) = lines.next() {
            return Err(SecretError::SecondLine(second));
        }
        // A `#` within a password is common, but after a blank it may as well begin a comment in a file.
        if matches!(self, Self::File(_))
            && line.split_whitespace().any(|word| word.starts_with('#'))
        {
            return Err(SecretError::TrailingComment(number));
        }
        Ok(Some(Zeroizing::new(line.to_owned())))
    }

    /// Returns the error for a text without a secret. Our units pass a comment in place of a credential whose file is missing.
    fn explain_emptiness(&self) -> SecretError {
        if let Self::File(path) = self
            && let Some(name) = path.file_name().map(Path::new)
            && credential(name).as_ref() == Some(path)
        {
            return SecretError::EmptyCredential(name.display().to_string());
        }
        SecretError::Empty
    }
}

/// Whether an error means that no file has the given name.
#[must_use]
pub fn is_missing(reason: &io::Error) -> bool {
    use ErrorKind::{InvalidFilename, NotADirectory, NotFound};
    matches!(reason.kind(), NotFound | NotADirectory | InvalidFilename)
}

/// Message about a missing file that names only its folder. Users sometimes pass a secret instead of the
/// file's name, and the message may end up in a service manager's log.
#[must_use]
pub fn no_such_file(path: &Path) -> String {
    match path.ancestors().skip(1).find(|folder| folder.is_dir()) {
        Some(folder) => format!("no such file in {}", folder.display()),
        None => "no such file in the current folder".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_the_one_line_of_its_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("password");
        std::fs::write(&path, "s3cret\n").unwrap();
        let password = Secret::File(path.clone()).read().unwrap().unwrap();
        assert!(
            password.matches(b"s3cret") && !password.matches(b"s3cret\n") && !password.matches(b"")
        );
        std::fs::write(&path, " s3cret \r\n").unwrap();
        assert!(Secret::File(path.clone()).read_token().unwrap().unwrap().matches(b"s3cret"));
        for odd in ["ge heim", "geh\u{e9}im"] {
            std::fs::write(&path, odd).unwrap();
            let refused = Secret::File(path.clone()).read_token();
            assert!(matches!(refused, Err(SecretError::Unspeakable)), "{odd}");
        }
        std::fs::write(&path, "# a comment\n\nmy s3#cret\n").unwrap();
        assert!(Secret::File(path.clone()).read().unwrap().unwrap().matches(b"my s3#cret"));
        std::fs::write(&path, "my #1").unwrap();
        assert!(matches!(Secret::File(path.clone()).read(), Err(SecretError::TrailingComment(1))));
        assert!(Secret::Text("my #1".to_owned().into()).read().unwrap().unwrap().matches(b"my #1"));
        std::fs::write(&path, "\n").unwrap();
        assert!(matches!(Secret::File(path.clone()).read(), Err(SecretError::Empty)));
        std::fs::remove_file(&path).unwrap();
        assert!(matches!(Secret::File(path).read(), Err(SecretError::Missing(_))));
    }

    #[test]
    fn a_secret_given_as_a_file_name_is_not_printed() {
        let long = "c0ffee".repeat(100);
        let folder = std::env::temp_dir();
        for secret in ["s3cret-horse.battery", "q/7+A==", &long] {
            for path in [PathBuf::from(secret), folder.join(secret)] {
                let refused = Secret::File(path.clone()).read().unwrap_err().to_string();
                assert!(refused.starts_with("no such file in "), "{refused}");
                assert!(!refused.contains(secret) && !refused.contains("q/7"), "{refused}");
            }
        }
    }
}
