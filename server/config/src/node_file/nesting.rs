//! Limit for the nesting of brackets in TOML files. The parser has a limit, too, but reads the whole file
//! again for each bracket beyond it.

/// Maximum depth. Valid configuration files need two: a list or a table within a node.
const DEPTH_MAX: usize = 32;

/// Position of the first bracket beyond the maximum depth.
pub(super) fn too_deep(text: &str) -> Option<usize> {
    let bytes = text.as_bytes();
    let (mut at, mut depth) = (0, 0_usize);
    while let Some(&byte) = bytes.get(at) {
        match byte {
            b'[' | b'{' if depth == DEPTH_MAX => return Some(at),
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth = depth.saturating_sub(1),
            b'#' => at = end_of_line(bytes, at),
            b'"' | b'\'' => at = end_of_text(bytes, at),
            _ => {}
        }
        at += 1;
    }
    None
}

fn end_of_line(bytes: &[u8], from: usize) -> usize {
    let len = bytes[from..].iter().position(|&byte| byte == b'\n');
    len.map_or(bytes.len(), |len| from + len)
}

/// Position of the last byte of the string that begins at `from`.
fn end_of_text(bytes: &[u8], from: usize) -> usize {
    let quote = bytes[from];
    let long = [quote; 3];
    let is_long = bytes[from..].starts_with(&long);
    let mut at = from + if is_long { 3 } else { 1 };
    while let Some(&byte) = bytes.get(at) {
        match byte {
            b'\\' if quote == b'"' => at += 1,
            _ if is_long && bytes[at..].starts_with(&long) => return at + 2,
            b'\n' if !is_long => return at,
            _ if byte == quote && !is_long => return at,
            _ => {}
        }
        at += 1;
    }
    at
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brackets_in_strings_and_comments_do_not_count() {
        let deep = "[".repeat(DEPTH_MAX + 1);
        for fine in [
            "[nodes.a]\njoin = [\"a\", \"b\"]\n".repeat(99),
            format!("a = \"{deep}\\\"{deep}\"\nb = '{deep}'"),
            format!("# {deep}\n").repeat(9),
            format!("a = \"\"\"\n{deep}\"\n\"\"\" # '''\nb = '''\n{deep}'''"),
            "[]".repeat(99),
        ] {
            assert_eq!(too_deep(&fine), None, "{fine}");
        }
        for deep in
            [deep.clone(), "[\n".repeat(99), "a = {x=".repeat(99), format!("a = \"\\\"\"\n{deep}")]
        {
            assert!(too_deep(&deep).is_some(), "{deep}");
        }
    }
}
