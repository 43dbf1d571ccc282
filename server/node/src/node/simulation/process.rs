//! A node as a process of the simulator. This is the counterpart of `app_slot`.

use std::cell::Cell;
use std::net::SocketAddr;
use std::rc::Rc;

use kv_common::address_hints::GuessSettings;
use kv_status::answers::HostFault;
use rumormill::{Event, EventKind, Instant, NodeName};
use rumormill_net::LookupJob;
use rumormill_sim::{App, Ctl};

use super::writer::VirtualWriter;
use crate::channels::INVITATIONS;
use crate::node::app::KvApp;
use crate::node::command::Command;
use crate::node::host::{Host, Time};
use crate::node::name_conflicts::decode_report;

/// The wall clock at the start of every story, in milliseconds since the Unix epoch.
const EPOCH_MS: u64 = 1_800_000_000_000;

/// Returns the time of a machine whose wall clock is `skew_ms` ahead.
pub(super) const fn virtual_time(now: Instant, skew_ms: i64) -> Time {
    Time { now, wall_ms: (EPOCH_MS + now.as_micros() / 1_000).saturating_add_signed(skew_ms) }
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

    fn may_advertise(&self, _: SocketAddr) -> bool {
        false
    }

    fn address_guess(&self) -> Option<GuessSettings> {
        None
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
    pub(super) skew_ms: i64,
    pub(super) writer: Option<VirtualWriter>,
    pub(super) last_inviter: Option<(NodeName, SocketAddr)>,
}

impl Process {
    pub(super) fn command(&mut self, ctl: &mut Ctl<'_>, command: Command) {
        if let Some(app) = &mut self.app {
            ctl.call(|node, now| app.on_command(node, virtual_time(now, self.skew_ms), command));
        }
    }
}

impl App for Process {
    fn on_event(&mut self, ctl: &mut Ctl<'_>, event: Event) {
        let Some(app) = &mut self.app else { return };
        if let EventKind::Message { channel: INVITATIONS, payload, .. } = &event.fact {
            self.last_inviter = decode_report(payload);
        }
        let has_left = matches!(event.fact, EventKind::LeaveDone);
        ctl.call(|node, now| app.on_event(node, virtual_time(now, self.skew_ms), event));
        if has_left {
            // Dropping the application passes its last changes to the disk.
            self.app = None;
            if let Some(writer) = &mut self.writer {
                writer.close(ctl.now());
            }
        }
    }

    fn on_turn(&mut self, ctl: &mut Ctl<'_>) {
        let Some(app) = &mut self.app else { return };
        if let Some(report) = self.writer.as_mut().and_then(|writer| writer.poll(ctl.now())) {
            ctl.call(|node, now| app.on_command(node, virtual_time(now, self.skew_ms), report));
        }
        self.host.has_finished_lookup.set(false);
        ctl.call(|node, now| {
            app.begin_turn(node, virtual_time(now, self.skew_ms));
            app.replicate(node, virtual_time(now, self.skew_ms));
            app.end_turn(node, virtual_time(now, self.skew_ms));
        });
        app.answer_writes();
        if let Some(writer) = &mut self.writer {
            writer.schedule_sync(ctl.now());
        }
    }

    fn wake_at(&self) -> Option<Instant> {
        let lookup = self.host.has_finished_lookup.get().then_some(Instant::ZERO);
        let writer = self.writer.as_ref().and_then(VirtualWriter::wake_at);
        [self.app.as_ref()?.wake_at(), writer, lookup].into_iter().flatten().min()
    }
}
