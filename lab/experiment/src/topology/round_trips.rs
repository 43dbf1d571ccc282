//! Square matrices of round trips, as measurement projects publish them.
//!
//! Line i has the round trips in milliseconds from host i to all hosts. Take this file:
//!
//! ```text
//! 0   20  90
//! 22  0   -
//! 90  80  0
//! ```
//!
//! A datagram from the first host to the second takes 10 ms, and one back 11 ms. The round trip from the second host to
//! the third is missing, so that of the opposite direction counts. A fourth node would share the first host.
//!
//! A missing value in a matrix of round-trip times is taken from the opposite direction, and is never estimated from
//! other paths. Measured round-trip times violate the triangle inequality, so a detour says little about the direct
//! path. The matrix has its own flag, because a matrix without names looks like an adjacency list whose lines have
//! equal length.

use core::time::Duration;
use std::path::PathBuf;

use kv_terminal::terminal::escape;

/// Round trips between all pairs of some hosts. Node i of an experiment runs on host i, and further nodes begin again at
/// the first host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoundTrips {
    pub(super) path: PathBuf,
    pub(super) rows: Vec<Row>,
    pub(super) remarks: Vec<String>,
}

/// Round trips from one host to all hosts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Row {
    /// Name of the host. Empty if the file has no names.
    pub(super) name: String,
    /// Line in the file, from 1.
    pub(super) line: usize,
    /// Round trips in microseconds. `None` for a missing value.
    pub(super) micros: Vec<Option<u32>>,
}

/// Error for a file that is not a square matrix of round trips. The message names the line and the fix.
#[derive(Debug, thiserror::Error)]
#[error("{}{}: {reason}", escape(&path.display().to_string()), line.map(|line| format!(":{line}")).unwrap_or_default())]
pub struct RoundTripsError {
    pub(super) path: PathBuf,
    pub(super) line: Option<usize>,
    pub(super) reason: String,
}

impl RoundTripsError {
    /// Splits the error into its place, with the line if there is one, and its reason.
    pub(crate) fn into_place_and_reason(self) -> (PathBuf, String) {
        let mut place = self.path.into_os_string();
        place.push(self.line.map(|line| format!(":{line}")).unwrap_or_default());
        (place.into(), self.reason)
    }
}

impl RoundTrips {
    /// Sentences on how the file was read, such as its unit. Empty for a plain matrix of milliseconds.
    pub(crate) fn remarks(&self) -> &[String] {
        &self.remarks
    }

    /// Number of hosts, at least 1.
    pub(crate) const fn hosts(&self) -> usize {
        self.rows.len()
    }

    /// Name of the file, without its folder.
    pub(crate) fn file_name(&self) -> String {
        self.path.file_name().unwrap_or_default().to_string_lossy().into_owned()
    }

    /// Returns the part of the matrix that this many nodes use.
    ///
    /// # Errors
    ///
    /// [`RoundTripsError`] if two of their hosts have a round trip in neither direction.
    pub(crate) fn for_nodes(&self, nodes: usize) -> Result<Self, RoundTripsError> {
        let hosts = nodes.min(self.hosts());
        let mut pairs = (0..hosts).flat_map(|later| (0..later).map(move |first| (later, first)));
        if let Some((later, first)) = pairs.find(|&(a, b)| self.round_trip_micros(a, b).is_none()) {
            let [a, b] = [later, first].map(|host| escape(&self.rows[host].name));
            let reason = if a.is_empty() {
                format!(
                    "the round trip in column {} is missing, and so is the opposite one in line {}, column \
                 {}: fill in one of them, or remove the line and the column of one of the two hosts",
                    first + 1,
                    self.rows[first].line,
                    later + 1,
                )
            } else {
                format!(
                    "the round trip between `{a}` and `{b}` is missing in both directions: fill in one of them"
                )
            };
            let line = Some(self.rows[later].line);
            return Err(RoundTripsError { path: self.path.clone(), line, reason });
        }
        let shorten = |row: &Row| Row {
            name: row.name.clone(),
            line: row.line,
            micros: row.micros[..hosts].to_vec(),
        };
        Ok(Self {
            path: self.path.clone(),
            rows: self.rows[..hosts].iter().map(shorten).collect(),
            remarks: self.remarks.clone(),
        })
    }

    /// Delay of a datagram from one node to another: half of their hosts' round trip. Nodes on the same host use the
    /// diagonal, where a missing value counts as 0.
    pub(crate) fn one_way(&self, from: usize, to: usize) -> Duration {
        let micros = self.round_trip_micros(from % self.hosts(), to % self.hosts());
        Duration::from_micros(micros.filter(|_| from != to).unwrap_or_default().div_ceil(2).into())
    }

    fn round_trip_micros(&self, from: usize, to: usize) -> Option<u32> {
        self.rows[from].micros[to].or(self.rows[to].micros[from])
    }

    /// Formats the matrix, so that [`read`](Self::read) finds the same round trips.
    pub(crate) fn to_text(&self) -> String {
        let field = |micros: &Option<u32>| {
            micros.map_or("-".to_owned(), |micros| (f64::from(micros) / 1e3).to_string())
        };
        let line = |row: &Row| row.micros.iter().map(field).collect::<Vec<_>>().join(" ") + "\n";
        self.rows.iter().map(line).collect()
    }
}
