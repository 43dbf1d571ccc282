//! Makes the [indexes](crate::index) of all nodes equal. A node's sums are too low if it has started late, or has
//! received several changes as one.
//!
//! ```text
//! a → b  Digest  hashes of a's sums               once a second
//! b → a  Sums    b's sums whose hash differs
//! a → b  Sums    those that are higher at a
//! ```
//!
//! The higher sum wins. Sums are compared only between nodes with the same members and services: otherwise a change on
//! its way would be counted twice.

use serde::{Deserialize, Serialize};

use super::message::{DIGEST_GROUPS, NODE_NAME_LEN_MAX, WireError, at_most};
use super::{OutgoingMessage, hash};
use crate::CatalogBuilder;
use crate::index::IndexTable;

/// Maximum base or sum that is accepted. Together they fit the numbers of JavaScript.
const INDEX_MAX: u64 = 1 << 52;
/// Maximum number of sums in a message. The rest follows in later exchanges.
const SUMS_MAX: usize = 16 << 10;

#[derive(Debug, Serialize, Deserialize)]
struct IndexMessage {
    from: String,
    base: u64,
    /// Hash of the sender's members and service lists.
    state: u64,
    body: IndexBody,
}

#[derive(Debug, Serialize, Deserialize)]
enum IndexBody {
    /// Hash per group of slots. A sender that is starting gets an answer in any case.
    Digest { hashes: [u32; DIGEST_GROUPS], is_starting: bool },
    /// Sums by slot, ascending, and complete for `groups`: the receiver replies with its higher sums in these groups.
    Sums { groups: u16, sums: Vec<(u16, u64)> },
}

/// One node's part in the exchange. Sans-IO: the caller sends the returned messages.
#[derive(Clone, Debug)]
pub struct IndexExchange {
    own_name: String,
    has_caught_up: bool,
}

impl IndexExchange {
    /// Creates the exchange of a node that has just started.
    #[must_use]
    pub fn new(own: &str) -> Self {
        Self { own_name: own.to_owned(), has_caught_up: false }
    }

    /// Returns whether this node has received another node's indexes, or has stopped waiting.
    #[must_use]
    pub const fn has_caught_up(&self) -> bool {
        self.has_caught_up
    }

    /// Stops waiting for other nodes. If no base was received, the base is `now_ms`, in milliseconds since the Unix
    /// epoch.
    pub fn begin(&mut self, builder: &mut CatalogBuilder, now_ms: u64) {
        self.has_caught_up = true;
        if builder.indexes().base == 0 {
            builder.merge_indexes(now_ms.max(1), &[]);
        }
    }

    /// Starts an exchange with a member. `lists` is [`ServiceLists::state`](super::ServiceLists::state); the builder
    /// must have published all changes of the lists.
    #[must_use]
    pub fn start(&self, to: &str, builder: &CatalogBuilder, lists: u64) -> OutgoingMessage {
        let (hashes, is_starting) = (digest(builder.indexes()), !self.has_caught_up);
        self.message(to, builder, lists, IndexBody::Digest { hashes, is_starting })
    }

    /// Handles a message from another node, and returns the answer. `lists` as for [`start`](Self::start).
    ///
    /// # Errors
    ///
    /// [`WireError`] for invalid messages: a fault of the sender.
    pub fn receive(
        &mut self,
        message: &[u8],
        builder: &mut CatalogBuilder,
        lists: u64,
    ) -> Result<Option<OutgoingMessage>, WireError> {
        let IndexMessage { from, base, state, body } = IndexMessage::read(message)?;
        builder.merge_indexes(base, &[]);
        let is_same_state = state == lists ^ builder.members_hash();
        let answer = match body {
            IndexBody::Digest { hashes, is_starting } => {
                let pairs = digest(builder.indexes()).into_iter().zip(hashes).enumerate();
                let differing = pairs.filter(|(_, (ours, theirs))| is_same_state && ours != theirs);
                let (groups, sums) = sums_of(builder.indexes(), differing.map(|(group, _)| group));
                let is_wanted = groups != 0 || is_starting || base < builder.indexes().base;
                is_wanted.then_some(IndexBody::Sums { groups, sums })
            }
            IndexBody::Sums { groups, sums } if is_same_state => {
                builder.merge_indexes(base, &sums);
                self.has_caught_up |= base != 0;
                let wanted = (0..DIGEST_GROUPS).filter(|group| groups & 1 << group != 0);
                let (_, mut higher) = sums_of(builder.indexes(), wanted);
                higher.retain(|sum| sums.binary_search(sum).is_err());
                (!higher.is_empty()).then_some(IndexBody::Sums { groups: 0, sums: higher })
            }
            IndexBody::Sums { .. } => None,
        };
        Ok(answer.map(|body| self.message(&from, builder, lists, body)))
    }

    fn message(
        &self,
        to: &str,
        builder: &CatalogBuilder,
        lists: u64,
        body: IndexBody,
    ) -> OutgoingMessage {
        let (base, state) = (builder.indexes().base, lists ^ builder.members_hash());
        let message = IndexMessage { from: self.own_name.clone(), base, state, body };
        let bytes = postcard::to_vec(&message).expect("a vector takes all bytes");
        OutgoingMessage::direct(to, bytes, false)
    }
}

impl IndexMessage {
    fn read(bytes: &[u8]) -> Result<Self, WireError> {
        let message: Self = postcard::from_bytes(bytes).map_err(|_| WireError::Unreadable)?;
        at_most("name", message.from.len(), NODE_NAME_LEN_MAX)?;
        let sums = match &message.body {
            IndexBody::Sums { sums, .. } => &sums[..],
            IndexBody::Digest { .. } => &[],
        };
        at_most("number of indexes", sums.len(), SUMS_MAX)?;
        let highest = sums.iter().map(|(_, sum)| *sum).fold(message.base, u64::max);
        if highest > INDEX_MAX { Err(WireError::TooLarge("index")) } else { Ok(message) }
    }
}

