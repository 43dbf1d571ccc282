//! Log of membership changes with human-readable causes, for `members --watch`.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;

use kv_config::names::text;
use kv_config::tag::{Tags, tags_of};
use rumormill::wire::tags::Advert;
use rumormill::{EventKind, Member, NodeName, Reach};

use crate::answers::{Change, ChangeKind};
use crate::port_diagnosis::why_not_joined;

/// Maximum number of changes kept; older changes are dropped.
pub const CHANGES_MAX: usize = 1_024;

/// The latest changes.
#[derive(Debug, Default)]
pub struct ChangeLog {
    changes: VecDeque<Change>,
    last: u64,
}

impl ChangeLog {
    /// Records an event if it concerns membership, and returns the new entry. `member` is the event's [`subject`], if
    /// the node still knows that member.
    pub fn record(
        &mut self,
        at_ms: u64,
        fact: &EventKind,
        own: &NodeName,
        member: Option<&Member<'_>>,
    ) -> Option<&Change> {
        let (what, name, cause) = describe(fact, own)?;
        let (addr, tags) = match member {
            Some(member) => (Some(member.addr), tags_of(member)),
            None if subject(fact).is_some() => self.last_seen(&name),
            None => (None, Tags::new()),
        };
        self.last += 1;
        if self.changes.len() == CHANGES_MAX {
            self.changes.pop_front();
        }
        self.changes.push_back(Change {
            number: self.last,
            at_ms,
            what,
            member: name,
            cause,
            addr,
            tags,
        });
        self.changes.back()
    }

    /// Returns the last recorded address and tags of a member that has been reaped.
    fn last_seen(&self, name: &str) -> (Option<SocketAddr>, Tags) {
        let last =
            self.changes.iter().rev().find(|change| change.member == name && change.addr.is_some());
        last.map(|change| (change.addr, change.tags.clone())).unwrap_or_default()
    }

    /// Returns the changes with numbers above `after`, oldest first.
    #[must_use]
    pub fn since(&self, after: u64) -> Vec<Change> {
        self.changes.iter().filter(|change| change.number > after).cloned().collect()
    }

    /// Returns the latest report on each name conflict of the last `within_ms`, with its age: no event marks the end of
    /// a conflict.
    #[must_use]
    pub fn conflicts(&self, now_ms: u64, within_ms: u64) -> BTreeMap<String, String> {
        let conflicts = self.changes.iter().filter(|change| change.what == ChangeKind::Conflict);
        let recent = conflicts.filter_map(|change| {
            let ago_ms = now_ms.saturating_sub(change.at_ms);
            let text_with_age = || format!("{} (last seen {} s ago)", change.cause, ago_ms / 1_000);
            (ago_ms <= within_ms).then(|| (change.member.clone(), text_with_age()))
        });
        recent.collect()
    }

    /// Returns the number of the last change.
    #[must_use]
    pub const fn last(&self) -> u64 {
        self.last
    }
}

/// Returns the member that an event is about.
#[must_use]
pub const fn subject(fact: &EventKind) -> Option<&NodeName> {
    match fact {
        EventKind::Joined { name, .. }
        | EventKind::Updated { name, .. }
        | EventKind::Restarted { name, .. }
        | EventKind::Suspected { name, .. }
        | EventKind::Recovered { name, .. }
        | EventKind::ReachChanged { name, .. }
        | EventKind::Failed { name, .. }
        | EventKind::Left { name, .. }
        | EventKind::Reaped { name } => Some(name),
        _ => None,
    }
}

fn describe_update(before: &[u8], after: &[u8]) -> String {
    let role = |meta| Advert::find(meta).map(|advert| (advert.epoch, advert.capabilities));
    match role(before).zip(role(after)) {
        Some((old, new)) if old.0 == new.0 && old.1 != new.1 => {
            "its region or its role for broadcasts has changed".to_owned()
        }
        _ => format!("its meta went from {} to {} bytes", before.len(), after.len()),
    }
}

