//! Progress output for long simulations.
//!
//! A terminal gets a progress bar, and a log file gets occasional lines. Failed seeds are printed at once in both.

use std::io::Write;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};

use crate::swarm::{FAILURES_KEPT, Failure};

/// Minimum interval between progress lines in a log.
///
/// The interval grows to a tenth of the elapsed time, so that a day-long run prints about a hundred lines.
const LINE_EVERY: Duration = Duration::from_secs(30);

/// The elapsed time at which the next progress line is due.
#[derive(Debug)]
pub(super) struct Pace(Duration);

impl Pace {
    pub(super) const fn new() -> Self {
        Self(LINE_EVERY)
    }

    /// Returns whether a progress line is due. If so, also schedules the next line.
    pub(super) fn is_due(&mut self, elapsed: Duration) -> bool {
        let is_due = elapsed >= self.0;
        if is_due {
            self.0 = elapsed + LINE_EVERY.max(elapsed / 10);
        }
        is_due
    }
}

/// Creates a progress bar with `steps` steps.
pub(super) fn bar(steps: u64, template: &str) -> ProgressBar {
    let bar = ProgressBar::new(steps);
    let style = ProgressStyle::with_template(template);
    style.map_or_else(|_| bar.clone(), |style| bar.clone().with_style(style))
}

pub(super) struct Progress {
    bar: ProgressBar,
    lines: Mutex<Lines>,
}

impl Progress {
    /// Starts the progress display for `seeds` seeds.
    pub(super) fn new(seeds: u64) -> Self {
        let bar = bar(seeds, "{wide_bar} {pos}/{len} seeds, {msg}, {per_sec}, {eta}")
            .with_message("0 violations");
        Self { bar, lines: Mutex::new(Lines::new(seeds)) }
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.bar.elapsed()
    }

    /// Reports the end of a seed, with the number of passed and failed seeds.
    pub(super) fn ended(&self, failure: Option<&Failure>, passed: u64, failed: u64) {
        let mut lines = self.lines.lock().unwrap_or_else(PoisonError::into_inner);
        // The bar is hidden if standard error is not a terminal, so write plain lines instead.
        if self.bar.is_hidden() {
            lines.write(&mut std::io::stderr(), self.elapsed(), failure, [passed, failed]);
            return;
        }
        if let Some(line) = failure.and_then(|failure| lines.failure(failure)) {
            self.bar.println(line);
        }
        self.bar.set_message(format!("{failed} violations"));
        self.bar.inc(1);
    }

    pub(super) fn clear(&self) {
        self.bar.finish_and_clear();
    }
}

/// Writes progress as plain lines, for output that is not a terminal.
struct Lines {
    seeds: u64,
    failures: usize,
    pace: Pace,
}

impl Lines {
    const fn new(seeds: u64) -> Self {
        Self { seeds, failures: 0, pace: Pace::new() }
    }

    fn write(
        &mut self,
        out: &mut impl Write,
        elapsed: Duration,
        failure: Option<&Failure>,
        [passed, failed]: [u64; 2],
    ) {
        // Errors are ignored: the reader may have closed the log.
        if let Some(line) = failure.and_then(|failure| self.failure(failure)) {
            let _ = writeln!(out, "sim: {line}");
        }
        if self.pace.is_due(elapsed) {
            let (ended, seconds) = (passed + failed, elapsed.as_secs());
            let seeds = self.seeds;
            let _ = writeln!(
                out,
                "sim: {ended} of {seeds} seeds after {seconds} s, {failed} violations"
            );
        }
    }

    /// Formats a failure; `None` once too many have been reported.
    fn failure(&mut self, failure: &Failure) -> Option<String> {
        self.failures += 1;
        let Failure { seed, what, command, .. } = failure;
        (self.failures <= FAILURES_KEPT)
            .then(|| format!("seed {seed}: {what}; again with: {command}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::swarm::Kind;

    #[test]
    fn a_log_has_every_failure_with_its_command_and_a_line_now_and_then() {
        let mut lines = Lines::new(5_000);
        let mut log = Vec::new();
        let failure = Failure {
            seed: 7,
            kind: Kind::Breach,
            rule: "leaks".to_owned(),
            what: "it leaks".to_owned(),
            command: "sim run --seed 7".to_owned(),
        };
        for second in 0..5_000 {
            let failed = u64::from(second >= 10);
            let failure = (second == 10).then_some(&failure);
            let elapsed = Duration::from_secs(second);
            lines.write(&mut log, elapsed, failure, [1 + second - failed, failed]);
        }
        let log = String::from_utf8(log).unwrap();
        let told: Vec<_> = log.lines().collect();
        assert_eq!(told[0], "sim: seed 7: it leaks; again with: sim run --seed 7");
        assert_eq!(told[1], "sim: 31 of 5000 seeds after 30 s, 1 violations");
        assert!((30..60).contains(&told.len()), "{log}");
    }

    #[test]
    fn a_swarm_that_fails_everywhere_fills_no_disk() {
        let mut lines = Lines::new(1_000);
        let failure = Failure {
            seed: 7,
            kind: Kind::Panic,
            rule: "stumbles".to_owned(),
            what: "it stumbles".to_owned(),
            command: "sim run --seed 7".to_owned(),
        };
        let told = (0..1_000).filter_map(|_| lines.failure(&failure)).count();
        assert_eq!(told, FAILURES_KEPT);
    }
}
