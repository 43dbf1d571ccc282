//! Decoding of DNS queries.

use simple_dns::rdata::OPT;
use simple_dns::{CLASS, OPCODE, Packet, PacketFlag, QCLASS, QTYPE, RCODE, header_buffer};

/// Maximum size of a UDP message that we announce, in bytes: small enough never to be fragmented.
const QUERY_LEN_MAX: u16 = 1_232;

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
        if packet.opt().is_some_and(|opt| opt.version != 0) {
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
    let mut reply = Packet::new_reply(header_buffer::id(message).unwrap_or_default());
    if let Ok(asked) = Packet::parse(message) {
        *reply.opcode_mut() = asked.opcode();
        copy_query_flags(&asked, &mut reply);
        // A resolver takes a response without EDNS for a server that lacks it, and asks again without.
        *reply.opt_mut() = asked.opt().map(|_| edns());
        reply.questions = asked.questions;
    }
    *reply.rcode_mut() = code;
    reply.build_bytes_vec().expect(
        "only a query with EDNS gets an extended code, and a parsed question can be written",
    )
}

/// OPT record of our messages.
pub(super) const fn edns() -> OPT<'static> {
    OPT { opt_codes: Vec::new(), udp_packet_size: QUERY_LEN_MAX, version: 0, flags: 0 }
}

/// Copies the flags that a response repeats from the query.
pub(super) fn copy_query_flags(asked: &Packet<'_>, reply: &mut Packet<'_>) {
    let repeated = PacketFlag::RECURSION_DESIRED | PacketFlag::CHECKING_DISABLED;
    for flag in repeated.iter().filter(|&flag| asked.has_flags(flag)) {
        reply.set_flags(flag);
    }
}
