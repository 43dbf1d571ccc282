//! The seeds for which a new store waits before it founds a cluster.
//!
//! Any seed may be the only node with the cluster's keys. So a seed has answered only when its store has reported, or when
//! it has accepted a join and has no store. A seed that refuses the gossip key or the label has not answered, nor has one that
//! is still listed as a dead node.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use kv_config::resolve::is_outage;
use kv_config::{Seed, SeedPlace};
use kv_status::member_role::may_be_node;
use kv_store::Replica;
use rumormill::{Instant, MemberState, Node};
use rumormill_net::{Addresses, HostName, SeedNames};

use super::seed_answers::without_default_port;

/// Minimum time between two early retries of the awaited seeds.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// A seed that has not answered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct AwaitedSeed {
    /// The seed as `--join` gives it, without the default port.
    pub(super) text: String,
    /// The addresses of the seed that have not answered. The list is empty if the seed's name has not resolved.
    pub(super) addrs: Vec<SocketAddr>,
    /// Whether the seed is a name that also lists hosts which have answered.
    pub(super) is_partly_answered: bool,
}

#[derive(Debug, Default)]
pub(super) struct SeedWait {
    awaited: Vec<AwaitedSeed>,
    /// The addresses that have accepted a join since the last update.
    reached: BTreeSet<SocketAddr>,
    /// The addresses of seeds that have answered, or that the operator has declared gone.
    settled: BTreeSet<SocketAddr>,
    /// The texts of the seeds that the operator has declared gone.
    forgotten: BTreeSet<String>,
    /// Whether a member has appeared or a lookup has ended since the last retry.
    has_news: bool,
    retry_at: Instant,
}

impl SeedWait {
    pub(super) fn awaited(&self) -> &[AwaitedSeed] {
        &self.awaited
    }

    /// Records that an address has accepted a join.
    pub(super) fn on_reached(&mut self, seed: SocketAddr) {
        self.reached.insert(seed);
    }

    /// Records that a member has appeared, or that a lookup has ended. Either may mean that a seed is up now.
    pub(super) const fn on_news(&mut self) {
        self.has_news = true;
    }

    /// Stops waiting for the seeds with this text, or for this address of a seed. Returns whether any was awaited.
    pub(super) fn forget(&mut self, text: &str, addr: Option<SocketAddr>) -> bool {
        let text = without_default_port(text);
        let mut was_awaited = false;
        for seed in &self.awaited {
            if seed.text == text {
                self.forgotten.insert(seed.text.clone());
                was_awaited = true;
            }
            for &it in &seed.addrs {
                if Some(it) == addr || without_default_port(&it.to_string()) == text {
                    self.settled.insert(it);
                    was_awaited = true;
                }
            }
        }
        was_awaited
    }

