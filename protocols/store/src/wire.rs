//! Encoding of messages between the stores of a cluster.
//!
//! A *record* is a key with its replicated state. An *origin* is a writer, and a *vector* holds the sequence number up
//! to which a node has each origin's writes. The *floor* is the vector up to which a node has dropped tombstones.
//! `exchange` is the number that matches a batch to its request. The module `exchange` describes when each message is
//! sent.
//!
//! ```text
//! message:                 2 | type | body
//! news:                    origins | records                     new writes, for all nodes
//! all others:              2 | type | name of the sender | body  for one member
//! status:                  flags | wall clock | checksum | vector
//! batch request:           exchange | checksum | vector (at the start) | vector (sent since)
//! batch:                   exchange | origins | records | vector (sent) | vector (floor) | optional cover
//! current writes request:  origin id | number                    from this write on
//! current writes:          ranges | optional next write
//! summary:                 kind | wall clock | checksum of the vector | checksum | entries
//! ack request, ack:        origin id | number
//! ledger request:          origin id | checksum of a ledger      from this origin on, what that ledger lacks
//! ledger page:             origin id | checksum of the ledger | vector | is last
//!
//! vector:    count | (origin id, number)...
//! origins:   count | (name, generation)...                       records refer to them by position
//! cover:     count | (origin, number)...                         the vector that the receiver may adopt
//! checksum:  of the writes received out of order
//! kind:      0 (recent origins), 1 (all origins), or 2 (reply) and the request's checksum of the vector
//! entries:   count | (origin id, number, 2 * (number - due) + is unbroadcast)...
//! optional:  0, or 1 and the value
//! ```
//!
//! Numbers are varints with seven bits per byte. Ids, hybrid timestamps and checksums take eight bytes. The decoder
//! never panics, whatever the input, and never allocates memory on the basis of a count.
//!
//! Once writers are retired, a status, a summary, a batch request and a floor have one more entry. Its id is
//! [`LEDGER_ID`], and its number is the checksum of the [ledger](crate::ledger). An older release takes that entry for
//! writes that it lacks, so it fetches and compares its keys, as it must.
//!
//! Releases up to 0.1.3 understand neither summaries nor acks. A node sends those messages only to members whose status
//! has the flag `READS_SUMMARIES`. The older releases ignore that flag and never set it. Likewise, releases up to
//! 0.1.4 ignore the flags that encode a [`HandoffRole`].

use std::collections::BTreeMap;

use bytes::Bytes;
use thiserror::Error;

use crate::hlc::Hlc;
use crate::item::{CounterSlot, Expiry, Item, LastDelete, LastSet};
use crate::origin::{Dot, Origin, OriginId, OriginIndex, Origins, Stamp};
use crate::store::{KEY_LEN_MAX, VALUE_LEN_MAX};
use crate::vector::VersionVector;

/// Highest sequence number of a write: a billion writes a second for a century.
const NUMBER_MAX: u64 = 1 << 62;
/// Highest sequence number that a peer may report for one of our own writes.
///
/// Our next write continues from the reported number, so there must be headroom below [`NUMBER_MAX`].
const OWN_NUMBER_MAX: u64 = NUMBER_MAX / 2;

/// First byte of every message. [Plain entries](crate::plain) begin with 1.
pub const FORMAT: u8 = 2;

const NEWS: u8 = 1;
const STATUS: u8 = 2;
const BATCH_REQUEST: u8 = 3;
const BATCH: u8 = 4;
const CURRENT_WRITES_REQUEST: u8 = 5;
const CURRENT_WRITES: u8 = 6;
const SUMMARY: u8 = 7;
const ACK_REQUEST: u8 = 8;
const ACK: u8 = 9;
const LEDGER_REQUEST: u8 = 10;
const LEDGER_PAGE: u8 = 11;

/// Id of the entry that stands for all retired writers.
const LEDGER_ID: OriginId = OriginId(u64::from_be_bytes(*b"retired!"));

/// Flags of a status.
const WANTS_REPLY: u8 = 1;
const IS_REPLY: u8 = 1 << 1;
const READS_SUMMARIES: u8 = 1 << 2;
const ANNOUNCES_LEAVING: u8 = 1 << 3;
const IS_LEAVING: u8 = 1 << 4;
const ACCEPTS_HANDOFF: u8 = 1 << 5;

/// Kinds of summaries.
const RECENT_SUMMARY: u8 = 0;
const COMPLETE_SUMMARY: u8 = 1;
const REPLY_SUMMARY: u8 = 2;

