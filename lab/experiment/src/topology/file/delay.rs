//! Delays in files: `12ms`, `0.3 s`, or a number of milliseconds.

use core::time::Duration;

use super::number::DecimalSigns;

/// Nanoseconds per millisecond.
pub(super) const MS: u32 = 1_000_000;

/// Units with their length in nanoseconds. The first four are used for writing.
const UNITS: [(&str, u32); 8] = [
    ("s", 1_000_000_000),
    ("ms", MS),
    ("us", 1_000),
    ("ns", 1),
    ("µs", 1_000),
    ("μs", 1_000),
    ("sec", 1_000_000_000),
    ("msec", MS),
];

/// Maximum delay in a file: one hour. Larger numbers probably have another meaning.
const DELAY_MAX: Duration = Duration::from_secs(3_600);

/// Names of attributes that mean a delay, possibly followed by a unit.
const DELAYS: [&str; 2] = ["delay", "latency"];
/// Names of delay attributes in other languages.
const FOREIGN_DELAYS: [&str; 8] =
    ["latenz", "verzögerung", "latence", "délai", "latencia", "retardo", "延迟", "时延"];
/// Names of attributes that mean a round-trip time.
const ROUND_TRIPS: [&str; 3] = ["rtt", "roundtrip", "ping"];
/// Names of attributes that may mean a delay.
const WEIGHTS: [&str; 5] = ["weight", "value", "cost", "distance", "length"];

/// Lists the names of columns and attributes that are read as delays.
#[must_use]
pub fn delay_names() -> String {
    let [others @ .., last] = &WEIGHTS;
    format!("{}, {} or {last}", DELAYS.join(", "), others.join(", "))
}

/// Delay of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LinkDelay {
    pub(super) time: Duration,
    /// Whether the file contains a number without calling it a time.
    pub(super) is_guess: bool,
}

/// Meaning of a link attribute with respect to delays. Variants are sorted by certainty.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Attribute {
    /// Delay. Contains the default unit in nanoseconds.
    Delay(u32),
    /// Round-trip time. Contains the default unit in nanoseconds.
    RoundTrip(u32),
    /// Attribute with an unknown name, followed by a unit of time in brackets. Contains this unit in nanoseconds.
    Time(u32),
    /// Weight of unknown meaning. Read as milliseconds if delays are requested.
    Weight,
}

impl Attribute {
    /// Classifies an attribute by its name, such as `weight`, `latency` or `Delay [us]`.
    pub(super) fn of(name: &str) -> Option<Self> {
        let last =
            name.rsplit(|letter: char| !letter.is_alphanumeric()).find(|word| !word.is_empty());
        let named = last.and_then(length_of);
        let is_bracketed = name.trim_end().ends_with([')', ']']);
        let name: String = name.chars().filter(|letter| letter.is_alphanumeric()).collect();
        let name = name.to_lowercase();
        if WEIGHTS.contains(&name.as_str()) {
            return Some(Self::Weight);
        }
        let unit_behind = |word: &&str| {
            let unit = name.strip_prefix(*word)?;
            let unit = unit.strip_prefix("in").unwrap_or(unit);
            // `Delays` is a plural, and does not end with the unit of seconds.
            let is_plural = unit == "s" && !last.is_some_and(|last| last.eq_ignore_ascii_case("s"));
            if unit.is_empty() || is_plural { Some(MS) } else { length_of(unit) }
        };
        if let Some(unit) = DELAYS.iter().chain(&FOREIGN_DELAYS).find_map(unit_behind) {
            return Some(Self::Delay(unit));
        }
        if let Some(unit) = ROUND_TRIPS.iter().find_map(unit_behind) {
            return Some(Self::RoundTrip(unit));
        }
        let unit = named.filter(|_| is_bracketed)?;
        let is_round_trip = ROUND_TRIPS[..2].iter().any(|word| name.contains(word));
        Some(if is_round_trip { Self::RoundTrip(unit) } else { Self::Time(unit) })
    }

    /// Parses a value of this attribute, with the decimal signs of its column.
    pub(super) fn read(self, text: &str, signs: DecimalSigns) -> Option<LinkDelay> {
        let unit = match self {
            Self::Delay(unit) | Self::RoundTrip(unit) | Self::Time(unit) => unit,
            Self::Weight => MS,
        };
        let (number, named) = number_and_unit(text);
        let unit = if named.is_empty() { unit } else { length_of(named)? };
        let ways = if matches!(self, Self::RoundTrip(_)) { 2.0 } else { 1.0 };
        let seconds = signs.parse(number)? * f64::from(unit) / 1e9 / ways;
        let time = Duration::try_from_secs_f64(seconds).ok().filter(|&time| time <= DELAY_MAX)?;
        Some(LinkDelay { time, is_guess: self == Self::Weight && named.is_empty() })
    }
}

/// Most certain delay among the attributes of a link.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Attributes {
    surest: Option<(Attribute, LinkDelay)>,
}

impl Attributes {
    /// Adds an attribute. Ignores attributes that are not about delays.
    pub(super) fn take(&mut self, name: &str, value: &str) {
        let Some(attribute) = Attribute::of(name) else { return };
        let is_surer = self.surest.is_none_or(|(surest, _)| attribute < surest);
        if let Some(delay) = attribute.read(value, DecimalSigns::default()).filter(|_| is_surer) {
            self.surest = Some((attribute, delay));
        }
    }

