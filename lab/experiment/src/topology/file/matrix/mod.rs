//! Reader for latency tables, which have a row and a column for each site. Networks and `--round-trips` share it.
//!
//! ```text
//! RTT (ms), Graz, Oslo, Lima
//! Graz,         ,   38,  210
//! Oslo,       39,     ,  225
//! Lima,      210,  224,
//! ```
//!
//! | file | contents |
//! |---|---|
//! | `cell` | the cells of a line, and the time in a cell |
//! | `caption` | the unit and the meaning of the times, from the words around the table |
//! | `grid` | the cells of a table, and their placement in a square |
//! | `named`, `plain` | detection of a table with names on both sides, and of any other table |

mod caption;
mod cell;
mod grid;
mod named;
mod plain;

use core::time::Duration;
use std::path::Path;

use super::delay::LinkDelay;
use super::problem::{EdgeListProblem, Found};
use super::raw::Raw;
use super::text;
use crate::topology::round_trips::{RoundTrips, RoundTripsError};
use grid::{Grid, Matrix};

impl RoundTrips {
    /// Reads a latency table, with or without the names of its hosts. Times are round trips in milliseconds, unless the
    /// table says otherwise.
    ///
    /// # Errors
    ///
    /// [`RoundTripsError`] if the file cannot be read, or if a cell is no time or cannot be assigned to two hosts.
    pub fn read(path: &Path) -> Result<Self, RoundTripsError> {
        let text = kv_terminal::text_file::read(path, super::FILE_LEN_MAX).map_err(|error| {
            RoundTripsError { path: path.to_owned(), line: None, reason: error.to_string() }
        })?;
        Self::parse(path, &text::composed(&text))
    }

    fn parse(path: &Path, text: &str) -> Result<Self, RoundTripsError> {
        let grid = named::find(text).unwrap_or_else(|| plain::read(text));
        let Matrix { rows, meaning, mut remarks } = grid
            .and_then(Grid::into_matrix)
            .map_err(|(line, reason)| RoundTripsError { path: path.to_owned(), line, reason })?;
        if meaning.is_stated() || rows.iter().any(|row| !row.name.is_empty()) {
            remarks.insert(0, meaning.to_string());
        }
        Ok(Self { path: path.to_owned(), rows, remarks })
    }
}

/// Reads a latency table as a network, with a link for each pair of sites that has a time. `None` for other text.
pub(super) fn read_network(text: &str) -> Option<Result<Raw<'static>, Found>> {
    let grid = named::find(text).or_else(|| plain::find(text).map(Ok))?;
    Some(match grid.and_then(Grid::into_matrix) {
        Ok(matrix) => links(matrix).map_err(|problem| (None, problem)),
        Err((line, reason)) => {
            Err((line, EdgeListProblem::Malformed { form: "latency table", reason }))
        }
    })
}

fn links(Matrix { rows, meaning, remarks }: Matrix) -> Result<Raw<'static>, EdgeListProblem> {
    // The zeros and ones of an adjacency matrix are no times.
    let mut times = rows.iter().flat_map(|row| row.micros.iter().flatten());
    if !meaning.is_stated() && times.all(|micros| matches!(micros, 0 | 1_000)) {
        return Err(EdgeListProblem::NotRead { form: "a matrix of links" });
    }
    let mut raw = Raw::default();
    raw.remarks.push(meaning.to_string());
    raw.remarks.extend(remarks);
    let (mut unlinked, mut is_asymmetric) = (0, false);
    for (a, row) in rows.iter().enumerate() {
        let node =
            raw.declare(if row.name.is_empty() { (a + 1).to_string() } else { row.name.clone() })?;
        for (other, b) in (0..node).zip(0..a) {
            // A matrix of weights has a zero where there is no link.
            let [there, back] =
                [row.micros[b], rows[b].micros[a]].map(|it| it.filter(|&micros| micros > 0));
            let Some((there, back)) = there.or(back).zip(back.or(there)) else {
                unlinked += 1;
                continue;
            };
            is_asymmetric |= there != back;
            let time = Duration::from_micros((there + back).into()) / 4;
            raw.link(other, node, Some(LinkDelay { time, is_guess: false }))?;
        }
    }
    if is_asymmetric {
        raw.remarks.push("where the two directions differ, their mean counts".to_owned());
    }
    match unlinked {
        0 => {}
        1 => raw.remarks.push("one pair has no time above 0, and so no link".to_owned()),
        _ => raw.remarks.push(format!("{unlinked} pairs have no time above 0, and so no link")),
    }
    Ok(raw)
}

#[cfg(test)]
mod tests;
