//! Commands for experiments, which the programs `kv-lab` and `kv-demo` both offer.

#![allow(rustdoc::broken_intra_doc_links, reason = "brackets in help texts mark optional parts")]

mod calibrate;
mod child;
mod compare;
mod election;
mod epidemic;
mod experiment;
mod hosts;
mod multicast;
mod network;
mod open;
mod play;
mod plumtree;
mod report;
mod study;
mod topology;
mod trace;
mod values;

use std::error::Error;
use std::process::ExitCode;

use clap::Subcommand;
use kv_terminal::exit::{EXIT_USAGE, Outcome};

use crate::agent;
use crate::compare::CompareError;
use crate::experiment::{EXIT_INTERRUPTED, ExperimentError};
use child::ChildArgs;
use compare::{CompareArgs, CompareArgsError};
use experiment::{ExperimentArgs, ExperimentArgsError};
use play::PlayArgs;
use report::ReportArgs;
use topology::TopologyArgs;
pub use trace::TraceArgs;

#[expect(missing_docs, reason = "clap would show a comment as the description of the program")]
#[derive(Debug, Subcommand)]
pub enum LabCommand {
    /// Write a topology file for `node --config` to standard output.
    ///
    /// Nodes are numbered from 1 and laid out in contiguous blocks, one block per host.
    Topology(TopologyArgs),
    /// Compare classic gossip with gossip that matches the network.
    ///
    /// The comparison shows what gossip gains by matching the physical network, by forwarding at once, and by pruning.
    ///
    /// Datagrams follow the shortest path through a network whose links have delays. The rows of the table
    /// cross whom a node sends to (random members, a random overlay, its physical neighbours) with when it
    /// sends (at ticks, at once), and then add pruning. The last two rows have the relays that members use without
    /// configured neighbours, by default and with --follow-paths. Each row has the time until the last node is reached, and the number of links
    /// that the copies cross. Without flags, 16 processes form a hypercube with links of 10 ms, and this takes
    /// about two and a half minutes.
    ///
    /// Matching can lose, too: try `--runtime sim --topology bus` with `--link-delay 0`, or with
    /// `--fail-node 8`.
    ///
    /// Exit codes: 0 all runs ended, even if some nodes were not reached, which the table shows; 1 a run
    /// failed; 2 bad arguments; 130 interrupted.
    Compare(Box<CompareArgs>),
    /// Measure how a key spreads through clusters on one or more hosts.
    ///
    /// Each run starts one process per node (or, with --runtime sim, one state machine in virtual time),
    /// waits until all nodes know each other, writes a key at the first one, and collects the traces. The
    /// output directory contains report.html, a page that replays the runs, results.json, results.csv, plots,
    /// and the traces.
    ///
    /// Exit codes: 0 all runs ended, even if the key did not reach all nodes, which the table shows; 1 a run
    /// failed; 2 bad arguments; 130 interrupted.
    ///
    /// With --hosts, the nodes are spread over several hosts in contiguous blocks: the launcher starts one
    /// `kv-demo agent` on each, and communicates through its standard input and output. The hosts need
    /// kv-demo of this version and must reach each other, UDP and TCP on free ports; the coordinator needs
    /// only the launcher. Clock differences are measured continuously, and the table shows their accuracy.
    Experiment(Box<ExperimentArgs>),
    /// Recompute the results of an experiment from its traces.
    ///
    /// Rewrites everything in the directory except the traces: results.json, results.csv, the plots and
    /// report.html. This page is a single file that works offline: it replays a run of each mode, simulates
    /// the same network with faults that you choose, and contains the tables.
    Report(ReportArgs),
    /// Open an interactive simulation of a cluster in your browser.
    ///
    /// The cluster runs the real protocol, with faults that you cause.
    /// A message spreads by two algorithms side by side. Click a member or a link to break it, change the
    /// network, and share the address, which reproduces what you see; `sim run LINK` repeats it on a
    /// terminal. The page is a single file that works offline.
    Play(PlayArgs),
    /// Start and stop an experiment's nodes on this host.
    ///
    /// `kv-demo experiment --hosts` starts this through SSH or the command given as --launcher, and
    /// communicates over standard input and output. An agent listens on no port and runs only this program.
    /// It stops, with all its nodes, when its input ends or is silent for 15 s.
    Agent,
    /// Run a process of an experiment.
    #[command(hide = true)]
    Child(ChildArgs),
}

impl LabCommand {
    /// Runs the command. An experiment starts the current program again with the command `child`, once for each node.
    pub fn run(&self) -> Outcome {
        match self {
            Self::Topology(args) => args.run(),
            Self::Compare(args) => args.run(),
            Self::Experiment(args) => args.run(),
            Self::Report(args) => args.run(),
            Self::Play(args) => args.run(),
            Self::Agent => Ok(agent::run()?),
            Self::Child(args) => args.run(),
        }
    }
}

/// Exit code for errors of experiments. `None` for other errors.
pub fn exit_code(error: &(dyn Error + 'static)) -> Option<ExitCode> {
    match error.downcast_ref() {
        Some(ExperimentError::Interrupted { .. } | ExperimentError::CalibrationInterrupted) => {
            return Some(ExitCode::from(EXIT_INTERRUPTED));
        }
        Some(ExperimentError::Kill(_)) => return Some(ExitCode::from(EXIT_USAGE)),
        _ => {}
    }
    if matches!(error.downcast_ref(), Some(CompareError::Interrupted)) {
        return Some(ExitCode::from(EXIT_INTERRUPTED));
    }
    let is_usage = error.downcast_ref().is_some_and(ExperimentArgsError::is_usage)
        || error.downcast_ref().is_some_and(CompareArgsError::is_usage);
    is_usage.then_some(ExitCode::from(EXIT_USAGE))
}
