//! Parameters of a measured node in each phase of a run. Processes and simulated nodes both take them from here.
//!
//! A node is silent until the coordinator starts it, then joins eagerly, and then runs with the parameters of its preset.
//! Its capabilities need care, because the core derives them from the parameters only when it writes the node's own
//! record. Suppose that A and B find their links themselves, and write their records while they are silent. The relay
//! route needs gossip ticks, so both state that they do not relay. They would then use trees for the whole run, while the
//! members of a real cluster use relays. So each runtime has the record written under [`Phase::Advertising`].
//!
//! The presets `thesis` and `seed` rarely retransmit membership updates and have no push/pull exchanges, because
//! membership never changes in the thesis. These settings do not suit nodes that find their own links. Such nodes
//! announce their regions in membership updates, and relays skip a member if they disagree about its region. Nodes that
//! find their own links therefore use memberlist's retransmissions and push/pull exchanges in every preset.
//!
//! Nodes are named after their addresses, which are longer for processes. A datagram that contains a name is therefore
//! a few bytes longer.

use core::time::Duration;

use kv_config::settings::Settings;
use rumormill::{Config, ConfigError, Mode, Params, Stagger};

/// Probe interval of a node that must not probe, in milliseconds. This is seven weeks, because no setting turns probes off.
pub(crate) const PROBES_OFF_MS: u32 = u32::MAX;

/// Multiplier for the repeats of membership updates among relays that send neither probes nor push/pulls.
const UNREPAIRED_RETRANSMIT_MULT: u32 = 12;

/// Returns the configuration of a node that has joined.
pub(crate) fn running_config(settings: &Settings) -> Config {
    let mut config = settings.config();
    let has_relays = config.rumor_mode == Mode::Matching && config.neighbors.is_empty();
    // In a real cluster, probes and push/pulls correct a missed update of a region. Without them, the relays would disagree
    // on the regions for the whole run, and would leave members out.
    if settings.overrides.probe_interval_ms == Some(PROBES_OFF_MS) && has_relays {
        config.retransmit_mult = UNREPAIRED_RETRANSMIT_MULT;
    }
    config
}

/// Phase of a node within a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// The node writes its own record, with the capabilities of [`Running`](Self::Running). No time may pass in this
    /// phase, or the node would begin to gossip before its start.
    Advertising,
    /// The node has an address, and sends nothing by itself.
    Silent,
    /// The node sends membership updates more eagerly than the preset permits, until all nodes see all nodes.
    Joining { push_pull_ms: u64, retransmit_mult: u32 },
    /// The node runs as its settings say.
    Running,
}

impl Phase {
    /// Builds the parameters of this phase. `settings` must contain the node's neighbours, except while it is silent.
    pub(crate) fn params(self, settings: &Settings) -> Result<Params, ConfigError> {
        let config = running_config(settings);
        Params::try_from(match self {
            // Scheduling these timers draws no random number, so this phase leaves the run of a seed as it is.
            Self::Advertising => Config { stagger: Stagger::Start, heal_interval: None, ..config },
            Self::Silent => Config {
                gossip_interval: None,
                probe_interval: None,
                push_pull_interval: None,
                // A silent node has no gossip ticks and thus no relays, so it cannot follow paths.
                follow_paths: false,
                ..config
            },
            Self::Joining { push_pull_ms, retransmit_mult } => {
                let push_pull_interval = Some(Duration::from_millis(push_pull_ms));
                Config { push_pull_interval, retransmit_mult, ..config }
            }
            Self::Running => config,
        })
    }
}
