//! `kv-demo doctor`: finds out why a node cannot reach its cluster, and how to fix that.
//!
//! The diagnosis uses only the HTTP API of a running node. If no node answers, `doctor` checks whether the node's
//! ports are free.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

use kv_config::SEED_PORT;
use kv_config::answers::{Change, ChangeKind, HostFault, MemberView, MembersView};
use kv_config::member_role::{CELL, DAMAGE, cells, name_cells};
use kv_config::port_diagnosis::NO_GOSSIP;
use kv_config::terminal::escape;
use rumormill::Reach;

use crate::client::{NodeClient, RequestError};

/// Maximum clock skew against most other members, in milliseconds.
const CLOCK_OFF_MAX_MS: u64 = 500;
/// Length of the IP and UDP headers of a datagram, in bytes.
const HEADERS_LEN: u64 = 48;
/// Maximum length of a datagram's payload in bytes, unless configured otherwise.
const DATAGRAM_LEN: u64 = 1_400;
/// Maximum number of members named in a finding.
const NAMED_MAX: usize = 5;
/// Maximum time between two signs of the same fault, in milliseconds.
const SAME_FAULT_MS: u64 = 60_000;
/// Timeout for connecting to a seed.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Fix for keyrings that differ between nodes.
const SAME_KEYS: &str = "give all nodes the same --encrypt-key-file; `kv-demo keys list` shows the keys of a node that has some";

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

/// Data collected from a node.
#[derive(Debug)]
struct NodeReport {
    view: MembersView,
    changes: Vec<Change>,
    figures: BTreeMap<String, u64>,
    /// Reason why the node is not ready.
    unready: Option<String>,
    /// Smallest MTU of this host's network interfaces.
    mtu: Option<u64>,
    /// Errors in files that define services.
    file_errors: Vec<String>,
    /// Current time of the node, in milliseconds since the Unix epoch.
    now_ms: u64,
    /// Whether the host of the seed that failed last answers that nothing listens at the port.
    is_seed_port_closed: bool,
}

/// Examines a node and prints the findings. Returns the number of findings.
///
/// # Errors
///
/// [`RequestError`].
pub fn run(client: &NodeClient, out: &mut impl Write) -> Result<usize, RequestError> {
    let view = match client.members() {
        Err(error @ RequestError::Unreachable { .. }) => {
            let findings = [Finding::new(error.to_string(), check_ports())];
            print(&findings, out)?;
            return Ok(findings.len());
        }
        view => view?,
    };
    let unready = match client.text("readyz") {
        Err(RequestError::Refused { reason }) => Some(reason),
        other => other.map(|_| None)?,
    };
    let changes = client.past_changes()?;
    let status = client.status()?;
    // From another host than the node's, a seed may look different.
    let is_here =
        client.addr.host == "localhost" || client.addr.socket_addr().is_some_and(is_loopback);
    let seed = last_failed_seed(&changes).filter(|_| is_here && view.live == 1);
    let report = NodeReport {
        figures: parse_metrics(&client.text("metrics")?),
        is_seed_port_closed: seed.is_some_and(|seed| is_port_closed(&seed.member)),
        now_ms: status.now_ms,
        view,
        changes,
        unready,
        mtu: mtu(),
        file_errors: status.file_errors,
    };
    writeln!(out, "{}: {} live", escape(&report.view.node), report.view.live)?;
    let findings = diagnose(&report);
    print(&findings, out)?;
    Ok(findings.len())
}

fn print(findings: &[Finding], out: &mut impl Write) -> io::Result<()> {
    for Finding { what, fix } in findings {
        writeln!(out, "\n- {}\n  {}", escape(what), escape(fix))?;
    }
    if findings.is_empty() {
        writeln!(out, "no problem found, as far as this node can tell")?;
    }
    Ok(())
}

