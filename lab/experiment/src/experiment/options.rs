//! Options of an experiment: what to measure, where the nodes run, and where the results go.

use std::path::PathBuf;
use std::sync::Arc;

use kv_config::settings::Settings;
use kv_config::{Mode, Overrides, Preset};

use super::hosts::HostsPlan;
use super::run::{Keep, Start};
use crate::conditions::Conditions;
use crate::metrics::Runtime;
use crate::quantities::{Bandwidth, OptionError, Payload};
use crate::topology::{Graph, RoundTrips};
use crate::trace::TraceFormat;
use crate::world::{Delay, WorldPlan};

/// Options of an experiment.
#[derive(Clone, Debug)]
pub struct Options {
    /// Topologies.
    pub graphs: Vec<Arc<Graph>>,
    /// Seed of random topologies, already applied to `graphs`, and of the choice of killed nodes.
    pub seed: u64,
    /// Modes of broadcast to compare.
    pub modes: Vec<Mode>,
    /// Number of runs per topology and mode.
    pub repeats: u32,
    /// Preset of protocol parameters.
    pub preset: Preset,
    /// Parameters that replace those of the preset.
    pub overrides: Overrides,
    /// The same parameters as command-line flags, for the results.
    pub override_words: Vec<String>,
    /// Load and faults.
    pub conditions: Conditions,
    /// Time for which copies are counted after each message, in milliseconds. `None`: the default of the preset.
    pub window_ms: Option<u64>,
    /// Maximum wait for the last receipt, in milliseconds.
    pub horizon_ms: u64,
    /// Initial knowledge of the nodes about each other. Processes always join.
    pub start: Start,
    /// Time between the starts of two nodes, in milliseconds.
    pub spacing_ms: u64,
    /// Minimum time from the first start to the first message, in milliseconds.
    pub warm_up_ms: u64,
    /// Number of rounds of the calibration. 0 skips it.
    pub calibrate_rounds: u32,
    /// Format of the traces.
    pub trace_format: TraceFormat,
    /// Runtime of the nodes.
    pub place: Place,
    /// Files to keep of each run.
    pub keep: Keep,
    /// Treatment of earlier runs in the folder.
    pub go_on: Continue,
    /// Folder for all results.
    pub out: PathBuf,
    /// Hosts that share the nodes. `None`: all nodes run on this host.
    pub hosts: Option<HostsPlan>,
    /// Length of the written value. `None`: the six bytes of the original experiment.
    pub payload: Option<Payload>,
    /// Bandwidth at which each node sends, and at which it receives. Virtual time only. `None`: unlimited.
    pub bandwidth: Option<Bandwidth>,
    /// Round trips between the nodes. They replace the delay of [`place`](Self::place).
    pub round_trips: Option<Arc<RoundTrips>>,
    /// Whether the experiment is the thesis' suite.
    pub is_suite: bool,
}

impl Options {
    /// Checks that the experiment can honour the payload and the bandwidth.
    ///
    /// # Errors
    ///
    /// [`OptionError`] for a bandwidth with processes, and for a payload that does not fit a datagram.
    pub fn check(&self) -> Result<(), OptionError> {
        if self.bandwidth.is_some() && !matches!(self.place, Place::World(_)) {
            let text = "--bandwidth is for virtual time only: add --runtime sim, or leave it out";
            return Err(OptionError(text.to_owned()));
        }
        let mut settings =
            self.modes.iter().map(|&mode| Settings::new(self.preset, mode, self.overrides));
        self.payload.map_or(Ok(()), |payload| settings.try_for_each(|it| payload.check(&it)))
    }
}

/// Runtime of the nodes of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// Processes with sockets.
    Processes,
    /// Processes with sockets that delay their datagrams.
    Delayed(Delay),
    /// The simulator.
    World(WorldPlan),
}

impl Place {
    pub(crate) const fn runtime(self) -> Runtime {
        match self {
            Self::Processes | Self::Delayed(_) => Runtime::Udp,
            Self::World(_) => Runtime::Sim,
        }
    }

    pub(super) const fn world(self) -> Option<WorldPlan> {
        match self {
            Self::Processes | Self::Delayed(_) => None,
            Self::World(world) => Some(world),
        }
    }

    /// Simulated delay of processes.
    pub(super) const fn delay(self) -> Option<Delay> {
        match self {
            Self::Processes | Self::World(_) => None,
            Self::Delayed(delay) => Some(delay),
        }
    }
}

/// Treatment of earlier runs in the folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Continue {
    /// Refuse to run, because another experiment would be overwritten.
    Never,
    /// Keep finished runs with the same parameters, and run only the rest.
    Finished,
}
