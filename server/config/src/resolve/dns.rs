//! DNS queries to a single server (RFC 1035, RFC 2782): over UDP, and over TCP when the answer was truncated.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, PacketFlag, QCLASS, QTYPE, Question, RCODE, TYPE};
use tokio::time::timeout;

use super::{ResolveError, exchange};

/// Timeout of an attempt. The caller retries later, without limit.
const ATTEMPT: Duration = Duration::from_secs(2);
/// Number of attempts over UDP, since a datagram may be lost.
const ATTEMPTS: usize = 2;

/// Record type of a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RecordType {
    A,
    Aaaa,
    Srv,
}

/// A record of an answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Record {
    Ip(IpAddr),
    Service(Service),
}

/// SRV record: one host of a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Service {
    pub(super) priority: u16,
    pub(super) weight: u16,
    pub(super) port: u16,
    pub(super) target: String,
}

impl Record {
    pub(super) const fn ip(&self) -> Option<IpAddr> {
        match self {
            Self::Ip(ip) => Some(*ip),
            Self::Service(_) => None,
        }
    }

    pub(super) fn service(self) -> Option<Service> {
        match self {
            Self::Service(service) => Some(service),
            Self::Ip(_) => None,
        }
    }

    fn of(rdata: &RData<'_>, kind: RecordType) -> Option<Self> {
        match (rdata, kind) {
            (RData::A(a), RecordType::A) => Some(Self::Ip(Ipv4Addr::from(a.address).into())),
            (RData::AAAA(aaaa), RecordType::Aaaa) => {
                Some(Self::Ip(Ipv6Addr::from(aaaa.address).into()))
            }
            (RData::SRV(srv), RecordType::Srv) => Some(Self::Service(Service {
                priority: srv.priority,
                weight: srv.weight,
                port: srv.port,
                target: srv.target.to_string(),
            })),
            _ => None,
        }
    }
}

impl From<RecordType> for TYPE {
    fn from(kind: RecordType) -> Self {
        match kind {
            RecordType::A => Self::A,
            RecordType::Aaaa => Self::AAAA,
            RecordType::Srv => Self::SRV,
        }
    }
}

/// Queries `server` for the records of `name`. Returns an empty list if the name has no such records or does
/// not exist.
///
/// # Errors
///
/// [`ResolveError::Server`] if no valid answer arrives, or if the name does not fit into a query.
pub(super) async fn lookup(
    server: SocketAddr,
    name: &str,
    kind: RecordType,
) -> Result<Vec<Record>, ResolveError> {
    let failed = |reason: io::Error| ResolveError::Server { server, reason: reason.to_string() };
    // A random id, so that only an attacker who sees the query can forge an answer.
    let id = u16::from_be_bytes(rumormill_net::entropy().map_err(failed)?);
    let query = build_query(id, name, kind).map_err(failed)?;
    let mut last = io::Error::from(io::ErrorKind::TimedOut);
    for _ in 0..ATTEMPTS {
        let asked = async {
            match exchange::by_udp(server, &query, |message| read(message, id, name, kind)).await? {
                Answer::Whole(records) => Ok(records),
                Answer::Truncated => by_tcp(server, &query, id, name, kind).await,
            }
        };
        match timeout(ATTEMPT, asked).await {
            Ok(Ok(records)) => return Ok(records),
            Ok(Err(error)) => last = error,
            Err(_) => last = io::Error::new(io::ErrorKind::TimedOut, "timeout"),
        }
    }
    Err(failed(last))
}

fn build_query(id: u16, name: &str, kind: RecordType) -> io::Result<Vec<u8>> {
    let mut packet = Packet::new_query(id);
    packet.set_flags(PacketFlag::RECURSION_DESIRED);
    let name = Name::new(name.trim_end_matches('.')).map_err(io::Error::other)?;
    let kind = QTYPE::TYPE(kind.into());
    packet.questions.push(Question::new(name, kind, QCLASS::CLASS(CLASS::IN), false));
    packet.build_bytes_vec().map_err(io::Error::other)
}

