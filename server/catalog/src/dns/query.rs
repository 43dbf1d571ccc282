//! Decoding of DNS queries.

use std::borrow::Cow;

use simple_dns::rdata::OPT;
use simple_dns::{CLASS, OPCODE, Packet, PacketFlag, QCLASS, QTYPE, RCODE, TYPE, header_buffer};

/// Length of the header before the question, in bytes.
const HEADER_LEN: usize = 12;
/// Maximum size of a UDP message that we announce, in bytes: small enough never to be fragmented.
const QUERY_LEN_MAX: u16 = 1_232;
/// Length of an OPT record without options, and the offset of the upper bits of the response code in it. The version of
/// EDNS follows them (RFC 6891). `simple-dns` expects both at other offsets, so they are read and written here.
const OPT_LEN: usize = 11;
const OPT_CODE_AT: usize = 5;

/// A query with exactly one question.
pub(super) struct Query<'a> {
    /// The whole query.
    pub(super) packet: Packet<'a>,
    /// Requested record type.
    pub(super) record_type: QTYPE,
}

impl<'a> Query<'a> {
    /// Decodes a query.
    ///
    /// # Errors
    ///
    /// Response code for a query that no zone could answer. `None` if the message deserves no response.
    pub(super) fn decode(message: &'a [u8]) -> Result<Self, Option<RCODE>> {
        // Answering a response could make two servers answer each other forever.
        if header_buffer::has_flags(message, PacketFlag::RESPONSE).unwrap_or(true) {
            return Err(None);
        }
        let packet = Packet::parse(message).map_err(|_| Some(RCODE::FormatError))?;
        if edns_version(message).is_some_and(|version| version != 0) {
            return Err(Some(RCODE::BADVERS));
        }
        if packet.opcode() != OPCODE::StandardQuery {
            return Err(Some(RCODE::NotImplemented));
        }
        let [question] = &packet.questions[..] else { return Err(Some(RCODE::FormatError)) };
        let record_type = question.qtype;
        let is_internet = matches!(question.qclass, QCLASS::CLASS(CLASS::IN) | QCLASS::ANY);
        if !is_internet || matches!(record_type, QTYPE::AXFR | QTYPE::IXFR) {
            return Err(Some(RCODE::Refused));
        }
        Ok(Self { packet, record_type })
    }

    /// Queried name in lowercase.
    pub(super) fn name(&self) -> String {
        let labels = self.packet.questions.iter().flat_map(|question| question.qname.as_bytes());
        let labels = labels.map(|label| String::from_utf8_lossy(label).to_lowercase());
        labels.collect::<Vec<_>>().join(".")
    }

    /// Length of the encoded name, in bytes.
    pub(super) fn name_len(&self) -> usize {
        let labels = self.packet.questions.iter().flat_map(|question| question.qname.as_bytes());
        labels.map(|label| label.len() + 1).sum::<usize>() + 1
    }
}

/// Encodes a response without records and with an error code.
#[must_use]
pub fn refuse(message: &[u8], code: RCODE) -> Vec<u8> {
    let known = ParsableQuery::new(message);
    let mut reply = Packet::new_reply(header_buffer::id(message).unwrap_or_default());
    if let Ok(asked) = Packet::parse(&known.message) {
        *reply.opcode_mut() = asked.opcode();
        copy_query_flags(&asked, &mut reply);
        // A resolver takes a response without EDNS for a server that lacks it, and asks again without.
        *reply.opt_mut() = asked.opt().map(|_| edns());
        reply.questions = asked.questions;
    }
    let is_bad_version = code == RCODE::BADVERS && reply.opt().is_some();
    *reply.rcode_mut() = if is_bad_version { RCODE::NoError } else { code };
    let mut bytes = reply.build_bytes_vec().expect("a vector takes all bytes");
    if is_bad_version {
        // BADVERS is 16: the header has the lower four bits.
        let at = bytes.len() - OPT_LEN + OPT_CODE_AT;
        bytes[at] = 1;
    }
    known.restore(bytes)
}

/// OPT record of our messages.
pub(super) const fn edns() -> OPT<'static> {
    OPT { opt_codes: Vec::new(), udp_packet_size: QUERY_LEN_MAX, version: 0 }
}

/// Version of EDNS in a query whose OPT record follows the question, as in those of all resolvers.
fn edns_version(message: &[u8]) -> Option<u8> {
    // Type and class end the question.
    let opt = message.get(question_type_at(message)? + 4..)?.first_chunk::<OPT_LEN>()?;
    // The root name, and type 41.
    opt.starts_with(&[0, 0, 41]).then_some(opt[OPT_CODE_AT + 1])
}

/// Copies the flags that a response repeats from the query.
pub(super) fn copy_query_flags(asked: &Packet<'_>, reply: &mut Packet<'_>) {
    let repeated = PacketFlag::RECURSION_DESIRED | PacketFlag::CHECKING_DISABLED;
    for flag in repeated.iter().filter(|&flag| asked.has_flags(flag)) {
        reply.set_flags(flag);
    }
}

/// A query whose record type the parser knows. The parser cannot represent all types: an unknown one is replaced by a
/// type that no name has, and put back into the response.
pub(super) struct ParsableQuery<'a> {
    pub(super) message: Cow<'a, [u8]>,
    /// Offset and original value of a replaced type.
    replaced: Option<(usize, [u8; 2])>,
}

impl<'a> ParsableQuery<'a> {
    pub(super) fn new(message: &'a [u8]) -> Self {
        let mut known = Self { message: message.into(), replaced: unknown_type(message) };
        if let Some((at, _)) = known.replaced {
            replace_type(known.message.to_mut(), at, u16::from(TYPE::NULL).to_be_bytes());
        }
        known
    }

    /// Puts the original type back into the response, where the question has the same offset.
    pub(super) fn restore(&self, mut reply: Vec<u8>) -> Vec<u8> {
        if let Some((at, record_type)) = self.replaced {
            replace_type(&mut reply, at, record_type);
        }
        reply
    }
}

fn replace_type(bytes: &mut [u8], at: usize, record_type: [u8; 2]) {
    if let Some(place) = bytes.get_mut(at..at + record_type.len()) {
        place.copy_from_slice(&record_type);
    }
}

/// Offset of the question's type.
fn question_type_at(message: &[u8]) -> Option<usize> {
    let mut at = HEADER_LEN;
    loop {
        match usize::from(*message.get(at)?) {
            0 => return Some(at + 1),
            // The first question cannot use compression, as no name precedes it.
            len @ 1..64 => at += 1 + len,
            _ => return None,
        }
    }
}

/// Offset and value of the question's type, if the parser does not know the type.
fn unknown_type(message: &[u8]) -> Option<(usize, [u8; 2])> {
    let at = question_type_at(message)?;
    let record_type = *message.get(at..)?.first_chunk()?;
    let is_unknown = QTYPE::try_from(u16::from_be_bytes(record_type)).is_err();
    is_unknown.then_some((at, record_type))
}
