//! Seeds draw the life of a whole service, which is deployed, scaled and hit by faults while it works.
//!
//! | module | contents | extend it with |
//! |---|---|---|
//! | `process` | the program, which uses broadcasts, a map, requests, an election and an ordered group | a new use of the library |
//! | `fleet` | the supervisor, which starts and stops processes and draws their names, addresses and metadata | a new setting |
//! | `steps` | the things that happen to the service | a new change or fault |
//! | `history` | the record of what each process has sent and received | |
//! | `checks` | what a user expects of that record | a new promise |
//!
//! `RUMORMILL_FIRST_SEED` and `RUMORMILL_SEED_COUNT` choose the seeds. Even seeds draw only orderly changes, and one in
//! four seeds spreads the service over a chain or a ring of sites, in which most processes follow paths. Every run
//! prints its steps, so `RUMORMILL_SEED=17` with `--nocapture` tells the story of one seed.

mod checks;
mod fleet;
mod history;
mod process;
mod steps;

use std::panic::catch_unwind;
use std::sync::atomic::{AtomicUsize, Ordering};

use rumormill_tokio::simulation::{Simulation, simulate};
use tokio::time::sleep;

use super::{MINUTE, SECOND, choose_seeds};
use fleet::{Fleet, has_sites};
use steps::{Fault, Step};

/// Number of steps in one life.
const STEPS: usize = 3;

fn read_number(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok().filter(|text| !text.is_empty())?;
    Some(text.parse().unwrap_or_else(|_| panic!("{variable} is {text:?}: set it to a number")))
}

fn draw<T: Copy>(sim: &Simulation, choices: &[T]) -> T {
    choices[sim.random(choices.len())]
}

/// Runs one life. Returns whether any process has sent a piece along its shortest-path tree.
async fn live(sim: Simulation) -> bool {
    let mut fleet = Fleet::new(&sim);
    fleet.scale_to(1).await;
    fleet.scale_to(draw(&sim, &[3, 3, 4])).await;
    fleet.wait_until_healthy().await;
    if has_sites(sim.seed()) {
        // The members need this time to find their regions.
        sleep(10 * SECOND).await;
    }
    // Recovering from a fault takes most of the time of a run, so a life has at most one.
    let fault_index = (sim.seed() % 2 == 1).then(|| sim.random(STEPS));
    for index in 0..STEPS {
        let step = if fault_index == Some(index) {
            Step::Fault(Fault::draw(&sim))
        } else {
            Step::draw_orderly(&sim)
        };
        step.run(&mut fleet).await;
        sleep(SECOND * draw(&sim, &[0, 1, 6])).await;
    }
    fleet.restore_quorum().await;
    fleet.history.lock().is_over = true;
    checks::expect_within(MINUTE, || checks::check_maps(&fleet)).await;
    checks::expect_within(MINUTE, || checks::check_deliveries(&fleet.history.lock())).await;
    checks::check_order(&fleet.history.lock());
    checks::check_reported_misses(&fleet.history.lock());
    checks::check_complaints(&fleet.history.lock());
    fleet.history.lock().processes.iter().any(|process| process.pieces_on_paths > 0)
}

#[test]
fn a_service_loses_nothing_and_never_hangs_while_its_members_come_and_go() {
    let first = read_number("RUMORMILL_FIRST_SEED").unwrap_or(0);
    let count = read_number("RUMORMILL_SEED_COUNT").unwrap_or_else(|| choose_seeds(12, 100).end);
    let seeds = read_number("RUMORMILL_SEED").map_or(first..first + count, |seed| seed..seed + 1);
    let (with_sites, with_paths) =
        (seeds.clone().filter(|&it| has_sites(it)).count(), AtomicUsize::new(0));
    let run = |seed| {
        simulate([seed], async |sim| {
            with_paths.fetch_add(live(sim).await.into(), Ordering::Relaxed);
            Ok(())
        });
    };
    // A long search is more useful if it goes on after the first failure.
    let failed: Vec<_> = seeds.filter(|&seed| catch_unwind(|| run(seed)).is_err()).collect();
    assert!(failed.is_empty(), "{} seeds have failed: {failed:?}", failed.len());
    let with_paths = with_paths.into_inner();
    println!("paths formed in {with_paths} of {with_sites} lives with sites");
    assert!(with_paths >= with_sites / 2, "paths formed in too few lives");
}
