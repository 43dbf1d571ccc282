//! The gossip cluster of a cell, as one of its servers lists it.

use std::collections::BTreeMap;

use kv_common::cell_tags::{ID, LOST_CELL, SERVED_CELL};
use kv_terminal::terminal::escape;
use rumormill_lock::ClientError;
use rumormill_lock::blocking::Client;
use serde::Deserialize;

use crate::cell::redis_stats::parse;

/// The status of a member that is alive, as in Serf.
const ALIVE: u8 = 1;

/// A member of the gossip cluster.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Member {
    name: String,
    tags: BTreeMap<String, String>,
    status: u8,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct AgentSelf {
    member: Member,
}

/// The gossip cluster of a server.
#[derive(Debug)]
pub(crate) struct Members {
    own: Member,
    all: Vec<Member>,
}

impl Members {
    /// Asks a server or a node. `is_in_cell` returns whether the cell has a server with an id.
    pub(crate) fn fetch(
        client: &Client,
        is_in_cell: impl Fn(&str) -> bool,
    ) -> Result<Self, ClientError> {
        let AgentSelf { member: mut own } = parse(&client.get_path("agent/self")?)?;
        let all: Vec<Member> = parse(&client.get_path("agent/members")?)?;
        // A node describes itself, so one of the cell's servers has to stand for the cell.
        if !own.tags.contains_key(ID) {
            let is_server = |it: &&Member| {
                it.tags.contains_key(SERVED_CELL)
                    && it.tags.get(ID).is_some_and(|id| is_in_cell(id))
            };
            own = all.iter().find(is_server).cloned().unwrap_or(own);
        }
        Ok(Self { own, all })
    }

    /// A warning if servers of another cell are there: two cells give out the same locks. Empty if there are none.
    pub(crate) fn warning(&self) -> String {
        let is_other = |member: &&Member| {
            let cell = member.tags.get(SERVED_CELL);
            let is_own_or_lost =
                cell == self.own.tags.get(SERVED_CELL) || cell == self.own.tags.get(LOST_CELL);
            member.status == ALIVE && cell.is_some() && !is_own_or_lost
        };
        let others = self.all.iter().filter(is_other).map(|member| escape(&member.name));
        let others = others.collect::<Vec<_>>().join(", ");
        if others.is_empty() || !self.own.tags.contains_key(SERVED_CELL) {
            return String::new();
        }
        format!(
            "\nanother cell runs in this gossip cluster, so that two clients can hold the same lock: {others}\n\
             keep one: save the keys of the other with `kv-demo cell backup`, stop its servers, empty their --data-dir and \
             start them again\n"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(name: &str, status: u8, tags: &[(&str, &str)]) -> Member {
        let tags = tags.iter().map(|&(key, value)| (key.to_owned(), value.to_owned()));
        Member { name: name.to_owned(), tags: tags.collect(), status }
    }

    #[test]
    fn live_servers_of_another_cell_are_named() {
        let own = member("a", 1, &[(SERVED_CELL, "x"), (LOST_CELL, "w")]);
        let fine = vec![
            own.clone(),
            member("b", 1, &[(SERVED_CELL, "x")]),
            member("waits", 1, &[]),
            member("dead", 4, &[(SERVED_CELL, "y")]),
            member("lost", 1, &[(SERVED_CELL, "w")]),
        ];
        assert_eq!(Members { own: own.clone(), all: fine }.warning(), "");
        let all = vec![member("c\u{1b}[2J", 1, &[(SERVED_CELL, "y")])];
        let warning = Members { own, all }.warning();
        assert!(warning.contains("another cell runs") && !warning.contains('\u{1b}'), "{warning}");
    }
}
