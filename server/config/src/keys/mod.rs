//! Encryption keys as text, with their fingerprints and the file that stores a node's keyring.
//!
//! A key is written as `serf keygen` and `consul keygen` print it: 16, 24 or 32 bytes in base64. Hexadecimal
//! is not supported, because the 32 digits of a 16-byte key are also valid base64 for a different key of 24
//! bytes. Keys are compared by their fingerprints, which do not reveal the key.

mod file;
pub mod last_run;
mod proof;
mod store;

use core::fmt;
use std::io;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use rumormill::{KEYS_MAX, Key, KeyError, Keyring, KeyringError};
use sha2::{Digest as _, Sha256};
use thiserror::Error;
use zeroize::Zeroizing;

pub use file::{KeyFile, KeyFileError};
pub use store::KeyStore;

/// Length of a generated key in bytes, for AES-256.
pub(crate) const FRESH_KEY_LEN: usize = 32;
/// Minimum number of digits by which a fingerprint can be given, so that a typing error does not select
/// another key.
pub(crate) const FINGERPRINT_DIGITS_MIN: usize = 6;
/// Prefix hashed before each key, so that the fingerprint differs from any hash published elsewhere.
const FINGERPRINT_DOMAIN: &[u8] = b"rumormill key fingerprint 1\0";

/// Fingerprint of a key: the first 8 bytes of a hash, in hexadecimal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fingerprint([u8; 8]);

impl Fingerprint {
    /// Computes the fingerprint of a key.
    #[must_use]
    pub fn of(key: &Key) -> Self {
        let hash = Sha256::new().chain_update(FINGERPRINT_DOMAIN).chain_update(key.as_bytes());
        let hash: [u8; 32] = hash.finalize().into();
        Self(hash.first_chunk().copied().unwrap_or_default())
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// Reason why a text is not a keyring. Printed after the file and the line.
///
/// The text may be a damaged copy of the cluster's key, and a new key would cut the member off. So no error advises a new key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum KeyTextError {
    /// A line is not base64.
    #[error("not base64: write one key per line, in base64")]
    NotBase64,
    /// A key has an invalid length.
    #[error("{0}: copy the whole key again, encoded in base64 exactly once")]
    Length(#[from] KeyError),
    /// There are more than [`KEYS_MAX`] keys.
    #[error("more than {KEYS_MAX} keys: remove those that no member uses any more")]
    TooMany,
    /// The text begins like a JSON list, but is not one.
    #[error("not a list of keys: write it as [\"KEY\", \"KEY\"], or one key per line")]
    NotAList,
    /// The file ends within a line.
    #[error(
        "the file ends within this line: it was cut off, so put the key back or delete the line"
    )]
    CutOff,
    /// There are no keys.
    #[error("no key: put in the cluster's key, in base64")]
    Empty,
}

/// Format of a key file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    /// One key per line.
    Lines,
    /// A JSON list, as used by Serf, Consul and Nomad.
    List,
}

impl Form {
    pub(crate) fn of(text: &str) -> Self {
        if text.trim_start().starts_with('[') { Self::List } else { Self::Lines }
    }
}

/// Parses a keyring, with the primary key first: one key per line, or a JSON list. Blank lines, comments
/// after `#` and repeated keys are skipped.
///
/// # Errors
///
/// [`KeyTextError`], with the line counted from 1 if known.
pub fn parse(text: &str) -> Result<Keyring, (Option<usize>, KeyTextError)> {
    let mut ring = Keyring::new();
    let mut install = |line, text: &str| {
        let at = |error: KeyTextError| (Some(line), error);
        let key = parse_key(text).map_err(at)?;
        ring.install(key).map_err(|_| at(KeyTextError::TooMany)).map(drop)
    };
    match Form::of(text) {
        Form::Lines => {
            for (index, line) in text.lines().enumerate() {
                let line = line.split('#').next().unwrap_or_default();
                // Keys copied from a configuration file may still have these characters around them.
                let line = line.trim_matches(|c: char| c.is_whitespace() || "\"',".contains(c));
                if !line.is_empty() {
                    install(index + 1, line)?;
                }
            }
        }
        Form::List => {
            // The parser's message is dropped, since it might contain a key.
            let list: Vec<String> = serde_json::from_str(text)
                .map_err(|error| (Some(error.line()), KeyTextError::NotAList))?;
            let list: Vec<Zeroizing<String>> = list.into_iter().map(Zeroizing::new).collect();
            for key in &list {
                let line = text.lines().position(|line| line.contains(&**key)).unwrap_or_default();
                install(line + 1, key.trim())?;
            }
        }
    }
    if ring.is_empty() { Err((None, KeyTextError::Empty)) } else { Ok(ring) }
}

fn parse_key(text: &str) -> Result<Key, KeyTextError> {
    let bytes = Zeroizing::new(BASE64.decode(text).map_err(|_| KeyTextError::NotBase64)?);
    Ok(Key::new(&bytes)?)
}

