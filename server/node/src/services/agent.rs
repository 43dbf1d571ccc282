//! The services of this node, with their running checks.

mod permission;

use std::collections::BTreeMap;
use std::future::pending;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use kv_catalog::record::NODE_CHECKS_ID;
use kv_catalog::{Check, ExternalNode, Health, Record, Service};
use rumormill_mio::Handle;
use tokio::runtime;
use tokio::sync::Mutex;
use tokio::task::JoinHandle;

use kv_common::access::{Access, Denied};

use self::permission::{authorize_probe, may_probe};
use super::InitialServices;
use super::announce::{Announcer, check_limits};
use super::check_definition::CheckDefinition;
use super::check_task::{CheckListener, CheckStart, CheckTask, TTL_EXPIRED};
use super::definition::Definition;
use super::external::ExternalChange;
use super::files::{DefinitionFolder, SCAN_INTERVAL};
use super::probe::ProbeKind;
use super::registration::Registration;
use super::saved::{PendingSave, SavedEntry, ServiceWriter, TtlReport};
use crate::node::{Command, wall};
use crate::permit::Permit;

/// Maximum number of threads that resolve host names of checks.
const RESOLVERS_MAX: usize = 4;
/// An unchanged report is saved at most this many times per TTL. After a restart a report may therefore expire early by
/// that fraction of the TTL.
const SAVES_PER_TTL_MAX: u32 = 10;

/// Whether the service or check exists.
pub(crate) type Found = bool;

/// Registers the services of this node, and runs the checks. The name is Consul's. Every error is a single line, and
/// means that nothing has changed. Changes are on disk when a method returns.
#[derive(Clone, Debug)]
pub(crate) struct Agent(Arc<AgentState>);

#[derive(Debug)]
struct AgentState {
    announcer: Announcer,
    /// The tokens on whose behalf checks run.
    access: Access,
    registry: Arc<Mutex<Registry>>,
    /// Persists registrations made by requests. `None`: registrations are lost when the node ends.
    writer: Option<ServiceWriter>,
    /// Runtime of the thread that runs the checks. `None` before the first check.
    runtime: std::sync::Mutex<Option<runtime::Handle>>,
    folder: Option<Arc<Mutex<DefinitionFolder>>>,
    /// Copy of the folder's errors, so that readers need not wait for the disk.
    file_errors: std::sync::Mutex<Vec<String>>,
}

#[derive(Debug, Default)]
struct Registry {
    /// Services by ID. The node's own checks are at [`NODE_CHECKS_ID`].
    services: BTreeMap<String, RunningService>,
    /// External nodes that were registered here, by name.
    external: BTreeMap<String, ExternalNode>,
}

/// A registered service and its running checks.
#[derive(Debug)]
struct RunningService {
    registration: Registration,
    service: Service,
    check_tasks: BTreeMap<String, CheckTask>,
}

impl Registry {
    /// Copy of the state of a service; empty for an unknown service.
    fn registration(&self, id: &str) -> Registration {
        self.services.get(id).map(|it| it.registration.clone()).unwrap_or_default()
    }

    /// Whether a request may name this service. The node itself always exists.
    fn has_service(&self, id: &str) -> bool {
        id == NODE_CHECKS_ID || self.services.contains_key(id)
    }

    /// ID of the service that has a check.
    fn owner_of(&self, check: &str) -> Option<String> {
        let found = self.services.iter().find(|(_, it)| it.check_tasks.contains_key(check));
        found.map(|(id, _)| id.clone())
    }

    /// Check that all services get while the node's own checks do not pass.
    fn node_health(&self) -> Option<Check> {
        Check::of_node_health(&self.services.get(NODE_CHECKS_ID)?.service.checks)
    }
}

// ── Start, and the folder ───────────────────────────────────────────────────────────────────────────

