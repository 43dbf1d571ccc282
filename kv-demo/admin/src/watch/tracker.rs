//! Last known state of the watched members.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use kv_config::tag::{Tag, Tags, has_tags};
use kv_status::answers::{Change, ChangeKind, MemberView, MembersView};

/// Address and tags of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct MemberInfo {
    pub(super) addr: Option<SocketAddr>,
    pub(super) tags: Tags,
}

/// Event for a handler, named as in Serf.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct MemberEvent {
    pub(super) event: &'static str,
    pub(super) member: String,
    pub(super) info: MemberInfo,
}

#[derive(Debug)]
pub(super) struct MemberTracker {
    wanted: Vec<Tag>,
    live: BTreeMap<String, MemberInfo>,
    own_name: String,
    own_tags: Tags,
}

const JOIN: &str = "member-join";
const UPDATE: &str = "member-update";
const FAILED: &str = "member-failed";
const LEAVE: &str = "member-leave";

/// Returns Serf's name for a change. `None` if Serf has no such event.
const fn event(what: ChangeKind) -> Option<&'static str> {
    match what {
        ChangeKind::Joined => Some(JOIN),
        ChangeKind::Updated | ChangeKind::Restarted => Some(UPDATE),
        ChangeKind::Failed => Some(FAILED),
        ChangeKind::Left => Some(LEAVE),
        ChangeKind::Reaped => Some("member-reap"),
        _ => None,
    }
}

impl MemberTracker {
    /// Creates an empty list. Members that lack one of the `wanted` tags are ignored.
    pub(super) fn new(own_name: &str, wanted: &[Tag]) -> Self {
        let own_name = own_name.to_owned();
        Self { wanted: wanted.to_vec(), live: BTreeMap::new(), own_name, own_tags: Tags::new() }
    }

    /// Name and tags of the node that is queried.
    pub(super) fn watched_node(&self) -> (&str, &Tags) {
        (&self.own_name, &self.own_tags)
    }

    /// Whether a change is about a member that has the wanted tags, or had them until now.
    pub(super) fn matches_filter(&self, change: &Change) -> bool {
        self.wanted.is_empty()
            || has_tags(&change.tags, &self.wanted)
            || self.live.contains_key(&change.member)
    }

    /// Applies a change. Returns the event for the handler, if any.
    pub(super) fn apply(&mut self, change: &Change) -> Option<MemberEvent> {
        let event = event(change.what)?;
        let info = MemberInfo { addr: change.addr, tags: change.tags.clone() };
        if change.member == self.own_name {
            self.own_tags.clone_from(&info.tags);
        }
        let matches_filter = self.matches_filter(change);
        if matches!(event, JOIN | UPDATE) && has_tags(&info.tags, &self.wanted) {
            self.live.insert(change.member.clone(), info.clone());
        } else {
            self.live.remove(&change.member);
        }
        matches_filter.then(|| MemberEvent { event, member: change.member.clone(), info })
    }

    /// Replaces the list by the node's current members. Returns the events that explain the differences.
    pub(super) fn replace_all(&mut self, view: &MembersView) -> Vec<MemberEvent> {
        let mut before = core::mem::take(&mut self.live);
        let (mut came, mut changed, mut gone) = (Vec::new(), Vec::new(), Vec::new());
        for member in &view.members {
            let info = MemberInfo::of(member);
            if member.name == view.node {
                self.own_tags.clone_from(&info.tags);
            }
            let old = before.remove(&member.name);
            let is_live = matches!(&*member.state, "alive" | "suspect");
            let is_wanted = has_tags(&info.tags, &self.wanted);
            let happened =
                |event| MemberEvent { event, member: member.name.clone(), info: info.clone() };
            match old {
                None if is_live && is_wanted => came.push(happened(JOIN)),
                Some(_) if member.state == "left" => gone.push(happened(LEAVE)),
                Some(_) if !is_live => gone.push(happened(FAILED)),
                Some(old) if old != info => changed.push(happened(UPDATE)),
                _ => {}
            }
            if is_live && is_wanted {
                self.live.insert(member.name.clone(), info);
            }
        }
        // Members that the node no longer lists at all.
        let missing = |(member, info)| MemberEvent { event: FAILED, member, info };
        gone.extend(before.into_iter().map(missing));
        gone.sort_by_key(|happened| happened.event);
        [gone, came, changed].concat()
    }
}

