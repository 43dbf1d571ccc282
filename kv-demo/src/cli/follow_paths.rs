//! Refuses `--follow-paths` at a node whose other settings keep its broadcasts off the relays.
//!
//! The core refuses these combinations too, but it names the fields of its own configuration. The errors here name both
//! settings as the user wrote them: as a flag, as a variable, or as a key of the file.

use kv_config::settings::Settings;
use kv_config::{Mode, Overrides, Preset};

use super::server::ServerArgs;
use super::setting_name::SettingName;

/// Error for a setting beside which `--follow-paths` has no effect: one line that names the fix.
#[derive(Debug, thiserror::Error)]
#[error("{name} would do nothing, because {reason}: {fix}, or leave {name} out")]
pub(crate) struct PathsWithoutRelays {
    name: String,
    reason: String,
    fix: String,
    /// Whether the configuration file has no part in the error.
    pub(super) is_usage: bool,
}

/// The setting that keeps a node off the relays, with its effect and the remedy in words.
struct Obstacle {
    setting: SettingName,
    reason: String,
    fix: String,
}

/// Checks that the node uses relays, if it is set to follow paths. `is_mode_given` is false if the mode is a default.
pub(super) fn check(
    server: &ServerArgs,
    settings: &Settings,
    is_mode_given: bool,
) -> Result<(), PathsWithoutRelays> {
    if !server.options.follow_paths {
        return Ok(());
    }
    let obstacle = match settings.mode {
        Mode::Matching => find_obstacle_in_matching(server, settings),
        _ => Some(blame_mode(server, settings, is_mode_given)),
    };
    let Some(Obstacle { setting, reason, fix }) = obstacle else { return Ok(()) };
    let name = server.name_setting("follow-paths", "follow_paths");
    let is_usage = !name.is_key() && !setting.is_key();
    Err(PathsWithoutRelays { name: name.to_string(), reason, fix, is_usage })
}

/// Names the setting that has selected another mode than `matching`, be it directly or by changing the default.
/// Other settings than the profile change the default only beside an INI file.
fn blame_mode(server: &ServerArgs, settings: &Settings, is_mode_given: bool) -> Obstacle {
    let Overrides { dedup, retransmit_mult, .. } = settings.overrides;
    let (flag, key) = match settings.preset {
        _ if is_mode_given => ("mode", "mode"),
        Preset::Thesis | Preset::Seed => ("profile", "profile"),
        _ if dedup.is_some() => ("dedup", "dedup"),
        _ if retransmit_mult.is_some() => ("retransmit", "retransmit_mult"),
        _ => ("piggyback", "piggyback"),
    };
    let (setting, mode) = (server.name_setting(flag, key), settings.mode);
    let fix = match flag {
        "mode" | "profile" => {
            format!("set {}", setting.sibling("mode").with_value("matching"))
        }
        _ => format!("remove {setting}"),
    };
    let reason = format!("it needs mode matching, and {setting} selects mode {mode}");
    Obstacle { setting, reason, fix }
}

fn find_obstacle_in_matching(server: &ServerArgs, settings: &Settings) -> Option<Obstacle> {
    let Overrides { find_links, prune, immediate, .. } = settings.overrides;
    if find_links.is_none() && !settings.neighbors.is_empty() {
        let setting = server.name_setting("neighbor", "neighbors");
        let reason = format!("the links in {setting} already decide the paths");
        let fix = format!("add {}", setting.sibling("overlay").with_value("auto"));
        return Some(Obstacle { setting, reason, fix });
    }
    let (flag, key) = match (find_links, prune, immediate) {
        (Some(false), ..) => ("overlay", "find_links"),
        (_, Some(false), _) => ("prune", "prune"),
        // Without immediate forwarding, a node prunes only on request.
        (_, None, Some(false)) => ("immediate", "immediate"),
        _ => return None,
    };
    let setting = server.name_setting(flag, key);
    let reason = format!("it needs relays, which your value of {setting} turns off");
    let value = if setting.to_string().to_lowercase().ends_with("overlay") { "auto" } else { "on" };
    let fix = format!("set {}", setting.with_value(value));
    Some(Obstacle { setting, reason, fix })
}

#[cfg(test)]
mod tests {
    use super::super::{Command, environment};