impl Agent {
    /// Starts the agent with the services that the node already has. Later changes are saved in `data_dir`.
    pub(crate) fn start(
        handle: Handle<Command>,
        InitialServices { saved, mut registrations, mut folder }: InitialServices,
        data_dir: Option<PathBuf>,
        access: Access,
    ) -> io::Result<Self> {
        for (id, definition) in folder.iter_mut().flat_map(DefinitionFolder::take_changes) {
            registrations.entry(id).or_default().define_by_file(definition);
        }
        let writer = data_dir.map(|data_dir| ServiceWriter::start(&data_dir, &saved));
        let agent = Self(Arc::new(AgentState {
            announcer: Announcer(handle),
            access,
            registry: Arc::default(),
            writer: writer.transpose()?,
            runtime: std::sync::Mutex::default(),
            file_errors: folder.as_ref().map(DefinitionFolder::errors).unwrap_or_default().into(),
            folder: folder.map(|folder| Arc::new(Mutex::new(folder))),
        }));
        if saved.is_empty() && agent.0.folder.is_none() {
            return Ok(agent);
        }
        let starting = agent.clone();
        // The lock is held until all services are registered: a concurrent request may replace a service, and must come
        // later.
        let mut registry =
            Arc::clone(&agent.0.registry).try_lock_owned().map_err(io::Error::other)?;
        agent.runtime()?.spawn(async move {
            // The node's own checks come first, so that no service is in use for a moment during its maintenance.
            for (id, registration) in registrations {
                let applied = starting.apply(&mut registry, &id, registration).await;
                warn_if_refused(&id, applied);
            }
            for node in saved.into_iter().filter_map(|entry| entry.external) {
                let name = node.name.clone();
                warn_if_refused(
                    &name,
                    starting.set_external(&mut registry, &name, Some(node)).await,
                );
            }
            drop(registry);
            while starting.0.folder.is_some() {
                tokio::time::sleep(SCAN_INTERVAL).await;
                starting.scan_folder(DefinitionFolder::scan).await;
            }
        });
        Ok(agent)
    }

    /// Returns the runtime of the checks, and starts its thread first if there is none.
    fn runtime(&self) -> io::Result<runtime::Handle> {
        let mut known = self.0.runtime.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(runtime) = &*known {
            return Ok(runtime.clone());
        }
        let mut builder = runtime::Builder::new_current_thread();
        let runtime = builder.enable_all().max_blocking_threads(RESOLVERS_MAX).build()?;
        let handle = runtime.handle().clone();
        let wait = move || runtime.block_on(pending::<()>());
        std::thread::Builder::new().name("checks".to_owned()).spawn(wait)?;
        Ok(known.insert(handle).clone())
    }

    /// Starts to read all files of the folder again. The task goes on if the caller drops the returned handle.
    pub(crate) fn start_reload(&self) -> io::Result<JoinHandle<()>> {
        let agent = self.clone();
        Ok(self.runtime()?.spawn(async move { agent.reload().await }))
    }

    async fn reload(&self) {
        if self.0.folder.is_some() {
            self.scan_folder(DefinitionFolder::reload).await;
            tracing::info!("the files of --services were reloaded");
        } else {
            tracing::info!("services: nothing to reload, because the node has no --services");
        }
    }

    /// Registers and removes services according to what `scan` finds.
    async fn scan_folder(&self, scan: fn(&mut DefinitionFolder)) {
        let Some(folder) = &self.0.folder else { return };
        let mut folder = Arc::clone(folder).lock_owned().await;
        // The disk may hang, which must not delay checks.
        let scanned = tokio::task::spawn_blocking(move || {
            scan(&mut folder);
            folder
        });
        let Ok(mut folder) = scanned.await else { return };
        *self.0.file_errors.lock().unwrap_or_else(PoisonError::into_inner) = folder.errors();
        let mut registry = self.0.registry.lock().await;
        for (id, definition) in folder.take_changes() {
            let mut registration = registry.registration(&id);
            registration.define_by_file(definition);
            warn_if_refused(&id, self.apply(&mut registry, &id, registration).await);
        }
    }

