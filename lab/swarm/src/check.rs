//! Safety invariants that are checked throughout a simulation.
//!
//! The [`Checker`] observes nodes from outside, through their traffic, events and public methods. It does not reuse the
//! protocol's logic, so that a bug in that logic cannot hide itself.
//!
//! These terms are used below:
//!
//! - A *rumour* is a broadcast that spreads by gossip. The *relay route* carries rumours in *pieces*.
//! - A *boot* is the time from the start of a simulated process until its crash.
//! - A *turn* is the handling of one input by a node, including all resulting outputs.
//! - A *statement* is the address and the metadata (*meta*) that a member announces under one incarnation.
//!
//! | rule | invariant |
//! |---|---|
//! | [`Rule::IncarnationFell`] | a member's known incarnation never decreases, unless the member was reaped or its name moved |
//! | [`Rule::TwoStatements`] | an incarnation of a member has one address and one meta, barring undetected corruption |
//! | [`Rule::Resurrected`] | a dead or departed member returns only with a higher incarnation, unless reaped or moved |
//! | [`Rule::DatagramTooLong`] | no datagram exceeds the limit |
//! | [`Rule::OverLimit`] | no reported size exceeds its limit: members, updates, rumours and their payloads, the relay route's memory, events, seeds, streams and their buffers, keys, proxies, health |
//! | [`Rule::Unaccounted`] | the counters cover every datagram and event, and the rumours, pieces, probes and messages in a member's datagram |
//! | [`Rule::RumorTwice`] | no rumour is delivered twice to one boot of a process within the deduplication window |
//! | [`Rule::OverBudget`] | no rumour is retransmitted more often than its budget allows |
//! | [`Rule::SentBack`] | no rumour is forwarded back to its sender along a link |
//! | [`Rule::Starved`] | no queued rumour is left out of many gossip datagrams in a row that could carry it |
//! | [`Rule::Hasty`] | no probe fails at the moment when a paused process resumes |
//! | [`Rule::Reflected`] | no node sends to a reply address that an attacker has forged |
//! | [`Rule::Merged`] | no node sees a member of a cluster with another label |
//! | [`Rule::FalseAlarm`] | in a healthy cluster no running member is reported as failed |
//! | [`Rule::LeaveAsFailure`] | in a healthy cluster no member that left gracefully is reported as failed |
//! | [`Rule::NonceTwice`] | no two encrypted datagrams have the same nonce |
//! | [`Rule::GossipToLeft`] | no node gossips to a member known to have left |
//! | [`Rule::Leapt`] | no node accepts an incarnation of a known member far beyond that member's own |
//! | [`Rule::Hijacked`] | no name moves to an address that its owner never had, before the name may be reclaimed |
//! | [`Rule::Harried`] | no node refutes more than once per gossip interval |
//! | [`Rule::Garbled`] | applications receive exactly the payloads that were sent, barring undetected corruption |

mod accounting;
mod forged;
mod members;
mod nonces;
mod silence;

use core::fmt;
use core::hash::Hasher as _;
use core::net::{IpAddr, SocketAddr};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use rumormill::{
    Cause, Delivery, Event, EventKind, Incarnation, Instant, KEYS_MAX, Member, MemberState, Mode,
    Node, NodeName, SEEDS_MAX, ShortId,
};
use rumormill_sim::{ProcessId, Watch};
use siphasher::sip::SipHasher13;
use thiserror::Error;

use accounting::{Contents, Counters, InFlight, ObservedCounts};
use forged::Owners;
use nonces::Nonces;
use silence::gossip_recipient_that_left;

/// Maximum number of overlay links beyond the configured ones: two in each of two rings, and ten to nearby members.
const OTHER_LINKS: u32 = 14;
/// Number of separate stores in the relay route. The memory limit applies to each store.
const RELAY_STORES: usize = 4;
/// Maximum number of datagrams that are kept for a later replay.
const CAPTURED_MAX: usize = 256;
/// Average number of member records that are checked per turn. A larger table is checked only every few turns.
const CHECKED_PER_TURN: usize = 64;
/// One in this many received datagrams is captured for replay attacks.
const CAPTURE_EVERY: u64 = 7;

