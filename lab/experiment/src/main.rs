//! The program `kv-lab`, which has only the experiments of `kv-demo`, and therefore builds much faster.

use std::ffi::OsString;
use std::process::ExitCode;
use std::{env, io};

use clap::{CommandFactory as _, FromArgMatches as _, Parser};
use kv_config::paths;
use kv_lab::commands::{LabCommand, exit_code};
use kv_terminal::exit::is_output_closed;
use kv_terminal::terminal::{escape, tell};

/// Experiments that measure gossip, with real processes or in virtual time.
#[derive(Debug, Parser)]
#[command(version, max_term_width = 100)]
#[command(
    after_help = "Start with `kv-lab compare`. The program kv-demo has the same commands, and examples use that name."
)]
struct Cli {
    #[command(subcommand)]
    command: LabCommand,
}

fn parse(arguments: impl Iterator<Item = impl Into<OsString> + Clone>) -> Result<Cli, clap::Error> {
    Cli::from_arg_matches(&paths::expand_arguments(Cli::command()).try_get_matches_from(arguments)?)
}

fn main() -> ExitCode {
    let Cli { command } = parse(env::args_os()).unwrap_or_else(|error| {
        // The message may quote arguments, which may contain control characters.
        let escaped = env::args_os().map(|word| escape(&word.to_string_lossy()).into_owned());
        parse(escaped).err().unwrap_or(error).exit()
    });
    if matches!(command, LabCommand::Child(_)) {
        let log = tracing_subscriber::fmt().with_writer(io::stderr);
        log.with_max_level(tracing::Level::WARN).init();
    }
    match command.run() {
        Err(error) if !is_output_closed(error.as_ref()) => {
            tell(format!("kv-lab: {error}"));
            exit_code(error.as_ref()).unwrap_or(ExitCode::FAILURE)
        }
        _ => ExitCode::SUCCESS,
    }
}
