//! The steps of a key rotation at a running node or server of a cell, whether `kv-demo keys` or `serf keys` asks for
//! them.

use std::sync::Arc;

use kv_config::keys::{
    Fingerprint, KeyChange, KeyChangeError, KeyFileError, KeyStore, KeyTextError, parse,
};
use kv_config::names;
use rumormill::{Keyring, Node};
use thiserror::Error;
use tokio::sync::Mutex;
use tokio::task::{JoinError, spawn_blocking};
use tokio::time::timeout;

use crate::answers::{DISK_TIMEOUT, KeysView};
use crate::member_role;

/// Maximum number of members that an error names.
const NAMED_MAX: usize = 5;

/// A running member whose keys can be read and replaced.
pub trait KeyHolder: Send + Sync + 'static {
    /// Reads the member's keys, and what it knows of the other members.
    fn read_keys(&self) -> impl Future<Output = Result<KeyStatus, RotationError>> + Send;

    /// Replaces the member's keys. They are in use when the future completes.
    fn set_keys(&self, ring: Keyring) -> impl Future<Output = Result<(), RotationError>> + Send;
}

/// A member's keys, and the other members that a change could cut off.
#[derive(Debug)]
pub struct KeyStatus {
    ring: Keyring,
    /// Names of the live members that cannot change their keys while they run.
    fixed_members: Vec<String>,
}

impl KeyStatus {
    /// Reads the status from a member of a gossip cluster.
    #[must_use]
    pub fn read(node: &Node) -> Self {
        let mut status = Self { ring: node.keyring().clone(), fixed_members: Vec::new() };
        status.add_cluster(node);
        status
    }

    /// Adds the members of a further cluster that uses the same keys, such as the WAN pool.
    pub fn add_cluster(&mut self, node: &Node) {
        let own = node.local().name;
        let others = node.members().live().filter(|member| member.name != own);
        let fixed = others.filter(member_role::has_fixed_keys);
        self.fixed_members.extend(fixed.map(|member| names::text(member.name)));
    }
}

/// Reason why the keys stay as they are: one line that names the fix.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum RotationError {
    /// The member has no key file.
    #[error("this member encrypts nothing and has no keys: start it with --encrypt-key-file")]
    NoKeyFile,
    /// The client has no token, and has not proven that it has a current key.
    #[error(
        "changing the keys needs a token, or proof of one of this member's keys: run `kv-demo keys` of the member's \
         release as a user who may read the member's key file, or add --encrypt-key-file FILE with a current key"
    )]
    Unproven,
    /// The text of a new key is invalid.
    #[error(transparent)]
    Text(#[from] KeyTextError),
    /// The text of a new key has more than one.
    #[error("these are several keys: install one after the other")]
    SeveralKeys,
    /// The change does not fit the keyring.
    #[error(transparent)]
    Change(#[from] KeyChangeError),
    /// Members with these names could not follow the change.
    #[error(
        "this step could cut off {}, which cannot take part in a key rotation: stop these members, \
         or restart them with both keys in their key file and add --force",
        list_names(.0)
    )]
    FixedMembers(Vec<String>),
    /// The keys cannot be stored.
    #[error(transparent)]
    File(#[from] KeyFileError),
    /// The member is overloaded or stopping, or its disk hangs.
    #[error("{0}")]
    Unavailable(String),
}

fn list_names(names: &[String]) -> String {
    let (named, rest) = names.split_at(names.len().min(NAMED_MAX));
    let more = if rest.is_empty() { String::new() } else { format!(" and {} more", rest.len()) };
    format!("{}{more}", named.join(", "))
}

impl RotationError {
    /// Returns the HTTP status of the error.
    #[must_use]
    pub const fn status(&self) -> u16 {
        match self {
            Self::Text(_)
            | Self::SeveralKeys
            | Self::Change(KeyChangeError::NoFingerprint { .. }) => 400,
            Self::Unproven => 403,
            Self::Change(KeyChangeError::Unknown { .. }) => 404,
            Self::NoKeyFile | Self::Change(_) | Self::FixedMembers(_) => 409,
            Self::File(_) => 500,
            Self::Unavailable(_) => 503,
        }
    }
}

impl From<JoinError> for RotationError {
    fn from(_: JoinError) -> Self {
        Self::Unavailable("this member is stopping".to_owned())
    }
}

/// Changes the keys of a running member, one change at a time.
#[derive(Debug)]
pub struct KeyManager<M> {
    member: M,
    /// `None` if the member has no key file. The lock is held for a whole change.
    store: Option<Arc<Mutex<KeyStore>>>,
    /// Copy of the store's paths, so that a listing need not wait for a change on a slow disk.
    files: Vec<String>,
}

