//! Key rotation: one call changes the encryption key of all members.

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

/// This member's participation in key rotation; see [`Cluster::keys`]. Ends when dropped.
pub struct Keys {
    shared: Arc<Shared>,
    service: Arc<KeyService>,
}

/// Members that have not confirmed a step of [`Keys::rotate`]. No member is cut off: the new key may be in use, but the
/// old one still decrypts. Call it again, from any member, with the same key or another.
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
    /// Notified of the outcome of a rotation that this member has started.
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
    /// Takes part in key rotation: this member gets the new key whenever a member that lists it as live calls
    /// [`Keys::rotate`]. Call it at all members, before [`join`](Self::join), and keep the result: dropping it ends the
    /// participation.
    ///
    /// `save` stores the keys, the encrypting one first, where the program reads its
    /// [`Config::keyring`](rumormill::Config::keyring) at the next start: without them it could not rejoin. The member
    /// uses new keys only after they are stored, and refuses the rotation if `save` fails. `save` may block.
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
    /// Makes `key` the only key of all members in three steps: installs it everywhere, makes all members encrypt with
    /// it, removes all other keys. Each step starts when all members have confirmed the previous one. Messages are
    /// delivered meanwhile. It takes some seconds, and continues if the caller no longer waits.
    ///
    /// Members that count as failed at the start do not get the key, whether they are down or behind a partition. They
    /// can rejoin only with the key: copy the stored keys of another member. So check [`Cluster::members`] first.
    ///
    /// # Errors
    ///
    /// [`RotateError`] names the members that do not take part, do not answer for half a minute or cannot store their
    /// keys. No member is cut off: call it again.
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
