//! Runs the random fault scenarios of many seeds (a *swarm*), and sums up their results in a [`Tally`].
//!
//! A tally depends only on the seeds, on the kinds of faults that are disabled (*masked*), and on the code under test.
//! Several machines can therefore each run a range of seeds, and [`Tally::merge`] combines their results.

use core::fmt;
use core::hash::Hasher as _;
use core::panic::AssertUnwindSafe;
use core::time::Duration;
use std::collections::BTreeMap;
use std::panic::catch_unwind;
use std::sync::OnceLock;

use rumormill::Mode;
use rumormill_sim::{Hash, Tracer};
use serde::{Deserialize, Serialize};
use siphasher::sip128::{Hasher128 as _, SipHasher13};
use thiserror::Error;

use crate::contract::Trial;
use crate::scenario::{Class, Classes, Outcome, Scenario};

/// A swarm with at least this many seeds must have triggered every kind of fault.
pub const TELLING_SEEDS: u64 = 200;
/// Maximum number of failures whose details are kept. Further failures are only counted.
pub const FAILURES_KEPT: usize = 100;
/// Maximum number of seeds of a swarm.
pub const SEEDS_MAX: u64 = 1 << 40;

const MICROS_PER_HOUR: f64 = 3_600e6;

/// The choice of faults for a swarm.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Choice {
    /// The kinds of faults that are disabled.
    pub no: Classes,
}

impl Choice {
    /// Returns the scenario of a seed, without the disabled faults.
    #[must_use]
    pub fn scenario(&self, seed: u64) -> Scenario {
        Scenario::draw(seed).without(self.no)
    }

    /// The command that runs a seed again.
    #[must_use]
    pub fn command(&self, seed: u64) -> String {
        let mut command = format!("sim run --seed {seed}");
        if self.no != Classes::NONE {
            command += &format!(" --no {}", self.no);
        }
        command
    }

    /// Returns the kinds of faults that are enabled, and must therefore occur in a large swarm.
    fn expected(&self) -> impl Iterator<Item = Class> {
        let Self { no } = *self;
        Class::ALL.iter().copied().filter(move |class| !no.has(*class))
    }
}

/// The way in which a seed failed. The variants are ordered from most to least severe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// The code panicked: a bug of ours.
    Panic,
    /// A safety rule was violated.
    Breach,
    /// A liveness expectation was not met.
    NoConvergence,
}

/// A seed that failed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Failure {
    /// The seed.
    pub seed: u64,
    /// Kind of the failure.
    pub kind: Kind,
    /// The name of the violated rule. Failures with the same rule are treated as the same bug.
    pub rule: String,
    /// Description of the failure.
    pub what: String,
    /// The command that reproduces the failure.
    pub command: String,
}

/// Returns a fingerprint of the program's behaviour, which is the hash of three small runs in different modes.
///
/// Every build of the same source has the same fingerprint on every machine. A code change that affects none of the
/// three runs does not change the fingerprint.
#[must_use]
pub fn behaviour() -> Hash {
    static BEHAVIOUR: OnceLock<Hash> = OnceLock::new();
    *BEHAVIOUR.get_or_init(|| {
        let mut hasher = SipHasher13::new_with_keys(7, 8);
        for (seed, mode) in [(1, Mode::Classic), (12, Mode::Matching), (4, Mode::ThesisMatching)] {
            let scenario = Scenario { mode, ..Scenario::draw(seed).with_nodes(3) };
            // A panic counts as behaviour too, and contributes a hash of 0.
            let ran = catch_unwind(|| scenario.run(Tracer::default()).1.hash());
            hasher.write(&ran.unwrap_or(Hash(0)).0.to_be_bytes());
        }
        Hash(hasher.finish128().as_u128())
    })
}

/// Runs one seed.
///
/// # Errors
///
/// [`Failure`] if the run panics, violates a rule or does not converge.
pub fn run_seed(seed: u64, choice: &Choice) -> Result<(Scenario, Outcome), Failure> {
    let scenario = choice.scenario(seed);
    match run_scenario(&scenario, choice.command(seed)) {
        Ok(outcome) => Ok((scenario, outcome)),
        Err(failure) => Err(failure),
    }
}

