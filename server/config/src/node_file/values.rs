//! Parsers for values typed by people: durations, numbers, switches.

use std::time::Duration;

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use rumormill::{Config, ConfigError, Params};

/// Returns a parser for `on` and `off`.
#[must_use]
pub fn switch() -> impl TypedValueParser<Value = bool> {
    PossibleValuesParser::from(switch_words()).map(|word| read_switch(&word) == Some(true))
}

fn switch_words() -> [PossibleValue; 2] {
    let (on, off) = (PossibleValue::new("on"), PossibleValue::new("off"));
    [on.aliases(["true", "yes", "1"]), off.aliases(["false", "no", "0"])]
}

/// Parses a switch. `None` if the word is neither on nor off.
#[must_use]
pub fn read_switch(word: &str) -> Option<bool> {
    let [on, off] = switch_words().map(|known| known.matches(word, true));
    (on || off).then_some(on)
}

/// Returns a parser for `--overlay`; `true` means that nodes find links themselves.
pub(super) fn links() -> impl TypedValueParser<Value = bool> {
    let words = [
        PossibleValue::new("static").help("Those of the topology or of --neighbor alone"),
        PossibleValue::new("auto").help(
            "Mode matching: nodes find near members and link with them, beside those that are listed",
        ),
    ];
    PossibleValuesParser::from(words).map(|word| word.eq_ignore_ascii_case("auto"))
}

/// Parses the number of members that a gossip tick sends to.
pub(super) fn fanout(text: &str) -> Result<u32, String> {
    knob(text, |config, number| config.gossip_fanout = number as usize)
}

/// Parses the factor for the number of transmissions of a broadcast.
pub(super) fn retransmit(text: &str) -> Result<u32, String> {
    knob(text, |config, number| config.rumor_retransmit_mult = number)
}

/// Parses a number and checks it against the core's limits for the parameter that `set` assigns.
fn knob(text: &str, set: impl Fn(&mut Config, u32)) -> Result<u32, String> {
    let number = text.trim().parse().map_err(|_| "write a whole number, such as 4".to_owned())?;
    let mut config = Config::memberlist();
    set(&mut config, number);
    match Params::try_from(config) {
        Err(ConfigError::OutOfRange { min, max, .. }) => Err(format!("use {min} to {max}")),
        _ => Ok(number),
    }
}

/// Parses a duration that may be zero, in milliseconds.
pub fn pause(text: &str) -> Result<u32, String> {
    if matches!(text.trim(), "0" | "0ms" | "0s" | "0m" | "0h") { Ok(0) } else { millis(text) }
}

/// Parses a duration such as `500ms`, `0.5s`, `1m30s` or `500` (milliseconds), from 1 ms to 24 h.
pub fn millis(text: &str) -> Result<u32, String> {
    let sum = text.trim().parse().ok().or_else(|| millis_with_unit(text));
    let millis =
        sum.ok_or_else(|| format!("`{text}` is not a duration: write it as 500ms, 0.5s or 1m30s"))?;
    // No setting of this kind is sensibly longer than a day.
    if !(1.0..=86_400_000.0).contains(&millis) {
        return Err(format!("`{text}` is out of range: use 1ms to 24h"));
    }
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "checked above")]
    Ok(millis.round() as u32)
}

/// Parses the time for which something is kept, such as `90m`, `24h` or `10d`, from one second to ten years.
///
/// A unit is required, because a number alone could mean anything from milliseconds to days.
pub fn retention(text: &str) -> Result<Duration, String> {
    let millis = millis_with_unit(text).ok_or_else(|| {
        format!("`{text}` is not a duration with a unit: write it as 90m, 24h or 10d")
    })?;
    if !(1_000.0..=3_650.0 * 86_400_000.0).contains(&millis) {
        return Err(format!("`{text}` is out of range: use 1s to 3650d"));
    }
    Ok(Duration::from_secs_f64(millis / 1_000.0))
}

/// Parses numbers with units, such as `1m30s`, into milliseconds.
fn millis_with_unit(text: &str) -> Option<f64> {
    // humantime panics at a sum of exactly 2^64 seconds. No real setting has as many digits as such a sum needs.
    let is_short = text.bytes().filter(u8::is_ascii_digit).count() < 16;
    let duration = is_short.then(|| humantime::parse_duration(text))?.ok()?;
    Some(duration.as_secs_f64() * 1_000.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_with_and_without_units() {
        for (text, expected) in [
            ("500ms", 500),
            ("0.5s", 500),
            ("2s", 2_000),
            ("20", 20),
            (" 2 s ", 2_000),
            ("1m30s", 90_000),
            ("1 min 30 s", 90_000),
            ("1.5h", 5_400_000),
            ("24h", 86_400_000),
        ] {
            assert_eq!(millis(text), Ok(expected), "{text}");
        }
        for text in
            ["", "s", "-1s", "0", "fast", "1e99s", "NaN", "1.2.3s", "5d", "1m30", "25h", "0,5s"]
        {
            assert!(millis(text).is_err(), "{text}");
        }
        assert_eq!((pause("0"), pause("0s"), pause("1s")), (Ok(0), Ok(0), Ok(1_000)));
    }

    #[test]
    fn a_retention_needs_a_unit_and_may_last_for_days() {
        assert_eq!(retention("10d"), Ok(Duration::from_secs(864_000)));
        assert_eq!(retention("1d 12h"), retention("36h"));
        for text in
            ["", "86400", "500ms", "0s", "3651d", "-1d", "a week", "18446744073709551615s1000ms"]
        {
            assert!(retention(text).is_err(), "{text}");
        }
    }

    #[test]
    fn numbers_are_whole_and_within_the_limits_of_the_core() {
        assert_eq!((fanout("3"), retransmit(" 64 ")), (Ok(3), Ok(64)));
        for text in ["0", "65"] {
            assert_eq!(fanout(text).unwrap_err(), "use 1 to 64");
            assert_eq!(retransmit(text).unwrap_err(), "use 1 to 64");
        }
        assert!(retransmit("4x").unwrap_err().contains("whole number"));
    }
}
