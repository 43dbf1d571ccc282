//! Member of an experiment as a process. Executes the coordinator's commands from standard input, and reports progress.
//! Silent until the command to start.

use std::fs::File;
use std::io::{self, BufRead as _};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use kv_config::settings::Settings;
use kv_thesis::{Arrival, CHANNEL, Observer as _, Wall, wall, wall_before};
use rumormill::{ConfigError, Datagram, Event, EventKind, Instant, Node, Params};
use rumormill_mio::{App, Ctl, Handle, HandleError, NodeKey, NodeOptions, Runtime, StartError};
use thiserror::Error;

use crate::control::{self, NodeCommand, NodeReport};
use crate::node_params::{PROBES_OFF_MS, Phase};
use crate::peer::Peer;
use crate::trace::{RumorTag, TraceWriter, tag};

/// Delay of reports about receipts. Waking the coordinator at once would disturb the measured broadcast. The trace
/// contains the exact time.
const REPORT_AFTER: Duration = Duration::from_millis(50);

/// Reason why a member could not run.
#[derive(Debug, Error)]
pub(crate) enum SubjectError {
    /// Contradictory gossip parameters.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The node could not start.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The operating system refused an action.
    #[error("the system refused to {what}: {source}")]
    System {
        /// Attempted action.
        what: &'static str,
        /// Error of the operating system.
        source: io::Error,
    },
}

/// Runs a member until the coordinator sends the command to finish, or closes standard input.
///
/// # Errors
///
/// [`SubjectError`] if the member cannot start or cannot wait for events.
pub(crate) fn run(
    label: &str,
    bind: IpAddr,
    settings: Settings,
    trace: TraceWriter<File>,
) -> Result<(), SubjectError> {
    let (params, mut peer) =
        (Phase::Silent.params(&settings)?, Peer::new(settings.mode, Some(trace)));
    // Without probes, as in a comparison, every datagram is a cost of the broadcasts.
    peer.recorder.records_overhead = settings.overrides.probe_interval_ms == Some(PROBES_OFF_MS);
    let (mut runtime, handle) = Runtime::new(Subject::new(settings, peer))?;
    let bind = SocketAddr::new(bind, 0);
    let mut options = NodeOptions::new(None, bind, params);
    // The coordinator decides whether the members of an experiment need a key.
    options.insecure = true;
    let key = runtime.add(options)?;
    let (subject, node) = runtime.app_and_node(key);
    subject.key = Some(key);
    subject.peer.adopt(wall(), node, label);
    control::report(&NodeReport::Bound { gossip: node.local().addr });
    let orders = std::thread::Builder::new().name("orders".to_owned());
    orders
        .spawn(move || read_orders(&handle))
        .map_err(|source| SubjectError::System { what: "start a thread", source })?;
    let ended = runtime.run();
    runtime.app_mut().peer.recorder.on_end();
    ended.map_err(|source| SubjectError::System { what: "wait for events", source })
}

/// State of the member, with the progress last reported.
#[derive(Debug)]
struct Subject {
    key: Option<NodeKey>,
    settings: Settings,
    peer: Peer<File>,
    barrier: BarrierState,
    live_reported: usize,
    /// Receipts not yet reported, and the time of the next report.
    infected: Vec<(Wall, RumorTag)>,
    report_at: Instant,
}

/// State of the member before the measurement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BarrierState {
    /// Some members do not see all others yet.
    Ahead,
    /// All members see all others, and the last membership updates are being sent.
    Settling,
    /// No membership updates are left.
    Passed,
}

impl Subject {
    const fn new(settings: Settings, peer: Peer<File>) -> Self {
        Self {
            key: None,
            settings,
            peer,
            barrier: BarrierState::Ahead,
            live_reported: 0,
            infected: Vec::new(),
            report_at: Instant::ZERO,
        }
    }

    fn obey(&mut self, ctl: &mut Ctl<'_>, key: NodeKey, order: NodeCommand) {
        match order {
            NodeCommand::Delays { to } => {
                for (to, micros) in to {
                    ctl.set_delay(key, to, Duration::from_micros(micros));
                }
            }
            NodeCommand::Start { neighbors, seed, push_pull_ms, retransmit_mult } => {
                self.settings.neighbors = neighbors;
                set_params(ctl, key, Phase::Advertising.params(&self.settings));
                // The capabilities depend on the neighbours, which were unknown when the node was created. Setting the
                // meta writes the node's record again, and nobody has seen the first one.
                let advertised = ctl.call(key, |node, now| node.set_meta(now, &[]));
                advertised.expect("an empty meta fits, and the node has not left");
                set_params(ctl, key, Phase::Silent.params(&self.settings));
                let joining = Phase::Joining { push_pull_ms, retransmit_mult };
                set_params(ctl, key, joining.params(&self.settings));
                let seeds: Vec<SocketAddr> = seed.into_iter().collect();
                ctl.call(key, |node, now| node.join(now, &seeds));
            }
            NodeCommand::Settle => {
                set_params(ctl, key, Phase::Running.params(&self.settings));
                self.barrier = BarrierState::Settling;
            }
            NodeCommand::Write { key: name, value } => self.write(ctl, key, &name, value),
            NodeCommand::Mark => {
                self.peer.recorder.mark(wall(), ctl.node(key));
                control::report(&NodeReport::Marked);
            }
            NodeCommand::Finish => {
                self.peer.recorder.end(wall(), ctl.node(key));
                control::report(&NodeReport::Done);
                ctl.stop();
            }
            NodeCommand::Flood { .. } => tracing::error!("only a calibration node floods"),
        }
    }

