//! Reading a comparison back from its file.

use std::path::Path;

use kv_terminal::text_file;
use serde::Deserialize;

use super::error::ReadError;
use super::result::{Comparison, FORMAT_VERSION, Failure};
use crate::summary::estimate::{Better, Verdict};

/// Maximum length of the file, in bytes.
const FILE_LEN_MAX: u64 = 256 << 20;

/// The one field that every version of the format has.
#[derive(Deserialize)]
struct Versioned {
    format: u32,
}

impl Comparison {
    /// Reads a comparison from its file. In the result, links and failures name existing nodes, and every
    /// row has a load for every link.
    ///
    /// # Errors
    ///
    /// [`ReadError`] if the file is missing, has another version of the format, or is damaged.
    pub fn read(path: &Path) -> Result<Self, ReadError> {
        let text = text_file::read(path, FILE_LEN_MAX).map_err(|error| error.to_string());
        let comparison = text.and_then(|text| Self::from_json(&text));
        comparison.map_err(|reason| ReadError { path: path.to_owned(), reason })
    }

    pub(super) fn from_json(text: &str) -> Result<Self, String> {
        let damaged = |why: &dyn core::fmt::Display| {
            format!("not the result of a comparison ({why}): run `kv-demo compare` again")
        };
        let Versioned { format } = serde_json::from_str(text).map_err(|error| damaged(&error))?;
        if format != FORMAT_VERSION {
            return Err(format!(
                "has format {format}, and this version reads format {FORMAT_VERSION}: use the version that wrote it"
            ));
        }
        let mut comparison: Self = serde_json::from_str(text).map_err(|error| damaged(&error))?;
        let (nodes, links) = (comparison.network.nodes.len(), &comparison.network.links);
        let loads = comparison.rows.iter().flat_map(|row| [&row.link_copies, &row.link_bytes]);
        let has_wrong_load = loads.into_iter().any(|load| load.len() != links.len());
        let last_failed = match comparison.setup.failure {
            Some(Failure::Node(node)) => node,
            Some(Failure::Link(a, b)) => a.max(b),
            None => 0,
        };
        if last_failed >= nodes
            || links.iter().any(|link| link.ends.0.max(link.ends.1) >= nodes)
            || has_wrong_load
        {
            return Err(damaged(&"its links, nodes and loads do not fit together"));
        }
        comparison.renew_verdicts();
        Ok(comparison)
    }

    /// Judges the open differences by their own intervals. Release 0.1.4 stored a difference as not shown whenever the
    /// intervals of its two rows overlapped.
    fn renew_verdicts(&mut self) {
        for gain in &mut self.gains {
            for (difference, better) in [
                (&mut gain.reached_percent, Better::Higher),
                (&mut gain.time_ms, Better::Lower),
                (&mut gain.crossings, Better::Lower),
            ] {
                if difference.verdict == Verdict::NotShown {
                    difference.verdict = Verdict::of(difference.change, better);
                }
            }
        }
    }
}
