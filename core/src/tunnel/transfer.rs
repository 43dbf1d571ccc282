//! The handshake of a tunnel, and the reading and writing of its frames. [`wire::tunnel`](crate::wire::tunnel) has the bytes.
//!
//! A proxy accepts every dial at once, even to a dead member. Only the member's welcome therefore counts as an answer.

use core::net::{IpAddr, SocketAddr};
use core::time::Duration;

use super::Tunnels;
use super::path::Stage;
use super::pool::{Handshake, IDLE_FOR, Pool, Tunnel};
use crate::context::Context;
use crate::event::StreamFailure;
use crate::identity::StreamId;
use crate::membership::Membership;
use crate::membership::table::Table;
use crate::streams::{Compression, Ending, StreamInput, Streams, type_of};
use crate::wire::encoded;
use crate::wire::message::Ping;
use crate::wire::stream::{Inbox, StreamError, StreamMessage, put_user_message};
use crate::wire::tunnel::{EMPTY_FRAME, TunnelHello, is_welcome, put_welcome};

impl Tunnels {
    pub(crate) fn has_stream(&self, id: StreamId) -> bool {
        self.pool.get(id).is_some()
    }

    // ── Opening ─────────────────────────────────────────────────────────────────────────────────

    pub(super) fn dial(&mut self, cx: &mut Context, streams: &mut Streams, to: SocketAddr) {
        self.make_room(cx, streams, None);
        match streams.dial_duplex(cx, to) {
            Some(id) => self.add(cx, id, Tunnel::new(cx.now, to, None)),
            None => self.give_up(cx.now, to, cx.params.usual_probe_interval()),
        }
    }

    /// Returns the hello in a ping. A node whose settings permit no tunnels finds none, and so answers an ordinary ping.
    pub(crate) fn find_hello(cx: &Context, ping: &Ping<'_>) -> Option<TunnelHello> {
        TunnelHello::find(ping).filter(|_| Pool::is_enabled(&cx.params))
    }

    /// Accepts or refuses a tunnel on the stream `id`, which comes from the address `source`.
    pub(crate) fn on_hello(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        streams: &mut Streams,
        (id, source): (StreamId, SocketAddr),
        hello: TunnelHello,
    ) -> Result<(), StreamError> {
        let (table, peer) = (membership.table(), hello.addr.socket_addr());
        // The tunnel's datagrams are answered at the address in the hello. As with the reply address of a ping, any address but a
        // member's or the caller's own could be the victim of a reflection attack.
        let is_trusted =
            peer.ip() == source.ip().to_canonical() || table.find_member_at(peer).is_some();
        if !is_trusted || !cx.params.allows(source.ip()) || hello.addr == membership.me().addr {
            cx.stats.tunnels_refused += 1;
            streams.close(cx, id);
            return Ok(());
        }
        streams.accept_duplex(cx, id, encoded(put_welcome))?;
        self.make_room(cx, streams, Some(source.ip()));
        self.add(cx, id, Tunnel::new(cx.now, peer, Some(source.ip())));
        // The member has tunnels, whatever an earlier boot has answered.
        if self.paths.get(&peer).is_some_and(|path| path.stage == Stage::Resting) {
            self.forget(peer);
        }
        self.doubt(cx, table, streams, peer);
        Ok(())
    }

    fn make_room(&mut self, cx: &mut Context, streams: &mut Streams, caller: Option<IpAddr>) {
        while let Some(victim) = self.pool.find_victim(&cx.params, caller) {
            cx.stats.tunnels_evicted += 1;
            self.close(cx, streams, victim);
        }
    }

    fn add(&mut self, cx: &Context, id: StreamId, tunnel: Tunnel) {
        self.wake_by(tunnel.deadline(&cx.params).min(cx.now + IDLE_FOR));
        self.pool.insert(id, tunnel);
    }

