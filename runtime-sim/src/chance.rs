//! The simulator's random number generators, all derived from one seed.
//!
//! Each part of a simulation has its own generator, with the same ChaCha8 key but a different stream number. Drawing
//! more or fewer numbers in one part therefore does not change the numbers that another part gets.

use core::fmt;
use core::str::FromStr;
use core::time::Duration;

use chacha20::ChaCha8Rng;
use chacha20::rand_core::{Rng as _, SeedableRng};
use core::hash::Hasher as _;
use siphasher::sip::SipHasher13;

/// A part of a simulation that has its own random number generator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// Faults of links.
    Network,
    /// The configuration of a scenario.
    Scenario,
    /// Broadcasts of users, and their times.
    Workload,
    /// Other actions of users, and their times.
    Errands,
    /// Large broadcast payloads, and the bandwidth limits of their senders. Also the network and load of a trial.
    Bulk,
    /// Faults of single datagrams and streams.
    LinkFaults,
    /// The times and victims of one class of faults. The field is the number of the class.
    Fault(u8),
    /// The tables of nodes that know each other from the start.
    Roster,
    /// The seed of a node. The fields are the index of its process and the boot number.
    Process(u32, u32),
}

impl Part {
    /// Returns the ChaCha stream number. The streams of processes start at 2^32, above those of all other parts.
    fn stream(self) -> u64 {
        match self {
            Self::Network => 1,
            Self::Scenario => 2,
            Self::Workload => 3,
            Self::LinkFaults => 4,
            Self::Errands => 5,
            Self::Roster => 6,
            Self::Bulk => 7,
            Self::Fault(class) => 256 | u64::from(class),
            Self::Process(index, boot) => (u64::from(index) + 1) << 32 | u64::from(boot),
        }
    }
}

/// A reproducible random number generator.
///
/// ```
/// use rumormill_sim::{Chance, Part};
///
/// let draw = || Chance::child(7, Part::Workload).below(1_000);
/// assert_eq!(draw(), draw());
/// ```
#[derive(Debug)]
pub struct Chance(ChaCha8Rng);

impl Chance {
    /// Returns the generator for a part of the world.
    #[must_use]
    pub fn child(seed: u64, part: Part) -> Self {
        let mut key = [0; 32];
        key[..8].copy_from_slice(&seed.to_be_bytes());
        let mut rng = ChaCha8Rng::from_seed(key);
        rng.set_stream(part.stream());
        Self(rng)
    }

    /// A uniform number below `bound`; 0 if `bound` is 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        if bound == 0 {
            return 0;
        }
        // Rejection sampling: values in the last, incomplete multiple of `bound` would favour small results.
        let fair = u64::MAX - u64::MAX % bound;
        loop {
            let draw = self.0.next_u64();
            if draw < fair {
                return draw % bound;
            }
        }
    }

    /// A uniform number of microseconds in `[0, bound)`; 0 if `bound` is 0.
    pub fn below_duration(&mut self, bound: Duration) -> Duration {
        let micros = u64::try_from(bound.as_micros()).unwrap_or(u64::MAX);
        Duration::from_micros(self.below(micros))
    }

    /// Returns `true` with the given probability. A probability of 0 does not advance the generator.
    pub fn happens(&mut self, ratio: Ratio) -> bool {
        ratio.0 > 0 && self.below(u64::from(Ratio::ONE.0)) < u64::from(ratio.0)
    }

    /// Draws an element.
    ///
    /// # Panics
    ///
    /// If the slice is empty.
    pub fn pick<'a, T>(&mut self, things: &'a [T]) -> &'a T {
        &things[self.index_below(things.len())]
    }

    /// A uniform index below `bound`; 0 if `bound` is 0.
    pub fn index_below(&mut self, bound: usize) -> usize {
        usize::try_from(self.below(bound as u64)).unwrap_or(usize::MAX)
    }

    /// A uniform duration from `least` up to `most`, in microseconds.
    pub fn between(&mut self, least: Duration, most: Duration) -> Duration {
        least + self.below_duration(most.saturating_sub(least))
    }

    /// Shuffles a slice.
    pub fn shuffle<T>(&mut self, things: &mut [T]) {
        for last in (1..things.len()).rev() {
            things.swap(last, self.index_below(last + 1));
        }
    }

    /// A seed for a node.
    pub fn node_seed(&mut self) -> [u8; 32] {
        let mut seed = [0; 32];
        self.0.fill_bytes(&mut seed);
        seed
    }
}

/// Derives a seed from `seed` and a name, so that each of several simulations gets its own seed.
#[must_use]
pub fn named_seed(seed: u64, name: &str) -> u64 {
    let mut hasher = SipHasher13::new_with_keys(seed, 0);
    hasher.write(name.as_bytes());
    hasher.finish()
}

