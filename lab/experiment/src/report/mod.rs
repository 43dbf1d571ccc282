//! Results of an experiment: printing, writing and reading.
//!
//! `results.json` contains everything, `results.csv` one row per message for spreadsheets, and the table a summary for
//! the terminal. Files are written atomically.

mod caveats;
pub(crate) mod checks;
mod clocks;
mod csv;
mod delivery;
mod differences;
mod grid;
mod observed;
pub mod original;
mod placement;
mod sentences;
mod setup;
mod short;
pub(crate) mod suite;
pub(crate) mod table;
mod world;

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use clap::{Args as _, Command, FromArgMatches as _};
use kv_config::{Overrides, Preset};
use kv_terminal::output_file::{self, Readers};
use kv_terminal::text_file::{self, TextError};
use serde::{Deserialize, Serialize};

use crate::conditions::Conditions;
use crate::metrics::RunFigures;
use crate::summary::GroupSummary;
use crate::topology::Topology;
use crate::world::{Delay, WorldPlan};

pub(crate) use grid::{Section, sections};
pub(crate) use observed::{Observed, RunCounts};
pub(crate) use placement::{HostedRun, Placement};
pub(crate) use sentences::Answer;
pub(crate) use setup::{QuarterCopies, Setup};
pub(crate) use short::{range, short};

pub(crate) use crate::metrics::HostClock;
pub(crate) use crate::summary::summarise;
pub(crate) use clocks::{offset_of, worst};

/// Maximum length of a results file, in bytes.
const RESULTS_LEN_MAX: u64 = 1 << 30;

/// All results of an experiment. Serialised with these names, in this order.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Results {
    /// Parameters shared by all runs.
    pub header: Header,
    /// Payload, bandwidth and round trips, if the user chose any.
    #[serde(default, skip_serializing_if = "Setup::is_default")]
    pub(crate) setup: Setup,
    /// The faults and counts observed during the runs. `None` in the files of earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) observed: Option<Observed>,
    /// Placement of the nodes on several hosts, for each network. Empty if all nodes ran on the coordinator's host.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) placements: Vec<Placement>,
    /// One entry per run of the suite that had the delays of the thesis.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) quarter_copies: Vec<QuarterCopies>,
    /// Summary by configuration, see [`summarise`].
    pub summary: Vec<GroupSummary>,
    /// Results of all runs, in the order of the summary, and by repeat within a group.
    pub runs: Vec<RunFigures>,
}

/// Parameters shared by all runs of an experiment.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Header {
    /// Versions by name of program or library.
    pub versions: BTreeMap<String, String>,
    /// Preset of protocol parameters. `None` if runs differ.
    pub preset: Option<Preset>,
    /// Gossip interval in milliseconds. `None` if runs differ.
    pub interval_ms: Option<u64>,
    /// Time in which copies were counted, in milliseconds. `None` if runs differ.
    pub window_ms: Option<u64>,
    /// Observation time of the runs, in milliseconds. `None` if runs differ.
    pub horizon_ms: Option<u64>,
    /// Parameters that replaced those of the preset, as command-line flags. Empty if runs differ.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub overrides: Vec<String>,
    /// Load and faults. `None` for a single message without faults, and if runs differ.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub conditions: Option<Conditions>,
    /// Parameters of the start phase. `None` if runs differ or lack them.
    pub barrier: Option<Barrier>,
    /// Conditions of the simulation. `None` for processes, and if runs differ.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub world: Option<WorldPlan>,
    /// Simulated delay of processes. `None` without a delay, and if runs differ.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delay: Option<Delay>,
    /// Calibration of this machine. Empty without a calibration.
    pub calibrate: Vec<Flood>,
    /// Hosts with their largest clock errors. Empty if all nodes ran on one host.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hosts: Vec<HostClock>,
}

impl Header {
    /// Parses the recorded flags. Flags that this version cannot parse count as no flags at all.
    fn parse_overrides(&self) -> Overrides {
        let command = Overrides::augment_args(Command::new("experiment").no_binary_name(true));
        let matches = command.try_get_matches_from(&self.overrides);
        matches.and_then(|matches| Overrides::from_arg_matches(&matches)).unwrap_or_default()
    }
}

