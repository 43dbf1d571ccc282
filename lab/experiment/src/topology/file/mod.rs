//! Reader for networks in files, in all common formats.
//!
//! | file | contents |
//! |---|---|
//! | `text` | the normal form of a text, and errors for files that are no text |
//! | `form` | detection of the format |
//! | `list` | lists and tables: a link per line, or a node with its neighbours |
//! | `matrix` | latency tables, as networks and as round trips |
//! | `nodes` | configuration files of nodes |
//! | `graphml`, `gml`, `dot`, `numbered` | GraphML; GML; DOT; Pajek, Matrix Market and METIS |
//! | `records`, `fields`, `delay`, `number` | rows of a table; fields of a line; delays of links; numbers of all countries |
//! | `attribute`, `link_attributes` | names of columns and attributes; the choice of a link's attribute with the delay |
//! | `raw` | parsed contents of any format |
//! | `build`, `fit`, `groups` | construction of the graph; permitted reductions; connected components |
//! | `written` | writing a graph |
//!
//! If all ids are numbers, nodes are sorted by them, otherwise by their first mention in the file. Experiments start at
//! the first node. Links are undirected, and duplicates count once.
//!
//! The parser rejects an ambiguous file, because a wrong guess would silently measure another network.
//!
//! The parser silently drops directions, duplicate links and self-loops, because they do not affect gossip. Dropping a
//! component or an ordinary link does affect gossip, so the user must request that with a flag.
//!
//! We wrote our own parsers for DOT and GML. The existing crates use recursion and copy data, so a crafted file could
//! make them use unbounded stack and memory.

mod attribute;
mod build;
mod delay;
mod dot;
mod fields;
mod fit;
mod form;
mod gml;
mod graphml;
mod groups;
mod link_attributes;
mod list;
mod matrix;
mod nodes;
mod number;
mod numbered;
mod problem;
mod raw;
mod records;
mod text;
mod written;

use core::fmt;
use std::path::Path;

use kv_terminal::terminal::escape;
use kv_terminal::text_file;

use super::{DEGREE_MAX, Graph, GraphName, NODES_MAX, Topology};
pub(crate) use attribute::delay_names;
pub use fit::{Fit, Parts};
pub use problem::EdgeListError;
pub use written::to_edge_list;

/// Maximum length of a node name in bytes, as in a cluster.
const NAME_LEN_MAX: usize = rumormill::NAME_LEN_MAX;
/// Maximum length of a file in bytes: a few million links.
const FILE_LEN_MAX: u64 = 64 << 20;
/// Maximum number of links including duplicates: as many as a network can have.
const LINKS_MAX: usize = NODES_MAX * DEGREE_MAX / 2;

/// A network from a file, with remarks for the user.
///
/// Formatted as one line, such as `links.txt: 34 nodes, 78 links; 2 links of nodes with themselves were left out`.
#[derive(Clone, Debug)]
pub struct ParsedNetwork {
    /// Graph of the network.
    pub graph: Graph,
    /// Omissions and guesses.
    pub remarks: Vec<String>,
    /// Whether some delays are numbers that the file does not call times, such as weights.
    pub has_guessed_delays: bool,
    name: String,
}

impl fmt::Display for ParsedNetwork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { graph, remarks, name, .. } = self;
        let links = match graph.edges().len() {
            1 => "1 link".to_owned(),
            links => format!("{links} links"),
        };
        write!(f, "{}: {} nodes, {links}", escape(name), graph.nodes())?;
        remarks.iter().try_for_each(|remark| write!(f, "; {remark}"))
    }
}

impl Graph {
    /// Reads a graph from a file, and names it after the file.
    ///
    /// # Errors
    ///
    /// [`EdgeListError`] if the file does not contain a valid graph.
    pub fn read(path: &Path) -> Result<Self, EdgeListError> {
        Ok(ParsedNetwork::from_file(path, Fit::default())?.graph)
    }
}

impl ParsedNetwork {
    /// Reads a network with remarks.
    ///
    /// # Errors
    ///
    /// [`EdgeListError`] if the file does not contain a valid graph.
    pub fn from_file(path: &Path, fit: Fit) -> Result<Self, EdgeListError> {
        let text = text_file::read(path, FILE_LEN_MAX).map_err(|error| {
            let problem = text::explain(path, error);
            EdgeListError { path: path.to_owned(), line: None, problem }
        })?;
        Self::from_text(path, &text, fit)
    }

    /// Warning for users of the delays, in one line. `None` without guesses.
    #[must_use]
    pub(crate) fn remark_on_delays(&self) -> Option<String> {
        self.has_guessed_delays.then(|| {
            format!(
                "{}: weights and numbers without a unit are taken for delays in milliseconds: write `12us`, or \
                 call the column `Delay (us)`, if they have another one",
                escape(&self.name)
            )
        })
    }

    /// Parses a network from the text of the file at `path`.
    ///
    /// # Errors
    ///
    /// [`EdgeListError`] if the text does not contain a valid graph.
    pub fn from_text(path: &Path, text: &str, fit: Fit) -> Result<Self, EdgeListError> {
        let stem = path.file_stem().unwrap_or_default().to_string_lossy();
        let topology = Topology::File(GraphName::like(&stem));
        let text = text::composed(text);
        let read = || {
            let raw = form::read(&text)?;
            build::graph(topology, raw, fit).map_err(|problem| (None, problem))
        };
        let failed = |(line, problem)| EdgeListError { path: path.to_owned(), line, problem };
        let (graph, remarks, has_guessed_delays) = read().map_err(failed)?;
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        Ok(Self { graph, remarks, has_guessed_delays, name })
    }
}

#[cfg(test)]
mod tests;
