//! The size of a payload and the bandwidth of a node, as flags give them and as results record them.

use core::fmt;
use core::str::FromStr;

use kv_config::settings::Settings;
use rumormill_sim::{Chance, Part};
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// Key and value of the original experiment, which make the message 53 bytes long.
pub(crate) const KEY_AND_VALUE: (&str, &str) = ("mgossip", "better");

/// Bytes of a datagram that a payload cannot use: the key, the version, the headers, and the writer's name, which
/// appears twice and may be an IPv6 address.
const ENVELOPE_LEN: usize = 200;
/// Minimum bandwidth in bits per second. A full datagram then takes a few seconds.
const BITS_MIN: u64 = 8_000;
/// Maximum bandwidth in bits per second.
const BITS_MAX: u64 = 1_000_000_000_000;
/// Units of a bandwidth with their bits per second, descending.
const BIT_UNITS: [(&str, u64); 4] =
    [("Gbit", 1_000_000_000), ("Mbit", 1_000_000), ("kbit", 1_000), ("bit", 1)];
/// A link queues the bytes of a tenth of a second, but at least this many. It drops further datagrams.
const QUEUE_BYTES_MIN: u64 = 32 << 10;

/// Error for an invalid payload or bandwidth, or one that the experiment cannot honour. The message names the fix.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct OptionError(pub(crate) String);

/// Length of the value that each message writes, such as `100` or `1kB`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Payload(u32);

impl Payload {
    /// Length of the value in bytes, at least 1.
    #[must_use]
    pub const fn bytes(self) -> u32 {
        self.0
    }

    /// Checks that the payload fits one datagram. Classic gossip cannot carry more, and mode `matching` would fetch more
    /// over streams, where traces see no copies.
    pub(crate) fn check(self, settings: &Settings) -> Result<(), OptionError> {
        let max = settings.config().packet_size_max.saturating_sub(ENVELOPE_LEN);
        if self.0 as usize <= max {
            return Ok(());
        }
        Err(OptionError(format!(
            "--payload {self} does not fit a datagram of preset {}, and copies are counted in datagrams: \
             use at most {max} bytes",
            settings.preset
        )))
    }

    /// Returns the value to write. Its letters are random, since some modes compress their datagrams and would
    /// otherwise send fewer bytes than requested. The value is the same in all runs.
    pub(crate) fn value(payload: Option<Self>) -> String {
        const LETTERS: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";
        let Some(Self(len)) = payload else { return KEY_AND_VALUE.1.to_owned() };
        let mut rng = Chance::child(0, Part::Workload);
        (0..len).map(|_| char::from(*rng.pick(LETTERS))).collect()
    }
}

impl FromStr for Payload {
    type Err = OptionError;

    fn from_str(text: &str) -> Result<Self, OptionError> {
        let units =
            [("KiB", 1 << 10), ("MiB", 1 << 20), ("kB", 1_000), ("MB", 1_000_000), ("B", 1)];
        let bytes = text.parse().ok().or_else(|| parse_quantity(text, &units));
        let bytes = bytes.and_then(|bytes| u32::try_from(bytes).ok()).filter(|bytes| *bytes > 0);
        bytes.map(Self).ok_or_else(|| {
            OptionError(format!("`{text}` is not a size: write bytes from 1, such as 100 or 1kB"))
        })
    }
}

impl fmt::Display for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Bandwidth in bits per second, such as `10Mbit`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bandwidth(u64);

impl Bandwidth {
    /// Bits per second, at least 8000.
    #[must_use]
    pub const fn bits_per_second(self) -> u64 {
        self.0
    }

    /// Bytes per second, rounded down.
    pub(crate) const fn bytes_per_second(self) -> u64 {
        self.0 / 8
    }

    /// Returns a simulated link with this bandwidth.
    pub(crate) fn link(self) -> rumormill_sim::Bandwidth {
        let bytes_per_second = self.bytes_per_second();
        let queue_bytes_max = (bytes_per_second / 10).max(QUEUE_BYTES_MIN);
        rumormill_sim::Bandwidth { bytes_per_second, queue_bytes_max }
    }
}

impl FromStr for Bandwidth {
    type Err = OptionError;

    fn from_str(text: &str) -> Result<Self, OptionError> {
        let plain = text.strip_suffix("/s").unwrap_or(text);
        // `MBps` would be bytes, so only a small b stands for bits here.
        let plain = plain.strip_suffix("bps").map_or(plain.to_owned(), |rest| format!("{rest}bit"));
        let bits = parse_quantity(&plain, &BIT_UNITS);
        bits.filter(|bits| (BITS_MIN..=BITS_MAX).contains(bits)).map(Self).ok_or_else(|| {
            OptionError(format!(
                "`{text}` is not a bandwidth: write bits per second with their unit, from 8kbit to \
                 1000Gbit, such as 10Mbit"
            ))
        })
    }
}

impl fmt::Display for Bandwidth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let unit = BIT_UNITS.into_iter().find(|(_, bits)| self.0 >= *bits);
        let (name, bits) = unit.unwrap_or(("bit", 1));
        write!(f, "{}{name}", self.0 as f64 / bits as f64)
    }
}

/// Parses a number with one of the units, in any case, and returns their product. The first unit that fits counts.
fn parse_quantity(text: &str, units: &[(&str, u64)]) -> Option<u64> {
    let text = text.to_ascii_lowercase();
    let (number, factor) = units.iter().find_map(|(name, factor)| {
        Some((text.strip_suffix(&name.to_ascii_lowercase())?, factor))
    })?;
    let product = number.trim().parse::<f64>().ok()? * *factor as f64;
    // The conversion saturates, and callers refuse such large values.
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    (product >= 0.0).then(|| product.round() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_payload_is_a_number_of_bytes() {
        for (text, bytes) in [("1", 1), ("100B", 100), ("1kB", 1_000), ("1.5 KiB", 1_536)] {
            assert_eq!(text.parse(), Ok(Payload(bytes)));
            assert_eq!(Payload::value(Some(Payload(bytes))).len(), bytes as usize);
        }
        for bad in ["", "0", "-1", "1.5", "1kbit", "5000MB", "nanB"] {
            assert!(bad.parse::<Payload>().is_err(), "{bad}");
        }
        assert_eq!(Payload::value(None), "better");
    }

    #[test]
    fn a_bandwidth_needs_a_unit_of_bits() {
        for text in ["10Mbit", "10mbit/s", "10 Mbps", "10000kbit", "0.01Gbit"] {
            let bandwidth: Bandwidth = text.parse().unwrap();
            assert_eq!(bandwidth.bytes_per_second(), 1_250_000, "{text}");
            assert_eq!(bandwidth.to_string(), "10Mbit");
        }
        for bad in ["", "10", "10MB/s", "10MBps", "0Mbit", "7kbit", "-1Mbit", "infGbit"] {
            assert!(bad.parse::<Bandwidth>().is_err(), "{bad}");
        }
    }
}
