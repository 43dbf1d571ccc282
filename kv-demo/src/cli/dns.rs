//! Flags for a node's DNS server.

use std::net::SocketAddr;

use clap::Args;
use kv_node::node::{DnsConfig, Domain};

use super::values;

#[derive(Debug, Args)]
pub(crate) struct DnsArgs {
    /// Answer DNS queries for services and nodes on this address, such as 127.0.0.1:8600, UDP and TCP:
    /// web.service.consul, _web._tcp.service.consul, NAME.node.consul, leader.consul
    #[arg(long, value_name = "IP:PORT", value_parser = values::dns_bind, env = "KV_DEMO_DNS")]
    dns: Option<SocketAddr>,
    /// With --dns: domain at the end of all names [default: consul]
    #[arg(long, value_name = "DOMAIN", requires = "dns", env = "KV_DEMO_DNS_DOMAIN")]
    dns_domain: Option<Domain>,
    /// With --dns: time to live of answers in seconds [default: 0]
    #[arg(long, value_name = "SECONDS", requires = "dns", value_parser = values::seconds, env = "KV_DEMO_DNS_TTL")]
    dns_ttl: Option<u32>,
    /// With --dns: DNS server to which queries for all other names are forwarded; refused without it
    #[arg(long, value_name = "IP:PORT", requires = "dns", value_parser = values::dns_addr, env = "KV_DEMO_DNS_FORWARD")]
    dns_forward: Option<SocketAddr>,
    /// With --dns: list first the instances with the shortest round trip from the client's node
    #[arg(long, requires = "dns")]
    pub(super) dns_near: bool,
}

impl DnsArgs {
    /// Configuration of the DNS server, if enabled.
    pub(crate) fn setup(&self) -> Option<DnsConfig> {
        Some(DnsConfig {
            addr: self.dns?,
            domain: self.dns_domain.clone().unwrap_or_default(),
            ttl: self.dns_ttl.unwrap_or_default(),
            forward: self.dns_forward,
        })
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::super::{Cli, Command};

    #[test]
    fn dns_defaults_are_those_of_consuls_agents() {
        let setup = |flags: &str| {
            let line = format!("kv-demo node {flags}");
            let cli = Cli::try_parse_from(line.split_whitespace()).map_err(|it| it.to_string())?;
            let Command::Node(args) = cli.command else { panic!("a node") };
            Ok::<_, String>(args.unchecked_setup().dns)
        };
        assert_eq!(setup(""), Ok(None));
        let usual = setup("--dns ::1").unwrap().unwrap();
        assert_eq!(usual.addr.to_string(), "[::1]:8600");
        assert_eq!((usual.domain.as_str(), usual.ttl, usual.forward), ("consul", 0, None));
        let other = setup("--dns 127.0.0.1:53 --dns-domain Example.org. --dns-forward 192.0.2.53");
        let other = other.unwrap().unwrap();
        assert_eq!(other.domain.as_str(), "example.org");
        assert_eq!(other.forward, "192.0.2.53:53".parse().ok());
        assert!(setup("--dns-ttl 5").unwrap_err().contains("--dns"));
        assert!(setup("--dns ::1 --dns-domain a..b").unwrap_err().contains("services.example.org"));
    }

    #[test]
    fn dns_sorts_by_distance_only_on_request() {
        for (flag, expected) in [("", false), ("--dns-near", true)] {
            let line = format!("kv-demo node --dns ::1 {flag}");
            let cli = Cli::try_parse_from(line.split_whitespace()).unwrap();
            let Command::Node(args) = cli.command else { panic!("a node") };
            assert_eq!(args.unchecked_setup().dns_sorts_by_distance, expected);
        }
    }
}
