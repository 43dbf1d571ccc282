//! Removes comment lines and indentation from the page's sources at compile time, which keeps the program small.
//!
//! The sources must therefore not have a string that spans several lines.

/// Includes files as one text without comment lines and indentation.
macro_rules! include_compact {
    ($($file:literal),+) => {{
        use $crate::page::compact::{compact, compact_into};
        const SOURCE: &[u8] = concat!($(include_str!($file)),+).as_bytes();
        static TEXT: [u8; compact_into(SOURCE, &mut [])] = compact(SOURCE);
        String::from_utf8_lossy(&TEXT)
    }};
}
pub(super) use include_compact;

/// Returns the compact text, whose length must be `LEN`.
pub(super) const fn compact<const LEN: usize>(source: &[u8]) -> [u8; LEN] {
    let mut text = [0; LEN];
    compact_into(source, &mut text);
    text
}

/// Writes as much of the compact text as fits into `out`, and returns the length of the whole compact text.
pub(super) const fn compact_into(mut source: &[u8], out: &mut [u8]) -> usize {
    let (mut len, room) = (0, out.len());
    let (mut is_line_start, mut is_comment) = (true, false);
    while let [byte, rest @ ..] = source {
        if is_line_start && !matches!(byte, b' ' | b'\n') {
            (is_line_start, is_comment) = (false, matches!(source, [b'/', b'/', ..]));
        }
        if !is_line_start && !is_comment {
            if len < room {
                out[len] = *byte;
            }
            len += 1;
        }
        is_line_start |= *byte == b'\n';
        source = rest;
    }
    len
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_comment_lines_and_indentation_are_removed() {
        const SOURCE: &[u8] = b"// one\nif (a) {\n\n  // two\n  go(\"http://b\",  c / d);\n}\n";
        let text: [u8; compact_into(SOURCE, &mut [])] = compact(SOURCE);
        assert_eq!(&text, b"if (a) {\ngo(\"http://b\",  c / d);\n}\n");
    }
}
