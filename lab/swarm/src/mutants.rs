//! Mutation testing, which verifies that the tests can detect bugs.
//!
//! A *mutant* is a patch in a `mutants` directory that deliberately adds one bug. The patch is applied to a copy of the
//! workspace, where a particular check must then fail. The first two lines of the patch name the bug and the check:
//!
//! ```text
//! breaks: A rumour that comes again is told again.
//! seen by: swarm: a rumour was told twice
//! ```
//!
//! | `seen by:` | check that must fail |
//! |---|---|
//! | `swarm: WORDS` | at least one random scenario, with `WORDS` in its failure message |
//! | `field NAME` | `sim fields NAME` |
//! | `test FILTER` | an integration test whose name contains `FILTER` (for the core, the simulator's tests count too) |
//! | `test lib::FILTER` | a unit test whose name contains `FILTER` |
//!
//! If a patch no longer applies, add the bug by hand again and put the output of `git diff -U2` below the two lines.

use core::fmt;
use std::ffi::OsStr;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use thiserror::Error;

/// Reason for which a mutant could not be made.
#[derive(Debug, Error)]
pub enum MutantError {
    /// A file is missing, or the disk full.
    #[error("{path}: {error}")]
    File {
        /// Path of the file.
        path: PathBuf,
        /// Error of the system.
        error: io::Error,
    },
    /// A patch lacks a valid `breaks:` and `seen by:` header.
    #[error(
        "{0}: it does not begin with `breaks: ..` and `seen by: `, then `swarm: ..`, `field ..` or `test ..`"
    )]
    Header(String),
    /// The code has changed since the patch was written.
    #[error("{name}: it does not apply any more: {words}")]
    DoesNotApply {
        /// Name of the mutant.
        name: String,
        /// Message of `git apply`.
        words: String,
    },
    /// A git command failed.
    #[error("git {what}: {words}")]
    Git {
        /// Action that failed.
        what: &'static str,
        /// Message of the program.
        words: String,
    },
    /// The directory for the workspace copy already exists.
    #[error("{0} is there: another `sim mutants` works in it, or was killed, then remove it")]
    InUse(PathBuf),
}

/// The check that is expected to detect a mutant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Detector {
    /// A run of many random scenarios, in which a rule must be violated or the cluster must fail to converge.
    Swarm {
        /// Text that the failure message must contain.
        words: String,
    },
    /// One of the reproductions of reported failures in [`fields`](crate::fields).
    Field {
        /// Name of the field.
        name: String,
    },
    /// Tests.
    Test {
        /// The module of the test program, `lib` for tests inside the crate, or empty for any module.
        file: String,
        /// Filter for the names of tests.
        filter: String,
    },
}

impl Detector {
    fn read(text: &str) -> Option<Self> {
        if let Some(words) = text.strip_prefix("swarm: ") {
            return Some(Self::Swarm { words: words.to_owned() });
        }
        if let Some(name) = text.strip_prefix("field ") {
            return Some(Self::Field { name: name.to_owned() });
        }
        let text = text.strip_prefix("test ")?;
        let (file, filter) = text.split_once("::").unwrap_or(("", text));
        Some(Self::Test { file: file.to_owned(), filter: filter.to_owned() })
    }
}

impl fmt::Display for Detector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Swarm { .. } => f.write_str("swarm"),
            Self::Field { name } => write!(f, "field {name}"),
            Self::Test { file, filter } if file.is_empty() => write!(f, "test {filter}"),
            Self::Test { file, filter } => write!(f, "test {file}::{filter}"),
        }
    }
}

/// A planted bug.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mutant {
    /// The patch's path relative to the `mutants` directory, without its extension.
    pub name: String,
    /// Description of the bug.
    pub breaks: String,
    /// Detector of the bug.
    pub sight: Detector,
    path: PathBuf,
}

impl Mutant {
    /// Reads all patches in a directory and its subdirectories, sorted by path.
    ///
    /// # Errors
    ///
    /// [`MutantError::File`] and [`MutantError::Header`].
    pub fn all_in(folder: &Path) -> Result<Vec<Self>, MutantError> {
        let (mut folders, mut paths) = (vec![folder.to_owned()], Vec::new());
        while let Some(folder) = folders.pop() {
            let listed = fs::read_dir(&folder).and_then(Iterator::collect::<io::Result<Vec<_>>>);
            let listed = listed.map_err(|error| MutantError::File { path: folder, error })?;
            let (inner, files) =
                listed.iter().map(fs::DirEntry::path).partition(|path| path.is_dir());
            folders.extend::<Vec<_>>(inner);
            paths.extend::<Vec<_>>(files);
        }
        paths.retain(|path| path.extension() == Some(OsStr::new("patch")));
        paths.sort();
        paths.into_iter().map(|path| Self::read(folder, path)).collect()
    }

