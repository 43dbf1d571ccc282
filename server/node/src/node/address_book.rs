//! The members that a node saves by name, so that it finds them again after a restart.
//!
//! Suppose that A, B and C lose their power, and boot a minute before their switch. Their first attempts to join fail, and
//! the gossip layer heals only the partitions that it has seen begin. So A keeps looking for B and C until it has met them
//! once, or until all of its seeds have answered. From then on the gossip layer is responsible for them.
//!
//! B's address may have gone to another cluster, and so may B's name, which is that address by default. So A does not
//! join B, but sends it an *invitation*. B joins A only if B remembers A's name at A's address. The address book keeps
//! a node that has left, so that its invitation is accepted, but does not invite that node. Any member is dropped after
//! a day of running time without it.
//!
//! ```text
//! address book:  version | number of seeds | seed as text... | own address as text
//!                | (name | address as text | kind | seconds until the entry expires)...
//! ```

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use kv_config::names;
use kv_status::member_role::{CELL, is_node};
use rumormill::codec::{Malformed, Reader, Write as _};
use rumormill::{Instant, Member, MemberState, Node, NodeName};

use super::host::Host;
use super::name_conflicts::{decode_report, encode_report};
use crate::channels::INVITATIONS;

const VERSION: u8 = 2;
/// The format of release 0.1.7, which has neither the seeds nor the node's own address.
const VERSION_WITHOUT_SEEDS: u8 = 1;
/// Running time after which an absent member is dropped. The gossip layer gives up on a dead member after the same time.
const KEPT_FOR: Duration = Duration::from_secs(24 * 3_600);
/// Maximum number of members. Beyond it, those that have been absent for longest are dropped.
const MEMBERS_MAX: usize = 64;
/// Number of live nodes that are saved on each side of this node in the order of names, and number of saved servers.
const NEIGHBORS: usize = 12;
/// Minimum time between two accepted invitations, each of which opens a connection.
const ACCEPT_INTERVAL: Duration = Duration::from_millis(100);
/// Interval between the searches of a small cluster. The first search waits too, because the plain joins usually succeed.
const SEARCH_INTERVAL: Duration = Duration::from_secs(3);
/// Number of members that each search contacts, and size of the cluster above which the interval grows.
const SEARCH_WIDTH: usize = 3;
/// Interval at which the remaining times of absent members are saved.
const REFRESH_INTERVAL: Duration = Duration::from_secs(600);

#[derive(Debug, Default)]
pub(super) struct AddressBook {
    entries: BTreeMap<NodeName, AddressBookEntry>,
    /// The setting `--join` under which the members were met. It is `None` if the saved address book does not say.
    seeds: Option<BTreeSet<String>>,
    /// The address at which the members know this node. It is `None` if the saved address book does not say.
    own_addr: Option<SocketAddr>,
    /// That address, if a late network may be the reason for another one, and the node has not returned to it yet.
    late_addr: Option<SocketAddr>,
    /// The encoding that the disk has.
    saved: Bytes,
    /// Version of the member list at the last update. `None` forces an update.
    members_version: Option<u64>,
    refresh_at: Instant,
    searched_at: Instant,
    accept_at: Instant,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum EntryKind {
    Node = 0,
    Server = 1,
    /// A member that has left.
    Departed = 2,
}

#[derive(Clone, Copy, Debug)]
struct AddressBookEntry {
    addr: SocketAddr,
    kind: EntryKind,
    /// The end of the entry, or `None` while the member is live.
    expires_at: Option<Instant>,
    /// Time of the last search for the member, or `None` once the member has been live in this run.
    sought_at: Option<Instant>,
}

impl AddressBookEntry {
    fn is_unmet(&self) -> bool {
        self.sought_at.is_some() && self.kind != EntryKind::Departed
    }
}

impl AddressBook {
    /// Reads the address book of the last run. `saved` is empty if there is none.
    pub(super) fn restore(now: Instant, saved: Bytes) -> Self {
        let address_book = decode(now, &saved).unwrap_or_else(|error| {
            // The keys matter more than the address book, and the seeds or the other members may still lead to the cluster.
            tracing::warn!(%error, "the saved members cannot be read: run `kv-demo join` if the node stays alone");
            Self::default()
        });
        Self { saved, searched_at: now, ..address_book }
    }

