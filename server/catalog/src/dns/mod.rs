//! The catalog as a DNS zone: takes the bytes of a query, returns the bytes of the response.
//!
//! Names and answers follow Consul's agents, so that their clients work unchanged.
//!
//! | module | contents |
//! |---|---|
//! | `alias` | completes an alias with addresses from another server |
//! | `response` | encodes a response within the client's size limit |
//! | `records` | finds the records of a name |
//! | `weighted_order` | weighted random order of services |
//! | [`zone`] | names and addresses of nodes and services |
//! | `queried_name` | parses the meaning of a name |
//! | `query` | decodes a query |
//! | [`domain`] | the zone's domain and settings |

mod alias;
pub mod domain;
mod queried_name;
mod query;
mod records;
mod response;
mod weighted_order;
pub mod zone;

pub use alias::ForeignAlias;
pub use domain::{Domain, Settings};
pub use query::refuse;
pub use simple_dns::RCODE;
pub use zone::{Distances, Zone};

use queried_name::QueriedName;
use query::Query;
use records::LookupResult;
use response::ResponseEncoder;

/// Transport of a query. Limits the size of the response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    /// UDP: the response has at most the size announced by the client by EDNS, 512 bytes by default.
    Udp,
    /// TCP.
    Tcp,
}

/// Outcome of a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// Response to send back.
    Message(Vec<u8>),
    /// The name belongs to another domain: forward the query, or [`refuse`].
    OtherDomain,
    /// The service has a host name of another domain, whose addresses belong into the response.
    ForeignAlias(ForeignAlias),
    /// The message is not a query. A response would go to a host that asked nothing.
    Ignore,
}

impl Zone<'_> {
    /// Answers a query. `seed` determines the random order of services.
    #[must_use]
    pub fn answer(&self, message: &[u8], transport: Transport, seed: u64) -> Answer {
        let question = match Query::decode(message) {
            Ok(question) => question,
            Err(None) => return Answer::Ignore,
            Err(Some(code)) => return Answer::Message(refuse(message, code)),
        };
        let reply = ResponseEncoder::new(&question, transport);
        let subject = QueriedName::parse(&question.name(), &self.settings.domain);
        let (record_type, limit) = (question.record_type, reply.answers_max());
        let Some(mut found) = self.find(&subject, record_type, limit, seed) else {
            return Answer::OtherDomain;
        };
        if let Some(name) = self.follow_aliases(&mut found, record_type, limit, seed)
            && self.settings.forwards
            && let LookupResult::Records(records) = &mut found
        {
            let records = core::mem::take(records);
            return Answer::ForeignAlias(ForeignAlias { records, name, record_type });
        }
        Answer::Message(reply.write(found, self))
    }

    /// Answers a query whose outcome was a [`ForeignAlias`]. `response` is that of another server to
    /// [`ForeignAlias::query`]; without one the client gets SERVFAIL, and tries again.
    #[must_use]
    pub fn answer_alias(
        &self,
        message: &[u8],
        transport: Transport,
        alias: ForeignAlias,
        response: Option<&[u8]>,
    ) -> Vec<u8> {
        let Ok(question) = Query::decode(message) else {
            return refuse(message, RCODE::FormatError);
        };
        match response.and_then(|response| alias.complete(response)) {
            Some(found) => ResponseEncoder::new(&question, transport).write(found, self),
            None => refuse(message, RCODE::ServerFailure),
        }
    }
}

#[cfg(test)]
mod tests;
