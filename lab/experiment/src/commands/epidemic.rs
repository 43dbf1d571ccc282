//! `kv-demo experiment epidemic`: arguments, and the study that they describe.

use std::io::{self, Write as _};
use std::path::PathBuf;

use clap::{Args, ValueEnum};
use kv_terminal::exit::Outcome;
use kv_terminal::table;
use rumormill::{Epidemic, Exchange, Stop};

use super::values::given_or;
use crate::experiment::epidemic::{
    self, Partner, Policy, RUNS_MAX, SITES, SITES_MAX, Study, TABLES, Table, with_k,
};
use crate::experiment::{self, ExperimentError};
use crate::report::write_file;

/// `kv-demo experiment epidemic`.
pub(super) const HELP: &str = "\
Study the loss of interest in rumours: residue, traffic and delay of each policy.

No processes and no network: in each cycle sites contact others at random, and a site loses interest in a rumour after \
some contacts with sites that knew it already (Demers et al. 1987, §1.4). So a few sites never receive the rumour. \
Without flags this reproduces the published tables, with 1000 runs for each row, and checks that residue and traffic \
are within 10 % or half a unit of the last printed digit; the exit code is 1 if one of them is not. Theory \
contradicts two published residues, so ours must be within 10 % of the calculated values there.

  kv-demo experiment epidemic --k 1,2,3 \\
    --exchange push,pull,push-pull
  kv-demo experiment epidemic --sites 10000 \\
    --interest feedback,blind --stop counter,coin
  kv-demo experiment epidemic --k 2 --sites 20 \\
    --partner any,not-back,unsent

The last command compares rules for the partner of a contact: any other site, as published; not the site from which \
the rumour came; or no site contacted before. Among a thousand sites this hardly matters, among twenty it does.

The repair of mode `matching` uses one of these policies: push-pull, feedback, a counter of 3.";

