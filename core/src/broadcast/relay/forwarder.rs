//! Chooses the relays to which this node sends a piece of a broadcast, and replaces relays that fail.
//!
//! Each piece comes with a *scope*, the set of members that must receive it. Delivering a piece to its scope is a
//! *duty*. Most scopes are *spans*. A span is a range of member keys (hashes of names) within one *region* of nearby
//! members.
//!
//! Suppose that this node receives a piece whose span contains the members A to L:
//!
//! 1. The forwarder makes a *plan*, which divides the span into A–D, E–H and I–L. Each part becomes a *task*.
//! 2. It sends the piece to A, E and I. Each of them must deliver the piece to the rest of its part.
//! 3. E does not acknowledge the piece, so the task for E–H goes to F.
//! 4. If no member of E–H answers, the task goes to a member outside that span, which may have a working path to them.
//!    This is a *detour*.
//! 5. If the task keeps failing, the forwarder abandons it. The members must then request the piece through repair.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use smallvec::SmallVec;

use super::duties::{Duties, Duty, DutyId, Task};
use super::fragment::Fragment;
use super::layout::{Layout, Spans};
use super::peers::Fitness;
use super::transport::{Outcome, Transport};
use crate::context::Context;
use crate::membership::member::MemberId;
use crate::membership::table::Table;
use crate::wire::relay::{Scope, Span};

/// Minimum number of parts into which a relay divides its span. Only an unusually slow relay uses a single part.
const FANOUT_MIN: usize = 2;
const FANOUT_MAX: usize = 16;

/// Maximum number of parts if regions are geographically wide. Each extra hop is slow there, so trees are flatter.
const FANOUT_MAX_SCATTERED: usize = 48;

/// Budget in bytes for a relay's copies of one piece. The relay must also be able to send them within `FANOUT_TIME`.
///
/// Small pieces therefore get wide, shallow trees, because an extra hop delays them more than an extra copy does. Large
/// pieces and slow relays get narrow trees.
const FANOUT_BYTES: usize = 6_000;
const FANOUT_TIME: Duration = Duration::from_millis(16);

/// A node that sends fewer bytes within [`FANOUT_TIME`] is slow: two full datagrams, or 1.4 Mbit/s.
const SLOW_BYTES: usize = 2_800;

/// Maximum number of members to which a relay sends a piece directly, if its rate allows that many copies.
pub(super) const FLAT_MAX: usize = 8;

/// Maximum number of candidates that are compared when a relay is chosen.
const CANDIDATES: usize = 16;

/// Maximum number of members that are searched for a relay near the centre of its region.
const CENTRAL_CANDIDATES: usize = 256;

/// Number of failed relays after which a task is abandoned.
const FAILURES_MAX: u8 = 6;

/// Maximum number of members that are remembered as having missed a piece.
const BEHIND_MAX: usize = 256;

/// The recipients of a piece that this node has to pass on.
#[derive(Debug, Default)]
pub(super) struct Plan {
    spans: Spans,
    /// The members whose key equals this node's key. The spans exclude that key, so these members get direct copies.
    twins: SmallVec<[MemberId; 2]>,
    may_detour: bool,
}

impl Plan {
    pub(super) fn len(&self) -> usize {
        self.spans.len() + self.twins.len()
    }
}

/// The state for choosing relays: the open duties, the sorted member list, and the transport that sends the copies.
#[derive(Debug)]
pub(super) struct Forwarder {
    pub(super) transport: Transport,
    pub(super) duties: Duties,
    layout: Layout,
    /// This node's key and region.
    my_key: u32,
    my_region: u8,
    /// The regions with their member counts. This node's region is first, and the others follow by distance.
    regions: Vec<(u8, usize)>,
    /// A counter that rotates the choice of relays, so that all members share the load.
    turn: usize,
    /// Duties that have been finished, and wait to be reported.
    finished: Vec<(DutyId, Duty)>,
    /// The members for which a piece was abandoned. When they answer again, repair tells them what they have missed.
    behind: BTreeSet<MemberId>,
}

impl Forwarder {
    pub(super) fn new(first_ticket: u32, first_turn: u16) -> Self {
        Self {
            transport: Transport::new(first_ticket),
            duties: Duties::default(),
            layout: Layout::default(),
            my_key: 0,
            my_region: 0,
            regions: Vec::new(),
            turn: first_turn.into(),
            finished: Vec::new(),
            behind: BTreeSet::new(),
        }
    }

    pub(super) const fn layout(&self) -> &Layout {
        &self.layout
    }

