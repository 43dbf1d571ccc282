//! Runs the real logic of nodes in virtual time, through operators' stories that seeds draw.
//!
//! The contract has two parts. Once the faults have ended, the cluster recovers within two minutes with nobody's help. And
//! whatever a node reports is true: that it is ready, that it waits for somebody, or that its leave has lost data.
//!
//! | module | job |
//! |---|---|
//! | `disk` | a disk in memory, which loses unsynced changes in a crash |
//! | `process` | a node as a process of the simulator |
//! | `fleet` | the machines, their configuration and their network |
//! | `checks` | the passing of time, under the checks of the contract |
//! | `story` | the faults and the operator's steps that a seed draws |

mod checks;
mod disk;
mod fleet;
mod process;
mod story;

fn variable(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().expect(name))
}

#[test]
fn every_cluster_recovers_and_reports_the_truth() {
    let first = variable("RUMORMILL_FIRST_SEED").unwrap_or(0);
    let is_whole = std::env::var("RUMORMILL_WHOLE").is_ok_and(|it| it == "1");
    let count = variable("RUMORMILL_SEED_COUNT").unwrap_or(if is_whole { 1_000 } else { 40 });
    let mut failed = Vec::new();
    for seed in first..first + count {
        if let Err(story) = story::run(seed) {
            println!("seed {seed}:\n{story}\n");
            failed.push(seed);
        }
    }
    assert!(
        failed.is_empty(),
        "repeat each of {failed:?} with RUMORMILL_FIRST_SEED=N RUMORMILL_SEED_COUNT=1"
    );
}

#[test]
fn a_seed_replays_exactly() {
    for seed in 0..3 {
        assert_eq!(story::run(seed), story::run(seed));
    }
}
