//! Checks that each large (*bulk*) broadcast in a simulated scenario either arrives or is reported as missed.
//!
//! A member can detect a missing broadcast only if it has received an earlier one from the same boot of the sender.
//! While faults are active, a payload is therefore *owed* only to such members. If the sender or the receiver crashes,
//! the payload is no longer owed.
//!
//! A payload that is sent after the faults end is owed to all members and must arrive. Reporting it is not enough.

use core::time::Duration;
use std::collections::BTreeSet;

use rumormill_sim::{Chance, Part, ProcessId};

use super::ScenarioRun;
use crate::check::{Breach, Rule};
use crate::scenario::Violation;
use crate::scenario::adversary::Stage;
use crate::scenario::class::Class;
use crate::scenario::listener::{BULK_CHANNEL, long_message};
use crate::scenario::plan::{BULK_WRITERS, draw_burst, draw_uplink};
use crate::scenario::route::Route;

/// Time within which a payload must arrive or be reported. A member stops waiting after 22.5 s without progress.
const SETTLED_WITHIN: Duration = Duration::from_secs(60);

/// A bulk payload that its sender has accepted for delivery through relays.
#[derive(Debug)]
struct Entry {
    number: u64,
    len: usize,
    origin: ProcessId,
    owed_to: BTreeSet<ProcessId>,
}

/// The accepted bulk payloads of the processes that are running.
#[derive(Debug, Default)]
pub(super) struct Ledger(Vec<Entry>);

impl Ledger {
    /// Forgets the payloads that a crashed process sent, and those that were owed to it.
    pub(super) fn forget(&mut self, id: ProcessId) {
        self.0.retain_mut(|entry| {
            entry.owed_to.remove(&id);
            entry.origin != id
        });
    }

    /// Returns the numbers of the payloads that a process is owed and has not received.
    fn lacking(&self, world: &Stage, id: ProcessId) -> Vec<u64> {
        let owed = self.0.iter().filter(|entry| entry.owed_to.contains(&id));
        owed.map(|entry| entry.number).filter(|&number| !has(world, id, number)).collect()
    }
}

fn has(world: &Stage, id: ProcessId, number: u64) -> bool {
    world.app(id).is_some_and(|app| app.bulk.contains_key(&number))
}

/// Returns the number of broadcasts that a process has reported as missed.
///
/// This includes events dropped from a full event queue, because a `Resync` event reports those to the application.
fn reported(world: &Stage, id: ProcessId) -> u64 {
    world.node(id).map_or(0, |node| node.stats().rumors_missed + node.stats().events_dropped)
}

impl ScenarioRun<'_> {
    /// Broadcasts a bulk payload from a process. `len` is capped at the node's maximum broadcast length.
    pub(super) fn broadcast_bulk(&mut self, origin: ProcessId, len: usize) {
        let Some(node) = self.world.node(origin).filter(|_| self.is_responsive(origin)) else {
            return;
        };
        // Only relays promise to report losses. Broadcast trees limit a payload to a quarter of the payload cache, so a
        // higher limit shows that the node uses relays.
        let max = node.broadcast_len_max();
        let is_relayed = max > node.params().payload_cache_bytes_max / 4;
        self.told += 1;
        let (number, len) = (self.told, len.min(max));
        let payload = long_message(number, len);
        let accepted = self.world.call(origin, |ctl, _| {
            ctl.call(|node, now| node.broadcast(now, BULK_CHANNEL, &payload)).is_ok()
        });
        if accepted && is_relayed {
            let earlier = || self.ledger.0.iter().filter(|entry| entry.origin == origin);
            let knows = |&id: &ProcessId| earlier().any(|entry| has(&self.world, id, entry.number));
            let owed_to = self.ids().filter(knows).collect();
            self.ledger.0.push(Entry { number, len, origin, owed_to });
        }
    }

    /// Checks that new bulk payloads reach all members after the faults end, with bandwidth limits in some scenarios.
    ///
    /// The new payloads also let each member detect earlier losses, which it must then repair or report.
    pub(super) fn check_bulk(&mut self) -> Result<(), Violation> {
        if matches!(Route::of(self.scenario), Route::Listed | Route::Mixed) {
            return Ok(());
        }
        let mut rng = Chance::child(!self.scenario.seed, Part::Bulk);
        if self.scenario.faults.has(Class::Bandwidth) {
            self.ids().for_each(|id| self.world.set_bandwidth(id, Some(draw_uplink(&mut rng))));
        }
        let (nodes, first) = (self.scenario.nodes, self.ledger.0.len());
        self.broadcast_in_turn(|| draw_burst(&mut rng, nodes))?;
        let mut healed = Ledger(self.ledger.0.split_off(first));
        for entry in &mut healed.0 {
            entry.owed_to = self.ids().filter(|&id| id != entry.origin).collect();
        }
        self.await_payloads(&healed, |_, _| 0)?;
        self.ids().for_each(|id| self.world.set_bandwidth(id, None));
        let faulty = core::mem::take(&mut self.ledger);
        self.await_payloads(&faulty, reported)
    }

    /// Makes each sender broadcast payloads of the lengths that `draw` returns, waiting while the sender is backlogged.
    fn broadcast_in_turn(&mut self, mut draw: impl FnMut() -> Vec<usize>) -> Result<(), Violation> {
        for writer in self.ids().take(BULK_WRITERS) {
            for len in draw() {
                // A timeout is ignored here. If the backlog never drains, the later check finds payloads missing.
                self.settle(SETTLED_WITHIN, |world| {
                    world.node(writer).is_some_and(|node| !node.is_backlogged())
                })?;
                self.broadcast_bulk(writer, len);
            }
        }
        Ok(())
    }

    /// Waits until each process has the payloads that it is owed, then checks their lengths.
    ///
    /// `excused` returns the number of payloads that a process may still lack.
    fn await_payloads(
        &mut self,
        ledger: &Ledger,
        excused: impl Fn(&Stage, ProcessId) -> u64,
    ) -> Result<(), Violation> {
        let ids: Vec<_> = self.ids().collect();
        let find_debt = |world: &Stage| {
            ids.iter()
                .copied()
                .find(|&id| ledger.lacking(world, id).len() as u64 > excused(world, id))
        };
        self.settle(SETTLED_WITHIN, |world| find_debt(world).is_none())?;
        if let Some(id) = find_debt(&self.world) {
            return Err(Violation::BroadcastsLost {
                bound: SETTLED_WITHIN,
                who: self.world.name(id).to_string(),
                lacking: ledger.lacking(&self.world, id),
                reported: reported(&self.world, id),
            });
        }
        for (process, Entry { number, len, .. }) in
            ids.iter().flat_map(|&id| ledger.0.iter().map(move |entry| (id, entry)))
        {
            let received = self.world.app(process).and_then(|app| app.bulk.get(number));
            if let Some(received) = received.filter(|&received| received != len) {
                let detail = format!("{received} of the {len} bytes of broadcast {number}");
                return Err(
                    Breach { rule: Rule::Garbled, at: self.world.now(), process, detail }.into()
                );
            }
        }
        Ok(())
    }
}
