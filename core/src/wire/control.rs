//! The control messages with which members announce and request *rumours* (application broadcasts).
//!
//! As in Plumtree, rumours travel along trees of links between members. For each tree, a link carries either whole
//! payloads or only *short ids*, which are 64-bit hashes that identify rumours. GRAFT and PRUNE switch a link between
//! the two states.
//!
//! Each message starts with the six-byte header of an [`Envelope`](super::envelope::Envelope), with channel 0 and the
//! kind given below. The rest of the message is a list of fixed-size entries:
//!
//! | kind | flags | fields of an entry | bytes per entry |
//! |---|---|---|---|
//! | 2 IHAVE | 1 = answer, 2 = fetch, 4 = passed | short id, tree, milliseconds that the announcement waited | 10 |
//! | 3 GRAFT | 1 = send it | tree, short id | 9 |
//! | 4 PRUNE | | tree | 1 |
//! | 5 IDONTWANT | | short id | 8 |
//! | 7 DIGEST | 1 = answer, 2 = whole | tree, short id | 9 |
//! | 8 PULL | 1 = later | short id | 8 |
//!
//! A tree is identified by a number below [`TREES`].
//!
//! IHAVE, PRUNE and GRAFT come from Plumtree (Leitão, Pereira, Rodrigues 2007 §3), and IDONTWANT from gossipsub 1.2.
//! DIGEST and PULL implement anti-entropy (Demers et al. 1987 §1.3).

// To add a control message:
//
// 1. Add a variant to `Control` in this file, and add the message's bytes to the test below.
// 2. Queue and write the message in `core/src/broadcast/overlay/controls.rs`.
// 3. Handle the message in `handle_control.rs`. Any member can send any message, so limit the size of every table or
//    buffer that the message can fill.
// 4. Add the message to the fuzzers in `fuzz/src/roundtrip.rs` and `envelope.rs`, and to the seed inputs
//    (`docs/hacking.md#corpora`).
// 5. Specify the message in `docs/reference/protocol.md`.
//
// The messages that we share with memberlist are in `core/src/wire/message/`.

use core::marker::PhantomData;

use super::{DecodeError, Full, Reader, Sink};

/// Maximum number of trees in a cluster; part of our wire format.
pub const TREES: u8 = 64;

/// Flag of IHAVE and DIGEST: the recipient should reply with the rumours that it has.
const ANSWER: u8 = 1;
/// Flag of IHAVE: the sender sends these payloads only on request.
const FETCH: u8 = 2;
/// Flag of IHAVE: the link belongs to the tree, but the sender skips the payload because the recipient already has it.
const PASSED: u8 = 4;
/// Flag of DIGEST: the list has all recent rumours, not only those that the sender is actively repairing.
const WHOLE: u8 = 2;
/// Flag of GRAFT: send the listed rumours now, in addition to future rumours.
const SEND: u8 = 1;
/// Flag of PULL: the sender lacks these rumours, but still expects them to arrive along their trees.
const LATER: u8 = 1;

/// A control message about rumours.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Control<'a> {
    /// The sender has these rumours.
    IHave {
        /// Whether the recipient should confirm which of these rumours it has.
        answer: bool,
        /// Whether the sender sends these payloads only on request.
        fetch: bool,
        /// Whether the sender would have sent the payloads along this link, had the recipient not had them already.
        passed: bool,
        /// Rumours announced.
        entries: Entries<'a, Announced>,
    },
    /// From now on, send the payloads of these trees along this link.
    Graft {
        /// Send the payloads of the listed rumours at once, too.
        send: bool,
        /// The trees, each with the rumour that triggered the request.
        entries: Entries<'a, Branch>,
    },
    /// From now on, send only ids along this link for these trees.
    Prune {
        /// The trees.
        trees: Entries<'a, u8>,
    },
    /// The sender has these rumours: do not send them.
    IDontWant {
        /// Short ids.
        ids: Entries<'a, u64>,
    },
    /// Recent rumours that the sender has.
    Digest {
        /// Whether the recipient should reply with its own digest.
        answer: bool,
        /// Whether the digest lists all recent rumours, and not only those that the sender is actively repairing. If
        /// so, the reply should list all recent rumours, too.
        whole: bool,
        /// The rumours, each with its tree.
        entries: Entries<'a, Branch>,
    },
    /// Rumours that the sender lacks.
    Pull {
        /// Whether the sender still expects the rumours along their trees. If so, do not send the payloads yet.
        later: bool,
        /// Short ids.
        ids: Entries<'a, u64>,
    },
}

/// An announced rumour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Announced {
    /// Short id of the rumour.
    pub id: u64,
    /// Tree of the rumour.
    pub tree: u8,
    /// Milliseconds between the sender's receipt of the rumour and this announcement, at most 255.
    pub hold_ms: u8,
}

