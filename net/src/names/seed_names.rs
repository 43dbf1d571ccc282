//! Decides when the names among a member's seeds are looked up, and which of their addresses are joined or forgotten.
//!
//! A name is *reached* while it leads to another live member. The interval between its lookups starts at
//! `Config::join_retry`, and doubles up to a limit:
//!
//! | state of the name | limit | with the presets |
//! |---|---|---|
//! | a member behind the name has lately gone or been suspected | 2 × `join_retry` | 2 s, for one minute |
//! | not reached, and looked up only a few times | 2 × `join_retry` | 2 s, for the first 11 s |
//! | not reached | 5 × `join_retry` | 5 s |
//! | reached | `join_retry_max` | 30 s |

use std::mem;
use std::net::SocketAddr;
use std::time::Duration;

use rumormill::{EventKind, Instant, Node, NodeName, SEEDS_MAX};

use super::host_name::{Addresses, HostName, LookupJob};

/// Number of lookups after which a name that leads to no member is looked up less often.
///
/// Members that start together often appear under their name within seconds. A new member waits only about that long
/// before it considers itself the first, so it must not miss them.
const EARLY_LOOKUPS: u32 = 7;

/// The names among the seeds of one member.
///
/// Pass every event to [`on_event`](Self::on_event). Call [`poll`](Self::poll) after the node has handled input, after
/// a lookup has finished, and at [`wake_at`](Self::wake_at).
#[derive(Debug, Default)]
pub struct SeedNames {
    /// The names of earlier lists, oldest first, and then those of the current list.
    names: Vec<SeedName>,
    /// Addresses that a name has listed before its latest change. They are forgotten unless a name still lists them.
    dropped: Vec<SocketAddr>,
    /// Version of the member list at the last poll. `None` makes the next poll read the list in any case.
    members_version: Option<u64>,
    /// Number of live members at the last poll.
    live: usize,
    /// The members that have been suspected since the last poll.
    suspects: Vec<NodeName>,
}

/// Changes that the caller must make to the node's seeds.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct SeedChanges {
    /// Addresses for [`Node::join`].
    pub join: Vec<SocketAddr>,
    /// Addresses for [`Node::forget_seeds`].
    pub forget: Vec<SocketAddr>,
}

#[derive(Debug)]
struct SeedName {
    host: HostName,
    /// Whether the name belongs to an earlier list. Such a name can only lose addresses.
    is_former: bool,
    /// The addresses of the name at which another live member is.
    members: Vec<SocketAddr>,
    /// An address of the name that has answered although no member advertises it, as that of a load balancer does.
    alias: Option<SocketAddr>,
    /// Whether the last lookup has found the name unreached, and so has joined its first addresses.
    is_joining: bool,
    /// Number of lookups since the start, or since a member behind the name has gone.
    lookups: u32,
    /// End of the frequent lookups that follow a departure.
    urgent_until: Instant,
    /// Time from the start of the last lookup to the start of the next.
    interval: Duration,
}

impl SeedNames {
    /// Follows these names from now on.
    ///
    /// The addresses of earlier names stay seeds, like those of an earlier [`Node::join`], but only while their name
    /// still lists them.
    pub fn replace(&mut self, hosts: impl IntoIterator<Item = HostName>) {
        self.names.iter_mut().for_each(|name| name.is_former = true);
        let mut current = Vec::new();
        for mut host in hosts {
            for earlier in self.names.extract_if(.., |name| name.host.text == host.text) {
                self.dropped.extend(earlier.host.addresses.all());
                if host.addresses.first.is_empty() {
                    host.addresses = earlier.host.addresses;
                }
            }
            current.push(SeedName::new(host));
        }
        self.names.retain(|name| !name.is_spent());
        // The node keeps no more seeds than this, and each name costs a lookup.
        for name in self.names.drain(..self.names.len().saturating_sub(SEEDS_MAX)) {
            self.dropped.extend(name.host.addresses.all());
        }
        self.names.append(&mut current);
        self.members_version = None;
    }

    /// Iterates over the names.
    pub fn hosts(&self) -> impl Iterator<Item = &HostName> {
        self.names.iter().map(|name| &name.host)
    }

    /// Returns whether any name lists `addr`.
    #[must_use]
    pub fn contains(&self, addr: SocketAddr) -> bool {
        self.hosts().any(|host| host.addresses.include(addr))
    }

