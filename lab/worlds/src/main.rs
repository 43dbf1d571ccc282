//! The same messages through several gossip protocols, over the same delays, in virtual time:
//!
//! | | what runs |
//! |---|---|
//! | Rumormill | whole nodes in the [simulator](rumormill_sim), one row for each of [`our_side::configs`] |
//! | iroh-gossip | its state machines, with connections as [`iroh_side`] assumes them |
//!
//! Nodes, delays, origins, payloads and times of sending are those of one [`Plan`]. Each side starts
//! cold: it knows all members, and finds its links and measures its round trips by itself. [`run`] drives them, [`tally`] has
//! what each column of the table counts.
//!
//! To tune a mode: `cargo run --release -- --only matching`.

mod iroh_side;
mod our_side;
mod plan;
mod regions_file;
mod run;
mod table;
mod tally;

use std::process::ExitCode;

use clap::Parser;

use plan::Plan;
use run::Progress;
use tally::Tally;

#[derive(Debug, Parser)]
#[command(about = "The same messages through several gossip protocols, in virtual time")]
struct Args {
    #[command(flatten)]
    plan: Plan,
    /// Run these rows only, by their names in the table
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    only: Vec<String>,
    /// How to print what came of it
    #[arg(long, value_enum, default_value_t = table::Format::Text)]
    format: table::Format,
}

fn main() -> ExitCode {
    let Args { plan, only, format } = Args::parse();
    let is_wanted = |name: &str| only.is_empty() || only.iter().any(|wanted| wanted == name);
    let mut rows = Vec::new();
    for (name, config) in our_side::configs() {
        if is_wanted(name) {
            let mut progress = Progress::new(name);
            let tally = Tally::shared(&plan);
            let mut nodes = our_side::OurSide::start(&plan, config, &tally);
            rows.push(run::run(&plan, &mut nodes, &tally, &mut progress));
        }
    }
    if is_wanted(iroh_side::NAME) {
        let mut progress = Progress::new(iroh_side::NAME);
        let tally = Tally::shared(&plan);
        let mut nodes = iroh_side::IrohSide::start(&plan, &tally, &mut progress);
        rows.push(run::run(&plan, &mut nodes, &tally, &mut progress));
    }
    if rows.is_empty() {
        eprintln!("error: no row has such a name");
        return ExitCode::from(2);
    }
    table::print(&plan, &rows, format);
    ExitCode::SUCCESS
}