    fn write(&mut self, ctl: &mut Ctl<'_>, key: NodeKey, name: &str, value: String) {
        let (wall, peer) = (wall(), &mut self.peer);
        let value = Some(value.into());
        let written =
            ctl.call(key, |node, now| peer.write(wall, node, now, name.as_bytes(), value));
        if let Err(error) = written {
            tracing::error!(%error, "the key was not written");
            ctl.stop();
            return;
        }
        control::report(&NodeReport::Written);
        if let Some(rumor) = self.peer.created() {
            self.note_infection(wall, ctl.now(), rumor);
        }
    }

    fn note_infection(&mut self, wall: Wall, now: Instant, rumor: RumorTag) {
        self.infected.push((wall, rumor));
        self.report_at = now + REPORT_AFTER;
    }

    /// Reports all changes since the last call.
    fn report_progress(&mut self, now: Instant, node: &Node) {
        if now >= self.report_at {
            for (Wall(t), id) in self.infected.drain(..) {
                control::report(&NodeReport::Infected { t, id });
            }
        }
        let live = node.live_members();
        if live != self.live_reported {
            self.live_reported = live;
            control::report(&NodeReport::Live { members: live });
        }
        if self.barrier == BarrierState::Settling && node.gauges().updates_waiting() == 0 {
            self.barrier = BarrierState::Passed;
            control::report(&NodeReport::Settled);
        }
    }
}

impl App for Subject {
    /// `None` if the coordinator is gone.
    type Command = Option<NodeCommand>;

    fn on_event(&mut self, ctl: &mut Ctl<'_>, _: NodeKey, event: Event) {
        match event.fact {
            EventKind::Rumor { id, channel, hop, via, payload } => {
                // The time of arrival counts, not that of the event's processing.
                let wall = wall_before(ctl.now().saturating_since(event.at));
                let arrival = Arrival { id: &id, channel, payload: &payload, from: via, hop };
                self.peer.receive(wall, &arrival);
                self.note_infection(wall, ctl.now(), tag(&id));
            }
            EventKind::PeerState { from, channel: CHANNEL, bytes, .. } => {
                self.peer.merge_state(wall(), from, &bytes);
            }
            _ => {}
        }
    }

    fn on_command(&mut self, ctl: &mut Ctl<'_>, order: Option<NodeCommand>) {
        match (self.key, order) {
            (Some(key), Some(order)) => self.obey(ctl, key, order),
            _ => ctl.stop(),
        }
    }

    fn on_datagram(&mut self, _: NodeKey, to: SocketAddr, len: usize, datagram: &Datagram) {
        self.peer.recorder.on_datagram(wall(), to, len, datagram);
    }

    fn on_turn(&mut self, ctl: &mut Ctl<'_>) {
        let Some(key) = self.key else { return };
        if let Some(state) = self.peer.news() {
            ctl.call(key, |node, _| node.set_channel_state(CHANNEL, state));
        }
        self.report_progress(ctl.now(), ctl.node(key));
    }

    /// Time of the next report about receipts.
    fn wake_at(&self) -> Option<Instant> {
        (!self.infected.is_empty()).then_some(self.report_at)
    }
}

fn set_params(ctl: &mut Ctl<'_>, key: NodeKey, params: Result<Params, ConfigError>) {
    match params {
        Ok(params) => ctl.call(key, |node, now| node.set_params(now, params)),
        Err(error) => {
            tracing::error!(%error, "the experiment's parameters do not fit together");
            ctl.stop();
        }
    }
}

/// Passes the coordinator's commands on to the event loop, on a thread of its own, until standard input ends.
fn read_orders(handle: &Handle<Option<NodeCommand>>) {
    for line in io::stdin().lock().lines() {
        let Ok(line) = line else { break };
        match control::parse_order(&line) {
            Ok(order) => {
                if handle.send(Some(order)).is_err() {
                    break;
                }
            }
            Err(error) => tracing::error!(%error, "cannot decode a command of the coordinator"),
        }
    }
    // The queue may be full for a moment, until the loop has emptied it or ended.
    while matches!(handle.send(None), Err(HandleError::Full(_))) {
        std::thread::yield_now();
    }
}
