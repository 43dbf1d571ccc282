//! The messages by which an origin and a member agree on the broadcasts that the member is owed.

use super::{Position, WHAT, put_numbers};
use crate::identity::Channel;
use crate::wire::{DecodeError, Full, Reader, Sink};

/// An origin's account of its feed, for one member that lacks broadcasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Heartbeat<'a> {
    pub(crate) feed: u64,
    /// The [hash](Self::recipient_of) of the recipient's name, or 0 for any name. A member with another name may have
    /// taken over the recipient's address, and must not take over its losses.
    pub(crate) recipient: u16,
    /// The boot of the recipient that the origin lists. A later boot is owed other broadcasts, and ignores the heartbeat.
    pub(crate) boot: u32,
    /// The first serial that the origin has sent since it lists the recipient.
    pub(crate) owed_from: u32,
    /// The recipient must give up the broadcasts that it lacks below this serial. At most `settled`.
    pub(crate) kept_from: u32,
    /// The relays have finished with all serials below this one.
    pub(crate) settled: u32,
    pub(crate) sender: &'a [u8],
}

impl<'a> Heartbeat<'a> {
    /// Returns the value of [`recipient`](Self::recipient) for the member with this key. It is never 0.
    pub(crate) const fn recipient_of(key: u32) -> u16 {
        (key >> 16) as u16 | 1
    }

    pub(super) fn read(
        Channel(recipient): Channel,
        body: &mut Reader<'a>,
    ) -> Result<Self, DecodeError> {
        let heartbeat = Self {
            recipient,
            feed: body.u64(WHAT)?,
            boot: body.u32(WHAT)?,
            owed_from: body.u32(WHAT)?,
            kept_from: body.u32(WHAT)?,
            settled: body.u32(WHAT)?,
            sender: body.rest(),
        };
        if heartbeat.kept_from > heartbeat.settled {
            return Err(DecodeError::OutOfRange { what: WHAT });
        }
        Ok(heartbeat)
    }
}

/// A member's report to an origin of how far it has received the origin's feed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Progress<'a> {
    pub(crate) feed: u64,
    /// The sender has received or given up all broadcasts below this serial that it is owed.
    pub(crate) needed_from: u32,
    /// The highest value of [`Heartbeat::settled`] that the sender knows.
    pub(crate) settled: u32,
    /// Whether the sender has had a heartbeat, and so knows which broadcasts it is owed. Flag 1.
    pub(crate) has_heartbeat: bool,
    /// Whether the origin should answer with a heartbeat. Flag 2.
    pub(crate) wants_heartbeat: bool,
    /// Whether the recipient, which need not be the origin, should answer with a [`FeedStart`]. Flag 4.
    pub(crate) wants_start: bool,
    pub(crate) sender: &'a [u8],
}

impl<'a> Progress<'a> {
    pub(super) fn read(body: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let feed = body.u64(WHAT)?;
        let needed_from = body.u32(WHAT)?;
        let settled = body.u32(WHAT)?;
        let flags = body.u8(WHAT)?;
        Ok(Self {
            feed,
            needed_from,
            settled,
            has_heartbeat: flags & 1 != 0,
            wants_heartbeat: flags & 2 != 0,
            wants_start: flags & 4 != 0,
            sender: body.rest(),
        })
    }
}

/// A message by which an origin and a member settle what that member is owed.
///
/// Both kinds name their sender, so they can also travel over a stream or by way of a third member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FeedStatus<'a> {
    /// Tells a member what it is owed.
    Heartbeat(Heartbeat<'a>),
    /// Tells an origin what the sender still needs.
    Progress(Progress<'a>),
}

impl<'a> FeedStatus<'a> {
    pub(crate) const fn sender(self) -> &'a [u8] {
        match self {
            Self::Heartbeat(Heartbeat { sender, .. }) | Self::Progress(Progress { sender, .. }) => {
                sender
            }
        }
    }

    pub(super) fn put<S: Sink + ?Sized>(self, sink: &mut S) -> Result<(), Full> {
        match self {
            Self::Heartbeat(Heartbeat { feed, boot, owed_from, kept_from, settled, .. }) => {
                sink.put(&feed.to_be_bytes())?;
                put_numbers(sink, [boot, owed_from, kept_from, settled])?;
            }
            Self::Progress(progress) => {
                sink.put(&progress.feed.to_be_bytes())?;
                put_numbers(sink, [progress.needed_from, progress.settled])?;
                sink.put(&[u8::from(progress.has_heartbeat)
                    | u8::from(progress.wants_heartbeat) << 1
                    | u8::from(progress.wants_start) << 2])?;
            }
        }
        sink.put(self.sender())
    }
}

/// The first broadcast of a feed that the sender knows of, or the first after a new member. Only a member that has asked gets
/// this message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FeedStart<'a> {
    pub(crate) position: Position,
    /// Time since the origin started that broadcast, in milliseconds.
    pub(crate) age_ms: u32,
    pub(crate) origin: &'a [u8],
}
