//! Keeps a server with `--expect 1` from running a second cell beside the cell to which the server should belong.
//!
//! Such a server needs nobody's consent to bootstrap a cell, and two cells would grant the same lock to two clients.
//!
//! Suppose that A has started a cell alone, and B is started with `--expect 1 --join A` while its network is still
//! down. B cannot tell whether A has a cell, so B must not bootstrap one. [`CellSearch`] makes B wait until A answers,
//! and B then joins A's cell. If A and B share the seeds `A,B`, one of them has to begin. That is A, the first seed.
//!
//! Later C joins too, and A's disk is replaced. A has no seed to wait for, so it bootstraps a second cell before B and
//! C contact it. A then sees their cell, whose leader announces that a voter is missing: the voter that A used to be.
//! [`RivalSearch`] recognises this situation, and A exits.
//!
//! Both types only decide. The module `gossip` passes in the time and what gossip has discovered.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use rumormill::{Instant, NodeName};

/// Minimum time for which a lone server with seeds looks for other members before it bootstraps a cell.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(3);
/// Wait after the first other member is found, so that servers that start at the same time can appear.
const SEARCH_GRACE: Duration = Duration::from_secs(1);
/// Time after the first sight of another cell within which a missing voter makes that cell a rival.
const RIVAL_WINDOW: Duration = Duration::from_secs(10);
/// Maximum number of other cells that a server remembers. Any member can announce any number of cell IDs.
const CELLS_MAX: usize = 64;

/// The relation of a server to its seeds, which determines how long the server looks for a cell while it is alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SeedRole {
    /// The server has no seeds other than itself, so there is nobody to wait for.
    Seedless,
    /// The server is the first of its own seeds, and has never seen another server.
    ///
    /// This server does not wait for the other seeds. Otherwise, servers that share one list of seeds could not be
    /// started one after the other, each when the previous one is ready.
    FirstSeed,
    /// The server has seeds that may belong to a cell already.
    Joiner,
}

impl SeedRole {
    /// Determines the role. `saved` holds the other servers of earlier runs, and is `None` if their file is damaged.
    pub(super) fn new(
        has_seeds: bool,
        is_first_seed: bool,
        saved: Option<&BTreeSet<SocketAddr>>,
    ) -> Self {
        if !has_seeds {
            Self::Seedless
        } else if is_first_seed && saved.is_some_and(BTreeSet::is_empty) {
            Self::FirstSeed
        } else {
            Self::Joiner
        }
    }
}

/// A server's contact with the rest of the gossip cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Contact {
    /// Another member is alive, which may be a node or a server.
    OtherMembers,
    /// The server is alone, and the address of a seed has not answered yet.
    SilentSeed,
    /// The server is alone, and has no address left to try. A seed whose name does not resolve has no address.
    Nobody,
}

/// The verdict of a [`CellSearch`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SearchState {
    /// The search ends within a few seconds.
    Running,
    /// The search lasts until a seed answers or another member appears.
    AwaitingSeed,
    /// The server may bootstrap a cell, unless it sees one.
    Over,
}

/// The period after start-up in which a server with `--expect 1` looks for an existing cell.
///
/// Without this wait, the server would bootstrap a new cell before gossip had discovered any other server.
#[derive(Debug)]
pub(super) struct CellSearch {
    role: SeedRole,
    started_at: Instant,
    /// The time at which the server first saw another member.
    met_at: Option<Instant>,
}

impl CellSearch {
    pub(super) const fn new(now: Instant, role: SeedRole) -> Self {
        Self { role, started_at: now, met_at: None }
    }

