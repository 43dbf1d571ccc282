//! Identity of a node: name, address, incarnation, boot epoch; and the small numbers of the protocol.

use alloc::string::String;
use alloc::sync::Arc;
use core::borrow::Borrow;
use core::fmt;
use core::net::SocketAddr;
use core::num::NonZeroU64;

use thiserror::Error;

use crate::hash;

/// Maximum length of a node name in bytes. memberlist sets no limit, Serf 128; a length byte of our envelope must hold
/// the number.
pub const NAME_LEN_MAX: usize = 255;

/// A node's name: 1 to 255 arbitrary bytes, unique in its cluster, chosen by the node.
///
/// Names are bytes because Go strings are: a lossy conversion to UTF-8 would change a foreign name's identity.
/// [`Display`](fmt::Display) escapes all but printable ASCII.
///
/// Cloning shares the bytes. A name compares with text:
///
/// ```
/// let name = rumormill::NodeName::new("ada")?;
/// assert!(name == "ada" && name != "bob");
/// assert!(&name == "ada" && name == String::from("ada"));
/// # Ok::<(), rumormill::NameError>(())
/// ```
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeName(Arc<[u8]>);

/// Invalid node name.
#[derive(Clone, Copy, PartialEq, Eq, Error)]
pub enum NameError {
    /// The empty name; on the wire it means "whoever receives this".
    #[error("a node name must not be empty")]
    Empty,
    /// Longer than [`NAME_LEN_MAX`] bytes.
    #[error("a node name has at most {NAME_LEN_MAX} bytes, this one has {len}")]
    TooLong {
        /// Length of the refused name in bytes.
        len: usize,
    },
}

impl NodeName {
    /// Checks and copies a name.
    ///
    /// # Errors
    ///
    /// [`NameError`] for an empty name and for one of more than [`NAME_LEN_MAX`] bytes.
    pub fn new(name: impl AsRef<[u8]>) -> Result<Self, NameError> {
        let name = name.as_ref();
        if name.is_empty() {
            return Err(NameError::Empty);
        }
        if name.len() > NAME_LEN_MAX {
            return Err(NameError::TooLong { len: name.len() });
        }
        Ok(Self(name.into()))
    }

    /// The name's bytes.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

impl Borrow<[u8]> for NodeName {
    fn borrow(&self) -> &[u8] {
        &self.0
    }
}

impl AsRef<[u8]> for NodeName {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

/// Compares names with text. The name stands on the left only: an implementation for `str` would break the inference
/// of types in programs that compare text alone.
macro_rules! eq_text {
    ($($text:ty),+) => {$(
        impl PartialEq<$text> for NodeName {
            fn eq(&self, text: &$text) -> bool {
                self.as_bytes() == text.as_bytes()
            }
        }
    )+};
}

eq_text!(str, &str, String);

impl fmt::Display for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0.escape_ascii())
    }
}

impl fmt::Debug for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{self}\"")
    }
}

/// Counter that a node raises to restate that it is alive. A higher value overrides a lower one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Incarnation(pub u32);

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Number that ties an ack or nack to its ping.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
pub struct SeqNo(pub u32);

/// A value that differs at every start of a process, so that its rumour numbers may begin anew.
///
/// **Never use a constant outside tests**, nor the default. Take a random number from the operating system, as the
/// runtimes do, or a counter that is stored on disk. A broadcast is identified by the origin's name, its epoch and a
/// number that starts at 0. After a restart with the same epoch, other members therefore drop the new broadcasts as
/// duplicates of the old ones, and do not report the restart. A node that notices the mistake reports
/// [`EventKind::BootEpochReused`](crate::EventKind::BootEpochReused), but it cannot always notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct BootEpoch(pub u32);

/// Number of the application's protocol to which a user message belongs.
///
/// [`Channel::BARE`] is plain memberlist traffic, sent and understood by Go peers. Every other channel travels in
/// Rumormill's envelope, and only to peers that advertise support.
///
/// Applications may use the channels 1 to `0xffef`. The channels from `0xfff0` on are reserved for Rumormill's own
/// crates, which may take an application's message there for theirs:
///
/// | channel | carries, in `rumormill-tokio` |
/// |---|---|
/// | `0xfff0` | elections and groups |
/// | `0xfff1` | key rotation |
/// | `0xfff2` | maps |
/// | `0xfff3` | requests and their answers |
///
/// In a cluster with Rumormill's servers, also avoid the channels 1 to 9, which those programs use as any other
/// application would.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Channel(pub u16);

impl Channel {
    /// Plain memberlist user messages.
    pub const BARE: Self = Self(0);
}

/// A part of the network whose members are near each other, such as a rack or a data centre.
///
/// Members tell each other a number that stands for its name, the same at every node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Zone(NonZeroU64);

impl Zone {
    /// The zone of this name.
    #[must_use]
    pub fn named(name: &str) -> Self {
        let hash = hash::agreed(&[b"zone", name.as_bytes()]);
        let code = u64::try_from(hash >> u64::BITS).expect("half of the bits remain");
        Self(NonZeroU64::new(code).unwrap_or(NonZeroU64::MIN))
    }

    /// The zone with this number on the wire; `None` for 0.
    #[cfg(feature = "serde")]
    pub(crate) fn from_code(code: u64) -> Option<Self> {
        NonZeroU64::new(code).map(Self)
    }

    /// Number on the wire, where 0 stands for no zone.
    pub(crate) const fn code(zone: Option<Self>) -> u64 {
        match zone {
            Some(Self(code)) => code.get(),
            None => 0,
        }
    }
}

/// A stream that this node opened or accepted; unique for the life of the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId(pub(crate) u64);

impl fmt::Display for StreamId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "s{}", self.0)
    }
}

/// A question that this node asked its application; unique for the life of the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AskId(pub(crate) u64);

impl fmt::Display for AskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a{}", self.0)
    }
}

/// Name, address and incarnation of a node.
#[derive(Clone, Debug)]
pub struct Identity {
    /// Unique, stable, chosen.
    pub name: NodeName,
    /// Advertised address, at which others reach this node. The bound address may differ.
    ///
    /// Never advertise `0.0.0.0` or `[::]`, even if the socket is bound there: every other host would send to itself,
    /// and declare this node dead. The runtimes check the address, but [`Node::new`](crate::Node::new) cannot fail, and
    /// only logs a warning with the feature `tracing`.
    pub addr: SocketAddr,
    /// The first incarnation, at least 1. A value above all that the cluster may remember of an
    /// earlier boot under the same name saves a refutation; wall-clock seconds do.
    pub incarnation: Incarnation,
    /// Different at every start, or else broadcasts are lost: see [`BootEpoch`].
    pub boot_epoch: BootEpoch,
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;
    use alloc::vec;

    #[test]
    fn a_name_has_1_to_255_bytes() {
        assert_eq!(NodeName::new(""), Err(NameError::Empty));
        assert!(NodeName::new("a").is_ok());
        assert!(NodeName::new(vec![b'x'; 255]).is_ok());
        assert_eq!(NodeName::new(vec![b'x'; 256]), Err(NameError::TooLong { len: 256 }));
    }

    #[test]
    fn the_number_of_a_zone_is_pinned_because_all_must_agree() {
        assert_eq!(Zone::code(Some(Zone::named("rack-1"))), 10_998_856_395_285_918_032);
        assert_eq!(Zone::code(None), 0);
    }

    #[test]
    fn a_name_that_is_not_text_is_escaped_for_display() {
        let name = NodeName::new(b"a\x1b[31m\xff").unwrap();
        assert_eq!(name.to_string(), "a\\x1b[31m\\xff");
    }
}
