//! Runs one schedule: checks safety after every step, and goes on until the cluster has recovered.

use core::fmt;
use core::panic::AssertUnwindSafe;
use core::time::Duration;
use std::panic::catch_unwind;

use clap::ValueEnum;
use rumormill::{EventKind, Instant};
use rumormill_sim::ProcessId;

use super::broadcasts::{Broadcasts, Carrier};
use super::cluster::SmallCluster;
use super::direct::DirectMessages;
use super::director::{Director, MemberEvent, Story};
use super::fault::{FaultKind, NAMES, Schedule, ScheduledFault, name_of};
use super::membership::Membership;
use super::subject::{Subject, Timing};
use crate::swarm::words;

/// Interval at which a run checks whether the cluster has recovered.
const RECOVERY_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Maximum number of steps of a run, beyond which the nodes count as livelocked. An ordinary run has about 200.
const STEPS_MAX: u64 = 100_000;

/// The subjects that can be explored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum SubjectName {
    /// Failure detection, and agreement on who is alive
    Membership,
    /// Broadcasts on the relay route
    Relay,
    /// Short broadcasts that share pieces on the relay route
    Bundles,
    /// Broadcasts on trees
    Trees,
    /// Reliable direct messages
    Direct,
}

impl fmt::Display for SubjectName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().expect("no subject is hidden").get_name())
    }
}

/// The cluster of a search, and the faults that can happen to it.
#[derive(Clone, Debug)]
pub(crate) struct Bounds {
    pub(crate) subject: SubjectName,
    pub(crate) members: usize,
    pub(crate) kinds: Vec<FaultKind>,
    /// Maximum number of faults in a schedule.
    pub(crate) faults: usize,
    /// The seed of the nodes' random numbers, which decide the phases of their timers and the targets of their probes.
    pub(crate) seed: u64,
}

impl Bounds {
    pub(crate) const MEMBERS_MAX: usize = NAMES.len();
}

/// The way in which the nodes have failed under a schedule.
#[derive(Debug)]
pub(crate) enum Defect {
    /// A promise was broken, or a node panicked.
    Unsafe(String),
    /// The cluster did not recover in time.
    NoRecovery(String),
}

impl fmt::Display for Defect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Unsafe(text) | Self::NoRecovery(text)) = self;
        f.write_str(text)
    }
}

/// The reason why a run did not pass.
#[derive(Debug)]
pub(crate) enum RunError {
    Defect(Defect),
    /// The run had no occasion for this fault of the schedule.
    ImpossibleFault(String),
}

/// The results of a run that has passed.
#[derive(Debug)]
pub(super) struct PassedRun {
    /// The faults by which the schedule can be extended.
    pub(super) further_faults: Vec<ScheduledFault>,
    /// Number of inputs that the nodes have handled. The state after each of them was checked.
    pub(super) steps: u64,
    /// Time from the end of the faults until the cluster had recovered for good.
    pub(super) recovery: Duration,
}

/// Runs a schedule.
pub(super) fn run(bounds: &Bounds, schedule: &Schedule) -> Result<PassedRun, RunError> {
    Execution::new(bounds, schedule).finish()
}

/// A run as a person can read it.
#[derive(Debug)]
pub(crate) struct Narration {
    pub(crate) lines: Vec<String>,
    /// The time that the recovery took.
    pub(crate) result: Result<Duration, RunError>,
}

/// Runs a schedule, and tells what happens. With `has_traffic`, the story has every datagram and write.
pub(crate) fn narrate(bounds: &Bounds, schedule: &Schedule, has_traffic: bool) -> Narration {
    let mut execution = Execution::new(bounds, schedule);
    execution.cluster.world.watch_mut().story = Some(Story { lines: Vec::new(), has_traffic });
    let result = execution.finish().map(|run| run.recovery);
    if let Err(RunError::Defect(defect)) = &result {
        execution.cluster.narrate(format_args!("WRONG: {defect}"));
    }
    let story = execution.cluster.world.watch_mut().story.take();
    Narration { lines: story.map(|story| story.lines).unwrap_or_default(), result }
}

struct Execution {
    cluster: SmallCluster,
    subject: Box<dyn Subject>,
    timing: Timing,
}

impl Execution {
    fn new(bounds: &Bounds, schedule: &Schedule) -> Self {
        let members = bounds.members;
        let subject: Box<dyn Subject> = match bounds.subject {
            SubjectName::Membership => Box::new(Membership::default()),
            SubjectName::Relay => Box::new(Broadcasts::new(Carrier::Relays, members)),
            SubjectName::Bundles => Box::new(Broadcasts::new(Carrier::Bundles, members)),
            SubjectName::Trees => Box::new(Broadcasts::new(Carrier::Trees, members)),
            SubjectName::Direct => Box::new(DirectMessages::new(members)),
        };
        let timing = subject.timing();
        let start = Instant::ZERO + timing.warm_up;
        let window = start..start + timing.window;
        let director = Director::new(schedule.clone(), bounds.kinds.clone(), window);
        let params = (0..members).map(|index| subject.params(ProcessId::new(index), members));
        let cluster = SmallCluster::new(bounds.seed, params.collect(), start, director);
        Self { cluster, subject, timing }
    }

