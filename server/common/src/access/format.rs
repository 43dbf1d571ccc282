//! The text of the access file: parsing it, and printing the entry of a new token.
//!
//! ```toml
//! version = 1
//!
//! [[token]]
//! name = "billing"
//! sha256 = "9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08"
//! write_keys = ["billing/"]
//! read_services = [""]
//! ```
//!
//! Entries form an array, so that a new entry can be appended to the file. Two entries may share a name, which lets a
//! team use its old and its new token side by side for a while. No error quotes a value, because a user may have pasted
//! the token itself, and errors end up in logs.

use core::fmt::Write as _;
use core::ops::Range;
use std::collections::BTreeSet;

use thiserror::Error;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::DEFAULT_NAME;
use super::rules::{Prefixes, Rules};
use crate::escape::escape_with;
use crate::guard::Password;

/// Version of the format. A file without `version` has version 1.
const VERSION: &str = "1";
/// Maximum length of a token's name in bytes.
const NAME_LEN_MAX: usize = 64;
/// Start of every generated token. It tells a token from a hash, for people and for scanners of leaked secrets.
const TOKEN_MARK: &str = "rmt_";

const NAME_RULE: &str = "a token's name has 1 to 64 ASCII letters, digits, `-`, `_`, `.` or `@`, starts with a letter or \
                         a digit, and is not `default`";
const ENTRY_KEYS: &str = "name, sha256, read_keys, write_keys, read_services, write_services, network_checks, metrics and operate";

/// A token as the file describes it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) name: String,
    pub(super) hash: Password,
    pub(super) rules: Rules,
}

/// A mistake in the access file.
#[derive(Debug, Error, PartialEq, Eq)]
#[error("line {line}: {reason}")]
pub struct FormatError {
    line: usize,
    reason: String,
}

/// A mistake, at a range of bytes in the text.
type Mistake = (Range<usize>, String);
type Value<'a> = Spanned<DeValue<'a>>;

/// Parses an access file.
pub(super) fn parse(text: &str) -> Result<Vec<Entry>, FormatError> {
    parse_file(text).map_err(|(span, reason)| {
        let line = 1 + text.bytes().take(span.start).filter(|&byte| byte == b'\n').count();
        FormatError { line, reason }
    })
}

fn parse_file(text: &str) -> Result<Vec<Entry>, Mistake> {
    let file = DeTable::parse(text).map_err(|error| {
        (error.span().unwrap_or_default(), format!("this is not valid TOML: {}", error.message()))
    })?;
    let file = file.get_ref();
    // A later version may have other keys, so the version is checked first.
    if let Some(version) = file.get("version")
        && version.get_ref().as_integer().is_none_or(|number| number.as_str() != VERSION)
    {
        let reason =
            format!("this program reads `version = {VERSION}`: a later version needs an upgrade");
        return Err((version.span(), reason));
    }
    let must_be_entry = |span| (span, "each entry must begin with the line `[[token]]`".to_owned());
    let known = ["version", "token"];
    if let Some(key) = file.keys().find(|key| !known.contains(&key.get_ref().as_ref())) {
        return Err(must_be_entry(key.span()));
    }
    let Some(tokens) = file.get("token") else { return Ok(Vec::new()) };
    let (mut entries, mut hashes) = (Vec::new(), BTreeSet::new());
    for token in tokens.get_ref().as_array().ok_or_else(|| must_be_entry(tokens.span()))? {
        let table = token.get_ref().as_table().ok_or_else(|| must_be_entry(token.span()))?;
        let entry = parse_entry(table, token.span())?;
        if !hashes.insert(entry.hash.clone()) {
            let reason =
                "an earlier entry has the same `sha256`: give each entry a token of its own";
            return Err((token.span(), reason.to_owned()));
        }
        entries.push(entry);
    }
    Ok(entries)
}

fn parse_entry(table: &DeTable<'_>, span: Range<usize>) -> Result<Entry, Mistake> {
    let (mut name, mut hash, mut rules) = (None, None, Rules::default());
    for (key, value) in table {
        let word = key.get_ref().as_ref();
        match word {
            "name" => name = Some(parse_name(value)?),
            "sha256" => hash = Some(parse_hash(value)?),
            "read_keys" => rules.read_keys = parse_prefixes(word, value)?,
            "write_keys" => rules.write_keys = parse_prefixes(word, value)?,
            "read_services" => rules.read_services = parse_prefixes(word, value)?,
            "write_services" => rules.write_services = parse_prefixes(word, value)?,
            "network_checks" => rules.denies_network_checks = !parse_switch(word, value)?,
            "metrics" => rules.metrics = parse_switch(word, value)?,
            "operate" => rules.operate = parse_switch(word, value)?,
            _ => return Err((key.span(), format!("unknown key: an entry takes {ENTRY_KEYS}"))),
        }
    }
    let (Some(name), Some(hash)) = (name, hash) else {
        let reason =
            "this entry needs `name` and `sha256`: `kv-demo token create` prints a whole entry";
        return Err((span, reason.to_owned()));
    };
    Ok(Entry { name, hash, rules })
}

