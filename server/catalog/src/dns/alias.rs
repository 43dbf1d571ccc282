//! Services whose address is a host name. The response has the alias (CNAME) and the addresses behind it, because the
//! resolvers of C libraries do not ask on.

use std::net::IpAddr;

use simple_dns::rdata::RData;
use simple_dns::{
    CLASS, Name, Packet, PacketFlag, QCLASS, QTYPE, Question, RCODE, TYPE, header_buffer,
};

use super::Zone;
use super::queried_name::QueriedName;
use super::query::edns;
use super::records::{DnsRecord, LookupResult};

/// Maximum number of aliases that are followed. Services may name each other in a circle.
const ALIASES_MAX: usize = 8;

/// A response that ends with an alias to another domain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForeignAlias {
    pub(super) records: Vec<DnsRecord>,
    /// Host name to which the last alias leads.
    pub(super) name: String,
    pub(super) record_type: QTYPE,
}

impl ForeignAlias {
    /// Encodes the query for the addresses of the host name. Its ID is 0.
    #[must_use]
    pub fn query(&self) -> Vec<u8> {
        let mut query = Packet::new_query(0);
        query.set_flags(PacketFlag::RECURSION_DESIRED);
        let (name, class) = (Name::new_unchecked(&self.name), QCLASS::CLASS(CLASS::IN));
        query.questions.push(Question::new(name, self.record_type, class, false));
        *query.opt_mut() = Some(edns());
        query.build_bytes_vec().expect("a vector takes all bytes")
    }

    /// Returns whether a response to the query is truncated, so that the query must be repeated over TCP.
    #[must_use]
    pub fn is_truncated(response: &[u8]) -> bool {
        header_buffer::has_flags(response, PacketFlag::TRUNCATION).unwrap_or_default()
    }

    /// Appends the addresses in the response to the query, behind whatever further aliases. Returns `None` if the other
    /// server has failed, because the aliases alone would tell the client that the host has no address.
    pub(super) fn complete(mut self, response: &[u8]) -> Option<LookupResult> {
        let packet = Packet::parse(response).ok().filter(|_| !Self::is_truncated(response))?;
        match packet.rcode() {
            RCODE::NoError => {}
            RCODE::NameError => return Some(LookupResult::DanglingAlias(self.records)),
            _ => return None,
        }
        let asked = packet.answers.iter().filter(|answer| answer.match_qtype(self.record_type));
        let addresses = asked.filter_map(|answer| {
            let addr = match &answer.rdata {
                RData::A(a) => IpAddr::V4(a.address.into()),
                RData::AAAA(aaaa) => IpAddr::V6(aaaa.address.into()),
                _ => return None,
            };
            Some(DnsRecord::ForeignAddr { addr, ttl: answer.ttl })
        });
        self.records.extend(addresses);
        Some(LookupResult::Records(self.records))
    }
}

impl Zone<'_> {
    /// While the records end with an alias within the zone, appends the records behind it. Returns the host name if an
    /// alias leads to another domain.
    pub(super) fn follow_aliases(
        &self,
        found: &mut LookupResult,
        record_type: QTYPE,
        limit: usize,
        seed: u64,
    ) -> Option<String> {
        if !matches!(record_type, QTYPE::TYPE(TYPE::A | TYPE::AAAA)) {
            return None;
        }
        let LookupResult::Records(records) = found else { return None };
        while records.len() <= ALIASES_MAX {
            let Some(DnsRecord::Alias(name)) = records.last() else { break };
            let subject = QueriedName::parse(&name.to_lowercase(), &self.settings.domain);
            match self.find(&subject, record_type, limit, seed) {
                None => return Some(name.clone()),
                Some(LookupResult::Records(more)) if !more.is_empty() => records.extend(more),
                Some(LookupResult::Nothing) => {
                    *found = LookupResult::DanglingAlias(core::mem::take(records));
                    break;
                }
                Some(_) => break,
            }
        }
        None
    }
}