#[expect(
    clippy::missing_errors_doc,
    reason = "the variants of `RotationError` describe the errors"
)]
impl<M: KeyHolder> KeyManager<M> {
    /// Creates the manager of a member. Without a store it refuses all requests, because a restart would lose a change.
    pub fn new(member: M, store: Option<KeyStore>) -> Arc<Self> {
        let files = store.as_ref().map(KeyStore::paths).unwrap_or_default();
        Arc::new(Self { member, store: store.map(Mutex::new).map(Arc::new), files })
    }

    /// Lists the fingerprints of the member's keys.
    pub async fn list(&self) -> Result<KeysView, RotationError> {
        self.store.as_ref().ok_or(RotationError::NoKeyFile)?;
        let view = keys_view(&self.member.read_keys().await?.ring, None);
        Ok(KeysView { files: self.files.clone(), ..view })
    }

    /// Checks the [proof](KeyChange::prove) for a change. Call this before [`change`](Self::change) for every client
    /// that has no token.
    pub async fn require_proof(
        &self,
        change: &KeyChange,
        is_forced: bool,
        proof: &str,
    ) -> Result<(), RotationError> {
        self.store.as_ref().ok_or(RotationError::NoKeyFile)?;
        let ring = self.member.read_keys().await?.ring;
        change.is_proven(is_forced, proof, &ring).then_some(()).ok_or(RotationError::Unproven)
    }

    /// Applies a change. Unless `is_forced`, a change that could cut off another member is refused.
    pub async fn change(
        self: Arc<Self>,
        change: KeyChange,
        is_forced: bool,
    ) -> Result<KeysView, RotationError> {
        // A task completes the change even if the client disconnects. Otherwise the store could have other keys than the
        // member.
        let task = tokio::spawn(async move { self.save_and_apply(change, is_forced).await });
        let hangs = "the disk with this member's keys does not respond, and the change takes effect when it does: repair \
                     the disk, and then check the keys with `kv-demo keys list`";
        timeout(DISK_TIMEOUT, task)
            .await
            .map_err(|_| RotationError::Unavailable(hangs.to_owned()))??
    }

    /// Applies a change that a Serf agent has requested. Returns the answer for the agent.
    pub async fn change_for_serf(
        self: Arc<Self>,
        change: &rumormill::KeyChange,
    ) -> Result<(), String> {
        let name = |key| Fingerprint::of(key).to_string();
        let change = match change {
            rumormill::KeyChange::Install(key) => KeyChange::Install(key.clone()),
            rumormill::KeyChange::Use(key) => KeyChange::Use(name(key)),
            rumormill::KeyChange::Remove(key) => KeyChange::Remove(name(key)),
        };
        let removes = matches!(change, KeyChange::Remove(_));
        match self.change(change, false).await {
            // For Serf, removing an absent key succeeds.
            Err(RotationError::Change(KeyChangeError::Unknown { .. })) if removes => Ok(()),
            Err(why) => {
                tracing::warn!(%why, "a key change requested by a Serf agent was rejected");
                Err(why.to_string())
            }
            Ok(_) => Ok(()),
        }
    }

    /// Applies a change to the store first and then to the member, so that a change in effect survives a restart.
    async fn save_and_apply(
        &self,
        change: KeyChange,
        is_forced: bool,
    ) -> Result<KeysView, RotationError> {
        let mut store = self.store.clone().ok_or(RotationError::NoKeyFile)?.lock_owned().await;
        let KeyStatus { ring: before, fixed_members } = self.member.read_keys().await?;
        let is_harmless = matches!(change, KeyChange::Install(_));
        let (ring, key) = change.apply(&before)?;
        if !is_harmless && !is_forced && ring != before && !fixed_members.is_empty() {
            return Err(RotationError::FixedMembers(fixed_members));
        }
        let after = ring.clone();
        // Disk I/O may block, so it runs outside this thread.
        let saved = spawn_blocking(move || store.save(&before, &after).map(|()| store));
        let _store = saved.await??;
        let view = keys_view(&ring, Some(key));
        self.member.set_keys(ring).await?;
        tracing::info!(%key, keys = view.keys.len(), "the keys have changed");
        Ok(view)
    }
}

/// Parses the request to install the single key that `text` has in base64.
///
/// # Errors
///
/// If the text is not exactly one key.
pub fn parse_install(text: &[u8]) -> Result<KeyChange, RotationError> {
    let text = core::str::from_utf8(text).map_err(|_| KeyTextError::NotBase64)?;
    let given = parse(text).map_err(|(_, error)| error)?;
    let key = given.primary().filter(|_| given.keys().count() == 1);
    key.cloned().map(KeyChange::Install).ok_or(RotationError::SeveralKeys)
}

fn keys_view(ring: &Keyring, changed: Option<Fingerprint>) -> KeysView {
    let keys = ring.keys().map(|key| Fingerprint::of(key).to_string()).collect();
    KeysView { changed: changed.map(|key| key.to_string()), keys, files: Vec::new() }
}
