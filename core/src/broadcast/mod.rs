//! Broadcast: delivers a message of the application, called a *rumour*, from one node to all members.
//!
//! [`gossip`] receives each rumour, and delivers it to the application once. A [`strategy`] then decides to whom this
//! node forwards the rumour. There are three main mechanisms:
//!
//! - Random gossip, as in memberlist.
//! - The [`overlay`], which forwards along [`links`] to fixed neighbours. It prunes the links into trees, and repairs
//!   losses.
//! - The [`relay`] route, which chooses a new tree for each datagram. It is used when no neighbours are configured.
//!
//! [`unlinked`] forwards rumours to members that support only random gossip.
//!
//! [`Broadcast`] owns the state of all these mechanisms. It can read the member table, but cannot change it.
//!
//! | module | holds |
//! |---|---|
//! | `rumor` | a rumour and its id |
//! | `rumors` | the node's caches and queues of rumours |
//! | `seen`, `payload_cache` | the caches of known ids and of recent payloads |
//! | `gossip` | starting and receiving rumours |
//! | `replays` | the detection of rumours that were started before this node joined |
//! | `strategy` | the recipients of a payload |
//! | `piggyback` | queued rumours in the datagrams of ticks and probes |
//! | `window` | backpressure on trees and for gossip |
//! | `drain` | the broadcasts for which a leaving node waits |
//! | `epidemic` | stopping rules of rumour mongering |

mod drain;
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
mod window;

use alloc::boxed::Box;
use core::net::SocketAddr;
use core::time::Duration;

use crate::config::Params;
use crate::context::Context;
use crate::hash;
use crate::identity::Identity;
use crate::membership::Membership;
use crate::membership::member::MemberId;
use crate::streams::Streams;
use crate::time::Instant;
use crate::traffic::TrafficClass;
pub(crate) use drain::DrainStatus;
pub(crate) use gossip::NewRumor;
use overlay::Overlay;
pub(crate) use relay::PieceSource;
use relay::RelayRoute;
use replays::Replays;
use rumor::RumorId;
use rumors::Rumors;
use strategy::Strategy;
use window::Window;

/// The rumours of a node, and the links along which they travel.
#[derive(Debug)]
pub(crate) struct Broadcast {
    rumors: Rumors,
    replays: Replays,
    window: Window,
    overlay: Overlay,
    /// The relay route. It is created when the configuration first enables it, and is kept from then on.
    relay: Option<Box<RelayRoute>>,
    relay_seed: [u8; 32],
    /// Time until which this node adds its name to its datagrams, for peers that do not recognise its source address.
    named_until: Option<Instant>,
    /// While this node drains, the time from which it has all of its broadcasts confirmed.
    doubted_since: Option<Instant>,
}

/// The next deadline of each broadcast timer. The node decides in which order expired timers are handled.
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
    /// Bytes of memory that the route uses for payloads.
    pub(crate) bytes: usize,
    /// The sending rate that congestion control allows, in bytes per second.
    pub(crate) rate: u64,
}

impl Broadcast {
    pub(crate) fn new(rng_seed: [u8; 32], identity: &Identity, params: &Params) -> Self {
        // An application may use the same seed for several members or boots. Mix in the identity, because the relay
        // route derives a unique id for its broadcasts from this seed.
        let (epoch, incarnation) =
            (identity.boot_epoch.0.to_be_bytes(), identity.incarnation.0.to_be_bytes());
        let boot = hash::agreed(&[&epoch, &incarnation, identity.name.as_bytes()]).to_be_bytes();
        let relay_seed = core::array::from_fn(|index| rng_seed[index] ^ boot[index % boot.len()]);
        Self {
            rumors: Rumors::new(rng_seed, params),
            replays: Replays::default(),
            window: Window::default(),
            overlay: Overlay::new(params),
            relay: params.relays().then(|| Box::new(RelayRoute::new(relay_seed, params))),
            relay_seed,
            named_until: None,
            doubted_since: None,
        }
    }

