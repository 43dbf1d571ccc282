//! Rumour mongering in cycles, as studied by Demers et al. 1987 (§1.4): residue, traffic and delay of rumours,
//! depending on the policy for losing interest.
//!
//! Simulates cycles and sites only, without nodes or a network. [`Epidemic::cools`] of the core decides when a site
//! loses interest, so there is no second copy of this rule. `spread.rs` defines a cycle.

mod published;
mod render;
mod spread;
mod theory;

use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, Ordering};

use clap::ValueEnum;
use rumormill::{Epidemic, Exchange, Stop};
use rumormill_sim::{Chance, Part};
use serde::Serialize;

pub(crate) use published::{Printed, Published, SITES, TABLES, Table, Verdict};

use super::batch::progress_bar;
use super::interrupt::is_interrupted;
use crate::summary::Statistics;
use published::{TOLERANCE, runs_to_judge};
use spread::{EpidemicResult, spread};

/// Maximum number of sites.
pub const SITES_MAX: u32 = 100_000;
/// Maximum number of runs per policy.
pub const RUNS_MAX: u32 = 1_000_000;
/// Number of runs that a thread takes at a time.
const SHARE: u32 = 64;

/// Options of a study.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Study {
    /// Policies to compare.
    pub policies: Vec<Policy>,
    /// Number of sites, 2 to [`SITES_MAX`].
    pub sites: u32,
    /// Number of epidemics per policy, 1 to [`RUNS_MAX`].
    pub runs: u32,
    /// Seed of all randomness.
    pub seed: u64,
}

/// Policy of rumour mongering.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    /// Direction of the exchange, and the rule for losing interest.
    pub epidemic: Epidemic,
    /// Restriction on the recipients.
    pub partner: Partner,
}

/// Recipients that a site may choose. A site without any left loses interest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Partner {
    /// Any other site, as in the published tables.
    Any,
    /// All except the site that the rumour came from. If several sent the rumour in one cycle, the first one counts.
    NotBack,
    /// As `not-back`, and no site a second time.
    Unsent,
}

impl Partner {
    /// Name on the command line.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Any => "any",
            Self::NotBack => "not-back",
            Self::Unsent => "unsent",
        }
    }
}

/// Results of a study.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Findings {
    /// Number of sites.
    pub sites: u32,
    /// Number of epidemics per policy.
    pub runs: u32,
    /// Seed of all randomness.
    pub seed: u64,
    /// Results per policy.
    pub rows: Vec<PolicyResult>,
}

/// Results of one policy: means over all runs, with half the width of their 95 % confidence intervals.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct PolicyResult {
    /// Direction of the exchange: push, pull or push-pull.
    pub exchange: &'static str,
    /// Contacts that reduce the interest: feedback or blind.
    pub interest: &'static str,
    /// Rule for losing interest: counter or coin.
    pub stop: &'static str,
    /// Recipients that a site may choose: any, not-back or unsent.
    pub partner: &'static str,
    /// Number of contacts until the interest is lost, or k for a probability of 1/k per contact.
    pub k: u8,
    /// Residue s: share of the sites that never received the rumour.
    pub residue: f64,
    /// Half width of the confidence interval of `residue`.
    pub residue_ci95: Option<f64>,
    /// Number of sites that never received the rumour, sum of all runs.
    pub missed: u64,
    /// Traffic m: copies sent per site.
    pub traffic: f64,
    /// Half width of the confidence interval of `traffic`.
    pub traffic_ci95: Option<f64>,
    /// Mean number of cycles until a site received the rumour. `None` if no site ever did.
    pub t_ave: Option<f64>,
    /// Number of cycles until the last site received the rumour.
    pub t_last: Option<f64>,
    /// e to the power of -m: the residue of any push (Demers et al. §1.4).
    pub push_law: f64,
    /// Published table with this policy.
    pub table: Option<&'static str>,
    /// Published figures for this k.
    pub published: Option<Published>,
    /// Comparison with the published residue.
    pub residue_is: Option<Verdict>,
    /// Number of runs needed to compare the residue, if these were too few.
    pub runs_to_judge: Option<u64>,
    /// Comparison with the published traffic.
    pub traffic_is: Option<Verdict>,
}

/// Runs the study on all cores. The results do not depend on the number of cores. `None` if the user interrupted.
#[must_use]
pub fn study(study: &Study) -> Option<Findings> {
    let bar = progress_bar(study.policies.len() * study.runs as usize);
    let row = |&policy: &Policy| {
        let k = k_of(policy.epidemic);
        bar.set_message(format!(
            "{}, {}, k = {k}",
            words(policy.epidemic).join(", "),
            policy.partner.word()
        ));
        let results = results(study, policy, &|runs| bar.inc(runs))?;
        Some(PolicyResult::new(policy, study, &results))
    };
    let rows = study.policies.iter().map(row).collect::<Option<Vec<_>>>();
    bar.finish_and_clear();
    Some(Findings { sites: study.sites, runs: study.runs, seed: study.seed, rows: rows? })
}

/// Results of all runs of a policy, in no particular order. `None` if the user interrupted.
fn results(
    study: &Study,
    policy: Policy,
    done: &(dyn Fn(u64) + Sync),
) -> Option<Vec<EpidemicResult>> {
    let (next, all) = (AtomicU32::new(0), Mutex::new(Vec::new()));
    let work = || {
        while !is_interrupted() {
            let first = next.fetch_add(SHARE, Ordering::Relaxed);
            let share = first..study.runs.min(first.saturating_add(SHARE));
            if share.is_empty() {
                return;
            }
            let results: Vec<EpidemicResult> =
                share.map_while(|run| run_once(study, policy, run)).collect();
            done(results.len() as u64);
            all.lock().unwrap_or_else(std::sync::PoisonError::into_inner).extend(results);
        }
    };
    std::thread::scope(|scope| {
        for _ in 1..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
        work();
    });
    let all = all.into_inner().unwrap_or_default();
    (all.len() == study.runs as usize).then_some(all)
}

