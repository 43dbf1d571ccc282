//! Broadcasts: how a rumour that one node starts reaches all members.
//!
//! [`gossip`] receives each rumour and hands it to the application once. A [`strategy`] then decides who gets the payload
//! from this node. All strategies but random gossip use [`links`]: the [`overlay`] makes trees of links and repairs
//! losses, and [`unlinked`] serves members without links. In large clusters, [`hubs`] replace the trees.
//!
//! [`Broadcast`] owns all of this. It gets membership by shared reference, so it cannot change the member table.
//!
//! | module | holds |
//! |---|---|
//! | `rumor`, `rumors` | a rumour and its id; all rumours of a node |
//! | `seen`, `payload_cache` | known ids; recent payloads |
//! | `gossip` | the start and the arrival of rumours |
//! | `strategy` | the recipients of a payload |
//! | `piggyback` | queued rumours in the datagrams of ticks and probes |
//! | `epidemic` | stopping rules of rumour mongering |

pub(crate) mod epidemic;
mod gossip;
mod hubs;
pub(crate) mod links;
mod overlay;
mod payload_cache;
pub(crate) mod piggyback;
pub(crate) mod rumor;
mod rumors;
mod seen;
pub(crate) mod strategy;
pub(crate) mod unlinked;

use core::net::SocketAddr;
use core::time::Duration;

use crate::config::Params;
use crate::context::Context;
use crate::membership::Membership;
use crate::membership::member::MemberId;
use crate::time::Instant;
use overlay::Overlay;
use rumors::Rumors;

/// The rumours of a node, and the links along which they travel.
#[derive(Debug)]
pub(crate) struct Broadcast {
    rumors: Rumors,
    overlay: Overlay,
    /// Time until which this node states its name in the datagrams of the overlay.
    named_until: Option<Instant>,
}

/// The next deadline of each timer of broadcast. The node decides in which order due timers fire.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BroadcastDeadlines {
    pub(crate) overlay: Option<Instant>,
    pub(crate) stranded: Option<Instant>,
}

impl Broadcast {
    pub(crate) fn new(rng_seed: [u8; 32], params: &Params) -> Self {
        Self {
            rumors: Rumors::new(rng_seed, params),
            overlay: Overlay::new(params),
            named_until: None,
        }
    }

    /// Adopts new parameters.
    pub(crate) fn set_params(&mut self, params: &Params) {
        self.overlay = Overlay::new(params);
    }

    #[inline(always)]
    pub(crate) fn deadlines(&self) -> BroadcastDeadlines {
        BroadcastDeadlines { overlay: self.overlay.deadline(), stranded: self.rumors.stranded_at }
    }

    /// Runs the work of a gossip tick: retransmissions, and the repair by digests.
    pub(crate) fn on_gossip_tick(&mut self, cx: &mut Context, membership: &Membership) {
        self.gossip_queued_rumors(cx, membership);
        self.repeat_to_clients(cx, membership);
        self.overlay.repair(cx, membership.table(), membership.me().id);
    }

    /// Records that a valid datagram has arrived, from any sender.
    pub(crate) fn on_datagram(&mut self, cx: &Context) {
        self.overlay.on_datagram(cx);
    }

    /// Drops the waiting requests for payloads, because a node that has left serves none.
    pub(crate) fn on_left(&mut self) {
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
    }

    // ── Figures for programs ────────────────────────────────────────────────────────────────────

    /// Number of rumours that wait to be sent again.
    pub(crate) fn rumors_waiting(&self) -> usize {
        self.rumors.waiting()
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
