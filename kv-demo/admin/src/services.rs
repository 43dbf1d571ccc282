//! `kv-demo service` and `services`: registers services at a running node, and lists them.

use std::io::{self, Write};
use std::time::Duration;

use kv_basics::duration;
use kv_config::names::start_of;
use kv_config::tag::Tag;
use kv_status::answers::{NameView, ServiceView};
use kv_terminal::program::rename;
use kv_terminal::table::{Column, Sheet, width};
use kv_terminal::terminal::{escape, escape_json};
use serde_json::{Value, json};

use crate::client::{NodeClient, RequestError, encode_path};
use crate::members::{MembersFormat, print_json};

/// Definition of a service from the command line.
#[derive(Clone, Debug, Default)]
pub struct ServiceDefinition {
    /// Name of the service.
    pub name: String,
    /// Id on the node. `None`: the name.
    pub id: Option<String>,
    /// Address, if different from the node's.
    pub address: Option<String>,
    /// Port; 0 if there is none.
    pub port: u16,
    /// Tags, by which clients can filter.
    pub tags: Vec<String>,
    /// Metadata for the clients of the service.
    pub meta: Vec<Tag>,
    /// Health checks.
    pub checks: Vec<HealthCheck>,
    /// Interval of the HTTP and TCP checks.
    pub interval: Duration,
}

/// Health check of a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HealthCheck {
    /// Requests this URL.
    Http(String),
    /// Connects to this address.
    Tcp(String),
    /// Expects the service to report within this time.
    Ttl(Duration),
}

impl core::str::FromStr for HealthCheck {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.starts_with("http://") || text.starts_with("https://") {
            return Ok(Self::Http(text.to_owned()));
        }
        if let Some(ttl) = duration::parse(text).filter(|ttl| !ttl.is_zero()) {
            return Ok(Self::Ttl(ttl));
        }
        let has_port = text.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
        if has_port && !text.contains('/') {
            return Ok(Self::Tcp(text.to_owned()));
        }
        Err("write http://HOST:PORT/PATH, HOST:PORT, or a time such as 30s in which the service reports".to_owned())
    }
}

impl ServiceDefinition {
    /// Id of the service on its node.
    #[must_use]
    pub fn id(&self) -> &str {
        self.id.as_ref().unwrap_or(&self.name)
    }

    fn definition(&self) -> Value {
        let interval = duration::format(self.interval);
        let checks = self.checks.iter().map(|check| match check {
            HealthCheck::Http(url) => json!({"http": url, "interval": interval}),
            HealthCheck::Tcp(addr) => json!({"tcp": addr, "interval": interval}),
            HealthCheck::Ttl(ttl) => json!({"ttl": duration::format(*ttl)}),
        });
        let meta = self.meta.iter().map(|Tag { key, value }| (key.clone(), json!(value)));
        json!({
            "name": self.name,
            "id": self.id(),
            "address": self.address,
            "port": self.port,
            "tags": self.tags,
            "meta": Value::Object(meta.collect()),
            "checks": checks.collect::<Vec<_>>(),
        })
    }
}

/// Registers a service without an expiry.
pub fn register(client: &NodeClient, service: &ServiceDefinition) -> Result<(), RequestError> {
    client.put("v1/agent/service/register", &service.definition())
}

/// Deregisters a service.
pub fn deregister(client: &NodeClient, id: &str) -> Result<(), RequestError> {
    client.put(&format!("v1/agent/service/deregister/{}", encode_path(id)), &Value::Null)
}

/// Prints the result of a change as JSON, such as `{"registered":"web"}`. As text, a change prints nothing.
pub fn print_change(
    change: &str,
    id: &str,
    format: MembersFormat,
    out: &mut impl Write,
) -> io::Result<()> {
    match format {
        MembersFormat::Json => print_json(&json!({change: id}), out),
        MembersFormat::Table => Ok(()),
    }
}

// ── Services that last as long as this process ──────────────────────────────────────────────────────

/// Time without a report from the process until the service is critical. A minute later the node removes the service.
const PROCESS_TTL: Duration = Duration::from_secs(15);
/// Prefix of the process IDs in the output of a service's check.
const PROCESSES: &str = "processes:";
/// Interval at which the process reports.
pub const RENEW_EVERY: Duration = Duration::from_secs(5);

/// Registers a service for some seconds, or renews the registration. To be called every [`RENEW_EVERY`], so
/// that a restarted node learns of the service again.
pub fn renew(client: &NodeClient, service: &ServiceDefinition) -> Result<(), RequestError> {
    let mut definition = service.definition();
    let own = json!({
        "id": process_check(service.id()),
        "name": "its process runs",
        "ttl": duration::format(PROCESS_TTL),
        "status": "passing",
        "deregister_critical_service_after": "1m",
    });
    definition["checks"].as_array_mut().into_iter().for_each(|checks| checks.push(own.clone()));
    client.put("v1/agent/service/register", &definition)?;
    let own = std::process::id();
    let mut processes = other_processes(client, service.id(), own)?;
    processes.push(own);
    report_processes(client, service.id(), &processes)
}