const HAS_SET: u8 = 1;
const HAS_BYTES: u8 = 1 << 1;
const IS_EPHEMERAL: u8 = 1 << 2;
const HAS_DEL: u8 = 1 << 3;
const HAS_SLOTS: u8 = 1 << 4;

/// Error for an invalid message from a peer.
///
/// Records before the error may have been applied. That is harmless, since each record is valid on its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum WireError {
    /// The input ends within a field.
    #[error("the message ends too early")]
    Truncated,
    /// Bytes follow the end of the message.
    #[error("the message goes on after its end")]
    Trailing,
    /// The format or the type of message is unknown.
    #[error("the message is of another version")]
    Unknown,
    /// A field has a value that no node writes.
    #[error("the message has an impossible {0}")]
    Impossible(&'static str),
    /// The limit of origins is reached.
    #[error("more than {} nodes have written", Origins::MAX)]
    TooManyOrigins,
}

/// Key and item.
pub(crate) type Record = (Bytes, Item);

/// Received message.
#[derive(Debug)]
pub(crate) enum Message {
    /// New writes, for all nodes.
    News(Vec<Record>),
    /// Sender and message, for this node alone.
    Direct(Bytes, DirectMessage),
}

/// Message for a single member.
#[derive(Debug)]
pub(crate) enum DirectMessage {
    Status { status: ReplicaStatus, reads_summaries: bool },
    Summary(Summary),
    AckRequest { write: (OriginId, u64) },
    Ack { write: (OriginId, u64) },
    BatchRequest(BatchRequest),
    Batch(Batch),
    CurrentWritesRequest { from: (OriginId, u64) },
    CurrentWrites(CurrentWrites),
    LedgerRequest { first: OriginId, ledger: u64 },
    LedgerPage(LedgerPage),
}

/// Entries of the sender's ledger that the receiver may lack.
#[derive(Debug)]
pub(crate) struct LedgerPage {
    /// Origin at which the request asked the page to begin.
    pub(crate) first: OriginId,
    /// Checksum of the sender's ledger.
    pub(crate) ledger: u64,
    pub(crate) entries: VersionVector,
    pub(crate) is_last: bool,
}

impl DirectMessage {
    /// Returns whether a fetch waits for the reply to this message.
    pub(crate) const fn is_fetch_request(&self) -> bool {
        matches!(self, Self::BatchRequest(_) | Self::CurrentWritesRequest { .. })
    }
}

/// The part that the sender of a status can play when a node leaves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum HandoffRole {
    /// The sender runs release 0.1.4 or earlier, and does not say whether it is leaving.
    Unannounced,
    #[default]
    Staying,
    Leaving,
    /// The sender stays, and replies to a status in which the receiver said that it is leaving.
    Heir,
}

impl HandoffRole {
    const fn to_flags(self) -> u8 {
        match self {
            Self::Unannounced => 0,
            Self::Staying => ANNOUNCES_LEAVING,
            Self::Leaving => ANNOUNCES_LEAVING | IS_LEAVING,
            Self::Heir => ANNOUNCES_LEAVING | ACCEPTS_HANDOFF,
        }
    }

    const fn from_flags(flags: u8) -> Self {
        match flags {
            _ if flags & ANNOUNCES_LEAVING == 0 => Self::Unannounced,
            _ if flags & IS_LEAVING != 0 => Self::Leaving,
            _ if flags & ACCEPTS_HANDOFF != 0 => Self::Heir,
            _ => Self::Staying,
        }
    }
}

/// Status of a replica: the writes that it has, and its clock.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ReplicaStatus {
    /// Checksum of the sender's ledger.
    pub(crate) ledger: u64,
    /// True if the sender needs a reply even if neither node lacks anything.
    pub(crate) wants_reply: bool,
    /// True if this message is a reply, so that it needs none.
    pub(crate) is_reply: bool,
    pub(crate) role: HandoffRole,
    /// Wall clock of the sender.
    pub(crate) wall_ms: u64,
    /// Checksum of the writes that the sender has received out of order.
    pub(crate) out_of_order: u64,
    pub(crate) vector: VersionVector,
}

