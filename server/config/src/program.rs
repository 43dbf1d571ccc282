//! The program's name. Started by a link called `rumormill`, the program calls itself so.
//!
//! All texts are written with `kv-demo`, also those that a server sends. [`rename`] changes them on their way
//! to the user.

use std::borrow::Cow;
use std::io::{self, Write};
use std::path::Path;
use std::sync::OnceLock;

/// Name with which all texts are written.
const WRITTEN: &str = "kv-demo";
/// Name of the link that packages install.
const LINK: &str = "rumormill";

/// Names of the program's commands. Set only if the program was started as [`LINK`].
static COMMANDS: OnceLock<Vec<String>> = OnceLock::new();

/// Takes the name from the first argument of the process. `commands` lists the program's commands.
pub fn adopt_name(first_argument: &Path, commands: impl FnOnce() -> Vec<String>) {
    if first_argument.file_stem().is_some_and(|name| name == LINK) {
        COMMANDS.get_or_init(commands);
    }
}

/// Returns the name by which the program calls itself.
#[must_use]
pub fn name() -> &'static str {
    if COMMANDS.get().is_some() { LINK } else { WRITTEN }
}

/// Puts the program's name into the command lines that a text quotes, and before a message.
#[must_use]
pub fn rename(text: &str) -> Cow<'_, str> {
    COMMANDS.get().map_or(Cow::Borrowed(text), |commands| replace_name(text, commands).into())
}

/// Paths, members and keys may be called `kv-demo`, too: the name counts only before a command.
fn replace_name(text: &str, commands: &[String]) -> String {
    let (mut renamed, mut copied) = (String::new(), 0);
    for (start, _) in text.match_indices(WRITTEN) {
        let (before, after) = (&text[..start], &text[start + WRITTEN.len()..]);
        let is_word = before.chars().next_back().is_none_or(|it| " \n`(".contains(it));
        let next = after.strip_prefix(' ').and_then(|it| it.split([' ', '`', '\n']).next());
        let next = next.unwrap_or_default().trim_end_matches([',', '.', ':', ';', ')']);
        let is_command = next.starts_with("--") || commands.iter().any(|command| command == next);
        if is_word && is_command || before.is_empty() && after.starts_with(": ") {
            renamed.extend([&text[copied..start], LINK]);
            copied = start + WRITTEN.len();
        }
    }
    renamed + &text[copied..]
}

/// Writer that applies [`rename`] to each write.
#[derive(Debug)]
pub struct Renaming<W>(pub W);

impl<W: Write> Write for Renaming<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match core::str::from_utf8(bytes) {
            Ok(text) => self.0.write_all(rename(text).as_bytes()).map(|()| bytes.len()),
            Err(_) => self.0.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_program_is_renamed() {
        let rename = |text: &str| replace_name(text, &["join".to_owned(), "keygen".to_owned()]);
        for text in [
            "kv-demo: see `kv-demo join`, or kv-demo --help",
            "(umask 077; kv-demo keygen > keys)\n  kv-demo join HOST, (kv-demo keygen)",
        ] {
            assert_eq!(rename(text), text.replace("kv-demo", "rumormill"));
        }
        for text in [
            "kv-demo does not answer",
            "no member is called kv-demo: ask again",
            "/etc/kv-demo/keys, /usr/bin/kv-demo join, kv-demo-0 join, member=kv-demo join",
        ] {
            assert_eq!(rename(text), text);
        }
    }
}
