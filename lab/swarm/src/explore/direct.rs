//! The subject *direct*: reliable messages arrive in order and at most once, and each is delivered or reported.
//!
//! Member `a` sends messages to `b` before its stream is open, behind an unacknowledged batch, and after an idle
//! second. Meanwhile `b` sends to `a`, and the last member sends to `b` too.

use core::time::Duration;

use rumormill::{Channel, Config, EventKind, MessageId, Params, Sender};
use rumormill_sim::ProcessId;

use super::cluster::SmallCluster;
use super::fault::{FaultKind, name_of};
use super::subject::{Subject, Timing};

const CHANNEL: Channel = Channel(1);

/// A stream outlasts one outage, but not two in a row. The default of 10 s would need eleven faults to expire.
const STREAM_TIMEOUT: Duration = Duration::from_millis(1_500);

/// Without faults, the first batch is in flight at this time, and its acknowledgement a millisecond later.
const BATCH_IN_FLIGHT: Duration = Duration::from_micros(4_500);
const ACK_IN_FLIGHT: Duration = Duration::from_micros(5_500);
const LATER: Duration = Duration::from_secs(1);

const TIMING: Timing = Timing {
    warm_up: Duration::ZERO,
    window: Duration::from_millis(1_100),
    moments: &[Duration::ZERO, BATCH_IN_FLIGHT, ACK_IN_FLIGHT, LATER],
    calls: &[Duration::ZERO, BATCH_IN_FLIGHT, LATER],
    recovery_max: Duration::from_secs(5),
    calm: Duration::from_secs(1),
};

/// The state of a message at its sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MessageState {
    Unsent,
    Pending(MessageId),
    Acknowledged,
    Failed {
        may_have_arrived: bool,
    },
    /// The sender has crashed before the outcome was known.
    Orphaned,
}

/// A message of the workload. Its payload is one byte, its index in the workload.
#[derive(Clone, Copy, Debug)]
struct TrackedMessage {
    due: Duration,
    from: ProcessId,
    to: ProcessId,
    state: MessageState,
    has_arrived: bool,
}

#[derive(Debug)]
pub(super) struct DirectMessages {
    messages: Vec<TrackedMessage>,
}

impl DirectMessages {
    pub(super) fn new(members: usize) -> Self {
        let message = |due, from, to| TrackedMessage {
            due,
            from: ProcessId::new(from),
            to: ProcessId::new(to),
            state: MessageState::Unsent,
            has_arrived: false,
        };
        let messages = vec![
            message(Duration::ZERO, 0, 1),
            message(Duration::ZERO, 0, 1),
            message(Duration::ZERO, 1, 0),
            message(Duration::ZERO, members - 1, 1),
            message(BATCH_IN_FLIGHT, 0, 1),
            message(LATER, 0, 1),
        ];
        Self { messages }
    }

    fn index_of(&self, payload: &[u8]) -> Result<usize, String> {
        let was_sent = |it: &TrackedMessage| it.state != MessageState::Unsent;
        match *payload {
            [index] if self.messages.get(usize::from(index)).is_some_and(was_sent) => {
                Ok(index.into())
            }
            _ => Err(format!("nobody has sent the payload {payload:?}")),
        }
    }

    fn on_arrival(&mut self, index: usize, from: ProcessId, to: ProcessId) -> Result<(), String> {
        let is_same_pair = |it: &TrackedMessage| it.from == from && it.to == to;
        let message = self.messages[index];
        let is_overtaken =
            self.messages[index + 1..].iter().any(|it| is_same_pair(it) && it.has_arrived);
        self.messages[index].has_arrived = true;
        let wrong = match message.state {
            _ if !is_same_pair(&message) => "has the wrong sender or recipient",
            _ if message.has_arrived => "arrives twice",
            MessageState::Failed { may_have_arrived: false } => "was reported as never sent",
            // A message that has been given up may arrive after later ones.
            MessageState::Pending(_) if is_overtaken => "arrives after a later one",
            _ => return Ok(()),
        };
        Err(format!("message {index} {wrong}"))
    }