/// Short form of a status, which lists only some entries of the sender's version vector.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Summary {
    /// Checksum of the sender's ledger.
    pub(crate) ledger: u64,
    pub(crate) kind: SummaryKind,
    /// Wall clock of the sender.
    pub(crate) wall_ms: u64,
    /// Checksum of the sender's whole version vector.
    pub(crate) checksum: u64,
    /// Checksum of the out-of-order writes of origins from which nothing has arrived lately.
    pub(crate) out_of_order: u64,
    pub(crate) entries: Vec<SummaryEntry>,
}

/// Selection of the origins in a summary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SummaryKind {
    /// Request that lists the origins whose writes have arrived lately.
    Recent,
    /// Request that lists all origins.
    Complete,
    /// Reply that lists the differences to the vector with the checksum `request`.
    Reply { request: u64 },
}

/// Entry of a version vector in a summary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SummaryEntry {
    pub(crate) origin: OriginId,
    /// Number up to which the sender has all writes of the origin.
    pub(crate) number: u64,
    /// Number up to which the receiver should fetch the writes that it lacks. At most `number`.
    pub(crate) due: u64,
    /// True if the write `due` was never broadcast, and false if its broadcast is overdue.
    pub(crate) is_unbroadcast: bool,
}

/// Request for the writes that the sender lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct BatchRequest {
    /// Checksum of a ledger whose writes the sender has, in addition to those in `have`.
    pub(crate) ledger: u64,
    /// Sequence number of the request.
    pub(crate) exchange: u64,
    /// Checksum of the out-of-order writes when the fetch began.
    pub(crate) out_of_order: u64,
    /// Version vector of the sender when the fetch began.
    pub(crate) have: VersionVector,
    /// Writes that earlier batches have covered.
    pub(crate) sent: VersionVector,
}

/// Batch of missing writes.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    /// Checksum of the sender's ledger.
    pub(crate) ledger: u64,
    /// Number of the request.
    pub(crate) exchange: u64,
    pub(crate) records: Vec<Record>,
    /// Writes that the batches so far have covered.
    pub(crate) sent: VersionVector,
    /// Floor of the sender: a node with a lower vector may have keys whose tombstones all others have dropped.
    pub(crate) floor: VersionVector,
    /// In the last batch: the vector that the receiver may adopt now.
    pub(crate) cover: Option<Vec<(OriginIndex, u64)>>,
}

/// List of the writes that the sender still holds, because nothing has overwritten or deleted them.
#[derive(Debug, Default)]
pub(crate) struct CurrentWrites {
    pub(crate) runs: Vec<WriteRange>,
    /// The write from which the next list continues.
    pub(crate) next: Option<(OriginId, u64)>,
}

impl CurrentWrites {
    /// Returns whether the ranges are ascending, do not overlap, and begin no earlier than `start`.
    ///
    /// Without this check, a short message could make the receiver scan all of its keys a thousand times.
    pub(crate) fn is_ascending_from(&self, start: (OriginId, u64)) -> bool {
        let mut reached = start;
        let are_ascending = self.runs.iter().all(|run| {
            let begins = (run.origin, run.after);
            let is_next = begins >= reached;
            reached = begins.max((run.origin, run.last));
            is_next
        });
        are_ascending && self.next.is_none_or(|next| next > start && next >= reached)
    }
}

/// The current writes of one origin with numbers above `after` and up to `last`, in ascending order.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct WriteRange {
    pub(crate) origin: OriginId,
    pub(crate) after: u64,
    pub(crate) last: u64,
    pub(crate) numbers: Vec<u64>,
}

// ── Writing ─────────────────────────────────────────────────────────────────────────────────────────

/// Number of origins up to which a linear search is faster than a map.
const FEW: usize = 8;

/// Estimated length of a part of an item without the value.
const PART_LEN_ESTIMATE: usize = 48;

/// Encoder of records. Each origin is named once.
#[derive(Debug, Default)]
pub(crate) struct RecordEncoder {
    count: u64,
    body: Vec<u8>,
    named: Vec<OriginIndex>,
    /// Position in `named` of each origin after the first `FEW`.
    positions: BTreeMap<OriginIndex, u64>,
}

