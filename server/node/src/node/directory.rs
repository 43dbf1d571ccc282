//! The event loop's part in service discovery: replicates service lists, and publishes catalogs for other threads to
//! read without involving the loop.

pub(crate) mod cells;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kv_catalog::record::{EXTERNAL_PREFIX, NODE_CHECKS_ID};
use kv_catalog::replication::{IndexExchange, OutgoingMessage, ServiceLists};
use kv_catalog::{Catalog, CatalogBuilder, Health, Host, Record, Service};
use kv_common::throttle::Throttle;
use kv_config::names;
use kv_config::tag::tags_of;
use kv_status::answers::NameView;
use kv_status::member_role::is_node;
use kv_store::{Completeness, Replica};
use rumormill::{
    Channel, Delivery, Event, EventKind, Instant, Member, MemberState, Node, NodeName, SendError,
};
use tokio::sync::watch;

use self::cells::CellChoice;
use super::host::Time;
use crate::channels::{INDEXES, SERVICES};

/// Timeout for the service lists of other nodes at startup, from the arrival of the store. The other nodes may have
/// just started, too, and nodes of early versions never send any lists.
const LISTS_TIMEOUT_MS: u64 = 3_000;
/// Subsequent timeout for the indexes.
const INDEXES_TIMEOUT_MS: u64 = 500;
/// Interval between two exchanges of indexes: while the node starts, and afterwards.
const START_INTERVAL_MS: u64 = 100;
const EXCHANGE_INTERVAL_MS: u64 = 1_000;

/// Phase of a node's start. No catalog is published before the last phase: programs believe an answer that a service
/// does not exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StartPhase {
    LoadingStore,
    AwaitingLists { until: u64 },
    AwaitingIndexes { until: u64 },
    Serving,
}

/// Services of all nodes, including the local node.
#[derive(Debug)]
pub(crate) struct Directory {
    service_lists: ServiceLists,
    catalog_builder: CatalogBuilder,
    index_exchange: IndexExchange,
    /// Index messages received in this turn, deferred until the catalog is up to date.
    index_messages: Vec<Bytes>,
    /// Time of the next index exchange.
    exchange_at: u64,
    /// The other live nodes, by name as text.
    nodes: BTreeMap<String, NodeName>,
    is_membership_new: bool,
    /// Whether lookups avoid the services of the members that the steady view excludes.
    uses_steady_view: bool,
    is_leaving: bool,
    /// Set if the mode has no channel for messages about services.
    is_silent: bool,
    phase: StartPhase,
    /// Time since which this node has been founding a cluster with other new nodes.
    founding_since: Option<u64>,
    catalog: watch::Sender<Arc<Catalog>>,
    warnings: Throttle,
    /// The cell that this node's programs ask.
    pub(super) cells: Arc<CellChoice>,
}

impl Directory {
    pub(super) fn new(node: &Node, time: Time, seed: u64, uses_steady_view: bool) -> Self {
        let own = names::text(node.local().name);
        let mut service_lists = ServiceLists::new(&own, time.wall_ms, seed);
        service_lists.set_boot_epochs(boot_epochs(node));
        Self {
            service_lists,
            catalog_builder: CatalogBuilder::default(),
            index_exchange: IndexExchange::new(&own),
            index_messages: Vec::new(),
            exchange_at: 0,
            nodes: BTreeMap::new(),
            is_membership_new: true,
            uses_steady_view,
            is_leaving: false,
            is_silent: !node.params().rumor_mode.has_channels(),
            phase: StartPhase::LoadingStore,
            founding_since: None,
            catalog: watch::Sender::default(),
            warnings: Throttle::default(),
            cells: Arc::default(),
        }
    }

    /// Returns whether the catalog has been published, so that lookups get answers.
    pub(super) fn is_serving(&self) -> bool {
        self.phase == StartPhase::Serving
    }

    /// Returns the services whose instances were all on members that are now dead. The catalog no longer has them.
    pub(super) fn lost_services(&self, node: &Node) -> Vec<NameView> {
        let builder = &self.catalog_builder;
        // Names that differ only in case are one service.
        let mut lost = BTreeMap::new();
        for member in node.members().filter(|member| member.state == MemberState::Dead) {
            for Service { name, .. } in builder.announced_by(&names::text(member.name)) {
                if builder.catalog().named(name, Health::Critical).is_empty() {
                    lost.entry(name.to_lowercase()).or_insert_with(|| name.clone());
                }
            }
        }
        let view = |name| NameView { name, count: 0, healthy: 0, tags: Vec::new() };
        lost.into_values().map(view).collect()
    }

    /// Subscribes to the catalog.
    pub(super) fn watch(&self) -> watch::Receiver<Arc<Catalog>> {
        self.catalog.subscribe()
    }

