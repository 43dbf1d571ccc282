//! `kv-demo cell status` and the other commands for a running cell.

use std::io::{self, Write};
use std::time::Duration;

use kv_config::table::{Column, Sheet};
use kv_config::terminal::{escape, tell};
use rumormill_coord::cell::Health;
use rumormill_lock::ClientError;
use rumormill_lock::blocking::Client;
use serde_json::Value;
use thiserror::Error;

use crate::members::Members;
use crate::redis_stats::RedisStatistics;
pub(crate) use crate::redis_stats::parse;

/// Reports that no server has answered, and that the request is repeated.
pub fn tell_silence(why: &str) {
    tell(format!("no server of the cell has answered yet, retrying: {why}"));
}

/// Path of the list of servers.
const SERVERS: &str = "operator/raft/configuration";
/// Interval at which changes are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// Maximum number of checks until a change is reported as slow.
const CHECKS_MAX: usize = 50;
/// Number of checks without a leader after which this is no ordinary election.
const ELECTION_CHECKS: usize = 15;
/// Number of checks for which `cell status` waits for servers that catch up or look for the leader. Every server does
/// so for a moment after an election, and gossip reports the end of that moment late.
const SETTLING_CHECKS: usize = 10;

/// Reason why an operation failed: one line that names the fix.
#[derive(Debug, Error)]
pub enum OperateError {
    /// A request to the cell failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// No server has this name or id.
    #[error("the cell has no server {0:?}: `kv-demo cell status` lists them")]
    NoSuchServer(String),
    /// Several servers have this name.
    #[error(
        "several servers are called {0:?}: name one by its id, as `kv-demo cell status` shows it"
    )]
    SeveralServers(String),
    /// The cell has no leader.
    #[error("the cell has no leader: `kv-demo cell status` names the fix")]
    Leaderless,
    /// The status, which has been printed, shows a problem.
    #[error(
        "the cell is not healthy: do not stop another server before the problem above is solved"
    )]
    Unhealthy,
    /// The server stopped answering before it became the leader.
    #[error("{0:?} does not answer: it cannot lead")]
    Silent(String),
    /// The change did not take effect in time.
    #[error("timeout: the change has not taken effect yet, see `kv-demo cell status`")]
    Slow,
    /// The output cannot be written.
    #[error("the output cannot be written: {0}")]
    Output(#[from] io::Error),
}

/// A server as listed by the cell.
struct Server {
    id: String,
    name: String,
    address: String,
    leads: bool,
    votes: bool,
    is_alive: bool,
    health: Health,
}

fn servers(client: &Client) -> Result<Vec<Server>, ClientError> {
    read_servers(&client.get_path(SERVERS)?)
}

fn read_servers(text: &str) -> Result<Vec<Server>, ClientError> {
    let answer: Value = parse(text)?;
    let listed = answer["Servers"].as_array().cloned().ok_or(ClientError::NoCell)?;
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let is = |value: &Value| value.as_bool().unwrap_or_default();
    let server = |server: Value| Server {
        id: text(&server["ID"]),
        name: text(&server["Node"]),
        address: text(&server["Address"]),
        leads: is(&server["Leader"]),
        votes: is(&server["Voter"]),
        is_alive: is(&server["Alive"]),
        // Servers of earlier versions do not list the health.
        health: match server["Health"].as_str().and_then(Health::from_name) {
            Some(health) => health,
            None if is(&server["Alive"]) => Health::Healthy,
            None => Health::Unreachable,
        },
    };
    Ok(listed.into_iter().map(server).collect())
}

/// Returns the servers known to one of them if there is no leader, and no election that may still succeed.
fn servers_without_leader(client: &Client) -> Option<Vec<Server>> {
    let mut checks = 0..ELECTION_CHECKS;
    loop {
        let path = format!("{SERVERS}?stale");
        let mut servers = Vec::new();
        for answer in client.look_at_each(&path) {
            let known = read_servers(&answer).ok()?;
            if known.iter().any(|server| server.leads) {
                return None;
            }
            // A server that has not joined a cell yet knows no servers.
            servers = if servers.is_empty() { known } else { servers };
        }
        if servers.is_empty() {
            return None;
        }
        if checks.next().is_none() || !count_voters(&servers).has_quorum() {
            return Some(servers);
        }
        std::thread::sleep(CHECK_INTERVAL);
    }
}

/// Result of querying the servers.
enum ServerList {
    /// The cell has a leader, and these servers.
    Agreed(Vec<Server>),
    /// The cell has no leader. One of the servers returned this list.
    Leaderless(Vec<Server>),
}

