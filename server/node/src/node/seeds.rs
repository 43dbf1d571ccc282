//! Seeds given as host or service names, which a separate thread resolves periodically.

use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use kv_config::resolve::{Addresses, Found, Lan, Resolver};
use kv_config::{Seed, SeedPlace};
use rumormill::{Node, NodeName};
use rumormill_mio::Handle;

use super::command::Command;
use super::setup::{NodeError, NodeSetup, OUT_OF_REACH};

/// Initial and maximum interval between DNS lookups.
const RESOLVE_INTERVAL: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(60));
/// Interval between lookups after a seed has departed. Until a lookup omits the address, the node keeps dialling it.
const URGENT_INTERVAL: Duration = Duration::from_secs(2);
/// Number of such lookups. They span a minute, because DNS servers commonly cache the old answer for 30 s.
const URGENT_LOOKUPS: u32 = 30;

/// Splits seeds into addresses and names.
pub(crate) fn split(seeds: &[Seed]) -> (Vec<SocketAddr>, Vec<Seed>) {
    let addresses = seeds.iter().filter_map(Seed::socket_addr).collect();
    let names = seeds.iter().filter(|seed| seed.socket_addr().is_none()).cloned().collect();
    (addresses, names)
}

/// Starts discovery on the local network, if a seed is `lan`.
pub(super) fn start_lan_discovery(
    setup: &NodeSetup,
    addr: SocketAddr,
    bound: SocketAddr,
) -> Result<Option<Lan>, NodeError> {
    let uses_lan = setup.seeds.iter().any(|seed| matches!(seed.place, SeedPlace::Lan { .. }));
    let lan = uses_lan.then(|| Lan::start(addr, bound.ip(), &setup.settings.wire.label));
    lan.transpose().map_err(|error| NodeError::Lan(error.to_string()))
}

/// Rejects `--join lan` without encryption keys: anybody on the network could then make the node join.
pub(super) fn check_lan(setup: &NodeSetup) -> Result<(), NodeError> {
    let needs_keys = |seed: &Seed| seed.place == SeedPlace::Lan { is_open: false };
    let is_open = setup.settings.wire.keyring.primary().is_none();
    if is_open && setup.seeds.iter().any(needs_keys) { Err(NodeError::OpenLan) } else { Ok(()) }
}

/// Returns whether a member at `there` can reach a node that advertises `own`.
pub(super) fn is_within_reach(own: SocketAddr, there: SocketAddr) -> bool {
    let is_loopback = |addr: SocketAddr| addr.ip().to_canonical().is_loopback();
    // Binding succeeds only for an address of this host.
    !is_loopback(own) || is_loopback(there) || UdpSocket::bind((there.ip(), 0)).is_ok()
}

/// Refuses seeds that are all addresses of other hosts, with or without a port, if the node advertises a loopback address.
pub(super) fn require_reach(own: SocketAddr, seeds: &[Seed]) -> Result<(), NodeError> {
    let addr = |seed: &Seed| match &seed.place {
        SeedPlace::AnyPort(host) => Some(SocketAddr::new(host.parse().ok()?, own.port())),
        _ => seed.socket_addr(),
    };
    let lost = seeds.iter().map(|seed| addr(seed).filter(|&seed| !is_within_reach(own, seed)));
    match lost.collect::<Option<Vec<_>>>().as_deref() {
        Some(&[seed, ..]) => Err(NodeError::OutOfReach { own, seed }),
        _ => Ok(()),
    }
}

/// Returns the seeds that can reach the node, and logs the rest.
pub(super) fn within_reach(own: SocketAddr, mut seeds: Vec<SocketAddr>) -> Vec<SocketAddr> {
    for seed in seeds.extract_if(.., |seed| !is_within_reach(own, *seed)) {
        tracing::warn!(%seed, %own, "not joined: {OUT_OF_REACH}");
    }
    seeds
}

/// Removes the resolved addresses from which the node cannot be reached.
pub(super) fn remove_unreachable(own: SocketAddr, names: &mut [Addresses]) {
    for list in names.iter_mut().flat_map(|name| [&mut name.first, &mut name.otherwise]) {
        for seed in list.extract_if(.., |seed| !is_within_reach(own, *seed)) {
            tracing::warn!(%seed, %own, "not joined: {OUT_OF_REACH}");
        }
    }
}

/// Current addresses of the seeds that were given as names.
#[derive(Debug, Default)]
pub(crate) struct SeedNames {
    names: Vec<SeedName>,
    /// Number of lookups that the resolver's thread has yet to make at the [`URGENT_INTERVAL`].
    urgent_lookups: Arc<AtomicU32>,
}

#[derive(Debug, Default)]
struct SeedName {
    addresses: Addresses,
    /// Address that answered last. Needed because the member there may advertise a different address.
    answered: Option<SocketAddr>,
}

/// Changes to the node's seeds after a lookup.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct JoinPlan {
    pub(crate) join: Vec<SocketAddr>,
    /// Addresses to try once. Afterwards the node's healer retries them by itself.
    pub(crate) try_once: Vec<SocketAddr>,
    pub(crate) forget: Vec<SocketAddr>,
}

