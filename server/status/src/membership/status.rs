//! The part of the answer to `/status` that comes from gossip.

use std::collections::BTreeMap;

use kv_config::names;
use rumormill::{Instant, Node};
use serde::Serialize;

use super::problems::{Problem, Problems};
use super::{ChangeLog, members_view, now_ms};
use crate::answers::{Exclusions, MemberView, MembersView, StatusView};
use crate::member_role;

/// Maximum number of members in each list.
pub const MEMBERS_SHOWN: usize = 250;
/// Maximum number of name conflicts shown.
const CONFLICTS_SHOWN: usize = 10;

/// Response body of `/status`. [`StatusView`] is public and exhaustive, so new fields stand beside it.
#[derive(Debug, Serialize)]
pub struct StatusBody {
    /// Version of the program, which all packages of the workspace share.
    version: &'static str,
    #[serde(flatten)]
    caveats: Caveats,
    excluded: Exclusions,
    /// The diagnosis, if the client has asked for it.
    #[serde(skip_serializing_if = "Option::is_none")]
    findings: Option<Vec<Problem>>,
    #[serde(flatten, serialize_with = "with_problems")]
    view: StatusView,
}

/// The facts without which a reader would misread a node's keys and services. A cell's server has neither.
#[derive(Debug, Default, Serialize)]
pub struct Caveats {
    /// Whether the store may still lack keys of other nodes.
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    pub is_loading: bool,
    /// Whether the client's token does not cover all keys, so that the lists of keys may be incomplete.
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    pub hides_keys: bool,
    /// Whether the client's token does not cover all services, so that their list and the findings may be incomplete.
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    pub hides_services: bool,
    /// The latest keys that are not UTF-8, percent-encoded, by their positions in the list. The list itself has them in
    /// an escaped form, which another key could spell out.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub binary_keys: BTreeMap<usize, String>,
}

/// Serializes a status together with the judgement of its members.
fn with_problems<S: serde::Serializer>(
    view: &StatusView,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    struct JudgedStatus<'a> {
        #[serde(flatten)]
        view: &'a StatusView,
        problems: Problems,
    }
    JudgedStatus { view, problems: Problems::of(&view.cluster) }.serialize(serializer)
}

impl StatusBody {
    /// Creates a body.
    #[must_use]
    pub const fn new(view: StatusView, caveats: Caveats) -> Self {
        Self {
            version: env!("CARGO_PKG_VERSION"),
            caveats,
            excluded: Exclusions::new(),
            findings: None,
            view,
        }
    }

    /// Adds the members that are missing from the steady view.
    #[must_use]
    pub fn with_excluded(self, mut excluded: Exclusions) -> Self {
        while excluded.len() > MEMBERS_SHOWN {
            excluded.pop_last();
        }
        Self { excluded, ..self }
    }

    /// Adds the result of the [diagnosis](crate::diagnosis), if the client has asked for it.
    #[must_use]
    pub fn with_findings(self, findings: Option<Vec<Problem>>) -> Self {
        Self { findings, ..self }
    }
}

/// Builds a status with the members and the links, but without a store and without services.
#[must_use]
pub fn gossip_status(node: &Node, now: Instant, changes: &ChangeLog) -> StatusView {
    let mut cluster = members_view(node, now, changes);
    while cluster.conflicts.len() > CONFLICTS_SHOWN {
        cluster.conflicts.pop_last();
    }
    let links: Vec<_> = node.links().collect();
    let linked = node.members().filter(|member| links.contains(&member.addr));
    let links: Vec<String> = linked.map(|member| names::text(member.name)).collect();
    let members_left_out = truncate_members(&mut cluster, &links);
    StatusView {
        now_ms: now_ms(),
        unready: None,
        cluster,
        members_left_out,
        links,
        behind: Vec::new(),
        store: None,
        services: Vec::new(),
        services_left_out: 0,
        file_errors: Vec::new(),
    }
}

/// Truncates the member list, preferring this node, its links, servers and members that are not alive. Returns the number
/// omitted.
fn truncate_members(cluster: &mut MembersView, links: &[String]) -> usize {
    let left_out = cluster.members.len().saturating_sub(MEMBERS_SHOWN);
    if left_out > 0 {
        let own = &cluster.node;
        let is_plain = |member: &MemberView| {
            let is_server = member.tags.contains_key(member_role::CELL);
            member.name != *own
                && member.state == "alive"
                && !is_server
                && !links.contains(&member.name)
        };
        // The key is cached, because computing it searches all links.
        cluster.members.sort_by_cached_key(|member| (member.name != *own, is_plain(member)));
        cluster.members.truncate(MEMBERS_SHOWN);
        cluster.members.sort_by(|a, b| a.name.cmp(&b.name));
    }
    left_out
}
