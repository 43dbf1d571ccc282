//! Replication of services between nodes over lossy messages.
//!
//! Each node owns one service list and holds replicas of the lists of all other nodes. An owner broadcasts its changes.
//! In case a broadcast gets lost, each node also compares its lists with those of a random member once a second, by a
//! digest of hashes (anti-entropy). Newer entries are passed on by any node, not only by their owner.
//!
//! A list belongs to one run of its owner. Suppose that node A crashes, and returns without the service that it had.
//! Node B still holds A's old list, and may even pass that list on to a newcomer C. But the list names A's old boot
//! epoch, and gossip has brought the new epoch together with A's return. So B and C both ignore the list until A's new
//! list replaces it. If A was only cut off, its epoch is unchanged, and its services are back at once.
//!
//! Sans-IO: the caller sends the messages, passes received ones to [`ServiceLists::receive`], and calls
//! [`ServiceLists::tick`] at [`ServiceLists::wake_at`]. A cluster without services causes no traffic.

mod anti_entropy;
mod index_exchange;
mod message;
mod service_list;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use thiserror::Error;

use crate::random::next_random;
use anti_entropy::{COMPARE_INTERVAL_MS, hash};
use message::{DirectMessage, Message, NUMBER_MAX};
use service_list::{
    CHECK_RESULTS_LEN_MAX, LIST_ENTRIES_MAX, LIST_LEN_MAX, ListVersion, ServiceEntry, ServiceList,
};

pub use index_exchange::IndexExchange;
pub use message::WireError;
pub use service_list::{RECORD_LEN_MAX, SERVICES_LEN_MAX, SERVICES_MAX};

/// One comparison in this many uses a stream, in case a firewall drops all datagrams.
const STREAM_ONE_IN: u64 = 5;
/// Minimum average interval between two broadcasts. Changes within the interval are sent together, so that flapping
/// checks do not flood the network.
const BROADCAST_INTERVAL_MS: u64 = 1_000;
/// Number of broadcasts allowed in quick succession.
const BROADCAST_BURST: u64 = 10;
/// Retention of the list of an absent node, in case the node comes back.
const ABSENT_RETENTION_MS: u64 = 600_000;
/// Maximum size of a message that is sure to fit a datagram, in bytes.
const DATAGRAM_LEN_MAX: usize = 1_200;
/// Number of low bits of a start number that hold the random boot id.
const BOOT_ID_BITS: u32 = 16;
const BOOT_ID_MASK: u64 = (1 << BOOT_ID_BITS) - 1;

/// A message to be sent by the caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutgoingMessage {
    /// Name of the recipient. `None` broadcasts the message.
    pub to: Option<String>,
    /// Encoded message.
    pub message: Vec<u8>,
    /// Whether a stream must carry the message, as it is too long for a datagram or datagrams may be blocked.
    pub by_stream: bool,
}

impl OutgoingMessage {
    fn direct(to: &str, message: Vec<u8>, by_stream: bool) -> Self {
        let by_stream = by_stream || message.len() > DATAGRAM_LEN_MAX;
        Self { to: Some(to.to_owned()), message, by_stream }
    }
}

/// Limit that a registration exceeds. A rejected registration has no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum RegisterError {
    /// The node has the maximum number of services.
    #[error("this node has {SERVICES_MAX} services: remove some")]
    TooMany,
    /// The encoded service is too long.
    #[error(
        "the service takes {len} bytes with its tags, meta and checks: use {RECORD_LEN_MAX} at most"
    )]
    TooLong {
        /// Actual length in bytes.
        len: usize,
    },
    /// All services of the node together are too long.
    #[error("this node's services may take {SERVICES_LEN_MAX} bytes: shorten their tags and meta")]
    Full,
}

/// Replica of the service list of a node.
#[derive(Clone, Debug, Default)]
struct Replica {
    list: ServiceList,
    /// Time when the owner was last seen as a member.
    seen_at: u64,
}

