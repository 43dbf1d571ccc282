//! Simulations of situations in which users of gossip libraries saw healthy members declared dead.
//!
//! They cover overloaded nodes, tiny clusters, one-way links, suspended machines, and networks that block TCP.

use core::time::Duration;
use std::collections::BTreeSet;

use rumormill::{Config, MemberState, Node, NodeName, Reach};
use rumormill_sim::{Chance, Link, Part, Ratio, World};

use super::cluster::{
    MS, Recorder, SECOND, all_see, among, cluster, id, names, part, sum, time_until,
};
use super::{Contrast, DEFAULTS, Field, Figure, Verdict};

/// Failure detection without Lifeguard.
fn plain_swim(config: Config) -> Config {
    Config { awareness_max: 1, suspicion_max_mult: 1, ..config }
}

pub(super) const STARVED: Field = Field {
    name: "starved",
    reports: "consul #1212",
    story: "3 of 16 nodes are so starved that they lose most of what is sent to them, and condemn \
            healthy ones",
    measure: "healthy members told dead in 5 minutes",
    run: |seed| {
        // TCP pings would succeed here, but a process that is starved of CPU would not answer them either.
        let config = Config { stream_pings: false, ..Config::memberlist() };
        let (suspected, ours) = starved(seed, &config);
        let (_, theirs) = starved(seed, &plain_swim(Config { advertise: false, ..config }));
        Verdict {
            arose: ("suspicions of healthy members", suspected),
            with: "`stream_pings: false`",
            ours,
            bar: Figure::Count(12),
            contrast: Contrast::Run {
                with: "`awareness_max: 1, suspicion_max_mult: 1, advertise: false`: SWIM without \
                       Lifeguard and differences",
                figure: theirs,
            },
        }
    },
};

const STARVED_LOSS: Ratio = Ratio::percent(80);

fn starved(seed: u64, config: &Config) -> (u64, Figure) {
    let (nodes, victims) = (16, 13..16);
    let mut world: World<Recorder> = cluster(seed, nodes, config);
    let healthy = names(&world, 0..13);
    let mut rng = Chance::child(seed, Part::Workload);
    for _ in 0..3_000 {
        for (from, to) in victims.clone().flat_map(|to| (0..nodes).map(move |from| (from, to))) {
            let lost = rng.happens(STARVED_LOSS);
            world.set_link(id(from), id(to), if lost { Link::Cut } else { Link::Open });
        }
        world.run_for(100 * MS);
    }
    count_accusations(&world, &healthy)
}

/// Counts the times that any of `members` was suspected, and the times that any was declared dead.
fn count_accusations(world: &World<Recorder>, members: &BTreeSet<NodeName>) -> (u64, Figure) {
    let suspected = sum(world, |app| among(&app.suspected, members));
    let failed = sum(world, |app| among(&app.failed, members));
    (suspected, Figure::Count(failed))
}

pub(super) const SMALL_CLUSTER: Field = Field {
    name: "small-cluster",
    reports: "alertmanager #1909",
    story: "2, 3 and 4 nodes lose a fifth of all datagrams; nobody is there to confirm a suspicion",
    measure: "members told dead in 6 hours",
    run: |seed| {
        let (unanswered, ours) = small_clusters(seed, &Config::memberlist());
        let silent = Config { stream_pings: false, advertise: false, ..Config::memberlist() };
        let (suspected, theirs) = small_clusters(seed, &silent);
        Verdict {
            arose: ("probes without an ack, suspicions", unanswered.min(suspected)),
            with: DEFAULTS,
            ours,
            bar: Figure::Count(0),
            contrast: Contrast::Run {
                with: "`stream_pings: false`, as transports set it that use streams only, and \
                       `advertise: false`: no differences",
                figure: theirs,
            },
        }
    },
};

/// Returns the number of probes that got no UDP ack, and the number of declared deaths.
///
/// Without the TCP fallback, each such probe causes a suspicion.
fn small_clusters(seed: u64, config: &Config) -> (u64, Figure) {
    let (mut unanswered, mut failed) = (0, 0);
    for nodes in 2..=4 {
        let mut world: World<Recorder> = cluster(seed, nodes, config);
        world.network_mut().loss = Ratio::percent(20);
        // Even the control declares only a few members dead in an hour, and a shorter run would show none for some seeds.
        world.run_for(7_200 * SECOND);
        let stats = world.ids().filter_map(|id| world.node(id)).map(Node::stats);
        unanswered += stats.map(|stats| stats.probes_by_stream_only).sum::<u64>();
        unanswered += sum(&world, |app| app.suspected.len() as u64);
        failed += sum(&world, |app| app.failed.len() as u64);
    }
    (unanswered, Figure::Count(failed))
}

pub(super) const ONE_WAY: Field = Field {
    name: "one-way",
    reports: "consul #5928",
    story: "one of 16 nodes is heard by all and hears nobody: it accuses everybody",
    measure: "datagrams of the others, in % of before",
    run: |seed| {
        let (accused, ours) = one_way(seed, &Config::memberlist());
        let (_, theirs) = one_way(seed, &plain_swim(Config::memberlist()));
        Verdict {
            arose: ("accusations", accused),
            with: DEFAULTS,
            ours,
            bar: Figure::Share(2, 1),
            contrast: Contrast::Run {
                with: "`awareness_max: 1, suspicion_max_mult: 1`: SWIM without Lifeguard",
                figure: theirs,
            },
        }
    },
};

