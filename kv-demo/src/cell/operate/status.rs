//! `kv-demo cell status`: the servers of a cell, what is wrong with them, and how many more may fail.

use std::io::Write;

use kv_common::escape::shell_operand;
use kv_terminal::table::{Column, Sheet, width};
use kv_terminal::terminal::{escape, escape_json};
use rumormill_coord::cell::Health;
use rumormill_lock::blocking::Client;
use serde_json::json;

use super::{
    CHECK_INTERVAL, Format, OperateError, Server, ServerList, VoterCounts, count_voters,
    query_servers,
};
use crate::cell::members::Members;
use crate::cell::redis_stats::RedisStatistics;

/// Number of checks for which `cell status` waits for servers that catch up or look for the leader. Every server does
/// so for a moment after an election, and gossip reports the end of that moment late.
const SETTLING_CHECKS: usize = 10;

/// Prints the servers of a cell, the number that may fail, and statistics about clients of Redis.
///
/// # Errors
///
/// [`OperateError::Unhealthy`] unless the cell has a leader and all its servers are healthy, so that a script which
/// restarts servers can stop. Any other [`OperateError`] if the status cannot be read.
pub(crate) fn status(
    client: &Client,
    format: Format,
    out: &mut dyn Write,
) -> Result<(), OperateError> {
    let is_settling =
        |server: &Server| matches!(server.health, Health::CatchingUp | Health::NoLeader);
    let mut list = query_servers(client)?;
    for _ in 0..SETTLING_CHECKS {
        if !matches!(&list, ServerList::Agreed(servers) if servers.iter().any(is_settling)) {
            break;
        }
        std::thread::sleep(CHECK_INTERVAL);
        list = query_servers(client)?;
    }
    let is_healthy = write_servers(client, list, format, out)?;
    is_healthy.then_some(()).ok_or(OperateError::Unhealthy)
}

/// Prints the same as [`status`], at once and whatever the health of the cell is.
pub(crate) fn write_status(
    client: &Client,
    format: Format,
    out: &mut dyn Write,
) -> Result<(), OperateError> {
    write_servers(client, query_servers(client)?, format, out).map(drop)
}

/// Prints the status, and returns whether the cell is healthy.
fn write_servers(
    client: &Client,
    list: ServerList,
    format: Format,
    out: &mut dyn Write,
) -> Result<bool, OperateError> {
    let (servers, has_leader) = match list {
        ServerList::Agreed(servers) => (servers, true),
        ServerList::Leaderless(servers) => (servers, false),
    };
    let members = Members::fetch(client, |id| servers.iter().any(|server| server.id == id))?;
    let role = |server: &Server| match (server.health, server.leads, server.votes) {
        (Health::Unreachable, ..) => "dead",
        (_, true, _) => "leads",
        (_, _, true) => "votes",
        _ => "learns",
    };
    let advice = describe_quorum(&servers, has_leader);
    let split_brain = members.warning();
    let are_healthy = servers.iter().all(|server| server.health == Health::Healthy);
    let is_healthy = has_leader && are_healthy && split_brain.is_empty();
    let fetch_redis = || RedisStatistics::fetch(client, !has_leader || !are_healthy);
    if format == Format::Json {
        let VoterCounts { all, healthy, quorum, .. } = count_voters(&servers);
        let describe = |it: &Server| json!({"name": it.name, "id": it.id, "address": it.address, "role": role(it), "health": it.health.name()});
        let lines = advice.lines().chain(split_brain.lines()).filter(|line| !line.is_empty());
        let status = json!({
            "healthy": is_healthy,
            "leader": servers.iter().find(|it| it.leads).map(|it| &it.name),
            "voters": all,
            "quorum": quorum,
            "failure_tolerance": if has_leader { healthy.saturating_sub(quorum) } else { 0 },
            "servers": servers.iter().map(describe).collect::<Vec<_>>(),
            "messages": lines.collect::<Vec<_>>(),
            "redis": fetch_redis()?.summary(),
        });
        writeln!(out, "{}", escape_json(&status.to_string()))?;
        return Ok(is_healthy);
    }
    let row = |server: &Server| {
        vec![
            escape(&server.name).into_owned(),
            role(server).to_owned(),
            server.address.clone(),
            server.id.clone(),
        ]
    };
    let columns = ["server", "role", "address", "id"].map(Column::words);
    let table = Sheet::new(&columns, servers.iter().map(row).collect());
    write!(out, "{}{advice}{split_brain}", table.to_text(width()))?;
    write!(out, "{}", fetch_redis()?.lines())?;
    Ok(is_healthy)
}