/// Formats a key in base64.
#[must_use]
pub fn to_text(key: &Key) -> Zeroizing<String> {
    Zeroizing::new(BASE64.encode(key.as_bytes()))
}

/// Generates a key from the operating system's random number generator.
///
/// # Errors
///
/// If the system provides no random bytes.
pub fn generate() -> io::Result<Key> {
    let bytes = Zeroizing::new(rumormill_net::entropy::<FRESH_KEY_LEN>()?);
    Key::new(&*bytes).map_err(io::Error::other)
}

/// Change to a keyring.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyChange {
    /// Adds a key, which other members may then use for encryption.
    Install(Key),
    /// Makes the key with this fingerprint, or beginning of one, the primary.
    Use(String),
    /// Removes the key with this fingerprint, or beginning of one.
    Remove(String),
}

/// Reason why a change to a keyring was refused: one line that names the fix.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum KeyChangeError {
    /// The text is not a fingerprint, or too short.
    #[error(
        "`{given}` is not a fingerprint: take {FINGERPRINT_DIGITS_MIN} digits or more of what `kv-demo keys list` shows"
    )]
    NoFingerprint {
        /// Beginning of the text that was given.
        given: String,
    },
    /// No key has this fingerprint.
    #[error("this member has no key {given}: install it with `kv-demo keys install`")]
    Unknown {
        /// Fingerprint that was given.
        given: String,
    },
    /// Several keys have fingerprints that begin like this.
    #[error("several keys start with {given}: take more digits of the fingerprint")]
    Ambiguous {
        /// Digits that were given.
        given: String,
    },
    /// The primary key cannot be removed, since it encrypts outgoing messages.
    #[error(
        "{key} is the primary key: make another one primary on every member (`kv-demo keys use`), then remove it"
    )]
    IsPrimary {
        /// Fingerprint of the primary key.
        key: Fingerprint,
    },
    /// The keyring is full.
    #[error("this member has {KEYS_MAX} keys: remove one that no member uses any more")]
    Full,
}

impl KeyChange {
    /// Applies the change. Returns the new keyring and the fingerprint of the affected key.
    pub fn apply(self, ring: &Keyring) -> Result<(Keyring, Fingerprint), KeyChangeError> {
        let mut ring = ring.clone();
        let (key, done) = match self {
            Self::Install(key) => (key.clone(), ring.install(key).map(drop)),
            Self::Use(given) => {
                let key = find(&ring, &given)?;
                let done = ring.use_key(&key);
                (key, done)
            }
            Self::Remove(given) => {
                let key = find(&ring, &given)?;
                let done = ring.remove(&key).map(drop);
                (key, done)
            }
        };
        let key = Fingerprint::of(&key);
        match done {
            Ok(()) => Ok((ring, key)),
            Err(KeyringError::IsPrimary) => Err(KeyChangeError::IsPrimary { key }),
            Err(KeyringError::Full) => Err(KeyChangeError::Full),
            Err(_) => Err(KeyChangeError::Unknown { given: key.to_string() }),
        }
    }
}

/// Checks that text is a fingerprint or its first digits, and returns it in lower case.
///
/// # Errors
///
/// [`KeyChangeError::NoFingerprint`]
pub fn parse_fingerprint(given: &str) -> Result<String, KeyChangeError> {
    let is_start = (FINGERPRINT_DIGITS_MIN..=16).contains(&given.len())
        && given.bytes().all(|byte| byte.is_ascii_hexdigit());
    // The user may have given a key instead of a fingerprint, so the error shows only the beginning.
    if !is_start {
        let given = given.chars().take(FINGERPRINT_DIGITS_MIN).chain("…".chars()).collect();
        return Err(KeyChangeError::NoFingerprint { given });
    }
    Ok(given.to_ascii_lowercase())
}

