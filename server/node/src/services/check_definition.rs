//! Definitions of health checks, in Consul's format.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::http::{HeaderMap, HeaderName, HeaderValue, header};
use kv_catalog::service::OUTPUT_LEN_MAX;
use kv_catalog::{Check, Health};
use kv_common::duration;
use kv_common::guard::TEAM_CHECK;
use kv_config::names;
use kv_status::answers::OPERATOR;
use serde::Serialize;

use super::fields::{DefinitionError, ObjectFields, exact_text, items_of, texts};
use super::probe::{HttpProbe, Probe, ProbeKind, TcpProbe, TlsOptions, Url};

/// Default interval between two checks, and default timeout of a check.
const INTERVAL: Duration = Duration::from_secs(10);
/// Minimum interval and timeout.
const INTERVAL_MIN: Duration = Duration::from_millis(100);
/// Minimum time for which a service is critical before it is removed, as in Consul. A service that starts slowly would be
/// removed before its first success, and most register only once.
pub(super) const REMOVE_AFTER_MIN: Duration = Duration::from_secs(60);
/// Fields of Consul's other kinds of checks.
const OTHER_KINDS: [&str; 7] =
    ["grpc", "h2ping", "udp", "dockercontainerid", "osservice", "aliasservice", "aliasnode"];

/// Name of the object in error messages.
pub(super) const CHECK: &str = "a check";

/// Definition of a check, as written. Exactly one of `ttl`, `tcp`, `http` and `args` is set, and determines the kind.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(crate) struct CheckDefinition {
    pub(super) id: String,
    pub(super) name: String,
    ttl: String,
    tcp: String,
    http: String,
    pub(super) args: Vec<String>,
    method: String,
    header: BTreeMap<String, Vec<String>>,
    body: String,
    disable_redirects: bool,
    tcp_use_tls: bool,
    tls_server_name: String,
    tls_skip_verify: bool,
    interval: String,
    timeout: String,
    status: Option<Health>,
    notes: String,
    output_max_size: usize,
    success_before_passing: u32,
    failures_before_warning: u32,
    failures_before_critical: u32,
    deregister_critical_service_after: String,
    /// Whether `args` may run. No request and no saved definition can set this.
    #[serde(skip)]
    may_run: bool,
    /// Name of the token that has registered the check, if rules restrict that token. The check runs on its behalf.
    #[serde(skip)]
    pub(super) token: Option<String>,
}

impl CheckDefinition {
    /// Reads and validates a check. `may_run` allows a check that runs a command.
    pub(super) fn read(fields: ObjectFields, may_run: bool) -> Result<Self, DefinitionError> {
        let place = fields.error("");
        let check = Self { may_run, ..Self::from_fields(fields)? };
        check.probe().map_err(|reason| place + &reason)?;
        Ok(check)
    }

    /// Reads a check that is defined outside of a service. The ID defaults to the name.
    pub(super) fn read_separate(
        fields: ObjectFields,
        may_run: bool,
    ) -> Result<Self, DefinitionError> {
        let nameless = fields.error("the check needs a `name` or an `id`");
        let mut check = Self::read(fields, may_run)?;
        if check.id.is_empty() {
            check.id.clone_from(&check.name);
        }
        if check.id.is_empty() { Err(nameless.into()) } else { Ok(check) }
    }

    /// Reads the fields, without checking that they fit together.
    pub(super) fn from_fields(mut fields: ObjectFields) -> Result<Self, DefinitionError> {
        fields.refuse(&OTHER_KINDS, "check by `http`, `tcp`, `ttl` or `args`")?;
        // Fields of other kinds of checks. Some clients always send them.
        fields.skip(&["shell", "grpcusetls", "h2pingusetls", "serviceid"]);
        fields.rename("scriptargs", "args");
        let (id, check_id) = (fields.text("id")?, fields.text("checkid")?);
        let check = Self {
            id: if check_id.is_empty() { id } else { check_id },
            name: fields.text("name")?,
            ttl: fields.duration("ttl")?,
            tcp: fields.text("tcp")?,
            http: fields.text("http")?,
            args: fields
                .one("args", |item| items_of(item).into_iter().map(exact_text).collect())?,
            method: fields.text("method")?,
            header: fields.map("header", texts)?,
            body: fields.one("body", exact_text)?,
            disable_redirects: fields.flag("disableredirects")?,
            tcp_use_tls: fields.flag("tcpusetls")?,
            tls_server_name: fields.text("tlsservername")?,
            tls_skip_verify: fields.flag("tlsskipverify")?,
            interval: fields.duration("interval")?,
            timeout: fields.duration("timeout")?,
            status: fields.health("status")?,
            notes: fields.text("notes")?,
            output_max_size: fields.number("outputmaxsize")?,
            success_before_passing: fields.number("successbeforepassing")?,
            failures_before_warning: fields.number("failuresbeforewarning")?,
            failures_before_critical: fields.number("failuresbeforecritical")?,
            deregister_critical_service_after: fields.duration("deregistercriticalserviceafter")?,
            may_run: false,
            token: None,
        };
        fields.end().map(|()| check)
    }

