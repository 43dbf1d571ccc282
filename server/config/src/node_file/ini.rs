//! Parser for INI files with the rules of go-ini, which the original uses: `=` or `:` after a key, quotes
//! around a value, and comments after `#` or `;`, on their own line or at the end of another.
//!
//! Unlike go-ini, this parser records line numbers and refuses invalid lines instead of skipping them.

use super::{ConfigError, Problem};

/// Section of an INI file, with its entries in order.
pub(super) struct Section<'a> {
    pub(super) name: &'a str,
    /// Line of the header, counted from 1.
    pub(super) line: usize,
    pub(super) entries: Vec<Entry<'a>>,
}

/// A `key=value` line.
pub(super) struct Entry<'a> {
    pub(super) key: &'a str,
    /// Value without surrounding quotes and blanks.
    pub(super) value: &'a str,
    pub(super) line: usize,
}

/// Parses the sections of a text, in order.
pub(super) fn sections(text: &str) -> Result<Vec<Section<'_>>, ConfigError> {
    let mut sections: Vec<Section<'_>> = Vec::new();
    for (index, text) in text.lines().enumerate() {
        let line = index + 1;
        let wrong = |reason| Problem::MalformedIni { reason }.on_line(Some(line));
        let text = text.trim();
        if is_comment(text) {
            continue;
        }
        if let Some(header) = text.strip_prefix('[') {
            let name =
                name(header).ok_or_else(|| wrong(format!("`{text}` lacks its closing bracket")))?;
            sections.push(Section { name, line, entries: Vec::new() });
            continue;
        }
        let (key, value) = text.split_once(['=', ':']).ok_or_else(|| {
            wrong(format!("`{text}` is not key=value: add the `=`, or a `;` before it"))
        })?;
        let key = unquoted(key.trim());
        if key.is_empty() {
            return Err(wrong(format!("missing key before `{value}`: write one, or a `;`")));
        }
        let value = read_value(value.trim()).ok_or_else(|| {
            wrong(format!("`{key}` has a quote that does not end on this line: close it"))
        })?;
        let section = sections.last_mut().ok_or_else(|| {
            wrong(format!("`{key}` stands before the first section: put a [name] above"))
        })?;
        section.entries.push(Entry { key, value, line });
    }
    Ok(sections)
}

/// Whether the text is empty or a comment.
fn is_comment(text: &str) -> bool {
    text.is_empty() || text.starts_with(['#', ';'])
}

/// Name in a header whose opening bracket was removed. The name itself and the comment after the header may
/// contain brackets.
fn name(header: &str) -> Option<&str> {
    let mut ends = header.match_indices(']');
    let (end, _) = ends.find(|&(end, _)| is_comment(header[end + 1..].trim()))?;
    Some(header[..end].trim())
}

/// Value without quotes and without the comment after it. `None` if a quote is not closed.
fn read_value(text: &str) -> Option<&str> {
    if let Some(quote) =
        ["\"\"\"", "\"", "'", "`"].into_iter().find(|&quote| text.starts_with(quote))
    {
        let text = &text[quote.len()..];
        let mut ends = text.match_indices(quote);
        let (end, _) = ends.find(|&(end, _)| is_comment(text[end + quote.len()..].trim()))?;
        return Some(text[..end].trim());
    }
    text.split(['#', ';']).next().map(str::trim)
}

fn unquoted(key: &str) -> &str {
    let inner = key.strip_prefix('"').and_then(|key| key.strip_suffix('"'));
    inner.unwrap_or(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(text: &str) -> Vec<(String, String)> {
        let sections = sections(text).unwrap();
        let entries = sections.iter().flat_map(|section| &section.entries);
        entries.map(|entry| (entry.key.to_owned(), entry.value.to_owned())).collect()
    }

    #[test]
    fn values_are_without_quotes_and_comments() {
        for (line, value) in [
            ("a=b", "b"),
            ("a = b ; mine", "b"),
            ("a=b;mine", "b"),
            ("a=b # mine", "b"),
            ("a: b", "b"),
            ("a=::1", "::1"),
            ("a=", ""),
            ("a=;none", ""),
            ("a=\"b, c\" ; \"mine\"", "b, c"),
            ("a='b'", "b"),
            ("a=`b`", "b"),
            ("a=\"\"\"b\"\"\"#c", "b"),
            ("a=\"b;c\"", "b;c"),
            ("a=\"\"", ""),
            ("\"a\" = \"b\"", "b"),
        ] {
            let expected = [("a".to_owned(), value.to_owned())];
            assert_eq!(values(&format!("[N]\n{line}\n")), expected, "{line}");
        }
    }

    #[test]
    fn headers_may_have_blanks_brackets_and_comments() {
        for (header, name) in [
            ("[N]", "N"),
            ("  [ N ]  ", "N"),
            ("[N] ; mine", "N"),
            ("[N]#mine [not yours]", "N"),
            ("[a[1]]", "a[1]"),
        ] {
            assert_eq!(sections(header).unwrap()[0].name, name, "{header}");
        }
    }

    #[test]
    fn invalid_ini_is_refused_with_its_line() {
        for (text, reason) in [
            ("[N", "line 1: not an INI file: `[N` lacks its closing bracket"),
            ("[N] M", "line 1: not an INI file: `[N] M` lacks"),
            ("\n[N]\na b", "line 3: not an INI file: `a b` is not key=value"),
            ("[N]\n=b", "line 2: not an INI file: missing key before `b`"),
            ("[N]\na=\"b", "line 2: not an INI file: `a` has a quote"),
            ("[N]\na=\"b\" c", "line 2: not an INI file: `a` has a quote"),
            ("; x\na=b", "line 2: not an INI file: `a` stands before the first section"),
        ] {
            let refused = sections(text).map(|_| ()).unwrap_err().to_string();
            assert!(refused.starts_with(reason), "{refused}");
        }
    }
}
