//! Draws a *plan*: the hosts, what their programs do, and what happens to them.
//!
//! A plan has its own generator, and is complete before the run begins. Both builds therefore live the same history.

use std::fmt;
use std::time::Duration;

use fastrand::Rng;

pub const HOSTS_MAX: usize = 8;
/// Maximum duration of an activity.
pub const DURATION_MAX: Duration = Duration::from_secs(30);
/// Time of the first event, after the start of the founders. All activities run at this time, so that they meet.
const CLIMAX: Duration = Duration::from_secs(15);
const HAS_BULK_AND_QUERIES: bool = cfg!(feature = "bulk-and-queries");
/// Limits of one activity, summed over all its receivers. They keep runs cheap, because many plans find more than long ones.
const DELIVERIES_MAX: f64 = 3_000.0;
const DELIVERED_BYTES_MAX: f64 = 3e6;

#[derive(Debug)]
pub struct Host {
    pub delay: Duration,
    pub loss_percent: u8,
    pub kbit: u64,
    pub tag_len: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Broadcasts,
    Messages,
    Requests,
    Queries,
    Writes,
    FifoGroup,
    TotalGroup,
}

impl Kind {
    /// Returns the maximum number of deliveries and of delivered bytes in an activity of this kind.
    fn limits(self) -> (f64, f64) {
        match self {
            Self::Broadcasts | Self::Writes => (DELIVERIES_MAX, DELIVERED_BYTES_MAX),
            // Each call has a task of its own. But streams are cheap to simulate, and their shared buffer fills only at 64 MiB.
            Self::Messages => (DELIVERIES_MAX / 8.0, DELIVERED_BYTES_MAX * 26.0),
            Self::Requests | Self::Queries => (DELIVERIES_MAX / 8.0, DELIVERED_BYTES_MAX),
            Self::FifoGroup | Self::TotalGroup => (DELIVERIES_MAX / 8.0, DELIVERED_BYTES_MAX / 4.0),
        }
    }
}

/// The sizes and the rate of an activity's calls. The activities of a plan differ in their shapes, because most rules decide
/// between small and large traffic.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Shape {
    /// Many short payloads, which in most plans fit a datagram.
    Steady,
    /// A few payloads that are about as large as possible.
    Large,
    /// One payload that is about as large as possible, and then short ones. They show what the large one has left behind.
    Mixed,
    Any,
}

/// A series of calls of one kind. Each activity has its own channel, map or group.
#[derive(Debug)]
pub struct Activity {
    pub kind: Kind,
    pub senders: Vec<usize>,
    /// The only recipient of messages or requests. Without one, each sender has a loop for each other founder.
    pub recipient: Option<usize>,
    pub len: usize,
    /// The length of each loop's first payload, if it differs from that of the others.
    pub first_len: Option<usize>,
    /// The number of keys that each writer overwrites in turn. Without it, each write has a key of its own.
    pub keys: Option<usize>,
    pub begins_at: Duration,
    pub duration: Duration,
    /// Time between two bursts of one loop.
    pub interval: Duration,
    pub burst: usize,
    /// Time for which a handler works on a request.
    pub handler: Duration,
    pub is_bulk: bool,
}

/// A disturbance that happens `count` times, with `gap` in between.
#[derive(Clone, Copy, Debug)]
pub struct Stall {
    pub duration: Duration,
    pub count: u8,
    pub gap: Duration,
}

#[derive(Clone, Copy, Debug)]
pub enum Incident {
    Pause(Stall),
    Outage(Stall),
    /// An outage that also ends the host's streams without a word to either end.
    FirewallRestart(Stall),
    Join,
    /// A newcomer's firewall lets nothing in after the join, and the newcomer is killed after this time.
    BadJoin(Duration),
    Tags(usize),
    Crash {
        restart_after: Option<Duration>,
    },
    /// The member leaves, and is killed if that takes over 10 s.
    Leave {
        limit: Duration,
        restart_after: Option<Duration>,
    },
}

#[derive(Clone, Copy, Debug)]
pub struct Event {
    pub at: Duration,
    pub host: usize,
    pub incident: Incident,
}

#[derive(Debug)]
pub struct Plan {
    pub hosts: Vec<Host>,
    /// Number of hosts that run from the beginning. A further host joins in an event.
    pub founders: usize,
    pub activities: Vec<Activity>,
    pub events: Vec<Event>,
    /// The founder that enters an election by majority before the others, and so usually leads. Without one, there is no election.
    pub first_candidate: Option<usize>,
}

