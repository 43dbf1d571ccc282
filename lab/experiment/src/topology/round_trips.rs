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

use core::time::Duration;
use std::path::{Path, PathBuf};

use kv_config::terminal::escape;
use kv_config::text_file;

/// Maximum length of a file, in bytes. This is enough for some 3000 hosts.
const FILE_LEN_MAX: u64 = 64 << 20;
/// Maximum round trip, in milliseconds: twice the maximum of a uniform delay.
const ROUND_TRIP_MS_MAX: f64 = 120_000.0;
/// Spellings of a missing value, in lower case. Negative numbers are missing values, too.
const MISSING: [&str; 6] = ["", "-", "?", "na", "n/a", "nan"];
/// Maximum number of characters of a field that an error quotes.
const QUOTED_MAX: usize = 24;

/// Round trips between all pairs of some hosts. Node i of an experiment runs on host i, and further nodes begin again at
/// the first host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoundTrips {
    path: PathBuf,
    rows: Vec<Row>,
}

/// Round trips from one host to all hosts.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Row {
    /// Line in the file, from 1.
    line: usize,
    /// Round trips in microseconds. `None` for a missing value.
    micros: Vec<Option<u32>>,
}

/// Error for a file that is not a square matrix of round trips. The message names the line and the fix.
#[derive(Debug, thiserror::Error)]
#[error("{}{}: {reason}", escape(&path.display().to_string()), line.map(|line| format!(":{line}")).unwrap_or_default())]
pub struct RoundTripsError {
    path: PathBuf,
    line: Option<usize>,
    reason: String,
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
    /// Reads a matrix. Numbers are separated by blanks, commas or semicolons, and lines that begin with `#` are comments.
    ///
    /// # Errors
    ///
    /// [`RoundTripsError`] if the file cannot be read, is not square, or contains anything but round trips.
    pub fn read(path: &Path) -> Result<Self, RoundTripsError> {
        let text = text_file::read_commented(path, FILE_LEN_MAX, b"#").map_err(|error| {
            RoundTripsError { path: path.to_owned(), line: None, reason: error.to_string() }
        })?;
        Self::parse(path, &text)
    }

