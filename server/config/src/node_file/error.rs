//! Errors of configuration files. Each message is one line with the location, the problem and the fix.

use core::fmt;
use core::ops::Range;
use std::io;
use std::path::{Path, PathBuf};

use kv_terminal::text_file::TextError;

use super::address::{ADDR_FORM, AddrFix};
use super::seed::SEED_FORM;
use super::{UnknownMode, UnknownPreset};
use crate::paths::PathError;

/// Error of a configuration file, to be fixed by the file's author. Reported before anything is started.
#[derive(Debug, thiserror::Error)]
#[error("{place}{problem}")]
pub struct ConfigError {
    /// Place of the problem.
    pub place: Place,
    /// Problem and fix.
    pub problem: Problem,
}

impl ConfigError {
    pub(super) fn in_file(mut self, path: &Path) -> Self {
        self.place.file = Some(path.to_owned());
        self
    }
}

/// Place in a configuration file, as far as known. Printed as a prefix, such as `ring.ini:3: `.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Place {
    /// Path of the file.
    pub file: Option<PathBuf>,
    /// The line, counted from 1.
    pub line: Option<usize>,
}

impl Place {
    /// Line that contains byte `offset` of `text`.
    pub(super) fn line_at(text: &str, offset: usize) -> usize {
        let before = text.as_bytes().iter().take(offset);
        1 + before.filter(|byte| **byte == b'\n').count()
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.file, self.line) {
            (Some(file), Some(line)) => write!(f, "{}:{line}: ", file.display()),
            (Some(file), None) => write!(f, "{}: ", file.display()),
            (None, Some(line)) => write!(f, "line {line}: "),
            (None, None) => Ok(()),
        }
    }
}

