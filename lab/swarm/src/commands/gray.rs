//! The `sim gray` command, which simulates members that keep running but lose most of their packets.

use std::fmt;
use std::ops::ControlFlow;
use std::process::ExitCode;
use std::sync::atomic::Ordering;
use std::time::Duration;

use clap::{Args, ValueEnum};
use rumormill_sim::Ratio;
use serde::Serialize;

use super::crowd::{nodes, print};
use super::progress::{Pace, bar};
use super::swarm::Format;
use super::{EXIT_INTERRUPTED, interruptions};
use crate::crowd::SECONDS_MAX;
use crate::crowd::gray::{GrayFault, GrayOutcome, GrayPlan, run};

#[derive(Debug, Args)]
pub(super) struct GrayArgs {
    /// Kind of failure
    #[arg(value_enum)]
    fault: GrayFault,
    /// Number of nodes
    #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = nodes)]
    nodes: usize,
    /// Share of the nodes that are faulty, such as 1% or 0.01; at least one node, and never all
    #[arg(long, value_name = "P", default_value_t = Ratio::percent(1))]
    share: Ratio,
    /// Duration of the failure in virtual seconds
    #[arg(long, value_name = "T", default_value_t = 300,
          value_parser = clap::value_parser!(u64).range(1..=SECONDS_MAX))]
    seconds: u64,
    /// Run without Lifeguard's health score and long suspicions (`awareness_max` and `suspicion_max_mult` are 1)
    #[arg(long)]
    no_lifeguard: bool,
    /// Seed of all random numbers
    #[arg(long, value_name = "S", default_value_t = 1)]
    seed: u64,
    /// Format of the report
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

/// Content of the report; [`GrayOutcome`] explains the fields.
#[derive(Debug, Serialize)]
struct GrayReport {
    fault: String,
    nodes: usize,
    faulty: usize,
    seconds: u64,
    lifeguard: bool,
    seed: u64,
    suspected: usize,
    false_deaths: usize,
    false_deaths_at_faulty: usize,
    removed_after_s: Vec<f64>,
    returns: u64,
    listed_percent: f64,
    hash: String,
}

impl GrayReport {
    fn new(plan: &GrayPlan, outcome: &GrayOutcome) -> Self {
        let fault = plan.fault.to_possible_value().expect("every fault has a name");
        Self {
            fault: fault.get_name().to_owned(),
            nodes: plan.nodes,
            faulty: outcome.faulty,
            seconds: plan.seconds,
            lifeguard: plan.lifeguard,
            seed: plan.seed,
            suspected: outcome.suspected,
            false_deaths: outcome.false_deaths,
            false_deaths_at_faulty: outcome.false_deaths_at_faulty,
            removed_after_s: outcome.removed_after.iter().map(Duration::as_secs_f64).collect(),
            returns: outcome.returns,
            listed_percent: f64::from(outcome.listed.as_per_million()) / 10_000.0,
            hash: outcome.hash.to_string(),
        }
    }
}

impl fmt::Display for GrayReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { fault, nodes, faulty, seconds, seed, .. } = self;
        writeln!(
            f,
            "gray failure    {fault} at {faulty} of {nodes} nodes for {seconds} s, seed {seed}"
        )?;
        writeln!(f, "Lifeguard       {}", if self.lifeguard { "on" } else { "off" })?;
        writeln!(f, "healthy members {}", nodes - faulty)?;
        writeln!(f, "  suspected     {} by a healthy member", self.suspected)?;
        let (healthy, by_faulty) = (self.false_deaths, self.false_deaths_at_faulty);
        writeln!(
            f,
            "  declared dead {healthy} by a healthy member, {by_faulty} by a faulty member"
        )?;
        writeln!(f, "faulty members  {faulty}")?;
        write!(f, "  removed       {} by all healthy members", self.removed_after_s.len())?;
        match self.removed_after_s.first().zip(self.removed_after_s.last()) {
            Some((first, last)) => writeln!(f, ", after {first:.1} to {last:.1} s")?,
            None => writeln!(f)?,
        }
        writeln!(f, "  taken back    {} times by a healthy member", self.returns)?;
        writeln!(f, "  listed live   {:.1} % of the time", self.listed_percent)?;
        writeln!(f, "hash            {}", self.hash)
    }
}

pub(super) fn gray(args: &GrayArgs) -> ExitCode {
    let GrayArgs { fault, nodes, share, seconds, no_lifeguard, seed, format } = *args;
    let plan = GrayPlan { fault, seed, nodes, share, seconds, lifeguard: !no_lifeguard };
    let (is_over, mut pace) = (interruptions(), Pace::new());
    let bar = bar(seconds, "{wide_bar} {pos} of {len} virtual s, {elapsed}");
    let outcome = run(&plan, || {
        if bar.is_hidden() && pace.is_due(bar.elapsed()) {
            let (done, taken) = (bar.position(), bar.elapsed().as_secs());
            eprintln!("sim: {done} of {seconds} virtual s after {taken} s");
        }
        bar.inc(1);
        match is_over.load(Ordering::Relaxed) {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        }
    });
    bar.finish_and_clear();
    let Some(outcome) = outcome else {
        eprintln!("sim: interrupted");
        return ExitCode::from(EXIT_INTERRUPTED);
    };
    print(&GrayReport::new(&plan, &outcome), format);
    ExitCode::SUCCESS
}
