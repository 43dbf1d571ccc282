//! The set of all maps that a member has opened.
//!
//! A map is never closed, because that would lose the writes that have not been replicated yet. For the same reason, a leaving
//! member first *hands off* its maps: it waits until a member that stays has all of their values.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use rumormill::{Event, EventKind, Instant, MetaError, Node, Sender};

use super::agenda::{Agenda, AgendaEntry};
use super::completeness::LoadProgress;
use super::discovery::Discovery;
use super::large_writes::LargeWrites;
use super::replication::{Replication, TombstoneLimits, addressed_map};
use super::seed_wait::{SeedWait, WaitStage};
use super::state::{MapState, SharedMap};
use crate::channels::MAPS;
use crate::error::ParticipationError;
use crate::event::{Outcomes, ProtocolEvent};
use crate::figures::Figures;
use crate::sync::lock;
use crate::time::Time;

/// Maximum time for which a leave waits for the maps' broadcasts. No value depends on them, so they must not make the leave
/// outlast the 10 s after which `docker stop` kills.
const BROADCASTS_AWAITED_FOR: Duration = Duration::from_secs(8);

/// State of all maps. It exists from the member's start, because even a member without maps must answer the discovery
/// questions of other members.
#[derive(Default)]
pub(crate) struct Registry {
    discovery: Discovery,
    maps: BTreeMap<String, Arc<SharedMap>>,
    agenda: Arc<Mutex<Agenda>>,
    /// The maps whose first load has not ended.
    loading: BTreeSet<String>,
    tombstones: TombstoneLimits,
    pub(crate) seeds: SeedWait,
    large_writes: LargeWrites,
    /// Whether the handoff has started.
    is_leaving: bool,
    has_ended: bool,
}

/// Driving the maps.
impl Registry {
    /// Handles an event of the node. Returns `true` for a message about maps.
    pub(crate) fn on_event(&mut self, node: &mut Node, time: Time, event: &Event) -> bool {
        if self.seeds.on_event(node, event) {
            self.update_each(|map| map.completeness.on_contact(event));
        }
        let Some(name) = addressed_map(event) else {
            return self.discovery.on_event(node, time.now, event);
        };
        if let EventKind::Message { from: Sender::Member(from), .. } = &event.fact {
            // A member replicates with us only after it has heard from us.
            self.discovery.forget_asker(from);
        }
        if let Some(shared) = self.maps.get(name) {
            shared.update(|map| map.replication.on_event(time, event));
        }
        true
    }

    pub(crate) fn turn(&mut self, node: &mut Node, time: Time, outcomes: &mut Outcomes) {
        let now = time.now;
        self.large_writes.check_acks(node, now);
        self.check_seeds(now);
        let Self { discovery, maps, seeds, large_writes, .. } = self;
        // A successor that the node has accepted can inherit all maps, so one map searches for all of them.
        if self.is_leaving
            && let Some(shared) = maps.values().find(|it| !it.lock().replication.is_handed_off())
        {
            let claimants = discovery.claimants(node, now);
            shared.lock().replication.seek_heir(node, now, claimants);
        }
        discovery.turn(node, now);
        let changed = discovery.take_changed();
        let mut due = lock(&self.agenda).list_due(now);
        due.extend(changed.iter().map(|name| name.as_str().into()));
        let due = due.iter().filter_map(|name| maps.get_key_value(&**name));
        for (name, shared) in due.clone() {
            if !changed.contains(name) && !shared.lock().replication.is_due(now) {
                continue;
            }
            shared.update(|map| {
                if changed.contains(name) {
                    let holders = discovery.holders(name);
                    map.completeness.on_holders(&holders);
                    map.replication.set_holders(time, holders);
                }
                map.replication.turn(node, time, large_writes);
                map.repeat_for_idle_watches(now);
            });
        }
        for (name, shared) in due {
            shared.update(|map| {
                if !map.completeness.is_complete() {
                    discovery.check_silence(node, now, name, map.completeness.is_unanswered());
                }
                update_completeness(map, name, discovery, seeds, node, now);
            });
        }
        let mut loading = std::mem::take(&mut self.loading);
        loading.retain(|name| {
            let is_loaded = self.finish_loading(node, now, name);
            outcomes.extend(is_loaded.then(|| ProtocolEvent::MapLoaded { map: name.clone() }));
            !is_loaded
        });
        self.loading = loading;
    }

