//! Content of one file in the folder of `--services`. The folder may be the configuration of a Consul agent: what a node
//! cannot do is left out and named, and the rest is used.

use super::announce::check_definition_limits;
use super::check_definition::{CHECK, CheckDefinition};
use super::definition::{Definition, SERVICE};
use super::document::{Item, ItemData};
use super::fields::{DefinitionError, ObjectFields, items_of, plain_name};

const FORM: &str =
    "write {\"service\": {\"name\": \"web\", \"port\": 8080}}, or a list of such as `services`";
/// Settings of Consul's agents that are objects and may have a `name`.
const SETTINGS_WITH_NAMES: [&str; 3] = ["watches", "nodemeta", "configentries"];

/// A check that stands beside the services of a file.
#[derive(Clone, Debug)]
pub(super) struct SeparateCheck {
    /// ID of the check's service. Empty for a check of the node.
    pub(super) service: String,
    /// `None` for an unsupported kind of check. The service's health is then unknown.
    pub(super) definition: Option<CheckDefinition>,
}

/// Definitions of a file.
#[derive(Clone, Debug, Default)]
pub(super) struct DefinitionFile {
    pub(super) services: Vec<Definition>,
    pub(super) checks: Vec<SeparateCheck>,
    /// A line for each service or check that is left out.
    pub(super) left_out: Vec<String>,
    /// Lines about settings that have no effect.
    pub(super) unused: Vec<String>,
}

impl DefinitionFile {
    /// Reads a file with the fields `service`, `services`, `check` and `checks`. `may_run`: its checks may run commands.
    pub(super) fn read(document: Item, may_run: bool) -> Result<Self, String> {
        let ItemData::Object(fields) = document.data else {
            return Err(format!("it defines no service: {FORM}"));
        };
        if fields.is_empty() {
            return Err(format!("it defines no service: {FORM}, or remove the file"));
        }
        let (mut file, mut settings) = (Self::default(), Vec::new());
        for (name, value) in fields {
            match &*plain_name(&name) {
                "service" | "services" => {
                    items_of(value).into_iter().try_for_each(|it| file.add_service(it, may_run))?;
                }
                "check" | "checks" => {
                    items_of(value).into_iter().try_for_each(|it| file.add_check(it, may_run))?;
                }
                plain if is_agent_setting(plain, &value) => settings.push(format!("`{name}`")),
                _ => return Err(value.error(format_args!("`{name}` is no service: {FORM}"))),
            }
        }
        if !settings.is_empty() {
            let settings = settings.join(", ");
            file.unused.push(format!("only services and checks are read, not {settings}"));
        }
        Ok(file)
    }

    fn add_service(&mut self, item: Item, may_run: bool) -> Result<(), String> {
        let mut fields = ObjectFields::of(item.clone(), SERVICE)?;
        // The service itself can be reached without its sidecar.
        for (written, value) in fields.take("connect") {
            self.unused.push(
                value.error(format_args!("`{written}` has no effect: there is no service mesh")),
            );
        }
        match Definition::read(fields, may_run) {
            Ok(service) if self.services.iter().any(|other| other.id == service.id) => {
                let id = service.id;
                return Err(item.error(format_args!(
                    "two services have the ID {id:?}: give each its own `id`"
                )));
            }
            Ok(service) => {
                check_definition_limits(&service).map_err(|reason| item.error(reason))?;
                self.services.push(service);
            }
            Err(DefinitionError::Invalid(reason)) => return Err(reason),
            Err(DefinitionError::Unsupported(reason)) => {
                let name = ObjectFields::of(item, SERVICE)?.text("name")?;
                self.left_out.push(format!("{reason}; the service {name:?} is left out"));
            }
        }
        Ok(())
    }

