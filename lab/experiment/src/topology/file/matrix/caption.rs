//! The unit and the meaning of a table's times, as stated by its corner, its title or a note.

use core::fmt;

use super::cell::key;
use crate::topology::file::delay::MS;

/// Units with their length in nanoseconds. The first spelling is printed.
const UNITS: [(u32, &[&str]); 4] = [
    (MS, &["milliseconds", "ms", "msec"]),
    (1_000, &["microseconds", "us", "µs", "μs", "usec"]),
    (1, &["nanoseconds", "ns"]),
    (1_000 * MS, &["seconds", "s", "sec"]),
];
/// Words after which a unit is that of the table, unlike the unit in "measured every 5 seconds".
const BEFORE_UNIT: [&str; 11] =
    ["in", "unit", "rtt", "ping", "trip", "trips", "way", "time", "times", "delay", "latency"];
/// Beginnings of words, and whether they mean one-way delays instead of round trips.
const DIRECTIONS: [(&str, bool); 6] = [
    (" one way", true),
    (" oneway", true),
    (" rtt", false),
    (" round trip", false),
    (" roundtrip", false),
    (" ping ", false),
];

/// What a table says about its times. Formatted as a remark that includes the defaults.
#[derive(Clone, Copy, Debug)]
pub(super) struct Meaning {
    /// Length in nanoseconds of the unit of numbers that have none of their own.
    unit: Option<u32>,
    is_one_way: Option<bool>,
}

impl Meaning {
    /// Reads the texts around a table. The first statement counts.
    pub(super) fn of(captions: &[String]) -> Self {
        let direction = |text: &String| {
            let text = key(text);
            let found = DIRECTIONS
                .iter()
                .filter_map(|&(word, is_one_way)| Some((text.find(word)?, is_one_way)));
            found.min().map(|(_, is_one_way)| is_one_way)
        };
        Self {
            unit: captions.iter().find_map(|text| unit_in(text)),
            is_one_way: captions.iter().find_map(direction),
        }
    }

    pub(super) const fn is_stated(self) -> bool {
        self.unit.is_some() || self.is_one_way.is_some()
    }

    /// Converts a number to a round trip in microseconds. `unit` is the cell's own unit in nanoseconds.
    pub(super) fn round_trip_micros(self, number: f64, unit: Option<u32>) -> f64 {
        // Providers measure with ping, so their "latency" is a round trip unless they say otherwise.
        let ways = if self.is_one_way == Some(true) { 2.0 } else { 1.0 };
        number * (f64::from(unit.or(self.unit).unwrap_or(MS)) / 1e3) * ways
    }
}

/// Finds a unit of time in a text, and returns its length in nanoseconds.
pub(super) fn unit_in(text: &str) -> Option<u32> {
    // "Latency in US regions" and "in us-east-1" name no microseconds.
    let text = text.replace("US", "USA").replace("us-", "usa-").to_lowercase();
    let words = key(&text);
    let is_named = |unit: &&str| {
        words.trim() == *unit
            || [" (", "[", ", "].iter().any(|open| {
                [')', ']'].iter().any(|close| text.contains(&format!("{open}{unit}{close}")))
            })
            || BEFORE_UNIT.iter().any(|word| words.contains(&format!(" {word} {unit} ")))
    };
    UNITS.iter().find(|(_, names)| names.iter().any(is_named)).map(|(length, _)| *length)
}

impl fmt::Display for Meaning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.is_one_way {
            Some(true) => "the times were taken as one-way delays",
            Some(false) => "the times were taken as round trips, so a datagram takes half",
            None => "the times were taken as round trips, so a datagram takes half (if not, write `one-way` above the table)",
        })?;
        let (_, names) =
            UNITS.iter().find(|(length, _)| Some(*length) == self.unit).unwrap_or(&UNITS[0]);
        write!(f, "; numbers without a unit are {}", names[0])
    }
}