    fn check_seeds(&mut self, now: Instant) {
        match self.seeds.check_deadline(now) {
            _ if self.maps.is_empty() => {}
            Some(WaitStage::Overdue) => tracing::warn!(
                "no seed has answered, so the maps count as complete without the cluster's values"
            ),
            Some(WaitStage::Alone(None)) => tracing::warn!(
                "no seed has answered, so the maps stay incomplete: start a seed, or set `seed_timeout` if this is the first member"
            ),
            _ => {}
        }
    }

    pub(crate) fn wake_at(&self) -> Option<Instant> {
        let maps = lock(&self.agenda).wake_at().into_iter();
        maps.chain(self.discovery.wake_at()).chain(self.seeds.deadline()).min()
    }

    /// Returns the next change of any map.
    pub(crate) fn poll_change(&self) -> Option<ProtocolEvent> {
        loop {
            let name = Arc::clone(lock(&self.agenda).unreported.first()?);
            if let Some((key, value)) = self.maps.get(&*name)?.lock().take_unreported() {
                return Some(ProtocolEvent::MapChanged { map: name.to_string(), key, value });
            }
        }
    }

    /// Ends the maps, which stop waiting for their values.
    pub(crate) fn stop(&mut self, outcomes: &mut Outcomes) {
        self.has_ended = true;
        self.update_each(|map| map.has_ended = true);
        let loading = std::mem::take(&mut self.loading).into_iter();
        outcomes.extend(loading.map(|map| ProtocolEvent::MapLoaded { map }));
    }

    pub(crate) fn add_figures(&self, figures: &mut Figures) {
        self.maps.values().for_each(|shared| shared.lock().replication.add_figures(figures));
    }

    fn update_each(&self, update: impl Fn(&mut MapState)) {
        self.maps.values().for_each(|shared| shared.update(&update));
    }
}

/// A reader may outlive the member, and must then learn that its copy is no longer updated.
impl Drop for Registry {
    fn drop(&mut self) {
        self.update_each(|map| map.has_ended = true);
    }
}

/// Opening and loading.
impl Registry {
    pub(crate) fn is_empty(&self) -> bool {
        self.maps.is_empty()
    }

    pub(crate) fn names(&self) -> impl DoubleEndedIterator<Item = &String> {
        self.maps.keys()
    }

    pub(crate) fn find(&self, name: &str) -> Option<&Arc<SharedMap>> {
        self.maps.get(name)
    }

    pub(crate) const fn broadcast_large_values(&mut self) {
        self.large_writes.is_enabled = true;
    }

    pub(crate) const fn tombstone_limits(&self) -> TombstoneLimits {
        self.tombstones
    }

    /// Sets the limits of the open maps, and of those that are opened later.
    pub(crate) fn set_tombstone_limits(&mut self, limits: TombstoneLimits) {
        self.tombstones = limits;
        self.update_each(|map| map.replication.set_tombstone_limits(limits));
    }

    /// Opens a map, and begins to load it.
    pub(crate) fn add(
        &mut self,
        node: &Node,
        now: Instant,
        mut replication: Replication,
    ) -> Result<(), ParticipationError> {
        let name = replication.name().to_owned();
        if self.maps.contains_key(&name) {
            return Err(ParticipationError::MapIsOpen);
        }
        if self.is_leaving || self.has_ended || !node.local().state.is_live() {
            return Err(MetaError::Left.into());
        }
        // The limits may have changed while a snapshot was decoded.
        replication.set_tombstone_limits(self.tombstones);
        self.discovery.add_map(now, &name, replication.generation());
        let shared = SharedMap::new(now, replication, AgendaEntry::new(&self.agenda, &name));
        self.loading.insert(name.clone());
        self.maps.insert(name, shared);
        Ok(())
    }

    /// Returns whether a map is open, and its first load has ended.
    pub(crate) fn is_loaded(&self, name: &str) -> bool {
        self.maps.contains_key(name) && !self.loading.contains(name)
    }

    /// Returns whether a map has the values of the other members, or has given up on those that do not answer. The latter is
    /// logged, so stop calling after the first `true`.
    pub(crate) fn finish_loading(&self, node: &Node, now: Instant, name: &str) -> bool {
        let Some(shared) = self.maps.get(name) else { return true };
        let mut map = shared.lock();
        update_completeness(&mut map, name, &self.discovery, &self.seeds, node, now);
        if !self.discovery.is_complete(node, now, name) || !map.replication.is_loaded() {
            return false;
        }
        if map.completeness.is_complete() {
            return true;
        }
        let members = self.discovery.count_awaited(name) + map.replication.count_silent();
        if members > 0 {
            tracing::warn!(
                map = name,
                members,
                "some members have not answered: the map may lack their values until they do"
            );
        } else if self.seeds.is_waiting(node) {
            tracing::warn!(
                map = name,
                "no seed has answered: the map may lack the cluster's values"
            );
        } else {
            tracing::warn!(
                map = name,
                "loading has ended with values missing: the members that had them are gone, or the map is full"
            );
        }
        true
    }

