//! The messages with which members agree on a total order of *parcels* (batches of application messages).
//!
//! Votes, appends and their responses maintain a Raft-like log, in which an *epoch* is Raft's term. Stamp reports are
//! used only if parcels are ordered by timestamps. They carry *proposals*, the times that members propose for parcels
//! during a *view*, which is a period with a fixed set of proposers.

use alloc::vec::Vec;

use bytes::Bytes;
use rumormill::codec::{Malformed, Reader};

use super::log::{Entry, EntryKind, LOG_MAX, PARCELS_MAX, SETTLED_MAX, View, ViewId};
use super::merge::{STREAM_MAX, Stamp, put_stamps, read_stamps};
use super::wire::{PeerReader, PeerWriter, SEATS_MAX};
use crate::machine::Peer;
use crate::multicast::parcel::NUMBER_MAX;
use crate::votes::VoteMessage;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum OrderMessage {
    /// A message of the election.
    Vote(VoteMessage),
    Append(Append),
    AppendResponse(AppendResponse),
    StampReport(StampReport),
    MemberReport(MemberReport),
    /// The leader of `epoch` has resigned. The voters are free to vote, and `successor` should stand at once.
    HandOver {
        epoch: u64,
        successor: Peer,
    },
}

/// How far a member has come in leaving the order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    #[default]
    Staying = 0,
    /// The member wants no seat, but keeps running until it is released and its parcels are delivered.
    Leaving = 1,
    /// The member may stop at any moment.
    Done = 2,
}

/// The status that members exchange while one of them leaves, is about to found a group, or suspects that the majority is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct MemberReport {
    /// The stage of the sender.
    pub(super) stage: Stage,
    pub(super) wants_answer: bool,
    /// Whether the sender belongs to a group that is founded.
    pub(super) is_founded: bool,
    /// Whether the sender leads, and no change of the seats is in progress.
    pub(super) leads: bool,
    /// Index of the sender's last view, if the sender has delivered that view, and knows that the recipient is leaving
    /// and has no seat in it. Otherwise 0.
    pub(super) released_in: u64,
    /// This is set if too many of the voters that the sender knows have restarted. Such a sender releases nobody.
    pub(super) loss: Option<Certainty>,
}

/// The certainty with which a member knows that its order has lost the majority.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Certainty {
    Suspected,
    /// No live member has an order that can go on.
    Confirmed,
}

/// The values of `released_in` that stand for `loss` on the wire. Release 0.2.0 takes them for views that do not exist.
const LOSS_SUSPECTED: u64 = NUMBER_MAX;
const LOSS_CONFIRMED: u64 = NUMBER_MAX - 1;

/// New entries from the leader, also a heartbeat.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Append {
    pub(super) epoch: u64,
    /// Id of the leader's group.
    pub(super) group: u64,
    /// Whether the leader has its lease, so that no other member can lead.
    pub(super) has_lease: bool,
    /// Whether the follower must reply. No reply is needed if the message only updates the commit index.
    pub(super) wants_answer: bool,
    /// Index of the oldest entry that the leader still has.
    pub(super) oldest: u64,
    /// The leader's commit index.
    pub(super) committed: u64,
    /// Index of the first entry in this message.
    pub(super) first: u64,
    pub(super) entries: Vec<Entry>,
}

/// A follower's reply to an append. The numbers refer to entries by their index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct AppendResponse {
    pub(super) epoch: u64,
    /// Last accepted entry.
    pub(super) agreed: u64,
    /// Last received entry. The follower accepts an entry only after the entry's parcels have arrived too.
    pub(super) received: u64,
    /// Whether the follower lacks entries that precede those in the append.
    pub(super) is_gap: bool,
    /// Last entry known as committed.
    pub(super) committed: u64,
    /// Last entry whose parcels have all been delivered to the application.
    pub(super) taken: u64,
}