    /// Works out which seeds are still awaited. `addrs` are the seeds that were given as addresses.
    pub(super) fn update(
        &mut self,
        node: &Node,
        replica: &Replica,
        addrs: &[SocketAddr],
        names: &SeedNames,
    ) {
        let is_seed = |addr: &SocketAddr| addrs.contains(addr) || names.contains(*addr);
        let stores = replica.reported_completeness();
        let stores = stores.filter_map(|(name, it)| Some((node.member(name)?.addr, it.is_some())));
        for (addr, has_reported) in stores.filter(|(addr, _)| is_seed(addr)) {
            // A node can fail between its answer to the join and the report of its store.
            self.reached.remove(&addr);
            self.settled.extend(has_reported.then_some(addr));
        }
        // A node that we list as dead answers a join before it refutes its death, and only then reports its store.
        // Its answer is not kept, or a seed that has died again would pass for one without a store once its record has gone.
        let reached = core::mem::take(&mut self.reached);
        self.settled.extend(reached.into_iter().filter(|&addr| !has_dead_node(node, addr)));
        self.settled.retain(is_seed);

        let own = node.local().addr;
        let fixed = addrs.iter().map(|&addr| (addr.to_string(), Addresses::from(vec![addr])));
        let named = names.hosts().map(|host| (host.text().to_owned(), host.addresses().clone()));
        // A deployment may name a cell that does not exist. So a name without an address counts only while its first
        // lookup runs, or if the node has no address of any seed.
        // The node's own address may come from `/etc/hosts`, so it counts only while DNS answers.
        let is_dns_down = names.hosts().filter_map(HostName::error).any(is_outage);
        let counts =
            |addr: &SocketAddr| !(is_own_host_name(own, *addr) || is_dns_down && *addr == own);
        let has_address = addrs.iter().any(counts)
            || names.hosts().any(|host| is_lan(host) || host.addresses().first.iter().any(counts));
        let is_pending =
            |text: &str| names.hosts().any(|it| it.text() == text && it.error().is_none());
        let awaited = fixed.chain(named).filter_map(|(text, found)| {
            let addrs = self.silent_addrs(own, &found);
            let is_unresolved = found.first.is_empty() && (!has_address || is_pending(&text));
            let text = without_default_port(&text).to_owned();
            let is_awaited =
                (is_unresolved || !addrs.is_empty()) && !self.forgotten.contains(&text);
            let is_partly_answered = addrs.len() < found.first.len();
            is_awaited.then_some(AwaitedSeed { text, addrs, is_partly_answered })
        });
        self.awaited = awaited.collect();
        self.awaited.dedup();
    }

    /// Returns the addresses of one seed that must still answer.
    fn silent_addrs(&self, own: SocketAddr, found: &Addresses) -> Vec<SocketAddr> {
        let has_answered = |addr: SocketAddr| {
            // A seed without a port may run at either of the usual ports.
            let mut ports = found.otherwise.iter().filter(|it| it.ip() == addr.ip()).chain([&addr]);
            addr == own || is_own_host_name(own, addr) || ports.any(|it| self.settled.contains(it))
        };
        // A name may list each host with IPv4 and IPv6, although the nodes listen on only one of the two.
        let is_covered = |is_ipv4: bool| {
            let mut family = found.first.iter().filter(|it| it.is_ipv4() == is_ipv4).peekable();
            family.peek().is_some() && family.all(|&addr| has_answered(addr))
        };
        if is_covered(true) || is_covered(false) {
            return Vec::new();
        }
        found.first.iter().copied().filter(|&addr| !has_answered(addr)).collect()
    }

    /// Returns the awaited addresses that the caller must join again now, whatever their backoff says.
    ///
    /// A seed that starts late joins this node by itself. But only an answer at the seed's own address identifies that seed
    /// if it is a server, or if it advertises another address.
    pub(super) fn take_due_retries(&mut self, now: Instant, node: &Node) -> Vec<SocketAddr> {
        if node.live_members() == 1 || now < self.retry_at || !core::mem::take(&mut self.has_news) {
            return Vec::new();
        }
        self.retry_at = now + RETRY_INTERVAL;
        self.awaited.iter().flat_map(|seed| &seed.addrs).copied().collect()
    }
}

/// Returns whether a dead node has this address, and no live member has taken the address since.
fn has_dead_node(node: &Node, addr: SocketAddr) -> bool {
    node.members_at(addr).live().next().is_none()
        && node.members_at(addr).any(|it| it.state == MemberState::Dead && may_be_node(it.meta))
}

/// Returns whether an address comes from the entry by which Debian maps a host's own name to loopback. The node need not
/// listen there.
const fn is_own_host_name(own: SocketAddr, addr: SocketAddr) -> bool {
    addr.ip().is_loopback() && !own.ip().is_loopback() && addr.port() == own.port()
}