    /// Errors of definition files: invalid files whose last valid definitions are still used, and ignored fields.
    pub(crate) fn file_errors(&self) -> Vec<String> {
        self.0.file_errors.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

fn warn_if_refused(id: &str, applied: Result<PendingSave, String>) {
    if let Err(error) = applied {
        tracing::warn!(service = id, "not registered: {error}");
    }
}

// ── Requests ────────────────────────────────────────────────────────────────────────────────────────

/// Reason why a request to change a service is not acknowledged.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ChangeError {
    /// Nothing has changed, for this reason.
    Refused(String),
    /// Nothing has changed, because the client lacks a permission.
    Denied(Denied),
    /// The change is in effect, but the disk has failed with this error.
    Unsaved(String),
}

impl From<String> for ChangeError {
    fn from(reason: String) -> Self {
        Self::Refused(reason)
    }
}

impl From<Denied> for ChangeError {
    fn from(denied: Denied) -> Self {
        Self::Denied(denied)
    }
}

impl Agent {
    /// The node's checks and services, with the latest outputs of all checks.
    pub(crate) async fn services(&self) -> (Vec<Check>, Vec<Service>) {
        let registry = self.0.registry.lock().await;
        let mut all = registry.services.values().map(|it| it.service.clone()).peekable();
        let node = all.next_if(|first| first.id == NODE_CHECKS_ID);
        (node.map(|node| node.checks).unwrap_or_default(), all.collect())
    }

    /// Returns the file that defines a service. `None`: the service does not exist, is hidden from the client, or was
    /// registered over HTTP.
    pub(crate) async fn file_of(&self, permit: &Permit, id: &str) -> Option<PathBuf> {
        let registry = self.0.registry.lock().await;
        let running =
            registry.services.get(id).filter(|it| permit.may_read_service(&it.service.name));
        running?.registration.file().map(PathBuf::from)
    }

    /// Registers or replaces a service. `replaces_checks` removes the service's separate checks.
    pub(crate) async fn register(
        &self,
        permit: &Permit,
        mut definition: Definition,
        replaces_checks: bool,
    ) -> Result<(), ChangeError> {
        definition.checks.iter_mut().try_for_each(|check| authorize_probe(permit, check))?;
        let find = |registry: &Registry| {
            registry.authorize_definition(permit, &definition).map(|()| Some(definition.id.clone()))
        };
        let define =
            |it: &mut Registration| it.define_by_request(definition.clone(), replaces_checks);
        self.change(find, define).await.map(drop)
    }

    /// Deregisters a service.
    pub(crate) async fn deregister(&self, permit: &Permit, id: &str) -> Result<Found, ChangeError> {
        self.change_service(permit, id, Registration::deregister).await
    }

    /// Puts a service, or with [`NODE_CHECKS_ID`] the node, into maintenance for a reason, or back into use without one.
    pub(crate) async fn set_maintenance(
        &self,
        permit: &Permit,
        id: &str,
        reason: Option<String>,
    ) -> Result<Found, ChangeError> {
        self.change_service(permit, id, |it| it.maintenance = reason).await
    }

    /// Adds a check to a service, or with [`NODE_CHECKS_ID`] to the node. A check with the same ID is replaced, also at
    /// another service.
    pub(crate) async fn add_check(
        &self,
        permit: &Permit,
        id: &str,
        mut check: CheckDefinition,
    ) -> Result<Found, ChangeError> {
        authorize_probe(permit, &mut check)?;
        let check_id = check.id.clone();
        let other = self.0.registry.lock().await.owner_of(&check_id).filter(|owner| owner != id);
        let find = |registry: &Registry| {
            registry.require_check(permit, &check_id)?;
            registry.authorize(permit, Some(id))
        };
        let found = self.change(find, |it| it.add_check(check)).await?;
        if let Some(other) = other.filter(|_| found) {
            self.change_service(permit, &other, |it| it.remove_check(&check_id)).await?;
        }
        Ok(found)
    }

