//! `kv-demo experiment plumtree`.

use std::io::{self, Write};

use clap::Args;
use kv_terminal::table;

use super::study::Progress;
use super::values::OutputFormat;
use crate::plumtree::{NODES_MAX, Phase, PlumtreePlan, run};

#[derive(Debug, Args)]
pub(crate) struct PlumtreeArgs {
    /// Number of nodes, each with five neighbours
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = nodes)]
    nodes: usize,
    /// Number of broadcasts by one sender before any node fails
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    cycles: u32,
    /// Shares of the nodes that fail at once, in percent
    #[arg(long, value_name = "LIST", value_delimiter = ',', default_value = "10,20,30,40,50,60,70,80",
          value_parser = clap::value_parser!(u32).range(1..100))]
    deaths: Vec<u32>,
    /// Number of runs for each share, each with another graph
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    runs: u32,
    /// Seed of the random number generator
    #[arg(long, value_name = "S", default_value_t = 1)]
    seed: u64,
    /// Output format
    #[arg(long, default_value = "table")]
    format: OutputFormat,
}

/// Error for figures outside of their expected range.
#[derive(Debug, thiserror::Error)]
#[error("{0} figures are out of range: see OUT in the table")]
struct OutOfRange(usize);

fn nodes(text: &str) -> Result<usize, String> {
    let number = text.parse().ok().filter(|nodes| (6..=NODES_MAX).contains(nodes));
    number.ok_or_else(|| format!("give a number of nodes from 6 to {NODES_MAX}"))
}

impl PlumtreeArgs {
    pub(crate) fn run(&self) -> Result<(), Box<dyn std::error::Error>> {
        let deaths = self.deaths.clone();
        let Self { nodes, cycles, runs, seed, .. } = *self;
        let steps = u64::from(cycles) + deaths.len() as u64 * u64::from(runs) * 2;
        let progress = Progress::of(steps)?;
        let outcome = run(&PlumtreePlan { seed, nodes, cycles, deaths, runs }, |phase| {
            progress.step(match phase {
                Phase::Cycle(cycle) => format!("broadcast {}", cycle + 1),
                Phase::Deaths(percent, repair, _) => {
                    format!("{percent} % die, repair {}", if repair { "on" } else { "off" })
                }
            })
        })?;
        let outcome = progress.end(outcome);
        let mut out = io::stdout().lock();
        match self.format {
            OutputFormat::Json => writeln!(out, "{}", serde_json::to_string(&outcome)?)?,
            OutputFormat::Table => write!(out, "{}", outcome.to_table_within(table::width()))?,
        }
        match outcome.outside() {
            0 => Ok(()),
            outside => Err(OutOfRange(outside).into()),
        }
    }
}
