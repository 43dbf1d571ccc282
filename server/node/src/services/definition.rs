//! Definitions of services, in Consul's format. One reader serves requests and all formats of files.

use std::collections::BTreeMap;

use kv_catalog::{Health, Service, TaggedAddress, Weights};
use serde::Serialize;
use serde_json::Value;

use super::check_definition::{CHECK, CheckDefinition};
use super::document::Item;
use super::fields::{DefinitionError, ObjectFields, address, exact_text, texts};

/// Name of the object in error messages.
pub(super) const SERVICE: &str = "a service";

/// Definition of a service, as written. The default, with an empty ID, stands for the node.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(crate) struct Definition {
    pub(super) id: String,
    pub(super) name: String,
    tags: Vec<String>,
    port: u16,
    address: String,
    tagged_addresses: BTreeMap<String, TaggedAddress>,
    meta: BTreeMap<String, String>,
    weights: Weights,
    enable_tag_override: bool,
    /// Checks, each with its ID.
    pub(super) checks: Vec<CheckDefinition>,
}

/// Reads the body of a request that registers a service.
pub(crate) fn read_service(value: Value) -> Result<Definition, DefinitionError> {
    Definition::read(ObjectFields::of(value.into(), SERVICE)?, false)
}

/// Reads the body of a request that registers a check. Returns it with the ID of its service, which is empty for a check
/// of the node.
pub(crate) fn read_check(value: Value) -> Result<(String, CheckDefinition), DefinitionError> {
    let mut fields = ObjectFields::of(value.into(), CHECK)?;
    Ok((fields.text("serviceid")?, CheckDefinition::read_separate(fields, false)?))
}

/// Reads the body of a request that reports the status and output of a check.
pub(crate) fn read_report(value: Value) -> Result<(Health, String), String> {
    let mut fields = ObjectFields::of(value.into(), "a report")?;
    let health =
        fields.health("status")?.ok_or("write passing, warning or critical as `Status`")?;
    Ok((health, fields.one("output", exact_text)?))
}

/// Reads a definition from `services.json`. The first release accepted any address, so addresses are not validated.
/// That release also saved checks that run commands: such checks are left out.
pub(super) fn read_saved(value: Value) -> Result<Definition, DefinitionError> {
    let mut fields = ObjectFields::of(value.into(), SERVICE)?;
    let address = fields.text("address")?;
    let read = Definition::from_fields(fields, CheckDefinition::from_fields)?;
    let mut definition = Definition { address, ..read };
    for check in definition.checks.extract_if(.., |check| !check.args.is_empty()) {
        tracing::warn!(
            service = definition.id,
            check = check.id,
            "left out: it runs {:?}, and was not defined by a file of --services",
            check.args[0]
        );
    }
    Ok(definition)
}

impl Definition {
    /// Reads and validates a service. `may_run` allows checks that run commands.
    pub(super) fn read(fields: ObjectFields, may_run: bool) -> Result<Self, DefinitionError> {
        Self::from_fields(fields, |check| CheckDefinition::read(check, may_run))
    }

    fn from_fields(
        mut fields: ObjectFields,
        read_check: impl Fn(ObjectFields) -> Result<CheckDefinition, DefinitionError>,
    ) -> Result<Self, DefinitionError> {
        fields.refuse(&["kind", "proxy", "connect"], "there is no service mesh")?;
        fields.refuse(&["socketpath"], "write `address` and `port`")?;
        let nameless = fields.error("the service's name is empty");
        let name = fields.text("name")?;
        let id =
            Some(fields.text("id")?).filter(|id| !id.is_empty()).unwrap_or_else(|| name.clone());
        let mut checks = Vec::new();
        for check in fields.take_checks() {
            let check = ObjectFields::of(check, CHECK)?;
            // Clients send an empty check for none.
            if !check.is_empty() {
                checks.push(read_check(check)?);
            }
        }
        // A check without an ID gets one from its position in the list.
        let is_alone = checks.len() == 1;
        for (number, check) in (1..).zip(&mut checks).filter(|(_, check)| check.id.is_empty()) {
            check.id =
                if is_alone { format!("service:{id}") } else { format!("service:{id}:{number}") };
        }
        let definition = Self {
            id,
            name,
            tags: fields.one("tags", texts)?,
            port: fields.number("port")?,
            address: fields.one("address", address)?,
            tagged_addresses: fields.map("taggedaddresses", tagged_address)?,
            meta: fields.map("meta", exact_text)?,
            weights: fields.one("weights", weights)?,
            enable_tag_override: fields.flag("enabletagoverride")?,
            checks,
        };
        fields.end()?;
        if definition.name.is_empty() { Err(nameless.into()) } else { Ok(definition) }
    }

    /// Creates the service, without checks.
    pub(super) fn service(&self) -> Service {
        Service {
            id: self.id.clone(),
            name: self.name.clone(),
            address: Some(self.address.clone()).filter(|address| !address.is_empty()),
            port: self.port,
            tags: self.tags.clone(),
            meta: self.meta.clone(),
            weights: self.weights,
            tagged_addresses: self.tagged_addresses.clone(),
            enable_tag_override: self.enable_tag_override,
            ..Service::default()
        }
    }
}

