//! What happened to each message, and the figures that follow.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use rumormill::Instant;
use serde::Serialize;

use crate::plan::Plan;

/// For all nodes of a side.
pub type SharedTally = Rc<RefCell<Tally>>;

pub struct Tally {
    plan: Plan,
    messages: Vec<Message>,
    /// Number of messages that were sent to warm up, and the traffic until then.
    warm: usize,
    warm_traffic: Traffic,
    deaths: usize,
}

/// Bytes that the nodes of a side have sent, with the headers of UDP and IP.
#[derive(Default)]
pub struct Traffic {
    pub bytes: u64,
    /// The bytes of each node. Rumormill's streams are left out, because the simulator counts only their sum.
    pub by_node: Vec<u64>,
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
    /// Messages that count. With backpressure these are fewer than the writers offered.
    pub messages: usize,
    /// Share of the others that got a message.
    pub reliability: f64,
    /// Copies of the payload for each delivery, beyond the first; and for the last tenth of the messages. Of a payload
    /// in several pieces, the copies of the first piece count.
    pub rmr: f64,
    pub rmr_last_tenth: f64,
    /// Until all nodes had a message.
    pub t_full_p50: Option<f64>,
    pub t_full_p99: Option<f64>,
    /// Median time to reach all, as a multiple of the message's [floor](Plan::floor).
    pub t_full_p50_over_floor: Option<f64>,
    pub t_full_p99_over_floor: Option<f64>,
    /// Until half of the nodes had a message, median.
    pub t_half_p50: Option<f64>,
    /// Bytes sent per node and message: payloads alone, and everything with UDP's and IP's headers.
    pub payload_bytes: f64,
    pub all_bytes: f64,
    /// Copies of a message from one region to another; `None` where there are no regions.
    pub copies_between_regions: Option<f64>,
    /// The [load](Plan::load) that the writers offered, and the load of the messages that they sent.
    pub load: Option<f64>,
    pub load_accepted: Option<f64>,
    /// All bytes sent, divided by one payload for each message and receiver.
    pub bytes_per_byte_owed: f64,
    /// Bytes of the node that sent most, divided by the mean of all nodes.
    pub busiest_over_mean: f64,
    /// How often a node declared another one dead. No node dies in these runs, so each time is a mistake.
    pub deaths: usize,
}

impl Tally {
    pub fn shared(plan: &Plan) -> SharedTally {
        Rc::new(RefCell::new(Self {
            plan: plan.clone(),
            messages: Vec::new(),
            warm: 0,
            warm_traffic: Traffic::default(),
            deaths: 0,
        }))
    }

    /// Leaves the messages and the traffic so far out of the figures.
    pub fn end_warm_up(&mut self, traffic: Traffic) {
        (self.warm, self.warm_traffic) = (self.messages.len(), traffic);
    }

    pub const fn count_death(&mut self) {
        self.deaths += 1;
    }

    /// Records that the next message is sent now, and returns its number.
    pub fn send(&mut self, origin: usize, now: Instant) -> usize {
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
        self.messages.len() - 1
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

    /// The figures of all messages that count. `traffic` is the side's traffic since its start.
    pub fn row(&self, name: &str, traffic: &Traffic) -> Result<Row, String> {
        let messages = &self.messages[self.warm..];
        if messages.is_empty() {
            return Err(
                "the writers were backlogged at each turn after the warm-up: give more messages"
                    .to_owned(),
            );
        }
        let (bytes, size) = (traffic.bytes - self.warm_traffic.bytes, f64::from(self.plan.size));
        let by_node = traffic.by_node.iter().zip(&self.warm_traffic.by_node);
        let by_node: Vec<u64> = by_node.map(|(now, before)| now - before).collect();
        let mean = by_node.iter().sum::<u64>() as f64 / by_node.len() as f64;
        let accepted = messages.len() as f64 / f64::from(self.plan.messages);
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
        Ok(Row {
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
            payload_bytes: copies as f64 * size / per_node_and_message,
            all_bytes: bytes as f64 / per_node_and_message,
            copies_between_regions: self
                .plan
                .has_regions()
                .then_some(far_copies as f64 / messages.len() as f64),
            load: self.plan.load(),
            load_accepted: self.plan.load().map(|load| load * accepted),
            bytes_per_byte_owed: bytes as f64 / (wanted as f64 * size),
            busiest_over_mean: by_node.iter().max().map_or(0.0, |&most| most as f64 / mean),
            deaths: self.deaths,
        })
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
