//! A leave delivers what the member has accepted, in every mode, or reports what it has given up.

use std::collections::BTreeSet;
use std::time::Duration;

use rumormill::{Abandoned, BroadcastError, Channel, Config, LEAVE_LIMIT, MemberState, Mode};
use rumormill_sim::{Bandwidth, Link};

use crate::trees::cast::{CHANNEL, Cast, MS, SECOND, id, seeds};

const SIZE: usize = 4;

/// A mode, and whether the members have configured neighbours.
#[derive(Clone, Copy, Debug)]
struct Route(Mode, bool);

const RELAYS: Route = Route(Mode::Matching, false);
const TREES: Route = Route(Mode::Matching, true);
const GOSSIP: Route = Route(Mode::Classic, false);

fn start(seed: u64, Route(rumor_mode, has_neighbors): Route) -> Cast {
    let ring = |index: usize| match has_neighbors {
        true => BTreeSet::from([(index + 1) % SIZE, (index + SIZE - 1) % SIZE]),
        false => BTreeSet::new(),
    };
    Cast::with(seed, (0..SIZE).map(ring).collect(), |_, config: &mut Config| {
        config.rumor_mode = rumor_mode;
        // With its defaults, classic gossip misses a member in one of six bursts even if nobody leaves. Three times as many
        // copies in the same time rule that out, so that a loss is the fault of the leave.
        if rumor_mode == Mode::Classic {
            config.retransmit_mult *= 3;
            config.gossip_interval = config.gossip_interval.map(|interval| interval / 3);
        }
    })
}

fn begin_leave(cast: &mut Cast, limit: Duration) {
    cast.world.call(id(0), |ctl, _| ctl.call(|node, now| node.leave_within(now, limit)));
}

/// Ends the process of member 0 at `LeaveDone`, which must come within `limit`.
#[track_caller]
fn exit_within(cast: &mut Cast, limit: Duration) -> Abandoned {
    assert!(cast.world.run_until(limit, |world| world.watch().finished.contains(&id(0))));
    let abandoned = cast.node(0).abandoned();
    cast.crash(0);
    abandoned
}

fn narrow_uplink(cast: &mut Cast) {
    cast.world
        .set_bandwidth(id(0), Some(Bandwidth { bytes_per_second: 50_000, queue_bytes_max: 8_000 }));
}

#[test]
fn the_last_broadcasts_arrive_on_every_route() {
    let theses = [Route(Mode::ThesisClassic, false), Route(Mode::ThesisMatching, true)];
    for route in [RELAYS, TREES, GOSSIP].into_iter().chain(theses) {
        for seed in seeds() {
            let mut cast = start(seed, route);
            // The thesis modes have no channels, and one of them repeats every duplicate for ever.
            let is_thesis = matches!(route.0, Mode::ThesisClassic | Mode::ThesisMatching);
            let (channel, count) = if is_thesis { (Channel::BARE, 2) } else { (CHANNEL, 20) };
            (0..count).for_each(|_| _ = cast.say_long(0, channel, 500));
            begin_leave(&mut cast, LEAVE_LIMIT);
            let refused = cast
                .world
                .call(id(0), |ctl, _| ctl.call(|node, now| node.broadcast(now, channel, b"late")));
            assert_eq!(refused, Err(BroadcastError::Left));
            assert_eq!(cast.node(0).local().state, MemberState::Alive, "{route:?}");
            assert!(exit_within(&mut cast, 5 * SECOND).is_empty(), "{route:?}");
            cast.assert_repaired_within(5 * SECOND, 0..count);
        }
    }
}

#[test]
fn a_member_whose_broadcasts_have_arrived_announces_at_once() {
    for route in [RELAYS, TREES, GOSSIP] {
        let mut cast = start(0, route);
        cast.say(0);
        cast.run(5 * SECOND);
        cast.crash(1);
        begin_leave(&mut cast, LEAVE_LIMIT);
        assert_eq!(cast.node(0).local().state, MemberState::Left, "{route:?}");
        assert!(exit_within(&mut cast, SECOND).is_empty(), "{route:?}");
    }
}

