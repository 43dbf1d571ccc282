//! Folder of an experiment, with its runs, graphs and results.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use kv_terminal::terminal::tell;
use kv_terminal::text_file;

use super::cluster_error::FileError;
use super::error::ExperimentError;
use super::observation;
use super::plans::label;
use super::run::{self, RunRecord};
use crate::conditions::Conditions;
use crate::metrics::{Run, RunFigures};
use crate::plot::{self, TimeAxis};
use crate::report::{
    self, Barrier, Flood, HostClock, HostedRun, Placement, QuarterCopies, Results, Setup,
};
use crate::topology::{self, Graph, RoundTrips, SourceError, Topology};
use crate::world::{Delay, WorldPlan};

/// Maximum length of the list of floods, in bytes.
const FLOODS_LEN_MAX: u64 = 16 << 20;

/// Evaluates all runs of a folder again, from their traces. Unfinished runs are left out.
///
/// # Errors
///
/// [`ExperimentError`] if files are missing or invalid.
pub(crate) fn report_again(dir: &Path) -> Result<Results, ExperimentError> {
    let RunFolders { dirs: mut run_dirs, copies } = runs(dir)?;
    for (copy, original) in copies {
        tell(format!("{copy} is a copy of {original}, and is left out"));
    }
    let all = run_dirs.len();
    if run_dirs.iter().any(|dir| run::is_finished(dir)) {
        run_dirs.retain(|dir| run::is_finished(dir));
    }
    if run_dirs.len() < all {
        let left_out = all - run_dirs.len();
        tell(format!(
            "{left_out} unfinished runs are left out; to continue, give the same flags with --resume"
        ));
    }
    let mut figures = Vec::with_capacity(run_dirs.len());
    for run_dir in &run_dirs {
        let label = || run_dir.display().to_string();
        let failed = |error| ExperimentError::Run { label: label(), error };
        let graph = read_graph(dir, &run::read_run_file(run_dir).map_err(failed)?.run)?;
        figures.extend(run::measure_again(run_dir, &graph).map_err(failed)?);
    }
    let run_dirs = run_dirs.iter().map(PathBuf::as_path);
    write_results(dir, run_dirs, read_floods(dir), figures)
}

/// Settings common to all runs of an experiment.
struct CommonSettings {
    conditions: Option<Conditions>,
    overrides: Vec<String>,
    barrier: Option<Barrier>,
    world: Option<WorldPlan>,
    delay: Option<Delay>,
    /// Clock offsets of the hosts, each with its largest error.
    hosts: Vec<HostClock>,
}

fn common_settings(records: &[RunRecord]) -> CommonSettings {
    let files = || records.iter().map(|record| &record.file);
    let conditions = report::common(files().map(|file| file.conditions));
    CommonSettings {
        conditions: conditions.filter(|conditions| *conditions != Conditions::default()),
        overrides: report::common(files().map(|file| file.overrides.clone())).unwrap_or_default(),
        barrier: report::common(files().map(|file| file.barrier)),
        world: report::common(files().map(|file| file.world)).flatten(),
        delay: report::common(files().map(|file| file.delay)).flatten(),
        hosts: report::worst(files().flat_map(|file| file.hosts.clone())),
    }
}

fn read_records(run_dirs: &[&Path]) -> Result<Vec<RunRecord>, ExperimentError> {
    let read = |dir: &&Path| {
        let failed = |error| ExperimentError::Run { label: dir.display().to_string(), error };
        run::read_record(dir).map_err(failed)
    };
    run_dirs.iter().map(read).collect()
}

/// Returns the networks whose files have delays that the runs did not use.
fn unused_delays(out: &Path, records: &[RunRecord]) -> Result<Vec<Topology>, ExperimentError> {
    let files = records.iter().map(|record| (record.file.run.topology, &record.file));
    let from_files = files.filter(|(topology, _)| matches!(topology, Topology::File(_)));
    let mut unused = Vec::new();
    for (topology, file) in from_files.collect::<BTreeMap<_, _>>() {
        let graph = read_graph(out, &file.run)?;
        // A matrix of round trips is also recorded as `Delay::File`, and replaces the delays of the links.
        let is_used = file.applied_delay() == Some(Delay::File) && graph.round_trips().is_none();
        if !is_used && graph.edges().into_iter().any(|(a, b)| graph.delay(a, b).is_some()) {
            unused.push(topology);
        }
    }
    Ok(unused)
}

/// Folders of an experiment's runs.
#[derive(Debug)]
pub(crate) struct RunFolders {
    /// One folder per run, at least one.
    pub(crate) dirs: Vec<PathBuf>,
    /// Folders that contain a copy of another run, with the name of that run.
    copies: Vec<(String, String)>,
}

