//! Expiry times of keys: the options of `SET`, `GETEX` and `EXPIRE`.

use bytes::Bytes;

use crate::reply::Fault;
use crate::words::{SYNTAX, number, option, shown};

/// Present time.
#[derive(Clone, Copy, Debug)]
pub struct Now {
    /// Time for the expiry of keys, in milliseconds since 1970.
    pub ms: u64,
    /// Offset of the clients' clock from `ms`, in milliseconds.
    pub wall_ahead_ms: i64,
}

impl From<u64> for Now {
    /// Clients use the same clock.
    fn from(ms: u64) -> Self {
        Self { ms, wall_ahead_ms: 0 }
    }
}

/// Converts a time with a unit of `SET` to milliseconds since 1970. `None`: overflow.
fn in_ms(unit: &str, time: i64, now: Now) -> Option<i64> {
    let ms = if unit.starts_with('E') { time.checked_mul(1_000)? } else { time };
    if unit.ends_with("AT") {
        ms.checked_sub(now.wall_ahead_ms)
    } else {
        ms.checked_add_unsigned(now.ms)
    }
}

fn invalid_time(command: &[u8]) -> Fault {
    format!("invalid expire time in '{}' command", shown(command).to_ascii_lowercase()).into()
}

/// Parses the expiry time that a command sets. Returns milliseconds since 1970, greater than 0.
///
/// # Errors
///
/// The time is not a positive number, or out of range.
pub fn read(unit: &str, time: &[u8], command: &[u8], now: impl Into<Now>) -> Result<u64, Fault> {
    let time = Some(number(time)?).filter(|&time| time > 0);
    let end = time.and_then(|time| in_ms(unit, time, now.into()));
    end.and_then(|end| u64::try_from(end.max(1)).ok()).ok_or_else(|| invalid_time(command))
}

/// Parses the expiry time of `EXPIRE`, `PEXPIRE`, `EXPIREAT` or `PEXPIREAT`. Times before 1970 are allowed.
///
/// # Errors
///
/// The time is not a number, or out of range.
pub fn read_any(command: &Bytes, time: &[u8], now: impl Into<Now>) -> Result<i64, Fault> {
    let unit = match option(command).as_str() {
        "EXPIRE" => "EX",
        "PEXPIRE" => "PX",
        "EXPIREAT" => "EXAT",
        _ => "PXAT",
    };
    in_ms(unit, number(time)?, now.into()).ok_or_else(|| invalid_time(command))
}

/// Options of `SET` behind key and value, and of `GETEX` behind the key.
#[derive(Debug, Default)]
pub struct SetOptions<'a> {
    /// Unit and expiry time.
    end: Option<(String, &'a Bytes)>,
    /// The expiry time does not change (`KEEPTTL`).
    pub keeps_end: bool,
    /// The expiry time is removed (`PERSIST`).
    pub is_for_good: bool,
    /// The reply is the old value (`GET`).
    pub wants_old: bool,
    /// Condition: the key exists (`XX`), or does not exist (`NX`).
    pub only_if_there: Option<bool>,
}

impl<'a> SetOptions<'a> {
    /// Parses the options of `SET` or, if `sets` is false, of `GETEX`.
    ///
    /// # Errors
    ///
    /// The options are invalid or contradict each other.
    pub fn read(words: &'a [Bytes], sets: bool) -> Result<Self, Fault> {
        let mut options = Self::default();
        let mut words = words.iter();
        while let Some(word) = words.next() {
            let name = option(word);
            let Self { end, keeps_end, is_for_good, only_if_there, .. } = &options;
            match name.as_str() {
                "GET" if sets => options.wants_old = true,
                "NX" if sets && *only_if_there != Some(true) => options.only_if_there = Some(false),
                "XX" if sets && *only_if_there != Some(false) => options.only_if_there = Some(true),
                "KEEPTTL" if sets && end.is_none() => options.keeps_end = true,
                "PERSIST" if !sets && end.is_none() => options.is_for_good = true,
                "EX" | "PX" | "EXAT" | "PXAT"
                    if !keeps_end
                        && !is_for_good
                        && end.as_ref().is_none_or(|(unit, _)| *unit == name) =>
                {
                    options.end = Some((name, words.next().ok_or(SYNTAX)?));
                }
                _ => return Err(SYNTAX.into()),
            }
        }
        Ok(options)
    }

    /// Expiry time in milliseconds since 1970, if set by the options of this command.
    ///
    /// # Errors
    ///
    /// The time is not a positive number, or out of range.
    pub fn end(&self, command: &Bytes, now: impl Into<Now>) -> Result<Option<u64>, Fault> {
        self.end.as_ref().map(|(unit, time)| read(unit, time, command, now)).transpose()
    }
}

/// Conditions of `EXPIRE` on the present expiry time.
#[derive(Clone, Copy, Debug, Default)]
pub struct Conditions {
    /// The key has no expiry time (`NX`).
    pub is_first: bool,
    has_expiry: bool,
    is_greater: bool,
    is_less: bool,
}

impl Conditions {
    /// Parses the options of `EXPIRE` behind the time.
    ///
    /// # Errors
    ///
    /// The options are unknown or contradict each other.
    pub fn read(words: &[Bytes]) -> Result<Self, Fault> {
        let mut all = Self::default();
        for word in words {
            match option(word).as_str() {
                "NX" => all.is_first = true,
                "XX" => all.has_expiry = true,
                "GT" => all.is_greater = true,
                "LT" => all.is_less = true,
                _ => return Err(format!("Unsupported option {}", shown(word)).into()),
            }
        }
        let Self { is_first, has_expiry, is_greater, is_less } = all;
        if is_first && (has_expiry || is_greater || is_less) {
            return Err("NX and XX, GT or LT options at the same time are not compatible".into());
        }
        if is_greater && is_less {
            return Err("GT and LT options at the same time are not compatible".into());
        }
        Ok(all)
    }

    /// Returns whether all conditions are met. A key without an expiry time counts as expiring later than any other.
    #[must_use]
    pub fn allow(self, before: Option<u64>, end: i64) -> bool {
        let before = before.map(|before| i64::try_from(before).unwrap_or(i64::MAX));
        !(self.is_first && before.is_some()
            || self.has_expiry && before.is_none()
            || self.is_greater && before.is_none_or(|before| end <= before)
            || self.is_less && before.is_some_and(|before| end >= before))
    }

    /// Returns whether there is any condition.
    #[must_use]
    pub const fn is_any(self) -> bool {
        self.is_first || self.has_expiry || self.is_greater || self.is_less
    }
}
