//! `kv-demo doctor`: lists the present faults of a node or of a cell's server, each with its fix.
//!
//! The diagnosis uses only the HTTP API. If nothing answers, `doctor` checks whether a node's ports are free. A finding
//! must describe the present: a counter only says that something has happened since the start, and is no reason for one.
//!
//! | module | job |
//! |---|---|
//! | `report` | requests the data on which all findings rest |
//! | `servers` | parses a cell's list of servers |
//! | `host` | findings about the machine: disk, files, clock and ports |
//! | `gossip` | findings about members, seeds and firewalls |
//! | `cell` | findings about a cell: leader, quorum and sick servers |

mod cell;
mod gossip;
mod host;
mod report;
mod servers;

use std::io::{self, Write};

use kv_config::membership::problems::{Problem, Problems};
use kv_config::terminal::{escape, escape_json};
use serde_json::{Value, json};

use self::report::Report;
use crate::client::{NodeClient, RequestError};
use crate::members::MembersFormat;

/// Maximum number of members named in a finding.
const NAMED_MAX: usize = 5;

/// A fault and its fix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// Description of the fault.
    pub what: String,
    /// Advice on how to fix the fault.
    pub fix: String,
}

impl Finding {
    fn new(what: impl Into<String>, fix: impl Into<String>) -> Self {
        Self { what: what.into(), fix: fix.into() }
    }
}

impl From<Problem> for Finding {
    fn from(problem: Problem) -> Self {
        Self::new(problem.what, problem.fix)
    }
}

/// Examines a node or a cell's server, and prints the findings. Returns the number of findings.
///
/// # Errors
///
/// [`RequestError`].
pub fn run(client: &NodeClient, out: &mut impl Write) -> Result<usize, RequestError> {
    run_with_format(client, MembersFormat::Table, out)
}

/// Like [`run`], with a choice between text and JSON.
///
/// # Errors
///
/// [`RequestError`].
pub fn run_with_format(
    client: &NodeClient,
    format: MembersFormat,
    out: &mut dyn Write,
) -> Result<usize, RequestError> {
    let (report, findings) = match Report::collect(client) {
        Ok(report) => {
            let findings = diagnose(&report);
            (Some(report), findings)
        }
        Err(error @ RequestError::Unreachable { .. }) => {
            (None, vec![Finding::new(error.to_string(), host::check_ports())])
        }
        Err(error) => return Err(error),
    };
    match format {
        MembersFormat::Table => print_text(report.as_ref(), &findings, out)?,
        MembersFormat::Json => {
            let text = format!("{:#}", to_json(report.as_ref(), &findings));
            writeln!(out, "{}", escape_json(&text))?;
        }
    }
    Ok(findings.len())
}

fn diagnose(report: &Report) -> Vec<Finding> {
    let mut found = host::findings(report);
    let Problems { cell, election, .. } = Problems::of(&report.view);
    found.extend(election.map(Finding::from));
    // Gossip and Raft both know of a sick disk.
    for finding in cell::findings(report, cell).into_iter().chain(gossip::findings(report)) {
        if !found.contains(&finding) {
            found.push(finding);
        }
    }
    // Most faults also keep the server from being ready, and their findings say more.
    if found.is_empty()
        && let Some(why) = &report.unready
    {
        found.push(Finding::new(why, "wait a moment, then ask again"));
    }
    found
}

fn print_text(
    report: Option<&Report>,
    findings: &[Finding],
    out: &mut dyn Write,
) -> io::Result<()> {
    if let Some(report) = report {
        if report.has_members() {
            writeln!(out, "{}: {} live", escape(&report.view.node), report.view.live)?;
        }
        if let Some(cell) = &report.cell {
            writeln!(out, "cell: {}", escape(&cell.summary()))?;
        }
        for note in &report.notes {
            writeln!(out, "note: {}", escape(note))?;
        }
        if findings.is_empty() && report.notes.is_empty() {
            writeln!(out, "no problem found, as far as this {} can tell", report.kind())?;
        } else if findings.is_empty() {
            writeln!(out, "this {} itself works, but read the notes above", report.kind())?;
        }
    }
    for Finding { what, fix } in findings {
        writeln!(out, "\n- {}\n  {}", escape(what), escape(fix))?;
    }
    Ok(())
}

fn to_json(report: Option<&Report>, findings: &[Finding]) -> Value {
    let view = report.filter(|report| report.has_members()).map(|report| &report.view);
    let is_healthy = findings.is_empty();
    let findings = findings.iter().map(|Finding { what, fix }| json!({ "what": what, "fix": fix }));
    json!({
        "healthy": is_healthy,
        "kind": report.map(Report::kind),
        "name": view.map(|view| &view.node),
        "live": view.map(|view| view.live),
        "cell": report.and_then(|report| report.cell.as_ref()).map(servers::CellReport::to_json),
        "findings": findings.collect::<Value>(),
        "notes": report.map_or(&[][..], |report| &report.notes),
    })
}

/// Joins names into a list for a sentence, and shortens a long list.
fn enumerate(names: &[&str]) -> String {
    let mut shown: Vec<String> = names.iter().take(NAMED_MAX).map(ToString::to_string).collect();
    if names.len() > NAMED_MAX {
        shown.push(format!("{} more", names.len() - NAMED_MAX));
    }
    match shown.split_last() {
        Some((last, [])) => last.clone(),
        Some((last, others)) => format!("{} and {last}", others.join(", ")),
        None => String::new(),
    }
}

#[cfg(test)]
mod tests;
