//! Digest of all visible values. Every write updates the digest. Two stores with the same digest show the same data.

use siphasher::sip::SipHasher13;
use smallvec::SmallVec;

/// Version of a key's visible value, which changes with the value and the expiry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct VisibleVersion {
    /// Timestamp of the value that was set, as a packed [`Hlc`](crate::hlc::Hlc). 0 if the key only has increments.
    pub(crate) at: u64,
    /// Id of the value's writer.
    pub(crate) writer: u64,
    /// Sum of the hashes of the counter slots, each of which holds one writer's increments.
    pub(crate) added: u64,
    /// Expiry of the value, in milliseconds since the Unix epoch. 0: never.
    pub(crate) expires: u64,
}

/// Wrapping sum of a hash per key, so that the order of writes does not matter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Digest(u64);

impl Digest {
    pub(crate) const fn sum(self) -> u64 {
        self.0
    }

    pub(crate) fn add(&mut self, key: &[u8], version: VisibleVersion) {
        self.0 = self.0.wrapping_add(hash_entry(key, version));
    }

    pub(crate) fn remove(&mut self, key: &[u8], version: VisibleVersion) {
        self.0 = self.0.wrapping_sub(hash_entry(key, version));
    }
}

/// Hash of a key with the version of its value.
pub(crate) fn hash_entry(key: &[u8], version: VisibleVersion) -> u64 {
    let mut bytes = SmallVec::<u8, 128>::new();
    bytes.extend(concat_bytes([version.at, version.writer, version.added, version.expires]));
    bytes.extend(key);
    hash_bytes(&bytes)
}

/// Hash without a secret key, so that all nodes get the same number.
pub(crate) fn hash_bytes(key: &[u8]) -> u64 {
    SipHasher13::new().hash(key)
}

fn concat_bytes(numbers: [u64; 4]) -> [u8; 32] {
    let bytes = numbers.map(u64::to_be_bytes);
    bytes.as_flattened().try_into().expect("four times eight are 32")
}

/// Hash of four numbers.
pub(crate) fn hash_numbers(numbers: [u64; 4]) -> u64 {
    hash_bytes(&concat_bytes(numbers))
}

/// The n-th pseudorandom number from a seed.
pub(crate) fn random_number(seed: [u8; 16], n: u64) -> u64 {
    SipHasher13::new_with_key(&seed).hash(&n.to_be_bytes())
}
