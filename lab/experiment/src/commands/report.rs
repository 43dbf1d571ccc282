//! `kv-demo report`, and the output at the end of each experiment: the results and a page.

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use clap::Args;
use kv_terminal::exit::Outcome;
use kv_terminal::table;
use kv_terminal::terminal::tell;

use super::open;
use super::values::OutputFormat;
use crate::compare::{Comparison, FILE_NAME};
use crate::experiment;
use crate::report::{Results, original, write_file};

#[derive(Debug, Args)]
pub struct ReportArgs {
    /// Directory written by a comparison or an experiment, or one with the traces of nodes that you started with
    /// --trace, or with logs of the thesis' original program, such as logs/Node1.log
    dir: PathBuf,
    /// For nodes started by hand: time during which packets are counted [default: D seconds among 2^D nodes]
    #[arg(long, value_name = "TIME", value_parser = kv_config::millis)]
    window: Option<u32>,
    /// File for the page [default: report.html in DIR]
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    /// Open the page in a browser
    #[arg(long)]
    open: bool,
    /// Output format
    #[arg(long, default_value = "table")]
    format: OutputFormat,
}

impl ReportArgs {
    pub(super) fn run(&self) -> Outcome {
        kv_terminal::signals::clean_up_on_signal()?;
        let file = self.html.clone().unwrap_or_else(|| self.dir.join(PAGE_NAME));
        let page = Page { file, then: self.open.into() };
        // Experiments store their traces in `runs`.
        if !self.dir.join("runs").exists() {
            let comparison = self.dir.join(FILE_NAME);
            if comparison.exists() {
                return finish_comparison(
                    &Comparison::read(&comparison)?,
                    self.format,
                    Detail::Full,
                    &page,
                );
            }
            let logs = original::read_messages(&self.dir, self.window.map(Into::into))?;
            if !logs.is_empty() {
                if self.open || self.html.is_some() {
                    tell("no page is written for nodes that were started by hand".to_owned());
                }
                return print_original(&logs, self.format);
            }
        }
        let results = experiment::report_again(&self.dir)?;
        finish(&results, self.format, &self.dir, &page)
    }
}

/// Name of the page in the experiment's directory.
pub(super) const PAGE_NAME: &str = "report.html";

/// Path of the page, and the action after writing it.
pub(super) struct Page {
    pub(super) file: PathBuf,
    pub(super) then: AfterWriting,
}

impl Page {
    /// Returns whether the page goes to standard output, where the printed results would become part of it.
    fn takes_standard_output(&self) -> bool {
        kv_terminal::output_file::is_standard_output(&self.file)
    }

    /// Prints the path of the written page, and opens the page if the user asked for that.
    pub(super) fn announce(&self) {
        // Printed on standard error, since a program may read the results from standard output.
        tell(format!("the page to look at is {}", self.file.display()));
        if self.then == AfterWriting::Open
            && let Err(error) = open::open(&self.file)
        {
            // Not an error, since the page was written.
            tell(format!("kv-demo: {error}"));
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum AfterWriting {
    Open,
    Nothing,
}

impl From<bool> for AfterWriting {
    fn from(open: bool) -> Self {
        if open { Self::Open } else { Self::Nothing }
    }
}

/// Prints results, writes the page and prints its path.
pub(super) fn finish(results: &Results, format: OutputFormat, dir: &Path, page: &Page) -> Outcome {
    // Results are printed even if the page cannot be written, and the page is written even if the reader of
    // the results closes the pipe.
    let written = crate::page::write_page(dir, results, &page.file);
    if !page.takes_standard_output() {
        print_results(results, format, dir)?;
    }
    written?;
    page.announce();
    Ok(())
}

/// The amount of text around the table of a comparison.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Detail {
    /// The main verdicts, which fit on one screen.
    Brief,
    /// The legend and every pair of rows.
    Full,
}

/// Prints a comparison and writes its page. Each is attempted even if the other fails.
pub(super) fn finish_comparison(
    comparison: &Comparison,
    format: OutputFormat,
    detail: Detail,
    page: &Page,
) -> Outcome {
    let written = write_file(&page.file, &crate::page::comparison::render(comparison));
    let text = match format {
        OutputFormat::Json => serde_json::to_string(comparison)? + "\n",
        OutputFormat::Table if detail == Detail::Brief => comparison.to_brief_text(table::width()),
        OutputFormat::Table => comparison.to_text(table::width()),
    };
    if !page.takes_standard_output() {
        io::stdout().lock().write_all(text.as_bytes())?;
    }
    written?;
    page.announce();
    Ok(())
}

fn print_original(runs: &[original::MessageFigures], format: OutputFormat) -> Outcome {
    let mut out = io::stdout().lock();
    match format {
        OutputFormat::Json => writeln!(out, "{}", serde_json::to_string_pretty(runs)?)?,
        OutputFormat::Table => {
            write!(out, "{}", original::messages_to_table(runs, table::width()))?;
        }
    }
    Ok(())
}

fn print_results(results: &Results, format: OutputFormat, dir: &Path) -> Outcome {
    let mut out = io::stdout().lock();
    match format {
        OutputFormat::Json => writeln!(out, "{}", results.to_json().trim_end())?,
        OutputFormat::Table => {
            writeln!(out, "{}", results.to_table_within(table::width()).trim_end())?;
            let files =
                if results.setup.is_suite { "all figures" } else { "results, plots and traces" };
            writeln!(out, "\n{files} are in {}", dir.display())?;
        }
    }
    Ok(())
}