    fn send_hello(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        streams: &mut Streams,
        id: StreamId,
    ) -> Option<()> {
        let tunnel = self.pool.get_mut(id).filter(|it| it.handshake == Handshake::Connecting)?;
        tunnel.handshake = Handshake::AwaitingWelcome;
        let table = membership.table();
        let name = &table.get(table.find_addr(tunnel.peer)?)?.name;
        let hello = TunnelHello { addr: membership.me().addr };
        let request = cx.frame_request(encoded(|bytes| hello.encode(name, bytes)));
        streams.write_all(cx, id, request).ok()
    }

    // ── Inputs ──────────────────────────────────────────────────────────────────────────────────

    /// Handles an input on a tunnel, other than bytes. Pass those to [`read_frame`](Self::read_frame).
    pub(crate) fn on_stream(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        streams: &mut Streams,
        id: StreamId,
        input: StreamInput<'_>,
    ) {
        let rest = cx.params.usual_probe_interval();
        match input {
            StreamInput::Connected => {
                if self.send_hello(cx, membership, streams, id).is_none() {
                    self.abort(cx, streams, id, rest);
                }
            }
            StreamInput::Written => {
                streams.on_duplex_written(cx, id);
                self.resume_writing(cx, membership.table(), streams, id);
            }
            StreamInput::Closed => self.abort(cx, streams, id, rest),
            StreamInput::Failed => {
                streams.fail(cx, id, StreamFailure::Connection, Ending::Gone);
                self.abort(cx, streams, id, rest);
            }
            StreamInput::Bytes(_) => {}
        }
    }

    /// Consumes `bytes` up to the end of the next frame, and returns the sender's address and the inbox with that frame. Returns
    /// `None` when the bytes are used up. On an error the tunnel is closed.
    pub(crate) fn read_frame(
        &mut self,
        cx: &mut Context,
        table: &Table,
        streams: &mut Streams,
        id: StreamId,
        bytes: &mut &[u8],
    ) -> Result<Option<(SocketAddr, Inbox)>, StreamError> {
        self.try_read_frame(cx, table, streams, id, bytes).inspect_err(|&error| {
            if matches!(error, StreamError::Sealed(_)) {
                cx.count_undecryptable();
            }
            streams.fail(cx, id, StreamFailure::Answer(error), Ending::Close);
            self.abort(cx, streams, id, cx.params.usual_probe_interval());
        })
    }

    fn try_read_frame(
        &mut self,
        cx: &mut Context,
        table: &Table,
        streams: &mut Streams,
        id: StreamId,
        bytes: &mut &[u8],
    ) -> Result<Option<(SocketAddr, Inbox)>, StreamError> {
        let Some(tunnel) = self.pool.get_mut(id).filter(|_| !bytes.is_empty()) else {
            return Ok(None);
        };
        tunnel.heard_at = cx.now;
        let Some(inbox) = streams.read_frame(cx, id, bytes)? else { return Ok(None) };
        let peer = tunnel.peer;
        match (inbox.message().ok_or(StreamError::Unfinished)?, tunnel.handshake) {
            (StreamMessage::Ack(ack), Handshake::AwaitingWelcome) => {
                if is_welcome(&ack) {
                    tunnel.handshake = Handshake::Welcomed;
                    self.resume_writing(cx, table, streams, id);
                } else {
                    // The member has no tunnels, and will have none soon.
                    self.abort(cx, streams, id, IDLE_FOR);
                }
                return Ok(None);
            }
            (StreamMessage::User(frame), Handshake::AwaitingFrame | Handshake::Done) => {
                (tunnel.handshake, tunnel.used_at) = (Handshake::Done, cx.now);
                // The sender's UDP is blocked, so ours may be blocked too. The doubt that its hello has caused may have come before
                // this node listed the sender, or before the firewall closed the other direction.
                if frame != EMPTY_FRAME && tunnel.doubt_at <= cx.now {
                    tunnel.doubt_at = cx.now + cx.params.usual_probe_interval();
                    self.doubt(cx, table, streams, peer);
                }
                self.flush(cx, streams, peer);
            }
            (other, _) => return Err(StreamError::UnexpectedAnswer(type_of(&other).0)),
        }
        Ok(Some((peer, inbox)))
    }