/// Service lists of all nodes.
#[derive(Clone, Debug)]
pub struct ServiceLists {
    own_name: String,
    /// Random low bits of all start numbers of the own list. The clock may be set back between two runs of this node,
    /// and without these bits both runs could use one start number for different contents.
    boot_id: u64,
    lists: BTreeMap<String, Replica>,
    /// Size of all lists, in bytes.
    len: usize,
    /// Names of the other live members, ascending.
    members: Vec<String>,
    /// The present boot epoch of each member that advertises one, including this node.
    boot_epochs: BTreeMap<String, u32>,
    has_begun: bool,
    /// Last own change that was broadcast.
    last_broadcast: u64,
    /// Time until which the budget for broadcasts is used up.
    budget_used_until: u64,
    /// Time of the next comparison. `None` if there is nothing to compare.
    compare_at: Option<u64>,
    /// Member with a pending request, and the time when the request expires.
    pending_request: Option<(String, u64)>,
    rng_state: u64,
    outbox: VecDeque<OutgoingMessage>,
    /// Owners and ids of changed services.
    changed: BTreeSet<(String, String)>,
}

impl ServiceLists {
    /// Creates the lists of a node that starts at `now_ms`, in milliseconds since the Unix epoch. The seed of all
    /// randomness must differ at each start.
    #[must_use]
    pub fn new(own: &str, now_ms: u64, seed: u64) -> Self {
        let boot_id = seed & BOOT_ID_MASK;
        let start = now_ms.min(NUMBER_MAX >> BOOT_ID_BITS) << BOOT_ID_BITS | boot_id;
        let list = ServiceList::new(start);
        Self {
            own_name: own.to_owned(),
            boot_id,
            lists: BTreeMap::from([(own.to_owned(), Replica { list, seen_at: 0 })]),
            len: 0,
            members: Vec::new(),
            boot_epochs: BTreeMap::new(),
            has_begun: false,
            last_broadcast: 0,
            budget_used_until: 0,
            compare_at: None,
            pending_request: None,
            rng_state: seed,
            outbox: VecDeque::new(),
            changed: BTreeSet::new(),
        }
    }

    /// Encoded definition of a service. `None` also if only an earlier run of the owner has announced the service.
    #[must_use]
    pub fn get(&self, owner: &str, id: &str) -> Option<&str> {
        let list = &self.lists.get(owner)?.list;
        let epochs = list.boot_epoch().zip(self.boot_epochs.get(owner).copied());
        if epochs.is_some_and(|(of_list, of_owner)| of_list != of_owner) {
            return None;
        }
        list.entries.get(id)?.record.as_deref()
    }

    /// Number that the owner gave the last change of an entry. 0 if there is no such entry.
    #[must_use]
    pub fn change_of(&self, owner: &str, id: &str) -> u64 {
        let entry = self.lists.get(owner).and_then(|replica| replica.list.entries.get(id));
        entry.map_or(0, |entry| entry.change)
    }

    /// Ids of the own entries.
    #[must_use]
    pub fn own_ids(&self) -> Vec<String> {
        self.own_list().live().map(|(id, _)| id.clone()).collect()
    }

    /// Returns whether any node has registered anything.
    #[must_use]
    pub const fn has_entries(&self) -> bool {
        self.len > 0
    }

    /// Returns whether this node has caught up with the services that others had when it started. It learns so from a
    /// member that has caught up itself.
    #[must_use]
    pub const fn has_begun(&self) -> bool {
        self.has_begun
    }

    /// Marks the node as caught up, because there is no member to ask, or none that has caught up.
    pub const fn begin(&mut self) {
        self.has_begun = true;
    }

    /// Takes the owners and ids of services that were added, changed or removed since the last call.
    pub fn take_changes(&mut self) -> BTreeSet<(String, String)> {
        core::mem::take(&mut self.changed)
    }

    // ── The own list ────────────────────────────────────────────────────────────────────────────

    fn own_list(&self) -> &ServiceList {
        &self.lists[&self.own_name].list
    }

    fn update_own<T>(&mut self, change: impl FnOnce(&mut ServiceList) -> T) -> T {
        let list = &mut self.lists.entry(self.own_name.clone()).or_default().list;
        let before = list.len();
        let changed = change(list);
        self.len = self.len - before + list.len();
        changed
    }

