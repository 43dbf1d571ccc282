//! Findings about a cell, from its list of servers and from the tags that its servers gossip.

use std::net::SocketAddr;

use kv_basics::cell_tags::{MAX_LEVEL, SILENT};
use rumormill::wire::{META_LEN_MAX, tags};

use super::evidence::Evidence;
use super::servers::{CellReport, CellServer};
use super::{OTHER_CELL, enumerate, is_nearly_full};
use crate::answers::{MemberView, MembersView};
use crate::member_role::{DAMAGE, HEALTH, HTTP, SERVED_CELL, cells, name_cells};
use crate::membership::problems::{Problem, advise_raft_ports, raft_addr};

/// Number of bytes by which a server's tags grow when it announces a sick disk and three silent voters.
const FAULT_TAGS_LEN: usize = 100;
/// Smallest number of voters that can tolerate a failure. Smaller cells have no tolerance by design.
const TOLERANT_VOTERS_MIN: usize = 3;

/// Returns the findings. `gossiped` is the judgement by the member list, which Raft's list of servers replaces.
pub(super) fn findings(evidence: &Evidence, gossiped: Option<Problem>) -> Vec<Problem> {
    let view = &evidence.view;
    let mut found: Vec<_> = split_brain_finding(view).into_iter().collect();
    match &evidence.cell {
        Some(cell) if cell.0.is_empty() => {
            let fix = "start as many servers as --expect says, all with the same --expect and with --join; the log \
                       says what this server waits for";
            let fix = gossiped.map_or_else(|| fix.to_owned(), |problem| problem.fix);
            found.push(Problem::new("this server has not joined a cell yet", fix));
        }
        Some(cell) => {
            found.extend(quorum_finding(cell, view));
            found.extend(cell.0.iter().filter_map(|server| server_finding(server, cell, view)));
        }
        None => found.extend(gossiped),
    }
    // A node forwards nothing during a split brain or to a cell that does not work, and those have their own findings.
    if let Some(why) = evidence.cell_error.as_ref().filter(|_| found.is_empty()) {
        let fix = if why.contains(OTHER_CELL) {
            "if the cell was created anew, restart this node. Otherwise correct --cell".to_owned()
        } else {
            format!(
                "check that the cell's servers run and that this host reaches their --http ports{}, then run \
                 `kv-demo doctor` at a server",
                list_http_ports(view)
            )
        };
        found.push(Problem::new(format!("the cell cannot be reached: {why}"), fix).into_outage());
    }
    // Without Raft's list, a server's own announcement is the only sign that it is cut off from a cell that works.
    if evidence.cell.is_none() && found.is_empty() {
        let is_cut_off = |it: &&MemberView| {
            it.tags.contains_key(SERVED_CELL)
                && it.tags.get(HEALTH).is_some_and(|it| it == "no-leader")
        };
        found.extend(live_members(view).filter(is_cut_off).map(|server| {
            let what = format!("the cell's server {} does not hear the leader", server.name);
            Problem::new(what, advise_opening(Some(server)))
        }));
    }
    for member in live_members(view) {
        found.extend(member.tags.get(DAMAGE).map(|damage| disk_finding(&member.name, damage)));
    }
    found.extend(version_finding(view));
    found
}

fn live_members(view: &MembersView) -> impl Iterator<Item = &MemberView> {
    view.members.iter().filter(|member| member.state == "alive")
}

/// Returns the HTTP addresses of the live servers in brackets, or nothing if gossip knows none.
fn list_http_ports(view: &MembersView) -> String {
    let http_addr = |server: &MemberView| {
        let mut addr: SocketAddr = server.tags.get(HTTP)?.parse().ok()?;
        if addr.ip().is_unspecified() {
            addr.set_ip(server.addr.parse::<SocketAddr>().ok()?.ip());
        }
        Some(addr.to_string())
    };
    let addrs: Vec<String> = live_members(view).filter_map(http_addr).collect();
    let addrs: Vec<&str> = addrs.iter().map(String::as_str).collect();
    if addrs.is_empty() { String::new() } else { format!(" (TCP to {})", enumerate(&addrs)) }
}

/// Reports the worst of the faults that concern the cell as a whole.
fn quorum_finding(cell: &CellReport, view: &MembersView) -> Option<Problem> {
    let (voters, quorum) = (cell.voters(), cell.quorum());
    if !cell.has_running_quorum() {
        let what = format!(
            "the cell has lost its quorum, so writes and locks fail: {quorum} of its {voters} voters must run and reach \
             each other"
        );
        let fix = "start the other servers again with their --data-dir. If they are gone for good, `kv-demo cell status` \
                   shows how to recover";
        return Some(Problem::new(what, fix).into_outage());
    }
    if !cell.has_leader() {
        let what = "the cell has no leader, so writes and locks fail";
        let fix = format!("{}. Then check whether their disks are slow", advise_raft_ports(view));
        return Some(Problem::new(what, fix).into_outage());
    }
    if cell.healthy_voters() < quorum {
        let what = format!(
            "fewer than {quorum} of the cell's {voters} voters are healthy, so writes may fail"
        );
        return Some(Problem::new(what, "repair the servers that are named below").into_outage());
    }
    let what = "the cell has no failure tolerance: if one more voter fails, writes and locks fail";
    let fix = "restart no healthy server before the other servers are repaired or replaced";
    (voters >= TOLERANT_VOTERS_MIN && cell.failure_tolerance() == 0)
        .then(|| Problem::new(what, fix))
}

