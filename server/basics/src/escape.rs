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

/// Quotes text for a command that we print, so that a shell takes the text as one word.
#[must_use]
pub fn shell_word(text: &str) -> Cow<'_, str> {
    let is_plain = |it: char| it.is_alphanumeric() || "-_.:/@%+,".contains(it);
    if !text.is_empty() && text.chars().all(is_plain) {
        return Cow::Borrowed(text);
    }
    Cow::Owned(format!("'{}'", text.replace('\'', r"'\''")))
}

/// Like [`shell_word`], for the last argument of a command. After `--`, text that begins with a dash is not mistaken for a flag.
#[must_use]
pub fn shell_operand(text: &str) -> String {
    format!("{}{}", if text.starts_with('-') { "-- " } else { "" }, shell_word(text))
}

/// Replaces the password of each URL in a message by `…`, because messages end up in logs.
///
/// The URL may be invalid, and its password may contain any character but a space. So everything between the first
/// colon after `://` and the last `@` of the word counts as the password.
#[must_use]
pub fn hide_passwords(text: &str) -> String {
    let hide = |word: &str| {
        let (scheme, rest) = word.split_once("://")?;
        let (credentials, host) = rest.rsplit_once('@')?;
        let (user, _password) = credentials.split_once(':')?;
        Some(format!("{scheme}://{user}:…@{host}"))
    };
    let words = text.split_inclusive(char::is_whitespace);
    words.map(|word| hide(word).unwrap_or_else(|| word.to_owned())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(unix)]
    #[test]
    fn a_shell_takes_quoted_text_as_one_word() {
        for text in
            ["web", "", "a b", "a;b", "it's", "$(id) `id`", "~", "*", "#", "a\nb", "\\", "München"]
        {
            let line = format!("printf '<%s>' {}", shell_word(text));
            let output = std::process::Command::new("sh").args(["-c", &line]).output().unwrap();
            assert_eq!(String::from_utf8(output.stdout).unwrap(), format!("<{text}>"));
        }
        assert_eq!([shell_operand("web"), shell_operand("-a b")], ["web", "-- '-a b'"]);
    }

    #[test]
    fn only_passwords_are_hidden() {
        for password in ["s3cret", "s3:cr@t", "s3/c?r#et"] {
            let text = format!("`redis://ada:{password}@db:1/0` and http://:{password}@h fail");
            assert_eq!(hide_passwords(&text), "`redis://ada:…@db:1/0` and http://:…@h fail");
        }
        let harmless = "ask ada@example.org:  http://a:1/b and ssh://ada@host\n";
        assert_eq!(hide_passwords(harmless), harmless);
    }
}
