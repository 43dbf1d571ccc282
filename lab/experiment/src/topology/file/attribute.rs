//! Names of columns and attributes, and the choice of the one that holds the delay of a link.

use super::delay::{self, MS};
use super::problem::EdgeListProblem;

/// Words that mean a delay.
const DELAYS: [&str; 2] = ["delay", "latency"];
/// Words that mean a delay in other languages.
const FOREIGN_DELAYS: [&str; 8] =
    ["latenz", "verzögerung", "latence", "délai", "latencia", "retardo", "延迟", "时延"];
/// Words that mean a round-trip time.
const ROUND_TRIPS: [&str; 3] = ["rtt", "roundtrip", "ping"];
/// Names that may mean a delay.
const WEIGHTS: [&str; 5] = ["weight", "value", "cost", "distance", "length"];
/// Words that leave the meaning of a delay as it is, as in `avg_link_delay`.
const QUALIFIERS: [&str; 13] = [
    "avg",
    "average",
    "mean",
    "median",
    "link",
    "network",
    "one",
    "way",
    "oneway",
    "propagation",
    "measured",
    "time",
    "in",
];
/// Words for times that are no delays, as in `jitter_ms` and `latency_stddev`.
const OTHER_TIMES: [&str; 10] = [
    "jitter",
    "std",
    "stdev",
    "stddev",
    "mdev",
    "deviation",
    "variance",
    "variation",
    "timestamp",
    "timeout",
];

/// Lists the names of columns and attributes that are read as delays.
#[must_use]
pub(crate) fn delay_names() -> String {
    let [others @ .., last] = &WEIGHTS;
    format!("{}, {} or {last}", DELAYS.join(", "), others.join(", "))
}

/// Evidence that a column or an attribute holds the delay. The strongest comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Evidence {
    /// The name means a delay: `latency`, `avg_delay_ms`.
    Delay,
    /// The name means a round-trip time: `RTT`, `ping (ms)`.
    RoundTrip,
    /// The name means a special delay or round-trip time, and ends with a unit: `min_rtt_ms`.
    Special,
    /// The name or the values have a unit of time: `Viive [ms]`, `label="40ms"`.
    Time,
    /// The name mentions a delay among unknown words, and has no unit: `latency_rank`. Only the user knows the meaning.
    Mention,
    /// The name means a weight, which is read as milliseconds if delays are requested.
    Weight,
}

/// Meaning of a column or an attribute that may hold the delay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Attribute {
    pub(super) evidence: Evidence,
    /// Length in nanoseconds of the unit of numbers that have none of their own.
    pub(super) unit: u32,
    pub(super) is_round_trip: bool,
}

impl Attribute {
    pub(super) const WEIGHT: Self =
        Self { evidence: Evidence::Weight, unit: MS, is_round_trip: false };

    /// Classifies an attribute by its name, such as `weight`, `latency` or `Delay [us]`.
    pub(super) fn of(name: &str) -> Option<Self> {
        Self::classify(name, false)
    }

    /// Classifies an attribute by its name, and by whether its values are times with a unit.
    pub(super) fn classify(name: &str, has_times: bool) -> Option<Self> {
        let words = words(name);
        let has = |list: &[&str]| words.iter().any(|word| list.contains(&word.as_str()));
        if has(&OTHER_TIMES) {
            return None;
        }
        let is_round_trip = has(&ROUND_TRIPS);
        let names_delay = is_round_trip || has(&DELAYS) || has(&FOREIGN_DELAYS);
        let is_plain = words.iter().all(|word| {
            stems().chain(QUALIFIERS).any(|known| known == word) || delay::length_of(word).is_some()
        });
        // The seconds in `Mbit/s` belong to a rate.
        let is_rate = !is_plain && (name.contains('/') || has(&["per"]));
        let last_unit = words.last().and_then(|word| delay::length_of(word));
        let last_unit = last_unit.filter(|&unit| !(is_rate && unit == 1_000 * MS));
        // A unit alone, such as `s` or `us`, is more often the name of a node.
        let names_time = name.trim_end().ends_with([')', ']']) || is_plain && has(&["time", "ms"]);
        let evidence = match (names_delay, is_plain) {
            (true, true) if is_round_trip => Evidence::RoundTrip,
            (true, true) => Evidence::Delay,
            (true, false) if last_unit.is_some() || has_times => Evidence::Special,
            (true, false) => Evidence::Mention,
            (false, _) if last_unit.is_some() && names_time || has_times => Evidence::Time,
            (false, _) if WEIGHTS.contains(&words.concat().as_str()) => Evidence::Weight,
            (false, _) => return None,
        };
        let inner_unit = || words.iter().filter(|_| is_plain).find_map(|it| delay::length_of(it));
        Some(Self { evidence, unit: last_unit.or_else(inner_unit).unwrap_or(MS), is_round_trip })
    }
}

