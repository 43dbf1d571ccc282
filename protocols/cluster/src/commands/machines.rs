//! The commands for elections, groups and key rotation.

use bytes::Bytes;
use rumormill::{Instant, Key, Node};
use rumormill_group::election::{Election, Leadership, Terms};
use rumormill_group::multicast::Settings;

use crate::error::{FlushError, MulticastError, ParticipationError, RotateError};
use crate::event::ProtocolEvent;
use crate::group_event::GroupEvent;
use crate::id::SaveTicket;
use crate::keys::Rotation;
use crate::machines::{JoinedGroup, Machine, RunningElection};
use crate::protocols::Protocols;
use crate::tags::TagKind;
use crate::time::Time;

const NO_ROTATION: &str = "does not take part in key rotation";

/// Elections.
impl Protocols {
    /// Joins the election with this name. All members that call this with the same name and algorithm elect one leader.
    ///
    /// [`ProtocolEvent::Leader`] reports each change. With `Algorithm::Votes` and the number of all participants in `expected`,
    /// there are never two leaders, and you must store each [`Record::Ballot`](crate::Record::Ballot). That is `majority_of` in
    /// `rumormill-tokio`, whose `highest_name` is `Algorithm::Highest` with an `expected` of 0.
    ///
    /// ```
    /// use rumormill_cluster::rumormill_group::election::{Algorithm, Terms};
    /// use rumormill_cluster::rumormill_group::votes::Ballot;
    /// # use rumormill_cluster::{Protocols, Time, rumormill::Node};
    /// # fn elect(protocols: &mut Protocols, node: &mut Node, time: Time, stored: Option<&[u8]>, seed: [u8; 32])
    /// # -> Result<(), Box<dyn std::error::Error>> {
    /// let ballot = stored.map(Ballot::from_bytes).transpose()?.unwrap_or_default();
    /// protocols.elect(node, time, "cleaner", Terms { algorithm: Algorithm::Votes, expected: 3, ballot, seed })?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// [`ParticipationError`] if this member takes part already, or if the name is too long or has no room in the tags.
    pub fn elect(
        &mut self,
        node: &mut Node,
        time: Time,
        name: &str,
        terms: Terms,
    ) -> Result<(), ParticipationError> {
        self.begin(node, time, (TagKind::Election, name), |node, tag| {
            Machine::Election(Box::new(RunningElection::new(node, time, tag, terms)))
        })
    }

    /// Returns whether this member is the leader. Leadership can end at any time, so check before each action.
    #[must_use]
    pub fn leads(&self, now: Instant, election: &str) -> bool {
        self.find_election(election).is_some_and(|it| it.leads(now))
    }

    /// Returns the current leader, as far as this member knows. The epoch of a majority's leader serves as a fencing token.
    #[must_use]
    pub fn leader(&self, now: Instant, election: &str) -> Option<&Leadership> {
        self.find_election(election)?.leadership(now)
    }

    /// Withdraws this member from an election.
    pub fn resign(&mut self, time: Time, election: &str) {
        self.note_input(time);
        self.machines.remove(TagKind::Election, election);
    }

    /// Reports that the record of a [`ProtocolEvent::Save`] is stored durably, or why it is not.
    ///
    /// After a failure, the member drops out of that election, or rejects that key rotation.
    pub fn saved(
        &mut self,
        node: &mut Node,
        time: Time,
        ticket: SaveTicket,
        result: Result<(), String>,
    ) {
        self.note_input(time);
        self.machines.on_saved(node, time.now, ticket, result, &mut self.outcomes);
    }

    fn find_election(&self, name: &str) -> Option<&Election> {
        match self.machines.find(TagKind::Election, name)? {
            Machine::Election(election) if !self.has_stopped => election.machine(),
            _ => None,
        }
    }

    fn begin(
        &mut self,
        node: &mut Node,
        time: Time,
        name: (TagKind, &str),
        make: impl FnOnce(&Node, &str) -> Machine,
    ) -> Result<(), ParticipationError> {
        self.note_input(time);
        self.machines.begin(node, time.now, name, make)
    }
}

/// Multicast groups.
impl Protocols {
    /// Joins the multicast group with this name. Its members receive each message once, in the order that the settings name, as
    /// a [`ProtocolEvent::Group`].
    ///
    /// # Errors
    ///
    /// [`ParticipationError`] if this member has joined the group before, or if the name is too long or has no room in the tags.
    pub fn join_group(
        &mut self,
        node: &mut Node,
        time: Time,
        name: &str,
        settings: Settings,
    ) -> Result<(), ParticipationError> {
        self.begin(node, time, (TagKind::Group, name), |node, tag| {
            Machine::Group(Box::new(JoinedGroup::new(node, time.now, tag, settings)))
        })
    }