/// Parameters of the start phase. Until all nodes see all others (the barrier), membership updates are sent more
/// eagerly than the preset permits. The measurement begins after the return to the preset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Barrier {
    /// Interval of push/pulls until the barrier, in milliseconds.
    pub push_pull_ms: u64,
    /// Factor of the retransmit limit of membership updates until the barrier.
    pub retransmit_mult: u32,
    /// Time between the starts of two nodes, in milliseconds. Also the phase of their ticks where these count from the
    /// start.
    pub spacing_ms: u64,
    /// Minimum time from the first start to the first message, in milliseconds. Where probes count from the start, this
    /// decides whether some fall into the window.
    #[serde(default)]
    pub warm_up_ms: u64,
}

/// Duration of a bare flood along the links of a topology on this machine, without gossip. No protocol can be faster.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Flood {
    /// Topology.
    pub topology: Topology,
    /// Dimension, see [`dim_of`](crate::topology::dim_of).
    pub dim: u32,
    /// Number of nodes.
    pub nodes: u32,
    /// Median of all rounds, in milliseconds.
    pub median_ms: f64,
    /// Number of rounds.
    pub repeats: u32,
}

/// Results file that cannot be written or read.
#[derive(Debug, thiserror::Error)]
pub enum ReportError {
    /// The file could not be written. An older file of this name is unchanged.
    #[error(
        "{}: cannot be written ({reason}): name a file in a folder that this user may write to",
        path.display()
    )]
    Unwritable {
        /// Path of the file.
        path: PathBuf,
        /// Error of the operating system.
        reason: io::Error,
    },
    /// The file could not be read.
    #[error(
        "{}: cannot be read ({reason}): name a results.json that this user may read",
        path.display()
    )]
    Unreadable {
        /// Path of the file.
        path: PathBuf,
        /// Error of the operating system.
        reason: io::Error,
    },
    /// The file does not contain results.
    #[error(
        "{}: not the results of an experiment ({reason}): name a results.json of this version",
        path.display()
    )]
    NotResults {
        /// Path of the file.
        path: PathBuf,
        /// Error of the parser.
        reason: String,
    },
}

impl Results {
    /// Sorts and summarises `runs`.
    #[must_use]
    pub fn new(
        versions: BTreeMap<String, String>,
        calibrate: Vec<Flood>,
        mut runs: Vec<RunFigures>,
    ) -> Self {
        crate::summary::sort(&mut runs);
        let header = Header {
            versions,
            preset: common(runs.iter().map(|run| run.preset)),
            interval_ms: common(runs.iter().map(|run| run.interval_ms)),
            window_ms: common(runs.iter().map(|run| run.window_ms)),
            horizon_ms: common(runs.iter().map(|run| run.horizon_ms)),
            overrides: Vec::new(),
            conditions: None,
            barrier: None,
            world: None,
            delay: None,
            calibrate,
            hosts: Vec::new(),
        };
        let mut summary = summarise(&runs);
        for group in &mut summary {
            let floods = header.calibrate.iter();
            let mut own = floods
                .filter(|flood| (flood.topology, flood.nodes) == (group.topology, group.nodes));
            if let Some(flood) = own.next() {
                group.delivery.compare(flood.median_ms);
            }
        }
        Self {
            header,
            setup: Setup::default(),
            observed: None,
            placements: Vec::new(),
            quarter_copies: Vec::new(),
            summary,
            runs,
        }
    }

    /// Returns whether the runs differ in their settings, so that they cannot be compared.
    pub(crate) fn has_mixed_runs(&self) -> bool {
        self.observed.as_ref().is_some_and(|observed| !observed.mixed_settings.is_empty())
    }

    /// Encodes the results as JSON, with one line for the header, each group and each run, so that two files can be
    /// compared line by line.
    #[must_use]
    pub fn to_json(&self) -> String {
        let mut out = format!("{{\n\"header\": {},\n", json(&self.header));
        if !self.setup.is_default() {
            out.push_str(&format!("\"setup\": {},\n", json(&self.setup)));
        }
        if let Some(observed) = &self.observed {
            out.push_str(&format!("\"observed\": {},\n", json(observed)));
            let findings = checks::findings(self);
            out.push_str(&format!("\"findings\": [{}],\n", json_lines(&findings)));
        }
        if !self.placements.is_empty() {
            out.push_str(&format!("\"placements\": [{}],\n", json_lines(&self.placements)));
        }
        if !self.quarter_copies.is_empty() {
            out.push_str(&format!("\"quarter_copies\": [{}],\n", json_lines(&self.quarter_copies)));
        }
        out.push_str("\"summary\": [");
        out.push_str(&json_lines(&self.summary));
        out.push_str("],\n\"runs\": [");
        out.push_str(&json_lines(&self.runs));
        out.push_str("]\n}\n");
        out
    }