    fn parse(path: &Path, text: &str) -> Result<Self, RoundTripsError> {
        let error = |line, reason| RoundTripsError { path: path.to_owned(), line, reason };
        // A spreadsheet saves an empty row as a line of separators.
        let is_filler = |c: char| c.is_whitespace() || matches!(c, ',' | ';');
        let is_row =
            |text: &str| !text.trim_start().starts_with('#') && !text.chars().all(is_filler);
        let lines: Vec<(usize, &str)> =
            (1..).zip(text.lines()).filter(|(_, text)| is_row(text)).collect();
        if lines.is_empty() {
            let reason = "contains no round trips: write one line of them for each host";
            return Err(error(None, reason.to_owned()));
        }
        let row = |&(line, text): &(usize, &str)| match parse_row(text, lines.len()) {
            Ok(micros) => Ok(Row { line, micros }),
            Err(reason) => Err(error(Some(line), reason)),
        };
        Ok(Self { path: path.to_owned(), rows: lines.iter().map(row).collect::<Result<_, _>>()? })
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
            let reason = format!(
                "the round trip in column {} is missing, and so is the opposite one in line {}, column \
                 {}: fill in one of them, or remove the line and the column of one of the two hosts",
                first + 1,
                self.rows[first].line,
                later + 1,
            );
            let line = Some(self.rows[later].line);
            return Err(RoundTripsError { path: self.path.clone(), line, reason });
        }
        let shorten = |row: &Row| Row { line: row.line, micros: row.micros[..hosts].to_vec() };
        Ok(Self { path: self.path.clone(), rows: self.rows[..hosts].iter().map(shorten).collect() })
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

/// Parses a line that must have one round trip for each host.
fn parse_row(text: &str, hosts: usize) -> Result<Vec<Option<u32>>, String> {
    // Spreadsheets separate by semicolons where the comma is the decimal sign.
    let mut fields: Vec<&str> = match [';', ','].into_iter().find(|&mark| text.contains(mark)) {
        Some(separator) => text.split(separator).map(text_file::unquoted).collect(),
        None => text.split_whitespace().collect(),
    };
    while fields.len() > hosts && fields.last() == Some(&"") {
        fields.pop();
    }
    let parse = |(column, field): (usize, &&str)| {
        parse_field(field).ok_or_else(|| {
            let quoted: String = field.chars().take(QUOTED_MAX).collect();
            format!(
                "`{}` in column {column} is not a round trip: write milliseconds up to \
                 {ROUND_TRIP_MS_MAX}, such as 12.5, or - for a missing one, and no names or headings",
                escape(&quoted)
            )
        })
    };
    let micros: Vec<Option<u32>> = (1..).zip(&fields).map(parse).collect::<Result<_, _>>()?;
    if micros.len() != hosts {
        return Err(format!(
            "has {} round trips, but the matrix has {hosts} lines: write one round trip for each line, \
             and - for a missing one",
            micros.len()
        ));
    }
    Ok(micros)
}

/// Parses milliseconds into microseconds. The outer `None` stands for an invalid field, the inner for a missing value.
#[allow(clippy::option_option, reason = "the caller stores the inner option as it is")]
fn parse_field(field: &str) -> Option<Option<u32>> {
    if MISSING.iter().any(|word| field.eq_ignore_ascii_case(word)) {
        return Some(None);
    }
    let ms = field.replace(',', ".").parse::<f64>().ok().filter(|ms| *ms <= ROUND_TRIP_MS_MAX)?;
    // Cannot overflow: the value lies between 0 and 120 million.
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    Some((ms >= 0.0).then(|| (ms * 1e3).round() as u32))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<RoundTrips, String> {
        let text = text_file::decode(text.into()).unwrap();
        RoundTrips::parse(Path::new("rtt.txt"), &text).map_err(|error| error.to_string())
    }

    fn one_way_micros(matrix: &RoundTrips, nodes: usize) -> Vec<Vec<u128>> {
        let row = |from| (0..nodes).map(|to| matrix.one_way(from, to).as_micros()).collect();
        (0..nodes).map(row).collect()
    }

    #[test]
    fn files_read_alike_however_they_were_saved() {
        for text in [
            "0 20.5\n30 0",
            "\u{feff}0\t20.5\t\r\n30\t0  \r\n\r\n",
            "# measured in May\n0, 20.5,\n30, 0,\n,,\n",
            "\"0\",\"20.5\"\n\"30\",\"0\"\n",
            "0;20,5\n30;0\n",
            ",2.05e1\n3e1,\n",
            "NaN 20.5\n30 -1\n",
        ] {
            let matrix = parse(text).unwrap().for_nodes(2).unwrap();
            assert_eq!(one_way_micros(&matrix, 2), [[0, 10_250], [15_000, 0]], "{text:?}");
        }
    }

    #[test]
    fn errors_name_the_line_and_the_cause() {
        for (text, start) in [
            ("\n# nothing\n", "rtt.txt: contains no round trips"),
            ("0 1\n\n1\n", "rtt.txt:3: has 1 round trips, but the matrix has 2 lines"),
            ("0 1 2\n1 0 2\n", "rtt.txt:1: has 3 round trips, but the matrix has 2 lines"),
            ("from,Graz\nGraz,0\n", "rtt.txt:1: `from` in column 1 is not a round trip"),
            ("0 1\n12ms 0\n", "rtt.txt:2: `12ms` in column 1 is not a round trip"),
            ("0 inf\n1 0\n", "rtt.txt:1: `inf` in column 2 is not a round trip"),
            ("0 120001\n1 0\n", "rtt.txt:1: `120001` in column 2 is not a round trip"),
            ("0 1,5\n1,5 0\n", "rtt.txt:1: `0 1` in column 1 is not a round trip"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.starts_with(start) && error.lines().count() == 1, "{error}");
        }
    }

    #[test]
    fn a_missing_round_trip_is_that_of_the_opposite_direction_or_an_error_if_nodes_need_it() {
        let matrix = parse("# three hosts\n0 - 8\n4 0 -1\n8 NA 0\n").unwrap();
        assert_eq!(one_way_micros(&matrix.for_nodes(2).unwrap(), 2), [[0, 2_000], [2_000, 0]]);
        let error = matrix.for_nodes(3).unwrap_err().to_string();
        let start = "rtt.txt:4: the round trip in column 2 is missing, and so is the opposite one in line \
                     3, column 3:";
        assert!(error.starts_with(start), "{error}");
    }

    #[test]
    fn further_nodes_share_the_hosts_in_turn() {
        let matrix = parse("1 20\n20 -\n").unwrap().for_nodes(4).unwrap();
        let delays = one_way_micros(&matrix, 4);
        assert_eq!(delays[0], [0, 10_000, 500, 10_000]);
        assert_eq!(delays[3], [10_000, 0, 10_000, 0]);
    }

    #[test]
    fn a_written_matrix_reads_back() {
        let matrix = parse("0 0.086 -\n2984.1 0 7\n119999.999 7 0\n").unwrap();
        assert_eq!(parse(&matrix.to_text()).unwrap(), matrix);
    }
}
