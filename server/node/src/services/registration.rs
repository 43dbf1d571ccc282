//! Registered state of a service: definitions, separately registered checks, maintenance, and health reports. Each part
//! changes independently, so that registering the service again loses no other part.
//!
//! Access rules apply to names, so the parts belong to the service's name and not to its ID. Suppose that the team shop
//! has put `shop-api` with the ID `api` into maintenance, and a file then defines `billing-api` with that ID. The new
//! service starts afresh. Otherwise it would be in a maintenance that billing has not asked for.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use kv_catalog::record::NODE_CHECKS_ID;
use kv_catalog::{Check, Health};

use super::check_definition::{CheckDefinition, cut_output};
use super::definition::{Definition, read_check, read_saved};
use super::fields::DefinitionError;
use super::saved::{SavedEntry, TtlReport};

/// Kind of the checks that mark maintenance.
pub(super) const MAINTENANCE: &str = "maintenance";

/// State of a service. The node's own checks and maintenance are kept as a service with an empty ID.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Registration {
    by_request: Option<Definition>,
    by_file: Option<(PathBuf, Definition)>,
    /// True if the file's definition is later than the request's. The later definition is in use, and hides the earlier
    /// until removed.
    is_file_later: bool,
    /// Name of the service in lower case, which owns the remaining fields.
    name: Option<String>,
    separate_checks: Vec<CheckDefinition>,
    /// Reason for which the service is out of use.
    pub(super) maintenance: Option<String>,
    /// Last saved report of each TTL check, by its ID.
    pub(super) reports: BTreeMap<String, TtlReport>,
}

impl Registration {
    pub(super) fn from_saved(saved: SavedEntry) -> Result<Self, DefinitionError> {
        let checks =
            saved.checks.into_iter().map(|check| read_check(check).map(|(_, check)| check));
        let mut by_request = saved.service.map(read_saved).transpose()?;
        let mut separate_checks: Vec<_> = checks.collect::<Result<_, _>>()?;
        let defined_checks = by_request.iter_mut().flat_map(|definition| &mut definition.checks);
        for check in defined_checks.chain(&mut separate_checks) {
            check.token = saved.check_tokens.get(&check.id).cloned();
        }
        Ok(Self {
            name: saved.name.or_else(|| by_request.as_ref().map(folded_name)),
            by_request,
            separate_checks,
            maintenance: saved.maintenance,
            reports: saved.reports,
            ..Self::default()
        })
    }

    /// The parts that no file holds.
    pub(super) fn to_saved(&self, id: &str) -> SavedEntry {
        let defined_checks = self.by_request.iter().flat_map(|definition| &definition.checks);
        let checks = defined_checks.chain(&self.separate_checks);
        let has_state = !self.separate_checks.is_empty()
            || self.maintenance.is_some()
            || !self.reports.is_empty();
        SavedEntry {
            service: self.by_request.as_ref().and_then(|it| serde_json::to_value(it).ok()),
            checks: self
                .separate_checks
                .iter()
                .filter_map(|it| serde_json::to_value(it).ok())
                .collect(),
            check_tokens: checks
                .filter_map(|it| Some((it.id.clone(), it.token.clone()?)))
                .collect(),
            name: self.name.clone().filter(|_| has_state),
            maintenance: self.maintenance.clone(),
            reports: self.reports.clone(),
            ..SavedEntry::removal(id)
        }
    }

    /// Returns whether both registrations are for a service of the same name.
    pub(super) fn is_same_service(&self, other: &Self) -> bool {
        self.name == other.name
    }

    /// Drops the separate checks, the maintenance and the reports if the definition in use now has another name.
    fn follow_name(&mut self) {
        let Some(name) = self.definition().map(folded_name) else { return };
        if self.name.as_ref().is_some_and(|before| *before != name) {
            self.separate_checks.clear();
            self.maintenance = None;
            self.reports.clear();
        }
        self.name = Some(name);
    }

    /// Definition in use.
    pub(super) fn definition(&self) -> Option<&Definition> {
        let by_file = self.by_file.as_ref().map(|(_, definition)| definition);
        if self.file().is_some() { by_file } else { self.by_request.as_ref() }
    }