impl SeedNames {
    /// Updates the addresses of the names. All addresses of a name are joined until one belongs to a member. Addresses
    /// that appear later are tried too, because they may belong to a separate cluster. `is_known` returns whether a
    /// live member has an address; `is_alone` means that there is no other live member.
    pub(crate) fn on_resolved(
        &mut self,
        names: Vec<Addresses>,
        is_known: impl Fn(SocketAddr) -> bool,
        is_alone: bool,
    ) -> JoinPlan {
        self.names.resize_with(names.len(), SeedName::default);
        let mut plan = JoinPlan::default();
        for (name, addresses) in self.names.iter_mut().zip(names) {
            let mut new = addresses.first.clone();
            new.retain(|&addr| !name.addresses.include(addr) && !is_known(addr));
            let was_tried = !name.addresses.first.is_empty();
            // A name that failed to resolve keeps its previous addresses.
            if !addresses.first.is_empty() {
                plan.forget.extend(name.addresses.all().filter(|&addr| !addresses.include(addr)));
                name.addresses = addresses;
            }
            let answered = name.answered.filter(|&addr| name.addresses.include(addr));
            name.answered = answered.filter(|_| !is_alone);
            if name.answered.is_some() || name.addresses.all().any(&is_known) {
                plan.forget.extend(name.addresses.all());
                plan.try_once.extend(new);
                continue;
            }
            plan.join.extend(&name.addresses.first);
            if was_tried {
                plan.join.extend(&name.addresses.otherwise);
            }
        }
        plan.forget.retain(|addr| !plan.join.contains(addr));
        plan.try_once.retain(|addr| !plan.join.contains(addr));
        plan
    }

    /// Speeds up the lookups if a member that has left or died was a seed. Its address is probably about to leave the
    /// name, and a node of another cluster may get that address next.
    pub(crate) fn on_departure(&self, node: &Node, member: &NodeName) {
        if node.member(member.as_bytes()).is_some_and(|member| self.contains(member.addr)) {
            self.urgent_lookups.store(URGENT_LOOKUPS, Ordering::Relaxed);
        }
    }

    /// Returns whether any name resolves to `addr`.
    pub(crate) fn contains(&self, addr: SocketAddr) -> bool {
        self.names.iter().any(|name| name.addresses.include(addr))
    }

    /// Records that a seed has answered. Returns the other addresses of its name, which need no further attempts.
    pub(crate) fn on_answered(&mut self, seed: SocketAddr) -> Vec<SocketAddr> {
        let mut others = Vec::new();
        for name in self.names.iter_mut().filter(|name| name.addresses.include(seed)) {
            name.answered = Some(seed);
            others.extend(name.addresses.all().filter(|&addr| addr != seed));
        }
        others
    }
}

/// Resolves names on a dedicated thread and sends the addresses to the event loop. Repeats indefinitely, because
/// addresses may change. The event loop must pass the addresses to the returned list.
pub(crate) fn spawn_resolver(
    names: Vec<Seed>,
    resolver: Resolver,
    handle: Handle<Command>,
) -> SeedNames {
    let seed_names = SeedNames::default();
    if names.is_empty() {
        return seed_names;
    }
    let urgent = Arc::clone(&seed_names.urgent_lookups);
    let resolve = move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        match runtime {
            Ok(runtime) => runtime.block_on(keep_resolving(&names, &resolver, &handle, &urgent)),
            Err(error) => tracing::error!(%error, "names among the seeds cannot be resolved"),
        }
    };
    if let Err(error) = std::thread::Builder::new().name("resolver".to_owned()).spawn(resolve) {
        tracing::error!(%error, "names among the seeds cannot be resolved");
    }
    seed_names
}

async fn keep_resolving(
    names: &[Seed],
    resolver: &Resolver,
    handle: &Handle<Command>,
    urgent_lookups: &AtomicU32,
) {
    let (mut pause, longest) = RESOLVE_INTERVAL;
    while send_addresses(handle, addresses_of(names, resolver).await) {
        let mut remaining = pause;
        while !remaining.is_zero() {
            tokio::time::sleep(remaining.min(URGENT_INTERVAL)).await;
            remaining = remaining.saturating_sub(URGENT_INTERVAL);
            // Only this thread lowers the count, so the count cannot underflow.
            if urgent_lookups.load(Ordering::Relaxed) > 0 {
                urgent_lookups.fetch_sub(1, Ordering::Relaxed);
                break;
            }
        }
        pause = (2 * pause).min(longest);
    }
}

/// Returns the addresses of each name; none for a name that failed to resolve.
async fn addresses_of(names: &[Seed], resolver: &Resolver) -> Vec<Addresses> {
    let found = resolver.resolve_all(names, Duration::MAX).await.into_iter().zip(names);
    let or_warn = |(found, name): (Found, &Seed)| {
        let found = found.inspect_err(|error| {
            tracing::warn!(seed = %name, %error, "a seed's name was not resolved");
        });
        found.unwrap_or_default()
    };
    found.map(or_warn).collect()
}

