//! Delays in files: `12ms`, `0.3 s`, or a number of milliseconds.

use core::time::Duration;

use super::attribute::Attribute;
use super::number::{self, DecimalSigns};
use super::problem::{EdgeListProblem, shortened};

/// Nanoseconds per millisecond.
pub(super) const MS: u32 = 1_000_000;

/// Units with their length in nanoseconds. The first spelling is used for writing.
const UNITS: [(u32, &[&str]); 4] = [
    (1_000 * MS, &["s", "sec", "secs", "seconds"]),
    (MS, &["ms", "msec", "msecs", "millis", "milliseconds"]),
    (1_000, &["us", "µs", "μs", "usec", "micros", "microseconds"]),
    (1, &["ns", "nanos", "nanoseconds"]),
];
/// Units of bandwidth, each of which follows `k`, `M`, `G` or `T`.
const RATES: [&str; 6] = ["bit", "bits", "bit/s", "bps", "b/s", "b"];

/// Maximum delay in a file: one hour. Larger numbers probably have another meaning.
const DELAY_MAX: Duration = Duration::from_secs(3_600);

/// Delay of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LinkDelay {
    pub(super) time: Duration,
    /// Whether the file contains a number without calling it a time.
    pub(super) is_guess: bool,
}

impl LinkDelay {
    /// Chooses between a link's own delay and the default of its file. A stated time beats a weight.
    pub(super) fn or_default(own: Option<Self>, default: Option<Self>) -> Option<Self> {
        [own, default].into_iter().flatten().min_by_key(|delay| delay.is_guess)
    }
}

/// Reason why a value is not a delay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DelayFault {
    /// The value is no number, or its unit is no unit of time.
    NoTime,
    /// The point or comma may separate thousands or decimals.
    Ambiguous,
    /// The number is negative, or exceeds [`DELAY_MAX`].
    OutOfRange,
}

impl DelayFault {
    /// Builds the error for a value, with its line if the reader counts lines.
    pub(super) fn into_problem(self, value: &str, line: Option<usize>) -> EdgeListProblem {
        const WAYS_OUT: &str = "write a time such as `12.5ms`, or leave the value out; if these values are no \
                                delays, give them the heading `other`";
        let fault = match self {
            Self::NoTime => format!("is not a time: {WAYS_OUT}"),
            Self::Ambiguous => number::describe_ambiguity(number_and_unit(value).0.trim()),
            Self::OutOfRange => format!("is negative or longer than an hour: {WAYS_OUT}"),
        };
        let place = line.map(|line| format!(" in line {line}")).unwrap_or_default();
        invalid(format!("`{}`{place} {fault}", shortened(value)))
    }
}

/// Builds the error for a delay that cannot be read beyond doubt.
pub(super) const fn invalid(reason: String) -> EdgeListProblem {
    EdgeListProblem::Malformed { form: "delay", reason }
}

/// Parses a value of an attribute, with the decimal signs of its column.
pub(super) fn parse(
    text: &str,
    attribute: Attribute,
    signs: DecimalSigns,
) -> Result<LinkDelay, DelayFault> {
    let (number, named) = number_and_unit(text);
    let unit = if named.is_empty() {
        attribute.unit
    } else {
        length_of(named).ok_or(DelayFault::NoTime)?
    };
    if signs.is_ambiguous(number) || signs.is_guess(number) {
        return Err(DelayFault::Ambiguous);
    }
    let ways = if attribute.is_round_trip { 2.0 } else { 1.0 };
    let seconds = signs.parse(number).ok_or(DelayFault::NoTime)? * f64::from(unit) / 1e9 / ways;
    let time = Duration::try_from_secs_f64(seconds).ok().filter(|&time| time <= DELAY_MAX);
    let is_guess = attribute == Attribute::WEIGHT && named.is_empty();
    Ok(LinkDelay { time: time.ok_or(DelayFault::OutOfRange)?, is_guess })
}

/// Returns whether a field describes a link: a number, a quantity with a unit, or attributes as printed by Python. Other
/// text may be a node.
pub(super) fn is_value(text: &str) -> bool {
    text.starts_with('{') || is_number(text) || is_quantity(text)
}

fn is_number(text: &str) -> bool {
    let signs = DecimalSigns::default();
    signs.parse(text).is_some() || signs.is_ambiguous(text)
}

