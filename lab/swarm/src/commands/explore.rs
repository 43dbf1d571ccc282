//! The command `sim explore`, which tries every schedule within some bounds, or replays one schedule.

use std::process::ExitCode;

use clap::builder::RangedU64ValueParser;
use clap::{Args, ValueEnum as _};

use super::{EXIT_BREACH, EXIT_NO_CONVERGENCE, EXIT_USAGE};
use crate::explore::{
    Bounds, Counterexample, Defect, FaultKind, RunError, SEED, Schedule, Search, SubjectName,
    long_form, narrate, short_form,
};

/// Maximum number of faults in a search. Each further fault multiplies the time by dozens.
const FAULTS_MAX: u64 = 16;

#[derive(Debug, Args)]
pub(super) struct ExploreArgs {
    /// The subjects to explore [default: all]
    #[arg(value_name = "SUBJECT")]
    subjects: Vec<SubjectName>,
    /// Run the long form: three faults among three members, and two among four
    #[arg(long, conflicts_with_all = ["members", "faults", "kinds", "replay"])]
    long: bool,
    /// Number of members [default: 3]
    #[arg(long, value_name = "N",
        value_parser = RangedU64ValueParser::<usize>::new().range(2..=Bounds::MEMBERS_MAX as u64))]
    members: Option<usize>,
    /// Maximum number of faults in a schedule [default: 2]
    #[arg(long, value_name = "N", value_parser = RangedU64ValueParser::<usize>::new().range(0..=FAULTS_MAX))]
    faults: Option<usize>,
    /// Kinds of faults, with commas between them [default: all]
    #[arg(long, value_name = "KINDS", value_delimiter = ',')]
    kinds: Vec<FaultKind>,
    /// Seed of the nodes' random numbers
    #[arg(long, value_name = "S", default_value_t = SEED)]
    seed: u64,
    /// Run only this schedule, such as mute:a@0,lose:17 or none, and tell its story
    #[arg(long, value_name = "SCHEDULE", conflicts_with_all = ["faults", "kinds"])]
    replay: Option<Schedule>,
    /// Tell every datagram and every write on a stream in a story
    #[arg(long)]
    traffic: bool,
}

impl ExploreArgs {
    fn bounds(&self) -> Vec<Bounds> {
        let subjects =
            if self.subjects.is_empty() { SubjectName::value_variants() } else { &self.subjects };
        if self.long {
            return subjects.iter().flat_map(|&subject| long_form(subject, self.seed)).collect();
        }
        let adjust = |usual: Bounds| Bounds {
            members: self.members.unwrap_or(usual.members),
            faults: self.faults.unwrap_or(usual.faults),
            kinds: if self.kinds.is_empty() { usual.kinds } else { self.kinds.clone() },
            ..usual
        };
        subjects.iter().map(|&subject| adjust(short_form(subject, self.seed))).collect()
    }
}

pub(super) fn explore(args: &ExploreArgs) -> ExitCode {
    match (&args.replay, &args.bounds()[..]) {
        (None, all) => search(all, args.traffic),
        (Some(schedule), [bounds]) => replay(bounds, schedule, args.traffic),
        (Some(_), _) => {
            eprintln!("sim: --replay needs one subject, as in `sim explore relay --replay none`");
            ExitCode::from(EXIT_USAGE)
        }
    }
}

/// Deepens all searches in turn, so that the first failure has the fewest faults of any.
fn search(all: &[Bounds], has_traffic: bool) -> ExitCode {
    let mut searches: Vec<_> = all.iter().cloned().map(Search::new).collect();
    let mut total = 0;
    println!(
        "| subject | members | kinds | schedules with 0, 1, … faults | steps | slowest recovery |"
    );
    println!("|---|---|---|---|---|---|");
    while !searches.is_empty() {
        for search in &mut searches {
            if let Err(Counterexample(schedule)) = search.deepen() {
                println!("\nThis schedule fails, and none with fewer faults does:\n");
                return replay(&search.bounds, &schedule, has_traffic);
            }
            if search.is_complete() {
                total += search.schedules.iter().sum::<u64>();
                println!("{}", format_row(search));
            }
        }
        searches.retain(|search| !search.is_complete());
    }
    println!("\nAll {total} schedules pass.");
    ExitCode::SUCCESS
}

fn format_row(search: &Search) -> String {
    fn join(items: &[impl ToString], separator: &str) -> String {
        items.iter().map(ToString::to_string).collect::<Vec<_>>().join(separator)
    }
    let Search { bounds, schedules, steps, slowest_recovery } = search;
    let Bounds { subject, members, kinds, .. } = bounds;
    let kinds = if *kinds == FaultKind::all() { "all".to_owned() } else { join(kinds, ",") };
    let schedules = join(schedules, " + ");
    let seconds = slowest_recovery.as_secs_f64();
    format!("| {subject} | {members} | {kinds} | {schedules} | {steps} | {seconds:.1} s |")
}

fn replay(bounds: &Bounds, schedule: &Schedule, has_traffic: bool) -> ExitCode {
    let narration = narrate(bounds, schedule, has_traffic);
    for line in &narration.lines {
        println!("{line}");
    }
    match narration.result {
        Ok(recovery) => {
            println!("\nThe schedule passes. The recovery took {:.1} s.", recovery.as_secs_f64());
            ExitCode::SUCCESS
        }
        Err(RunError::ImpossibleFault(fault)) => {
            eprintln!(
                "sim: this run has no occasion for `{fault}`: list the faults in their order, and use the members, \
                 the seed and the version with which the schedule was found"
            );
            ExitCode::from(EXIT_USAGE)
        }
        Err(RunError::Defect(defect)) => {
            let Bounds { subject, members, seed, .. } = bounds;
            println!(
                "\nTo replay this schedule, run: sim explore {subject} --members {members} --seed {seed} --replay {schedule}"
            );
            ExitCode::from(match defect {
                Defect::Unsafe(_) => EXIT_BREACH,
                Defect::NoRecovery(_) => EXIT_NO_CONVERGENCE,
            })
        }
    }
}
