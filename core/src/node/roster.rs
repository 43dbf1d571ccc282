//! Constructors for large simulations, whose nodes share one list of members.
//!
//! Sharing saves memory, and lets a simulation skip the time that a cluster needs to form.

use super::InitialMembers;
use crate::Node;
use crate::config::Params;
use crate::identity::Identity;
use crate::membership::local_node::own_record;
use crate::membership::table::Table;
use crate::rng::{Rng, RngStream};
use crate::time::Instant;

/// A fixed list of members that nodes can share, for [`Node::among`] and [`Node::sharing`]. Cloning it is cheap.
#[derive(Clone, Debug)]
pub struct Roster(Table);

impl Roster {
    /// Creates the roster of a cluster's initial members, alive since `now`.
    ///
    /// `rng_seed` only keys the hash functions of the member table, which all nodes of the roster share. For nodes on a
    /// real network, take the seed from the operating system, so that peers cannot provoke hash collisions.
    ///
    /// # Panics
    ///
    /// Panics if two members have the same name, or if more than 16 members have the same address.
    #[must_use]
    pub fn new<'a>(
        now: Instant,
        rng_seed: [u8; 32],
        members: impl IntoIterator<Item = (&'a Identity, &'a Params)>,
    ) -> Self {
        let mut rng = Rng::child(rng_seed, RngStream::Membership);
        let mut table = Table::new(rng_seed, usize::MAX);
        for (identity, params) in members {
            let is_new = table.find(identity.name.as_bytes()).is_none();
            assert!(is_new, "two members have the name {}", identity.name);
            let inserted = table.insert(own_record(now, identity, params), &mut rng);
            assert!(inserted.is_ok(), "too many members are at {}", identity.addr);
        }
        table.sort_rings();
        Self(table)
    }

    /// Number of members.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns whether the roster has no members.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// # Nodes for simulations
impl Node {
    /// Creates a node that already knows all members of `roster`, as if the cluster had formed long ago.
    ///
    /// Unlike with [`new`](Self::new), the node does not announce itself, and emits no events for these members. It
    /// probes them in random order.
    ///
    /// The roster may be larger than [`members_max`](crate::Config::members_max). The node then keeps all members of
    /// the roster, but admits no others.
    ///
    /// # Panics
    ///
    /// Panics unless the roster contains this node with the same identity and parameters.
    #[must_use]
    pub fn among(
        now: Instant,
        identity: Identity,
        params: Params,
        rng_seed: [u8; 32],
        roster: &Roster,
    ) -> Self {
        let mut rng = Rng::child(rng_seed, RngStream::Membership);
        let table = roster.0.clone_for_node(params.members_max, &mut rng);
        let stated = own_record(now, &identity, &params);
        let me = table
            .find(identity.name.as_bytes())
            .filter(|&id| table.get(id).is_some_and(|record| record.states_the_same(&stated)));
        let me = me.expect("the roster has the node as it states itself");
        Self::begin(now, identity, params, rng_seed, InitialMembers { table, me, rng })
    }

    /// Creates a node that knows no other member yet, like [`new`](Self::new), but shares its records with `roster`.
    ///
    /// When the node learns of a member exactly as the roster describes it, the node uses the roster's record instead
    /// of storing a copy. A simulated node then needs 4 bytes per member instead of 180.
    ///
    /// Members whose records are shared are listed in the roster's order, not in the order of discovery. Their
    /// [`since`](crate::Member::since) is the time at which the roster was created.
    #[must_use]
    pub fn sharing(
        now: Instant,
        identity: Identity,
        params: Params,
        rng_seed: [u8; 32],
        roster: &Roster,
    ) -> Self {
        let table = roster.0.clone_hidden(params.members_max);
        Self::alone(now, identity, params, rng_seed, table)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::identity::{BootEpoch, Incarnation, NodeName};
    use crate::output::Output;
    use alloc::collections::BTreeSet;
    use alloc::vec::Vec;
    use alloc::{format, vec};
    use core::net::SocketAddr;

    fn identity(port: u16) -> Identity {
        Identity {
            name: NodeName::new(format!("{port}")).unwrap(),
            addr: SocketAddr::from(([10, 0, 0, 1], port)),
            incarnation: Incarnation(3),
            boot_epoch: BootEpoch(u32::from(port)),
        }
    }

    fn params() -> Params {
        Params::try_from(Config { push_pull_interval: None, ..Config::memberlist() }).unwrap()
    }

    fn cluster(size: u16) -> Vec<Node> {
        let (identities, params): (Vec<_>, _) = ((1..=size).map(identity).collect(), params());
        let members = identities.iter().map(|identity| (identity, &params));
        let roster = Roster::new(Instant::ZERO, [9; 32], members);
        assert_eq!((roster.len(), roster.is_empty()), (usize::from(size), false));
        let node = |identity: Identity| {
            let seed = [identity.boot_epoch.0 as u8; 32];
            Node::among(Instant::ZERO, identity, params.clone(), seed, &roster)
        };
        identities.into_iter().map(node).collect()
    }

    /// Returns the destination of the node's first datagram.
    fn first_addressee(node: &mut Node) -> SocketAddr {
        let mut buf = vec![0; 1_400];
        loop {
            match node.poll_output(&mut buf) {
                Output::Send { to, .. } => return to,
                Output::Timer(Some(at)) => node.handle_tick(at),
                other => panic!("{other:?}"),
            }
        }
    }

    #[test]
    fn all_know_all_and_nobody_says_so() {
        for mut node in cluster(20) {
            node.check_invariants();
            assert_eq!((node.live_members(), node.gauges().updates_waiting()), (20, 0));
            assert_eq!(node.local().incarnation, Incarnation(3));
            let mut buf = vec![0; 1_400];
            let first = node.poll_output(&mut buf);
            assert!(matches!(first, Output::Timer(Some(_))), "{first:?}");
        }
    }

    #[test]
    fn each_begins_to_probe_elsewhere() {
        let probed: BTreeSet<_> = cluster(100).iter_mut().map(first_addressee).collect();
        assert!(probed.len() > 50, "{} of 100", probed.len());
    }

    #[test]
    fn what_one_learns_the_others_do_not_know() {
        let mut nodes = cluster(3);
        nodes[0].set_meta(Instant::ZERO, b"news").unwrap();
        assert_eq!(nodes[0].gauges().updates_waiting(), 1);
        let metas = |node: &Node| node.member(b"1").unwrap().meta.to_vec();
        assert_eq!(metas(&nodes[0]), b"news");
        assert_ne!(metas(&nodes[1]), b"news");
        nodes.iter().for_each(Node::check_invariants);
    }

    #[test]
    #[should_panic(expected = "as it states itself")]
    fn a_node_that_is_not_in_the_roster_is_refused() {
        let (known, params) = (identity(1), params());
        let roster = Roster::new(Instant::ZERO, [9; 32], [(&known, &params)]);
        let _ = Node::among(Instant::ZERO, identity(2), params, [1; 32], &roster);
    }
}
