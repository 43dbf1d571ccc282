//! The `sim crowd` command, which simulates a large cluster and reports on formation, broadcasts or churn.

use std::fmt;
use std::ops::ControlFlow;
use std::process::ExitCode;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use clap::Args;
use indicatif::ProgressBar;
use rumormill_sim::Ratio;
use serde::Serialize;

use super::progress::{Pace, bar};
use super::swarm::Format;
use super::{EXIT_INTERRUPTED, EXIT_NO_CONVERGENCE, VALUES_AT, interruptions, screen};
use crate::crowd::churn::{self, Churn, ChurnOutcome, ChurnPlan};
use crate::crowd::{NODES_MAX, Outcome, Phase, Plan, RATE_MAX, SECONDS_MAX, Traffic, run};

/// Exit code for a simulator slower than `--at-least`.
const EXIT_SLOW: u8 = 6;

#[derive(Debug, Args)]
pub(super) struct CrowdArgs {
    /// Number of nodes
    #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = nodes)]
    nodes: usize,
    /// Duration of the broadcasts in virtual seconds
    #[arg(long, value_name = "T", default_value_t = 60,
          value_parser = clap::value_parser!(u64).range(1..=SECONDS_MAX))]
    seconds: u64,
    /// Broadcasts per virtual second, of all nodes together
    #[arg(long, value_name = "R", default_value_t = 20,
          value_parser = clap::value_parser!(u64).range(1..=RATE_MAX))]
    rate: u64,
    /// Measure how a formed cluster recovers from this, in place of forming and broadcasts
    #[arg(long, value_enum, value_name = "KIND", conflicts_with_all = ["seconds", "rate", "at_least"])]
    churn: Option<Churn>,
    /// Share of the nodes that the churn affects, such as 90% or 0.9; at least one node, and never all
    #[arg(long, value_name = "P", requires = "churn")]
    share: Option<Ratio>,
    /// Share of all datagrams that are lost during the churn [default: 0]
    #[arg(long, value_name = "P", requires = "churn")]
    loss: Option<Ratio>,
    /// Seed of all random numbers
    #[arg(long, value_name = "S", default_value_t = 1)]
    seed: u64,
    /// Minimum virtual seconds per second here during the broadcasts, such as 1 or 2.5 [default: none]
    #[arg(long, value_name = "RATIO", value_parser = ratio)]
    at_least: Option<f64>,
    /// Format of the report
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

pub(super) fn nodes(text: &str) -> Result<usize, String> {
    let number = text.parse().ok().filter(|nodes| (2..=NODES_MAX).contains(nodes));
    number.ok_or_else(|| format!("give a number of nodes from 2 to {NODES_MAX}"))
}

fn ratio(text: &str) -> Result<f64, String> {
    let number = text.parse().ok().filter(|ratio: &f64| ratio.is_finite() && *ratio > 0.0);
    number.ok_or_else(|| "give a number above 0, such as 1 or 2.5".to_owned())
}

/// Content of the report.
#[derive(Debug, Serialize)]
struct Report {
    nodes: usize,
    seconds: u64,
    rate: u64,
    seed: u64,
    /// Virtual seconds until every node saw all nodes.
    formed_after_s: Option<f64>,
    formed_in_wall_s: f64,
    forming: Traffic,
    /// Mean bytes received per node until the cluster had formed and no membership updates were queued.
    received_mean_bytes: u64,
    received_max_bytes: u64,
    /// Encoded size of a complete member list in a push/pull, in bytes.
    table_bytes: u64,
    broadcasts: u64,
    wanted: u64,
    heard: u64,
    failures: u64,
    broadcasting: Traffic,
    broadcasting_wall_s: f64,
    /// Virtual seconds after the last broadcast in which copies were still sent.
    settling_s: f64,
    /// Virtual seconds per real second during the broadcasts.
    speed: f64,
    peak_memory_bytes: Option<u64>,
    hash: String,
}

/// Formats traffic for display.
struct TrafficDisplay(Traffic);