fn stems() -> impl Iterator<Item = &'static str> {
    DELAYS.into_iter().chain(FOREIGN_DELAYS).chain(ROUND_TRIPS)
}

/// Splits a name into lowercase words. `avgDelayMs`, `avg_delayms` and `Avg. delays (ms)` have the same words.
fn words(name: &str) -> Vec<String> {
    let mut spaced = String::with_capacity(name.len());
    let mut follows_lowercase = false;
    for letter in name.chars() {
        if !letter.is_alphanumeric() || follows_lowercase && letter.is_uppercase() {
            spaced.push(' ');
        }
        spaced.extend(letter.to_lowercase().filter(|it| it.is_alphanumeric()));
        follows_lowercase = letter.is_lowercase();
    }
    let mut words = Vec::new();
    for word in spaced.replace("round trip", "roundtrip").split_whitespace() {
        let split = stems().find_map(|stem| Some((stem, word.strip_prefix(stem)?)));
        match split.map(|(stem, rest)| (stem, rest.strip_prefix("in").unwrap_or(rest))) {
            // `Delays` is a plural, and does not end with the unit of seconds.
            Some((stem, "s")) => words.push(stem.to_owned()),
            Some((stem, unit)) if delay::length_of(unit).is_some() => {
                words.extend([stem, unit].map(str::to_owned));
            }
            _ => words.push(word.to_owned()),
        }
    }
    words
}

/// A column or an attribute that may hold the delay.
#[derive(Clone, Debug)]
pub(super) struct Candidate<T> {
    pub(super) attribute: Attribute,
    pub(super) name: String,
    /// The index of a column, or the value of an attribute.
    pub(super) source: T,
}

/// Sorts the candidates, so that the first one holds the delay. Among equal delays, the order of the file decides.
///
/// # Errors
///
/// If the choice would be a guess.
pub(super) fn rank<T>(candidates: &mut [Candidate<T>]) -> Result<(), EdgeListProblem> {
    candidates.sort_by_key(|candidate| candidate.attribute.evidence);
    let [first, others @ ..] = &*candidates else { return Ok(()) };
    let evidence = first.attribute.evidence;
    let reason = match (evidence, others.first().filter(|it| it.attribute.evidence == evidence)) {
        (Evidence::Special | Evidence::Time, Some(rival)) => format!(
            "`{}` and `{}` are both times: call the one that is the delay `delay`, or `rtt` for a round trip",
            first.name, rival.name
        ),
        (Evidence::Mention, _) => format!(
            "`{}` may or may not be the delay: call it `delay`, or `rtt` for a round trip, or else `other`",
            first.name
        ),
        _ => return Ok(()),
    };
    Err(delay::invalid(reason))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_usual_headings_are_known() {
        use Evidence::{Delay, Mention, RoundTrip, Special, Time, Weight};
        for (name, expected) in [
            ("Delays", Some((Delay, MS))),
            ("delayus", Some((Delay, 1_000))),
            ("avg_delay_ms", Some((Delay, MS))),
            ("latency_us_mean", Some((Delay, 1_000))),
            ("oneWayDelaySec", Some((Delay, 1_000 * MS))),
            ("Latency in microseconds", Some((Delay, 1_000))),
            ("Round-trip latency (µs)", Some((RoundTrip, 1_000))),
            ("Avg. RTT", Some((RoundTrip, MS))),
            ("min_rtt_ms", Some((Special, MS))),
            ("time_ms", Some((Time, MS))),
            ("Viive [s]", Some((Time, 1_000 * MS))),
            ("latency_rank", Some((Mention, MS))),
            ("Cost", Some((Weight, MS))),
            ("Jitter (ms)", None),
            ("latency_stddev_ms", None),
            ("Bandwidth (Mbit/s)", None),
            ("uptime_s", None),
            ("delayed", None),
            ("us", None),
        ] {
            assert_eq!(Attribute::of(name).map(|it| (it.evidence, it.unit)), expected, "{name}");
        }
        assert_eq!(delay_names(), "delay, latency, weight, value, cost, distance or length");
    }
}