fn group_of(slot: u16) -> usize {
    usize::from(slot) % DIGEST_GROUPS
}

fn digest(table: &IndexTable) -> [u32; DIGEST_GROUPS] {
    let mut hashes = [0_u32; DIGEST_GROUPS];
    for (&slot, &sum) in table.sums.iter() {
        hashes[group_of(slot)] ^= (hash("", &[slot.into(), sum]) >> 32) as u32;
    }
    hashes
}

/// Returns as many of the groups as fit a message, as bits, and their sums.
fn sums_of(table: &IndexTable, wanted: impl Iterator<Item = usize>) -> (u16, Vec<(u16, u64)>) {
    let (mut groups, mut sums) = (0, Vec::new());
    for group in wanted {
        let before = sums.len();
        let all = table.sums.iter().map(|(&slot, &sum)| (slot, sum));
        sums.extend(all.filter(|&(slot, _)| group_of(slot) == group));
        if sums.len() > SUMS_MAX {
            sums.truncate(before);
            break;
        }
        groups |= 1 << group;
    }
    sums.sort_unstable();
    (groups, sums)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{Host, Resource, Service};

    struct TestNode {
        exchange: IndexExchange,
        builder: CatalogBuilder,
        /// Stands for the hash of the service lists.
        lists: u64,
    }

    impl TestNode {
        fn new(name: &str) -> Self {
            let mut builder = CatalogBuilder::default();
            builder.set_hosts([Host::member("a", [10, 0, 0, 1].into(), [].into())]);
            builder.publish();
            Self { exchange: IndexExchange::new(name), builder, lists: 0 }
        }

        /// Applies a change of `a`. Without a number the service is removed.
        fn change(&mut self, name: &str, change: Option<u64>) {
            let (id, name) = (name.to_owned(), name.to_owned());
            let service = change.map(|change| Service {
                id,
                name: name.clone(),
                change,
                ..Service::default()
            });
            self.builder.set_service("a", &name, service);
            self.builder.publish();
        }

        fn index(&self, name: &str) -> u64 {
            self.builder.indexes().get(Resource::Service(name))
        }
    }

    /// Runs one exchange. Returns the number of its messages.
    fn exchange(first: &mut TestNode, second: &mut TestNode) -> usize {
        let mut message = Some(first.exchange.start("other", &first.builder, first.lists));
        let (mut from, mut to, mut count) = (first, second, 0);
        while let Some(sent) = message {
            message = to.exchange.receive(&sent.message, &mut to.builder, to.lists).unwrap();
            (from, to, count) = (to, from, count + 1);
        }
        count
    }

    #[test]
    fn a_new_node_gets_the_indexes_of_the_others_and_does_not_change_them() {
        let (mut old, mut new) = (TestNode::new("old"), TestNode::new("new"));
        old.exchange.begin(&mut old.builder, 1_000);
        for (name, change) in [("web", Some(1)), ("web", None), ("db", Some(3)), ("db", None)] {
            old.change(name, change);
        }
        old.change("web", Some(5));
        new.change("web", Some(5));
        assert_eq!(exchange(&mut new, &mut old), 2);
        assert!(new.exchange.has_caught_up());
        new.exchange.begin(&mut new.builder, 2_000);
        for node in [&old, &new] {
            assert_eq!(["web", "db", "never"].map(|it| node.index(it)), [1_007, 1_004, 1_000]);
        }
        assert_eq!(exchange(&mut new, &mut old), 1, "equal indexes need no answer");
    }

    #[test]
    fn a_change_on_its_way_is_counted_once() {
        let (mut first, mut second) = (TestNode::new("first"), TestNode::new("second"));
        first.change("web", Some(1));
        first.lists = 1;
        exchange(&mut first, &mut second);
        exchange(&mut second, &mut first);
        assert_eq!((first.index("web"), second.index("web")), (1, 0));
    }

    #[test]
    fn both_nodes_get_the_higher_indexes_of_any_number_of_names() {
        let (mut first, mut second) = (TestNode::new("first"), TestNode::new("second"));
        let all: Vec<_> = (0..=u16::MAX).map(|slot| (slot, 7)).collect();
        first.builder.merge_indexes(1, &all);
        second.builder.merge_indexes(2, &[(9, 8)]);
        for _ in 0..all.len() / SUMS_MAX {
            exchange(&mut second, &mut first);
        }
        assert_eq!(first.builder.indexes(), second.builder.indexes());
        assert_eq!((first.builder.indexes().base, first.builder.indexes().sum(9)), (2, 8));
    }

    proptest! {
        #[test]
        fn no_message_causes_a_panic_or_an_overflow(at in 0_usize..40, byte: u8, base: u64, sum: u64) {
            let mut node = TestNode::new("a");
            let body = IndexBody::Sums { groups: u16::MAX, sums: vec![(0, sum)] };
            let state = node.builder.members_hash();
            let mut bytes = postcard::to_vec(&IndexMessage { from: "b".into(), base, state, body }).unwrap();
            if let Some(there) = bytes.get_mut(at) {
                *there = byte;
            }
            let _ = node.exchange.receive(&bytes, &mut node.builder, 0);
            prop_assert!(node.builder.indexes().get(Resource::Everything) <= 2 * INDEX_MAX);
        }
    }
}