impl RecordEncoder {
    pub(crate) fn add(&mut self, key: &[u8], item: &Item) {
        self.count += 1;
        let value = item.set.as_ref().and_then(|set| set.bytes.as_ref()).map_or(0, Bytes::len);
        self.body.reserve(key.len() + value + (1 + item.slots.len()) * PART_LEN_ESTIMATE);
        let flags = [
            (item.set.is_some(), HAS_SET),
            (item.set.as_ref().is_some_and(|set| set.bytes.is_some()), HAS_BYTES),
            (item.set.as_ref().is_some_and(|set| set.is_ephemeral), IS_EPHEMERAL),
            (item.del.is_some(), HAS_DEL),
            (!item.slots.is_empty(), HAS_SLOTS),
        ];
        self.body.push(flags.iter().filter(|(is_set, _)| *is_set).map(|(_, flag)| flag).sum());
        put_bytes(&mut self.body, key);
        if let Some(set) = &item.set {
            self.put_stamp(set.stamp, set.number);
            self.put_expiry(set.end);
            set.bytes.iter().for_each(|bytes| put_bytes(&mut self.body, bytes));
        }
        if let Some(del) = item.del {
            self.put_stamp(del.stamp, del.number);
        }
        if !item.slots.is_empty() {
            put_number(&mut self.body, item.slots.len() as u64);
            item.slots.iter().for_each(|slot| self.slot(slot));
        }
    }

    fn slot(&mut self, slot: &CounterSlot) {
        self.put_stamp(slot.since, slot.number);
        let by = self.origin_position(slot.deleted_by.writer);
        for number in [slot.deleted_number, by, slot.deleted_by.number] {
            put_number(&mut self.body, number);
        }
        for sum in [slot.sum, slot.deleted_sum] {
            self.body.extend_from_slice(&sum.to_be_bytes());
        }
        self.put_expiry(slot.end);
    }

    /// Writes an expiry. An expiry that was set together with the value shares that write's stamp.
    fn put_expiry(&mut self, end: Expiry) {
        put_number(&mut self.body, end.expires);
        put_number(&mut self.body, end.number);
        if end.number > 0 {
            self.put_stamp(end.stamp, end.number);
        }
    }

    fn put_stamp(&mut self, stamp: Stamp, number: u64) {
        self.body.extend_from_slice(&stamp.at.bits().to_be_bytes());
        let writer = self.origin_position(stamp.writer);
        put_number(&mut self.body, writer);
        put_number(&mut self.body, number);
    }

    fn origin_position(&mut self, writer: OriginIndex) -> u64 {
        // Most messages name one or two origins.
        let first = self.named.iter().take(FEW).position(|&named| named == writer);
        if let Some(position) =
            first.map(|position| position as u64).or_else(|| self.positions.get(&writer).copied())
        {
            return position;
        }
        let position = self.named.len();
        self.named.push(writer);
        if position >= FEW {
            self.positions.insert(writer, position as u64);
        }
        position as u64
    }

    /// Removes all records and keeps the memory.
    pub(crate) fn clear(&mut self) {
        self.count = 0;
        self.body.clear();
        self.named.clear();
        self.positions.clear();
    }

    /// Estimated length in bytes.
    pub(crate) const fn len(&self) -> usize {
        self.body.len()
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.count == 0
    }

    fn finish(&self, out: &mut Vec<u8>, origins: &Origins) {
        put_number(out, self.named.len() as u64);
        for &writer in &self.named {
            let origin = &origins.get(writer).origin;
            put_bytes(out, &origin.name);
            put_number(out, origin.generation);
        }
        put_number(out, self.count);
        out.extend_from_slice(&self.body);
    }
}

pub(crate) fn encode_news(records: &RecordEncoder, origins: &Origins) -> Bytes {
    let mut out = Vec::with_capacity(records.len() + PART_LEN_ESTIMATE);
    append_news(&mut out, records, origins);
    out.into()
}

/// Appends a message with new writes.
pub(crate) fn append_news(out: &mut Vec<u8>, records: &RecordEncoder, origins: &Origins) {
    out.extend([FORMAT, NEWS]);
    records.finish(out, origins);
}

fn start_message(kind: u8, from: &[u8]) -> Vec<u8> {
    let mut out = vec![FORMAT, kind];
    put_bytes(&mut out, from);
    out
}

pub(crate) fn encode_status(from: &[u8], have: &ReplicaStatus) -> Bytes {
    let mut out = start_message(STATUS, from);
    let wants_reply = if have.wants_reply { WANTS_REPLY } else { 0 };
    let is_reply = if have.is_reply { IS_REPLY } else { 0 };
    out.push(READS_SUMMARIES | wants_reply | is_reply | have.role.to_flags());
    put_number(&mut out, have.wall_ms);
    out.extend_from_slice(&have.out_of_order.to_be_bytes());
    put_short_vector(&mut out, &have.vector, have.ledger);
    out.into()
}

