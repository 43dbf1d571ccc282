//! The Noise protocol (<https://noiseprotocol.org>) with a pre-shared key that is derived from the gossip key.
//!
//! A connection can outlast the key of its handshake. Suppose that servers A and B connect with key 1, and the operator
//! then rotates to key 2. The connection's own keys come from an ephemeral Diffie-Hellman exchange, so they need not
//! change. But B must find out whether A has key 2, or is an intruder who has only key 1. So A sends a *proof* when key 2
//! becomes its primary key: an HMAC of the handshake hash under key 2, which is the channel binding of section 11.2 of
//! Noise's specification. B keeps the connection as long as A's latest proof fits a key in B's keyring. B proves its keys
//! to A in the same way.
//!
//! The plaintext of each transport message ends with one byte that gives its kind. A [`NoiseStream`] is the exception: it
//! carries only data after the handshake, so its messages have no kind.

// | module | content |
// |---|---|
// | `primitives` | ring's algorithms for snow |
// | `stream` | an encrypted byte stream, on which a node forwards HTTP requests to a cell |
mod primitives;
mod stream;

use std::io;

use ring::{hkdf, hmac};
use rumormill::Key;
use snow::{Builder, HandshakeState, TransportState};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use self::primitives::Primitives;
pub use self::stream::{FIRST_BYTE, NoiseStream};

/// Noise's name for the handshake pattern and the algorithms.
pub const PROTOCOL: &str = "Noise_NNpsk0_25519_AESGCM_SHA256";
/// Length of an authentication tag in bytes.
const TAG_LEN: usize = 16;
/// Length of either handshake message in bytes: an ephemeral public key, and the tag of an empty payload.
pub const HANDSHAKE_LEN: usize = 32 + TAG_LEN;
/// Length of a proof in bytes.
const PROOF_LEN: usize = 32;
/// Length of an encrypted proof in bytes.
const SEALED_PROOF_LEN: usize = PROOF_LEN + 1 + TAG_LEN;
/// Maximum length of a frame's data in bytes. A Noise message has at most 65 535 bytes, with the kind and the tag.
pub const TEXT_MAX: usize = 65_535 - 1 - TAG_LEN;
/// Number of messages after which a direction changes its key by Noise's `Rekey`. One key thus encrypts at most 4 GiB,
/// far below the limits of AES-GCM, however long the connection lasts.
pub const REKEY_AFTER: u64 = 1 << 16;

/// Kind of a frame that ends a message.
const LAST: u8 = 0;
/// Kind of a frame whose message continues in the next frame.
const PARTIAL: u8 = 1;
/// Kind of a frame with a proof.
const PROOF: u8 = 2;

/// A message, or a part of a message.
#[derive(Debug, PartialEq, Eq)]
pub struct Frame {
    /// The plaintext.
    pub bytes: Vec<u8>,
    /// Set if the message ends with this frame.
    pub is_last: bool,
}

/// Returns the error for a peer that does not share a key with this member. Its kind is `PermissionDenied`.
#[must_use]
pub fn wrong_key() -> io::Error {
    io::Error::new(
        io::ErrorKind::PermissionDenied,
        "the peer uses another encryption key: give all members the same --encrypt-key-file",
    )
}

/// Derives 32 bytes for one use from a gossip key of any length, with HKDF (RFC 5869).
fn derive_key(key: &Key, label: &[u8]) -> [u8; 32] {
    let secret = hkdf::Salt::new(hkdf::HKDF_SHA256, b"rumormill-coord 2").extract(key.as_bytes());
    let mut derived = [0; 32];
    secret
        .expand(&[label], hkdf::HKDF_SHA256)
        .and_then(|output| output.fill(&mut derived))
        .expect("SHA-256 yields 32 bytes");
    derived
}

/// Returns the key with which one side proves that it has a gossip key. The sides have different keys, so that a peer
/// cannot send a proof back.
fn proof_key(key: &Key, is_dialer: bool) -> hmac::Key {
    let label: &[u8] = if is_dialer { b"dialer's proof" } else { b"listener's proof" };
    hmac::Key::new(hmac::HMAC_SHA256, &derive_key(key, label))
}

