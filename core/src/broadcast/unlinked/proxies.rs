//! Chooses the *proxies* that forward rumours (broadcasts) to *plain* members, which run memberlist or Serf.
//!
//! Each plain member is the *client* of two Rumormill members. They are chosen by rendezvous hashing: a candidate's
//! *weight* is a hash of both names, and the two highest weights win. Every member computes the same result, without
//! exchanging messages.
//!
//! It takes time to detect that a proxy has died. Suppose that A and B are the proxies of P:
//!
//! 1. If only A dies, P misses nothing, because B has forwarded every rumour. C replaces A.
//! 2. If A and B die together, P misses rumours until C and D replace them. The longer-serving of the new proxies then
//!    sends P the cached rumours from before it became a proxy. These rumours are the *backlog*.

use alloc::vec::Vec;

use smallvec::SmallVec;

use super::repeats::Repeats;
use crate::hash;
use crate::membership::member::MemberId;
use crate::membership::table::{Record, Table};
use crate::time::Instant;

/// Number of proxies per plain member.
pub(super) const PROXIES: usize = 2;

fn weight(proxy: &[u8], plain: &[u8]) -> u128 {
    let len = u8::try_from(proxy.len()).unwrap_or(u8::MAX);
    hash::agreed(&[b"proxy", &[len], proxy, plain])
}

/// A Rumormill member that forwards rumours to a plain member.
#[derive(Clone, Copy, Debug)]
struct Proxy {
    id: MemberId,
    /// Time since which the proxy has forwarded all rumours. `None` if it has forwarded everything, or has taken over
    /// the backlog.
    since: Option<Instant>,
}

/// The proxies of a member, by descending weight.
type Pair = SmallVec<Proxy, PROXIES>;

/// An obligation of this node to send `client` the cached rumours that arrived before the time `before`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Backlog {
    pub(crate) client: MemberId,
    pub(crate) before: Instant,
}

/// Proxies of each live plain member, as of the last update from the table.
#[derive(Debug, Default)]
pub(crate) struct Proxies {
    /// Sorted by member id.
    by_client: Vec<(MemberId, Pair)>,
    /// Live Rumormill members, including this node, sorted by id.
    candidates: Vec<MemberId>,
    /// The messages that this node retransmits to its clients.
    pub(crate) repeats: Repeats,
}

impl Proxies {
    /// Updates the proxies from the member table. Returns the backlogs that this node must send.
    ///
    /// The update is incremental. If both proxies of a client are still live, only new members are compared with them.
    pub(crate) fn reconcile(&mut self, table: &Table, me: MemberId, now: Instant) -> Vec<Backlog> {
        let is_ours = |id: MemberId, record: &Record| id == me || record.follows_links();
        let live = || table.iter().filter(|(_, record)| record.state.is_live());
        let is_plain = |id: MemberId, record: &Record| id != me && !record.takes_envelopes();
        // `take` ends the scan at once in the usual case, in which there is no plain member.
        let plain = live().filter(|&(id, record)| is_plain(id, record));
        let mut plain = plain.take(table.summary().plain).peekable();
        if plain.peek().is_none() {
            *self = Self::default();
            return Vec::new();
        }
        let ours = live().filter(|&(id, record)| is_ours(id, record));
        let ours: Vec<MemberId> = ours.map(|(id, _)| id).collect();
        let is_new = |id: &&MemberId| self.candidates.binary_search(id).is_err();
        let newcomers: Vec<MemberId> = ours.iter().filter(is_new).copied().collect();
        let mut backlogs = Vec::new();
        let of = plain.map(|(client, record)| {
            let before = self.previous_proxies(client);
            let whole = before
                .filter(|pair| pair.iter().all(|proxy| ours.binary_search(&proxy.id).is_ok()));
            let name = record.name.as_bytes();
            let heaviest = match whole {
                Some(pair) => {
                    let stay = pair.iter().map(|proxy| proxy.id);
                    heaviest(stay.chain(newcomers.iter().copied()), name, table)
                }
                None => heaviest(ours.iter().copied(), name, table),
            };
            let mut pair: Pair =
                heaviest.into_iter().map(|id| proxy_record(id, before, now)).collect();
            let before = assign_backlog(&mut pair, me);
            backlogs.extend(before.map(|before| Backlog { client, before }));
            (client, pair)
        });
        (self.by_client, self.candidates) = (of.collect(), ours);
        backlogs
    }