impl fmt::Display for TrafficDisplay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Traffic { datagrams, datagram_bytes, stream_bytes } = self.0;
        write!(
            f,
            "{datagrams} datagrams of {datagram_bytes} bytes, {stream_bytes} bytes on streams"
        )
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { nodes, seconds, rate, seed, .. } = self;
        writeln!(
            f,
            "crowd           {nodes} nodes, {rate} broadcasts/s for {seconds} s, seed {seed}"
        )?;
        match self.formed_after_s {
            Some(after) => writeln!(f, "all see all     after {after:.1} s")?,
            None => writeln!(f, "all see all     never")?,
        }
        writeln!(f, "  on the wire   {}", TrafficDisplay(self.forming))?;
        let table = self.table_bytes;
        let [mean, max] =
            [self.received_mean_bytes, self.received_max_bytes].map(|bytes| quotient(bytes, table));
        writeln!(
            f,
            "  received      {mean:.2} tables of {table} bytes per node, {max:.2} at most"
        )?;
        writeln!(f, "  here          {:.1} s", self.formed_in_wall_s)?;
        let share = 100.0 * quotient(self.heard, self.wanted);
        let missing = self.wanted - self.heard;
        writeln!(f, "broadcasts      {}", self.broadcasts)?;
        writeln!(f, "  delivered     {share:.4} % of {} pairs, {missing} missing", self.wanted)?;
        writeln!(f, "  told dead     {}", self.failures)?;
        writeln!(f, "  on the wire   {}", TrafficDisplay(self.broadcasting))?;
        writeln!(f, "  here          {:.1} s", self.broadcasting_wall_s)?;
        writeln!(f, "  last copies   {:.1} s later", self.settling_s)?;
        writeln!(f, "speed           {:.2} virtual s per second", self.speed)?;
        write_footer(f, self.peak_memory_bytes, &self.hash)
    }
}

#[allow(clippy::cast_precision_loss, reason = "a figure for people")]
fn quotient(dividend: u64, divisor: u64) -> f64 {
    dividend as f64 / divisor.max(1) as f64
}

fn write_footer(f: &mut fmt::Formatter<'_>, peak_memory: Option<u64>, hash: &str) -> fmt::Result {
    match peak_memory {
        Some(bytes) => writeln!(f, "peak memory     {} MiB", bytes >> 20)?,
        None => writeln!(f, "peak memory     unknown on this system")?,
    }
    writeln!(f, "hash            {hash}")
}

/// Content of the report of a run with churn; [`ChurnOutcome`] explains the fields.
#[derive(Debug, Serialize)]
struct ChurnReport {
    nodes: usize,
    affected: usize,
    seed: u64,
    right_after_s: Option<f64>,
    false_deaths: u64,
    false_death_max_s: f64,
    updates_waiting_max: usize,
    wanted: u64,
    heard: u64,
    delivery_max_s: f64,
    duration_s: f64,
    traffic: Traffic,
    peak_datagrams: u64,
    peak_memory_bytes: Option<u64>,
    hash: String,
}

impl ChurnReport {
    fn new(args: &CrowdArgs, outcome: &ChurnOutcome) -> Self {
        Self {
            nodes: args.nodes,
            affected: outcome.affected,
            seed: args.seed,
            right_after_s: outcome.right_after.map(|after| after.as_secs_f64()),
            false_deaths: outcome.false_deaths,
            false_death_max_s: outcome.false_death_max.as_secs_f64(),
            updates_waiting_max: outcome.updates_waiting_max,
            wanted: outcome.wanted,
            heard: outcome.heard,
            delivery_max_s: outcome.delivery_max.as_secs_f64(),
            duration_s: outcome.duration.as_secs_f64(),
            traffic: outcome.traffic,
            peak_datagrams: outcome.peak_datagrams,
            peak_memory_bytes: peak_memory(),
            hash: outcome.hash.to_string(),
        }
    }
}

impl fmt::Display for ChurnReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { nodes, affected, seed, false_deaths, wanted, .. } = self;
        writeln!(f, "churn           {affected} of {nodes} nodes, seed {seed}")?;
        match self.right_after_s {
            Some(after) => writeln!(f, "lists right     {after:.1} s after the last fault")?,
            None => writeln!(f, "lists right     never")?,
        }
        let longest = self.false_death_max_s;
        writeln!(f, "false deaths    {false_deaths}, for {longest:.1} s at most")?;
        writeln!(f, "news waiting    {} at a node at most", self.updates_waiting_max)?;
        let (share, slowest) = (100.0 * quotient(self.heard, *wanted), self.delivery_max_s);
        writeln!(f, "broadcasts      {share:.4} % of {wanted} pairs, in {slowest:.1} s at most")?;
        writeln!(f, "on the wire     {}", TrafficDisplay(self.traffic))?;
        writeln!(f, "  in            {:.1} s", self.duration_s)?;
        writeln!(f, "  at the peak   {} datagrams per node and second", self.peak_datagrams)?;
        write_footer(f, self.peak_memory_bytes, &self.hash)
    }
}

