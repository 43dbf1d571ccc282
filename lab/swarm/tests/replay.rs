//! The same seed gives the same run, in every build and on every platform.

use std::io::Write;
use std::sync::{Arc, Mutex};

use kv_swarm::scenario::{Outcome, Scenario};
use rumormill_sim::Tracer;

/// Hashes of scenarios as they were when this was written, on x86-64. A change of the protocol, of
/// what a seed draws or of a random stream changes them, and is then named in the message of the
/// commit that replaces them; anything else that does is a bug.
const PINNED: [(u64, &str); 3] = [
    (1, "9e2a69d66c50b2861b0b3057854abfa5"),
    (12, "6b71a3cedac4711a2cb9be6eb7f5b607"),
    (16, "e122192c9737a34f850a58c8898cfb0e"),
];

#[test]
fn pinned_seeds_have_the_same_hash_in_every_build() {
    for (seed, hash) in PINNED {
        assert_eq!(outcome(seed).hash.to_string(), hash, "seed {seed}");
    }
}

#[test]
fn a_seed_replays_and_another_seed_is_another_run() {
    let first = outcome(12);
    assert_eq!(outcome(12), first);
    assert_ne!(outcome(16).hash, first.hash);
}

#[test]
fn the_lines_of_a_trace_are_the_same_each_time_and_do_not_change_the_run() {
    let traced = || {
        let lines = Lines::default();
        let (result, mut tracer) = Scenario::draw(12).run(Tracer::with_lines(lines.clone()));
        tracer.flush().unwrap();
        (result.unwrap(), lines.text())
    };
    let (outcome_traced, lines) = traced();
    assert_eq!(outcome_traced, outcome(12));
    assert!(lines.lines().count() > 1_000);
    assert!(lines.lines().all(|line| line.split_whitespace().count() == 6));
    assert_eq!(traced().1, lines);
}

#[test]
fn drawn_configurations_differ_and_are_printed_whole() {
    let texts: Vec<String> = (0..50).map(|seed| Scenario::draw(seed).to_string()).collect();
    for (index, text) in texts.iter().enumerate() {
        assert_eq!(text.lines().count(), 24, "{text}");
        assert!(!texts[index + 1..].contains(text));
    }
}

fn outcome(seed: u64) -> Outcome {
    let (result, _) = Scenario::draw(seed).run(Tracer::default());
    result.unwrap_or_else(|violation| panic!("sim run --seed {seed}: {violation}"))
}

/// A writer that others can read.
#[derive(Clone, Debug, Default)]
struct Lines(Arc<Mutex<Vec<u8>>>);

impl Lines {
    fn text(&self) -> String {
        String::from_utf8(self.0.lock().unwrap().clone()).unwrap()
    }
}

impl Write for Lines {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().unwrap().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}
