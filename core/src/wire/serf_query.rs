//! Serf's queries and their answers, which travel as memberlist user messages.
//!
//! A query is gossiped to all members. Each member that matches the query's filters sends an answer directly to the
//! *asker*, the agent that started the query. The asker can also request extra copies of each answer, which other
//! members relay. Serf's key management (`serf keys`) is built on queries.

use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use super::keyring::{Key, KeyChange, KeyError, Keyring};
use super::message::NodeAddr;
use super::msgpack::{
    Blob, put_blob, put_bool, put_list, put_map, put_raw, put_u64, put_uint, read_bytes, read_list,
    read_struct, read_u64, read_uint,
};
use super::serf::QUERY;
use super::{DecodeError, Full, Reader, Sink};

/// First byte of a user message: an answer to a query.
const ANSWER: u8 = 5;
/// First byte of a query's payload: a key.
const KEY_REQUEST: u8 = 7;
/// First byte of an answer's payload: the result of a key command.
const KEY_ANSWER: u8 = 8;
/// First byte of a user message: an answer that the recipient should relay to the asker.
const RELAY: u8 = 9;

/// First byte of a filter: a list of names.
const BY_NAME: u8 = 0;

/// In a query, the flag that requests an acknowledgement. In an answer, the flag that marks an acknowledgement.
const ACK: u32 = 1;

/// The fields of a query that a member needs to answer it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Query<'a> {
    /// The Lamport time of the query.
    pub ltime: u64,
    /// A random number. Together with `ltime`, it identifies the query.
    pub id: u32,
    /// Address to which the answer goes.
    pub asker: SocketAddr,
    /// Whether this member matches all filters. A filter on tags never matches, because it is a regular expression,
    /// which this crate does not evaluate.
    pub is_for_us: bool,
    /// Whether the asker wants an acknowledgement.
    pub wants_ack: bool,
    /// Number of copies of the answer to relay through other members.
    pub relays: u8,
    /// Time for which the asker waits.
    pub timeout: Duration,
    /// Name of the query.
    pub name: Blob<'a>,
    /// Payload of the query.
    pub payload: Blob<'a>,
}

impl<'a> Query<'a> {
    /// Decodes a query, and evaluates its filters for the member named `node`. Returns `None` for any other message.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] for a malformed query.
    pub fn decode(bytes: &'a [u8], node: &[u8]) -> Result<Option<Self>, DecodeError> {
        const NAMES: [&str; 11] = [
            "LTime",
            "ID",
            "Addr",
            "Port",
            "SourceNode",
            "Filters",
            "Flags",
            "RelayFactor",
            "Timeout",
            "Name",
            "Payload",
        ];
        let Some((&QUERY, body)) = bytes.split_first() else { return Ok(None) };
        let (mut addr, mut port, mut flags) = (Blob::Nil, 0, 0);
        let mut query = Self {
            ltime: 0,
            id: 0,
            asker: SocketAddr::from(([0; 4], 0)),
            is_for_us: true,
            wants_ack: false,
            relays: 0,
            timeout: Duration::ZERO,
            name: Blob::Nil,
            payload: Blob::Nil,
        };
        read_struct(&mut Reader::new(body), &NAMES, |index, reader| {
            let what = NAMES[index];
            match what {
                "LTime" => query.ltime = read_u64(reader, what)?,
                "ID" => query.id = read_uint(reader, what)?,
                "Addr" => addr = read_bytes(reader, what)?,
                "Port" => port = read_uint(reader, what)?,
                "Filters" => read_list(reader, what, |reader| {
                    query.is_for_us &= passes_filter(&read_bytes(reader, what)?, node)?;
                    Ok(())
                })?,
                "Flags" => flags = read_uint(reader, what)?,
                "RelayFactor" => query.relays = read_uint(reader, what)?,
                "Timeout" => query.timeout = Duration::from_nanos(read_u64(reader, what)?),
                "Name" => query.name = read_bytes(reader, what)?,
                "Payload" => query.payload = read_bytes(reader, what)?,
                _ => drop(read_bytes(reader, what)?),
            }
            Ok(())
        })?;
        let addr = NodeAddr::from_wire(&addr, port);
        query.asker = addr.ok_or(DecodeError::OutOfRange { what: "Addr" })?.socket_addr();
        query.wants_ack = flags & ACK != 0;
        Ok(Some(query))
    }

