//! Settings that apply to every message of a node: the cluster's label, encryption and compression.

use std::path::PathBuf;

use kv_terminal::program::{ENCRYPT_KEY, variable_name};
use rumormill::{Config, Keyring};
use thiserror::Error;

use crate::keys::{KeyFile, KeyFileError};
use crate::paths::credential;
use crate::secret::in_environment;
use crate::{option_group, switch};

option_group! {
    /// Settings for label, encryption and compression, from a command line or from a file for all of its
    /// nodes.
    pub struct WireOptions {
        /// Name of the cluster, at most 255 bytes. Members with a different label are rejected, so that two clusters
        /// never merge by mistake. Every datagram and stream carries the label in clear. memberlist 0.2 and Serf do
        /// not support labels
        #[arg(long, value_name = "NAME")]
        pub label: Option<String>,
        /// Whether messages without the label are rejected. To add a label to a running cluster, do three rolling
        /// restarts: first with the label and with --label-incoming and --label-outgoing off, then with
        /// --label-outgoing on, and then with both on [default: on]
        #[arg(long, value_name = "on|off", hide_possible_values = true, value_parser = switch())]
        pub label_incoming: Option<bool>,
        /// Whether outgoing messages carry the label [default: on]
        #[arg(long, value_name = "on|off", hide_possible_values = true, value_parser = switch())]
        pub label_outgoing: Option<bool>,
        /// Encrypt all gossip with the keys in this file. The file has one key per line in base64, as `kv-demo
        /// keygen`, `serf keygen` and `consul keygen` print them, and `#` starts a comment. The first key encrypts,
        /// and all keys decrypt. `kv-demo keys` changes the keys of a running member and rewrites this file. The variable
        /// KV_DEMO_ENCRYPT_KEY may hold the keys instead
        #[arg(long, value_name = "FILE")]
        pub encrypt_key_file: Option<PathBuf>,
        /// Whether unencrypted messages are rejected. To encrypt a running cluster, do three rolling restarts: first
        /// with the keys and with --verify-incoming and --verify-outgoing off, then with --verify-outgoing on, and
        /// then with both on [default: on]
        #[arg(long, value_name = "on|off", hide_possible_values = true, value_parser = switch())]
        pub verify_incoming: Option<bool>,
        /// Whether outgoing messages are encrypted if there are keys [default: on]
        #[arg(long, value_name = "on|off", hide_possible_values = true, value_parser = switch())]
        pub verify_outgoing: Option<bool>,
        /// Whether outgoing messages are compressed if that makes them shorter. Compressed incoming messages are
        /// always accepted. The thesis modes with the profile thesis compress by default, as the original program
        /// does [default: off]
        #[arg(long, value_name = "on|off", hide_possible_values = true, value_parser = switch())]
        pub compression: Option<bool>,
    }
}

/// Label, encryption and compression of a node's messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WireSettings {
    /// Name of the cluster, at most 255 bytes; empty for none. Members with a different label are refused.
    pub label: Vec<u8>,
    /// Whether messages without the label are refused.
    pub label_incoming: bool,
    /// Whether outgoing messages carry the label.
    pub label_outgoing: bool,
    /// Initial keys. Empty: nothing is encrypted.
    pub keyring: Keyring,
    /// Whether unencrypted messages are refused if there are keys.
    pub verify_incoming: bool,
    /// Whether outgoing messages are encrypted if there are keys.
    pub verify_outgoing: bool,
    /// Whether outgoing messages are compressed.
    pub compression: bool,
}

/// Error for contradictory settings or an invalid key file: one line that names the fix.
#[derive(Debug, Error)]
pub enum WireError {
    /// The key file cannot be used.
    #[error(transparent)]
    Keys(#[from] KeyFileError),
    /// systemd passes keys to the node, but no setting names them.
    #[error(
        "systemd passes this node the keys in {0}, but no setting names them: add \
         `--encrypt-key-file ${{CREDENTIALS_DIRECTORY}}/keys` to its ExecStart, or take LoadCredential away"
    )]
    Unnamed(PathBuf),
    /// Verification is configured without keys.
    #[error("there are no keys to verify messages with: name a key file with --encrypt-key-file")]
    NothingToVerify,
    /// A flag for labels is given without a label.
    #[error("there is no label for messages to carry: set one with --label")]
    NoLabel,
}

