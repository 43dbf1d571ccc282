//! The commands for a running cell: its list of servers, and changes of that list.

mod status;

use std::io::{self, Write};
use std::time::Duration;

use kv_terminal::terminal::{escape, escape_json, tell};
use rumormill_coord::cell::Health;
use rumormill_lock::ClientError;
use rumormill_lock::blocking::Client;
use serde_json::{Value, json};
use thiserror::Error;

pub(crate) use self::status::{status, write_status};
pub(crate) use crate::cell::redis_stats::parse;

/// Reports that no server has answered, and that the request is repeated.
pub(crate) fn tell_silence(why: &str) {
    tell(format!("no server of the cell has answered yet, retrying: {why}"));
}

/// Path of the list of servers.
const SERVERS: &str = "operator/raft/configuration";
/// Interval at which changes are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// Maximum number of checks until a change is reported as slow.
const CHECKS_MAX: usize = 50;
/// Number of checks after which a change of the members is requested again.
const CHECKS_PER_REQUEST: usize = 5;
/// Number of checks without a leader after which this is no ordinary election.
const ELECTION_CHECKS: usize = 15;

/// Reason why an operation failed: one line that names the fix.
#[derive(Debug, Error)]
pub(crate) enum OperateError {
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

/// Output format of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    /// Text for people.
    Text,
    /// One JSON object in one line.
    Json,
}

impl Format {
    /// Prints the result of a change to the server `name`: `{field: name}` as JSON, or the name and `words` as text.
    fn print_change(
        self,
        name: &str,
        field: &str,
        words: &str,
        out: &mut dyn Write,
    ) -> io::Result<()> {
        match self {
            Self::Text => writeln!(out, "{} {words}", escape(name)),
            Self::Json => writeln!(out, "{}", escape_json(&json!({field: name}).to_string())),
        }
    }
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
        // A later release may list a state that this release does not know.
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
    // Any token may ask for the leader. The list of servers would put a refusal into the audit log at each backup.
    let names_leader =
        |answer: &str| parse::<String>(answer).is_ok_and(|leader| !leader.is_empty());
    let has_leader = client.look_at_each("status/leader").any(|answer| names_leader(&answer));
    !has_leader && servers_without_leader(client).is_some()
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

/// Requests a change of the members, and waits until `is_done` returns true. `pause` is the time between two checks.
///
/// A follower passes a valid request on to the leader, and never learns whether the leader has refused it. Suppose that two
/// operators each remove a server at the same time. The leader accepts one change at a time, and drops the second request.
/// So the request is repeated. It then succeeds, or the follower has learned of the first change and gives the reason.
fn change_members(
    mut request: impl FnMut() -> Result<String, ClientError>,
    mut is_done: impl FnMut() -> Result<bool, ClientError>,
    pause: Duration,
) -> Result<(), OperateError> {
    request()?;
    let mut refusal = None;
    for check in 0..CHECKS_MAX {
        if is_done()? {
            return Ok(());
        }
        // A refusal is not final, because the change in progress that causes it may be this command's own.
        if check > 0 && check.is_multiple_of(CHECKS_PER_REQUEST) {
            refusal = match request() {
                Ok(_) => None,
                Err(refusal @ ClientError::Refused { .. }) => Some(refusal),
                Err(error) => return Err(error.into()),
            };
        }
        std::thread::sleep(pause);
    }
    Err(refusal.map_or(OperateError::Slow, OperateError::Client))
}

/// Removes a server from the cell permanently.
pub(crate) fn remove(
    client: &Client,
    name: &str,
    format: Format,
    out: &mut dyn Write,
) -> Result<(), OperateError> {
    let all = servers_with_leader(client)?;
    let VoterCounts { healthy, quorum, .. } = count_voters(&all);
    let server = choose(all, name, |server| !server.is_alive)?;
    // The leadership is transferred first, unless the cell would then lack a majority anyway.
    if server.leads && healthy + usize::from(server.health != Health::Healthy) > quorum {
        match format {
            Format::Text => transfer(client, None, format, out)?,
            Format::Json => transfer(client, None, format, &mut io::sink())?,
        }
    }
    let path = format!("operator/raft/peer?id={}", server.id);
    let is_removed = || Ok(servers(client)?.iter().all(|other| other.id != server.id));
    change_members(|| client.ask_path("DELETE", &path, ""), is_removed, CHECK_INTERVAL)?;
    Ok(format.print_change(&server.name, "removed", "is removed", out)?)
}

/// Makes a server a voter without waiting until it has caught up.
pub(crate) fn add(
    client: &Client,
    name: &str,
    format: Format,
    out: &mut dyn Write,
) -> Result<(), OperateError> {
    let is_candidate = |server: &Server| server.is_alive && !server.votes;
    let server = choose(servers_with_leader(client)?, name, is_candidate)?;
    let path = format!("operator/raft/voter?id={}", server.id);
    let votes = || Ok(servers(client)?.iter().any(|other| other.id == server.id && other.votes));
    change_members(|| client.ask_path("PUT", &path, ""), votes, CHECK_INTERVAL)?;
    Ok(format.print_change(&server.name, "voter", "votes", out)?)
}

/// Transfers the leadership to the named server, or to the one with the most complete log.
pub(crate) fn transfer(
    client: &Client,
    name: Option<&str>,
    format: Format,
    out: &mut dyn Write,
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
    Ok(format.print_change(&name, "leader", "leads", out)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) fn server(id: &str, name: &str, is_alive: bool) -> Server {
        let [id, name, address] = [id, name, ""].map(str::to_owned);
        let health = if is_alive { Health::Healthy } else { Health::Unreachable };
        Server { id, name, address, leads: false, votes: true, is_alive, health }
    }

    /// Requests a change at a server that accepts the first request and refuses the others if `refuses` is set. The change
    /// takes effect with the request whose number is `done_at`.
    fn change(refuses: bool, done_at: usize) -> Result<(), String> {
        let requests = std::cell::Cell::new(0);
        let request = || {
            if requests.replace(requests.get() + 1) > 0 && refuses {
                return Err(ClientError::Refused { status: 409, why: "no quorum".to_owned() });
            }
            Ok(String::new())
        };
        let is_done = || Ok(requests.get() >= done_at);
        change_members(request, is_done, Duration::ZERO).map_err(|error| error.to_string())
    }

    #[test]
    fn a_change_that_the_leader_has_dropped_succeeds_later_or_reports_the_refusal() {
        assert_eq!(change(false, 2), Ok(()));
        assert_eq!(change(true, usize::MAX), Err("no quorum".to_owned()));
        assert_eq!(change(true, 3), Ok(()), "the first request was only slow");
        assert_eq!(change(false, usize::MAX), Err(OperateError::Slow.to_string()));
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