    pub(super) fn delay(self) -> Option<LinkDelay> {
        self.surest.map(|(_, delay)| delay)
    }
}

/// Parses a column after the two nodes of a link: a number, a delay, or attributes as printed by Python. `None` for
/// other text, which may be a node.
pub(super) fn value(text: &str) -> Option<Option<LinkDelay>> {
    value_in(text, DecimalSigns::default())
}

/// Parses a value like [`value`], with the decimal signs of its column.
pub(super) fn value_in(text: &str, signs: DecimalSigns) -> Option<Option<LinkDelay>> {
    if let Some(inner) = text.strip_prefix('{') {
        let mut attributes = Attributes::default();
        for pair in inner.trim_end_matches('}').split(',') {
            let (name, value) = pair.split_once(':').unwrap_or((pair, ""));
            attributes.take(name, value.trim_matches([' ', '\'', '"']));
        }
        return Some(attributes.delay());
    }
    let delay = Attribute::Weight.read(text, signs);
    let is_number = || signs.parse(text).is_some() || signs.is_ambiguous(text);
    (delay.is_some() || is_number()).then_some(delay)
}

/// Splits a delay such as `12 ms` into its number and its unit, which may be empty.
pub(super) fn number_and_unit(text: &str) -> (&str, &str) {
    let text = text.trim();
    let end = text.find(|letter: char| letter.is_alphabetic() && !matches!(letter, 'e' | 'E'));
    text.split_at(end.unwrap_or(text.len()))
}

/// Returns whether the texts are a number and a unit, separated by a space: `12 ms`.
pub(super) fn is_apart(number: &str, unit: &str) -> bool {
    number.ends_with(|letter: char| letter.is_ascii_digit())
        && value(number).is_some()
        && length_of(unit).is_some()
}

/// Length of a unit in nanoseconds.
pub(super) fn length_of(unit: &str) -> Option<u32> {
    let is_it = |(name, _): &&(&str, u32)| name.eq_ignore_ascii_case(unit);
    UNITS.iter().find(is_it).map(|(_, length)| *length)
}

/// Shortest text without a fraction that [`value`] reads as the same delay.
pub(super) fn to_text(delay: Duration) -> String {
    let nanos = delay.as_nanos();
    let fits = |(_, length): &&(&str, u32)| nanos.is_multiple_of((*length).into());
    let (unit, length) = UNITS[..4].iter().find(fits).unwrap_or(&("ns", 1));
    format!("{}{unit}", nanos / u128::from(*length))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn time(text: &str) -> Option<Option<Duration>> {
        value(text).map(|delay| delay.map(|delay| delay.time))
    }

    #[test]
    fn numbers_with_a_possible_thousands_separator_are_ambiguous() {
        assert_eq!(time("1,250"), Some(None));
        assert_eq!(time("1,25"), Some(Some(Duration::from_micros(1_250))));
        assert_eq!(time("0,125"), Some(Some(Duration::from_micros(125))));
    }

    #[test]
    fn a_delay_has_a_unit_or_is_in_milliseconds() {
        let cases = [
            ("12ms", Some(12_000)),
            ("12", Some(12_000)),
            ("0.5 s", Some(500_000)),
            ("1.5e2", Some(150_000)),
            ("300µs", Some(300)),
            ("0", Some(0)),
            ("-1", None),
            ("nan", None),
            ("inf", None),
            ("0,5s", Some(500_000)),
            ("1.234,5", Some(1_234_500)),
            ("friend", None),
            ("2e9", None),
            ("", None),
        ];
        for (text, micros) in cases {
            let read =
                Attribute::Weight.read(text, DecimalSigns::default()).map(|delay| delay.time);
            assert_eq!(read, micros.map(Duration::from_micros), "{text}");
        }
    }

    #[test]
    fn a_number_without_a_unit_or_name_is_a_guess() {
        let is_guess = |text| value(text).flatten().map(|delay| delay.is_guess);
        for (text, expected) in [
            ("12", true),
            ("12ms", false),
            ("{'cost': 3}", true),
            ("{'cost': '3us'}", false),
            ("{'delay': 3}", false),
        ] {
            assert_eq!(is_guess(text), Some(expected), "{text}");
        }
        assert_eq!(delay_names(), "delay, latency, weight, value, cost, distance or length");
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
            assert_eq!(time(text), Some(Some(delay)));
        }
    }

    #[test]
    fn attributes_that_are_meant_as_delays_come_first() {
        let ms = |attributes: &[(&str, &str)]| {
            let mut taken = Attributes::default();
            attributes.iter().for_each(|(name, value)| taken.take(name, value));
            taken.delay().map(|delay| delay.time.as_secs_f64() * 1e3)
        };
        assert_eq!(ms(&[("weight", "3"), ("Latency (us)", "1500"), ("cost", "9")]), Some(1.5));
        assert_eq!(ms(&[("colour", "3"), ("delayed", "5")]), None);
        assert_eq!(ms(&[("delay", "unknown"), ("weight", "3")]), Some(3.0));
    }

    #[test]
    fn a_third_column_may_hold_what_python_prints() {
        let ms = |ms| Some(Some(Duration::from_millis(ms)));
        assert_eq!(time("{}"), Some(None));
        assert_eq!(time("{'weight': 3}"), ms(3));
        assert_eq!(time("{'color': 'red', 'delay': '12ms'}"), ms(12));
        assert_eq!(time("-1"), Some(None));
        assert_eq!(time("berlin"), None);
    }
}
