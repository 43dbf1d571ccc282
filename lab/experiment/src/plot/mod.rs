//! Plots of an experiment, as SVG.
//!
//! Each network has two: the spread of a rumour over time, and its cost. The same results give the same bytes. The text
//! uses the reader's default sans-serif font, so no font has to be embedded.

mod canvas;
mod infection;
mod leaders;
mod load;
mod orders;
mod sizes;

use clap::ValueEnum;

use crate::metrics::{RunFigures, Runtime};
use crate::report::Results;
use crate::summary::GroupSummary;
use crate::topology::{self, Topology};

pub(crate) use infection::infection_curves;
pub(crate) use leaders::{Band, leader_bands};
pub(crate) use load::load_bars;
pub(crate) use orders::{OrderPoint, order_curves};
pub(crate) use sizes::size_curves;

/// Scale of the time axis of [`infection_curves`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum TimeAxis {
    /// [`Log`](Self::Log) if the convergence times of the modes differ by more than a factor of [`SPREAD_LINEAR_MAX`],
    /// otherwise [`Linear`](Self::Linear).
    #[default]
    Auto,
    /// Linear scale.
    Linear,
    /// Logarithmic scale.
    Log,
}

/// Maximum ratio between the slowest and the fastest mode for a linear axis.
pub(crate) const SPREAD_LINEAR_MAX: f64 = 20.0;

/// A plot with its file name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Drawing {
    /// File name, for example `infection-hypercube-4-udp-lan.svg`.
    pub file_name: String,
    /// SVG text.
    pub svg: String,
}

/// Reason why a plot cannot be drawn.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlotError {
    /// There are no runs.
    #[error("nothing to draw: the results have no runs")]
    NoRuns,
    /// The runs belong to several networks.
    #[error("one figure cannot show {a} and {b}: draw one for each network")]
    SeveralNetworks {
        /// Name of the first network.
        a: String,
        /// Name of another network.
        b: String,
    },
}

/// Draws both plots of each network in `results`, in the order of the table.
///
/// # Errors
///
/// [`PlotError::NoRuns`]. Other variants indicate a bug.
pub(crate) fn draw(results: &Results, axis: TimeAxis) -> Result<Vec<Drawing>, PlotError> {
    let mut networks: Vec<PlottedNetwork> =
        results.summary.iter().map(PlottedNetwork::from).collect();
    networks.sort_unstable();
    networks.dedup();
    if networks.is_empty() {
        return Err(PlotError::NoRuns);
    }
    let mut drawings = Vec::with_capacity(2 * networks.len());
    for network in networks {
        let runs: Vec<RunFigures> = results
            .runs
            .iter()
            .filter(|run| PlottedNetwork::from(*run) == network)
            .cloned()
            .collect();
        let summary: Vec<GroupSummary> = results
            .summary
            .iter()
            .filter(|group| PlottedNetwork::from(*group) == network)
            .cloned()
            .collect();
        let named = |kind, svg| Drawing { file_name: network.file_name(kind), svg };
        drawings.push(named("infection", infection_curves(&runs, axis)?));
        drawings.push(named("load", load_bars(&summary)?));
    }
    Ok(drawings)
}

/// Network shown by one plot: all modes on one topology with the same runtime and preset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct PlottedNetwork {
    topology: Topology,
    dim: u32,
    nodes: u32,
    runtime: Runtime,
    preset: kv_config::Preset,
}

impl From<&RunFigures> for PlottedNetwork {
    fn from(run: &RunFigures) -> Self {
        let RunFigures { topology, dim, nodes, runtime, preset, .. } = *run;
        Self { topology, dim, nodes, runtime, preset }
    }
}

impl From<&GroupSummary> for PlottedNetwork {
    fn from(group: &GroupSummary) -> Self {
        let GroupSummary { topology, dim, nodes, runtime, preset, .. } = *group;
        Self { topology, dim, nodes, runtime, preset }
    }
}

impl PlottedNetwork {
    /// Returns the network of all `items`, which must be the same.
    fn of_all<T>(items: &[T]) -> Result<Self, PlotError>
    where
        Self: for<'a> From<&'a T>,
    {
        let first = Self::from(items.first().ok_or(PlotError::NoRuns)?);
        match items.iter().map(Self::from).find(|other| *other != first) {
            None => Ok(first),
            Some(other) => {
                Err(PlotError::SeveralNetworks { a: first.file_stem(), b: other.file_stem() })
            }
        }
    }

    fn title(&self) -> String {
        let Self { topology, nodes, .. } = *self;
        match topology::dimension(topology, nodes as usize) {
            Some(dim) => format!("{topology} of dimension {dim} ({nodes} nodes)"),
            None => format!("{topology} ({nodes} nodes)"),
        }
    }

    /// Conditions shared by all modes.
    fn conditions(&self) -> String {
        format!("{}, preset {}", self.runtime, self.preset)
    }

    fn file_stem(&self) -> String {
        let Self { topology, nodes, runtime, preset, .. } = *self;
        format!("{}-{runtime}-{preset}", topology::stem(topology, nodes as usize))
    }

    fn file_name(&self, kind: &str) -> String {
        format!("{kind}-{}.svg", self.file_stem())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::tests::results;

    #[test]
    fn each_network_has_two_figures() {
        let names: Vec<String> = draw(&results(), TimeAxis::Auto)
            .unwrap()
            .into_iter()
            .map(|drawing| drawing.file_name)
            .collect();
        assert_eq!(
            names,
            [
                "infection-bus-2-udp-lan.svg",
                "load-bus-2-udp-lan.svg",
                "infection-hypercube-4-udp-lan.svg",
                "load-hypercube-4-udp-lan.svg",
            ]
        );
    }

    #[test]
    fn the_same_results_give_the_same_bytes() {
        let once = draw(&results(), TimeAxis::Auto).unwrap();
        let mut shuffled = results();
        shuffled.runs.reverse();
        shuffled.summary.reverse();
        assert_eq!(draw(&shuffled, TimeAxis::Auto).unwrap(), once);
    }

    #[test]
    fn svg_is_whole_and_needs_no_font_of_its_own() {
        for drawing in draw(&results(), TimeAxis::Auto).unwrap() {
            assert!(drawing.svg.starts_with("<svg width="), "{}", drawing.file_name);
            assert!(drawing.svg.trim_end().ends_with("</svg>"), "{}", drawing.file_name);
            let fonts = drawing.svg.matches("font-family=").count();
            assert!(fonts > 10, "{}", drawing.file_name);
            assert_eq!(drawing.svg.matches("font-family=\"sans-serif\"").count(), fonts);
        }
    }

    #[test]
    fn one_figure_shows_one_network() {
        let results = results();
        let message = "one figure cannot show bus-2-udp-lan and hypercube-4-udp-lan: \
                       draw one for each network";
        let error = infection_curves(&results.runs, TimeAxis::Auto).unwrap_err();
        assert_eq!(error.to_string(), message);
        assert_eq!(load_bars(&results.summary).unwrap_err().to_string(), message);
    }

    #[test]
    fn empty_results_are_an_error() {
        assert_eq!(infection_curves(&[], TimeAxis::Auto), Err(PlotError::NoRuns));
        assert_eq!(load_bars(&[]), Err(PlotError::NoRuns));
    }
}
