//! Finds out whether a silent member has no maps, or only cannot answer.
//!
//! Suppose that A has a map, and that its metadata is JSON, so that no tag announces the map. B restarts at a new address
//! and asks A. A cannot answer until it has accepted that address, so B must not take the silence for a "no". But B cannot
//! demand an answer either, because A might be a healthy program without maps, which never answers.
//!
//! B therefore repeats its question as a reliable message, which the node of any program acknowledges. The silence counts
//! as a "no" after several such questions, during which the cluster has accepted B and nobody has suspected A.
//!
//! B may not know that it has moved, if its seed has never met its predecessor. So A also sends a *deferral* to the source
//! address of a question that it cannot answer, and B then waits for the answer.

use core::time::Duration;

use rumormill::{Instant, MemberState, MessageId, Node, NodeName, Reach};

/// Number of questions on a healthy network, and the pause around each. The check then ends within the second for which
/// opening a map waits.
const QUICK_QUESTIONS: u8 = 3;
const QUICK_PAUSE: Duration = Duration::from_millis(200);
/// Number of questions after a sign of trouble, and the pause around each. Members accept a move or a refutation one by
/// one, so the silent member gets some seconds more than the first one has needed.
const SLOW_QUESTIONS: u8 = 10;
const SLOW_PAUSE: Duration = Duration::from_secs(1);
/// Time after which a missing acknowledgement is a sign of trouble.
const ACK_TIMEOUT: Duration = Duration::from_secs(2);

/// The check of one member's silence.
#[derive(Debug)]
pub(super) struct SilenceCheck {
    questions_sent: u8,
    /// The latest question, and the time at which it was sent.
    last_question: Option<(MessageId, Instant)>,
    has_seen_trouble: bool,
    /// Whether we have listed the member while our own move was pending. It may then still have our old address.
    follows_move: bool,
    /// The time of the next step, or `None` once the silence counts as a "no".
    next_at: Option<Instant>,
}

impl SilenceCheck {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            questions_sent: 0,
            last_question: None,
            has_seen_trouble: false,
            follows_move: false,
            next_at: Some(now + QUICK_PAUSE),
        }
    }

    /// Records that our own move is pending. A newcomer accepts a move at once, and so may end that state long before the
    /// silent member lists us.
    pub(super) const fn note_move(&mut self) {
        self.follows_move = true;
        self.has_seen_trouble = true;
    }

    pub(super) const fn follows_move(&self) -> bool {
        self.follows_move
    }

    pub(super) const fn is_over(&self) -> bool {
        self.next_at.is_none()
    }

    /// Takes the next step if it is due, and returns the time of the step after that.
    pub(super) fn advance(
        &mut self,
        node: &mut Node,
        now: Instant,
        name: &NodeName,
        send_question: impl FnOnce(&mut Node) -> Option<MessageId>,
    ) -> Option<Instant> {
        if now < self.next_at? {
            return self.next_at;
        }
        let member = node.member(name.as_bytes());
        let is_alive = member.as_ref().is_some_and(|it| it.state == MemberState::Alive);
        // Behind a blocked TCP port, each question would take the whole timeout of a stream.
        let can_acknowledge = member.is_some_and(|it| it.reach != Reach::DatagramsOnly);
        let needed = if self.has_seen_trouble { SLOW_QUESTIONS } else { QUICK_QUESTIONS };
        if node.is_move_pending() || !is_alive {
            self.has_seen_trouble = true;
            self.questions_sent = 0;
        } else if let Some((id, sent_at)) = self.last_question
            && can_acknowledge
            && node.is_message_pending(name, id)
        {
            if now >= sent_at + ACK_TIMEOUT {
                self.has_seen_trouble = true;
            }
        } else if self.questions_sent < needed {
            // A question that fails counts too, or a healthy member whose TCP port is blocked would be awaited for ever.
            self.questions_sent += 1;
            self.last_question = send_question(node).map(|id| (id, now));
        } else {
            tracing::debug!(member = %name, "a silent member is taken to have no maps");
            self.next_at = None;
            return None;
        }
        self.next_at = Some(now + if self.has_seen_trouble { SLOW_PAUSE } else { QUICK_PAUSE });
        self.next_at
    }
}
