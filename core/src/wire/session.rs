//! The messages of a *session*, which carries numbered reliable messages from one member to another
//! (`docs/reference/protocol.md#direct-messages`).
//!
//! The sender opens a TCP connection with a hello, and the recipient answers with a welcome. The sender then writes
//! batches, and the recipient acknowledges them. Each message starts with the six-byte envelope header, with kind 13
//! and channel 0. The header's flags select the message:
//!
//! | flags | message | after the header | travels as |
//! |---|---|---|---|
//! | 0 | [`Hello`] | session u64, first u64 | `SourceAddr` of a ping on a new stream |
//! | 1 | [`Welcome`] | session u64, next u64, room u32, resumed u8 | `Payload` of the ack of that ping |
//! | 2 | [`Batch`] | session u64, first u64, then records: channel u16, length u32, payload | user message |
//! | 3 | [`BatchAck`] | session u64, next u64 | user message |
//!
//! The hello is embedded in a ping because every member answers pings. A member without sessions ignores the hello and
//! sends an ordinary ack. The sender can thus distinguish such a member from a broken or rejected connection.
//!
//! Bytes after a hello, a welcome or an acknowledgement are reserved for future use, and ignored.

use super::envelope::Header;
use super::message::{Ack, Ping, Source};
use super::{DecodeError, Full, Reader, Sink, encoded};
use crate::identity::{Channel, NodeName, SeqNo};

const KIND: u8 = 13;
const HELLO: u8 = 0;
const WELCOME: u8 = 1;
const BATCH: u8 = 2;
const BATCH_ACK: u8 = 3;
const WHAT: &str = "session message";

/// Id of a session, chosen by the recipient. A hello with the default id asks for a new session.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SessionId(pub(crate) u64);

/// The sender's request to begin or resume a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Hello {
    pub(crate) session: SessionId,
    /// Sequence number of the oldest message that the sender still wants to deliver.
    pub(crate) first: u64,
}

impl Hello {
    /// Reads the hello in a ping; `None` for an ordinary ping.
    pub(crate) fn find(ping: &Ping<'_>) -> Option<Self> {
        let (session, first, _) = read_head(&ping.source.addr, HELLO).ok()?;
        // An IPv6 address could start with the same bytes as a hello, but is too short to have passed `read_head`.
        Some(Self { session, first })
    }

    /// Writes the ping that carries this hello.
    pub(crate) fn encode<S: Sink + ?Sized>(
        self,
        from: &NodeName,
        to: &NodeName,
        sink: &mut S,
    ) -> Result<(), Full> {
        let hello = encoded(|bytes| put_head(bytes, HELLO, self.session, self.first));
        let source = Source { addr: hello[..].into(), port: 0, node: from.as_bytes().into() };
        Ping { seq: SeqNo(0), node: to.as_bytes().into(), source }.encode(sink)
    }
}

/// The recipient's answer to a [`Hello`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Welcome {
    pub(crate) session: SessionId,
    /// Sequence number of the message that the recipient delivers next.
    pub(crate) next: u64,
    /// Maximum length of the records of one batch in bytes.
    pub(crate) room: u32,
    /// Whether the recipient knew the session of the hello.
    pub(crate) is_resumed: bool,
}

impl Welcome {
    /// Reads the welcome in an ack; `None` if the member has answered the hello as an ordinary ping.
    pub(crate) fn find(ack: &Ack<'_>) -> Option<Self> {
        let (session, next, mut rest) = read_head(&ack.payload, WELCOME).ok()?;
        let (room, is_resumed) = (rest.u32(WHAT).ok()?, rest.u8(WHAT).ok()? != 0);
        Some(Self { session, next, room, is_resumed })
    }

    /// Writes the ack that carries this welcome.
    pub(crate) fn encode<S: Sink + ?Sized>(self, sink: &mut S) -> Result<(), Full> {
        let welcome = encoded(|bytes| {
            put_head(bytes, WELCOME, self.session, self.next)?;
            bytes.put(&self.room.to_be_bytes())?;
            bytes.put(&[self.is_resumed.into()])
        });
        Ack { seq: SeqNo(0), payload: welcome[..].into() }.encode(sink)
    }
}

/// One or more messages with consecutive sequence numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Batch<'a> {
    pub(crate) session: SessionId,
    /// Sequence number of the first message.
    pub(crate) first: u64,
    /// Number of records, at least 1.
    pub(crate) count: u64,
    /// The encoded records. They have been validated, so [`read_record`] cannot fail on them.
    pub(crate) records: &'a [u8],
}

impl<'a> Batch<'a> {
    /// Bytes before the first record.
    pub(crate) const OVERHEAD: usize = Header::LEN + 16;
    /// Bytes of a record before its payload.
    pub(crate) const RECORD_OVERHEAD: usize = 6;

    /// Reads a user message, and checks all records.
    pub(crate) fn decode(user: &'a [u8]) -> Result<Self, DecodeError> {
        let (session, first, mut rest) = read_head(user, BATCH)?;
        let mut batch = Self { session, first, count: 0, records: rest.rest() };
        while batch.count == 0 || !rest.is_empty() {
            read_record(&mut rest)?;
            batch.count += 1;
        }
        Ok(batch)
    }

