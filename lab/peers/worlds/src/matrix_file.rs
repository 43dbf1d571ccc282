//! Delays from a file with a square matrix of round trips in milliseconds.

use std::time::Duration;

use crate::plan::number_within;

/// Minimum round trip. Measured matrices have zeros on the diagonal, which applies to two nodes on the same host.
const ROUND_TRIP_MIN_MS: f64 = 0.5;
const ROUND_TRIP_MAX_MS: f64 = 120_000.0;

#[derive(Clone, Debug)]
pub struct MatrixFile {
    pub path: String,
    /// Delay from host to host: half of the round trip.
    one_way: Vec<Vec<Duration>>,
}

impl MatrixFile {
    pub fn read(path: &str) -> Result<Self, String> {
        let text = std::fs::read_to_string(path).map_err(|error| error.to_string())?;
        Self::parse(path, &text)
    }

    pub fn parse(path: &str, text: &str) -> Result<Self, String> {
        let lines = (1..).zip(text.trim_start_matches('\u{feff}').lines());
        let lines: Vec<_> = lines.filter(|(_, line)| !line.trim().is_empty()).collect();
        if lines.is_empty() {
            return Err("the file is empty: give a line of round trips for each host".to_owned());
        }
        let mut one_way = Vec::new();
        for (number, line) in &lines {
            let fields = line.split([',', ' ', '\t']).filter(|field| !field.is_empty());
            let row = fields.map(|field| {
                let round_trip = number_within(field, 0.0..=ROUND_TRIP_MAX_MS)
                    .map_err(|fix| format!("line {number}: `{field}` is no round trip; {fix}"))?;
                Ok(Duration::from_secs_f64(round_trip.max(ROUND_TRIP_MIN_MS) / 2e3))
            });
            let row: Vec<Duration> = row.collect::<Result<_, String>>()?;
            if row.len() != lines.len() {
                let (found, hosts) = (row.len(), lines.len());
                return Err(format!(
                    "line {number} has {found} round trips: give {hosts}, one for each line of the matrix"
                ));
            }
            one_way.push(row);
        }
        Ok(Self { path: path.to_owned(), one_way })
    }

    /// Delay from one node to another. Nodes are spread over the hosts in turn.
    pub fn one_way(&self, from: usize, to: usize) -> Duration {
        let hosts = self.one_way.len();
        self.one_way[from % hosts][to % hosts]
    }
}
