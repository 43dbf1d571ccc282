//! Keys of TOML files that stand for flags of the command line.

use core::fmt;

use toml::Value;
use toml::de::DeValue;

use super::Place;
use super::values::read_switch;

/// Key of a file that stands for a flag: `data_dir = "/a"` for `--data-dir /a`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileFlag {
    /// Name of the flag, without the leading dashes.
    pub flag: String,
    /// Values as on the command line, one for each repetition of the flag.
    pub values: Vec<String>,
    /// Place of the key.
    pub place: Place,
}

impl FileFlag {
    /// Finds the flag for which a key stands. Keys may have `_` or `-`.
    pub(super) fn named<'a>(key: &str, flags: &[&'a str]) -> Option<&'a str> {
        let flag = match key {
            "tags" => "tag".to_owned(),
            "preset" => "profile".to_owned(),
            "neighbors" => "neighbor".to_owned(),
            key => key.replace('_', "-"),
        };
        flags.iter().copied().find(|known| *known == flag)
    }

    /// Converts a value: a list repeats the flag, and a table gives it `NAME=VALUE`. `None` for other nested
    /// values and for dates.
    pub(super) fn read_values(value: &DeValue<'_>) -> Option<Vec<String>> {
        let word = |value: &DeValue<'_>| match value {
            DeValue::String(text) => Some(text.to_string()),
            DeValue::Integer(number) => {
                i64::from_str_radix(number.as_str(), number.radix()).ok().map(|it| it.to_string())
            }
            DeValue::Float(number) => Some(number.as_str().to_owned()),
            DeValue::Boolean(is_on) => Some(is_on.to_string()),
            _ => None,
        };
        match value {
            DeValue::Array(items) => items.iter().map(|item| word(item.get_ref())).collect(),
            DeValue::Table(entries) => {
                let pairs = entries.iter().map(|(key, value)| (key.get_ref(), value.get_ref()));
                pairs.map(|(key, value)| Some(format!("{key}={}", word(value)?))).collect()
            }
            value => word(value).map(|word| vec![word]),
        }
    }
}

/// Formats a line of a TOML file, without the line end.
impl fmt::Display for FileFlag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = match self.values.as_slice() {
            [word] if word == "true" || word == "false" => (read_switch(word) == Some(true)).into(),
            [word] => Value::from(word.as_str()),
            words => Value::from(words.to_vec()),
        };
        write!(f, "{} = {value}", self.flag.replace('-', "_"))
    }
}
