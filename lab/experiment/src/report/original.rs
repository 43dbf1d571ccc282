//! Reader for logs of the original program, `logs/NodeN.log`. Computes the same figures as its own scripts.

use std::path::{Path, PathBuf};
use std::{fs, io};

use kv_config::table::{Column, NONE, Sheet};
use kv_config::terminal::escape;
use kv_config::{Mode, Preset};
use serde::Serialize;

use crate::metrics::{self, MetricsError, Overlay, Run, RunFigures, Runtime, Scene};
use crate::topology::{Topology, dim_of};
use crate::trace::{self, Event, Trace, TraceError, TraceFormat};

/// Time after the creation of a message in which receipts count, in milliseconds. Logs continue for as long as their
/// nodes ran.
const HORIZON_MS: u64 = 3_600_000;
/// Tick interval of the original program, in milliseconds.
const INTERVAL_MS: u64 = 500;

/// Results of one message.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct OriginalRun {
    /// Folder of the logs.
    pub logs: PathBuf,
    /// Number of logs.
    pub nodes: usize,
    /// Number of logs with the message, including the creator's.
    pub reached: usize,
    /// Time from the creation to the last first receipt, in milliseconds. `None` if no node received the message.
    pub convergence_ms: Option<f64>,
    /// Number of packets until convergence.
    pub packets_until_convergence: Option<u64>,
    /// Number of packets in the window.
    pub packets_in_window: u64,
    /// Length of the window, in milliseconds.
    pub window_ms: u64,
    /// Missing or truncated logs, because of which the results may be too low.
    pub error: Option<String>,
}

/// Reason why logs do not form a valid run. One line that names the fix.
#[derive(Debug, thiserror::Error)]
pub enum OriginalError {
    /// A log could not be decoded.
    #[error(transparent)]
    Log(#[from] TraceError),
    /// The logs of a folder do not match.
    #[error("{}: {error}", escape(&dir.display().to_string()))]
    Run {
        /// Path of the folder.
        dir: PathBuf,
        /// Reason.
        error: MetricsError,
    },
}

/// Evaluates the runs with logs in a folder, in its subfolder `logs`, or in `PROGRAM/logs` below it. Empty without logs
/// of the original program. Packets are counted for `window_ms`, by default for D seconds among 2^D nodes.
///
/// # Errors
///
/// [`OriginalError`] if logs are invalid.
pub fn read(dir: &Path, window_ms: Option<u64>) -> Result<Vec<OriginalRun>, OriginalError> {
    let mut runs = Vec::new();
    for dir in folders(dir) {
        let traces = logs(&dir)?;
        let creations = traces.iter().flat_map(|trace| &trace.events);
        let creations = creations.filter(|event| matches!(event, Event::Create { .. })).count();
        let is_original = |trace: &Trace| trace.format == TraceFormat::Thesis && !trace.is_blank();
        if !traces.iter().any(is_original) {
            continue;
        }
        let run = run(traces.len(), window_ms);
        let messages = u32::try_from(creations.max(1)).unwrap_or(u32::MAX);
        let scene = Scene { messages, ..Scene::default() };
        let figures = metrics::measure_all(&run, &scene, &traces)
            .map_err(|error| OriginalError::Run { dir: dir.clone(), error })?;
        runs.extend(
            figures.into_iter().map(|figures| OriginalRun::of(&dir, traces.len(), figures)),
        );
    }
    Ok(runs)
}

fn folders(dir: &Path) -> Vec<PathBuf> {
    let mut programs = entries(dir).unwrap_or_default();
    programs.retain(|path| path.join("logs").is_dir());
    let inner = programs.into_iter().map(|program| program.join("logs"));
    [dir.to_owned(), dir.join("logs")].into_iter().chain(inner).collect()
}

fn entries(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths: Vec<PathBuf> =
        fs::read_dir(dir)?.map(|entry| Ok(entry?.path())).collect::<io::Result<_>>()?;
    paths.sort();
    Ok(paths)
}

fn logs(dir: &Path) -> Result<Vec<Trace>, TraceError> {
    let is_log = |path: &PathBuf| path.extension().is_some_and(|it| it == "log");
    let paths = entries(dir).unwrap_or_default().into_iter().filter(is_log);
    paths.map(|path| trace::read(&path)).collect()
}

/// Parameters of the run. Logs contain neither links nor mode, which do not affect the results.
fn run(nodes: usize, window_ms: Option<u64>) -> Run {
    let nodes = u32::try_from(nodes).unwrap_or(u32::MAX);
    let (topology, dim) = (Topology::Bus, dim_of(nodes as usize));
    Run {
        topology,
        dim,
        nodes,
        mode: Mode::ThesisMatching,
        overlay: Overlay::Static,
        repeat: 0,
        runtime: Runtime::Udp,
        preset: Preset::Thesis,
        interval_ms: INTERVAL_MS,
        window_ms: window_ms.unwrap_or_else(|| metrics::window_ms(Preset::Thesis, topology, dim)),
        horizon_ms: HORIZON_MS,
    }
}

impl OriginalRun {
    fn of(dir: &Path, nodes: usize, figures: RunFigures) -> Self {
        Self {
            logs: dir.to_owned(),
            nodes,
            reached: figures.receipts_ms.len() + 1,
            convergence_ms: figures.convergence_ms,
            packets_until_convergence: figures.tick_copies_until_convergence,
            packets_in_window: figures.tick_copies_in_window,
            window_ms: figures.window_ms,
            error: figures.error,
        }
    }