    /// Writes the bytes of a user message, without memberlist's header.
    pub(crate) fn encode<'p, S: Sink + ?Sized>(
        session: SessionId,
        first: u64,
        mut messages: impl Iterator<Item = (Channel, &'p [u8])>,
        sink: &mut S,
    ) -> Result<(), Full> {
        put_head(sink, BATCH, session, first)?;
        messages.try_for_each(|(channel, payload)| {
            sink.put(&channel.0.to_be_bytes())?;
            sink.put(&u32::try_from(payload.len()).map_err(|_| Full)?.to_be_bytes())?;
            sink.put(payload)
        })
    }
}

/// Reads the channel and the payload of the next record of a batch.
pub(crate) fn read_record<'a>(reader: &mut Reader<'a>) -> Result<(Channel, &'a [u8]), DecodeError> {
    let (channel, len) = (Channel(reader.u16(WHAT)?), reader.u32(WHAT)?);
    Ok((channel, reader.take(len as usize, WHAT)?))
}

/// A cumulative acknowledgement: all messages before `next` have been delivered to the recipient's application.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchAck {
    pub(crate) session: SessionId,
    pub(crate) next: u64,
}

impl BatchAck {
    pub(crate) fn decode(user: &[u8]) -> Result<Self, DecodeError> {
        read_head(user, BATCH_ACK).map(|(session, next, _)| Self { session, next })
    }

    /// Writes the bytes of a user message, without memberlist's header.
    pub(crate) fn encode<S: Sink + ?Sized>(self, sink: &mut S) -> Result<(), Full> {
        put_head(sink, BATCH_ACK, self.session, self.next)
    }
}

/// Reads the fields that all four messages start with: the header, the session id and a sequence number.
fn read_head(bytes: &[u8], flags: u8) -> Result<(SessionId, u64, Reader<'_>), DecodeError> {
    let header = Header::read(bytes)?.filter(|it| (it.kind, it.flags) == (KIND, flags));
    let mut body = header.ok_or(DecodeError::OutOfRange { what: "kind of session message" })?.body;
    Ok((SessionId(body.u64(WHAT)?), body.u64(WHAT)?, body))
}

fn put_head<S: Sink + ?Sized>(
    sink: &mut S,
    flags: u8,
    session: SessionId,
    sequence: u64,
) -> Result<(), Full> {
    Header::put(sink, KIND, flags, Channel::BARE)?;
    sink.put(&session.0.to_be_bytes())?;
    sink.put(&sequence.to_be_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEAD: &[u8] = b"\0\0\0\0\0\0\0\0\0\x07\0\0\0\0\0\0\0\x09";

    #[test]
    fn a_batch_and_its_acknowledgement_have_these_bytes() {
        let messages = [(Channel(3), &b"hi"[..]), (Channel(4), b"")];
        let bytes = encoded(|bytes| Batch::encode(SessionId(7), 9, messages.into_iter(), bytes));
        let records = b"\0\x03\0\0\0\x02hi\0\x04\0\0\0\0";
        assert_eq!(bytes, [b"RM\x1d\x02", HEAD, records].concat());
        let batch = Batch { session: SessionId(7), first: 9, count: 2, records };
        assert_eq!(Batch::decode(&bytes), Ok(batch));
        let whole = (0..bytes.len()).filter(|&len| Batch::decode(&bytes[..len]).is_ok());
        assert!(whole.eq([Batch::OVERHEAD + Batch::RECORD_OVERHEAD + 2]), "only whole records");

        let ack = BatchAck { session: SessionId(7), next: 9 };
        let bytes = encoded(|bytes| ack.encode(bytes));
        assert_eq!(bytes, [b"RM\x1d\x03", HEAD].concat());
        assert_eq!(BatchAck::decode(&bytes), Ok(ack));
        assert!(Batch::decode(&bytes).is_err());
    }

    #[test]
    fn the_handshake_is_a_ping_and_an_ack() {
        let (from, to) = (NodeName::new("a").unwrap(), NodeName::new("b").unwrap());
        let hello = Hello { session: SessionId(7), first: 9 };
        let bytes = encoded(|bytes| hello.encode(&from, &to, bytes));
        let mut ping = Ping::decode(&mut Reader::new(&bytes[1..])).unwrap();
        assert_eq!(*ping.source.addr, [b"RM\x1d\x00", HEAD].concat());
        assert_eq!((Hello::find(&ping), ping.source.socket_addr()), (Some(hello), None));
        ping.source.addr = b"RM\x1d\0\0\0 an IPv6  "[..].into();
        assert_eq!(Hello::find(&ping), None);

        let welcome = Welcome { session: SessionId(7), next: 9, room: 258, is_resumed: true };
        let bytes = encoded(|bytes| welcome.encode(bytes));
        let ack = Ack::decode(&mut Reader::new(&bytes[1..])).unwrap();
        assert_eq!(*ack.payload, [b"RM\x1d\x01", HEAD, b"\0\0\x01\x02\x01"].concat());
        assert_eq!((Welcome::find(&ack), Welcome::find(&Ack::default())), (Some(welcome), None));
    }
}
