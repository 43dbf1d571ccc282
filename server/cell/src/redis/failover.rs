//! Emulates Redis Sentinel's failover event: when the leader changes, each server publishes `+switch-master` to its own
//! clients.

use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::sync::{Arc, MutexGuard, PoisonError};

use bytes::Bytes;
use tokio::time::sleep;

use super::SharedState;
use super::introspection::{CellView, DEFAULT_MASTER_NAME};

/// Interval between checks for a new leader.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Maximum number of master names that are remembered.
const NAMES_MAX: usize = 64;
/// Maximum length of a master name in bytes.
const NAME_LEN_MAX: usize = 128;

/// The master names that Sentinel clients have queried. An event is published for each name, because a client ignores
/// events for other names.
#[derive(Debug)]
pub(super) struct MasterNames(BTreeSet<Bytes>);

impl Default for MasterNames {
    fn default() -> Self {
        Self(BTreeSet::from([Bytes::from_static(DEFAULT_MASTER_NAME.as_bytes())]))
    }
}

impl MasterNames {
    pub(super) fn insert(&mut self, name: &[u8]) {
        if self.0.len() < NAMES_MAX && name.len() <= NAME_LEN_MAX {
            self.0.insert(Bytes::copy_from_slice(name));
        }
    }
}

impl SharedState {
    pub(super) fn master_names(&self) -> MutexGuard<'_, MasterNames> {
        self.master_names.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Polls the leader's address and publishes each change. Never returns.
pub(super) async fn announce_failovers(shared: Arc<SharedState>) {
    let mut last = None;
    loop {
        sleep(POLL_INTERVAL).await;
        let Ok(view) = CellView::read(&shared).await else { continue };
        shared.is_follower.store(view.is_follower(), Ordering::Relaxed);
        let Some(current) = view.leader_address() else { continue };
        let before = last.replace(current.clone());
        if let Some(before) = before.filter(|before| *before != current) {
            let names = shared.master_names().0.clone();
            let events = names.iter().map(|name| {
                let addresses = format!(" {before} {current}");
                Bytes::from([name, addresses.as_bytes()].concat())
            });
            shared.publish_locally(&Bytes::from_static(b"+switch-master"), events);
        }
    }
}
