//! Encoding of responses within the size limit of the client.

use std::collections::HashSet;
use std::net::IpAddr;

use simple_dns::rdata::{A, AAAA, CNAME, NS, PTR, RData, SOA, SRV, TXT};
use simple_dns::{CLASS, CharacterString, Name, Packet, PacketFlag, RCODE, ResourceRecord};

use super::query::{Query, copy_query_flags, edns};
use super::records::{DnsRecord, LookupResult};
use super::{Transport, Zone};

/// Minimum and maximum size of a response over UDP, in bytes: without EDNS, and with the largest size accepted. Clients
/// that announce large sizes tend to be those that never retry over TCP, such as `HAProxy`.
const UDP_LEN: (u16, u16) = (512, 8_192);
/// Size of a response without answers and without the question's name: header, type and class, EDNS.
const OVERHEAD_LEN: usize = 12 + 4 + 11;
/// Size of the shortest answer, an IPv4 address.
const ANSWER_LEN_MIN: usize = 16;
/// Maximum length of a string in a TXT record, in bytes.
const STRING_LEN_MAX: usize = 255;

/// Encoder of the response to a query.
pub(super) struct ResponseEncoder<'a> {
    question: &'a Query<'a>,
    /// Maximum size of the response, in bytes.
    len_max: usize,
}

impl<'a> ResponseEncoder<'a> {
    pub(super) fn new(question: &'a Query<'a>, transport: Transport) -> Self {
        let (least, most) = UDP_LEN;
        let wanted = question.packet.opt().map_or(least, |opt| opt.udp_packet_size);
        let len_max = match transport {
            Transport::Udp => wanted.clamp(least, most),
            Transport::Tcp => u16::MAX,
        };
        Self { question, len_max: len_max.into() }
    }

    /// Upper limit of the number of answers that can fit.
    pub(super) fn answers_max(&self) -> usize {
        self.len_max.saturating_sub(OVERHEAD_LEN + self.question.name_len()) / ANSWER_LEN_MIN
    }

    /// Encodes the records that fit, and sets the flag "truncated" if some do not.
    pub(super) fn write(&self, found: LookupResult, zone: &Zone<'_>) -> Vec<u8> {
        let (code, mut records) = match found {
            LookupResult::Records(records) => (RCODE::NoError, records),
            LookupResult::DanglingAlias(aliases) => (RCODE::NameError, aliases),
            LookupResult::Nothing => (RCODE::NameError, Vec::new()),
        };
        let mut is_truncated = records.len() > self.answers_max();
        records.truncate(self.answers_max());
        loop {
            let bytes = self.bytes(&records, zone, code, is_truncated);
            if bytes.len() <= self.len_max || records.is_empty() {
                return bytes;
            }
            // Never drops more than necessary, because part of the bytes belongs to the header and the question.
            let kept = records.len() * self.len_max / bytes.len();
            records.truncate(kept.min(records.len() - 1));
            is_truncated = true;
        }
    }

    fn bytes(
        &self,
        records: &[DnsRecord],
        zone: &Zone<'_>,
        code: RCODE,
        is_truncated: bool,
    ) -> Vec<u8> {
        let asked = &self.question.packet;
        let mut reply = Packet::new_reply(asked.id());
        copy_query_flags(asked, &mut reply);
        reply.set_flags(PacketFlag::AUTHORITATIVE_ANSWER);
        if zone.settings.forwards {
            reply.set_flags(PacketFlag::RECURSION_AVAILABLE);
        }
        if is_truncated {
            reply.set_flags(PacketFlag::TRUNCATION);
        }
        *reply.rcode_mut() = code;
        reply.questions.clone_from(&asked.questions);
        *reply.opt_mut() = asked.opt().map(|_| edns());
        let record = |name, data| ResourceRecord::new(name, CLASS::IN, zone.settings.ttl, data);
        let mut owner = asked.questions.first().map_or_else(|| name(""), |it| it.qname.clone());
        for found in records {
            let mut answer = record(owner.clone(), data(found));
            match found {
                DnsRecord::Alias(other) => owner = name(other),
                DnsRecord::ForeignAddr { ttl, .. } => answer.ttl = answer.ttl.min(*ttl),
                _ => {}
            }
            reply.answers.push(answer);
        }
        let start_of_authority =
            (records.is_empty() && !is_truncated).then(|| zone.start_of_authority());
        if let Some(start_of_authority) = &start_of_authority {
            // A resolver may forward only a part of the domain, such as `service.consul`, and BIND rejects an SOA above
            // that part. So it stands at the queried name, or at its parent if that name does not exist.
            let skipped = usize::from(code == RCODE::NameError);
            let apex = Name::new_with_labels(owner.get_labels().get(skipped..).unwrap_or_default());
            reply.name_servers = vec![record(apex, data(start_of_authority))];
        }
        let mut seen = HashSet::new();
        for target in records.iter().filter_map(DnsRecord::target) {
            if let Some(addr) = target.addr.filter(|_| seen.insert(&target.name)) {
                reply.additional_records.push(record(name(&target.name), address(addr)));
            }
        }
        reply.build_bytes_vec_compressed().expect("a vector takes all bytes")
    }
}

fn data(record: &DnsRecord) -> RData<'_> {
    match record {
        DnsRecord::Addr(addr) | DnsRecord::ForeignAddr { addr, .. } => address(*addr),
        &DnsRecord::Service { weight, port, ref target } => {
            RData::SRV(SRV { priority: 1, weight, port, target: name(&target.name) })
        }
        DnsRecord::Alias(other) => RData::CNAME(CNAME(name(other))),
        DnsRecord::Pointer(other) => RData::PTR(PTR(name(other))),
        DnsRecord::Text(note) => {
            let strings = note.as_bytes().chunks(STRING_LEN_MAX).flat_map(CharacterString::new);
            RData::TXT(strings.fold(TXT::new(), TXT::with_char_string))
        }
        DnsRecord::NameServer(target) => RData::NS(NS(name(&target.name))),
        DnsRecord::StartOfAuthority { server, postmaster, serial } => RData::SOA(SOA {
            mname: name(server),
            rname: name(postmaster),
            serial: *serial,
            refresh: 3_600,
            retry: 600,
            expire: 86_400,
            // Minimum time of negative caching: a missing service may register at any moment.
            minimum: 0,
        }),
    }
}

const fn address(addr: IpAddr) -> RData<'static> {
    match addr {
        IpAddr::V4(addr) => RData::A(A { address: addr.to_bits() }),
        IpAddr::V6(addr) => RData::AAAA(AAAA { address: addr.to_bits() }),
    }
}

/// Encodes a name of this zone. All such names are short enough for DNS.
fn name(text: &str) -> Name<'_> {
    Name::new_unchecked(text)
}
