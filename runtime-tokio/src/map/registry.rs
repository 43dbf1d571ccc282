//! The set of all maps that a member has opened.
//!
//! A map stays open after the application drops its handles. Closing it would lose the writes that have not been
//! replicated yet. For the same reason, a leaving member first *hands off* its maps: it waits until a member that stays
//! has all of their values.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fmt, io};

use rumormill::{Event, Instant, MetaError, Node};
use tokio::sync::Notify;
use tokio::time::timeout;

use super::discovery::Discovery;
use super::error::HandoffError;
use super::replication::{Replication, addressed_map};
use super::service::{MapService, time};
use crate::environment::entropy;
use crate::figures::Figures;
use crate::shared::Shared;
use crate::shared::machines::{MachineKind, MachineTask};
use crate::shared::tags::MapTag;
use crate::sync::lock;

/// Maximum time for which `leave` waits until a member that stays has the maps. With the other steps of `leave`, this
/// fits into the 30 s that Kubernetes grants a pod by default.
const HANDOFF_TIMEOUT: Duration = Duration::from_secs(20);
/// Replaces [`HANDOFF_TIMEOUT`] if no other member answers.
const ISOLATION_TIMEOUT: Duration = Duration::from_secs(5);

/// Handle of all maps of a member.
#[derive(Clone)]
pub(crate) struct Maps {
    shared: Arc<Shared>,
    registry: Arc<Registry>,
}

/// State of all maps, which the member's task drives. It exists from the member's start, because even a member without
/// maps must answer the discovery questions of other members.
#[derive(Default)]
struct Registry {
    state: Mutex<RegistryState>,
    /// Notified after each call of `turn`, and when the member stops.
    progress: Notify,
}

#[derive(Default)]
struct RegistryState {
    discovery: Discovery,
    services: BTreeMap<String, Arc<MapService>>,
    /// Start of the handoff.
    leaving_since: Option<Instant>,
    has_ended: bool,
}

impl MachineTask for Registry {
    fn on_event(&self, node: &mut Node, now: Instant, event: &Event) -> bool {
        let mut state = lock(&self.state);
        let Some(name) = addressed_map(event) else {
            return state.discovery.on_event(node, now, event);
        };
        if let Some(service) = state.services.get(name) {
            service.update(|map| map.replication.on_event(time(now), event));
        }
        true
    }

    fn turn(self: Arc<Self>, node: &mut Node, now: Instant, _: &Arc<Shared>) {
        let RegistryState { discovery, services, .. } = &mut *lock(&self.state);
        discovery.turn(node, now);
        let (changed, time) = (discovery.take_changed(), time(now));
        for (name, service) in services {
            if !changed.contains(name) && !service.lock().replication.is_due(now) {
                continue;
            }
            service.update(|map| {
                if changed.contains(name) {
                    map.replication.set_holders(time, discovery.holders(name));
                }
                map.replication.turn(node, time);
                map.repeat_for_idle_watches();
            });
            service.watches.expire();
        }
        self.progress.notify_waiters();
    }

    fn wake_at(&self) -> Option<Instant> {
        let state = lock(&self.state);
        let maps = state.services.values().map(|service| service.lock().replication.wake_at());
        maps.chain(state.discovery.wake_at()).min()
    }

    fn end(&self) {
        let mut state = lock(&self.state);
        state.has_ended = true;
        state.services.values().for_each(|service| service.update(|map| map.has_ended = true));
        self.progress.notify_waiters();
    }

    fn add_figures(&self, _: Instant, figures: &mut Figures) {
        let state = lock(&self.state);
        state.services.values().for_each(|service| service.read().replication.add_figures(figures));
    }

    fn take_map_tags(&self) -> Option<Vec<MapTag>> {
        lock(&self.state).discovery.take_tags()
    }
}

impl Maps {
    /// Creates an empty set of maps, and registers it with the member's task.
    pub(crate) fn new(shared: &Arc<Shared>) -> Self {
        let registry = Arc::new(Registry::default());
        shared.lock().machines.set_maps(Arc::<Registry>::clone(&registry));
        Self { shared: Arc::clone(shared), registry }
    }

    /// Returns the map with this name once it is loaded. The first call creates the map, from the snapshot if there is
    /// one.
    pub(crate) async fn open(
        &self,
        name: &str,
        snapshot: Option<&[u8]>,
    ) -> io::Result<Arc<MapService>> {
        let service = self.find_or_create(name, snapshot)?;
        if !service.lock().was_loaded {
            self.load(name, &service).await;
        }
        Ok(service)
    }

