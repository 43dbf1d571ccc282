//! Runs the protocols that announce themselves by tags: elections, multicast groups, key rotation and maps.
//!
//! Each protocol instance is a state machine, called a *machine* here. All machines see the node's events, and then each gets
//! a *turn*, in which it runs its timers and sends messages through the node.

mod election;
mod group;

use std::collections::BTreeSet;
use std::mem;

use bytes::Bytes;
use rumormill::{Event, Instant, Node, TrafficClass};
use rumormill_group::multicast::LeaveStatus;

pub(crate) use self::election::RunningElection;
pub(crate) use self::group::JoinedGroup;
use crate::channels::is_internal_failure;
use crate::error::{MulticastError, ParticipationError, RotateError};
use crate::event::{Outcomes, ProtocolEvent, Record};
use crate::figures::Figures;
use crate::id::SaveTicket;
use crate::keys::Rotation;
use crate::map::Registry;
use crate::tags::{InternalTags, TagKind};
use crate::time::Time;

pub(crate) enum Machine {
    Election(Box<RunningElection>),
    Group(Box<JoinedGroup>),
    Keys(Box<Rotation>),
}

impl Machine {
    const fn kind(&self) -> TagKind {
        match self {
            Self::Election(_) => TagKind::Election,
            Self::Group(_) => TagKind::Group,
            Self::Keys(_) => TagKind::Keys,
        }
    }

    const fn as_group(&self) -> Option<&JoinedGroup> {
        if let Self::Group(group) = self { Some(group) } else { None }
    }
}

/// A machine with its name.
struct Participation {
    /// Distinguishes this machine from earlier ones with the same name, whose saves may still end.
    id: u64,
    name: String,
    tag: String,
    machine: Machine,
}

impl Participation {
    fn is(&self, kind: TagKind, name: &str) -> bool {
        self.machine.kind() == kind && self.name == name
    }

    fn turn(&mut self, node: &mut Node, time: Time, outcomes: &mut Outcomes) {
        match &mut self.machine {
            Machine::Election(election) => {
                election.turn(node, time, (self.id, &self.name), outcomes);
            }
            Machine::Group(group) => group.turn(node, time.now, &self.name),
            Machine::Keys(rotation) => {
                if let Some(ring) = rotation.turn(node, time.now) {
                    let (ticket, record) = (SaveTicket(self.id), Record::Keyring(ring));
                    outcomes.push_back(ProtocolEvent::Save { ticket, record });
                }
                outcomes.extend(rotation.outcome.take().map(ProtocolEvent::Rotated));
            }
        }
    }
}

/// The kinds of machine that have to hold their broadcasts back.
#[derive(Clone, Copy, Debug, Default)]
struct Backlogs {
    maps: bool,
    groups: bool,
}

impl Backlogs {
    fn of(node: &Node) -> Self {
        Self {
            maps: node.is_backlogged_for(TrafficClass::Writes),
            groups: node.is_backlogged_for(TrafficClass::Coordination),
        }
    }
}

/// All machines of a member.
#[derive(Default)]
pub(crate) struct Machines {
    /// The machines other than maps, in the order of their starts.
    all: Vec<Participation>,
    pub(crate) maps: Registry,
    pub(crate) tags: InternalTags,
    /// Number of machines that were ever started.
    started: u64,
    /// Names of the groups that this member has ever joined. A member cannot rejoin a group, because the other members remember
    /// the sequence numbers of its earlier messages.
    used_groups: BTreeSet<String>,
    /// Whether the member has begun to leave the cluster, and therefore all of its groups.
    is_leaving: bool,
    /// Whether the node or a machine was called since the last turn.
    has_input: bool,
    /// Whether a multicast was refused for lack of room since the last turn.
    owes_writable: bool,
    /// Whether the node's broadcasts were backlogged when we last checked. The machines get a turn when the backlog
    /// clears, because their senders wait for that.
    backlogs: Backlogs,
}

impl Machines {
    /// Returns whether the member takes part in no election, group or map.
    fn is_idle(&self) -> bool {
        self.all.is_empty() && self.maps.is_empty()
    }

    pub(crate) const fn request_turn(&mut self) {
        self.has_input = true;
    }

    pub(crate) fn find(&self, kind: TagKind, name: &str) -> Option<&Machine> {
        self.all.iter().find(|it| it.is(kind, name)).map(|it| &it.machine)
    }

    pub(crate) fn find_mut(&mut self, kind: TagKind, name: &str) -> Option<&mut Machine> {
        self.all.iter_mut().find(|it| it.is(kind, name)).map(|it| &mut it.machine)
    }

    pub(crate) fn find_group(&self, name: &str) -> Option<&JoinedGroup> {
        self.find(TagKind::Group, name)?.as_group()
    }

