//! Key rotation: one call changes the encryption key of all members.
//!
//! This file holds the public API, and runs the application's callback that stores the keys. The protocol is in
//! `rotation`, and its wire format is in `message`.

mod message;
mod rotation;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use std::{fmt, io};

use rumormill::{Event, Instant, Key, Keyring, Node, NodeName};
use rumormill_group::Peer;
use thiserror::Error;
use tokio::sync::oneshot;

use crate::Cluster;
use crate::environment::{entropy, spawn_blocking};
use crate::shared::Shared;
use crate::shared::machines::{MachineKind, MachineTask};
use crate::sync::lock;
use rotation::Rotation;

/// Tag of the members that take part.
const TAG: &str = "in:k/";

/// Callback that stores the keys for the next start of the program.
type SaveKeyring = dyn FnMut(&Keyring) -> io::Result<()> + Send;

/// Handle to key rotation; see [`Cluster::keys`]. The member accepts new keys only while this handle exists.
pub struct Keys {
    shared: Arc<Shared>,
    service: Arc<KeyService>,
}

/// Error of [`Keys::rotate`], which lists the members that did not confirm a step.
///
/// All members can still communicate: the new key may be in use, but every member can decrypt what the others send.
/// Call `rotate` again, on any member, with the same key or another one.
#[derive(Clone, PartialEq, Eq, Error)]
#[error("not all members have changed the key: {}. No member is cut off: solve this and try again", listed(.members))]
#[non_exhaustive]
pub struct RotateError {
    /// Names of the members, each with the reason.
    pub members: BTreeMap<NodeName, String>,
}

rumormill::debug_as_message!(RotateError);

fn listed(members: &BTreeMap<NodeName, String>) -> String {
    let members: Vec<_> = members.iter().map(|(name, reason)| format!("{name} {reason}")).collect();
    members.join(", ")
}

impl RotateError {
    fn of(member: &Peer, reason: &str) -> Self {
        Self { members: BTreeMap::from([(member.name.clone(), reason.to_owned())]) }
    }
}

struct KeyService {
    rotation: Mutex<Rotation>,
    save: Arc<Mutex<SaveKeyring>>,
    /// Channel that returns the outcome to the caller of `rotate`, while this member coordinates a rotation.
    caller: Mutex<Option<oneshot::Sender<Result<(), RotateError>>>>,
}

impl MachineTask for KeyService {
    fn on_event(&self, node: &mut Node, now: Instant, event: &Event) -> bool {
        lock(&self.rotation).on_event(node, now, event)
    }

    fn turn(self: Arc<Self>, node: &mut Node, now: Instant, shared: &Arc<Shared>) {
        let mut rotation = lock(&self.rotation);
        if let Some(ring) = rotation.turn(node, now) {
            let (service, shared, save) =
                (Arc::clone(&self), Arc::clone(shared), Arc::clone(&self.save));
            tokio::spawn(async move {
                let saved = spawn_blocking(move || (lock(&save))(&ring)).await;
                let saved = saved.map_err(io::Error::other).and_then(|saved| saved);
                let saved = saved.map_err(|error| format!("cannot store its keys: {error}"));
                shared.call(|state, now| {
                    lock(&service.rotation).on_saved(&mut state.node, now, saved);
                });
            });
        }
        if let Some(outcome) = rotation.outcome.take()
            && let Some(caller) = lock(&self.caller).take()
        {
            // The caller may have been cancelled.
            let _ = caller.send(outcome);
        }
    }

    fn wake_at(&self) -> Option<Instant> {
        lock(&self.rotation).wake_at()
    }

    fn end(&self) {
        lock(&self.caller).take();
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
        let seed = u64::from_le_bytes(entropy()?);
        let service = Arc::new(KeyService {
            rotation: Mutex::new(Rotation::new(TAG, seed)),
            save: Arc::new(Mutex::new(save)),
            caller: Mutex::new(None),
        });
        let work: Weak<KeyService> = Arc::downgrade(&service);
        self.shared().call(|state, now| {
            state.machines.begin(&mut state.node, now, (MachineKind::Keys, TAG.to_owned()), work)
        })?;
        Ok(Keys { shared: Arc::clone(self.shared()), service })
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
        let own = self.shared.call(|state, now| {
            let own = rumormill_group::driver::peer(&state.node.local());
            if state.listeners.has_ended() {
                return Err(RotateError::of(&own, "has left the cluster"));
            }
            lock(&self.service.rotation).rotate(&state.node, now, key)?;
            *lock(&self.service.caller) = Some(caller);
            Ok(own)
        })?;
        let left = |_| RotateError::of(&own, "has left the cluster");
        outcome.await.map_err(left).and_then(|outcome| outcome)
    }
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keys").finish_non_exhaustive()
    }
}