    /// Rebuilds the sorted member list from the member table.
    pub(super) fn set_members(&mut self, table: &Table, me: MemberId) {
        self.layout = Layout::new(table, me);
        if let Some(record) = table.get(me) {
            (self.my_key, self.my_region) = (record.name_key, record.place().region);
        }
    }

    /// Sorts the regions by the given round-trip times. A region without a measurement sorts last.
    pub(super) fn set_distances(&mut self, distances: &BTreeMap<u8, Duration>) {
        self.regions = self.layout.regions().collect();
        self.regions.sort_by_key(|&(region, _)| {
            (region != self.my_region, distances.get(&region).copied().unwrap_or(Duration::MAX))
        });
    }

    /// Number of regions, this node's included.
    pub(super) fn region_count(&self) -> usize {
        1 + self.regions.iter().filter(|&&(region, _)| region != self.my_region).count()
    }

    pub(super) fn pop_finished(&mut self) -> Option<(DutyId, Duty)> {
        self.finished.pop()
    }

    /// Removes and returns a member that has missed a piece and answers again.
    pub(super) fn pop_recovered(&mut self, cx: &Context, table: &Table) -> Option<MemberId> {
        self.behind
            .retain(|&member| table.get(member).is_some_and(|record| record.state.is_live()));
        let answers = |&member: &MemberId| self.fitness(cx, table, member) < Fitness::Silent;
        let member = self.behind.iter().copied().find(answers)?;
        self.behind.take(&member)
    }

    /// Returns whether this node's uplink needs more than `FANOUT_TIME` to send two full datagrams.
    pub(super) fn is_slow(&self) -> bool {
        self.transport.pacer().is_narrower_than(SLOW_BYTES, FANOUT_TIME)
    }

    pub(super) fn is_slower_than_others(&self) -> bool {
        self.is_slow() && !self.transport.peers().are_mostly_busy()
    }

    fn fitness(&self, cx: &Context, table: &Table, member: MemberId) -> Fitness {
        self.transport.peers().fitness(cx.now, table, member)
    }

    const fn next_turn(&mut self) -> usize {
        self.turn = self.turn.wrapping_add(1);
        self.turn
    }

    // ── Planning ────────────────────────────────────────────────────────────────────────────────

    /// Divides a scope among relays. `len` is the size of the piece on the wire, which determines the fanout.
    pub(super) fn plan(&mut self, scope: Scope, len: usize) -> Plan {
        self.plan_without(scope, len, Some(self.my_key))
    }

    /// Plans the delivery of one of this node's own pieces to the whole cluster.
    ///
    /// Unlike [`plan`](Self::plan), this does not split a span at this node's key, because relays skip the origin
    /// anyway. Such a split would make the member with the next key a relay for every piece.
    pub(super) fn plan_own(&mut self, len: usize) -> Plan {
        self.plan_without(Scope::Cluster, len, None)
    }

    fn plan_without(&mut self, scope: Scope, len: usize, my_key: Option<u32>) -> Plan {
        let mut plan = Plan { may_detour: !matches!(scope, Scope::Detour(_)), ..Plan::default() };
        let span = match scope {
            Scope::Recipient => return plan,
            Scope::Span(span) | Scope::Detour(span) => span,
            Scope::Cluster => {
                // The farthest region is served first, because its copy determines the total latency.
                let turn = self.next_turn();
                let others =
                    self.regions.iter().rev().filter(|(region, _)| *region != self.my_region);
                plan.spans.extend(
                    others.filter_map(|&(region, _)| self.layout.whole_region(region, turn)),
                );
                // The start of the local region's span rotates too. Otherwise an origin would always use the same
                // relays.
                let Some(own) = self.layout.whole_region(self.my_region, turn) else { return plan };
                own
            }
        };
        let affordable = self.transport.pacer().capacity_in(FANOUT_TIME) / len;
        // An unusually slow member may pass its whole span to a single relay. If all members did that, the tree would
        // degenerate into a chain.
        let fanout_min = if self.is_slower_than_others() { 1 } else { FANOUT_MIN };
        let fanout_max = if self.layout.is_scattered { FANOUT_MAX_SCATTERED } else { FANOUT_MAX };
        let fanout = |members| match members <= FLAT_MAX.min(affordable) {
            true => members,
            false => affordable.min(FANOUT_BYTES / len).clamp(fanout_min, fanout_max),
        };
        plan.spans.extend(self.layout.divide(span, my_key, fanout));
        if my_key.is_some_and(|key| span.contains(key)) {
            let same_key = Span { first: self.my_key, last: self.my_key, ..span };
            plan.twins.extend(self.layout.members(same_key).take(FANOUT_MAX));
        }
        plan
    }

