//! Detects settings that have no effect in the chosen modes. They are refused, because a user would otherwise
//! attribute results to them.

use core::fmt;

use thiserror::Error;

use super::Settings;
use crate::{Mode, NodeOptions, Overrides, Preset, core_mode};

/// Setting that has an effect in some modes only.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Setting {
    flag: &'static str,
    key: &'static str,
    scope: Scope,
}

/// Modes in which a setting has an effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scope {
    /// Modes that send a broadcast more than once, unlike trees.
    Repeating,
    /// Modes that send along links.
    Linked,
    /// Modes that may queue duplicates.
    Queueing,
    /// Modes that can forward a broadcast when it arrives.
    Forwarding,
    /// Mode `matching`.
    Matching,
}

impl Scope {
    fn holds(self, mode: Mode, overrides: Overrides) -> bool {
        let has_overlay = core_mode(mode).has_overlay();
        match self {
            Self::Repeating => {
                // This does not depend on the preset, so any preset will do.
                let config = Settings::new(Preset::Lan, mode, overrides).config();
                !has_overlay || !config.prune
            }
            Self::Linked => !mode.is_classic(),
            Self::Queueing => !has_overlay,
            Self::Forwarding => !core_mode(mode).is_thesis(),
            Self::Matching => has_overlay,
        }
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Repeating => {
                "modes thesis-classic, thesis-matching and classic, and for matching with --prune off"
            }
            Self::Linked => "modes thesis-matching and matching",
            Self::Queueing => "modes thesis-classic, thesis-matching and classic",
            Self::Forwarding => "modes classic and matching",
            Self::Matching => "mode matching",
        })
    }
}

/// Number of warm-up messages, which are not measured; a flag of experiments only.
pub const WARM: Setting = Setting { flag: "--warm", key: "warm", scope: Scope::Matching };
/// Link given as a flag. Links in a file may be unused, since the file serves all modes.
pub const NEIGHBOR: Setting =
    Setting { flag: "--neighbor", key: "neighbors", scope: Scope::Linked };

/// Error for a setting without effect in any chosen mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("{name} is for {scope}: choose {}, or leave {name} out", self.choice())]
pub struct IneffectiveSetting {
    /// Flag, or key in a file.
    name: &'static str,
    scope: Scope,
}

impl IneffectiveSetting {
    const fn choice(&self) -> &'static str {
        match self.scope {
            Scope::Matching => "that mode",
            Scope::Repeating | Scope::Linked | Scope::Queueing | Scope::Forwarding => "one of them",
        }
    }
}

/// Source of a setting, which decides whether errors name a flag or a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The command line.
    Flags,
    /// A configuration file.
    File,
}

/// Refuses settings without effect in any of `modes`, given `all` settings together.
///
/// # Errors
///
/// [`IneffectiveSetting`] for the first such setting.
pub fn check(
    given: impl IntoIterator<Item = Setting>,
    source: Source,
    modes: &[Mode],
    all: Overrides,
) -> Result<(), IneffectiveSetting> {
    let is_unheeded = |setting: &Setting| !modes.iter().any(|&mode| setting.scope.holds(mode, all));
    match given.into_iter().find(is_unheeded) {
        None => Ok(()),
        Some(Setting { flag, key, scope }) => {
            let name = match source {
                Source::Flags => flag,
                Source::File => key,
            };
            Err(IneffectiveSetting { name, scope })
        }
    }
}

/// Default mode of a node: `matching`, unless the preset repeats an experiment that was made without it.
#[must_use]
pub const fn default_mode(preset: Preset) -> Mode {
    if matches!(preset, Preset::Thesis | Preset::Seed) { Mode::Classic } else { Mode::Matching }
}

impl Overrides {
    /// Iterates over the given settings that have an effect in some modes only.
    pub fn limited(mut self) -> impl Iterator<Item = Setting> {
        let mut limited = Vec::new();
        self.retain(|setting| {
            limited.push(setting);
            true
        });
        limited.into_iter()
    }