    fn finish(&mut self) -> Result<PassedRun, RunError> {
        let recovery = catch_unwind(AssertUnwindSafe(|| self.run_until_recovered()))
            .unwrap_or_else(|panic| Err(Defect::Unsafe(format!("panic: {}", words(&*panic)))))
            .map_err(RunError::Defect)?;
        let steps = self.cluster.world.stats().steps;
        let director = self.cluster.world.watch_mut();
        if let Some(fault) = director.pending() {
            return Err(RunError::ImpossibleFault(fault.to_string()));
        }
        let further_faults = core::mem::take(&mut director.further_faults);
        Ok(PassedRun { further_faults, steps, recovery })
    }

    /// Returns the time that the recovery took.
    fn run_until_recovered(&mut self) -> Result<Duration, Defect> {
        let Timing { window, moments, calls, recovery_max, calm, .. } = self.timing;
        let start = self.cluster.start;
        // The run must not end while a further fault is still possible, or the search would miss that fault.
        let earliest_end = start + moments.iter().chain(calls).fold(window, |a, &b| a.max(b));
        let mut next_check = start;
        let mut recovered_at = None;
        let mut now = start;
        loop {
            self.advance_to(now).map_err(Defect::Unsafe)?;
            self.change_faults().map_err(Defect::Unsafe)?;
            if now == next_check {
                next_check += RECOVERY_CHECK_INTERVAL;
                let faults_end_at = self.cluster.world.watch().faults_end_at;
                match self.subject.check_recovery(&self.cluster) {
                    Ok(()) => {
                        let since = faults_end_at.max(*recovered_at.get_or_insert(now));
                        if now >= earliest_end.max(since + calm) {
                            return Ok(since.saturating_since(faults_end_at));
                        }
                    }
                    Err(lack) if now >= faults_end_at + recovery_max => {
                        let text = format!("{recovery_max:?} after the faults, {lack}");
                        return Err(Defect::NoRecovery(text));
                    }
                    Err(_) => recovered_at = None,
                }
            }
            let planned = moments.iter().chain(calls).map(|&offset| start + offset);
            let stops = planned.chain(self.cluster.outage_ends()).filter(|&at| at > now);
            now = stops.fold(next_check, Instant::min);
        }
    }

    /// Executes all steps up to a time.
    fn advance_to(&mut self, end: Instant) -> Result<(), String> {
        loop {
            let world = &mut self.cluster.world;
            let steps = world.stats().steps;
            if steps > STEPS_MAX {
                return Err(format!("the nodes are still busy after {STEPS_MAX} steps"));
            }
            let left = end.saturating_since(world.now());
            if !world.run_until(left, |world| world.stats().steps > steps) {
                return Ok(());
            }
            self.check_safety()?;
            // At `end`, the applications act after the new faults.
            if (self.cluster.start..end).contains(&self.cluster.world.now()) {
                self.act()?;
            }
        }
    }

    /// Ends the outages that are over, and offers the faults of members if this is a moment for them.
    fn change_faults(&mut self) -> Result<(), String> {
        self.cluster.end_pauses();
        if self.timing.moments.contains(&self.cluster.elapsed()) {
            for kind in FaultKind::OF_MEMBERS {
                for member in self.cluster.world.ids() {
                    if self.cluster.offer_fault(kind, member) {
                        if kind == FaultKind::Restart {
                            self.subject.on_restart(member);
                        }
                        self.check_safety()?;
                    }
                }
            }
        }
        self.cluster.end_link_outages();
        self.act()
    }

    fn act(&mut self) -> Result<(), String> {
        self.subject.act(&mut self.cluster);
        self.check_safety()
    }

    fn check_safety(&mut self) -> Result<(), String> {
        let director = self.cluster.world.watch_mut();
        if let Some(breach) = director.checker.breach() {
            return Err(format!(
                "at {}, {}: {}",
                name_of(breach.process),
                breach.rule,
                breach.detail
            ));
        }
        for MemberEvent { member, kind } in core::mem::take(&mut director.events) {
            self.subject.on_event(&mut self.cluster, member, &kind)?;
            if matches!(kind, EventKind::LeaveDone) {
                self.cluster.stop(member);
            }
        }
        self.subject.check_state(&self.cluster)
    }
}