    /// Records the current contact with the cluster, and returns whether the server has searched long enough.
    pub(super) fn update(&mut self, now: Instant, contact: Contact) -> SearchState {
        let ends_at = match (contact, self.role) {
            (Contact::OtherMembers, _) => *self.met_at.get_or_insert(now) + SEARCH_GRACE,
            (_, SeedRole::Seedless) => return SearchState::Over,
            (Contact::SilentSeed, SeedRole::Joiner) => return SearchState::AwaitingSeed,
            (Contact::SilentSeed, SeedRole::FirstSeed) | (Contact::Nobody, _) => {
                self.started_at + SEARCH_TIMEOUT
            }
        };
        if now < ends_at { SearchState::Running } else { SearchState::Over }
    }
}

/// A live server's announcement of the cell that it serves.
#[derive(Debug)]
pub(super) struct CellAnnouncement {
    pub(super) server: NodeName,
    pub(super) cell: u128,
    /// Set if the server is the leader, and one of the cell's voters does not respond to it.
    pub(super) misses_voter: bool,
}

/// Looks for a *rival*: the cell to which a sole voter probably belonged before it lost its disk.
///
/// A rival already misses a voter when the two cells meet. The mere sight of a larger cell is no reason to exit, and
/// neither is a voter that fails later. Otherwise, a trial cell that joins the gossip cluster by mistake would stop a
/// production cell of one server.
#[derive(Debug)]
pub(super) struct RivalSearch {
    /// The cell that this server's cell replaces after `cell recover`. The lost cell misses this server too, but the
    /// operator has decided against that cell.
    lost_cell: Option<u128>,
    /// The time at which each other cell was first seen.
    ///
    /// A cell is never forgotten, because it would get a new window after each partition. Once [`CELLS_MAX`] cells are
    /// known, further cells are no rivals. That is harmless, because a server meets its rival soon after its start.
    met_at: BTreeMap<u128, Instant>,
}

impl RivalSearch {
    pub(super) const fn new(lost_cell: Option<u128>) -> Self {
        Self { lost_cell, met_at: BTreeMap::new() }
    }