/// Describes the failure tolerance, or why there is no leader, and names the fix.
fn describe_quorum(servers: &[Server], has_leader: bool) -> String {
    let VoterCounts { all, healthy, quorum, .. } = count_voters(servers);
    let voters_with =
        |health| servers.iter().filter(move |server| server.votes && server.health == health);
    let dead: Vec<_> = voters_with(Health::Unreachable).collect();
    let lost_entries: Vec<_> =
        voters_with(Health::Restoring).map(|server| escape(&server.name)).collect();
    if !has_leader && dead.is_empty() && lost_entries.len() >= quorum {
        return format!(
            "\nno leader: {} lost entries of the log, and no server is sure to have all that was acknowledged. If this \
             lasts, stop all servers: `kv-demo cell recover --data-dir DIR` tells what each has, and makes a new cell of \
             the one that you choose\n",
            lost_entries.join(", ")
        );
    }
    let mut lines = vec![String::new()];
    if has_leader && healthy < quorum {
        lines.push(format!("{quorum} of {all} must run and be healthy, and the number of healthy ones is {healthy}: writes may fail"));
    } else if has_leader {
        let spare = healthy.saturating_sub(quorum);
        lines.push(format!("{quorum} of {all} must run; {spare} more can fail"));
    } else {
        lines.push(format!(
            "no leader, so that nothing can be changed: {quorum} of {all} must run and reach each other. Start the others \
             again with their --data-dir"
        ));
        if dead.is_empty() {
            lines.push(
                "if all servers run: check their --peers ports, and whether their disks are slow"
                    .to_owned(),
            );
        }
    }
    let waits_for = dead.iter().map(|server| escape(&server.name)).collect::<Vec<_>>().join(", ");
    let waits_for = if has_leader || dead.is_empty() { "the leader" } else { &waits_for };
    lines.extend(
        servers.iter().filter_map(|server| describe_problem(server, has_leader, waits_for)),
    );
    let newcomer = servers.iter().find(|server| server.is_alive && !server.votes);
    let awaits_disk =
        voters_with(Health::DiskFull).chain(voters_with(Health::DiskStalled)).next().is_some();
    match (dead.first().map(|dead| escape(&dead.name)), newcomer) {
        (Some(name), Some(new)) if has_leader => {
            lines.push(format!("{} takes the place of {name} soon", escape(&new.name)));
        }
        (Some(name), None) if has_leader => lines.push(format!(
            "if {name} is gone for good: start a new server, or `kv-demo cell remove {}`", shell_operand(&name)
        )),
        // Servers with full or stalled disks come back.
        _ if !has_leader && !awaits_disk => lines.push(
            "if they are gone for good: `kv-demo cell backup --stale FILE` saves what this server has; then stop it, and \
             `kv-demo cell recover --data-dir DIR` makes a new cell of it"
                .to_owned(),
        ),
        _ => {}
    }
    lines.join("\n") + "\n"
}

/// Describes what is wrong with a server that runs. `waits_for` names those who can restore lost entries.
fn describe_problem(server: &Server, has_leader: bool, waits_for: &str) -> Option<String> {
    let name = escape(&server.name);
    Some(match server.health {
        Health::DiskFull => {
            format!("the disk of {name} is full: make room, and it goes on by itself")
        }
        Health::DiskStalled => format!(
            "the disk of {name} hangs or is very slow: check that disk and the log of {name}, or replace the server"
        ),
        Health::Restoring => format!(
            "the disk of {name} has lost entries that it had acknowledged: it votes when others have restored them, and \
             waits for {waits_for}"
        ),
        Health::CatchingUp => format!("{name} is catching up with the log"),
        Health::NoLeader if has_leader => format!(
            "{name} does not hear the leader: check that the leader reaches its --peers port"
        ),
        Health::Unreachable if !server.votes => {
            format!("{name} has no vote and does not answer: the cell removes it by itself")
        }
        Health::NoLeader | Health::Unreachable | Health::Healthy => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::super::tests::server;
    use super::*;

    #[test]
    fn status_names_damaged_servers_and_what_they_wait_for() {
        use Health::{CatchingUp, DiskFull, DiskStalled, Healthy, Restoring, Unreachable};
        let describe = |healths: &[Health], has_leader| {
            let with_health = |(name, &health): (&str, &Health)| Server {
                health,
                ..server(name, name, health != Unreachable)
            };
            let servers: Vec<_> =
                ["a", "b", "c"].into_iter().zip(healths).map(with_health).collect();
            describe_quorum(&servers, has_leader)
        };
        let lost = describe(&[Restoring, Healthy, Unreachable], false);
        assert!(lost.contains("disk of a has lost") && lost.contains("waits for c\n"), "{lost}");
        assert!(lost.contains("cell recover"), "{lost}");
        let full = describe(&[DiskFull, Healthy, Unreachable], false);
        assert!(full.contains("disk of a is full") && !full.contains("recover"), "{full}");
        let old_leader = describe(&[Restoring, Healthy, Healthy], true);
        assert!(
            old_leader.contains("0 more can fail") && old_leader.contains("waits for the leader"),
            "{old_leader}"
        );
        let stuck = describe(&[Restoring, Restoring, Healthy], false);
        assert!(stuck.contains("a, b lost entries") && stuck.contains("cell recover"), "{stuck}");
        let alone = describe(&[Restoring], false);
        assert!(alone.contains("a lost entries") && !alone.contains("others"), "{alone}");
        for (health, text) in [(DiskStalled, "disk of b hangs"), (CatchingUp, "b is catching up")] {
            let sick = describe(&[Healthy, health, Healthy], true);
            assert!(sick.contains("0 more can fail") && sick.contains(text), "{sick}");
        }
        let below_quorum = describe(&[DiskStalled, DiskStalled, Healthy], true);
        assert!(below_quorum.contains("writes may fail"), "{below_quorum}");
        assert_eq!(describe(&[Healthy; 3], true), "\n2 of 3 must run; 1 more can fail\n");
    }
}
