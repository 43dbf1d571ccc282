//! The two names of the program, `kv-demo` and `rumormill`, and the two prefixes of its environment variables.
//!
//! All texts are written with `kv-demo` and `KV_DEMO_`, including the texts that a server sends. [`rename`] adapts a
//! text on its way to the user.
//!
//! Both prefixes work under both names, because one machine often uses both: a systemd unit starts `kv-demo`, while
//! the operator types `rumormill`. If a variable is set with both prefixes, `RUMORMILL_` wins. Units and images set
//! their defaults with `KV_DEMO_`, and the operator must be able to override those defaults with either prefix.

use std::borrow::Cow;
use std::env;
use std::ffi::OsString;
use std::io::{self, Write};
use std::path::Path;
use std::process::Command;
use std::sync::OnceLock;

use crate::text_file::unquoted;

/// Name with which all texts are written.
const WRITTEN: &str = "kv-demo";
/// Name of the link that packages install.
const LINK: &str = "rumormill";

/// Prefix with which the names of all variables are written in the source.
pub const VARIABLE_PREFIX: &str = "KV_DEMO_";
/// Prefix that can replace [`VARIABLE_PREFIX`], and takes precedence over it.
pub const PREFERRED_PREFIX: &str = "RUMORMILL_";

/// The variable that may hold the gossip keys.
pub const ENCRYPT_KEY: &str = "KV_DEMO_ENCRYPT_KEY";

/// Keeps a child process from inheriting [`ENCRYPT_KEY`], because whoever has a gossip key can join the cluster.
pub fn withhold_keys(command: &mut Command) -> &mut Command {
    command
        .env_remove(ENCRYPT_KEY)
        .env_remove(ENCRYPT_KEY.replace(VARIABLE_PREFIX, PREFERRED_PREFIX))
}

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

/// Reads an environment variable. For `KV_DEMO_JOIN`, returns `RUMORMILL_JOIN` instead if that variable has a value.
#[must_use]
pub fn variable(name: &str) -> Option<OsString> {
    env::var_os(&*variable_name(name))
}

/// Returns the name under which the user has set a variable. If the variable is unset, the prefix matches the
/// program's name.
#[must_use]
pub fn variable_name(name: &str) -> Cow<'_, str> {
    let Some(rest) = name.strip_prefix(VARIABLE_PREFIX) else { return name.into() };
    let preferred = format!("{PREFERRED_PREFIX}{rest}");
    let is_preferred = match (env::var_os(&preferred), env::var_os(name)) {
        (Some(value), Some(_)) => !unquoted(&value.to_string_lossy()).is_empty(),
        (Some(_), None) => true,
        (None, Some(_)) => false,
        (None, None) => COMMANDS.get().is_some(),
    };
    if is_preferred { preferred.into() } else { name.into() }
}

/// Puts the program's name into the command lines that a text quotes, and before a message. Variables get the name
/// that [`variable_name`] returns.
#[must_use]
pub fn rename(text: &str) -> Cow<'_, str> {
    let text =
        COMMANDS.get().map_or(Cow::Borrowed(text), |commands| replace_name(text, commands).into());
    if text.contains(VARIABLE_PREFIX) {
        replace_variables(&text, variable_name).into()
    } else {
        text
    }
}

/// Replaces each word that is the name of a variable. The prefix alone stays, and so does a part of a path or key.
fn replace_variables(text: &str, new_name: fn(&str) -> Cow<'_, str>) -> String {
    let (mut renamed, mut copied) = (String::new(), 0);
    for (start, _) in text.match_indices(VARIABLE_PREFIX) {
        let is_in_name = |it: &u8| it.is_ascii_alphanumeric() || *it == b'_';
        let len = text.as_bytes()[start..].iter().copied().take_while(is_in_name).count();
        if begins_word(&text[..start]) && len > VARIABLE_PREFIX.len() {
            renamed.extend([&text[copied..start], &new_name(&text[start..start + len])]);
            copied = start + len;
        }
    }
    renamed + &text[copied..]
}

/// Returns whether a word can begin after the text `before`.
fn begins_word(before: &str) -> bool {
    before.chars().next_back().is_none_or(|it| " \n`(".contains(it))
}

/// Paths, members and keys may be called `kv-demo`, too: the name counts only before a command.
fn replace_name(text: &str, commands: &[String]) -> String {
    let (mut renamed, mut copied) = (String::new(), 0);
    for (start, _) in text.match_indices(WRITTEN) {
        let (before, after) = (&text[..start], &text[start + WRITTEN.len()..]);
        let next = after.strip_prefix(' ').and_then(|it| it.split([' ', '`', '\n']).next());
        let next = next.unwrap_or_default().trim_end_matches([',', '.', ':', ';', ')']);
        let is_command = next.starts_with("--") || commands.iter().any(|command| command == next);
        if begins_word(before) && is_command || before.is_empty() && after.starts_with(": ") {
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
    fn only_whole_names_of_variables_are_renamed() {
        let rename = |text| replace_variables(text, |name| name.to_lowercase().into());
        assert_eq!(rename("KV_DEMO_A, or [env: KV_DEMO_B_2]"), "kv_demo_a, or [env: kv_demo_b_2]");
        let others = "the prefix KV_DEMO_, the key env/KV_DEMO_A, MY_KV_DEMO_A";
        assert_eq!(rename(others), others);
    }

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