/// Reports a server that is not healthy.
fn server_finding(server: &CellServer, cell: &CellReport, view: &MembersView) -> Option<Problem> {
    let (name, has_leader) = (&server.name, cell.has_leader());
    let member = live_members(view).find(|member| member.name == *name);
    let open_port = advise_opening(member);
    let (what, fix) = match &*server.health {
        "disk-full" => return Some(disk_finding(name, "full-disk")),
        "disk-stalled" => return Some(disk_finding(name, "stalled-disk")),
        "restoring" => return Some(disk_finding(name, "lost-entries")),
        "unreachable" if member.is_some() => {
            ("does not answer Raft's messages, but gossip still lists it as alive", &*open_port)
        }
        "unreachable" if has_leader => (
            "is down or cut off",
            "start it again. If it is gone for good, start a new server, or run `kv-demo cell remove NAME`",
        ),
        "unreachable" => ("is down or cut off", "start it again, or repair the network"),
        "no-leader" if has_leader => ("does not hear the leader", &*open_port),
        "catching-up" => (
            "lags behind the leader",
            "a server that has just started catches up by itself; otherwise check its disk and its network",
        ),
        _ => return None,
    };
    Some(Problem::new(format!("the cell's server {name} {what}"), fix))
}

/// Returns the advice to open a server's Raft port, with the address if gossip knows the server.
fn advise_opening(server: Option<&MemberView>) -> String {
    let addr =
        server.and_then(raft_addr).map(|addr| format!(" (TCP to {addr})")).unwrap_or_default();
    format!("if it runs, open its --peers port{addr} to the other servers")
}

/// Reports a sick disk. `damage` is the value of the server's tag.
fn disk_finding(name: &str, damage: &str) -> Problem {
    match damage {
        "full-disk" => Problem::new(
            format!("the disk of the cell's server {name} is full"),
            "make room on it, and the server goes on by itself",
        ),
        "stalled-disk" => Problem::new(
            format!("the disk of the cell's server {name} hangs or is very slow"),
            "check that disk, and the server's log; unless its files were deleted, the server goes on by itself when the disk responds again",
        ),
        damage => Problem::new(
            format!("the disk of the cell's server {name} is damaged ({damage})"),
            "`kv-demo cell status`, with the cell's address, shows what it waits for",
        ),
    }
}

/// Reports servers that announce a lower level of the log than others. Servers do not gossip their version numbers, so
/// two releases with the same level count as one.
fn version_finding(view: &MembersView) -> Option<Problem> {
    let servers = || live_members(view).filter(|member| member.tags.contains_key(SERVED_CELL));
    let level = |member: &MemberView| member.tags.get(MAX_LEVEL)?.parse::<u64>().ok();
    let newest = servers().map(level).max()?;
    let older = servers().filter(|member| level(member) < newest);
    let older: Vec<&str> = older.map(|member| &*member.name).collect();
    let what = format!(
        "the cell's servers have mixed versions, with an older one at {}",
        enumerate(&older)
    );
    (!older.is_empty()).then(|| Problem::new(what, "finish the upgrade, one server at a time"))
}

/// Reports a split brain: two cells founded by accident.
fn split_brain_finding(view: &MembersView) -> Option<Problem> {
    let live = view.members.iter().filter(|member| matches!(&*member.state, "alive" | "suspect"));
    let cells = cells(live.map(|member| (&*member.name, &member.tags)));
    let what =
        "split brain: the cluster has several cells, and a lock held in one is free in the others";
    let fix = "keep one: save the keys of the other with `kv-demo cell backup`, stop its servers, empty their --data-dir \
               and start them again";
    (cells.len() > 1)
        .then(|| Problem::new(format!("{what}: {}", name_cells(&cells)), fix).into_outage())
}

/// Names the servers whose tags fit only while the cell is healthy.
pub(super) fn tags_note(view: &MembersView) -> Option<Problem> {
    let excess = |server: &MemberView| {
        // The advert makes way for other tags, and the reserve covers the tags about faults.
        let is_counted = |key: &str| key.as_bytes() != tags::KEY && key != DAMAGE && key != SILENT;
        let meta = tags::write_tags(server.tags.iter().filter(|(key, _)| is_counted(key)));
        (meta.map_or(0, |meta| meta.len()) + FAULT_TAGS_LEN).saturating_sub(META_LEN_MAX)
    };
    let crowded: Vec<_> =
        live_members(view).filter(|it| it.tags.contains_key(HEALTH) && excess(it) > 0).collect();
    let fix =
        format!("shorten --tag there by {} bytes", crowded.iter().map(|it| excess(it)).max()?);
    let names: Vec<&str> = crowded.iter().map(|it| &*it.name).collect();
    let what =
        format!("the tags of {} leave too little room to announce a fault", enumerate(&names));
    Some(Problem::new(what, fix))
}

/// Returns the notes about the memory limit of the cell's Redis data.
pub(super) fn redis_notes(evidence: &Evidence) -> Vec<Problem> {
    let redis = &evidence.redis;
    let mut notes = Vec::new();
    if !redis.others_allow.is_empty() {
        let servers: Vec<&str> = redis.others_allow.iter().map(String::as_str).collect();
        let fix = format!(
            "the limit of Raft's leader applies, so start {} with the same --maxmemory and --maxmemory-policy",
            enumerate(&servers)
        );
        notes.push(Problem::new("the cell's servers have different memory limits", fix));
    }
    if redis.policy == "noeviction" && is_nearly_full(redis.bytes, redis.max_bytes) {
        let fix = "delete keys or raise the limit, before the cell rejects writes";
        notes.push(Problem::new("the cell's Redis data are close to --maxmemory", fix));
    }
    notes
}
