//! Requests to `/v1/catalog/register` and `deregister`, which describe machines without a node. No check runs for them:
//! the requests tell the health.

use std::collections::BTreeMap;

use kv_catalog::catalog::{DATACENTER, DATACENTER_DEFAULT};
use kv_catalog::{Check, ExternalNode, Service};
use serde_json::Value;

use super::check_definition::{CHECK, cut_output};
use super::definition::{Definition, SERVICE};
use super::document::Item;
use super::fields::{DefinitionError, ObjectFields, address, exact_text};

/// Fields that Consul computes. Clients send back what they have read.
const COMPUTED: [&str; 7] = [
    "createindex",
    "modifyindex",
    "contenthash",
    "datacenter",
    "node",
    "servicename",
    "servicetags",
];

/// Change of an external node.
#[derive(Debug)]
pub(crate) struct ExternalChange {
    /// Name of the node.
    pub(crate) node: String,
    action: ExternalAction,
}

#[derive(Debug)]
enum ExternalAction {
    Register(Box<ExternalRegistration>),
    RemoveService(String),
    RemoveCheck(String),
    RemoveNode,
}

#[derive(Debug)]
struct ExternalRegistration {
    address: String,
    tagged_addresses: BTreeMap<String, String>,
    meta: BTreeMap<String, String>,
    /// Whether a node that exists keeps its addresses and metadata.
    skips_node_update: bool,
    service: Option<Service>,
    /// Checks, each with the ID of its service, which is empty for a check of the node.
    checks: Vec<(String, Check)>,
}

impl ExternalChange {
    /// Reads a request to `/v1/catalog/register`. `own_datacenter` is that of a request that names none.
    pub(crate) fn read_register(
        value: Value,
        own_datacenter: &str,
    ) -> Result<Self, DefinitionError> {
        let (node, mut fields) = open(value)?;
        // A node's ID follows from its name.
        fields.skip(&["id"]);
        let mut meta = fields.map("nodemeta", exact_text)?;
        let named = fields.text("datacenter")?;
        let datacenter = if named.is_empty() { own_datacenter } else { &named };
        if datacenter != DATACENTER_DEFAULT {
            meta.insert(DATACENTER.to_owned(), datacenter.to_owned());
        }
        let service = fields.take("service").pop().map(|(_, item)| read_service(item));
        let registration = ExternalRegistration {
            address: fields.one("address", address)?,
            tagged_addresses: fields.map("taggedaddresses", exact_text)?,
            meta,
            skips_node_update: fields.flag("skipnodeupdate")?,
            service: service.transpose()?,
            checks: fields.take_checks().into_iter().map(read_check).collect::<Result<_, _>>()?,
        };
        fields
            .end()
            .map(|()| Self { node, action: ExternalAction::Register(Box::new(registration)) })
    }

    /// Reads a request to `/v1/catalog/deregister`.
    pub(crate) fn read_deregister(value: Value) -> Result<Self, DefinitionError> {
        let (node, mut fields) = open(value)?;
        fields.skip(&["address", "datacenter"]);
        let action = match (fields.text("serviceid")?, fields.text("checkid")?) {
            (id, _) if !id.is_empty() => ExternalAction::RemoveService(id),
            (_, id) if !id.is_empty() => ExternalAction::RemoveCheck(id),
            _ => ExternalAction::RemoveNode,
        };
        fields.end().map(|()| Self { node, action })
    }

    /// Returns the node after the change. `None`: it does not exist.
    pub(super) fn apply(
        self,
        before: Option<ExternalNode>,
    ) -> Result<Option<ExternalNode>, String> {
        Ok(match self.action {
            ExternalAction::Register(registration) => Some(registration.apply(self.node, before)?),
            ExternalAction::RemoveNode => None,
            ExternalAction::RemoveService(id) => before.map(|mut node| {
                node.services.retain(|service| service.id != id);
                node
            }),
            ExternalAction::RemoveCheck(id) => before.map(|mut node| {
                remove_check(&mut node, &id);
                node
            }),
        })
    }
}

impl ExternalRegistration {
    fn apply(self, name: String, before: Option<ExternalNode>) -> Result<ExternalNode, String> {
        let Self { address, tagged_addresses, meta, skips_node_update, service, checks } = self;
        let mut node = match before {
            Some(node) if skips_node_update => node,
            before => {
                ExternalNode { name, address, tagged_addresses, meta, ..before.unwrap_or_default() }
            }
        };
        if let Some(service) = service {
            match node.services.iter_mut().find(|known| known.id == service.id) {
                Some(known) => {
                    *known = Service { checks: core::mem::take(&mut known.checks), ..service }
                }
                None => node.services.push(service),
            }
        }
        for (id, check) in checks {
            remove_check(&mut node, &check.id);
            match node.services.iter_mut().find(|service| service.id == id) {
                Some(service) => service.checks.push(check),
                None if id.is_empty() => node.checks.push(check),
                None => {
                    return Err(format!(
                        "Unknown service ID {id:?}: register the service with its check"
                    ));
                }
            }
        }
        Ok(node)
    }
}