#[test]
fn a_leave_outlasts_a_short_outage_and_reports_a_long_one() {
    for route in [RELAYS, TREES] {
        for heals in [true, false] {
            let mut cast = start(0, route);
            cast.world.set_partition(&[id(0)]);
            (0..3).for_each(|_| _ = cast.say(0));
            begin_leave(&mut cast, LEAVE_LIMIT);
            cast.run(1_500 * MS);
            if heals {
                cast.world.open_links();
                assert!(exit_within(&mut cast, 4 * SECOND).is_empty(), "{route:?}");
                cast.assert_repaired(0..3);
            } else {
                assert_eq!(exit_within(&mut cast, 9 * SECOND).broadcasts, 3, "{route:?}");
            }
        }
    }
}

#[test]
fn a_leave_reports_a_broadcast_that_a_single_member_has_not_confirmed() {
    for route in [RELAYS, TREES] {
        let mut cast = start(0, route);
        cast.talk(&[0, 1], SECOND, 100 * MS);
        cast.run(5 * SECOND);
        cast.part(&[1], &[0, 2, 3], Link::Cut);
        cast.say(0);
        // The drain ends before the silent member can be declared dead.
        begin_leave(&mut cast, 9 * SECOND);
        assert_eq!(exit_within(&mut cast, 9 * SECOND).broadcasts, 1, "{route:?}");
    }
}

#[test]
fn a_drain_lasts_for_as_long_as_it_makes_progress() {
    let mut cast = start(0, RELAYS);
    narrow_uplink(&mut cast);
    cast.say_long(0, CHANNEL, 450_000);
    begin_leave(&mut cast, LEAVE_LIMIT);
    assert!(exit_within(&mut cast, LEAVE_LIMIT).is_empty());
    cast.assert_heard(0..1, "at the exit");
}

#[test]
fn a_drain_that_reaches_its_limit_leaves_time_for_the_announcement() {
    let mut cast = start(0, RELAYS);
    narrow_uplink(&mut cast);
    cast.say_long(0, CHANNEL, 450_000);
    begin_leave(&mut cast, 4 * SECOND);
    assert_eq!(exit_within(&mut cast, 4 * SECOND).broadcasts, 1);
    cast.run(SECOND);
    let leaver = cast.world.name(id(0)).as_bytes();
    assert!(
        cast.running()
            .all(|index| cast.node(index).member(leaver).unwrap().state == MemberState::Left)
    );
}

#[test]
fn a_shortened_leave_ends_in_time_and_reports_its_losses() {
    for limit in [Duration::ZERO, SECOND] {
        let mut cast = start(0, RELAYS);
        cast.world.set_partition(&[id(0)]);
        (0..3).for_each(|_| _ = cast.say(0));
        begin_leave(&mut cast, LEAVE_LIMIT);
        // The second call must not extend the leave again.
        for limit in [limit, LEAVE_LIMIT] {
            cast.world.call(id(0), |ctl, _| ctl.call(|node, now| node.shorten_leave(now, limit)));
        }
        assert_eq!(exit_within(&mut cast, limit + MS).broadcasts, 3, "{limit:?}");
    }
}

#[test]
fn an_exempt_channel_neither_delays_a_leave_nor_hides_the_losses_of_other_channels() {
    const EXEMPT: Channel = Channel(77);
    for route in [RELAYS, TREES] {
        for (channels, limit, lost) in
            [([EXEMPT, EXEMPT], SECOND, 0), ([EXEMPT, CHANNEL], LEAVE_LIMIT, 1)]
        {
            let mut cast = start(0, route);
            cast.world.set_partition(&[id(0)]);
            let to = cast.node(1).local().name.clone();
            for channel in channels {
                cast.say_long(0, channel, 100);
                cast.world.call(id(0), |ctl, _| {
                    ctl.call(|node, now| {
                        node.exempt_from_drain(EXEMPT);
                        node.send_reliable(now, &to, channel, b"job").unwrap();
                    });
                });
            }
            begin_leave(&mut cast, LEAVE_LIMIT);
            let abandoned = exit_within(&mut cast, limit);
            assert_eq!((abandoned.broadcasts, abandoned.messages), (lost, lost), "{route:?}");
        }
    }
}

#[test]
fn a_broadcast_is_confirmed_while_an_exempt_one_is_still_being_sent() {
    let mut cast = start(0, RELAYS);
    narrow_uplink(&mut cast);
    cast.say(0);
    cast.say_long(0, Channel(77), 450_000);
    cast.world.call(id(0), |ctl, _| ctl.call(|node, _| node.exempt_from_drain(Channel(77))));
    begin_leave(&mut cast, LEAVE_LIMIT);
    assert!(exit_within(&mut cast, 4 * SECOND).is_empty());
    cast.assert_heard(0..1, "at the exit");
}
