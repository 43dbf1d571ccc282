//! Passes datagrams between the [tunnels](crate::tunnel) and the rest of the node, which cannot tell them from those of UDP.

use core::net::SocketAddr;

use super::Node;
use crate::identity::StreamId;
use crate::streams::StreamInput;
use crate::wire::stream::{StreamError, StreamMessage};
use crate::wire::tunnel::read_datagrams;

impl Node {
    /// Offers a composed datagram to the tunnels. Returns `true` if the runtime must not send that datagram.
    #[inline]
    pub(super) fn divert(&mut self, to: SocketAddr, datagram: &[u8]) -> bool {
        let Self { cx, membership, streams, tunnels, .. } = self;
        if tunnels.is_dormant() || !tunnels.divert(cx, membership.table(), streams, to, datagram) {
            return false;
        }
        // The datagram was counted when it was composed, but those counters are for UDP.
        cx.stats.packets_sent -= 1;
        cx.stats.bytes_sent -= datagram.len() as u64;
        cx.stats.tunnel_packets_sent += 1;
        true
    }

    pub(super) fn on_tunnel_input(
        &mut self,
        id: StreamId,
        input: StreamInput<'_>,
    ) -> Result<(), StreamError> {
        let StreamInput::Bytes(mut bytes) = input else {
            self.tunnels.on_stream(&mut self.cx, &self.membership, &mut self.streams, id, input);
            return Ok(());
        };
        loop {
            let Self { cx, membership, streams, tunnels, .. } = self;
            let frame = tunnels.read_frame(cx, membership.table(), streams, id, &mut bytes)?;
            let Some((from, inbox)) = frame else { return Ok(()) };
            let Some(StreamMessage::User(frame)) = inbox.message() else { continue };
            membership.on_tunnel_frame(cx, from);
            for datagram in read_datagrams(frame) {
                self.on_tunneled_packet(from, datagram);
            }
        }
    }

    /// Tells membership whose datagrams have begun or ceased to take a tunnel.
    pub(super) fn report_tunnels(&mut self) {
        while let Some((addr, state)) = self.tunnels.take_verdict() {
            self.membership.set_tunnel(&mut self.cx, addr, state);
        }
    }
}