    /// Records the setting `--join` of this run, and drops the saved servers if it names wholly different seeds.
    ///
    /// The operator has then pointed the node at another cell. Servers admit every node, so a search would merge the two.
    pub(super) fn set_seeds(&mut self, seeds: BTreeSet<String>) {
        if !seeds.is_empty()
            && self
                .seeds
                .as_ref()
                .is_some_and(|saved| !saved.is_empty() && saved.is_disjoint(&seeds))
        {
            let before = self.entries.len();
            self.entries.retain(|_, entry| entry.kind != EntryKind::Server);
            if self.entries.len() < before {
                tracing::info!(
                    "--join has changed, so the node forgets the servers of its last run"
                );
            }
        }
        self.seeds = Some(seeds);
    }

    /// Returns whether the node has an address that no member knows. The clone of a disk looks the same.
    fn has_moved(&self, node: &Node) -> bool {
        self.own_addr.is_some_and(|known| known != node.local().addr)
    }

    /// Handles a start at another address than the saved one.
    pub(super) fn on_start(&mut self, node: &mut Node, now: Instant, host: &dyn Host) {
        // If the host still has the saved address, the seeds have chosen another one. Without seeds, a route may be late.
        let has_seeds = self.seeds.as_ref().is_some_and(|seeds| !seeds.is_empty());
        self.late_addr = self.own_addr.filter(|&addr| !has_seeds || !host.may_advertise(addr));
        // A node that has moved does not search for its servers later, so it tries each of them now.
        for (name, entry) in &self.entries {
            if entry.kind == EntryKind::Server && self.has_moved(node) {
                node.seek_member(now, name, entry.addr);
            }
        }
    }

    /// Iterates over the members of the last run that have not left, and that the node has not met in this run.
    pub(super) fn unmet(&self) -> impl Iterator<Item = &NodeName> {
        self.entries.iter().filter(|(_, entry)| entry.is_unmet()).map(|(name, _)| name)
    }

    /// Iterates over the [unmet](Self::unmet) members that are nodes.
    pub(super) fn unmet_nodes(&self) -> impl Iterator<Item = &NodeName> {
        self.unmet().filter(|&name| self.entries[name].kind == EntryKind::Node)
    }

    /// Iterates over the addresses of the [unmet](Self::unmet) members.
    pub(super) fn unmet_addrs(&self) -> impl Iterator<Item = SocketAddr> {
        self.entries.values().filter(|entry| entry.is_unmet()).map(|entry| entry.addr)
    }

    /// Drops an absent member. Returns the member's address, if the address book had such a member.
    pub(super) fn forget(&mut self, name: &str) -> Option<SocketAddr> {
        self.members_version = None;
        let dropped = self.entries.extract_if(.., |known, entry| {
            entry.expires_at.is_some() && names::is_called(known, name)
        });
        dropped.last().map(|(_, entry)| entry.addr)
    }

