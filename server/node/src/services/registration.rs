//! Registered state of a service: definitions, separately registered checks, maintenance, and health reports. Each part
//! changes independently, so that registering the service again loses no other part.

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
        Ok(Self {
            by_request: saved.service.map(read_saved).transpose()?,
            separate_checks: checks.collect::<Result<_, _>>()?,
            maintenance: saved.maintenance,
            reports: saved.reports,
            ..Self::default()
        })
    }

    /// The parts that no file holds.
    pub(super) fn to_saved(&self, id: &str) -> SavedEntry {
        SavedEntry {
            service: self.by_request.as_ref().and_then(|it| serde_json::to_value(it).ok()),
            checks: self
                .separate_checks
                .iter()
                .filter_map(|it| serde_json::to_value(it).ok())
                .collect(),
            maintenance: self.maintenance.clone(),
            reports: self.reports.clone(),
            ..SavedEntry::removal(id)
        }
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
    }

    /// Sets or removes the definition from a file.
    pub(super) fn define_by_file(&mut self, definition: Option<(PathBuf, Definition)>) {
        (self.is_file_later, self.by_file) = (definition.is_some(), definition);
    }

    /// Handles a request to deregister. A file's definition stays if the request's had taken its place.
    pub(super) fn deregister(&mut self) {
        if self.file().is_some() {
            self.by_file = None;
        }
        self.by_request = None;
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