/// Queries the servers, once more if they have not noticed yet that the leader failed.
fn query_servers(client: &Client) -> Result<ServerList, ClientError> {
    for _ in 0..2 {
        if let Some(servers) = servers_without_leader(client) {
            return Ok(ServerList::Leaderless(servers));
        }
        if let Some(answer) = client.look_at_each(SERVERS).next() {
            return Ok(ServerList::Agreed(read_servers(&answer)?));
        }
        // A server with a sick disk cannot serve a linearizable read, but its own list says what is wrong with it.
        let has_sick_disk =
            |server: &Server| matches!(server.health, Health::DiskFull | Health::DiskStalled);
        for answer in client.look_at_each(&format!("{SERVERS}?stale")) {
            let servers = read_servers(&answer)?;
            if servers.iter().any(|server| server.leads) && servers.iter().any(has_sick_disk) {
                return Ok(ServerList::Agreed(servers));
            }
        }
    }
    // This takes longer, and returns the cause.
    servers(client).map(ServerList::Agreed)
}

/// Returns the servers of a cell that has a leader.
fn servers_with_leader(client: &Client) -> Result<Vec<Server>, OperateError> {
    match query_servers(client)? {
        ServerList::Agreed(servers) => Ok(servers),
        ServerList::Leaderless(_) => Err(OperateError::Leaderless),
    }
}

/// Returns whether the cell has no leader.
pub(crate) fn is_without_leader(client: &Client) -> bool {
    servers_without_leader(client).is_some()
}

/// Numbers of voting servers.
struct VoterCounts {
    all: usize,
    alive: usize,
    healthy: usize,
    quorum: usize,
}

impl VoterCounts {
    const fn has_quorum(&self) -> bool {
        self.alive >= self.quorum
    }
}

fn count_voters(servers: &[Server]) -> VoterCounts {
    let voters = servers.iter().filter(|server| server.votes);
    let all = voters.clone().count();
    let alive = voters.clone().filter(|server| server.is_alive).count();
    let healthy = voters.filter(|server| server.health == Health::Healthy).count();
    VoterCounts { all, alive, healthy, quorum: all / 2 + 1 }
}

/// Prints the servers of a cell, the number that may fail, and statistics about clients of Redis.
///
/// # Errors
///
/// [`OperateError::Unhealthy`] unless the cell has a leader and all its servers are healthy, so that a script which
/// restarts servers can stop. Any other [`OperateError`] if the status cannot be read.
pub fn status(client: &Client, width: usize, out: &mut impl Write) -> Result<(), OperateError> {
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
    let is_healthy = write_servers(client, list, width, out)?;
    is_healthy.then_some(()).ok_or(OperateError::Unhealthy)
}

/// Prints the same as [`status`], at once and whatever the health of the cell is.
///
/// # Errors
///
/// [`OperateError`]
pub fn write_status(
    client: &Client,
    width: usize,
    out: &mut impl Write,
) -> Result<(), OperateError> {
    write_servers(client, query_servers(client)?, width, out).map(drop)
}