/// Runs a scenario. `command` is stored in a failure as the way to reproduce it.
///
/// # Errors
///
/// [`Failure`] if the run panics, violates a rule or does not converge.
pub fn run_scenario(scenario: &Scenario, command: String) -> Result<Outcome, Failure> {
    let ran = catch_unwind(AssertUnwindSafe(|| scenario.run(Tracer::default()).0));
    let (kind, rule, what) = match ran {
        Ok(Ok(outcome)) => return Ok(outcome),
        Ok(Err(violation)) => {
            let is_breach = violation.is_breach();
            let kind = if is_breach { Kind::Breach } else { Kind::NoConvergence };
            (kind, violation.rule(), violation.to_string())
        }
        Err(panic) => describe_panic(&*panic),
    };
    Err(Failure { seed: scenario.seed, kind, rule, what, command })
}

/// Runs the [`Trial`] of a seed, and returns the hash of the run.
///
/// # Errors
///
/// [`Failure`] if the run panics or violates the contract.
pub fn run_trial(seed: u64) -> Result<Hash, Failure> {
    run_drawn(seed, Trial::draw, "--trial")
}

/// Runs the [trial with sites](Trial::draw_sites) of a seed, and returns the hash of the run.
///
/// # Errors
///
/// [`Failure`] if the run panics or violates the contract.
pub fn run_sites(seed: u64) -> Result<Hash, Failure> {
    run_drawn(seed, Trial::draw_sites, "--trial --sites")
}

/// Runs the [trial with zones](Trial::draw_zones) of a seed, and returns the hash of the run.
///
/// # Errors
///
/// [`Failure`] if the run panics or violates the contract.
pub fn run_zones(seed: u64) -> Result<Hash, Failure> {
    run_drawn(seed, Trial::draw_zones, "--trial --zones")
}

/// Runs the [trial on a chain or a ring](Trial::draw_paths) of a seed, and returns the hash of the run.
///
/// # Errors
///
/// [`Failure`] if the run panics or violates the contract.
pub fn run_paths(seed: u64) -> Result<Hash, Failure> {
    run_drawn(seed, Trial::draw_paths, "--trial --paths")
}

fn run_drawn(seed: u64, draw: fn(u64) -> Trial, flags: &str) -> Result<Hash, Failure> {
    let (kind, rule, what) = match catch_unwind(|| draw(seed).run(Tracer::default())) {
        Ok((Ok(_), tracer)) => return Ok(tracer.hash()),
        Ok((Err(finding), _)) => {
            let kind = if finding.clause.is_safety() { Kind::Breach } else { Kind::NoConvergence };
            (kind, format!("{:?}", finding.clause), finding.what)
        }
        Err(panic) => describe_panic(&*panic),
    };
    Err(Failure { seed, kind, rule, what, command: format!("sim run {flags} --seed {seed}") })
}

/// Returns the kind, the rule and the description for the failure of a run that panicked.
fn describe_panic(panic: &(dyn core::any::Any + Send)) -> (Kind, String, String) {
    let what = words(panic);
    // Cut the message at its first digit, because the numbers in an assertion differ between runs.
    let rule = what.split(|c: char| c.is_ascii_digit()).next().unwrap_or_default();
    (Kind::Panic, rule.to_owned(), what)
}

pub(crate) fn words(panic: &(dyn core::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
    text.unwrap_or("it panicked").to_owned()
}

/// Reduces a failure to a minimal set of fault kinds.
///
/// Disables one kind after another while the run still fails in the same way, until every remaining kind is needed.
#[must_use]
pub fn shrink(failure: Failure, choice: &Choice) -> Failure {
    let seed = failure.seed;
    shrink_by(failure, choice, |fewer| run_seed(seed, fewer).err())
}

/// Like [`shrink`], but calls `again` to rerun the seed with fewer faults.
#[must_use]
pub fn shrink_by(
    failure: Failure,
    choice: &Choice,
    mut again: impl FnMut(&Choice) -> Option<Failure>,
) -> Failure {
    let (mut best, mut choice) = (failure, *choice);
    loop {
        let before = choice;
        for class in choice.scenario(best.seed).faults.iter() {
            let mut fewer = choice;
            fewer.no.insert(class);
            // A failure of a different rule is a different bug, so it does not count.
            let is_alike = |found: &Failure| (found.kind, &found.rule) == (best.kind, &best.rule);
            if let Some(found) = again(&fewer).filter(is_alike) {
                (best, choice) = (found, fewer);
            }
        }
        // Repeat until nothing changes, because disabling one kind may make another kind unnecessary.
        if choice == before {
            return best;
        }
    }
}

/// A range of consecutive seeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Range {
    /// First seed.
    pub start: u64,
    /// Number of seeds.
    pub seeds: u64,
}