    /// Queues a message for all members of a group, including this member.
    ///
    /// # Errors
    ///
    /// [`MulticastError`]; nothing was sent. [`ProtocolEvent::Writable`] follows [`MulticastError::Full`].
    pub fn multicast(
        &mut self,
        node: &Node,
        time: Time,
        group: &str,
        message: Bytes,
    ) -> Result<(), MulticastError> {
        if self.has_stopped {
            return Err(MulticastError::Left);
        }
        self.machines.multicast(node, time.now, group, message)?;
        self.note_input(time);
        Ok(())
    }

    /// Returns whether all live members of a group have received this member's messages, which may still await their order.
    #[must_use]
    pub fn is_group_settled(&self, group: &str) -> bool {
        self.machines.find_group(group).is_none_or(|it| it.driver.machine.is_settled())
    }

    /// Checks that this member's messages to a group are delivered here, and that all live members have them.
    ///
    /// # Errors
    ///
    /// [`FlushError`] while messages may be lost if this member stops.
    pub fn check_flushed(&self, group: &str) -> Result<(), FlushError> {
        self.machines.find_group(group).map_or(Ok(()), JoinedGroup::check_flushed)
    }

    /// Takes the oldest event of a group; see [`poll_outcome`](Self::poll_outcome).
    pub fn take_group_event(&mut self, group: &str) -> Option<GroupEvent> {
        match self.machines.find_mut(TagKind::Group, group)? {
            Machine::Group(group) => group.unread.pop_front(),
            _ => None,
        }
    }

    /// Leaves a group for good. The member first drains its messages and gives up its vote, and logs a warning if that fails.
    pub fn leave_group(&mut self, time: Time, group: &str) {
        self.note_input(time);
        if let Some(Machine::Group(group)) = self.machines.find_mut(TagKind::Group, group) {
            group.is_released = true;
            group.unread.clear();
        }
    }
}

/// Key rotation.
impl Protocols {
    /// Enables key rotation on this member, which then gets a [`Record::Keyring`](crate::Record::Keyring) to store whenever any
    /// member calls [`rotate`](Self::rotate). Call it on all members before they join. `random` must differ at each start.
    ///
    /// # Errors
    ///
    /// [`ParticipationError`] if this member takes part already, or if its tags have no room for one more.
    pub fn accept_keys(
        &mut self,
        node: &mut Node,
        time: Time,
        random: [u8; 8],
    ) -> Result<(), ParticipationError> {
        self.begin(node, time, (TagKind::Keys, ""), |_, _| {
            Machine::Keys(Box::new(Rotation::new(u64::from_le_bytes(random))))
        })
    }

    /// Disables key rotation on this member. A rotation that this member coordinates fails.
    pub fn refuse_keys(&mut self, node: &Node, time: Time) {
        self.note_input(time);
        if let Some(Machine::Keys(rotation)) = self.machines.remove(TagKind::Keys, "")
            && rotation.is_coordinating()
        {
            let error = RotateError::of(node.local().name, NO_ROTATION);
            self.outcomes.push_back(ProtocolEvent::Rotated(Err(error)));
        }
    }

    /// Begins to make `key` the only key of all live members. [`ProtocolEvent::Rotated`] follows after some seconds.
    ///
    /// All members install the key, then encrypt with it, and then remove all other keys, so traffic is never interrupted. A
    /// member that is considered failed at the start does not get the key, and can rejoin only with a copy of the new keys.
    ///
    /// # Errors
    ///
    /// [`RotateError`] if this member does not [accept keys](Self::accept_keys), uses plaintext, or is rotating already. No event
    /// follows then.
    pub fn rotate(&mut self, node: &Node, time: Time, key: Key) -> Result<(), RotateError> {
        if self.has_stopped {
            return Err(RotateError::of(node.local().name, "has left the cluster"));
        }
        self.note_input(time);
        self.machines.request_turn();
        match self.machines.find_mut(TagKind::Keys, "") {
            Some(Machine::Keys(rotation)) => rotation.rotate(node, time.now, key),
            _ => Err(RotateError::of(node.local().name, NO_ROTATION)),
        }
    }
}
