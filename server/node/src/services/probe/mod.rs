//! Finds the health of a service: by HTTP, by a connection, or by a command.

mod http;
mod tls;
mod url;

use std::io;
use std::process::Command;
use std::time::Duration;

use kv_catalog::Health;
use kv_catalog::service::OUTPUT_LEN_MAX;
use kv_terminal::child::capture_output;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};

pub(super) use http::HttpProbe;
pub(super) use tls::TlsOptions;
pub(super) use url::Url;

/// Schedule and method of a check.
#[derive(Clone, Debug)]
pub(super) struct Probe {
    pub(super) kind: ProbeKind,
    /// Interval between two checks. For [`ProbeKind::Ttl`]: time after which a report expires.
    pub(super) interval: Duration,
    /// Timeout of one check.
    pub(super) timeout: Duration,
    /// Number of consecutive successes after which the service is passing.
    pub(super) successes_before_passing: u32,
    /// Number of consecutive failures after which the service has the status warning.
    pub(super) failures_before_warning: u32,
    /// Number of consecutive failures after which the service is critical.
    pub(super) failures_before_critical: u32,
    /// Time after which a critical service is removed. `None`: never.
    pub(super) remove_after: Option<Duration>,
}

/// Method by which a check finds the health of a service.
#[derive(Clone, Debug)]
pub(super) enum ProbeKind {
    /// The service reports its health over HTTP.
    Ttl,
    /// The service must accept connections.
    Tcp(TcpProbe),
    /// The status of an HTTP response tells the health.
    Http(Box<HttpProbe>),
    /// The exit code of a program with these arguments tells the health.
    Script(Vec<String>),
}

impl ProbeKind {
    /// Name in Consul's API.
    pub(super) const fn name(&self) -> &'static str {
        match self {
            Self::Ttl => "ttl",
            Self::Tcp(_) => "tcp",
            Self::Http(_) => "http",
            Self::Script(_) => "script",
        }
    }
}

/// Connection that a check opens.
#[derive(Clone, Debug)]
pub(super) struct TcpProbe {
    host: String,
    port: u16,
    /// `None`: without a handshake of TLS.
    tls: Option<TlsOptions>,
}

impl TcpProbe {
    /// Creates a probe for `addr`, which has the form `HOST:PORT`. An empty host means `localhost`, as in Go.
    pub(super) fn new(addr: &str, tls: Option<TlsOptions>) -> Result<Self, String> {
        if addr.contains('@') {
            // The address is not quoted, because it may contain a password.
            return Err(
                "a `tcp` check has no user and no password: write `tcp` as HOST:PORT".to_owned()
            );
        }
        let parts = addr.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
        let (host, port) = parts.ok_or_else(|| {
            format!("`{}` is no address: write `tcp` as HOST:PORT", Url::without_secrets(addr))
        })?;
        let host = if host.is_empty() { "localhost" } else { host.trim_matches(['[', ']']) };
        Ok(Self { host: host.to_owned(), port, tls })
    }

    async fn connect(&self) -> Result<(Health, String), String> {
        let stream =
            TcpStream::connect((&*self.host, self.port)).await.map_err(|it| it.to_string())?;
        let addr = stream.peer_addr().map_or_else(|_| self.host.clone(), |addr| addr.to_string());
        if let Some(tls) = &self.tls {
            tls.connect(&self.host, stream).await?;
        }
        Ok((Health::Passing, format!("{addr} accepts connections")))
    }
}

/// Numbers of successes and of failures in a row. One of them is 0.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ResultStreak {
    successes: u32,
    failures: u32,
}

impl ResultStreak {
    /// Counts a result; a warning is a success. Returns the check's health, or `None` if that stays as it is.
    pub(super) fn count(&mut self, result: Health, probe: &Probe) -> Option<Health> {
        if result != Health::Critical {
            *self = Self { successes: self.successes.saturating_add(1), failures: 0 };
            return (self.successes >= probe.successes_before_passing).then_some(result);
        }
        *self = Self { successes: 0, failures: self.failures.saturating_add(1) };
        if self.failures >= probe.failures_before_critical {
            return Some(Health::Critical);
        }
        (self.failures >= probe.failures_before_warning).then_some(Health::Warning)
    }
}

impl Probe {
    /// Runs the check once. Returns its result and output.
    pub(super) async fn run(&self) -> (Health, String) {
        let deadline = Instant::now() + self.timeout;
        let outcome = match &self.kind {
            ProbeKind::Ttl => Ok(Err("the service reports its health itself".to_owned())),
            ProbeKind::Tcp(probe) => timeout_at(deadline, probe.connect()).await,
            ProbeKind::Http(probe) => match timeout_at(deadline, probe.send()).await {
                Ok(Ok(response)) => return probe.judge(response, deadline).await,
                Ok(Err(why)) => Ok(Err(why)),
                Err(elapsed) => Err(elapsed),
            },
            ProbeKind::Script(words) => {
                let outcome = timeout_at(deadline, run_command(words)).await;
                outcome.map(|it| it.map_err(|error| error.to_string()))
            }
        };
        let outcome =
            outcome.unwrap_or_else(|_| Err(format!("no answer within {:?}", self.timeout)));
        outcome.unwrap_or_else(|why| (Health::Critical, why))
    }
}

/// Runs a command. As in Consul and Nagios, exit code 0 is passing and 1 a warning.
async fn run_command(words: &[String]) -> io::Result<(Health, String)> {
    let mut command = Command::new(&words[0]);
    command.args(&words[1..]);
    let (status, output) = capture_output(command, OUTPUT_LEN_MAX as u64).await?;
    let health = match status.code() {
        Some(0) => Health::Passing,
        Some(1) => Health::Warning,
        _ => Health::Critical,
    };
    Ok((health, String::from_utf8_lossy(&output).into_owned()))
}

#[cfg(test)]
mod tests;
