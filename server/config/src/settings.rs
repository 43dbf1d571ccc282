//! Builds a node's parameters from a preset, a mode and overrides.

mod ineffective;

use core::net::SocketAddr;
use core::time::Duration;

use rumormill::{Config, ConfigError, Instant, MetaError, Node, Params, Stagger, Zone};

use crate::server_options::ServerOptions;
use crate::tag::Tag;
use crate::wire::WireSettings;
use crate::{Mode, NodeOptions, Overrides, Phase, Preset};

pub use crate::core_mode;
pub use ineffective::{IneffectiveSetting, NEIGHBOR, Setting, Source, WARM, check, default_mode};

/// All settings that determine how a node gossips.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// Preset that provides the defaults.
    pub preset: Preset,
    /// Algorithm by which broadcasts spread.
    pub mode: Mode,
    /// Settings that replace those of the preset.
    pub overrides: Overrides,
    /// Static links, for the matching modes.
    pub neighbors: Vec<SocketAddr>,
    /// Tags that the node announces.
    pub tags: Vec<Tag>,
    /// Further settings of this node only.
    pub own: NodeOptions,
    /// Label, encryption and compression of messages.
    pub wire: WireSettings,
    /// Whether light broadcasts follow the shortest paths between sites; see [`Config::follow_paths`].
    pub follow_paths: bool,
}

impl Settings {
    /// Creates settings without links, tags, label and keys.
    #[must_use]
    pub fn new(preset: Preset, mode: Mode, overrides: Overrides) -> Self {
        let wire = WireSettings {
            compression: default_compression(preset, mode),
            ..WireSettings::default()
        };
        let (neighbors, tags, own) = (Vec::new(), Vec::new(), NodeOptions::default());
        Self { preset, mode, overrides, neighbors, tags, own, wire, follow_paths: false }
    }

    /// Builds the validated parameters of the node.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if the values contradict each other.
    pub fn params(&self) -> Result<Params, ConfigError> {
        Params::try_from(self.config())
    }

    /// Builds the configuration of a node or a cell's server, which do not fetch replays.
    ///
    /// A new node gets keys, services and subscriber counts directly from the other nodes, and must not pass messages
    /// from before its start to its subscribers.
    #[must_use]
    pub fn server_config(&self, options: &ServerOptions) -> Config {
        let config = options.tune(self.guest_config(options.forward_foreign));
        Config { fetch_replays: false, ..config }
    }

    /// Sets the node's tags, which are then announced to other members.
    ///
    /// # Errors
    ///
    /// [`MetaError`] if the tags are too long or use a reserved name.
    pub fn tell_tags(&self, node: &mut Node, now: Instant) -> Result<(), MetaError> {
        if self.tags.is_empty() {
            return Ok(());
        }
        node.set_tags(now, self.tags.iter().map(|tag| (&tag.key, &tag.value)))
    }

    /// Builds the core's configuration, not yet validated.
    #[must_use]
    pub fn config(&self) -> Config {
        let mut config = preset_config(self.preset);
        config.rumor_mode = core_mode(self.mode);
        config.neighbors.clone_from(&self.neighbors);
        config.zone = self.own.zone.as_deref().map(Zone::named);
        config.classic_immediate = self.overrides.immediate == Some(true);
        config.follow_paths = self.follow_paths;
        if self.finds_links() {
            spread_membership_reliably(self.preset, &mut config);
        }
        apply(&self.overrides, &mut config);
        self.wire.apply(&mut config);
        config
    }

    /// Returns whether the node finds its links itself.
    fn finds_links(&self) -> bool {
        let is_wanted = self.overrides.find_links.unwrap_or(self.neighbors.is_empty());
        is_wanted && core_mode(self.mode).has_overlay()
    }

    /// Builds the configuration of a member that may be a guest in the cluster of another memberlist program.
    ///
    /// Such a program sends each broadcast to a few random members, and relies on them to forward it. Unless `forward_foreign`
    /// says otherwise, the core forwards only the formats that it knows to be broadcasts. The thesis modes ignore
    /// `forward_foreign`, because their own broadcasts look like foreign ones.
    #[must_use]
    pub fn guest_config(&self, forward_foreign: Option<bool>) -> Config {
        let spread_bare = forward_foreign.filter(|_| core_mode(self.mode).has_channels());
        Config { spread_bare, ..self.config() }
    }
}

/// Default for compression. The original's programs compress, and so do the modes and the preset that
/// reproduce them; other modes have the library's default.
#[must_use]
pub fn default_compression(preset: Preset, mode: Mode) -> bool {
    preset == Preset::Thesis && core_mode(mode).gossips_as_original()
}