impl Range {
    const fn end(self) -> u64 {
        self.start.saturating_add(self.seeds)
    }
}

/// Number of faults of a kind, and of the seeds with such faults.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Times {
    /// Total number of faults.
    pub times: u64,
    /// Number of seeds with such a fault.
    pub seeds: u64,
}

/// Maximum and sum of durations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Spans {
    /// The longest, in microseconds.
    pub max_us: u64,
    /// Sum of the spans in microseconds.
    pub sum_us: u64,
}

impl Spans {
    fn add(&mut self, span: Duration) {
        let micros = u64::try_from(span.as_micros()).unwrap_or(u64::MAX);
        self.merge(Self { max_us: micros, sum_us: micros });
    }

    fn merge(&mut self, other: Self) {
        self.max_us = self.max_us.max(other.max_us);
        self.sum_us = self.sum_us.saturating_add(other.sum_us);
    }

    /// Formats the mean over `of` durations, and the maximum.
    fn words(self, of: u64) -> String {
        let mean = Duration::from_micros(self.sum_us.checked_div(of).unwrap_or_default());
        format!("{mean:?} on average, {:?} at most", Duration::from_micros(self.max_us))
    }
}

/// Summed results of seeds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Tally {
    /// Version of the program.
    pub version: String,
    /// The fingerprint from [`behaviour`]. It distinguishes builds that share a version number.
    pub behaviour: String,
    /// Masked kinds of faults.
    pub no: String,
    /// Ranges of seeds, ordered, without overlaps.
    pub ranges: Vec<Range>,
    /// Number of passed seeds.
    pub passed: u64,
    /// Number of failed seeds.
    pub failed: u64,
    /// The worst failures, ordered by seed.
    pub failures: Vec<Failure>,
    /// Virtual time of all passed seeds, in microseconds.
    pub cluster_us: u64,
    /// Virtual time of all passed seeds, multiplied by their nodes.
    pub node_us: u64,
    /// Steps of the seeds' worlds.
    pub steps: u64,
    /// Datagrams that were sent.
    pub datagrams: u64,
    /// Bytes on the wire.
    pub wire_bytes: u64,
    /// Time from the end of the faults until the member lists converged, in passed runs.
    pub healed: Spans,
    /// Time from the last broadcast until all nodes had the same broadcasts, in passed runs.
    pub delivered: Spans,
    /// Number of faults that happened, by kind.
    pub fired: BTreeMap<String, Times>,
    /// Combined hash of all passed runs. It does not depend on their order.
    pub hash: String,
}

/// Reason for which tallies cannot be added.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum MergeError {
    /// The tallies come from different programs.
    #[error("versions {0} and {1} draw different scenarios")]
    Versions(String, String),
    /// The tallies come from builds that behave differently.
    #[error(
        "they come from different commits: in one nodes behave as {0}, in the other as {1}; \
         run all parts with one build"
    )]
    Behaviours(String, String),
    /// A part's number of results differs from its number of seeds.
    #[error("it has {results} results for {seeds} seeds: it was changed or cut short")]
    Results {
        /// Number of results, passed and failed.
        results: u64,
        /// Number of seeds that were run.
        seeds: u64,
    },
    /// The tallies were made with different kinds of faults disabled.
    #[error("they did not run the same faults: --no {0}, and --no {1}")]
    Choices(String, String),
    /// A seed would count twice.
    #[error("both ran seed {0}")]
    Twice(u64),
    /// A hash is malformed.
    #[error("`{0}` is no hash")]
    Hash(String),
}

impl Tally {
    /// Creates an empty tally.
    #[must_use]
    pub fn new(choice: &Choice) -> Self {
        Self {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            behaviour: behaviour().to_string(),
            no: choice.no.to_string(),
            fired: choice
                .expected()
                .map(|class| (class.name().to_owned(), Times::default()))
                .collect(),
            hash: Hash(0).to_string(),
            ..Self::default()
        }
    }

