//! The key rotation protocol, as a state machine without sockets or clocks.
//!
//! The member that starts a rotation is the *coordinator*. Suppose that A rotates the key of members A, B and C:
//!
//! 1. A commands B and C to install the new key. They can now decrypt with both keys, but still encrypt with the old
//!    one.
//! 2. When both have confirmed, A commands them to encrypt with the new key.
//! 3. When both have confirmed again, A commands them to remove all other keys.
//!
//! A member confirms a step only after its application has stored the resulting keys. The coordinator executes each
//! step itself after all others have confirmed it.
//!
//! Every command is idempotent and includes the effect of the earlier steps. So the coordinator can safely retransmit
//! commands, and a new rotation completes one that was interrupted.

use core::time::Duration;
use std::collections::BTreeMap;

use rumormill::{
    BootEpoch, Delivery, Event, EventKind, Instant, Key, Keyring, MemberState, Node, NodeName,
};
use rumormill_group::{Peer, driver::peer};

use super::message::{KeyCommand, Message, RotationStep};
use crate::channels::KEYS;
use crate::error::RotateError;
use crate::tags::KEYS_TAG;

/// Interval at which the current command is sent to all members, including members that have confirmed already, to
/// renew the coordinator's lease.
const RESEND_INTERVAL: Duration = Duration::from_secs(1);
/// Time within which all members must confirm a step. Otherwise the rotation fails.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);
/// Delay between the switch to the new key and the removal of the old key. It lets messages arrive that are still in
/// flight and encrypted with the old key.
const OLD_KEY_GRACE: Duration = Duration::from_secs(5);
/// Time for which a member refuses commands of other coordinators after each command. Otherwise two simultaneous
/// rotations could each remove the key that the other has put into use.
const COORDINATOR_LEASE: Duration = Duration::from_secs(10);
/// Maximum time for which a coordinator may be suspended. After a longer pause the rotation ends, as members may have
/// begun to follow another coordinator.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// Boot epoch of the answering member, and the outcome: success, or the reason of the refusal.
type Answer = (BootEpoch, Result<(), String>);

/// Rotation that this member coordinates.
#[derive(Debug)]
struct KeyChange {
    key: Key,
    step: RotationStep,
    command_id: u64,
    /// Answers to the current step, from all members that received any command of this rotation. `None`: no answer yet.
    answers: BTreeMap<NodeName, Option<Answer>>,
    resend_at: Instant,
    deadline: Instant,
    /// Time since which all members have confirmed the step.
    confirmed_since: Option<Instant>,
}

#[derive(Debug)]
pub(crate) struct Rotation {
    command_id: u64,
    /// The coordinator that this member follows, and the time until which it rejects commands from any other.
    coordinator: Option<(Peer, Instant)>,
    /// Command that takes effect once the program has stored the keys.
    command: Option<KeyCommand>,
    to_save: Option<Keyring>,
    change: Option<KeyChange>,
    /// Outcome of the last rotation that this member coordinated.
    pub(crate) outcome: Option<Result<(), RotateError>>,
}

impl Rotation {
    /// Creates the state machine. Command ids start at `seed`, which must differ at each start of the program.
    /// Otherwise a late answer from before a restart could be mistaken for the answer to a new command.
    pub(crate) const fn new(seed: u64) -> Self {
        Self {
            command_id: seed,
            coordinator: None,
            command: None,
            to_save: None,
            change: None,
            outcome: None,
        }
    }

    /// Starts a rotation. [`outcome`](Self::outcome) is set when it ends.
    pub(crate) fn rotate(
        &mut self,
        node: &Node,
        now: Instant,
        key: Key,
    ) -> Result<(), RotateError> {
        let own = peer(&node.local());
        if !is_fully_encrypted(node) {
            return Err(RotateError::of(&own.name, PLAINTEXT));
        }
        if self.change.is_some() {
            return Err(RotateError::of(&own.name, "is changing the key already"));
        }
        self.outcome = None;
        self.command_id = self.command_id.wrapping_add(1);
        self.change = Some(KeyChange {
            key,
            step: RotationStep::Install,
            command_id: self.command_id,
            answers: BTreeMap::new(),
            resend_at: now,
            deadline: now + STEP_TIMEOUT,
            confirmed_since: None,
        });
        Ok(())
    }

    pub(crate) const fn is_coordinating(&self) -> bool {
        self.change.is_some()
    }

    /// Time of the next necessary call of [`turn`](Self::turn).
    pub(crate) fn wake_at(&self) -> Option<Instant> {
        self.change.as_ref().map(|change| change.resend_at)
    }

