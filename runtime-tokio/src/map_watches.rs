//! Keeps the recently dropped watches of each map, so that the application can resume them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use rumormill::Instant;
use rumormill_cluster::MapChanges;

use crate::subscription::Subscriptions;

/// Time for which a dropped watch can be resumed.
const RESUME_WITHIN: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct MapWatches {
    by_map: BTreeMap<String, Arc<Subscriptions<MapChanges>>>,
    swept_at: Option<Instant>,
}

impl MapWatches {
    /// Returns the source of a map's watches, which all handles of the map share.
    pub(crate) fn source_of(&mut self, map: &str) -> Arc<Subscriptions<MapChanges>> {
        let source = self.by_map.entry(map.to_owned());
        Arc::clone(source.or_insert_with(|| Subscriptions::new(RESUME_WITHIN)))
    }

    /// Frees the watches that can no longer be resumed, which would otherwise keep collecting changes.
    pub(crate) fn sweep(&mut self, now: Instant) {
        if self.swept_at.is_none_or(|at| at + RESUME_WITHIN <= now) {
            self.swept_at = Some(now);
            self.by_map.values().for_each(|source| source.expire());
        }
    }
}