pub(crate) fn encode_summary(from: &[u8], summary: &Summary) -> Bytes {
    let mut out = start_message(SUMMARY, from);
    match summary.kind {
        SummaryKind::Recent => out.push(RECENT_SUMMARY),
        SummaryKind::Complete => out.push(COMPLETE_SUMMARY),
        SummaryKind::Reply { request } => {
            out.push(REPLY_SUMMARY);
            out.extend_from_slice(&request.to_be_bytes());
        }
    }
    put_number(&mut out, summary.wall_ms);
    out.extend_from_slice(&summary.checksum.to_be_bytes());
    out.extend_from_slice(&summary.out_of_order.to_be_bytes());
    let ledger =
        SummaryEntry { origin: LEDGER_ID, number: summary.ledger, due: 0, is_unbroadcast: false };
    let ledger = (summary.ledger != 0).then_some(&ledger);
    put_number(&mut out, summary.entries.len() as u64 + u64::from(ledger.is_some()));
    for entry in summary.entries.iter().chain(ledger) {
        put_write(&mut out, entry.origin, entry.number);
        put_number(&mut out, (entry.number - entry.due) << 1 | u64::from(entry.is_unbroadcast));
    }
    out.into()
}

pub(crate) fn encode_ack_request(from: &[u8], write: (OriginId, u64)) -> Bytes {
    encode_write_id(ACK_REQUEST, from, write)
}

pub(crate) fn encode_ack(from: &[u8], write: (OriginId, u64)) -> Bytes {
    encode_write_id(ACK, from, write)
}

pub(crate) fn encode_batch_request(from: &[u8], want: &BatchRequest) -> Bytes {
    let mut out = start_message(BATCH_REQUEST, from);
    put_number(&mut out, want.exchange);
    out.extend_from_slice(&want.out_of_order.to_be_bytes());
    put_short_vector(&mut out, &want.have, want.ledger);
    put_vector(&mut out, &want.sent);
    out.into()
}

pub(crate) fn encode_batch(
    exchange: u64,
    mut records: RecordEncoder,
    origins: &Origins,
    sent: &VersionVector,
    floor: &VersionVector,
    cover: Option<&[(OriginIndex, u64)]>,
) -> Bytes {
    let mut out = start_message(BATCH, &origins.get(Origins::OWN).origin.name);
    put_number(&mut out, exchange);
    let cover = cover.map(|cover| {
        let named = cover.iter().map(|&(writer, number)| (records.origin_position(writer), number));
        named.collect::<Vec<_>>()
    });
    records.finish(&mut out, origins);
    put_vector(&mut out, sent);
    put_short_vector(&mut out, floor, origins.ledger.checksum());
    out.push(u8::from(cover.is_some()));
    if let Some(cover) = cover {
        put_number(&mut out, cover.len() as u64);
        for (writer, number) in cover {
            put_number(&mut out, writer);
            put_number(&mut out, number);
        }
    }
    out.into()
}

pub(crate) fn encode_current_writes_request(from: &[u8], write: (OriginId, u64)) -> Bytes {
    encode_write_id(CURRENT_WRITES_REQUEST, from, write)
}

pub(crate) fn encode_ledger_request(from: &[u8], first: OriginId, ledger: u64) -> Bytes {
    encode_write_id(LEDGER_REQUEST, from, (first, ledger))
}

pub(crate) fn encode_ledger_page(from: &[u8], page: &LedgerPage) -> Bytes {
    let mut out = start_message(LEDGER_PAGE, from);
    put_write(&mut out, page.first, page.ledger);
    put_vector(&mut out, &page.entries);
    out.push(page.is_last.into());
    out.into()
}

/// Encodes a message whose body names one write.
fn encode_write_id(kind: u8, from: &[u8], (origin, number): (OriginId, u64)) -> Bytes {
    let mut out = start_message(kind, from);
    put_write(&mut out, origin, number);
    out.into()
}

pub(crate) fn encode_current_writes(from: &[u8], left: &CurrentWrites) -> Bytes {
    let mut out = start_message(CURRENT_WRITES, from);
    put_number(&mut out, left.runs.len() as u64);
    for run in &left.runs {
        put_write(&mut out, run.origin, run.after);
        put_number(&mut out, run.last);
        put_number(&mut out, run.numbers.len() as u64);
        let mut before = run.after;
        for &number in &run.numbers {
            put_number(&mut out, number - before);
            before = number;
        }
    }
    out.push(u8::from(left.next.is_some()));
    left.next.iter().for_each(|&(origin, number)| put_write(&mut out, origin, number));
    out.into()
}

