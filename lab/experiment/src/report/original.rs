//! Evaluation of nodes that were started by hand: those of the original program, and ours with `--trace`.
//!
//! The figures are those of the original's scripts. These count each copy of a message as a *packet*, unless the copy
//! was added to a probe or a similar datagram that was sent anyway.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{fs, io};

use kv_config::{Mode, Preset};
use kv_terminal::table::{Column, NONE, Sheet};
use kv_terminal::terminal::escape;
use serde::Serialize;

use crate::metrics::{self, MetricsError, Overlay, Run, RunFigures, Runtime, Scene};
use crate::topology::{Topology, dim_of};
use crate::trace::{self, Event, RumorTag, Trace, TraceError, TraceFormat, Why};

/// Time after the creation of a message in which receipts count, in milliseconds. Logs continue for as long as their
/// nodes ran.
const HORIZON_MS: u64 = 3_600_000;
/// Tick interval of the original program, in milliseconds.
const INTERVAL_MS: u64 = 500;
/// Smallest clock skew that is reported, in nanoseconds. Times are printed with this precision.
const SKEW_MIN_NS: u64 = 100_000;
/// Nanoseconds per millisecond.
const NS_PER_MS: u64 = 1_000_000;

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

/// Results of one message, including those that [`OriginalRun`] cannot hold, because programs write that struct as a
/// literal. A figure is `None` if the logs do not contain it.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct MessageFigures {
    #[serde(flatten)]
    run: OriginalRun,
    /// Number of all copies, including the piggybacked ones.
    copies_in_window: Option<u64>,
    datagrams_in_window: Option<u64>,
    bytes_in_window: Option<u64>,
    /// Reasons why the figures may mislead.
    warnings: Vec<String>,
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

/// Evaluates the runs with logs in a folder, in its subfolder `logs`, or in `PROGRAM/logs` below it. Empty without logs.
/// Packets are counted for `window_ms`, by default for D seconds among 2^D nodes.
///
/// # Errors
///
/// [`OriginalError`] if logs are invalid.
pub fn read(dir: &Path, window_ms: Option<u64>) -> Result<Vec<OriginalRun>, OriginalError> {
    Ok(read_messages(dir, window_ms)?.into_iter().map(|message| message.run).collect())
}

/// Evaluates logs like [`read`], and returns all figures.
pub(crate) fn read_messages(
    dir: &Path,
    window_ms: Option<u64>,
) -> Result<Vec<MessageFigures>, OriginalError> {
    let mut messages = Vec::new();
    for dir in folders(dir) {
        let traces = logs(&dir)?;
        if !traces.is_empty() {
            let measured = measure(&dir, traces, window_ms);
            messages.extend(measured.map_err(|error| OriginalError::Run { dir, error })?);
        }
    }
    Ok(messages)
}

fn measure(
    dir: &Path,
    mut traces: Vec<Trace>,
    window_ms: Option<u64>,
) -> Result<Vec<MessageFigures>, MetricsError> {
    let creations = traces.iter().flat_map(|trace| &trace.events).filter_map(|event| match event {
        Event::Create { t, id } => Some((*id, *t)),
        _ => None,
    });
    let messages = u32::try_from(creations.clone().count().max(1)).unwrap_or(u32::MAX);
    let created: BTreeMap<RumorTag, u64> = creations.collect();
    let has_all_copies = traces.iter().all(|trace| trace.mode.is_some());
    let has_datagrams = traces.iter().all(|trace| trace.format == TraceFormat::Json);
    let warnings = check_logs(&traces, &created);
    traces.iter_mut().for_each(|trace| assign_copies(trace, &created));
    let scene = Scene { messages, ..Scene::default() };
    let mut in_order: Vec<_> = created.into_iter().collect();
    in_order.sort_by_key(|&(_, t)| t);
    let figures = metrics::measure_all(&run(traces.len(), window_ms), &scene, &traces)?;
    let message = |figures: RunFigures| {
        let run = OriginalRun::of(dir, traces.len(), &figures);
        let piggybacked = figures.piggybacked_copies.filter(|_| has_all_copies);
        let copies_in_window =
            piggybacked.map(|copies| copies.saturating_add(run.packets_in_window));
        let creation = in_order.get(figures.delivery.message as usize);
        let early_end = creation.and_then(|&it| check_end(&traces, it, run.window_ms));
        MessageFigures {
            copies_in_window,
            datagrams_in_window: figures.datagrams_in_window.filter(|_| has_datagrams),
            bytes_in_window: figures.bytes_in_window.filter(|_| has_datagrams),
            warnings: warnings
                .iter()
                .cloned()
                .chain(run.check(copies_in_window))
                .chain(early_end)
                .collect(),
            run,
        }
    };
    Ok(figures.into_iter().map(message).collect())
}