    /// Creates the check with its initial health.
    pub(super) fn check(&self, probe: &Probe, service_name: &str) -> Check {
        let name = match &*self.name {
            "" if service_name.is_empty() => self.id.clone(),
            "" => format!("Service '{service_name}' check"),
            name => name.to_owned(),
        };
        Check {
            id: self.id.clone(),
            name,
            kind: probe.kind.name().to_owned(),
            health: self.status.unwrap_or_default(),
            output: String::new(),
            notes: cut_output(&self.notes),
            interval: self.interval.clone(),
            timeout: self.timeout.clone(),
        }
    }

    /// Cuts an output to the length that the definition allows.
    pub(super) fn cut_output(&self, output: &str) -> String {
        match self.output_max_size {
            len_max @ 1..OUTPUT_LEN_MAX if output.len() > len_max => {
                cut_output(&names::start_of(output.as_bytes(), len_max))
            }
            _ => cut_output(output),
        }
    }

    /// Whether `deregister_critical_service_after` is below [`REMOVE_AFTER_MIN`].
    pub(super) fn removes_too_soon(&self) -> bool {
        nonzero(&self.deregister_critical_service_after)
            .is_some_and(|after| after < REMOVE_AFTER_MIN)
    }

    /// Returns whether the check makes the node open connections.
    pub(super) const fn uses_network(&self) -> bool {
        !self.http.is_empty() || !self.tcp.is_empty()
    }

    /// Schedule and method of the check.
    pub(super) fn probe(&self) -> Result<Probe, String> {
        let kind = match (&*self.tcp, &*self.http, &self.args[..], nonzero(&self.ttl)) {
            ("", "", [], _) if !self.ttl.is_empty() => ProbeKind::Ttl,
            (addr, "", [], None) if !addr.is_empty() => ProbeKind::Tcp(TcpProbe::new(addr, self.tcp_use_tls.then(|| self.tls()))?),
            ("", url, [], None) if !url.is_empty() => ProbeKind::Http(Box::new(self.http_probe()?)),
            // No other place creates this variant, so the node runs no other command, wherever a definition comes from.
            ("", "", [_, ..], None) if self.may_run => ProbeKind::Script(self.args.clone()),
            ("", "", [_, ..], None) => {
                return Err("a check runs a command: define it in a file of --services, and start the node with --script-checks".to_owned());
            }
            _ => return Err("a check needs one of `ttl`, `http`, `tcp` and `args`: say how the service is checked".to_owned()),
        };
        let interval = if matches!(kind, ProbeKind::Ttl) { &self.ttl } else { &self.interval };
        let time = |text: &str| nonzero(text).unwrap_or(INTERVAL).max(INTERVAL_MIN);
        let failures_before_critical = self.failures_before_critical.max(1);
        Ok(Probe {
            kind,
            interval: time(interval),
            timeout: time(&self.timeout),
            successes_before_passing: self.success_before_passing.max(1),
            failures_before_warning: match self.failures_before_warning {
                0 => failures_before_critical,
                count => count,
            },
            failures_before_critical,
            remove_after: nonzero(&self.deregister_critical_service_after)
                .map(|after| after.max(REMOVE_AFTER_MIN)),
        })
    }

    fn tls(&self) -> TlsOptions {
        let server_name = Some(self.tls_server_name.clone()).filter(|name| !name.is_empty());
        TlsOptions { server_name, skips_verify: self.tls_skip_verify }
    }

