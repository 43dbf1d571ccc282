//! Flags about other datacentres.

use std::net::SocketAddr;

use clap::Args;
use kv_cell::serve::WanSetup;
use kv_config::Seed;
use rumormill_coord::serve::Datacenter;

use super::values::{self, Listed, unlisted};

/// Default port for gossip between datacentres, as for Consul.
const WAN_PORT: u16 = 8302;

#[derive(Debug, Args)]
pub(crate) struct WanArgs {
    /// Datacentre of this server: letters, digits, `-` and `_`. The same for all servers of the cell
    #[arg(long, value_name = "NAME", default_value_t)]
    pub(crate) datacenter: Datacenter,
    /// Address for gossip with servers of other datacentres, UDP and TCP; the default port is 8302. Clients
    /// can then reach the cell of any datacentre with `?dc=NAME`
    #[arg(long, value_name = "IP[:PORT]", value_parser = wan_addr)]
    wan_bind: Option<SocketAddr>,
    /// Address announced to other datacentres, if different from --wan-bind; port 0 stands for the bound port
    #[arg(long, value_name = "IP:PORT", value_parser = values::public_addr, requires = "wan_bind")]
    wan_advertise: Option<SocketAddr>,
    /// Address to listen on for requests of other datacentres, TCP [default: the port of --wan-bind + 1000, or
    /// any free port if that is taken]
    #[arg(long, value_name = "IP:PORT", value_parser = values::http_bind, requires = "wan_bind")]
    wan_peers: Option<SocketAddr>,
    /// Servers of any datacentre to join, in the forms that --join takes. Give the port if it differs from
    /// that of --wan-bind. All servers can have the same list
    #[arg(long, value_name = "[NAME/]HOST[:PORT]|_SERVICE,...", value_parser = values::seeds, requires = "wan_bind")]
    wan_join: Vec<Listed<Seed>>,
}

fn wan_addr(text: &str) -> Result<SocketAddr, String> {
    kv_config::read_addr(text, WAN_PORT).map_err(|fix| fix.to_string())
}

impl WanArgs {
    /// Settings for gossip between datacentres, if enabled.
    pub(crate) fn setup(&self) -> Option<WanSetup> {
        Some(WanSetup {
            bind: self.wan_bind?,
            advertise: self.wan_advertise,
            peers: self.wan_peers,
            seeds: unlisted(&self.wan_join),
        })
    }
}
