//! The `sim paths` command, which measures broadcasts with and without `follow_paths`.

use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use rumormill_sim::Ratio;

use super::{EXIT_BREACH, EXIT_USAGE};
use crate::crossings::{Case, Condition, Totals, percentile};
use crate::mesh::Mesh;
use crate::mesh::Shape::{Chain, Hypercube, Ring};

/// Number of measured broadcasts for each seed.
const BROADCASTS: u32 = 400;

#[derive(Debug, Args)]
pub(super) struct PathsArgs {
    /// Run only the cases whose names contain this text, such as `chain` or `loss`
    #[arg(value_name = "TEXT", default_value = "", hide_default_value = true)]
    filter: String,
    /// Number of seeds for a case of 16 members; larger cases get fewer
    #[arg(long, value_name = "N", default_value_t = 20,
          value_parser = clap::value_parser!(u64).range(1..=10_000))]
    seeds: u64,
}

fn cases() -> [(&'static str, Case); 20] {
    let (healthy, loss) = (Condition::Healthy, |percent| Condition::Loss(Ratio::percent(percent)));
    let crowded = Case { members: 256, ..Case::new(Ring, 16, healthy) };
    let short =
        |case: Case| Case { mesh: Mesh { link: Duration::from_millis(2), ..case.mesh }, ..case };
    let jitter = Condition::Jitter(Duration::from_millis(10));
    [
        ("hypercube of 16", Case::new(Hypercube, 16, healthy)),
        ("ring of 16", Case::new(Ring, 16, healthy)),
        ("chain of 16", Case::new(Chain, 16, healthy)),
        ("ring of 64", Case::new(Ring, 64, healthy)),
        ("ring of 64, a zone for each member", Case::new(Ring, 64, Condition::Zones)),
        ("ring of 16 sites with 256 members", crowded),
        ("hypercube of 256", Case::new(Hypercube, 256, healthy)),
        ("ring of 16, short links", short(Case::new(Ring, 16, healthy))),
        ("ring of 16 sites with 64 members, short links", short(Case { members: 64, ..crowded })),
        ("ring of 16 sites with 256 members, short links", short(crowded)),
        ("ring of 16, setting off in every fourth", Case::new(Ring, 16, Condition::Mixed)),
        ("chain of 16, 5 % loss", Case::new(Chain, 16, loss(5))),
        ("chain of 16, 10 % loss", Case::new(Chain, 16, loss(10))),
        ("chain of 16, a dead member", Case::new(Chain, 16, Condition::DeadMember)),
        (
            "chain of 16, a dead member, short links",
            short(Case::new(Chain, 16, Condition::DeadMember)),
        ),
        ("chain of 16, a slow member", Case::new(Chain, 16, Condition::SlowMember)),
        ("chain of 16, a narrow member", Case::new(Chain, 16, Condition::NarrowMember)),
        ("ring of 16, a broken link", Case::new(Ring, 16, Condition::BrokenRing)),
        ("ring of 16, 10 ms of jitter", Case::new(Ring, 16, jitter)),
        ("36 members on all continents", Case::new(Ring, 36, Condition::Continents)),
    ]
}

/// Formats the figures of one setting in the order of the table's columns.
#[allow(clippy::cast_precision_loss, reason = "the sums are far below 2^53")]
fn format_figures(totals: &Totals) -> [String; 6] {
    let mean = |sum: u64| sum as f64 / totals.times.len() as f64;
    let millis = |percent| percentile(&totals.times, percent).as_millis().to_string();
    [
        format!("{:.0}", mean(totals.crossings)),
        format!("{:.1}", mean(totals.bytes) / 1e3),
        millis(50),
        millis(99),
        millis(100),
        format!("{:.1}", percentile(&totals.leaves, 50).as_secs_f64()),
    ]
}

pub(super) fn paths(args: &PathsArgs) -> ExitCode {
    let chosen: Vec<_> = cases().into_iter().filter(|it| it.0.contains(&args.filter)).collect();
    if chosen.is_empty() {
        let names = cases().map(|(name, _)| name).join("; ");
        eprintln!("sim: no case has `{}` in its name; the cases are: {names}", args.filter);
        return ExitCode::from(EXIT_USAGE);
    }
    println!(
        "| Network | Link crossings | kB on links | Median, ms | p99, ms | Slowest, ms | Leave, s |"
    );
    println!("|---|---|---|---|---|---|---|");
    let mut code = ExitCode::SUCCESS;
    for (name, case) in chosen {
        let seeds = (args.seeds * 16).div_ceil(case.members as u64);
        let [off, on] = [false, true].map(|is_on| case.measure(is_on, seeds, BROADCASTS));
        let pairs = format_figures(&off).into_iter().zip(format_figures(&on));
        let cells: Vec<_> = pairs.map(|(off, on)| format!("{off} → {on}")).collect();
        println!("| {name} | {} |", cells.join(" | "));
        if off.wrong_deliveries + on.wrong_deliveries > 0 {
            let (off, on) = (off.wrong_deliveries, on.wrong_deliveries);
            eprintln!("sim: {name}: {off} → {on} deliveries were missing or repeated");
            code = ExitCode::from(EXIT_BREACH);
        }
    }
    code
}
