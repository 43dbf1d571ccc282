//! Flags about other datacentres.

use std::net::SocketAddr;

use clap::Args;
use kv_config::Seed;
use rumormill_coord::serve::Datacenter;
use rumormill_net::HostNames;

use super::gossip_addr::{AddrLookup, GossipAddr, GossipAddrError};
use super::values::{self, Listed, unlisted};
use crate::cell::serve::WanSetup;

/// Default port for gossip between datacentres, as for Consul.
const WAN_PORT: u16 = 8302;

#[derive(Debug, Args)]
pub(crate) struct WanArgs {
    /// Datacentre of this server: letters, digits, `-` and `_`. The same for all servers of the cell
    #[arg(long, value_name = "NAME", default_value_t)]
    pub(crate) datacenter: Datacenter,
    /// Address for gossip with servers of other datacentres, UDP and TCP, in the forms that --bind takes. The default port
    /// is 8302. Clients can then reach the cell of any datacentre with `?dc=NAME`
    #[arg(long, value_name = "ADDR[:PORT]", value_parser = wan_addr)]
    wan_bind: Option<GossipAddr>,
    /// Address announced to other datacentres, if different from --wan-bind, in the forms that --advertise takes
    #[arg(long, value_name = "ADDR[:PORT]", value_parser = GossipAddr::parse_advertise, requires = "wan_bind")]
    wan_advertise: Option<GossipAddr>,
    /// Address to listen on for requests of other datacentres, TCP [default: the port of --wan-bind + 1000, or
    /// any free port if that is taken]
    #[arg(long, value_name = "IP:PORT", value_parser = values::http_bind, requires = "wan_bind")]
    wan_peers: Option<SocketAddr>,
    /// Servers of any datacentre to join, in the forms that --join takes. Give the port if it differs from
    /// that of --wan-bind. All servers can have the same list
    #[arg(long, value_name = "[NAME/]HOST[:PORT]|_SERVICE,...", value_parser = values::seeds, requires = "wan_bind")]
    wan_join: Vec<Listed<Seed>>,
}

fn wan_addr(text: &str) -> Result<GossipAddr, String> {
    GossipAddr::parse(text, WAN_PORT, HostNames::Refused)
}

impl WanArgs {
    pub(super) fn needs_lookup(&self) -> bool {
        self.wan_bind.iter().chain(&self.wan_advertise).any(GossipAddr::needs_lookup)
    }

    /// Settings for gossip between datacentres, if enabled. With `waits`, a late network is awaited.
    pub(crate) fn setup(&self, waits: bool) -> Result<Option<WanSetup>, GossipAddrError> {
        let seeds = unlisted(&self.wan_join);
        let mut lookup = AddrLookup { waits, prefers_v6: kv_config::everywhere(&seeds).is_ipv6() };
        let Some(bind) = lookup.resolve("--wan-bind", self.wan_bind.as_ref())? else {
            return Ok(None);
        };
        lookup.prefers_v6 = bind.is_ipv6();
        let advertise = lookup.resolve("--wan-advertise", self.wan_advertise.as_ref())?;
        Ok(Some(WanSetup { bind, advertise, peers: self.wan_peers, seeds }))
    }
}
