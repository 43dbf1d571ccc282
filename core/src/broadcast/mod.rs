//! Broadcasts: how a rumour that one node starts reaches all members.
//!
//! [`gossip`] receives each rumour and hands it to the application once. A [`strategy`] then decides who gets the payload
//! from this node. Members that find their links themselves use the [`relay`] route. The other strategies but random
//! gossip use [`links`]: the [`overlay`] makes trees of links and repairs losses. [`unlinked`] serves members without links.
//!
//! [`Broadcast`] owns all of this. It gets membership by shared reference, so it cannot change the member table.
//!
//! | module | holds |
//! |---|---|
//! | `rumor`, `rumors` | a rumour and its id; all rumours of a node |
//! | `seen`, `payload_cache` | known ids; recent payloads |
//! | `gossip` | the start and the arrival of rumours |
//! | `replays` | the broadcasts that were started before this node joined |
//! | `strategy` | the recipients of a payload |
//! | `piggyback` | queued rumours in the datagrams of ticks and probes |
//! | `epidemic` | stopping rules of rumour mongering |

pub(crate) mod epidemic;
mod gossip;
pub(crate) mod links;
pub(crate) mod overlay;
mod payload_cache;
pub(crate) mod piggyback;
mod relay;
mod replays;
pub(crate) mod rumor;
mod rumors;
mod seen;
pub(crate) mod strategy;
pub(crate) mod unlinked;

use alloc::boxed::Box;
use core::net::SocketAddr;
use core::time::Duration;

use crate::config::Params;
use crate::context::Context;
use crate::hash;
use crate::identity::Identity;
use crate::membership::Membership;
use crate::membership::member::MemberId;
use crate::time::Instant;
pub(crate) use gossip::NewRumor;
use overlay::Overlay;
use relay::RelayRoute;
use replays::Replays;
use rumor::RumorId;
use rumors::Rumors;

/// The rumours of a node, and the links along which they travel.
#[derive(Debug)]
pub(crate) struct Broadcast {
    rumors: Rumors,
    replays: Replays,
    overlay: Overlay,
    /// Present once the node has been in a mode that has the relay route.
    relay: Option<Box<RelayRoute>>,
    relay_seed: [u8; 32],
    /// Time until which this node states its name in the datagrams of the overlay.
    named_until: Option<Instant>,
}

/// The next deadline of each timer of broadcast. The node decides in which order due timers fire.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BroadcastDeadlines {
    pub(crate) overlay: Option<Instant>,
    pub(crate) stranded: Option<Instant>,
    pub(crate) relay: Option<Instant>,
}

/// The state of the relay route, for metrics.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RelayFigures {
    pub(crate) regions: usize,
    /// Memory for payloads.
    pub(crate) bytes: usize,
    /// The sending rate that congestion control allows, in bytes per second.
    pub(crate) rate: u64,
}

impl Broadcast {
    pub(crate) fn new(rng_seed: [u8; 32], identity: &Identity, params: &Params) -> Self {
        // Programs may give the same seed to several members or boots, which must still have different feeds.
        let (epoch, incarnation) =
            (identity.boot_epoch.0.to_be_bytes(), identity.incarnation.0.to_be_bytes());
        let boot = hash::agreed(&[&epoch, &incarnation, identity.name.as_bytes()]).to_be_bytes();
        let relay_seed = core::array::from_fn(|index| rng_seed[index] ^ boot[index % boot.len()]);
        Self {
            rumors: Rumors::new(rng_seed, params),
            replays: Replays::default(),
            overlay: Overlay::new(params),
            relay: params.relays().then(|| Box::new(RelayRoute::new(relay_seed, params))),
            relay_seed,
            named_until: None,
        }
    }

    /// Adopts new parameters, and keeps the work that is under way.
    pub(crate) fn set_params(&mut self, old: &Params, new: &Params) {
        self.overlay.set_params(old, new);
        if new.relays() && self.relay.is_none() {
            self.relay = Some(Box::new(RelayRoute::new(self.relay_seed, new)));
        }
    }

    #[inline(always)]
    pub(crate) fn deadlines(&self) -> BroadcastDeadlines {
        BroadcastDeadlines {
            overlay: self.overlay.deadline(),
            stranded: self.rumors.stranded_at,
            relay: self.relay.as_ref().and_then(|route| route.deadline()),
        }
    }