    /// Name of the program and its folder, as in `mgossip/logs`.
    fn name(&self) -> String {
        let parts = self.logs.components().map(|part| part.as_os_str().to_string_lossy());
        let parts: Vec<_> = parts.collect();
        escape(&parts[parts.len().saturating_sub(2)..].join("/")).into_owned()
    }

    fn row(&self) -> Vec<String> {
        let figure = |figure: Option<String>| figure.unwrap_or_else(|| NONE.to_owned());
        vec![
            self.name(),
            format!("{} of {}", self.reached, self.nodes),
            figure(self.convergence_ms.map(|ms| format!("{ms:.1}"))),
            figure(self.packets_until_convergence.map(|packets| packets.to_string())),
            self.packets_in_window.to_string(),
            format!("{} s", self.window_ms as f64 / 1e3),
        ]
    }
}

/// Formats the results as a table for a terminal of the given width.
#[must_use]
pub fn to_table(runs: &[OriginalRun], width: usize) -> String {
    let columns = [
        Column { blanks: 0, ..Column::words("logs of the original") },
        Column::new("reached", 2),
        Column::new("convergence ms", 2),
        Column::new("packets until", 2),
        Column::new("in window", 2),
        Column::new("of", 2),
    ];
    let mut text = Sheet::new(&columns, runs.iter().map(OriginalRun::row).collect()).to_text(width);
    for run in runs {
        if let Some(error) = &run.error {
            text.push_str(&format!("{}: {}\n", run.name(), escape(error)));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logs_of_the_original_give_the_results_of_its_scripts() {
        let dir = std::env::temp_dir().join(format!("rumormill-original-{}", std::process::id()));
        let logs = dir.join("mgossip/logs");
        fs::create_dir_all(&logs).unwrap();
        let at = |ms: u64| 1_700_000_000_000_000_000 + ms * 1_000_000;
        let send = |ms| format!("I send a packet to 10.0.0.2:30001, now time {}\n", at(ms));
        let write =
            |node: u32, text: &str| fs::write(logs.join(format!("Node{node}.log")), text).unwrap();
        let created =
            format!("I create a message called 7, now time {}, broadcast to others\n", at(0));
        write(1, &[created, send(100), send(300), send(2_500)].concat());
        write(2, &format!("I receive a message called 7, now time is {}\n{}", at(250), send(251)));
        write(3, "");
        write(4, &format!("I receive a message called 7, now time is {}\n", at(120)));
        for (given, window_ms, packets) in
            [(&dir, None, 3), (&dir.join("mgossip"), Some(200), 1), (&logs, Some(3_000), 4)]
        {
            let runs = read(given, window_ms).unwrap();
            assert_eq!(runs.len(), 1, "{given:?}");
            let run = &runs[0];
            assert_eq!((run.reached, run.nodes, run.convergence_ms), (3, 4, Some(250.0)));
            assert_eq!((run.packets_until_convergence, run.packets_in_window), (Some(1), packets));
        }
        let table = to_table(&read(&logs, None).unwrap(), 200);
        assert!(
            table.contains("mgossip/logs") && table.contains("3 of 4") && table.contains("250.0"),
            "{table}"
        );
        assert!(read(&std::env::temp_dir().join("nowhere"), None).unwrap().is_empty());
        fs::remove_dir_all(&dir).unwrap();
    }
}