/// A rumour and its tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Branch {
    /// The tree.
    pub tree: u8,
    /// The rumour's short id.
    pub id: u64,
}

/// A fixed-size entry in the list of a message.
pub trait Entry: Sized {
    /// Size in bytes.
    const LEN: usize;

    /// Reads an entry.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if the bytes end early or the tree number is out of range.
    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError>;

    /// Writes an entry.
    ///
    /// # Errors
    ///
    /// [`Full`].
    fn put<S: Sink + ?Sized>(&self, sink: &mut S) -> Result<(), Full>;
}

impl Entry for u64 {
    const LEN: usize = 8;

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        reader.u64("short id")
    }

    fn put<S: Sink + ?Sized>(&self, sink: &mut S) -> Result<(), Full> {
        sink.put(&self.to_be_bytes())
    }
}

impl Entry for u8 {
    const LEN: usize = 1;

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let tree = reader.u8("tree")?;
        if tree < TREES { Ok(tree) } else { Err(DecodeError::OutOfRange { what: "tree" }) }
    }

    fn put<S: Sink + ?Sized>(&self, sink: &mut S) -> Result<(), Full> {
        sink.put(&[*self])
    }
}

impl Entry for Announced {
    const LEN: usize = 10;

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let (id, tree) = (u64::read(reader)?, u8::read(reader)?);
        Ok(Self { id, tree, hold_ms: reader.u8("hold time")? })
    }

    fn put<S: Sink + ?Sized>(&self, sink: &mut S) -> Result<(), Full> {
        self.id.put(sink)?;
        sink.put(&[self.tree, self.hold_ms])
    }
}

impl Entry for Branch {
    const LEN: usize = 9;

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let tree = u8::read(reader)?;
        Ok(Self { tree, id: u64::read(reader)? })
    }

    fn put<S: Sink + ?Sized>(&self, sink: &mut S) -> Result<(), Full> {
        self.tree.put(sink)?;
        self.id.put(sink)
    }
}

/// Entries in their encoded form, known to be valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entries<'a, E> {
    bytes: &'a [u8],
    kind: PhantomData<E>,
}

impl<'a, E: Entry> Entries<'a, E> {
    /// Validates `bytes` as a list of entries.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if an entry is cut off or invalid.
    pub fn decode(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        while !reader.is_empty() {
            E::read(&mut reader)?;
        }
        Ok(Self { bytes, kind: PhantomData })
    }

    /// Number of entries.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.bytes.len() / E::LEN
    }

    /// Returns whether there are no entries.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// The entries in order.
    pub fn iter(&self) -> impl Iterator<Item = E> + use<'a, E> {
        let mut reader = Reader::new(self.bytes);
        core::iter::from_fn(move || E::read(&mut reader).ok())
    }
}

impl<E> Entries<'_, E> {
    /// Returns an empty list.
    pub(crate) const fn none() -> Self {
        Self { bytes: &[], kind: PhantomData }
    }
}

/// The value of the envelope's kind field for each control message.
mod kind {
    pub(super) const IHAVE: u8 = 2;
    pub(super) const GRAFT: u8 = 3;
    pub(super) const PRUNE: u8 = 4;
    pub(super) const IDONTWANT: u8 = 5;
    pub(super) const DIGEST: u8 = 7;
    pub(super) const PULL: u8 = 8;
}

impl<'a> Control<'a> {
    /// Decodes the bytes after the envelope's header. Returns `None` if `kind` is not a control message.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] for truncated or invalid entries.
    pub(super) fn decode(kind: u8, flags: u8, rest: &'a [u8]) -> Result<Option<Self>, DecodeError> {
        let has = |flag| flags & flag != 0;
        Ok(Some(match kind {
            kind::IHAVE => Self::IHave {
                answer: has(ANSWER),
                fetch: has(FETCH),
                passed: has(PASSED),
                entries: Entries::decode(rest)?,
            },
            kind::GRAFT => Self::Graft { send: has(SEND), entries: Entries::decode(rest)? },
            kind::PRUNE => Self::Prune { trees: Entries::decode(rest)? },
            kind::IDONTWANT => Self::IDontWant { ids: Entries::decode(rest)? },
            kind::DIGEST => Self::Digest {
                answer: has(ANSWER),
                whole: has(WHOLE),
                entries: Entries::decode(rest)?,
            },
            kind::PULL => Self::Pull { later: has(LATER), ids: Entries::decode(rest)? },
            _ => return Ok(None),
        }))
    }