fn run_once(study: &Study, policy: Policy, run: u32) -> Option<EpidemicResult> {
    // Each run of each policy has a random stream of its own, so that adding others does not change the results.
    let mut rng = Chance::child(study.seed, Part::Process(run, code(policy)));
    (!is_interrupted()).then(|| spread(policy, study.sites, &mut rng))
}

/// Unique number of a policy.
fn code(Policy { epidemic, partner }: Policy) -> u32 {
    let partner = match partner {
        Partner::Any => 0,
        Partner::NotBack => 1,
        Partner::Unsent => 2,
    };
    let exchange = match epidemic.exchange {
        Exchange::Push => 0,
        Exchange::Pull => 1,
        Exchange::PushPull => 2,
    };
    let (stop, k) = match epidemic.stop {
        Stop::Counter(k) => (0, k),
        Stop::Coin(k) => (1, k),
    };
    let interest = u32::from(epidemic.feedback);
    partner << 18 | exchange << 16 | interest << 9 | stop << 8 | u32::from(k)
}

/// Returns the same policy with another k.
#[must_use]
pub(crate) fn with_k(policy: Epidemic, k: u8) -> Epidemic {
    let stop = match policy.stop {
        Stop::Counter(_) => Stop::Counter(k),
        Stop::Coin(_) => Stop::Coin(k),
    };
    Epidemic { stop, ..policy }
}

fn k_of(policy: Epidemic) -> u8 {
    match policy.stop {
        Stop::Counter(k) | Stop::Coin(k) => k,
    }
}

/// Formats a policy as on the command line, without k.
fn words(policy: Epidemic) -> [&'static str; 3] {
    let exchange = match policy.exchange {
        Exchange::Push => "push",
        Exchange::Pull => "pull",
        Exchange::PushPull => "push-pull",
    };
    let stop = match policy.stop {
        Stop::Counter(_) => "counter",
        Stop::Coin(_) => "coin",
    };
    [exchange, if policy.feedback { "feedback" } else { "blind" }, stop]
}

impl PolicyResult {
    fn new(policy: Policy, study: &Study, results: &[EpidemicResult]) -> Self {
        let (Policy { epidemic, partner }, &Study { sites, runs, .. }) = (policy, study);
        let over = |figure: &dyn Fn(&EpidemicResult) -> Option<f64>| -> Statistics {
            results.iter().filter_map(figure).collect()
        };
        let residues = over(&|result| Some(f64::from(result.missed) / f64::from(sites)));
        let traffics = over(&|result| Some(result.sent as f64 / f64::from(sites)));
        // The origin did not receive the rumour from any site.
        let reached = |result: &EpidemicResult| sites - 1 - result.missed;
        let averages = over(&|result| {
            (reached(result) > 0).then(|| result.arrivals as f64 / f64::from(reached(result)))
        });
        let lasts = over(&|result| (reached(result) > 0).then_some(f64::from(result.last)));
        let residue = residues.mean().unwrap_or_default();
        let traffic = traffics.mean().unwrap_or_default();
        let missed = results.iter().map(|result| u64::from(result.missed)).sum();
        let is_published = sites == SITES && partner == Partner::Any;
        let table = Table::of(epidemic).filter(|_| is_published);
        let published = table.and_then(|table| table.row(k_of(epidemic)));
        let residue_is =
            published.map(|row| Verdict::of_residue(row.residue, residue, missed, runs));
        let is_few = residue_is == Some(Verdict::TooFew);
        let [exchange, interest, stop] = words(epidemic);
        Self {
            exchange,
            interest,
            stop,
            partner: partner.word(),
            k: k_of(epidemic),
            residue,
            residue_ci95: residues.ci95(),
            missed,
            traffic,
            traffic_ci95: traffics.ci95(),
            t_ave: averages.mean(),
            t_last: lasts.mean(),
            push_law: (-traffic).exp(),
            table: table.map(|table| table.name),
            published,
            residue_is,
            runs_to_judge: published.filter(|_| is_few).map(|row| runs_to_judge(row.residue)),
            traffic_is: published.map(|row| Verdict::of(row.traffic, traffic)),
        }
    }

    /// Returns the calculated residue of this policy, if the calculation contradicts the published residue.
    fn corrected_residue(&self) -> Option<f64> {
        theory::correct_residue(self.table?, self.k, self.published?.residue)
    }

    fn is_residue_wrong(&self) -> bool {
        match (self.residue_is, self.corrected_residue()) {
            (None | Some(Verdict::TooFew), _) => false,
            (_, Some(expected)) => (self.residue - expected).abs() > expected * TOLERANCE,
            (Some(verdict), None) => verdict == Verdict::Outside,
        }
    }

    fn verdicts(&self) -> impl Iterator<Item = Verdict> {
        self.residue_is.into_iter().chain(self.traffic_is)
    }
}

impl Findings {
    /// Number of residues and traffics with this verdict.
    #[must_use]
    pub fn count(&self, verdict: Verdict) -> usize {
        self.rows.iter().flat_map(PolicyResult::verdicts).filter(|&found| found == verdict).count()
    }

    /// Counts the figures that differ from the paper, or from theory where theory contradicts the paper.
    pub(crate) fn count_failures(&self) -> usize {
        let traffics = self.rows.iter().filter(|row| row.traffic_is == Some(Verdict::Outside));
        traffics.count() + self.rows.iter().filter(|row| row.is_residue_wrong()).count()
    }
}

#[cfg(test)]
mod tests;