    /// Iterates over the addresses of the names that lead to a live member. The member can do without these seeds.
    pub fn reached_addresses(&self) -> impl Iterator<Item = SocketAddr> + '_ {
        self.reached_hosts().flat_map(|host| host.addresses.all())
    }

    /// Iterates over the names that lead to another live member.
    pub fn reached_hosts(&self) -> impl Iterator<Item = &HostName> {
        self.names.iter().filter(|name| name.is_reached()).map(|name| &name.host)
    }

    /// Notices the answer of a seed, and the suspicion of a member.
    pub fn on_event(&mut self, event: &EventKind) {
        match event {
            &EventKind::SeedReached { seed } => {
                for name in self.names.iter_mut().filter(|name| name.host.addresses.include(seed)) {
                    // The next poll clears the alias if a member advertises this very address.
                    name.alias = Some(seed);
                    self.members_version = None;
                }
            }
            // A member that stops without a leave message is declared dead only after many seconds, while its successor
            // may already run. A lookup is cheap, so a suspicion is reason enough.
            EventKind::Suspected { name, .. } => self.suspects.push(name.clone()),
            _ => {}
        }
    }

    /// Returns when the next lookup is due.
    #[must_use]
    pub fn wake_at(&self) -> Option<Instant> {
        self.names.iter().filter_map(|name| name.host.due_at(name.interval)).min()
    }

    /// Passes the lookups that are due to `spawn`, and takes the results of finished ones. Returns `None` if no lookup
    /// has finished and nothing has changed.
    pub fn poll(
        &mut self,
        node: &Node,
        now: Instant,
        spawn: &dyn Fn(LookupJob),
    ) -> Option<SeedChanges> {
        let version = Some(node.members_version());
        let has_new_members = mem::replace(&mut self.members_version, version) != version;
        let has_shrunk = mem::replace(&mut self.live, node.live_members()) > node.live_members();
        let suspects = self.suspects.drain(..).filter_map(|name| node.member(name.as_bytes()));
        let suspects: Vec<_> = suspects.map(|member| member.addr).collect();
        let (mut changes, mut has_finished) = (SeedChanges::default(), false);
        for name in &mut self.names {
            // We cannot tell which members are behind an alias, so any departure counts for such a name.
            let is_alias_hit = has_shrunk && name.alias.is_some();
            let has_suspect = suspects.iter().any(|addr| name.members.contains(addr));
            let has_lost = has_new_members && name.update_members(node);
            if has_lost || has_suspect || is_alias_hit {
                // DNS servers commonly cache the old answer for 30 s, so a single lookup is not enough.
                name.urgent_until = now + node.params().join_retry_max.saturating_mul(2);
                name.lookups = 0;
            }
            name.update_interval(node, now);
            if let Some(before) = name.host.poll(now, name.interval, spawn) {
                has_finished = true;
                changes.join.extend(name.on_lookup(node, &before));
                name.update_interval(node, now);
                self.dropped.extend(before.all());
            }
        }
        self.names.retain(|name| !name.is_spent());
        changes.forget = mem::take(&mut self.dropped);
        changes.forget.retain(|&addr| !self.contains(addr));
        if !changes.forget.is_empty() {
            tracing::debug!(former = ?changes.forget, "these addresses are no longer seeds");
        }
        (has_finished || !changes.forget.is_empty()).then_some(changes)
    }
}

impl SeedChanges {
    /// Makes the changes. The former seeds go first, so that they leave room for the new ones.
    pub fn apply(&self, node: &mut Node, now: Instant) {
        node.forget_seeds(&self.forget);
        if !self.join.is_empty() {
            node.join(now, &self.join);
        }
    }
}

impl SeedName {
    const fn new(host: HostName) -> Self {
        Self {
            host,
            is_former: false,
            members: Vec::new(),
            alias: None,
            is_joining: false,
            lookups: 0,
            urgent_until: Instant::ZERO,
            interval: Duration::ZERO,
        }
    }

    const fn is_reached(&self) -> bool {
        !self.members.is_empty() || self.alias.is_some()
    }

    /// Returns whether this name was replaced and has lost all of its addresses.
    const fn is_spent(&self) -> bool {
        self.is_former && self.host.addresses.first.is_empty()
    }

    /// Finds the live members at the addresses of the name. Returns whether one of the earlier members has gone.
    fn update_members(&mut self, node: &Node) -> bool {
        let own = node.local().addr;
        let has_member = |addr| addr != own && node.members_at(addr).live().next().is_some();
        let has_lost = self.members.iter().any(|&addr| !has_member(addr));
        let addresses = &self.host.addresses;
        self.members = addresses.all().filter(|&addr| has_member(addr)).collect();
        let is_alone = node.live_members() <= 1;
        self.alias.take_if(|&mut addr| is_alone || has_member(addr) || !addresses.include(addr));
        has_lost
    }

    fn update_interval(&mut self, node: &Node, now: Instant) {
        let (first, max) = (node.params().join_retry, node.params().join_retry_max);
        let limit = match self.is_reached() {
            _ if now < self.urgent_until => first.saturating_mul(2),
            false if self.lookups < EARLY_LOOKUPS => first.saturating_mul(2),
            false => first.saturating_mul(5),
            true => max,
        };
        // After a departure the next lookup is due at once, unless the last one began less than `join_retry` ago.
        let factor = 2_u32.saturating_pow(self.lookups.saturating_sub(1));
        self.interval = first.saturating_mul(factor).min(limit).min(max);
    }

    /// Handles the end of a lookup, before which the name had the addresses `before`. Returns the addresses to join.
    fn on_lookup(&mut self, node: &Node, before: &Addresses) -> Vec<SocketAddr> {
        self.lookups = self.lookups.saturating_add(1);
        if self.is_former {
            // Unlike a current name, a replaced name loses its addresses if the lookup fails. It has probably been deleted.
            let is_resolved = self.host.error().is_none();
            self.host.addresses.first.retain(|&addr| is_resolved && before.include(addr));
        }
        self.update_members(node);
        let addresses = &self.host.addresses;
        let is_joining = !self.is_reached() && !addresses.first.is_empty();
        let was_joining = mem::replace(&mut self.is_joining, is_joining);
        let mut join = addresses.first.clone();
        if self.is_former {
            join.clear();
        } else if !is_joining {
            // A new address may belong to a separate part of the cluster, which started while the name listed only that
            // part. The node's healer takes care of the older addresses.
            join.retain(|&addr| !before.include(addr) && !self.members.contains(&addr));
        } else if was_joining {
            // Another cluster may run at the second port, so that port waits until nobody has answered at the first.
            join.extend(&addresses.otherwise);
        }
        join
    }
}
