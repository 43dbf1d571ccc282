//! Applies a node's settings to the *layers* around its messages: the cluster's label, encryption (*sealing*), the
//! checksum and compression. The formats themselves are in `wire::packet` and `wire::stream`.

use alloc::string::ToString;
use alloc::vec::Vec;

use crate::config::Params;
use crate::hash::Keyed;
use crate::identity::Identity;
use crate::rng::{Rng, RngStream};
use crate::wire::keyring::{Keyring, Version};
use crate::wire::message::MessageType;
use crate::wire::packet::{self, Checksum, Finish, Opener, PacketWriter, Protection};
use crate::wire::stream::{FRAME_HEADER, FRAME_LEN_MAX, Layers, frame};

/// Whether a message carries the cluster's label. While a label is being added to a running cluster, some do not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Label {
    Present,
    Absent,
}

impl Label {
    /// Returns whether outgoing messages carry the label.
    pub(crate) fn sent(params: &Params) -> Self {
        if params.label_outgoing { Self::Present } else { Self::Absent }
    }

    /// Returns whether a datagram or stream that begins with `bytes` must carry the label.
    pub(crate) fn received(params: &Params, bytes: &[u8]) -> Self {
        let has_one = bytes.first() == Some(&MessageType::HAS_LABEL.0);
        if params.label_incoming || has_one { Self::Present } else { Self::Absent }
    }

    fn bytes(self, params: &Params) -> &[u8] {
        match self {
            Self::Present => &params.label,
            Self::Absent => &[],
        }
    }
}

/// Creates the generator of a node's nonces.
///
/// All members share the key, so a program that gave each of them the same seed would repeat every nonce. The identity
/// therefore selects the generator's stream, and two nodes or two starts differ if any part of their identities does.
fn nonce_rng(identity: &Identity, rng_seed: [u8; 32]) -> Rng {
    let Identity { name, addr, incarnation, boot_epoch } = identity;
    let stream = Keyed::new(rng_seed, 4).parts(&[
        name.as_bytes(),
        addr.to_string().as_bytes(),
        &incarnation.0.to_be_bytes(),
        &boot_epoch.0.to_be_bytes(),
    ]);
    Rng::numbered(Rng::child(rng_seed, RngStream::Nonces).bytes(), stream)
}

/// Keys and buffers for encryption and compression.
#[derive(Debug)]
pub(crate) struct Packing {
    pub(crate) keyring: Keyring,
    nonce_rng: Rng,
    pub(crate) opener: Opener,
    /// Buffer for compressed datagrams.
    packed: Vec<u8>,
}

impl Packing {
    pub(crate) fn new(keyring: Keyring, identity: &Identity, rng_seed: [u8; 32]) -> Self {
        let nonce_rng = nonce_rng(identity, rng_seed);
        Self { keyring, nonce_rng, opener: Opener::default(), packed: Vec::new() }
    }

    /// Returns the label and keys against which incoming datagrams and streams are checked.
    pub(crate) fn protection<'a>(&'a self, params: &'a Params, label: Label) -> Protection<'a> {
        Protection {
            label: label.bytes(params),
            keyring: &self.keyring,
            verify_incoming: params.verify_incoming,
        }
    }

    /// Returns whether the node encrypts all outgoing messages and also rejects incoming plaintext.
    pub(crate) fn is_sealed(&self, params: &Params) -> bool {
        params.verify_incoming && self.seal_version(params).is_some()
    }

    /// Encryption version of outgoing messages; `None` if they are not encrypted.
    pub(crate) fn seal_version(&self, params: &Params) -> Option<Version> {
        let seals = params.verify_outgoing && !self.keyring.is_empty();
        seals.then(|| Version::for_protocol(params.protocol_version))
    }

    // ── Datagrams ───────────────────────────────────────────────────────────────────────────────

    /// Returns the bytes that the layers add to a datagram with one message.
    pub(crate) fn datagram_overhead(&self, params: &Params) -> usize {
        packet::overhead(Label::sent(params).bytes(params), self.seal_version(params))
    }

    pub(crate) fn writer<'b>(
        &self,
        params: &Params,
        buf: &'b mut [u8],
        checksum: Checksum,
    ) -> PacketWriter<'b> {
        let label = Label::sent(params).bytes(params);
        match self.seal_version(params) {
            Some(version) => PacketWriter::sealed(buf, label, version, checksum),
            None => PacketWriter::new(buf, label, checksum),
        }
    }

    /// Compresses and encrypts a datagram that was started with [`writer`](Self::writer). Returns its final length.
    pub(crate) fn finish(&mut self, params: &Params, writer: &mut PacketWriter<'_>) -> usize {
        let nonce = self.seal_version(params).map(|_| self.nonce_rng.bytes());
        writer.complete(Finish {
            compress: params.compression.then_some(&mut self.packed),
            seal: nonce.map(|nonce| (&self.keyring, nonce)),
        })
    }

    // ── Streams ─────────────────────────────────────────────────────────────────────────────────

    /// Returns the maximum length of a message that, with its layers, takes at most `bytes_max` bytes on a stream. The
    /// result also respects the peers' limit on encrypted frames.
    pub(crate) fn stream_room(&self, params: &Params, bytes_max: usize) -> usize {
        let bytes_max = bytes_max - packet::label_overhead(&params.label);
        self.seal_version(params).map_or(bytes_max, |version| {
            (bytes_max - FRAME_HEADER).min(FRAME_LEN_MAX as usize) - version.overhead()
        })
    }

    /// Encodes a request for a stream: the label, followed by the compressed and encrypted message.
    pub(crate) fn request(&mut self, params: &Params, message: Vec<u8>) -> Vec<u8> {
        let sent = Label::sent(params);
        let frame = self.answer(params, sent, message);
        let label = sent.bytes(params);
        if label.is_empty() {
            return frame;
        }
        let mut bytes = Vec::new();
        let label = packet::put_label(&mut bytes, label);
        debug_assert!(label.is_ok(), "a label's length is checked with the parameters");
        bytes.extend_from_slice(&frame);
        bytes
    }

    /// Encodes an answer for a stream. An answer is sent without a label, but its encryption authenticates the label of
    /// the request, which `label` specifies.
    pub(crate) fn answer(&mut self, params: &Params, label: Label, message: Vec<u8>) -> Vec<u8> {
        self.frame(params, label, message, params.compression)
    }

    /// Compresses and encrypts a message. `label` says whether the request on this stream carried the label.
    pub(crate) fn frame(
        &mut self,
        params: &Params,
        label: Label,
        message: Vec<u8>,
        compress: bool,
    ) -> Vec<u8> {
        let seal = self.seal_version(params).map(|version| (version, self.nonce_rng.bytes()));
        let layers = Layers {
            compress,
            seal: seal.map(|(version, nonce)| (&self.keyring, version, nonce)),
            label: label.bytes(params),
        };
        frame(message, layers)
    }
}
