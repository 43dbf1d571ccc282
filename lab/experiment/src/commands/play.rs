//! `kv-demo play`: the interactive simulation.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::path::PathBuf;

use clap::Args;
use kv_terminal::exit::Outcome;
use kv_terminal::terminal::tell;

use super::open;
use crate::page;
use crate::report;

#[derive(Debug, Args)]
pub struct PlayArgs {
    /// Write the page to this file instead of opening it
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

impl PlayArgs {
    pub(super) fn run(&self) -> Outcome {
        kv_terminal::signals::clean_up_on_signal()?;
        if let Some(file) = &self.out {
            report::write_file(file, page::PLAY)?;
            tell(format!("the page is {}", file.display()));
            return Ok(());
        }
        // A new file for each start: another user of this machine may have created one with a predictable
        // name.
        let file = std::env::temp_dir().join(format!("rumormill-play-{}.html", std::process::id()));
        let _ = std::fs::remove_file(&file);
        OpenOptions::new()
            .write(true)
            .create_new(true)
            .open(&file)?
            .write_all(page::PLAY.as_bytes())?;
        tell(format!("the page is {}", file.display()));
        Ok(open::open(&file)?)
    }
}