/// Maximum number of consecutive gossip datagrams that may omit a queued rumour.
const SKIPS_MAX: u32 = 20;

/// An invariant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[allow(missing_docs, reason = "the table of the module says what each is")]
pub enum Rule {
    IncarnationFell,
    TwoStatements,
    Resurrected,
    DatagramTooLong,
    OverLimit,
    Unaccounted,
    RumorTwice,
    OverBudget,
    SentBack,
    Starved,
    Hasty,
    Reflected,
    Merged,
    FalseAlarm,
    LeaveAsFailure,
    NonceTwice,
    GossipToLeft,
    Leapt,
    Hijacked,
    Harried,
    Garbled,
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::IncarnationFell => "a member's incarnation fell",
            Self::TwoStatements => "one incarnation has two addresses or metas",
            Self::Resurrected => "a dead member came back without a higher incarnation",
            Self::DatagramTooLong => "a datagram is too long",
            Self::OverLimit => "a limit is exceeded",
            Self::Unaccounted => "something is not counted",
            Self::RumorTwice => "a rumour was told twice",
            Self::OverBudget => "a rumour was repeated too often",
            Self::SentBack => "a rumour was forwarded to whom it came from",
            Self::Starved => "a rumour starves",
            Self::Hasty => "a probe failed by the time for which its process stood still",
            Self::Reflected => "a datagram went to a stranger's victim",
            Self::Merged => "two clusters have merged",
            Self::FalseAlarm => "a healthy member was reported as failed",
            Self::LeaveAsFailure => "a leave was reported as a failure",
            Self::NonceTwice => "a nonce was used twice",
            Self::GossipToLeft => "a member that left was gossiped to",
            Self::Leapt => "a member's incarnation leapt where it never was",
            Self::Hijacked => "a name went where its owner never was",
            Self::Harried => "refutations follow each other too fast",
            Self::Garbled => "an application got what nobody told",
        })
    }
}

/// A rule that was broken.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{rule}: {detail} (process {} at {at:?})", process.index())]
pub struct Breach {
    /// The broken rule.
    pub rule: Rule,
    /// Time of the breach.
    pub at: Instant,
    /// Process that broke the rule.
    pub process: ProcessId,
    /// Description of the breach.
    pub detail: String,
}

/// A process' view of a member at the last check.
#[derive(Clone, Debug)]
struct MemberRecord {
    name: NodeName,
    addr: SocketAddr,
    incarnation: Incarnation,
    state: MemberState,
    meta: u64,
    /// Time at which the member was first seen as dead or left.
    gone_at: Option<Instant>,
}

/// Whether the sender considers a recipient alive. A rumour has a separate retransmission budget for each kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Recipient {
    Alive,
    Doubtful,
}

/// Observations of a process in one boot.
#[derive(Debug, Default)]
struct ProcessRecord {
    /// Members in the order in which the node lists them.
    members: Vec<MemberRecord>,
    /// Whether `members` was cleared because the node reported dropped events.
    resynced: bool,
    next_event: u64,
    /// Largest number of waiting events in this turn.
    events: usize,
    events_dropped: u64,
    sent: (u64, u64),
    received: (u64, u64),
    rumors: BTreeMap<ShortId, Instant>,
    copies: BTreeMap<(ShortId, Recipient), u32>,
    /// Rumours forwarded in this turn, with their recipients. A later event reveals who sent each rumour to the node.
    forwarded: Vec<(ShortId, SocketAddr)>,
    passed_over: u32,
    refuted_at: Option<Instant>,
    most_live: usize,
    turns: usize,
    told: ObservedCounts,
    /// Counters at the end of the last turn.
    counters: Counters,
    /// Content of the datagram received in this turn, if known.
    load: Option<Contents>,
}

/// The address and the hash of the metadata that a member announced under one incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Statement {
    addr: SocketAddr,
    meta: u64,
}

