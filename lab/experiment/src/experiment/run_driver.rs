//! Sequence of one run, independent of the kind of nodes: start, join (the barrier), spread messages, and write the
//! traces.
//!
//! ```text
//! opened, silent ─► started one by one ─► all see all (the barrier) ─► settled
//!                ─► messages through the first node ─► window and horizon ─► traces
//! ```

use std::fs;
use std::time::Duration;

use super::cluster_error::{ClusterError, FileError};
use super::run::{RunError, RunFile, RunPlan, RunRecord, Stage, Start, write_record};
use crate::metrics::Outage;
use crate::report::{HostClock, RunCounts};

/// Timeout of the barrier. Sixteen nodes take a second or two.
const BARRIER_MAX: Duration = Duration::from_secs(120);
/// Additional time after the window, so that its last datagrams are in the traces.
const MARGIN: Duration = Duration::from_millis(100);

/// Nodes of a run, as processes or simulated. They have addresses from the beginning, and are silent until
/// [`start`](Self::start).
pub(super) trait Nodes: Sized {
    /// Number of nodes.
    fn size(&self) -> usize;
    /// Time since all nodes have their addresses.
    fn now(&self) -> Duration;
    /// Lets the given time pass.
    fn pass(&mut self, time: Duration) -> Result<(), RunError>;
    /// Lets time pass until `is_so` returns true, or until the timeout. Returns the last result of `is_so`.
    fn wait(
        &mut self,
        most: Duration,
        is_so: impl FnMut(&mut Self) -> bool,
    ) -> Result<bool, RunError>;
    /// Uniformly random duration below `time`.
    fn random_below(&mut self, time: Duration) -> Result<Duration, RunError>;

    /// Starts a node with the parameters of the barrier, joining through the first node.
    fn start(&mut self, index: usize);
    /// Number of nodes that see all nodes.
    fn fully_joined(&self) -> usize;
    /// Returns all nodes to the parameters of the preset.
    fn settle(&mut self);
    /// Number of nodes that have settled, and have no membership updates left to send.
    fn settled(&self) -> usize;

    /// Writes a message at the first node.
    fn write(&mut self) -> Result<(), RunError>;
    /// Ignores all messages written so far in later calls of [`coverage`](Self::coverage).
    fn reset_coverage(&mut self);
    /// Number of nodes that have received the messages of interest.
    fn coverage(&mut self) -> Coverage;
    /// Starts the churn, if any, and lets it reach its steady state. Only simulated nodes can churn.
    fn start_churn(&mut self) {}
    /// Writes the counters into the traces, because the measurement begins.
    fn write_counters(&mut self) -> Result<(), RunError>;
    /// Starts the other faults.
    fn start_faults(&mut self) -> Result<(), RunError>;

    /// Ends the nodes, and leaves their traces in the folder of the run.
    fn end(self) -> Result<RunEnd, RunError>;
}

/// Spread of messages, as far as known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Coverage {
    /// Number of live nodes that have received them.
    pub(super) has: usize,
    /// Number of live nodes.
    pub(super) live: usize,
}

/// Information that is known only at the end of a run.
#[derive(Debug)]
pub(super) struct RunEnd {
    /// Hosts with their clock offsets.
    pub(super) hosts: Vec<HostClock>,
    /// Periods in which nodes were down.
    pub(super) outages: Vec<Outage>,
    /// Counts of the faults. The driver adds the duration of the writes.
    pub(super) counts: RunCounts,
}

/// Executes a run and writes its traces. The nodes end in any case, except on hosts that are no longer reachable.
pub(super) fn run<N: Nodes>(
    plan: &RunPlan,
    progress: &mut dyn FnMut(Stage),
    open: impl FnOnce() -> Result<N, RunError>,
) -> Result<(), RunError> {
    fs::create_dir_all(&plan.dir).map_err(FileError::at(&plan.dir))?;
    write_record(&plan.dir, &RunRecord { file: plan.file.clone(), counts: None })?;
    progress(Stage::Starting);
    let mut driver = RunDriver { nodes: open()?, plan, progress };
    driver.start_nodes()?;
    let writing_us = u64::try_from(driver.spread()?.as_micros()).unwrap_or(u64::MAX);
    let RunEnd { hosts, outages, counts } = driver.nodes.end()?;
    let file = RunFile { hosts, outages, ..plan.file.clone() };
    write_record(&plan.dir, &RunRecord { file, counts: Some(RunCounts { writing_us, ..counts }) })
}

/// A run in progress.
struct RunDriver<'a, N> {
    nodes: N,
    plan: &'a RunPlan,
    progress: &'a mut dyn FnMut(Stage),
}

