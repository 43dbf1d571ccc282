//! Anti-entropy: two nodes compare service lists and exchange the missing entries.
//!
//! ```text
//! a → b  Digest    hashes of all that a has              once a second
//! b → a  Versions  versions of b's lists whose hash differs
//! a → b  Deltas    entries that are newer at a
//! a → b  Request   versions of the lists that are newer at b
//! b → a  Deltas
//! ```
//!
//! After learning something, a node answers with its own digest, in case there is more. A digest that came by a stream
//! is also answered if nothing differs: a node that has just started must know when it is up to date.

use core::hash::Hasher as _;
use std::collections::BTreeMap;

use siphasher::sip::SipHasher13;

use super::message::{DIGEST_GROUPS, DirectMessage, Message, WireError};
use super::service_list::{Delta, LIST_LEN_MAX, ListVersion, ServiceList};
use super::{Replica, ServiceLists};

/// Interval between two comparisons, in milliseconds.
pub(super) const COMPARE_INTERVAL_MS: u64 = 1_000;
/// Delay of the next comparison after entries were received, in milliseconds.
const COMPARE_AGAIN_MS: u64 = 100;
/// Timeout for the answer of a member. Afterwards another member is asked.
const ANSWER_TIMEOUT_MS: u64 = 1_000;
/// Approximate maximum size of a message to one member, in bytes.
const MESSAGE_LEN: usize = 256 << 10;
/// Maximum size of the service lists of all nodes, in bytes.
const TOTAL_LEN_MAX: usize = 512 << 20;

impl ServiceLists {
    /// Handles a message from another node.
    ///
    /// # Errors
    ///
    /// [`WireError`] for invalid messages: a fault of the sender.
    pub fn receive(
        &mut self,
        now_ms: u64,
        message: &[u8],
        by_stream: bool,
    ) -> Result<(), WireError> {
        let (from, body) = match Message::read(message)? {
            Message::Changes(delta) => return self.merge(now_ms, delta).map(drop),
            Message::Direct { from, body } => (from, body),
        };
        match body {
            // Two members may claim the same name. Ignore messages from a namesake.
            _ if from == self.own_name => {}
            DirectMessage::Digest(theirs) => self.on_digest(now_ms, &from, theirs, by_stream),
            DirectMessage::Versions { groups, all, has_begun } => {
                let has_all = self.on_versions(&from, groups, &all, by_stream);
                self.has_begun |= has_all && has_begun;
            }
            DirectMessage::Request(states) => {
                let held = states.iter().filter_map(|it| Some((it, self.lists.get(&it.owner)?)));
                let newer = held.filter(|(state, replica)| replica.list.is_newer_than(state));
                let deltas = newer.map(|(it, replica)| replica.list.delta(&it.owner, Some(it)));
                self.send(&from, DirectMessage::Deltas(take_fitting(deltas)), by_stream);
            }
            DirectMessage::Deltas(deltas) => {
                self.pending_request = None;
                let mut is_news = false;
                for delta in deltas {
                    is_news |= self.merge(now_ms, delta)?;
                }
                if is_news {
                    self.send(&from, DirectMessage::Digest(self.digest()), by_stream);
                    // Other members may lack the same entries.
                    let soon = now_ms + COMPARE_AGAIN_MS;
                    self.compare_at = Some(self.compare_at.map_or(soon, |at| at.min(soon)));
                }
            }
        }
        Ok(())
    }

    /// Service lists of live members that have ever had an entry.
    fn live_lists(&self) -> impl Iterator<Item = (&str, &ServiceList)> {
        let is_there =
            |owner: &String| *owner == self.own_name || self.members.binary_search(owner).is_ok();
        let live_lists =
            self.lists.iter().filter(move |(owner, it)| it.list.last_change > 0 && is_there(owner));
        live_lists.map(|(owner, replica)| (&**owner, &replica.list))
    }

    pub(super) fn digest(&self) -> [u64; DIGEST_GROUPS] {
        let mut sums = [0_u64; DIGEST_GROUPS];
        for (owner, list) in self.live_lists() {
            let sum = &mut sums[usize::from(group(owner))];
            *sum = sum.wrapping_add(hash(owner, &[list.start, list.last_change]));
        }
        sums
    }

    /// Hash of the versions of the live members' lists, equal at nodes that agree.
    #[must_use]
    pub fn state(&self) -> u64 {
        self.digest().into_iter().fold(0, u64::wrapping_add)
    }

