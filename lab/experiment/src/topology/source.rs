//! Topologies as requested on the command line.

use core::fmt;
use core::str::FromStr;
use std::path::PathBuf;

use kv_config::paths::{self, PathError};

use super::{EdgeListError, Graph, GraphError, Topology, UnknownTopology};

/// Source of a graph: a topology rule for any size, or a file with a single graph.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// Topology rule.
    Rule(Topology),
    /// Path of a topology file.
    File(PathBuf),
}

/// Reason why a graph is not available, in one line.
#[derive(Debug, thiserror::Error)]
pub enum SourceError {
    /// The rule has no graph of this size.
    #[error(transparent)]
    Graph(#[from] GraphError),
    /// A rule requires a size.
    #[error(
        "the number of nodes of a {topology} is not fixed: give --dim D, for 2^D of them, or --nodes N"
    )]
    NoSize {
        /// Topology rule.
        topology: Topology,
    },
    /// Options for files were used with a rule.
    #[error(
        "--largest-part and --links-max are for networks in files: give file:PATH, or leave them out"
    )]
    NoFile,
    /// The topology has no links that could be flooded.
    #[error("auto has no links, and a flood needs them: choose another topology")]
    NoLinks,
    /// The file does not contain a valid graph.
    #[error(transparent)]
    File(#[from] EdgeListError),
}

impl Source {
    /// Returns the graph of one size, given as a dimension or as a number of nodes. Files ignore both.
    ///
    /// # Errors
    ///
    /// [`SourceError`] if the graph is not available.
    pub fn graph(
        &self,
        dim: Option<u32>,
        nodes: Option<usize>,
        seed: u64,
    ) -> Result<Graph, SourceError> {
        match (self, dim, nodes) {
            (Self::File(path), ..) => Ok(Graph::read(path)?),
            (Self::Rule(topology), Some(dim), _) => Ok(Graph::of_dim(*topology, dim, seed)?),
            (Self::Rule(topology), None, Some(nodes)) => Ok(Graph::of(*topology, nodes, seed)?),
            (Self::Rule(topology), None, None) => Err(SourceError::NoSize { topology: *topology }),
        }
    }

    /// Returns one graph for each size of a rule, or the single graph of a file.
    ///
    /// # Errors
    ///
    /// [`SourceError`] if a graph is not available.
    pub fn graphs(&self, sizes: &[usize], seed: u64) -> Result<Vec<Graph>, SourceError> {
        match self {
            Self::Rule(topology) => {
                sizes.iter().map(|&nodes| Ok(Graph::of(*topology, nodes, seed)?)).collect()
            }
            Self::File(path) => Ok(vec![Graph::read(path)?]),
        }
    }

    /// Returns whether the links depend on a seed.
    #[must_use]
    pub(crate) const fn is_drawn(&self) -> bool {
        match self {
            Self::Rule(topology) => topology.is_drawn(),
            Self::File(_) => false,
        }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rule(topology) => topology.fmt(f),
            Self::File(path) => write!(f, "file:{}", path.display()),
        }
    }
}

/// Reason why a text names no source of a graph.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseSourceError {
    /// The text is neither a rule nor a path.
    #[error(transparent)]
    Topology(#[from] UnknownTopology),
    /// The `~` of the path cannot be expanded.
    #[error(transparent)]
    Path(#[from] PathError),
}

impl FromStr for Source {
    type Err = ParseSourceError;

    fn from_str(text: &str) -> Result<Self, ParseSourceError> {
        let text = text.trim_start();
        match text.strip_prefix("file:") {
            Some("") => Err(UnknownTopology { given: text.to_owned() }.into()),
            Some(path) => Ok(Self::File(paths::expand(path.as_ref())?)),
            None => Ok(Self::Rule(text.parse()?)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_is_a_topology_or_a_path() {
        assert_eq!("ring".parse(), Ok(Source::Rule(Topology::Ring)));
        assert_eq!("random-regular".parse(), Ok(Source::Rule(Topology::RandomRegular(5))));
        assert_eq!("random-regular:7".parse(), Ok(Source::Rule(Topology::RandomRegular(7))));
        let file: Source = "file:a/b c.txt".parse().unwrap();
        assert_eq!(file, Source::File("a/b c.txt".into()));
        assert_eq!(file.to_string(), "file:a/b c.txt");
        let at_home = std::env::home_dir().unwrap().join("a.txt");
        assert_eq!("file:~/a.txt".parse(), Ok(Source::File(at_home)));
        // Lists may have spaces after their commas.
        assert_eq!(" ring".parse(), Ok(Source::Rule(Topology::Ring)));
        for bad in ["file:", "star", "random-regular:", "random-regular:x", ""] {
            assert!(bad.parse::<Source>().is_err(), "{bad}");
        }
    }

    #[test]
    fn a_topology_gives_a_graph_of_each_size_and_errors_are_one_line() {
        let rule = Source::Rule(Topology::Ring);
        let sizes: Vec<usize> =
            rule.graphs(&[4, 10], 1).unwrap().iter().map(Graph::nodes).collect();
        assert_eq!(sizes, [4, 10]);
        let errors = [
            Source::Rule(Topology::Hypercube).graphs(&[10], 1),
            Source::File("/nonexistent".into()).graphs(&[10], 1),
        ];
        for error in errors {
            assert_eq!(error.unwrap_err().to_string().lines().count(), 1);
        }
    }
}
