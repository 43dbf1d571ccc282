//! What a message costs in datagrams and not only in copies.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use rumormill::wire::control::Control;
use rumormill::wire::envelope::Envelope;
use rumormill::wire::packet::open;
use rumormill::{Cause, Config, Instant, Mode, Node, Params};
use rumormill_sim::{ProcessId, Silent, Spawn, Watch, World};

use super::cast::{CHANNEL, MS, SECOND, addr, network};
use super::graphs::{Graph, cube};

/// What a message costs each member does not depend on how many there are: a cube of 64, or of 32 in the short form.
fn dimension() -> u32 {
    if crate::is_whole() { 6 } else { 5 }
}

/// What one datagram said of rumours.
type Kinds = BTreeSet<&'static str>;

/// Counts datagrams about rumours. Those of probes and their answers are there without a message, too;
/// what rides on them costs bytes only.
#[derive(Debug, Default)]
struct Load {
    /// By what they said.
    datagrams: BTreeMap<Kinds, u64>,
    payload_bytes: u64,
    id_bytes: u64,
}

impl Load {
    /// Datagrams in all, and those without a payload.
    fn datagrams(&self) -> (u64, u64) {
        let is_small = |kinds: &Kinds| !kinds.contains("payload");
        let small = self.datagrams.iter().filter(|(kinds, _)| is_small(kinds));
        (self.datagrams.values().sum(), small.map(|(_, count)| count).sum())
    }
}

fn kind(control: &Control<'_>) -> &'static str {
    match control {
        Control::IHave { answer: true, .. } => "id, to be answered",
        Control::IHave { .. } => "id",
        Control::Graft { .. } => "graft",
        Control::Prune { .. } => "prune",
        Control::IDontWant { .. } => "not wanted",
        Control::Digest { .. } => "digest",
        Control::Pull { later: true, .. } => "lacking",
        Control::Pull { later: false, .. } => "pull",
    }
}

impl Watch for Load {
    fn sent(&mut self, _: Instant, _: ProcessId, node: &Node, _: SocketAddr, bytes: &[u8]) {
        let mut kinds = Kinds::new();
        for part in open(bytes, b"").unwrap() {
            match &part[1..] {
                [b'R', b'M', 0x1b, ..] => {
                    kinds.insert("payload");
                    self.payload_bytes += part.len() as u64;
                }
                // Acks and polls count. Anchors are pinged without a message, too.
                [b'R', b'M', 0x1c, 0..=2, ..] => drop(kinds.insert("ack")),
                _ => {}
            }
            let Ok(Some(envelope)) = Envelope::decode(&part[1..]) else { continue };
            match envelope {
                Envelope::Data(_) => {
                    kinds.insert("payload");
                    self.payload_bytes += part.len() as u64;
                }
                Envelope::Control(control) => {
                    kinds.insert(kind(&control));
                    self.id_bytes += part.len() as u64;
                }
                Envelope::Direct { .. } => {}
            }
        }
        if !kinds.is_empty() && !matches!(node.last_datagram().cause, Cause::Probe | Cause::Ack) {
            *self.datagrams.entry(kinds).or_default() += 1;
        }
    }
}

/// The route of members that find their links.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Route {
    Relays,
    /// They use trees only beside a member that does not relay.
    Trees,
}

struct Cluster {
    world: World<Silent, Load>,
    ids: Vec<ProcessId>,
}

impl Cluster {
    /// Members that know each other and have found their links; the trees of these origins have their
    /// shape.
    fn warm(graph: &Graph, route: Route, origins: &[usize]) -> Self {
        let mut world = World::watched(1, network(), Load::default());
        let spawns = graph.iter().enumerate().map(|(index, neighbors)| {
            let config = Config {
                rumor_mode: Mode::Matching,
                neighbors: neighbors.iter().copied().map(addr).collect(),
                coordinates: route == Route::Relays
                    || !neighbors.is_empty()
                    || index + 1 < graph.len(),
                ..Config::memberlist()
            };
            (Spawn::numbered(index, Params::try_from(config).unwrap()), Silent)
        });
        let ids = world.spawn_known(spawns);
        let mut cluster = Self { world, ids };
        cluster.world.run_for(60 * SECOND);
        cluster.talk(origins, 16 * origins.len(), 200 * MS);
        cluster.world.run_for(25 * SECOND);
        cluster
    }

