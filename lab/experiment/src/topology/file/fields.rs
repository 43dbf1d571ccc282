//! Splitting of text into fields.

use std::borrow::Cow;

use smallvec::SmallVec;

use super::{NAME_LEN_MAX, NODES_MAX};

/// Maximum distance to the end of a field in quotes or brackets. No name is longer.
const FIELD_LEN_MAX: usize = 4 * NAME_LEN_MAX;
/// Maximum number of fields per line: more than a node with the maximum number of neighbours.
pub(super) const FIELDS_MAX: usize = NODES_MAX + 2;

/// Fields of a line. Most lines have few.
pub(super) type Fields<'a> = SmallVec<Cow<'a, str>, 4>;

/// Splits at any number of separators. Quotes and brackets keep a field together, and a dictionary at the end is a
/// single field.
pub(super) fn words(mut text: &str, separates: impl Fn(char) -> bool + Copy) -> Fields<'_> {
    let mut fields = Fields::new();
    loop {
        text = text.trim_start_matches(separates);
        if text.is_empty() || fields.len() == FIELDS_MAX {
            return fields;
        }
        let (field, rest) = quoted(text, |rest| rest.starts_with(separates)).unwrap_or_else(|| {
            let start = match text.as_bytes()[0] {
                b'{' => text.len(),
                b'(' => closing(text, b')').map_or(0, |offset| offset + 1),
                _ => 0,
            };
            let end = text[start..].find(separates).map_or(text.len(), |end| start + end);
            (unquoted(&text[..end]), &text[end..])
        });
        fields.push(field);
        text = rest;
    }
}

/// Splits at exactly one separator, and trims whitespace.
pub(super) fn between(mut text: &str, mark: char) -> Fields<'_> {
    let is_blank = |letter: char| letter.is_whitespace() && letter != mark;
    let mut fields = Fields::new();
    loop {
        text = text.trim_start_matches(is_blank);
        let ends = |rest: &str| rest.trim_start_matches(is_blank).starts_with(mark);
        let (field, rest) = quoted(text, ends).unwrap_or_else(|| {
            let end = if text.starts_with('{') { None } else { text.find(mark) };
            let (field, rest) = text.split_at(end.unwrap_or(text.len()));
            (unquoted(field.trim()), rest)
        });
        fields.push(field);
        let Some((_, rest)) = rest.split_once(mark).filter(|_| fields.len() < FIELDS_MAX) else {
            return fields;
        };
        text = rest;
    }
}

/// Reads a field in double quotes, and returns the remaining text. `""` stands for a quotation mark. The closing one is
/// at the end of the text, or where `ends` accepts the remaining text.
pub(super) fn quoted(text: &str, ends: impl Fn(&str) -> bool) -> Option<(Cow<'_, str>, &str)> {
    let inner = text.strip_prefix('"')?;
    let mut from = 0;
    loop {
        let quote = from + closing(&inner[from..], b'"')?;
        let rest = &inner[quote + 1..];
        if rest.starts_with('"') {
            from = quote + 2;
        } else if rest.is_empty() || ends(rest) {
            let field = &inner[..quote];
            let has_quotes = field.contains('"');
            return Some((
                if has_quotes { field.replace("\"\"", "\"").into() } else { field.into() },
                rest,
            ));
        } else {
            from = quote + 1;
        }
        if from > FIELD_LEN_MAX {
            return None;
        }
    }
}

/// Index of a character within the maximum distance.
fn closing(text: &str, byte: u8) -> Option<usize> {
    text.bytes().take(FIELD_LEN_MAX).position(|other| other == byte)
}

/// Removes surrounding single quotes.
pub(super) fn unquoted(field: &str) -> Cow<'_, str> {
    let inner = field.strip_prefix('\'').and_then(|field| field.strip_suffix('\''));
    inner.filter(|inner| !inner.is_empty()).unwrap_or(field).into()
}

/// Returns whether a line is drawn between the rows of a table: `|---|:-:|`, `+-----+` or `---- ----`.
pub(super) fn is_rule(line: &str) -> bool {
    let is_drawn = |letter| matches!(letter, '-' | '=' | '+' | '|' | ':' | ' ' | '\t');
    (line.contains("--") || line.contains("==") || line.starts_with('|') && line.contains('-'))
        && line.chars().all(is_drawn)
}
