//! Splitting of a table into rows. As in spreadsheets, a field in quotes may span several lines.

/// Separators other than spaces, least ambiguous first.
pub(super) const SEPARATORS: [char; 4] = ['\t', ';', ',', '|'];

/// Maximum length of a quoted field in bytes, as in spreadsheets.
const FIELD_LEN_MAX: usize = 32 << 10;

/// Returns each row with the number of its first line, from 1.
pub(super) fn records(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let (mut rest, mut line) = (text, 1);
    core::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let end = end_of_line(rest, 0);
        let end = if rest[..end].contains('"') { end_of_row(rest, end) } else { end };
        let (record, number) = (&rest[..end], line);
        line += 1 + record.matches('\n').count();
        rest = rest.get(end + 1..).unwrap_or_default();
        Some((number, record))
    })
}

fn end_of_line(text: &str, from: usize) -> usize {
    text[from..].find('\n').map_or(text.len(), |end| from + end)
}

/// End of the row whose first line ends at `end`: on a later line if a quoted field continues there. Other quotation
/// marks are ignored.
fn end_of_row(text: &str, mut end: usize) -> usize {
    let first = text[..end].trim_start();
    if first.starts_with(['#', '%']) || first.starts_with("//") {
        return end;
    }
    let mut from = 0;
    while let Some(open) = text[from..end].find('"').map(|open| from + open) {
        let begins = text[..open]
            .ends_with(|before: char| before.is_whitespace() || SEPARATORS.contains(&before));
        if open > 0 && !begins {
            from = open + 1;
            continue;
        }
        let Some(close) = closing(text, open + 1) else { return end };
        if close >= end {
            end = end_of_line(text, close);
        }
        from = close + 1;
    }
    end
}

/// Closing quotation mark of a field: not doubled, and followed by the next field or line.
fn closing(text: &str, mut from: usize) -> Option<usize> {
    let start = from;
    loop {
        let close = from
            + text.as_bytes()[from..].iter().take(FIELD_LEN_MAX).position(|&byte| byte == b'"')?;
        let behind = &text[close + 1..];
        if behind.starts_with('"') && close - start < FIELD_LEN_MAX {
            from = close + 2;
            continue;
        }
        let behind = behind.trim_start_matches([' ', '\r']);
        return (behind.is_empty() || behind.starts_with('\n') || behind.starts_with(SEPARATORS))
            .then_some(close);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_fields_may_span_lines_and_other_quotes_are_text() {
        let rows = |text| records(text).collect::<Vec<_>>();
        assert_eq!(rows("a,\"b\n\"\"c\"\"\n\",d\ne\n"), [(1, "a,\"b\n\"\"c\"\"\n\",d"), (4, "e")]);
        assert_eq!(
            rows("a,\"b\nc\",\"d\ne\"\n\nf"),
            [(1, "a,\"b\nc\",\"d\ne\""), (4, ""), (5, "f")]
        );
        for text in ["5\" a\n6\" b", "\"a b\nc d", "a,\"b\nc,\"d\"", "# the \"best\n\"a\",b"] {
            assert_eq!(rows(text), (1..).zip(text.lines()).collect::<Vec<_>>(), "{text}");
        }
    }
}
