//! A node as a process of the simulator. This is the counterpart of `app_slot`.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use kv_config::answers::HostFault;
use rumormill::{Event, Fact, Instant};
use rumormill_mio::LookupJob;
use rumormill_sim::{App, Ctl};

use super::disk::MemoryDisk;
use crate::node::app::KvApp;
use crate::node::command::Command;
use crate::node::host::{Host, Time};

/// The wall clock at the start of every story, in milliseconds since the Unix epoch.
const EPOCH_MS: u64 = 1_800_000_000_000;

pub(super) const fn virtual_time(now: Instant) -> Time {
    Time { now, wall_ms: EPOCH_MS + now.as_micros() / 1_000 }
}

#[derive(Clone, Debug, Default)]
pub(super) struct VirtualHost {
    has_finished_lookup: Rc<Cell<bool>>,
}

impl Host for VirtualHost {
    fn spawn_lookup(&self, job: LookupJob) {
        job();
        self.has_finished_lookup.set(true);
    }

    fn record_running(&self) {}

    fn may_advertise(&self, _: std::net::SocketAddr) -> bool {
        false
    }

    fn file_fault(&self) -> Option<HostFault> {
        None
    }
}

/// A process, which is a member without a store while it has no `app`.
#[derive(Debug, Default)]
pub(super) struct Process {
    pub(super) app: Option<KvApp>,
    pub(super) host: VirtualHost,
    pub(super) disk: Option<MemoryDisk>,
    pub(super) sync_takes: Duration,
    synced_at: Option<Instant>,
}

impl Process {
    pub(super) fn command(&mut self, ctl: &mut Ctl<'_>, command: Command) {
        if let Some(app) = &mut self.app {
            ctl.call(|node, now| app.on_command(node, virtual_time(now), command));
        }
    }
}

impl App for Process {
    fn on_event(&mut self, ctl: &mut Ctl<'_>, event: Event) {
        let Some(app) = &mut self.app else { return };
        let has_left = matches!(event.fact, Fact::LeaveDone);
        ctl.call(|node, now| app.on_event(node, virtual_time(now), event));
        if has_left {
            // Dropping the application passes its last changes to the disk.
            self.app = None;
            self.disk.take().iter().for_each(MemoryDisk::close);
        }
    }

    fn on_turn(&mut self, ctl: &mut Ctl<'_>) {
        if self.synced_at.take_if(|at| *at <= ctl.now()).is_some()
            && let Some(disk) = &self.disk
        {
            self.command(ctl, Command::Saved(disk.sync(), None));
        }
        let Some(app) = &mut self.app else { return };
        self.host.has_finished_lookup.set(false);
        ctl.call(|node, now| {
            app.begin_turn(node, virtual_time(now));
            app.replicate(node, virtual_time(now));
            app.end_turn(node, virtual_time(now));
        });
        app.answer_writes();
        if self.disk.as_ref().is_some_and(MemoryDisk::needs_sync) {
            self.synced_at.get_or_insert(ctl.now() + self.sync_takes);
        }
    }

    fn wake_at(&self) -> Option<Instant> {
        let lookup = self.host.has_finished_lookup.get().then_some(Instant::ZERO);
        [self.app.as_ref()?.wake_at(), self.synced_at, lookup].into_iter().flatten().min()
    }
}