fn find(ring: &Keyring, given: &str) -> Result<Key, KeyChangeError> {
    let wanted = parse_fingerprint(given)?;
    let has = |key: &&Key| Fingerprint::of(key).to_string().starts_with(&wanted);
    let mut found = ring.keys().filter(has);
    let first = found.next().ok_or_else(|| KeyChangeError::Unknown { given: wanted.clone() })?;
    if found.next().is_some() {
        return Err(KeyChangeError::Ambiguous { given: wanted });
    }
    Ok(first.clone())
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn key(byte: u8) -> Key {
        Key::new(&[byte; 32]).unwrap()
    }

    pub(crate) fn ring(bytes: &[u8]) -> Keyring {
        let mut ring = Keyring::new();
        for &byte in bytes {
            ring.install(key(byte)).unwrap();
        }
        ring
    }

    #[test]
    fn a_file_of_keys_may_have_comments_and_blank_lines() {
        let text = format!(
            "# primary\n{}\n\n  {}   # the old one\r\n{}\n",
            *to_text(&key(1)),
            *to_text(&key(2)),
            *to_text(&key(1))
        );
        assert_eq!(parse(&text), Ok(ring(&[1, 2])));
    }

    #[test]
    fn keys_of_serf_and_consul_are_read() {
        for (text, len) in [
            ("QHOYjmYlxSCBhdfiolhtDQ==", 16),
            ("Ft84d6apDkXfEgpTwn7bBoQZYIeWIBAe", 24),
            ("pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvDwy7Cu5s=", 32),
        ] {
            let ring = parse(text).unwrap();
            assert_eq!(ring.primary().unwrap().as_bytes().len(), len, "{text}");
            assert_eq!(*to_text(ring.primary().unwrap()), text);
        }
    }

    #[test]
    fn key_files_of_serf_consul_and_nomad_are_read() {
        let [one, two] = [1, 2].map(|byte| to_text(&key(byte)));
        for text in [
            format!("[\"{}\",\"{}\"]", *one, *two),
            format!("\n[\n  \"{}\",\n  \"{}\"\n]\n", *one, *two),
            format!("\"{}\",\n'{}'", *one, *two),
        ] {
            assert_eq!(parse(&text), Ok(ring(&[1, 2])), "{text}");
        }
        let refusal = |text: &str| parse(text).unwrap_err();
        assert_eq!(refusal("[]"), (None, KeyTextError::Empty));
        assert_eq!(refusal(&format!("[\n\"{}\"", *one)), (Some(2), KeyTextError::NotAList));
        assert_eq!(refusal("[1]"), (Some(1), KeyTextError::NotAList));
        let second = format!("[\n\"{}\",\n\"secret\"]", *one);
        assert_eq!(refusal(&second), (Some(3), KeyTextError::NotBase64));
    }

    #[test]
    fn an_invalid_key_is_refused_with_its_line() {
        let refusal = |text: &str| parse(text).unwrap_err();
        assert_eq!(refusal("# nothing\n\n"), (None, KeyTextError::Empty));
        assert_eq!(refusal("\nsecret"), (Some(2), KeyTextError::NotBase64));
        assert_eq!(refusal("QHOYjmYlxSCBhdfiolhtDQ"), (Some(1), KeyTextError::NotBase64));
        let (line, error) = refusal("AAAA");
        assert_eq!(line, Some(1));
        assert!(error.to_string().contains("this one has 3: copy the whole key"), "{error}");
        let many: String = (0..=16).map(|byte| format!("{}\n", *to_text(&key(byte)))).collect();
        assert_eq!(refusal(&many), (Some(17), KeyTextError::TooMany));
    }

    #[test]
    fn fingerprints_distinguish_keys() {
        assert_eq!(Fingerprint::of(&key(1)).to_string().len(), 16);
        assert_ne!(Fingerprint::of(&key(1)), Fingerprint::of(&key(2)));
        let short = Key::new(&[1; 16]).unwrap();
        assert_ne!(Fingerprint::of(&key(1)), Fingerprint::of(&short));
    }

    #[test]
    fn a_rotation_is_install_use_remove() {
        let name = |byte| Fingerprint::of(&key(byte)).to_string();
        let (both, about) = KeyChange::Install(key(2)).apply(&ring(&[1])).unwrap();
        assert_eq!((both.clone(), about.to_string()), (ring(&[1, 2]), name(2)));
        let (used, _) = KeyChange::Use(name(2)).apply(&both).unwrap();
        assert_eq!(used, ring(&[2, 1]));
        let start = name(1)[..FINGERPRINT_DIGITS_MIN].to_uppercase();
        let (rest, _) = KeyChange::Remove(start).apply(&used).unwrap();
        assert_eq!(rest, ring(&[2]));
    }

    #[test]
    fn a_refused_change_names_the_fix() {
        let refusal = |change: KeyChange| change.apply(&ring(&[1, 2])).unwrap_err();
        let name = |byte| Fingerprint::of(&key(byte)).to_string();
        let primary = refusal(KeyChange::Remove(name(1)));
        assert_eq!(primary, KeyChangeError::IsPrimary { key: Fingerprint::of(&key(1)) });
        assert!(primary.to_string().contains("keys use"), "{primary}");
        let unknown = refusal(KeyChange::Use(name(3)));
        assert!(unknown.to_string().contains("keys install"), "{unknown}");
        for given in ["", "12345", "not hex", &*to_text(&key(1))] {
            let refused = refusal(KeyChange::Use(given.to_owned()));
            assert!(matches!(refused, KeyChangeError::NoFingerprint { .. }), "{given}");
            assert!(!refused.to_string().contains(&*to_text(&key(1))), "no key is repeated");
        }
        let full: Vec<u8> = (0..16).collect();
        let refused = KeyChange::Install(key(16)).apply(&ring(&full)).unwrap_err();
        assert_eq!(refused, KeyChangeError::Full);
    }

    #[test]
    fn fresh_keys_differ() {
        let (a, b) = (generate().unwrap(), generate().unwrap());
        assert!(a != b && a.as_bytes().len() == FRESH_KEY_LEN);
    }
}
