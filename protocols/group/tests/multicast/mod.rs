//! Members of a group on a bad network, in virtual time: what they deliver is checked at every step.

mod application;
mod faults;
mod scaling;
mod world;

use core::time::Duration;

use rumormill_group::multicast::Order;
use rumormill_group::multicast::total::Way;

use self::faults::FaultSchedule;
use self::world::World;
use crate::seeds;

fn orders() -> [Order; 5] {
    let total = [Way::Sequencer, Way::Stamps].map(Order::Total);
    [Order::None, Order::Fifo, Order::Causal, total[0], total[1]]
}

#[test]
fn what_one_living_member_delivers_all_do_in_order() {
    for seed in seeds(20) {
        for order in orders() {
            println!("GROUP_SEED={seed} {order:?}");
            FaultSchedule::drawn(seed, order).run();
        }
    }
}

#[test]
fn members_leave_during_partitions_and_between_crashes() {
    for seed in seeds(6) {
        for order in orders() {
            println!("GROUP_SEED={seed} {order:?}");
            FaultSchedule::drawn(seed, order).run_with_leaves();
        }
    }
}

/// There, the hold-back queue of the sender kept its own messages for ever.
#[test]
fn own_messages_are_delivered_too() {
    for order in orders() {
        let mut world = World::new(1, order, 3);
        world.send(0);
        // Only an order of all has to be agreed on first.
        if !matches!(order, Order::Total(_)) {
            assert_eq!(world.known(0), [1, 0, 0]);
        }
        world.run(Duration::from_secs(1));
        for member in 0..3 {
            assert_eq!(world.known(member), [1, 0, 0]);
        }
    }
}

/// There, tables of what had been sent and heard only grew, and a dead peer was sent to for ever.
#[test]
fn nothing_is_kept_and_nobody_speaks_when_all_have_everything() {
    for order in orders() {
        let mut world = World::new(2, order, 4);
        for round in 0..100 {
            world.send(round % 4);
            world.run(Duration::from_millis(3));
        }
        world.crash(3);
        world.run(Duration::from_secs(60));
        for member in 0..3 {
            assert_eq!(world.bytes_kept(member), 0, "{order:?}");
            assert_eq!(world.known(member), [25; 4]);
        }
        let before = world.sent();
        world.run(Duration::from_secs(60));
        // Who leads an order of all must say so.
        if !matches!(order, Order::Total(_)) {
            assert_eq!(world.sent(), before, "{order:?}");
        }
    }
}

/// There, who had not heard it by then never did.
#[test]
fn a_sender_that_dies_half_way_has_told_all_or_nobody() {
    for order in orders() {
        let mut world = World::new(3, order, 4);
        // Only one other member hears it.
        world.part([0, 1, 0, 1].map(|side| side == 1));
        world.send(1);
        world.run(Duration::from_millis(60));
        assert_eq!(world.known(0)[1], 0);
        world.crash(1);
        world.heal();
        world.run(Duration::from_secs(10));
        for member in [0, 2, 3] {
            assert_eq!(world.known(member), [0, 1, 0, 0], "{order:?}");
        }
    }
}

#[test]
fn who_has_gone_is_not_waited_for() {
    for order in orders() {
        let mut world = World::new(5, order, 4);
        world.part([false, false, false, true]);
        world.send(0);
        world.crash(3);
        world.run(Duration::from_secs(5));
        assert!(world.is_settled(0), "{order:?}");
        assert_eq!(world.known(1), [1, 0, 0, 0]);
    }
}

#[test]
fn who_comes_late_gets_the_state_of_another() {
    for order in orders() {
        let mut world = World::new(4, order, 3);
        world.crash(2);
        (0..50).for_each(|_| {
            world.send(0);
            world.run(Duration::from_millis(5));
        });
        world.run(Duration::from_secs(60));
        assert_eq!(world.bytes_kept(0), 0);
        world.restart(2);
        world.run(Duration::from_secs(10));
        assert_eq!(world.known(2), [50, 0, 0], "{order:?}");
        assert!(world.states(2) > 0);
    }
}