/// A server's answer to a query.
#[derive(Debug, PartialEq, Eq)]
enum Answer {
    Whole(Vec<Record>),
    /// The records did not fit into the message.
    Truncated,
}

async fn by_tcp(
    server: SocketAddr,
    query: &[u8],
    id: u16,
    name: &str,
    kind: RecordType,
) -> io::Result<Vec<Record>> {
    match read(&exchange::by_tcp(server, query).await?, id, name, kind)? {
        Some(Answer::Whole(records)) => Ok(records),
        Some(Answer::Truncated) => Err(io::Error::other("its answer over TCP is truncated")),
        None => Err(io::Error::other("it answered another query")),
    }
}

/// Parses a message. `None` if the message does not answer this query.
fn read(message: &[u8], id: u16, name: &str, kind: RecordType) -> io::Result<Option<Answer>> {
    let packet = match Packet::parse(message) {
        Ok(packet) => packet,
        // The header comes first, so a message truncated within its records still has the flag.
        Err(_) if is_truncated_answer(message, id) => return Ok(Some(Answer::Truncated)),
        Err(_) => return Ok(None),
    };
    if packet.id() != id || !packet.has_flags(PacketFlag::RESPONSE) || !repeats(&packet, name, kind)
    {
        return Ok(None);
    }
    if packet.has_flags(PacketFlag::TRUNCATION) {
        return Ok(Some(Answer::Truncated));
    }
    match packet.rcode() {
        RCODE::NoError | RCODE::NameError => {}
        code => return Err(io::Error::other(format!("it refused: {code:?}"))),
    }
    let records = packet.answers.iter().filter_map(|record| Record::of(&record.rdata, kind));
    Ok(Some(Answer::Whole(records.collect())))
}

fn repeats(packet: &Packet<'_>, name: &str, kind: RecordType) -> bool {
    let asked = name.trim_end_matches('.');
    packet.questions.iter().any(|question| {
        question.qname.to_string().eq_ignore_ascii_case(asked)
            && question.qtype == QTYPE::TYPE(kind.into())
    })
}