/// Sends addresses to the event loop. Returns `false` once the loop has stopped.
fn send_addresses(handle: &Handle<Command>, addresses: Vec<Addresses>) -> bool {
    let sent = handle.send(Command::SeedsResolved(addresses));
    !matches!(sent, Err(rumormill_mio::HandleError::Stopped(_)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addr(port: u16) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], port))
    }

    fn name(ports: &[u16]) -> Addresses {
        let first = ports.iter().copied().map(addr).collect();
        Addresses { first, otherwise: Vec::new() }
    }

    #[test]
    fn a_name_is_joined_until_one_of_its_addresses_is_known() {
        let mut names = SeedNames::default();
        let both = || vec![name(&[1, 2]), name(&[3])];
        let plan = names.on_resolved(both(), |_| false, true);
        assert_eq!((plan.join, plan.forget), (vec![addr(1), addr(2), addr(3)], vec![]));
        let plan = names.on_resolved(both(), |known| known == addr(2), false);
        assert_eq!((plan.join, plan.forget), (vec![addr(3)], vec![addr(1), addr(2)]));
        // The member is gone again.
        let plan = names.on_resolved(both(), |_| false, false);
        assert_eq!(plan.join, [addr(1), addr(2), addr(3)]);
    }

    #[test]
    fn an_address_that_a_known_name_gets_later_is_tried_once() {
        let mut names = SeedNames::default();
        let is_known = |addr: SocketAddr| addr.port() <= 2;
        assert_eq!(names.on_resolved(vec![name(&[1])], is_known, false).try_once, []);
        let all = || vec![name(&[1, 2, 3])];
        let plan = names.on_resolved(all(), is_known, false);
        assert_eq!((plan.join, plan.try_once), (vec![], vec![addr(3)]));
        assert_eq!(names.on_resolved(all(), is_known, false).try_once, []);
    }

    #[test]
    fn another_port_is_tried_when_nobody_has_answered_at_the_first() {
        let host = || vec![Addresses { first: vec![addr(8)], otherwise: vec![addr(7)] }];
        let mut names = SeedNames::default();
        assert_eq!(names.on_resolved(host(), |_| false, true).join, [addr(8)]);
        assert_eq!(names.on_resolved(host(), |_| false, true).join, [addr(8), addr(7)]);
        assert_eq!(names.on_answered(addr(7)), [addr(8)]);
        let mut names = SeedNames::default();
        names.on_resolved(host(), |_| false, true);
        assert_eq!(names.on_answered(addr(8)), [addr(7)]);
        let plan = names.on_resolved(host(), |known| known == addr(8), false);
        assert_eq!((plan.join, plan.try_once), (vec![], vec![]), "another cluster may be there");
    }

    #[test]
    fn an_answer_suffices_even_if_the_member_advertises_another_address() {
        let mut names = SeedNames::default();
        let both = || vec![name(&[1, 2])];
        names.on_resolved(both(), |_| false, true);
        assert_eq!(names.on_answered(addr(1)), [addr(2)]);
        assert_eq!(names.on_answered(addr(9)), []);
        assert_eq!(names.on_resolved(both(), |_| false, false).join, []);
        // With no member left, the name is joined again.
        assert_eq!(names.on_resolved(both(), |_| false, true).join, [addr(1), addr(2)]);
    }

    #[test]
    fn a_name_that_moves_leaves_its_old_addresses() {
        let mut names = SeedNames::default();
        names.on_resolved(vec![name(&[1, 2])], |_| false, true);
        let plan = names.on_resolved(vec![name(&[2, 3])], |_| false, true);
        assert_eq!((plan.join, plan.forget), (vec![addr(2), addr(3)], vec![addr(1)]));
        let plan = names.on_resolved(vec![name(&[])], |_| false, true);
        assert_eq!((plan.join, plan.forget), (vec![addr(2), addr(3)], vec![]));
    }

    #[test]
    fn a_node_advertising_loopback_does_not_join_other_hosts() {
        let [here, there]: [SocketAddr; 2] = [addr(1), "192.0.2.1:1".parse().unwrap()];
        assert_eq!(within_reach(here, vec![there, addr(2)]), [addr(2)]);
        assert_eq!(within_reach(there, vec![there, addr(2)]), [there, addr(2)]);
        let mut names = [name(&[1]), Addresses { first: vec![there], otherwise: vec![addr(2)] }];
        remove_unreachable(here, &mut names);
        assert_eq!(names, [name(&[1]), Addresses { first: vec![], otherwise: vec![addr(2)] }]);
    }

    #[test]
    fn addresses_need_no_resolving() {
        let seeds: Vec<Seed> = ["127.0.0.1:1", "seed.example.org:2", "[::1]:3", "_a._udp.b"]
            .map(|seed| seed.parse().unwrap())
            .into();
        let (addresses, names) = split(&seeds);
        assert_eq!(addresses.len(), 2);
        assert_eq!(names, [seeds[1].clone(), seeds[3].clone()]);
    }
}