    /// Returns the long name of the flag, and the key, of the first given setting that has no effect in `mode`.
    #[must_use]
    pub fn ignored_by(self, mode: Mode) -> Option<(&'static str, &'static str)> {
        let setting = self.limited().find(|setting| !setting.scope.holds(mode, self))?;
        Some((setting.flag.trim_start_matches('-'), setting.key))
    }

    /// Removes the settings that have no effect in `mode`.
    #[must_use]
    pub fn obeyed_by(mut self, mode: Mode) -> Self {
        let all = self;
        self.retain(|setting| setting.scope.holds(mode, all));
        self
    }

    /// Removes settings that are limited to some modes, unless `stays` returns true.
    fn retain(&mut self, mut stays: impl FnMut(Setting) -> bool) {
        let mut goes = |flag, key, scope| !stays(Setting { flag, key, scope });
        self.retransmit_mult.take_if(|_| goes("--retransmit", "retransmit_mult", Scope::Repeating));
        self.piggyback.take_if(|_| goes("--piggyback", "piggyback", Scope::Repeating));
        self.dedup.take_if(|_| goes("--dedup", "dedup", Scope::Queueing));
        self.immediate.take_if(|_| goes("--immediate", "immediate", Scope::Forwarding));
        self.prune.take_if(|_| goes("--prune", "prune", Scope::Matching));
        self.repair.take_if(|_| goes("--repair", "repair", Scope::Matching));
        self.floor.take_if(|_| goes("--floor", "floor", Scope::Matching));
        // Static links are a choice in every mode with links; only `matching` can find links itself.
        let links = |finds| if finds { Scope::Matching } else { Scope::Linked };
        self.find_links.take_if(|finds| goes("--overlay", "find_links", links(*finds)));
    }
}

impl NodeOptions {
    /// Iterates over the given settings that have an effect in some modes only. Meant for flags: a file
    /// serves nodes of every mode.
    pub fn limited(&self) -> impl Iterator<Item = Setting> {
        let zone = Setting { flag: "--zone", key: "zone", scope: Scope::Matching };
        self.zone.iter().map(move |_| zone)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all_set() -> Overrides {
        let on = Some(true);
        Overrides {
            retransmit_mult: Some(3),
            piggyback: on,
            dedup: on,
            immediate: on,
            prune: on,
            repair: on,
            floor: on,
            ..Overrides::default()
        }
    }

    #[test]
    fn a_node_gets_only_the_settings_with_effect_in_its_mode() {
        for mode in Mode::ALL {
            let told = all_set().obeyed_by(mode);
            let count = told.limited().count();
            assert_eq!(count, if core_mode(mode).is_thesis() { 3 } else { 4 }, "{mode}");
            assert_eq!(check(told.limited(), Source::Flags, &[mode], told), Ok(()));
        }
    }

    #[test]
    fn a_setting_needs_an_effect_in_one_mode_only() {
        let all = all_set();
        assert!(check(all.limited(), Source::Flags, &Mode::ALL, all).is_ok());
        for mode in Mode::ALL {
            assert!(check(all.limited(), Source::Flags, &[mode], all).is_err(), "{mode}");
        }
    }

    #[test]
    fn errors_name_a_setting_as_it_was_given() {
        let given = Overrides { retransmit_mult: Some(3), ..Overrides::default() };
        let refused = |source| {
            let checked = check(given.limited(), source, &[Mode::Matching], given);
            checked.unwrap_err().to_string()
        };
        assert_eq!(
            refused(Source::File),
            "retransmit_mult is for modes thesis-classic, thesis-matching and classic, and for matching \
             with --prune off: choose one of them, or leave retransmit_mult out"
        );
        assert!(refused(Source::Flags).starts_with("--retransmit is for"));
    }

    #[test]
    fn without_trees_matching_repeats_rumours_too() {
        for without in [
            Overrides { prune: Some(false), ..Overrides::default() },
            Overrides { immediate: Some(false), ..Overrides::default() },
        ] {
            let given = Overrides { piggyback: Some(false), retransmit_mult: Some(3), ..without };
            assert!(check(given.limited(), Source::Flags, &[Mode::Matching], given).is_ok());
        }
    }
}
