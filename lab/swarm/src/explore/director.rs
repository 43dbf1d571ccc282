//! The observer of a run. It injects the faults of the schedule, lists the further faults, and writes the story.

use core::fmt;
use core::net::SocketAddr;
use core::ops::Range;

use rumormill::{Cause, Datagram, Event, EventKind, Instant, Node};
use rumormill_sim::intercept::{DatagramFault, StreamFault, Transit};
use rumormill_sim::{ProcessId, Watch};

use super::fault::{
    DELAY, DUPLICATE_GAP, FaultKind, FaultTarget, Schedule, ScheduledFault, name_of,
};
use crate::check::Checker;

/// An event that a member's application has received.
#[derive(Debug)]
pub(super) struct MemberEvent {
    pub(super) member: ProcessId,
    pub(super) kind: EventKind,
}

/// The lines that tell a run.
#[derive(Debug)]
pub(super) struct Story {
    pub(super) lines: Vec<String>,
    /// Whether the datagrams and writes without a fault get a line too.
    pub(super) has_traffic: bool,
}

#[derive(Debug)]
pub(super) struct Director {
    schedule: Schedule,
    kinds: Vec<FaultKind>,
    /// The time in which datagrams and writes can have faults.
    window: Range<Instant>,
    /// Number of the schedule's faults that have happened.
    injected: usize,
    /// Number of datagrams and writes in the window so far.
    traffic: u32,
    /// The faults that could have happened after the last fault of the schedule.
    pub(super) further_faults: Vec<ScheduledFault>,
    /// The time at which the faults so far end.
    pub(super) faults_end_at: Instant,
    /// The events that the subject has not seen yet.
    pub(super) events: Vec<MemberEvent>,
    pub(super) checker: Checker,
    pub(super) story: Option<Story>,
    /// The description of the datagram that was sent last, for the story.
    last_datagram: &'static str,
}

impl Director {
    pub(super) fn new(schedule: Schedule, kinds: Vec<FaultKind>, window: Range<Instant>) -> Self {
        Self {
            schedule,
            kinds,
            faults_end_at: window.start,
            window,
            injected: 0,
            traffic: 0,
            further_faults: Vec::new(),
            events: Vec::new(),
            checker: Checker::default(),
            story: None,
            last_datagram: "",
        }
    }

    /// Reports that a fault could happen now, and returns whether it must.
    ///
    /// Every possible fault of a run passes through this method, which is why the search skips none.
    pub(super) fn offer(&mut self, fault: ScheduledFault) -> bool {
        let Some(&next) = self.schedule.0.get(self.injected) else {
            if self.kinds.contains(&fault.kind) {
                self.further_faults.push(fault);
            }
            return false;
        };
        self.injected += usize::from(next == fault);
        next == fault
    }

    /// The faults that have happened so far.
    pub(super) fn injected(&self) -> &[ScheduledFault] {
        &self.schedule.0[..self.injected]
    }

    /// The first fault of the schedule that has not happened.
    pub(super) fn pending(&self) -> Option<ScheduledFault> {
        self.schedule.0.get(self.injected).copied()
    }

    /// Adds a line to the story, if one is being written. Times count from the start of the window.
    pub(super) fn narrate(&mut self, at: Instant, text: fmt::Arguments<'_>) {
        if let Some(story) = self.story.as_mut().filter(|_| at >= self.window.start) {
            let seconds = at.saturating_since(self.window.start).as_secs_f64();
            story.lines.push(format!("{seconds:8.4} s  {text}"));
        }
    }

    pub(super) fn on_datagram(&mut self, transit: Transit) -> Option<DatagramFault> {
        let kind = self.choose_fault(transit, self.last_datagram, &FaultKind::OF_DATAGRAMS)?;
        let (fault, lasts) = match kind {
            FaultKind::Duplicate => (DatagramFault::Repeated(DUPLICATE_GAP), DUPLICATE_GAP),
            FaultKind::Delay => (DatagramFault::Late(DELAY), DELAY),
            _ => return Some(DatagramFault::Lost),
        };
        self.faults_end_at = self.faults_end_at.max(transit.at + lasts);
        Some(fault)
    }

    pub(super) fn on_write(&mut self, transit: Transit) -> Option<StreamFault> {
        let kind = self.choose_fault(transit, "a write on a stream", &FaultKind::OF_STREAMS)?;
        Some(if kind == FaultKind::Reset { StreamFault::Reset } else { StreamFault::BlackHole })
    }