/// Prints the status, and returns whether the cell is healthy.
fn write_servers(
    client: &Client,
    list: ServerList,
    width: usize,
    out: &mut impl Write,
) -> Result<bool, OperateError> {
    let (mut servers, has_leader) = match list {
        ServerList::Agreed(servers) => (servers, true),
        ServerList::Leaderless(servers) => (servers, false),
    };
    let members = Members::fetch(client)?;
    for server in servers.iter_mut().filter(|server| server.health == Health::Healthy) {
        server.health = members.damage(&server.id).unwrap_or(Health::Healthy);
    }
    let role = |server: &Server| match (server.health, server.leads, server.votes) {
        (Health::Unreachable, ..) => "dead",
        (_, true, _) => "leads",
        (_, _, true) => "votes",
        _ => "learns",
    };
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
    write!(out, "{}", table.to_text(width))?;
    let split_brain = members.warning();
    write!(out, "{}{split_brain}", describe_quorum(&servers, has_leader))?;
    let are_healthy = servers.iter().all(|server| server.health == Health::Healthy);
    write!(out, "{}", RedisStatistics::fetch(client, !has_leader || !are_healthy)?.lines())?;
    Ok(has_leader && are_healthy && split_brain.is_empty())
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
            "if {name} is gone for good: start a new server, or `kv-demo cell remove {name}`"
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
            "the disk of {name} hangs or is very slow: check that disk, or replace the server"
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

/// Finds the server with this name or id. While a server is being replaced, two may have the same name: then
/// the only one to which the operation can apply.
fn choose(
    servers: Vec<Server>,
    name: &str,
    is_candidate: impl Fn(&Server) -> bool,
) -> Result<Server, OperateError> {
    let is_called = |server: &Server| server.name == name || server.id == name;
    let mut found: Vec<_> = servers.into_iter().filter(is_called).collect();
    if found.len() > 1 {
        found.retain(is_candidate);
        if found.len() != 1 {
            return Err(OperateError::SeveralServers(name.to_owned()));
        }
    }
    found.pop().ok_or_else(|| OperateError::NoSuchServer(name.to_owned()))
}

/// Waits until the list of servers meets a condition.
fn wait(client: &Client, condition: impl Fn(&[Server]) -> bool) -> Result<(), OperateError> {
    for _ in 0..CHECKS_MAX {
        if condition(&servers(client)?) {
            return Ok(());
        }
        std::thread::sleep(CHECK_INTERVAL);
    }
    Err(OperateError::Slow)
}

/// Removes a server from the cell permanently.
///
/// # Errors
///
/// [`OperateError`]
pub fn remove(client: &Client, name: &str, out: &mut impl Write) -> Result<(), OperateError> {
    let all = servers_with_leader(client)?;
    let VoterCounts { healthy, quorum, .. } = count_voters(&all);
    let server = choose(all, name, |server| !server.is_alive)?;
    // The leadership is transferred first, unless the cell would then lack a majority anyway.
    if server.leads && healthy + usize::from(server.health != Health::Healthy) > quorum {
        transfer(client, None, out)?;
    }
    client.ask_path("DELETE", &format!("operator/raft/peer?id={}", server.id), "")?;
    wait(client, |servers| servers.iter().all(|other| other.id != server.id))?;
    Ok(writeln!(out, "{} is removed", escape(&server.name))?)
}

/// Makes a server a voter without waiting until it has caught up.
///
/// # Errors
///
/// [`OperateError`]
pub fn add(client: &Client, name: &str, out: &mut impl Write) -> Result<(), OperateError> {
    let is_candidate = |server: &Server| server.is_alive && !server.votes;
    let server = choose(servers_with_leader(client)?, name, is_candidate)?;
    client.ask_path("PUT", &format!("operator/raft/voter?id={}", server.id), "")?;
    wait(client, |servers| servers.iter().any(|other| other.id == server.id && other.votes))?;
    Ok(writeln!(out, "{} votes", escape(&server.name))?)
}

/// Transfers the leadership to the named server, or to the one with the most complete log.
///
/// # Errors
///
/// [`OperateError`]
pub fn transfer(
    client: &Client,
    name: Option<&str>,
    out: &mut impl Write,
) -> Result<(), OperateError> {
    let can_lead = |server: &Server| server.is_alive && server.votes;
    let all = servers_with_leader(client)?;
    let old_leader = all.iter().find(|server| server.leads).map(|server| server.id.clone());
    let to = name.map(|name| choose(all, name, can_lead)).transpose()?;
    let query = to.as_ref().map(|server| format!("?id={}", server.id)).unwrap_or_default();
    client.ask_path("POST", &format!("operator/raft/transfer-leader{query}"), "")?;
    let is_wanted = |server: &Server| match &to {
        Some(to) => server.id == to.id,
        None => Some(&server.id) != old_leader.as_ref(),
    };
    let is_silent = |server: &Server| !server.is_alive && is_wanted(server) && to.is_some();
    let is_over = |server: &Server| server.leads && is_wanted(server) || is_silent(server);
    wait(client, |servers| servers.iter().any(is_over))?;
    let leader = servers(client)?.into_iter().find(|server| server.leads);
    if let Some(to) = to.filter(|to| leader.as_ref().is_none_or(|leader| leader.id != to.id)) {
        return Err(OperateError::Silent(to.name));
    }
    let name = leader.map(|leader| leader.name).unwrap_or_default();
    Ok(writeln!(out, "{} leads", escape(&name))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server(id: &str, name: &str, is_alive: bool) -> Server {
        let [id, name, address] = [id, name, ""].map(str::to_owned);
        let health = if is_alive { Health::Healthy } else { Health::Unreachable };
        Server { id, name, address, leads: false, votes: true, is_alive, health }
    }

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

    #[test]
    fn of_two_servers_with_one_name_the_dead_server_is_removed() {
        let remove = |name: &str, is_alive: bool| {
            let servers =
                vec![server("1", "b", true), server("2", "c", true), server("3", "c", is_alive)];
            choose(servers, name, |server| !server.is_alive).map(|server| server.id)
        };
        assert_eq!(remove("c", false).unwrap(), "3");
        assert_eq!(remove("2", false).unwrap(), "2", "an id says it clearly");
        assert_eq!(remove("b", false).unwrap(), "1");
        assert!(matches!(remove("c", true), Err(OperateError::SeveralServers(_))));
        assert!(matches!(remove("d", true), Err(OperateError::NoSuchServer(_))));
    }
}
