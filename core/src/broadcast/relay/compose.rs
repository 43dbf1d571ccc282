//! Writes the outgoing datagrams of the relay route: acks, requests, and *pieces* (datagram-sized parts of broadcasts).
//!
//! The node polls for these datagrams last, so that failure-detection probes never wait behind a large broadcast.

use super::RelayRoute;
use super::fragment::datagram_len_max;
use super::transport::Transmission;
use crate::context::Context;
use crate::datagram::Cause;
use crate::identity::NodeName;
use crate::membership::member::MemberId;
use crate::membership::table::Table;
use crate::output::Output;
use crate::time::Instant;
use crate::wire::message::MessageType;
use crate::wire::packet::PacketWriter;
use crate::wire::relay::RelayControl;
use crate::wire::speaker::Speaker;
use crate::wire::{Full, Sink, SliceWriter};

impl RelayRoute {
    /// Adds this node's name to its control messages until `then`. A peer that does not know this node's source address
    /// refuses its requests and pings, and needs the name to learn that address.
    pub(in crate::broadcast) const fn send_name_until(&mut self, then: Instant) {
        self.named_until = then;
    }

    /// Writes the next datagram. Acks and requests go first. Pieces follow at the rate that congestion control allows.
    pub(in crate::broadcast) fn poll_datagram(
        &mut self,
        cx: &mut Context,
        table: &Table,
        my_name: &NodeName,
        buf: &mut [u8],
    ) -> Option<Output> {
        let buf = &mut buf[..datagram_len_max(cx)];
        loop {
            let output = if let Some((to, message)) = self.controls.pop() {
                cx.datagram.begin(Cause::Control);
                let mut writer = cx.writer(buf, cx.needed_checksum());
                let written = put_user_message(&mut writer, |out| out.put(&message));
                cx.stats.packets_unfit += u64::from(written.is_none());
                if cx.now < self.named_until {
                    put_name(&mut writer, my_name);
                }
                cx.finish(to, &mut writer)
            } else {
                self.send_own_pieces(cx, table);
                let to = self.forwarder.transport.next_recipient(cx.now)?;
                let output = self.compose_pieces(cx, table, to, my_name, buf);
                self.settle(cx, table);
                output
            };
            if output.is_some() {
                return output;
            }
        }
    }

    /// Writes as many of a member's queued copies as fit a datagram.
    fn compose_pieces(
        &mut self,
        cx: &mut Context,
        table: &Table,
        to: MemberId,
        my_name: &NodeName,
        buf: &mut [u8],
    ) -> Option<Output> {
        cx.datagram.begin(Cause::Control);
        // If the member has left or died, its copies fail here, and the forwarder chooses other relays for them.
        let live = table.get(to).filter(|record| record.state.is_live());
        let addr = live.map(|record| record.addr.socket_addr());
        let (now, mut writer) = (cx.now, cx.writer(buf, cx.needed_checksum()));
        let mut has_retransmission = false;
        self.forwarder.transport.fill(now, table, to, |transmission| {
            addr?;
            let (task, ticket) = match transmission {
                Transmission::Piece(task, ticket) => (task, ticket),
                Transmission::Poll(ticket) => {
                    return put_user_message(&mut writer, |out| {
                        RelayControl::Poll(ticket).encode_head(out)
                    });
                }
            };
            let fragment = &task.fragment;
            let len = put_user_message(&mut writer, |out| {
                fragment.to_piece(now, ticket, task.scope).encode(out)
            })?;
            cx.datagram.cause = if fragment.is_requested { Cause::Repair } else { Cause::Forward };
            cx.datagram.add_piece((fragment.offset == 0).then_some(fragment.key));
            cx.stats.pieces_sent += 1;
            cx.stats.pieces_retransmitted += u64::from(ticket.attempt > 0);
            cx.stats.rumor_copies_pulled +=
                u64::from(fragment.is_requested && fragment.offset == 0);
            has_retransmission |= ticket.attempt > 0;
            Some(len)
        });
        cx.datagram.is_retransmission = has_retransmission;
        if has_retransmission {
            // Behind NAT, the peer may mistake this node for another member and send the acks there. Adding our name
            // lets the peer identify us.
            put_name(&mut writer, my_name);
        }
        cx.finish(addr?, &mut writer)
    }
}

/// Adds this node's name to a datagram, if it fits.
fn put_name(writer: &mut PacketWriter<'_>, my_name: &NodeName) {
    put_user_message(writer, |out| Speaker::Name(my_name.as_bytes()).encode(out));
}

/// Adds a user message to a datagram. Returns the message's length, or `None` if it does not fit.
fn put_user_message<'b>(
    writer: &mut PacketWriter<'b>,
    encode: impl FnOnce(&mut SliceWriter<'b>) -> Result<(), Full>,
) -> Option<usize> {
    let mut len = 0;
    let written = writer.part(|out| {
        let start = out.len();
        out.put(&[MessageType::USER.0])?;
        encode(out)?;
        len = out.len() - start;
        Ok(())
    });
    written.ok().map(|()| len)
}