    /// Removes a check.
    pub(crate) async fn remove_check(
        &self,
        permit: &Permit,
        check: &str,
    ) -> Result<Found, ChangeError> {
        let find =
            |registry: &Registry| registry.authorize(permit, registry.owner_of(check).as_deref());
        self.change(find, |it| it.remove_check(check)).await
    }

    /// Sets the health of a check as reported over HTTP.
    pub(crate) async fn report(
        &self,
        permit: &Permit,
        check: &str,
        health: Health,
        output: &str,
    ) -> Result<Found, ChangeError> {
        let mut registry = self.0.registry.lock().await;
        let owner = registry.owner_of(check);
        let Some(id) = registry.authorize(permit, owner.as_deref())? else { return Ok(false) };
        let Some(running) = registry.services.get_mut(&id) else { return Ok(false) };
        let Some(task) = running.check_tasks.get(check) else { return Ok(false) };
        task.heartbeat.notify_one();
        let report =
            TtlReport { health, output: task.definition.cut_output(output), at_ms: wall().ms() };
        let last = running.registration.reports.get(check).filter(|last| last.health == health);
        let is_news = last.is_none();
        let is_due = |ttl| last.is_none_or(|last| last.age(report.at_ms) > ttl / SAVES_PER_TTL_MAX);
        let saved = task.ttl.is_some_and(is_due).then(|| {
            running.registration.reports.insert(check.to_owned(), report);
            self.save(&running.registration.to_saved(&id))
        });
        self.set_health(&mut registry, &id, check, health, output).await;
        drop(registry);
        // Heartbeats do not wait for the disk.
        if let Some(saved) = saved.filter(|_| is_news) {
            // A report that is lost only expires early, and the writer has logged the failure.
            let _ = saved.wait().await;
        }
        Ok(true)
    }

    /// Returns whether an external node was registered at this node.
    pub(crate) async fn has_external(&self, name: &str) -> bool {
        self.0.registry.lock().await.external.contains_key(name)
    }

    /// Registers, changes or removes an external node.
    pub(crate) async fn change_external(&self, change: ExternalChange) -> Result<(), ChangeError> {
        let mut registry = self.0.registry.lock().await;
        let name = change.node.clone();
        let node = change.apply(registry.external.get(&name).cloned())?;
        let saved = self.set_external(&mut registry, &name, node).await?;
        drop(registry);
        saved.wait().await.map_err(ChangeError::Unsaved)
    }

    async fn change_service(
        &self,
        permit: &Permit,
        id: &str,
        change: impl FnOnce(&mut Registration),
    ) -> Result<Found, ChangeError> {
        self.change(|registry| registry.authorize(permit, Some(id)), change).await
    }