    /// Reads results from a JSON file.
    ///
    /// # Errors
    ///
    /// [`ReportError::Unreadable`] or [`ReportError::NotResults`].
    pub fn read(path: &Path) -> Result<Self, ReportError> {
        let text = text_file::read(path, RESULTS_LEN_MAX).map_err(|bad| {
            let reason = match bad {
                TextError::Unreadable(reason) => reason,
                bad => io::Error::other(bad),
            };
            ReportError::Unreadable { path: path.to_owned(), reason }
        })?;
        serde_json::from_str(&text).map_err(|error| ReportError::NotResults {
            path: path.to_owned(),
            reason: error.to_string(),
        })
    }
}

/// Writes a file atomically: first to a temporary file in the same folder, which is then renamed. Readers find either
/// the old or the new contents.
///
/// # Errors
///
/// [`ReportError::Unwritable`] if the file could not be written.
pub fn write_file(path: &Path, text: &str) -> Result<(), ReportError> {
    output_file::replace(path, Readers::Default, |file| file.write_all(text.as_bytes()))
        .map_err(|reason| ReportError::Unwritable { path: path.to_owned(), reason })
}

/// Returns the value shared by all items. `None` if they differ, or if there are none.
pub(crate) fn common<T: PartialEq>(mut values: impl Iterator<Item = T>) -> Option<T> {
    let first = values.next()?;
    values.all(|value| value == first).then_some(first)
}

fn json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("figures have no keys that JSON cannot hold")
}

fn json_lines(values: &[impl Serialize]) -> String {
    let lines: Vec<String> = values.iter().map(|value| format!("\n{}", json(value))).collect();
    lines.join(",")
}

#[cfg(test)]
pub(crate) mod tests {
    use std::fs;

    use kv_config::Mode;
    use kv_terminal::table::WIDTH_MAX;

    use super::*;
    use crate::metrics::{Delivery, Overlay, Runtime, rounded};

    impl Results {
        pub(crate) fn to_table(&self) -> String {
            self.to_table_within(WIDTH_MAX)
        }
    }

    #[test]
    fn results_read_back_as_they_were_written() {
        let temp_dir = tempfile::tempdir().unwrap();
        let path = temp_dir.path().join("round-trip.json");
        let results = results();
        write_file(&path, &results.to_json()).unwrap();
        let read = Results::read(&path).unwrap();
        assert_eq!(read, results);
    }

    #[test]
    fn json_has_a_line_per_group_and_per_run_in_a_fixed_order() {
        let json = results().to_json();
        let starts: Vec<&str> = json.lines().map(|line| &line[..line.len().min(12)]).collect();
        assert_eq!(starts[0], "{");
        assert_eq!(starts[1], "\"header\": {\"");
        assert_eq!(starts[2], "\"summary\": [");
        assert_eq!(starts[3], "{\"topology\":");
        assert_eq!(json.lines().count(), 5 + results().summary.len() + results().runs.len());
        let value: serde_json::Value = serde_json::from_str(&json).unwrap();
        assert_eq!(value["header"]["window_ms"], 4_000);
        assert_eq!(value["summary"].as_array().unwrap().len(), results().summary.len());
    }

    #[test]
    fn empty_results_are_still_results() {
        let empty = Results::new(BTreeMap::new(), vec![], vec![]);
        assert_eq!(serde_json::from_str::<Results>(&empty.to_json()).unwrap(), empty);
        assert_eq!(empty.header.window_ms, None);
    }

    #[test]
    fn the_header_has_what_all_runs_share() {
        let mut runs = results().runs;
        runs[0].window_ms = 9;
        let header = Results::new(BTreeMap::new(), vec![], runs).header;
        assert_eq!(header.window_ms, None);
        assert_eq!(header.horizon_ms, Some(20_000));
        assert_eq!(header.preset, Some(Preset::Lan));
    }

    #[test]
    fn the_order_of_runs_does_not_matter() {
        let backwards = results().runs.into_iter().rev().collect();
        let again = Results::new(results().header.versions, results().header.calibrate, backwards);
        assert_eq!(again.to_json(), results().to_json());
    }