impl WireOptions {
    /// Reads the key file. Returns the settings, the file to which changes of the keyring are written, and
    /// warnings about that file.
    pub fn grant(self) -> Result<(WireSettings, Option<KeyFile>, Vec<String>), WireError> {
        let (file, keyring, hints) = match &self.encrypt_key_file {
            Some(path) => {
                let (file, keyring, mut hints) = KeyFile::open(path)?;
                if in_environment(ENCRYPT_KEY).is_some() {
                    let variable = variable_name(ENCRYPT_KEY);
                    hints.push(format!(
                        "{variable} is ignored, because the key file {file} applies"
                    ));
                }
                (Some(file), keyring, hints)
            }
            None if let Some((variable, keyring)) = KeyFile::of_variable()? => {
                (Some(variable), keyring, Vec::new())
            }
            None if self.verify_incoming.or(self.verify_outgoing).is_some() => {
                return Err(WireError::NothingToVerify);
            }
            None => match lent_keys() {
                Some(path) => return Err(WireError::Unnamed(path)),
                None => (None, Keyring::new(), Vec::new()),
            },
        };
        let label = self.label.unwrap_or_default().into_bytes();
        if label.is_empty() && self.label_incoming.or(self.label_outgoing).is_some() {
            return Err(WireError::NoLabel);
        }
        let usual = WireSettings::default();
        let settings = WireSettings {
            label,
            label_incoming: self.label_incoming.unwrap_or(usual.label_incoming),
            label_outgoing: self.label_outgoing.unwrap_or(usual.label_outgoing),
            keyring,
            verify_incoming: self.verify_incoming.unwrap_or(usual.verify_incoming),
            verify_outgoing: self.verify_outgoing.unwrap_or(usual.verify_outgoing),
            compression: self.compression.unwrap_or(usual.compression),
        };
        Ok((settings, file, hints))
    }
}

/// Key file that systemd passes as a credential, unless a setting names or declines it. systemd before 251
/// drops the line of a unit that refers to the credentials' folder as `%d`, and the node would run without
/// encryption.
fn lent_keys() -> Option<PathBuf> {
    let is_declined = kv_terminal::program::variable("KV_DEMO_ENCRYPT_KEY_FILE").is_some();
    credential("keys".as_ref()).filter(|_| !is_declined)
}

impl Default for WireSettings {
    fn default() -> Self {
        Self {
            label: Vec::new(),
            label_incoming: true,
            label_outgoing: true,
            keyring: Keyring::new(),
            verify_incoming: true,
            verify_outgoing: true,
            compression: false,
        }
    }
}

impl WireSettings {
    /// Converts back to the settings of a command line; `key_file` has the keys.
    #[must_use]
    pub fn wishes(&self, key_file: Option<&KeyFile>) -> WireOptions {
        let (has_label, has_keys) = (!self.label.is_empty(), key_file.is_some());
        WireOptions {
            label: has_label.then(|| String::from_utf8_lossy(&self.label).into_owned()),
            label_incoming: has_label.then_some(self.label_incoming),
            label_outgoing: has_label.then_some(self.label_outgoing),
            encrypt_key_file: key_file.and_then(KeyFile::path).map(Into::into),
            verify_incoming: has_keys.then_some(self.verify_incoming),
            verify_outgoing: has_keys.then_some(self.verify_outgoing),
            compression: Some(self.compression),
        }
    }

    /// Copies these settings into the core's configuration.
    pub fn apply(&self, config: &mut Config) {
        config.label.clone_from(&self.label);
        config.label_incoming = self.label_incoming;
        config.label_outgoing = self.label_outgoing;
        config.keyring.clone_from(&self.keyring);
        config.verify_incoming = self.verify_incoming;
        config.verify_outgoing = self.verify_outgoing;
        config.compression = self.compression;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_those_of_the_core() {
        let (settings, file, hints) = WireOptions::default().grant().unwrap();
        assert_eq!((file, hints), (None, Vec::new()));
        let mut config = Config::memberlist();
        settings.apply(&mut config);
        assert_eq!(config, Config::memberlist());
        assert_eq!(settings, WireSettings::default());
    }

    #[test]
    fn flags_override_the_file() {
        let wishes = |label: &str, is_on| WireOptions {
            label: Some(label.to_owned()),
            label_incoming: Some(is_on),
            label_outgoing: Some(is_on),
            encrypt_key_file: Some(PathBuf::from(label)),
            verify_incoming: Some(is_on),
            verify_outgoing: Some(is_on),
            compression: Some(is_on),
        };
        let (flag, file) = (wishes("flag", true), wishes("file", false));
        assert_eq!(flag.clone().over(file.clone()), flag);
        assert_eq!(WireOptions::default().over(file.clone()), file);
    }

    #[test]
    fn label_flags_need_a_label() {
        let wishes = WireOptions { label_outgoing: Some(false), ..WireOptions::default() };
        let refused = wishes.grant().unwrap_err().to_string();
        assert!(refused.contains("--label"), "{refused}");
    }

    #[test]
    fn verifying_needs_keys() {
        let wishes = WireOptions { verify_incoming: Some(true), ..WireOptions::default() };
        let refused = wishes.grant().unwrap_err().to_string();
        assert!(refused.contains("--encrypt-key-file"), "{refused}");
    }
}
