//! Access rules for changes of this node's services and checks.
//!
//! Rules apply to the names of services, but requests name ids, which clients choose freely. Suppose team A has
//! registered `a-web` with the id `web`. If team B registers `b-web` with the same id, that replaces A's service. So a
//! request needs the permission for every service that it touches. The registry stays locked from the check to the
//! change, so the id cannot pass to another team in between.

use kv_catalog::record::NODE_CHECKS_ID;
use kv_common::access::{Access, Denied, Need, Scope};

use super::Registry;
use crate::permit::{ALL_SERVICES, Permit, fold_service_name};
use crate::services::check_definition::CheckDefinition;
use crate::services::definition::Definition;

const ID_IS_TAKEN: &str = "may not use an id that belongs to the node or to a service outside `write_services`: give the \
                           service and its checks other ids";

impl Registry {
    /// Allows a change of the service `id`, and writes it to the audit log. Returns `None` both for an unknown service
    /// and for a service that the client may not see, so that the response does not reveal the service.
    pub(super) fn authorize(
        &self,
        permit: &Permit,
        id: Option<&str>,
    ) -> Result<Option<String>, Denied> {
        let Some(id) = id.filter(|id| self.has_service(id)) else { return Ok(None) };
        let running = self.services.get(id).filter(|_| id != NODE_CHECKS_ID);
        let name = running.map(|running| running.service.name.as_str());
        if name.is_some_and(|name| !permit.may_read_service(name)) {
            permit.record_refusal(name.map(str::as_bytes));
            return Ok(None);
        }
        self.require_service(permit, id)?;
        permit.record_change(name.map(str::as_bytes));
        Ok(Some(id.to_owned()))
    }

    /// Allows a registration, and writes it to the audit log.
    pub(super) fn authorize_definition(
        &self,
        permit: &Permit,
        definition: &Definition,
    ) -> Result<(), Denied> {
        require_name(permit, &definition.name)?;
        self.require_service(permit, &definition.id)
            .map_err(|denied| denied.because(ID_IS_TAKEN))?;
        definition.checks.iter().try_for_each(|check| self.require_check(permit, &check.id))?;
        let replaced = self.services.get(&definition.id).map(|running| &running.service.name);
        for name in
            replaced.filter(|name| **name != definition.name).into_iter().chain([&definition.name])
        {
            permit.record_change(Some(name.as_bytes()));
        }
        Ok(())
    }

    /// Requires the permission for each service that has a check with this id. A second check with the same id would
    /// receive the first one's heartbeats.
    pub(super) fn require_check(&self, permit: &Permit, check: &str) -> Result<(), Denied> {
        let mut owners = self.services.iter().filter(|(_, it)| it.check_tasks.contains_key(check));
        // The node makes checks with these ids itself, and a client's check would hide them in lists.
        let is_reserved = matches!(check, "serfHealth" | "_node_maintenance")
            || check.starts_with("_service_maintenance:");
        let allowed = if is_reserved {
            permit.require_any(ALL_SERVICES)
        } else {
            owners.try_for_each(|(id, _)| self.require_service(permit, id))
        };
        allowed.map_err(|denied| denied.because(ID_IS_TAKEN))
    }

    /// Requires the permission for each name that is defined under `id`. A hidden definition counts, too, because it
    /// comes into use when the other one is removed.
    fn require_service(&self, permit: &Permit, id: &str) -> Result<(), Denied> {
        if id == NODE_CHECKS_ID {
            return permit.require_any(ALL_SERVICES);
        }
        let mut names = self.services.get(id).into_iter().flat_map(|it| it.registration.names());
        names.try_for_each(|name| require_name(permit, name))
    }
}

/// Allows a check that opens connections, and records in the check the token on whose behalf it will run.
pub(super) fn authorize_probe(permit: &Permit, check: &mut CheckDefinition) -> Result<(), Denied> {
    if check.uses_network() && permit.caller.rules().is_some() {
        permit.require(Need::NetworkChecks)?;
        check.token = permit.caller.name().map(str::to_owned);
    }
    Ok(())
}

/// Returns whether a token with this name could register a check that opens connections, for the service that has
/// `service_name`. `None` stands for the node's own checks.
pub(super) fn may_probe(access: &Access, token: &str, service_name: Option<&str>) -> bool {
    let has = |need: Need<'_>| access.name_has(token, &[Need::NetworkChecks, need]);
    match service_name {
        Some(name) => has(Need::Write(Scope::Services, &fold_service_name(name))),
        None => ALL_SERVICES.iter().any(|need| has(*need)),
    }
}

fn require_name(permit: &Permit, name: &str) -> Result<(), Denied> {
    permit.require(Need::Write(Scope::Services, &fold_service_name(name)))
}
