//! Serializes durations as whole numbers with units, in Go's notation: `200ms`, `30s`, `1h30m`.

use alloc::format;
use alloc::string::String;
use core::fmt;
use core::time::Duration;

use serde::de::{self, Deserializer, Unexpected, Visitor};
use serde::{Deserialize, Serialize, Serializer};

const SECOND: u128 = 1_000_000_000;

/// Units with their length in nanoseconds, the longest first.
const UNITS: [(&str, u128); 6] = [
    ("h", 3_600 * SECOND),
    ("m", 60 * SECOND),
    ("s", SECOND),
    ("ms", 1_000_000),
    ("us", 1_000),
    ("ns", 1),
];

/// Formats a duration in the largest unit that represents it exactly.
fn to_text(duration: Duration) -> String {
    let nanos = duration.as_nanos();
    let unit = UNITS.into_iter().find(|&(_, len)| nanos >= len && nanos.is_multiple_of(len));
    let (unit, len) = unit.unwrap_or(("s", SECOND));
    format!("{}{unit}", nanos / len)
}

fn parse(mut text: &str) -> Option<Duration> {
    let mut nanos = 0_u128;
    loop {
        let (number, rest) = text.split_at(text.find(|letter: char| !letter.is_ascii_digit())?);
        let unit_len = rest.find(|letter: char| letter.is_ascii_digit()).unwrap_or(rest.len());
        let (_, len) = UNITS.into_iter().find(|&(unit, _)| unit == &rest[..unit_len])?;
        nanos = nanos.checked_add(number.parse::<u128>().ok()?.checked_mul(len)?)?;
        text = &rest[unit_len..];
        if text.is_empty() {
            let seconds = u64::try_from(nanos / SECOND).ok()?;
            return Some(Duration::new(seconds, u32::try_from(nanos % SECOND).ok()?));
        }
    }
}

struct DurationVisitor;

impl Visitor<'_> for DurationVisitor {
    type Value = Duration;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(
            "a duration in whole h, m, s, ms, us or ns, such as \"200ms\", \"30s\" or \"1h30m\"",
        )
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Duration, E> {
        parse(text).ok_or_else(|| E::invalid_value(Unexpected::Str(text), &self))
    }
}

pub(crate) fn serialize<S: Serializer>(duration: &Duration, out: S) -> Result<S::Ok, S::Error> {
    out.serialize_str(&to_text(*duration))
}

pub(crate) fn deserialize<'de, D: Deserializer<'de>>(input: D) -> Result<Duration, D::Error> {
    input.deserialize_str(DurationVisitor)
}

/// A duration in its text form, for use inside other types.
#[derive(Serialize, Deserialize)]
#[serde(transparent)]
struct DurationText(#[serde(with = "self")] Duration);

/// Serializes an optional duration, with `"off"` for `None`.
pub(crate) mod optional {
    use super::{Deserializer, Duration, DurationText, Serializer};
    use crate::serialization::settings::or_off;

    pub(crate) fn serialize<S: Serializer>(
        duration: &Option<Duration>,
        out: S,
    ) -> Result<S::Ok, S::Error> {
        or_off::serialize(&duration.map(DurationText), out)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        input: D,
    ) -> Result<Option<Duration>, D::Error> {
        Ok(or_off::deserialize(input)?.map(|DurationText(duration)| duration))
    }
}
