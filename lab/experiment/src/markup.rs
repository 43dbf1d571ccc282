//! Text in HTML and SVG.

use kv_config::terminal::steers;

/// Escapes text for HTML and SVG. Characters that change the direction of text are written as escapes, as on terminals.
pub(crate) fn escaped(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter {
            '&' => safe.push_str("&amp;"),
            '<' => safe.push_str("&lt;"),
            '>' => safe.push_str("&gt;"),
            '"' => safe.push_str("&quot;"),
            '\'' => safe.push_str("&apos;"),
            letter if steers(letter) && letter != '\n' => safe.extend(letter.escape_default()),
            letter => safe.push(letter),
        }
    }
    safe
}
