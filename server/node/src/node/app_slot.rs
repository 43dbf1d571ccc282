//! Runs the node's logic on the mio runtime, with the real clocks and the sockets of Redis clients.

use std::net::SocketAddr;
use std::sync::mpsc::SyncSender;

use kv_common::address_hints::GuessSettings;
use kv_status::answers::HostFault;
use kv_thesis::{Observer, wall};
use mio::Token;
use rumormill::{Datagram, Event, EventKind, Instant};
use rumormill_mio::{App, Ctl, Handle, NodeKey};
use rumormill_net::{LookupJob, receives, source_towards, spawn_lookup};

use super::app::KvApp;
use super::command::Command;
use super::host::{Host, Time};
use super::http::{HttpState, change_keys};
use super::snapshot::NodeSnapshot;
use super::uptime_file::UptimeFile;

/// Holds the application. The slot is filled before the event loop runs, because the runtime exists before its node.
#[derive(Debug, Default)]
pub(super) struct AppSlot(pub(super) Option<Box<RunningApp>>);

#[derive(Debug)]
pub(super) struct RunningApp {
    pub(super) app: KvApp,
    pub(super) key: NodeKey,
    /// The state of the HTTP API, which also applies the key changes that Serf agents request.
    pub(super) http_state: HttpState,
}

/// Adds the wall clock to a reading of the runtime's steady clock.
pub(super) fn real_time(now: Instant) -> Time {
    Time { now, wall_ms: wall().ms() }
}

/// The real operating system.
#[derive(Debug)]
pub(super) struct RealHost {
    handle: Handle<Command>,
    /// The thread that keeps the file with the uptime.
    uptime_keeper: Option<SyncSender<()>>,
    /// The address on which the node listens, if the node guesses its advertised address.
    wildcard: Option<SocketAddr>,
    has_seeds: bool,
}

impl RealHost {
    pub(super) fn new(
        handle: Handle<Command>,
        uptime_file: Option<&UptimeFile>,
        wildcard: Option<SocketAddr>,
        has_seeds: bool,
    ) -> Self {
        // A node must start on a full disk too, so that it can serve reads.
        let uptime_keeper = uptime_file.map(UptimeFile::keep).transpose().unwrap_or_else(|error| {
            tracing::warn!(%error, "the uptime cannot be saved, so a restart while the cell is away may end this node's sessions");
            None
        });
        Self { handle, uptime_keeper, wildcard, has_seeds }
    }
}

impl Host for RealHost {
    fn spawn_lookup(&self, job: LookupJob) {
        let handle = self.handle.clone();
        // A full queue wakes the loop anyway.
        spawn_lookup(job, move || handle.send(Command::LookupFinished).unwrap_or_default());
    }

    fn record_running(&self) {
        if let Some(keeper) = &self.uptime_keeper {
            // If the queue is full, the thread will touch the file anyway.
            let _ = keeper.try_send(());
        }
    }

    fn file_fault(&self) -> Option<HostFault> {
        HostFault::of_files()
    }

    fn address_guess(&self) -> Option<GuessSettings> {
        self.wildcard.map(|bound| GuessSettings { wildcard: bound.ip(), has_seeds: self.has_seeds })
    }

    fn may_advertise(&self, addr: SocketAddr) -> bool {
        self.wildcard.is_some_and(|bound| {
            bound.port() == addr.port()
                && receives(bound.ip(), addr.ip())
                && source_towards(addr.ip()) == Some(addr.ip())
        })
    }
}

impl AppSlot {
    pub(super) fn observer(&mut self) -> Option<&mut Box<dyn Observer>> {
        self.0.as_mut()?.app.observer.as_mut()
    }
}

impl App for AppSlot {
    type Command = Command;

    fn on_event(&mut self, ctl: &mut Ctl<'_>, key: NodeKey, event: Event) {
        let Some(RunningApp { app, http_state, .. }) = self.0.as_deref_mut() else { return };
        match &event.fact {
            EventKind::AskKeyChange { ask, from, change } => {
                tracing::info!(agent = %from, "key change requested by a Serf agent");
                change_keys(http_state.clone(), *ask, change);
            }
            EventKind::LeaveDone => ctl.stop(),
            _ => {}
        }
        ctl.call(key, |node, now| app.on_event(node, real_time(now), event));
    }

    fn on_command(&mut self, ctl: &mut Ctl<'_>, command: Command) {
        let Some(RunningApp { app, key, .. }) = self.0.as_deref_mut() else { return };
        if let Command::Inspect(inspect) = command {
            // Only the runtime knows its own counters.
            let snapshot = app.snapshot(ctl.node(*key), real_time(ctl.now()));
            inspect(&NodeSnapshot { runtime_stats: ctl.stats(), ..snapshot });
        } else {
            ctl.call(*key, |node, now| app.on_command(node, real_time(now), command));
        }
    }

    fn on_source(&mut self, ctl: &mut Ctl<'_>, token: Token, event: &mio::event::Event) {
        if let Some(clients) = self.0.as_mut().and_then(|running| running.app.clients.as_mut()) {
            clients.on_ready(ctl.now(), token, event);
        }
    }

    fn on_datagram(&mut self, _: NodeKey, to: SocketAddr, len: usize, datagram: &Datagram) {
        if let Some(observer) = self.observer() {
            observer.on_datagram(wall(), to, len, datagram);
        }
    }

    fn on_turn(&mut self, ctl: &mut Ctl<'_>) {
        let Some(RunningApp { app, key, .. }) = self.0.as_deref_mut() else { return };
        ctl.call(*key, |node, now| app.begin_turn(node, real_time(now)));
        // Only a lone node changes its address for a joiner.
        if ctl.node(*key).live_members() == 1 {
            ctl.set_saved_peers(*key, app.saved_peers());
        }
        if let Some((clients, store)) = app.lend_store(real_time(ctl.now())) {
            clients.serve(ctl, *key, store);
        }
        let was_congested = ctl.node(*key).is_congested();
        ctl.call(*key, |node, now| app.replicate(node, real_time(now)));
        if let Some(clients) = &mut app.clients {
            // Use the current time, not the turn's start: clients that subscribed earlier in this turn must get the
            // messages.
            clients.forward_messages(ctl, *key, wall().ms(), was_congested);
        }
        ctl.call(*key, |node, now| app.end_turn(node, real_time(now)));
    }

    fn on_sent(&mut self, ctl: &mut Ctl<'_>) {
        let Some(RunningApp { app, .. }) = self.0.as_deref_mut() else { return };
        let awaited_change = app.answer_writes();
        if let Some(clients) = &mut app.clients {
            clients.send_replies(ctl, awaited_change);
        }
    }

    fn wake_at(&self) -> Option<Instant> {
        self.0.as_ref()?.app.wake_at()
    }
}