    /// Reads the member list. Returns the encoded address book if the caller must save it.
    pub(super) fn update(&mut self, node: &Node, now: Instant) -> Option<Bytes> {
        let version = node.members_version();
        if self.members_version.replace(version) == Some(version) && now < self.refresh_at {
            return None;
        }
        self.refresh_at = now + REFRESH_INTERVAL;
        if self.own_addr.is_none() || node.live_members() > 1 {
            self.own_addr = Some(node.local().addr);
        }
        // Live members are dropped here, and are added again below with their present addresses.
        self.entries.retain(|name, entry| {
            let state = node.member(name.as_bytes()).map(|member| member.state);
            if state == Some(MemberState::Left) {
                entry.kind = EntryKind::Departed;
            }
            let is_absent = state.is_none_or(|state| !state.is_live());
            let is_replaced = node.members_at(entry.addr).live().next().is_some();
            is_absent && !is_replaced && now < *entry.expires_at.get_or_insert(now + KEPT_FOR)
        });
        let servers = node
            .members()
            .live()
            .filter(is_server)
            .take(NEIGHBORS)
            .map(|it| (it, EntryKind::Server));
        for (member, kind) in
            neighbors(node).into_iter().map(|it| (it, EntryKind::Node)).chain(servers)
        {
            let entry =
                AddressBookEntry { addr: member.addr, kind, expires_at: None, sought_at: None };
            self.entries.insert(member.name.clone(), entry);
        }
        while self.entries.len() > MEMBERS_MAX {
            let absent = self.entries.iter().filter_map(|(name, it)| Some((it.expires_at?, name)));
            let oldest =
                absent.min().expect("the live members alone are below the limit").1.clone();
            self.entries.remove(&oldest);
        }
        let encoded = self.encode(now);
        (core::mem::replace(&mut self.saved, encoded.clone()) != encoded).then_some(encoded)
    }

    /// Contacts some members of the last run that the node has not met yet, if a search is due.
    pub(super) fn search(
        &mut self,
        node: &mut Node,
        now: Instant,
        host: &dyn Host,
        have_seeds_answered: bool,
    ) {
        // All nodes of a restarted cluster miss the same members, so each node of a large cluster searches more rarely.
        let factor = u32::try_from(node.live_members().div_ceil(SEARCH_WIDTH)).unwrap_or(u32::MAX);
        if now < self.searched_at + SEARCH_INTERVAL * factor {
            return;
        }
        self.searched_at = now;
        // The node has not really moved if it had to guess before its network was up.
        if self.has_moved(node)
            && node.live_members() == 1
            && self.unmet().next().is_some()
            && let Some(addr) = self.late_addr.take_if(|addr| host.may_advertise(*addr))
        {
            tracing::info!(%addr, "advertising the address at which the saved members know this node");
            node.set_addr(now, addr);
        }
        let has_moved = self.has_moved(node);
        let is_wanted = |entry: &AddressBookEntry| match entry.kind {
            // The missing nodes will find the cluster through the same seeds. Further invitations would only alarm
            // whoever has got their addresses.
            EntryKind::Node => !have_seeds_answered,
            // A server would admit the clone of a disk.
            EntryKind::Server if has_moved => false,
            // Servers keep no address book of nodes, so only the name protects this search. One server leads to all others.
            EntryKind::Server => !node.members().live().any(|member| is_server(&member)),
            EntryKind::Departed => false,
        };
        let mut unmet: Vec<_> = self
            .entries
            .iter_mut()
            .filter(|(_, it)| it.sought_at.is_some() && is_wanted(it))
            .collect();
        unmet.sort_by_key(|(_, entry)| (entry.sought_at, Reverse(entry.expires_at)));
        for (name, entry) in unmet.into_iter().take(SEARCH_WIDTH) {
            entry.sought_at = Some(now);
            if entry.kind == EntryKind::Server {
                node.seek_member(now, name, entry.addr);
            } else {
                let invitation = encode_report(node.local().name, node.local().addr);
                let sent = node.send_to_addr(now, entry.addr, INVITATIONS, &invitation);
                debug_assert!(sent.is_ok(), "a name and an address fit into every datagram");
            }
        }
    }