fn remove_check(node: &mut ExternalNode, id: &str) {
    let lists = node.services.iter_mut().map(|service| &mut service.checks);
    lists.chain([&mut node.checks]).for_each(|checks| checks.retain(|check| check.id != id));
}

/// Returns the name of the node that a request is about, and the other fields.
fn open(value: Value) -> Result<(String, ObjectFields), String> {
    let mut fields = ObjectFields::of(value.into(), "the request")?;
    // It holds a token.
    fields.skip(&["writerequest"]);
    let node = fields.text("node")?;
    if node.is_empty() { Err("name the machine as `Node`".to_owned()) } else { Ok((node, fields)) }
}

fn read_service(item: Item) -> Result<Service, DefinitionError> {
    let mut fields = ObjectFields::of(item, SERVICE)?;
    fields.skip(&COMPUTED);
    fields.rename("service", "name");
    fields.skip_zero("proxy");
    fields.refuse(&["check", "checks"], "write it beside `Service`, with a `Status`")?;
    Ok(Definition::read(fields, false)?.service())
}

fn read_check(item: Item) -> Result<(String, Check), DefinitionError> {
    let mut fields = ObjectFields::of(item, CHECK)?;
    fields.skip(&COMPUTED);
    // The kind follows from a definition, and there is none.
    fields.skip(&["type"]);
    fields.skip_zero("definition");
    let why = "no node checks this machine. Register the service at /v1/agent/service/register, with its `Address`";
    fields.refuse(&["definition"], why)?;
    let (name, id) = (fields.text("name")?, fields.text("checkid")?);
    let check = Check {
        id: if id.is_empty() { name.clone() } else { id },
        name,
        kind: String::new(),
        health: fields.health("status")?.unwrap_or_default(),
        output: cut_output(&fields.text("output")?),
        notes: cut_output(&fields.text("notes")?),
        interval: fields.duration("interval")?,
        timeout: fields.duration("timeout")?,
    };
    if check.id.is_empty() {
        return Err("the check needs a `CheckID` or a `Name`".to_owned().into());
    }
    let service = fields.text("serviceid")?;
    fields.end().map(|()| (service, check))
}

#[cfg(test)]
mod tests {
    use kv_catalog::Health;
    use serde_json::json;

    use super::*;

    fn register(before: Option<ExternalNode>, request: Value) -> Result<ExternalNode, String> {
        let change =
            ExternalChange::read_register(request, "berlin").map_err(|it| it.to_string())?;
        change.apply(before).map(Option::unwrap)
    }

    #[test]
    fn requests_add_to_a_node_and_take_from_it() {
        // With the empty values that the Go client sends.
        let first = json!({
            "ID": "", "Node": "rds", "Address": "db.example.org", "NodeMeta": {"external-node": "true"},
            "Service": {"ID": "", "Service": "db", "Port": 5432, "Weights": {"Passing": 0, "Warning": 0}, "Tags": null},
            "Check": {
                "Node": "rds", "CheckID": "up", "Status": "passing", "ServiceID": "db", "ExposedPort": 0,
                "Definition": {"Interval": "0s", "HTTP": "", "Header": null},
            },
        });
        let node = register(None, first).unwrap();
        assert_eq!((&*node.meta["dc"], node.services[0].health()), ("berlin", Health::Passing));
        let again = json!({
            "Node": "rds", "SkipNodeUpdate": true, "Service": {"Service": "db", "Port": 1}, "Checks": [{"Name": "disk"}],
        });
        let node = register(Some(node), again).unwrap();
        let db = &node.services[0];
        assert_eq!(
            (&*node.address, db.port, db.checks.len(), node.checks.len()),
            ("db.example.org", 1, 1, 1)
        );
        let without = |request: Value| {
            let after = ExternalChange::read_deregister(request)
                .unwrap()
                .apply(Some(node.clone()))
                .unwrap();
            after.map(|node| (node.services.len(), node.checks.len()))
        };
        assert_eq!(without(json!({"Node": "rds", "ServiceID": "db"})), Some((0, 1)));
        assert_eq!(without(json!({"Node": "rds", "CheckID": "disk"})), Some((1, 0)));
        assert_eq!(without(json!({"Node": "rds", "Datacenter": "berlin"})), None);
    }

    #[test]
    fn what_would_have_no_effect_is_refused_by_name() {
        for (check, words) in [
            (
                json!({"Name": "up", "Definition": {"HTTP": "http://a/"}}),
                "`Definition` is not supported",
            ),
            (json!({"Name": "up", "ServiceID": "db"}), "Unknown service ID"),
            (json!({"Status": "passing"}), "`CheckID`"),
        ] {
            let why =
                register(None, json!({"Node": "rds", "Address": "a", "Check": check})).unwrap_err();
            assert!(why.contains(words), "{why}");
        }
    }
}