    /// Registers or updates a service of this node.
    ///
    /// # Errors
    ///
    /// [`RegisterError`] if a limit is exceeded.
    pub fn set(&mut self, id: &str, record: String) -> Result<(), RegisterError> {
        if self.get(&self.own_name, id) == Some(&record) {
            return Ok(());
        }
        if record.len() > RECORD_LEN_MAX {
            return Err(RegisterError::TooLong { len: record.len() });
        }
        let entry = ServiceEntry { change: 0, record: Some(record) };
        let (count, len) = self.own_list().live_without(id);
        if count >= SERVICES_MAX {
            return Err(RegisterError::TooMany);
        }
        // Other nodes must learn the health of a registered service, even if its list has become full since the
        // registration.
        let is_known = self.get(&self.own_name, id).is_some();
        let len_max = SERVICES_LEN_MAX + if is_known { CHECK_RESULTS_LEN_MAX } else { 0 };
        if len + entry.len(id) > len_max {
            return Err(RegisterError::Full);
        }
        self.write(id, entry.record);
        Ok(())
    }

    /// Deregisters a service of this node. Returns `false` if there is none.
    pub fn remove(&mut self, id: &str) -> bool {
        let is_there = self.get(&self.own_name, id).is_some();
        if is_there {
            self.write(id, None);
        }
        is_there
    }

    fn own_boot_epoch(&self) -> Option<u32> {
        self.boot_epochs.get(&self.own_name).copied()
    }

    fn write(&mut self, id: &str, record: Option<String>) {
        let boot_epoch = self.own_boot_epoch();
        self.update_own(|list| {
            list.last_change += 1;
            list.record_boot_epoch(boot_epoch, list.last_change);
            list.insert(id.to_owned(), ServiceEntry { change: list.last_change, record });
        });
        if self.own_list().entries.len() >= LIST_ENTRIES_MAX || self.own_list().len() > LIST_LEN_MAX
        {
            self.restart_list(self.own_list().start);
        }
        self.changed.insert((self.own_name.clone(), id.to_owned()));
    }

    /// Replaces the own list by one with a later start number and without entries of removed services.
    fn restart_list(&mut self, last_start: u64) {
        let start = (((last_start >> BOOT_ID_BITS) + 1) << BOOT_ID_BITS) | self.boot_id;
        let boot_epoch = self.own_boot_epoch();
        self.update_own(|list| {
            let entries = list.clear().into_iter();
            for (change, (id, entry)) in
                (1..).zip(entries.filter(|(_, entry)| entry.record.is_some()))
            {
                list.insert(id, ServiceEntry { change, ..entry });
            }
            list.last_change = (list.entries.len() as u64).max(1);
            list.start = start.min(NUMBER_MAX);
            if !list.entries.is_empty() {
                list.record_boot_epoch(boot_epoch, 1);
            }
        });
        self.last_broadcast = 0;
        // The entries have new numbers.
        let renumbered = self.own_ids().into_iter().map(|id| (self.own_name.clone(), id));
        self.changed.extend(renumbered);
    }

    /// Handles the version of this node's own list as held by another member, perhaps from before a restart.
    fn on_own_version(&mut self, start: u64, last_change: u64) {
        let own = self.own_list();
        if (start, last_change) > (own.start, own.last_change) {
            self.restart_list(start);
        } else if start < own.start && own.last_change == 0 {
            // The empty list must replace the one from before the restart, so it has to count as a change.
            self.update_own(|list| list.last_change = 1);
        }
    }

    // ── Time and members ────────────────────────────────────────────────────────────────────────

    /// Sets the names of the other live members.
    pub fn set_members(&mut self, now_ms: u64, names: impl IntoIterator<Item = String>) {
        let before = core::mem::replace(&mut self.members, names.into_iter().collect());
        self.members.sort_unstable();
        if self.members.iter().any(|name| before.binary_search(name).is_err()) {
            self.compare_at = Some(now_ms);
        }
        if before.is_empty() {
            // Earlier broadcasts have reached no one.
            self.last_broadcast = 0;
        }
    }

