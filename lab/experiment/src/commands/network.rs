//! Flags for reading networks from files, shared by all commands that take a topology.

use clap::Args;

use crate::experiment::Delay;
use crate::topology::{
    DEGREE_MAX, Fit, Graph, ParsedNetwork, Parts, Source, SourceError, tell_apart,
};

/// Flags that trim a network read from a file.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct FileArgs {
    /// For a network in a file with several unconnected parts: use only the largest one
    #[arg(long)]
    largest_part: bool,
    /// For a network in a file: drop links of nodes that have more than N
    #[arg(long, value_name = "N", value_parser = links_max)]
    links_max: Option<usize>,
}

fn links_max(text: &str) -> Result<usize, String> {
    let links = text.parse().ok().filter(|links| (1..=DEGREE_MAX).contains(links));
    links.ok_or_else(|| format!("use 1 to {DEGREE_MAX}, the maximum degree of a node"))
}

impl FileArgs {
    /// Builds a single graph. Its size is a dimension or a number of nodes; networks in files need neither.
    pub(crate) fn graph(
        self,
        source: &Source,
        dim: Option<u32>,
        nodes: Option<usize>,
        seed: u64,
    ) -> Result<Graph, SourceError> {
        self.check(core::slice::from_ref(source))?;
        match source {
            Source::File(path) => self.read(path, Delay::None),
            Source::Rule(_) => source.graph(dim, nodes, seed),
        }
    }

    /// Builds the graphs of all sources: for each rule one of each size, for each file a single one. With
    /// `delay`, latencies are read from the files.
    pub(crate) fn graphs(
        self,
        sources: &[Source],
        sizes: &[usize],
        seed: u64,
        delay: Delay,
    ) -> Result<Vec<Graph>, SourceError> {
        self.check(sources)?;
        let mut graphs = Vec::new();
        for source in sources {
            match source {
                Source::File(path) => graphs.push(self.read(path, delay)?),
                Source::Rule(_) => graphs.extend(source.graphs(sizes, seed)?),
            }
        }
        tell_apart(&mut graphs);
        Ok(graphs)
    }

    /// Reads a network and prints a summary, since many published files can be read in two ways.
    pub(super) fn read(self, path: &std::path::Path, delay: Delay) -> Result<Graph, SourceError> {
        let reading = ParsedNetwork::from_file(path, self.fit())?;
        eprintln!("{reading}");
        if delay == Delay::File
            && let Some(remark) = reading.remark_on_delays()
        {
            eprintln!("{remark}");
        }
        Ok(reading.graph)
    }

    fn fit(self) -> Fit {
        Fit {
            parts: if self.largest_part { Parts::Largest } else { Parts::All },
            links_max: self.links_max,
        }
    }

    fn check(self, sources: &[Source]) -> Result<(), SourceError> {
        let has_file = sources.iter().any(|source| matches!(source, Source::File(_)));
        if has_file || self.fit() == Fit::default() { Ok(()) } else { Err(SourceError::NoFile) }
    }
}
