//! Comparison of delivery orders of multicast over the same network, in virtual time: latency until all members have a
//! message, and traffic.
//!
//! Members are whole nodes of mode `matching` that know each other from the beginning. The idle traffic is measured
//! first, and subtracted from the cost of messages.

mod render;
mod world;

use core::ops::ControlFlow;
use core::time::Duration;

use rumormill_group::multicast::Order;
use rumormill_group::multicast::total::Way;
use rumormill_sim::Ratio;
use serde::Serialize;

use crate::plot::{OrderPoint, PlotError, order_curves};
use crate::summary::Statistics;
use world::Group;

/// Maximum number of members.
pub(crate) const MEMBERS_MAX: usize = 512;
/// Maximum number of members for total order by timestamps. Every member reacts to each message, so larger groups would
/// take hours to simulate.
const STAMPS_MAX: usize = 16;
/// Number of delivery orders.
pub(crate) const ORDERS: usize = Order::ALL.len();
/// Maximum number of sending members.
const SENDERS: usize = 4;
/// Length of a message, in bytes.
const MESSAGE_LEN: usize = 100;
/// Duration of the idle phase, and of the sending phase after it.
const PHASE: Duration = Duration::from_secs(10);

/// Options of a comparison.
#[derive(Clone, Debug)]
pub(crate) struct MulticastPlan {
    /// Group sizes, each 2 to [`MEMBERS_MAX`].
    pub members: Vec<usize>,
    /// Shares of lost datagrams.
    pub losses: Vec<Ratio>,
    /// Messages per second of all senders together.
    pub rate: u32,
    /// Seed of all randomness.
    pub seed: u64,
}

/// Results of a comparison.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct MulticastResults {
    /// Seed of all randomness.
    pub seed: u64,
    /// Messages per second of all senders together.
    pub rate: u32,
    /// Length of a message, in bytes.
    pub message_bytes: usize,
    /// Minimum and maximum delay of datagrams, in milliseconds.
    pub delay_ms: (u64, u64),
    /// Results per group.
    pub rows: Vec<OrderResult>,
}

/// Results of one delivery order in one group.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct OrderResult {
    /// Number of members.
    pub members: usize,
    /// Share of lost datagrams, in percent.
    pub loss_percent: f64,
    /// Name of the delivery order.
    pub order: &'static str,
    /// Number of messages sent.
    pub messages: usize,
    /// Number of messages that did not reach all members.
    pub missing: usize,
    /// Latency from sending a message until the last member receives it, in milliseconds: median.
    pub median_ms: Option<f64>,
    /// Latency from sending a message until the last member receives it, in milliseconds: 99th percentile.
    pub p99_ms: Option<f64>,
    /// Bytes on the wire per message and member.
    pub bytes: f64,
    /// Datagrams per message and member.
    pub datagrams: f64,
    /// Idle traffic per member, in bytes per second.
    pub idle_bytes_per_s: f64,
}

/// Runs the comparison. Calls `progress` before each group, which may stop the comparison; the result is then `None`.
///
/// # Panics
///
/// Panics if the plan exceeds a limit of this module.
pub(crate) fn run(
    plan: &MulticastPlan,
    mut progress: impl FnMut(&str) -> ControlFlow<()>,
) -> Option<MulticastResults> {
    let mut rows = Vec::new();
    for &members in &plan.members {
        assert!((2..=MEMBERS_MAX).contains(&members));
        for &loss in &plan.losses {
            let is_endless = |order| order == Order::Total(Way::Stamps) && members > STAMPS_MAX;
            for order in Order::ALL.into_iter().filter(|&order| !is_endless(order)) {
                let what = format!("{members} members, {loss} lost, {}", order.name());
                if progress(&what).is_break() {
                    return None;
                }
                rows.push(measure(plan, members, loss, order));
            }
        }
    }
    let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    Some(MulticastResults {
        seed: plan.seed,
        rate: plan.rate,
        message_bytes: MESSAGE_LEN,
        delay_ms: (ms(world::DELAY), ms(world::DELAY + world::JITTER)),
        rows,
    })
}

