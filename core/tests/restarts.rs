//! Who receives a broadcast after a late join or a restart, on every route, and what a reused boot epoch does.

use std::time::Duration;

use rumormill::{Channel, Config, EventKind, Mode, Node, Params, RumorId};

use crate::util::overlay::{CHANNEL, SECOND, clear, say};
use crate::util::{Cluster, addr, identity};

const SIZE: usize = 6;
/// The member that restarts or joins late.
const LAST: usize = SIZE - 1;
/// The time after which no member offers a payload any more, with the default settings.
const EXPIRY: Duration = Duration::from_secs(31);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Route {
    Gossip,
    Flood,
    Trees,
    Relays,
    /// Relays, and gossip for two members in mode `classic`, one of which is [`LAST`].
    Mixed,
}

const ROUTES: [Route; 5] = [Route::Gossip, Route::Flood, Route::Trees, Route::Relays, Route::Mixed];

impl Route {
    fn config(self, index: usize) -> Config {
        let neighbors = vec![addr((index + 1) % SIZE), addr((index + LAST) % SIZE)];
        match self {
            Self::Gossip => Config::memberlist(),
            Self::Flood => Config { neighbors, prune: false, ..Config::quick() },
            Self::Trees => Config { neighbors, ..Config::quick() },
            Self::Mixed if index >= LAST - 1 => Config::memberlist(),
            Self::Relays | Self::Mixed => Config::quick(),
        }
    }

    fn cluster(self) -> Cluster {
        let mut cluster = Cluster::with(SIZE, |index| self.config(index));
        cluster.join_all();
        cluster.run_for(10 * SECOND);
        clear(&mut cluster);
        cluster
    }

    /// Replaces [`LAST`] by a new boot that joins at once.
    fn restart(self, cluster: &mut Cluster) {
        cluster.crash(LAST);
        cluster.facts(LAST);
        cluster.start_as(LAST, LAST, self.config(LAST));
        cluster.act(LAST, |node, now| node.join(now, &[addr(0)]));
    }
}

/// Returns the payloads that a member has received since the last call, each with whether it is a replay.
fn received(cluster: &mut Cluster, index: usize) -> Vec<(Vec<u8>, bool)> {
    let facts = cluster.facts(index);
    let receipt = |fact| match fact {
        EventKind::Rumor { id, payload, .. } => {
            Some((payload.to_vec(), cluster.node(index).is_replayed(&id)))
        }
        _ => None,
    };
    let mut receipts: Vec<_> = facts.into_iter().filter_map(receipt).collect();
    receipts.sort();
    receipts
}

#[test]
fn a_restarted_member_does_not_receive_its_own_broadcasts_on_any_route() {
    for route in ROUTES {
        let mut came_back = 0;
        for (channel, pause) in [(CHANNEL, 250), (Channel::BARE, 250), (CHANNEL, 3_000)] {
            let mut cluster = route.cluster();
            for number in 0..50_u8 {
                cluster.act(LAST, |node, now| node.broadcast(now, channel, &[number])).unwrap();
            }
            cluster.run_for(Duration::from_millis(pause));
            route.restart(&mut cluster);
            cluster.run_for(EXPIRY);
            assert_eq!(received(&mut cluster, LAST), [], "{route:?}");
            assert_eq!(received(&mut cluster, 1).len(), 50, "{route:?}");
            let stats = cluster.node(LAST).stats();
            assert_eq!((stats.rumors_received, stats.boot_epoch_reuses), (0, 0), "{route:?}");
            came_back += stats.own_rumors_ignored;
        }
        assert!(came_back > 0, "{route:?}: no broadcast came back, so nothing was tested");
    }
}

#[test]
fn a_restarted_member_does_not_receive_its_own_large_broadcast() {
    for route in [Route::Trees, Route::Relays] {
        let mut cluster = route.cluster();
        say(&mut cluster, LAST, &[7; 50_000]);
        cluster.run_for(SECOND);
        route.restart(&mut cluster);
        cluster.run_for(EXPIRY);
        assert_eq!(received(&mut cluster, LAST), [], "{route:?}");
        assert_eq!(cluster.node(LAST).stats().own_rumors_ignored, 1, "{route:?}");
    }
}

#[test]
fn a_bare_broadcast_names_no_origin_and_can_come_back_unmarked() {
    let config = Config { rumor_mode: Mode::ThesisClassic, ..Config::memberlist() };
    let mut cluster = Cluster::joined(SIZE, &config);
    cluster.act(LAST, |node, now| node.broadcast(now, Channel::BARE, b"bare")).unwrap();
    cluster.run_for(SECOND);
    cluster.start_as(LAST, LAST, config);
    cluster.act(LAST, |node, now| node.join(now, &[addr(0)]));
    cluster.run_for(5 * SECOND);
    assert_eq!(received(&mut cluster, LAST), [(b"bare".to_vec(), false)]);
}

#[test]
fn broadcasts_from_before_a_restart_are_replays_and_later_ones_are_not() {
    for route in ROUTES {
        let mut cluster = route.cluster();
        (0..50).for_each(|number| say(&mut cluster, 0, &[0, number]));
        cluster.run_for(SECOND / 4);
        route.restart(&mut cluster);
        (0..50).for_each(|number| say(&mut cluster, 0, &[1, number]));
        cluster.run_for(EXPIRY);
        let receipts = received(&mut cluster, LAST);
        assert!(receipts.iter().all(|(payload, is_replayed)| *is_replayed == (payload[0] == 0)));
        let replays = receipts.iter().filter(|(_, is_replayed)| *is_replayed).count();
        assert!(replays > 0, "{route:?}");
        assert_eq!(receipts.len() - replays, 50, "{route:?}");
        assert!(received(&mut cluster, 1).iter().all(|(_, is_replayed)| !is_replayed));
    }
}

