//! Checks the duration and the report of a leave, against "Stop a node" in the manual.

use std::collections::BTreeSet;

use rumormill::LEAVE_LIMIT;

use super::checks::{PROMPTLY, Verdict, require};
use super::cluster::{Fault, LeaveRequest};
use super::fleet::{Fleet, SECOND};
use crate::node::leave::LeaveReport;

impl Fleet {
    /// Checks a leave that is in progress, and ends the process once the node has left.
    pub(super) fn check_leave(&mut self, index: usize) -> Verdict {
        self.note_heirs(index);
        let run = self.cluster.machines[index].run.as_mut();
        let Some(mut leave) = run.and_then(|run| run.leave.take()) else { return Ok(()) };
        if let Ok(report) = leave.report.try_recv() {
            return self.finish_leave(index, &leave, report);
        }
        let took = self.world.now().saturating_since(leave.at);
        self.run_mut(index).leave = Some(leave);
        require!(self.snapshot(index).is_some(), "machine {index} has left without a report");
        let can_resign = self.steady().len() > self.cluster.plan.size / 2;
        require!(
            !(can_resign && self.is_spared(index) && self.leads(index)),
            "machine {index} leads while it drains"
        );
        let was_paused = self.cluster.recent_faults.contains(&Fault::Paused(index));
        require!(
            took < LEAVE_LIMIT + SECOND || was_paused,
            "the leave of machine {index} exceeds its limit"
        );
        Ok(())
    }

    /// Records which keys of a leaving node have an heir now.
    ///
    /// An heir that is told to leave later is responsible for the inherited keys, so each key needs an heir only once.
    pub(super) fn note_heirs(&mut self, leaver: usize) {
        let leave = self.cluster.machines[leaver].run.as_ref().and_then(|run| run.leave.as_ref());
        if leave.is_none_or(|leave| leave.keys_without_heir.is_empty()) {
            return;
        }
        for heir in self.possible_heirs(leaver) {
            let inherited = self.inherited_keys(heir);
            let leave = self.run_mut(leaver).leave.as_mut().unwrap();
            leave.keys_without_heir = &leave.keys_without_heir - &inherited;
        }
    }

    /// Returns the other machines whose nodes stay and have no disk fault.
    pub(super) fn possible_heirs(&self, leaver: usize) -> Vec<usize> {
        let mut heirs = self.running();
        heirs
            .retain(|&it| it != leaver && self.run(it).leave.is_none() && !self.has_disk_fault(it));
        heirs
    }

    /// Returns the keys for which a node can stand in. A node with a disk must have saved them.
    fn inherited_keys(&self, heir: usize) -> BTreeSet<String> {
        if self.writer(heir).is_some() {
            self.keys_on_disk(heir)
        } else {
            self.keys_in_memory(heir)
        }
    }

    fn finish_leave(&mut self, index: usize, leave: &LeaveRequest, report: LeaveReport) -> Verdict {
        let has_losses = report.has_losses();
        self.note(format_args!("machine {index} has left, with losses: {has_losses}; {report}"));
        self.count_leave(index, leave, report);
        let is_unsaved =
            self.has_disk_fault(index) && !leave.keys.is_subset(&self.keys_on_disk(index));
        let needs_heir = leave.decommissions || self.writer(index).is_none() || is_unsaved;
        require!(
            has_losses || !needs_heir || leave.keys_without_heir.is_empty(),
            "no staying node without a disk fault has saved the keys {:?}",
            leave.keys_without_heir
        );
        self.check_closed_disk(index, leave, report)?;
        self.check_healthy_leave(index, leave, report)?;
        let id = self.cluster.machines[index].run.take().unwrap().id;
        self.world.crash(id);
        // A member that misses the leave message takes the leave for a death. That needs no fault if several nodes leave
        // together, because a node may send all copies of its message to nodes that stop before they pass it on.
        let has_company = self.cluster.left_at.replace(self.world.now()) >= Some(leave.at)
            || self.running().iter().any(|&other| self.run(other).leave.is_some());
        let seems_dead = has_company || !self.cluster.recent_faults.is_empty();
        self.exemptions.on_stop(id, self.world.now(), seems_dead);
        if has_losses {
            self.cluster.loss_reported_at = Some(self.world.now());
        } else if leave.decommissions {
            self.remove_machine(index);
        }
        let lost = self.write_off_lost_keys();
        // If several nodes leave together, the heir may be the one that reports the loss.
        let is_reported = self.cluster.loss_reported_at >= Some(leave.at);
        let lost = leave.keys.intersection(&lost).next();
        require!(is_reported || lost.is_none(), "a clean leave has lost the key {lost:?}");
        Ok(())
    }

    /// Checks that a working disk has all keys, and that only a successful decommission has erased its members.
    fn check_closed_disk(
        &self,
        index: usize,
        leave: &LeaveRequest,
        report: LeaveReport,
    ) -> Verdict {
        if self.writer(index).is_some_and(|writer| writer.is_closed) {
            let missing = &leave.keys - &self.keys_on_disk(index);
            require!(missing.is_empty(), "the disk of machine {index} lacks {missing:?}");
            let is_erased =
                self.cluster.machines[index].disk.as_ref().unwrap().has_erased_members();
            require!(
                is_erased == (leave.decommissions && !report.has_losses()),
                "the disk of machine {index} has wrongly {} its members",
                if is_erased { "erased" } else { "kept" }
            );
        }
        Ok(())
    }

    /// Checks that a leave beside healthy nodes is quick and clean, and that those nodes have the leaver's own writes.
    fn check_healthy_leave(
        &self,
        index: usize,
        leave: &LeaveRequest,
        report: LeaveReport,
    ) -> Verdict {
        let run = self.run(index);
        if !self.is_spared(index) || run.started_at >= self.cluster.whole_at {
            return Ok(());
        }
        for peer in self.steady().into_iter().filter(|&peer| peer != index) {
            require!(
                !report.has_losses() && self.world.now() < leave.at + PROMPTLY,
                "the leave beside a healthy heir was slow or has reported a loss"
            );
            let mut own =
                run.own_keys.iter().filter(|&key| !self.cluster.deleted_keys.contains(key));
            let missing = own.find(|key| !self.has_key(peer, key));
            require!(missing.is_none(), "machine {peer} lacks the leaver's write of {missing:?}");
        }
        Ok(())
    }
}