/// Whether the header marks the message as truncated, for messages that cannot be parsed further.
fn is_truncated_answer(message: &[u8], id: u16) -> bool {
    const RESPONSE: u8 = 0x80;
    const TRUNCATION: u8 = 0x02;
    match message {
        [high, low, flags, ..] => {
            u16::from_be_bytes([*high, *low]) == id
                && flags & RESPONSE != 0
                && flags & TRUNCATION != 0
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use simple_dns::ResourceRecord;
    use simple_dns::rdata::{A, SRV};

    use super::*;

    const NAME: &str = "_a._udp.example.org";

    /// A server's answer to `build_query(7, NAME, …)`.
    fn answer(kind: RecordType, rdata: Vec<RData<'static>>) -> Packet<'static> {
        let mut packet = Packet::new_reply(7);
        let name = Name::new(NAME).unwrap();
        let kind = QTYPE::TYPE(kind.into());
        packet.questions.push(Question::new(name.clone(), kind, QCLASS::CLASS(CLASS::IN), false));
        let record = |rdata| ResourceRecord::new(name.clone(), CLASS::IN, 1, rdata);
        packet.answers = rdata.into_iter().map(record).collect();
        packet
    }

    fn srv(port: u16, target: &'static str) -> RData<'static> {
        let target = Name::new(target).unwrap();
        RData::SRV(SRV { priority: 1, weight: 2, port, target })
    }

    #[test]
    fn names_in_answers_may_be_compressed() {
        let packet =
            answer(RecordType::Srv, vec![srv(1, "a.example.org"), srv(2, "b.example.org")]);
        for bytes in [packet.build_bytes_vec(), packet.build_bytes_vec_compressed()] {
            let Some(Answer::Whole(records)) =
                read(&bytes.unwrap(), 7, NAME, RecordType::Srv).unwrap()
            else {
                panic!("it is whole")
            };
            let targets: Vec<_> = records.into_iter().filter_map(Record::service).collect();
            assert_eq!((targets.len(), targets[1].target.as_str()), (2, "b.example.org"));
            assert_eq!((targets[0].priority, targets[0].weight, targets[0].port), (1, 2, 1));
        }
    }

    #[test]
    fn answers_to_other_queries_are_ignored() {
        let bytes = answer(RecordType::Srv, vec![srv(1, "a")]).build_bytes_vec().unwrap();
        assert!(read(&bytes, 7, &NAME.to_uppercase(), RecordType::Srv).unwrap().is_some());
        assert_eq!(read(&bytes, 8, NAME, RecordType::Srv).unwrap(), None);
        assert_eq!(read(&bytes, 7, "_b._udp.example.org", RecordType::Srv).unwrap(), None);
        assert_eq!(read(&bytes, 7, NAME, RecordType::A).unwrap(), None);
        let asked = build_query(7, NAME, RecordType::Srv).unwrap();
        assert_eq!(
            read(&asked, 7, NAME, RecordType::Srv).unwrap(),
            None,
            "a question is no answer"
        );
    }

    #[test]
    fn records_of_other_types_are_ignored() {
        let packet = answer(RecordType::A, vec![srv(1, "a"), RData::A(A { address: 0x7f00_0001 })]);
        let found = read(&packet.build_bytes_vec().unwrap(), 7, NAME, RecordType::A).unwrap();
        let loopback = Record::Ip(Ipv4Addr::LOCALHOST.into());
        assert_eq!(found, Some(Answer::Whole(vec![loopback])));
    }

    #[test]
    fn a_missing_name_is_an_empty_answer_and_a_refusal_an_error() {
        let mut packet = answer(RecordType::A, Vec::new());
        *packet.rcode_mut() = RCODE::NameError;
        let found = read(&packet.build_bytes_vec().unwrap(), 7, NAME, RecordType::A).unwrap();
        assert_eq!(found, Some(Answer::Whole(Vec::new())));
        *packet.rcode_mut() = RCODE::ServerFailure;
        assert!(read(&packet.build_bytes_vec().unwrap(), 7, NAME, RecordType::A).is_err());
    }

    #[test]
    fn a_truncated_answer_is_recognised() {
        let mut packet = answer(RecordType::Srv, vec![srv(1, "a")]);
        packet.set_flags(PacketFlag::TRUNCATION);
        let bytes = packet.build_bytes_vec().unwrap();
        for len in [bytes.len(), bytes.len() - 3] {
            let found = read(&bytes[..len], 7, NAME, RecordType::Srv).unwrap();
            assert_eq!(found, Some(Answer::Truncated), "{len}");
        }
    }

    #[test]
    fn names_too_long_for_a_query_are_refused() {
        assert!(build_query(1, &"a".repeat(64), RecordType::A).is_err(), "a label of 64 bytes");
        assert!(build_query(1, &"a.".repeat(128), RecordType::A).is_err(), "a name of 257 bytes");
    }

    proptest! {
        #[test]
        fn any_bytes_are_parsed_without_a_panic(
            noise in proptest::collection::vec(any::<u8>(), 0..200),
            at in 0_usize..90,
            byte: u8,
        ) {
            let _ = read(&noise, 7, NAME, RecordType::Srv);
            let packet = answer(RecordType::Srv, vec![srv(1, "a.example.org"), srv(2, "b")]);
            let mut bytes = packet.build_bytes_vec_compressed().unwrap();
            if let Some(there) = bytes.get_mut(at) {
                *there = byte;
            }
            let _ = read(&bytes, 7, NAME, RecordType::Srv);
            bytes.truncate(at);
            let _ = read(&bytes, 7, NAME, RecordType::Srv);
        }
    }
}
