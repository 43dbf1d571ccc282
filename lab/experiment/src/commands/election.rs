//! `kv-demo experiment election`.

use std::path::PathBuf;

use clap::Args;
use kv_config::flag_values::algorithm;
use kv_terminal::table;
use rumormill_group::election::Algorithm;

use super::study::{Progress, StudyOutput};
use super::values::{OutputFormat, given_or};
use crate::election::{ElectionPlan, MEMBERS_MAX, run};

#[derive(Debug, Args)]
pub(crate) struct ElectionArgs {
    /// Election algorithms, separated by commas [default: all]
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_parser = algorithm())]
    algorithm: Vec<Algorithm>,
    /// Number of members
    #[arg(long, value_name = "N", default_value_t = 7, value_parser = members)]
    members: usize,
    /// Tell all members the size of the cluster. Half of them or fewer then have no leader, not even by a
    /// hint; algorithms with a majority always need the size
    #[arg(long)]
    expect: bool,
    /// Number of runs for each algorithm
    #[arg(long, value_name = "R", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    runs: u32,
    /// Seed of the random number generator
    #[arg(long, value_name = "S", default_value_t = 1)]
    seed: u64,
    /// Output format
    #[arg(long, default_value = "table")]
    format: OutputFormat,
    /// Write election.json and election.svg to this directory, too
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
}

fn members(text: &str) -> Result<usize, String> {
    let number = text.parse().ok().filter(|members| (3..=MEMBERS_MAX).contains(members));
    number.ok_or_else(|| format!("give a number of members from 3 to {MEMBERS_MAX}"))
}

impl ElectionArgs {
    pub(crate) fn run(&self) -> Result<(), Box<dyn std::error::Error>> {
        let algorithms = given_or(&self.algorithm, &Algorithm::ALL);
        let Self { members, expect: is_size_known, runs, seed, .. } = *self;
        let progress = Progress::of(algorithms.len() as u64 * u64::from(runs))?;
        let plan = ElectionPlan { algorithms, members, is_size_known, runs, seed };
        let outcome = run(&plan, |algorithm| progress.step(algorithm.to_owned()));
        let outcome = progress.end(outcome);
        let forms = StudyOutput {
            json: serde_json::to_string(&outcome)?,
            svg: outcome.to_svg(),
            table: outcome.to_table_within(table::width()),
        };
        forms.publish("election", self.format, self.out.as_deref())
    }
}