    /// Sets the boot epochs that gossip lists for the members, including this node.
    ///
    /// Call this before the first registration. Otherwise other nodes cannot tell to which run the services belong.
    pub fn set_boot_epochs(&mut self, epochs: BTreeMap<String, u32>) {
        let before = core::mem::replace(&mut self.boot_epochs, epochs);
        for (owner, replica) in &self.lists {
            if before.get(owner) != self.boot_epochs.get(owner) {
                self.changed.extend(replica.list.live().map(|(id, _)| (owner.clone(), id.clone())));
            }
        }
    }

    /// Time of the next call of [`tick`](Self::tick).
    #[must_use]
    pub fn wake_at(&self) -> Option<u64> {
        let broadcast_at =
            self.budget_used_until.saturating_sub(BROADCAST_BURST * BROADCAST_INTERVAL_MS);
        let broadcast_at =
            (self.own_list().last_change > self.last_broadcast).then_some(broadcast_at);
        if self.members.is_empty() {
            None
        } else {
            broadcast_at.into_iter().chain(self.compare_at).min()
        }
    }

    /// Broadcasts changes and starts comparisons that are due.
    pub fn tick(&mut self, now_ms: u64) {
        if self.wake_at().is_none_or(|at| now_ms < at) {
            return;
        }
        let may_broadcast =
            self.budget_used_until <= now_ms + BROADCAST_BURST * BROADCAST_INTERVAL_MS;
        if self.own_list().last_change > self.last_broadcast && may_broadcast {
            self.broadcast_changes(now_ms);
        }
        if self.compare_at.is_none_or(|at| now_ms < at) {
            return;
        }
        self.remove_absent(now_ms);
        let is_any = self.lists.values().any(|replica| replica.list.last_change > 0);
        let has_lists = is_any || !self.has_begun;
        self.compare_at = has_lists.then_some(now_ms + COMPARE_INTERVAL_MS);
        let Some(to) = self.random_member() else { return };
        let by_stream =
            next_random(&mut self.rng_state).is_multiple_of(STREAM_ONE_IN) || !self.has_begun;
        self.send(&to, DirectMessage::Digest(self.digest()), by_stream);
    }

    /// Draws one of the other live members.
    pub fn random_member(&mut self) -> Option<String> {
        let position = next_random(&mut self.rng_state).checked_rem(self.members.len() as u64)?;
        self.members.get(usize::try_from(position).ok()?).cloned()
    }

    fn broadcast_changes(&mut self, now_ms: u64) {
        self.budget_used_until = self.budget_used_until.max(now_ms) + BROADCAST_INTERVAL_MS;
        let state = ListVersion {
            last_change: self.last_broadcast,
            ..self.own_list().state(&self.own_name)
        };
        let delta = self.own_list().delta(&self.own_name, Some(&state));
        self.last_broadcast = self.own_list().last_change;
        let message = Message::Changes(delta).to_bytes();
        // The message may be too long for a broadcast, or get lost: a comparison makes up for both.
        let compare_at =
            if message.len() > DATAGRAM_LEN_MAX { now_ms } else { now_ms + COMPARE_INTERVAL_MS };
        self.compare_at = Some(self.compare_at.map_or(compare_at, |at| at.min(compare_at)));
        self.outbox.push_back(OutgoingMessage { to: None, message, by_stream: false });
    }

    /// Removes the lists of nodes that have been absent for [`ABSENT_RETENTION_MS`].
    fn remove_absent(&mut self, now_ms: u64) {
        let (own, members, len, changed) =
            (&self.own_name, &self.members, &mut self.len, &mut self.changed);
        self.lists.retain(|owner, replica| {
            if owner == own || members.binary_search(owner).is_ok() {
                replica.seen_at = now_ms;
            }
            let is_kept = now_ms < replica.seen_at + ABSENT_RETENTION_MS;
            if !is_kept {
                *len -= replica.list.len();
                changed.extend(replica.list.live().map(|(id, _)| (owner.clone(), id.clone())));
            }
            is_kept
        });
    }

    /// Takes the next message to send.
    pub fn poll(&mut self) -> Option<OutgoingMessage> {
        self.outbox.pop_front()
    }

    fn send(&mut self, to: &str, body: DirectMessage, by_stream: bool) {
        let message = Message::Direct { from: self.own_name.clone(), body }.to_bytes();
        self.outbox.push_back(OutgoingMessage::direct(to, message, by_stream));
    }
}
