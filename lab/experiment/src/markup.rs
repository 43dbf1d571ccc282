//! Text in HTML and SVG.

use kv_terminal::terminal::needs_escape;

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
            letter if needs_escape(letter) && letter != '\n' => {
                safe.extend(letter.escape_default());
            }
            letter => safe.push(letter),
        }
    }
    safe
}

/// Escapes sentences that the terminal prints too, and shows the text between two backticks as code.
pub(crate) fn with_code(mut text: &str) -> String {
    let mut html = String::new();
    while let Some((before, rest)) = text.split_once('`')
        && let Some((code, after)) = rest.split_once('`')
    {
        html += &format!("{}<code>{}</code>", escaped(before), escaped(code));
        text = after;
    }
    html + &escaped(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paired_backticks_become_code_and_all_text_stays_escaped() {
        assert_eq!(
            with_code("& `<a>` or `b` `<"),
            "&amp; <code>&lt;a&gt;</code> or <code>b</code> `&lt;"
        );
    }
}