/// Observes a world and records the first violation of a rule.
#[derive(Debug, Default)]
pub struct Checker {
    breach: Option<Breach>,
    observed: Vec<ProcessRecord>,
    statements: BTreeMap<NodeName, BTreeMap<Incarnation, Statement>>,
    /// Members that are exempt from the incarnation rules, because of forged messages or a clock that went back.
    excused: BTreeSet<NodeName>,
    /// Cluster of each name, if there is more than one.
    clusters: BTreeMap<NodeName, u8>,
    /// IP addresses of the second cluster. `crossed` counts the streams from there to the first cluster.
    apart: BTreeSet<IpAddr>,
    crossed: u64,
    victims: BTreeSet<SocketAddr>,
    owners: Owners,
    /// Whether statements may be corrupted undetected.
    is_garbling: bool,
    /// Running members, while the cluster is healthy.
    healthy: Option<BTreeSet<NodeName>>,
    leaving: BTreeSet<NodeName>,
    nonces: Nonces,
    in_flight: InFlight,
    captured: VecDeque<(SocketAddr, Box<[u8]>)>,
    traffic: u64,
    captures: bool,
}

impl Checker {
    /// First broken rule, if any.
    #[must_use]
    pub const fn breach(&self) -> Option<&Breach> {
        self.breach.as_ref()
    }

    /// Exempts a member from the incarnation rules, because an attacker forges messages about that member.
    pub fn excuse(&mut self, name: &[u8]) {
        if let Ok(name) = NodeName::new(name) {
            self.excused.insert(name);
        }
    }

    /// Stops comparing statements. Call this if datagrams without a checksum may be corrupted.
    pub const fn expect_garbling(&mut self) {
        self.is_garbling = true;
    }

    /// Assigns a name to a cluster; nodes of other clusters must not see it.
    pub fn belongs(&mut self, name: NodeName, cluster: u8) {
        self.clusters.insert(name, cluster);
    }

    /// Declares an address as belonging to the second cluster.
    pub fn lives_apart(&mut self, ip: IpAddr) {
        self.apart.insert(ip);
    }

    /// Number of streams opened from the second cluster to the first.
    #[must_use]
    pub const fn crossed(&self) -> u64 {
        self.crossed
    }

    fn count_cross_cluster_stream(&mut self, from: SocketAddr, node: &Node) {
        let crosses =
            self.apart.contains(&from.ip()) && !self.apart.contains(&node.local().addr.ip());
        self.crossed += u64::from(crosses);
    }

    /// Declares an address to which no node may send.
    pub fn protect(&mut self, victim: SocketAddr) {
        self.victims.insert(victim);
    }

    /// Declares the cluster healthy from now on, with exactly the given processes running.
    pub fn is_healthy(&mut self, running: impl IntoIterator<Item = NodeName>) {
        self.healthy = Some(running.into_iter().collect());
    }

    /// Declares that a member leaves a healthy cluster.
    pub fn leaves(&mut self, name: NodeName) {
        self.leaving.insert(name);
    }

    /// Starts capturing a sample of the received datagrams.
    pub const fn capture(&mut self) {
        self.captures = true;
    }

    /// Returns a sample of recently received datagrams, with their senders' addresses.
    #[must_use]
    pub const fn captured(&self) -> &VecDeque<(SocketAddr, Box<[u8]>)> {
        &self.captured
    }

    pub(crate) fn record_breach(
        &mut self,
        rule: Rule,
        at: Instant,
        process: ProcessId,
        detail: String,
    ) {
        self.breach.get_or_insert(Breach { rule, at, process, detail });
    }

    fn observed(&mut self, id: ProcessId) -> &mut ProcessRecord {
        if self.observed.len() <= id.index() {
            self.observed.resize_with(id.index() + 1, ProcessRecord::default);
        }
        &mut self.observed[id.index()]
    }

