//! Begins the faults of networks and disks, and waits for their ends. A disk fault can overlap any other fault.

use std::time::Duration;

use super::checks::{Verdict, require};
use super::cluster::Fault;
use super::fleet::{Fleet, HALF, SECOND};
use super::writer::DiskFault;

impl Fleet {
    pub(super) fn begin_fault(&mut self, fault: Fault) {
        let lasts = self.draw_delay() + self.draw_delay() + self.draw_delay();
        self.begin_fault_for(fault, lasts);
    }

    pub(super) fn begin_fault_for(&mut self, fault: Fault, lasts: Duration) {
        self.note(format_args!("{fault:?} for {lasts:.1?}"));
        self.fault = Some((fault, self.world.now() + lasts));
        self.cluster.recent_faults.push(fault);
        self.apply_fault();
    }

    /// Fills or breaks the disk of a running node, or moves its file, and sends a write before the node can know of that.
    pub(super) fn begin_disk_fault(&mut self, index: usize, lasts: Duration) -> Verdict {
        if self.writer(index).is_none() {
            return Ok(());
        }
        let faults = [DiskFault::NearlyFull, DiskFault::Full, DiskFault::Failing, DiskFault::Moved];
        let fault = *self.chance.pick(&faults);
        self.note(format_args!("the disk of machine {index} is {fault:?} for {lasts:.1?}"));
        self.world.call(self.run(index).id, |ctl, process| {
            process.writer.as_mut().unwrap().fault = Some((fault, ctl.now() + lasts));
        });
        self.write(index);
        if self.chance.happens(HALF) {
            return Ok(());
        }
        // The write reaches the disk within this time, so that the writer notices the fault.
        self.pass(SECOND / 2)?;
        require!(!self.write(index), "machine {index} accepts a write with a disk fault");
        Ok(())
    }

    pub(super) fn outlast_fault(&mut self) -> Verdict {
        while self.fault.is_some() {
            self.pass(SECOND / 10)?;
        }
        Ok(())
    }

    pub(super) fn outlast_disk_faults(&mut self) -> Verdict {
        for index in self.running() {
            while self.writer(index).is_some_and(|it| it.fault_at(self.world.now()).is_some()) {
                self.pass(SECOND / 10)?;
            }
        }
        Ok(())
    }
}
