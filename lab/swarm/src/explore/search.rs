//! Enumerates the schedules within some bounds, those with fewer faults first.

use core::time::Duration;

use super::execution::{Bounds, RunError, run};
use super::fault::Schedule;

/// A schedule under which the nodes fail.
#[derive(Debug)]
pub(crate) struct Counterexample(pub(crate) Schedule);

/// A search with its results so far.
#[derive(Debug)]
pub(crate) struct Search {
    pub(crate) bounds: Bounds,
    /// Number of schedules that have passed, indexed by their number of faults.
    pub(crate) schedules: Vec<u64>,
    /// Number of steps in all these schedules.
    pub(crate) steps: u64,
    pub(crate) slowest_recovery: Duration,
}

impl Search {
    pub(crate) const fn new(bounds: Bounds) -> Self {
        Self { bounds, schedules: Vec::new(), steps: 0, slowest_recovery: Duration::ZERO }
    }

    pub(crate) const fn is_complete(&self) -> bool {
        self.schedules.len() > self.bounds.faults
    }

    /// Runs all schedules that have one fault more than those of the previous call. The first call runs the empty one.
    ///
    /// The shorter schedules run again to list their extensions. That costs a few percent, and needs no memory.
    pub(crate) fn deepen(&mut self) -> Result<(), Counterexample> {
        let count = self.visit(&mut Schedule::default())?;
        self.schedules.push(count);
        Ok(())
    }

    /// Runs the schedules of the present depth that begin with `schedule`, and returns their number.
    fn visit(&mut self, schedule: &mut Schedule) -> Result<u64, Counterexample> {
        let passed = run(&self.bounds, schedule).map_err(|error| match error {
            RunError::Defect(_) => Counterexample(schedule.clone()),
            RunError::ImpossibleFault(_) => unreachable!("{schedule} did not repeat its parent"),
        })?;
        if schedule.0.len() == self.schedules.len() {
            self.steps += passed.steps;
            self.slowest_recovery = self.slowest_recovery.max(passed.recovery);
            return Ok(1);
        }
        let mut count = 0;
        for fault in passed.further_faults {
            schedule.0.push(fault);
            count += self.visit(schedule)?;
            schedule.0.pop();
        }
        Ok(count)
    }
}