    /// Sets an entry of this node's service list. `None` removes it.
    pub(super) fn set(&mut self, id: &str, record: Option<&Record>) -> Result<(), String> {
        match record.filter(|_| !self.is_leaving) {
            Some(record) => self.register(id, record)?,
            None => drop(self.service_lists.remove(id)),
        }
        // The client's next request must find the change.
        self.update_catalog();
        Ok(())
    }

    fn register(&mut self, id: &str, record: &Record) -> Result<(), String> {
        if self.is_silent {
            return Err(
                "nodes in the modes of the thesis tell of no services: choose another --mode"
                    .to_owned(),
            );
        }
        record.check().map_err(|error| error.to_string())?;
        let record = serde_json::to_string(record).map_err(|error| error.to_string())?;
        self.service_lists.set(id, record).map_err(|error| error.to_string())
    }

    /// Withdraws the services of this node for good.
    pub(super) fn leave(&mut self) {
        self.is_leaving = true;
        for id in self.service_lists.own_ids() {
            self.service_lists.remove(&id);
        }
    }

    pub(super) fn on_event(&mut self, now: Instant, event: &Event) {
        let (payload, by_stream) = match &event.fact {
            EventKind::Rumor { channel: SERVICES, payload, .. } => (payload, false),
            EventKind::Message { channel: SERVICES, payload, delivery, .. } => {
                (payload, *delivery == Delivery::Reliable)
            }
            EventKind::Message { channel: INDEXES, payload, .. } => {
                return self.index_messages.push(payload.clone());
            }
            EventKind::Joined { .. }
            | EventKind::Updated { .. }
            | EventKind::Restarted { .. }
            | EventKind::Failed { .. }
            | EventKind::Left { .. }
            | EventKind::Excluded { .. }
            | EventKind::Readmitted { .. }
            | EventKind::Resync { .. } => {
                self.is_membership_new = true;
                return;
            }
            _ => return,
        };
        if let Err(error) = self.service_lists.receive(steady_ms(now), payload, by_stream) {
            self.warn(&error);
        }
    }

    fn warn(&mut self, error: &dyn core::fmt::Display) {
        if let Some(suppressed) = self.warnings.pass(tokio::time::Instant::now()) {
            tracing::warn!(%error, suppressed, "a message about services was not applied");
        }
    }

    /// `is_loading` is true while the store may lack keys of other nodes, whose services may then be missing too.
    pub(super) fn on_turn(&mut self, node: &mut Node, time: Time, is_loading: bool) {
        let now_ms = steady_ms(time.now);
        if core::mem::take(&mut self.is_membership_new) {
            self.read_members(now_ms, node);
        }
        self.service_lists.tick(now_ms);
        while let Some(message) = self.service_lists.poll() {
            self.send(node, time.now, SERVICES, &message);
        }
        self.update_catalog();
        self.advance_start(time, is_loading);
        for message in self.exchange_indexes(now_ms) {
            self.send(node, time.now, INDEXES, &message);
        }
        self.advance_start(time, is_loading);
        self.update_catalog();
    }

    /// Applies the changes of the service lists, and publishes a changed catalog.
    fn update_catalog(&mut self) {
        for (owner, id) in self.service_lists.take_changes() {
            let change = self.service_lists.change_of(&owner, &id);
            let record = self.service_lists.get(&owner, &id).map(|text| decode(&id, text, change));
            let record = record.and_then(|record| record.map_err(|error| self.warn(&error)).ok());
            self.catalog_builder.set_record(&owner, &id, record);
        }
        self.catalog_builder.publish();
        let latest = self.catalog_builder.catalog();
        if self.phase == StartPhase::Serving
            && self.catalog.borrow().generation != latest.generation
        {
            self.catalog.send_replace(Arc::clone(latest));
        }
    }

    /// Notes whether this node is founding a cluster: it has met another new store, and has found no writes.
    pub(super) fn note_founding(&mut self, now: Instant, replica: &Replica) {
        if self.phase != StartPhase::LoadingStore {
            return;
        }
        let is_new = |(_, it)| matches!(it, Some(Completeness::Fresh | Completeness::Waiting));
        if replica.reported_completeness().any(is_new) {
            self.founding_since.get_or_insert(steady_ms(now));
        }
        self.founding_since.take_if(|_| replica.store().keys() + replica.store().deleted() > 0);
    }

    fn advance_start(&mut self, time: Time, is_loading: bool) {
        let now_ms = steady_ms(time.now);
        let is_alone = self.nodes.is_empty();
        if self.phase == StartPhase::LoadingStore && !is_loading {
            // No node of a new cluster has caught up, so the wait always runs out. The time for which the nodes have waited
            // together for their last seed counts towards it.
            let since = self.founding_since.unwrap_or(now_ms);
            self.phase = StartPhase::AwaitingLists { until: since + LISTS_TIMEOUT_MS };
        }
        if let StartPhase::AwaitingLists { until } = self.phase
            && (is_alone || self.service_lists.has_begun() || now_ms >= until)
        {
            self.service_lists.begin();
            self.phase = StartPhase::AwaitingIndexes { until: now_ms + INDEXES_TIMEOUT_MS };
            self.exchange_at = now_ms;
        }
        if let StartPhase::AwaitingIndexes { until } = self.phase
            && (is_alone || self.index_exchange.has_caught_up() || now_ms >= until)
        {
            self.index_exchange.begin(&mut self.catalog_builder, time.wall_ms);
            self.phase = StartPhase::Serving;
        }
    }