/// Parses metrics without labels, keyed by name.
fn parse_metrics(text: &str) -> BTreeMap<String, u64> {
    let lines = text.lines().filter_map(|line| line.split_once(' '));
    let figure = |(name, value): (&str, &str)| {
        let name = name.strip_prefix("rumormill_")?;
        Some((name.to_owned(), value.parse().ok()?))
    };
    lines.filter_map(figure).collect()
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

/// Whether a host refuses a connection at once. Firewalls mostly drop the packets instead.
fn is_port_closed(addr: &str) -> bool {
    let connect = |addr| TcpStream::connect_timeout(&addr, CONNECT_TIMEOUT).err();
    let error = addr.parse().ok().and_then(connect);
    error.is_some_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
}

/// Smallest MTU of the network interfaces that are up. `None` on systems without `/sys/class/net`.
fn mtu() -> Option<u64> {
    let read = |path: std::path::PathBuf| std::fs::read_to_string(path).ok();
    let networks = std::fs::read_dir("/sys/class/net").ok()?.flatten().map(|entry| entry.path());
    let is_up = |path: &std::path::PathBuf| {
        read(path.join("operstate")).is_some_and(|state| state.trim() == "up")
    };
    networks.filter(is_up).filter_map(|path| read(path.join("mtu"))?.trim().parse().ok()).min()
}

// ── Diagnosis ───────────────────────────────────────────────────────────────────────────────────────

fn diagnose(report: &NodeReport) -> Vec<Finding> {
    let figure = |name: &str| report.figures.get(name).copied().unwrap_or(0);
    let silent = silent_members(&report.view);
    let mut found = Vec::new();
    let fix = "correct the file, and it counts within seconds";
    found.extend(report.file_errors.iter().map(|error| Finding::new(error, fix)));
    let trouble = report.unready.as_deref().and_then(HostFault::named);
    found.extend(trouble.map(|(what, fix)| Finding::new(what, fix)));
    found.extend(silent_finding(&silent));
    found.extend(seed_finding(report, &silent));
    found.extend(only_cells_finding(&report.view));
    found.extend(split_brain_finding(&report.view));
    found.extend(damage_findings(&report.view));
    found.extend(one_way_findings(report, &silent));
    for (name, why) in &report.view.conflicts {
        found.push(Finding::new(format!("two nodes are called {name}"), why));
    }
    if figure("label_mismatches_total") > 0 {
        let what = "received datagrams from a cluster with another label";
        found.push(Finding::new(what, "if they belong here, give all nodes the same --label"));
    }
    if figure("undecryptable_total") > 0 {
        let what = "received datagrams that none of the keys can decrypt";
        found.push(Finding::new(what, SAME_KEYS));
    }
    let off = figure("kv_clock_off_ms");
    if off > CLOCK_OFF_MAX_MS {
        let what = format!("clock skew: this clock differs by {off} ms from most others");
        found
            .push(Finding::new(what, "set it, and keep it right with chrony or systemd-timesyncd"));
    }
    if is_slow(report, &silent) {
        let what =
            format!("the node is slow: its health score is {}, and 0 is good", report.view.health);
        found.push(Finding::new(what, "give it more processor time, or look for lost packets"));
    }
    // Long datagrams are fragmented, so a small MTU matters only if datagrams get lost.
    let mtu = report.mtu.filter(|&mtu| mtu < DATAGRAM_LEN + HEADERS_LEN);
    if let Some(mtu) = mtu
        && silent.is_empty()
        && loses_datagrams(&report.view)
        && uses_networks(&report.view)
    {
        let what = format!(
            "a network interface of this host has an MTU of {mtu} bytes, and datagrams are longer"
        );
        let fix = format!(
            "if it connects the nodes, set `packet_size_max = {}` below [defaults] in their --config files",
            mtu.saturating_sub(HEADERS_LEN)
        );
        found.push(Finding::new(what, fix));
    }
    // A node that reaches no other member is not ready either; that fault is reported above.
    if found.is_empty()
        && let Some(why) = &report.unready
    {
        found.push(Finding::new(why, "wait a moment, then ask again"));
    }
    found
}

/// Whether the health score is the node's own fault. Probes of dead members raise the score, too, and only
/// each answer of a live member lowers the score by a point. A single point is a single lost probe.
fn is_slow(report: &NodeReport, silent: &[&str]) -> bool {
    use ChangeKind::{Failed, Left, Restarted};
    let is_recent_death = |change: &Change| {
        matches!(change.what, Failed | Left | Restarted) && is_recent(report, change)
    };
    let has_others = report.view.live > 1 && silent.is_empty();
    report.view.health > 1 && has_others && !report.changes.iter().any(is_recent_death)
}

const fn is_recent(report: &NodeReport, change: &Change) -> bool {
    report.now_ms.saturating_sub(change.at_ms) < SAME_FAULT_MS
}

/// Reports live servers of a cell that announce a damaged disk.
fn damage_findings(view: &MembersView) -> impl Iterator<Item = Finding> {
    view.members.iter().filter(|member| member.state == "alive").filter_map(|member| {
        let name = &member.name;
        Some(match member.tags.get(DAMAGE)?.as_str() {
            "full-disk" => Finding::new(
                format!("the disk of the cell's server {name} is full"),
                "make room on it, and the server goes on by itself",
            ),
            "stalled-disk" => Finding::new(
                format!("the disk of the cell's server {name} hangs or is very slow"),
                "check that disk; the server goes on by itself when the disk responds again",
            ),
            damage => Finding::new(
                format!("the disk of the cell's server {name} is damaged ({damage})"),
                "`kv-demo cell status`, with the cell's address, shows what it waits for",
            ),
        })
    })
}

fn last_failed_seed(changes: &[Change]) -> Option<&Change> {
    changes.iter().rev().find(|change| change.what == ChangeKind::SeedFailed)
}

/// Names of the members that do not answer and did not leave.
fn silent_members(view: &MembersView) -> Vec<&str> {
    let others = view.members.iter().filter(|it| it.name != view.node);
    others.filter(|it| matches!(&*it.state, "dead" | "suspect")).map(|it| &*it.name).collect()
}

fn silent_finding(silent: &[&str]) -> Option<Finding> {
    let (do_not, they_run) = match silent {
        [] => return None,
        [_] => ("does not", "it runs"),
        _ => ("do not", "they run"),
    };
    let what = format!("{} {do_not} answer any more", enumerate(silent));
    Some(Finding::new(
        what,
        format!("check whether {they_run} and whether the network is partitioned"),
    ))
}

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

/// Reports seeds that do not answer, if the node is alone.
fn seed_finding(report: &NodeReport, silent: &[&str]) -> Option<Finding> {
    if report.view.live > 1 {
        return None;
    }
    let last = last_failed_seed(&report.changes);
    if report.view.seeds_waiting > 0
        && let Some(change) = last
        && let Some(fix) = access_fix(&change.cause)
    {
        let what = format!("{} refuses this node: {}", change.member, change.cause);
        return Some(Finding::new(what, fix));
    }
    if let Some(change) = last.filter(|it| it.cause.starts_with(NO_GOSSIP))
        && report.view.seeds_waiting > 0
    {
        let (cause, _) = change.cause.split_once(':').unwrap_or((&change.cause, ""));
        let fix = "give --join its gossip port, 7946 by default";
        return Some(Finding::new(format!("{} is {cause}", change.member), fix));
    }
    // The node is alone because all others failed.
    if !silent.is_empty() {
        return None;
    }
    if report.view.seeds_waiting == 0 {
        let own = report.view.members.iter().find(|member| member.name == report.view.node);
        let fix = if own.is_some_and(|own| own.addr.parse().is_ok_and(is_loopback)) {
            "if there are other members on this host, join one: kv-demo join HOST:PORT. For other hosts, first give \
             the node another --bind or --advertise than a loopback address"
        } else {
            "if there are other members, join one: kv-demo join HOST:PORT"
        };
        return Some(Finding::new("the node is alone and has no seeds", fix));
    }
    let what = last.map_or_else(
        || "no seed has answered yet".to_owned(),
        |change| format!("{} does not answer: {}", change.member, change.cause),
    );
    let fix = if report.is_seed_port_closed {
        "its host answers that nothing listens at this port: start a node there, or correct --join"
    } else {
        "check that its host is up and runs a node at this address, and that firewalls let UDP and TCP through to it"
    };
    Some(Finding::new(what, fix))
}

/// Reports a node whose only other members are servers of a cell.
fn only_cells_finding(view: &MembersView) -> Option<Finding> {
    let others = || view.members.iter().filter(|it| it.name != view.node && it.state == "alive");
    if !others().any(|it| it.tags.contains_key(CELL))
        || others().any(|it| !it.tags.contains_key(CELL))
    {
        return None;
    }
    let what = "all other members are servers of a cell, which do not store the keys of nodes";
    let fix = "join a node, too: kv-demo join HOST:PORT. Clients ask a cell at its HTTP port, by default 8500";
    Some(Finding::new(what, fix))
}

/// Reports a split brain: two cells founded by accident.
fn split_brain_finding(view: &MembersView) -> Option<Finding> {
    let live = view.members.iter().filter(|member| matches!(&*member.state, "alive" | "suspect"));
    let cells = cells(live.map(|member| (&*member.name, &member.tags)));
    let what =
        "split brain: the cluster has several cells, and a lock held in one is free in the others";
    let fix = "keep one: save the keys of the other with `kv-demo cell backup`, stop its servers, empty their --data-dir \
               and start them again";
    (cells.len() > 1).then(|| Finding::new(format!("{what}: {}", name_cells(&cells)), fix))
}

/// Fix for a seed that answered, but refused the node because of its keys or label.
fn access_fix(cause: &str) -> Option<&'static str> {
    if cause.contains("label") {
        // A closed connection does not show whether keys or label were the cause.
        Some("give all nodes the same --label, and the same --encrypt-key-file if one has keys")
    } else if cause.contains("crypt") {
        Some(SAME_KEYS)
    } else {
        None
    }
}