/// Returns whether a seed is a search of the local network. Such a seed counts as resolved even if it has found nobody,
/// because it cannot find the node itself, and the first node would otherwise never start.
fn is_lan(host: &HostName) -> bool {
    host.text().parse().is_ok_and(|seed: Seed| matches!(seed.place, SeedPlace::Lan { .. }))
}

#[cfg(test)]
mod tests {
    use kv_store::{Limits, Origin, Store};
    use rumormill::{BootEpoch, Config, Identity, Incarnation, NodeName, Params};

    use super::*;

    /// Returns the seeds for which a lone node at 10.0.0.1:7946 waits. Each name comes with its addresses, and the
    /// operator forgets the texts in `forgotten`.
    fn awaited(names: &[(&str, &[&str])], reached: &[&str], forgotten: &[&str]) -> Vec<String> {
        let (name, addr) = (NodeName::new("a").unwrap(), "10.0.0.1:7946".parse().unwrap());
        let identity =
            Identity { name, addr, incarnation: Incarnation(1), boot_epoch: BootEpoch(1) };
        let params = Params::try_from(Config::memberlist()).unwrap();
        let node = Node::new(Instant::ZERO, identity, params, [7; 32]);
        let origin = Origin { name: b"a"[..].into(), generation: 1 };
        let replica = Replica::new(Store::new(origin, Limits::default(), [7; 16]), [7; 16]);
        let mut seeds = SeedNames::default();
        seeds.replace(names.iter().map(|&(text, addrs)| {
            let addrs: Vec<SocketAddr> = addrs.iter().map(|it| it.parse().unwrap()).collect();
            let error = if text == "outage" {
                "Temporary failure in name resolution"
            } else {
                "no such name"
            };
            let answer = if addrs.is_empty() { Err(error.to_owned()) } else { Ok(addrs) };
            HostName::new(text.to_owned(), move || answer.clone().map(Addresses::from))
        }));
        seeds.poll(&node, Instant::ZERO, &|lookup| lookup());
        let mut wait = SeedWait::default();
        reached.iter().for_each(|addr| wait.on_reached(addr.parse().unwrap()));
        wait.update(&node, &replica, &[], &seeds);
        assert!(forgotten.iter().all(|text| wait.forget(text, None)) && !wait.forget("typo", None));
        wait.update(&node, &replica, &[], &seeds);
        wait.awaited().iter().map(|seed| seed.text.clone()).collect()
    }

    #[test]
    fn an_unresolved_name_is_awaited_only_if_no_seed_resolves() {
        assert_eq!(awaited(&[("nodes", &[]), ("cell", &[])], &[], &[]), ["nodes", "cell"]);
        assert!(awaited(&[("nodes", &["10.0.0.1:7946"]), ("cell", &[])], &[], &[]).is_empty());
        assert_eq!(awaited(&[("own-host", &["127.0.1.1:7946"]), ("b", &[])], &[], &[]), ["b"]);
        assert_eq!(
            awaited(&[("own-host", &["10.0.0.1:7946"]), ("outage", &[])], &[], &[]),
            ["outage"]
        );
        assert!(awaited(&[("lan", &[])], &[], &[]).is_empty());
        assert!(awaited(&[("nodes:7946", &[])], &[], &["nodes"]).is_empty());
    }

    #[test]
    fn every_host_of_a_name_must_answer_at_one_of_its_addresses() {
        let hosts: &[&str] = &["10.0.0.1:7946", "10.0.0.2:7946", "10.0.0.3:7946", "[fd00::2]:7946"];
        let names = [("nodes", hosts)];
        assert_eq!(awaited(&names, &["10.0.0.2:7946"], &[]), ["nodes"]);
        assert!(awaited(&names, &["10.0.0.2:7946", "10.0.0.3:7946"], &[]).is_empty());
        assert!(awaited(&names, &["10.0.0.2:7946"], &["10.0.0.3"]).is_empty());
        assert!(awaited(&[("own-host", &["127.0.1.1:7946"])], &[], &[]).is_empty());
    }
}