/// Core configuration of a preset, with memberlist's classic gossip. [`Settings::mode`] replaces that mode.
#[must_use]
pub fn preset_config(preset: Preset) -> Config {
    let timings = match preset {
        Preset::Lan => Config::memberlist(),
        Preset::Wan => Config::wan(),
        // Experiments measure memberlist's own value. Nodes do not depend on it, because they default to mode matching.
        Preset::Local => Config { rumor_retransmit_mult: 2, ..Config::local() },
        Preset::Serf => Config::serf(),
        // `DefaultWANConfig` of memberlist, with the flags of the original's program.
        Preset::Thesis => Config {
            gossip_interval: Some(Duration::from_millis(500)),
            gossip_fanout: 3,
            rumor_retransmit_mult: 10,
            retransmit_mult: 1,
            packet_size_max: 3_500,
            probe_interval: Some(Duration::from_secs(10)),
            push_pull_interval: None,
            heal_interval: None,
            stagger: Stagger::Start,
            // A bus of 1024 nodes over the thesis' links takes 26 s, and repair must not begin before that.
            payload_cache_for: Duration::from_secs(60),
            ..Config::wan()
        },
        // Values from an early design of the thesis' experiment.
        Preset::Seed => Config {
            gossip_interval: Some(Duration::from_millis(100)),
            gossip_fanout: 2,
            rumor_retransmit_mult: 3,
            push_pull_interval: None,
            heal_interval: None,
            stagger: Stagger::Start,
            ..Config::local()
        },
    };
    // A single node in mode classic must not slow the writers of all others, and published messages reach it over TCP.
    Config { rumor_mode: rumormill::Mode::Classic, wait_for_gossip_members: false, ..timings }
}

/// Restores memberlist's retransmissions of membership updates and its push/pulls, in the presets that lack them.
///
/// The thesis' members never change after they have joined, so its presets let updates get lost for good. Members that find
/// their links state their regions in such updates. If they disagree on the regions, relays leave members out, and each
/// of those waits seconds for a repair.
fn spread_membership_reliably(preset: Preset, config: &mut Config) {
    let base = match preset {
        Preset::Thesis => Config::wan(),
        Preset::Seed => Config::local(),
        Preset::Lan | Preset::Wan | Preset::Local | Preset::Serf => return,
    };
    config.retransmit_mult = base.retransmit_mult;
    config.push_pull_interval = base.push_pull_interval;
}

fn apply(overrides: &Overrides, config: &mut Config) {
    let millis = |value: u32| Duration::from_millis(value.into());
    if let Some(interval) = overrides.gossip_interval_ms {
        config.gossip_interval = Some(millis(interval));
    }
    if let Some(fanout) = overrides.fanout {
        config.gossip_fanout = fanout as usize;
    }
    if let Some(mult) = overrides.retransmit_mult {
        config.rumor_retransmit_mult = mult;
    }
    if let Some(piggyback) = overrides.piggyback {
        config.rumor_piggyback = piggyback;
    }
    if let Some(size) = overrides.packet_size_max {
        config.packet_size_max = size as usize;
    }
    if let Some(interval) = overrides.probe_interval_ms {
        config.probe_interval = Some(millis(interval));
        // The preset's timeout may exceed a shorter interval; half the interval always fits.
        config.probe_timeout = config.probe_timeout.min(millis(interval) / 2);
    }
    if let Some(phase) = overrides.phase {
        config.stagger = match phase {
            Phase::Start | Phase::Aligned => Stagger::Start,
            Phase::Random => Stagger::Random,
        };
    }
    if let Some(interval) = overrides.push_pull_interval_ms {
        config.push_pull_interval = (interval > 0).then(|| millis(interval));
    }
    apply_switches(overrides, config);
}