fn one_way(seed: u64, config: &Config) -> (u64, Figure) {
    let (nodes, deaf) = (16, 15);
    let mut world: World<Recorder> = cluster(seed, nodes, config);
    world.run_for(20 * SECOND);
    let sent = |world: &World<Recorder>| -> u64 {
        let nodes = (0..deaf).filter_map(|index| world.node(id(index)));
        nodes.map(|node| node.stats().packets_sent).sum()
    };
    let span = 60 * SECOND;
    let start = sent(&world);
    world.run_for(span);
    let before = sent(&world) - start;
    for index in 0..deaf {
        world.set_link(id(index), id(deaf), Link::Cut);
    }
    let start = sent(&world);
    world.run_for(span);
    let after = sent(&world) - start;
    let others = names(&world, 0..deaf);
    let (accused, _) = count_accusations(&world, &others);
    (accused, Figure::Share(after, before))
}

pub(super) const SLEEPER: Field = Field {
    name: "sleeper",
    reports: "tigerbeetle #2511",
    story: "a machine sleeps for 10 minutes just when it is about to condemn somebody, and wakes: once with \
            all that was sent to it in its socket, once with nothing of it",
    measure: "members that it tells dead, of its own or by hearsay",
    run: |seed| {
        let (mut pauses, mut told) = (u64::MAX, 0);
        for waits in [true, false] {
            let (noticed, failed) = sleeper(seed, waits);
            (pauses, told) = (pauses.min(noticed), told + failed);
        }
        Verdict {
            arose: ("pauses noticed", pauses),
            with: DEFAULTS,
            ours: Figure::Count(told),
            bar: Figure::Count(0),
            contrast: Contrast::PeerOnly {
                because: "whether a node judges by the clock alone after a standstill is no \
                          parameter of ours",
            },
        }
    },
};

/// The machine is suspended this long before it would declare the suspect dead.
const BEFORE_VERDICT: Duration = Duration::from_millis(100);
const SLEEPER_ID: usize = 7;

/// Returns a cluster in which the node `SLEEPER_ID` suspects an unreachable member.
fn suspicious(seed: u64) -> World<Recorder> {
    let mut world: World<Recorder> = cluster(seed, 8, &Config::memberlist());
    part(&mut world, &[0], &[1, 2, 3, 4, 5, 6, SLEEPER_ID], Link::Cut);
    let suspects = |world: &World<Recorder>| believes(world) == Some(MemberState::Suspect);
    assert!(time_until(&mut world, 60 * SECOND, suspects).is_some(), "whoever is cut off");
    world
}

fn believes(world: &World<Recorder>) -> Option<MemberState> {
    let node = world.node(id(SLEEPER_ID))?;
    node.member(world.name(id(0)).as_bytes()).map(|member| member.state)
}

/// Suspends a machine for ten minutes. Returns the numbers of pauses that it detected and of deaths that it reported.
///
/// If `waits` is true, messages for the machine are queued until it wakes. Otherwise they are lost.
fn sleeper(seed: u64, waits: bool) -> (u64, u64) {
    // Run an identical simulation without the suspension, to find out when the suspect would be declared dead.
    let mut twin = suspicious(seed);
    let verdict =
        time_until(&mut twin, 60 * SECOND, |world| believes(world) == Some(MemberState::Dead));
    let mut world = suspicious(seed);
    world.run_for(verdict.unwrap_or_default().saturating_sub(BEFORE_VERDICT));
    let sleeper = id(SLEEPER_ID);
    assert_eq!(believes(&world), Some(MemberState::Suspect), "the verdict has yet to fall");
    world.pause(sleeper);
    world.open_links();
    let others: Vec<_> = (0..SLEEPER_ID).collect();
    if !waits {
        part(&mut world, &[SLEEPER_ID], &others, Link::Cut);
    }
    world.run_for(600 * SECOND);
    world.open_links();
    world.resume(sleeper);
    let back = time_until(&mut world, 60 * SECOND, |world| all_see(world, 8));
    assert!(back.is_some(), "whoever wakes is met again");
    let told = world.app(sleeper).map_or(0, |app| app.failed.len() as u64);
    let pauses = world.node(sleeper).map_or(0, |node| node.stats().pauses);
    (pauses, told)
}

pub(super) const STREAMS_DOWN: Field = Field {
    name: "streams-down",
    reports: "memberlist #264",
    story: "datagrams pass, streams do not: members stay alive and nobody can exchange state",
    measure: "nodes that cannot say to whom no stream gets, and members told dead, after 90 s",
    run: |seed| {
        let (holes, ours) = streams_down(seed, &Config::memberlist());
        let (_, theirs) =
            streams_down(seed, &Config { stream_pings: false, ..Config::memberlist() });
        Verdict {
            arose: ("streams that carried nothing", holes),
            with: DEFAULTS,
            ours,
            bar: Figure::Count(0),
            contrast: Contrast::Run {
                with: "`stream_pings: false`: streams are tried only when state is to be exchanged",
                figure: theirs,
            },
        }
    },
};

/// Time for a node to notice that streams fail. It covers a few push/pull intervals and the stream timeout.
const UNTIL_NOTICED: Duration = Duration::from_secs(90);

fn streams_down(seed: u64, config: &Config) -> (u64, Figure) {
    let mut world: World<Recorder> = cluster(seed, 8, config);
    world.run_for(10 * SECOND);
    world.network_mut().streams.black_holes = Ratio::ONE;
    world.run_for(UNTIL_NOTICED);
    let nodes = world.ids().filter_map(|id| world.node(id));
    let knows = |node: &Node| node.members().any(|member| member.reach == Reach::DatagramsOnly);
    let unaware = nodes.filter(|node| !knows(node)).count();
    let failed = sum(&world, |app| app.failed.len() as u64);
    (world.stats().black_holes, Figure::Count(unaware as u64 + failed))
}