fn start_handshake(prologue: &[u8], key: &Key, is_dialer: bool) -> io::Result<HandshakeState> {
    let psk = derive_key(key, b"pre-shared key");
    let build = || {
        let builder = Builder::with_resolver(PROTOCOL.parse()?, Box::new(Primitives));
        let builder = builder.prologue(prologue)?.psk(0, &psk)?;
        if is_dialer { builder.build_initiator() } else { builder.build_responder() }
    };
    build().map_err(io::Error::other)
}

fn write_handshake(handshake: &mut HandshakeState) -> io::Result<[u8; HANDSHAKE_LEN]> {
    let mut message = [0; HANDSHAKE_LEN];
    handshake.write_message(&[], &mut message).map_err(io::Error::other)?;
    Ok(message)
}

/// The dialer's side of a handshake, while it waits for the second message.
#[derive(Debug)]
pub struct Initiator {
    handshake: Box<HandshakeState>,
    key: Key,
}

impl Initiator {
    /// Begins a handshake, and returns the first message for the caller to send. The `prologue` names the kind of
    /// traffic, and the handshake fails unless the listener has the same one.
    ///
    /// # Errors
    ///
    /// If the system provides no random numbers.
    pub fn start(prologue: &[u8], key: Key) -> io::Result<(Self, [u8; HANDSHAKE_LEN])> {
        let mut handshake = Box::new(start_handshake(prologue, &key, true)?);
        let first = write_handshake(&mut handshake)?;
        Ok((Self { handshake, key }, first))
    }

    /// Reads the second message, and sends the first frame, for which the listener waits.
    ///
    /// # Errors
    ///
    /// [`wrong_key`], or an error of the connection.
    pub async fn finish(
        mut self,
        tcp: &mut (impl AsyncRead + AsyncWrite + Unpin),
    ) -> io::Result<Box<Session>> {
        let mut second = [0; HANDSHAKE_LEN];
        // A listener that lacks the key closes the connection without an answer.
        tcp.read_exact(&mut second).await.map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => wrong_key(),
            _ => error,
        })?;
        self.handshake.read_message(&second, &mut []).map_err(|_| wrong_key())?;
        let mut session = Session::new(*self.handshake, &self.key)?;
        tcp.write_all(&session.seal_proof(&self.key)?).await?;
        Ok(session)
    }
}

/// Performs the listener's side of a handshake, with whichever of `keys` the dialer uses. Reads a fixed number of bytes.
///
/// # Errors
///
/// [`wrong_key`], or an error of the connection.
pub async fn respond(
    tcp: &mut (impl AsyncRead + AsyncWrite + Unpin),
    prologue: &[u8],
    keys: &[Key],
) -> io::Result<Box<Session>> {
    let mut first = [0; HANDSHAKE_LEN];
    tcp.read_exact(&mut first).await?;
    let (mut session, second) = answer_first_message(&first, prologue, keys)?;
    tcp.write_all(&second).await?;
    // Anybody can replay a first message. Only a transport message shows that the dialer has the ephemeral key.
    let mut confirmation = [0; SEALED_PROOF_LEN];
    tcp.read_exact(&mut confirmation).await?;
    match session.open(&confirmation)? {
        None => Ok(session),
        Some(_) => Err(io::Error::other("the peer's first frame is not a proof of its key")),
    }
}

/// Finds the key of a first message, and returns the session and the second message. A wrong key costs only hashes,
/// because the Diffie-Hellman exchange comes later.
fn answer_first_message(
    first: &[u8],
    prologue: &[u8],
    keys: &[Key],
) -> io::Result<(Box<Session>, [u8; HANDSHAKE_LEN])> {
    for key in keys {
        let mut handshake = start_handshake(prologue, key, false)?;
        if handshake.read_message(first, &mut []).is_ok() {
            let second = write_handshake(&mut handshake)?;
            return Ok((Session::new(handshake, key)?, second));
        }
    }
    Err(wrong_key())
}

