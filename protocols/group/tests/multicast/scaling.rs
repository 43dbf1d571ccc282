//! Members leave gracefully and return, so that groups shrink and grow.

use core::time::Duration;
use std::collections::BTreeSet;

use rumormill_group::multicast::total::Way;
use rumormill_group::multicast::{LeaveStatus, Order};

use super::application::Id;
use super::world::{Weather, World};
use crate::seeds;

const SECOND: Duration = Duration::from_secs(1);
const TOTAL: [Order; 2] = [Order::Total(Way::Sequencer), Order::Total(Way::Stamps)];

/// Lets these members leave at once while the others send, and returns the messages that the leavers had accepted.
fn leave_all(world: &mut World, leavers: &[usize]) -> BTreeSet<Id> {
    for &leaver in leavers {
        world.send(leaver);
        world.leave(leaver);
        assert!(!world.send(leaver), "a leaving member accepts no message");
    }
    for _ in 0..1_000 {
        for &leaver in leavers {
            assert_ne!(
                world.leave_status(leaver),
                Some(LeaveStatus::Stalled),
                "{leaver} of {leavers:?}"
            );
        }
        if leavers.iter().all(|&leaver| !world.is_up(leaver)) {
            return leavers.iter().flat_map(|&leaver| world.own(leaver)).collect();
        }
        let sender = world.below(8 * world.size() as u64) as usize;
        if sender < world.size() {
            world.send(sender);
        }
        world.run(SECOND / 50);
    }
    panic!("the leave of {leavers:?} does not end");
}

/// Checks that all running members get the `expected` messages, and a new message of each of them.
fn check_delivery(world: &mut World, mut expected: BTreeSet<Id>) {
    let running = world.running();
    for &member in &running {
        assert!(world.send(member));
        expected.extend(world.own(member));
    }
    let have_all =
        |world: &World| running.iter().all(|&one| world.all_known(one).is_superset(&expected));
    world.run_until(60 * SECOND, have_all);
    assert!(have_all(world), "messages are missing");
}

fn restart_all(world: &mut World) {
    for member in 0..world.size() {
        if !world.is_up(member) {
            world.restart(member);
        }
    }
}

fn check_seats(world: &mut World, count: usize) {
    world.run_until(30 * SECOND, |world| world.has_seats(count));
    assert!(world.has_seats(count), "the group should have {count} seats");
}

/// Starts a group, and waits until it has delivered a message of each of its `expect` founders.
fn found(seed: u64, order: Order, expect: usize) -> World {
    let mut world = World::new(seed, order, expect);
    check_delivery(&mut world, BTreeSet::new());
    world
}

#[test]
fn drawn_deploys_lose_no_message_and_refill_all_seats() {
    for (seed, order) in seeds(15).flat_map(|seed| Order::ALL.map(|order| (seed, order))) {
        println!("GROUP_SEED={seed} {order:?}");
        let expect = 1 + (seed % 5) as usize;
        let mut world = found(seed, order, expect);
        (0..=world.below(3)).for_each(|_| world.add_process());
        world.weather = Weather { lost: world.below(4), doubled: 5, delay_ms: world.below(60) };
        let mut accepted = BTreeSet::new();
        for _ in 0..4 {
            // Gossip must have introduced the members that may leave. The joiners below get no such time.
            world.run(4 * SECOND);
            let mut leavers = world.running();
            leavers.remove(world.below(leavers.len() as u64) as usize);
            leavers.retain(|_| world.below(3) > 0);
            for member in 0..world.size() {
                if !world.is_up(member) && world.below(3) > 0 {
                    world.restart(member);
                }
            }
            let pause = world.below(3_000);
            world.run(Duration::from_millis(pause));
            accepted.extend(leave_all(&mut world, &leavers));
        }
        restart_all(&mut world);
        check_delivery(&mut world, accepted);
        check_seats(&mut world, expect);
    }
}

#[test]
fn all_members_leave_at_once_and_a_new_group_begins() {
    for (seed, order) in seeds(15).flat_map(|seed| Order::ALL.map(|order| (seed, order))) {
        println!("GROUP_SEED={seed} {order:?}");
        let mut world = found(seed, order, 1 + (seed % 5) as usize);
        let all = world.running();
        leave_all(&mut world, &all);
        world.forget_order();
        restart_all(&mut world);
        check_delivery(&mut world, BTreeSet::new());
    }
}

/// Checks that the running members deliver all of their own messages and no others, and finally keep nothing.
fn check_new_order(world: &mut World) {
    check_delivery(world, BTreeSet::new());
    world.run(65 * SECOND);
    let sent: BTreeSet<Id> = world.running().into_iter().flat_map(|one| world.own(one)).collect();
    for member in world.running() {
        assert_eq!(*world.all_known(member), sent);
        assert_eq!(world.bytes_kept(member), 0);
    }
}

#[test]
fn a_new_order_omits_what_the_last_voter_of_an_ended_order_retransmits() {
    for (seed, order) in seeds(6).flat_map(|seed| TOTAL.map(|order| (seed, order))) {
        println!("GROUP_SEED={seed} {order:?}");
        let mut world = World::new(seed, order, 3);
        world.run(3 * SECOND);
        // Later messages are kept for the departed members, so they can still be retransmitted to a successor.
        leave_all(&mut world, &[2]);
        leave_all(&mut world, &[1]);
        world.run(4 * SECOND);
        world.lingering.insert(0);
        world.send(0);
        world.leave(0);
        world.run(SECOND);
        assert_eq!(world.leave_status(0), Some(LeaveStatus::Done));
        world.forget_order();
        world.restart(1);
        assert!(world.send(1), "a message may precede its order");
        world.run(5 * SECOND);
        world.crash(0);
        restart_all(&mut world);
        check_new_order(&mut world);
    }
}

