//! Errors of network files. Each message names the problem, its location and the fix.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use kv_terminal::terminal::escape;
use kv_terminal::text_file::TextError;

use super::{FILE_LEN_MAX, LINKS_MAX, NAME_LEN_MAX};
use crate::topology::{DEGREE_MAX, NODES_MAX};

/// Maximum number of characters of a value that a message quotes.
const QUOTED_MAX: usize = 32;

/// The end of each error that a file in an unknown format can cause.
pub(super) const FORMATS: &str = "the supported formats are lists of links or neighbours, CSV, Markdown and latency tables, \
    GraphML, GML, DOT, Pajek, METIS, Matrix Market and node configurations";

/// Error of a file without a valid graph, with file and line.
#[derive(Debug, thiserror::Error)]
#[error("{}{}: {problem}", escape(&path.display().to_string()), line.map(|line| format!(":{line}")).unwrap_or_default())]
pub struct EdgeListError {
    /// Path of the file.
    pub path: PathBuf,
    /// Line number, from 1. `None` if the error concerns the whole file.
    pub line: Option<usize>,
    /// Kind of error.
    pub problem: EdgeListProblem,
}

/// Kind of error in a network file.
#[derive(Debug, thiserror::Error)]
pub enum EdgeListProblem {
    /// The file could not be read.
    #[error("cannot be read ({0}): check the path; {FORMATS}")]
    Unreadable(io::Error),
    /// The file is not text.
    #[error("{0}; {FORMATS}")]
    NoText(TextError),
    /// The file is compressed or a workbook.
    #[error("is {form}: unpack it, or save its table as CSV; {FORMATS}")]
    Packed {
        /// Description of the format.
        form: &'static str,
    },
    /// The file exceeds the maximum length.
    #[error("has {len} bytes: {FILE_LEN_MAX} are read at most")]
    TooLarge {
        /// Length in bytes.
        len: u64,
    },
    /// The format is not supported.
    #[error("is {form}, which is not supported: convert it; {FORMATS}")]
    NotRead {
        /// Name of the format.
        form: &'static str,
    },
    /// The file violates the rules of its format.
    #[error("no valid {form}: {}", escape(reason))]
    Malformed {
        /// Name of the format.
        form: &'static str,
        /// Description of the error.
        reason: String,
    },
    /// The separator of fields is ambiguous.
    #[error(
        "its lines can be read in several ways: write one link per line, and names with blanks or commas \
         in quotes; {FORMATS}"
    )]
    Unclear,
    /// A file without headings has regular columns between its commas, and others between its blanks.
    #[error(
        "both commas and blanks split its lines into columns: write one link per line, and names with blanks or commas \
         in quotes. If commas separate the columns, the heading `source,target` says so too"
    )]
    CommasOrBlanks,
    /// The table contains nodes instead of links.
    #[error("a table of nodes: name the table of links, with the columns Source and Target")]
    NodesOnly,
    /// The table lacks a column for one end of the links.
    #[error("the table has no column `{column}`: add it, or save the table with all columns")]
    NoColumn {
        /// Name of the missing column.
        column: &'static str,
    },
    /// A name starts with a quotation mark without a closing one.
    #[error("a quote is not closed: close it on the same line")]
    OpenQuote,
    /// A line of a list does not name two nodes.
    #[error(
        "not two names but {found}: write two nodes per line, and names with blanks or commas in quotes; {FORMATS}"
    )]
    NoPair {
        /// Number of names found.
        found: usize,
    },
    /// A name is too long.
    #[error("a name of {len} bytes: use {NAME_LEN_MAX} at most")]
    NameTooLong {
        /// Length in bytes.
        len: usize,
    },
    /// A name is empty or contains control characters.
    #[error("`{}` is not a valid node name: use letters and digits", escape(name))]
    NoName {
        /// Rejected text.
        name: String,
    },
    /// Two nodes have the same id.
    #[error("`{}` is declared twice: keep one of them", escape(name))]
    NodeTwice {
        /// Duplicate id.
        name: String,
    },
    /// A link names an undeclared node.
    #[error(
        "a link refers to `{}`, which does not exist: add it, or correct the link",
        escape(name)
    )]
    NoSuchNode {
        /// Unknown id.
        name: String,
    },
    /// A neighbour in a configuration file is not the address of any node in the file.
    #[error(
        "a configuration file for `kv-demo node --config`, and no network: `{}` is linked with {neighbor}, which is \
         no node of it: add that node, or correct `neighbors`",
        escape(name)
    )]
    Stranger {
        /// Node with the unknown neighbour.
        name: String,
        /// Unknown address.
        neighbor: SocketAddr,
    },
    /// All links are loops.
    #[error(
        "`{}` is linked to itself, and there is no other link: write two nodes per line",
        escape(name)
    )]
    Loop {
        /// Name of the first node.
        name: String,
    },
    /// The network has more nodes than [`NODES_MAX`].
    #[error("more than {NODES_MAX} nodes: leave some out")]
    TooManyNodes,
    /// The file has more links than a network can have.
    #[error("more than {LINKS_MAX} links: leave some out")]
    TooManyLinks,
    /// A node has more links than the core supports.
    #[error(
        "`{}` has more than {DEGREE_MAX} links: leave some out, or let --links-max {DEGREE_MAX} do it",
        escape(name)
    )]
    DegreeTooHigh {
        /// Name of the node.
        name: String,
    },
    /// The file does not contain a link.
    #[error("contains no link: write two nodes per line, separated by blanks; {FORMATS}")]
    Empty,
    /// The network is not connected.
    #[error(
        "there is no path from `{}` to `{}`: add links until all nodes are connected, or use the largest part with \
         --largest-part{}",
        escape(first),
        escape(apart),
        counts_hint([first, apart])
    )]
    Apart {
        /// Name of the first node.
        first: String,
        /// Name of a node without a path to the first one.
        apart: String,
    },
}

/// Returns a further hint if one of these disconnected nodes is a number, which may be a count above the links.
///
/// `--largest-part` is the wrong remedy for such a count, which can also have turned the weights into nodes.
fn counts_hint(names: [&str; 2]) -> &'static str {
    if names.iter().any(|name| name.parse::<usize>().is_ok()) {
        "; but if a line at the top counts nodes or links, put a `#` before it instead"
    } else {
        ""
    }
}

/// Returns the start of a value that a message quotes.
pub(super) fn shortened(value: &str) -> String {
    value.chars().take(QUOTED_MAX).collect()
}

/// An error with its line number.
pub(super) type Found = (Option<usize>, EdgeListProblem);

/// Line number of a position in a text.
pub(super) fn line_at(text: &str, offset: usize) -> Option<usize> {
    let before = &text.as_bytes()[..offset.min(text.len())];
    Some(1 + before.iter().filter(|byte| **byte == b'\n').count())
}
