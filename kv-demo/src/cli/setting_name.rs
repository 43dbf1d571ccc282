//! The names of a setting as a flag, as an environment variable, and as a key of the configuration file.

use std::fmt;

use kv_terminal::program::VARIABLE_PREFIX;

/// Returns the name of the variable for the flag `long`, with the prefix `KV_DEMO_`.
pub(super) fn variable_name(long: &str) -> String {
    format!("{VARIABLE_PREFIX}{}", long.replace('-', "_").to_uppercase())
}

/// The name under which the user has given a setting, which errors repeat.
#[derive(Clone, Debug)]
pub(crate) enum SettingName {
    /// A flag, by its long name without the dashes.
    Flag(String),
    /// An environment variable, by the long name of its flag.
    Variable(String),
    /// A key of the configuration file.
    Key(String),
}

impl SettingName {
    pub(super) const fn is_key(&self) -> bool {
        matches!(self, Self::Key(_))
    }

    /// Returns the name that the setting with the flag `long` would have in the same source.
    pub(super) fn sibling(&self, long: &str) -> Self {
        match self {
            Self::Flag(_) => Self::Flag(long.to_owned()),
            Self::Variable(_) => Self::Variable(long.to_owned()),
            Self::Key(_) => Self::Key(long.replace('-', "_")),
        }
    }

    /// Formats the setting with a value, in the syntax of its source.
    pub(super) fn with_value(&self, value: &str) -> String {
        match self {
            Self::Flag(_) => format!("{self} {value}"),
            Self::Variable(_) => format!("{self}={value}"),
            Self::Key(_) => format!("{self} = \"{value}\""),
        }
    }
}

impl fmt::Display for SettingName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Flag(long) => write!(f, "--{long}"),
            Self::Variable(long) => {
                f.write_str(&kv_terminal::program::variable_name(&variable_name(long)))
            }
            Self::Key(key) => f.write_str(key),
        }
    }
}
