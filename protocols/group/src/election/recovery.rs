//! Recovery of a voter whose stored ballot may be outdated, for example because it was restored from a backup.
//!
//! Suppose that B helps to elect A in epoch 7, while C is cut off. B is then restored from a backup of epoch 6. If B now
//! voted for C in epoch 7, that epoch would have two leaders. So B first asks all other voters for their epochs. Any
//! epoch in which B's vote has counted is known to the candidate who got that vote, here A. B treats its vote in the
//! highest of these epochs as spent, and takes part again.
//!
//! The answers of a majority would not suffice, because some of those voters may have been restored too.

use alloc::collections::{BTreeSet, VecDeque};
use core::time::Duration;

use rumormill::{Instant, NodeName};

use super::contest::GroupView;
use crate::votes::VoteMessage;

/// Interval at which the question is repeated to the voters that have not answered.
const ASK_INTERVAL: Duration = Duration::from_millis(200);

/// A pre-vote for epoch 0, which is stale everywhere. Voters of every release answer it with their own epoch.
const QUESTION: VoteMessage = VoteMessage::Ask { epoch: 0, is_trial: true, position: (0, 0) };

/// Tracks which voters have reported their epochs.
#[derive(Debug)]
pub(super) struct Recovery {
    answered: BTreeSet<NodeName>,
    /// Time of the next round of questions.
    pub(super) ask_at: Instant,
    unasked: VecDeque<NodeName>,
}

impl Recovery {
    pub(super) const fn new(now: Instant) -> Self {
        Self { answered: BTreeSet::new(), ask_at: now, unasked: VecDeque::new() }
    }

    pub(super) fn on_answer(&mut self, from: &NodeName) {
        self.answered.insert(from.clone());
    }

    pub(super) fn has_answered(&self, voter: &NodeName) -> bool {
        self.answered.contains(voter)
    }

    pub(super) fn on_tick(&mut self, now: Instant, view: &GroupView) {
        if now >= self.ask_at {
            self.ask_at = now + ASK_INTERVAL;
            let others = view.others().map(|peer| &peer.name);
            self.unasked = others.filter(|name| !self.answered.contains(*name)).cloned().collect();
        }
    }

    pub(super) fn next_question(&mut self) -> Option<(NodeName, VoteMessage)> {
        self.unasked.pop_front().map(|to| (to, QUESTION))
    }

    /// Returns whether all other voters have answered, including those that are expected but not yet known.
    pub(super) fn is_complete(&self, view: &GroupView) -> bool {
        let mut known = view.live.iter().map(|peer| &peer.name).chain(&view.dead);
        self.answered.len() + 1 >= view.expected
            && known.all(|name| *name == view.own.name || self.answered.contains(name))
    }
}