/// Lists the runs of an experiment. A copied folder, whether a backup or a mistake, does not count as a repetition.
pub(crate) fn runs(dir: &Path) -> Result<RunFolders, ExperimentError> {
    let mut by_run: BTreeMap<String, Vec<PathBuf>> = BTreeMap::new();
    for dir in run_dirs(dir)? {
        let failed = |error| ExperimentError::Run { label: dir.display().to_string(), error };
        let name = label(&run::read_run_file(&dir).map_err(failed)?.run);
        by_run.entry(name).or_default().push(dir);
    }
    let (mut dirs, mut copies) = (Vec::new(), Vec::new());
    for (name, mut same) in by_run {
        // The folder that still has the run's name is the original.
        same.sort_by_key(|dir| !dir.ends_with(&name));
        let others = same.split_off(1);
        copies.extend(others.iter().map(|dir| (dir.display().to_string(), name.clone())));
        dirs.extend(same);
    }
    dirs.sort();
    Ok(RunFolders { dirs, copies })
}

pub(super) fn run_dirs(dir: &Path) -> Result<Vec<PathBuf>, ExperimentError> {
    let no_runs = || ExperimentError::NoRuns { dir: dir.to_owned() };
    let mut run_dirs: Vec<PathBuf> = fs::read_dir(dir.join("runs"))
        .map_err(|_| no_runs())?
        .filter_map(|entry| Some(entry.ok()?.path()))
        .filter(|path| path.join("run.json").exists())
        .collect();
    run_dirs.sort();
    if run_dirs.is_empty() { Err(no_runs()) } else { Ok(run_dirs) }
}

/// Summarises the results of runs, and writes all files except the page.
pub(super) fn write_results<'a>(
    out: &Path,
    run_dirs: impl Iterator<Item = &'a Path>,
    floods: Vec<Flood>,
    figures: Vec<RunFigures>,
) -> Result<Results, ExperimentError> {
    let run_dirs: Vec<&Path> = run_dirs.collect();
    let records = read_records(&run_dirs)?;
    let common_settings = common_settings(&records);
    let observed = Some(observation::sum_up(&records, unused_delays(out, &records)?));
    let setup = read_setup(out)?;
    let quarter_copies =
        if setup.is_suite { quarter_copies(&run_dirs, &records)? } else { Vec::new() };
    let version = env!("CARGO_PKG_VERSION").to_owned();
    let versions = BTreeMap::from([("kv-demo".to_owned(), version)]);
    let mut results = Results::new(versions, floods, figures);
    (results.setup, results.observed) = (setup, observed);
    (results.placements, results.quarter_copies) = (placements(&run_dirs)?, quarter_copies);
    results.header.conditions = common_settings.conditions;
    results.header.overrides = common_settings.overrides;
    results.header.barrier = common_settings.barrier;
    results.header.world = common_settings.world;
    results.header.delay = common_settings.delay;
    results.header.hosts = common_settings.hosts;
    report::write_file(&out.join("results.json"), &results.to_json())?;
    report::write_file(&out.join("results.csv"), &results.to_csv())?;
    for drawing in plot::draw(&results, TimeAxis::Auto)? {
        report::write_file(&out.join(drawing.file_name), &drawing.svg)?;
    }
    Ok(results)
}

/// Collects the copies between quarters from the runs that have this figure.
fn quarter_copies(
    run_dirs: &[&Path],
    records: &[RunRecord],
) -> Result<Vec<QuarterCopies>, ExperimentError> {
    let mut all = Vec::new();
    for (dir, RunRecord { file, .. }) in run_dirs.iter().zip(records) {
        let failed = |error| ExperimentError::Run { label: dir.display().to_string(), error };
        let Run { topology, nodes, mode, repeat, .. } = file.run;
        let copies = run::quarter_copies(dir, file).map_err(failed)?;
        all.extend(copies.map(|copies| QuarterCopies { topology, nodes, mode, repeat, copies }));
    }
    Ok(all)
}

/// Summarises where the nodes of runs on several hosts ran.
fn placements(run_dirs: &[&Path]) -> Result<Vec<Placement>, ExperimentError> {
    let mut hosted = Vec::new();
    for dir in run_dirs {
        let failed = |error| ExperimentError::Run { label: dir.display().to_string(), error };
        let file = run::read_run_file(dir).map_err(failed)?;
        if !file.hosts.is_empty() {
            let messages = run::host_copies(dir, &file).map_err(failed)?;
            hosted.push(HostedRun { run: file.run, hosts: file.hosts, messages });
        }
    }
    Ok(Placement::of_runs(hosted))
}

/// Path of the record of the payload, the bandwidth and the round trips. An experiment with the defaults has no such file.
fn setup_path(out: &Path) -> PathBuf {
    out.join("setup.json")
}

fn read_setup(out: &Path) -> Result<Setup, FileError> {
    let path = setup_path(out);
    if path.exists() { run::read_json(&path) } else { Ok(Setup::default()) }
}

/// Records the setup. Refuses a folder whose runs had another, because the results would mix them.
pub(super) fn write_setup(out: &Path, setup: &Setup) -> Result<(), FileError> {
    if read_setup(out)? == *setup {
        return Ok(());
    }
    if run_dirs(out).is_ok() {
        return Err(FileError::at(out)(
            "contains runs with another --payload, --bandwidth, --round-trips or --suite: name another --out",
        ));
    }
    run::write_json(&setup_path(out), setup)
}

