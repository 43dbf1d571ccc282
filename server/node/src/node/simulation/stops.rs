//! Kills nodes, and tells them to leave.

use std::time::Duration;

use tokio::sync::oneshot;

use super::checks::{Verdict, require};
use super::cluster::LeaveRequest;
use super::fleet::{Fleet, SECOND};
use crate::node::command::Command;

impl Fleet {
    pub(super) fn kill(&mut self, index: usize) {
        self.note(format_args!("machine {index} is killed"));
        let id = self.cluster.machines[index].run.take().unwrap().id;
        self.world.crash(id);
        self.exemptions.on_stop(id, self.world.now(), true);
        // A node without a disk, or with `--fsync everysec`, can take its latest writes with it.
        self.write_off_lost_keys();
    }

    /// Tells a node to leave, and checks that it takes no more writes.
    pub(super) fn request_leave(&mut self, index: usize, decommissions: bool) -> Verdict {
        self.note(format_args!("machine {index} is told to leave, for good: {decommissions}"));
        // Time passes without a check while an earlier leaver's write waits, so this node may have become an heir unnoticed.
        (0..self.cluster.machines.len()).for_each(|leaver| self.note_heirs(leaver));
        let (reply, report) = oneshot::channel();
        let (at, keys, id) = (self.world.now(), self.keys_in_memory(index), self.run(index).id);
        self.run_mut(index).leave =
            Some(LeaveRequest { at, decommissions, keys_without_heir: keys.clone(), keys, report });
        self.exemptions.boots.get_mut(&id).unwrap().is_leaving = true;
        self.command(index, Command::LeaveAndReply { decommissions, reply });
        require!(!self.write(index), "machine {index} accepts a write while it leaves");
        Ok(())
    }

    pub(super) fn await_stops(&mut self, indexes: &[usize]) -> Verdict {
        while indexes.iter().any(|&index| self.cluster.machines[index].run.is_some()) {
            self.pass(SECOND / 10)?;
        }
        Ok(())
    }

    /// Tells nodes to leave at the same time, and waits until they have stopped.
    pub(super) fn leave(&mut self, indexes: &[usize], decommissions: bool) -> Verdict {
        indexes.iter().try_for_each(|&index| self.request_leave(index, decommissions))?;
        self.await_stops(indexes)
    }

    /// Decommissions nodes at once, or with such short gaps that an heir may leave while its confirmation is in flight.
    pub(super) fn decommission_in_quick_succession(&mut self, indexes: &[usize]) -> Verdict {
        let gap_max =
            *self.chance.pick(&[Duration::ZERO, 6 * self.cluster.plan.latency, SECOND / 2]);
        for &index in indexes {
            self.request_leave(index, true)?;
            let gap = self.chance.below_duration(gap_max);
            self.pass(gap)?;
        }
        self.await_stops(indexes)
    }
}