/// Reports members that only UDP or only TCP reaches.
fn one_way_findings(report: &NodeReport, silent: &[&str]) -> Vec<Finding> {
    let view = &report.view;
    let is_other = |it: &&MemberView| it.name != view.node && it.state == "alive";
    let others = || {
        view.members
            .iter()
            .filter(is_other)
            .filter(|it| !is_falling_silent(report, &it.name, silent))
    };
    let ways = [
        (Reach::DatagramsOnly, "UDP reaches {}, TCP does not", "TCP"),
        (Reach::StreamsOnly, "TCP reaches {}, UDP does not, or the answers get lost", "UDP"),
    ];
    let judge = |(reach, what, blocked): (Reach, &str, &str)| {
        let such: Vec<&MemberView> = others().filter(|it| it.reach == reach.to_string()).collect();
        let first = such.first()?;
        let names: Vec<&str> = such.iter().map(|it| &*it.name).collect();
        let what = what.replace("{}", &enumerate(&names));
        let fix = if such.len() > 1 && such.len() == others().count() {
            format!(
                "this affects all members: let this host send {blocked}, and check its own --advertise"
            )
        } else {
            format!("open {blocked} to {} in the firewalls between", first.addr)
        };
        let is_new = |member: &&MemberView| {
            last_reach_change(report, &member.name).is_some_and(|change| is_recent(report, change))
        };
        let doubt =
            "a lost packet or a busy member looks the same for a while; if it lasts a minute, ";
        let fix = if such.iter().all(is_new) { format!("{doubt}{fix}") } else { fix };
        Some(Finding::new(what, fix))
    };
    ways.into_iter().filter_map(judge).collect()
}

