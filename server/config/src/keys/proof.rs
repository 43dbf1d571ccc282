//! Proof that whoever requests a change of a member's keys has one of the member's current keys.
//!
//! Every user of a machine can reach the HTTP port of a member that has no token. A user who could install a key there
//! could then join the cluster from anywhere. So the request must carry an HMAC-SHA256 of the change under a current key.
//! The HMAC does not reveal that key, and is useless for any other change.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use hmac::{Hmac, KeyInit as _, Mac as _};
use rumormill::{Key, Keyring};
use sha2::Sha256;

use super::KeyChange;

/// Prefix of each authenticated text, so that a proof is valid for no other use of the key.
const DOMAIN: &[u8] = b"rumormill key change 1\0";

impl KeyChange {
    /// Returns the proof for this change: an HMAC under each of `keys`, in base64 and separated by commas.
    ///
    /// During a rotation, the client cannot know which of its keys the member has.
    #[must_use]
    pub fn prove(&self, is_forced: bool, keys: &[Key]) -> String {
        let tag = |key| BASE64.encode(self.mac(is_forced, key).finalize().into_bytes());
        keys.iter().map(tag).collect::<Vec<_>>().join(",")
    }

    /// Returns whether `proof` has an HMAC of this change under one of the keys in `ring`.
    #[must_use]
    pub fn is_proven(&self, is_forced: bool, proof: &str, ring: &Keyring) -> bool {
        let macs: Vec<_> = ring.keys().map(|key| self.mac(is_forced, key)).collect();
        let mut tags = proof.split(',').filter_map(|tag| BASE64.decode(tag.trim()).ok());
        tags.any(|tag| macs.iter().any(|mac| mac.clone().verify_slice(&tag).is_ok()))
    }

    fn mac(&self, is_forced: bool, key: &Key) -> Hmac<Sha256> {
        let (step, argument) = match self {
            Self::Install(new) => (b'i', new.as_bytes()),
            Self::Use(fingerprint) => (b'u', fingerprint.as_bytes()),
            Self::Remove(fingerprint) => (b'r', fingerprint.as_bytes()),
        };
        let mac =
            Hmac::<Sha256>::new_from_slice(key.as_bytes()).expect("HMAC takes keys of any length");
        mac.chain_update(DOMAIN).chain_update([step, is_forced.into()]).chain_update(argument)
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{key, ring};
    use super::*;

    #[test]
    fn a_proof_needs_one_of_the_current_keys() {
        let change = KeyChange::Install(key(9));
        let is_proven =
            |keys: &[Key]| change.is_proven(false, &change.prove(false, keys), &ring(&[1, 2]));
        assert!(is_proven(&[key(1)]) && is_proven(&[key(3), key(2)]));
        assert!(!is_proven(&[key(9)]) && !is_proven(&[]));
    }

    #[test]
    fn a_proof_is_valid_for_no_other_change() {
        let changes = [
            (KeyChange::Install(key(8)), false),
            (KeyChange::Install(key(9)), false),
            (KeyChange::Use("abcdef".to_owned()), false),
            (KeyChange::Use("abcdef".to_owned()), true),
            (KeyChange::Use("fedcba".to_owned()), false),
            (KeyChange::Remove("abcdef".to_owned()), false),
        ];
        for proven in &changes {
            let proof = proven.0.prove(proven.1, &[key(1)]);
            for other in &changes {
                assert_eq!(other.0.is_proven(other.1, &proof, &ring(&[1])), other == proven);
            }
        }
    }
}