    /// Handles an event of the node. Returns `true` for a message about keys, which is hidden from the application.
    pub(crate) fn on_event(&mut self, node: &mut Node, now: Instant, event: &Event) -> bool {
        let EventKind::Message { channel: KEYS, payload, .. } = &event.fact else {
            return false;
        };
        match Message::read(payload) {
            Ok(Message::Command(command)) => self.on_command(node, now, command),
            Ok(Message::Answer(from, command_id, done)) => self.on_answer(&from, command_id, done),
            Err(malformed) => {
                tracing::debug!(%malformed, "ignoring a malformed message about keys");
            }
        }
        true
    }

    /// Sends the commands that are due. If this returns a keyring, the caller must store it and then report the result
    /// to [`on_saved`](Self::on_saved).
    pub(crate) fn turn(&mut self, node: &mut Node, now: Instant) -> Option<Keyring> {
        if let Some(outcome) = self.advance_change(node, now) {
            self.change = None;
            self.outcome = Some(outcome);
        }
        self.to_save.take()
    }

    pub(crate) fn on_saved(&mut self, node: &mut Node, now: Instant, kept: Result<(), String>) {
        let Some(command) = self.command.take() else { return };
        // Apply the command to the current keyring, which the application may have changed while we were saving.
        let done = kept.and_then(|()| {
            let ring = command.applied(node.keyring()).map_err(|error| error.to_string())?;
            *node.keyring_mut() = ring;
            Ok(())
        });
        self.answer(node, now, &command.from, command.command_id, done);
    }

    /// Returns a reason to reject the commands of `from`, if this member follows another live coordinator.
    fn refusal_while_busy(&self, node: &Node, now: Instant, from: &Peer) -> Option<String> {
        let (by, until) = self.coordinator.as_ref()?;
        let is_alive = node
            .member(by.name.as_bytes())
            .is_some_and(|member| member.state.is_live() && peer(&member) == *by);
        (by != from && *until > now && is_alive)
            .then(|| format!("waits for {by}, which is changing the key"))
    }

    fn on_command(&mut self, node: &mut Node, now: Instant, command: KeyCommand) {
        // Ignore commands while the application is still storing keys. The coordinator will retransmit them.
        if self.command.is_some() {
            return;
        }
        let refusal = if is_fully_encrypted(node) {
            self.refusal_while_busy(node, now, &command.from)
        } else {
            // Without encryption, anyone who reaches the port could have sent the command.
            Some(PLAINTEXT.to_owned())
        };
        let ring = command.applied(node.keyring()).map_err(|error| error.to_string());
        match refusal.map_or(ring, Err) {
            Ok(ring) => {
                self.coordinator = Some((command.from.clone(), now + COORDINATOR_LEASE));
                if ring == *node.keyring() {
                    self.answer(node, now, &command.from, command.command_id, Ok(()));
                } else {
                    self.to_save = Some(ring);
                    self.command = Some(command);
                }
            }
            Err(reason) => self.answer(node, now, &command.from, command.command_id, Err(reason)),
        }
    }

    fn answer(
        &mut self,
        node: &mut Node,
        now: Instant,
        to: &Peer,
        command_id: u64,
        done: Result<(), String>,
    ) {
        let own = peer(&node.local());
        if *to == own {
            self.on_answer(&own, command_id, done);
        } else {
            send(node, now, &to.name, &Message::Answer(own, command_id, done));
        }
    }

    fn on_answer(&mut self, from: &Peer, command_id: u64, done: Result<(), String>) {
        if let Some(change) = self.change.as_mut().filter(|change| change.command_id == command_id)
            && let Some(answer) = change.answers.get_mut(&from.name)
        {
            *answer = Some((from.epoch, done));
        }
    }

