//! A cell's list of servers, and the quorum that follows from it.

use serde_json::{Value, json};

/// A server in the cell's list.
#[derive(Debug)]
pub(super) struct CellServer {
    pub(super) name: String,
    is_leader: bool,
    is_voter: bool,
    /// Name of the server's state, such as `healthy` or `disk-full`.
    pub(super) health: String,
}

/// The servers of a cell, as one of them sees them. The list is empty if that server has not joined a cell.
#[derive(Debug)]
pub struct CellReport(pub(super) Vec<CellServer>);

impl CellReport {
    /// Parses the response of `/v1/operator/raft/configuration`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        Self::from_json(&serde_json::from_str(text).ok()?)
    }

    pub(super) fn from_json(response: &Value) -> Option<Self> {
        let server = |server: &Value| {
            // Consul lists neither the health nor the field `Alive`.
            let fallback = if server["Alive"] == false { "unreachable" } else { "healthy" };
            CellServer {
                name: server["Node"].as_str().unwrap_or_default().to_owned(),
                is_leader: server["Leader"] == true,
                is_voter: server["Voter"] == true,
                health: server["Health"].as_str().unwrap_or(fallback).to_owned(),
            }
        };
        let mut servers: Vec<_> = response["Servers"].as_array()?.iter().map(server).collect();
        // Raft's order means nothing to a reader, and differs from one cell to the next.
        servers.sort_by(|a, b| a.name.cmp(&b.name));
        Some(Self(servers))
    }

    /// Returns the leader. A follower goes on naming a dead leader until the next election.
    pub(super) fn leader(&self) -> Option<&str> {
        let leader = self.0.iter().find(|it| it.is_leader && it.health != "unreachable");
        leader.map(|leader| &*leader.name)
    }

    /// Returns whether the cell has a leader. A server that is cut off knows no leader, but gossip still tells it that a
    /// quorum of the others is healthy.
    pub(super) fn has_leader(&self) -> bool {
        let is_cut_off = self.0.iter().any(|server| server.health == "no-leader");
        self.leader().is_some() || is_cut_off && self.healthy_voters() >= self.quorum()
    }

    fn count_voters(&self, matches: fn(&str) -> bool) -> usize {
        self.0.iter().filter(|server| server.is_voter && matches(&server.health)).count()
    }

    pub(super) fn voters(&self) -> usize {
        self.count_voters(|_| true)
    }

    pub(super) fn healthy_voters(&self) -> usize {
        self.count_voters(|health| health == "healthy")
    }

    pub(super) fn quorum(&self) -> usize {
        self.voters() / 2 + 1
    }

    pub(super) fn failure_tolerance(&self) -> usize {
        self.healthy_voters().saturating_sub(self.quorum())
    }

    pub(super) fn has_running_quorum(&self) -> bool {
        self.count_voters(|health| health != "unreachable") >= self.quorum()
    }

    /// Returns whether the cell is in a state that every election causes for a moment.
    #[must_use]
    pub fn is_settling(&self) -> bool {
        let is_passing =
            |server: &CellServer| matches!(&*server.health, "no-leader" | "catching-up");
        self.has_running_quorum() && (self.leader().is_none() || self.0.iter().any(is_passing))
    }

    pub(super) fn is_dead(&self, name: &str) -> bool {
        self.0.iter().any(|server| server.name == name && server.health == "unreachable")
    }

    /// Returns the leader and the health of the voters, as a line of text.
    #[must_use]
    pub fn summary(&self) -> String {
        let unknown = if self.has_leader() { "the leader is not heard" } else { "no leader" };
        let leader = self.leader().map_or_else(|| unknown.to_owned(), |it| format!("{it} leads"));
        let (healthy, voters, spare) =
            (self.healthy_voters(), self.voters(), self.failure_tolerance());
        format!("{leader}; {healthy} of {voters} voters are healthy; {spare} more can fail")
    }

    /// Returns the same figures as [`summary`](Self::summary), as a JSON object.
    #[must_use]
    pub fn to_json(&self) -> Value {
        json!({
            "leader": self.leader(),
            "voters": self.voters(),
            "healthy_voters": self.healthy_voters(),
            "failure_tolerance": self.failure_tolerance(),
        })
    }
}