    fn check_limits(&mut self, at: Instant, id: ProcessId, node: &Node, streams: usize) {
        let params = node.params();
        // Reuse the count from `check_members`. Listing the members again would take a third of the run time.
        let members = self.observed(id).members.len();
        let relay_bytes_max = params.relay_bytes_max.max(params.payload_cache_bytes_max);
        let limits = [
            (
                "bytes of rumours",
                node.gauges().rumor_bytes_waiting(),
                3 * params.rumor_queue_bytes_max,
            ),
            (
                "bytes of payloads",
                node.gauges().payload_bytes_kept(),
                params.payload_cache_bytes_max,
            ),
            (
                "bytes of the relay route",
                node.gauges().relay_bytes(),
                RELAY_STORES * relay_bytes_max,
            ),
            ("remembered rumours", node.gauges().rumors_remembered(), 2 * params.seen_max),
            ("bytes of streams", node.gauges().stream_bytes(), params.stream_buffers_max),
            ("streams of its own", node.gauges().streams_open(), params.streams_max),
            ("keys", node.keyring().keys().count(), KEYS_MAX),
            ("plain members served", node.stands_in_for().count(), members),
            ("members", members, params.members_max),
            ("updates", node.gauges().updates_waiting(), members),
            ("seeds", node.gauges().seeds_waiting(), SEEDS_MAX),
            ("streams", streams, params.streams_max),
            ("events", core::mem::take(&mut self.observed(id).events), params.events_max),
            ("health", node.health() as usize, params.awareness_max as usize - 1),
        ];
        for (what, is, max) in limits {
            if is > max {
                self.record_breach(Rule::OverLimit, at, id, format!("{is} {what}, at most {max}"));
            }
        }
    }

    fn check_counters(&mut self, at: Instant, id: ProcessId, node: &Node) {
        let stats = node.stats();
        let observed = self.observed(id);
        let pairs = [
            ("datagrams sent", stats.packets_sent, observed.sent.0),
            ("bytes sent", stats.bytes_sent, observed.sent.1),
            ("datagrams received", stats.packets_received, observed.received.0),
            ("bytes received", stats.bytes_received, observed.received.1),
            ("events dropped", stats.events_dropped, observed.events_dropped),
        ];
        for (what, counted, seen) in pairs {
            if counted != seen {
                let detail = format!("{what}: it counts {counted}, {seen} were seen");
                self.record_breach(Rule::Unaccounted, at, id, detail);
            }
        }
    }

    fn check_accounting(&mut self, at: Instant, id: ProcessId, node: &Node) {
        let observed = self.observed(id);
        let counters = Counters::of(node.stats(), observed.told);
        let (before, load) =
            (core::mem::replace(&mut observed.counters, counters), observed.load.take());
        if let Some(detail) = counters.find_discrepancy(&before, load, &node.params().label) {
            self.record_breach(Rule::Unaccounted, at, id, detail);
        }
    }

    fn check_copies(&mut self, at: Instant, id: ProcessId, node: &Node, to: SocketAddr) {
        let datagram = node.last_datagram();
        let is_repeated = datagram.cause != Cause::Forward && !datagram.rumors().is_empty();
        if !is_repeated || !node.params().drops_duplicates() {
            return;
        }
        let Some(recipient) = recipient(node, to) else { return };
        let observed = self.observed(id);
        observed.most_live = observed.most_live.max(node.live_members());
        let params = node.params();
        let has_trees = params.rumor_mode == Mode::Matching && params.prune;
        if has_trees && datagram.cause == Cause::Repair {
            // Repairs have no budget, because a peer that repeats its request must be answered again.
            return;
        }
        let is_plain = node.members_at(to).any(|member| member.advert.is_none());
        let budget = if has_trees && !is_plain {
            // In a broadcast tree, a rumour is sent at most once along each link.
            u32::try_from(params.neighbors.len()).unwrap_or(u32::MAX) + OTHER_LINKS
        } else {
            budget(params.rumor_retransmit_mult, observed.most_live)
        };
        let mut over = None;
        for &(rumor, copies) in datagram.rumors() {
            let sent = observed.copies.entry((rumor, recipient)).or_default();
            *sent += copies;
            if *sent > budget {
                over = Some((rumor, *sent));
            }
        }
        if let Some((rumor, sent)) = over {
            let detail = format!("{rumor:?} for the {sent}. time, its budget is {budget}");
            self.record_breach(Rule::OverBudget, at, id, detail);
        }
    }

