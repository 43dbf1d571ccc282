//! Disaster recovery: a new cell with the data of a lost cell's last server.

use rumormill::Instant;

use super::message::MessageBody;
use super::roster::{JoinedCell, Roster};
use super::{Cell, Settings, storage};
use crate::codec::Malformed;
use crate::consensus::ServerId;
use crate::saved::{DiskWrite, Saved};
use crate::state::State;

/// Number of indexes that the new cell skips. The lost servers may have committed entries that this one never received,
/// and granted locks by them: fencing tokens of the new cell must be greater. No cell reaches this index in years, and
/// programs that read numbers as floats have room for thousands of such gaps.
const INDEX_GAP: u64 = 1 << 40;

/// Data of a stopped server.
#[derive(Debug)]
pub struct Remains {
    cell: Cell,
    last: (u64, u64),
}

impl Remains {
    /// Reads a server's disk. Returns `None` if the server has no cell, or was removed. Applies all entries, even if
    /// the server did not know that they were committed, as clients may have received acknowledgements.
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

    /// Creates the log of a new cell with this data. The server that writes the log to its disk becomes the founder and
    /// only member. It needs a new ID, as the lost servers know the old one.
    #[must_use]
    pub fn found(self, cell: u128, founder: ServerId) -> DiskWrite {
        let Cell { settings, mut state, applied, roster: lost, .. } = self.cell;
        state.move_to(applied + INDEX_GAP);
        let mut roster = Roster::default();
        lost.names.keys().for_each(|&server| roster.mark_removed(server));
        let name = lost.names.get(&settings.id).cloned();
        roster.names.insert(founder, name.unwrap_or_default());
        storage::bootstrap(JoinedCell { cell, founder }, &[founder], &roster, &state).0
    }
}

impl Cell {
    /// Stops removed servers that have come back with the disk of a lost cell, and would serve that cell beside this
    /// one. The message names the server's own cell.
    pub(super) fn dismiss_removed_servers(&mut self) {
        let alive = self.roster.discovered.iter().filter(|(_, info)| info.is_alive);
        let lost = alive.filter(|(server, _)| self.roster.is_removed(**server));
        let lost: Vec<_> = lost.filter_map(|(&server, info)| Some((server, info.cell?))).collect();
        lost.into_iter().for_each(|(server, cell)| self.send(server, cell, MessageBody::Removed));
    }
}