/// A member's report of how many proposals it has in a view. The report may also carry proposals.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct StampReport {
    pub(super) view: ViewId,
    pub(super) kind: ReportKind,
    /// Epoch of the leader that has told the sender to stop, or 0. A stopped member accepts no more proposals in this
    /// view.
    pub(super) ended: u64,
    /// Number of parcels that the sender has put in order in this view.
    pub(super) count: u64,
    /// For each proposer, the number of its proposals that the sender has.
    pub(super) have: Vec<u64>,
    pub(super) parts: Vec<Part>,
}

/// Purpose of a report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReportKind {
    /// Announces new proposals to all members. Needs no reply.
    News,
    /// Supplies proposals that the receiver lacks. Needs no reply.
    None,
    /// Requests the proposals that the sender lacks.
    StampReport,
    /// Sent by the leader of the given epoch. Tells the receiver to stop, and requests the proposals that the leader
    /// lacks.
    End(u64),
}

/// A run of consecutive proposals from one proposer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Part {
    /// Index of the proposer in the view.
    pub(super) proposer: usize,
    /// Number of proposals of that proposer before these.
    pub(super) first: u64,
    pub(super) stamps: Vec<Stamp>,
}

impl OrderMessage {
    pub(super) fn bytes(&self) -> Bytes {
        let mut out = PeerWriter::default();
        match self {
            Self::Vote(vote) => {
                out.u8(0);
                vote.put(out.body());
            }
            Self::Append(append) => {
                out.u8(1);
                append.put(&mut out);
            }
            Self::AppendResponse(answer) => {
                out.u8(2);
                answer.put(&mut out);
            }
            Self::StampReport(report) => {
                out.u8(3);
                report.put(&mut out);
            }
            Self::MemberReport(report) => {
                out.u8(4);
                report.put(&mut out);
            }
            Self::HandOver { epoch, successor } => {
                out.u8(5);
                out.u64(*epoch);
                out.peer(successor);
            }
        }
        let mut bytes = Vec::new();
        out.finish(&mut bytes);
        bytes.into()
    }

    pub(super) fn read(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(bytes);
        let mut reader = PeerReader::new(&mut reader)?;
        let message = match reader.body.u8("message")? {
            0 => Self::Vote(VoteMessage::read(reader.body)?),
            1 => Self::Append(Append::read(&mut reader)?),
            2 => Self::AppendResponse(AppendResponse::read(&mut reader)?),
            3 => Self::StampReport(StampReport::read(&mut reader)?),
            4 => Self::MemberReport(MemberReport::read(&mut reader)?),
            5 => Self::HandOver { epoch: reader.number("epoch")?, successor: reader.peer()? },
            _ => return Err(Malformed("message")),
        };
        reader.body.end("message")?;
        Ok(message)
    }
}

impl Append {
    fn put(&self, out: &mut PeerWriter) {
        out.u64(self.epoch);
        out.u64(self.group);
        out.bool(self.has_lease);
        out.bool(self.wants_answer);
        out.u64(self.oldest);
        out.u64(self.committed);
        out.u64(self.first);
        out.count(self.entries.len());
        self.entries.iter().for_each(|entry| entry.put(out));
    }

    fn read(reader: &mut PeerReader<'_, '_>) -> Result<Self, Malformed> {
        let mut append = Self {
            epoch: reader.number("epoch")?,
            group: reader.number("group")?,
            has_lease: reader.bool("lease")?,
            wants_answer: reader.bool("answer")?,
            oldest: reader.number("entry")?,
            committed: reader.number("entry")?,
            first: reader.number("entry")?,
            entries: Vec::new(),
        };
        if append.first == 0 || append.epoch == 0 {
            return Err(Malformed("entry"));
        }
        // Limit the total number of parcels, because a range of a few bytes can decode to a very long list.
        let mut room = SETTLED_MAX;
        for _ in 0..reader.count(LOG_MAX, "entries")? {
            let entry = Entry::read(reader, room)?;
            room -= entry.parcels().len();
            if entry.epoch > append.epoch {
                return Err(Malformed("epoch"));
            }
            append.entries.push(entry);
        }
        Ok(append)
    }
}