fn describe(fact: &EventKind, own: &NodeName) -> Option<(ChangeKind, String, String)> {
    let (what, member, cause) = match fact {
        EventKind::Joined { name, addr, .. } => {
            let cause = if name == own { "this node has started" } else { "it is alive" };
            (ChangeKind::Joined, text(name), format!("{cause}, at {addr}"))
        }
        EventKind::Updated { name, before, meta } => {
            (ChangeKind::Updated, text(name), describe_update(before, meta))
        }
        EventKind::Restarted { name, .. } => {
            (ChangeKind::Restarted, text(name), "its boot epoch changed".to_owned())
        }
        EventKind::Suspected { name, accuser, incarnation } => {
            let cause = if accuser == own {
                "it answered none of this node's probes, direct or through others".to_owned()
            } else {
                format!("{} says that it does not answer", text(accuser))
            };
            (ChangeKind::Suspected, text(name), format!("{cause} (incarnation {incarnation})"))
        }
        EventKind::Recovered { name, incarnation } => {
            let cause = format!("it refuted the suspicion with incarnation {incarnation}");
            (ChangeKind::Recovered, text(name), cause)
        }
        EventKind::ReachChanged { name, reach } => {
            (ChangeKind::Reach, text(name), describe_reach(*reach))
        }
        EventKind::Failed { name, accusers, .. } => {
            (ChangeKind::Failed, text(name), describe_failure(accusers))
        }
        EventKind::Left { name, .. } => {
            (ChangeKind::Left, text(name), "it sent a leave message".to_owned())
        }
        EventKind::Reaped { name } => {
            (ChangeKind::Reaped, text(name), "it has been dead or left for a long time".to_owned())
        }
        EventKind::Conflict { name, existing, other } => {
            (ChangeKind::Conflict, text(name), describe_conflict(*existing, *other))
        }
        EventKind::NameTaken { by } => (ChangeKind::Conflict, text(own), describe_name_taken(*by)),
        EventKind::Refuted { accuser, incarnation } => {
            let why = match accuser {
                // The accuser is the local node after a leave message, and after an entry of a peer's member list.
                Some(accuser) if accuser == own => {
                    "others listed this node as left, dead or suspect, as after a restart or a partition"
                }
                Some(accuser) => &*format!("{} said that this node does not answer", text(accuser)),
                None => "others knew something else about this node, perhaps from its last run",
            };
            let cause = format!("{why}; it answered with incarnation {incarnation}");
            (ChangeKind::Refuted, text(own), cause)
        }
        EventKind::SeedReached { seed } => {
            (ChangeKind::SeedReached, seed.to_string(), "it answered".to_owned())
        }
        EventKind::SeedFailed { seed, attempts, retry_after, reason } => {
            let pause = retry_after.as_secs_f32();
            let reason = why_not_joined(reason);
            let cause = format!("{reason} (attempt {attempts}); next one in {pause:.1} s");
            (ChangeKind::SeedFailed, seed.to_string(), cause)
        }
        EventKind::OverlayDegraded { lost, beyond } => {
            (ChangeKind::Degraded, text(own), describe_degraded(lost, beyond.as_ref()))
        }
        EventKind::Resync { dropped } => {
            (ChangeKind::Resync, text(own), format!("{dropped} changes were lost"))
        }
        _ => return None,
    };
    Some((what, member, cause))
}

fn describe_conflict(existing: SocketAddr, other: SocketAddr) -> String {
    format!(
        "{existing} has this name and {other} claims it: give one of the two another --name, unless one has \
         moved"
    )
}

fn describe_name_taken(by: SocketAddr) -> String {
    format!("{by} has this name, and others know only that one: give this node another --name")
}

fn describe_reach(reach: Reach) -> String {
    // The name of a tunnel's reach is no subject for a sentence, and its hint explains the tunnel.
    let transports = if reach == Reach::Tunneled { Reach::StreamsOnly } else { reach };
    format!("{transports} get through to it from this node{}", reach_hint(reach))
}

/// Returns the likely cause why only one of UDP and TCP works.
const fn reach_hint(reach: Reach) -> &'static str {
    match reach {
        Reach::Both => "",
        Reach::DatagramsOnly => ": a firewall may block TCP",
        Reach::Tunneled => ": a firewall may block UDP, so datagrams take TCP",
        Reach::StreamsOnly => {
            ": a firewall may block UDP, or replies are misrouted because --advertise is wrong here"
        }
    }
}

fn describe_degraded(lost: &[SocketAddr], beyond: Option<&NodeName>) -> String {
    let lost: Vec<String> = lost.iter().map(SocketAddr::to_string).collect();
    let lost = lost.join(", ");
    match beyond {
        Some(member) => format!(
            "the list has fallen apart: {lost} cannot be reached, and news came from {} instead",
            text(member)
        ),
        None => format!("the list has fallen apart: {lost} cannot be reached"),
    }
}