/// Draws on a logarithmic scale, so that each order of magnitude is equally likely.
fn draw_scaled(rng: &mut Rng, low: f64, high: f64) -> f64 {
    low * (high / low).powf(rng.f64())
}

fn draw_time(rng: &mut Rng, low_ms: f64, high_ms: f64) -> Duration {
    Duration::from_millis(draw_scaled(rng, low_ms, high_ms) as u64)
}

/// Draws the length of a tag. Half of the draws scale the room that stays free, because the rules change near the limit.
fn draw_tag_len(rng: &mut Rng, max: usize) -> usize {
    let len = draw_scaled(rng, 1.0, 200.0) as usize;
    if rng.bool() { len } else { max - len }
}

fn draw_handler(rng: &mut Rng) -> Duration {
    if rng.bool() { Duration::ZERO } else { draw_time(rng, 10.0, 20_000.0) }
}

/// Draws one stall of any length, or recurring stalls that get a member suspected but rarely declared dead.
fn draw_stall(rng: &mut Rng) -> Stall {
    let (low_ms, high_ms, count) =
        if rng.u8(..3) == 0 { (500.0, 15_000.0, 1) } else { (2_000.0, 4_000.0, 3) };
    Stall {
        duration: draw_time(rng, low_ms, high_ms),
        count,
        gap: draw_time(rng, 2_000.0, 10_000.0),
    }
}

/// Draws either the usual time limit, or one that ends before the kill.
fn draw_leave_limit(rng: &mut Rng) -> Duration {
    if rng.bool() { Duration::from_secs(25) } else { draw_time(rng, 500.0, 9_000.0) }
}

fn draw_kinds(rng: &mut Rng) -> Vec<Kind> {
    let count = rng.usize(1..=3).max(2);
    let draw = |_| match rng.u8(..12) {
        0..2 => Kind::Broadcasts,
        2..4 => Kind::Messages,
        4 if rng.bool() && HAS_BULK_AND_QUERIES => Kind::Queries,
        4 => Kind::Requests,
        5..9 => Kind::Writes,
        9 => Kind::FifoGroup,
        _ => Kind::TotalGroup,
    };
    let mut kinds: Vec<_> = (0..4).map(draw).collect();
    // Different kinds show more of each other than equal ones.
    kinds.dedup();
    kinds.resize(count, Kind::Broadcasts);
    kinds
}

fn draw_hosts(rng: &mut Rng, tag_len_max: usize) -> Vec<Host> {
    // Small clusters are cheap to run, and show most faults too.
    let count = if rng.u8(..16) == 0 { rng.usize(5..=HOSTS_MAX) } else { rng.usize(2..=4) };
    let draw_host = |rng: &mut Rng| Host {
        delay: draw_time(rng, 1.0, 100.0),
        loss_percent: if rng.u8(..5) < 2 { draw_scaled(rng, 1.0, 12.0) as u8 } else { 0 },
        kbit: draw_scaled(rng, 400.0, 100_000.0) as u64,
        tag_len: draw_tag_len(rng, tag_len_max),
    };
    let usual = draw_host(rng);
    (0..count).map(|_| if rng.bool() { draw_host(rng) } else { Host { ..usual } }).collect()
}

impl Plan {
    pub fn draw(seed: u64) -> Self {
        let rng = &mut Rng::with_seed(seed);
        let kinds = draw_kinds(rng);
        let has_election = rng.u8(..3) == 0;
        // Each group and each election takes nine bytes of a member's tags, and a group's epoch eight more.
        let groups = kinds.iter().filter(|it| matches!(it, Kind::FifoGroup | Kind::TotalGroup));
        let tag_len_max = 500 - 17 * groups.count() - 9 * usize::from(has_election);
        let hosts = draw_hosts(rng, tag_len_max);
        let mut plan = Self {
            founders: hosts.len() - usize::from(rng.u8(..6) == 0),
            hosts,
            activities: Vec::new(),
            events: Vec::new(),
            first_candidate: None,
        };
        // Activities and events disturb each other most at the same member, so one member attracts many of them.
        let focus = rng.usize(..plan.founders);
        // In half of the plans, all members do the same, as in a replicated service.
        let sender = rng.bool().then_some(focus);
        plan.first_candidate = has_election.then_some(focus);
        let mut shapes = [Shape::Steady, Shape::Large, Shape::Any];
        rng.shuffle(&mut shapes[1..]);
        for (kind, shape) in kinds.into_iter().zip(shapes) {
            plan.activities.push(plan.draw_activity(rng, kind, shape, sender));
        }
        if plan.activities.len() < 3 && rng.bool() {
            plan.activities.push(plan.draw_long_polls(rng));
        }
        if rng.u8(..3) > 0 {
            // These kinds take the largest payloads, and their short calls cost little.
            let kind = if rng.u8(..3) > 0 { Kind::Broadcasts } else { Kind::Messages };
            plan.activities.push(plan.draw_activity(rng, kind, Shape::Mixed, sender));
        }
        plan.draw_events(rng, focus, tag_len_max);
        plan
    }

