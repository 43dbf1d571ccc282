//! What the core does as seen from outside, in one program, which is built much sooner than one for each
//! file. Tests that watch the heap need it for themselves: each of those is a program of its own.

#![allow(clippy::unwrap_used, clippy::cast_possible_truncation, reason = "this is test code")]

mod asks;
mod attacks;
mod behaviours;
mod captured;
mod coordinates;
mod corpora;
mod differences;
mod direct;
mod encryption;
mod gossip;
mod graves;
mod healing;
mod hostile;
mod join;
mod laws;
mod leave;
mod lifeguard;
mod moves;
mod names;
mod ops;
mod orders;
mod overdue;
mod overlay;
mod params;
mod paths;
mod probe;
mod relays;
mod requests;
mod restarts;
mod rumors;
mod serf;
mod small_datagrams;
mod speakers;
mod statements;
mod steady;
mod streams;
mod util;
mod watch;
mod wire_framing;
mod wire_properties;
mod wire_vectors;

/// Whether all is to be tried, with `RUMORMILL_WHOLE=1`, and not only a part that shows most faults.
fn is_whole() -> bool {
    std::env::var_os("RUMORMILL_WHOLE").is_some_and(|value| value != "0")
}