#[test]
fn a_new_order_omits_the_replayed_broadcasts_of_an_ended_order() {
    for (seed, order) in seeds(9).flat_map(|seed| TOTAL.map(|order| (seed, order))) {
        println!("GROUP_SEED={seed} {order:?}");
        let mut world = found(seed, order, 1 + (seed % 3) as usize);
        let all = world.running();
        leave_all(&mut world, &all);
        world.forget_order();
        restart_all(&mut world);
        // The replays arrive before, during or after the founding.
        for member in all {
            assert!(world.send(member));
            let pause = world.below(4_000);
            world.run(Duration::from_millis(pause));
            world.replay_broadcasts(member);
        }
        world.add_process();
        check_new_order(&mut world);
    }
}

#[test]
fn a_voter_that_leaves_beside_a_crashed_one_leaves_a_working_group() {
    for (seed, order) in seeds(18).flat_map(|seed| TOTAL.map(|order| (seed, order))) {
        println!("GROUP_SEED={seed} {order:?}");
        let mut world = found(seed, order, 3);
        world.crash(0);
        let accepted = leave_all(&mut world, &[1]);
        check_delivery(&mut world, accepted);
        check_seats(&mut world, 1);
    }
}

/// The first leave makes all voters report, so the crashed voter's last report is still fresh at the second leave.
#[test]
fn a_report_from_before_a_leave_does_not_pass_a_crashed_voter_for_a_running_one() {
    for (crashed, order) in (0..3).flat_map(|crashed| TOTAL.map(|order| (crashed, order))) {
        let mut world = found(1, order, 4);
        leave_all(&mut world, &[3]);
        world.crash(crashed);
        let accepted = leave_all(&mut world, &[(crashed + 1) % 3]);
        check_delivery(&mut world, accepted);
    }
}

#[test]
fn no_leaving_voter_waits_for_an_election_timeout() {
    for (leaver, order) in (0..3).flat_map(|leaver| TOTAL.map(|order| (leaver, order))) {
        // The seed is fixed, so one of the three leavers is the leader.
        let mut world = found(1, order, 3);
        world.leave(leaver);
        world.run(SECOND / 2);
        assert!(!world.is_up(leaver) && world.has_seats(2), "{order:?}, {leaver}");
    }
}

#[test]
fn a_member_without_a_seat_or_pending_messages_leaves_at_once() {
    for order in Order::ALL {
        let mut world = found(1, order, 3);
        world.add_process();
        check_delivery(&mut world, BTreeSet::new());
        world.run(5 * SECOND);
        world.leave(3);
        assert!(!world.is_up(3), "{order:?}");
    }
}

#[test]
fn a_voter_on_the_minority_side_stalls_and_keeps_its_seat() {
    for order in TOTAL {
        let mut world = found(1, order, 5);
        world.part([true, true, false, false, false]);
        world.leave(0);
        world.run(11 * SECOND);
        assert_eq!(world.leave_status(0), Some(LeaveStatus::Stalled));
        assert!(world.has_seats(5));
    }
}

#[test]
fn a_member_that_is_cut_off_does_not_take_silence_for_an_acknowledgement() {
    for order in Order::ALL {
        let mut world = found(1, order, 3);
        world.part([true, false, false]);
        world.send(0);
        world.leave(0);
        world.run(11 * SECOND);
        assert_eq!(world.leave_status(0), Some(LeaveStatus::Stalled), "{order:?}");
    }
}

#[test]
fn the_last_voter_waits_for_a_member_behind_a_short_partition() {
    for order in TOTAL {
        let mut world = found(1, order, 3);
        world.part([true, false, false]);
        world.leave(1);
        world.leave(2);
        world.run(6 * SECOND);
        world.heal();
        world.run(10 * SECOND);
        assert_eq!(world.running(), [0]);
        check_delivery(&mut world, BTreeSet::new());
    }
}

#[test]
fn a_group_keeps_its_seats_while_a_voter_answers_no_poll() {
    for (silent, order) in (0..3).flat_map(|silent| TOTAL.map(|order| (silent, order))) {
        let mut world = found(1, order, 3);
        world.deaf_to_leaves.insert(silent);
        let leaver = (silent + 1) % 3;
        world.leave(leaver);
        world.run(11 * SECOND);
        assert_eq!(world.leave_status(leaver), Some(LeaveStatus::Stalled));
        assert!(world.has_seats(3));
        world.crash(leaver);
        world.restart(leaver);
        check_delivery(&mut world, BTreeSet::new());
        check_seats(&mut world, 3);
    }
}

#[test]
fn joiners_that_outnumber_the_voters_found_no_second_order() {
    for (seed, order) in seeds(30).flat_map(|seed| TOTAL.map(|order| (seed, order))) {
        println!("GROUP_SEED={seed} {order:?}");
        let mut world = found(seed, order, 2);
        world.add_process();
        world.run(4 * SECOND);
        let accepted = leave_all(&mut world, &[0, 1]);
        world.run(4 * SECOND);
        // The two joiners come first by name, so they would be the founders.
        restart_all(&mut world);
        check_delivery(&mut world, accepted);
    }
}
