//! Closes unfinished requests when other streams need their place or their buffers
//! (`docs/reference/protocol.md#hostile-streams`).
//!
//! A request is encrypted as a whole, so the node learns only from its last byte whether the sender has the key. Until
//! then, a stranger and a member look alike. The node therefore shares its limits fairly among addresses. Suppose that
//! S fills the buffers with requests that it never finishes:
//!
//! 1. The first bytes of B's request to join arrive, and find no room.
//! 2. The unfinished requests of S hold more bytes than B needs, so the node closes the largest of them. B joins.
//! 3. S sends more bytes, and fills the buffers again. No address holds more than S, so the node closes the stream of S.
//!
//! Nothing is displaced while there is room, and a stream is never displaced once its request has arrived.

use alloc::vec::Vec;
use core::net::IpAddr;

use super::open::{Phase, Stream};
use super::{Ending, Role, Streams};
use crate::context::Context;
use crate::event::StreamFailure;
use crate::identity::StreamId;

/// Measures how much of a limit one stream uses.
type Weight = fn(&Stream) -> usize;

/// The unfinished request that is the first to be displaced.
struct Victim {
    id: StreamId,
    ip: IpAddr,
    weight: usize,
    /// Total weight of the unfinished requests from `ip`.
    load: usize,
}

impl Streams {
    /// Closes an unfinished request to make room for a stream from `ip`. Returns `false` if no request has to yield.
    pub(super) fn displace_for_stream(&mut self, cx: &mut Context, ip: IpAddr) -> bool {
        let weight: Weight = |_| 1;
        // Addresses with equal shares must not displace each other. In a rush of joins, none would ever finish.
        let victim = self.find_victim(weight).filter(|it| it.load > self.load_of(ip, weight) + 1);
        victim.map(|victim| self.displace(cx, victim.id)).is_some()
    }

    /// Closes an unfinished request, because the buffers lack `shortage` bytes for `more` further bytes. Returns `false`
    /// if no request has to yield. `receiver` is the stream on which these bytes have arrived, if there is one.
    pub(super) fn displace_for_bytes(
        &mut self,
        cx: &mut Context,
        receiver: Option<StreamId>,
        more: usize,
        shortage: usize,
    ) -> bool {
        let weight: Weight = |stream| stream.inbox.len();
        let Some(victim) = self.find_victim(weight) else { return false };
        let (theirs, ours) = match receiver.and_then(|id| self.open.get(&id)) {
            // Members can share an address with a stranger, as behind NAT. The smaller message then wins.
            Some(stream) if stream.peer.ip() == victim.ip => (victim.weight, weight(stream)),
            Some(stream) => {
                (victim.load, self.load_of(stream.peer.ip(), weight).max(weight(stream)))
            }
            None => (victim.load, 0),
        };
        let must_yield = theirs > ours + more && victim.load >= shortage;
        if must_yield {
            self.displace(cx, victim.id);
        }
        must_yield
    }

    /// Membership need not learn of the failure, because it waits for nothing on a stream that a peer has opened.
    fn displace(&mut self, cx: &mut Context, id: StreamId) {
        self.fail(cx, id, StreamFailure::TooManyStreams, Ending::Close);
    }

    /// Returns the streams whose first request has not arrived completely, oldest first.
    fn unfinished_requests(&self) -> impl Iterator<Item = (&StreamId, &Stream)> {
        self.open.iter().filter(|(_, stream)| {
            stream.role == Role::Serve && stream.phase == Phase::Reading && stream.framing.is_none()
        })
    }

    fn load_of(&self, ip: IpAddr, weight: Weight) -> usize {
        let own = self.unfinished_requests().filter(|(_, stream)| stream.peer.ip() == ip);
        own.map(|(_, stream)| weight(stream)).sum()
    }

    /// Returns the heaviest unfinished request of the address with the highest load. Of equal requests, the oldest is
    /// chosen.
    fn find_victim(&self, weight: Weight) -> Option<Victim> {
        // One entry for each address, sorted by address.
        let mut victims: Vec<Victim> = Vec::new();
        for (&id, stream) in self.unfinished_requests() {
            let (ip, weight) = (stream.peer.ip(), weight(stream));
            match victims.binary_search_by_key(&ip, |victim| victim.ip) {
                Ok(index) => {
                    let victim = &mut victims[index];
                    victim.load += weight;
                    if weight > victim.weight {
                        (victim.id, victim.weight) = (id, weight);
                    }
                }
                Err(index) => victims.insert(index, Victim { id, ip, weight, load: weight }),
            }
        }
        victims.into_iter().max_by_key(|victim| victim.load)
    }
}
