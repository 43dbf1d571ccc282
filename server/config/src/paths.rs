//! Expands the `~` at the start of a path that a user has given, and finds a secret among the credentials of a systemd unit.
//!
//! A shell expands `~` only at the start of a word: not in `--data-dir=~/data`, not after `file:`, and not in a unit or a
//! configuration file. Taken literally, such a path would name another directory in each working directory. So each path goes
//! through this module once, where it enters the program. The code that opens a file takes its path as it is.

use std::any::TypeId;
use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};

use clap::builder::{PathBufValueParser, TypedValueParser};
use clap::error::ErrorKind;
use clap::{Arg, Command};
use kv_terminal::terminal::escape;

/// Reason why the `~` of a path cannot be expanded. The message is one line that names the fix.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PathError {
    /// The system knows no home directory for this user.
    #[error("{}: this user has no home directory: set HOME, or write the path without `~`", .0.display())]
    NoHome(PathBuf),
    /// A directory that is really named `~` has data at this path. Up to release 0.2.0, `--data-dir=~/data` created one.
    #[error(
        "{} means {}, but {} has data too: move that data away or into the first place, or write the full path that you mean",
        given.display(), expanded.display(), literal.display()
    )]
    Ambiguous {
        /// The path as the user has written it.
        given: PathBuf,
        /// The path in the home directory.
        expanded: PathBuf,
        /// The absolute path in the directory named `~`.
        literal: PathBuf,
    },
}

impl From<PathError> for clap::Error {
    fn from(error: PathError) -> Self {
        Self::raw(ErrorKind::ValueValidation, format!("{}\n", escape(&error.to_string())))
    }
}

/// Expands a path from the command line or from a variable. As in a shell, `~` is this user's home directory, and `~NAME` is
/// the home directory of the user NAME, if there is such a user.
///
/// # Errors
///
/// [`PathError`]
pub fn expand(path: &Path) -> Result<PathBuf, PathError> {
    expand_in(Path::new(""), path)
}

/// Like [`expand`], but for a path in a configuration file. A relative path starts at that file's `folder`.
///
/// # Errors
///
/// [`PathError`]
pub fn expand_in(folder: &Path, path: &Path) -> Result<PathBuf, PathError> {
    let (literal, mut components) = (folder.join(path), path.components());
    let user = components.next().and_then(|first| first.as_os_str().to_str()?.strip_prefix('~'));
    let home = match user {
        Some("") => Some(std::env::home_dir().ok_or_else(|| PathError::NoHome(path.to_owned()))?),
        user => user.and_then(home_of),
    };
    let Some(mut expanded) = home else { return Ok(literal) };
    expanded.extend(components);
    // A link named `~` may lead to the home directory, and then both paths name the same data.
    if has_data(&literal) && fs::canonicalize(&literal).ok() != fs::canonicalize(&expanded).ok() {
        let literal = std::path::absolute(&literal).unwrap_or(literal);
        return Err(PathError::Ambiguous { given: path.to_owned(), expanded, literal });
    }
    Ok(expanded)
}

/// Expands the path that a user has given to the flag `long`, with [`find_secret`] or [`expand_in`].
///
/// # Errors
///
/// [`PathError`]
pub fn expand_flag(long: &str, folder: &Path, path: &Path) -> Result<PathBuf, PathError> {
    // An access file is not listed, because a member must reload that file, and a credential never changes.
    let endings = ["encrypt-key-file", "http-token-file", "password-file", "tls-key"];
    let is_secret = endings.into_iter().any(|ending| long.ends_with(ending));
    if is_secret { find_secret(folder, path) } else { expand_in(folder, path) }
}

/// Like [`expand_in`], for the file of a secret. If this process cannot read the file, a relative path falls back to the credential
/// of that name. Only root may read the secrets in `/etc`, and systemd hands a unit's user copies of them.
///
/// # Errors
///
/// [`PathError`]
pub fn find_secret(folder: &Path, path: &Path) -> Result<PathBuf, PathError> {
    let expanded = expand_in(folder, path)?;
    // Opening a named pipe would wait for its writer, and would use the secret up.
    let is_usable = || {
        fs::metadata(&expanded).is_ok_and(|it| !it.is_file() || fs::File::open(&expanded).is_ok())
    };
    Ok(credential(path).filter(|_| !is_usable()).unwrap_or(expanded))
}

/// Returns the path of the credential `name`, if systemd has passed one to this process.
pub(crate) fn credential(name: &Path) -> Option<PathBuf> {
    let folder = std::env::var_os("CREDENTIALS_DIRECTORY").filter(|_| name.is_relative())?;
    Some(Path::new(&folder).join(name)).filter(|path| path.exists())
}

#[cfg(unix)]
fn home_of(user: &str) -> Option<PathBuf> {
    Some(nix::unistd::User::from_name(user).ok()??.dir)
}

#[cfg(not(unix))]
const fn home_of(_: &str) -> Option<PathBuf> {
    None
}

/// Returns whether anything but an empty directory is at this path.
fn has_data(path: &Path) -> bool {
    fs::read_dir(path).map_or_else(|_| path.exists(), |mut entries| entries.next().is_some())
}

/// Makes each argument of the type `PathBuf` [expand](expand_flag) its value, in the command and in all its subcommands.
#[must_use]
pub fn expand_arguments(command: Command) -> Command {
    let expanding = |argument: Arg| {
        let is_path = argument.get_value_parser().type_id() == TypeId::of::<PathBuf>();
        if is_path { argument.value_parser(ExpandingParser) } else { argument }
    };
    command.mut_args(expanding).mut_subcommands(expand_arguments)
}

#[derive(Clone)]
struct ExpandingParser;

impl TypedValueParser for ExpandingParser {
    type Value = PathBuf;

    fn parse_ref(
        &self,
        command: &Command,
        argument: Option<&Arg>,
        value: &OsStr,
    ) -> Result<PathBuf, clap::Error> {
        let path = PathBufValueParser::new().parse_ref(command, argument, value)?;
        Ok(expand_flag(argument.and_then(Arg::get_long).unwrap_or_default(), Path::new(""), &path)?)
    }
}

#[cfg(unix)]
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_leading_tilde_of_a_known_user_is_expanded() {
        let folder = tempfile::tempdir().unwrap();
        let expand = |path: &str| expand_in(folder.path(), path.as_ref()).unwrap();
        let home = std::env::home_dir().unwrap();
        assert_eq!([expand("~"), expand("~/a/b")], [home.clone(), home.join("a/b")]);
        assert_eq!(expand("~root/a"), home_of("root").unwrap().join("a"));
        for path in ["a", "./~/a", "a/~", "~no-such-user/a", "/~"] {
            assert_eq!(expand(path), folder.path().join(path));
        }
    }

    #[test]
    fn data_in_a_directory_named_tilde_is_refused_with_both_paths() {
        let folder = tempfile::tempdir().unwrap();
        let expand = || expand_in(folder.path(), "~/data".as_ref());
        let (literal, expanded) = (folder.path().join("~/data"), expand().unwrap());
        fs::create_dir_all(&literal).unwrap();
        assert_eq!(expand().as_ref(), Ok(&expanded));
        fs::write(literal.join("store.redb"), "keys").unwrap();
        let error = expand().unwrap_err().to_string();
        assert!(
            [literal, expanded].iter().all(|it| error.contains(it.to_str().unwrap())),
            "{error}"
        );
    }
}
