//! Publishes the services of this node to the other nodes.
//!
//! The record of a service has a maximum length, and a failing check may have a long output. If the record would be too
//! long, details are left out, so that others still learn that the service failed.

use std::time::Duration;

use kv_catalog::record::NODE_CHECKS_ID;
use kv_catalog::replication::{RECORD_LEN_MAX, RegisterError};
use kv_catalog::service::OUTPUT_LEN_MAX;
use kv_catalog::{Check, Health, Record, Service};
use rumormill_mio::{Handle, HandleError};
use tokio::sync::oneshot;

use super::definition::Definition;
use super::registration::{MAINTENANCE, Registration};
use crate::node::Command;

fn record_of(service: Service) -> Record {
    if service.id == NODE_CHECKS_ID {
        Record::NodeChecks(service.checks)
    } else {
        Record::Service(service)
    }
}

/// Length of a service's record, in bytes.
fn record_len(service: &Service) -> usize {
    serde_json::to_string(service).map_or(usize::MAX, |text| text.len())
}

/// Checks the limits of a service, and that its record fits whatever the state of its checks. `passing` is the longest
/// state, as `critical` is the default and left out.
pub(super) fn check_limits(service: &Service) -> Result<(), String> {
    let mut longest = without_details(service.clone());
    longest.checks.iter_mut().for_each(|check| check.health = Health::Passing);
    let len = record_len(&longest);
    record_of(longest).check().map_err(|error| error.to_string())?;
    if len > RECORD_LEN_MAX { Err(RegisterError::TooLong { len }.to_string()) } else { Ok(()) }
}

/// Checks the limits of a definition with its checks, before the agent registers it.
pub(super) fn check_definition_limits(definition: &Definition) -> Result<(), String> {
    let (mut service, mut registration) = (definition.service(), Registration::default());
    // The registration drops a check if a later check has the same ID.
    registration.define_by_request(definition.clone(), false);
    for check in registration.checks() {
        service.checks.push(check.check(&check.probe()?, &service.name));
    }
    check_limits(&service)
}

/// Cuts the outputs and notes of the checks so that the record fits.
fn with_short_outputs(mut service: Service) -> Service {
    let mut len_max = OUTPUT_LEN_MAX;
    while record_len(&service) > RECORD_LEN_MAX && len_max > 0 {
        len_max /= 2;
        for text in service.checks.iter_mut().flat_map(|it| [&mut it.output, &mut it.notes]) {
            let end = (0..=len_max.min(text.len())).rfind(|&end| text.is_char_boundary(end));
            text.truncate(end.unwrap_or_default());
        }
    }
    service
}

/// Leaves of each check only its identity and health.
fn without_details(service: Service) -> Service {
    let bare =
        |Check { id, name, kind, health, .. }| Check { id, name, kind, health, ..Check::default() };
    Service { checks: service.checks.into_iter().map(bare).collect(), ..service }
}

/// Keeps only the worst check, for a service that has no room for those of maintenance and of the node.
fn with_worst_check(service: Service) -> Service {
    let worst = service.checks.iter().max_by_key(|check| check.health).cloned();
    Service { checks: worst.into_iter().collect(), ..service }
}

/// Leaves out all that a client can do without.
fn without_metadata(service: Service) -> Service {
    let Service { id, name, address, port, weights, checks, .. } = service;
    Service { id, name, address, port, weights, checks, ..Service::default() }
}

/// Steps that make a record shorter, in the order in which they are taken.
const SHORTENINGS: [fn(Service) -> Service; 3] =
    [without_details, with_worst_check, without_metadata];

/// Sends records to the event loop.
#[derive(Debug)]
pub(super) struct Announcer(pub(super) Handle<Command>);