/// Returns whether a text is a number with a unit of time.
pub(super) fn is_time(text: &str) -> bool {
    let (number, unit) = number_and_unit(text);
    length_of(unit).is_some() && is_number(number)
}

/// Returns whether a text is a number with a unit of time, bandwidth or length.
pub(super) fn is_quantity(text: &str) -> bool {
    let (number, unit) = number_and_unit(text);
    (is_unit(unit) || matches!(unit, "M" | "G")) && is_number(number)
}

fn is_unit(text: &str) -> bool {
    let is_rate = |rest: &str| RATES.iter().any(|rate| rate.eq_ignore_ascii_case(rest));
    length_of(text).is_some()
        || text == "km"
        || text.strip_prefix(|letter| "kKmMgGtT".contains(letter)).is_some_and(is_rate)
}

/// Splits a delay such as `12 ms` into its number and its unit, which may be empty.
pub(super) fn number_and_unit(text: &str) -> (&str, &str) {
    let text = text.trim();
    let end = text.find(|letter: char| letter.is_alphabetic() && !matches!(letter, 'e' | 'E'));
    text.split_at(end.unwrap_or(text.len()))
}

/// Returns whether the texts are a number and a unit, separated by a space: `12 ms` or `10 Mbit`.
pub(super) fn is_apart(number: &str, unit: &str) -> bool {
    is_unit(unit) && is_number(number)
}

/// Length of a unit in nanoseconds.
pub(super) fn length_of(unit: &str) -> Option<u32> {
    let is_it = |name: &&str| name.eq_ignore_ascii_case(unit);
    UNITS.iter().find(|(_, names)| names.iter().any(is_it)).map(|(length, _)| *length)
}

/// Shortest text without a fraction that [`parse`] reads as the same delay.
pub(super) fn to_text(delay: Duration) -> String {
    let nanos = delay.as_nanos();
    let fits = |(length, _): &&(u32, &[&str])| nanos.is_multiple_of((*length).into());
    let (length, names) = UNITS.iter().find(fits).unwrap_or(&UNITS[3]);
    format!("{}{}", nanos / u128::from(*length), names[0])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<LinkDelay, DelayFault> {
        parse(text, Attribute::WEIGHT, DecimalSigns::default())
    }

    #[test]
    fn a_delay_has_a_unit_or_is_in_milliseconds() {
        for (text, micros) in [
            ("12ms", Ok(12_000)),
            ("12", Ok(12_000)),
            ("0.5 s", Ok(500_000)),
            ("1.5e2", Ok(150_000)),
            ("300µs", Ok(300)),
            ("0", Ok(0)),
            ("0,5s", Ok(500_000)),
            ("1.234,5", Ok(1_234_500)),
            ("1,25", Ok(1_250)),
            ("0,125", Ok(125)),
            ("1,250", Err(DelayFault::Ambiguous)),
            ("-1", Err(DelayFault::OutOfRange)),
            ("2e9", Err(DelayFault::OutOfRange)),
            ("nan", Err(DelayFault::NoTime)),
            ("inf", Err(DelayFault::NoTime)),
            ("10Mbit", Err(DelayFault::NoTime)),
            ("", Err(DelayFault::NoTime)),
        ] {
            assert_eq!(read(text).map(|it| it.time), micros.map(Duration::from_micros), "{text}");
        }
    }

    #[test]
    fn a_number_without_a_unit_or_name_is_a_guess() {
        assert_eq!(["12", "12ms"].map(|text| read(text).unwrap().is_guess), [true, false]);
    }

    #[test]
    fn written_delays_can_be_read() {
        for (nanos, text) in [
            (0, "0s"),
            (12_000_000, "12ms"),
            (1_500_000, "1500us"),
            (7, "7ns"),
            (3_000_000_000, "3s"),
        ] {
            let delay = Duration::from_nanos(nanos);
            assert_eq!(to_text(delay), text);
            assert_eq!(read(text).unwrap().time, delay);
        }
    }

    #[test]
    fn values_are_told_from_nodes() {
        for text in ["-1", "1,250", "12 ms", "10Mbit", "1.5 Gbps", "10G", "40km", "{'weight': 3}"] {
            assert!(is_value(text), "{text}");
        }
        for text in ["berlin", "5g", "3b", "ms", ""] {
            assert!(!is_value(text), "{text}");
        }
    }
}
