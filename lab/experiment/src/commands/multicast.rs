//! `kv-demo experiment multicast`.

use std::path::PathBuf;

use clap::Args;
use kv_terminal::table;
use rumormill_sim::Ratio;

use super::study::{Progress, StudyOutput};
use super::values::OutputFormat;
use crate::multicast::{MEMBERS_MAX, MulticastPlan, ORDERS, run};

#[derive(Debug, Args)]
pub(crate) struct MulticastArgs {
    /// Numbers of members, separated by commas
    #[arg(long, value_name = "LIST", value_delimiter = ',', default_value = "4,16,64,256", value_parser = members)]
    members: Vec<usize>,
    /// Test groups of 4 and 16 members only
    #[arg(long, conflicts_with = "members")]
    quick: bool,
    /// Shares of datagrams that are lost, separated by commas
    #[arg(long, value_name = "LIST", value_delimiter = ',', default_value = "0%,5%", value_parser = loss)]
    loss: Vec<Ratio>,
    /// Messages per second, from four senders together
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    rate: u32,
    /// Seed of the random number generator
    #[arg(long, value_name = "S", default_value_t = 1)]
    seed: u64,
    /// Output format
    #[arg(long, default_value = "table")]
    format: OutputFormat,
    /// Write multicast.json and multicast.svg to this directory, too
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
}

/// Error for messages that did not reach all members.
#[derive(Debug, thiserror::Error)]
#[error("{0} messages did not reach all members within a minute: see the column `missing`")]
struct MissingMessages(usize);

fn members(text: &str) -> Result<usize, String> {
    let number = text.trim().parse().ok().filter(|members| (2..=MEMBERS_MAX).contains(members));
    number.ok_or_else(|| format!("give numbers of members from 2 to {MEMBERS_MAX}"))
}

fn loss(text: &str) -> Result<Ratio, String> {
    let loss: Ratio = text.parse().map_err(|error| format!("{error}"))?;
    if loss > Ratio::percent(50) { Err("use 50% at most".to_owned()) } else { Ok(loss) }
}

impl MulticastArgs {
    pub(crate) fn run(&self) -> Result<(), Box<dyn std::error::Error>> {
        let members = if self.quick { vec![4, 16] } else { self.members.clone() };
        let groups = members.len() * self.loss.len() * ORDERS;
        let progress = Progress::of(groups as u64)?;
        let plan =
            MulticastPlan { members, losses: self.loss.clone(), rate: self.rate, seed: self.seed };
        let outcome = run(&plan, |group| progress.step(group.to_owned()));
        let outcome = progress.end(outcome);
        let forms = StudyOutput {
            json: serde_json::to_string(&outcome)?,
            svg: outcome.to_svg()?,
            table: outcome.to_table_within(table::width()),
        };
        forms.publish("multicast", self.format, self.out.as_deref())?;
        match outcome.missing() {
            0 => Ok(()),
            missing => Err(MissingMessages(missing).into()),
        }
    }
}