    /// Joins the sender of an invitation, if this node remembers that sender at that address, and does not list it as live.
    pub(super) fn on_invitation(&mut self, node: &mut Node, now: Instant, invitation: &[u8]) {
        let Some((name, addr)) = decode_report(invitation) else { return };
        // The name alone proves nothing, because another cluster or the clone of a disk may use the same names.
        let is_missed = match node.member(name.as_bytes()) {
            Some(member) => !member.state.is_live() && member.addr == addr,
            // The invitation is meant for an earlier user of this node's new address.
            None if self.has_moved(node) => false,
            None => self.entries.get(&name).is_some_and(|entry| entry.addr == addr),
        };
        if is_missed && self.accept_at <= now {
            self.accept_at = now + ACCEPT_INTERVAL;
            node.seek_member(now, &name, addr);
        }
    }

    fn encode(&self, now: Instant) -> Bytes {
        let mut out = vec![VERSION];
        out.put_u64(self.seeds.as_ref().map_or(0, BTreeSet::len) as u64);
        for seed in self.seeds.iter().flatten() {
            out.put_bytes(seed.as_bytes());
        }
        out.put_bytes(self.own_addr.map(|addr| addr.to_string()).unwrap_or_default().as_bytes());
        for (name, entry) in &self.entries {
            out.put_bytes(name.as_bytes());
            out.put_bytes(entry.addr.to_string().as_bytes());
            out.push(entry.kind as u8);
            out.put_u64(entry.expires_at.map_or(KEPT_FOR, |at| at.saturating_since(now)).as_secs());
        }
        out.into()
    }
}

fn is_server(member: &Member<'_>) -> bool {
    member.tag(CELL).is_some()
}

/// Returns the live nodes next to this node in the ring of names. Even in a large cluster, the saved nodes then
/// save this node too, and so accept its invitations.
fn neighbors(node: &Node) -> Vec<Member<'_>> {
    let own = node.local().name;
    let mut ring: Vec<_> =
        node.members().live().filter(|it| it.name != own && is_node(it)).collect();
    ring.sort_unstable_by_key(|member| (member.name < own, member.name));
    if ring.len() > 2 * NEIGHBORS {
        ring.drain(NEIGHBORS..ring.len() - NEIGHBORS);
    }
    ring
}

fn decode(now: Instant, saved: &[u8]) -> Result<AddressBook, Malformed> {
    if saved.is_empty() {
        return Ok(AddressBook::default());
    }
    let mut reader = Reader::new(saved);
    let (seeds, own_addr) = match reader.u8("version")? {
        VERSION_WITHOUT_SEEDS => (None, None),
        VERSION => {
            let mut seeds = BTreeSet::new();
            for _ in 0..reader.u64("number of seeds")? {
                seeds.insert(reader.text(usize::MAX, "seed")?.to_owned());
            }
            (Some(seeds), reader.text(usize::MAX, "own address")?.parse().ok())
        }
        _ => return Err(Malformed("version")),
    };
    let mut entries = BTreeMap::new();
    while !reader.is_empty() {
        let name =
            NodeName::new(reader.bytes(usize::MAX, "name")?).map_err(|_| Malformed("name"))?;
        let addr = reader.text(usize::MAX, "address")?.parse().map_err(|_| Malformed("address"))?;
        let kinds = [EntryKind::Node, EntryKind::Server, EntryKind::Departed];
        let kind = *kinds.get(usize::from(reader.u8("kind")?)).ok_or(Malformed("kind"))?;
        let remaining = Duration::from_secs(reader.u64("expiry")?).min(KEPT_FOR);
        entries.insert(
            name,
            AddressBookEntry {
                addr,
                kind,
                expires_at: Some(now + remaining),
                sought_at: Some(now),
            },
        );
    }
    Ok(AddressBook { entries, seeds, own_addr, ..AddressBook::default() })
}

#[cfg(test)]
mod tests {
    use rumormill::{BootEpoch, Config, Identity, Incarnation, Params};

    use super::*;