    /// Sets up a node from flags, variables such as `KV_DEMO_PRUNE=off`, and the text of its table `[defaults]`. Returns
    /// whether the node follows paths, or the error.
    fn set_up(flags: &str, variables: &str, keys: &str) -> Result<bool, String> {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("node.toml");
        std::fs::write(&path, format!("[defaults]\n{keys}\n")).unwrap();
        let line = format!("kv-demo node --dev --name a --config {} {flags}", path.display());
        let variable = |name: &str| {
            let mut pairs = variables.split(' ').filter_map(|pair| pair.split_once('='));
            pairs.find(|(key, _)| *key == name).map(|(_, value)| value.into())
        };
        let cli = environment::read(line.split_whitespace().map(Into::into).collect(), variable);
        let Command::Node(args) = cli.unwrap().command else { panic!("a node") };
        args.setup().map(|setup| setup.settings.follow_paths).map_err(|error| error.to_string())
    }

    #[test]
    fn the_setting_is_off_unless_a_flag_a_variable_or_a_key_turns_it_on() {
        assert_eq!(set_up("", "", ""), Ok(false));
        assert_eq!(set_up("--follow-paths", "", ""), Ok(true));
        assert_eq!(set_up("", "KV_DEMO_FOLLOW_PATHS=on", ""), Ok(true));
        assert_eq!(set_up("", "", "follow_paths = true"), Ok(true));
        let overruled = set_up("--mode classic", "KV_DEMO_FOLLOW_PATHS=off", "follow_paths = true");
        assert_eq!(overruled, Ok(false));
    }

    #[test]
    fn settings_that_keep_the_relays_are_accepted() {
        for flags in [
            "--zone a --profile wan",
            "--neighbor 127.0.0.2 --overlay auto",
            "--profile thesis --mode matching",
            "--repair off --floor off",
        ] {
            assert_eq!(set_up(&format!("--follow-paths {flags}"), "", ""), Ok(true), "{flags}");
        }
    }

    #[test]
    fn each_flag_that_turns_the_relays_off_is_named_with_a_fix() {
        for (flags, words) in [
            ("--mode classic", "--mode selects mode classic: set --mode matching"),
            ("--mode thesis-matching", "--mode selects mode thesis-matching: set --mode matching"),
            ("--profile thesis", "--profile selects mode classic: set --mode matching"),
            ("--neighbor 127.0.0.2", "--neighbor already decide the paths: add --overlay auto"),
            ("--overlay static", "--overlay turns off: set --overlay auto"),
            ("--prune off", "--prune turns off: set --prune on"),
            ("--immediate off", "--immediate turns off: set --immediate on"),
        ] {
            let error = set_up(&format!("--follow-paths {flags}"), "", "").unwrap_err();
            assert!(error.starts_with("--follow-paths would do nothing, because "), "{error}");
            assert!(error.ends_with(&format!("{words}, or leave --follow-paths out")), "{error}");
        }
    }

    #[test]
    fn both_settings_are_named_as_they_were_given() {
        let own_table = "[nodes.a]\nbind = '127.0.0.1:7946'\nneighbors = ['127.0.0.2:7946']";
        for (flags, variables, keys, name, fix) in [
            ("--prune off", "", "follow_paths = true", "follow_paths", "set --prune on"),
            ("--follow-paths", "", "prune = false", "--follow-paths", "set prune = \"on\""),
            ("--follow-paths", "", "overlay = 'static'", "--follow-paths", "overlay = \"auto\""),
            ("--follow-paths", "", "find_links = false", "--follow-paths", "find_links = \"on\""),
            ("--follow-paths", "", own_table, "--follow-paths", "add overlay = \"auto\""),
            ("--follow-paths", "KV_DEMO_PRUNE=off", "", "--follow-paths", "KV_DEMO_PRUNE=on"),
            ("", "KV_DEMO_FOLLOW_PATHS=1", "mode = 'classic'", "KV_DEMO_FOLLOW_PATHS", "mode = "),
        ] {
            let error = set_up(flags, variables, keys).unwrap_err();
            assert!(error.starts_with(&format!("{name} would do nothing")), "{error}");
            assert!(error.contains(fix), "{error}");
        }
    }
}
