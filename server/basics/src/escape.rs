//! Escaping of untrusted text that may be shown on a terminal.

use std::borrow::Cow;

/// Escapes a single line of text for a terminal. Line ends are escaped, too, so longer text must be passed
/// line by line.
#[must_use]
pub fn escape(text: &str) -> Cow<'_, str> {
    escape_with(text, |escaped, special| escaped.extend(special.escape_default()))
}

/// Replaces each character that [needs escaping](needs_escape) by the output of `write`.
pub fn escape_with(text: &str, write: impl Fn(&mut String, char)) -> Cow<'_, str> {
    if !text.contains(needs_escape) {
        return Cow::Borrowed(text);
    }
    let mut escaped = String::with_capacity(text.len() + 8);
    for character in text.chars() {
        if needs_escape(character) {
            write(&mut escaped, character);
        } else {
            escaped.push(character);
        }
    }
    Cow::Owned(escaped)
}

/// Returns whether a character must be escaped: control characters, line and paragraph separators, and marks that
/// change the direction of text. Joiners are allowed, since Persian, Hindi and emoji need them.
#[must_use]
pub const fn needs_escape(character: char) -> bool {
    matches!(character,
        '\0'..='\u{1f}' | '\u{7f}'..='\u{9f}'
        | '\u{61c}' | '\u{200e}' | '\u{200f}'
        | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}
