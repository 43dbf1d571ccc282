//! Readable forms of names, keys and values, which are bytes and nearly always UTF-8.

use rumormill::NodeName;

use kv_terminal::terminal::escape;

/// Returns a member's name as text. Bytes that are not UTF-8 are escaped.
#[must_use]
pub fn text(name: &NodeName) -> String {
    readable(name.as_bytes())
}

/// Converts any bytes, such as a key, to text. Bytes that are not UTF-8 are escaped.
#[must_use]
pub fn readable(name: &[u8]) -> String {
    let text = core::str::from_utf8(name);
    text.map_or_else(|_| name.escape_ascii().to_string(), ToOwned::to_owned)
}

/// Converts the first `len_max` bytes of a long value to text, followed by `…`. No character is cut in two.
#[must_use]
pub fn start_of(value: &[u8], len_max: usize) -> String {
    let Some(start) = value.get(..len_max) else { return readable(value) };
    let whole = match core::str::from_utf8(start) {
        Err(error) if error.error_len().is_none() => &start[..error.valid_up_to()],
        _ => start,
    };
    format!("{}…", readable(whole))
}

/// Whether `given` names this member: plainly, or escaped as on a terminal or in logs.
#[must_use]
pub fn is_called(name: &NodeName, given: &str) -> bool {
    let (text, logged) = (text(name), name.to_string());
    text == given || escape(&text) == given || logged == given
}

/// Finds the known word that a misspelt one most resembles. `None` if none is similar.
pub fn nearest<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    /// Minimum Jaro similarity, as clap has it for flags.
    const SIMILAR: f64 = 0.7;
    let rated = known.into_iter().map(|known| (strsim::jaro(word, known), known));
    let best = rated.filter(|(rate, _)| *rate > SIMILAR).max_by(|a, b| a.0.total_cmp(&b.0));
    best.map(|(_, known)| known)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_value_is_cut_between_characters() {
        assert_eq!(start_of("grün".as_bytes(), 9), "grün");
        assert_eq!(start_of("grün".as_bytes(), 3), "gr…");
        assert_eq!(start_of(b"\xff\xfe\xfd", 2), r"\xff\xfe…");
    }

    #[test]
    fn a_name_is_found_by_its_displayed_form() {
        for (name, shown) in [
            ("München".as_bytes(), "München"),
            (b"O'Brien", "O'Brien"),
            (b"\x1b[31m", "\u{1b}[31m"),
            (b"\xff", r"\xff"),
        ] {
            let name = NodeName::new(name).unwrap();
            assert_eq!(text(&name), shown);
            for given in [shown, &escape(shown), &name.to_string()] {
                assert!(is_called(&name, given), "{given}");
            }
            assert!(!is_called(&name, "b"));
        }
    }
}
