//! Reads the data for an HTTP response, and computes the response's `X-Consul-Index`.
//!
//! The data that a request reads, such as one key or all keys under a prefix, is called its *topic*. A topic's *modify
//! index* is the Raft log index of its last change. A client sends that index back in a blocking query in order to wait
//! for the next change.
//!
//! A deleted key leaves a tombstone that records the index of the deletion. Old tombstones are discarded, and the
//! *tombstone horizon* is the index up to which that has happened. A topic's modify index may therefore be unknown.

use bytes::Bytes;
use kv_common::consul::Staleness;

use crate::cell::Cell;
use crate::cell::request::{AwaitedChange, Freshness, Topic};
use crate::command::{Condition, Op, Outcome, Record, Token};
use crate::state::State;

/// Returns the values for the response headers that tell the client how stale a read may be.
pub(super) fn staleness(cell: &Cell, freshness: Freshness) -> Staleness {
    let last_contact = (freshness == Freshness::Local).then(|| cell.last_contact());
    Staleness {
        is_leaderless: cell.leader().is_none(),
        last_contact: last_contact.unwrap_or_default(),
    }
}

/// Returns the modify index of a topic. As in Consul, the index is at least 1.
///
/// Returns `None` if the last change may have been a deletion whose tombstone has been discarded.
fn modify_index(topic: &Topic, state: &State) -> Option<u64> {
    let (changed_at, horizon) = (topic.changed_at(state), state.tombstone_horizon());
    let is_exact = horizon == 0
        || changed_at > horizon
        || match topic {
            Topic::Key(key) => state.get(key).is_some(),
            Topic::Prefix(_) => false,
            Topic::Sessions | Topic::Turn(..) => true,
        };
    is_exact.then_some(changed_at.max(1))
}

/// Returns the `X-Consul-Index` of a topic: its modify index if that is known, and otherwise the applied index.
///
/// The tombstone horizon would be a closer estimate than the applied index. However, the horizon rises with deletions
/// of unrelated keys, and each rise would wake the clients that watch this topic.
fn response_index(topic: &Topic, state: &State) -> u64 {
    modify_index(topic, state).unwrap_or_else(|| state.applied())
}

/// Returns whether a blocking query must be answered now instead of waiting.
///
/// That is the case if the topic has changed, or if the client's index is higher than the one that this cell reports
/// for the topic. Such an index comes from another cell, for example from the cell whose backup was restored here. The
/// client may then hold different data, and needs a fresh response.
pub(super) fn is_due(awaited: &AwaitedChange, state: &State) -> bool {
    awaited.has_happened(state) || awaited.after > response_index(&awaited.topic, state)
}

/// The result of reading a topic once.
#[derive(Clone, Debug)]
pub(super) struct TopicRead {
    /// The applied index at the time of the read. It shows which of two reads is newer.
    pub(super) applied: u64,
    /// Value of `X-Consul-Index`.
    pub(super) index: u64,
    pub(super) data: TopicData,
}

impl TopicRead {
    pub(super) fn new(topic: &Topic, state: &State) -> Self {
        let data = match topic {
            Topic::Key(key) => TopicData::Record(state.get(key)),
            Topic::Prefix(_) | Topic::Sessions | Topic::Turn(..) => TopicData::State(state.clone()),
        };
        Self { applied: state.applied(), index: response_index(topic, state), data }
    }
}

/// A copy of a topic's data. Copying lets the server apply further writes while a large response is being encoded.
#[derive(Clone, Debug)]
pub(super) enum TopicData {
    Record(Option<Record>),
    State(State),
}

impl TopicData {
    /// Returns whether a current holder of the lock on `key` has the fencing token `token`.
    pub(super) fn has_token(&self, key: &Bytes, token: Token) -> bool {
        match self {
            Self::Record(record) => {
                let holders = record.iter().flat_map(|record| &record.holders);
                holders.into_iter().any(|&(_, other)| other == token)
            }
            Self::State(state) => {
                let check = Op::Check(key.clone(), Condition::Token(token));
                matches!(state.read(&[check]), Some(Outcome::Done(_)))
            }
        }
    }

    /// Returns whether both copies are known to produce the same response. The result may be `false` for equal copies.
    pub(super) fn is_same(&self, other: &Self, topic: &Topic) -> bool {
        match (self, other, topic) {
            (Self::Record(one), Self::Record(other), _) => one == other,
            (Self::State(one), Self::State(other), Topic::Prefix(prefix)) => {
                one.is_same_below(other, prefix)
            }
            (Self::State(one), Self::State(other), Topic::Sessions) => {
                one.sessions_changed_at() == other.sessions_changed_at()
            }
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{Command, Entry};

    fn apply(state: &mut State, op: Op) -> u64 {
        let entry = Entry { ticket: None, command: Command::Txn(vec![op]) };
        state.apply(state.applied() + 1, &entry, &mut Vec::new());
        state.applied()
    }

    fn set(key: impl Into<Bytes>) -> Op {
        let (key, condition) = (key.into(), Condition::Always);
        Op::Set { key, value: Bytes::new(), flags: None, condition, owner: None }
    }

    #[test]
    fn the_index_is_that_of_the_topics_own_last_change() {
        let (key, prefix) = (Topic::Key("a/1".into()), Topic::Prefix("a/".into()));
        let indexes = |state: &State| [&key, &prefix].map(|topic| response_index(topic, state));
        let mut state = State::default();
        assert_eq!(indexes(&state), [1, 1]);
        apply(&mut state, set("b"));
        let [first, second, _] = ["a/1", "a/2", "c"].map(|key| apply(&mut state, set(key)));
        assert_eq!(indexes(&state), [first, second]);
        let deleted = apply(&mut state, Op::Delete("a/1".into(), Condition::Always));
        apply(&mut state, set("d"));
        assert_eq!(indexes(&state), [deleted, deleted]);
    }

    #[test]
    fn an_index_of_another_cell_is_due_although_the_log_has_passed_it() {
        let mut state = State::default();
        let [_, modified, later, _] = ["a", "key", "b", "c"].map(|key| apply(&mut state, set(key)));
        let is_due =
            |after| is_due(&AwaitedChange { topic: Topic::Key("key".into()), after }, &state);
        assert_eq!([modified - 1, modified, later, 1_000].map(is_due), [true, false, true, true]);
    }

    #[test]
    fn discarded_tombstones_of_other_keys_do_not_wake_a_watcher_each_time() {
        let mut state = State::default();
        let modified = apply(&mut state, set("a/1"));
        let churn = |state: &mut State| {
            let key = format!("b/{}", state.applied());
            apply(state, set(key.clone()));
            apply(state, Op::Delete(key.into(), Condition::Always));
        };
        while state.tombstone_horizon() == 0 {
            churn(&mut state);
        }
        assert_eq!(response_index(&Topic::Key("a/1".into()), &state), modified);
        let topic = Topic::Prefix("a/".into());
        let awaited = AwaitedChange { after: response_index(&topic, &state), topic };
        (0..100).for_each(|_| churn(&mut state));
        assert!(!is_due(&awaited, &state));
        apply(&mut state, set("a/2"));
        assert!(is_due(&awaited, &state));
    }
}
