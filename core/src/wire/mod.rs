//! Encoding and decoding of the wire protocol: memberlist's datagrams and streams (TCP connections), and the
//! *envelope*, Rumormill's header inside memberlist's user messages. `docs/reference/protocol.md` specifies the
//! formats.
//!
//! All code in this module follows three rules:
//!
//! - Decoding never panics. Any input yields a value or a [`DecodeError`].
//! - A length that a peer claims never sizes an allocation or a loop, unless the bytes have actually arrived.
//! - There is no policy here. `membership` decides which messages to accept, and `node` decides how to answer.
//!
//! | file | contents |
//! |---|---|
//! | [`msgpack`] | the subset of MessagePack that memberlist's structs use |
//! | [`message`] | the structs: ping, ack, alive, suspect, dead, push/pull records, … |
//! | [`keyring`] | keys, and the encrypted layer of datagrams and streams |
//! | [`lzw`] | the compression of datagrams and streams |
//! | [`packet`] | layers of a datagram: label, encryption, checksum, compression, compound |
//! | [`stream`] | layers of a stream: label, encryption, compression; push/pull, reliable message |
//! | [`envelope`] | Rumormill's header inside a user message |
//! | [`control`] | announcements and requests of broadcasts, and maintenance of broadcast trees |
//! | `relay` | fragments of relayed broadcasts, with their acknowledgements and repair |
//! | `paths` | distance vectors and subtrees, by which relayed broadcasts follow the network's paths |
//! | `span` | the ranges of members that `relay` and `paths` name |
//! | `session` | handshake, batches and acknowledgements of reliable direct messages |
//! | `tunnel` | handshake and frames of the streams that carry datagrams |
//! | `speaker` | identification of a sender whose source address is unknown |
//! | `nearby` | discovery of nearby members, and links with them |
//! | [`difference`] | digests and inventories of member tables |
//! | `user` | dispatch of a user message by the kind in its envelope |
//! | [`sections`] | the application's state in a push/pull, per channel |
//! | [`serf`] | Serf's join and leave intents |
//! | [`serf_coordinate`] | Serf's coordinates in acks |
//! | [`serf_query`] | Serf's queries and their answers |
//! | [`tags`] | the tags in a member's metadata, including the tag that advertises the envelope |

pub(crate) mod bundle;
pub mod control;
pub mod difference;
pub mod envelope;
pub mod keyring;
pub mod lzw;
pub mod message;
pub mod msgpack;
pub(crate) mod nearby;
pub mod packet;
pub(crate) mod paths;
mod reader;
pub(crate) mod relay;
pub mod sections;
pub mod serf;
pub mod serf_coordinate;
pub mod serf_query;
pub(crate) mod session;
mod span;
pub(crate) mod speaker;
pub mod stream;
pub mod tags;
pub(crate) mod tunnel;
pub(crate) mod user;
mod writer;

pub use reader::Reader;
pub(crate) use writer::encoded;
pub use writer::{Full, Sink, SliceWriter, encoded_len};

use thiserror::Error;

/// The lowest and the highest version of memberlist's protocol. This crate understands all of them.
pub const PROTOCOL_VERSIONS: (usize, usize) = (1, 5);

/// The first protocol version in which a peer sends a nack on request.
pub const NACK_SINCE: u8 = 4;

/// The first protocol version in which messages contain ports. In version 1, all members use the same port.
pub const PORTS_SINCE: u8 = 2;

/// The first protocol version in which a peer answers pings over TCP.
pub const STREAM_PING_SINCE: u8 = 3;

/// The first protocol version in which a peer understands checksums.
pub const CRC_SINCE: u8 = 5;

/// Maximum length of a member's metadata in bytes, memberlist's `MetaMaxSize`.
///
/// An alive message with longer metadata is rejected, because it might never fit in a datagram.
pub const META_LEN_MAX: usize = 512;

/// Reason for which bytes could not be decoded. The sender is at fault; no state was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum DecodeError {
    /// The input ended inside a value.
    #[error("input ends inside {what}")]
    Truncated {
        /// Name of the value being read.
        what: &'static str,
    },
    /// A value has the wrong MessagePack type for its field.
    #[error("{what} cannot be read from MessagePack type byte {found:#04x}")]
    WrongKind {
        /// Name of the value being read.
        what: &'static str,
        /// The type byte found.
        found: u8,
    },
    /// An integer that does not fit its field: negative or too large.
    #[error("{what} is out of range")]
    OutOfRange {
        /// Name of the value being read.
        what: &'static str,
    },
    /// A length or count exceeds its limit.
    #[error("{what} claims {claimed}, at most {max} is allowed")]
    TooLarge {
        /// Name of the value being read.
        what: &'static str,
        /// The length or count claimed.
        claimed: u64,
        /// The limit.
        max: u64,
    },
    /// The whole message is nil. memberlist reads that as a struct of zeroes, but this crate rejects it.
    #[error("the message is nil")]
    Nil,
    /// A message type that is not allowed here.
    #[error("message type {0} has no place here")]
    UnexpectedType(u8),
    /// Bytes follow where the message must end.
    #[error("{0} bytes follow the end of the message")]
    Trailing(usize),
    /// An envelope of a version or kind that this node does not know.
    #[error("envelope version and kind {0:#04x} are unknown")]
    UnknownEnvelope(u8),
    /// An invalid node name.
    #[error(transparent)]
    Name(#[from] crate::identity::NameError),
}
