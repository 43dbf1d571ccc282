//! What happened to each message, and the figures that follow.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use rumormill::Instant;
use serde::Serialize;

use crate::plan::{PAYLOAD_LEN, Plan};

/// For all nodes of a side.
pub type SharedTally = Rc<RefCell<Tally>>;

pub struct Tally {
    plan: Plan,
    messages: Vec<Message>,
}

struct Message {
    sent: Instant,
    floor: Duration,
    /// Which nodes have it, its origin included.
    has: Vec<bool>,
    /// How many others have it.
    reached: usize,
    /// Until half of the others had it, and until all had.
    half: Option<Duration>,
    full: Option<Duration>,
    /// How often its payload was sent, and how often of these to another region.
    copies: u64,
    far_copies: u64,
}

/// A row of the table. Times are in virtual milliseconds; `None`: not all messages got so far.
#[derive(Debug, Serialize)]
pub struct Row {
    pub name: String,
    pub nodes: usize,
    pub messages: usize,
    /// Share of the others that got a message.
    pub reliability: f64,
    /// Copies of the payload for each delivery, beyond the first; and for the last tenth of the messages.
    pub rmr: f64,
    pub rmr_last_tenth: f64,
    /// Until all nodes had a message.
    pub t_full_p50: Option<f64>,
    pub t_full_p99: Option<f64>,
    /// Median time to reach all, as a multiple of the longest direct path from the message's origin.
    pub t_full_p50_over_floor: Option<f64>,
    pub t_full_p99_over_floor: Option<f64>,
    /// Until half of the nodes had a message, median.
    pub t_half_p50: Option<f64>,
    /// Bytes sent per node and message: payloads alone, and everything with UDP's and IP's headers.
    pub payload_bytes: f64,
    pub all_bytes: f64,
    /// Copies of a message from one region to another; `None` where there are no regions.
    pub copies_between_regions: Option<f64>,
}

impl Tally {
    pub fn shared(plan: &Plan) -> SharedTally {
        Rc::new(RefCell::new(Self { plan: plan.clone(), messages: Vec::new() }))
    }

    /// The next message is sent now.
    pub fn send(&mut self, origin: usize, now: Instant) {
        let mut has = vec![false; self.plan.nodes];
        has[origin] = true;
        self.messages.push(Message {
            sent: now,
            floor: self.plan.floor(origin),
            has,
            reached: 0,
            half: None,
            full: None,
            copies: 0,
            far_copies: 0,
        });
    }

    /// A node sends the payload of a message to another one.
    pub fn copy(&mut self, number: usize, from: usize, to: usize) {
        let message = &mut self.messages[number];
        message.copies += 1;
        message.far_copies += u64::from(self.plan.is_far(from, to));
    }

    /// A node tells its application a message.
    pub fn deliver(&mut self, number: usize, node: usize, now: Instant) {
        let others = self.plan.nodes - 1;
        let message = &mut self.messages[number];
        if std::mem::replace(&mut message.has[node], true) {
            return;
        }
        message.reached += 1;
        let taken = now.saturating_since(message.sent);
        if message.reached == others.div_ceil(2) {
            message.half = Some(taken);
        }
        if message.reached == others {
            message.full = Some(taken);
        }
    }

    /// How many copies were sent, and whether all nodes have all messages.
    pub fn state(&self) -> (u64, bool) {
        let copies = self.messages.iter().map(|message| message.copies).sum();
        (copies, self.messages.iter().all(|message| message.full.is_some()))
    }

    /// The figures of all messages that count. `bytes` were sent since the first of them.
    pub fn row(&self, name: &str, bytes: u64) -> Row {
        let messages = &self.messages[self.plan.warm as usize..];
        let last_tenth = &messages[messages.len() - messages.len().div_ceil(10)..];
        let wanted = messages.len() * (self.plan.nodes - 1);
        let copies: u64 = messages.iter().map(|message| message.copies).sum();
        let far_copies: u64 = messages.iter().map(|message| message.far_copies).sum();
        let millis = |time: Duration| time.as_secs_f64() * 1e3;
        let full = |share| quantile(messages.iter().map(|message| message.full.map(millis)), share);
        let over_floor = |share| {
            let ratio = |message: &Message| Some(millis(message.full?) / millis(message.floor));
            quantile(messages.iter().map(ratio), share)
        };
        let per_node_and_message = (messages.len() * self.plan.nodes) as f64;
        Row {
            name: name.to_owned(),
            nodes: self.plan.nodes,
            messages: messages.len(),
            reliability: reached(messages) as f64 / wanted as f64,
            rmr: rmr(messages),
            rmr_last_tenth: rmr(last_tenth),
            t_full_p50: full(0.5),
            t_full_p99: full(0.99),
            t_full_p50_over_floor: over_floor(0.5),
            t_full_p99_over_floor: over_floor(0.99),
            t_half_p50: quantile(messages.iter().map(|message| message.half.map(millis)), 0.5),
            payload_bytes: copies as f64 * PAYLOAD_LEN as f64 / per_node_and_message,
            all_bytes: bytes as f64 / per_node_and_message,
            copies_between_regions: self
                .plan
                .has_regions()
                .then_some(far_copies as f64 / messages.len() as f64),
        }
    }
}

fn reached(messages: &[Message]) -> usize {
    messages.iter().map(|message| message.reached).sum()
}

fn rmr(messages: &[Message]) -> f64 {
    let copies: u64 = messages.iter().map(|message| message.copies).sum();
    copies as f64 / reached(messages) as f64 - 1.0
}

/// The smallest value that this share of all does not exceed; what never happened is larger than any.
fn quantile(values: impl Iterator<Item = Option<f64>>, share: f64) -> Option<f64> {
    let mut values: Vec<f64> = values.map(|value| value.unwrap_or(f64::INFINITY)).collect();
    values.sort_by(f64::total_cmp);
    let rank = (share * values.len() as f64).ceil() as usize;
    Some(values[rank.max(1) - 1]).filter(|value| value.is_finite())
}
