//! The algorithms that snow uses. All are ring's, which the program contains for TLS anyway.

use std::sync::Mutex;

use ring::agreement::{EphemeralPrivateKey, UnparsedPublicKey, X25519, agree_ephemeral};
use ring::rand::SystemRandom;
use snow::Error;
use snow::params::{CipherChoice, DHChoice, HashChoice};
use snow::resolvers::{CryptoResolver, RingResolver};
use snow::types::{Cipher, Dh, Hash, Random};

/// Length of X25519's keys and shared secrets in bytes.
const KEY_LEN: usize = 32;

/// snow's own selection from ring, and [`EphemeralX25519`].
pub(super) struct Primitives;

impl CryptoResolver for Primitives {
    fn resolve_rng(&self) -> Option<Box<dyn Random>> {
        RingResolver.resolve_rng()
    }

    fn resolve_dh(&self, choice: &DHChoice) -> Option<Box<dyn Dh>> {
        matches!(choice, DHChoice::Curve25519).then(|| Box::<EphemeralX25519>::default() as _)
    }

    fn resolve_hash(&self, choice: &HashChoice) -> Option<Box<dyn Hash>> {
        RingResolver.resolve_hash(choice)
    }

    fn resolve_cipher(&self, choice: &CipherChoice) -> Option<Box<dyn Cipher>> {
        RingResolver.resolve_cipher(choice)
    }
}

/// A key pair for one Diffie-Hellman exchange.
///
/// snow does not offer ring's X25519, because ring can neither import a private key nor use one twice. The pattern `NN`
/// needs neither. With a pattern that does, the handshake would fail with [`Error::Dh`].
#[derive(Default)]
struct EphemeralX25519 {
    private: Mutex<Option<EphemeralPrivateKey>>,
    public: [u8; KEY_LEN],
}

impl Dh for EphemeralX25519 {
    fn name(&self) -> &'static str {
        "25519"
    }

    fn pub_len(&self) -> usize {
        KEY_LEN
    }

    fn priv_len(&self) -> usize {
        KEY_LEN
    }

    fn set(&mut self, _private: &[u8]) {
        *self = Self::default();
    }

    fn generate(&mut self, _rng: &mut dyn Random) -> Result<(), Error> {
        let private =
            EphemeralPrivateKey::generate(&X25519, &SystemRandom::new()).map_err(|_| Error::Rng)?;
        self.public.copy_from_slice(private.compute_public_key().map_err(|_| Error::Dh)?.as_ref());
        self.private = Mutex::new(Some(private));
        Ok(())
    }

    fn pubkey(&self) -> &[u8] {
        &self.public
    }

    fn privkey(&self) -> &[u8] {
        &[]
    }

    fn dh(&self, public: &[u8], out: &mut [u8]) -> Result<(), Error> {
        let private = self.private.lock().ok().and_then(|mut key| key.take()).ok_or(Error::Dh)?;
        // snow passes a buffer that has room for the keys of any curve.
        let public = UnparsedPublicKey::new(&X25519, public.get(..KEY_LEN).ok_or(Error::Dh)?);
        agree_ephemeral(private, &public, |secret| out[..KEY_LEN].copy_from_slice(secret))
            .map_err(|_| Error::Dh)
    }
}
