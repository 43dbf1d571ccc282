//! Decides when departed writers move into the [ledger](crate::ledger).
//!
//! The member with the lowest name retires writers. The other members see an unknown checksum in its status, and fetch
//! the new entries like any missing write. No agreement is needed, because a retirement only changes where an entry of
//! the version vector is kept. If both sides of a partition retire writers, their ledgers merge afterwards. If a
//! retired writer writes again, its higher number appears in the short vector.

use std::collections::BTreeMap;

use super::Replica;
use crate::ledger::Ledger;
use crate::origin::Origins;
use crate::store::Now;
use crate::vector::VersionVector;

/// Minimum time between two retirements, and minimum age of a retired writer's last write, in milliseconds.
const RETIRE_AFTER_MS: u64 = 60_000;
/// Minimum number of writers in a retirement. Fewer entries cost less than the fetch that every member must make.
const RETIRED_MIN: usize = 32;

impl Replica {
    /// Retires the departed writers, if that is due and is this node's task.
    pub(super) fn retire_departed(&mut self, now: Now) {
        if now.steady_ms < self.next_retirement_at {
            return;
        }
        self.next_retirement_at = now.steady_ms + RETIRE_AFTER_MS;
        let have_all_answered = self.peers.values().all(|peer| peer.role.is_some());
        if !have_all_answered || !self.has_lowest_name() || self.is_loading() {
            return;
        }
        let departed = self.departed_writers(now);
        // Half of the ledger stays free for the entries of the other side of a partition.
        let has_room = self.store.retired_writers() + departed.len() <= Ledger::MAX / 2;
        if departed.len() >= RETIRED_MIN && has_room {
            self.store.retire(&departed);
        }
    }

    /// Returns the quiet writers, except for the latest incarnation of each live or recently departed member.
    fn departed_writers(&self, now: Now) -> VersionVector {
        let origins = || {
            self.store
                .origins
                .iter()
                .filter(|&(writer, _)| writer != Origins::OWN)
                .map(|(_, known)| known)
        };
        let mut latest: BTreeMap<_, _> =
            self.peers.keys().chain(self.departed.keys()).map(|name| (name, 0)).collect();
        for known in origins() {
            if let Some(generation) = latest.get_mut(&known.origin.name) {
                *generation = known.origin.generation.max(*generation);
            }
        }
        let departed = origins().filter(|known| {
            known.has_unretired_writes()
                && latest.get(&known.origin.name) != Some(&known.origin.generation)
                && !known.recency.has_advanced_within(now.steady_ms, RETIRE_AFTER_MS)
                && u32::try_from(known.received.frontier()).is_ok()
        });
        departed.map(|known| (known.id, known.received.frontier())).collect()
    }

    /// Makes local writes fail while a member that does not know this writer yet has no room for it.
    pub(super) fn check_writer_limit(&mut self) {
        self.store.has_too_many_writers = self.store.origins.len() >= Origins::MAX
            && self.peers.values().any(|peer| peer.acknowledged == 0);
    }
}
