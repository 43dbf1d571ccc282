//! Runs the real logic of nodes in virtual time, through operators' stories that seeds draw.
//!
//! The contract has three parts. Once the faults have ended, a cluster recovers within two minutes with nobody's help,
//! except that the operator forgets a node or a seed which is gone for good, if all stores are new and one asks for that.
//! Whatever a node reports is true: that it is ready, that a key is missing from its new store, that it waits for somebody,
//! or that its leave has lost data. And clusters stay apart and leave each other in peace, although they share their
//! names, their key and a pool of addresses.
//!
//! | module | job |
//! |---|---|
//! | `disk` | a disk in memory, which loses unsynced changes in a crash |
//! | `writer` | the syncs of that disk, and the reports of its faults |
//! | `process` | a node as a process of the simulator |
//! | `cluster` | the story's own records about one cluster |
//! | `fleet` | the starts of machines, and the network that all clusters share |
//! | `keys` | the clients' writes and deletes, and the places that have them |
//! | `faults` | the beginnings and ends of faults |
//! | `stops` | the kills and the requests to leave |
//! | `checks` | the passing of time, under the checks of the contract |
//! | `start_checks` | the checks of readiness |
//! | `gate_checks` | the checks that a new store denies no key |
//! | `leave_checks` | the checks of a leave and its report |
//! | `wiretap` | the record of who has contacted whom |
//! | `separation` | the checks that clusters stay apart |
//! | `exemptions` | the contacts between clusters that the manual admits |
//! | `neighbors` | the second cluster, the clones and the strangers that a seed draws |
//! | `story` | the faults and the operator's steps that a seed draws |
//! | `drills` | short stories that lead straight to rare situations |
//! | `coverage` | the number of seeds that reach each rule, which `--nocapture` shows |

mod checks;
mod cluster;
mod coverage;
pub(super) mod disk;
mod drills;
mod exemptions;
mod faults;
mod fleet;
mod gate_checks;
mod keys;
mod leave_checks;
mod neighbors;
mod process;
mod separation;
mod start_checks;
mod stops;
mod story;
mod wiretap;
mod writer;

use std::collections::BTreeSet;

fn variable(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().expect(name))
}

#[test]
fn every_cluster_recovers_and_reports_the_truth() {
    let first = variable("RUMORMILL_FIRST_SEED").unwrap_or(0);
    let is_whole = std::env::var("RUMORMILL_WHOLE").is_ok_and(|it| it == "1");
    let count = variable("RUMORMILL_SEED_COUNT").unwrap_or(if is_whole { 400 } else { 12 });
    let mut failed = Vec::new();
    let mut coverage = coverage::Coverage::default();
    for seed in first..first + count {
        let mut reached = BTreeSet::new();
        if let Err(story) = story::run(seed, &mut reached) {
            println!("seed {seed}:\n{story}\n");
            failed.push(seed);
        }
        coverage.add_seed(reached);
    }
    coverage.print(count);
    assert!(
        failed.is_empty(),
        "repeat each of {failed:?} with RUMORMILL_FIRST_SEED=N RUMORMILL_SEED_COUNT=1"
    );
}

#[test]
fn a_seed_replays_exactly() {
    for seed in 0..2 {
        let run = || story::run(seed, &mut BTreeSet::new());
        assert_eq!(run(), run());
    }
}

/// In this seed, the only peer of a leaving node restarts without seeds, before any probe has failed.
#[test]
fn a_peer_that_has_restarted_unnoticed_becomes_the_heir() {
    assert_eq!(story::run(6_620_024, &mut BTreeSet::new()).err(), None);
}

/// In this seed, the only node with the keys answers the join of a new node that still lists it as dead.
#[test]
fn a_seed_that_returns_from_the_dead_is_loaded() {
    assert_eq!(story::run(6_630_296, &mut BTreeSet::new()).err(), None);
}
