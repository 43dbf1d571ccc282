//! The schedule of the tests by which a node finds out whether UDP reaches one member.
//!
//! A tunnel would hide a lossy member from the steady view, and the next ack would end the detour again. Telling heavy loss from a
//! firewall takes many tests: a member that loses 60 % of its datagrams in each direction misses four tests half of the time, but
//! thirty tests only once in 190 times. Most doubted members are dead, however, or have lost one datagram. The node therefore sends
//! only four tests at first, and the others when a dial has shown that the member is alive:
//!
//! ```text
//! Testing ─► Dialing ─► Confirming ─► Blocked
//!               └─► Resting ◄────────────┘      (a dial has failed)
//! ```
//!
//! The ack of any test removes the path, in every stage.

use core::time::Duration;

use crate::identity::SeqNo;
use crate::time::Instant;

/// Number of tests in each round before the dial.
const FIRST_ROUNDS: [u8; 4] = [1, 1, 1, 1];

/// Number of tests in each round after the dial. The rounds grow, so that an early ack saves most of the tests.
const CONFIRMING_ROUNDS: [u8; 4] = [2, 4, 8, 12];

/// Number of rounds in one probe timeout. All rounds together thus take one probe timeout.
const ROUNDS_PER_TIMEOUT: u32 = 8;

/// The progress of the tests of one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// This many rounds of the first tests have been sent.
    Testing { rounds: usize },
    /// The node waits for the answer to its hello.
    Dialing,
    /// The member has answered after the time `handshake`, and this many further rounds have been sent.
    Confirming { rounds: usize, handshake: Duration },
    /// Datagrams take a tunnel.
    Blocked,
    /// The member has not accepted a tunnel. Datagrams take UDP, and doubts are ignored.
    Resting,
}

/// The action that is due on a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PathStep {
    Test { count: u8 },
    Dial,
    Block,
    Forget,
}

/// The way of datagrams from this node to a doubted member.
#[derive(Clone, Copy, Debug)]
pub(super) struct Path {
    pub(super) stage: Stage,
    /// The sequence number of all tests, so that a late ack counts too.
    pub(super) test: SeqNo,
    /// The time of the next step or routine test. In the stage `Dialing`, it is the time at which the dial began.
    due_at: Instant,
    /// The time of the last datagram for the member.
    pub(super) used_at: Instant,
}

impl Path {
    pub(super) const fn new(now: Instant, test: SeqNo) -> Self {
        Self { stage: Stage::Testing { rounds: 0 }, test, due_at: now, used_at: now }
    }

    pub(super) const fn deadline(&self) -> Option<Instant> {
        match self.stage {
            Stage::Testing { .. } | Stage::Confirming { .. } | Stage::Resting => Some(self.due_at),
            Stage::Dialing | Stage::Blocked => None,
        }
    }

    /// Returns the step that is due, and moves on. `timeout` is the probe timeout, and `rtt` the member's usual round trip.
    pub(super) fn take_step(
        &mut self,
        now: Instant,
        timeout: Duration,
        rtt: Duration,
    ) -> Option<PathStep> {
        self.deadline().filter(|&at| at <= now)?;
        self.due_at = now;
        let is_first_test = self.stage == Stage::Testing { rounds: 0 };
        let (rounds, schedule, round_trip) = match &mut self.stage {
            Stage::Testing { rounds } if *rounds < FIRST_ROUNDS.len() => {
                (rounds, FIRST_ROUNDS, rtt)
            }
            Stage::Confirming { rounds, handshake } if *rounds < CONFIRMING_ROUNDS.len() => {
                (rounds, CONFIRMING_ROUNDS, rtt.max(*handshake))
            }
            Stage::Testing { .. } => {
                self.stage = Stage::Dialing;
                return Some(PathStep::Dial);
            }
            Stage::Confirming { .. } => {
                self.stage = Stage::Blocked;
                return Some(PathStep::Block);
            }
            Stage::Resting => return Some(PathStep::Forget),
            Stage::Dialing | Stage::Blocked => return None,
        };
        let count = schedule[*rounds];
        *rounds += 1;
        // The acks of a distant member get the time to arrive before the next stage begins. They get that time after the first
        // test too, because its ack ends most doubts.
        let is_awaited = is_first_test || *rounds == schedule.len();
        let wait = if is_awaited { round_trip.min(timeout) } else { Duration::ZERO };
        self.due_at = now + timeout / ROUNDS_PER_TIMEOUT + wait;
        Some(PathStep::Test { count })
    }

    /// Omits the remaining tests of the present stage.
    pub(super) const fn skip_tests(&mut self) {
        match &mut self.stage {
            Stage::Testing { rounds } => *rounds = FIRST_ROUNDS.len(),
            Stage::Confirming { rounds, .. } => *rounds = CONFIRMING_ROUNDS.len(),
            Stage::Dialing | Stage::Blocked | Stage::Resting => {}
        }
    }

    /// Begins the further tests, because the member has answered the dial.
    pub(super) fn begin_confirmation(&mut self, now: Instant) {
        self.stage = Stage::Confirming { rounds: 0, handshake: now.saturating_since(self.due_at) };
        self.due_at = now;
    }

    pub(super) const fn rest_until(&mut self, at: Instant) {
        (self.stage, self.due_at) = (Stage::Resting, at);
    }

    /// Returns whether a blocked member is due for a test, which happens at most once per `interval`.
    pub(super) fn take_routine_test(&mut self, now: Instant, interval: Duration) -> bool {
        let is_due = self.due_at <= now;
        if is_due {
            self.due_at = now + interval;
        }
        is_due
    }

    pub(super) fn postpone(&mut self, by: Duration) {
        self.due_at += by;
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn most_tests_follow_the_dial_and_each_stage_waits_for_a_round_trip() {
        let mut path = Path::new(Instant::ZERO, SeqNo(1));
        let mut steps = Vec::new();
        while let Some(at) = path.deadline() {
            let step = path.take_step(at, 800 * MS, 30 * MS).unwrap();
            steps.push((at.saturating_since(Instant::ZERO).as_millis(), step));
            if step == PathStep::Dial {
                path.begin_confirmation(at + 70 * MS);
            }
        }
        let test = |count| PathStep::Test { count };
        let before = [(0, test(1)), (130, test(1)), (230, test(1)), (330, test(1))];
        let after = [(530, test(2)), (630, test(4)), (730, test(8)), (830, test(12))];
        let expected = [&before[..], &[(460, PathStep::Dial)], &after, &[(1_000, PathStep::Block)]];
        assert_eq!(steps, expected.concat());
    }
}
