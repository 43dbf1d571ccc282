//! The members to which this node may send a *subtree*, so that they pass a piece on along the origin's
//! [shortest-path tree](super::path_tree).
//!
//! A member without `follow_paths` refuses a subtree together with its piece. Such a member answers
//! a survey with a pong, whereas a member that accepts subtrees answers with its distance vector.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::path_tree::SURVEY_INTERVAL;
use crate::identity::BootEpoch;
use crate::membership::member::MemberId;
use crate::membership::table::{Record, Table};
use crate::time::Instant;

/// What this node knows of a member's support for subtrees.
#[derive(Clone, Copy, Debug)]
enum Support {
    /// The member has answered a survey in this boot. It may come back without the setting.
    Confirmed(Option<BootEpoch>),
    /// The member was surveyed at this time, and has not answered with a distance vector since.
    Surveyed(Instant),
}

/// The members that are known to accept subtrees, and those that have yet to show it.
#[derive(Debug, Default)]
pub(super) struct TransitRelays {
    /// One entry at most for each live member.
    support: BTreeMap<MemberId, Support>,
    /// The members that the route must survey next.
    due_surveys: Vec<MemberId>,
}

fn boot_of(record: &Record) -> Option<BootEpoch> {
    record.advert().map(|advert| advert.epoch)
}

impl TransitRelays {
    /// Forgets the members that have gone or restarted. Returns those that had accepted subtrees before a restart.
    pub(super) fn retain_members(&mut self, table: &Table) -> Vec<MemberId> {
        let mut restarted = Vec::new();
        self.support.retain(|&member, support| {
            let Some(record) = table.get(member).filter(|it| it.state.is_live()) else {
                return false;
            };
            let has_restarted =
                matches!(*support, Support::Confirmed(boot) if boot != boot_of(record));
            restarted.extend(has_restarted.then_some(member));
            !has_restarted
        });
        restarted
    }

    /// Records that a member has answered a survey with its distance vector.
    pub(super) fn confirm(&mut self, table: &Table, member: MemberId) {
        self.support.insert(member, Support::Confirmed(table.get(member).and_then(boot_of)));
    }

    /// Returns whether a member may get a subtree. `is_landmark` says whether the member represents its stop.
    pub(super) fn accepts_subtrees(&self, member: MemberId, is_landmark: bool) -> bool {
        match self.support.get(&member) {
            Some(support) => matches!(support, Support::Confirmed(_)),
            // The origin puts stops only behind a landmark that has answered its survey. If each hop asked again, a chain
            // would need one piece for each hop to form.
            None => is_landmark,
        }
    }

    /// Gives a member no subtree until it has answered a survey, and asks for that survey unless one was sent recently.
    pub(super) fn require_survey(&mut self, now: Instant, member: MemberId) {
        let support = self.support.get(&member);
        if !matches!(support, Some(&Support::Surveyed(at)) if now < at + SURVEY_INTERVAL) {
            self.support.insert(member, Support::Surveyed(now));
            self.due_surveys.push(member);
        }
    }

    pub(super) fn pop_due_survey(&mut self) -> Option<MemberId> {
        self.due_surveys.pop()
    }
}
