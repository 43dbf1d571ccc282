//! Content of a user message: the application's bare bytes, or a message between Rumormill members.

use super::DecodeError;
use super::control::Control;
use super::difference::{self, TableDigest};
use super::envelope::{Data, Envelope, Header};
use super::nearby::{self, Nearby};
use super::relay::{self, Piece, RelayControl};
use super::speaker::{self, Speaker};
use crate::identity::Channel;

/// The content of a user message.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum UserMessage<'a> {
    /// The application's bytes, without an envelope.
    Bare,
    /// A rumour, and the tree chosen by its origin.
    Rumor(Data<'a>, Option<u8>),
    /// A message for this node alone.
    Direct { channel: Channel, payload: &'a [u8] },
    /// A control message of the overlay.
    Control(Control<'a>),
    /// Name of a sender.
    Speaker(Speaker<'a>),
    /// Message about near members, and links with them.
    Nearby(Nearby<'a>),
    /// Digest of the sender's member table.
    TableDigest(TableDigest),
    /// A piece of a broadcast on the relay route.
    Piece(Piece<'a>),
    /// Any other message of the relay route.
    Relay(RelayControl<'a>),
}

impl<'a> UserMessage<'a> {
    /// Reads a user message, without memberlist's type byte.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] for an envelope that is truncated, unknown, or invalid.
    pub(crate) fn decode(user: &'a [u8]) -> Result<Self, DecodeError> {
        let Some(header) = Header::read(user)? else { return Ok(Self::Bare) };
        Ok(match header.kind {
            speaker::KIND => Self::Speaker(Speaker::read(&header)),
            nearby::KIND => Self::Nearby(Nearby::read(header)?),
            difference::KIND => Self::TableDigest(TableDigest::read(header)?),
            relay::KIND_PIECE => Self::Piece(Piece::read(header)?),
            relay::KIND_CONTROL => Self::Relay(RelayControl::read(header)?),
            _ => match Envelope::read(header)? {
                Envelope::Data(data) => Self::Rumor(data, header.chosen_tree()),
                Envelope::Direct { channel, payload } => Self::Direct { channel, payload },
                Envelope::Control(control) => Self::Control(control),
            },
        })
    }
}
