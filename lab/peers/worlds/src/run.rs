//! Sends the messages of a plan through one side, and waits until all is quiet.

use std::time::Duration;

use rumormill::Instant;

use crate::plan::Plan;
use crate::tally::{Row, SharedTally, Traffic};

/// Copies that are still sent this long after the last message are not waited for.
const QUIET_AFTER_MAX: Duration = Duration::from_secs(120);

/// How often it is looked whether all is quiet.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// How often a long run says how far it is.
const SAY_EVERY: Duration = Duration::from_secs(5);

/// Nodes that have met. They write into the [`Tally`](crate::tally::Tally) that they were started with.
pub trait Side {
    /// The virtual time.
    fn now(&self) -> Instant;

    /// Lets everything happen until then.
    fn run_until(&mut self, end: Instant);

    /// Returns whether a node asks its writer to wait.
    fn is_backlogged(&self, origin: usize) -> bool;

    /// A node sends a message to all others. Fails if the protocol cannot carry such a payload at all.
    fn broadcast(&mut self, origin: usize, number: usize) -> Result<(), String>;

    /// Everything that was sent so far.
    fn traffic(&self) -> Traffic;
}

pub fn run(
    plan: &Plan,
    side: &mut dyn Side,
    tally: &SharedTally,
    progress: &mut Progress,
) -> Result<Row, String> {
    let first = side.now() + Duration::from_secs(plan.settle.into());
    let [warm, all] = [plan.warm, plan.warm + plan.messages].map(|count| count as usize);
    for turn in 0..all {
        side.run_until(first + plan.sent_after(turn));
        if turn == warm {
            tally.borrow_mut().end_warm_up(side.traffic());
        }
        let origin = plan.origin(turn);
        if !(plan.backpressure && side.is_backlogged(origin)) {
            let number = tally.borrow_mut().send(origin, side.now());
            side.broadcast(origin, number)?;
        }
        progress.say(|| format!("message {turn} of {all}"));
    }
    let last = side.now();
    let mut copies_before = None;
    while side.now() < last + QUIET_AFTER_MAX {
        let (copies, is_complete) = tally.borrow().state();
        if is_complete && copies_before == Some(copies) {
            break;
        }
        copies_before = Some(copies);
        side.run_until(side.now() + LOOK_EVERY);
        progress.say(|| format!("{:?} after the last message", side.now().saturating_since(last)));
    }
    tally.borrow().row(progress.name, &side.traffic())
}

/// Says on stderr how far a side is, if it takes long.
pub struct Progress {
    name: &'static str,
    said: std::time::Instant,
}

#[allow(clippy::disallowed_methods, reason = "who waits has a clock on the wall")]
impl Progress {
    pub fn new(name: &'static str) -> Self {
        Self { name, said: std::time::Instant::now() }
    }

    pub fn say(&mut self, what: impl FnOnce() -> String) {
        if self.said.elapsed() >= SAY_EVERY {
            eprintln!("{}: {}", self.name, what());
            self.said = std::time::Instant::now();
        }
    }
}