    /// Opens a duty, and queues the copies of a plan.
    pub(super) fn serve(
        &mut self,
        cx: &mut Context,
        table: &Table,
        id: DutyId,
        fragment: Fragment,
        plan: Plan,
    ) {
        self.duties.open(cx.now, id, fragment.wire_len());
        self.dispatch_plan(cx, table, Some(id), &Arc::new(fragment), plan);
        self.end_task(cx, Some(id), false);
    }

    /// Opens a duty, and hands the piece to a single nearby member, which serves the whole cluster.
    pub(super) fn delegate(
        &mut self,
        cx: &mut Context,
        table: &Table,
        id: DutyId,
        fragment: Fragment,
    ) {
        self.duties.open(cx.now, id, fragment.wire_len());
        let (fragment, scope) = (Arc::new(fragment), Scope::Cluster);
        self.dispatch(
            cx,
            table,
            Task { fragment, scope, duty: Some(id), may_detour: true, failures: 0 },
        );
        self.end_task(cx, Some(id), false);
    }

    /// Queues a piece for a member that requested it through repair.
    pub(super) fn supply(&mut self, cx: &Context, to: MemberId, fragment: Fragment) {
        let (fragment, scope) = (Arc::new(fragment), Scope::Recipient);
        self.send(cx, to, Task { fragment, scope, duty: None, may_detour: false, failures: 0 });
    }

    fn dispatch_plan(
        &mut self,
        cx: &mut Context,
        table: &Table,
        duty: Option<DutyId>,
        fragment: &Arc<Fragment>,
        Plan { spans, twins, may_detour }: Plan,
    ) {
        let task =
            |scope| Task { fragment: Arc::clone(fragment), scope, duty, may_detour, failures: 0 };
        for span in spans {
            self.dispatch(cx, table, task(Scope::Span(span)));
        }
        for twin in twins {
            self.send(cx, twin, task(Scope::Recipient));
        }
    }

    // ── Choosing a recipient ────────────────────────────────────────────────────────────────────

    fn dispatch(&mut self, cx: &mut Context, table: &Table, task: Task) {
        match task.scope {
            Scope::Span(span) | Scope::Detour(span) => self.dispatch_span(cx, table, task, span),
            Scope::Cluster => {
                match self.choose_nearby(cx, table).filter(|_| task.failures < FAILURES_MAX) {
                    Some(relay) => self.send(cx, relay, task),
                    None => {
                        let plan = self.plan(Scope::Cluster, task.fragment.wire_len());
                        self.dispatch_plan(cx, table, task.duty, &task.fragment, plan);
                    }
                }
            }
            // The scope contains only the member that has just failed, so there is no other relay to try.
            Scope::Recipient => cx.stats.pieces_abandoned += 1,
        }
    }

    fn dispatch_span(&mut self, cx: &mut Context, table: &Table, task: Task, span: Span) {
        let lacks = |&member: &MemberId| {
            table
                .get(member)
                .is_some_and(|record| record.state.is_live() && record.name != task.fragment.origin)
        };
        let candidates = self.layout.members(span).filter(lacks);
        // A relay at the edge of a wide region adds latency for all members that it serves. Short pieces therefore
        // prefer a central relay. Long pieces use any relay, because they need the bandwidth of every member.
        let is_short = task.fragment.wire_len() * FANOUT_MAX <= FANOUT_BYTES;
        let is_central =
            |&member: &MemberId| table.get(member).is_some_and(|record| !record.is_remote());
        let central = self
            .layout
            .members(span)
            .take(if is_short { CENTRAL_CANDIDATES } else { 0 })
            .filter(|member| is_central(member) && lacks(member));
        let central =
            self.fittest(cx, table, central).filter(|&(fitness, _)| fitness == Fitness::Good);
        let Some((fitness, member)) = central.or_else(|| self.fittest(cx, table, candidates))
        else {
            return;
        };
        let task = Task { scope: Scope::Span(span), ..task };
        let may_retry = task.failures < FAILURES_MAX;
        let is_cut_off = matches!(fitness, Fitness::Silent | Fitness::Unreachable);
        if is_cut_off
            && may_retry
            && task.may_detour
            && let Some(relay) = self.choose_detour(cx, table, span.region)
        {
            return self.send(cx, relay, Task { scope: Scope::Detour(span), ..task });
        }
        // A member that is probably dead gets a single attempt, and only if no other copy is queued for it. It
        // therefore cannot stall the origin's writers.
        let is_idle =
            || self.transport.peers().get(member).is_none_or(|peer| peer.queue.is_empty());
        if may_retry && (fitness <= Fitness::Silent || task.failures == 0 && is_idle()) {
            return self.send(cx, member, task);
        }
        cx.stats.pieces_abandoned += 1;
        if self.behind.len() < BEHIND_MAX {
            self.behind.insert(member);
        }
    }