/// Ends the registration that a process has [renewed](renew). The service stays while another process runs it under the
/// same ID, as during a restart without a gap.
pub fn release(client: &NodeClient, id: &str, process: u32) -> Result<(), RequestError> {
    match &other_processes(client, id, process)?[..] {
        [] => deregister(client, id),
        others => report_processes(client, id, others),
    }
}

fn process_check(id: &str) -> String {
    format!("run:{id}")
}

/// Processes beside `own` that run a service. The node forgets them when their reports expire.
fn other_processes(client: &NodeClient, id: &str, own: u32) -> Result<Vec<u32>, RequestError> {
    let checks: Value = serde_json::from_str(&client.text("v1/agent/checks")?).unwrap_or_default();
    let listed =
        checks[process_check(id)]["Output"].as_str().and_then(|it| it.strip_prefix(PROCESSES));
    let all = listed.unwrap_or_default().split_whitespace().filter_map(|it| it.parse().ok());
    Ok(all.filter(|process| *process != own).collect())
}

fn report_processes(client: &NodeClient, id: &str, processes: &[u32]) -> Result<(), RequestError> {
    let output =
        processes.iter().fold(PROCESSES.to_owned(), |text, process| format!("{text} {process}"));
    let path = format!("v1/agent/check/update/{}", encode_path(process_check(id)));
    client.put(&path, &json!({"Status": "passing", "Output": output}))
}

// ── Lists ───────────────────────────────────────────────────────────────────────────────────────────

pub(crate) const SERVICES: [Column; 3] = [
    Column { blanks: 0, ..Column::words("service") },
    Column::new("healthy", 2),
    Column::words("tags").unless(""),
];

/// Maximum number of bytes shown of a check's output, which may be a page of HTML. JSON has all of it.
const OUTPUT_LEN_MAX: usize = 160;

const INSTANCES: [Column; 6] = [
    Column { blanks: 0, ..Column::words("service") },
    Column::words("node"),
    Column::words("address"),
    Column::words("health"),
    Column::words("tags").unless(""),
    Column::words("because").unless(""),
];

/// Prints all services, or the instances of the service `name`.
pub fn print(
    client: &NodeClient,
    name: Option<&str>,
    format: MembersFormat,
    out: &mut impl Write,
) -> Result<(), RequestError> {
    let (text, mut sheet) = if let Some(name) = name {
        let found = client.services(name)?;
        (
            serde_json::to_string_pretty(&found),
            Sheet::new(&INSTANCES, found.iter().map(instance).collect()),
        )
    } else {
        let names = client.service_names()?;
        (
            serde_json::to_string_pretty(&names),
            Sheet::new(&SERVICES, names.iter().map(summary).collect()),
        )
    };
    if format == MembersFormat::Json {
        return Ok(writeln!(out, "{}", escape_json(&text.map_err(io::Error::from)?))?);
    }
    if sheet.rows.is_empty() {
        let which = name.map(|name| format!(" called {}", escape(name))).unwrap_or_default();
        let way = rename("add one with `kv-demo service add NAME --port PORT`");
        return Ok(writeln!(out, "no service{which}: {way}")?);
    }
    sheet.drop_normal();
    Ok(writeln!(out, "{}", sheet.to_text(width()))?)
}

fn instance(it: &ServiceView) -> Vec<String> {
    let port = if it.port == 0 { String::new() } else { format!(":{}", it.port) };
    let is_ipv6 = it.address.contains(':');
    let address = if is_ipv6 { format!("[{}]", it.address) } else { it.address.clone() };
    let first_line = it.output.trim().lines().next().unwrap_or_default();
    vec![
        escape(&it.id).into_owned(),
        escape(&it.node).into_owned(),
        format!("{}{port}", escape(&address)),
        it.health.name().to_owned(),
        escape(&it.tags.join(",")).into_owned(),
        escape(&start_of(first_line.as_bytes(), OUTPUT_LEN_MAX)).into_owned(),
    ]
}

/// Formats the summary of a service as a row.
pub(crate) fn summary(it: &NameView) -> Vec<String> {
    vec![
        escape(&it.name).into_owned(),
        format!("{} of {}", it.healthy, it.count),
        escape(&it.tags.join(",")).into_owned(),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_health_check_is_parsed_by_its_form() {
        let read = |text: &str| text.parse::<HealthCheck>();
        assert_eq!(
            read("http://a:1/health"),
            Ok(HealthCheck::Http("http://a:1/health".to_owned()))
        );
        assert_eq!(read("https://a/"), Ok(HealthCheck::Http("https://a/".to_owned())));
        assert_eq!(read("127.0.0.1:80"), Ok(HealthCheck::Tcp("127.0.0.1:80".to_owned())));
        assert_eq!(read("1m30s"), Ok(HealthCheck::Ttl(Duration::from_secs(90))));
        for wrong in ["", "web", "0s", "ftp://a:1", "a/b:1"] {
            assert!(read(wrong).unwrap_err().contains("http://HOST:PORT/PATH"), "{wrong}");
        }
    }
}
