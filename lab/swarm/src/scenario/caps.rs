//! Low resource limits for simulated nodes.
//!
//! A random test scenario may lower a limit so far that nodes actually reach it. Each limit counts as a kind of fault.

use core::fmt;

use rumormill::{Config, Node};

use super::class::Class;
use super::listener::MESSAGE_LEN;
use super::{BROADCASTS_DRAWN_MAX, Scenario};

/// Room reserved for members that an attacker invents, as a multiple of the number that one attack can invent.
const GHOSTS_EACH: usize = 4;
/// Maximum number of members that one attack invents.
const GHOSTS_MAX: usize = 16;
/// Width of the range from which a low limit on a node's event queue is chosen.
const EVENTS_MAX: usize = 14;
/// Smallest stream buffer that the configuration accepts.
const BUFFERS_MIN: usize = 4_096;
/// Maximum encoded size of one member in a push/pull, in bytes. A test verifies this value.
const MEMBER_BYTES: usize = 160;
/// Size of a push/pull without its member list, in bytes. This includes up to `BROADCASTS_DRAWN_MAX` broadcasts.
const EXCHANGE_BYTES: usize = 2_000;

/// The lowered limits of a scenario. `None` keeps the default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Caps {
    members: Option<usize>,
    streams: Option<usize>,
    events: Option<usize>,
    stream_bytes: Option<usize>,
}

impl Caps {
    pub(super) fn of(scenario: &Scenario) -> Self {
        let nodes = scenario.nodes;
        let are_ghosts = scenario.faults.has(Class::Ghosts) || scenario.faults.has(Class::Replay);
        let ghosts = if are_ghosts { GHOSTS_EACH * nodes.min(GHOSTS_MAX) } else { 0 };
        let further = scenario.broadcasts.saturating_sub(BROADCASTS_DRAWN_MAX);
        let rest = EXCHANGE_BYTES + usize::try_from(further).unwrap_or_default() * MESSAGE_LEN;
        // The stream buffers must hold at least one whole push/pull. Incoming streams may use only seven eighths of
        // the buffers, hence the factor 8/7.
        let exchange = ((nodes + ghosts) * MEMBER_BYTES + rest) * 8 / 7 + 1;
        let drawn = |class: Class, least: usize, more: usize| {
            let mut rng = class.rng(scenario.seed);
            // Skip the number that `Classes::draw` has used.
            rng.below(1);
            scenario.faults.has(class).then(|| least + rng.index_below(more))
        };
        Self {
            members: drawn(Class::FewMembers, nodes, 3),
            streams: drawn(Class::FewStreams, 3, 6),
            events: drawn(Class::FewEvents, 2, nodes.min(EVENTS_MAX)),
            stream_bytes: drawn(Class::SmallBuffers, exchange.max(BUFFERS_MIN), exchange / 2),
        }
    }

    pub(super) fn apply(self, config: &mut Config) {
        config.members_max = self.members.unwrap_or(config.members_max);
        config.streams_max = self.streams.unwrap_or(config.streams_max);
        config.events_max = self.events.unwrap_or(config.events_max);
        config.stream_buffers_max = self.stream_bytes.unwrap_or(config.stream_buffers_max);
    }
}

/// Number of times that a node has reached each limit.
pub(super) fn reached(node: &Node) -> [(Class, u64); 4] {
    let stats = node.stats();
    [
        (Class::FewMembers, stats.members_refused),
        (Class::FewStreams, stats.streams_refused),
        (Class::FewEvents, stats.events_dropped),
        (Class::SmallBuffers, stats.stream_buffers_full),
    ]
}

impl fmt::Display for Caps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let named = [
            ("members", self.members),
            ("streams", self.streams),
            ("events", self.events),
            ("stream bytes", self.stream_bytes),
        ];
        let drawn = named.iter().filter_map(|(name, cap)| Some(format!("{name} {}", (*cap)?)));
        let drawn: Vec<String> = drawn.collect();
        f.pad(if drawn.is_empty() { "as usual" } else { "" })?;
        f.pad(&drawn.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use rumormill::wire::message::{Alive, NodeState, WireState};
    use rumormill::wire::msgpack::Blob;
    use rumormill::{BootEpoch, Identity, Incarnation, Instant};

    use crate::scenario::listener::tags;
    use crate::scenario::{BROADCASTS_MAX, numbered};

    #[test]
    fn small_buffers_hold_the_state_of_an_application_that_has_every_broadcast() {
        let drawn = (0..200).map(Scenario::draw);
        let small: Vec<Scenario> = drawn.filter(|it| it.faults.has(Class::SmallBuffers)).collect();
        assert!(!small.is_empty());
        for mut scenario in small {
            for broadcasts in [scenario.broadcasts, BROADCASTS_MAX] {
                scenario.broadcasts = broadcasts;
                let served = Caps::of(&scenario).stream_bytes.unwrap() * 7 / 8;
                let state = usize::try_from(broadcasts).unwrap() * MESSAGE_LEN;
                assert!(served > state + scenario.nodes * MEMBER_BYTES, "{scenario}");
            }
        }
    }

    #[test]
    fn a_member_of_a_list_takes_no_more_than_is_reckoned() {
        let spawn = numbered(250);
        let incarnation = Incarnation(u32::MAX - 1);
        let identity = Identity {
            name: spawn.name,
            addr: spawn.addr,
            incarnation,
            boot_epoch: BootEpoch(u32::MAX),
        };
        let mut node = Node::new(Instant::ZERO, identity, spawn.params, [1; 32]);
        node.set_meta(Instant::ZERO, &tags(u64::MAX)).unwrap();
        let local = node.local();
        let port = local.addr.port();
        let alive = Alive {
            incarnation,
            node: local.name.as_bytes().into(),
            addr: [10, 0, 0, 255][..].into(),
            port,
            meta: Blob::nil_if_empty(local.meta),
            vsn: [1, 5, 5, 2, 5, 4][..].into(),
        };
        let mut bytes = Vec::new();
        NodeState { alive, state: WireState::SUSPECT }.encode(&mut bytes).unwrap();
        assert!(bytes.len() <= MEMBER_BYTES, "{} bytes", bytes.len());
    }
}