    fn add_check(&mut self, item: Item, may_run: bool) -> Result<(), String> {
        let mut fields = ObjectFields::of(item, CHECK)?;
        let service = fields.text("serviceid")?;
        let definition = match CheckDefinition::read_separate(fields, may_run) {
            Ok(definition) => Some(definition),
            Err(DefinitionError::Invalid(reason)) => return Err(reason),
            Err(DefinitionError::Unsupported(reason)) => {
                self.left_out.push(match &*service {
                    "" => format!("{reason}; the check is left out"),
                    id => format!("{reason}; the service {id:?} is left out"),
                });
                None
            }
        };
        self.checks.push(SeparateCheck { service, definition });
        Ok(())
    }
}

/// Whether an unknown field can be a setting of Consul's agent. Otherwise it is a mistake, which must not make a service
/// disappear: a misspelt `service`, or a field of a service outside its block.
fn is_agent_setting(plain: &str, value: &Item) -> bool {
    let is_own_field =
        |name: &str| matches!(name, "name" | "id" | "port" | "tags" | "address" | "ttl");
    let looks_like_service = items_of(value.clone()).iter().any(|item| match &item.data {
        ItemData::Object(fields) => fields.iter().any(|(name, _)| plain_name(name) == "name"),
        _ => false,
    });
    SETTINGS_WITH_NAMES.contains(&plain) || !is_own_field(plain) && !looks_like_service
}

#[cfg(test)]
mod tests {
    use super::super::document::Format;
    use super::*;

    fn read(text: &str, format: Format) -> Result<Vec<(String, u16)>, String> {
        let file = DefinitionFile::read(Item::parse(text, format).unwrap(), false)?;
        Ok(file.services.iter().map(|it| (it.id.clone(), it.service().port)).collect())
    }

    #[test]
    fn files_are_read_as_leniently_as_by_consul() {
        let (web, db) = (("web".to_owned(), 80), ("db".to_owned(), 5432));
        for (text, format) in [
            (
                r#"{"service": {"name": "web", "port": 80}, "Service": {"Name": "db", "Port": "5432"}}"#,
                Format::Braces,
            ),
            (
                r#"{"services": [{"name": "web", "port": 80, "meta": [{"a": 1}]}, {"name": "db", "port": 5432}]}"#,
                Format::Braces,
            ),
            (
                "service { name = \"web\", port = 80 }\nservice {\n  name = \"db\"\n  port = 5432\n}",
                Format::Braces,
            ),
            (
                "[[services]]\nname = \"web\"\nport = 80\n[[services]]\nname = \"db\"\nport = 5432",
                Format::Toml,
            ),
        ] {
            assert_eq!(read(text, format), Ok(vec![web.clone(), db.clone()]), "{text}");
        }
    }

    #[test]
    fn errors_name_line_and_field() {
        for (text, error) in [
            ("service {\n  name = \"web\"\n  prot = 80\n}", "line 3: unknown field `prot`"),
            ("service {\n  name = \"web\"\n  port = 80000\n}", "line 3: `port`: 80000"),
            (
                "service { name = \"web\" }\nservice { name = \"web\" }",
                "line 2: two services have the ID",
            ),
            (
                "service {\n  name = \"web\"\n  check {\n    ttl = \"1\"\n  }\n}",
                "line 4: `ttl`: 1 is no time",
            ),
            (
                "service {\n  name = \"web\"\n  check {\n    tcp = \"a\"\n  }\n}",
                "line 3: `a` is no address",
            ),
            ("\ncheck { name = \"disk\", args = [\"true\"] }", "line 2: a check runs a command"),
            ("\nservice { port = 80 }", "line 2: the service's name is empty"),
            ("servcie { name = \"web\" }", "line 1: `servcie` is no service"),
            ("service { name = \"web\" }\nport = 80", "line 2: `port` is no service"),
            ("[]", "it defines no service"),
            ("", "it defines no service"),
        ] {
            let why = read(text, Format::Braces).unwrap_err();
            assert!(why.starts_with(error), "{text}: {why}");
        }
    }
}