impl<N: Nodes> RunDriver<'_, N> {
    /// Starts the nodes, and waits at the barrier unless they know each other from the beginning.
    fn start_nodes(&mut self) -> Result<(), RunError> {
        let RunFile { run, start, barrier, .. } = &self.plan.file;
        let spacing = Duration::from_millis(barrier.spacing_ms);
        let spacing = match start {
            Start::Join => spacing,
            // The only purpose of the spacing is that the nodes tick at different times.
            Start::Known => spacing.min(Duration::from_millis(run.interval_ms) / run.nodes),
        };
        for index in 0..self.nodes.size() {
            self.nodes.start(index);
            self.nodes.pass(spacing)?;
        }
        if *start == Start::Join {
            self.pass_barrier()?;
        }
        let warm_up = Duration::from_millis(barrier.warm_up_ms);
        self.nodes.pass(warm_up.saturating_sub(self.nodes.now()))
    }

    /// Waits until all nodes see all nodes and have settled (the barrier).
    fn pass_barrier(&mut self) -> Result<(), RunError> {
        self.wait_for_all("all nodes see all nodes", N::fully_joined, Stage::Joining)?;
        self.nodes.settle();
        let what = "all nodes have sent their membership updates";
        self.wait_for_all(what, N::settled, Stage::Settling)
    }

    fn wait_for_all(
        &mut self,
        what: &'static str,
        count: fn(&N) -> usize,
        stage: fn(usize) -> Stage,
    ) -> Result<(), RunError> {
        let size = self.nodes.size();
        let all = |nodes: &mut N| {
            let counted = count(nodes);
            (self.progress)(stage(counted));
            counted == size
        };
        if self.nodes.wait(BARRIER_MAX, all)? {
            return Ok(());
        }
        let progress = format!("{} of {size}", count(&self.nodes));
        Err(ClusterError::TimedOut { seconds: BARRIER_MAX.as_secs(), what, progress }.into())
    }

    /// Writes all messages, and waits for their windows and horizons. Returns the time from the first measured write to
    /// the last one.
    fn spread(&mut self) -> Result<Duration, RunError> {
        let conditions = self.plan.file.conditions;
        self.warm_up()?;
        self.nodes.start_churn();
        self.nodes.write_counters()?;
        self.nodes.reset_coverage();
        match conditions.gap() {
            // The load continues without a break. The first warm-up message already had a random phase.
            Some(gap) if conditions.warm_in(self.plan.file.run.mode) > 0 => self.nodes.pass(gap)?,
            _ => self.pause_randomly()?,
        }
        self.nodes.start_faults()?;
        let watched = Duration::from_millis(self.plan.file.run.window_ms) + MARGIN;
        let first_at = self.nodes.now();
        let mut last_at = first_at;
        for number in 0..conditions.messages {
            self.pause_before(number, first_at)?;
            last_at = self.nodes.now();
            self.nodes.write()?;
            if conditions.rate.is_none() || number + 1 == conditions.messages {
                self.watch(watched)?;
            }
        }
        Ok(last_at.saturating_sub(first_at))
    }

    /// Writes the messages that are not measured.
    fn warm_up(&mut self) -> Result<(), RunError> {
        let conditions = self.plan.file.conditions;
        let messages = conditions.warm_in(self.plan.file.run.mode);
        if messages == 0 {
            return Ok(());
        }
        self.pause_randomly()?;
        let first_at = self.nodes.now();
        for number in 0..messages {
            self.pause_before(number, first_at)?;
            self.nodes.reset_coverage();
            self.nodes.write()?;
            if conditions.rate.is_none() {
                self.watch(Duration::ZERO)?;
            }
        }
        Ok(())
    }

    /// Waits until the message with this index is due, in a series that began at `first_at`.
    fn pause_before(&mut self, number: u32, first_at: Duration) -> Result<(), RunError> {
        match self.plan.file.conditions.gap() {
            _ if number == 0 => Ok(()),
            // A process needs time for each write. Pausing for a whole gap after the write would lower the rate.
            Some(gap) => {
                self.nodes.pass((first_at + gap * number).saturating_sub(self.nodes.now()))
            }
            None => self.pause_randomly(),
        }
    }

    /// Waits for a random part of the gossip interval. The last wait ended just after a tick of some node, but a message
    /// should be written at a random time between two ticks.
    fn pause_randomly(&mut self) -> Result<(), RunError> {
        let interval = Duration::from_millis(self.plan.file.run.interval_ms);
        let pause = self.nodes.random_below(interval)?;
        self.nodes.pass(pause)
    }

    /// Waits until all live nodes have the messages, but at least for the window and at most until the horizon.
    fn watch(&mut self, window: Duration) -> Result<(), RunError> {
        let since = self.nodes.now();
        let have_it = |nodes: &mut N| {
            let Coverage { has, live } = nodes.coverage();
            (self.progress)(Stage::Spreading(has));
            has >= live
        };
        // At the horizon, the result shows which nodes lack the message.
        self.nodes.wait(Duration::from_millis(self.plan.file.run.horizon_ms), have_it)?;
        (self.progress)(Stage::Watching);
        let spent = self.nodes.now().saturating_sub(since);
        self.nodes.wait(window.saturating_sub(spent), |_| false)?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::experiment::Conditions;
    use crate::metrics::{Overlay, Run, Runtime};
    use crate::report::Barrier;
    use crate::topology::{Graph, Topology};
    use crate::trace::TraceFormat;
    use core::num::NonZeroU32;
    use kv_config::{Mode, Overrides, Preset};
    use std::path::PathBuf;
    use std::sync::Arc;

    const MS: Duration = Duration::from_millis(1);
    const WINDOW: Duration = Duration::from_millis(300);
    const HORIZON: Duration = Duration::from_millis(2_000);

    /// Two scripted nodes that record all calls.
    struct Script {
        now: Duration,
        calls: Vec<&'static str>,
        /// Times at which messages were written.
        wrote_at: Vec<Duration>,
        /// Time until a message arrives. `None`: never.
        takes: Option<Duration>,
        /// Whether the nodes see each other.
        see_each_other: bool,
        /// Duration of a write.
        write_time: Duration,
    }

    impl Script {
        fn new(takes: Option<Duration>) -> Self {
            let (calls, wrote_at) = (Vec::new(), Vec::new());
            Self {
                now: Duration::ZERO,
                calls,
                wrote_at,
                takes,
                see_each_other: true,
                write_time: Duration::ZERO,
            }
        }
    }

    impl Nodes for Script {
        fn size(&self) -> usize {
            2
        }

        fn now(&self) -> Duration {
            self.now
        }

        fn pass(&mut self, time: Duration) -> Result<(), RunError> {
            self.now += time;
            Ok(())
        }

        fn wait(
            &mut self,
            most: Duration,
            mut is_so: impl FnMut(&mut Self) -> bool,
        ) -> Result<bool, RunError> {
            let end = self.now + most;
            while !is_so(self) {
                if self.now >= end {
                    return Ok(false);
                }
                self.now += MS;
            }
            Ok(true)
        }

        fn random_below(&mut self, time: Duration) -> Result<Duration, RunError> {
            Ok(time / 4)
        }

        fn start(&mut self, _: usize) {
            self.calls.push("start");
        }

        fn fully_joined(&self) -> usize {
            if self.see_each_other { 2 } else { 1 }
        }

        fn settle(&mut self) {
            self.calls.push("settle");
        }

        fn settled(&self) -> usize {
            2
        }

        fn write(&mut self) -> Result<(), RunError> {
            self.calls.push("write");
            self.wrote_at.push(self.now);
            self.now += self.write_time;
            Ok(())
        }

        fn reset_coverage(&mut self) {
            self.calls.push("reset_coverage");
        }

        fn coverage(&mut self) -> Coverage {
            let spent = self.wrote_at.last().map_or(Duration::ZERO, |at| self.now - *at);
            let is_there = self.takes.is_some_and(|takes| spent >= takes);
            Coverage { has: if is_there { 2 } else { 1 }, live: 2 }
        }

        fn write_counters(&mut self) -> Result<(), RunError> {
            self.calls.push("write_counters");
            Ok(())
        }

        fn start_faults(&mut self) -> Result<(), RunError> {
            self.calls.push("start_faults");
            Ok(())
        }

        fn end(self) -> Result<RunEnd, RunError> {
            Ok(RunEnd { hosts: Vec::new(), outages: Vec::new(), counts: RunCounts::default() })
        }
    }

    fn plan(conditions: Conditions, mode: Mode) -> RunPlan {
        let run = Run {
            topology: Topology::Bus,
            dim: 1,
            nodes: 2,
            mode,
            overlay: Overlay::of(mode, Topology::Bus, Overrides::default()),
            repeat: 0,
            runtime: Runtime::Sim,
            preset: Preset::Lan,
            interval_ms: 200,
            window_ms: u64::try_from(WINDOW.as_millis()).unwrap(),
            horizon_ms: u64::try_from(HORIZON.as_millis()).unwrap(),
        };
        let file = RunFile {
            run,
            start: Start::Join,
            barrier: Barrier {
                push_pull_ms: 1,
                retransmit_mult: 1,
                spacing_ms: 20,
                warm_up_ms: 500,
            },
            overrides: Vec::new(),
            asked_hosts: Vec::new(),
            version: String::new(),
            world: None,
            delay: None,
            conditions,
            outages: Vec::new(),
            hosts: Vec::new(),
        };
        let graph = Arc::new(Graph::of(Topology::Bus, 2, 0).unwrap());
        let (victims, dir) = (Vec::new(), PathBuf::new());
        let (overrides, trace_format) = (Overrides::default(), TraceFormat::Json);
        RunPlan { file, graph, victims, overrides, trace_format, dir }
    }

    /// Nodes after the whole run.
    fn drive(conditions: Conditions, nodes: Script) -> Result<Script, RunError> {
        drive_in(Mode::Matching, conditions, nodes)
    }

    fn drive_in(mode: Mode, conditions: Conditions, nodes: Script) -> Result<Script, RunError> {
        drive_plan(&plan(conditions, mode), nodes)
    }

    fn drive_plan(plan: &RunPlan, nodes: Script) -> Result<Script, RunError> {
        let mut progress = |_| {};
        let mut driver = RunDriver { nodes, plan, progress: &mut progress };
        driver.start_nodes()?;
        assert_eq!(driver.nodes.now, 500 * MS, "the warm-up counts from the first start");
        driver.spread()?;
        Ok(driver.nodes)
    }

    #[test]
    fn nodes_start_join_and_settle_before_the_first_message() {
        let conditions = Conditions { warm: 1, messages: 2, ..Conditions::default() };
        let nodes = drive(conditions, Script::new(Some(10 * MS))).unwrap();
        let calls = "start start settle reset_coverage write write_counters reset_coverage start_faults write write";
        assert_eq!(nodes.calls.join(" "), calls);
    }

    #[test]
    fn nodes_that_know_each_other_skip_the_barrier() {
        let mut plan = plan(Conditions::default(), Mode::Matching);
        plan.file.start = Start::Known;
        // With a barrier, these nodes would run into the timeout.
        let nodes = Script { see_each_other: false, ..Script::new(Some(10 * MS)) };
        let nodes = drive_plan(&plan, nodes).unwrap();
        assert_eq!(
            nodes.calls.join(" "),
            "start start write_counters reset_coverage start_faults write"
        );
    }

    #[test]
    fn warm_up_messages_end_on_arrival_and_measured_ones_with_the_window() {
        let conditions = Conditions { warm: 1, messages: 2, ..Conditions::default() };
        let nodes = drive(conditions, Script::new(Some(10 * MS))).unwrap();
        let pause = 50 * MS;
        let first = 500 * MS + pause;
        let second = first + 10 * MS + pause;
        let third = second + WINDOW + MARGIN + pause;
        assert_eq!(nodes.wrote_at, [first, second, third]);
        assert_eq!(nodes.now, third + WINDOW + MARGIN);
    }

    #[test]
    fn modes_without_trees_send_no_warm_up_messages() {
        let conditions = Conditions { warm: 3, messages: 2, ..Conditions::default() };
        for mode in [Mode::ThesisClassic, Mode::ThesisMatching, Mode::Classic] {
            let nodes = drive_in(mode, conditions, Script::new(Some(10 * MS))).unwrap();
            assert_eq!(nodes.wrote_at.len(), 2, "{mode}");
        }
    }

    #[test]
    fn slow_messages_are_awaited_until_arrival_or_the_horizon() {
        for (takes, watched) in [(Some(700 * MS), 700 * MS), (None, HORIZON)] {
            let nodes = drive(Conditions::default(), Script::new(takes)).unwrap();
            assert_eq!(nodes.now - nodes.wrote_at[0], watched);
        }
    }

    #[test]
    fn messages_at_a_rate_are_not_awaited_except_the_last() {
        let rate = NonZeroU32::new(100);
        let conditions = Conditions { warm: 2, messages: 3, rate, ..Conditions::default() };
        let nodes = drive(conditions, Script::new(Some(40 * MS))).unwrap();
        let times: Vec<Duration> = (0..5).map(|number| 550 * MS + number * 10 * MS).collect();
        assert_eq!(nodes.wrote_at, times);
        assert_eq!(nodes.now, times[4] + WINDOW + MARGIN);
    }

    #[test]
    fn the_duration_of_a_write_does_not_lower_the_rate() {
        let conditions =
            Conditions { messages: 3, rate: NonZeroU32::new(100), ..Conditions::default() };
        let nodes = drive(conditions, Script { write_time: 4 * MS, ..Script::new(None) }).unwrap();
        assert_eq!(nodes.wrote_at, [550 * MS, 560 * MS, 570 * MS]);
    }

    #[test]
    fn a_timeout_at_the_barrier_reports_the_progress() {
        let nodes = Script { see_each_other: false, ..Script::new(None) };
        let error = drive(Conditions::default(), nodes).err().unwrap().to_string();
        assert_eq!(error, "timed out after 120 s, waiting until all nodes see all nodes (1 of 2)");
    }
}