/// A probability as a ratio of integers: parts per million, at most a million.
///
/// It is displayed as a percentage (`12.5%`), and parsed from a percentage or a decimal fraction (`0.125`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ratio(u32);

/// Error of parsing a [`Ratio`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{given}` is no share: write it as 5% or 0.05, from 0 to all, at most 0.0001% fine")]
pub struct BadRatio {
    /// The invalid text.
    pub given: String,
}

impl Ratio {
    /// Never.
    pub const ZERO: Self = Self(0);
    /// Always.
    pub const ONE: Self = Self(1_000_000);

    /// The ratio of `parts` to a million, at most 100 %.
    #[must_use]
    pub const fn per_million(parts: u32) -> Self {
        if parts > Self::ONE.0 { Self::ONE } else { Self(parts) }
    }

    /// The ratio of `parts` to a hundred, at most 100 %.
    #[must_use]
    pub const fn percent(parts: u32) -> Self {
        Self::per_million(parts.saturating_mul(10_000))
    }

    /// Parts per million.
    #[must_use]
    pub const fn as_per_million(self) -> u32 {
        self.0
    }
}

impl fmt::Display for Ratio {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (whole, rest) = (self.0 / 10_000, self.0 % 10_000);
        let digits = format!("{rest:04}");
        match digits.trim_end_matches('0') {
            "" => f.pad(&format!("{whole}%")),
            digits => f.pad(&format!("{whole}.{digits}%")),
        }
    }
}

impl FromStr for Ratio {
    type Err = BadRatio;

    fn from_str(text: &str) -> Result<Self, BadRatio> {
        let parts = match text.trim() {
            "all" => Some(Self::ONE.0),
            text => match text.strip_suffix('%') {
                Some(number) => scaled(number.trim_end(), 4),
                None => scaled(text, 6),
            },
        };
        let bad = || BadRatio { given: text.to_owned() };
        parts.filter(|&parts| parts <= Self::ONE.0).map(Self).ok_or_else(bad)
    }
}

/// Parses a decimal number and multiplies it by 10^`places`; `None` if it is invalid or the result is not an integer.
fn scaled(text: &str, places: usize) -> Option<u32> {
    let (whole, rest) = text.split_once('.').unwrap_or((text, ""));
    let is_number = |digits: &str| digits.bytes().all(|byte| byte.is_ascii_digit());
    if whole.is_empty() || rest.len() > places || !is_number(whole) || !is_number(rest) {
        return None;
    }
    format!("{whole}{rest:0<places$}").parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn children_of_one_seed_differ_and_repeat() {
        let draw = |part| Chance::child(9, part).below(u64::MAX);
        let parts = [Part::Network, Part::Scenario, Part::Workload, Part::Process(0, 0)];
        let draws = parts.map(draw);
        assert_eq!(draws, parts.map(draw));
        for (index, one) in draws.iter().enumerate() {
            assert!(!draws[index + 1..].contains(one), "{draws:?}");
        }
        assert_ne!(draw(Part::Process(0, 1)), draw(Part::Process(1, 0)));
    }

    #[test]
    fn a_ratio_happens_as_often_as_it_says() {
        let mut rng = Chance::child(1, Part::Network);
        let hits = (0..10_000).filter(|_| rng.happens(Ratio::percent(30))).count();
        assert!((2_800..3_200).contains(&hits), "{hits}");
        assert!(!(0..1_000).any(|_| rng.happens(Ratio::ZERO)));
        assert!((0..1_000).all(|_| rng.happens(Ratio::ONE)));
    }

    #[test]
    fn ratios_are_read_and_printed() {
        for (text, parts) in [
            ("0", 0),
            ("5%", 50_000),
            ("0.05", 50_000),
            ("12.5%", 125_000),
            (" 5 %", 50_000),
            ("all", 1_000_000),
        ] {
            assert_eq!(text.parse(), Ok(Ratio(parts)), "{text}");
        }
        for text in ["", "%", "-1%", "101%", "1.1", "0.0000001", "5 of 9", "1e-3", "."] {
            assert!(text.parse::<Ratio>().is_err(), "{text}");
        }
        assert_eq!(Ratio(125_000).to_string(), "12.5%");
        assert_eq!(Ratio::ONE.to_string(), "100%");
    }

    quickcheck::quickcheck! {
        fn a_printed_ratio_reads_back(parts: u32) -> bool {
            let ratio = Ratio::per_million(parts % 1_000_001);
            ratio.to_string().parse() == Ok(ratio)
        }
    }
}