    /// Offers each of `kinds` for a datagram or a write, until the schedule takes one.
    fn choose_fault(
        &mut self,
        Transit { at, from, to, len }: Transit,
        what: &str,
        kinds: &[FaultKind],
    ) -> Option<FaultKind> {
        let mut chosen = None;
        if self.window.contains(&at) {
            self.traffic += 1;
            let target = FaultTarget::Traffic { number: self.traffic };
            chosen =
                kinds.iter().copied().find(|&kind| self.offer(ScheduledFault { kind, target }));
        }
        let route = || format!("from {} to {} ({len} bytes)", name_of(from), name_of(to));
        if let Some(kind) = chosen {
            self.faults_end_at = self.faults_end_at.max(at);
            self.narrate(at, format_args!("FAULT: {what} {} {}", route(), describe_fate(kind)));
        } else if self.story.as_ref().is_some_and(|story| story.has_traffic) {
            self.narrate(at, format_args!("  {what} {}", route()));
        }
        chosen
    }
}

/// Passes everything on to the [`Checker`], so that the swarm's rules hold in every explored state too.
impl Watch for Director {
    fn started(&mut self, at: Instant, id: ProcessId, node: &Node) {
        self.checker.started(at, id, node);
    }

    fn sent(&mut self, at: Instant, id: ProcessId, node: &Node, to: SocketAddr, bytes: &[u8]) {
        self.last_datagram = describe_datagram(node.last_datagram());
        self.checker.sent(at, id, node, to, bytes);
    }

    fn received(&mut self, at: Instant, id: ProcessId, from: SocketAddr, bytes: &[u8]) {
        self.checker.received(at, id, from, bytes);
    }

    fn called(&mut self, at: Instant, id: ProcessId, node: &Node, caller: SocketAddr) {
        self.checker.called(at, id, node, caller);
    }

    fn told(&mut self, at: Instant, id: ProcessId, node: &Node, event: &Event) {
        self.checker.told(at, id, node, event);
        self.events.push(MemberEvent { member: id, kind: event.fact.clone() });
        if self.story.is_some()
            && !matches!(&event.fact, EventKind::Joined { name, .. } if name == node.local().name)
            && let Some(text) = describe_event(&event.fact)
        {
            self.narrate(at, format_args!("{} {text}", name_of(id)));
        }
    }

    fn turned(&mut self, at: Instant, id: ProcessId, node: &Node, streams: usize) {
        // By itself a node checks a large state only now and then, and a release build never does.
        node.check_invariants();
        self.checker.turned(at, id, node, streams);
    }
}

fn describe_fate(kind: FaultKind) -> String {
    match kind {
        FaultKind::Duplicate => format!("arrives again after {DUPLICATE_GAP:?}"),
        FaultKind::Delay => format!("is {DELAY:?} late"),
        FaultKind::Reset => "is lost, and the stream is reset".to_owned(),
        FaultKind::Stall => "is lost, and the stream falls silent".to_owned(),
        _ => "is lost".to_owned(),
    }
}

const fn describe_datagram(datagram: &Datagram) -> &'static str {
    match datagram.cause {
        _ if datagram.bundled() > 0 => "a bundle of broadcasts",
        _ if datagram.pieces() > 0 => "a piece of a broadcast",
        Cause::Probe => "a ping",
        Cause::RelayedProbe => "an indirect ping",
        Cause::ProbeRequest => "a request for an indirect ping",
        Cause::Ack => "an ack",
        Cause::Nack => "a nack",
        Cause::Tick => "gossip",
        Cause::Forward => "a broadcast",
        Cause::Repair => "a requested broadcast",
        Cause::Control => "a control message",
        Cause::Direct => "a direct message",
    }
}

/// Describes an event about the membership. The subjects tell of their payloads themselves.
fn describe_event(event: &EventKind) -> Option<String> {
    Some(match event {
        EventKind::Joined { name, .. } => format!("lists {name} as a member"),
        EventKind::Restarted { name, .. } => format!("notices that {name} has restarted"),
        EventKind::Suspected { name, accuser, .. } => {
            format!("suspects {name} (accuser: {accuser})")
        }
        EventKind::Refuted { incarnation, .. } => {
            format!("refutes an accusation with incarnation {incarnation}")
        }
        EventKind::Recovered { name, .. } => format!("no longer suspects {name}"),
        EventKind::Failed { name, .. } => format!("declares {name} dead"),
        EventKind::Left { name, .. } => format!("learns that {name} has left"),
        EventKind::LeaveDone => "has finished leaving, and exits".to_owned(),
        _ => return None,
    })
}