impl Entry {
    fn put(&self, out: &mut PeerWriter) {
        out.u64(self.epoch);
        match &self.kind {
            EntryKind::Noop => out.u8(0),
            EntryKind::Parcels(parcels) => {
                out.u8(1);
                out.parcels(parcels.iter());
            }
            EntryKind::View(view) => {
                out.u8(2);
                out.peers(view.seats.iter());
                out.peers(view.proposers.iter());
                out.u64(view.before);
                out.parcels(view.settled.iter());
            }
        }
    }

    fn read(reader: &mut PeerReader<'_, '_>, parcels_max: usize) -> Result<Self, Malformed> {
        let epoch = reader.number("epoch")?;
        let kind = match reader.body.u8("entry")? {
            0 => EntryKind::Noop,
            1 => EntryKind::Parcels(reader.parcels(PARCELS_MAX.min(parcels_max))?),
            2 => EntryKind::View(View {
                seats: reader.peers()?,
                proposers: reader.peers()?,
                before: reader.number("count")?,
                settled: reader.parcels(parcels_max)?,
            }),
            _ => return Err(Malformed("entry")),
        };
        Ok(Self { epoch, kind })
    }
}

impl AppendResponse {
    fn put(&self, out: &mut PeerWriter) {
        out.u64(self.epoch);
        out.u64(self.agreed);
        out.u64(self.received);
        out.bool(self.is_gap);
        out.u64(self.committed);
        out.u64(self.taken);
    }

    fn read(reader: &mut PeerReader<'_, '_>) -> Result<Self, Malformed> {
        Ok(Self {
            epoch: reader.number("epoch")?,
            agreed: reader.number("entry")?,
            received: reader.number("entry")?,
            is_gap: reader.bool("gap")?,
            committed: reader.number("entry")?,
            taken: reader.number("entry")?,
        })
    }
}

impl MemberReport {
    pub(super) const fn has_working_order(&self) -> bool {
        self.is_founded && self.loss.is_none()
    }

    fn put(&self, out: &mut PeerWriter) {
        out.u8(self.stage as u8);
        out.bool(self.wants_answer);
        out.bool(self.is_founded);
        out.bool(self.leads);
        out.u64(match self.loss {
            None => self.released_in,
            Some(Certainty::Suspected) => LOSS_SUSPECTED,
            Some(Certainty::Confirmed) => LOSS_CONFIRMED,
        });
    }

    fn read(reader: &mut PeerReader<'_, '_>) -> Result<Self, Malformed> {
        let stage = match reader.body.u8("stage")? {
            0 => Stage::Staying,
            1 => Stage::Leaving,
            2 => Stage::Done,
            _ => return Err(Malformed("stage")),
        };
        let wants_answer = reader.bool("answer")?;
        let is_founded = reader.bool("founded")?;
        let leads = reader.bool("lease")?;
        let (released_in, loss) = match reader.number("view")? {
            LOSS_SUSPECTED => (0, Some(Certainty::Suspected)),
            LOSS_CONFIRMED => (0, Some(Certainty::Confirmed)),
            view => (view, None),
        };
        Ok(Self { stage, wants_answer, is_founded, leads, released_in, loss })
    }
}

impl StampReport {
    fn put(&self, out: &mut PeerWriter) {
        out.u64(self.view.0);
        out.u64(self.view.1);
        match self.kind {
            ReportKind::News => out.u8(0),
            ReportKind::None => out.u8(1),
            ReportKind::StampReport => out.u8(2),
            ReportKind::End(epoch) => {
                out.u8(3);
                out.u64(epoch);
            }
        }
        out.u64(self.ended);
        out.u64(self.count);
        out.count(self.have.len());
        self.have.iter().for_each(|have| out.u64(*have));
        out.count(self.parts.len());
        for part in &self.parts {
            out.count(part.proposer);
            out.u64(part.first);
            put_stamps(part.stamps.iter(), out);
        }
    }

