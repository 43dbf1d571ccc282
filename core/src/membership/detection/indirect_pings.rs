//! Pending pings that are not this node's own probes.
//!
//! Most are SWIM's indirect probes: another member (the *requester*) has asked this node to ping a target and to relay
//! the ack. The node also sends such a ping on its own, to learn from which source address a member answers.

use alloc::collections::VecDeque;
use core::net::SocketAddr;
use core::time::Duration;

use crate::context::Context;
use crate::identity::SeqNo;
use crate::membership::member::MemberId;
use crate::outbox::Intent;
use crate::time::Instant;

/// Maximum number of such pings at a time. Each costs two datagrams.
const INDIRECT_PINGS_MAX: usize = 256;

/// An unanswered ping on behalf of another member, or to learn a source address.
#[derive(Debug)]
pub(crate) struct IndirectPing {
    /// Sequence number of the ping that this node sent to the target.
    seq: SeqNo,
    pub(crate) target: MemberId,
    /// The member that requested the probe. `None` if this node only wants to learn the target's source address.
    pub(crate) requester: Option<Requester>,
    until: Instant,
}

/// A member that asked for a probe.
#[derive(Debug)]
pub(crate) struct Requester {
    pub(crate) addr: SocketAddr,
    /// Sequence number of the request, which our ack or nack must echo.
    pub(crate) seq: SeqNo,
    /// Time of the nack to the requester; `None` if sent already or not wanted.
    pub(crate) nack_at: Option<Instant>,
}

impl IndirectPing {
    fn deadline(&self) -> Instant {
        let nack_at = self.requester.as_ref().and_then(|requester| requester.nack_at);
        nack_at.unwrap_or(self.until)
    }
}

/// All such pings, in the order of sending.
#[derive(Debug, Default)]
pub(crate) struct IndirectPings(VecDeque<IndirectPing>);

impl IndirectPings {
    /// Pings a member, with a timeout of `within`. Returns `false` if too many pings are pending.
    pub(crate) fn ping(
        &mut self,
        cx: &mut Context,
        target: MemberId,
        requester: Option<Requester>,
        within: Duration,
    ) -> bool {
        if self.0.len() >= INDIRECT_PINGS_MAX {
            cx.stats.relays_refused += 1;
            return false;
        }
        let seq = cx.pings.next();
        self.0.push_back(IndirectPing { seq, target, requester, until: cx.now + within });
        cx.intend(Intent::RelayedPing { target, seq });
        true
    }

    /// Returns whether this node pings a member to learn its source address.
    pub(crate) fn is_verifying_source(&self, target: MemberId) -> bool {
        self.0.iter().any(|ping| ping.requester.is_none() && ping.target == target)
    }

    /// Takes out the ping that was answered.
    pub(crate) fn take(&mut self, seq: SeqNo) -> Option<IndirectPing> {
        self.0.remove(self.0.iter().position(|ping| ping.seq == seq)?)
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.0.iter().map(IndirectPing::deadline).min()
    }

    /// Sends nacks for unanswered pings, and drops expired ones.
    pub(crate) fn run(&mut self, cx: &mut Context) {
        for requester in self.0.iter_mut().filter_map(|ping| ping.requester.as_mut()) {
            if requester.nack_at.take_if(|at| *at <= cx.now).is_some() {
                cx.intend(Intent::Nack { to: requester.addr, seq: requester.seq });
            }
        }
        self.0.retain(|ping| ping.until > cx.now);
    }

    /// Extends the deadlines after a pause of the local process.
    pub(crate) fn postpone(&mut self, by: Duration) {
        for ping in &mut self.0 {
            ping.until += by;
            if let Some(at) = ping.requester.as_mut().and_then(|asker| asker.nack_at.as_mut()) {
                *at += by;
            }
        }
    }
}