    /// Kind number in the envelope, and flags.
    pub(super) fn kind_and_flags(&self) -> (u8, u8) {
        let flag = |set: bool, flag: u8| u8::from(set) * flag;
        match *self {
            Self::IHave { answer, fetch, passed, .. } => {
                (kind::IHAVE, flag(answer, ANSWER) | flag(fetch, FETCH) | flag(passed, PASSED))
            }
            Self::Graft { send, .. } => (kind::GRAFT, flag(send, SEND)),
            Self::Prune { .. } => (kind::PRUNE, 0),
            Self::IDontWant { .. } => (kind::IDONTWANT, 0),
            Self::Digest { answer, whole, .. } => {
                (kind::DIGEST, flag(answer, ANSWER) | flag(whole, WHOLE))
            }
            Self::Pull { later, .. } => (kind::PULL, flag(later, LATER)),
        }
    }

    /// Returns the encoded entries of the message.
    pub(super) fn entries(&self) -> &'a [u8] {
        match self {
            Self::IHave { entries, .. } => entries.bytes,
            Self::Graft { entries, .. } | Self::Digest { entries, .. } => entries.bytes,
            Self::Prune { trees } => trees.bytes,
            Self::IDontWant { ids } | Self::Pull { ids, .. } => ids.bytes,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::envelope::Envelope;
    use super::*;
    use alloc::vec::Vec;

    fn entries<E: Entry>(bytes: &[u8]) -> Entries<'_, E> {
        Entries::decode(bytes).unwrap()
    }

    #[test]
    fn each_kind_has_these_bytes() {
        let announced = b"\x01\x02\x03\x04\x05\x06\x07\x08\x3f\x14";
        let branch = b"\x07\x00\x00\x00\x00\x00\x00\x00\x09";
        let ids = b"\x00\x00\x00\x00\x00\x00\x00\x01\xff\xff\xff\xff\xff\xff\xff\xff";
        let cases: [(Control<'_>, &[u8], &[u8]); 8] = [
            (
                Control::IHave {
                    answer: true,
                    fetch: false,
                    passed: false,
                    entries: entries(announced),
                },
                b"RM\x12\x01\x00\x00",
                announced,
            ),
            (
                Control::IHave {
                    answer: false,
                    fetch: true,
                    passed: true,
                    entries: entries(announced),
                },
                b"RM\x12\x06\x00\x00",
                announced,
            ),
            (
                Control::Graft { send: true, entries: entries(branch) },
                b"RM\x13\x01\x00\x00",
                branch,
            ),
            (Control::Prune { trees: entries(b"\x00\x3f") }, b"RM\x14\x00\x00\x00", b"\x00\x3f"),
            (Control::IDontWant { ids: entries(ids) }, b"RM\x15\x00\x00\x00", ids),
            (
                Control::Digest { answer: true, whole: false, entries: entries(branch) },
                b"RM\x17\x01\x00\x00",
                branch,
            ),
            (
                Control::Digest { answer: false, whole: true, entries: entries(branch) },
                b"RM\x17\x02\x00\x00",
                branch,
            ),
            (Control::Pull { later: true, ids: entries(b"") }, b"RM\x18\x01\x00\x00", b""),
        ];
        for (control, header, body) in cases {
            let mut bytes = Vec::new();
            Envelope::Control(control).encode(&mut bytes).unwrap();
            assert_eq!(bytes, [header, body].concat(), "{control:?}");
            assert_eq!(Envelope::decode(&bytes), Ok(Some(Envelope::Control(control))));
        }
    }

    #[test]
    fn entries_are_read_as_they_were_written() {
        let written = [
            Announced { id: 7, tree: 63, hold_ms: 20 },
            Announced { id: u64::MAX, tree: 0, hold_ms: 0 },
        ];
        let mut bytes = Vec::new();
        written.iter().try_for_each(|entry| entry.put(&mut bytes)).unwrap();
        let read = entries::<Announced>(&bytes);
        assert_eq!((read.len(), read.is_empty()), (2, false));
        assert!(read.iter().eq(written));
    }

    #[test]
    fn entries_cut_off_and_trees_beyond_the_last_are_refused() {
        for (kind, len) in [(2, 10), (3, 9), (5, 8), (7, 9), (8, 8)] {
            for cut in 1..len {
                assert!(Control::decode(kind, 0, &[0; 20][..cut]).is_err(), "{kind} {cut}");
            }
        }
        let out_of_range = Err(DecodeError::OutOfRange { what: "tree" });
        assert_eq!(Control::decode(4, 0, &[TREES - 1, TREES]), out_of_range);
        for kind in [3, 7] {
            let branch = [TREES, 0, 0, 0, 0, 0, 0, 0, 0];
            assert_eq!(Control::decode(kind, 0, &branch), out_of_range);
        }
    }
}
