//! The same messages through several gossip protocols, over the same delays and bandwidths, in virtual time:
//!
//! | | what runs |
//! |---|---|
//! | Rumormill | whole nodes in the [simulator](rumormill_sim), one row for each of [`our_side::configs`] |
//! | iroh-gossip | its state machines, with connections as [`iroh_side`] assumes them |
//!
//! Nodes, delays, [`links`], origins, payloads and times of sending are those of one [`Plan`]. Each side starts
//! cold: it knows all members, and finds its links and measures its round trips by itself. [`run`] drives them, [`tally`] has
//! what each column of the table counts.
//!
//! To tune a mode: `cargo run --release -- --only matching`.

mod iroh_side;
mod links;
mod matrix_file;
mod our_side;
mod plan;
mod plot;
mod regions_file;
mod run;
mod table;
mod tally;
#[cfg(test)]
mod tests;

use std::process::ExitCode;

use clap::Parser;

use plan::Plan;
use run::{Progress, Side};
use tally::{Row, Tally};

#[derive(Debug, Parser)]
#[command(about = "The same messages through several gossip protocols, in virtual time")]
struct Args {
    #[command(flatten)]
    plan: Plan,
    /// Set the rate so that payloads amount to this share of the mean uplink; several loads give a row each
    ///
    /// Every node must receive every payload, so all uplinks together carry a load of about 1 at most.
    #[arg(long, value_name = "SHARE,…", value_delimiter = ',', requires = "uplink", conflicts_with = "rate",
          value_parser = |text: &str| plan::number_within(text, 0.0001..=100.0))]
    load: Vec<f64>,
    /// Count the messages of this many seconds
    #[arg(long, value_name = "T", conflicts_with = "messages",
          value_parser = |text: &str| plan::number_within(text, 0.001..=86_400.0))]
    seconds: Option<f64>,
    /// Run these rows only, by their names in the table
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    only: Vec<String>,
    /// How to print what came of it
    #[arg(long, value_enum, default_value_t = table::Format::Text)]
    format: table::Format,
}

impl Args {
    /// Runs each wanted protocol at each load. Returns the plan of the first load, and the rows.
    fn compare(&self) -> Result<(Plan, Vec<Row>), String> {
        if self.format == table::Format::Svg && self.load.iter().all(|&load| load == self.load[0]) {
            return Err("a plot needs different loads, such as --load 0.1,0.3,0.5".to_owned());
        }
        let mut names: Vec<_> = our_side::configs().into_iter().map(|(name, _)| name).collect();
        names.push(iroh_side::NAME);
        if let Some(unknown) = self.only.iter().find(|name| !names.contains(&name.as_str())) {
            return Err(format!(
                "no row has the name `{unknown}`: choose from {}",
                names.join(", ")
            ));
        }
        names.retain(|name| self.only.is_empty() || self.only.iter().any(|wanted| wanted == name));

        let plans: Result<Vec<Plan>, String> = if self.load.is_empty() {
            self.plan.resolve(None, self.seconds).map(|plan| vec![plan])
        } else {
            self.load.iter().map(|&load| self.plan.resolve(Some(load), self.seconds)).collect()
        };
        let (mut plans, mut rows) = (plans?, Vec::new());
        for name in names {
            for plan in &plans {
                rows.push(measure(name, plan).map_err(|error| format!("{name}: {error}"))?);
            }
        }
        Ok((plans.swap_remove(0), rows))
    }
}

/// Starts the nodes of one protocol, and sends the messages of a plan through them.
fn measure(name: &'static str, plan: &Plan) -> Result<Row, String> {
    let (tally, mut progress) = (Tally::shared(plan), Progress::new(name));
    let mut side: Box<dyn Side> = match our_side::configs().into_iter().find(|row| row.0 == name) {
        Some((_, config)) => Box::new(our_side::OurSide::start(plan, config, &tally)),
        None => Box::new(iroh_side::IrohSide::start(plan, &tally, &mut progress)),
    };
    run::run(plan, side.as_mut(), &tally, &mut progress)
}

fn main() -> ExitCode {
    let args = Args::parse();
    match args.compare() {
        Ok((plan, rows)) => {
            table::print(&plan, &rows, args.format);
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::from(2)
        }
    }
}