    /// Changes the service whose ID `find` returns. `find` also checks the permission, while the registry is locked.
    async fn change(
        &self,
        find: impl FnOnce(&Registry) -> Result<Option<String>, Denied>,
        change: impl FnOnce(&mut Registration),
    ) -> Result<Found, ChangeError> {
        let mut registry = self.0.registry.lock().await;
        let Some(id) = find(&registry)? else { return Ok(false) };
        let mut registration = registry.registration(&id);
        change(&mut registration);
        let saved = self.apply(&mut registry, &id, registration).await?;
        // Other requests need not wait for the disk.
        drop(registry);
        saved.wait().await.map_err(ChangeError::Unsaved)?;
        Ok(true)
    }
}

// ── Changes ─────────────────────────────────────────────────────────────────────────────────────────

impl Agent {
    /// Publishes the new state of a service, starts and stops checks, and begins to save the state.
    async fn apply(
        &self,
        registry: &mut Registry,
        id: &str,
        mut registration: Registration,
    ) -> Result<PendingSave, String> {
        let (before, node_health) = (registry.services.get(id), registry.node_health());
        // Many programs register the same service again and again.
        if before.is_some_and(|it| it.registration == registration) {
            // The request may repeat one that the disk has refused. The writer skips a line that its file has already.
            return Ok(self.save(&registration.to_saved(id)));
        }
        let saved = if registration.exists(id) {
            // Another service with the same ID passes on neither its health nor its running checks.
            let before = before.filter(|it| it.registration.is_same_service(&registration));
            let is_same_service = before.is_some();
            let (mut service, starts) = build_service(&registration, before)?;
            check_limits(&service)?;
            service.checks.extend(registration.maintenance_check(id));
            let runtime =
                self.runtime().map_err(|error| format!("checks cannot start ({error})"))?;
            self.0.announcer.announce(&service, node_health.as_ref()).await?;
            let replaced = registry.services.remove(id).filter(|_| is_same_service);
            let mut old_tasks = replaced.map(|it| it.check_tasks).unwrap_or_default();
            let tasks = starts.into_iter().map(|start| {
                let check = start.definition.id.clone();
                // An unchanged check keeps running, so that no timer is reset.
                let old = old_tasks.remove(&check).filter(|old| old.definition == start.definition);
                (check, old.unwrap_or_else(|| self.start_check(&runtime, id, &service.name, start)))
            });
            let check_tasks: BTreeMap<_, _> = tasks.collect();
            registration
                .reports
                .retain(|check, _| check_tasks.get(check).is_some_and(|it| it.ttl.is_some()));
            let saved = self.save(&registration.to_saved(id));
            registry
                .services
                .insert(id.to_owned(), RunningService { registration, service, check_tasks });
            saved
        } else {
            registry.services.remove(id);
            // An error means that the node is stopping, and so withdraws all services.
            let _ = self.0.announcer.publish(id, None).await;
            self.save(&SavedEntry::removal(id))
        };
        self.spread_node_health(registry, node_health).await;
        Ok(saved)
    }

    fn start_check(
        &self,
        runtime: &runtime::Handle,
        id: &str,
        name: &str,
        start: CheckStart,
    ) -> CheckTask {
        let check = start.definition.id.clone();
        if start.definition.removes_too_soon() {
            tracing::warn!(
                service = id,
                check,
                "deregister_critical_service_after is below a minute, and counts as one"
            );
        }
        let token = start.definition.token.clone();
        let service_name = (id != NODE_CHECKS_ID).then(|| name.to_owned());
        start.spawn(
            runtime,
            CheckOwner { agent: self.clone(), service: id.to_owned(), service_name, check, token },
        )
    }

    /// Stores the result of a check, and publishes the service if its health has changed.
    async fn set_health(
        &self,
        registry: &mut Registry,
        id: &str,
        check: &str,
        health: Health,
        output: &str,
    ) {
        let node_health = registry.node_health();
        let Some(RunningService { service, check_tasks, .. }) = registry.services.get_mut(id)
        else {
            return;
        };
        let known = service.checks.iter_mut().find(|it| it.id == check);
        let (Some(known), Some(task)) = (known, check_tasks.get(check)) else { return };
        let is_first = known.output.is_empty();
        let is_changed = core::mem::replace(&mut known.health, health) != health;
        known.output = task.definition.cut_output(output);
        task.health.send_replace(health);
        if is_changed {
            tracing::info!(
                service = id,
                check,
                health = health.name(),
                "health of a service has changed"
            );
        }
        // Outputs are not published while the health stays the same: thousands of checks may have a new output each
        // time.
        if is_changed || is_first {
            self.announce_or_warn(service, node_health.as_ref()).await;
            self.spread_node_health(registry, node_health).await;
        }
    }