fn parse_name(value: &Value<'_>) -> Result<String, Mistake> {
    let name = value.get_ref().as_str().filter(|name| is_valid_name(name));
    name.map(str::to_owned).ok_or_else(|| (value.span(), NAME_RULE.to_owned()))
}

fn is_valid_name(name: &str) -> bool {
    name.len() <= NAME_LEN_MAX
        && name != DEFAULT_NAME
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.@".contains(&byte))
}

fn parse_hash(value: &Value<'_>) -> Result<Password, Mistake> {
    let reason = match value.get_ref().as_str().and_then(Password::from_hex) {
        // A script that hashes an unset variable gives this, and anybody could then authenticate.
        Some(hash) if hash.matches(b"") => {
            "`sha256` is the hash of an empty token: hash the real token"
        }
        Some(hash) => return Ok(hash),
        None => {
            "`sha256` takes the token's SHA-256 hash as 64 hexadecimal digits in quotes, not the token itself"
        }
    };
    Err((value.span(), reason.to_owned()))
}

fn parse_prefixes(key: &str, value: &Value<'_>) -> Result<Prefixes, Mistake> {
    let not_a_list =
        |span| (span, format!("`{key}` takes a list of prefixes, such as [\"billing/\"]"));
    let mut prefixes = Vec::new();
    for item in value.get_ref().as_array().ok_or_else(|| not_a_list(value.span()))? {
        let prefix = item.get_ref().as_str().ok_or_else(|| not_a_list(item.span()))?;
        check_prefix(prefix).map_err(|reason| (item.span(), reason.to_owned()))?;
        // Names of services are case-insensitive, so nodes compare them in lower case.
        prefixes.push(if key.ends_with("_services") {
            prefix.to_lowercase()
        } else {
            prefix.to_owned()
        });
    }
    Ok(Prefixes::new(prefixes))
}

/// Refuses a prefix that was meant as a pattern. It would silently grant nothing.
fn check_prefix(prefix: &str) -> Result<(), &'static str> {
    if prefix.ends_with('*') {
        return Err(
            "a prefix is not a pattern: leave out the final `*`; the empty prefix \"\" grants all names",
        );
    }
    Ok(())
}

fn parse_switch(key: &str, value: &Value<'_>) -> Result<bool, Mistake> {
    let switch = value.get_ref().as_bool();
    switch.ok_or_else(|| (value.span(), format!("`{key}` takes true or false, without quotes")))
}

/// A generated token, and its entry for the access file.
#[expect(missing_debug_implementations, reason = "the secret must not get into a log")]
pub struct NewToken {
    /// The token that a client sends.
    pub secret: String,
    /// Lines to append to the access file. They contain only the token's hash.
    pub entry: String,
}