#[derive(Debug, Args)]
pub(crate) struct EpidemicArgs {
    /// Direction of rumours in a contact, several are separated by commas: from the site that makes the
    /// contact (push), from the contacted site (pull), or both
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    exchange: Vec<Direction>,
    /// Contacts that make a site lose interest: only those with a site that knew the rumour already
    /// (feedback), or all (blind)
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    interest: Vec<Interest>,
    /// Loss of interest: after k such contacts, where a useful contact resets the count (counter), or
    /// after each with a probability of 1/k (coin)
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    stop: Vec<StopRule>,
    /// Sites that may be contacted; a site with none left loses interest [default: any]
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    partner: Vec<Partner>,
    /// Values of k for counters and coins [default: those of the published tables, otherwise 1,2,3,4,5]
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_parser = clap::value_parser!(u8).range(1..))]
    k: Vec<u8>,
    /// Number of sites; published figures are for 1000
    #[arg(long, value_name = "N", default_value_t = SITES, value_parser = clap::value_parser!(u32).range(2..=i64::from(SITES_MAX)))]
    sites: u32,
    /// Number of epidemics for each policy
    #[arg(long, value_name = "R", default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=i64::from(RUNS_MAX)))]
    runs: u32,
    /// Seed of the random number generator: the same seed gives the same figures
    #[arg(long, value_name = "S", default_value_t = 1)]
    seed: u64,
    /// Output format
    #[arg(long, default_value = "table")]
    format: EpidemicFormat,
    /// Write epidemic.json and epidemic.csv to this directory, too
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum EpidemicFormat {
    /// Text for people.
    Table,
    /// JSON for programs: one object.
    Json,
    /// CSV for spreadsheets: one row per policy.
    Csv,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Direction {
    Push,
    Pull,
    PushPull,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Interest {
    Feedback,
    Blind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum StopRule {
    Counter,
    Coin,
}

// Error for figures that differ from the published ones.
#[derive(Debug, thiserror::Error)]
#[error("not as published: {0}; see OUT")]
struct NotAsPublished(usize);

impl EpidemicArgs {
    pub(super) fn run(&self) -> Outcome {
        let findings =
            epidemic::study(&self.study()).ok_or(ExperimentError::CalibrationInterrupted)?;
        if let Some(dir) = &self.out {
            experiment::create(dir)?;
            write_file(&dir.join("epidemic.json"), &findings.to_json())?;
            write_file(&dir.join("epidemic.csv"), &findings.to_csv())?;
        }
        let text = match self.format {
            EpidemicFormat::Table => findings.to_table_within(table::width()),
            EpidemicFormat::Json => findings.to_json(),
            EpidemicFormat::Csv => findings.to_csv(),
        };
        io::stdout().lock().write_all(text.as_bytes())?;
        match findings.count_failures() {
            0 => Ok(()),
            outside => Err(NotAsPublished(outside).into()),
        }
    }

    /// Builds the study that the arguments describe.
    fn study(&self) -> Study {
        let Self { sites, runs, seed, .. } = *self;
        Study { policies: self.policies(), sites, runs, seed }
    }

    /// All combinations: for each kind, each partner rule, and for each of those, each k.
    fn policies(&self) -> Vec<Policy> {
        let is_published =
            self.exchange.is_empty() && self.interest.is_empty() && self.stop.is_empty();
        let kinds =
            if is_published { TABLES.map(|table| table.policy).to_vec() } else { self.kinds() };
        let with_all_k = |policy: Epidemic| {
            let table = Table::of(policy).filter(|_| is_published);
            let ks = given_or(&self.k, &[1, 2, 3, 4, 5]).into_iter();
            let is_wanted =
                |k: &u8| !self.k.is_empty() || table.is_none_or(|table| table.row(*k).is_some());
            ks.filter(is_wanted).map(|k| with_k(policy, k)).collect::<Vec<_>>()
        };
        let partners = given_or(&self.partner, &[Partner::Any]);
        let with_all_partners = |kind: Epidemic| {
            let policies = with_all_k(kind);
            partners.iter().flat_map(move |&partner| {
                let policy = |&epidemic: &Epidemic| Policy { epidemic, partner };
                policies.iter().map(policy).collect::<Vec<_>>()
            })
        };
        kinds.into_iter().flat_map(with_all_partners).collect()
    }

    /// Kinds of policies named on the command line. Missing arguments default to those of the first published
    /// table.
    fn kinds(&self) -> Vec<Epidemic> {
        let mut kinds = Vec::new();
        for exchange in given_or(&self.exchange, &[Direction::Push]) {
            for interest in given_or(&self.interest, &[Interest::Feedback]) {
                for stop in given_or(&self.stop, &[StopRule::Counter]) {
                    kinds.push(policy(exchange, interest, stop));
                }
            }
        }
        kinds
    }
}

fn policy(exchange: Direction, interest: Interest, stop: StopRule) -> Epidemic {
    Epidemic {
        exchange: match exchange {
            Direction::Push => Exchange::Push,
            Direction::Pull => Exchange::Pull,
            Direction::PushPull => Exchange::PushPull,
        },
        feedback: interest == Interest::Feedback,
        stop: match stop {
            StopRule::Counter => Stop::Counter(1),
            StopRule::Coin => Stop::Coin(1),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::super::experiment::ExperimentCommand;
    use super::super::experiment::tests::parse;
    use super::*;

    fn study(flags: &str) -> Option<Study> {
        let line = format!("kv-demo experiment epidemic {flags}");
        let Some(ExperimentCommand::Epidemic(args)) = parse(&line).ok()?.command else {
            return None;
        };
        Some(args.study())
    }

    #[test]
    fn without_flags_the_published_tables_are_reproduced() {
        let study = study("").unwrap();
        assert_eq!((study.policies.len(), study.sites, study.runs), (13, 1_000, 1_000));
        let first = Epidemic { exchange: Exchange::Push, feedback: true, stop: Stop::Counter(1) };
        assert_eq!(study.policies[0], Policy { epidemic: first, partner: Partner::Any });
        let last = Epidemic { exchange: Exchange::Pull, feedback: true, stop: Stop::Counter(3) };
        assert_eq!(study.policies[12], Policy { epidemic: last, partner: Partner::Any });
    }

    #[test]
    fn named_policies_are_all_combinations() {
        let named = study("--exchange push-pull,pull --stop coin,counter --k 2,7").unwrap();
        assert_eq!(named.policies.len(), 8);
        let first = Epidemic { exchange: Exchange::PushPull, feedback: true, stop: Stop::Coin(2) };
        assert_eq!(named.policies[0].epidemic, first);
        assert_eq!(study("--interest blind").unwrap().policies.len(), 5);
        assert_eq!(study("--k 6").unwrap().policies.len(), 3);
    }

    #[test]
    fn partners_are_taken_with_commas_and_repeated_each_with_all_k() {
        let policies = study("--partner any,unsent --partner not-back --k 1,2").unwrap().policies;
        assert_eq!(policies.len(), 3 * 3 * 2);
        let partners: Vec<Partner> = policies[..6].iter().map(|policy| policy.partner).collect();
        let [any, unsent, not_back] = [Partner::Any, Partner::Unsent, Partner::NotBack];
        assert_eq!(partners, [any, any, unsent, unsent, not_back, not_back]);
        assert_eq!(policies[0].epidemic, policies[2].epidemic);
        let tables = study("--partner unsent").unwrap().policies;
        assert_eq!(tables.len(), 13, "those of the tables, to compare with");
        assert!(study("--partner back").is_none());
    }

    #[test]
    fn numbers_out_of_range_are_refused() {
        for flags in ["--k 0", "--k 256", "--sites 1", "--sites 100001", "--runs 0", "--stop 3"] {
            assert_eq!(study(flags), None, "{flags}");
        }
    }
}
