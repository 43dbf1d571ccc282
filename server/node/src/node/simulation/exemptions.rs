//! Decides which contacts between clusters the manual admits (`docs/how-to/encryption.md#name-the-cluster`, `docs/how-to/nodes.md#limits`). It never reads a node's state.
//!
//! Suppose that A is killed, and that X of another cluster gets A's address. A's peer B still gossips to that address, which
//! can merge the clusters. Nothing could be checked after such a merge. So a firewall blocks the path from B to X for as long
//! as the known limit applies, and every merge that still happens is a violation. Clusters with different labels get no
//! firewall, because the labels must keep them apart.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rumormill::{Instant, NodeName};
use rumormill_sim::ProcessId;

use super::cluster::{Cluster, SERVER_NAME};
use super::wiretap::Transport;

/// Time for which gossip still goes to a member that has been declared dead.
const GOSSIP_TO_DEAD: Duration = Duration::from_secs(30);
/// Time for which a server may still suspect a killed member that the restarted nodes have never listed.
const SERVER_LAG: Duration = Duration::from_secs(30);
/// Time after which an attempt to connect has surely been given up. An attempt would succeed if the firewall opened sooner.
const DIAL_ENDS_WITHIN: Duration = Duration::from_millis(10_500);
/// Time after a leave within which the members have checked a move of the name, if they check it at all.
const MOVE_CHECKED_WITHIN: Duration = Duration::from_secs(10);
/// Time within which a reachable seed answers. It covers a failing attempt and the longest backoff.
pub(super) const SEEDS_ANSWER_WITHIN: Duration = Duration::from_secs(45);

/// The facts that the story has given a running process.
#[derive(Debug)]
pub(super) struct Boot {
    pub(super) cluster: usize,
    label: &'static str,
    pub(super) name: NodeName,
    pub(super) addr: SocketAddr,
    at: Instant,
    /// The seeds that were given as addresses.
    pub(super) seeds: Vec<SocketAddr>,
    /// The addresses that the operator has given to `kv-demo join`, which makes them seeds until the process ends.
    pub(super) joined: Vec<SocketAddr>,
    /// The answer to the last successful lookup of the seeds' name.
    pub(super) resolved: Arc<Mutex<Vec<SocketAddr>>>,
    /// The addresses that may have been live at the end of the disk's last run. The list is empty without such a run.
    pub(super) saved_addrs: Vec<SocketAddr>,
    /// The last time at which the process had no other seed than itself, or could not reach one of its seeds.
    lacked_seed_at: Instant,
    have_seeds_answered: bool,
    pub(super) is_leaving: bool,
    /// The processes of other clusters whose invitations have arrived here.
    inviters: BTreeSet<ProcessId>,
}

impl Boot {
    pub(super) fn new(cluster: &Cluster, name: NodeName, addr: SocketAddr, at: Instant) -> Self {
        Self {
            cluster: cluster.number,
            label: cluster.plan.label,
            name,
            addr,
            at,
            seeds: Vec::new(),
            joined: Vec::new(),
            resolved: Arc::default(),
            saved_addrs: Vec::new(),
            lacked_seed_at: at,
            have_seeds_answered: false,
            is_leaving: false,
            inviters: BTreeSet::new(),
        }
    }

    fn is_same_member(&self, other: &Self) -> bool {
        self.cluster == other.cluster && self.name == other.name
    }

    /// A known limit: a restarted node invites its saved members until it has other seeds than itself, and all have answered.
    const fn may_invite(&self) -> bool {
        !self.saved_addrs.is_empty() && !self.have_seeds_answered
    }
}

impl Display for Boot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of cluster {} at {}", self.name, self.cluster, self.addr)
    }
}

/// The end of a member whose peers may have got no leave message.
#[derive(Debug)]
struct Death {
    victim: Boot,
    /// The cluster's next recovery, after which no node lists the victim as live.
    settled_at: Option<Instant>,
    /// The time at which all searches have ended, if the victim has returned under its name.
    forgotten_at: Option<Instant>,
}

#[derive(Debug, Default)]
pub(super) struct Exemptions {
    /// The running processes of all clusters.
    pub(super) boots: BTreeMap<ProcessId, Boot>,
    deaths: Vec<Death>,
    /// The members that have left a healthy cluster, with the times of their ends.
    departures: Vec<(Boot, Instant)>,
    /// The senders and the addresses at which they may merge with another cluster, with the time at which that exemption ends.
    paths: BTreeMap<(ProcessId, SocketAddr), Instant>,
}

impl Exemptions {
    pub(super) fn on_start(&mut self, id: ProcessId, boot: Boot) {
        let now = boot.at;
        // The firewall must not stand between two members of one cluster.
        self.paths
            .retain(|(from, to), _| *to != boot.addr || self.boots[from].cluster != boot.cluster);
        self.boots.insert(id, boot);
        self.update_paths(now);
    }

    pub(super) fn on_stop(&mut self, id: ProcessId, now: Instant, seems_dead: bool) {
        let victim = self.boots.remove(&id).unwrap();
        self.paths.retain(|&(from, _), _| from != id);
        // A known limit: a server that has not accepted the member's new address yet keeps searching at the former one.
        for death in self.deaths.iter_mut().filter(|death| death.victim.is_same_member(&victim)) {
            death.forgotten_at = None;
        }
        if self.boots.values().all(|boot| boot.cluster != victim.cluster) {
            // Only running members remember deaths.
            self.deaths.retain(|death| death.victim.cluster != victim.cluster);
        } else if seems_dead {
            self.deaths.push(Death { victim, settled_at: None, forgotten_at: None });
        } else {
            self.departures.push((victim, now));
        }
    }