    /// Applies new parameters, without dropping broadcasts that are in progress.
    pub(crate) fn set_params(&mut self, old: &Params, new: &Params) {
        self.overlay.set_params(old, new);
        if Strategy::of_node(old) != Strategy::of_node(new) || new.gossip_interval.is_none() {
            self.window = Window::default();
        }
        if let Some(route) = &mut self.relay {
            route.set_params(new);
        } else if new.relays() {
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
    pub(crate) fn on_gossip_tick(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        streams: &mut Streams,
    ) {
        self.gossip_queued_rumors(cx, membership);
        self.repeat_to_clients(cx, membership);
        self.maintain_relays(cx, membership, streams);
        self.overlay.repair(cx, membership.table(), membership.me().id);
        self.advance_window(cx, membership);
        self.request_confirmations(cx, membership);
    }

    /// Records that the application has started a join. Broadcasts that predate the first join are reported as
    /// replayed.
    pub(crate) fn on_join(&mut self, cx: &Context) {
        self.replays.on_join(cx.now);
        if let Some(route) = &mut self.relay {
            route.on_join(cx.now);
        }
    }

    /// Treats the discovery of the first other member as a join, because a seed node never starts a join itself.
    ///
    /// Call this before advancing the clock, so that the time of the discovery is recorded.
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

    /// Drops the queued requests for payloads, after this node has left the cluster.
    pub(crate) fn on_left(&mut self) {
        self.overlay.requests.take();
        self.window = Window::default();
    }

    /// Extends the overlay's timeouts after a pause of the local process, and tells the relay route when the pause ended.
    pub(crate) fn postpone(&mut self, cx: &Context, lost: Duration) {
        self.overlay.broadcasts.postpone(lost);
        self.overlay.missing.postpone(lost);
        self.overlay.vicinity.postpone(lost);
        if let Some(route) = &mut self.relay {
            route.on_resumed(cx, lost);
        }
    }

    /// Checks the internal invariants, and panics if one is violated.
    pub(crate) fn check(&self) {
        self.rumors.check();
        self.overlay.check();
        self.relay.iter().for_each(|route| route.check());
    }

    /// Number of entries in the long collections that [`Self::check`] walks.
    pub(crate) fn check_cost(&self) -> usize {
        let relay = self.relay.as_ref().map_or(0, |route| route.check_cost());
        self.rumors.check_cost() + self.overlay.check_cost() + relay
    }

    // ── Status and metrics ──────────────────────────────────────────────────────────────────────

    /// Number of rumours that wait to be sent again.
    pub(crate) fn rumors_waiting(&self) -> usize {
        self.rumors.waiting() + self.relay.as_ref().map_or(0, |route| route.waiting())
    }

    /// Returns whether a received rumour is known to have been started before this node joined.
    pub(crate) fn is_replayed(&self, id: &RumorId) -> bool {
        self.replays.contains(id)
    }

    /// Returns whether the application should pause broadcasting, because too much unsent data is queued. `None` asks
    /// about any class.
    pub(crate) fn is_backlogged(&self, class: Option<TrafficClass>) -> bool {
        self.window.is_full() || self.relay.as_ref().is_some_and(|route| route.is_backlogged(class))
    }

    /// Returns whether even writers that have a repair of their own should pause.
    pub(crate) fn is_congested(&self, class: Option<TrafficClass>) -> bool {
        self.relay
            .as_ref()
            .is_some_and(|route| route.is_backlogged(class) && !route.awaits_unreachable())
    }

    pub(crate) fn is_in_transit(&self, id: &RumorId) -> bool {
        self.relay.as_ref().is_some_and(|route| route.is_in_transit(id))
    }

    /// Returns whether this node's relayed broadcasts reach none of the members that it lists.
    pub(crate) fn is_cut_off(&self) -> bool {
        self.relay.as_ref().is_some_and(|route| route.is_cut_off())
    }

    /// Returns whether writers wait for members that do not answer.
    pub(crate) fn awaits_unreachable(&self) -> bool {
        self.relay.as_ref().is_some_and(|route| route.awaits_unreachable())
    }

    /// The members that lack broadcasts of this node, and for which this node no longer waits.
    pub(crate) fn left_behind(&self) -> impl Iterator<Item = MemberId> {
        self.relay.iter().flat_map(|route| route.left_behind())
    }

    /// Returns the metrics of the relay route. They are all zero if the node has no relay route.
    pub(crate) fn relay_figures(&self) -> RelayFigures {
        self.relay.as_ref().map_or_else(RelayFigures::default, |route| RelayFigures {
            regions: route.region_count(),
            bytes: route.bytes(),
            rate: route.rate(),
        })
    }

    /// Bytes of the rumours that are queued for retransmission, including those for plain memberlist members.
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

    /// The plain memberlist members to which this node forwards rumours as their proxy.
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
