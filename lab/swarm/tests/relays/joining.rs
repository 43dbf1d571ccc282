//! A member that joins harms nobody: its replays come last, and it inherits nothing from its address.

use std::ops::Range;
use std::time::Duration;

use rumormill::{Config, Params};
use rumormill_sim::{Bandwidth, Silent, Spawn};

use super::{assert_delivered, local, time_to_all};
use crate::trees::cast::{CHANNEL, Cast, MS, SECOND, addr, id, seeds};

/// Links of 2 Mbit/s.
const LINK: Option<Bandwidth> =
    Some(Bandwidth { bytes_per_second: 250_000, queue_bytes_max: 25_000 });

/// Has member 0 write at a fifth of a link's capacity. The writer must never have to wait.
fn write(cast: &mut Cast, duration: Duration) -> Range<usize> {
    let first = cast.said.len();
    for _ in 0..duration.as_millis() / 100 {
        assert!(!cast.node(0).is_backlogged());
        cast.say_long(0, CHANNEL, 5_000);
        cast.run(100 * MS);
    }
    first..cast.said.len()
}

/// Starts two members beside two that have 15 s of broadcasts to replay. Returns how many of those the last member gets.
fn scale_out(seed: u64, fetch_replays: bool) -> usize {
    let mut cast = local(seed, 4, |_, _| ());
    (2..4).for_each(|index| cast.crash(index));
    assert!(cast.meet(60 * SECOND));
    for index in 0..4 {
        cast.world.set_bandwidth(id(index), LINK);
        cast.world.set_downlink(id(index), LINK);
    }
    let past = write(&mut cast, 15 * SECOND);
    let params = Params::try_from(Config { fetch_replays, ..Config::quick() }).unwrap();
    (2..4).for_each(|index| cast.restart_as(index, params.clone()));
    let present = write(&mut cast, 10 * SECOND);
    cast.run(40 * SECOND);
    assert_delivered(&mut cast, Duration::ZERO, present.clone());
    // This includes the first broadcast after the join, which the origin sent before it listed the new members.
    let slowest = present.map(|number| time_to_all(&cast, number)).max().unwrap();
    assert!(slowest < 2 * SECOND, "seed {seed}: {slowest:?}");
    past.filter(|&number| cast.receipt(number, 3).is_some()).count()
}

#[test]
fn replays_arrive_without_delaying_new_broadcasts() {
    seeds().for_each(|seed| assert_eq!(scale_out(seed, true), 150));
}

#[test]
fn a_member_that_wants_no_replays_gets_only_the_broadcasts_around_its_join() {
    for seed in seeds() {
        let replays = scale_out(seed, false);
        assert!(replays <= 5, "seed {seed}: {replays}");
    }
}

#[test]
fn a_new_name_at_an_old_address_neither_relays_to_itself_nor_inherits_losses() {
    let mut cast = local(0, 4, |_, _| ());
    cast.talk(&[0], 40 * SECOND, 500 * MS);
    cast.crash(3);
    cast.talk(&[0], SECOND, 100 * MS);
    cast.world.renumber(id(3), addr(9));
    let heir =
        cast.world.spawn(Spawn { addr: addr(3), ..Spawn::numbered(4, Params::quick()) }, Silent);
    cast.world.call(heir, |ctl, _| ctl.call(|node, now| node.join(now, &[addr(0)])));
    cast.run(500 * MS);
    let number = cast.say_long(0, CHANNEL, 200_000);
    cast.run(40 * SECOND);
    assert!(cast.world.watch().has(heir, number));
    let senders = &cast.world.watch().senders[&addr(3)];
    assert!(!senders.contains(&heir));
    // The payload has about 170 pieces, which the others also send to the predecessor.
    let stats = cast.world.node(heir).unwrap().stats();
    assert!(stats.pieces_received < 600 && stats.rumors_missed == 0, "{stats:?}");
}