/// Path of the round trips between the nodes of a graph.
fn round_trips_path(out: &Path, topology: Topology, nodes: usize) -> PathBuf {
    out.join("graphs").join(format!("{}.round-trips.txt", topology::stem(topology, nodes)))
}

/// Path of the edge list of a graph that cannot be derived from its name.
fn graph_path(out: &Path, topology: Topology, nodes: usize) -> PathBuf {
    out.join("graphs").join(format!("{}.txt", topology::stem(topology, nodes)))
}

/// Writes what the names of the graphs do not tell: the edge lists of some, and their round trips.
pub(super) fn write_graphs(out: &Path, graphs: &[Arc<Graph>]) -> Result<(), ExperimentError> {
    let write = |path: PathBuf, text: String| match fs::read_to_string(&path) {
        Ok(former) if former != text => Err(ExperimentError::OtherGraph { path }),
        Ok(_) => Ok(()),
        Err(_) => {
            create(&out.join("graphs"))?;
            Ok(report::write_file(&path, &text)?)
        }
    };
    for graph in graphs {
        let (topology, nodes) = (graph.topology(), graph.nodes());
        if topology.is_singular() {
            write(graph_path(out, topology, nodes), topology::to_edge_list(graph))?;
        }
        if let Some(matrix) = graph.round_trips() {
            write(round_trips_path(out, topology, nodes), matrix.to_text())?;
        }
    }
    Ok(())
}

/// Restores the graph of a run.
pub(crate) fn read_graph(out: &Path, run: &Run) -> Result<Graph, ExperimentError> {
    let (topology, nodes) = (run.topology, run.nodes as usize);
    let graph = if topology.is_singular() {
        Graph::read(&graph_path(out, topology, nodes)).map_err(SourceError::from)?.called(topology)
    } else {
        Graph::of(topology, nodes, 0).map_err(SourceError::from)?
    };
    if !read_setup(out)?.has_round_trips() {
        return Ok(graph);
    }
    let matrix = RoundTrips::read(&round_trips_path(out, topology, nodes));
    Ok(graph.with_round_trips(matrix.map_err(FileError::from)?))
}

/// Creates the folder of an experiment or a study, with its parents.
///
/// # Errors
///
/// [`FileError`] that names the flag.
pub(crate) fn create(dir: &Path) -> Result<(), FileError> {
    fs::create_dir_all(dir).map_err(|error| uncreated(dir, &error))
}

fn uncreated(dir: &Path, error: &io::Error) -> FileError {
    FileError::at(dir)(format!("{error}: name a folder that this user may write to with --out"))
}

/// Folders created before the first run of an experiment, innermost first. Removed again if no run produces anything.
#[derive(Debug)]
pub(super) struct CreatedFolders(Vec<PathBuf>);

impl CreatedFolders {
    /// Creates the folders of an experiment and of its runs.
    ///
    /// # Errors
    ///
    /// As [`create`].
    pub(super) fn create(out: &Path) -> Result<Self, ExperimentError> {
        let runs = out.join("runs");
        let is_new = |dir: &&Path| !dir.as_os_str().is_empty() && !dir.exists();
        let created = Self(runs.ancestors().take_while(is_new).map(Path::to_owned).collect());
        fs::create_dir_all(&runs).map_err(|error| uncreated(out, &error))?;
        Ok(created)
    }

    /// Removes empty folders, and graphs and options without a run.
    pub(super) fn remove(self) {
        for dir in self.0 {
            // A folder with contents remains, and so do its parents.
            if dir.join("graphs").exists() && !dir.join("runs").exists() {
                let _ = fs::remove_dir_all(dir.join("graphs"));
            }
            if !dir.join("runs").exists() {
                let _ = fs::remove_file(setup_path(&dir));
            }
            if fs::remove_dir(dir).is_err() {
                return;
            }
        }
    }
}

pub(super) fn write_floods(out: &Path, floods: &[Flood]) -> Result<(), ExperimentError> {
    let path = out.join("calibrate.json");
    let text = serde_json::to_string_pretty(floods).map_err(FileError::at(&path))?;
    report::write_file(&path, &text)?;
    Ok(())
}

/// Calibration results stored with the runs. Empty if there was no calibration.
pub(super) fn read_floods(dir: &Path) -> Vec<Flood> {
    let text = text_file::read(&dir.join("calibrate.json"), FLOODS_LEN_MAX).unwrap_or_default();
    serde_json::from_str(&text).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn created_folders_are_removed_unless_they_have_contents() {
        let temp_dir = tempfile::tempdir().unwrap();
        let above = temp_dir.path();
        let out = above.join("out/1");
        let created = CreatedFolders::create(&out).unwrap();
        fs::create_dir(out.join("graphs")).unwrap();
        fs::write(out.join("graphs/links.txt"), "Node1 Node2").unwrap();
        created.remove();
        assert!(above.exists() && !above.join("out").exists());

        let created = CreatedFolders::create(&out).unwrap();
        fs::create_dir(out.join("runs/ring-2-classic-0")).unwrap();
        fs::create_dir(out.join("graphs")).unwrap();
        created.remove();
        assert!(out.join("runs/ring-2-classic-0").exists() && out.join("graphs").exists());
    }
}