impl Announcer {
    /// Publishes the present state of a service, with the check for the health of its node.
    ///
    /// # Errors
    ///
    /// Why the service could not be published, in one line. A service that was published before always has room.
    pub(super) async fn announce(
        &self,
        service: &Service,
        node_health: Option<&Check>,
    ) -> Result<(), String> {
        let mut service = service.clone();
        let has_maintenance = service.checks.iter().any(|check| check.kind == MAINTENANCE);
        service.checks.extend(node_health.filter(|_| service.id != NODE_CHECKS_ID).cloned());
        service = with_short_outputs(service);
        // Without those two checks, a service that does not fit is refused.
        let steps = if has_maintenance || node_health.is_some() { SHORTENINGS.len() } else { 1 };
        let mut shortenings = SHORTENINGS[..steps].iter();
        loop {
            let published = self.publish(&service.id, Some(record_of(service.clone()))).await;
            match shortenings.next() {
                Some(shorten) if published.is_err() => service = shorten(service),
                _ => return published,
            }
        }
    }

    /// Has the event loop publish a record under an ID. `None` withdraws it.
    pub(super) async fn publish(&self, id: &str, record: Option<Record>) -> Result<(), String> {
        const PAUSE: Duration = Duration::from_millis(10);
        let (reply, answer) = oneshot::channel();
        let mut command =
            Command::SetService { id: id.to_owned(), service: record.map(Box::new), reply };
        loop {
            command = match self.0.send(command) {
                Ok(()) => break,
                Err(HandleError::Full(command)) => command,
                Err(HandleError::Stopped(_)) => return Err("the node is stopping".to_owned()),
            };
            tokio::time::sleep(PAUSE).await;
        }
        answer.await.unwrap_or_else(|_| Err("the node is stopping".to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use kv_catalog::service::{CHECKS_MAX, META_LEN_MAX};

    use super::*;

    /// A service of the maximum size.
    fn largest() -> Service {
        let check = |id: usize| Check { id: id.to_string(), ..Check::default() };
        let mut web = Service {
            id: "1".to_owned(),
            name: "web".to_owned(),
            meta: (0..20).map(|it| (it.to_string(), "x".repeat(META_LEN_MAX))).collect(),
            checks: (0..CHECKS_MAX).map(check).collect(),
            ..Service::default()
        };
        web.tags = (0..30).map(|_| "y".repeat(100)).collect();
        while check_limits(&web).is_err() {
            web.tags[0].pop().map_or_else(|| drop(web.tags.remove(0)), drop);
        }
        web
    }

    #[test]
    fn accepted_services_can_be_published_in_every_health() {
        let web = largest();
        let outputs =
            ["", "gone", &"ü".repeat(OUTPUT_LEN_MAX / 2), &"\u{1b}".repeat(OUTPUT_LEN_MAX)];
        for health in [Health::Passing, Health::Warning, Health::Critical] {
            for output in outputs {
                let mut now = web.clone();
                for check in &mut now.checks {
                    (check.health, check.output) = (health, output.to_owned());
                }
                let published = with_short_outputs(now);
                assert!(record_len(&published) <= RECORD_LEN_MAX, "{health:?} {output}");
                let received: Service =
                    serde_json::from_str(&serde_json::to_string(&published).unwrap()).unwrap();
                assert_eq!((received.health(), received.check()), (health, Ok(())));
                assert!(received.checks.iter().all(|check| output.starts_with(&check.output)));
            }
        }
    }

    #[test]
    fn services_of_any_size_can_be_put_into_maintenance() {
        let mut web = largest();
        web.checks.iter_mut().for_each(|check| check.health = Health::Passing);
        web.checks.push(Check {
            id: "x".repeat(500),
            output: "new disk".to_owned(),
            ..Check::default()
        });
        assert!(web.check().is_err(), "one check too many");
        let published = SHORTENINGS.iter().fold(web, |web, shorten| shorten(web));
        assert_eq!((published.health(), published.check()), (Health::Critical, Ok(())));
        assert!(record_len(&published) < RECORD_LEN_MAX);
    }
}