    /// Starts the machine that `make` creates for its tag, and publishes that tag.
    pub(crate) fn begin(
        &mut self,
        node: &mut Node,
        now: Instant,
        (kind, name): (TagKind, &str),
        make: impl FnOnce(&Node, &str) -> Machine,
    ) -> Result<(), ParticipationError> {
        let tag = kind.tag(name)?;
        if self.find(kind, name).is_some_and(|it| it.as_group().is_none_or(|it| !it.is_released)) {
            return Err(ParticipationError::AlreadyTakesPart);
        }
        if kind == TagKind::Group && self.used_groups.contains(name) {
            return Err(ParticipationError::LeftGroup);
        }
        let machine = make(node, &tag);
        self.tags.add(node, now, &tag, machine.as_group().map(|it| it.driver.own().epoch))?;
        if kind == TagKind::Group {
            self.used_groups.insert(name.to_owned());
        }
        self.started += 1;
        self.all.push(Participation { id: self.started, name: name.to_owned(), tag, machine });
        self.has_input = true;
        Ok(())
    }

    /// Removes a machine at once. Its tag goes with the next turn.
    pub(crate) fn remove(&mut self, kind: TagKind, name: &str) -> Option<Machine> {
        let index = self.all.iter().position(|it| it.is(kind, name))?;
        let Participation { tag, machine, .. } = self.all.remove(index);
        self.tags.remove(&tag);
        self.has_input = true;
        Some(machine)
    }

    /// Runs after each call from the application.
    ///
    /// If the call has replaced the member's tags, this restores the machines' tags before anything is gossiped. Other
    /// members would otherwise think that this member has left its elections and groups.
    pub(crate) fn on_call(&mut self, node: &mut Node, now: Instant) {
        self.has_input |= self.maps.follow_seeds(node, now) || !self.is_idle();
        self.tags.refresh(node, now);
    }

    /// Passes an event to the machines. Returns `true` if the event is about their messages.
    pub(crate) fn on_event(&mut self, node: &mut Node, time: Time, event: &Event) -> bool {
        self.has_input |= !self.is_idle();
        let is_taken = self.all.iter_mut().any(|it| match &mut it.machine {
            Machine::Election(election) => election.driver.on_event(time.now, event),
            Machine::Group(group) => group.driver.on_event(time.now, event),
            Machine::Keys(rotation) => rotation.on_event(node, time.now, event),
        });
        is_taken || self.maps.on_event(node, time, event) || is_internal_failure(&event.fact)
    }

    /// Gives all machines a turn. Returns `false` if there was nothing to do, in which case the node has no new output.
    pub(crate) fn turn(&mut self, node: &mut Node, time: Time, outcomes: &mut Outcomes) -> bool {
        self.drain_groups(time.now);
        // A runtime may have changed the node's seeds without a call of ours.
        self.has_input |= self.maps.follow_seeds(node, time.now);
        let is_due = self.wake_at().is_some_and(|at| at <= time.now);
        let before = mem::replace(&mut self.backlogs, Backlogs::of(node));
        let is_cleared =
            before.maps && !self.backlogs.maps || before.groups && !self.backlogs.groups;
        if !mem::take(&mut self.has_input) && !is_due && !is_cleared && self.tags.is_current(node) {
            return false;
        }
        self.tags.refresh(node, time.now);
        self.all.iter_mut().for_each(|it| it.turn(node, time, outcomes));
        self.maps.turn(node, time, outcomes);
        for it in &self.all {
            if let Some(group) = it.machine.as_group() {
                self.tags.follow_epoch(&it.tag, &it.name, group.driver.own().epoch);
            }
        }
        self.remove_released_groups();
        self.tags.refresh(node, time.now);
        self.backlogs = Backlogs::of(node);
        if !self.backlogs.groups && mem::take(&mut self.owes_writable) {
            outcomes.push_back(ProtocolEvent::Writable);
        }
        true
    }

    pub(crate) fn wake_at(&self) -> Option<Instant> {
        let deadlines = self.all.iter().filter_map(|it| match &it.machine {
            Machine::Election(election) => election.wake_at(),
            Machine::Group(group) => group.driver.wake_at(),
            Machine::Keys(rotation) => rotation.wake_at(),
        });
        deadlines.chain(self.maps.wake_at()).min()
    }

    /// Returns the next event of a group, or the next change of a map.
    pub(crate) fn poll_event(&mut self) -> Option<ProtocolEvent> {
        let of_group = self.all.iter_mut().find_map(|it| {
            let Machine::Group(group) = &mut it.machine else { return None };
            let event = group.unread.pop_front()?;
            Some(ProtocolEvent::Group { group: it.name.clone(), event })
        });
        of_group.or_else(|| self.maps.poll_change())
    }