impl NewToken {
    /// Makes a token from `random` bytes, which must come from the operating system. A fast hash protects a token only
    /// because nobody can guess it.
    ///
    /// # Errors
    ///
    /// The rule that the name or a prefix breaks.
    pub fn new(name: &str, rules: &Rules, random: [u8; 32]) -> Result<Self, &'static str> {
        if !is_valid_name(name) {
            return Err(NAME_RULE);
        }
        let secret = format!("{TOKEN_MARK}{}", hex(&random));
        let hash = hex(Password::new(secret.as_bytes()).as_bytes());
        // The entry starts on a new line even if the file does not end with one.
        let mut entry = format!("\n[[token]]\nname = \"{name}\"\nsha256 = \"{hash}\"\n");
        for (key, prefixes) in [
            ("read_keys", rules.read_keys.as_slice()),
            ("write_keys", rules.write_keys.as_slice()),
            ("read_services", rules.read_services.as_slice()),
            ("write_services", rules.write_services.as_slice()),
        ] {
            prefixes.iter().try_for_each(|prefix| check_prefix(prefix))?;
            if !prefixes.is_empty() {
                let quoted: Vec<_> = prefixes.iter().map(|prefix| quote(prefix)).collect();
                let _ = writeln!(entry, "{key} = [{}]", quoted.join(", "));
            }
        }
        if rules.denies_network_checks {
            entry.push_str("network_checks = false\n");
        }
        for (key, is_granted) in [("metrics", rules.metrics), ("operate", rules.operate)] {
            if is_granted {
                let _ = writeln!(entry, "{key} = true");
            }
        }
        Ok(Self { secret, entry })
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Writes a text as a TOML string on one line.
fn quote(text: &str) -> String {
    let text = text.replace('\\', "\\\\").replace('"', "\\\"");
    let text = escape_with(&text, |escaped, special| {
        let _ = write!(escaped, "\\u{:04X}", u32::from(special));
    });
    format!("\"{text}\"")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::{Need, Scope};

    /// The hash of `test`.
    const HASH: &str = "9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08";

    #[test]
    fn a_file_of_version_1_opens() {
        let text = format!(
            "version = 1\n\n[[token]]\nname = \"billing\"\nsha256 = \"{HASH}\"\nread_keys = [\"shared/\"]\n\
             write_keys = [\"billing/\"]\nread_services = [\"\"]\nwrite_services = [\"billing-\"]\n\
             metrics = true\noperate = false\n"
        );
        let [entry] = &parse(&text).unwrap()[..] else { panic!("one entry") };
        assert!(entry.name == "billing" && entry.hash.matches(b"test"));
        for (need, is_allowed) in [
            (Need::Read(Scope::Keys, b"shared/a"), true),
            (Need::Write(Scope::Keys, b"shared/a"), false),
            (Need::Write(Scope::Keys, b"billing/a"), true),
            (Need::Read(Scope::Services, b"web"), true),
            (Need::Write(Scope::Services, b"web"), false),
            (Need::Write(Scope::Services, b"billing-api"), true),
            (Need::Metrics, true),
            (Need::Operate, false),
        ] {
            assert_eq!(entry.rules.allow(need), is_allowed, "{need:?}");
        }
        assert_eq!(parse("# Nobody has a token yet.\n"), Ok(Vec::new()));
    }

    #[test]
    fn a_mistake_is_named_with_its_line_and_without_its_value() {
        let entry = format!("[[token]]\nname = \"a\"\nsha256 = \"{HASH}\"\n");
        let empty = hex(Password::new(b"").as_bytes());
        for (text, line, fix) in [
            (format!("{entry}write_key = [\"s3cret\"]"), 4, "write_keys"),
            (format!("{entry}write_keys = \"s3cret\""), 4, "a list of prefixes"),
            (format!("{entry}write_keys = [\n\"a\",\n\"s3cret/*\"]"), 6, "not a pattern"),
            (format!("{entry}metrics = \"s3cret\""), 4, "true or false"),
            (format!("{entry}\n{entry}"), 5, "the same `sha256`"),
            (format!("{entry}s3cret"), 4, "not valid TOML"),
            (format!("version = 2\nfuture = 1\n{entry}"), 1, "upgrade"),
            ("\n[[token]]\nname = \"a\"".to_owned(), 2, "token create"),
            ("[[token]]\nsha256 = \"rmt_s3cret\"".to_owned(), 2, "not the token itself"),
            (format!("[[token]]\nsha256 = \"{empty}\""), 2, "empty token"),
            ("[[token]]\nname = \"default\"".to_owned(), 2, "is not `default`"),
            ("[token]\nname = \"a\"".to_owned(), 1, "[[token]]"),
            ("\n[[tokens]]\nname = \"a\"".to_owned(), 2, "[[token]]"),
        ] {
            let error = parse(&text).unwrap_err();
            assert_eq!(error.line, line, "{text}: {error}");
            assert!(error.reason.contains(fix) && !error.reason.contains("s3cret"), "{error}");
        }
    }

    #[test]
    fn printed_entries_can_be_appended_and_read_back() {
        let odd = ["a\"b\\", "line\nbreak\u{202e}", "größe/"].map(str::to_owned).to_vec();
        let rules = Rules {
            write_keys: Prefixes::new(odd),
            operate: true,
            denies_network_checks: true,
            ..Rules::default()
        };
        let [old, new] = [1, 2].map(|byte| NewToken::new("team", &rules, [byte; 32]).unwrap());
        let text = format!("version = 1{}{}", old.entry, new.entry);
        assert!(!text.contains(&old.secret));
        let entries = parse(&text).unwrap();
        assert_eq!(entries.len(), 2);
        for (entry, token) in entries.iter().zip([old, new]) {
            assert!(entry.hash.matches(token.secret.as_bytes()));
            assert_eq!((entry.name.as_str(), &entry.rules), ("team", &rules));
        }
    }
}