/// Makes each sent copy of a trace count for its own message. `created` has the time of each message's creation.
fn assign_copies(trace: &mut Trace, created: &BTreeMap<RumorTag, u64>) {
    // Afterwards each copy names its message, as in a JSON trace.
    trace.format = TraceFormat::Json;
    for event in &mut trace.events {
        if let Event::Send { t, rumors, .. } = event {
            // A node whose clock is behind seems to send copies before the window begins.
            *t = rumors.iter().filter_map(|(tag, _)| created.get(tag).copied()).fold(*t, u64::max);
            if rumors.is_empty() {
                // The original program does not name the message, and its scripts count every packet.
                rumors.extend(created.keys().map(|&tag| (tag, 1)));
            }
        }
    }
}

/// Returns warnings that concern all messages of these logs.
fn check_logs(traces: &[Trace], created: &BTreeMap<RumorTag, u64>) -> Vec<String> {
    let events = || traces.iter().flat_map(|trace| trace.events.iter().map(move |it| (trace, it)));
    let mut warnings = Vec::new();
    let early = events().filter_map(|(trace, event)| match event {
        Event::Recv { t, id, .. } => Some((created.get(id)?.checked_sub(*t)?, &trace.node)),
        _ => None,
    });
    if let Some((ns, node)) = early.max().filter(|&(ns, _)| ns >= SKEW_MIN_NS) {
        warnings.push(format!(
            "{node} received a message {:.1} ms before its creation, so the times are wrong: synchronise the clocks",
            ns as f64 / 1e6
        ));
    }
    let known: Option<BTreeSet<_>> = traces.iter().map(|trace| trace.addr).collect();
    warnings.extend(events().find_map(|(_, event)| match event {
        Event::Send { to, .. } if !known.as_ref()?.contains(to) => {
            Some(format!("the node at {to} has no trace here, and is not counted: add its trace"))
        }
        _ => None,
    }));
    if created.len() > 1 && traces.iter().any(|trace| trace.mode.is_none()) {
        let warning = "these logs do not name the message of a packet, so each window counts the packets of all messages";
        warnings.push(warning.to_owned());
    }
    let formats: Vec<_> =
        traces.iter().filter(|it| !it.events.is_empty()).map(|it| it.format).collect();
    if formats.windows(2).any(|pair| pair[0] != pair[1]) {
        let warning = "the two formats may name a message differently: give all nodes the same --trace-format";
        warnings.push(warning.to_owned());
    }
    warnings
}

/// Returns a warning if the traces end within the window of a message, given by its id and its time of creation.
fn check_end(traces: &[Trace], (id, created): (RumorTag, u64), window_ms: u64) -> Option<String> {
    let times = traces.iter().flat_map(|trace| &trace.events).filter_map(|event| match event {
        Event::Send { t, .. } | Event::Recv { t, .. } | Event::End { t, .. } => Some(*t),
        _ => None,
    });
    let covered_ms = times.max()?.saturating_sub(created) / NS_PER_MS;
    let has_end = |trace: &Trace| matches!(trace.events.last(), Some(Event::End { .. }));
    // A node that was started by hand does not record its end, and most modes fall silent by themselves. Silence
    // therefore shows the end only among nodes that forward duplicates, because those never stop sending.
    let pause_ms = match traces.iter().all(has_end) {
        true => 0,
        false => traces.iter().filter_map(|trace| pause_of_endless_sender(trace, id)).max()?,
    };
    (covered_ms + pause_ms < window_ms).then(|| {
        format!(
            "the traces cover only {:.1} s of a window of {} s: let the nodes run longer, or give a shorter --window",
            covered_ms as f64 / 1e3,
            window_ms as f64 / 1e3
        )
    })
}