fn last_reach_change<'a>(report: &'a NodeReport, member: &str) -> Option<&'a Change> {
    report.changes.iter().rev().find(|it| it.what == ChangeKind::Reach && it.member == member)
}

/// Whether the transports to a member changed at about the time when others failed: then this member is
/// failing, too.
fn is_falling_silent(report: &NodeReport, member: &str, silent: &[&str]) -> bool {
    let Some(reach) = last_reach_change(report, member) else { return false };
    report.changes.iter().any(|change| {
        matches!(change.what, ChangeKind::Suspected | ChangeKind::Failed)
            && silent.contains(&&*change.member)
            && change.at_ms.abs_diff(reach.at_ms) <= SAME_FAULT_MS
    })
}

fn loses_datagrams(view: &MembersView) -> bool {
    let lost = Reach::StreamsOnly.to_string();
    view.members.iter().any(|member| member.state == "alive" && member.reach == lost)
}

/// Whether there are members beyond this host's loopback interface, which has no small MTU.
fn uses_networks(view: &MembersView) -> bool {
    !view.members.iter().all(|member| member.addr.parse().is_ok_and(is_loopback))
}

const fn is_loopback(addr: SocketAddr) -> bool {
    addr.ip().to_canonical().is_loopback()
}

#[cfg(test)]
mod tests;