fn describe_failure(accusers: &[NodeName]) -> String {
    let mut cause = "the suspicion timed out here".to_owned();
    if !accusers.is_empty() {
        let names: Vec<String> = accusers.iter().map(text).collect();
        cause.push_str("; accused by ");
        cause.push_str(&names.join(", "));
    }
    cause
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(name: &str) -> NodeName {
        NodeName::new(name).unwrap()
    }

    #[test]
    fn a_failure_names_its_accusers() {
        let (own, victim) = (name("a"), name("v"));
        let fact = EventKind::Failed {
            name: victim.clone(),
            addr: "127.0.0.1:1".parse().unwrap(),
            reported_by: own.clone(),
            accusers: vec![name("b"), name("c")],
        };
        let cause = describe(&fact, &own).unwrap().2;
        assert_eq!(cause, "the suspicion timed out here; accused by b, c");
    }

    #[test]
    fn a_blocked_transport_is_reported_with_likely_causes() {
        let fact = EventKind::ReachChanged { name: name("v"), reach: Reach::StreamsOnly };
        let (what, member, cause) = describe(&fact, &name("a")).unwrap();
        assert_eq!((what.name(), &*member), ("reach", "v"));
        assert!(cause.starts_with("streams only get through to it from this node: "), "{cause}");
        assert!(cause.contains("firewall") && cause.contains("--advertise"), "{cause}");
    }

    #[test]
    fn a_node_does_not_accuse_itself() {
        let cause = |accuser: Option<&str>| {
            let fact = EventKind::Refuted {
                accuser: accuser.map(name),
                incarnation: rumormill::Incarnation(7),
            };
            describe(&fact, &name("b")).unwrap().2
        };
        assert!(cause(Some("b")).starts_with("others listed"), "{}", cause(Some("b")));
        assert!(cause(Some("c")).starts_with("c said"), "{}", cause(Some("c")));
        assert!(cause(None).ends_with("; it answered with incarnation 7"), "{}", cause(None));
    }

    #[test]
    fn name_conflicts_are_remembered_for_a_while() {
        let (mut log, addr) = (ChangeLog::default(), |port| ([127, 0, 0, 1], port).into());
        for (at, port) in [(1_000, 2), (5_000, 3)] {
            let fact =
                EventKind::Conflict { name: name("v"), existing: addr(1), other: addr(port) };
            log.record(at, &fact, &name("a"), None);
        }
        let conflicts = log.conflicts(12_000, 11_000);
        assert!(conflicts["v"].contains("127.0.0.1:3") && conflicts["v"].contains("--name"));
        assert!(conflicts["v"].ends_with("(last seen 7 s ago)"), "{conflicts:?}");
        assert!(log.conflicts(12_000, 6_999).is_empty());
    }

    #[test]
    fn a_broken_overlay_is_reported_with_the_lost_links() {
        let lost = vec!["127.0.0.1:7".parse().unwrap(), "127.0.0.1:8".parse().unwrap()];
        let fact = EventKind::OverlayDegraded { lost: lost.clone(), beyond: Some(name("v")) };
        let (what, member, cause) = describe(&fact, &name("a")).unwrap();
        assert_eq!((what.name(), &*member), ("degraded", "a"));
        let expected = "the list has fallen apart: 127.0.0.1:7, 127.0.0.1:8 cannot be reached";
        assert_eq!(cause, format!("{expected}, and news came from v instead"));
        let alone = EventKind::OverlayDegraded { lost, beyond: None };
        assert_eq!(describe(&alone, &name("a")).unwrap().2, expected);
    }

    #[test]
    fn the_log_keeps_the_latest_and_numbers_all() {
        let mut log = ChangeLog::default();
        let fact = EventKind::Left { name: name("v"), addr: "127.0.0.1:1".parse().unwrap() };
        for _ in 0..CHANGES_MAX + 5 {
            log.record(7, &fact, &name("a"), None);
        }
        let last = CHANGES_MAX as u64 + 5;
        assert_eq!(log.last(), last);
        assert_eq!(log.since(0).len(), CHANGES_MAX);
        assert_eq!(
            log.since(last - 2).iter().map(|c| c.number).collect::<Vec<_>>(),
            [last - 1, last]
        );
        assert!(log.record(7, &EventKind::LeaveDone, &name("a"), None).is_none());
    }
}
