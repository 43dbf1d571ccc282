//! Key rotation: one call changes the encryption key of all members.
//!
//! `rumormill-cluster` runs the protocol. This module runs the application's callback that stores the keys.

use std::sync::{Arc, Mutex};
use std::{fmt, io};

use rumormill::{Key, Keyring};
use rumormill_cluster::{Record, RotateError, SaveTicket};
use tokio::sync::oneshot;

use crate::Cluster;
use crate::environment::{entropy, spawn_blocking};
use crate::participation::convert_error;
use crate::shared::Shared;
use crate::shared::waiters::{Release, ReleaseGuard, Storage};
use crate::sync::lock;

/// Callback that stores the keys for the next start of the program.
type SaveKeyring = dyn FnMut(&Keyring) -> io::Result<()> + Send;

/// Handle to key rotation; see [`Cluster::keys`]. The member accepts new keys only while this handle exists.
pub struct Keys(Arc<KeyStorage>);

/// The application's callback. It outlives the handle while it runs, so that it never runs beside that of a later handle.
struct KeyStorage {
    shared: Arc<Shared>,
    save: Mutex<Box<SaveKeyring>>,
    _release: ReleaseGuard,
}

impl Storage for KeyStorage {
    fn save(self: Arc<Self>, ticket: SaveTicket, record: Record) {
        let Record::Keyring(ring) = record else { return };
        tokio::spawn(async move {
            let storage = Arc::clone(&self);
            // A panic of the callback counts as a failure.
            let saved = spawn_blocking(move || (lock(&storage.save))(&ring)).await;
            let saved = saved.map_err(io::Error::other).and_then(|saved| saved);
            let saved = saved.map_err(|error| error.to_string());
            self.shared
                .call(|state, time| state.protocols.saved(&mut state.node, time, ticket, saved));
        });
    }
}

impl Cluster {
    /// Enables key rotation on this member, which then receives the new key whenever any member calls [`Keys::rotate`].
    ///
    /// Call this method on all members, before [`join`](Self::join). Keep the returned handle, because dropping it
    /// disables rotation. A rotation reaches only the members that its caller lists as live.
    ///
    /// `save` must store the keyring, primary key first, so that the program can load it into
    /// [`Config::keyring`](rumormill::Config::keyring) at its next start. Without the new keys, a restarted member
    /// could not rejoin. The member uses new keys only after `save` has succeeded, and rejects the rotation if `save`
    /// fails. `save` may block.
    ///
    /// ```no_run
    /// use std::{fs, io};
    ///
    /// use rumormill_tokio::rumormill::{Key, Keyring};
    ///
    /// /// All keys have 32 bytes in this example, and only this program's user may read the folder.
    /// fn write(ring: &Keyring) -> io::Result<()> {
    ///     let secrets: Vec<&[u8]> = ring.keys().map(Key::as_bytes).collect();
    ///     fs::write("cluster.keys.new", secrets.concat())?;
    ///     fs::rename("cluster.keys.new", "cluster.keys")
    /// }
    ///
    /// fn read() -> Result<Keyring, Box<dyn std::error::Error>> {
    ///     let mut ring = Keyring::new();
    ///     for secret in fs::read("cluster.keys")?.chunks(32) {
    ///         ring.install(Key::new(secret)?)?;
    ///     }
    ///     Ok(ring)
    /// }
    ///
    /// # async fn change(cluster: rumormill_tokio::Cluster) -> Result<(), Box<dyn std::error::Error>> {
    /// let keys = cluster.keys(write)?;
    /// # let secret = [7; 32];
    /// // Once, at any member. `secret` comes from a cryptographic random number generator.
    /// keys.rotate(Key::new(&secret)?).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// If this member takes part already, or if its tags have no space for one more: see
    /// [`ParticipationError`](crate::ParticipationError).
    pub fn keys(
        &self,
        save: impl FnMut(&Keyring) -> io::Result<()> + Send + 'static,
    ) -> io::Result<Keys> {
        let (random, shared) = (entropy()?, Arc::clone(self.shared()));
        // The callback may own handles, so it must not be dropped under the lock.
        let mut save: Option<Box<SaveKeyring>> = Some(Box::new(save));
        self.shared().call(|state, time| {
            state.protocols.accept_keys(&mut state.node, time, random).map_err(convert_error)?;
            let save = Mutex::new(save.take().expect("this closure runs once"));
            let storage =
                Arc::new(KeyStorage { shared, save, _release: state.waiters.guard(Release::Keys) });
            state.waiters.key_storage = Some(Arc::<KeyStorage>::downgrade(&storage));
            Ok(Keys(storage))
        })
    }
}

impl Keys {
    /// Makes `key` the only key of all members.
    ///
    /// A rotation has three steps: all members install the key, then encrypt with it, and then remove all other keys.
    /// Each step starts when all members have confirmed the previous one, so traffic is never interrupted. A rotation
    /// takes some seconds, and continues if you cancel this call.
    ///
    /// Check [`Cluster::members`] first. A member that is considered failed at the start does not get the key, whether
    /// it is down or partitioned. It can rejoin only after you have given it a copy of another member's stored keys.
    ///
    /// # Errors
    ///
    /// [`RotateError`] lists the members that have not enabled rotation, do not answer within 30 s, or cannot store
    /// their keys. All members can still communicate, so you can call `rotate` again.
    pub async fn rotate(&self, key: Key) -> Result<(), RotateError> {
        let (caller, outcome) = oneshot::channel();
        self.0.shared.call(|state, time| {
            state.protocols.rotate(&state.node, time, key)?;
            state.waiters.rotation = Some(caller);
            Ok(())
        })?;
        outcome.await.expect("the protocols report the end of each rotation, also when they stop")
    }
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keys").finish_non_exhaustive()
    }
}