    fn read(folder: &Path, path: PathBuf) -> Result<Self, MutantError> {
        let text = read(&path)?;
        let name = path.strip_prefix(folder).unwrap_or(&path).with_extension("");
        let name = name.to_string_lossy().into_owned();
        let header = || {
            let mut lines = text.lines();
            let breaks = lines.next()?.strip_prefix("breaks: ")?.to_owned();
            let sight = Detector::read(lines.next()?.strip_prefix("seen by: ")?)?;
            Some((breaks, sight))
        };
        let (breaks, sight) = header().ok_or_else(|| MutantError::Header(name.clone()))?;
        Ok(Self { name, breaks, sight, path })
    }
}

/// A copy of the workspace, removed on drop.
#[derive(Debug)]
pub struct Workshop {
    folder: PathBuf,
}

impl Workshop {
    /// Copies the workspace as it is in the working tree, without the files that git ignores.
    ///
    /// # Errors
    ///
    /// [`MutantError`] if the directory already exists, or if git or a file operation fails.
    pub fn copy(workspace: &Path, folder: PathBuf) -> Result<Self, MutantError> {
        let which = ["-z", "--cached", "--others", "--exclude-standard"].map(OsStr::new);
        let listed = git(workspace, "ls-files", &which, &[])?;
        fs::create_dir(&folder).map_err(|error| match error.kind() {
            io::ErrorKind::AlreadyExists => MutantError::InUse(folder.clone()),
            _ => MutantError::File { path: folder.clone(), error },
        })?;
        // Constructed first, so that the folder is removed on any error.
        let workshop = Self { folder };
        let listed = String::from_utf8_lossy(&listed.stdout).into_owned();
        for file in listed.split_terminator('\0').filter(|file| workspace.join(file).exists()) {
            workshop.take(workspace, file)?;
        }
        Ok(workshop)
    }

    /// Folder of the copy.
    #[must_use]
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    fn take(&self, workspace: &Path, file: &str) -> Result<(), MutantError> {
        let to = self.folder.join(file);
        let parent = to.parent().unwrap_or(&self.folder);
        fs::create_dir_all(parent)
            .and_then(|()| fs::copy(workspace.join(file), &to))
            .map(drop)
            .map_err(|error| MutantError::File { path: to, error })
    }

    /// Applies a mutant's patch to the copy, atomically.
    ///
    /// # Errors
    ///
    /// [`MutantError::DoesNotApply`].
    pub fn put_in(&self, mutant: &Mutant) -> Result<(), MutantError> {
        self.apply(mutant, &[])
    }

    /// Reverts a mutant's patch.
    ///
    /// # Errors
    ///
    /// [`MutantError::DoesNotApply`]: the mutant was not in the copy.
    pub fn take_out(&self, mutant: &Mutant) -> Result<(), MutantError> {
        self.apply(mutant, &["--reverse"])
    }

    fn apply(&self, mutant: &Mutant, more: &[&str]) -> Result<(), MutantError> {
        let path = mutant.path.canonicalize();
        let path = path.map_err(|error| MutantError::File { path: mutant.path.clone(), error })?;
        git(&self.folder, "apply", &[path.as_os_str()], more).map(drop).map_err(|error| {
            let (name, words) = (mutant.name.clone(), error.to_string());
            MutantError::DoesNotApply { name, words }
        })
    }
}

impl Drop for Workshop {
    fn drop(&mut self) {
        // Retry, because a compiler that was just killed may still write a file.
        for _ in 0..10 {
            if fs::remove_dir_all(&self.folder).is_ok() || !self.folder.exists() {
                return;
            }
        }
        eprintln!("sim: {} could not be removed", self.folder.display());
    }
}

fn read(path: &Path) -> Result<String, MutantError> {
    fs::read_to_string(path).map_err(|error| MutantError::File { path: path.to_owned(), error })
}

fn git(
    folder: &Path,
    what: &'static str,
    args: &[&OsStr],
    more: &[&str],
) -> Result<Output, MutantError> {
    let mut command = Command::new("git");
    // If the copy lies inside another repository, git must not find and modify that repository.
    let above = folder.parent().unwrap_or(folder);
    command.env("GIT_CEILING_DIRECTORIES", above).current_dir(folder);
    let ran = command.arg(what).args(args).args(more).output();
    let ran = ran.map_err(|error| MutantError::Git { what, words: error.to_string() })?;
    if ran.status.success() {
        return Ok(ran);
    }
    let words = String::from_utf8_lossy(&ran.stderr).trim().to_owned();
    Err(MutantError::Git { what, words })
}