    fn on_digest(
        &mut self,
        now_ms: u64,
        from: &str,
        theirs: [u64; DIGEST_GROUPS],
        by_stream: bool,
    ) {
        let pairs = self.digest().into_iter().zip(theirs).enumerate();
        let differing = pairs.filter(|(_, (ours, theirs))| ours != theirs);
        let groups = differing.fold(0, |groups, (group, _)| groups | 1 << group);
        // A newly started node lacks everything, and should receive it from one member only.
        let asks_another = self
            .pending_request
            .as_ref()
            .is_some_and(|(pending_request, until)| pending_request != from && now_ms < *until);
        if groups == 0 && by_stream {
            let has_begun = self.has_begun;
            self.send(from, DirectMessage::Versions { groups, all: Vec::new(), has_begun }, false);
        }
        if groups == 0 || asks_another {
            return;
        }
        self.pending_request = Some((from.to_owned(), now_ms + ANSWER_TIMEOUT_MS));
        let held = self
            .lists
            .iter()
            .filter(|(owner, it)| it.list.last_change > 0 && is_in_groups(groups, owner));
        let all = held.map(|(owner, replica)| replica.list.state(owner)).collect();
        self.send(
            from,
            DirectMessage::Versions { groups, all, has_begun: self.has_begun },
            by_stream,
        );
    }

    /// Sends newer entries and requests older ones. Returns whether the sender has nothing newer.
    fn on_versions(
        &mut self,
        from: &str,
        groups: u16,
        all: &[ListVersion],
        by_stream: bool,
    ) -> bool {
        let theirs: BTreeMap<&str, &ListVersion> = all.iter().map(|it| (&*it.owner, it)).collect();
        let newer = self.live_lists().filter_map(|(owner, list)| {
            let state = theirs.get(owner).copied();
            let is_newer = state.is_none_or(|state| list.is_newer_than(state));
            (is_in_groups(groups, owner) && is_newer).then(|| list.delta(owner, state))
        });
        let deltas = take_fitting(newer);
        let mut wanted = Vec::new();
        for state in all {
            if state.owner == self.own_name {
                self.on_own_version(state.start, state.last_change);
                continue;
            }
            let ours = self.lists.get(&state.owner).map(|replica| replica.list.state(&state.owner));
            let ours = ours.unwrap_or_else(|| ServiceList::default().state(&state.owner));
            if (state.start, state.last_change) > (ours.start, ours.last_change) {
                wanted.push(ours);
            }
        }
        if !deltas.is_empty() {
            self.send(from, DirectMessage::Deltas(deltas), by_stream);
        }
        let has_all = wanted.is_empty();
        if !has_all {
            self.send(from, DirectMessage::Request(wanted), by_stream);
        }
        has_all
    }

    /// Merges a delta. Returns whether it contained changes.
    fn merge(&mut self, now_ms: u64, delta: Delta) -> Result<bool, WireError> {
        if delta.owner == self.own_name {
            self.on_own_version(delta.start, delta.last_change);
            return Ok(false);
        }
        if delta.last_change == 0 {
            // The owner has restarted since the request and has not registered services yet. Such a list takes no part
            // in comparisons.
            return Ok(false);
        }
        let owner = delta.owner.clone();
        let new = || Replica { list: ServiceList::default(), seen_at: now_ms };
        let held = self.lists.get(&owner).map_or(0, |replica| replica.list.len());
        if held + delta.len() > 2 * LIST_LEN_MAX {
            return Err(WireError::TooLarge("service list"));
        }
        if self.len + delta.len() > TOTAL_LEN_MAX {
            return Err(WireError::Full);
        }
        let list = &mut self.lists.entry(owner.clone()).or_insert_with(new).list;
        let before = (list.start, list.last_change);
        let changed = list.merge(delta);
        self.len = self.len - held + list.len();
        let is_news = before != (list.start, list.last_change) || !changed.is_empty();
        self.changed.extend(changed.into_iter().map(|id| (owner.clone(), id)));
        if is_news {
            self.compare_at.get_or_insert(now_ms + COMPARE_INTERVAL_MS);
        }
        Ok(is_news)
    }
}

/// Takes as many deltas as fit a message, at least one.
fn take_fitting(deltas: impl Iterator<Item = Delta>) -> Vec<Delta> {
    let mut len = 0;
    let fits = |delta: &Delta| {
        let fits = len < MESSAGE_LEN;
        len += delta.len();
        fits
    };
    deltas.take_while(fits).collect()
}

/// Hash with a fixed key, because all nodes must compute the same value.
pub(super) fn hash(owner: &str, numbers: &[u64]) -> u64 {
    let mut hash = SipHasher13::new();
    numbers.iter().for_each(|number| hash.write(&number.to_be_bytes()));
    hash.write(owner.as_bytes());
    hash.finish()
}

fn group(owner: &str) -> u16 {
    u16::try_from(hash(owner, &[]) % DIGEST_GROUPS as u64).expect("there are a few groups")
}

fn is_in_groups(groups: u16, owner: &str) -> bool {
    groups & 1 << group(owner) != 0
}
