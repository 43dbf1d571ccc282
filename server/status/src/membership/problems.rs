//! Judges the cell and the election by the member list, as a part of the [diagnosis](crate::diagnosis).
//!
//! The servers of a cell gossip their state in tags. So the judgement needs neither a connection to the cell nor the
//! cell's token, and it also holds for a cell that has never formed.

use std::net::SocketAddr;

use serde::Serialize;

use crate::answers::{MemberView, MembersView};
use crate::member_role::{CELL, ELECTION, HEALTH, SERVED_CELL};

/// Maximum number of servers that a sentence names.
const NAMED_MAX: usize = 7;

/// A fault and its fix.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Problem {
    /// Whether something has stopped that used to work.
    pub is_outage: bool,
    /// Whether the fault is an application's, so that it does not change the exit code of `kv-demo doctor`.
    pub is_note: bool,
    /// Description of the fault, as a sentence without a capital and a full stop.
    pub what: String,
    /// Advice, in the same form.
    pub fix: String,
}

impl Problem {
    pub(crate) fn new(what: impl Into<String>, fix: impl Into<String>) -> Self {
        Self { is_outage: false, is_note: false, what: what.into(), fix: fix.into() }
    }

    pub(crate) const fn into_outage(mut self) -> Self {
        self.is_outage = true;
        self
    }
}

/// The faults that the member list shows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Problems {
    /// Reason why the cell does not work. Raft's list of servers is more exact, if the reader can get it.
    pub cell: Option<Problem>,
    /// Reason why the election of this node has no leader.
    pub election: Option<Problem>,
}

impl Problems {
    /// Judges a member list.
    #[must_use]
    pub fn of(view: &MembersView) -> Self {
        Self { cell: judge_cell(view), election: judge_election(view) }
    }
}

fn is_live(member: &MemberView) -> bool {
    matches!(&*member.state, "alive" | "suspect")
}

fn servers(view: &MembersView) -> impl Iterator<Item = &MemberView> {
    view.members.iter().filter(|member| member.tags.contains_key(CELL))
}

/// Returns the address at which a server of a cell expects Raft's connections.
#[must_use]
pub(crate) fn raft_addr(server: &MemberView) -> Option<SocketAddr> {
    let gossip: SocketAddr = server.addr.parse().ok()?;
    Some(SocketAddr::new(gossip.ip(), server.tags.get(CELL)?.parse().ok()?))
}

/// Returns the advice to open the Raft ports of all live servers.
#[must_use]
pub(crate) fn advise_raft_ports(view: &MembersView) -> String {
    let addrs = servers(view).filter(|server| is_live(server)).filter_map(raft_addr);
    let addrs: Vec<String> = addrs.take(NAMED_MAX).map(|addr| addr.to_string()).collect();
    let list =
        if addrs.is_empty() { String::new() } else { format!(" by TCP: {}", addrs.join(", ")) };
    format!("check that the servers reach each other's --peers ports{list}")
}

fn judge_cell(view: &MembersView) -> Option<Problem> {
    let founded = servers(view).filter(|server| server.tags.contains_key(SERVED_CELL));
    let (live, gone): (Vec<_>, Vec<_>) = founded.partition(|server| is_live(server));
    let has_health = |names: &[&str]| {
        // A server that has not announced its health may well have a leader.
        live.iter().any(|it| names.contains(&it.tags.get(HEALTH).map_or("healthy", String::as_str)))
    };
    if has_health(&["healthy", "catching-up"]) || !live.is_empty() && !has_health(&["no-leader"]) {
        return None;
    }
    // Servers that have all left were shut down on purpose.
    if live.is_empty() && gone.iter().all(|server| server.state == "left") {
        return judge_unformed_cell(view);
    }
    let (what, fix) = if live.len() <= gone.len() {
        let names: Vec<&str> = gone.iter().take(NAMED_MAX).map(|server| &*server.name).collect();
        let fix = format!("start these servers again with their --data-dir: {}", names.join(", "));
        ("the cell has lost its quorum, so writes and locks fail", fix)
    } else {
        ("the cell has no leader, so writes and locks fail", advise_raft_ports(view))
    };
    Some(Problem::new(what, fix).into_outage())
}

fn judge_unformed_cell(view: &MembersView) -> Option<Problem> {
    let waiting = servers(view).filter(|server| is_live(server)).count();
    (waiting > 0).then(|| Problem {
        is_outage: false,
        is_note: false,
        what: "the cell has not formed yet, so writes and locks fail".to_owned(),
        fix: format!(
            "start as many servers as --expect says, all with the same --expect and with --join; gossip knows {waiting} \
             so far. If all servers run, {}",
            advise_raft_ports(view)
        ),
    })
}

fn judge_election(view: &MembersView) -> Option<Problem> {
    view.leader.as_ref().filter(|view| view.leader.is_none())?;
    let algorithm = view.members.iter().find(|it| it.name == view.node)?.tags.get(ELECTION)?;
    let takes_part = |it: &&MemberView| is_live(it) && it.tags.get(ELECTION) == Some(algorithm);
    let participants = view.members.iter().filter(takes_part).count();
    Some(Problem {
        is_outage: false,
        is_note: false,
        what: format!("the election by {algorithm} has no leader"),
        fix: format!(
            "if this lasts, start a majority of --expect nodes with --election {algorithm}; gossip knows {participants} \
             so far. Dead voters count towards the majority, so run `kv-demo forget NAME` at every voter for each one that is gone for good"
        ),
    })
}
