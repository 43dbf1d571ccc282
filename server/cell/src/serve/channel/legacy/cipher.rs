//! The key derivation and the frames of release 0.1.3.
//!
//! The keys of a connection are derived from the cluster's keys and a random salt of each side. So frames cannot be
//! replayed on another connection, and a counter can serve as the nonce.
//!
//! A connection can last for months, so it follows a key rotation while it is open. The sender changes to a new primary
//! key within [`REFRESH_INTERVAL`]. The receiver accepts a new key at once, and a removed key for [`REMOVED_KEY_GRACE`].

use core::time::Duration;

use rumormill::wire::keyring::{SEAL_HEADER, Version};
use rumormill::{Key, Keyring};
use rumormill_tokio::Cluster;
use sha2::{Digest as _, Sha256};
use tokio::time::Instant;

/// Time after which a connection reads the cluster's keys again. Reading them for each frame would contend with gossip.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
/// Time for which a connection still accepts a key after it has last seen that key in the cluster's keyring. Frames that
/// were sent just before the key was removed arrive within this time.
const REMOVED_KEY_GRACE: Duration = Duration::from_secs(10);

/// Random bytes that each side contributes to a connection's keys.
pub(super) type Salt = [u8; 16];

/// Purpose of one direction of a connection. Each kind has its own keys, so that frames cannot be reflected or mixed
/// up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StreamKind {
    /// Messages between the servers of a cell.
    Messages,
    /// HTTP requests from another datacentre.
    Requests,
    /// HTTP responses to another datacentre.
    Responses,
}

impl StreamKind {
    const fn label(self) -> &'static [u8] {
        match self {
            Self::Messages => b"",
            Self::Requests => b"requests",
            Self::Responses => b"answers",
        }
    }
}

/// The values that make the keys of one direction of a connection differ from all others.
#[derive(Debug)]
struct KeyContext {
    kind: StreamKind,
    listener: Salt,
    dialer: Salt,
}

impl KeyContext {
    fn derive_keys(&self, cluster: &Keyring) -> Keyring {
        let mut keys = Keyring::new();
        for key in cluster.keys() {
            let bytes = key.as_bytes();
            let derived = Sha256::new()
                .chain_update(b"rumormill-coord 1")
                .chain_update(bytes)
                .chain_update(self.listener)
                .chain_update(self.dialer)
                .chain_update(self.kind.label())
                .finalize();
            // Cannot fail: the derived keys have the same lengths and number as the cluster's keys.
            if let Ok(key) = Key::new(&derived[..bytes.len()]) {
                let _ = keys.install(key);
            }
        }
        keys
    }
}

/// Seals or opens the frames of one direction of a connection, in their order.
#[derive(Debug)]
pub(super) struct FrameCipher {
    context: KeyContext,
    /// The member whose keys the cipher follows. `None` if the keys are fixed.
    cluster: Option<Cluster>,
    keys: Keyring,
    refreshed_at: Instant,
    /// Keyrings that were replaced, each with the time until which it opens frames.
    former_keys: Vec<(Keyring, Instant)>,
    frames: u64,
}

impl FrameCipher {
    /// Creates a cipher with fixed keys.
    pub(super) fn new(cluster: &Keyring, kind: StreamKind, listener: &Salt, dialer: &Salt) -> Self {
        let context = KeyContext { kind, listener: *listener, dialer: *dialer };
        let (keys, refreshed_at) = (context.derive_keys(cluster), Instant::now());
        Self { context, cluster: None, keys, refreshed_at, former_keys: Vec::new(), frames: 0 }
    }

    /// Creates a cipher that follows the keys of a member.
    pub(super) fn following(
        cluster: &Cluster,
        kind: StreamKind,
        listener: &Salt,
        dialer: &Salt,
    ) -> Self {
        let cipher = cluster.call(|node, _| Self::new(node.keyring(), kind, listener, dialer));
        Self { cluster: Some(cluster.clone()), ..cipher }
    }

    fn refresh_if_due(&mut self) {
        if self.refreshed_at.elapsed() >= REFRESH_INTERVAL {
            self.refresh();
        }
    }

    /// Derives the keys anew from those that the member has now.
    fn refresh(&mut self) {
        let Some(cluster) = &self.cluster else { return };
        let keys = cluster.call(|node, _| self.context.derive_keys(node.keyring()));
        // An encrypted connection must never continue in plaintext.
        if keys != self.keys && !keys.is_empty() {
            let former = core::mem::replace(&mut self.keys, keys);
            self.former_keys.push((former, self.refreshed_at + REMOVED_KEY_GRACE));
        }
        self.refreshed_at = Instant::now();
        self.former_keys.retain(|(_, until)| *until > self.refreshed_at);
    }

    fn nonce(&mut self) -> [u8; 12] {
        self.frames += 1;
        let mut nonce = [0; 12];
        nonce[4..].copy_from_slice(&self.frames.to_be_bytes());
        nonce
    }

    /// Encrypts the next frame.
    pub(super) fn seal(&mut self, text: &[u8]) -> Option<Vec<u8>> {
        self.refresh_if_due();
        let nonce = self.nonce();
        let mut sealed = vec![0; SEAL_HEADER];
        sealed.extend_from_slice(text);
        sealed.resize(text.len() + Version::Plain.overhead(), 0);
        let len = self.keys.seal(Version::Plain, nonce, b"", &mut sealed, text.len())?;
        sealed.truncate(len);
        Some(sealed)
    }

