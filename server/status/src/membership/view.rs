//! The answer to `/members`.

use std::time::Duration;

use kv_config::names;
use kv_config::tag::tags_of;
use rumormill::{Instant, Member, Node};

use super::changes::ChangeLog;
use super::now_ms;
use crate::answers::{ExclusionView, Exclusions, MemberView, MembersView};

/// Time for which a dead or departed member is shown. The node may keep the tombstone for longer, so that stale gossip
/// does not resurrect the member.
const GONE_SHOWN: Duration = Duration::from_secs(600);

/// Time for which a name conflict is shown. A lasting conflict is reported again at each push/pull: every 30 s, or 60 s
/// with the WAN preset.
pub const CONFLICT_SHOWN_MS: u64 = 75_000;

/// Builds the member list, sorted by name.
#[must_use]
pub fn members_view(node: &Node, now: Instant, changes: &ChangeLog) -> MembersView {
    let is_shown = |member: &Member<'_>| {
        member.state.is_live() || now.saturating_since(member.since) <= GONE_SHOWN
    };
    let shown = node.members().filter(is_shown);
    let mut members: Vec<MemberView> = shown.map(|member| member_view(&member, now)).collect();
    members.sort_by(|a, b| a.name.cmp(&b.name));
    MembersView {
        node: names::text(node.local().name),
        live: node.live_members(),
        health: node.health(),
        seeds_waiting: node.gauges().seeds_waiting(),
        last_change: changes.last(),
        conflicts: changes.conflicts(now_ms(), CONFLICT_SHOWN_MS),
        leader: None,
        members,
    }
}

/// Lists the live members that are missing from the steady view.
#[must_use]
pub fn exclusions(node: &Node, now: Instant) -> Exclusions {
    let excluded = node.excluded_members().map(|(member, exclusion)| {
        let since = now.saturating_since(exclusion.since).as_millis();
        let view = ExclusionView {
            reason: exclusion.reason.to_string(),
            cause: exclusion.reason.explanation().to_owned(),
            since_ms: u64::try_from(since).unwrap_or(u64::MAX),
        };
        (names::text(member.name), view)
    });
    excluded.collect()
}

fn member_view(member: &Member<'_>, now: Instant) -> MemberView {
    let since = now.saturating_since(member.since).as_millis();
    MemberView {
        name: names::text(member.name),
        addr: member.addr.to_string(),
        state: member.state.to_string(),
        since_ms: u64::try_from(since).unwrap_or(u64::MAX),
        incarnation: member.incarnation.0,
        versions: *member.versions.marked(0).as_bytes(),
        reach: member.reach.to_string(),
        rtt_us: member.rtt.map(|rtt| u64::try_from(rtt.as_micros()).unwrap_or(u64::MAX)),
        rumormill: member.takes_envelopes(),
        tags: tags_of(member),
        meta: meta_text(member.meta),
    }
}

/// Returns a member's metadata as text, escaped if it is binary.
fn meta_text(meta: &[u8]) -> String {
    let text = core::str::from_utf8(meta).ok().filter(|text| !text.contains(char::is_control));
    text.map_or_else(|| meta.escape_ascii().to_string(), ToOwned::to_owned)
}

#[cfg(test)]
mod tests {
    use rumormill::wire::message::{Accusation, Alive, Message};
    use rumormill::wire::msgpack::Blob;
    use rumormill::{BootEpoch, Config, Identity, Incarnation, NodeName, Params};

    use super::*;

    #[test]
    fn a_member_that_is_gone_is_shown_for_a_while() {
        let incarnation = Incarnation(1);
        let identity = Identity {
            name: NodeName::new("a").unwrap(),
            addr: "10.0.0.1:1".parse().unwrap(),
            incarnation,
            boot_epoch: BootEpoch(1),
        };
        let params = Params::try_from(Config::memberlist()).unwrap();
        let mut node = Node::new(Instant::ZERO, identity, params, [7; 32]);
        let (name, addr, versions) = (&b"b"[..], &[10, 0, 0, 2][..], &[1, 5, 2, 0, 0, 0][..]);
        let alive = Alive {
            incarnation,
            node: name.into(),
            addr: addr.into(),
            port: 1,
            meta: Blob::Nil,
            vsn: versions.into(),
        };
        let leave = Accusation { incarnation, node: name.into(), from: name.into() };
        for message in [Message::Alive(alive), Message::Dead(leave)] {
            let mut bytes = Vec::new();
            message.encode(&mut bytes).unwrap();
            node.handle_packet(Instant::ZERO, "10.0.0.2:1".parse().unwrap(), &bytes).unwrap();
        }
        let shown = |after| {
            let view = members_view(&node, Instant::ZERO + after, &ChangeLog::default());
            view.members.len()
        };
        assert_eq!(shown(GONE_SHOWN), 2);
        assert_eq!(shown(GONE_SHOWN + Duration::from_secs(1)), 1);
    }
}
