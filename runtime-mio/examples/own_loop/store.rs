//! The application, which connects a replica of the store to its member.

use std::io;
use std::time::Duration;

use kv_store::driver::{Handoff, HandoffFacts, Holders, ReplicaDriver};
use kv_store::{Limits, Now, Origin, Replica, SetOptions, Store};
use rumormill_mio::rumormill::{Bytes, Channel, Event, EventKind, Instant, Node};
use rumormill_mio::{App, Ctl, NodeKey, entropy, wall_clock};

const CHANNEL: Channel = Channel(100);
/// Maximum time for which a leaving member waits until another member has its writes.
const HANDOFF_TIMEOUT: Duration = Duration::from_secs(5);

/// The command that makes the member leave.
pub(crate) struct Leave;

pub(crate) struct StoreApp {
    pub(crate) me: NodeKey,
    /// The keys and values that the next turn writes.
    pub(crate) writes: Vec<(String, String)>,
    pub(crate) wants_to_leave: bool,
    replica: Replica,
    driver: ReplicaDriver,
    /// Version of the member list that the replica knows.
    members_version: Option<u64>,
    handoff: Handoff,
    handoff_deadline: Option<Instant>,
}

/// Creates an empty replica. Its generation distinguishes the new writes from those of an earlier start.
pub(crate) fn new_replica(name: &str) -> io::Result<Replica> {
    let origin = Origin { name: name.as_bytes().into(), generation: wall_ms() };
    let mut store = Store::new(origin, Limits::default(), entropy()?);
    store.keep_events(true);
    Ok(Replica::new(store, entropy()?))
}

impl StoreApp {
    pub(crate) fn new(me: NodeKey, replica: Replica) -> Self {
        let driver = ReplicaDriver::new(&replica, CHANNEL, Bytes::new());
        Self {
            me,
            writes: Vec::new(),
            wants_to_leave: false,
            replica,
            driver,
            members_version: None,
            handoff: Handoff::new(Holders::Permanent),
            handoff_deadline: None,
        }
    }

    /// Applies the new writes, runs the replica's timers, and passes the replica's messages to the node.
    fn replicate(&mut self, node: &mut Node, now: Instant) {
        let Self { replica, driver, handoff, .. } = self;
        let time = store_time(now);
        if self.members_version.replace(node.members_version()) != Some(node.members_version()) {
            // Here every member has a store. In a mixed cluster, select the members by a tag.
            let others = || node.members().live().filter(|member| member.name != node.local().name);
            replica.set_members(time, others().map(|member| member.name.as_bytes()));
            handoff.set_members(now, &others().map(|member| member.addr).collect::<Vec<_>>());
        }
        for (key, value) in self.writes.drain(..) {
            let (key, value) = (key.as_bytes(), value.as_bytes());
            if let Err(error) = replica.store_mut().set(time, key, value, SetOptions::default()) {
                eprintln!("{error}");
            }
        }
        for payload in driver.take_broadcasts(replica, node, now, |_| true) {
            // If the broadcast fails, anti-entropy delivers the writes later.
            let _ = node.broadcast(now, CHANNEL, &payload);
        }
        if replica.wake_at() <= time.steady_ms {
            replica.tick(time);
        }
        driver.poll_handoff(replica, now, time);
        while let Some(message) = replica.poll() {
            driver.send(node, now, &message);
        }
    }

    /// Leaves the cluster once another member has all writes, because the store exists only in memory.
    fn hand_off_and_leave(&mut self, ctl: &mut Ctl<'_>) {
        let deadline = *self.handoff_deadline.get_or_insert_with(|| {
            self.driver.start_handoff(&mut self.replica, ctl.now());
            self.handoff.start(ctl.now());
            ctl.now() + HANDOFF_TIMEOUT
        });
        let facts = HandoffFacts::default();
        ctl.call(self.me, |node, now| {
            self.handoff.seek_heir(node, now, &self.replica, facts, Vec::new());
        });
        if ctl.now() < deadline && !self.handoff.is_over(ctl.now(), &self.replica, facts) {
            return;
        }
        if !self.replica.is_handed_off() {
            eprintln!("no other member has confirmed the last writes");
        }
        self.driver.stop_handoff();
        ctl.leave_and_stop();
    }
}

impl App for StoreApp {
    type Command = Leave;

    fn on_command(&mut self, _: &mut Ctl<'_>, Leave: Leave) {
        self.wants_to_leave = true;
    }

    fn on_event(&mut self, ctl: &mut Ctl<'_>, _: NodeKey, event: Event) {
        let time = store_time(ctl.now());
        if let Some(Err(error)) = self.driver.on_event(&mut self.replica, time, &event) {
            eprintln!("a member sent an invalid message: {error}");
        }
        self.handoff.on_event(ctl.now(), CHANNEL, event.kind());
        match event.fact {
            EventKind::Joined { name, .. } => println!("{name} has joined"),
            EventKind::Left { name, .. } => println!("{name} has left"),
            EventKind::SeedFailed { seed, reason, .. } => {
                eprintln!("{seed} will be retried: {reason}");
            }
            _ => {}
        }
    }

    fn on_turn(&mut self, ctl: &mut Ctl<'_>) {
        ctl.call(self.me, |node, now| self.replicate(node, now));
        for (key, _) in self.replica.store_mut().take_events() {
            let value = self.replica.store().get(&key).unwrap_or_default();
            println!(
                "{:?} is {:?}",
                String::from_utf8_lossy(&key),
                String::from_utf8_lossy(&value)
            );
        }
        if self.wants_to_leave && !ctl.node(self.me).is_leaving() {
            self.hand_off_and_leave(ctl);
        }
    }

    /// Makes `Runtime::timeout` include the timers of the store.
    fn wake_at(&self) -> Option<Instant> {
        Some(self.driver.wake_at(&self.replica))
    }
}

fn store_time(now: Instant) -> Now {
    Now { wall_ms: wall_ms(), steady_ms: now.as_micros() / 1_000 }
}

fn wall_ms() -> u64 {
    u64::try_from(wall_clock().as_millis()).unwrap_or(u64::MAX)
}