    /// Draws requests that make no load, but keep a handler of each member busy at all times.
    fn draw_long_polls(&self, rng: &mut Rng) -> Activity {
        let handler = draw_time(rng, 10_000.0, 35_000.0);
        Activity {
            kind: Kind::Requests,
            senders: (0..self.founders).collect(),
            recipient: None,
            len: size_of::<usize>(),
            first_len: None,
            keys: None,
            begins_at: CLIMAX - draw_time(rng, 1_000.0, 5_000.0),
            duration: DURATION_MAX,
            interval: handler,
            burst: 1,
            handler,
            is_bulk: false,
        }
    }

    fn draw_activity(
        &self,
        rng: &mut Rng,
        kind: Kind,
        shape: Shape,
        focus: Option<usize>,
    ) -> Activity {
        let senders = match focus {
            None => (0..self.founders).collect(),
            Some(_) if rng.u8(..4) == 0 => vec![rng.usize(..self.founders)],
            Some(host) => vec![host],
        };
        let is_direct = matches!(kind, Kind::Messages | Kind::Requests);
        let is_request = matches!(kind, Kind::Requests | Kind::Queries);
        let others: Vec<_> = (0..self.founders).filter(|&it| it != senders[0]).collect();
        let recipient =
            if is_direct && focus.is_some() && rng.bool() { rng.choice(others) } else { None };
        let receivers = if recipient.is_some() { 1 } else { self.hosts.len() - 1 };
        let copies = (senders.len() * receivers) as f64;

        // Most loads fit the narrowest link, because an overload hides differences.
        let load = draw_scaled(rng, 0.2, 0.7) * if rng.u8(..6) == 0 { 4.0 } else { 1.0 };
        let kbit = self.hosts.iter().map(|host| host.kbit).min().unwrap_or_default();
        let sharers = if is_direct || is_request { receivers } else { 1 }.max(senders.len());
        // Half of the activities outlast a kill after 10 s. The others are short, and can therefore be intense.
        let duration = if shape != Shape::Mixed && rng.bool() {
            draw_time(rng, 20_000.0, DURATION_MAX.as_millis() as f64)
        } else {
            draw_time(rng, 1_000.0, 10_000.0)
        };
        let seconds = duration.as_secs_f64();
        let fitting_bytes = load * kbit as f64 * 125.0 * seconds / sharers as f64;
        let (deliveries_max, bytes_max) = kind.limits();
        let bytes = fitting_bytes.min(bytes_max / copies);
        let len_max = bytes.min(match kind {
            Kind::Messages => 20e6,
            Kind::Broadcasts => 3e6,
            Kind::FifoGroup | Kind::TotalGroup => 150e3,
            _ => 500e3,
        });
        let len = match shape {
            Shape::Steady if rng.u8(..5) == 0 => draw_scaled(rng, 1_000.0, 20_000.0),
            Shape::Steady => draw_scaled(rng, 200.0, 1_000.0),
            Shape::Large | Shape::Mixed => draw_scaled(rng, len_max / 3.0, len_max),
            Shape::Any => draw_scaled(rng, 8.0, len_max),
        };
        // Calls that are far apart share no datagrams, which makes each one costly. But some writers must be so steady that they always
        // have a call in flight.
        let is_thinned = seconds > 10.0 && (shape != Shape::Steady || rng.bool());
        let deliveries_max = deliveries_max / if is_thinned { 3.0 } else { 1.0 };
        let count_max = (bytes / (len + 100.0)).min(deliveries_max / copies).max(1.0);
        let count = if shape == Shape::Any { draw_scaled(rng, 1.0, count_max) } else { count_max };
        let burst = if rng.u8(..4) == 0 { draw_scaled(rng, 1.0, count).floor() } else { 1.0 };
        let interval = Duration::from_micros((1e6 * seconds * burst / count) as u64);
        // One burst is still under way when the first event happens.
        let transfer = duration.mul_f64(load * len * burst / fitting_bytes).min(duration);
        let earlier_bursts = if shape == Shape::Mixed { 0 } else { (0.3 * count / burst) as u32 };
        let lead = interval * earlier_bursts + transfer.mul_f64(0.2 + 0.6 * rng.f64());
        let activity = Activity {
            kind,
            senders,
            recipient,
            len: len as usize,
            first_len: None,
            keys: (kind == Kind::Writes && rng.bool())
                .then(|| draw_scaled(rng, 1.0, 100.0) as usize),
            begins_at: CLIMAX.saturating_sub(lead),
            duration,
            interval,
            burst: burst as usize,
            handler: if is_request { draw_handler(rng) } else { Duration::ZERO },
            is_bulk: matches!(kind, Kind::Broadcasts | Kind::Messages)
                && rng.u8(..4) == 0
                && HAS_BULK_AND_QUERIES,
        };
        if shape != Shape::Mixed {
            return activity;
        }
        Activity {
            len: draw_scaled(rng, 8.0, 1_000.0) as usize,
            first_len: Some(activity.len),
            duration: DURATION_MAX,
            interval: draw_time(rng, 200.0, 2_000.0),
            burst: 1,
            ..activity
        }
    }

