//! Chooses the mode in which a node spreads broadcasts.
//!
//! Settings such as `--retransmit` have an effect only in classic gossip, which can lose broadcasts. A user must choose that
//! mode by name, so such a setting alone is refused.

use kv_config::settings::default_mode;
use kv_config::{Mode, Overrides, Preset};

use super::server::ServerArgs;
use super::setting_name::SettingName;

/// Error for a setting that the default mode ignores: one line that names the fix.
#[derive(Debug, thiserror::Error)]
#[error(
    "{setting} has no effect in the default mode, matching: leave it out, or set {}, which can lose broadcasts",
    setting.sibling("mode").with_value("classic")
)]
pub(crate) struct MissingMode {
    pub(super) setting: SettingName,
}

/// Returns the mode of the flag, of the file, or else the default. `overrides` are those of the flags and the file together.
pub(super) fn choose(
    server: &ServerArgs,
    flag: Option<Mode>,
    preset: Preset,
    overrides: Overrides,
) -> Result<Mode, MissingMode> {
    if let Some(mode) = flag.or(overrides.mode) {
        return Ok(mode);
    }
    match (default_mode(preset), overrides.ignored_by(Mode::Matching)) {
        // An INI file describes an experiment of the thesis, which starts from classic gossip.
        (Mode::Matching, Some(_)) if server.has_ini_file() => Ok(Mode::Classic),
        (Mode::Matching, Some((long, key))) => {
            Err(MissingMode { setting: server.name_setting(long, key) })
        }
        (mode, _) => Ok(mode),
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Command, environment};
    use super::*;

    /// Sets up a node from flags, variables such as `KV_DEMO_DEDUP=off`, and the text of its table `[defaults]`. Returns
    /// the node's mode, or the error and whether the command line is to blame.
    fn set_up(flags: &str, variables: &str, keys: &str) -> Result<Mode, (String, bool)> {
        set_up_with("node.toml", &format!("[defaults]\n{keys}\n"), flags, variables)
    }

    fn set_up_with(
        file: &str,
        text: &str,
        flags: &str,
        variables: &str,
    ) -> Result<Mode, (String, bool)> {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(file);
        std::fs::write(&path, text).unwrap();
        let line = format!("kv-demo node --dev --name Node1 --config {} {flags}", path.display());
        let variable = |name: &str| {
            let mut pairs = variables.split(' ').filter_map(|pair| pair.split_once('='));
            pairs.find(|(key, _)| *key == name).map(|(_, value)| value.into())
        };
        let cli = environment::read(line.split_whitespace().map(Into::into).collect(), variable);
        let Command::Node(args) = cli.unwrap().command else { panic!("a node") };
        let setup = args.setup().map_err(|error| (error.to_string(), error.is_usage()))?;
        Ok(setup.settings.mode)
    }

    #[test]
    fn a_setting_of_classic_gossip_alone_is_refused_under_the_name_that_it_was_given() {
        for (flags, variables, keys, name, fix) in [
            ("--retransmit 3", "", "", "--retransmit", "--mode classic"),
            ("--dedup off --check", "", "", "--dedup", "--mode classic"),
            ("--piggyback on --profile serf", "", "", "--piggyback", "--mode classic"),
            ("", "KV_DEMO_RETRANSMIT=3", "", "KV_DEMO_RETRANSMIT", "KV_DEMO_MODE=classic"),
            ("", "", "retransmit = 3", "retransmit", "mode = \"classic\""),
            ("", "", "retransmit_mult = 3", "retransmit_mult", "mode = \"classic\""),
            ("--check", "", "dedup = false", "dedup", "mode = \"classic\""),
            ("", "", "[defaults.nodes]\npiggyback = false", "piggyback", "mode = \"classic\""),
        ] {
            let (error, is_usage) = set_up(flags, variables, keys).unwrap_err();
            assert!(error.starts_with(&format!("{name} has no effect")), "{error}");
            assert!(error.contains(&format!("or set {fix},")), "{error}");
            assert_eq!(is_usage, keys.is_empty(), "{error}");
        }
    }

    #[test]
    fn a_mode_from_any_source_or_a_profile_of_the_thesis_permits_the_setting() {
        for (flags, variables, keys) in [
            ("--retransmit 3 --mode classic", "", ""),
            ("--retransmit 3", "KV_DEMO_MODE=classic", ""),
            ("--retransmit 3", "", "mode = 'classic'"),
            ("--mode classic", "", "retransmit = 3"),
            ("--retransmit 3 --profile thesis", "", ""),
            ("--dedup off", "", "profile = 'seed'"),
        ] {
            assert_eq!(set_up(flags, variables, keys), Ok(Mode::Classic), "{flags} {keys}");
        }
    }

    #[test]
    fn settings_that_matching_obeys_need_no_mode() {
        for flags in ["", "--neighbor 127.0.0.1:1 --fanout 4", "--retransmit 3 --prune off"] {
            assert_eq!(set_up(flags, "", ""), Ok(Mode::Matching), "{flags}");
        }
    }

    #[test]
    fn beside_a_file_of_the_thesis_the_setting_selects_classic_gossip() {
        let text = "[Node1]\nbindAddr=127.0.0.1\nbindPort=7946\n";
        let set_up = |flags| set_up_with("config.ini", text, flags, "");
        assert_eq!(set_up(""), Ok(Mode::Matching));
        assert_eq!(set_up("--retransmit 3"), Ok(Mode::Classic));
        let (error, _) = set_up("--retransmit 3 --follow-paths").unwrap_err();
        assert!(
            error.contains("--retransmit selects mode classic: remove --retransmit"),
            "{error}"
        );
    }
}
