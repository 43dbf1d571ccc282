//! `kv-demo topology`.

use std::io::{self, Write as _};
use std::net::IpAddr;

use clap::Args;
use kv_config::Format;
use kv_terminal::exit::Outcome;

use super::network::FileArgs;
use crate::topology::{Graph, Plan, Ports, Source, SourceError, to_ini, to_toml};

#[derive(Debug, Args)]
pub struct TopologyArgs {
    /// Topology of the network: bus, ring, hypercube, random-regular[:LINKS], geometric, full, or file:PATH
    /// with a network as a list of links, CSV, GraphML, GML, DOT, Pajek or Matrix Market
    topology: Source,
    #[command(flatten)]
    files: FileArgs,
    /// Dimension: 2^D nodes
    #[arg(long, value_name = "D", conflicts_with = "nodes")]
    dim: Option<u32>,
    /// Number of nodes
    #[arg(long, value_name = "N")]
    nodes: Option<usize>,
    /// Seed for random topologies
    #[arg(long, value_name = "S", default_value_t = 1)]
    seed: u64,
    /// Hosts that share the nodes
    #[arg(long, value_name = "IP,...", value_delimiter = ',', default_value = "127.0.0.1")]
    hosts: Vec<IpAddr>,
    /// Format of the file
    #[arg(long, default_value = "toml")]
    format: Format,
    /// First gossip port of each host [default: 30000]
    #[arg(long, value_name = "PORT")]
    port: Option<u16>,
    /// First HTTP port of each host [default: 30500, or after the gossip ports]
    #[arg(long, value_name = "PORT")]
    http_port: Option<u16>,
}

impl TopologyArgs {
    /// Builds the requested graph.
    fn graph(&self) -> Result<Graph, SourceError> {
        self.files.graph(&self.topology, self.dim, self.nodes, self.seed)
    }

    pub(super) fn run(&self) -> Outcome {
        let ports = Ports { gossip: self.port, http: self.http_port };
        let plan = Plan::of(&self.graph()?, &self.hosts, ports)?;
        let text = match self.format {
            Format::Ini => to_ini(&plan),
            Format::Toml => to_toml(&plan),
        };
        Ok(io::stdout().lock().write_all(text.as_bytes())?)
    }
}