    /// Runs the work of a gossip tick: retransmissions, and the repair by digests.
    pub(crate) fn on_gossip_tick(&mut self, cx: &mut Context, membership: &Membership) {
        self.gossip_queued_rumors(cx, membership);
        self.repeat_to_clients(cx, membership);
        self.maintain_relays(cx, membership);
        self.overlay.repair(cx, membership.table(), membership.me().id);
    }

    /// Records that the application has asked to join. Broadcasts from before the first join are replays.
    pub(crate) fn on_join(&mut self, cx: &Context) {
        self.replays.on_join(cx.now);
    }

    /// Treats the discovery of the first other member as a join, because a seed never asks to join. Call this before
    /// the time advances, so that the time is still that of the discovery.
    #[inline]
    pub(crate) fn note_first_member(&mut self, cx: &Context, membership: &Membership) {
        if !self.replays.has_joined() && membership.table().live() > 1 {
            self.on_join(cx);
        }
    }

    /// Records that a valid datagram has arrived, from any sender.
    pub(crate) fn on_datagram(&mut self, cx: &Context) {
        self.overlay.on_datagram(cx);
    }

    /// Drops the waiting requests for payloads, because a node that has left serves none. Counts the own broadcasts
    /// that the leave could not wait for as dropped.
    pub(crate) fn on_left(&mut self, cx: &mut Context) {
        if let Some(route) = &mut self.relay {
            cx.stats.rumors_dropped += route.waiting() as u64;
            route.retain_waiting(|_| false);
        }
        self.overlay.requests.take();
    }

    /// Extends all timeouts after a pause of the local process.
    pub(crate) fn postpone(&mut self, lost: Duration) {
        self.overlay.broadcasts.postpone(lost);
        self.overlay.missing.postpone(lost);
        self.overlay.vicinity.postpone(lost);
    }

    /// Checks the state of broadcast against itself, and panics if it is inconsistent.
    pub(crate) fn check(&self) {
        self.rumors.check();
        self.overlay.check();
        self.relay.iter().for_each(|route| route.check());
    }

    // ── Figures for programs ────────────────────────────────────────────────────────────────────

    /// Number of rumours that wait to be sent again.
    pub(crate) fn rumors_waiting(&self) -> usize {
        self.rumors.waiting() + self.relay.as_ref().map_or(0, |route| route.waiting())
    }

    /// Returns whether a received rumour is known to have been started before this node joined.
    pub(crate) fn is_replayed(&self, id: &RumorId) -> bool {
        self.replays.contains(id)
    }

    /// Returns whether writers should wait.
    pub(crate) fn is_backlogged(&self) -> bool {
        self.relay.as_ref().is_some_and(|route| route.is_backlogged())
    }

    /// Returns whether the cluster has yet to acknowledge a broadcast that this node has started on the relay route.
    pub(crate) fn has_own_pending(&self) -> bool {
        self.relay.as_ref().is_some_and(|route| route.has_own_pending())
    }

    /// The figures of the relay route; all zero on a node without one.
    pub(crate) fn relay_figures(&self) -> RelayFigures {
        self.relay.as_ref().map_or_else(RelayFigures::default, |route| RelayFigures {
            regions: route.region_count(),
            bytes: route.bytes(),
            rate: route.rate(),
        })
    }

    /// Bytes of the rumours that wait to be sent again, to plain members too.
    pub(crate) fn bytes_waiting(&self) -> usize {
        self.rumors.bytes_waiting() + self.overlay.proxies.repeats.bytes()
    }

    /// Bytes of the payloads in the cache.
    pub(crate) const fn bytes_kept(&self) -> usize {
        self.rumors.bytes_kept()
    }

    /// Number of known ids.
    pub(crate) fn seen_count(&self) -> usize {
        self.rumors.seen_count()
    }

    /// The plain members for which this node is a proxy.
    pub(crate) fn clients(&self) -> &[MemberId] {
        &self.overlay.clients
    }

    pub(crate) fn link_addrs(&self) -> impl Iterator<Item = SocketAddr> + '_ {
        self.overlay.links.iter().map(|(_, link)| link.addr)
    }

    /// Returns how often a link became eager or lazy since the last call.
    pub(crate) fn take_eager_flips(&mut self) -> u64 {
        core::mem::take(&mut self.overlay.trees.flips)
    }
}
