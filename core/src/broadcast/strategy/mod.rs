//! The answer to "who gets this payload from me?". Each [`Strategy`] has a file, which begins with a worked scenario.
//!
//! | strategy | applies | on arrival the payload goes to | at gossip ticks it goes to |
//! |---|---|---|---|
//! | [`random`] | modes `classic` and `thesis-classic` | nobody; random members with `classic_immediate` | random members |
//! | [`neighbors`] | `thesis-matching`; `matching` without `prune` and `immediate` | nobody | random neighbours |
//! | [`flood`] | `matching` without `prune` | all neighbours but the sender | random neighbours |
//! | [`tree`] | `matching`, for all other rumours | the eager neighbours of its tree | members in mode `classic` |
//! | [`relay`] | `matching`, if the origin finds its links and all members with links relay | a relay for each part of the scope, piece by piece | members in mode `classic` |
//!
//! In mode `matching`, a rumour of channel 0 also goes to the plain memberlist members for which this node is a proxy.
//! Besides, any member may request a payload whose id it has received; the [overlay](super::overlay) serves those.

mod flood;
mod neighbors;
mod random;
mod relay;
mod tree;

use alloc::sync::Arc;

use super::Broadcast;
use super::rumor::Rumor;
use crate::config::Params;
use crate::context::Context;
use crate::membership::Membership;
use crate::membership::detection::ring::Draw;
use crate::membership::member::MemberId;
use crate::outbox::{Intent, Load};
use crate::streams::Streams;

/// The rule by which a node chooses the recipients of a payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Strategy {
    /// Random members, at gossip ticks. With `classic_immediate`, the first of them get the payload at once.
    Random,
    /// Random neighbours, at gossip ticks.
    Neighbors,
    /// All neighbours at once, and random neighbours again at gossip ticks.
    Flood,
    /// The eager neighbours of the rumour's tree at once; the other neighbours get the id.
    Tree,
    /// The relays for the parts of each piece's scope, as fast as the uplink allows.
    Relay,
}

impl Strategy {
    /// Returns the strategy of a node with these parameters, for rumours whose origin chose no other.
    pub(crate) fn of_node(params: &Params) -> Self {
        if params.has_trees() {
            Self::Tree
        } else if params.has_overlay() && params.immediate {
            Self::Flood
        } else if params.mode().follows_links {
            Self::Neighbors
        } else {
            Self::Random
        }
    }
}

impl Broadcast {
    /// Sends a new rumour on. `from` is the member that sent it here, or this node if it is the origin.
    pub(super) fn forward(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        streams: &mut Streams,
        (strategy, rumor): (Strategy, Arc<Rumor>),
        from: Option<MemberId>,
    ) {
        if strategy == Strategy::Relay && from == Some(membership.me().id) {
            // The route keeps the rumour for later members, too. Other nodes have relayed each piece on its arrival.
            self.start_relayed(cx, membership, &rumor);
        }
        if membership.table().live() < 2 {
            // There is no other member. Later ones get the application's state by push/pull.
            return;
        }
        match strategy {
            Strategy::Random | Strategy::Neighbors | Strategy::Flood
                if !cx.fits_datagram(rumor.message_len()) =>
            {
                // The rumour arrived in a larger datagram than this node sends, and would stay queued forever.
                cx.stats.rumors_dropped += 1;
            }
            Strategy::Random if cx.params.pushes_at_random() => {
                self.push_at_random(cx, membership, rumor, from);
            }
            Strategy::Random => self.forward_at_random(cx, rumor),
            Strategy::Neighbors => {
                self.forward_to_clients(cx, membership, streams, &rumor, from);
                self.forward_to_neighbors(cx, rumor);
            }
            Strategy::Flood => {
                self.forward_to_clients(cx, membership, streams, &rumor, from);
                self.flood(cx, membership, rumor, from);
            }
            Strategy::Tree => {
                self.forward_along_tree(cx, membership, &rumor);
                self.forward_to_clients(cx, membership, streams, &rumor, from);
                self.send_to_unlinked(cx, membership, streams, rumor);
            }
            Strategy::Relay => {
                self.forward_to_clients(cx, membership, streams, &rumor, from);
                self.send_to_unlinked(cx, membership, streams, rumor);
            }
        }
    }

    /// Sends the queued rumours at a gossip tick.
    pub(super) fn gossip_queued_rumors(&mut self, cx: &mut Context, membership: &Membership) {
        if !self.has_queued_rumors() {
            return;
        }
        let targets = match Strategy::of_node(&cx.params) {
            // The rumours are in the datagrams that carry membership updates to random members.
            Strategy::Random => return,
            Strategy::Neighbors | Strategy::Flood => self.draw_neighbors(cx, membership),
            Strategy::Tree | Strategy::Relay => self.overlay.unlinked.take(cx.params.gossip_fanout),
        };
        for to in targets {
            cx.intend(Intent::Gossip { to, load: Load::Rumors });
        }
    }

    /// Queues a rumour for members that use no links. If the rumour exceeds a datagram, such members could not forward
    /// it, so the origin sends each a copy.
    fn send_to_unlinked(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        streams: &mut Streams,
        rumor: Arc<Rumor>,
    ) {
        if self.overlay.unlinked.is_empty() {
            return;
        }
        if cx.fits_datagram(rumor.message_len()) {
            let limit = self.rumor_limit(cx, membership);
            self.enqueue_rumor(cx, rumor, limit - self.overlay.unlinked.share_of(limit));
        } else if rumor.hop == 0
            && let Some(message) = rumor.reliable_message(cx.now, true)
        {
            for member in self.overlay.unlinked.iter().collect::<Draw>() {
                let sent = streams.send_reliably(cx, membership.table(), member, &message);
                cx.stats.rumors_dropped += u64::from(sent.is_err());
            }
        }
    }
}