    /// Records the announced cells. Returns the name of a rival's leader if this server must exit.
    ///
    /// Call this also while the server has fellow voters, so that an old neighbour is not new when the cell shrinks.
    pub(super) fn find_leader<'a>(
        &mut self,
        now: Instant,
        own_cell: u128,
        is_only_voter: bool,
        announcements: &'a [CellAnnouncement],
    ) -> Option<&'a NodeName> {
        announcements.iter().find_map(|CellAnnouncement { server, cell, misses_voter }| {
            if *cell == own_cell || Some(*cell) == self.lost_cell {
                return None;
            }
            if self.met_at.len() < CELLS_MAX {
                self.met_at.entry(*cell).or_insert(now);
            }
            let is_new = now < *self.met_at.get(cell)? + RIVAL_WINDOW;
            (is_only_voter && is_new && *misses_voter).then_some(server)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::SearchState::{AwaitingSeed, Over, Running};
    use super::*;

    const OWN: u128 = 1;
    const OTHER: u128 = 2;
    const DAY_MS: u64 = 86_400_000;

    fn at(ms: u64) -> Instant {
        Instant::ZERO + Duration::from_millis(ms)
    }

    /// Returns the verdicts at the start, just before the timeout, at the timeout, and a day later.
    fn verdicts(role: SeedRole, contact: Contact) -> [SearchState; 4] {
        let mut search = CellSearch::new(at(500), role);
        [500, 3_499, 3_500, DAY_MS].map(|ms| search.update(at(ms), contact))
    }

    #[test]
    fn a_first_seed_that_may_have_seen_other_servers_waits_for_them() {
        let (none, one) = (BTreeSet::new(), BTreeSet::from(["127.0.0.1:7202".parse().unwrap()]));
        let roles = [Some(&none), Some(&one), None].map(|saved| SeedRole::new(true, true, saved));
        assert_eq!(roles, [SeedRole::FirstSeed, SeedRole::Joiner, SeedRole::Joiner]);
        assert_eq!(SeedRole::new(true, false, Some(&none)), SeedRole::Joiner);
        assert_eq!(SeedRole::new(false, true, Some(&none)), SeedRole::Seedless);
    }

    #[test]
    fn a_server_without_seeds_bootstraps_at_once() {
        assert_eq!(verdicts(SeedRole::Seedless, Contact::Nobody), [Over; 4]);
    }

    #[test]
    fn only_the_first_seed_gives_up_on_a_silent_seed() {
        assert_eq!(verdicts(SeedRole::Joiner, Contact::SilentSeed), [AwaitingSeed; 4]);
        let first = verdicts(SeedRole::FirstSeed, Contact::SilentSeed);
        assert_eq!(first, [Running, Running, Over, Over]);
    }

    #[test]
    fn seeds_without_an_address_are_awaited_until_the_timeout() {
        for role in [SeedRole::FirstSeed, SeedRole::Joiner] {
            assert_eq!(verdicts(role, Contact::Nobody), [Running, Running, Over, Over]);
        }
    }

    #[test]
    fn the_search_ends_a_second_after_the_first_contact() {
        let mut search = CellSearch::new(at(0), SeedRole::Joiner);
        assert_eq!(search.update(at(60_000), Contact::SilentSeed), AwaitingSeed);
        let states =
            [61_000, 61_999, 62_000].map(|ms| search.update(at(ms), Contact::OtherMembers));
        assert_eq!(states, [Running, Running, Over]);
        assert_eq!(search.update(at(63_000), Contact::SilentSeed), AwaitingSeed, "alone again");
    }

    fn announce(server: &str, cell: u128, misses_voter: bool) -> CellAnnouncement {
        CellAnnouncement { server: NodeName::new(server).unwrap(), cell, misses_voter }
    }

    /// Returns whether a sole voter exits when it sees one announcement.
    fn exits(search: &mut RivalSearch, ms: u64, cell: u128, misses_voter: bool) -> bool {
        search.find_leader(at(ms), OWN, true, &[announce("b", cell, misses_voter)]).is_some()
    }

    #[test]
    fn a_sole_voter_yields_to_the_leader_that_misses_a_voter() {
        let seen =
            [announce("a", OWN, false), announce("b", OTHER, false), announce("c", OTHER, true)];
        let leader = RivalSearch::new(None).find_leader(at(DAY_MS), OWN, true, &seen);
        assert_eq!(leader, Some(&seen[2].server));
    }

    #[test]
    fn a_missing_voter_counts_only_within_the_window() {
        for (ms, is_rival) in [(14_999, true), (15_000, false)] {
            let mut search = RivalSearch::new(None);
            assert!(!exits(&mut search, 5_000, OTHER, false));
            assert_eq!(exits(&mut search, ms, OTHER, true), is_rival, "{ms}");
        }
    }

    #[test]
    fn neither_a_partition_nor_a_shrinking_cell_opens_a_new_window() {
        let mut search = RivalSearch::new(None);
        assert_eq!(search.find_leader(at(0), OWN, false, &[announce("b", OTHER, true)]), None);
        assert_eq!(search.find_leader(at(20_000), OWN, true, &[]), None);
        assert!(!exits(&mut search, 30_000, OTHER, true));
    }

    #[test]
    fn the_own_cell_and_the_lost_cell_are_no_rivals() {
        let mut search = RivalSearch::new(Some(OTHER));
        let verdicts = [OWN, OTHER, 3].map(|cell| exits(&mut search, 0, cell, true));
        assert_eq!(verdicts, [false, false, true]);
    }

    #[test]
    fn the_number_of_remembered_cells_is_limited() {
        let mut search = RivalSearch::new(None);
        for cell in OTHER..1_000 {
            assert!(!exits(&mut search, 0, cell, false));
        }
        assert_eq!(search.met_at.len(), CELLS_MAX);
        assert!(exits(&mut search, 1, OTHER, true) && !exits(&mut search, 1, 999, true));
    }
}