/// Shows progress, and measures the real time of each phase.
struct CrowdProgress {
    bar: ProgressBar,
    pace: Pace,
    seconds: u64,
    begun: Instant,
    broadcasting_since: Option<Instant>,
    settling_since: Option<Instant>,
}

#[allow(clippy::disallowed_methods, reason = "how fast the simulator is, is told in real seconds")]
fn wall_clock() -> Instant {
    Instant::now()
}

impl CrowdProgress {
    fn start(seconds: u64) -> Self {
        // While the cluster forms, the bar shows the share of node pairs that know each other, in thousandths.
        let bar = bar(1_000, "{wide_bar} {msg}, {elapsed}");
        let begun = wall_clock();
        let pace = Pace::new();
        Self { bar, pace, seconds, begun, broadcasting_since: None, settling_since: None }
    }

    fn show(&mut self, phase: Phase) {
        match phase {
            Phase::Forming(seen) => {
                let (whole, tenth) = (seen / 10, seen % 10);
                self.bar.set_position(seen);
                self.show_message(format!("{whole}.{tenth} % of all pairs have met"));
            }
            Phase::Formed => {
                self.broadcasting_since = Some(wall_clock());
                self.bar.set_length(self.seconds * 1_000);
            }
            Phase::Broadcasting(done) => {
                self.show_message(format!(
                    "{:.1} of {} virtual s",
                    done.as_secs_f64(),
                    self.seconds
                ));
                self.bar.set_position(u64::try_from(done.as_millis()).unwrap_or(u64::MAX));
            }
            Phase::Settling => {
                self.settling_since.get_or_insert_with(wall_clock);
                self.show_message("the last copies travel".to_owned());
            }
        }
    }

    /// Shows a message on the progress bar, or periodically in a log.
    fn show_message(&mut self, what: String) {
        if self.bar.is_hidden() && self.pace.is_due(self.bar.elapsed()) {
            eprintln!("sim: {what} after {} s", self.bar.elapsed().as_secs());
        }
        self.bar.set_message(what);
    }

    /// Returns the real durations of forming the cluster and of the broadcasts.
    fn finish(self) -> (Duration, Duration) {
        self.bar.finish_and_clear();
        let end = wall_clock();
        let formed = self.broadcasting_since.unwrap_or(end);
        (formed - self.begun, self.settling_since.unwrap_or(end) - formed)
    }
}

pub(super) fn crowd(args: &CrowdArgs) -> ExitCode {
    let is_over = interruptions();
    let go_on = || match is_over.load(Ordering::Relaxed) {
        true => ControlFlow::Break(()),
        false => ControlFlow::Continue(()),
    };
    let code = match args.churn {
        Some(churn) => run_churn(args, churn, go_on),
        None => run_plan(args, go_on),
    };
    code.unwrap_or_else(|| {
        eprintln!("sim: interrupted");
        ExitCode::from(EXIT_INTERRUPTED)
    })
}

fn run_churn(
    args: &CrowdArgs,
    churn: Churn,
    go_on: impl Fn() -> ControlFlow<()>,
) -> Option<ExitCode> {
    let mut progress = CrowdProgress::start(0);
    let CrowdArgs { seed, nodes, share, loss, .. } = *args;
    let plan = ChurnPlan { churn, seed, nodes, share, loss: loss.unwrap_or_default() };
    let outcome = churn::run(&plan, |elapsed| {
        progress.show_message(format!("{:.1} virtual s", elapsed.as_secs_f64()));
        go_on()
    });
    progress.finish();
    let report = ChurnReport::new(args, &outcome?);
    print(&report, args.format);
    if report.right_after_s.is_none() {
        eprintln!("sim: some lists of members stayed wrong");
        return Some(ExitCode::from(EXIT_NO_CONVERGENCE));
    }
    Some(ExitCode::SUCCESS)
}