    fn draw_events(&mut self, rng: &mut Rng, mut focus: usize, tag_len_max: usize) {
        let mut at = CLIMAX;
        // A firewall's restart differs from an outage only for streams.
        let has_streams = self.activities.iter().any(|it| it.kind == Kind::Messages);
        if self.founders < self.hosts.len() {
            focus = self.founders;
            let bad_join = Incident::BadJoin(draw_time(rng, 1_000.0, 10_000.0));
            let incident = if rng.u8(..3) == 0 { bad_join } else { Incident::Join };
            self.events.push(Event { at, host: focus, incident });
        }
        for _ in self.events.len()..[0, 1, 1, 1, 2, 2][rng.usize(..6)] {
            if !self.events.is_empty() {
                at += draw_time(rng, 10.0, 20_000.0);
            }
            let host = if rng.u8(..3) > 0 { focus } else { rng.usize(..self.hosts.len()) };
            let restart_after = rng.bool().then(|| draw_time(rng, 100.0, 20_000.0));
            let incident = match rng.u8(..if has_streams { 16 } else { 12 }) {
                0..2 => Incident::Pause(draw_stall(rng)),
                2..4 => Incident::Outage(draw_stall(rng)),
                4..6 => Incident::Tags(draw_tag_len(rng, tag_len_max)),
                6 => Incident::Crash { restart_after },
                7..12 => Incident::Leave { limit: draw_leave_limit(rng), restart_after },
                _ => Incident::FirewallRestart(draw_stall(rng)),
            };
            // Whether a stopped member is back by then would depend on the build.
            if !self.stops(host) {
                self.events.push(Event { at, host, incident });
            }
        }
    }

    fn stops(&self, host: usize) -> bool {
        let mut own = self.events.iter().filter(|event| event.host == host);
        own.any(|event| {
            matches!(
                event.incident,
                Incident::BadJoin(_) | Incident::Crash { .. } | Incident::Leave { .. }
            )
        })
    }

    /// Returns whether a host runs from the beginning to the end, and should therefore receive all that is sent to it.
    pub fn stays(&self, host: usize) -> bool {
        host < self.founders && !self.stops(host)
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { hosts, founders, activities, events, first_candidate } = self;
        writeln!(f, "{founders} of these hosts run from the beginning.")?;
        hosts.iter().enumerate().try_for_each(|(index, host)| writeln!(f, "m{index} {host:?}"))?;
        activities.iter().enumerate().try_for_each(|(index, it)| writeln!(f, "#{index} {it:?}"))?;
        first_candidate
            .iter()
            .try_for_each(|host| writeln!(f, "m{host} enters an election first."))?;
        events.iter().try_for_each(|event| writeln!(f, "{event:?}"))
    }
}