    fn find_or_create(&self, name: &str, snapshot: Option<&[u8]>) -> io::Result<Arc<MapService>> {
        MachineKind::Map.tag(name)?;
        let find = |state: &RegistryState| match (state.services.get(name), snapshot) {
            (Some(_), Some(_)) => Err(io::Error::new(
                io::ErrorKind::AlreadyExists,
                "the map is already open: restore it before the first call of `map`",
            )),
            (service, _) => Ok(service.cloned()),
        };
        let member = self.shared.lock().node.local().name.clone();
        if let Some(service) = find(&lock(&self.registry.state))? {
            return Ok(service);
        }
        // A large snapshot takes a while, so it is decoded before the node is locked.
        let replication =
            Replication::new((&member, name), time(self.shared.now()), entropy()?, snapshot)
                .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error.to_string()))?;
        self.shared.call(|member, now| {
            let mut state = lock(&self.registry.state);
            if let Some(service) = find(&state)? {
                return Ok(service);
            }
            if state.leaving_since.is_some()
                || state.has_ended
                || !member.node.local().state.is_live()
            {
                return Err(io::Error::other(MetaError::Left));
            }
            state.discovery.add_map(now, name, replication.generation());
            let service = MapService::new(replication);
            state.services.insert(name.to_owned(), Arc::clone(&service));
            drop(state);
            member.machines.read_map_tags();
            Ok(service)
        })
    }

    /// Waits until a map has the values of the other members, or has given up on those that do not answer.
    async fn load(&self, name: &str, service: &MapService) {
        let is_loaded = |state: &RegistryState, node: &Node| {
            state.discovery.is_complete(node, self.shared.now(), name)
                && service.lock().replication.is_loaded()
        };
        self.wait_until(is_loaded).await;
        let unanswered = lock(&self.registry.state).discovery.count_silent(name);
        let mut map = service.lock();
        map.was_loaded = true;
        if map.replication.is_incomplete() {
            tracing::warn!(
                map = name,
                "loading has ended with values missing: the members that had them are gone, or the map is full"
            );
        }
        let members = unanswered + map.replication.count_silent();
        if members > 0 && !map.has_ended {
            tracing::warn!(
                map = name,
                members,
                "some members have not answered: the map may lack their values until they do"
            );
        }
    }

    /// Waits until a condition holds or the member has ended.
    async fn wait_until(&self, holds: impl Fn(&RegistryState, &Node) -> bool) {
        loop {
            let progress = self.registry.progress.notified();
            {
                let (member, state) = (self.shared.lock(), lock(&self.registry.state));
                if state.has_ended || holds(&state, &member.node) {
                    return;
                }
            }
            progress.await;
        }
    }

    /// Waits until all maps have the values of the other members.
    pub(crate) async fn wait_until_loaded(&self) {
        let services = lock(&self.registry.state).services.clone();
        for (name, service) in &services {
            self.load(name, service).await;
        }
    }

    /// Rejects further writes, and starts the handoff unless it is under way. Returns the time of its start.
    fn start_handoff(&self) -> Instant {
        self.shared.call(|_, now| {
            let RegistryState { services, leaving_since, .. } = &mut *lock(&self.registry.state);
            *leaving_since.get_or_insert_with(|| {
                for mut map in services.values().map(|service| service.lock()) {
                    map.is_leaving = true;
                    map.replication.start_handoff(now);
                }
                now
            })
        })
    }

    /// Waits until a member that stays has all values of each map, or until the timeout.
    pub(crate) async fn hand_off(&self, limit: Duration) -> Result<(), HandoffError> {
        self.start_handoff();
        // The check below also covers the timeout, and a member that has stopped.
        let _ = timeout(limit, self.wait_until(|state, _| state.check_handoff().is_ok())).await;
        lock(&self.registry.state).check_handoff()
    }

    /// Like [`hand_off`](Self::hand_off), but waits only while an heir is in sight, and logs a failure.
    pub(crate) async fn hand_off_before_leaving(&self) {
        let since = self.start_handoff();
        // We need no timer, because a handoff gives the maps ten turns a second.
        self.wait_until(|state, _| {
            let waited = self.shared.now().saturating_since(since);
            state.services.iter().all(|(name, service)| {
                let map = &service.lock().replication;
                let is_last = map.is_last_holder() && state.discovery.count_silent(name) == 0;
                let is_alone = map.is_isolated() || map.is_last_holder();
                let limit = if is_alone { ISOLATION_TIMEOUT } else { HANDOFF_TIMEOUT };
                map.is_handed_off() || is_last || waited >= limit
            })
        })
        .await;
        if let Err(error) = lock(&self.registry.state).check_handoff() {
            tracing::warn!("{error}");
        }
    }
}

impl RegistryState {
    fn check_handoff(&self) -> Result<(), HandoffError> {
        let failed =
            self.services.iter().filter(|(_, service)| !service.lock().replication.is_handed_off());
        let maps: Vec<_> = failed.map(|(name, _)| name.clone()).collect();
        if maps.is_empty() { Ok(()) } else { Err(HandoffError { maps }) }
    }
}

impl fmt::Debug for Maps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(lock(&self.registry.state).services.keys()).finish()
    }
}