    /// Checks that membership updates do not crowd rumours out of the periodic gossip datagrams that carry both.
    fn check_starving(&mut self, at: Instant, id: ProcessId, node: &Node, to: SocketAddr) {
        let (datagram, mode) = (node.last_datagram(), node.params().rumor_mode);
        if datagram.cause != Cause::Tick || mode.is_thesis() || mode.follows_links() {
            return;
        }
        let waits = datagram.rumors().is_empty() && node.gauges().rumors_waiting() > 0;
        let could_hear =
            |member: &Member<'_>| member.state == MemberState::Alive && member.advert.is_some();
        let observed = self.observed(id);
        if !waits {
            observed.passed_over = 0;
        } else if node.members_at(to).any(|member| could_hear(&member)) {
            observed.passed_over += 1;
        }
        if observed.passed_over > SKIPS_MAX {
            let detail = format!("{} wait", node.gauges().rumors_waiting());
            self.record_breach(Rule::Starved, at, id, detail);
        }
    }

    fn check_sender(&mut self, at: Instant, id: ProcessId, rumor: ShortId, from: SocketAddr) {
        if self.observed(id).forwarded.contains(&(rumor, from)) {
            self.record_breach(Rule::SentBack, at, id, format!("{rumor:?} to {from}"));
        }
    }

    fn check_false_positive(&mut self, at: Instant, id: ProcessId, name: &NodeName) {
        let Some(healthy) = &self.healthy else { return };
        let rule = if self.leaving.contains(name) {
            Rule::LeaveAsFailure
        } else if healthy.contains(name) {
            Rule::FalseAlarm
        } else {
            return;
        };
        self.record_breach(rule, at, id, format!("it reports {name}"));
    }

    fn check_rumor(&mut self, at: Instant, id: ProcessId, node: &Node, rumor: ShortId) {
        if !node.params().drops_duplicates() {
            return;
        }
        // The node's clock may run up to 10 % fast, which shortens its deduplication window.
        let remembered: Duration = node.params().seen_for * 9 / 10;
        let before = self.observed(id).rumors.insert(rumor, at);
        if before.is_some_and(|before| at.saturating_since(before) < remembered) {
            self.record_breach(Rule::RumorTwice, at, id, format!("{rumor:?}"));
        }
    }
}

impl Watch for Checker {
    fn started(&mut self, _: Instant, id: ProcessId, node: &Node) {
        *self.observed(id) = ProcessRecord::default();
        self.owners.note(node);
        let local = node.local();
        // An earlier boot may have used this boot's first incarnation, if its clock was ahead.
        let used = self.statements.get(local.name).and_then(|known| known.last_key_value());
        if used.is_some_and(|(used, _)| *used >= local.incarnation) {
            self.excused.insert(local.name.clone());
        }
    }

    fn sent(&mut self, at: Instant, id: ProcessId, node: &Node, to: SocketAddr, bytes: &[u8]) {
        self.in_flight.sent(node, bytes);
        let observed = self.observed(id);
        observed.told.acks += u64::from(node.last_datagram().cause == Cause::Ack);
        observed.sent.0 += 1;
        observed.sent.1 += bytes.len() as u64;
        let max = node.params().packet_size_max();
        if bytes.len() > max {
            let detail = format!("{} bytes, at most {max}", bytes.len());
            self.record_breach(Rule::DatagramTooLong, at, id, detail);
        }
        if !node.keyring().is_empty() && !self.nonces.is_new(&node.params().label, bytes) {
            self.record_breach(Rule::NonceTwice, at, id, format!("to {to}"));
        }
        if let Some(name) = gossip_recipient_that_left(node, to) {
            self.record_breach(Rule::GossipToLeft, at, id, format!("to {name} at {to}"));
        }
        if self.victims.contains(&to) {
            self.record_breach(Rule::Reflected, at, id, format!("it sends to {to}"));
        }
        let datagram = node.last_datagram();
        // Pieces are exempt, because a relay may receive one piece of a rumour from a member and send it another.
        if datagram.cause == Cause::Forward && datagram.pieces() == 0 {
            let rumors = datagram.rumors().iter().map(|&(rumor, _)| (rumor, to));
            self.observed(id).forwarded.extend(rumors);
        }
        self.check_copies(at, id, node, to);
        self.check_starving(at, id, node, to);
    }

