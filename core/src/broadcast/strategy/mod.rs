//! Forwarding strategies, which decide to whom a node sends the payload of a new rumour (broadcast).
//!
//! A node's *neighbours* are the few members to which it has *links*. Each [`Strategy`] has its own file, which begins
//! with a worked scenario.
//!
//! | strategy | sends at once to | sends at gossip ticks to |
//! |---|---|---|
//! | [`random`] | nobody, or random members with `classic_immediate` | random members |
//! | [`neighbors`] | nobody | random neighbours |
//! | [`flood`] | all neighbours except the sender | random neighbours |
//! | [`tree`] | the neighbours in the rumour's broadcast tree | members in mode `classic` |
//! | [`relay`] | a few relays, which are chosen for each datagram | members in mode `classic` |
//!
//! The mode selects the strategy:
//!
//! - Modes `classic` and `thesis-classic` use `random`.
//! - Mode `thesis-matching` uses `neighbors`.
//! - Mode `matching` uses `relay` if the origin discovers its own links, and all members with links support relaying.
//!   Otherwise it uses `tree`.
//! - If `prune` is off, mode `matching` uses `flood`. If `immediate` is off too, it uses `neighbors`.
//!
//! In mode `matching`, a rumour on channel 0 also goes to the plain memberlist members for which this node is a proxy.
//! In addition, any member may request a payload whose id it has received. The [overlay](super::overlay) answers those
//! requests.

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
    /// The neighbours in the rumour's broadcast tree, at once. Other neighbours get only the id.
    Tree,
    /// A few relays, each of which forwards to a part of the cluster. The rate is limited by congestion control.
    Relay,
}

impl Strategy {
    /// Returns the strategy that these parameters select for rumours that do not use the relay route.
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
    /// Forwards a new rumour. `from` is the member that sent it, or this node if it is the origin.
    pub(super) fn forward(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        streams: &mut Streams,
        (strategy, rumor): (Strategy, Arc<Rumor>),
        from: Option<MemberId>,
    ) {
        if strategy == Strategy::Relay && from == Some(membership.me().id) {
            // Only the origin starts the relaying here. Other nodes have already relayed each piece when it arrived.
            // This also runs if the node is alone, because the route keeps the rumour for members that join later.
            self.start_relayed(cx, membership, &rumor);
        }
        if membership.table().live() < 2 {
            // This node is alone. Members that join later get the application's state by push/pull.
            return;
        }
        match strategy {
            Strategy::Random | Strategy::Neighbors | Strategy::Flood
                if !cx.fits_datagram(rumor.message_len()) =>
            {
                // The rumour exceeds this node's datagram size, so it could never leave the queue.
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
            // Membership's own gossip to random members already carries the queued rumours.
            Strategy::Random => return,
            Strategy::Neighbors | Strategy::Flood => self.draw_neighbors(cx, membership),
            Strategy::Tree | Strategy::Relay => self.overlay.unlinked.take(cx.params.gossip_fanout),
        };
        for to in targets {
            cx.intend(Intent::Gossip { to, load: Load::Rumors });
        }
    }

    /// Queues a rumour for the members in mode `classic`, which have no links.
    ///
    /// Those members cannot forward a rumour that exceeds a datagram. The origin therefore sends such a rumour to each
    /// of them over TCP.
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
