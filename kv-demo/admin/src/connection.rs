//! The TLS settings, the token and the proxy with which the commands of this process connect to servers.
//!
//! A process runs one command, so the settings hold for the whole process, as the variables do from which they may
//! come. No request of a command can therefore forget TLS and send the token in clear.

mod transport;

use std::io::Write as _;
use std::net::{IpAddr, TcpStream};
use std::sync::OnceLock;

use kv_config::SeedAddr;
use kv_status::port_diagnosis;
use rumormill_lock::Tls;
use rumormill_lock::blocking::Client;
use rumormill_lock::tls::explain_failure;
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{Connector as _, DefaultConnector};
use ureq::{Proxy, ProxyProtocol};
use zeroize::Zeroizing;

use self::transport::TlsConnector;

struct ConnectionSettings {
    tls: Option<Tls>,
    token: Option<Zeroizing<String>>,
}

static SETTINGS: OnceLock<ConnectionSettings> = OnceLock::new();

/// Sets the TLS settings and the token of all clients that this process creates afterwards. Only the first call counts.
pub fn configure(tls: Option<Tls>, token: Option<Zeroizing<String>>) {
    if SETTINGS.get_or_init(|| ConnectionSettings { tls, token }).tls.is_some() {
        port_diagnosis::use_tls(exchange_over_tls);
    }
}

fn tls() -> Option<&'static Tls> {
    SETTINGS.get()?.tls.as_ref()
}

pub(crate) fn uses_tls() -> bool {
    tls().is_some()
}

pub(crate) fn token() -> Option<Zeroizing<String>> {
    SETTINGS.get()?.token.clone()
}

/// Returns the URL of a server's root, which ends in a slash.
pub(crate) fn root_url(addr: &SeedAddr) -> String {
    format!("{}://{addr}/", if uses_tls() { "https" } else { "http" })
}

/// Returns the flag with which another command reaches a server, for messages.
#[must_use]
pub fn http_flag(addr: &SeedAddr) -> String {
    format!("--http {}{addr}", if uses_tls() { "https://" } else { "" })
}

/// Creates a client for the servers of a cell.
///
/// # Panics
///
/// Panics if the list is empty.
#[must_use]
pub fn cell_client(addrs: &[SeedAddr]) -> Client {
    let mut client = Client::new(addrs.iter().map(ToString::to_string));
    if let Some(tls) = tls() {
        client = client.with_tls(tls.clone());
    }
    match token() {
        Some(token) => client.with_token(token.as_str()),
        None => client,
    }
}

/// Returns the proxy of the environment, if requests to this address go through it.
pub(crate) fn proxy_for(addr: &SeedAddr) -> Option<Proxy> {
    // A proxy would take such an address for its own machine, so the command and its token would reach another node.
    if is_this_machine(&addr.host) {
        return None;
    }
    let url = root_url(addr).parse().ok()?;
    // The HTTP client is built without SOCKS, and connects directly instead.
    let is_http =
        |proxy: &Proxy| matches!(proxy.protocol(), ProxyProtocol::Http | ProxyProtocol::Https);
    Proxy::try_from_env().filter(|proxy| is_http(proxy) && !proxy.is_no_proxy(&url))
}

/// Returns whether a host means the machine of whoever connects to it. No name is resolved.
pub(crate) fn is_this_machine(host: &str) -> bool {
    match host.parse().map(|ip: IpAddr| ip.to_canonical()) {
        Ok(ip) => ip.is_loopback() || ip.is_unspecified(),
        Err(_) => host.strip_suffix('.').unwrap_or(host).eq_ignore_ascii_case("localhost"),
    }
}

/// Returns the end of an error message that names the proxy, without its password. It is empty if no proxy is used.
pub(crate) fn proxy_hint(addr: &SeedAddr) -> String {
    proxy_for(addr).map_or_else(String::new, |proxy| {
        format!(
            ". The request used the environment's proxy {}:{}: to connect directly, add {} to NO_PROXY",
            proxy.host(),
            proxy.port(),
            addr.host
        )
    })
}

/// Creates the HTTP client for a node.
pub(crate) fn agent(config: ureq::config::Config) -> ureq::Agent {
    let connector = DefaultConnector::new().chain(TlsConnector(tls()));
    ureq::Agent::with_parts(config, connector, DefaultResolver::default())
}

fn exchange_over_tls(
    host: &str,
    socket: TcpStream,
    request: &[u8],
) -> Result<Vec<u8>, Option<String>> {
    let mut answer = Vec::new();
    let outcome = tls().ok_or(None)?.connect_blocking(host, socket).and_then(|mut stream| {
        stream.write_all(request)?;
        port_diagnosis::read_answer(&mut stream, &mut answer)
    });
    match outcome {
        Err(error) if answer.is_empty() => Err(explain_failure(&error)),
        _ => Ok(answer),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_and_unspecified_hosts_mean_this_machine() {
        let local =
            ["localhost", "LocalHost.", "127.0.0.9", "::1", "::ffff:127.0.0.1", "0.0.0.0", "::"];
        for host in local {
            assert!(is_this_machine(host), "{host}");
        }
        for host in ["192.0.2.1", "2001:db8::1", "localhost.example.org", "db1"] {
            assert!(!is_this_machine(host), "{host}");
        }
    }
}