    fn read(reader: &mut PeerReader<'_, '_>) -> Result<Self, Malformed> {
        let view = (reader.number("group")?, reader.number("view")?);
        let kind = match reader.body.u8("wish")? {
            0 => ReportKind::News,
            1 => ReportKind::None,
            2 => ReportKind::StampReport,
            3 => ReportKind::End(reader.number("epoch")?),
            _ => return Err(Malformed("wish")),
        };
        let (ended, count) = (reader.number("epoch")?, reader.number("count")?);
        let proposers = reader.count(SEATS_MAX, "proposers")?;
        let have = (0..proposers).map(|_| reader.number("place")).collect::<Result<_, _>>()?;
        let mut parts = Vec::new();
        for _ in 0..reader.count(proposers, "parts")? {
            parts.push(Part {
                proposer: reader.count(proposers, "proposer")?,
                first: reader.number("place")?,
                stamps: read_stamps(reader, STREAM_MAX)?,
            });
        }
        Ok(Self { view, kind, ended, count, have, parts })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use rumormill::{BootEpoch, NodeName};

    use super::*;
    use crate::multicast::parcel::ParcelId;

    fn messages(numbers: [u64; 4], parcels: Vec<(u8, u64)>) -> [OrderMessage; 8] {
        let peer = |index: u8| Peer {
            name: NodeName::new([b'a' + index % 7]).unwrap(),
            epoch: BootEpoch(index.into()),
        };
        let [a, b, c, d] = numbers;
        let parcel = |(from, number)| ParcelId { from: peer(from), number };
        let parcels: Vec<ParcelId> = parcels.into_iter().map(parcel).collect();
        let stamp = |(time, parcel): (u64, &ParcelId)| Stamp { parcel: parcel.clone(), time };
        let stamps = (a..).zip(&parcels).map(stamp).collect();
        let seats = (0..5).map(peer).collect();
        let view = View { seats, proposers: [peer(1)].into(), before: b, settled: parcels.clone() };
        let kind = [EntryKind::Noop, EntryKind::Parcels(parcels), EntryKind::View(view)];
        let entries = kind.map(|kind| Entry { epoch: a, kind }).to_vec();
        let (epoch, group, oldest, committed, first) = (a, b, c, d, c + 1);
        let append = Append {
            epoch,
            group,
            has_lease: true,
            wants_answer: false,
            oldest,
            committed,
            first,
            entries,
        };
        let answer =
            AppendResponse { epoch, agreed: b, received: c, is_gap: true, committed, taken: a };
        let parts = [Part { proposer: 1, first, stamps }].to_vec();
        let (view, have) = ((a, b), [c, d].to_vec());
        let report = |kind| {
            OrderMessage::StampReport(StampReport {
                view,
                kind,
                ended: c,
                count: d,
                have: have.clone(),
                parts: parts.clone(),
            })
        };
        [
            OrderMessage::Vote(VoteMessage::Newer { epoch }),
            OrderMessage::Append(append),
            OrderMessage::AppendResponse(answer),
            report(ReportKind::News),
            report(ReportKind::End(d)),
            OrderMessage::MemberReport(MemberReport {
                stage: Stage::Leaving,
                wants_answer: true,
                is_founded: true,
                leads: false,
                released_in: b,
                loss: None,
            }),
            OrderMessage::MemberReport(MemberReport {
                stage: Stage::Staying,
                wants_answer: true,
                is_founded: true,
                leads: false,
                released_in: 0,
                loss: Some(if b % 2 == 0 { Certainty::Suspected } else { Certainty::Confirmed }),
            }),
            OrderMessage::HandOver { epoch, successor: peer(2) },
        ]
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(if crate::is_whole() { 256 } else { 8 }))]

        #[test]
        fn what_is_written_is_read(
            numbers in proptest::array::uniform4(1_u64..1 << 60),
            parcels in proptest::collection::vec((any::<u8>(), 0_u64..5), 0..PARCELS_MAX),
        ) {
            for message in messages(numbers, parcels) {
                let bytes = message.bytes();
                prop_assert_eq!(OrderMessage::read(&bytes), Ok(message));
                for end in 0..bytes.len() {
                    prop_assert!(OrderMessage::read(&bytes[..end]).is_err(), "half a message is none");
                }
                let more: Vec<u8> = bytes.iter().copied().chain([0]).collect();
                prop_assert!(OrderMessage::read(&more).is_err());
            }
        }
    }
}