/// Both directions of a connection after the handshake.
#[derive(Debug)]
pub struct Session {
    transport: TransportState,
    /// Identifies this connection in proofs, so that a proof is worthless on any other connection.
    handshake_hash: Vec<u8>,
    /// The gossip key that this side has proven last.
    proven_key: Key,
    /// The peer's latest proof. The handshake counts as the first proof of both sides.
    peer_proof: Vec<u8>,
}

impl Session {
    fn new(handshake: HandshakeState, key: &Key) -> io::Result<Box<Self>> {
        let handshake_hash = handshake.get_handshake_hash().to_vec();
        let peer_proof = hmac::sign(&proof_key(key, !handshake.is_initiator()), &handshake_hash);
        Ok(Box::new(Self {
            transport: handshake.into_transport_mode().map_err(io::Error::other)?,
            handshake_hash,
            proven_key: key.clone(),
            peer_proof: peer_proof.as_ref().to_vec(),
        }))
    }

    /// Encrypts the next frame, which has at most [`TEXT_MAX`] bytes.
    ///
    /// # Errors
    ///
    /// If the text is longer.
    pub fn seal(&mut self, text: &[u8], is_last: bool) -> io::Result<Vec<u8>> {
        self.encrypt(text, if is_last { LAST } else { PARTIAL })
    }

    /// Returns whether `key` is the key that this side has proven last.
    #[must_use]
    pub fn has_proven(&self, key: &Key) -> bool {
        self.proven_key == *key
    }

    /// Encrypts a proof of `key` as the next frame.
    ///
    /// # Errors
    ///
    /// If the connection has used up its nonces.
    pub fn seal_proof(&mut self, key: &Key) -> io::Result<Vec<u8>> {
        self.proven_key = key.clone();
        let proof =
            hmac::sign(&proof_key(key, self.transport.is_initiator()), &self.handshake_hash);
        self.encrypt(proof.as_ref(), PROOF)
    }

    fn encrypt(&mut self, text: &[u8], kind: u8) -> io::Result<Vec<u8>> {
        let payload = [text, &[kind]].concat();
        let mut sealed = vec![0; payload.len() + TAG_LEN];
        self.write_message(&payload, &mut sealed)?;
        Ok(sealed)
    }

    /// Encrypts a transport message into `sealed`, and returns the message's length.
    fn write_message(&mut self, payload: &[u8], sealed: &mut [u8]) -> io::Result<usize> {
        let len = self.transport.write_message(payload, sealed).map_err(io::Error::other)?;
        if self.transport.sending_nonce().is_multiple_of(REKEY_AFTER) {
            self.transport.rekey_outgoing();
        }
        Ok(len)
    }

    /// Decrypts a transport message into `payload`, and returns the payload's length.
    fn read_message(&mut self, sealed: &[u8], payload: &mut [u8]) -> io::Result<usize> {
        let len = self.transport.read_message(sealed, payload).map_err(io::Error::other)?;
        if self.transport.receiving_nonce().is_multiple_of(REKEY_AFTER) {
            self.transport.rekey_incoming();
        }
        Ok(len)
    }

    /// Decrypts the next frame. Returns `None` for a proof, which the session keeps.
    ///
    /// # Errors
    ///
    /// If the frame is forged, out of order, or of an unknown kind.
    pub fn open(&mut self, sealed: &[u8]) -> io::Result<Option<Frame>> {
        let mut bytes = vec![0; sealed.len()];
        let len = self.read_message(sealed, &mut bytes)?;
        bytes.truncate(len);
        match bytes.pop() {
            Some(kind @ (LAST | PARTIAL)) => Ok(Some(Frame { bytes, is_last: kind == LAST })),
            Some(PROOF) if bytes.len() == PROOF_LEN => {
                self.peer_proof = bytes;
                Ok(None)
            }
            _ => Err(io::Error::other("a frame is of an unknown kind")),
        }
    }

    /// Returns whether the peer's latest proof fits one of `keys`.
    #[must_use]
    pub fn peer_has_one_of(&self, keys: &[Key]) -> bool {
        keys.iter().any(|key| {
            let key = proof_key(key, !self.transport.is_initiator());
            hmac::verify(&key, &self.handshake_hash, &self.peer_proof).is_ok()
        })
    }
}