    fn previous_proxies(&self, client: MemberId) -> Option<&Pair> {
        let index = self.by_client.binary_search_by_key(&client, |&(id, _)| id).ok()?;
        Some(&self.by_client[index].1)
    }

    /// Returns the plain members for which `me` is a proxy, sorted by id.
    pub(crate) fn clients(&self, me: MemberId) -> Vec<MemberId> {
        let mine =
            self.by_client.iter().filter(|(_, pair)| pair.iter().any(|proxy| proxy.id == me));
        mine.map(|&(id, _)| id).collect()
    }

    /// Returns the number of proxies per plain member.
    pub(super) fn per_client(&self) -> usize {
        self.candidates.len().clamp(1, PROXIES)
    }

    pub(crate) fn check(&self) {
        self.repeats.check();
        assert!(
            self.by_client.is_sorted_by_key(|&(id, _)| id),
            "plain members are found by their ids"
        );
        assert!(self.candidates.is_sorted(), "and so are ours");
        for (_, pair) in &self.by_client {
            // The pair is empty after the last Rumormill member has left.
            let served = pair.is_empty() || pair.iter().any(|proxy| proxy.since.is_none());
            assert!(served, "somebody has brought each plain member everything, or is about to");
        }
    }
}

fn heaviest(
    of: impl Iterator<Item = MemberId>,
    plain: &[u8],
    table: &Table,
) -> SmallVec<MemberId, PROXIES> {
    let mut best: SmallVec<(u128, MemberId), { PROXIES + 1 }> = SmallVec::new();
    for id in of {
        let Some(record) = table.get(id) else { continue };
        let weight = weight(record.name.as_bytes(), plain);
        let index = best.partition_point(|&(other, _)| other >= weight);
        if index < PROXIES {
            best.insert(index, (weight, id));
            best.truncate(PROXIES);
        }
    }
    best.into_iter().map(|(_, id)| id).collect()
}

/// Returns the record of a proxy, given the client's previous proxies in `before`. If the client is new, `before` is
/// `None`, and the proxy owes it no backlog.
fn proxy_record(id: MemberId, before: Option<&Pair>, now: Instant) -> Proxy {
    let since = before.and_then(|pair| {
        let stayed = pair.iter().find(|proxy| proxy.id == id);
        stayed.map_or(Some(now), |proxy| proxy.since)
    });
    Proxy { id, since }
}