    pub(super) fn on_recovery(&mut self, cluster: usize, now: Instant) {
        for death in self.deaths.iter_mut().filter(|death| death.victim.cluster == cluster) {
            death.settled_at.get_or_insert(now);
            if self.boots.values().any(|it| it.is_same_member(&death.victim)) {
                // The server may accept the member's new address later than the nodes do.
                death.forgotten_at.get_or_insert(now + GOSSIP_TO_DEAD);
            }
        }
    }

    /// Notes whose seeds must have answered by now. `disturbed` is the cluster that has a fault.
    pub(super) fn update_seeds(&mut self, now: Instant, disturbed: Option<usize>) {
        let running: Vec<_> = self.boots.values().map(|it| (it.cluster, it.addr)).collect();
        for boot in self.boots.values_mut().filter(|boot| boot.may_invite()) {
            let mut seeds = [&boot.seeds[..], &boot.resolved.lock().unwrap()].concat();
            seeds.retain(|&seed| seed != boot.addr);
            let are_up = seeds.iter().all(|&seed| running.contains(&(boot.cluster, seed)));
            if seeds.is_empty() || !are_up || disturbed == Some(boot.cluster) {
                boot.lacked_seed_at = now;
            }
            boot.have_seeds_answered = boot.lacked_seed_at + SEEDS_ANSWER_WITHIN < now;
        }
    }

    /// Renews the exemptions that still apply. Returns whether the firewall must change.
    pub(super) fn update_paths(&mut self, now: Instant) -> bool {
        self.deaths.retain(|death| death.forgotten_at.is_none_or(|at| now < at));
        let before = self.paths.len();
        self.paths.retain(|_, ends_at| now < *ends_at);
        let mut has_changed = self.paths.len() < before;
        for (&from, sender) in &self.boots {
            for receiver in self.boots.values().filter(|it| it.cluster != sender.cluster) {
                let ends_at = if self.may_merge(sender, receiver, now) {
                    now + DIAL_ENDS_WITHIN
                } else if sender.saved_addrs.contains(&receiver.addr) {
                    // A known limit: "a node joins its saved addresses once at its start", and so does a clone.
                    // The gossip layer dials such an address again until the first attempt has timed out.
                    sender.at + 2 * DIAL_ENDS_WITHIN
                } else {
                    continue;
                };
                if now < ends_at {
                    has_changed |= self.paths.insert((from, receiver.addr), ends_at).is_none();
                }
            }
        }
        has_changed
    }

    /// A known limit: "Clusters that reuse each other's addresses can merge".
    fn may_merge(&self, sender: &Boot, receiver: &Boot, now: Instant) -> bool {
        let addr = receiver.addr;
        // A known limit: a node joins whoever has the address of one of its seeds.
        let is_seed = sender.seeds.contains(&addr)
            || sender.joined.contains(&addr)
            || sender.resolved.lock().unwrap().contains(&addr);
        let lag = if sender.name.as_bytes() == SERVER_NAME.as_bytes() {
            SERVER_LAG
        } else {
            Duration::ZERO
        };
        is_seed
            || self.known_deaths(sender, addr).any(|death| {
                // A known limit: "gossip still goes to a killed member's address for a while".
                let is_recent = death.settled_at.is_none_or(|at| now < at + lag + GOSSIP_TO_DEAD);
                // A known limit: "Members also search for a dead member's name at that address for a day".
                is_recent || death.victim.name == receiver.name
            })
    }

    /// Returns the deaths at an address that a process can have observed.
    fn known_deaths(&self, observer: &Boot, addr: SocketAddr) -> impl Iterator<Item = &Death> {
        self.deaths.iter().filter(move |Death { victim, settled_at, .. }| {
            victim.cluster == observer.cluster
                && victim.addr == addr
                && settled_at.is_none_or(|at| observer.at < at)
        })
    }

    /// Returns whether the firewall blocks the path to the process `to`, which has the address `addr` and may be down.
    pub(super) fn is_blocked(&self, from: ProcessId, to: ProcessId, addr: SocketAddr) -> bool {
        self.paths.contains_key(&(from, addr))
            && self.boots.get(&to).is_none_or(|it| it.label == self.boots[&from].label)
    }

    /// Records a contact with another cluster, and returns whether it is exempt. It must still not merge the clusters.
    pub(super) fn admit_contact(
        &mut self,
        from: ProcessId,
        to: ProcessId,
        via: Transport,
        now: Instant,
    ) -> bool {
        let (sender, addr) = (&self.boots[&from], self.boots[&to].addr);
        if via == Transport::Udp && sender.may_invite() {
            self.boots.get_mut(&to).unwrap().inviters.insert(from);
            return true;
        }
        let mut departures = self
            .departures
            .iter()
            .filter(|(it, _)| it.cluster == sender.cluster && it.addr == addr);
        // A known limit: members ping the former address of a node that has just left and returned elsewhere.
        let checks_move = departures.clone().any(|(gone, at)| {
            now < *at + MOVE_CHECKED_WITHIN && self.boots.values().any(|it| it.is_same_member(gone))
        });
        checks_move
            || self.paths.contains_key(&(from, addr))
            || match via {
                // The gossip layer answers an invitation from an unknown address by asking for the sender's name.
                Transport::Udp => sender.inviters.contains(&to),
                // A known limit: a leaving node that lacks an heir searches for the members that have left.
                Transport::Tcp if sender.is_leaving && departures.next().is_some() => true,
                // A known limit: the search for a dead member's name reaches whoever has that member's address.
                Transport::Tcp => self.known_deaths(sender, addr).next().is_some(),
            }
    }
}
