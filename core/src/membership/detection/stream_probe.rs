//! The fallback probe (`docs/reference/protocol.md#probes`).
//!
//! If a member does not acknowledge a datagram ping, the node repeats the ping over a stream. A member whose datagrams
//! are blocked is then not declared dead.

use crate::context::Context;
use crate::event::StreamFailure;
use crate::identity::{SeqNo, StreamId};
use crate::membership::Membership;
use crate::membership::member::MemberId;
use crate::streams::{Role, Streams, type_of};
use crate::time::Instant;
use crate::wire::stream::{StreamError, StreamMessage};
use crate::wire::{STREAM_PING_SINCE, encoded};

impl Membership {
    /// Pings a member over a stream, if its protocol version supports that. `until` is the deadline of the probe.
    pub(in crate::membership) fn ping_by_stream(
        &self,
        cx: &mut Context,
        streams: &mut Streams,
        target: MemberId,
        seq: SeqNo,
        until: Instant,
    ) -> Option<StreamId> {
        self.dial_ping(cx, streams, target, seq, Role::Ping { seq }, until)
    }

    /// Pings a member over a stream after an earlier stream to it has failed. The timeout is one probe interval.
    pub(super) fn check_streams(&self, cx: &mut Context, streams: &mut Streams, target: MemberId) {
        let seq = cx.pings.next();
        let until = cx.now + cx.params.usual_probe_interval();
        self.dial_ping(cx, streams, target, seq, Role::Check { seq }, until);
    }

    fn dial_ping(
        &self,
        cx: &mut Context,
        streams: &mut Streams,
        target: MemberId,
        seq: SeqNo,
        role: Role,
        until: Instant,
    ) -> Option<StreamId> {
        let record = self.table.get(target)?;
        if !cx.params.stream_pings || record.versions.protocol_max() < STREAM_PING_SINCE {
            return None;
        }
        let ping = encoded(|bytes| self.me.ping(record, seq).encode(bytes));
        let to = record.addr.socket_addr();
        let outgoing = cx.frame_request(ping);
        streams.check_buffers(cx, role, outgoing.len()).ok()?;
        let stream = streams.dial(cx, to, role, outgoing);
        stream.inspect(|&id| streams.set_deadline(id, until))
    }

    pub(crate) fn on_probe_answer(
        &mut self,
        cx: &mut Context,
        streams: &mut Streams,
        id: StreamId,
        seq: SeqNo,
        message: &StreamMessage<'_>,
    ) -> Result<(), StreamError> {
        match message {
            StreamMessage::Ack(ack) if ack.seq == seq => {
                streams.close(cx, id);
                if let Some(probe) = self.prober.find(seq) {
                    probe.on_stream_ack();
                }
                self.moves.on_ack(seq);
                Ok(())
            }
            StreamMessage::Refusal(_) => {
                self.fail_stream(cx, streams, id, StreamFailure::Answer(StreamError::Refused));
                Err(StreamError::Refused)
            }
            other => {
                let error = StreamError::UnexpectedAnswer(type_of(other).0);
                self.fail_stream(cx, streams, id, StreamFailure::Answer(error));
                Err(error)
            }
        }
    }
}