/// Applies the switches for parts of a mode.
fn apply_switches(overrides: &Overrides, config: &mut Config) {
    let Overrides { dedup, immediate, prune, repair, floor, find_links, .. } = *overrides;
    config.dedup = dedup.or(config.dedup);
    if let Some(is_on) = immediate {
        config.immediate = is_on;
        // Trees need immediate forwarding, so this flag also turns pruning off.
        config.prune &= is_on;
    }
    config.prune = prune.unwrap_or(config.prune);
    config.floor = floor.unwrap_or(config.floor);
    config.find_links = find_links.or(config.find_links);
    if let Some(is_on) = repair {
        config.repair = is_on.then(|| config.repair.unwrap_or_default());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(preset: Preset) -> Settings {
        Settings::new(preset, Mode::Matching, Overrides::default())
    }

    #[test]
    fn every_preset_is_valid_in_every_mode() {
        for preset in Preset::ALL {
            for mode in Mode::ALL {
                assert!(Settings { mode, ..settings(preset) }.params().is_ok(), "{preset} {mode}");
            }
        }
    }

    #[test]
    fn no_preset_makes_a_node_wait_for_members_that_gossip() {
        for preset in Preset::ALL {
            assert!(!settings(preset).config().wait_for_gossip_members, "{preset}");
        }
    }

    #[test]
    fn only_the_flag_changes_the_librarys_default_for_foreign_broadcasts() {
        for mode in Mode::ALL {
            let settings = Settings { mode, ..settings(Preset::Lan) };
            let is_thesis = matches!(mode, Mode::ThesisClassic | Mode::ThesisMatching);
            assert_eq!(settings.config().spread_bare, None);
            for forwards in [None, Some(true), Some(false)] {
                let expected = if is_thesis { None } else { forwards };
                assert_eq!(settings.guest_config(forwards).spread_bare, expected, "{mode}");
            }
        }
    }

    #[test]
    fn the_thesis_preset_has_the_thesis_numbers() {
        let config = Settings { mode: Mode::ThesisMatching, ..settings(Preset::Thesis) }.config();
        assert_eq!(config.gossip_interval, Some(Duration::from_millis(500)));
        assert_eq!((config.gossip_fanout, config.rumor_retransmit_mult), (3, 10));
        assert_eq!((config.retransmit_mult, config.packet_size_max), (1, 3_500));
        assert_eq!(config.probe_interval, Some(Duration::from_secs(10)));
        assert_eq!(config.push_pull_interval, None);
        assert_eq!(config.stagger, Stagger::Start);
    }

    #[test]
    fn the_thesis_preset_repairs_membership_only_for_nodes_that_find_their_links() {
        let membership = |settings: Settings| {
            let config = settings.config();
            (config.retransmit_mult, config.push_pull_interval.is_some())
        };
        let finding = settings(Preset::Thesis);
        let listed =
            Settings { neighbors: vec!["192.0.2.1:7946".parse().unwrap()], ..finding.clone() };
        let overrides = Overrides { find_links: Some(true), ..Overrides::default() };
        assert_eq!(membership(Settings { mode: Mode::Classic, ..finding.clone() }), (1, false));
        assert_eq!(membership(Settings { overrides, ..listed.clone() }), (4, true));
        assert_eq!(membership(listed), (1, false));
        assert_eq!(membership(finding), (4, true));
    }

    #[test]
    fn only_the_originals_modes_compress_by_default() {
        for preset in Preset::ALL {
            for mode in Mode::ALL {
                let original = preset == Preset::Thesis
                    && matches!(mode, Mode::ThesisClassic | Mode::ThesisMatching);
                let config = Settings::new(preset, mode, Overrides::default()).config();
                assert_eq!(config.compression, original, "{preset} {mode}");
            }
        }
    }

    #[test]
    fn the_serf_profile_is_that_of_a_local_network_with_serfs_versions() {
        let config = settings(Preset::Serf).config();
        assert_eq!(config.delegate_version, [2, 5, 4]);
        let lan = settings(Preset::Lan).config();
        let own = Config { serf_intents: false, delegate_version: lan.delegate_version, ..config };
        assert_eq!(own, lan);
    }

    #[test]
    fn overrides_replace_the_presets_numbers() {
        let overrides = Overrides {
            gossip_interval_ms: Some(50),
            fanout: Some(5),
            retransmit_mult: Some(7),
            piggyback: Some(false),
            packet_size_max: Some(1_300),
            probe_interval_ms: Some(300),
            push_pull_interval_ms: Some(0),
            ..Overrides::default()
        };
        let config = Settings { overrides, ..settings(Preset::Lan) }.config();
        assert_eq!(config.gossip_interval, Some(Duration::from_millis(50)));
        assert_eq!((config.gossip_fanout, config.rumor_retransmit_mult), (5, 7));
        assert!(!config.rumor_piggyback);
        assert_eq!(config.packet_size_max, 1_300);
        assert_eq!(config.probe_interval, Some(Duration::from_millis(300)));
        assert_eq!(config.probe_timeout, Duration::from_millis(150));
        assert_eq!(config.push_pull_interval, None);
        assert!(Params::try_from(config).is_ok());
    }

    #[test]
    fn classic_forwards_at_once_only_if_the_switch_is_on() {
        for (immediate, expected) in [(None, false), (Some(false), false), (Some(true), true)] {
            let overrides = Overrides { immediate, ..Overrides::default() };
            let params = Settings::new(Preset::Lan, Mode::Classic, overrides).params().unwrap();
            assert_eq!(params.classic_immediate, expected, "{immediate:?}");
        }
    }

    #[test]
    fn switches_turn_the_parts_of_matching_off_and_on() {
        let config = |overrides| Settings { overrides, ..settings(Preset::Lan) }.config();
        let none = Overrides::default();
        let given = |is_on| Overrides {
            immediate: Some(is_on),
            prune: Some(is_on),
            repair: Some(is_on),
            floor: Some(is_on),
            ..none
        };
        let parts = |config: Config| {
            (config.immediate, config.prune, config.repair.is_some(), config.floor)
        };
        assert_eq!(parts(config(none)), (true, true, true, true));
        assert_eq!(parts(config(given(true))), (true, true, true, true));
        assert_eq!(parts(config(given(false))), (false, false, false, false));
        let at_ticks = config(Overrides { immediate: Some(false), ..none });
        assert_eq!(parts(at_ticks.clone()), (false, false, true, true));
        assert!(Params::try_from(at_ticks).is_ok(), "trees need what was switched off");
        let alone = config(Overrides { repair: Some(false), ..none });
        assert_eq!(parts(alone), (true, true, false, true));
    }
}
