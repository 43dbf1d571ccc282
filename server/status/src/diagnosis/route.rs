//! The route that broadcasts take, the members that force it, and configured neighbours that do not exist.
//!
//! One member's flag can move the whole cluster from relays to trees, which promise less. Nothing fails at that moment,
//! so the operator must be told. A node logs the same sentences that `doctor` prints.

use kv_config::names;
use rumormill::{BroadcastRoute, Node};

use super::enumerate;
use super::labels::parse_labels;
use crate::membership::problems::Problem;

/// A member's knowledge about the route of its broadcasts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RouteEvidence {
    /// The [name](BroadcastRoute::name) of the route.
    route: Option<String>,
    /// Names of the members that have links but do not relay. Each of them makes the whole cluster use trees.
    linked: Vec<String>,
    /// Names of the members in mode `classic`.
    classic: Vec<String>,
    /// Configured addresses of neighbours at which no member is known.
    unknown_neighbors: Vec<String>,
}

impl RouteEvidence {
    /// Reads the evidence from a running member.
    #[must_use]
    pub fn of(node: &Node) -> Self {
        let members = |route| {
            let members = node.members_without_relays().filter(|&(_, its)| its == route);
            members.map(|(name, _)| names::text(name)).collect()
        };
        Self {
            route: Some(node.broadcast_route().to_string()),
            linked: members(BroadcastRoute::Trees),
            classic: members(BroadcastRoute::Gossip),
            unknown_neighbors: node.unknown_neighbors().map(|addr| addr.to_string()).collect(),
        }
    }

    /// Reads the evidence from a member's metrics. A text without the metric of the route changes nothing.
    pub(super) fn add_metrics(&mut self, text: &str) {
        let Some(route) = parse_labels(text, "rumormill_broadcast_route", "route", "").pop() else {
            return;
        };
        let members = |route: BroadcastRoute| {
            let further_labels = format!(",route=\"{route}\"");
            parse_labels(text, "rumormill_member_without_relays", "member", &further_labels)
        };
        *self = Self {
            route: Some(route),
            linked: members(BroadcastRoute::Trees),
            classic: members(BroadcastRoute::Gossip),
            unknown_neighbors: parse_labels(text, "rumormill_neighbor_unknown", "address", ""),
        };
    }

    pub(super) fn name(&self) -> Option<&str> {
        self.route.as_deref()
    }

    fn is(&self, route: BroadcastRoute) -> bool {
        self.name() == Some(route.name())
    }

    /// Returns whether the route follows from the settings of the member `own`, whatever the other members do.
    #[must_use]
    pub fn is_own_choice(&self, own: &str) -> bool {
        self.is(BroadcastRoute::Gossip)
            || self.is(BroadcastRoute::Links)
            || self.linked.iter().any(|name| name == own)
    }

    /// Returns the reasons why the broadcasts of the member `own` do not reach all members through relays.
    #[must_use]
    pub fn notes(&self, own: &str) -> Vec<Problem> {
        let Some(route) = &self.route else { return Vec::new() };
        if self.is_own_choice(own) {
            return vec![own_route_note(route, own)];
        }
        forced_route_note(&self.linked).into_iter().chain(classic_note(&self.classic)).collect()
    }

    /// Returns the finding about configured neighbours that are not members, if there are any.
    #[must_use]
    pub fn neighbor_finding(&self) -> Option<Problem> {
        let addrs = enumerate_some(&self.unknown_neighbors)?;
        Some(Problem::new(
            format!("no member has the address of a configured neighbour: {addrs}"),
            "start a node there and let it join, or correct --neighbor. The address must be the one that `kv-demo \
             members` shows for the neighbour",
        ))
    }
}

fn own_route_note(route: &str, own: &str) -> Problem {
    let what = format!(
        "broadcasts travel by {route} instead of relays, because of the settings of this node, {own}"
    );
    let fix = "only relays report every loss. To use them, restart this node in --mode matching, without --neighbor \
               or with --overlay auto, and without --prune off";
    Problem::new(what, fix)
}

fn forced_route_note(linked: &[String]) -> Option<Problem> {
    let names = enumerate_some(linked)?;
    let what =
        format!("broadcasts travel by trees instead of relays, because {names} cannot relay");
    let fix = "trees carry less, and do not report every loss. To use relays, restart the named members without \
               --neighbor or with --overlay auto, and without --prune off";
    Some(Problem::new(what, fix))
}

fn classic_note(classic: &[String]) -> Option<Problem> {
    let names = enumerate_some(classic)?;
    let what =
        format!("broadcasts reach {names} only by gossip, which can lose them without notice");
    let fix = "restart the named members in --mode matching. Until then, a broadcast of any member is limited to 256 KiB";
    Some(Problem::new(what, fix))
}

/// Joins names into a list for a sentence. Returns `None` if there are no names.
fn enumerate_some(names: &[String]) -> Option<String> {
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    (!names.is_empty()).then(|| enumerate(&names))
}