#[allow(clippy::cast_precision_loss, reason = "figures for people")]
fn measure(plan: &MulticastPlan, members: usize, loss: Ratio, order: Order) -> OrderResult {
    // The same network for all orders.
    let mut group = Group::new(plan.seed, members, order, loss);
    let idle = group.measure_idle(PHASE);
    let busy = group.send_messages(PHASE, plan.rate, SENDERS.min(members));
    let latencies: Vec<f64> =
        busy.latencies.iter().map(|latency| latency.as_secs_f64() * 1_000.0).collect();
    let statistics: Statistics = latencies.iter().copied().collect();
    let shares = busy.sent as f64 * members as f64;
    // Idle traffic continued while messages were under way.
    let idle_for = busy.time.as_secs_f64() / PHASE.as_secs_f64();
    let cost = |busy: u64, idle: u64| (busy as f64 - idle as f64 * idle_for).max(0.0) / shares;
    OrderResult {
        members,
        loss_percent: f64::from(loss.as_per_million()) / 10_000.0,
        order: order.name(),
        messages: busy.sent,
        missing: busy.sent - latencies.len(),
        median_ms: statistics.median(),
        p99_ms: percentile(latencies, 0.99),
        bytes: cost(busy.traffic.bytes, idle.bytes),
        datagrams: cost(busy.traffic.datagrams, idle.datagrams),
        idle_bytes_per_s: idle.bytes as f64 / members as f64 / PHASE.as_secs_f64(),
    }
}

/// Smallest value that at least this share of all values does not exceed.
#[allow(clippy::cast_precision_loss, clippy::cast_possible_truncation, clippy::cast_sign_loss)]
fn percentile(mut values: Vec<f64>, share: f64) -> Option<f64> {
    values.sort_by(f64::total_cmp);
    let rank = (values.len() as f64 * share).ceil() as usize;
    values.get(rank.saturating_sub(1)).copied()
}

impl MulticastResults {
    /// Number of messages that did not reach all members.
    #[must_use]
    pub(crate) fn missing(&self) -> usize {
        self.rows.iter().map(|row| row.missing).sum()
    }

    /// Draws the median latency over the group size, as SVG with a curve for each order, at the highest loss.
    ///
    /// # Errors
    ///
    /// [`PlotError`], only through a bug.
    pub(crate) fn to_svg(&self) -> Result<String, PlotError> {
        let loss = self.rows.iter().map(|row| row.loss_percent).fold(0.0, f64::max);
        let rows = self.rows.iter().filter(|row| row.loss_percent >= loss);
        let points = rows.filter_map(|row| {
            let (median_ms, p99_ms) = row.median_ms.zip(row.p99_ms)?;
            Some(OrderPoint { order: row.order, members: row.members, median_ms, p99_ms })
        });
        let about = format!(
            "{loss} % of all datagrams lost, {} to {} ms each way, {} messages per second; seed {}",
            self.delay_ms.0, self.delay_ms.1, self.rate, self.seed
        );
        order_curves(&about, &points.collect::<Vec<_>>())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(seed: u64) -> MulticastResults {
        let losses = vec![Ratio::ZERO, Ratio::percent(5)];
        let plan = MulticastPlan { members: vec![4], losses, rate: 10, seed };
        run(&plan, |_| ControlFlow::Continue(())).unwrap()
    }

    #[test]
    fn all_orders_deliver_all_messages_and_total_order_takes_longer() {
        let outcome = outcome(1);
        assert_eq!((outcome.rows.len(), outcome.missing()), (2 * Order::ALL.len(), 0));
        let row = |order: &str| outcome.rows.iter().find(|row| row.order == order).unwrap();
        let (fifo, total) = (row("fifo"), row("total"));
        let one_way = outcome.delay_ms.0 as f64;
        assert!(fifo.median_ms.unwrap() >= one_way, "{fifo:?}");
        assert!(total.median_ms > fifo.median_ms, "{total:?} {fifo:?}");
        assert!(fifo.bytes >= MESSAGE_LEN as f64 * 0.7, "{fifo:?}");
        let svg = outcome.to_svg().unwrap();
        assert!(Order::ALL.iter().all(|order| svg.contains(order.name())));
    }

    #[test]
    fn the_same_seed_gives_the_same_outcome() {
        let first = outcome(7);
        assert_eq!(first, outcome(7));
        assert_ne!(first.rows, outcome(8).rows);
    }
}