    fn on_failure(
        &mut self,
        cluster: &SmallCluster,
        index: usize,
        may_have_arrived: bool,
    ) -> Result<(), String> {
        let message = &mut self.messages[index];
        let before =
            core::mem::replace(&mut message.state, MessageState::Failed { may_have_arrived });
        // A sender gets over lost datagrams and reset streams, and over the faults of a third member.
        let has_cause = cluster.count_faults(&[FaultKind::Stall]) > 0
            || [message.from, message.to]
                .iter()
                .any(|&end| cluster.count_faults_of(end, &FaultKind::OF_MEMBERS) > 0);
        let wrong = match before {
            MessageState::Pending(_) if message.has_arrived && !may_have_arrived => {
                "has arrived, but is reported as never sent"
            }
            MessageState::Pending(_) if !has_cause => "fails, although both its ends are healthy",
            MessageState::Pending(_) => return Ok(()),
            _ => "has a second outcome",
        };
        Err(format!("message {index} {wrong}"))
    }

    fn find_pending(&self, is_chosen: impl Fn(&TrackedMessage) -> bool) -> Option<usize> {
        let is_pending = |it: &TrackedMessage| matches!(it.state, MessageState::Pending(_));
        self.messages.iter().position(|it| is_pending(it) && is_chosen(it))
    }

    fn orphan_messages_of(&mut self, member: ProcessId) {
        while let Some(index) = self.find_pending(|it| it.from == member) {
            self.messages[index].state = MessageState::Orphaned;
        }
    }
}

impl Subject for DirectMessages {
    fn timing(&self) -> Timing {
        TIMING
    }

    fn params(&self, _: ProcessId, _: usize) -> Params {
        Params::try_from(Config { stream_timeout: STREAM_TIMEOUT, ..Config::memberlist() })
            .expect("the settings are valid")
    }

    /// Sends the messages that are due. A sender that cannot act, or does not know the recipient, tries again later.
    fn act(&mut self, cluster: &mut SmallCluster) {
        for (index, message) in (0_u8..).zip(&mut self.messages) {
            let TrackedMessage { due, from, to, state, .. } = *message;
            if state != MessageState::Unsent || cluster.elapsed() < due || !cluster.can_act(from) {
                continue;
            }
            let recipient = cluster.world.name(to).clone();
            let listed = cluster.world.node(from).and_then(|it| it.member(recipient.as_bytes()));
            if !listed.is_some_and(|it| it.state.is_live()) {
                continue;
            }
            cluster.narrate(format_args!("{} sends message {index} to {recipient}", name_of(from)));
            let sent = cluster.world.call(from, |ctl, _| {
                ctl.call(|node, now| node.send_reliable(now, &recipient, CHANNEL, &[index]))
            });
            message.state = MessageState::Pending(sent.expect("the recipient is a live member"));
        }
    }

    fn on_restart(&mut self, member: ProcessId) {
        self.orphan_messages_of(member);
    }

    fn on_event(
        &mut self,
        cluster: &mut SmallCluster,
        member: ProcessId,
        event: &EventKind,
    ) -> Result<(), String> {
        let name = name_of(member);
        match event {
            EventKind::Message { from, payload, .. } => {
                let index = self.index_of(payload)?;
                cluster.narrate(format_args!("{name} receives message {index}"));
                let Sender::Member(from) = from else {
                    return Err(format!("message {index} does not name its sender"));
                };
                self.on_arrival(index, cluster.find(from), member)
            }
            EventKind::MessageFailed { payload, reason, may_have_arrived, .. } => {
                let index = self.index_of(payload)?;
                cluster.narrate(format_args!("{name} reports message {index} as failed: {reason}"));
                self.on_failure(cluster, index, *may_have_arrived)
            }
            EventKind::LeaveDone => {
                self.check_state(cluster)?;
                self.find_pending(|it| it.from == member).map_or(Ok(()), |index| {
                    Err(format!("{name} has left without an outcome for message {index}"))
                })
            }
            _ => Ok(()),
        }
    }

    /// Notices acknowledgements, which have no event, and checks that each of them is true.
    fn check_state(&mut self, cluster: &SmallCluster) -> Result<(), String> {
        for (index, message) in self.messages.iter_mut().enumerate() {
            let MessageState::Pending(id) = message.state else { continue };
            match cluster.world.node(message.from) {
                None => message.state = MessageState::Orphaned,
                Some(node) if node.is_message_pending(cluster.world.name(message.to), id) => {}
                Some(_) if message.has_arrived => message.state = MessageState::Acknowledged,
                Some(_) => {
                    return Err(format!("message {index} is neither delivered nor reported"));
                }
            }
        }
        Ok(())
    }

    fn check_recovery(&self, _: &SmallCluster) -> Result<(), String> {
        self.find_pending(|_| true)
            .map_or(Ok(()), |index| Err(format!("message {index} is pending")))
    }
}