    /// An address book with the member `b`, which expires after 1 000 s.
    const FORMAT_1: &[u8] = b"\x01\x01b\x0d10.0.0.2:7946\x00\xe8\x07";
    /// The same address book in today's format, of a node without seeds.
    const FORMAT_2: &[u8] = b"\x02\x00\x0d10.0.0.1:7946\x01b\x0d10.0.0.2:7946\x00\xe8\x07";
    const EMPTY: &[u8] = b"\x02\x00\x0d10.0.0.1:7946";

    /// Runs a lone node for some seconds, and returns the address book that it has saved.
    fn run_alone(mut address_book: AddressBook, seconds: u64) -> Bytes {
        let identity = Identity {
            name: NodeName::new("a").unwrap(),
            addr: "10.0.0.1:7946".parse().unwrap(),
            incarnation: Incarnation(1),
            boot_epoch: BootEpoch(1),
        };
        let node = Node::new(
            Instant::ZERO,
            identity,
            Params::try_from(Config::memberlist()).unwrap(),
            [7; 32],
        );
        for second in 0..=seconds {
            address_book.update(&node, Instant::ZERO + Duration::from_secs(second));
        }
        address_book.saved
    }

    #[test]
    fn the_address_book_of_release_0_1_8_is_decoded_whole() {
        let address_book =
            decode(Instant::ZERO, crate::disk::tests::ADDRESS_BOOK_OF_0_1_8).unwrap();
        assert_eq!(address_book.seeds, Some(["127.0.0.1:14421".to_owned()].into()));
        assert_eq!(address_book.own_addr, "127.0.0.1:14421".parse().ok());
        let describe = |(name, entry): (&NodeName, &AddressBookEntry)| {
            let remaining = entry.expires_at.unwrap().saturating_since(Instant::ZERO);
            format!("{} {} {:?} {remaining:?}", names::text(name), entry.addr, entry.kind)
        };
        assert_eq!(
            address_book.entries.iter().map(describe).collect::<Vec<_>>(),
            [
                "beta 127.0.0.1:12561 Node 86400s",
                "server 127.0.0.1:10213 Server 86400s",
                "visitor 127.0.0.1:10544 Departed 86259s",
            ]
        );
    }

    #[test]
    fn an_absent_member_expires_by_the_running_time_of_several_starts() {
        let restart =
            |saved, seconds| run_alone(AddressBook::restore(Instant::ZERO, saved), seconds);
        assert_eq!(restart(FORMAT_1.into(), 0), FORMAT_2);
        let saved = restart(FORMAT_1.into(), 600);
        assert_eq!(saved.len(), FORMAT_2.len());
        assert_eq!(restart(saved, 600), EMPTY);
    }

    #[test]
    fn a_member_that_only_the_address_book_has_can_be_forgotten() {
        let mut address_book = AddressBook::restore(Instant::ZERO, FORMAT_1.into());
        assert!(address_book.forget("c").is_none() && address_book.forget("b").is_some());
        assert_eq!(run_alone(address_book, 0), EMPTY);
    }

    #[test]
    fn only_wholly_different_seeds_drop_the_saved_servers() {
        let restart = |saved: &Bytes, seeds: &[&str]| {
            let mut address_book = AddressBook::restore(Instant::ZERO, saved.clone());
            address_book.set_seeds(seeds.iter().map(ToString::to_string).collect());
            let names: String = address_book.unmet().map(names::text).collect();
            (names, run_alone(address_book, 0))
        };
        let with_server = [FORMAT_1, b"\x01s\x0d10.0.0.3:7946\x01\xe8\x07"].concat().into();
        let (names, saved) = restart(&with_server, &["x", "y"]);
        assert_eq!(names, "bs", "an address book without seeds counts as unchanged");
        assert_eq!(restart(&saved, &["y", "z"]).0, "bs");
        let (names, seedless) = restart(&saved, &[]);
        assert_eq!((&*names, &*restart(&seedless, &["z"]).0), ("bs", "bs"));
        let (names, saved) = restart(&saved, &["z"]);
        assert_eq!((&*names, &*restart(&saved, &["z"]).0), ("b", "b"));
    }
}
