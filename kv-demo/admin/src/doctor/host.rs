//! Findings about the machine on which a node or a cell's server runs.

use std::io;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};

use kv_config::SEED_PORT;
use kv_config::answers::HostFault;

use super::Finding;
use super::report::Report;

/// Maximum clock skew against most other members, in milliseconds.
const CLOCK_OFF_MAX_MS: u64 = 500;

pub(super) fn findings(report: &Report) -> Vec<Finding> {
    let mut found = Vec::new();
    let fix = "correct the file, and it counts within seconds";
    found.extend(report.file_errors.iter().map(|error| Finding::new(error, fix)));
    let fault = report.unready.as_deref().and_then(HostFault::named);
    found.extend(fault.map(|(what, fix)| Finding::new(what, fix)));
    if report.figure("access_file_failing") > 0 {
        let what = "the access file was rejected, so the previous tokens stay in force, even revoked tokens";
        let fix = "correct the --access-file: the log names the mistake and its line";
        found.push(Finding::new(what, fix));
    }
    if report.figure("tls_certificates_expiring") > 0 {
        let has_expired = report.figure("tls_expiry_timestamp_seconds") <= report.now_ms / 1_000;
        let what = if has_expired {
            "a TLS certificate has expired"
        } else {
            "a TLS certificate expires soon"
        };
        found.push(Finding::new(what, "renew the file that the log names, which needs no restart"));
    }
    let off = report.figure("kv_clock_off_ms");
    if off > CLOCK_OFF_MAX_MS {
        let what = format!("clock skew: this clock differs by {off} ms from most others");
        found
            .push(Finding::new(what, "set it, and keep it right with chrony or systemd-timesyncd"));
    }
    found
}

/// Checks whether another program uses the default gossip port.
pub(super) fn check_ports() -> String {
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