    /// Decrypts the next frame; `None` if no key fits, or a frame is missing.
    pub(super) fn open<'a>(&mut self, sealed: &'a mut [u8]) -> Option<&'a [u8]> {
        let nonce = self.nonce();
        let is_next = sealed.get(1..13) == Some(&nonce);
        if !is_next {
            return None;
        }
        self.refresh_if_due();
        let len = self.decrypt(sealed).or_else(|| {
            // The sender may use a key that was installed since the last refresh.
            self.refresh();
            self.decrypt(sealed)
        })?;
        sealed.get(SEAL_HEADER..SEAL_HEADER + len)
    }

    /// Decrypts a frame in place, and returns the length of its plaintext. If no key fits, the frame is unchanged.
    fn decrypt(&self, sealed: &mut [u8]) -> Option<usize> {
        let former = self.former_keys.iter().map(|(keys, _)| keys);
        let mut keyrings = [&self.keys].into_iter().chain(former);
        keyrings.find_map(|keys| Some(keys.open(b"", sealed).ok()?.len()))
    }
}

#[cfg(test)]
mod tests {
    use rumormill_tokio::NodeOptions;

    use super::*;

    fn ring(keys: &[u8]) -> Keyring {
        let mut ring = Keyring::new();
        for &byte in keys {
            ring.install(Key::new(&[byte; 32]).unwrap()).unwrap();
        }
        ring
    }

    #[test]
    fn frames_open_once_and_in_order_on_their_own_connection() {
        let ends = |dialer| {
            FrameCipher::new(&ring(&[1, 2]), StreamKind::Messages, &[3; 16], &[dialer; 16])
        };
        let (mut dialer, mut listener) = (ends(4), ends(4));
        let first = dialer.seal(b"first").unwrap();
        let mut second = dialer.seal(b"second").unwrap();
        assert_ne!(first[13..], b"first"[..]);
        assert_eq!(ends(5).open(&mut first.clone()), None, "another connection");
        assert_eq!(listener.open(&mut first.clone()), Some(&b"first"[..]));
        assert_eq!(listener.open(&mut first.clone()), None, "a replay");
        let mut listener = ends(4);
        assert_eq!(listener.open(&mut second), None, "the first is missing");
        let mut responses =
            FrameCipher::new(&ring(&[1, 2]), StreamKind::Responses, &[3; 16], &[4; 16]);
        assert_eq!(responses.open(&mut first.clone()), None, "a frame of another kind of stream");
    }

    /// One end of a connection, with the member whose keys it follows.
    struct Endpoint(Cluster, FrameCipher);

    impl Endpoint {
        async fn start(keys: &[u8]) -> Self {
            let options = NodeOptions::quick("server", "127.0.0.1:0").unwrap();
            let options = options.configure(|config| config.keyring = ring(keys)).unwrap();
            let cluster = Cluster::start(options).await.unwrap();
            let cipher = FrameCipher::following(&cluster, StreamKind::Messages, &[3; 16], &[4; 16]);
            Self(cluster, cipher)
        }

        fn set_keys(&self, keys: &[u8]) {
            self.0.call(|node, _| *node.keyring_mut() = ring(keys));
        }

        /// Makes the cipher behave as if `time` had passed.
        fn skip(&mut self, time: Duration) {
            self.1.refreshed_at -= time;
            self.1.former_keys.iter_mut().for_each(|(_, until)| *until -= time);
        }

        fn reaches(&mut self, receiver: &mut Self) -> bool {
            receiver.1.open(&mut self.1.seal(b"frame").unwrap()) == Some(b"frame")
        }
    }

    #[tokio::test]
    async fn an_open_connection_changes_to_the_new_key() {
        let (mut sender, mut receiver) = (Endpoint::start(&[1]).await, Endpoint::start(&[1]).await);
        let mut only_new = Endpoint::start(&[2]).await;
        sender.set_keys(&[2, 1]);
        receiver.set_keys(&[1, 2]);
        sender.skip(REFRESH_INTERVAL);
        let frame = sender.1.seal(b"frame").unwrap();
        assert!(only_new.1.open(&mut frame.clone()).is_some(), "the sender uses the new key");
        assert!(receiver.1.open(&mut frame.clone()).is_some(), "the receiver need not wait");
    }

    #[tokio::test]
    async fn an_open_connection_refuses_a_removed_key_after_the_grace_period() {
        let (mut sender, mut receiver) = (Endpoint::start(&[1]).await, Endpoint::start(&[1]).await);
        receiver.set_keys(&[2]);
        receiver.skip(REFRESH_INTERVAL);
        assert!(sender.reaches(&mut receiver), "the frame may have been under way");
        receiver.skip(REMOVED_KEY_GRACE);
        assert!(!sender.reaches(&mut receiver));
    }

    #[test]
    fn frames_of_a_peer_without_the_key_are_refused() {
        let [mut stranger, mut member] = [&[9][..], &[1]]
            .map(|keys| FrameCipher::new(&ring(keys), StreamKind::Messages, &[3; 16], &[4; 16]));
        let mut sealed = stranger.seal(b"hello").unwrap();
        assert_eq!(member.open(&mut sealed), None);
        assert_eq!(member.open(&mut b"plain text that is long enough".to_vec()), None);
    }
}
