//! Streams that stay open and carry frames in both directions at once. Direct messages and tunnels use them.
//!
//! A duplex stream starts with an ordinary request and answer. After that, each message is a *frame* with a four-byte
//! length prefix. The prefix is needed because the parser ([`Inbox`]) does not report where a message ends.
//!
//! [`Streams`] does not time out duplex streams. The code that uses such a stream must enforce its own deadlines.

use alloc::vec::Vec;
use core::net::SocketAddr;

use super::open::{Framing, Phase, Stream};
use super::{Role, Streams};
use crate::context::Context;
use crate::identity::StreamId;
use crate::wire::stream::{Inbox, Progress, StreamError};

impl Framing {
    const BETWEEN_FRAMES: Self = Self::Length { value: 0, read: 0 };
}

/// Whether a frame follows the node's compression setting, or is never compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Compression {
    AsConfigured,
    Never,
}

impl Streams {
    /// Opens a duplex stream. Returns `None` if too many streams are open.
    pub(crate) fn dial_duplex(&mut self, cx: &mut Context, to: SocketAddr) -> Option<StreamId> {
        let id = self.dial(cx, to, Role::Message, Vec::new())?;
        self.open.get_mut(&id)?.framing = Some(Framing::FirstAnswer);
        Some(id)
    }

    /// Answers a peer's request, and keeps its stream open for frames. On an error the stream has failed.
    pub(crate) fn accept_duplex(
        &mut self,
        cx: &mut Context,
        id: StreamId,
        answer: Vec<u8>,
    ) -> Result<(), StreamError> {
        let stream = self.open.get_mut(&id).ok_or(StreamError::UnknownStream)?;
        stream.framing = Some(Framing::BETWEEN_FRAMES);
        stream.inbox = Inbox::for_response(cx.params.stream_message_max);
        self.write_answer(cx, id, answer)
    }

    pub(crate) fn is_duplex(&self, id: StreamId) -> bool {
        self.open.get(&id).is_some_and(|stream| stream.framing.is_some())
    }

    /// Returns whether the next byte that arrives begins a frame.
    pub(crate) fn is_between_frames(&self, id: StreamId) -> bool {
        self.open.get(&id).is_some_and(|stream| stream.framing == Some(Framing::BETWEEN_FRAMES))
    }

    /// Returns whether a write to the stream is under way. The next frame has to wait for its end.
    pub(crate) fn is_writing(&self, id: StreamId) -> bool {
        self.open.get(&id).is_some_and(|stream| stream.phase == Phase::Writing)
    }

    /// Returns whether all outgoing bytes of the stream have been handed to the runtime.
    pub(crate) fn is_flushed(&self, id: StreamId) -> bool {
        self.open.get(&id).is_some_and(Stream::is_flushed)
    }

    /// Continues to write after the network has taken a chunk.
    pub(crate) fn on_duplex_written(&mut self, cx: &mut Context, id: StreamId) {
        if self.is_writing(id) {
            self.on_written(cx, id);
        }
    }

    /// Writes a message as a frame. On an error the caller must end the stream.
    pub(crate) fn write_frame(
        &mut self,
        cx: &mut Context,
        id: StreamId,
        message: Vec<u8>,
        compression: Compression,
    ) -> Result<(), StreamError> {
        let label = self.open.get(&id).ok_or(StreamError::UnknownStream)?.label;
        let compress = cx.params.compression && compression == Compression::AsConfigured;
        let frame = cx.packing.frame(&cx.params, label, message, compress);
        let len = u32::try_from(frame.len()).expect("a message has at most 20 MiB");
        self.write_all(cx, id, [&len.to_be_bytes(), &frame[..]].concat())
    }

    /// Consumes `bytes` up to the end of the next frame, and returns the inbox with its message. Returns `None` when
    /// the bytes are used up. On an error the caller must end the stream.
    pub(crate) fn read_frame(
        &mut self,
        cx: &mut Context,
        id: StreamId,
        bytes: &mut &[u8],
    ) -> Result<Option<Inbox>, StreamError> {
        let max = cx.params.stream_message_max;
        while let Some((&byte, rest)) = bytes.split_first()
            && let Some(framing) = self.open.get(&id).and_then(|stream| stream.framing)
        {
            let next = match framing {
                Framing::FirstAnswer => match self.on_bytes(cx, id, core::mem::take(bytes))? {
                    Progress::Incomplete => Framing::FirstAnswer,
                    Progress::Complete => return Ok(self.finish_frame(id, max)),
                },
                Framing::Length { value, read } => {
                    *bytes = rest;
                    match (value << 8 | u32::from(byte), read + 1) {
                        (value, read @ ..4) => Framing::Length { value, read },
                        (0, _) => return Err(StreamError::Unfinished),
                        (len, _) if len as usize <= max => Framing::Frame { left: len as usize },
                        _ => return Err(StreamError::MessageTooLong { max }),
                    }
                }
                Framing::Frame { left } => {
                    let (piece, rest) = bytes.split_at(left.min(bytes.len()));
                    *bytes = rest;
                    match (self.on_bytes(cx, id, piece)?, left - piece.len()) {
                        (Progress::Complete, 0) => return Ok(self.finish_frame(id, max)),
                        (Progress::Incomplete, 0) => return Err(StreamError::Unfinished),
                        (_, left) => Framing::Frame { left },
                    }
                }
            };
            self.open.entry(id).and_modify(|stream| stream.framing = Some(next));
        }
        Ok(None)
    }

    fn finish_frame(&mut self, id: StreamId, bytes_max: usize) -> Option<Inbox> {
        let stream = self.open.get_mut(&id)?;
        stream.framing = Some(Framing::BETWEEN_FRAMES);
        self.buffered -= stream.inbox.len();
        Some(core::mem::replace(&mut stream.inbox, Inbox::for_response(bytes_max)))
    }
}