    /// Adds one seed.
    pub fn add(&mut self, seed: u64, ran: Result<(Scenario, Outcome), Failure>) {
        match ran {
            Ok((scenario, outcome)) => self.add_outcome(&scenario, &outcome),
            Err(failure) => {
                self.failed += 1;
                self.failures.push(failure);
            }
        }
        self.ranges.push(Range { start: seed, seeds: 1 });
        self.tidy();
    }

    /// Adds a seed of which only the trial was run.
    pub fn add_trial(&mut self, seed: u64, ran: Result<Hash, Failure>) {
        match ran {
            Ok(hash) => {
                self.passed += 1;
                self.add_hash(seed, hash);
                self.ranges.push(Range { start: seed, seeds: 1 });
                self.tidy();
            }
            Err(failure) => self.add(seed, Err(failure)),
        }
    }

    fn add_outcome(&mut self, scenario: &Scenario, outcome: &Outcome) {
        self.passed += 1;
        let micros = outcome.ended_at.as_micros();
        self.cluster_us += micros;
        self.node_us += micros * scenario.nodes as u64;
        self.steps += outcome.stats.steps;
        self.datagrams += outcome.stats.datagrams;
        self.wire_bytes += outcome.stats.wire_bytes();
        self.healed.add(outcome.healed_after);
        self.delivered.add(outcome.delivered_after);
        for &class in Class::ALL {
            let times = outcome.fired.times(class);
            if times > 0 {
                let sum = self.fired.entry(class.name().to_owned()).or_default();
                sum.times += times;
                sum.seeds += 1;
            }
        }
        self.add_hash(scenario.seed, outcome.hash);
    }

    fn add_hash(&mut self, seed: u64, hash: Hash) {
        let mut hasher = SipHasher13::new_with_keys(5, 6);
        hasher.write(&seed.to_be_bytes());
        hasher.write(&hash.0.to_be_bytes());
        let sum = self.hash_sum().unwrap_or_default().wrapping_add(hasher.finish128().as_u128());
        self.hash = Hash(sum).to_string();
    }

    fn hash_sum(&self) -> Result<u128, MergeError> {
        u128::from_str_radix(&self.hash, 16).map_err(|_| MergeError::Hash(self.hash.clone()))
    }

    /// Puts ranges and failures in order.
    fn tidy(&mut self) {
        // The worst failures are kept, whatever their seeds.
        self.failures.sort_by_key(|failure| (failure.kind, failure.seed));
        self.failures.truncate(FAILURES_KEPT);
        self.failures.sort();
        self.ranges.sort();
        let mut joined: Vec<Range> = Vec::new();
        for range in self.ranges.drain(..) {
            match joined.last_mut() {
                Some(last) if last.end() == range.start => last.seeds += range.seeds,
                _ => joined.push(range),
            }
        }
        self.ranges = joined;
    }

    /// Checks that the tally has exactly one result for every seed in its ranges.
    ///
    /// # Errors
    ///
    /// [`MergeError::Results`], [`MergeError::Twice`], [`MergeError::Hash`].
    pub fn check(&self) -> Result<(), MergeError> {
        let twice = self.ranges.windows(2).find(|pair| pair[0].end() > pair[1].start);
        if let Some(pair) = twice {
            return Err(MergeError::Twice(pair[1].start));
        }
        let seeds = self.ranges.iter().fold(0_u64, |sum, range| sum.saturating_add(range.seeds));
        let results = self.passed.saturating_add(self.failed);
        if results != seeds {
            return Err(MergeError::Results { results, seeds });
        }
        self.hash_sum().map(|_| ())
    }