    /// Returns the `serf keys` command in this query, or `None` if the query is not about keys.
    ///
    /// # Errors
    ///
    /// [`KeyError`] if the payload does not hold a valid key.
    pub fn key_order(&self) -> Result<Option<KeyOrder>, KeyError> {
        let change = match &*self.name {
            b"_serf_list-keys" => return Ok(Some(KeyOrder::List)),
            b"_serf_install-key" => KeyChange::Install,
            b"_serf_use-key" => KeyChange::Use,
            b"_serf_remove-key" => KeyChange::Remove,
            _ => return Ok(None),
        };
        // A malformed payload yields an empty key, which `Key::new` then rejects.
        let key = read_key(&self.payload).unwrap_or_default();
        Ok(Some(KeyOrder::Change(change(Key::new(&key)?))))
    }
}

/// Command of `serf keys`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyOrder {
    /// List the keys.
    List,
    /// Change the keys.
    Change(KeyChange),
}

/// Returns whether the member named `node` matches a filter. Only filters by name can match.
fn passes_filter(filter: &[u8], node: &[u8]) -> Result<bool, DecodeError> {
    const WHAT: &str = "filter";
    let Some((&BY_NAME, names)) = filter.split_first() else { return Ok(false) };
    let mut is_named = false;
    read_list(&mut Reader::new(names), WHAT, |reader| {
        is_named |= *read_bytes(reader, WHAT)? == *node;
        Ok(())
    })?;
    Ok(is_named)
}

fn read_key(payload: &[u8]) -> Result<Blob<'_>, DecodeError> {
    let mut key = Blob::Nil;
    if let Some((&KEY_REQUEST, body)) = payload.split_first() {
        read_struct(&mut Reader::new(body), &["Key"], |_, reader| {
            key = read_bytes(reader, "Key")?;
            Ok(())
        })?;
    }
    Ok(key)
}

/// An answer to a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Answer<'a> {
    /// The Lamport time of the query.
    pub ltime: u64,
    /// The id of the query.
    pub id: u32,
    /// Name of the answering member.
    pub from: &'a [u8],
    /// The content of the answer. An empty payload is sent as an acknowledgement of the query.
    pub payload: &'a [u8],
}

impl Answer<'_> {
    /// Writes the user message, without memberlist's type byte.
    ///
    /// # Errors
    ///
    /// [`Full`].
    pub fn encode<S: Sink + ?Sized>(&self, sink: &mut S) -> Result<(), Full> {
        sink.put(&[ANSWER])?;
        put_map(sink, 5)?;
        put_raw(sink, b"Flags")?;
        put_uint(sink, if self.payload.is_empty() { ACK } else { 0 })?;
        put_raw(sink, b"From")?;
        put_raw(sink, self.from)?;
        put_raw(sink, b"ID")?;
        put_uint(sink, self.id)?;
        put_raw(sink, b"LTime")?;
        put_u64(sink, self.ltime)?;
        put_raw(sink, b"Payload")?;
        put_blob(sink, &Blob::nil_if_empty(self.payload))
    }
}