    // ── Writing ─────────────────────────────────────────────────────────────────────────────────

    /// Writes the first frame or the waiting datagrams, unless a write to the tunnel is under way.
    fn resume_writing(
        &mut self,
        cx: &mut Context,
        table: &Table,
        streams: &mut Streams,
        id: StreamId,
    ) {
        let Some(tunnel) = self.pool.get_mut(id).filter(|_| !streams.is_writing(id)) else {
            return;
        };
        let peer = tunnel.peer;
        if tunnel.handshake == Handshake::Welcomed {
            if write_frame(cx, streams, id, EMPTY_FRAME).is_err() {
                return self.abort(cx, streams, id, cx.params.usual_probe_interval());
            }
            (tunnel.handshake, tunnel.used_at) = (Handshake::Done, cx.now);
            self.on_dial_answered(cx, table, streams, peer);
        }
        self.flush(cx, streams, peer);
    }

    /// Writes the datagrams that wait for a blocked member, or dials if that member has no tunnel.
    pub(super) fn flush(&mut self, cx: &mut Context, streams: &mut Streams, to: SocketAddr) {
        if !self.is_blocked(to) || !self.queues.has_frame(to) {
            return;
        }
        let Some(id) = self.pool.find_open(to) else {
            if self.pool.find_pending_dial(to).is_none() {
                self.dial(cx, streams, to);
            }
            return;
        };
        if !streams.is_writing(id)
            && let Some((tunnel, frame)) = self.pool.get_mut(id).zip(self.queues.take(to))
        {
            tunnel.used_at = cx.now;
            // If the buffers are full, `Streams` counts that, and the frame's datagrams are lost like any others.
            let _ = write_frame(cx, streams, id, &frame);
        }
    }

    // ── Closing ─────────────────────────────────────────────────────────────────────────────────

    /// Closes a tunnel by this node's choice. A blocked member keeps its verdict, so its next datagram causes a new dial.
    pub(super) fn close(&mut self, cx: &mut Context, streams: &mut Streams, id: StreamId) {
        streams.close(cx, id);
        let Some(Tunnel { peer, .. }) = self.pool.remove(id) else { return };
        if self.pool.find_pending_dial(peer).is_some() {
            return;
        }
        match self.paths.get(&peer).map(|path| path.stage) {
            Some(Stage::Dialing) => self.give_up(cx.now, peer, cx.params.usual_probe_interval()),
            // Dialling again at once would let more members than there are tunnels evict each other without end.
            Some(Stage::Blocked) if self.pool.find_open(peer).is_none() => {
                self.queues.take(peer);
            }
            _ => {}
        }
    }

    /// Closes a tunnel that has ended or timed out. If this node's dial has thereby failed, the member may be dead or may have no
    /// tunnels. The node then dials that member again only after the time `rest` and a new doubt.
    pub(super) fn abort(
        &mut self,
        cx: &mut Context,
        streams: &mut Streams,
        id: StreamId,
        rest: Duration,
    ) {
        let failed_dial = self.pool.get(id).filter(|it| it.is_pending_dial()).map(|it| it.peer);
        self.close(cx, streams, id);
        if let Some(peer) = failed_dial
            && !(self.is_blocked(peer) && self.pool.find_open(peer).is_some())
        {
            self.give_up(cx.now, peer, rest);
        }
    }
}

fn write_frame(
    cx: &mut Context,
    streams: &mut Streams,
    id: StreamId,
    frame: &[u8],
) -> Result<(), StreamError> {
    let message = encoded(|bytes| put_user_message(bytes, frame));
    // Each datagram has been compressed already, if the settings ask for that.
    streams.write_frame(cx, id, message, Compression::Never)
}