    fn received(&mut self, _: Instant, id: ProcessId, from: SocketAddr, bytes: &[u8]) {
        let load = self.in_flight.load(bytes);
        let observed = self.observed(id);
        observed.load = load;
        observed.received.0 += 1;
        observed.received.1 += bytes.len() as u64;
        self.traffic += 1;
        if self.captures && self.traffic.is_multiple_of(CAPTURE_EVERY) {
            if self.captured.len() == CAPTURED_MAX {
                self.captured.pop_front();
            }
            self.captured.push_back((from, bytes.into()));
        }
    }

    fn called(&mut self, _: Instant, _: ProcessId, node: &Node, caller: SocketAddr) {
        self.count_cross_cluster_stream(caller, node);
    }

    fn told(&mut self, at: Instant, id: ProcessId, node: &Node, event: &Event) {
        let observed = self.observed(id);
        // The event being delivered was in the queue too. `Resync` is an exception, as it stands for dropped events.
        let this = usize::from(!matches!(event.fact, EventKind::Resync { .. }));
        observed.events = observed.events.max(node.gauges().events_waiting() + this);
        let expected = observed.next_event;
        observed.next_event = event.number + 1;
        let skipped = if let EventKind::Resync { dropped } = event.fact {
            observed.events_dropped += dropped;
            dropped - 1
        } else {
            0
        };
        if event.number != expected + skipped {
            let detail = format!("event {} comes, {expected} is due", event.number);
            self.record_breach(Rule::Unaccounted, at, id, detail);
        }
        match &event.fact {
            EventKind::Failed { name, .. } => self.check_false_positive(at, id, name),
            EventKind::Refuted { .. } => self.check_refutation(at, id, node),
            // The lost events may include the reaping of a member.
            EventKind::Resync { .. } => {
                let observed = self.observed(id);
                observed.members.clear();
                observed.resynced = true;
            }
            EventKind::Reaped { name } => {
                self.observed(id).members.retain(|seen| seen.name != *name);
            }
            EventKind::Message { delivery: Delivery::BestEffort, .. } => {
                self.observed(id).told.messages += 1;
            }
            EventKind::Rumor { id: rumor, via, .. } => {
                self.observed(id).told.rumors += 1;
                self.check_rumor(at, id, node, rumor.short());
                self.check_sender(at, id, rumor.short(), *via);
            }
            _ => {}
        }
    }

    fn turned(&mut self, at: Instant, id: ProcessId, node: &Node, streams: usize) {
        if self.breach.is_some() {
            return;
        }
        self.owners.note(node);
        self.observed(id).forwarded.clear();
        // Checking the member list is expensive, so a large cluster does it only every few turns.
        let observed = self.observed(id);
        observed.turns += 1;
        if observed.turns.is_multiple_of(node.live_members().div_ceil(CHECKED_PER_TURN).max(1)) {
            self.check_members(at, id, node);
            self.check_limits(at, id, node, streams);
        }
        self.check_counters(at, id, node);
        self.check_accounting(at, id, node);
    }
}

/// Classifies the member at `to`; `None` if a live and a dead member share the address.
fn recipient(node: &Node, to: SocketAddr) -> Option<Recipient> {
    let mut are_alive = node.members_at(to).map(|member| member.state == MemberState::Alive);
    let is_alive = are_alive.next().unwrap_or_default() || node.params().rumor_mode.is_thesis();
    let recipient = if is_alive { Recipient::Alive } else { Recipient::Doubtful };
    are_alive.all(|other| other == is_alive).then_some(recipient)
}

fn digest(bytes: &[u8]) -> u64 {
    let mut hasher = SipHasher13::new_with_keys(3, 4);
    hasher.write(bytes);
    hasher.finish()
}

/// Returns the maximum number of transmissions of a rumour: `mult` times the number of decimal digits of `live`.
fn budget(mult: u32, live: usize) -> u32 {
    mult * (live.max(1).ilog10() + 1)
}
