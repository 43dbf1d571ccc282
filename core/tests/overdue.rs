//! A node reports a runtime that does not run its timers, but not a runtime that was paused.

use std::time::Duration;

use crate::util::identity;
use rumormill::{EventKind, Instant, Node, Output, Params};

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3_600);

/// A runtime whose ticks the test controls.
struct Runtime {
    node: Node,
    now: Instant,
    /// The time of each report, and how long the deadline was overdue by then.
    reports: Vec<(Duration, Duration)>,
}

impl Runtime {
    fn new() -> Self {
        let node = Node::new(Instant::ZERO, identity(0, 1), Params::quick(), [1; 32]);
        Self { node, now: Instant::ZERO, reports: Vec::new() }
    }

    /// Passes `count` datagrams to the node, each after a `gap`, and drains the node without a tick.
    fn receive(&mut self, count: usize, gap: Duration) {
        for _ in 0..count {
            self.now += gap;
            let _ = self.node.handle_packet(self.now, ([10, 9, 9, 9], 1).into(), b"noise");
            self.drain();
        }
    }

    fn tick(&mut self) {
        self.node.handle_tick(self.now);
        self.drain();
    }

    /// Returns the node's deadline.
    fn drain(&mut self) -> Instant {
        loop {
            match self.node.poll_output(&mut [0; 1_400]) {
                Output::Timer(deadline) => return deadline.unwrap(),
                Output::Event(event) => {
                    if let EventKind::DeadlineOverdue { by, .. } = event.fact {
                        self.reports.push((event.at.saturating_since(Instant::ZERO), by));
                    }
                }
                other => panic!("a node that is alone has asked for {other:?}"),
            }
        }
    }
}

#[test]
fn a_runtime_that_never_ticks_is_reported_once_and_its_timers_do_not_run() {
    for (gap, expected) in [(200 * MS, 5_200 * MS), (SECOND, 6 * SECOND), (HOUR, 6 * HOUR)] {
        let mut runtime = Runtime::new();
        let deadline = runtime.drain();
        runtime.receive(1_000, gap);
        let by = (Instant::ZERO + expected).saturating_since(deadline);
        assert_eq!(runtime.reports, [(expected, by)]);
        assert_eq!(runtime.drain(), deadline);
    }
}

#[test]
fn a_paused_runtime_may_read_its_backlog_first_even_if_it_is_paused_again() {
    let mut runtime = Runtime::new();
    for _ in 0..20 {
        for _ in 0..3 {
            runtime.receive(1, HOUR);
            runtime.receive(500, MS);
        }
        runtime.tick();
    }
    assert_eq!(runtime.reports, []);
}

#[test]
fn a_slow_runtime_is_reported_a_few_times_at_most_and_again_if_it_stops_ticking() {
    for (seconds_between_ticks, reports) in [(1, 0), (5, 0), (8, 1), (30, 3)] {
        let mut runtime = Runtime::new();
        for _ in 0..100 {
            runtime.receive(10 * seconds_between_ticks, 100 * MS);
            runtime.tick();
        }
        assert_eq!(runtime.reports.len(), reports, "a tick every {seconds_between_ticks} s");
        runtime.receive(600, 100 * MS);
        assert_eq!(runtime.reports.len(), reports + 1);
    }
}
