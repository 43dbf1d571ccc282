//! Runs one drawn program in virtual time, and prints what that program has seen. `regressions.py` builds this source against two
//! commits, so the source may use only the public API that both commits have.
//!
//! | file | job |
//! |---|---|
//! | `plan` | draws the hosts, the activities and the events |
//! | `story` | starts the cluster, and lets the events happen |
//! | `member` | is the program that each member runs |
//! | `journal` | records what was sent and received, and computes the figures |

mod journal;
mod member;
mod plan;
mod story;

use std::process::ExitCode;
use std::sync::Arc;

use plan::Plan;
use rumormill_tokio::simulation::simulate;

fn main() -> ExitCode {
    let seeds: Result<Vec<u64>, _> = std::env::args().skip(1).map(|word| word.parse()).collect();
    match seeds.as_deref() {
        Ok(&[plan]) => print!("{}", Plan::draw(plan)),
        Ok(&[plan, network]) => simulate([network], async |sim| {
            for (name, value) in story::run(sim, Arc::new(Plan::draw(plan))).await {
                println!("{name}\t{value}");
            }
            Ok(())
        }),
        _ => {
            eprintln!(
                "Give the seed of a plan to describe it. Add a seed for the network to run it."
            );
            return ExitCode::from(2);
        }
    }
    ExitCode::SUCCESS
}
