//! `kv-demo doctor`: lists the present faults of a node or of a cell's server, each with its fix.
//!
//! The command collects the evidence through the HTTP API, and prints the [judgement](kv_status::diagnosis) that the status
//! page shows too. If nothing answers, `doctor` checks whether a node's ports are free.

mod report;

use std::io::{self, Write};
use std::net::{Ipv4Addr, TcpListener, UdpSocket};

use kv_config::SEED_PORT;
use kv_status::diagnosis::{CellReport, diagnose};
use kv_terminal::terminal::{escape, escape_json};
use serde_json::{Value, json};

use self::report::Report;
use crate::client::{NodeClient, RequestError};
use crate::members::{MembersFormat, format_duration};

/// A fault and its fix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// Description of the fault.
    pub what: String,
    /// Advice on how to fix the fault.
    pub fix: String,
}

/// Checks that a node or a cell's server answers its liveness probe, which needs no token.
pub fn check_alive(client: &NodeClient) -> Result<(), RequestError> {
    client.text("healthz").map(drop)
}

/// Examines a node or a cell's server, and prints the findings. Returns the number of findings.
pub fn run(
    client: &NodeClient,
    format: MembersFormat,
    out: &mut dyn Write,
) -> Result<usize, RequestError> {
    let mut findings = Vec::new();
    let mut notes = Vec::new();
    let report = match Report::collect(client) {
        Ok(report) => {
            for problem in diagnose(&report.evidence) {
                if problem.is_note {
                    notes.push(format!("{}: {}", problem.what, problem.fix));
                } else {
                    findings.push(Finding { what: problem.what, fix: problem.fix });
                }
            }
            notes.extend_from_slice(&report.gaps);
            Some(report)
        }
        Err(error @ RequestError::Unreachable { .. }) => {
            findings.push(Finding { what: error.to_string(), fix: check_ports() });
            None
        }
        Err(error) => return Err(error),
    };
    match format {
        MembersFormat::Table => print_text(report.as_ref(), &findings, &notes, out)?,
        MembersFormat::Json => {
            let text = format!("{:#}", to_json(report.as_ref(), &findings, &notes));
            writeln!(out, "{}", escape_json(&text))?;
        }
    }
    Ok(findings.len())
}

fn print_text(
    report: Option<&Report>,
    findings: &[Finding],
    notes: &[String],
    out: &mut dyn Write,
) -> io::Result<()> {
    if let Some(report) = report {
        let view = &report.evidence.view;
        writeln!(out, "{}: {} live", escape(&view.node), view.live)?;
        if let Some(route) = report.evidence.broadcast_route().filter(|&route| route != "relays") {
            writeln!(out, "route of broadcasts: {}", escape(route))?;
        }
        if let Some((count, seconds)) = report.evidence.self_checks().filter(|_| view.live > 1) {
            writeln!(out, "store: {}", describe_self_checks(count, seconds))?;
        }
        // A small buffer is the default of many hosts, so its size is a fact and not a finding.
        if let Some(bytes) = report.evidence.receive_buffer_bytes() {
            writeln!(out, "UDP receive buffer: {} KiB", bytes >> 10)?;
        }
        if let Some(cell) = &report.evidence.cell {
            writeln!(out, "cell: {}", escape(&cell.summary()))?;
        }
        for note in notes {
            writeln!(out, "note: {}", escape(note))?;
        }
        if findings.is_empty() && notes.is_empty() {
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

/// Says when the store was last compared. A long time is no fault, because a busy cluster may never be quiet enough.
fn describe_self_checks(count: u64, seconds: u64) -> String {
    let time = format_duration(seconds.saturating_mul(1_000));
    if count == 0 {
        format!("not compared with another copy since the start {time} ago")
    } else {
        format!("last compared with another copy {time} ago")
    }
}

fn to_json(report: Option<&Report>, findings: &[Finding], notes: &[String]) -> Value {
    let view = report.map(|report| &report.evidence.view);
    let is_healthy = findings.is_empty();
    let findings = findings.iter().map(|Finding { what, fix }| json!({ "what": what, "fix": fix }));
    let self_checks = report.and_then(|report| report.evidence.self_checks());
    json!({
        "healthy": is_healthy,
        "kind": report.map(Report::kind),
        "name": view.map(|view| &view.node),
        "live": view.map(|view| view.live),
        "route": report.and_then(|report| report.evidence.broadcast_route()),
        "receive_buffer_bytes": report.and_then(|report| report.evidence.receive_buffer_bytes()),
        "self_checks": self_checks.map(|(count, seconds)| json!({ "count": count, "uncompared_seconds": seconds })),
        "cell": report.and_then(|report| report.evidence.cell.as_ref()).map(CellReport::to_json),
        "findings": findings.collect::<Value>(),
        "notes": notes,
    })
}

/// Checks whether another program uses the default gossip port.
fn check_ports() -> String {
    let addr = (Ipv4Addr::UNSPECIFIED, SEED_PORT);
    let taken = |kind| {
        format!("{kind} port {SEED_PORT} is taken by another program: give the node another --bind")
    };
    match (UdpSocket::bind(addr), TcpListener::bind(addr)) {
        (Err(error), _) if error.kind() == io::ErrorKind::AddrInUse => taken("UDP"),
        (_, Err(error)) if error.kind() == io::ErrorKind::AddrInUse => taken("TCP"),
        _ => format!("port {SEED_PORT} is free for it, UDP and TCP"),
    }
}