impl MemberInfo {
    fn of(member: &MemberView) -> Self {
        Self { addr: member.addr.parse().ok(), tags: member.tags.clone() }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    fn tags(role: &str) -> Tags {
        [("role", role)].into_iter().map(|(k, v)| (k.to_owned(), v.to_owned())).collect()
    }

    pub(in super::super) fn change(
        number: u64,
        what: ChangeKind,
        member: &str,
        role: &str,
    ) -> Change {
        let (member, cause) = (member.to_owned(), "because".to_owned());
        let addr = "10.0.0.1:1".parse().ok();
        Change { number, at_ms: 0, what, member, cause, addr, tags: tags(role) }
    }

    fn view(members: &[(&str, &str, &str)]) -> MembersView {
        let member = |&(name, state, role): &(&str, &str, &str)| MemberView {
            name: name.to_owned(),
            addr: "10.0.0.1:1".to_owned(),
            state: state.to_owned(),
            since_ms: 0,
            incarnation: 1,
            versions: [1, 5, 2, 0, 0, 0],
            reach: String::new(),
            rtt_us: None,
            rumormill: true,
            tags: tags(role),
            meta: String::new(),
        };
        MembersView {
            node: "a".to_owned(),
            live: 0,
            health: 0,
            seeds_waiting: 0,
            last_change: 0,
            conflicts: BTreeMap::new(),
            leader: None,
            members: members.iter().map(member).collect(),
        }
    }

    fn told(happened: &[MemberEvent]) -> Vec<(&str, &str)> {
        happened.iter().map(|happened| (happened.event, &*happened.member)).collect()
    }

    #[test]
    fn missed_events_are_derived_from_the_members() {
        let mut known = MemberTracker::new("a", &[]);
        let there = known.replace_all(&view(&[
            ("a", "alive", "db"),
            ("b", "suspect", "web"),
            ("c", "alive", "web"),
            ("d", "alive", "web"),
            ("e", "alive", "web"),
            ("f", "dead", "web"),
        ]));
        assert_eq!(told(&there), ["a", "b", "c", "d", "e"].map(|name| (JOIN, name)));
        assert_eq!(known.watched_node(), ("a", &tags("db")));
        let since = known.replace_all(&view(&[
            ("a", "alive", "db"),
            ("b", "dead", "web"),
            ("c", "left", "web"),
            ("d", "alive", "db"),
            ("f", "alive", "web"),
        ]));
        assert_eq!(
            told(&since),
            [(FAILED, "b"), (FAILED, "e"), (LEAVE, "c"), (JOIN, "f"), (UPDATE, "d")]
        );
        assert!(
            known
                .replace_all(&view(&[
                    ("a", "alive", "db"),
                    ("d", "alive", "db"),
                    ("f", "alive", "web")
                ]))
                .is_empty()
        );
    }

    #[test]
    fn a_member_that_loses_the_wanted_tag_gets_a_last_event() {
        let mut known = MemberTracker::new("a", &["role=web".parse().unwrap()]);
        let mut note =
            |what, member, role| known.apply(&change(1, what, member, role)).map(|it| it.event);
        assert_eq!(note(ChangeKind::Joined, "b", "db"), None);
        assert_eq!(note(ChangeKind::Updated, "b", "web"), Some(UPDATE));
        assert_eq!(note(ChangeKind::Suspected, "b", "web"), None);
        assert_eq!(note(ChangeKind::Updated, "b", "db"), Some(UPDATE));
        assert_eq!(note(ChangeKind::Failed, "b", "db"), None);
        assert_eq!(note(ChangeKind::Joined, "c", "web"), Some(JOIN));
        assert_eq!(note(ChangeKind::Left, "c", "web"), Some(LEAVE));
        assert_eq!(note(ChangeKind::Reaped, "c", "web"), Some("member-reap"));
    }
}