    /// Continues the rotation that this member coordinates. Returns the outcome at the end.
    fn advance_change(&mut self, node: &mut Node, now: Instant) -> Option<Result<(), RotateError>> {
        let own = peer(&node.local());
        let refused = |reason: &str| Some(Err(RotateError::of(&own.name, reason)));
        let busy = self.refusal_while_busy(node, now, &own);
        let change = self.change.as_mut()?;
        if now.saturating_since(change.resend_at) > PAUSE_MAX {
            return refused("was suspended");
        }
        let (is_due, is_over) = (change.resend_at <= now, change.deadline <= now);
        if is_due {
            change.resend_at = now + RESEND_INTERVAL;
        }
        if let Some(reason) = busy {
            return if is_over { refused(&reason) } else { None };
        }
        self.coordinator = Some((own.clone(), now + COORDINATOR_LEASE));
        let missing = change.missing(node, &own);
        if let Some(error) = RotateError::if_final(&missing, is_over) {
            return Some(Err(error));
        }
        let (from, command_id) = (own.clone(), change.command_id);
        let command = KeyCommand { from, command_id, step: change.step, key: change.key.clone() };
        if is_due {
            let others = node.members().live().filter(|member| *member.name != own.name);
            let others: Vec<NodeName> = others.map(|member| member.name.clone()).collect();
            let command = Message::Command(command.clone());
            for name in others {
                send(node, now, &name, &command);
                change.answers.entry(name).or_default();
            }
        }
        if !missing.is_empty() {
            change.confirmed_since = None;
            return None;
        }
        // The coordinator changes its own keys last: until all members have the new key, commands must be encrypted
        // with the old key.
        match change.answers.entry(own.name.clone()).or_default() {
            Some((_, Ok(()))) => {}
            Some((_, Err(reason))) => return refused(reason),
            None if is_over => return refused("takes too long to store its keys"),
            None => {
                self.on_command(node, now, command);
                return None;
            }
        }
        let confirmed_for = now.saturating_since(*change.confirmed_since.get_or_insert(now));
        let next = match change.step {
            RotationStep::Install => RotationStep::Use,
            RotationStep::Use if confirmed_for < OLD_KEY_GRACE => return None,
            RotationStep::Use => RotationStep::Remove,
            RotationStep::Remove => return Some(Ok(())),
        };
        change.answers.values_mut().for_each(|answer| *answer = None);
        (change.step, change.confirmed_since) = (next, None);
        (change.resend_at, change.deadline) = (now, now + STEP_TIMEOUT);
        self.command_id = self.command_id.wrapping_add(1);
        change.command_id = self.command_id;
        None
    }
}

/// A member that has not confirmed a step, and the reason.
struct MissingConfirmation {
    reason: String,
    /// Whether waiting longer is useless.
    is_final: bool,
}

impl RotateError {
    /// Returns the error with which the rotation fails, or `None` if it should keep waiting.
    ///
    /// The error lists the members that will never confirm. If there are none but the step has timed out (`is_over`),
    /// it lists all members that have not confirmed.
    fn if_final(missing: &BTreeMap<NodeName, MissingConfirmation>, is_over: bool) -> Option<Self> {
        let is_hopeless = missing.values().any(|cause| cause.is_final);
        let named = missing.iter().filter(|(_, cause)| cause.is_final || is_over && !is_hopeless);
        let members: BTreeMap<_, _> =
            named.map(|(name, cause)| (name.clone(), cause.reason.clone())).collect();
        (!members.is_empty()).then_some(Self { members })
    }
}

impl KeyChange {
    /// Returns the other members that have not confirmed the step.
    fn missing(&self, node: &Node, own: &Peer) -> BTreeMap<NodeName, MissingConfirmation> {
        let others = node.members().filter(|member| *member.name != own.name);
        let missing = others.filter_map(|member| {
            let epoch = peer(&member).epoch;
            let final_failure = |reason: &str| {
                Some(MissingConfirmation { reason: reason.to_owned(), is_final: true })
            };
            let asked = self.answers.get(member.name);
            let answer = asked.and_then(Option::as_ref).filter(|(boot, _)| *boot == epoch);
            let cause = match answer {
                // A member that failed during the rotation may come back with its old keys, so we must not go on.
                _ if member.state == MemberState::Dead && asked.is_some() => {
                    final_failure("has failed or is cut off")
                }
                _ if !member.state.is_live() => None,
                _ if member.tag(KEYS_TAG).is_none() => {
                    final_failure("does not take part in key rotation")
                }
                Some((_, Ok(()))) => None,
                Some((_, Err(reason))) => {
                    Some(MissingConfirmation { reason: reason.clone(), is_final: false })
                }
                None => Some(MissingConfirmation {
                    reason: "does not answer".to_owned(),
                    is_final: false,
                }),
            };
            cause.map(|cause| (member.name.clone(), cause))
        });
        missing.collect()
    }
}

const PLAINTEXT: &str = "sends or accepts plaintext";

/// Returns whether a node encrypts everything that it sends and accepts nothing else.
fn is_fully_encrypted(node: &Node) -> bool {
    let params = node.params();
    !node.keyring().is_empty() && params.verify_incoming && params.verify_outgoing
}

/// Sends a message as a single datagram. Losses do no harm: the coordinator retransmits commands, and members answer
/// each copy. A command contains the key, so it is never sent unencrypted.
fn send(node: &mut Node, now: Instant, to: &NodeName, message: &Message) {
    if is_fully_encrypted(node) || !matches!(message, Message::Command(_)) {
        let _ = node.send(now, to, KEYS, &message.to_bytes(), Delivery::BestEffort);
    }
}
