//! Disaster recovery: creates a new cell from the disk of one survivor, after a cell has lost its quorum for good.

use rumormill::Instant;
use rumormill::codec::Malformed;

use super::membership::{JoinedCell, Membership};
use super::message::MessageBody;
use super::{Cell, Settings, storage};
use crate::consensus::ServerId;
use crate::saved::{DiskWrite, Saved};
use crate::state::State;

/// Number of log indexes that the new cell skips.
///
/// The lost servers may have granted locks in entries that the survivor never received. A fencing token is at least a log index,
/// and the new cell's tokens must be greater than all of those. No cell writes this many entries in years. Thousands of
/// such gaps fit below 2⁵³, where clients that parse numbers as floats lose precision.
const INDEX_GAP: u64 = 1 << 40;

/// Data of a stopped server.
#[derive(Debug)]
pub struct Remains {
    cell: Cell,
    last: (u64, u64),
}

impl Remains {
    /// Reads a server's disk. Returns `None` if the server has no cell, or was removed from it.
    ///
    /// Applies all entries, including those not known to be committed. The lost leader may have committed them and
    /// acknowledged them to clients.
    ///
    /// # Errors
    ///
    /// Returns an error if the content is inconsistent.
    pub fn open(server: ServerId, mut saved: Saved) -> Result<Option<Self>, Malformed> {
        storage::commit_all_entries(&mut saved)?;
        let settings =
            Settings { id: server, expect: 0, snapshot_after: usize::MAX, seed: [0; 32] };
        let mut cell = Cell::open(Instant::ZERO, settings, saved)?;
        while cell.poll_output().is_some() {}
        let last = cell.consensus.last_entry();
        Ok((cell.serves_cell() && !cell.is_removed()).then_some(Self { cell, last }))
    }

    /// Term and index of the last entry. The server with the greatest pair has the most recent data.
    #[must_use]
    pub const fn last_entry(&self) -> (u64, u64) {
        self.last
    }

    /// State after the last entry.
    #[must_use]
    pub const fn state(&self) -> &State {
        self.cell.state()
    }

    /// Number of Redis keys.
    #[must_use]
    pub fn redis_keys(&self) -> usize {
        let data = self.cell.state().data();
        data.dataset.count(data.now_ms)
    }

    /// Returns whether the disk has lost entries that this server had acknowledged.
    #[must_use]
    pub fn has_loss(&self) -> bool {
        self.cell.has_loss()
    }

    /// ID of the lost cell.
    #[must_use]
    pub fn lost_cell(&self) -> Option<u128> {
        self.cell.cell()
    }

    /// Other servers of the lost cell, with their names.
    pub fn others(&self) -> impl Iterator<Item = (ServerId, String)> {
        let me = self.cell.settings.id;
        let others = self.cell.servers().into_iter().filter(move |(server, ..)| *server != me);
        others.map(|(server, name, _)| (server, String::from_utf8_lossy(&name).into_owned()))
    }

    /// Returns the disk write that creates a new cell with this data, with `founder` as its only member.
    ///
    /// `founder` must be a new server ID, because the lost servers know the old ID. `unix_us` is the Unix time in
    /// microseconds.
    #[must_use]
    pub fn found(self, cell: u128, founder: ServerId, unix_us: u64) -> DiskWrite {
        let Cell { settings, mut state, applied, membership: lost, .. } = self.cell;
        state.move_to(applied + INDEX_GAP, unix_us);
        let mut membership = Membership::default();
        lost.names.keys().for_each(|&server| membership.mark_removed(server));
        let name = lost.names.get(&settings.id).cloned();
        membership.names.insert(founder, name.unwrap_or_default());
        storage::bootstrap(JoinedCell { cell, founder }, &[founder], &membership, &state).0
    }
}

impl Cell {
    /// Tells removed servers to exit if gossip shows them alive.
    ///
    /// A server of a lost cell may return with its old disk, and would then serve the old cell next to this one. The
    /// message carries the old cell's ID, because the server ignores messages from any other cell.
    pub(super) fn dismiss_removed_servers(&mut self) {
        let alive = self.membership.discovered.iter().filter(|(_, info)| info.is_alive);
        let lost = alive.filter(|(server, _)| self.membership.is_removed(**server));
        let lost: Vec<_> = lost.filter_map(|(&server, info)| Some((server, info.cell?))).collect();
        lost.into_iter().for_each(|(server, cell)| self.send(server, cell, MessageBody::Removed));
    }
}