    /// Has these say so much in turn, and returns what it cost.
    fn talk(&mut self, origins: &[usize], count: usize, pause: Duration) -> Load {
        std::mem::take(self.world.watch_mut());
        for &origin in origins.iter().cycle().take(count) {
            self.world.call(self.ids[origin], |ctl, _| {
                ctl.call(|node, now| node.broadcast(now, CHANNEL, &[7; 64])).unwrap();
            });
            self.world.run_for(pause);
        }
        std::mem::take(self.world.watch_mut())
    }
}

/// Has some talk among all members, and asserts the most datagrams for each member and message: all of them,
/// or those without a payload.
fn cost(
    route: Route,
    origins: &[usize],
    count: usize,
    pause: Duration,
    most: impl Fn(f64, f64) -> bool,
) -> Vec<Load> {
    let size = 1 << dimension();
    let cost = |graph: Graph| {
        let mut cluster = Cluster::warm(&graph, route, origins);
        if pause < SECOND {
            cluster.talk(origins, 200, pause);
        }
        let load = cluster.talk(origins, count, pause);
        let per = |datagrams: u64| datagrams as f64 / (count * size) as f64;
        let (all, small) = load.datagrams();
        println!("{:.2} datagrams, {:.2} without a payload: {load:?}", per(all), per(small));
        assert!(load.payload_bytes > 0, "the payloads are counted");
        assert!(most(per(all), per(small)), "{load:?}");
        load
    };
    // Links that they find themselves, and listed ones.
    [vec![BTreeSet::new(); size], cube(dimension())].map(cost).into()
}

#[test]
fn a_message_among_idle_members_costs_each_three_datagrams_with_the_payload() {
    cost(Route::Relays, &[0], 5, 10 * SECOND, |all, _| all <= 3.0);
}

#[test]
fn at_200_messages_a_second_two_payloads_cost_one_small_datagram_at_most() {
    let origins = [0, 9, 21, 30, 38, 47, 55, 63].map(|index| index % (1 << dimension()));
    for load in cost(Route::Trees, &origins, 400, 5 * MS, |_, small| small <= 0.5) {
        assert!(load.id_bytes <= load.payload_bytes, "{load:?}");
    }
}

/// How long a message takes to all who live, if these have just died.
fn first_after(victims: &[usize]) -> Duration {
    let mut cluster = Cluster::warm(&cube(6), Route::Trees, &[0]);
    cluster.talk(&[0], 8, SECOND);
    for &victim in victims {
        cluster.world.crash(cluster.ids[victim]);
    }
    let heard = |world: &World<Silent, Load>, index: usize| {
        world.node(cluster.ids[index]).map_or(u64::MAX, |node| node.stats().rumors_received)
    };
    let living: Vec<usize> = (1..64).filter(|index| !victims.contains(index)).collect();
    let all = heard(&cluster.world, living[0]) + 1;
    let start = cluster.world.now();
    cluster.world.call(cluster.ids[0], |ctl, _| {
        ctl.call(|node, now| node.broadcast(now, CHANNEL, &[7; 64])).unwrap();
    });
    let has_come =
        |world: &World<Silent, Load>| living.iter().all(|&index| heard(world, index) >= all);
    assert!(cluster.world.run_until(10 * SECOND, has_come));
    cluster.world.now().saturating_since(start)
}

/// Few ids are told while all is well, so whoever is behind a dead member may hear of a message from its predecessor
/// in the ring alone. It asks for it before the next gossip tick.
#[test]
fn the_first_message_after_some_deaths_waits_for_no_tick() {
    let mut took = [1, 2, 3, 4, 5].map(|first| {
        let victims: Vec<usize> = (first..64).step_by(13).collect();
        first_after(&victims)
    });
    took.sort();
    assert!(took[2] < 200 * MS, "{took:?}");
}
