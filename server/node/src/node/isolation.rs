//! Notices that a node is alone because it has lost other nodes, for `/readyz?connected`.
//!
//! Suppose that C loses its link to A and B, but not to its clients. C then serves old values, and its writes die with it. If
//! A and B have crashed instead, C sees exactly the same, and is the only node that can serve anybody. So C stays ready, and
//! the operator chooses the stricter probe where stale answers are worse than none.

use std::collections::BTreeSet;

use kv_config::names;
use kv_status::diagnosis::{ALONE_AFTER_LOSING, enumerate};
use kv_status::member_role::is_node;
use rumormill::{MemberState, Node, NodeName};

/// Maximum number of lost nodes that are remembered.
const LOST_MAX: usize = 64;

/// The nodes that this node has lost, while no other node is live.
#[derive(Debug, Default)]
pub(super) struct Isolation {
    /// The gossip layer drops the record of a dead member after some time, but a partition does not end with that.
    lost: BTreeSet<NodeName>,
    members_version: Option<u64>,
}

impl Isolation {
    /// Reads the member list if it has changed. `unmet` are the nodes of the last run that this run has not met.
    pub(super) fn update<'a>(&mut self, node: &'a Node, unmet: impl Iterator<Item = &'a NodeName>) {
        let version = node.members_version();
        if self.members_version.replace(version) == Some(version) {
            return;
        }
        let own = node.local().name;
        let others = || node.members().filter(|member| member.name != own && is_node(member));
        if others().any(|member| member.state.is_live()) {
            return self.lost.clear();
        }
        let dead = others().filter(|it| it.state == MemberState::Dead).map(|it| it.name);
        for name in dead.chain(unmet) {
            if self.lost.len() < LOST_MAX {
                self.lost.insert(name.clone());
            }
        }
        // A leave may become known only after the failure.
        for member in others().filter(|member| member.state == MemberState::Left) {
            self.lost.remove(member.name);
        }
    }

    /// Stops missing a node. Returns whether that node was among the lost ones.
    pub(super) fn forget(&mut self, name: &str) -> bool {
        let before = self.lost.len();
        self.lost.retain(|lost| !names::is_called(lost, name));
        // The list may have been too short for further lost nodes.
        self.members_version = None;
        self.lost.len() < before
    }

    /// Returns a line with the lost nodes and the fix, if the node is alone after losing some.
    pub(super) fn describe(&self) -> Option<String> {
        self.lost.first()?;
        let names: Vec<_> = self.lost.iter().map(names::text).collect();
        Some(format!(
            "{ALONE_AFTER_LOSING}{}, so it may be cut off: check the network, or run `kv-demo forget NAME` here for each node \
             that is gone for good",
            enumerate(&names.iter().map(String::as_str).collect::<Vec<_>>())
        ))
    }
}

#[cfg(test)]
mod tests {
    use rumormill::{BootEpoch, Config, Identity, Incarnation, Instant, Params};

    use super::*;

    #[test]
    fn a_lost_node_is_missed_until_it_is_forgotten_even_if_no_list_has_it_any_more() {
        let [name, lost] = ["a", "b"].map(|name| NodeName::new(name).unwrap());
        let addr = "127.0.0.1:7946".parse().unwrap();
        let identity =
            Identity { name, addr, incarnation: Incarnation(1), boot_epoch: BootEpoch(1) };
        let params = Params::try_from(Config::memberlist()).unwrap();
        let mut node = Node::new(Instant::ZERO, identity, params, [0; 32]);
        let mut isolation = Isolation::default();
        isolation.update(&node, [&lost].into_iter());

        node.set_tags(Instant::ZERO, [("changes", "the list")]).unwrap();
        isolation.update(&node, core::iter::empty());
        assert!(isolation.describe().unwrap().contains("losing b,"));

        assert!(!isolation.forget("c") && isolation.forget("b"));
        isolation.update(&node, core::iter::empty());
        assert_eq!(isolation.describe(), None);
    }
}
