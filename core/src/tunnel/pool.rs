//! The streams of the tunnels, with their timeouts and their share of all streams.
//!
//! A tunnel stays open for long, so tunnels alone could use up the node's streams, and lock out joins and fallback probes. They
//! therefore take at most half of all streams, and at most half of the streams from one IP address. The second share matters behind
//! a sidecar proxy, where all members seem to call from the same address. Beyond a share, the least recently used tunnel is closed.

use alloc::collections::BTreeMap;
use core::net::{IpAddr, SocketAddr};
use core::time::Duration;

use crate::config::Params;
use crate::context::Context;
use crate::identity::StreamId;
use crate::streams::Streams;
use crate::time::Instant;

/// Time without a frame in either direction after which a tunnel is closed.
pub(super) const IDLE_FOR: Duration = Duration::from_secs(10);

/// Number of probe intervals after which a handshake fails, and after which a silent tunnel to a doubted member is closed.
const STALL_INTERVALS: u32 = 3;

/// Tunnels take one in this many streams.
const STREAMS_PER_TUNNEL: usize = 2;

/// The progress of a tunnel's handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Handshake {
    /// This node has dialled.
    Connecting,
    /// This node has sent its hello.
    AwaitingWelcome,
    /// The welcome has arrived, and this node has yet to write its first frame.
    Welcomed,
    /// This node has sent the welcome. The welcome has no length prefix, so no frame may follow it until the caller has read it. The
    /// caller shows that with its first frame.
    AwaitingFrame,
    Done,
}

/// A stream that carries datagrams in both directions.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tunnel {
    /// The advertised address of the member at the other end.
    pub(super) peer: SocketAddr,
    /// The source of the stream, or `None` if this node has dialled.
    caller: Option<IpAddr>,
    pub(super) handshake: Handshake,
    /// The time at which the last bytes have arrived.
    pub(super) heard_at: Instant,
    /// The time at which the last whole frame was read or written.
    pub(super) used_at: Instant,
    /// The time from which arriving datagrams make this node doubt their sender again.
    pub(super) doubt_at: Instant,
}

impl Tunnel {
    pub(super) const fn new(now: Instant, peer: SocketAddr, caller: Option<IpAddr>) -> Self {
        let handshake =
            if caller.is_some() { Handshake::AwaitingFrame } else { Handshake::Connecting };
        Self { peer, caller, handshake, heard_at: now, used_at: now, doubt_at: now }
    }

    pub(super) fn is_open(&self) -> bool {
        self.handshake == Handshake::Done
    }

    /// Returns whether this node has dialled, and the handshake is not done yet.
    pub(super) fn is_pending_dial(&self) -> bool {
        self.caller.is_none() && !self.is_open()
    }

    pub(super) fn deadline(&self, params: &Params) -> Instant {
        self.used_at + if self.is_open() { IDLE_FOR } else { stall_time(params) }
    }
}

fn stall_time(params: &Params) -> Duration {
    params.usual_probe_interval().saturating_mul(STALL_INTERVALS)
}

/// All tunnels. A member can have two, because each end dials once to verify the other end's address.
#[derive(Debug, Default)]
pub(super) struct Pool(BTreeMap<StreamId, Tunnel>);

impl Pool {
    /// Returns whether the settings permit tunnels, and leave a stream for them.
    pub(super) fn is_enabled(params: &Params) -> bool {
        params.stream_pings && params.streams_per_peer_max >= STREAMS_PER_TUNNEL
    }

    pub(super) fn get(&self, id: StreamId) -> Option<&Tunnel> {
        self.0.get(&id)
    }

    pub(super) fn get_mut(&mut self, id: StreamId) -> Option<&mut Tunnel> {
        self.0.get_mut(&id)
    }

    pub(super) fn insert(&mut self, id: StreamId, tunnel: Tunnel) {
        self.0.insert(id, tunnel);
    }

    pub(super) fn remove(&mut self, id: StreamId) -> Option<Tunnel> {
        self.0.remove(&id)
    }

    fn with_peer(&self, peer: SocketAddr) -> impl Iterator<Item = (StreamId, &Tunnel)> {
        self.0.iter().filter(move |(_, it)| it.peer == peer).map(|(&id, it)| (id, it))
    }

