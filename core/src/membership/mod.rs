//! Membership: the members of the cluster, as seen by this node.
//!
//! Members gossip *statements* about each other. An alive message announces a member's address and metadata. A suspect
//! or dead message (an *accusation*) reports that a member does not answer.
//!
//! [`statements`] validates incoming statements, and [`precedence`] decides whether they override what we know. The
//! [`table`] stores the result, and [`updates`] gossips it to other members. [`detection`] probes members, and suspects
//! those that do not answer.
//!
//! [`Membership`] owns all of this. Other parts of the node may read its table, and only membership writes it.
//!
//! | module | holds |
//! |---|---|
//! | `member`, `claim` | a member as programs see it; a statement of a member about itself |
//! | `table` | the records of all members, dead ones included |
//! | `steady`, `exclusion` | the steady view, which excludes members that flap or lose many packets; an exclusion as programs see it |
//! | `local_node`, `leaving` | this node's own statements; its leave message |
//! | `names`, `plausibility` | name conflicts; implausibly high incarnations |
//! | `moves` | names that move to a new address |
//! | `source_addresses`, `coordinates` | source addresses behind NAT; network coordinates |
//! | `approvals` | joins and merges that await the application's verdict |
//! | `gossip_targets` | the random members that get a gossip tick's datagrams |
//! | `exchange` | exchanges of state over streams |
//! | `anti_entropy` | the schedule of exchanges that repair differences between tables |
//! | `push_pull`, `healer` | addresses to join; members to look for after a partition |
//! | `invariants` | consistency checks |

pub(crate) mod anti_entropy;
pub(crate) mod approvals;
pub(crate) mod claim;
pub(crate) mod coordinates;
pub(crate) mod detection;
pub(crate) mod exchange;
pub(crate) mod exclusion;
pub(crate) mod gossip_targets;
pub(crate) mod healer;
mod invariants;
pub(crate) mod leaving;
pub(crate) mod local_node;
pub(crate) mod member;
mod moves;
pub(crate) mod names;
pub(crate) mod plausibility;
pub(crate) mod precedence;
pub(crate) mod push_pull;
pub(crate) mod source_addresses;
pub(crate) mod statements;
pub(crate) mod steady;
pub(crate) mod table;
pub(crate) mod updates;

use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;

use crate::config::Params;
use crate::context::Context;
use crate::event::RemoteMember;
use crate::time::Instant;
use anti_entropy::AntiEntropy;
use approvals::Approvals;
use coordinates::{CoordinateSample, Coordinates};
use detection::indirect_pings::IndirectPings;
use detection::prober::Prober;
use detection::reach::Reachability;
use detection::refutation::Refutations;
use detection::suspicions::Suspicions;
use exchange::ChannelStates;
use healer::Healer;
use leaving::Leaving;
use local_node::LocalNode;
use member::{Member, MemberId};
use moves::Moves;
use names::NameClaim;
use plausibility::Plausibility;
use push_pull::Seeds;
use source_addresses::SourceAddresses;
use steady::SteadyView;
use table::{Record, Table};
use updates::Updates;

/// The member table, together with the failure detector, gossip queue and exchanges that keep it up to date.
#[derive(Debug)]
pub(crate) struct Membership {
    me: LocalNode,
    leaving: Leaving,
    table: Table,
    updates: Updates,
    coordinates: Coordinates,

    // Failure detection.
    prober: Prober,
    indirect_pings: IndirectPings,
    suspicions: Suspicions,
    refutations: Refutations,
    reachability: Reachability,
    steady: SteadyView,

    // Checks of statements.
    plausibility: Plausibility,
    name_claim: NameClaim,
    moves: Moves,
    source_addresses: SourceAddresses,
    approvals: Approvals,

    // Exchanges of state.
    seeds: Seeds,
    /// The suspects of the last seed that has answered, as far as this node did not know them then.
    unknown_suspects: Vec<RemoteMember>,
    healer: Healer,
    anti_entropy: AntiEntropy,
    channel_states: ChannelStates,
}

/// The next deadline of each timer of membership. The node decides in which order due timers fire.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MembershipDeadlines {
    pub(crate) probe: Option<Instant>,
    pub(crate) indirect_pings: Option<Instant>,
    pub(crate) suspicions: Option<Instant>,
    pub(crate) refutation: Option<Instant>,
    pub(crate) seeds: Option<Instant>,
    pub(crate) approvals: Option<Instant>,
    pub(crate) leave: Option<Instant>,
}

