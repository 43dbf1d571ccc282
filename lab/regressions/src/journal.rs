//! Records what the members' programs have sent and seen, and computes the figures of a run.
//!
//! A figure's name ends in its unit, and a lower value is always better. A figure that is absent is zero.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::plan::{HOSTS_MAX, Kind, Plan};

/// The delay of something that never arrives. Without it, a build would look faster for losing its slowest messages.
const NEVER: Duration = Duration::from_secs(200);

pub type Figures = BTreeMap<String, u64>;

/// A loop that makes the calls of an activity at one member.
#[derive(Clone, Copy)]
pub struct Source {
    pub activity: usize,
    pub sender: usize,
    /// The only recipient, unless the calls go to all members.
    pub recipient: Option<usize>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// The call has not returned, or was refused because its member is leaving.
    Unsent,
    Accepted,
    Failed,
}

pub struct Call {
    source: Source,
    /// The time at which the plan wanted the call. Delays count from here, so that they include backpressure.
    due_at: Instant,
    /// Whether this is the short call that ends a loop. Such calls would otherwise be the median among a few large ones.
    is_last: bool,
    /// The id of the earlier write whose value this call overwrites.
    pub overwrites: Option<usize>,
    pub outcome: Outcome,
    /// For each host, the time at which the payload arrived there, or at which its answer came back.
    arrivals: [Option<Instant>; HOSTS_MAX],
}

#[derive(Default)]
pub struct Journal {
    /// All calls by their ids, which the payloads carry.
    pub calls: Vec<Call>,
    /// The ids of the one-way calls, in the order in which they were accepted.
    pub order: Vec<usize>,
    figures: Figures,
}

impl Journal {
    /// Records a call that is about to be made, and returns its id.
    pub fn add_call(&mut self, source: Source, due_at: Instant, is_last: bool) -> usize {
        self.calls.push(Call {
            source,
            due_at,
            is_last,
            overwrites: None,
            outcome: Outcome::Unsent,
            arrivals: [None; HOSTS_MAX],
        });
        self.calls.len() - 1
    }

    /// Records an arrival, and returns whether it is a duplicate.
    ///
    /// A map may skip a value that was overwritten, so a write also counts as the arrival of those that it overwrites.
    pub fn add_arrival(&mut self, id: usize, host: usize) -> bool {
        let is_duplicate = self.calls[id].arrivals[host].is_some();
        let mut next = Some(id);
        while let Some(call) = next.map(|id| &mut self.calls[id])
            && call.arrivals[host].is_none()
        {
            call.arrivals[host] = Some(Instant::now());
            next = call.overwrites;
        }
        is_duplicate
    }

    pub fn add(&mut self, figure: &str, amount: u64) {
        *self.figures.entry(figure.to_owned()).or_default() += amount;
    }

    pub fn compute_figures(&mut self, plan: &Plan) -> Figures {
        let name = |index: usize| format!("{:?}#{index}", plan.activities[index].kind);
        for index in 0..plan.activities.len() {
            self.add_deliveries(plan, index, &name(index));
            for other in 0..plan.activities.len() {
                let percent = self.measure_overtaking(plan, index, other);
                self.add(&format!("{}: overtaking {} (%)", name(index), name(other)), percent);
            }
        }
        std::mem::take(&mut self.figures)
    }

    fn add_deliveries(&mut self, plan: &Plan, activity: usize, name: &str) {
        let (mut delays, mut lost, mut failed) = (Vec::new(), 0, 0);
        let mut last_delays = Vec::new();
        for call in self.calls.iter().filter(|call| call.source.activity == activity) {
            let Source { sender, recipient, .. } = call.source;
            failed += u64::from(call.outcome == Outcome::Failed);
            // In a total order the sender waits for its own message too, even if it is the last member.
            let has_echo = plan.activities[activity].kind == Kind::TotalGroup;
            let is_receiver =
                |host| recipient.map_or(has_echo || host != sender, |only| host == only);
            for host in (0..plan.founders).filter(|&host| is_receiver(host) && plan.stays(host)) {
                // A build that lets a stopping member make more of its calls must not look slower for that.
                if plan.stays(sender) {
                    let list = if call.is_last { &mut last_delays } else { &mut delays };
                    list.push(call.arrivals[host].map_or(NEVER, |at| at - call.due_at));
                }
                lost +=
                    u64::from(call.arrivals[host].is_none() && call.outcome == Outcome::Accepted);
            }
        }
        delays.sort_unstable();
        let (median, last) = (delays.get(delays.len() / 2), last_delays.iter().max());
        for (rank, delay) in [("median", median), ("worst", delays.last()), ("last", last)] {
            self.add(
                &format!("{name}: {rank} delay (ms)"),
                delay.map_or(0, |it| it.as_millis() as u64),
            );
        }
        self.add(&format!("{name}: losses (count)"), lost);
        self.add(&format!("{name}: errors (count)"), failed);
    }

    /// Returns the percentage of an activity's deliveries that came before an earlier call of `other` from the same sender.
    fn measure_overtaking(&self, plan: &Plan, activity: usize, other: usize) -> u64 {
        let mut latest = [[None; HOSTS_MAX]; HOSTS_MAX];
        let (mut all, mut early) = (0, 0);
        for Call { source, arrivals, .. } in self.order.iter().map(|&id| &self.calls[id]) {
            for host in (0..plan.founders).filter(|&host| arrivals[host].is_some()) {
                let latest = &mut latest[source.sender][host];
                if source.activity == activity {
                    all += 1;
                    early += u64::from(arrivals[host] < *latest);
                }
                if source.activity == other {
                    *latest = arrivals[host].max(*latest);
                }
            }
        }
        (100 * early).div_ceil(all.max(1))
    }
}