/// Returns the longest pause between a node's ticks with a message, in milliseconds. `None` unless the node forwards
/// duplicates, which shows in a datagram with several copies of the message.
fn pause_of_endless_sender(trace: &Trace, id: RumorTag) -> Option<u64> {
    let mut datagrams = BTreeMap::new();
    for event in &trace.events {
        if let Event::Send { t, to, why: Why::Tick, rumors, .. } = event
            && let Some(&(_, copies)) = rumors.iter().find(|it| it.0 == id)
        {
            *datagrams.entry((*t, *to)).or_insert(0) += u64::from(copies);
        }
    }
    let pauses =
        datagrams.keys().zip(datagrams.keys().skip(1)).map(|(a, b)| (b.0 - a.0) / NS_PER_MS);
    datagrams.values().any(|&copies| copies > 1).then(|| pauses.fold(INTERVAL_MS, u64::max))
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

/// Reads the logs in a folder. Our traces may have any name, and those of the original end in `.log`.
fn logs(dir: &Path) -> Result<Vec<Trace>, TraceError> {
    let is_log = |path: &PathBuf| {
        path.extension().is_some_and(|it| it == "log") || trace::is_trace_file(path)
    };
    let paths = entries(dir).unwrap_or_default().into_iter().filter(is_log);
    let mut traces: Vec<Trace> = paths.map(|path| trace::read(&path)).collect::<Result<_, _>>()?;
    // Among logs of the original, a log without events belongs to a node that was not reached. Our traces always name
    // their mode, so among them such a file is something else, such as a node's standard error.
    if traces.iter().all(|trace| trace.mode.is_some() || trace.is_blank()) {
        traces.retain(|trace| trace.mode.is_some());
    }
    Ok(traces)
}

/// Parameters of the run. The links and the mode are placeholders, which do not affect the results.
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
    fn of(dir: &Path, nodes: usize, figures: &RunFigures) -> Self {
        let until =
            figures.copies_until_convergence.zip(figures.piggybacked_copies_until_convergence);
        let between_ticks = [figures.immediate_copies, figures.delivery.repair_copies];
        Self {
            logs: dir.to_owned(),
            nodes,
            reached: figures.receipts_ms.len() + 1,
            convergence_ms: figures.convergence_ms,
            packets_until_convergence: until.map(|(all, piggybacked)| all - piggybacked),
            packets_in_window: between_ticks
                .into_iter()
                .flatten()
                .fold(figures.tick_copies_in_window, u64::saturating_add),
            window_ms: figures.window_ms,
            error: figures.error.clone(),
        }
    }

    /// Returns a warning if the counts cannot be the whole cost of the message.
    fn check(&self, copies: Option<u64>) -> Option<String> {
        let warning = if self.convergence_ms? >= self.window_ms as f64 {
            "the window ends before a message has reached its last node: give a longer --window"
        } else if copies.is_none() && self.packets_in_window == 0 {
            "these logs contain only the packets of ticks, and a message travelled without any"
        } else if copies?.saturating_add(1) < self.reached as u64 {
            "a message has fewer copies than receivers: traces lack the copies that travel over TCP, as large values may"
        } else {
            return None;
        };
        Some(warning.to_owned())
    }

    /// Name of the program and its folder, as in `mgossip/logs`.
    fn name(&self) -> String {
        let parts = self.logs.components().map(|part| part.as_os_str().to_string_lossy());
        let parts: Vec<_> = parts.collect();
        escape(&parts[parts.len().saturating_sub(2)..].join("/")).into_owned()
    }
}

impl MessageFigures {
    fn row(&self) -> Vec<String> {
        let run = &self.run;
        let count = |count: Option<u64>| count.map_or_else(|| NONE.to_owned(), |it| it.to_string());
        vec![
            run.name(),
            format!("{} of {}", run.reached, run.nodes),
            run.convergence_ms.map_or_else(|| NONE.to_owned(), |ms| format!("{ms:.1}")),
            count(run.packets_until_convergence),
            run.packets_in_window.to_string(),
            format!("{} s", run.window_ms as f64 / 1e3),
            count(self.copies_in_window),
        ]
    }
}

/// Formats the results as a table for a terminal of the given width.
#[must_use]
#[cfg(test)]
fn to_table(runs: &[OriginalRun], width: usize) -> String {
    let message = |run: &OriginalRun| MessageFigures {
        run: run.clone(),
        copies_in_window: None,
        datagrams_in_window: None,
        bytes_in_window: None,
        warnings: Vec::new(),
    };
    messages_to_table(&runs.iter().map(message).collect::<Vec<_>>(), width)
}