/// Writes the payload of the answer to a `serf keys` command.
///
/// Pass `Ok(Some(keyring))` to list the keys, `Ok(None)` after a successful change, or `Err(reason)` after a failure.
///
/// # Errors
///
/// [`Full`].
pub fn put_key_answer<S: Sink + ?Sized>(
    sink: &mut S,
    answer: Result<Option<&Keyring>, &str>,
) -> Result<(), Full> {
    let ring = answer.ok().flatten();
    sink.put(&[KEY_ANSWER])?;
    put_map(sink, 4)?;
    put_raw(sink, b"Keys")?;
    match ring {
        Some(ring) => {
            put_list(sink, ring.keys().count())?;
            ring.keys().try_for_each(|key| put_raw(sink, &to_base64(key.as_bytes())))?;
        }
        None => put_blob(sink, &Blob::Nil)?,
    }
    put_raw(sink, b"Message")?;
    put_raw(sink, answer.err().unwrap_or_default().as_bytes())?;
    put_raw(sink, b"PrimaryKey")?;
    let primary = ring.and_then(Keyring::primary).map(|key| to_base64(key.as_bytes()));
    put_raw(sink, &primary.unwrap_or_default())?;
    put_raw(sink, b"Result")?;
    put_bool(sink, answer.is_ok())
}

/// Encodes a key in base64, the format in which Serf shows keys to operators.
fn to_base64(bytes: &[u8]) -> Vec<u8> {
    const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut text = Vec::with_capacity(bytes.len().div_ceil(3) * 4);
    for three in bytes.chunks(3) {
        let bits = three.iter().fold(0, |bits, &byte| bits << 8 | usize::from(byte));
        let bits = bits << (8 * (3 - three.len()));
        let digits = [18, 12, 6, 0].map(|shift| DIGITS[bits >> shift & 63]);
        text.extend_from_slice(&digits[..=three.len()]);
        text.resize(text.len().next_multiple_of(4), b'=');
    }
    text
}

/// An answer that another member relays to the asker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Relay<'a> {
    /// Address of the recipient.
    pub to: SocketAddr,
    /// The answer as a user message, without memberlist's type byte.
    pub answer: &'a [u8],
}

impl<'a> Relay<'a> {
    /// Decodes a relayed answer. Returns `None` for any other message.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if the message has no valid address, or wraps anything other than an answer.
    pub fn decode(bytes: &'a [u8]) -> Result<Option<Self>, DecodeError> {
        let Some((&RELAY, body)) = bytes.split_first() else { return Ok(None) };
        let (mut ip, mut port) = (Blob::Nil, 0);
        let mut reader = Reader::new(body);
        read_struct(&mut reader, &["DestAddr", "DestName"], |index, reader| {
            if index == 1 {
                return read_bytes(reader, "DestName").map(drop);
            }
            read_struct(reader, &["IP", "Port"], |index, reader| {
                match index {
                    0 => ip = read_bytes(reader, "IP")?,
                    _ => port = read_uint(reader, "Port")?,
                }
                Ok(())
            })
        })?;
        let to = NodeAddr::from_wire(&ip, port).ok_or(DecodeError::OutOfRange { what: "IP" })?;
        match reader.rest() {
            answer @ [ANSWER, ..] => Ok(Some(Self { to: to.socket_addr(), answer })),
            [other, ..] => Err(DecodeError::UnexpectedType(*other)),
            [] => Err(DecodeError::Truncated { what: "answer" }),
        }
    }