/// Returns what a member receives that joins some time after a broadcast, when the origin is quiet or goes on.
fn join_late(route: Route, delay: Duration, goes_on: bool) -> Vec<(Vec<u8>, bool)> {
    let mut cluster = route.cluster();
    cluster.act(LAST, Node::leave);
    cluster.run_for(EXPIRY);
    cluster.crash(LAST);
    say(&mut cluster, 0, b"old");
    cluster.run_for(delay);
    route.restart(&mut cluster);
    if goes_on {
        cluster.run_for(SECOND);
        say(&mut cluster, 0, b"new");
    }
    cluster.run_for(EXPIRY);
    received(&mut cluster, LAST)
}

#[test]
fn a_late_joiner_receives_what_members_still_keep_and_nothing_older() {
    let (old, new) = ((b"old".to_vec(), true), (b"new".to_vec(), false));
    for route in [Route::Trees, Route::Relays] {
        for seconds in [1, 10, 15] {
            let receipts = join_late(route, seconds * SECOND, false);
            assert_eq!(receipts, std::slice::from_ref(&old), "{route:?} after {seconds} s");
        }
    }
    assert_eq!(join_late(Route::Gossip, 5 * SECOND, false), []);
    for route in ROUTES {
        assert_eq!(join_late(route, EXPIRY, true), std::slice::from_ref(&new), "{route:?}");
    }
}

#[test]
fn a_broadcast_that_a_partition_has_delayed_is_no_replay() {
    for route in [Route::Trees, Route::Relays] {
        let mut cluster = route.cluster();
        route.restart(&mut cluster);
        cluster.run_for(SECOND);
        cluster.isolate(LAST);
        say(&mut cluster, 0, b"late");
        cluster.run_for(3 * SECOND);
        cluster.heal();
        cluster.run_for(EXPIRY);
        assert_eq!(received(&mut cluster, LAST), [(b"late".to_vec(), false)], "{route:?}");
    }
}

#[test]
fn a_seed_has_joined_when_it_learns_of_its_first_member() {
    let mut cluster = Cluster::new(2, &Config::quick());
    cluster.run_for(SECOND);
    say(&mut cluster, 1, b"alone");
    cluster.run_for(SECOND);
    cluster.join_all();
    cluster.isolate(0);
    say(&mut cluster, 1, b"together");
    cluster.run_for(SECOND);
    cluster.heal();
    cluster.run_for(EXPIRY);
    assert_eq!(
        received(&mut cluster, 0),
        [(b"alone".to_vec(), true), (b"together".to_vec(), false)]
    );
}

/// Restarts [`LAST`] as a program with constants would: with the same epoch, incarnation and seed each time.
fn restart_with_constants(cluster: &mut Cluster, route: Route) {
    cluster.crash(LAST);
    cluster.start(LAST, route.config(LAST));
    let params = Params::try_from(route.config(LAST)).unwrap();
    cluster.act(LAST, |node, now| *node = Node::new(now, identity(LAST, 77), params, [7; 32]));
    cluster.act(LAST, |node, now| node.join(now, &[addr(0)]));
    cluster.run_for(5 * SECOND);
}

fn reuse_reports(cluster: &mut Cluster) -> usize {
    let is_report = |fact: &&EventKind| matches!(fact, EventKind::BootEpochReused { .. });
    cluster.facts(LAST).iter().filter(is_report).count()
}

#[test]
fn a_reused_epoch_is_reported_and_later_broadcasts_arrive() {
    let leave = |cluster: &mut Cluster| cluster.act(LAST, Node::leave);
    let change_tags = |cluster: &mut Cluster| {
        cluster.act(LAST, |node, now| node.set_tags(now, [("role", "web")])).unwrap();
    };
    for route in ROUTES {
        for end_boot in [leave, change_tags] {
            let mut cluster = route.cluster();
            for boot in 0..4 {
                restart_with_constants(&mut cluster, route);
                assert_eq!(reuse_reports(&mut cluster), usize::from(boot > 0), "{route:?} {boot}");
                say(&mut cluster, LAST, &[boot]);
                cluster.run_for(5 * SECOND);
                assert_eq!(received(&mut cluster, 1), [(vec![boot], false)], "{route:?}");
                end_boot(&mut cluster);
                cluster.run_for(5 * SECOND);
            }
        }
    }
}

#[test]
fn a_broadcast_that_comes_back_reveals_a_reused_epoch() {
    let mut cluster = Route::Trees.cluster();
    restart_with_constants(&mut cluster, Route::Trees);
    say(&mut cluster, LAST, b"first");
    cluster.run_for(SECOND);
    restart_with_constants(&mut cluster, Route::Trees);
    assert!(cluster.run_until(EXPIRY, |cluster| cluster.node(LAST).stats().own_rumors_ignored > 0));
    assert_eq!(reuse_reports(&mut cluster), 1);
    let id = cluster.act(LAST, |node, now| node.broadcast(now, CHANNEL, b"second")).unwrap();
    assert!(matches!(id, RumorId::Numbered { sequence, .. } if sequence >= 1 << 32));
    cluster.run_for(SECOND);
    assert_eq!(received(&mut cluster, 1).len(), 2);
}

#[test]
fn a_member_that_was_declared_dead_by_mistake_has_not_reused_its_epoch() {
    let mut cluster = Route::Relays.cluster();
    cluster.isolate(LAST);
    cluster.run_for(2 * EXPIRY);
    cluster.heal();
    assert!(cluster.run_until(4 * EXPIRY, |cluster| cluster.node(0).live_members() == SIZE));
    assert!(cluster.node(LAST).stats().refutations > 0);
    assert_eq!(reuse_reports(&mut cluster), 0);
}