    pub(crate) fn multicast(
        &mut self,
        node: &Node,
        now: Instant,
        name: &str,
        message: Bytes,
    ) -> Result<(), MulticastError> {
        let Some(Machine::Group(group)) = self.find_mut(TagKind::Group, name) else {
            return Err(MulticastError::Left);
        };
        let sent = group.multicast(node, now, message);
        if sent == Err(MulticastError::Full) {
            self.backlogs.groups |= Backlogs::of(node).groups;
            self.owes_writable = true;
        } else {
            self.has_input = true;
        }
        sent
    }

    pub(crate) fn on_saved(
        &mut self,
        node: &mut Node,
        now: Instant,
        SaveTicket(id): SaveTicket,
        result: Result<(), String>,
        outcomes: &mut Outcomes,
    ) {
        let Some(it) = self.all.iter_mut().find(|it| it.id == id) else { return };
        match &mut it.machine {
            Machine::Election(election) => {
                if let Err(error) = &result {
                    tracing::error!(election = it.name, %error, "failed to store this member's vote: it leaves the election");
                }
                election.on_saved(&it.name, result.is_ok(), outcomes);
            }
            Machine::Keys(rotation) => {
                let result = result.map_err(|error| format!("cannot store its keys: {error}"));
                rotation.on_saved(node, now, result);
            }
            Machine::Group(_) => {}
        }
        self.has_input = true;
    }

    /// Makes way for another leader in each election, gives up the seats in total orders, and urges the other holders of
    /// the maps to fetch all values, because this member is leaving.
    pub(crate) fn retire(&mut self, node: &mut Node, now: Instant) {
        for it in &mut self.all {
            match &mut it.machine {
                Machine::Group(group) => group.driver.machine.retire(now),
                Machine::Election(election) => {
                    if election.driver.machine.retire(now) {
                        self.tags.remove(&it.tag);
                    }
                }
                Machine::Keys(_) => {}
            }
        }
        self.on_call(node, now);
        self.maps.prepare_handoff(now);
    }

    /// Begins to leave all groups, because this member is leaving.
    pub(crate) fn leave_groups(&mut self, now: Instant) {
        self.is_leaving = true;
        self.drain_groups(now);
    }

    /// Begins to drain the groups that the application has left, or all groups if the member is leaving.
    fn drain_groups(&mut self, now: Instant) {
        for it in &mut self.all {
            if let Machine::Group(group) = &mut it.machine
                && (self.is_leaving || group.is_released)
                && group.leave_status().is_none()
            {
                group.driver.machine.leave(now);
                self.has_input = true;
            }
        }
    }

    pub(crate) fn has_draining_group(&self) -> bool {
        let mut groups = self.all.iter().filter_map(|it| it.machine.as_group());
        groups.any(|group| matches!(group.leave_status(), None | Some(LeaveStatus::Draining)))
    }

    /// Returns the names of the groups in which this member has not handed over its messages and its seat.
    pub(crate) fn list_undrained_groups(&self) -> Vec<String> {
        let is_undrained = |group: &JoinedGroup| group.leave_status() != Some(LeaveStatus::Done);
        let undrained =
            self.all.iter().filter(|it| it.machine.as_group().is_some_and(is_undrained));
        undrained.map(|it| it.name.clone()).collect()
    }

    fn remove_released_groups(&mut self) {
        self.all.retain(|it| {
            let released = it.machine.as_group().filter(|group| group.is_released);
            match released.and_then(JoinedGroup::leave_status) {
                Some(LeaveStatus::Done) => {}
                // A member that is leaving keeps the group, so that the leave reports it.
                Some(LeaveStatus::Stalled) if !self.is_leaving => tracing::warn!(
                    group = it.name,
                    "this member has left a group before it could hand over its last messages or its vote"
                ),
                _ => return true,
            }
            self.tags.remove(&it.tag);
            false
        });
    }

    pub(crate) fn figures(&self, now: Instant) -> Figures {
        let mut figures = Figures::default();
        for it in &self.all {
            if let Machine::Election(election) = &it.machine {
                election.add_figures(&it.name, now, &mut figures);
            }
        }
        self.maps.add_figures(&mut figures);
        figures
    }

    /// Ends the elections and a rotation. The groups and maps stay, so that the application can still read them.
    pub(crate) fn stop(&mut self, node: &Node, outcomes: &mut Outcomes) {
        if matches!(self.find(TagKind::Keys, ""), Some(Machine::Keys(it)) if it.is_coordinating()) {
            let error = RotateError::of(node.local().name, "has left the cluster");
            outcomes.push_back(ProtocolEvent::Rotated(Err(error)));
        }
        self.all.retain(|it| it.machine.kind() == TagKind::Group);
        self.maps.stop(outcomes);
    }
}