/// Problem in a configuration file, with the fix.
#[derive(Debug, thiserror::Error)]
pub enum Problem {
    /// The file does not exist.
    #[error("no such file: name an existing one; `kv-demo node --help` shows an example")]
    Missing,
    /// The file exists, but cannot be read.
    #[error("cannot be read ({reason}): make it a UTF-8 file that this user may read")]
    Unreadable {
        /// Error of the operating system.
        reason: io::Error,
    },
    /// The file is too large, or not text.
    #[error("{0}")]
    NoText(TextError),
    /// The `~` of a path cannot be expanded.
    #[error("{0}")]
    Path(PathError),
    /// The text is not valid INI.
    #[error("not an INI file: {reason}")]
    MalformedIni {
        /// Problem and fix.
        reason: String,
    },
    /// The text is not valid TOML, or has an unknown key or a value of the wrong type.
    #[error("not a usable TOML file: {reason}")]
    MalformedToml {
        /// Message of the parser, which names what was expected.
        reason: String,
    },
    /// No section has the requested name.
    #[error("no node `{name}` here: choose {there}")]
    NoSuchNode {
        /// Requested name.
        name: String,
        /// The first names that the file does have.
        there: String,
    },
    /// Two sections have the requested name.
    #[error("the section [{name}] stands here twice: keep one of them")]
    NodeTwice {
        /// Name of the sections.
        name: String,
    },
    /// A required key is missing or empty.
    #[error("[{name}] lacks `{key}`: add {key}{example}")]
    MissingKey {
        /// Name of the section.
        name: String,
        /// Missing key.
        key: &'static str,
        /// Example of the text that follows the key.
        example: &'static str,
    },
    /// A key is unknown.
    #[error("`{key}` is not a key: use {known}")]
    UnknownKey {
        /// Unknown key.
        key: String,
        /// List of the valid keys.
        known: String,
    },
    /// A value is not a port.
    #[error("`{key}` is `{given}`: write a port from 1 to 65535")]
    BadPort {
        /// Key of the value.
        key: &'static str,
        /// Value as given.
        given: String,
    },
    /// A value is not an IP address.
    #[error("`{key}` is `{given}`: {}", AddrFix::about_ip(.given, "write an IP address without a port, such as 10.0.0.1 or ::1"))]
    BadIp {
        /// Key of the value.
        key: &'static str,
        /// Value as given.
        given: String,
    },
    /// A value is not an address with a port.
    #[error("`{key}` has `{given}`: {}", AddrFix::about(.given, ADDR_FORM))]
    BadAddress {
        /// Key of the value.
        key: &'static str,
        /// Value as given.
        given: String,
    },
    /// A value is not a host with a port.
    #[error("`{key}` has `{given}`: {}", AddrFix::about(.given, "write host:port, such as db1:30000 or [::1]:30000"))]
    BadSeed {
        /// Key of the value.
        key: &'static str,
        /// Value as given.
        given: String,
    },
    /// A value of `join` is not a seed.
    #[error("`join` has `{given}`: {}", AddrFix::about(.given, SEED_FORM))]
    BadJoin {
        /// Value as given.
        given: String,
    },
    /// `mode` is unknown.
    #[error(transparent)]
    UnknownMode(#[from] UnknownMode),
    /// `preset` is unknown.
    #[error(transparent)]
    UnknownPreset(#[from] UnknownPreset),
}

impl Problem {
    /// Maximum number of names that a message lists: enough to recognise the file, few enough for a line.
    pub const NAMES_SHOWN_MAX: usize = 5;

    /// Creates [`Problem::NoSuchNode`] with the first [`Problem::NAMES_SHOWN_MAX`] of `names`, followed by
    /// `…` if there are more.
    pub(super) fn no_such_node<'a>(
        name: &str,
        names: impl IntoIterator<Item = &'a str>,
    ) -> ConfigError {
        let mut names = names.into_iter();
        let mut shown: Vec<&str> = names.by_ref().take(Self::NAMES_SHOWN_MAX).collect();
        if names.next().is_some() {
            shown.push("…");
        }
        let there = match shown.as_slice() {
            [] => "another file, this one has no nodes".to_owned(),
            shown => shown.join(", "),
        };
        Self::NoSuchNode { name: name.to_owned(), there }.nowhere()
    }

    pub(super) fn nowhere(self) -> ConfigError {
        ConfigError { place: Place::default(), problem: self }
    }

    pub(super) fn on_line(self, line: Option<usize>) -> ConfigError {
        ConfigError { place: Place { file: None, line }, problem: self }
    }

    pub(super) fn at(self, text: &str, span: Range<usize>) -> ConfigError {
        self.on_line(Some(Place::line_at(text, span.start)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_prints_its_known_parts() {
        let place = |file: Option<&str>, line| Place { file: file.map(PathBuf::from), line };
        assert_eq!(place(Some("a.ini"), Some(7)).to_string(), "a.ini:7: ");
        assert_eq!(place(Some("a.ini"), None).to_string(), "a.ini: ");
        assert_eq!(place(None, Some(7)).to_string(), "line 7: ");
        assert_eq!(place(None, None).to_string(), "");
    }

    #[test]
    fn lines_are_counted_from_one() {
        let text = "a\nbc\n";
        let lines: Vec<usize> = (0..=9).map(|offset| Place::line_at(text, offset)).collect();
        assert_eq!(lines, [1, 1, 2, 2, 2, 3, 3, 3, 3, 3]);
    }

    #[test]
    fn names_are_listed_up_to_the_limit() {
        let names = ["Node1", "Node2", "Node3", "Node4", "Node5", "Node6"];
        let message = |count: usize| {
            Problem::no_such_node("Node9", names[..count].iter().copied()).to_string()
        };
        assert_eq!(message(0), "no node `Node9` here: choose another file, this one has no nodes");
        assert_eq!(message(2), "no node `Node9` here: choose Node1, Node2");
        assert!(message(4).ends_with("Node4"));
        assert!(message(5).ends_with("Node4, Node5"));
        assert!(message(6).ends_with("Node4, Node5, …"));
    }
}