impl Membership {
    /// Creates the membership of a node whose own record is in the table already.
    pub(crate) fn new(
        now: Instant,
        me: LocalNode,
        table: Table,
        params: &Params,
        rng_seed: [u8; 32],
    ) -> Self {
        let first = table.get(me.id).expect("a node knows itself").incarnation;
        Self {
            me,
            leaving: Leaving::No,
            table,
            updates: Updates::new(),
            coordinates: Coordinates::new(rng_seed),
            prober: Prober::new(params),
            indirect_pings: IndirectPings::default(),
            suspicions: Suspicions::default(),
            refutations: Refutations::default(),
            reachability: Reachability::default(),
            steady: SteadyView::default(),
            plausibility: Plausibility::new(now, first),
            name_claim: NameClaim::default(),
            moves: Moves::default(),
            source_addresses: SourceAddresses::default(),
            approvals: Approvals::new(rng_seed),
            seeds: Seeds::default(),
            unknown_suspects: Vec::new(),
            healer: Healer::default(),
            anti_entropy: AntiEntropy::default(),
            channel_states: ChannelStates::default(),
        }
    }

    pub(crate) const fn table(&self) -> &Table {
        &self.table
    }

    pub(crate) const fn me(&self) -> &LocalNode {
        &self.me
    }

    pub(crate) const fn leaving(&self) -> Leaving {
        self.leaving
    }

    pub(crate) const fn coordinates(&self) -> &Coordinates {
        &self.coordinates
    }

    /// Returns whether another node owns this node's name.
    pub(crate) const fn has_lost_name(&self) -> bool {
        self.name_claim.is_lost()
    }

    /// The local health score; 0 is healthy.
    pub(crate) fn health(&self) -> u32 {
        self.prober.awareness.score()
    }

    /// Returns a member as programs see it.
    pub(crate) fn view<'a>(&self, id: MemberId, record: &'a Record) -> Member<'a> {
        Member { reach: self.reachability.reach(id), rtt: self.table.rtt(id), ..record.view() }
    }

    /// Sets the application's payload for outgoing acks. The payload is sent instead of our coordinate.
    pub(crate) fn set_ack_payload(&mut self, payload: Bytes) {
        self.coordinates.ack_payload = payload;
    }

    /// Stores a member's coordinate. A sample with a round trip also moves this node's own coordinate.
    pub(crate) fn record_coordinate(&mut self, cx: &mut Context, sample: &CoordinateSample) {
        let CoordinateSample { member, at, rtt } = *sample;
        let Some(rtt) = rtt else {
            self.coordinates.store_coordinate(member, at, cx.now);
            return;
        };
        self.table.measure_rtt(member, rtt);
        let is_valid = self.coordinates.observe(member, at, rtt, cx.now);
        cx.stats.coordinate_resets += u64::from(!is_valid);
    }

    #[inline(always)]
    pub(crate) fn deadlines(&self) -> MembershipDeadlines {
        MembershipDeadlines {
            probe: self.prober.deadline(),
            indirect_pings: self.indirect_pings.deadline(),
            suspicions: self.suspicions.deadline(),
            refutation: self.refutations.deadline(),
            seeds: self.seeds.deadline(),
            approvals: Instant::first([self.approvals.deadline(), self.moves.deadline()]),
            leave: self.leaving.deadline(),
        }
    }

    /// Returns whether a pause of this length was long enough for other members to declare this node dead.
    pub(crate) fn is_stale_after(&self, cx: &Context, lost: Duration) -> bool {
        lost >= self.suspicion_bounds(cx).min
    }

    /// Extends all timeouts after a pause of the local process.
    pub(crate) fn postpone(&mut self, cx: &Context, lost: Duration) {
        if self.is_stale_after(cx, lost) {
            self.name_claim.weaken();
        }
        let earliest = cx.now + self.suspicion_bounds(cx).min;
        self.prober.postpone(lost);
        self.indirect_pings.postpone(lost);
        self.approvals.postpone(lost);
        self.moves.postpone(lost);
        self.suspicions.postpone(&mut self.table, lost, earliest);
    }
}
