//! `kv-demo keys`: lists and changes the encryption keys of a node or of a cell's server.

use std::io::{self, Read as _, Write};
use std::path::{Path, PathBuf};

use kv_config::SeedAddr;
use kv_config::keys::{self, KeyChange, KeyFile, KeyFileError};
use kv_status::answers::KeysView;
use kv_terminal::terminal::escape_json;
use kv_terminal::text_file;
use rumormill::{Key, Keyring};
use zeroize::Zeroizing;

use super::OperateError;
use crate::client::NodeClient;
use crate::connection::{is_this_machine, uses_tls};
use crate::members::MembersFormat;

/// Maximum length of keys read from standard input, in bytes.
const INPUT_LEN_MAX: u64 = 64 << 10;

/// Client that changes the keys of a member, and proves with each request that it has one of the current keys.
#[derive(Debug)]
pub struct KeyClient {
    client: NodeClient,
    /// Whether nobody on the network can read the requests.
    is_private: bool,
    /// The keys for the proof. A client with a token needs none.
    known: Vec<Key>,
    format: MembersFormat,
}

#[expect(clippy::missing_errors_doc, reason = "the variants of `OperateError` describe the errors")]
impl KeyClient {
    /// Creates a client that takes the keys for its proof from `key_file`. Without that file, it takes them from the
    /// variable, and from the member's own files, if the member is on this machine and this user may read them.
    pub fn new(
        addr: &SeedAddr,
        key_file: Option<&Path>,
        format: MembersFormat,
    ) -> Result<Self, OperateError> {
        let client = NodeClient::new(addr.clone());
        let rings = match key_file {
            Some(file) => vec![KeyFile::open(file)?.1],
            None => {
                let mut rings = Vec::from_iter(KeyFile::of_variable()?.map(|(_, ring)| ring));
                // A server on another machine must not choose the files that this command reads.
                if is_this_machine(&addr.host) {
                    rings.extend(read_own_files(&client));
                }
                rings
            }
        };
        let known = rings.iter().flat_map(Keyring::keys).cloned().collect();
        Ok(Self { client, is_private: is_this_machine(&addr.host) || uses_tls(), known, format })
    }

    /// Installs the keys from a file, or from standard input for `-`. Keys before a failing one stay installed.
    pub fn install(&self, file: &Path, out: &mut impl Write) -> Result<(), OperateError> {
        let ring = if file.as_os_str() == "-" { read_input()? } else { KeyFile::open(file)?.1 };
        ring.keys().try_for_each(|key| self.change(&KeyChange::Install(key.clone()), false, out))
    }

    /// Takes a step of a key rotation. If `is_forced`, members that cannot follow do not prevent the step.
    pub fn change(
        &self,
        change: &KeyChange,
        is_forced: bool,
        out: &mut impl Write,
    ) -> Result<(), OperateError> {
        let (step, what, fingerprint, body) = match change {
            KeyChange::Install(_) if !self.is_private => return Err(OperateError::KeyInClear),
            KeyChange::Install(key) => ("install", "installed", None, keys::to_text(key)),
            KeyChange::Use(key) => ("use", "primary", Some(key), Zeroizing::default()),
            KeyChange::Remove(key) => ("remove", "removed", Some(key), Zeroizing::default()),
        };
        // The user may have pasted the key in place of its fingerprint.
        fingerprint.map(|text| keys::parse_fingerprint(text)).transpose()?;
        let mut query = Vec::from_iter(fingerprint.map(|key| ("key", key.as_str())));
        query.extend(is_forced.then_some(("force", "true")));
        let proof = change.prove(is_forced, &self.known);
        let view = self.client.change_keys(step, &query, body.as_bytes(), &proof)?;
        Ok(print_keys(what, &view, self.format, out)?)
    }
}

/// Reads the key files that a member on this machine lists. Errors are ignored, because a token may make the proof
/// unnecessary, and because the member's refusal of the change names the fix otherwise.
fn read_own_files(client: &NodeClient) -> Vec<Keyring> {
    let files = client.keys().map(|view| view.files).unwrap_or_default();
    // The member may have got its keys from a pipe, whose reader would wait for ever.
    let files = files.iter().map(Path::new).filter(|path| path.is_file());
    files.filter_map(|path| Some(KeyFile::open(path).ok()?.1)).collect()
}

/// Prints the fingerprints of the node's keys.
pub fn list_keys(
    addr: &SeedAddr,
    format: MembersFormat,
    out: &mut impl Write,
) -> Result<(), OperateError> {
    Ok(print_keys("", &NodeClient::new(addr.clone()).keys()?, format, out)?)
}

fn read_input() -> Result<Keyring, KeyFileError> {
    let path = || PathBuf::from("standard input");
    let mut bytes = Zeroizing::new(Vec::new());
    let read = io::stdin().lock().take(INPUT_LEN_MAX).read_to_end(&mut bytes);
    read.map_err(|reason| KeyFileError::Unreadable { path: path(), reason })?;
    let text = text_file::decode(core::mem::take(&mut *bytes));
    let text = text.map_err(|reason| KeyFileError::of_text(&path(), reason))?;
    let wrong = |(line, reason)| KeyFileError::Text { path: path(), line, reason };
    keys::parse(&Zeroizing::new(text)).map_err(wrong)
}

/// Prints the keyring. `what` describes the change, if the request has changed a key.
fn print_keys(
    what: &str,
    view: &KeysView,
    format: MembersFormat,
    out: &mut impl Write,
) -> io::Result<()> {
    if format == MembersFormat::Json {
        return writeln!(out, "{}", escape_json(&serde_json::to_string(view)?));
    }
    if let Some(key) = &view.changed {
        writeln!(out, "{key} {what}; the node's keys are now")?;
    }
    for (index, key) in view.keys.iter().enumerate() {
        let role = if index == 0 { "primary: encrypts and decrypts" } else { "decrypts" };
        writeln!(out, "  {key}  {role}")?;
    }
    Ok(())
}
