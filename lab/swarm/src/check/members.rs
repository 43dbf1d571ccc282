//! Checks each simulated node's member list against its previous state and against what the members announced.

use rumormill::{Instant, Member, MemberState, Node};
use rumormill_sim::ProcessId;

use super::{Checker, MemberRecord, Rule, Statement, digest};

impl Checker {
    pub(super) fn check_members(&mut self, at: Instant, id: ProcessId, node: &Node) {
        // Moved out, so that `self` can be borrowed during the iteration.
        let mut seen = core::mem::take(&mut self.observed(id).members);
        let resynced = core::mem::take(&mut self.observed(id).resynced);
        let mut members = 0;
        for (index, member) in node.members().enumerate() {
            members = index + 1;
            align(&mut seen, index, &member);
            match seen.get_mut(index).filter(|seen| seen.name == *member.name) {
                Some(seen) if is_same(seen, &member) => {}
                Some(seen) => {
                    let mut now = record_of(at, &member);
                    if !seen.state.is_live() && !now.state.is_live() {
                        now.gone_at = seen.gone_at;
                    }
                    self.compare(at, id, seen, &now);
                    self.check_owner(at, id, node, (seen, &now));
                    *seen = now;
                }
                None => {
                    let mut now = record_of(at, &member);
                    if resynced {
                        // The time of departure is irrelevant for this comparison.
                        now.gone_at = now.gone_at.and(Some(Instant::ZERO));
                    }
                    self.check_cluster(at, id, node, &now);
                    self.check_statement(at, id, &now);
                    seen.insert(index, now);
                }
            }
        }
        seen.truncate(members);
        self.observed(id).members = seen;
    }

    fn compare(&mut self, at: Instant, id: ProcessId, before: &MemberRecord, now: &MemberRecord) {
        self.check_statement(at, id, now);
        if before.addr != now.addr || self.excused.contains(&now.name) {
            return;
        }
        let detail = || {
            let (was, is) = (before.incarnation, now.incarnation);
            format!("{} was {} at {was}, is {} at {is}", now.name, before.state, now.state)
        };
        if now.incarnation < before.incarnation {
            self.record_breach(Rule::IncarnationFell, at, id, detail());
        }
        let is_back = !before.state.is_live() && now.state.is_live();
        if is_back && now.incarnation <= before.incarnation {
            self.record_breach(Rule::Resurrected, at, id, detail());
        }
    }

    /// Checks that forged statements about a member stay within bounds.
    fn check_owner(
        &mut self,
        at: Instant,
        id: ProcessId,
        node: &Node,
        (before, now): (&MemberRecord, &MemberRecord),
    ) {
        if self.owners.has_leapt(before, now) {
            let detail =
                format!("{}: from {} to {}", now.name, before.incarnation, now.incarnation);
            self.record_breach(Rule::Leapt, at, id, detail);
        }
        if before.addr != now.addr && self.owners.is_hijacked(at, before, now, node.params()) {
            let detail =
                format!("{}, {}: from {} to {}", now.name, before.state, before.addr, now.addr);
            self.record_breach(Rule::Hijacked, at, id, detail);
        }
    }

    pub(super) fn check_refutation(&mut self, at: Instant, id: ProcessId, node: &Node) {
        let before = self.observed(id).refuted_at.replace(at);
        let pause = node.params().gossip_interval.unwrap_or_default() * 9 / 10;
        if let Some(since) = before.map(|before| at.saturating_since(before)).filter(|s| *s < pause)
        {
            self.record_breach(Rule::Harried, at, id, format!("the last was {since:?} ago"));
        }
    }

    /// Checks that all nodes see the same address and metadata for one incarnation of a member.
    ///
    /// Only alive members are checked, because a `Suspect` or `Dead` message raises the incarnation without carrying
    /// the address and metadata that belong to it.
    fn check_statement(&mut self, at: Instant, id: ProcessId, now: &MemberRecord) {
        let is_stated = now.state == MemberState::Alive && !self.is_garbling;
        if !is_stated || self.excused.contains(&now.name) {
            return;
        }
        let statement = Statement { addr: now.addr, meta: now.meta };
        let known = self.statements.entry(now.name.clone()).or_default();
        let first = *known.entry(now.incarnation).or_insert(statement);
        if first != statement {
            let detail = format!("{} at {}: {first:?}, {statement:?}", now.name, now.incarnation);
            self.record_breach(Rule::TwoStatements, at, id, detail);
        }
    }

    fn check_cluster(&mut self, at: Instant, id: ProcessId, node: &Node, now: &MemberRecord) {
        if self.clusters.is_empty() {
            return;
        }
        let ours = self.clusters.get(node.local().name);
        let theirs = self.clusters.get(&now.name);
        if theirs.is_some() && ours != theirs {
            self.record_breach(Rule::Merged, at, id, format!("it sees {}", now.name));
        }
    }
}

/// Moves the record of a member, if any, to the member's current index in the list.
fn align(seen: &mut [MemberRecord], index: usize, member: &Member<'_>) {
    if seen.get(index).is_some_and(|seen| seen.name == *member.name) {
        return;
    }
    let later = seen.iter().skip(index).position(|seen| seen.name == *member.name);
    if let Some(offset) = later {
        seen.swap(index, index + offset);
    }
}

fn is_same(seen: &MemberRecord, member: &Member<'_>) -> bool {
    seen.incarnation == member.incarnation
        && seen.state == member.state
        && seen.addr == member.addr
        && (seen.state != MemberState::Alive || seen.meta == digest(member.meta))
}

fn record_of(at: Instant, member: &Member<'_>) -> MemberRecord {
    MemberRecord {
        gone_at: (!member.state.is_live()).then_some(at),
        name: member.name.clone(),
        addr: member.addr,
        incarnation: member.incarnation,
        state: member.state,
        meta: digest(member.meta),
    }
}
