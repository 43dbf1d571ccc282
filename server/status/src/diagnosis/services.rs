//! Notes about failing services and checks.

use std::collections::{BTreeMap, BTreeSet};

use kv_basics::escape::shell_operand;
use kv_catalog::{Check, Health};
use serde::Deserialize;

use super::enumerate;
use super::evidence::Evidence;
use crate::answers::NameView;
use crate::membership::problems::Problem;

/// Maximum number of services whose warnings get a note.
const WARNINGS_MAX: usize = 32;

/// A check that does not pass, with the fields of `/v1/health/state`.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct FailingCheck {
    node: String,
    /// Name of the service, which is empty for a check of the node itself.
    service_name: String,
    status: Health,
    #[serde(default, rename = "Type")]
    kind: String,
}

impl FailingCheck {
    /// Describes a check of a service, or of the node if `service` is empty. Returns `None` if the check passes.
    #[must_use]
    pub fn new(node: &str, service: &str, check: &Check) -> Option<Self> {
        (check.health != Health::Passing).then(|| Self {
            node: node.to_owned(),
            service_name: service.to_owned(),
            status: check.health,
            kind: check.kind.clone(),
        })
    }

    /// Returns whether the check stands for maintenance mode, which an operator has asked for.
    fn is_maintenance(&self) -> bool {
        self.kind == "maintenance"
    }
}

pub(super) fn notes(evidence: &Evidence) -> Vec<Problem> {
    let faults = || evidence.checks.iter().filter(|check| !check.is_maintenance());
    let mut notes = Vec::new();
    let nodes = on_nodes(faults().filter(|check| check.service_name.is_empty()));
    if !nodes.is_empty() {
        let fix = "a critical node check makes all services of that node critical, and the status page shows its output";
        notes.push(Problem::new(format!("a node check does not pass{nodes}"), fix));
    }
    // Names that differ only in case are one service.
    let mut warnings = BTreeMap::<String, Vec<&FailingCheck>>::new();
    for check in faults().filter(|it| it.status == Health::Warning && !it.service_name.is_empty()) {
        warnings.entry(check.service_name.to_ascii_lowercase()).or_default().push(check);
    }
    for service in &evidence.services {
        if let Some(note) = failure_note(service, &evidence.checks) {
            warnings.remove(&service.name.to_ascii_lowercase());
            notes.push(note);
        }
    }
    for (name, checks) in warnings.into_iter().take(WARNINGS_MAX) {
        let what = format!("the service {name} has a warning{}", on_nodes(checks.into_iter()));
        notes.push(Problem::new(what, advise_listing(&name)));
    }
    notes
}

/// Reports a service that has no instances, or critical ones that neither maintenance nor a node's check explains.
fn failure_note(service: &NameView, checks: &[FailingCheck]) -> Option<Problem> {
    let NameView { name, count, healthy, .. } = service;
    if *count == 0 {
        let what = format!("the service {name} has no instance left, because its nodes are dead");
        let fix = "start a dead node again, or register the service at another node";
        return Some(Problem::new(what, fix).into_outage());
    }
    if healthy >= count {
        return None;
    }
    let is_own = |check: &FailingCheck| check.service_name.eq_ignore_ascii_case(name);
    let critical = || checks.iter().filter(|check| check.status == Health::Critical);
    let nodes = on_nodes(critical().filter(|check| is_own(check) && !check.is_maintenance()));
    if *healthy == 0 {
        let what = format!("the service {name} has no healthy instance");
        return Some(Problem::new(what, advise_listing(name)).into_outage());
    }
    // The checks cover only this datacentre, so an instance can fail without a check that shows it.
    let is_explained = critical().any(|check| is_own(check) || check.service_name.is_empty());
    let what = format!(
        "the service {name} is failing{nodes}, with {healthy} of {count} instances healthy"
    );
    (!nodes.is_empty() || !is_explained).then(|| Problem::new(what, advise_listing(name)))
}

fn advise_listing(service: &str) -> String {
    format!("`kv-demo services {}` shows why", shell_operand(service))
}

/// Returns the words " on a and b" for the nodes of these checks, or nothing without checks.
fn on_nodes<'a>(checks: impl Iterator<Item = &'a FailingCheck>) -> String {
    let nodes: BTreeSet<&str> = checks.map(|check| &*check.node).collect();
    let nodes: Vec<&str> = nodes.into_iter().collect();
    if nodes.is_empty() { String::new() } else { format!(" on {}", enumerate(&nodes)) }
}