    /// Answers messages about indexes, and starts an exchange if one is due. Returns the messages to send.
    fn exchange_indexes(&mut self, now_ms: u64) -> Vec<OutgoingMessage> {
        let (received, mut outgoing) = (core::mem::take(&mut self.index_messages), Vec::new());
        let is_due = self.exchange_at().is_some_and(|at| now_ms >= at);
        if is_due {
            let is_serving = self.phase == StartPhase::Serving;
            self.exchange_at =
                now_ms + if is_serving { EXCHANGE_INTERVAL_MS } else { START_INTERVAL_MS };
        }
        if !self.service_lists.has_begun() || received.is_empty() && !is_due {
            return outgoing;
        }
        let lists = self.service_lists.state();
        for message in received {
            match self.index_exchange.receive(&message, &mut self.catalog_builder, lists) {
                Ok(answer) => outgoing.extend(answer),
                Err(error) => self.warn(&error),
            }
        }
        if is_due && let Some(to) = self.service_lists.random_member() {
            outgoing.push(self.index_exchange.start(&to, &self.catalog_builder, lists));
        }
        outgoing
    }

    /// Time of the next index exchange, or during startup of the next timeout check. A cluster without services causes
    /// no traffic.
    fn exchange_at(&self) -> Option<u64> {
        let has_work = self.service_lists.has_entries() && !self.nodes.is_empty();
        (has_work || self.phase != StartPhase::Serving).then_some(self.exchange_at)
    }

    fn read_members(&mut self, now_ms: u64, node: &Node) {
        let own = node.local().name;
        let live = || node.members().filter(|member| member.state.is_live());
        // An excluded member stays in the catalog and in replication, because a lookup may find no other instance.
        self.catalog_builder.set_hosts(live().map(|member| Host {
            is_excluded: self.uses_steady_view && node.exclusion(member.name.as_bytes()).is_some(),
            ..host(&member)
        }));
        let nodes = live().filter(|it| is_node(it) && it.name != own && !self.is_silent);
        self.nodes = nodes.map(|it| (names::text(it.name), it.name.clone())).collect();
        self.service_lists.set_members(now_ms, self.nodes.keys().cloned());
        self.service_lists.set_boot_epochs(boot_epochs(node));
    }

    pub(super) fn wake_at(&self) -> Option<Instant> {
        let wake_at = self.service_lists.wake_at().into_iter().chain(self.exchange_at()).min();
        wake_at.map(|at| Instant::ZERO + Duration::from_millis(at))
    }

    /// Sends a message, unless the recipient is gone. Anti-entropy makes up for oversized or lost messages.
    fn send(&self, node: &mut Node, now: Instant, channel: Channel, message: &OutgoingMessage) {
        let OutgoingMessage { to, message, by_stream } = message;
        match to.as_ref().map(|to| self.nodes.get(to)) {
            None => drop(node.broadcast(now, channel, message)),
            Some(None) => {}
            Some(Some(to)) => {
                let delivery = if *by_stream { Delivery::Reliable } else { Delivery::BestEffort };
                let sent = node.send(now, to, channel, message, delivery);
                if matches!(sent, Err(SendError::TooLarge { .. })) && !by_stream {
                    let _ = node.send(now, to, channel, message, Delivery::Reliable);
                }
            }
        }
    }
}

fn steady_ms(now: Instant) -> u64 {
    now.as_micros() / 1_000
}

/// Returns the boot epoch of each member that advertises one, by name as text.
fn boot_epochs(node: &Node) -> BTreeMap<String, u32> {
    let epoch = |member: Member<'_>| Some((names::text(member.name), member.advert?.epoch.0));
    node.members().filter_map(epoch).collect()
}

pub(super) fn host(member: &Member<'_>) -> Host {
    Host::member(&names::text(member.name), member.addr.ip(), tags_of(member))
}

/// Decodes an entry of a service list, possibly from a node of another version.
fn decode(id: &str, text: &str, change: u64) -> Result<Record, String> {
    let record = match id {
        NODE_CHECKS_ID => serde_json::from_str(text).map(Record::NodeChecks),
        _ if id.starts_with(EXTERNAL_PREFIX) => {
            serde_json::from_str(text).map(Record::ExternalNode)
        }
        _ => {
            serde_json::from_str(text).map(|service| Record::Service(Service { change, ..service }))
        }
    };
    let record = record.map_err(|error| error.to_string())?;
    record.check().map_err(|error| error.to_string())?;
    if record.id() == id { Ok(record) } else { Err("the service has two ids".to_owned()) }
}