fn put_number(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    out.push(number.to_le_bytes()[0]);
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_number(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

fn put_write(out: &mut Vec<u8>, origin: OriginId, number: u64) {
    out.extend_from_slice(&origin.0.to_be_bytes());
    put_number(out, number);
}

fn put_vector(out: &mut Vec<u8>, vector: &VersionVector) {
    put_short_vector(out, vector, 0);
}

/// Writes a vector with the checksum of a ledger, unless that ledger is empty.
fn put_short_vector(out: &mut Vec<u8>, vector: &VersionVector, ledger: u64) {
    let ledger = (ledger != 0).then_some((LEDGER_ID, ledger));
    put_number(out, vector.len() as u64 + u64::from(ledger.is_some()));
    vector.iter().chain(ledger).for_each(|(origin, number)| put_write(out, origin, number));
}

// ── Reading ─────────────────────────────────────────────────────────────────────────────────────────

/// Decodes a message. New origins are added to `origins`.
pub(crate) fn decode(input: &Bytes, origins: &mut Origins) -> Result<Message, WireError> {
    let mut reader = MessageReader { input: input.clone() };
    if reader.byte()? != FORMAT {
        return Err(WireError::Unknown);
    }
    let kind = reader.byte()?;
    let message = if kind == NEWS {
        Message::News(reader.records(origins)?.0)
    } else {
        let from = reader.bytes(NAME_LEN_MAX, "name")?;
        Message::Direct(from, reader.direct_message(kind, origins)?)
    };
    if reader.input.is_empty() { Ok(message) } else { Err(WireError::Trailing) }
}

/// The first origin that a batch names.
pub(crate) fn first_origin(batch: &Bytes) -> Result<Origin, WireError> {
    let mut reader = MessageReader { input: batch.clone() };
    if (reader.byte()?, reader.byte()?) != (FORMAT, BATCH) {
        return Err(WireError::Unknown);
    }
    let _from = reader.bytes(NAME_LEN_MAX, "name")?;
    let (_exchange, _origins) = (reader.number()?, reader.number()?);
    reader.origin()
}

struct MessageReader {
    input: Bytes,
}

impl MessageReader {
    fn take(&mut self, len: usize) -> Result<Bytes, WireError> {
        if len > self.input.len() {
            return Err(WireError::Truncated);
        }
        Ok(self.input.split_to(len))
    }

    fn byte(&mut self) -> Result<u8, WireError> {
        Ok(self.take(1)?[0])
    }

    fn word(&mut self) -> Result<u64, WireError> {
        let bytes = self.take(8)?;
        Ok(bytes.iter().fold(0, |word, &byte| word << 8 | u64::from(byte)))
    }

    fn number(&mut self) -> Result<u64, WireError> {
        let mut number = 0_u64;
        for shift in (0..64).step_by(7) {
            let byte = self.byte()?;
            let bits = u64::from(byte & 0x7f);
            if bits << shift >> shift != bits {
                return Err(WireError::Impossible("number"));
            }
            number |= bits << shift;
            if byte < 0x80 {
                return Ok(number);
            }
        }
        Err(WireError::Impossible("number"))
    }

    fn bytes(&mut self, len_max: usize, what: &'static str) -> Result<Bytes, WireError> {
        let len = usize::try_from(self.number()?).unwrap_or(usize::MAX);
        if len > len_max {
            return Err(WireError::Impossible(what));
        }
        self.take(len)
    }

    /// Number of a write, at most [`NUMBER_MAX`].
    fn write_number(&mut self) -> Result<u64, WireError> {
        let number = self.number()?;
        if number <= NUMBER_MAX { Ok(number) } else { Err(WireError::Impossible("number")) }
    }

    /// Number of an origin's write. For this node's own writes the limit is lower.
    fn write_number_of(&mut self, writer: OriginIndex) -> Result<u64, WireError> {
        let number = self.write_number()?;
        if writer == Origins::OWN && number > OWN_NUMBER_MAX {
            return Err(WireError::Impossible("number"));
        }
        Ok(number)
    }

    fn write_id(&mut self) -> Result<(OriginId, u64), WireError> {
        Ok((OriginId(self.word()?), self.write_number()?))
    }

    fn vector(&mut self) -> Result<VersionVector, WireError> {
        let mut vector = VersionVector::default();
        for _ in 0..self.number()? {
            let (origin, number) = self.write_id()?;
            vector.raise(origin, number);
        }
        Ok(vector)
    }

    /// Reads a vector, and separates the checksum of the ledger from it.
    fn short_vector(&mut self) -> Result<(VersionVector, u64), WireError> {
        let mut vector = self.vector()?;
        let ledger = vector.get(LEDGER_ID);
        vector.set(LEDGER_ID, 0);
        Ok((vector, ledger))
    }

    /// Records, and the origins to which the records refer.
    fn records(
        &mut self,
        origins: &mut Origins,
    ) -> Result<(Vec<Record>, Vec<OriginIndex>), WireError> {
        let mut named = Vec::new();
        for _ in 0..self.number()? {
            let origin = self.origin()?;
            named.push(origins.intern(&origin).ok_or(WireError::TooManyOrigins)?);
        }
        let mut records = Vec::new();
        for _ in 0..self.number()? {
            records.push(self.record(&named)?);
        }
        Ok((records, named))
    }

    fn origin(&mut self) -> Result<Origin, WireError> {
        let name = self.bytes(NAME_LEN_MAX, "name")?;
        Ok(Origin { name: name[..].into(), generation: self.number()? })
    }

    fn record(&mut self, named: &[OriginIndex]) -> Result<Record, WireError> {
        let flags = self.byte()?;
        let has = |flag| flags & flag != 0;
        let key = self.bytes(KEY_LEN_MAX, "key")?;
        if key.is_empty() {
            return Err(WireError::Impossible("key"));
        }
        let mut item = Item::default();
        if has(HAS_SET) {
            let (stamp, number) = self.write(named)?;
            let end = self.end(stamp, named)?;
            let bytes = has(HAS_BYTES).then(|| self.bytes(VALUE_LEN_MAX, "value")).transpose()?;
            let is_ephemeral = has(IS_EPHEMERAL);
            item.set = Some(LastSet { stamp, number, end, is_ephemeral, bytes });
        }
        if has(HAS_DEL) {
            let (stamp, number) = self.write(named)?;
            item.del = Some(LastDelete { stamp, number });
        }
        if has(HAS_SLOTS) {
            for _ in 0..self.number()? {
                item.slots.push(self.slot(named)?);
            }
            // Slots are sorted by the local index of their origin, and those indexes differ between nodes.
            item.slots.sort_by_key(|slot| slot.since.writer);
            if !item.slots.is_sorted_by(|a, b| a.since.writer < b.since.writer) {
                return Err(WireError::Impossible("counter"));
            }
        }
        Ok((key, item))
    }

    fn slot(&mut self, named: &[OriginIndex]) -> Result<CounterSlot, WireError> {
        let (since, number) = self.write(named)?;
        let deleted_number = self.write_number()?;
        let writer = self.writer(named)?;
        let deleted_by = Dot { writer, number: self.write_number_of(writer)? };
        let (sum, deleted_sum) = (self.word()?.cast_signed(), self.word()?.cast_signed());
        let end = self.end(since, named)?;
        Ok(CounterSlot { since, number, sum, deleted_number, deleted_sum, deleted_by, end })
    }

    fn end(&mut self, began: Stamp, named: &[OriginIndex]) -> Result<Expiry, WireError> {
        let expires = self.number()?;
        let has_stamp = self.write_number()? > 0;
        let (stamp, number) = if has_stamp { self.write(named)? } else { (began, 0) };
        Ok(Expiry { expires, stamp, number })
    }

    fn write(&mut self, named: &[OriginIndex]) -> Result<(Stamp, u64), WireError> {
        let at = Hlc::from_bits(self.word()?);
        let writer = self.writer(named)?;
        Ok((Stamp { at, writer }, self.write_number_of(writer)?))
    }

    fn writer(&mut self, named: &[OriginIndex]) -> Result<OriginIndex, WireError> {
        let position = usize::try_from(self.number()?).unwrap_or(usize::MAX);
        named.get(position).copied().ok_or(WireError::Impossible("writer"))
    }

    fn direct_message(
        &mut self,
        kind: u8,
        origins: &mut Origins,
    ) -> Result<DirectMessage, WireError> {
        Ok(match kind {
            STATUS => {
                let (flags, wall_ms) = (self.byte()?, self.wall_clock()?);
                let (wants_reply, is_reply) = (flags & WANTS_REPLY != 0, flags & IS_REPLY != 0);
                let out_of_order = self.word()?;
                let (vector, ledger) = self.short_vector()?;
                let role = HandoffRole::from_flags(flags);
                let status = ReplicaStatus {
                    ledger,
                    wants_reply,
                    is_reply,
                    role,
                    wall_ms,
                    out_of_order,
                    vector,
                };
                DirectMessage::Status { status, reads_summaries: flags & READS_SUMMARIES != 0 }
            }
            SUMMARY => DirectMessage::Summary(self.summary()?),
            ACK_REQUEST => DirectMessage::AckRequest { write: self.write_id()? },
            ACK => DirectMessage::Ack { write: self.write_id()? },
            BATCH_REQUEST => {
                let (exchange, out_of_order) = (self.number()?, self.word()?);
                let (have, ledger) = self.short_vector()?;
                let sent = self.vector()?;
                DirectMessage::BatchRequest(BatchRequest {
                    ledger,
                    exchange,
                    out_of_order,
                    have,
                    sent,
                })
            }
            BATCH => DirectMessage::Batch(self.batch(origins)?),
            CURRENT_WRITES_REQUEST => {
                DirectMessage::CurrentWritesRequest { from: self.write_id()? }
            }
            LEDGER_REQUEST => {
                let (first, ledger) = self.write_id()?;
                DirectMessage::LedgerRequest { first, ledger }
            }
            LEDGER_PAGE => {
                let (first, ledger) = self.write_id()?;
                let entries = self.vector()?;
                DirectMessage::LedgerPage(LedgerPage {
                    first,
                    ledger,
                    entries,
                    is_last: self.byte()? != 0,
                })
            }
            CURRENT_WRITES => DirectMessage::CurrentWrites(self.current_writes()?),
            _ => return Err(WireError::Unknown),
        })
    }

    fn wall_clock(&mut self) -> Result<u64, WireError> {
        let wall_ms = self.number()?;
        if wall_ms <= Hlc::MS_MAX { Ok(wall_ms) } else { Err(WireError::Impossible("clock")) }
    }

    fn summary(&mut self) -> Result<Summary, WireError> {
        let kind = match self.byte()? {
            RECENT_SUMMARY => SummaryKind::Recent,
            COMPLETE_SUMMARY => SummaryKind::Complete,
            REPLY_SUMMARY => SummaryKind::Reply { request: self.word()? },
            _ => return Err(WireError::Unknown),
        };
        let (wall_ms, checksum, out_of_order) = (self.wall_clock()?, self.word()?, self.word()?);
        let mut entries = Vec::new();
        for _ in 0..self.number()? {
            let ((origin, number), packed) = (self.write_id()?, self.number()?);
            let due = number.checked_sub(packed >> 1).ok_or(WireError::Impossible("number"))?;
            entries.push(SummaryEntry { origin, number, due, is_unbroadcast: packed & 1 != 0 });
        }
        let ledger =
            entries.pop_if(|entry| entry.origin == LEDGER_ID).map_or(0, |entry| entry.number);
        Ok(Summary { ledger, kind, wall_ms, checksum, out_of_order, entries })
    }

    fn batch(&mut self, origins: &mut Origins) -> Result<Batch, WireError> {
        let exchange = self.number()?;
        let (records, named) = self.records(origins)?;
        let sent = self.vector()?;
        let (floor, ledger) = self.short_vector()?;
        let mut batch = Batch { ledger, exchange, records, sent, floor, cover: None };
        if self.byte()? != 0 {
            let mut cover = Vec::new();
            for _ in 0..self.number()? {
                let writer = self.writer(&named)?;
                cover.push((writer, self.write_number_of(writer)?));
            }
            batch.cover = Some(cover);
        }
        Ok(batch)
    }

    fn current_writes(&mut self) -> Result<CurrentWrites, WireError> {
        let mut left = CurrentWrites::default();
        for _ in 0..self.number()? {
            let (origin, after) = self.write_id()?;
            let last = self.write_number()?;
            let (mut numbers, mut before) = (Vec::new(), after);
            for _ in 0..self.number()? {
                before = before.checked_add(self.number()?).ok_or(WireError::Impossible("run"))?;
                numbers.push(before);
            }
            left.runs.push(WriteRange { origin, after, last, numbers });
        }
        if self.byte()? != 0 {
            left.next = Some(self.write_id()?);
        }
        Ok(left)
    }
}

/// Maximum length of a node's name, as in memberlist.
const NAME_LEN_MAX: usize = 255;
