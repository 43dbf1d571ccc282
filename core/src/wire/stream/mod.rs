//! Encodes and decodes the layers of a *stream*, which is a TCP connection (`docs/reference/protocol.md#streams`).
//!
//! From the outside in, the layers are the cluster's label, encryption (*sealed*) and compression (*packed*):
//!
//! ```text
//! dialling side:   [label] frame
//! accepting side:  frame
//! frame   := packed | 0a | length u32 | sealed: packed, with header and label as additional data
//! packed  := message | 09 | {Algo, Buf: message, compressed}
//! message := type u8 | body
//! ```
//!
//! In memberlist's protocol, a connection carries one request and at most one response. [`Inbox`] collects the incoming
//! bytes in chunks of any size, and reports when a message is complete. It buffers only bytes that have arrived, and
//! never allocates memory for a length that a peer merely claims.

mod inbox;

use alloc::vec::Vec;

use thiserror::Error;

use super::keyring::{Keyring, NONCE_LEN, SEAL_HEADER, SealError, Version};
use super::lzw::{self, LzwError};
use super::message::{Ack, Compress, MessageType, NodeState, Ping, Refusal, UserHeader};
use super::msgpack::Blob;
use super::{DecodeError, Full, Reader, Sink};

pub use inbox::{Inbox, Progress};
use inbox::{PACKED_HEAD_MAX, unpacked_max};

/// Maximum number of records in a push/pull, memberlist's `maxPushStateNodes`.
pub const PUSH_PULL_NODES_MAX: u32 = 1 << 20;

/// Maximum length of the user state in a push/pull in bytes, memberlist's `maxPushStateBytes`.
pub const USER_STATE_MAX: u32 = 20 << 20;

/// Maximum length of a reliable user message in bytes, as memberlist's newest version accepts.
pub const USER_MESSAGE_MAX: u32 = 20 << 20;

/// Maximum length of one MessagePack struct in bytes. The largest valid record has about 900 bytes. The limit is far
/// above that, but low enough to reject an endless struct early.
pub const STRUCT_LEN_MAX: usize = 64 << 10;

/// Maximum length of an encrypted frame after its header in bytes, memberlist's limit.
pub const FRAME_LEN_MAX: u32 = 20 << 20;

/// Bytes of an encrypted frame's header: type and length.
pub(crate) const FRAME_HEADER: usize = 5;

