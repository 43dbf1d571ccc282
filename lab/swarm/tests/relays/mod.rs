//! The relay route, which carries the broadcasts of members that find their links themselves.
//!
//! | file | contents |
//! |---|---|
//! | `bursts` | short broadcasts that share pieces, and long pieces on fast paths |
//! | `capacity` | narrow uplinks, overload, and members that are slower than the rest |
//! | `contract` | writers that must wait, members that are left behind, and exact counts of losses |
//! | `faults` | cut links, crashes, partitions, and members that join or leave |
//! | `jitter` | jitter together with loss, where a relay easily takes a healthy member for a slow one |
//! | `joining` | replays beside new broadcasts, and members that take over an address |
//! | `lines` | sites that share one narrow line |
//! | `paths` | shortest-path trees on chains and rings: their gain, and their behaviour under faults |
//! | `payloads` | large payloads, their limits, and the order of delivery |
//! | `regions` | direct paths between distant members, also after crashes, losses and partitions |
//!
//! Forged messages of the route are tested in `core/tests/relays.rs`.

mod bursts;
mod capacity;
mod contract;
mod faults;
mod jitter;
mod joining;
mod lines;
mod paths;
mod payloads;
mod regions;

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use rumormill::Config;
use rumormill_sim::{Latency, Network};

use crate::trees::cast::{Cast, MS, SECOND};

/// Returns members on a local network that know each other.
fn local(seed: u64, size: usize, change: impl Fn(usize, &mut Config)) -> Cast {
    let network = Network { latency: Latency::Uniform(MS / 4), ..Network::default() };
    Cast::within(seed, network, vec![BTreeSet::new(); size], |index, config| {
        *config = Config { heal_interval: Some(2 * SECOND), ..Config::quick() };
        change(index, config);
    })
}

/// Returns the time until the last running member was told a broadcast.
fn time_to_all(cast: &Cast, number: usize) -> Duration {
    let last = cast.running().map(|index| cast.receipt(number, index).unwrap().at).max().unwrap();
    last.saturating_since(cast.said[number].at)
}

/// Asserts that all members get these broadcasts within `limit`, once and unchanged, and report nothing as missed.
#[track_caller]
fn assert_delivered(cast: &mut Cast, limit: Duration, numbers: Range<usize>) {
    cast.assert_repaired_within(limit, numbers.clone());
    let log = cast.world.watch();
    for number in numbers {
        let is_unchanged = log.payloads[&number].iter().eq([&cast.said[number].payload]);
        assert!(is_unchanged, "broadcast {number} has changed on the way");
    }
    assert!(log.missed.is_empty(), "{:?}", log.missed);
    cast.assert_sound();
}