/// Assigns the backlog to the longest-serving proxy, if no remaining proxy has forwarded every rumour. Returns the end
/// of the backlog if that proxy is `me`.
fn assign_backlog(pair: &mut Pair, me: MemberId) -> Option<Instant> {
    if pair.iter().any(|proxy| proxy.since.is_none()) {
        return None;
    }
    let longest = pair.iter_mut().min_by_key(|proxy| proxy.since)?;
    longest.since.take().filter(|_| longest.id == me)
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::time::Duration;

    use crate::identity::BootEpoch;
    use crate::membership::member::MemberState;
    use crate::wire::tags::{Advert, CAPABILITY_ENVELOPE, CAPABILITY_LINKS};

    /// Creates a table of `size` members, which starts with the Rumormill members.
    fn mixed(size: u16, ours: u16) -> (Table, Vec<MemberId>) {
        let (mut table, _) = Table::sample(size);
        let capabilities = CAPABILITY_ENVELOPE | CAPABILITY_LINKS;
        let advert = Advert { capabilities, epoch: BootEpoch(1), zone: 0 };
        let ids: Vec<MemberId> =
            (0..ours).map(|n| table.find(alloc::format!("{n}").as_bytes()).unwrap()).collect();
        for &id in &ids {
            table.get_mut(id).unwrap().set_meta(&advert.add_to(b"").unwrap());
        }
        (table, ids)
    }

    fn at(secs: u64) -> Instant {
        Instant::ZERO + Duration::from_secs(secs)
    }

    /// The proxy state of every Rumormill member.
    struct Books {
        table: Table,
        ours: Vec<MemberId>,
        books: Vec<Proxies>,
    }

    impl Books {
        fn new(size: u16, ours: u16) -> Self {
            let (table, ours) = mixed(size, ours);
            let books = ours.iter().map(|_| Proxies::default()).collect();
            let mut new = Self { table, ours, books };
            assert!(new.look(0).is_empty(), "newcomers are owed nothing");
            new
        }

        /// Reconciles the proxies at every live member, and returns the backlogs that each must send.
        fn look(&mut self, secs: u64) -> Vec<(MemberId, Backlog)> {
            let mut backlogs = Vec::new();
            for (&me, books) in self.ours.iter().zip(&mut self.books) {
                if self.table.get(me).unwrap().state.is_live() {
                    let mine = books.reconcile(&self.table, me, at(secs));
                    books.check();
                    backlogs.extend(mine.into_iter().map(|backlogs| (me, backlogs)));
                }
            }
            backlogs
        }

        /// Returns the members that consider themselves proxies of a plain member.
        fn proxies(&self, plain: MemberId) -> Vec<MemberId> {
            let books = self.ours.iter().zip(&self.books);
            let live = books.filter(|&(&me, _)| self.table.get(me).unwrap().state.is_live());
            let mine = live.filter(|&(&me, books)| books.clients(me).contains(&plain));
            mine.map(|(&me, _)| me).collect()
        }

        fn kill(&mut self, id: MemberId, secs: u64) {
            self.table.set_state(id, MemberState::Dead, at(secs));
        }

        fn plain(&self) -> Vec<MemberId> {
            let plain = self.table.iter().filter(|(_, record)| !record.takes_envelopes());
            plain.map(|(id, _)| id).collect()
        }
    }

    #[test]
    fn each_plain_member_has_two_proxies_and_they_are_shared_out() {
        let books = Books::new(40, 10);
        for plain in books.plain() {
            assert_eq!(books.proxies(plain).len(), PROXIES);
        }
        let shares =
            books.ours.iter().zip(&books.books).map(|(&me, books)| books.clients(me).len());
        let most = shares.max();
        assert!(most < Some(20), "nobody has them all: {most:?}");
    }

    #[test]
    fn one_of_ours_alone_serves_all() {
        let books = Books::new(5, 1);
        assert_eq!(books.books[0].clients(books.ours[0]).len(), 4);
    }

    #[test]
    fn looks_at_changes_find_what_a_first_look_finds() {
        let mut books = Books::new(30, 10);
        for (secs, dead) in [(1, 3), (2, 0), (3, 7)] {
            books.kill(books.ours[dead], secs);
            books.look(secs);
        }
        books.table.set_state(books.ours[0], MemberState::Alive, at(4));
        books.look(4);
        let plain = books.plain();
        let found: Vec<_> = plain.iter().map(|&plain| books.proxies(plain)).collect();
        books.books.iter_mut().for_each(|books| *books = Proxies::default());
        books.look(5);
        assert!(plain.iter().map(|&plain| books.proxies(plain)).eq(found));
    }

    #[test]
    fn nothing_is_owed_while_a_proxy_lives_that_brought_everything() {
        let mut books = Books::new(12, 8);
        let plain = books.plain()[0];
        let stays = books.proxies(plain)[0];
        for secs in 1..=5 {
            let proxies = books.proxies(plain);
            let goes = proxies.iter().find(|&&id| id != stays).unwrap();
            books.kill(*goes, secs);
            let backlogs = books.look(secs);
            assert!(backlogs.iter().all(|(_, backlogs)| backlogs.client != plain), "{backlogs:?}");
        }
    }

    #[test]
    fn when_both_proxies_are_found_dead_one_of_the_next_brings_what_came_before() {
        let mut books = Books::new(12, 8);
        let plain = books.plain()[0];
        for dead in books.proxies(plain) {
            books.kill(dead, 9);
        }
        let backlogs = books.look(10);
        let mine: Vec<_> =
            backlogs.iter().filter(|(_, backlogs)| backlogs.client == plain).collect();
        let [(me, Backlog { before, .. })] = mine[..] else { panic!("one owes: {backlogs:?}") };
        assert!(books.proxies(plain).contains(me));
        assert_eq!(*before, at(10));
        assert!(books.look(11).is_empty(), "it is brought once");
    }

    #[test]
    fn when_they_are_found_dead_one_after_the_other_what_came_between_is_not_brought_again() {
        let mut books = Books::new(12, 8);
        let plain = books.plain()[0];
        let [first, second] = books.proxies(plain)[..] else { panic!("two") };
        books.kill(first, 9);
        let backlogs = books.look(10);
        assert!(
            backlogs.iter().all(|(_, backlogs)| backlogs.client != plain),
            "the second may live"
        );
        books.kill(second, 14);
        let backlogs = books.look(15);
        let mine: Vec<_> =
            backlogs.iter().filter(|(_, backlogs)| backlogs.client == plain).collect();
        assert!(
            matches!(mine[..], [(_, Backlog { before, .. })] if *before == at(10)),
            "{backlogs:?}"
        );
    }
}