    #[test]
    fn writing_replaces_the_file_atomically_without_temporary_files() {
        let temp_dir = tempfile::tempdir().unwrap();
        let folder = temp_dir.path().join("atomic");
        fs::create_dir_all(&folder).unwrap();
        let path = folder.join("results.csv");
        write_file(&path, "old, and longer than the new one").unwrap();
        write_file(&path, "new").unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "new");
        assert_eq!(fs::read_dir(&folder).unwrap().count(), 1);
    }

    #[test]
    fn a_failed_write_leaves_the_old_file_and_nothing_else() {
        // A folder cannot be replaced by a file, so the rename fails after all bytes were written.
        let temp_dir = tempfile::tempdir().unwrap();
        let folder = temp_dir.path().join("occupied");
        let occupied = folder.join("results.json");
        fs::create_dir_all(&occupied).unwrap();
        let error = write_file(&occupied, "new").unwrap_err().to_string();
        assert_eq!(fs::read_dir(&folder).unwrap().count(), 1);
        assert!(error.starts_with(&format!("{}: cannot be written (", occupied.display())));
        assert_eq!(error.lines().count(), 1);
    }

    #[test]
    fn errors_for_missing_and_invalid_files_are_one_line() {
        let temp_dir = tempfile::tempdir().unwrap();
        let path = temp_dir.path().join("other.json");
        let missing = Results::read(&path).unwrap_err().to_string();
        fs::write(&path, "{\"runs\": 3}").unwrap();
        let other = Results::read(&path).unwrap_err().to_string();
        assert!(missing.contains(": cannot be read ("), "{missing}");
        assert!(other.contains(": not the results of an experiment (invalid type"), "{other}");
        assert_eq!((missing.lines().count(), other.lines().count()), (1, 1));
    }

    /// Results of an experiment with two topologies, four modes and three repeats.
    pub(crate) fn results() -> Results {
        let mut runs = Vec::new();
        for (topology, dim) in [(Topology::Bus, 2), (Topology::Hypercube, 4)] {
            for mode in Mode::ALL {
                for repeat in 0..3 {
                    runs.push(run(topology, dim, mode, repeat));
                }
            }
        }
        let versions = BTreeMap::from([("kv-demo".to_owned(), "0.1.0".to_owned())]);
        let flood = Flood {
            topology: Topology::Hypercube,
            dim: 4,
            nodes: 16,
            median_ms: 0.42,
            repeats: 20,
        };
        Results::new(versions, vec![flood], runs)
    }

    /// Figures in realistic proportions between the modes.
    pub(crate) fn run(topology: Topology, dim: u32, mode: Mode, repeat: u32) -> RunFigures {
        let nodes = 1_u32 << dim;
        let (step_us, copies, immediate) = match mode {
            Mode::ThesisClassic => (70_000, 11_392, 0),
            Mode::ThesisMatching => (90_000, 320, 0),
            Mode::Classic => (80_000, 291, 0),
            Mode::Matching => (100, 0, u64::from(nodes) + 3),
        };
        let receipts_ms: Vec<f64> =
            (1..nodes).map(|node| f64::from(step_us * (4 * node + repeat) / 4) / 1_000.0).collect();
        RunFigures {
            topology,
            dim,
            nodes,
            mode,
            overlay: Overlay::of(mode, topology, Overrides::default()),
            repeat,
            runtime: Runtime::Udp,
            preset: Preset::Lan,
            convergence_rate: 1.0,
            convergence_ms: receipts_ms.last().copied(),
            tick_copies_until_convergence: Some(copies / 4),
            tick_copies_in_window: copies,
            immediate_copies: Some(immediate),
            piggybacked_copies: Some(u64::from(repeat)),
            datagrams_in_window: Some(copies / 2 + immediate),
            bytes_in_window: Some(copies * 60 + immediate * 90),
            rmr: Some(rounded((copies + immediate) as f64 / f64::from(nodes - 1) - 1.0)),
            last_delivery_hop: Some(dim),
            infected_per_epoch: vec![1, nodes - 1],
            immediate_copies_until_convergence: Some(immediate),
            piggybacked_copies_until_convergence: Some(0),
            copies_until_convergence: Some(copies / 4 + immediate),
            delivery: Delivery {
                live: nodes,
                reliability: 1.0,
                t50_ms: Some(receipts_ms[(nodes as usize / 2).saturating_sub(2)]),
                t99_ms: receipts_ms.last().copied(),
                t_full_ms: receipts_ms.last().copied(),
                repair_copies: Some(0),
                out_degree_max: Some(copies / 8 + 4),
                control_messages: Some(12.0),
                control_bytes: Some(480.0),
                flaps: Some(0.5),
                parts: (!mode.is_classic()).then_some(1),
                ..Delivery::default()
            },
            interval_ms: 200,
            window_ms: 4_000,
            horizon_ms: 20_000,
            receipts_ms,
            error: None,
        }
    }
}