fn run_plan(args: &CrowdArgs, go_on: impl Fn() -> ControlFlow<()>) -> Option<ExitCode> {
    let plan = Plan { seed: args.seed, nodes: args.nodes, seconds: args.seconds, rate: args.rate };
    let mut progress = CrowdProgress::start(args.seconds);
    let outcome = run(&plan, |phase| {
        progress.show(phase);
        go_on()
    });
    let real_times = progress.finish();
    let outcome = outcome?;
    let report = report(&plan, &outcome, real_times);
    print(&report, args.format);
    Some(verdict(&outcome, &report, args.at_least))
}

pub(super) fn print(report: &(impl fmt::Display + Serialize), format: Format) {
    match format {
        Format::Text => screen::print(&report.to_string(), VALUES_AT),
        Format::Json => {
            let json = serde_json::to_string_pretty(&report).expect("a report has only text keys");
            println!("{json}");
        }
    }
}

fn report(plan: &Plan, outcome: &Outcome, real_times: (Duration, Duration)) -> Report {
    let (forming, broadcasting) = real_times;
    let (forming, broadcasting) = (forming.as_secs_f64(), broadcasting.as_secs_f64());
    #[allow(clippy::cast_precision_loss, reason = "seconds are few")]
    let seconds = plan.seconds as f64;
    Report {
        nodes: plan.nodes,
        seconds: plan.seconds,
        rate: plan.rate,
        seed: plan.seed,
        formed_after_s: outcome.formed.map(|taken| taken.as_secs_f64()),
        formed_in_wall_s: forming,
        forming: outcome.forming,
        received_mean_bytes: outcome.received.0,
        received_max_bytes: outcome.received.1,
        table_bytes: outcome.table_bytes,
        broadcasts: outcome.broadcasts,
        wanted: outcome.wanted,
        heard: outcome.heard,
        failures: outcome.failures,
        broadcasting: outcome.broadcasting,
        broadcasting_wall_s: broadcasting,
        settling_s: outcome.settling.as_secs_f64(),
        speed: seconds / broadcasting.max(1e-9),
        peak_memory_bytes: peak_memory(),
        hash: outcome.hash.to_string(),
    }
}

/// Returns the peak memory of this process, on Linux.
fn peak_memory() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
    let kib: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    Some(kib * 1_024)
}

fn verdict(outcome: &Outcome, report: &Report, at_least: Option<f64>) -> ExitCode {
    if !outcome.is_whole() {
        let what = match outcome.formed {
            None => "they have not all met",
            Some(_) if outcome.failures > 0 => "members that are well were believed dead",
            Some(_) => "not everybody heard everything",
        };
        eprintln!("sim: {what}");
        return ExitCode::from(EXIT_NO_CONVERGENCE);
    }
    if let Some(bar) = at_least.filter(|&bar| report.speed < bar) {
        eprintln!("sim: {:.2} virtual s per second, {bar} are wanted", report.speed);
        return ExitCode::from(EXIT_SLOW);
    }
    ExitCode::SUCCESS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_numbers_have_limits_and_the_message_names_them() {
        assert_eq!(nodes("2"), Ok(2));
        assert!(nodes("1").unwrap_err().contains("2 to 10000"));
        assert!(nodes("10001").is_err() && nodes("x").is_err());
        assert_eq!(ratio("2.5"), Ok(2.5));
        assert!(ratio("0").is_err() && ratio("NaN").is_err() && ratio("inf").is_err());
    }

    #[test]
    fn the_exit_code_tells_what_was_missed() {
        let plan = Plan { seed: 1, nodes: 4, seconds: 1, rate: 2 };
        let outcome = run(&plan, |_| ControlFlow::Continue(())).unwrap();
        let second = Duration::from_secs(1);
        let report = report(&plan, &outcome, (second, second));
        let code = |outcome: &Outcome, bar| format!("{:?}", verdict(outcome, &report, bar));
        let of = |code: u8| format!("{:?}", ExitCode::from(code));
        assert_eq!(code(&outcome, None), of(0));
        assert_eq!(code(&outcome, Some(0.5)), of(0));
        assert_eq!(code(&outcome, Some(1_000.0)), of(EXIT_SLOW));
        let deaf = Outcome { heard: outcome.heard - 1, ..outcome };
        assert_eq!(code(&deaf, None), of(EXIT_NO_CONVERGENCE));
        let text = report.to_string();
        assert!(text.contains("100.0000 % of 6 pairs, 0 missing"), "{text}");
    }
}