    /// Adds the results of another tally, which must cover different seeds.
    ///
    /// # Errors
    ///
    /// [`MergeError`] if the tallies are incompatible or inconsistent. `self` is then unchanged.
    pub fn merge(&mut self, other: &Self) -> Result<(), MergeError> {
        if self.version != other.version {
            return Err(MergeError::Versions(self.version.clone(), other.version.clone()));
        }
        if self.behaviour != other.behaviour {
            let behaviours = [self, other].map(|tally| tally.behaviour.clone());
            let [one, two] = behaviours;
            return Err(MergeError::Behaviours(one, two));
        }
        if self.no != other.no {
            return Err(MergeError::Choices(self.no.clone(), other.no.clone()));
        }
        self.check()?;
        other.check()?;
        for one in &self.ranges {
            let overlaps = |two: &&Range| one.start.max(two.start) < one.end().min(two.end());
            if let Some(two) = other.ranges.iter().find(overlaps) {
                return Err(MergeError::Twice(one.start.max(two.start)));
            }
        }
        let hash = self.hash_sum()?.wrapping_add(other.hash_sum()?);
        self.hash = Hash(hash).to_string();
        for (sum, more) in [
            (&mut self.passed, other.passed),
            (&mut self.failed, other.failed),
            (&mut self.cluster_us, other.cluster_us),
            (&mut self.node_us, other.node_us),
            (&mut self.steps, other.steps),
            (&mut self.datagrams, other.datagrams),
            (&mut self.wire_bytes, other.wire_bytes),
        ] {
            *sum = sum.saturating_add(more);
        }
        self.healed.merge(other.healed);
        self.delivered.merge(other.delivered);
        for (name, more) in &other.fired {
            let sum = self.fired.entry(name.clone()).or_default();
            sum.times = sum.times.saturating_add(more.times);
            sum.seeds = sum.seeds.saturating_add(more.seeds);
        }
        self.failures.extend_from_slice(&other.failures);
        self.ranges.extend_from_slice(&other.ranges);
        self.tidy();
        Ok(())
    }

    /// Number of seeds.
    #[must_use]
    pub fn seeds(&self) -> u64 {
        self.ranges.iter().map(|range| range.seeds).sum()
    }

    /// Worst kind of failure, if any.
    #[must_use]
    pub fn worst(&self) -> Option<Kind> {
        let kept = self.failures.iter().map(|failure| failure.kind).min();
        // A truncated file may count failures without listing them.
        kept.or((self.failed > 0).then_some(Kind::NoConvergence))
    }

    /// Returns the kinds of faults that never occurred. The list is empty if the swarm is too small to judge.
    #[must_use]
    pub fn never_fired(&self) -> Vec<&str> {
        if self.seeds() < TELLING_SEEDS {
            return Vec::new();
        }
        let never = self.fired.iter().filter(|(_, times)| times.times == 0);
        never.map(|(name, _)| name.as_str()).collect()
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        #[allow(clippy::cast_precision_loss, reason = "a figure for people")]
        let hours = |micros: u64| micros as f64 / MICROS_PER_HOUR;
        let ranges: Vec<_> = self
            .ranges
            .iter()
            .map(|range| format!("{} to {}", range.start, range.end().saturating_sub(1)))
            .collect();
        writeln!(f, "seeds       {} ({}), {} well", self.seeds(), ranges.join(", "), self.passed)?;
        writeln!(f, "violations  {}", self.failed)?;
        // Only scenarios have these figures.
        if self.steps > 0 {
            let (clusters, nodes) = (hours(self.cluster_us), hours(self.node_us));
            writeln!(f, "simulated   {clusters:.2} cluster-hours, {nodes:.2} node-hours")?;
            writeln!(f, "steps       {}", self.steps)?;
            writeln!(f, "datagrams   {}, {} bytes on the wire", self.datagrams, self.wire_bytes)?;
            writeln!(f, "healed      {}", self.healed.words(self.passed))?;
            writeln!(f, "delivered   {}", self.delivered.words(self.passed))?;
        }
        for (index, &class) in Class::ALL.iter().enumerate() {
            let head = if index == 0 { "faults" } else { "" };
            let Some(Times { times, seeds }) = self.fired.get(class.name()) else { continue };
            writeln!(f, "{head:<11} {class:<12} {times:>9} in {seeds} seeds")?;
        }
        writeln!(f, "behaviour   {}", self.behaviour)?;
        writeln!(f, "hash        {}", self.hash)?;
        for Failure { seed, kind, what, command, .. } in &self.failures {
            writeln!(f, "{kind:?} of seed {seed}: {what}; again with: {command}")?;
        }
        let never = self.never_fired();
        if !never.is_empty() {
            writeln!(f, "never happened: {}", never.join(", "))?;
        }
        Ok(())
    }
}
