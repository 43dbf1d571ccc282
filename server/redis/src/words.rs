//! Parsing of the words in commands.

use bytes::Bytes;

use crate::reply::Fault;

/// Maximum length of a client's word that a reply repeats, in bytes.
pub const SHOWN_MAX: usize = 128;

/// Redis' error for invalid arguments.
pub const SYNTAX: &str = "syntax error";
/// Redis' error for an argument that should be an integer.
pub const NO_NUMBER: &str = "value is not an integer or out of range";

/// Converts a client's word to text for an error message, cut to [`SHOWN_MAX`] bytes.
#[must_use]
pub fn shown(word: &[u8]) -> String {
    String::from_utf8_lossy(&word[..word.len().min(SHOWN_MAX)]).into_owned()
}

/// Maximum length of an integer with its sign, in bytes.
pub(crate) const WHOLE_LEN_MAX: usize = 20;

/// Parses an integer. As in Redis, only the canonical form is accepted, without a plus sign or leading zeros.
#[must_use]
pub fn whole(word: &[u8]) -> Option<i64> {
    if word.len() > WHOLE_LEN_MAX {
        return None;
    }
    let digits = word.strip_prefix(b"-").unwrap_or(word);
    let is_plain = word == b"0"
        || matches!(digits, [b'1'..=b'9', rest @ ..] if rest.iter().all(u8::is_ascii_digit));
    core::str::from_utf8(word).ok().filter(|_| is_plain)?.parse().ok()
}

/// Like [`whole`], for an argument that must be an integer.
///
/// # Errors
///
/// [`NO_NUMBER`].
pub fn number(word: &[u8]) -> Result<i64, Fault> {
    whole(word).ok_or_else(|| NO_NUMBER.into())
}

/// Converts a word to upper case, to be compared with the names of options.
#[must_use]
pub fn option(word: &Bytes) -> String {
    shown(word).to_ascii_uppercase()
}

/// Parses a 32-bit integer, such as the number of a database.
///
/// # Errors
///
/// [`NO_NUMBER`], or the number is out of range.
pub fn small_number(word: &[u8]) -> Result<i32, Fault> {
    i32::try_from(number(word)?).map_err(|_| {
        let (min, max) = (i32::MIN, i32::MAX);
        format!("value is out of range, value must between {min} and {max}").into()
    })
}

/// Splits a line into words, for tests.
#[cfg(test)]
pub(crate) fn words(line: &str) -> Vec<Bytes> {
    line.split_whitespace().map(|word| Bytes::copy_from_slice(word.as_bytes())).collect()
}