/// Formats one row for each message, and each distinct warning below the table.
pub(crate) fn messages_to_table(messages: &[MessageFigures], width: usize) -> String {
    let columns = [
        Column { blanks: 0, ..Column::words("logs") },
        Column::new("reached", 2),
        Column::new("convergence ms", 2),
        Column::new("packets until", 2),
        Column::new("in window", 2),
        Column::new("of", 2),
        Column::new("copies", 2),
    ];
    let mut text =
        Sheet::new(&columns, messages.iter().map(MessageFigures::row).collect()).to_text(width);
    let notes = messages.iter().flat_map(|MessageFigures { run, warnings, .. }| {
        run.error.iter().chain(warnings).map(|note| format!("{}: {}\n", run.name(), escape(note)))
    });
    text.extend(notes.collect::<BTreeSet<_>>());
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::trace::TraceWriter;

    #[test]
    fn traces_that_end_within_the_window_cause_a_warning_but_quiet_ones_do_not() {
        let (id, to) = (RumorTag(1), ([127, 0, 0, 1], 1).into());
        for (format, copies, has_end, window_ms, is_cut) in [
            (TraceFormat::Json, 3, false, 60_000, true),
            (TraceFormat::Thesis, 3, false, 60_000, true),
            (TraceFormat::Json, 3, false, 4_900, false),
            (TraceFormat::Json, 1, false, 60_000, false),
            (TraceFormat::Thesis, 1, false, 60_000, false),
            (TraceFormat::Json, 1, true, 60_000, true),
            (TraceFormat::Json, 1, true, 4_000, false),
        ] {
            let at = |seconds: u64| seconds * 1_000 * NS_PER_MS;
            let send =
                |t| Event::Send { t, to, why: Why::Tick, bytes: 50, rumors: vec![(id, copies)] };
            let start = Event::Node { t: 0, node: "n".into(), addr: to, mode: Mode::ThesisClassic };
            let mut events = vec![start, Event::Create { t: at(1), id }];
            events.extend((2..=5).map(at).map(send));
            events.extend(has_end.then(|| Event::End { t: at(5), counters: BTreeMap::new() }));
            let mut writer = TraceWriter::new(Vec::new(), format);
            for event in &events {
                writer.record(event, Some(1)).unwrap();
            }
            let trace = trace::parse("n", &writer.into_inner().unwrap()[..]).unwrap();
            let messages = measure(Path::new("logs"), vec![trace], Some(window_ms)).unwrap();
            let text = messages_to_table(&messages, 200);
            assert_eq!(
                text.contains("the traces cover only 4.0 s of"),
                is_cut,
                "{events:?}\n{text}"
            );
        }
    }

    #[test]
    fn both_formats_count_each_copy_for_its_own_message_even_if_a_clock_is_behind() {
        let addr = |port| ([127, 0, 0, 1], port).into();
        let at = |ms: u64| ms * 1_000_000;
        let create = |ms, id| (Event::Create { t: at(ms), id: RumorTag(id) }, id);
        let receive =
            |ms, id| (Event::Recv { t: at(ms), id: RumorTag(id), from: None, hop: None }, id);
        let send = |ms, why, id| {
            (
                Event::Send {
                    t: at(ms),
                    to: addr(1),
                    why,
                    bytes: 50,
                    rumors: vec![(RumorTag(id), 1)],
                },
                id,
            )
        };
        let nodes = [
            vec![create(100, 1), send(100, Why::Now, 1), create(105, 2), send(105, Why::Now, 2)],
            // Rumour 9 is no write, and no trace records its creation.
            vec![
                receive(110, 1),
                send(111, Why::Repair, 1),
                send(112, Why::Ack, 1),
                send(113, Why::Now, 9),
            ],
            vec![send(97, Why::Tick, 2), receive(97, 2)],
        ];
        for format in [TraceFormat::Json, TraceFormat::Thesis] {
            let trace = |(port, events): (u16, &Vec<(Event, u64)>)| {
                let (node, mut writer) = (format!("n{port}"), TraceWriter::new(Vec::new(), format));
                let start = Event::Node {
                    t: 0,
                    node: node.clone(),
                    addr: addr(port),
                    mode: Mode::Matching,
                };
                writer.record(&start, None).unwrap();
                for (event, id) in events {
                    writer.record(event, Some(id.cast_signed() + 40)).unwrap();
                }
                trace::parse(&node, &writer.into_inner().unwrap()[..]).unwrap()
            };
            let traces: Vec<_> = (1..).zip(&nodes).map(trace).collect();
            let messages = measure(Path::new("logs"), traces.clone(), None).unwrap();
            assert_eq!(messages[0].row(), ["logs", "2 of 3", "10.0", "1", "2", "2 s", "3"]);
            assert_eq!(messages[1].row(), ["logs", "2 of 3", "0.0", "2", "2", "2 s", "2"]);
            assert_eq!(messages[0].bytes_in_window, (format == TraceFormat::Json).then_some(150));
            assert!(messages[1].warnings[0].starts_with("n3 received a message 8.0 ms before"));
            let short = measure(Path::new("logs"), traces, Some(5)).unwrap();
            assert!(short[0].warnings[1].ends_with("give a longer --window"));
        }
    }

    #[test]
    fn logs_of_the_original_give_the_results_of_its_scripts() {
        let temp_dir = tempfile::tempdir().unwrap();
        let dir = temp_dir.path().to_owned();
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
        assert!(read(&dir.join("nowhere"), None).unwrap().is_empty());
    }
}
