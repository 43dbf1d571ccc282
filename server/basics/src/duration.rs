//! Durations in Go's format, which Consul's clients use: `15s`, `1m30s`, `500ms`.
//!
//! humantime cannot read them, because it refuses a fraction below one nanosecond. Clients in Python and JavaScript
//! compute a `wait` as a float, and send all its digits.

use core::time::Duration;

/// Units and their length in seconds. `ms` must precede its prefix `m`.
const UNITS: [(&str, f64); 8] = [
    ("ns", 1e-9),
    ("us", 1e-6),
    ("\u{b5}s", 1e-6),
    ("\u{3bc}s", 1e-6),
    ("ms", 1e-3),
    ("s", 1.0),
    ("m", 60.0),
    ("h", 3_600.0),
];

/// Parses a duration; `None` if it is invalid or negative.
#[must_use]
pub fn parse(text: &str) -> Option<Duration> {
    if text == "0" {
        return Some(Duration::ZERO);
    }
    let mut rest = text;
    let mut seconds = 0.0;
    while !rest.is_empty() || rest.len() == text.len() {
        let end = rest.find(|letter: char| !letter.is_ascii_digit() && letter != '.')?;
        let (number, after) = rest.split_at(end);
        let (unit, unit_seconds) = UNITS.iter().find(|(unit, _)| after.starts_with(unit))?;
        seconds += number.parse::<f64>().ok()? * unit_seconds;
        rest = &after[unit.len()..];
    }
    Duration::try_from_secs_f64(seconds).ok()
}

/// Formats a duration so that Go can parse it.
#[must_use]
pub fn format(duration: Duration) -> String {
    match duration.subsec_millis() {
        0 => format!("{}s", duration.as_secs()),
        _ => format!("{}ms", duration.as_millis()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_of_go_are_parsed() {
        for (text, millis) in [
            ("0", 0),
            ("0s", 0),
            ("15s", 15_000),
            ("1.5s", 1_500),
            ("1h2m3s4ms", 3_723_004),
            ("2m0s", 120_000),
            ("30000ms", 30_000),
            ("5000\u{b5}s", 5),
        ] {
            assert_eq!(parse(text), Some(Duration::from_millis(millis)), "{text}");
        }
        assert_eq!(parse("9.987654209136963s").map(|wait| wait.as_millis()), Some(9_987));
        for text in
            ["", "5", "s", "-5s", "5 s", "5x", "1.2.3s", "5s3", "1e3s", "99999999999999999999999h"]
        {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    #[test]
    fn formatted_durations_can_be_parsed() {
        for millis in [0, 1, 999, 1_000, 1_500, 86_400_000] {
            let duration = Duration::from_millis(millis);
            assert_eq!(parse(&format(duration)), Some(duration));
        }
        assert_eq!(format(Duration::from_secs(15)), "15s");
    }
}