    /// Returns the fittest of the first `CANDIDATES` candidates. The earlier candidate wins a tie.
    fn fittest(
        &self,
        cx: &Context,
        table: &Table,
        candidates: impl Iterator<Item = MemberId>,
    ) -> Option<(Fitness, MemberId)> {
        let mut best: Option<(Fitness, MemberId)> = None;
        for member in candidates.take(CANDIDATES) {
            let fitness = self.fitness(cx, table, member);
            if fitness == Fitness::Good {
                return Some((fitness, member));
            }
            best = best.filter(|&(other, _)| other <= fitness).or(Some((fitness, member)));
        }
        best
    }

    /// Returns the [`fittest`](Self::fittest) candidate, or `None` if that candidate is not responding.
    fn answering(
        &self,
        cx: &Context,
        table: &Table,
        candidates: impl Iterator<Item = MemberId>,
    ) -> Option<MemberId> {
        let (fitness, member) = self.fittest(cx, table, candidates)?;
        (fitness < Fitness::Silent).then_some(member)
    }

    /// Chooses a relay for members of `region` that this node cannot reach. A relay inside that region is preferred.
    fn choose_detour(&mut self, cx: &Context, table: &Table, region: u8) -> Option<MemberId> {
        let turn = self.next_turn();
        let inside = self.layout.members(self.layout.whole_region(region, turn)?);
        self.answering(cx, table, inside).or_else(|| self.choose_nearby(cx, table))
    }

    /// Chooses a nearby member, round-robin, to deliver a piece to the whole cluster.
    ///
    /// That member must send a copy to every region. To keep up with one origin, the rotation therefore includes at
    /// least as many members as there are regions.
    fn choose_nearby(&mut self, cx: &Context, table: &Table) -> Option<MemberId> {
        let turn = self.next_turn();
        let wanted = self.regions.len().max(FLAT_MAX);
        let (mut count, mut members) = (0, 0);
        while members < wanted
            && let Some(&(_, size)) = self.regions.get(count)
        {
            (count, members) = (count + 1, members + size);
        }
        let nearest = &self.regions[..count];
        let candidates = (0..members).filter_map(|step| {
            let mut index = turn.wrapping_add(step) % members;
            for &(region, size) in nearest {
                if index < size {
                    return self.layout.member_of(region, index);
                }
                index -= size;
            }
            None
        });
        self.answering(cx, table, candidates)
    }

    /// Queues a task for a member. Splits the piece if it exceeds this node's datagram size, which can happen if the
    /// previous sender uses larger datagrams.
    fn send(&mut self, cx: &Context, to: MemberId, task: Task) {
        let (len, room) =
            (task.fragment.bytes.len(), cx.datagram_room(task.fragment.overhead()).max(1));
        if len <= room {
            self.duties.add_task(task.duty);
            return self.transport.send(cx.now, to, task);
        }
        for start in (0..len).step_by(room) {
            let fragment = Arc::new(task.fragment.slice(start..len.min(start + room)));
            self.duties.add_task(task.duty);
            self.transport.send(cx.now, to, Task { fragment, ..task.clone() });
        }
    }

    // ── Finished copies ─────────────────────────────────────────────────────────────────────────

    /// Processes the transport's outcomes. An acknowledged task ends, and a failed task goes to another member.
    pub(super) fn settle(&mut self, cx: &mut Context, table: &Table) {
        while let Some(outcome) = self.transport.pop_outcome() {
            match outcome {
                Outcome::Done { task, is_congested } => self.end_task(cx, task.duty, is_congested),
                Outcome::Failed(task) => {
                    let duty = task.duty;
                    self.dispatch(cx, table, Task { failures: task.failures + 1, ..task });
                    self.end_task(cx, duty, false);
                }
            }
        }
    }

    fn end_task(&mut self, cx: &Context, id: Option<DutyId>, is_congested: bool) {
        if let Some(id) = id
            && let Some(duty) = self.duties.end_task(cx.now, id, is_congested)
        {
            self.finished.push((id, duty));
        }
    }
}
