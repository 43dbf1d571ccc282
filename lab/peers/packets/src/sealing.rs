//! Datagrams as a cluster sends them that encrypts, or does not.

use rumormill::wire::keyring::{NONCE_LEN, SEAL_HEADER, Version};
use rumormill::{Key, Keyring};

/// AES-256, the longest key that memberlist takes.
pub const KEY: [u8; 32] = [7; 32];

/// Whether the cluster encrypts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sealing {
    Plain,
    AesGcm,
}

impl Sealing {
    /// The keys of its members.
    pub fn ring(self) -> Keyring {
        let mut ring = Keyring::new();
        if self == Self::AesGcm {
            ring.install(Key::new(&KEY).expect("32 bytes are a key")).expect("there is room");
        }
        ring
    }

    /// What a member sends in place of this plain datagram.
    pub fn datagram(self, plain: Vec<u8>) -> Vec<u8> {
        if self == Self::Plain {
            return plain;
        }
        let version = Version::Plain;
        let mut sealed = vec![0; plain.len() + version.overhead()];
        sealed[SEAL_HEADER..][..plain.len()].copy_from_slice(&plain);
        let len = self.ring().seal(version, [3; NONCE_LEN], b"", &mut sealed, plain.len());
        assert_eq!(len, Some(sealed.len()));
        sealed
    }
}