    /// Writes the user message, without memberlist's type byte. `name` is the name of the member at the address `to`.
    ///
    /// # Errors
    ///
    /// [`Full`].
    pub fn encode<S: Sink + ?Sized>(&self, sink: &mut S, name: &[u8]) -> Result<(), Full> {
        let to = NodeAddr::from(self.to);
        sink.put(&[RELAY])?;
        put_map(sink, 2)?;
        put_raw(sink, b"DestAddr")?;
        put_map(sink, 3)?;
        put_raw(sink, b"IP")?;
        put_raw(sink, to.ip_bytes())?;
        put_raw(sink, b"Port")?;
        put_uint(sink, to.port.into())?;
        put_raw(sink, b"Zone")?;
        put_raw(sink, b"")?;
        put_raw(sink, b"DestName")?;
        put_raw(sink, name)?;
        sink.put(self.answer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A query as Serf 0.9.4 writes it, with filters by name and by tag, a request for an ack, and two relays.
    const QUERY: &[u8] = b"\x04\x8b\xa4Addr\xa4\x7f\0\0\x01\xa7Filters\x92\xb0\0\x92\xa6node-a\xa6node-b\
        \xb4\x01\x82\xa4Expr\xa3web\xa3Tag\xa4role\xa5Flags\x01\xa2ID\xce\x01\x02\x03\x04\xa5LTime\x09\
        \xa4Name\xb1_serf_install-key\xa7Payload\xb7\x07\x81\xa3Key\xb00123456789abcdef\xa4Port\xcd\x1f\x0a\
        \xabRelayFactor\x02\xaaSourceNode\xa4serf\xa7Timeout\xce\xbe\xbc\x20\0";

    /// An encoded query with the given list of filters.
    fn with_filters(filters: &[u8]) -> Vec<u8> {
        let find = |name: &[u8]| QUERY.windows(name.len()).position(|at| at == name).unwrap();
        let (start, end) = (find(b"Filters") + 7, find(b"\xa5Flags"));
        [&QUERY[..start], filters, &QUERY[end..]].concat()
    }

    #[test]
    fn a_query_is_read_as_its_filters_say() {
        let query = Query::decode(QUERY, b"node-a").unwrap().unwrap();
        let Query { ltime, id, asker, is_for_us, wants_ack, relays, timeout, .. } = query;
        assert_eq!((ltime, id, asker), (9, 0x0102_0304, SocketAddr::from(([127, 0, 0, 1], 7946))));
        assert_eq!((wants_ack, relays, timeout), (true, 2, Duration::from_millis(3_200)));
        assert!(!is_for_us, "nobody of ours judges tags");
        let is_for = |filters: &[u8], node: &[u8]| {
            Query::decode(&with_filters(filters), node).unwrap().unwrap().is_for_us
        };
        let named = b"\x91\xb0\0\x92\xa6node-a\xa6node-b";
        assert!(is_for(b"\xc0", b"x") && is_for(b"\x90", b"x"));
        assert!(is_for(named, b"node-a") && is_for(named, b"node-b") && !is_for(named, b"node-c"));
        assert!(!is_for(b"\x91\xa0", b"x") && !is_for(b"\x91\xa1\x02", b"x"), "unknown ones");
        assert_eq!(Query::decode(b"\x03\x80", b"x"), Ok(None));
    }

    #[test]
    fn a_query_that_is_cut_off_or_names_no_address_is_refused() {
        for len in 1..QUERY.len() {
            assert!(Query::decode(&QUERY[..len], b"node-a").is_err(), "{len} bytes");
        }
        for nonsense in [&b"\x04hello"[..], b"\x04\x80", b"\x04\xdf\xff\xff\xff\xff"] {
            assert!(Query::decode(nonsense, b"node-a").is_err());
        }
    }

    #[test]
    #[cfg(feature = "encryption")]
    fn a_query_about_keys_says_what_to_do() {
        let key = Key::new(b"0123456789abcdef").unwrap();
        let query = Query::decode(QUERY, b"node-a").unwrap().unwrap();
        let order = |name: &'static [u8]| Query { name: name.into(), ..query.clone() }.key_order();
        let change = |change| Ok(Some(KeyOrder::Change(change)));
        assert_eq!(query.key_order(), change(KeyChange::Install(key.clone())));
        assert_eq!(order(b"_serf_use-key"), change(KeyChange::Use(key.clone())));
        assert_eq!(order(b"_serf_remove-key"), change(KeyChange::Remove(key)));
        assert_eq!(order(b"_serf_list-keys"), Ok(Some(KeyOrder::List)));
        assert_eq!(order(b"_serf_ping"), Ok(None));
        let payload = Blob::Borrowed(b"\x07\x81\xa3Key\xa3abc");
        let refused = Query { payload, ..query.clone() }.key_order();
        assert_eq!(refused, Err(KeyError::Length { len: 3 }));
        let refused = Query { payload: Blob::Nil, ..query }.key_order();
        assert_eq!(refused, Err(KeyError::Length { len: 0 }));
    }

    fn answer(payload: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::new();
        let answer = Answer { ltime: 9, id: 0x0102_0304, from: b"node-a", payload };
        answer.encode(&mut bytes).unwrap();
        bytes
    }

    #[test]
    fn answers_have_these_bytes() {
        let mut done = Vec::new();
        put_key_answer(&mut done, Ok(None)).unwrap();
        assert_eq!(done, b"\x08\x84\xa4Keys\xc0\xa7Message\xa0\xaaPrimaryKey\xa0\xa6Result\xc3");
        let start = b"\x05\x85\xa5Flags\0\xa4From\xa6node-a\xa2ID\xce\x01\x02\x03\x04\xa5LTime\x09\
            \xa7Payload\xda\0\x25";
        assert_eq!(answer(&done), [&start[..], &done].concat());
        let ack = b"\x05\x85\xa5Flags\x01\xa4From\xa6node-a\xa2ID\xce\x01\x02\x03\x04\xa5LTime\x09\
            \xa7Payload\xc0";
        assert_eq!(answer(b""), ack);
        let mut refused = Vec::new();
        put_key_answer(&mut refused, Err("no")).unwrap();
        assert_eq!(
            refused,
            b"\x08\x84\xa4Keys\xc0\xa7Message\xa2no\xaaPrimaryKey\xa0\xa6Result\xc2"
        );
    }

    #[test]
    #[cfg(feature = "encryption")]
    fn keys_are_listed_in_base64_the_primary_one_twice() {
        let mut ring = Keyring::new();
        ring.install(Key::new(&[0xff; 16]).unwrap()).unwrap();
        ring.install(Key::new(b"0123456789abcdef01234567").unwrap()).unwrap();
        let mut list = Vec::new();
        put_key_answer(&mut list, Ok(Some(&ring))).unwrap();
        let expected = b"\x08\x84\xa4Keys\x92\xb8/////////////////////w==\
            \xda\0\x20MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3\
            \xa7Message\xa0\xaaPrimaryKey\xb8/////////////////////w==\xa6Result\xc3";
        assert_eq!(list, expected);
        assert_eq!([&b"A"[..], b"AB", b"ABC"].map(to_base64), [&b"QQ=="[..], b"QUI=", b"QUJD"]);
    }

    #[test]
    fn an_answer_on_its_way_through_others_has_these_bytes() {
        let answer = answer(b"");
        for (to, start) in [
            ("127.0.0.1:7946", &b"\x09\x82\xa8DestAddr\x83\xa2IP\xa4\x7f\0\0\x01"[..]),
            ("[::1]:7946", b"\x09\x82\xa8DestAddr\x83\xa2IP\xb0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x01"),
        ] {
            let relay = Relay { to: to.parse().unwrap(), answer: &answer };
            let mut bytes = Vec::new();
            relay.encode(&mut bytes, b"serf").unwrap();
            let rest = b"\xa4Port\xcd\x1f\x0a\xa4Zone\xa0\xa8DestName\xa4serf";
            assert_eq!(bytes, [start, rest, &answer].concat());
            assert_eq!(Relay::decode(&bytes), Ok(Some(relay)));
            for len in 1..=bytes.len() - answer.len() {
                assert!(Relay::decode(&bytes[..len]).is_err(), "{len} bytes");
            }
            let at = bytes.len() - answer.len();
            bytes[at] = RELAY;
            assert_eq!(Relay::decode(&bytes), Err(DecodeError::UnexpectedType(RELAY)));
        }
        assert_eq!(Relay::decode(&answer), Ok(None));
    }
}
