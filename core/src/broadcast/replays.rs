//! Detects *replayed* broadcasts, which are those that were started before this node joined.
//!
//! Members keep recent payloads to repair losses. They cannot distinguish a member that lost a broadcast from one that
//! joined later, so a new member receives old broadcasts too. Suppose that member B restarts:
//!
//! 1. At second 0, A starts its broadcast number 7, and B's first boot receives it.
//! 2. At second 5, B's second boot joins. At second 6, it learns that it lacks number 7, and fetches it from C.
//! 3. The copy carries an age of six seconds, which is the total time that members have held it. B concludes that the
//!    broadcast was started at second 0 or earlier, before B joined. This needs no synchronised clocks.
//! 4. A numbers its broadcasts in ascending order, so B only has to remember the number 7. All lower numbers from that
//!    boot of A are replays too.
//!
//! The age does not include network delays, so it can only be too low. A replay may therefore be taken for a new
//! broadcast, but a new broadcast is never taken for a replay.

use alloc::collections::BTreeMap;
use core::time::Duration;

use super::rumor::{BootKeys, Rumor, RumorId};
use crate::context::Context;
use crate::time::Instant;

/// The time at which this node joined, and the broadcasts that are known to be older.
#[derive(Debug, Default)]
pub(super) struct Replays {
    joined_at: Option<Instant>,
    /// The highest replayed sequence number for each boot of an origin.
    ///
    /// Entries never expire, because the application may ask at any time. The age field saturates at 65 s, so the map
    /// stops growing 65 s after the join.
    highest: BTreeMap<u64, u64>,
}

impl Replays {
    pub(super) const fn has_joined(&self) -> bool {
        self.joined_at.is_some()
    }

    /// Records the time of the first join. Later joins are ignored, because the node is already in the cluster then.
    pub(super) fn on_join(&mut self, now: Instant) {
        self.joined_at.get_or_insert(now);
    }

    /// Returns whether the age of a rumour that has just arrived exceeds the time since this node joined.
    pub(super) fn is_too_old(&self, now: Instant, rumor: &Rumor) -> bool {
        Duration::from_millis(rumor.age_ms.into())
            > now.saturating_since(self.joined_at.unwrap_or(now))
    }

    /// Records a rumour that has just arrived, if its age shows that it was started before this node joined.
    pub(super) fn on_arrival(&mut self, cx: &mut Context, rumor: &Rumor) {
        if !self.is_too_old(cx.now, rumor) {
            return;
        }
        let Some((boot, sequence)) = boot_and_sequence(&rumor.id) else { return };
        cx.stats.rumors_replayed += 1;
        if self.highest.len() < cx.params.members_max || self.highest.contains_key(&boot) {
            let highest = self.highest.entry(boot).or_default();
            *highest = sequence.max(*highest);
        }
    }

    pub(super) fn contains(&self, id: &RumorId) -> bool {
        boot_and_sequence(id).is_some_and(|(boot, sequence)| {
            self.highest.get(&boot).is_some_and(|&highest| sequence <= highest)
        })
    }
}

/// Returns a hash that identifies the origin's boot, and the rumour's sequence number. Returns `None` for a plain
/// memberlist message, which has neither.
fn boot_and_sequence(id: &RumorId) -> Option<(u64, u64)> {
    let RumorId::Numbered { origin, epoch, sequence } = id else { return None };
    Some((BootKeys::new(origin.as_bytes(), *epoch).id().short().0, *sequence))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::{BootEpoch, Channel, NodeName};

    fn rumor(epoch: u32, sequence: u64, age_ms: u16) -> Rumor {
        let origin = NodeName::new("a").unwrap();
        let id = RumorId::Numbered { origin, epoch: BootEpoch(epoch), sequence };
        Rumor { id, age_ms, ..Rumor::sample(Channel(1)) }
    }

    #[test]
    fn a_replay_marks_the_earlier_broadcasts_of_its_boot_and_no_others() {
        let (mut replays, mut cx) = (Replays::default(), Context::sample());
        replays.on_join(cx.now);
        cx.now += Duration::from_secs(1);
        replays.on_join(cx.now);
        for (sequence, age_ms) in [(7, 1_001), (3, 5_000), (8, 1_000)] {
            replays.on_arrival(&mut cx, &rumor(1, sequence, age_ms));
        }
        let ids = [(1, 0), (1, 7), (1, 8), (2, 0)];
        let marks = ids.map(|(epoch, sequence)| replays.contains(&rumor(epoch, sequence, 0).id));
        assert_eq!(marks, [true, true, false, false]);
    }

    #[test]
    fn no_more_boots_are_remembered_than_the_table_holds_members() {
        let (mut replays, mut cx) = (Replays::default(), Context::sample());
        cx.params = cx.params.clone().configure(|config| config.members_max = 4).unwrap();
        (0..10).for_each(|epoch| replays.on_arrival(&mut cx, &rumor(epoch, 0, 1)));
        replays.on_arrival(&mut cx, &rumor(0, 5, 1));
        assert!(replays.highest.len() == 4 && replays.contains(&rumor(0, 5, 0).id));
    }
}