    /// Names of the service in the definition in use and in the hidden one.
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        let by_file = self.by_file.iter().map(|(_, definition)| definition);
        self.by_request.iter().chain(by_file).map(|definition| definition.name.as_str())
    }

    /// File of the definition in use. `None` if that comes from a request.
    pub(super) fn file(&self) -> Option<&Path> {
        let is_used = self.is_file_later || self.by_request.is_none();
        self.by_file.as_ref().filter(|_| is_used).map(|(file, _)| &**file)
    }

    /// Whether there is anything to publish under this ID.
    pub(super) fn exists(&self, id: &str) -> bool {
        if id == NODE_CHECKS_ID {
            self.maintenance.is_some() || !self.checks().is_empty()
        } else {
            self.definition().is_some()
        }
    }

    /// Checks of the definition in use, then the separate checks. Of two with the same ID the later is used.
    pub(super) fn checks(&self) -> Vec<&CheckDefinition> {
        let mut checks: Vec<&CheckDefinition> = Vec::new();
        for check in
            self.definition().into_iter().flat_map(|it| &it.checks).chain(&self.separate_checks)
        {
            checks.retain(|earlier| earlier.id != check.id);
            checks.push(check);
        }
        checks
    }

    /// Check that marks maintenance, with Consul's ID and name.
    pub(super) fn maintenance_check(&self, id: &str) -> Option<Check> {
        let reason = cut_output(self.maintenance.as_ref()?);
        let (id, name) = match id {
            NODE_CHECKS_ID => ("_node_maintenance".to_owned(), "Node Maintenance Mode"),
            _ => (format!("_service_maintenance:{id}"), "Service Maintenance Mode"),
        };
        let (name, kind, notes) = (name.to_owned(), MAINTENANCE.to_owned(), reason.clone());
        Some(Check {
            id,
            name,
            kind,
            health: Health::Critical,
            output: reason,
            notes,
            ..Check::default()
        })
    }

    /// Sets the definition from a request. Separate checks stay, unless it has checks with their IDs or `replaces_checks`
    /// is set.
    pub(super) fn define_by_request(&mut self, definition: Definition, replaces_checks: bool) {
        let is_replaced = |old: &CheckDefinition| {
            replaces_checks || definition.checks.iter().any(|new| new.id == old.id)
        };
        self.separate_checks.retain(|check| !is_replaced(check));
        (self.by_request, self.is_file_later) = (Some(definition), false);
        self.follow_name();
    }

    /// Sets or removes the definition from a file.
    ///
    /// A request's definition of another name is dropped. If it stayed hidden, the file's team would need the permission
    /// for both names, and could not even report the health of its own service.
    pub(super) fn define_by_file(&mut self, definition: Option<(PathBuf, Definition)>) {
        if let Some((file, new)) = &definition
            && let Some(old) = self.by_request.take_if(|old| folded_name(old) != folded_name(new))
        {
            let file = file.display();
            tracing::warn!(service = old.name, id = old.id, %file, "removed: a file gives its ID to another service");
        }
        (self.is_file_later, self.by_file) = (definition.is_some(), definition);
        self.follow_name();
    }

    /// Handles a request to deregister. A file's definition stays if the request's had taken its place.
    pub(super) fn deregister(&mut self) {
        if self.file().is_some() {
            self.by_file = None;
        }
        self.by_request = None;
        self.follow_name();
    }

    /// Adds or replaces a separate check.
    pub(super) fn add_check(&mut self, check: CheckDefinition) {
        match self.separate_checks.iter_mut().find(|known| known.id == check.id) {
            Some(known) => *known = check,
            None => self.separate_checks.push(check),
        }
    }

    /// Removes a check from all definitions.
    pub(super) fn remove_check(&mut self, id: &str) {
        let definitions = self.by_request.iter_mut().chain(self.by_file.as_mut().map(|(_, it)| it));
        for checks in definitions.map(|it| &mut it.checks).chain([&mut self.separate_checks]) {
            checks.retain(|check| check.id != id);
        }
    }
}

/// Returns a service's name as the catalog compares it.
fn folded_name(definition: &Definition) -> String {
    definition.name.to_lowercase()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::definition::read_service;
    use super::*;

    fn web(port: u16) -> Definition {
        read_service(
            json!({"name": "web", "port": port, "checks": [{"ttl": "1s"}, {"tcp": "a:1"}]}),
        )
        .unwrap()
    }

    fn ids(registration: &Registration) -> Vec<&str> {
        registration.checks().into_iter().map(|check| &*check.id).collect()
    }

    #[test]
    fn separate_checks_stay_when_the_service_registers_again() {
        let mut it = Registration::default();
        it.define_by_request(web(1), false);
        it.add_check(read_check(json!({"Name": "disk", "TTL": "1m"})).unwrap().1);
        it.remove_check("service:web:1");
        assert_eq!(ids(&it), ["service:web:2", "disk"]);
        assert_eq!(Registration::from_saved(it.to_saved("web")), Ok(it.clone()));
        it.define_by_request(web(2), false);
        assert_eq!(ids(&it), ["service:web:1", "service:web:2", "disk"]);
        it.define_by_request(web(2), true);
        assert_eq!(ids(&it), ["service:web:1", "service:web:2"]);
    }

    #[test]
    fn a_service_of_another_name_inherits_nothing_from_a_request_a_file_or_the_disk() {
        let other = || read_service(json!({"id": "web", "name": "billing"})).unwrap();
        let by_file = |it: &mut Registration| it.define_by_file(Some((PathBuf::new(), other())));
        let by_request = |it: &mut Registration| it.define_by_request(other(), false);
        let definitions: [&dyn Fn(&mut Registration); 2] = [&by_file, &by_request];
        for is_from_file in [false, true] {
            let mut used = Registration::default();
            if is_from_file {
                used.define_by_file(Some((PathBuf::new(), web(1))));
            } else {
                used.define_by_request(web(1), false);
            }
            used.add_check(read_check(json!({"Name": "disk", "TTL": "1m"})).unwrap().1);
            used.maintenance = Some("new disk".to_owned());
            let restarted = Registration::from_saved(used.to_saved("web")).unwrap();
            for before in [used, restarted] {
                for define in definitions {
                    let mut it = before.clone();
                    define(&mut it);
                    assert!(ids(&it).is_empty() && it.maintenance.is_none(), "{it:?}");
                    assert!(!it.is_same_service(&before));
                }
            }
        }
    }

    #[test]
    fn removing_one_of_two_definitions_leaves_the_other() {
        let port = |it: &Registration| it.definition().map(|it| it.service().port);
        let mut it = Registration::default();
        it.define_by_request(web(1), false);
        it.define_by_file(Some((PathBuf::new(), web(2))));
        assert_eq!(port(&it), Some(2));
        it.define_by_file(None);
        assert_eq!(port(&it), Some(1));
        it.define_by_file(Some((PathBuf::new(), web(2))));
        it.define_by_request(web(3), false);
        assert_eq!(port(&it), Some(3));
        it.deregister();
        assert_eq!(port(&it), Some(2));
        it.deregister();
        assert!(!it.exists("web"));
    }
}