    /// Returns the open tunnel on which a member has written last. Both ends thus settle on one tunnel, and a second one expires.
    pub(super) fn find_open(&self, peer: SocketAddr) -> Option<StreamId> {
        let open = self.with_peer(peer).filter(|(_, it)| it.is_open());
        open.max_by_key(|(_, it)| it.heard_at).map(|(id, _)| id)
    }

    pub(super) fn find_pending_dial(&self, peer: SocketAddr) -> Option<StreamId> {
        self.with_peer(peer).find(|(_, it)| it.is_pending_dial()).map(|(id, _)| id)
    }

    /// Returns whether this node has itself dialled an open tunnel to a member.
    pub(super) fn has_open_dial(&self, peer: SocketAddr) -> bool {
        self.with_peer(peer).any(|(_, it)| it.caller.is_none() && it.is_open())
    }

    /// Returns the tunnel that carries the datagrams for a member, if nothing has arrived on that tunnel for long.
    pub(super) fn find_stalled(&self, cx: &Context, peer: SocketAddr) -> Option<StreamId> {
        self.find_open(peer).filter(|id| self.0[id].heard_at + stall_time(&cx.params) <= cx.now)
    }

    /// Returns a tunnel that is idle, or whose handshake has timed out.
    pub(super) fn find_expired(&self, cx: &Context) -> Option<StreamId> {
        self.0.iter().find(|(_, it)| it.deadline(&cx.params) <= cx.now).map(|(&id, _)| id)
    }

    /// Returns the tunnel that must close before one from `caller` is added, or before this node dials if `caller` is `None`.
    pub(super) fn find_victim(&self, params: &Params, caller: Option<IpAddr>) -> Option<StreamId> {
        let has_caller = |tunnel: &Tunnel| caller.is_some() && tunnel.caller == caller;
        let from_caller = self.0.values().filter(|it| has_caller(it)).count();
        let is_caller_full = from_caller >= params.streams_per_peer_max / STREAMS_PER_TUNNEL;
        let is_full = self.0.len() >= params.streams_max / STREAMS_PER_TUNNEL;
        let may_yield = |it: &Tunnel| if is_caller_full { has_caller(it) } else { is_full };
        let candidates = self.0.iter().filter(|(_, it)| may_yield(it));
        candidates.min_by_key(|(_, it)| it.used_at).map(|(&id, _)| id)
    }

    /// Returns whether a frame is being written to any tunnel.
    pub(super) fn is_writing(&self, streams: &Streams) -> bool {
        self.0.iter().any(|(&id, it)| it.is_open() && streams.is_writing(id))
    }

    pub(super) fn deadline(&self, params: &Params) -> Option<Instant> {
        self.0.values().map(|it| it.deadline(params)).min()
    }

    pub(super) fn postpone(&mut self, by: Duration) {
        for tunnel in self.0.values_mut() {
            tunnel.heard_at += by;
            tunnel.used_at += by;
        }
    }

    pub(super) fn check(&self, streams: &Streams) {
        assert!(self.0.keys().all(|&id| streams.is_duplex(id)), "every tunnel has its stream");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Adds tunnels as the node does, one in each microsecond, and returns the number of those that stay.
    fn fill(callers: impl Iterator<Item = Option<IpAddr>>) -> usize {
        let (params, mut pool) = (Params::quick(), Pool::default());
        for (caller, index) in callers.zip(0..) {
            if let Some(victim) = pool.find_victim(&params, caller) {
                assert_eq!(Some(&victim), pool.0.keys().next(), "the oldest tunnel yields");
                pool.remove(victim);
            }
            let (now, peer) = (Instant::from_micros(index), ([10, 0, 0, 1], 1).into());
            pool.insert(StreamId(index), Tunnel::new(now, peer, caller));
        }
        pool.0.len()
    }

    #[test]
    fn tunnels_take_half_of_all_streams_and_half_of_those_from_one_address() {
        assert_eq!(fill((0..100).map(|_| None)), 64);
        assert_eq!(fill((0..100).map(|host| Some([10, 0, 0, host].into()))), 64);
        assert_eq!(fill((0..100).map(|_| Some([127, 0, 0, 6].into()))), 16);
    }
}