fn weights(item: Item) -> Result<Weights, String> {
    let mut fields = ObjectFields::of(item, "weights")?;
    let (has_warning, usual) = (fields.has("warning"), Weights::default());
    let (passing, warning) = (fields.number("passing")?, fields.number("warning")?);
    fields.end().map_err(|error| error.to_string())?;
    // Beside a weight for passing, 0 keeps clients away from a service with a warning. Two zeros are Go's empty value.
    let is_warning_set = warning > 0 || has_warning && passing > 0;
    Ok(Weights {
        passing: if passing > 0 { passing } else { usual.passing },
        warning: if is_warning_set { warning } else { usual.warning },
    })
}

fn tagged_address(item: Item) -> Result<TaggedAddress, String> {
    let mut fields = ObjectFields::of(item, "a tagged address")?;
    let tagged =
        TaggedAddress { address: fields.one("address", address)?, port: fields.number("port")? };
    fields.end().map(|()| tagged).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_spellings_of_clients_files_and_the_disk_are_equal() {
        let by_client = json!({
            "ID": "web-1", "Name": "web", "Port": 8080, "Tags": ["v2"], "EnableTagOverride": true,
            "Meta": {"Some_Key": " x"}, "Weights": {"Passing": 10, "Warning": 0}, "Connect": null,
            "TaggedAddresses": {"wan": {"Address": "192.0.2.1", "Port": 80}}, "Namespace": "default",
            "Check": {
                "HTTP": "https://127.0.0.1:8080/health", "Interval": "5s", "TLSSkipVerify": true,
                "DeregisterCriticalServiceAfter": "1m", "FailuresBeforeWarning": 2, "Notes": "see the wiki",
            },
            "Checks": [{"TTL": ""}],
        });
        let by_file = json!({
            "id": "web-1", "name": "web", "port": "8080", "tags": "v2", "meta": [{"Some_Key": " x"}],
            "weights": {"passing": 10, "warning": 0}, "enable_tag_override": "true", "token": "s3cret",
            "tagged_addresses": [{"wan": [{"address": "192.0.2.1", "port": 80.0}]}],
            "check": [{
                "http": "https://127.0.0.1:8080/health", "interval": "5s", "tls_skip_verify": true,
                "deregister_critical_service_after": "1m", "failures_before_warning": 2, "notes": "see the wiki",
            }],
        });
        let read = read_service(by_client).unwrap();
        assert_eq!(read_service(by_file), Ok(read.clone()));
        assert_eq!(read_saved(serde_json::to_value(&read).unwrap()), Ok(read.clone()));
        let service = read.service();
        assert_eq!((&*service.meta["Some_Key"], service.tagged_addresses["wan"].port), (" x", 80));
        assert_eq!(
            (service.weights, &*read.checks[0].id),
            (Weights { passing: 10, warning: 0 }, "service:web-1")
        );
    }

    #[test]
    fn weights_that_are_not_given_are_one() {
        for (given, passing, warning) in [
            (json!({"Passing": 0, "Warning": 0}), 1, 1),
            (json!({"passing": 5}), 5, 1),
            (json!({"warning": 2}), 1, 2),
        ] {
            let read = read_service(json!({"name": "web", "weights": given})).unwrap();
            assert_eq!(read.weights, Weights { passing, warning });
        }
    }

    #[test]
    fn errors_in_definitions_name_the_fix() {
        for (field, value, words) in [
            ("prot", json!(80), "unknown field `prot`"),
            ("port", json!(70_000), "`port`: 70000 is out of range"),
            ("port", json!("80a"), "`port`: 80a"),
            ("address", json!("10.0.0.5:8080"), "write the port as `port`"),
            ("address", json!("0.0.0.0"), "no client can connect to 0.0.0.0"),
            ("address", json!("::"), "no client can connect to ::"),
            ("TaggedAddresses", json!({"lan": {"Address": "0.0.0.0"}}), "no client can connect"),
            ("tags", json!([{}]), "`tags`: a text"),
            ("Name", json!("db"), "is given twice"),
            ("name", json!(" "), "name is empty"),
            ("connect", json!({"native": true}), "`connect` is not supported"),
            ("Namespace", json!("shop"), "`Namespace` is not supported"),
            ("Checks", json!([{"TTL": "1s"}, {"ScriptArgs": ["true"]}]), "--script-checks"),
        ] {
            let mut definition = json!({"name": "web"});
            definition[field] = value;
            let why = read_service(definition).unwrap_err().to_string();
            assert!(why.contains(words), "{why}");
        }
    }

    #[test]
    fn a_separate_check_is_named_by_id_or_check_id_or_name() {
        for (check, id) in [
            (json!({"Name": "disk", "TTL": "1m"}), "disk"),
            (json!({"Name": "disk", "ID": "a", "TTL": "1m"}), "a"),
            (json!({"Name": "disk", "ID": "a", "CheckID": "a", "TTL": "1m"}), "a"),
        ] {
            assert_eq!(read_check(check).unwrap().1.id, id);
        }
        assert!(read_check(json!({"TTL": "1m"})).unwrap_err().to_string().contains("`name`"));
    }
}