    /// Publishes all services again if the node's health differs from `before`.
    async fn spread_node_health(&self, registry: &Registry, before: Option<Check>) {
        let now = registry.node_health();
        if now.as_ref().map(|it| (&it.id, it.health))
            != before.as_ref().map(|it| (&it.id, it.health))
        {
            for running in registry.services.values() {
                self.announce_or_warn(&running.service, now.as_ref()).await;
            }
        }
    }

    async fn announce_or_warn(&self, service: &Service, node_health: Option<&Check>) {
        if let Err(error) = self.0.announcer.announce(service, node_health).await {
            tracing::warn!(
                service = service.id,
                "the health of this service cannot be published: {error}"
            );
        }
    }

    /// Publishes and begins to save an external node. `None` removes the node.
    async fn set_external(
        &self,
        registry: &mut Registry,
        name: &str,
        node: Option<ExternalNode>,
    ) -> Result<PendingSave, String> {
        let id = ExternalNode::id_of(name);
        self.0.announcer.publish(&id, node.clone().map(Record::ExternalNode)).await?;
        match &node {
            Some(node) => registry.external.insert(name.to_owned(), node.clone()),
            None => registry.external.remove(name),
        };
        Ok(self.save(&SavedEntry { external: node, ..SavedEntry::removal(&id) }))
    }

    fn save(&self, entry: &SavedEntry) -> PendingSave {
        self.0.writer.as_ref().map(|writer| writer.save(entry)).unwrap_or_default()
    }
}

/// Creates a service with checks. A check keeps the health from `before`, or else from the saved report.
fn build_service(
    registration: &Registration,
    before: Option<&RunningService>,
) -> Result<(Service, Vec<CheckStart>), String> {
    let mut service = registration.definition().map(Definition::service).unwrap_or_default();
    let mut starts = Vec::new();
    for definition in registration.checks() {
        let (probe, mut report_age) = (definition.probe()?, Duration::ZERO);
        let mut check = definition.check(&probe, &service.name);
        let mut running = before.iter().flat_map(|it| &it.service.checks);
        let report =
            registration.reports.get(&check.id).filter(|_| matches!(probe.kind, ProbeKind::Ttl));
        if let Some(old) = running.find(|old| old.id == check.id && old.kind == check.kind) {
            (check.health, check.output) = (old.health, old.output.clone());
        } else if let Some(report) = report {
            report_age = report.age(wall().ms());
            (check.health, check.output) = if report_age < probe.interval {
                (report.health, report.output.clone())
            } else {
                (Health::Critical, TTL_EXPIRED.to_owned())
            };
        }
        starts.push(CheckStart {
            definition: definition.clone(),
            probe,
            health: check.health,
            report_age,
        });
        service.checks.push(check);
    }
    Ok((service, starts))
}

/// Connects a running check to the agent.
struct CheckOwner {
    agent: Agent,
    service: String,
    /// Name of the service, to which access rules apply. `None` for the node's own checks.
    service_name: Option<String>,
    check: String,
    /// Name of the token on whose behalf the check runs.
    token: Option<String>,
}

impl CheckListener for CheckOwner {
    fn is_permitted(&self) -> bool {
        let access = &self.agent.0.access;
        self.token
            .as_ref()
            .is_none_or(|token| may_probe(access, token, self.service_name.as_deref()))
    }

    async fn on_result(&self, health: Health, output: &str) {
        let mut registry = self.agent.0.registry.lock().await;
        self.agent.set_health(&mut registry, &self.service, &self.check, health, output).await;
    }

    fn on_critical_for_too_long(&self) {
        if self.service == NODE_CHECKS_ID {
            return;
        }
        let (agent, id) = (self.agent.clone(), self.service.clone());
        tracing::warn!(service = id, check = self.check, "removed: it was critical for too long");
        // A separate task, since removing the service stops the task of this check.
        tokio::spawn(async move {
            let find = |registry: &Registry| Ok(registry.has_service(&id).then(|| id.clone()));
            agent.change(find, |it| *it = Registration::default()).await
        });
    }
}