    /// Begins or ends the wait for a seed, as the node's state demands. Returns whether the maps need a turn for that.
    pub(crate) fn follow_seeds(&mut self, node: &Node, now: Instant) -> bool {
        let change = self.seeds.follow(node, now);
        if matches!(change, Some(WaitStage::Since(_))) {
            self.update_each(|map| map.completeness.on_join(now));
        }
        change.is_some()
    }

    /// Returns whether no seed is expected any more, and all maps have the cluster's values.
    pub(crate) fn is_ready(&self, node: &Node) -> bool {
        let is_sound = |map: &MapState| !map.is_incomplete() && !map.replication.is_overfull();
        !self.is_leaving
            && !self.seeds.holds_member_back(node)
            && self.maps.values().all(|shared| is_sound(&shared.lock()))
    }

    /// Makes all maps incomplete until they have the values of the members that a join has found.
    pub(crate) fn reload(&self) {
        self.update_each(|map| map.completeness.reload());
    }
}

/// Handing off.
impl Registry {
    /// Lets the node accept the successors that ask for a map which has no other holder.
    ///
    /// The handoff does that too, but begins only after the last write. A successor needs the time before it to load a large map.
    pub(crate) fn admit_successors(&self, node: &mut Node, now: Instant) {
        let claimants = self.discovery.claimants(node, now);
        // A claimant counts as a holder while its predecessor is still listed.
        let is_claimed = |holder| claimants.iter().any(|(name, _)| *name == holder);
        if self.maps.keys().any(|name| self.discovery.holders(name).into_keys().all(is_claimed)) {
            for (name, addr) in claimants {
                node.admit_successors(now);
                if let Some(addr) = addr {
                    node.seek_member(now, &name, addr);
                }
            }
        }
    }

    /// Lets a leave that begins now wait for the maps' broadcasts, and keeps further large values out of them.
    pub(crate) fn await_broadcasts(&mut self, node: &mut Node, now: Instant) {
        self.large_writes.is_leaving = true;
        node.await_in_drain(MAPS, now + BROADCASTS_AWAITED_FOR);
    }

    /// Urges the other holders to fetch all values, while the maps still take writes.
    pub(crate) fn prepare_handoff(&self, now: Instant) {
        self.update_each(|map| map.replication.prepare_handoff(now));
    }

    /// Rejects further writes, and starts the handoff unless it is under way.
    pub(crate) fn start_handoff(&mut self, node: &mut Node, now: Instant) {
        // The handoff alone judges whether values are lost. The other holders can fetch them from the heir.
        node.exempt_from_drain(MAPS);
        self.large_writes.is_leaving = true;
        if !std::mem::replace(&mut self.is_leaving, true) {
            self.update_each(|map| {
                map.is_leaving = true;
                map.replication.start_handoff(now);
            });
        }
    }

    /// Returns whether each map has an heir, or has none in sight.
    ///
    /// A handoff gives the maps ten turns a second, so the caller also notices when a successor has stopped asking.
    pub(crate) fn is_drained(&self, node: &Node, now: Instant) -> bool {
        self.maps.iter().all(|(name, shared)| {
            let expects_successor = self.discovery.expects_successor(node, now, name);
            shared.lock().replication.is_handoff_over(now, expects_successor)
        })
    }

    /// Returns the names of the maps whose values no member that stays has confirmed.
    pub(crate) fn list_without_heir(&self) -> Vec<String> {
        let failed = self.maps.iter().filter(|(_, it)| !it.lock().replication.is_handed_off());
        failed.map(|(name, _)| name.clone()).collect()
    }
}

fn update_completeness(
    map: &mut MapState,
    name: &str,
    discovery: &Discovery,
    seeds: &SeedWait,
    node: &Node,
    now: Instant,
) {
    let MapState { replication, completeness, .. } = map;
    if completeness.is_complete() {
        // The entries of a newcomer that has died must not count as missing after a later `join` either.
        replication.forget_missing_writes();
        return;
    }
    let silent_holders = replication.count_silent();
    completeness.advance(LoadProgress {
        has_answer: discovery.count_answers(name) > silent_holders,
        has_silent_member: discovery.count_awaited(name) + silent_holders > 0,
        has_values: discovery.is_complete(node, now, name)
            && replication.is_loaded()
            && !replication.is_incomplete(),
        needs_seed: seeds.holds_copies_back(),
    });
}