/// Reason for which a stream was given up. The peer is at fault, and nothing of the message was applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum StreamError {
    /// The label header is cut off or has length 0.
    #[error("the label header is malformed")]
    MalformedLabel,
    /// The label is not this cluster's.
    #[error("the stream carries another cluster's label")]
    LabelMismatch,
    /// The peer encrypts and this node has no key.
    #[error("the stream is encrypted and this node has no key")]
    Encrypted,
    /// The peer sent plaintext, and this node requires encryption.
    #[error("the stream is not encrypted, and this node takes only what is")]
    Plaintext,
    /// The message could not be decrypted.
    #[error("the message could not be decrypted: {0}")]
    Sealed(#[from] SealError),
    /// The message could not be decompressed.
    #[error("the message could not be decompressed: {0}")]
    Compressed(#[from] LzwError),
    /// A message could not be decoded.
    #[error("the message could not be decoded: {0}")]
    Message(#[from] DecodeError),
    /// The stream ended inside a message.
    #[error("the stream ended inside a message")]
    Unfinished,
    /// The message exceeds the maximum length.
    #[error("the message exceeds {max} bytes")]
    MessageTooLong {
        /// The limit in bytes.
        max: usize,
    },
    /// The buffers of all streams together are full.
    #[error("the buffers of all streams together exceed {max} bytes")]
    BuffersFull {
        /// The limit in bytes.
        max: usize,
    },
    /// The peer sent a valid message of a type that does not answer the request.
    #[error("message type {0} does not answer the request")]
    UnexpectedAnswer(u8),
    /// The peer replied with a refusal.
    #[error("the peer refused the request")]
    Refused,
    /// A member in one of the two lists speaks a protocol version that another member does not understand.
    #[error("the protocol versions of the two clusters do not fit together")]
    IncompatibleVersions,
    /// The runtime passed the id of a stream that is not open. The call had no effect.
    #[error("no such stream")]
    UnknownStream,
}

/// A complete message that was received on a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamMessage<'a> {
    /// A ping over TCP, which is the fallback when a UDP ping gets no answer.
    Ping(Ping<'a>),
    /// The ack of such a ping.
    Ack(Ack<'a>),
    /// One side's state in a push/pull (an exchange of state).
    PushPull(PushPull<'a>),
    /// A reliable user message.
    User(&'a [u8]),
    /// The peer refused.
    Refusal(Refusal<'a>),
}

/// The member list and the application's state that one side of a push/pull sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PushPull<'a> {
    /// Whether the initiator is joining.
    pub join: bool,
    records: &'a [u8],
    count: u32,
    /// The application's state.
    pub user_state: &'a [u8],
}

impl<'a> PushPull<'a> {
    /// The members as the sender sees them.
    pub fn nodes(&self) -> impl Iterator<Item = NodeState<'a>> + Clone + use<'a> {
        let mut reader = Reader::new(self.records);
        // Decoding cannot fail here, because the inbox has already validated every record.
        (0..self.count).map_while(move |_| NodeState::decode(&mut reader).ok())
    }

    /// Number of members in the list.
    #[must_use]
    pub const fn node_count(&self) -> u32 {
        self.count
    }
}

/// The layers around a message that is sent.
#[derive(Clone, Copy, Debug)]
pub struct Layers<'a> {
    /// Whether to compress the message, if that makes it shorter and a peer would accept it.
    pub compress: bool,
    /// Encryption of the message: key, layout, and a nonce never used with this key.
    pub seal: Option<(&'a Keyring, Version, [u8; NONCE_LEN])>,
    /// Label of the cluster, authenticated with the message. The dialling side sends it before the frame
    /// ([`put_label`](super::packet::put_label)).
    pub label: &'a [u8],
}

/// Compresses and encrypts a message as `layers` specifies.
///
/// # Panics
///
/// If encryption is requested without a key, or the message is longer than 4 GiB.
#[must_use]
pub fn frame(message: Vec<u8>, layers: Layers<'_>) -> Vec<u8> {
    let compressed = layers.compress.then(|| packed(&message));
    let packed =
        compressed.filter(|packed| is_worth_compressing(packed, &message)).unwrap_or(message);
    match layers.seal {
        None => packed,
        Some((keyring, version, nonce)) => sealed(&packed, layers.label, keyring, version, nonce),
    }
}

/// Returns whether the compressed form should be sent. It must be shorter, but not by so large a factor that peers
/// would reject it as a decompression bomb.
fn is_worth_compressing(packed: &[u8], message: &[u8]) -> bool {
    let compressed = packed.len().saturating_sub(PACKED_HEAD_MAX);
    packed.len() < message.len() && message.len() <= unpacked_max(compressed, usize::MAX)
}

fn packed(message: &[u8]) -> Vec<u8> {
    let (mut compressed, mut packed) = (Vec::new(), Vec::new());
    lzw::compress(message, &mut compressed);
    if compressed.is_empty() {
        return message.to_vec();
    }
    let compress = Compress { algorithm: lzw::ALGORITHM, buf: Blob::Borrowed(&compressed) };
    let written = compress.encode(&mut packed);
    debug_assert!(written.is_ok(), "a vector is never full");
    packed
}

fn sealed(
    message: &[u8],
    label: &[u8],
    keyring: &Keyring,
    version: Version,
    nonce: [u8; NONCE_LEN],
) -> Vec<u8> {
    let len = version.sealed_len(message.len());
    let mut header = [MessageType::ENCRYPT.0; FRAME_HEADER];
    header[1..].copy_from_slice(&u32::try_from(len).expect("shorter than 4 GiB").to_be_bytes());
    let mut frame = Vec::with_capacity(FRAME_HEADER + len);
    frame.extend_from_slice(&header);
    frame.extend_from_slice(&[0; SEAL_HEADER]);
    frame.extend_from_slice(message);
    frame.resize(FRAME_HEADER + len, 0);
    let aad = [&header, label].concat();
    let sealed = keyring.seal(version, nonce, &aad, &mut frame[FRAME_HEADER..], message.len());
    assert_eq!(sealed, Some(len), "a ring that seals has a key");
    frame
}

/// Writes a reliable user message.
///
/// # Errors
///
/// [`Full`], also for 4 GiB and more.
pub fn put_user_message<S: Sink + ?Sized>(sink: &mut S, payload: &[u8]) -> Result<(), Full> {
    UserHeader { len: u32::try_from(payload.len()).map_err(|_| Full)? }.encode(sink)?;
    sink.put(payload)
}
