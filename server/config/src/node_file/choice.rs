//! Named choices in configuration files, on command lines and in experiments.

use core::fmt;
use core::str::FromStr;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

/// Algorithm by which broadcasts spread.
///
/// The order of the variants is the order in which tables and summaries list them.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ValueEnum,
)]
#[serde(rename_all = "kebab-case")]
pub enum Mode {
    /// The original's baseline: sends to random members at each tick and queues duplicates again.
    ThesisClassic,
    /// The original's improvement: sends to static neighbours at each tick and drops duplicates.
    ThesisMatching,
    /// A fair baseline: sends to random members at each tick and drops duplicates.
    Classic,
    /// This project's algorithm: forwards at once, through a relay in each region, and repairs losses. With listed links,
    /// it forwards along those links instead, and prunes them to trees.
    Matching,
}

impl Mode {
    /// All modes, in the order used in tables.
    pub const ALL: [Self; 4] =
        [Self::ThesisClassic, Self::ThesisMatching, Self::Classic, Self::Matching];

    /// Name of the mode on command lines, in files and in tables.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::ThesisClassic => "thesis-classic",
            Self::ThesisMatching => "thesis-matching",
            Self::Classic => "classic",
            Self::Matching => "matching",
        }
    }

    /// Whether broadcasts go to random members instead of along links.
    #[must_use]
    pub const fn is_classic(self) -> bool {
        !core_mode(self).follows_links()
    }
}

impl fmt::Display for Mode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// Converts a mode to the core's type.
#[must_use]
pub const fn core_mode(mode: Mode) -> rumormill::Mode {
    match mode {
        Mode::ThesisClassic => rumormill::Mode::ThesisClassic,
        Mode::ThesisMatching => rumormill::Mode::ThesisMatching,
        Mode::Classic => rumormill::Mode::Classic,
        Mode::Matching => rumormill::Mode::Matching,
    }
}

/// Error for a name that is not a mode.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{given}` is not a mode: use thesis-classic, thesis-matching, classic or matching")]
pub struct UnknownMode {
    /// Name that was given.
    pub given: String,
}

impl FromStr for Mode {
    type Err = UnknownMode;

    fn from_str(name: &str) -> Result<Self, UnknownMode> {
        let found =
            Self::ALL.into_iter().find(|mode| mode.name().eq_ignore_ascii_case(name.trim()));
        found.ok_or_else(|| UnknownMode { given: name.to_owned() })
    }
}

/// Named set of defaults for intervals, fan-out and limits.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ValueEnum,
)]
#[serde(rename_all = "kebab-case")]
pub enum Preset {
    /// memberlist's defaults for a local network.
    Lan,
    /// memberlist's defaults for links between continents.
    Wan,
    /// memberlist's defaults for a single host.
    Local,
    /// Settings that Serf agents expect of members: memberlist's defaults for a local network, with Serf's
    /// protocol versions.
    Serf,
    /// Settings of the original experiment.
    Thesis,
    /// Ticks of 100 ms to two members, few retransmissions, and no exchanges of state unless nodes find their
    /// links.
    Seed,
}

impl Preset {
    /// All presets, in the order used in help texts.
    pub const ALL: [Self; 6] =
        [Self::Lan, Self::Wan, Self::Local, Self::Serf, Self::Thesis, Self::Seed];

    /// Name of the preset on command lines, in files and in tables.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Lan => "lan",
            Self::Wan => "wan",
            Self::Local => "local",
            Self::Serf => "serf",
            Self::Thesis => "thesis",
            Self::Seed => "seed",
        }
    }
}

impl fmt::Display for Preset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// Error for a name that is not a preset.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{given}` is not a profile: use lan, wan, local, serf, thesis or seed")]
pub struct UnknownPreset {
    /// Name that was given.
    pub given: String,
}

impl FromStr for Preset {
    type Err = UnknownPreset;

    fn from_str(name: &str) -> Result<Self, UnknownPreset> {
        let found =
            Self::ALL.into_iter().find(|preset| preset.name().eq_ignore_ascii_case(name.trim()));
        found.ok_or_else(|| UnknownPreset { given: name.to_owned() })
    }
}

/// Time of a node's first gossip tick, probe and exchange.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    /// One interval after the node starts, as for memberlist's tickers: nodes started one after the other
    /// also tick one after the other.
    Start,
    /// After a random part of the interval.
    Random,
    /// As `start`, with all nodes of an experiment started together, so that they tick together.
    Aligned,
}

impl Phase {
    /// Name of the phase on command lines and in files.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Start => "start",
            Self::Random => "random",
            Self::Aligned => "aligned",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mode_has_one_name_everywhere() {
        for mode in Mode::ALL {
            assert_eq!(mode.to_string().parse(), Ok(mode));
            assert_eq!(serde_json::to_string(&mode).unwrap(), format!("\"{mode}\""));
            assert_eq!(<Mode as ValueEnum>::from_str(mode.name(), false), Ok(mode));
        }
    }

    #[test]
    fn a_preset_has_one_name_everywhere() {
        for preset in Preset::ALL {
            assert_eq!(preset.to_string().parse(), Ok(preset));
            assert_eq!(serde_json::to_string(&preset).unwrap(), format!("\"{preset}\""));
            assert_eq!(<Preset as ValueEnum>::from_str(preset.name(), false), Ok(preset));
        }
    }

    #[test]
    fn letter_case_and_blanks_do_not_matter() {
        assert_eq!(" Thesis-Classic".parse(), Ok(Mode::ThesisClassic));
        assert_eq!("WAN ".parse(), Ok(Preset::Wan));
    }

    #[test]
    fn errors_for_unknown_names_list_the_choices() {
        let mode = "epidemic".parse::<Mode>().unwrap_err();
        assert_eq!(
            mode.to_string(),
            "`epidemic` is not a mode: use thesis-classic, thesis-matching, classic or matching"
        );
        let preset = "moon".parse::<Preset>().unwrap_err();
        assert_eq!(
            preset.to_string(),
            "`moon` is not a profile: use lan, wan, local, serf, thesis or seed"
        );
    }

    #[test]
    fn modes_sort_in_the_order_of_tables() {
        let mut modes = [Mode::Matching, Mode::Classic, Mode::ThesisMatching, Mode::ThesisClassic];
        modes.sort_unstable();
        assert_eq!(modes, Mode::ALL);
    }
}