    fn http_probe(&self) -> Result<HttpProbe, String> {
        let method = if self.method.is_empty() { "GET" } else { &self.method };
        let method = method
            .to_ascii_uppercase()
            .parse()
            .map_err(|_| format!("`{method}` is no method of HTTP"))?;
        let mut headers = HeaderMap::new();
        for (name, values) in &self.header {
            // Whoever writes a whole line as the name has put the value there, which may be a secret.
            let shown = name.split([':', '=', ' ']).next().unwrap_or_default();
            let wrong = || format!("`{shown}` can be no header with these values");
            let name: HeaderName = name.parse().map_err(|_| wrong())?;
            for value in values {
                headers.append(&name, HeaderValue::from_str(value).map_err(|_| wrong())?);
            }
        }
        // The body alone determines its length, as in Go. Otherwise the body could pose as a second request.
        headers.remove(header::CONTENT_LENGTH);
        headers.remove(header::TRANSFER_ENCODING);
        // A check comes from the node's machine, but a remote client may have registered it, and must not operate the node.
        headers.remove(OPERATOR);
        if self.token.is_some() {
            // No second request, which would lack the mark, may follow on the connection.
            headers.remove(header::CONNECTION);
            headers.insert(TEAM_CHECK, HeaderValue::from_static("1"));
        }
        let (url, body, tls) = (Url::parse(&self.http)?, self.body.clone(), self.tls());
        Ok(HttpProbe {
            method,
            url,
            headers,
            body,
            tls,
            follows_redirects: !self.disable_redirects,
        })
    }
}

/// Parses a duration. Go writes an absent duration as `0s`.
fn nonzero(text: &str) -> Option<Duration> {
    duration::parse(text).filter(|time| !time.is_zero())
}

/// Cuts a text to the length that a check's output or notes may have.
pub(super) fn cut_output(text: &str) -> String {
    if text.len() <= OUTPUT_LEN_MAX {
        return text.to_owned();
    }
    let end = (0..=OUTPUT_LEN_MAX - '…'.len_utf8()).rfind(|&end| text.is_char_boundary(end));
    format!("{}…", &text[..end.unwrap_or_default()])
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn read(check: Value) -> Result<CheckDefinition, DefinitionError> {
        CheckDefinition::read(ObjectFields::of(check.into(), CHECK)?, false)
    }

    #[test]
    fn durations_may_be_nanoseconds_and_zero_means_the_default() {
        let check =
            json!({"TCP": "a:1", "Interval": 2_500_000_000_u64, "Timeout": "0s", "TTL": "0s"});
        let check = read(check).unwrap();
        let probe = check.probe().unwrap();
        assert_eq!((probe.interval, probe.timeout), (Duration::from_millis(2_500), INTERVAL));
        assert_eq!(check.check(&probe, "web").interval, "2500ms");
        assert_eq!(read(json!({"TTL": 1e10})).unwrap().ttl, "10s");
    }

    #[test]
    fn a_critical_service_stays_for_a_minute_at_least() {
        for (written, seconds, is_too_soon) in
            [("5s", Some(60), true), ("2m", Some(120), false), ("0s", None, false)]
        {
            let check =
                read(json!({"ttl": "1s", "deregister_critical_service_after": written})).unwrap();
            let after = check.probe().unwrap().remove_after.map(|it| it.as_secs());
            assert_eq!((after, check.removes_too_soon()), (seconds, is_too_soon), "{written}");
        }
    }

    #[test]
    fn errors_name_the_fix() {
        for (check, words) in [
            (json!({"interval": "5s"}), "needs one of"),
            (json!({"ttl": "5s", "tcp": "a:1"}), "needs one of"),
            (json!({"ttl": "5"}), "`ttl`: 5 is no time: write 10s"),
            (json!({"tcp": "localhost"}), "HOST:PORT"),
            (json!({"http": "localhost:8080/health"}), "lacks http:// in front"),
            (json!({"http": "http:///health"}), "http://127.0.0.1:8080/health"),
            (json!({"http": "ftp://localhost/"}), "http://127.0.0.1:8080/health"),
            (json!({"ttl": "1s", "interval": 10}), "`interval`: 10 is no time"),
            (json!({"ttl": "1s", "status": "good"}), "write passing, warning or critical"),
            (
                json!({"ttl": "1s", "TLSSkipVerify": "maybe"}),
                "`TLSSkipVerify`: write true or false",
            ),
            (json!({"GRPC": "localhost:1"}), "`GRPC` is not supported"),
            (json!({"args": ["true"]}), "--script-checks"),
            (json!({"args": ["true"], "may_run": true}), "unknown field `may_run`"),
        ] {
            let why = read(check).unwrap_err().to_string();
            assert!(why.contains(words), "{why}");
        }
    }

    #[test]
    fn outputs_are_cut_to_the_limit_and_to_output_max_size() {
        assert_eq!(cut_output(&"ü".repeat(OUTPUT_LEN_MAX)).len(), OUTPUT_LEN_MAX - 1);
        let check = read(json!({"ttl": "1s", "OutputMaxSize": 4})).unwrap();
        assert_eq!([check.cut_output("well"), check.cut_output("broken")], ["well", "brok…"]);
    }
}
