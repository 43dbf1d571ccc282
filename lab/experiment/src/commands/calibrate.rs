//! `kv-demo experiment calibrate`.

use std::io::{self, Write as _};
use std::path::Path;

use clap::Args;
use kv_terminal::exit::Outcome;

use super::hosts::HostsArgs;
use super::network::FileArgs;
use super::values::{OutputFormat, dimension};
use crate::experiment;
use crate::summary::Statistics;
use crate::topology::{self, Graph, Source, SourceError, Topology};

#[derive(Debug, Args)]
pub(crate) struct CalibrateArgs {
    /// Topology of the network
    #[arg(long, default_value = "hypercube")]
    topology: Source,
    #[command(flatten)]
    files: FileArgs,
    /// Dimension: 2^D nodes [default: 4]
    #[arg(long, value_name = "D", value_parser = dimension(), conflicts_with = "nodes")]
    dim: Option<u32>,
    /// Number of nodes, instead of a dimension
    #[arg(long, value_name = "N")]
    nodes: Option<usize>,
    /// Seed for random topologies
    #[arg(long, value_name = "S", default_value_t = 1)]
    seed: u64,
    /// Number of floods
    #[arg(long, value_name = "R", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    repeat: u32,
    #[command(flatten)]
    hosts: HostsArgs,
    /// Output format
    #[arg(long, default_value = "table")]
    format: OutputFormat,
}

impl CalibrateArgs {
    /// Builds the requested graph.
    fn graph(&self) -> Result<Graph, SourceError> {
        if self.topology == Source::Rule(Topology::Auto) {
            return Err(SourceError::NoLinks);
        }
        let dim = self.dim.or(self.nodes.is_none().then_some(4));
        self.files.graph(&self.topology, dim, self.nodes, self.seed)
    }

    pub(super) fn run(&self, program: &Path) -> Outcome {
        let hosts = self.hosts.plan();
        let graph = self.graph()?;
        let found = experiment::calibrate(program, hosts.as_ref(), &graph, self.repeat)?;
        let statistics: Statistics = found.rounds_ms.iter().copied().collect();
        let mut out = io::stdout().lock();
        match self.format {
            OutputFormat::Json => {
                let object = serde_json::json!({
                    "topology": graph.topology(),
                    "dim": graph.dim(),
                    "nodes": graph.nodes(),
                    "rounds": found.rounds_ms.len(),
                    "incomplete": found.incomplete,
                    "median_ms": statistics.median(),
                    "mean_ms": statistics.mean(),
                    "std_ms": statistics.std(),
                });
                writeln!(out, "{object}")?;
            }
            OutputFormat::Table => {
                let number =
                    |value: Option<f64>| value.map_or("-".to_owned(), |ms| format!("{ms:.2}"));
                writeln!(
                    out,
                    "a bare flood of {} takes {} ms {} (median of {}; mean {}, std {}; {} lost)",
                    topology::stem(graph.topology(), graph.nodes()),
                    number(statistics.median()),
                    if hosts.is_some() { "between these hosts" } else { "here" },
                    found.rounds_ms.len(),
                    number(statistics.mean()),
                    number(statistics.std()),
                    found.incomplete,
                )?;
            }
        }
        Ok(())
    }
}
