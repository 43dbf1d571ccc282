//! Consistency checks of the membership state, for debug builds, the simulator and the fuzzers.

use super::Membership;
use super::member::MemberState;
use crate::context::Context;
use crate::streams::Streams;

/// Number of names that a check looks up in the table of members.
const NAMES_LOOKED_UP: usize = 8;

impl Membership {
    /// Panics if the membership state is inconsistent.
    pub(crate) fn check(&self, cx: &Context, streams: &Streams) {
        self.check_table(cx);
        self.updates.queue.check();
        self.approvals.check(streams.held_bytes());
        self.prober.check();
        self.reachability.check();
        self.steady.check(&self.table, self.me.id);
        self.source_addresses.check(&self.table);
        self.coordinates.check(&self.table);
        self.suspicions.check(&self.table);
        let me = self.my_record();
        assert_eq!(me.name, self.me.name, "our own record carries our name");
        assert_eq!(me.addr, self.me.addr, "our own record carries our address");
        let left = self.leaving.has_begun();
        assert_eq!(me.state == MemberState::Left, left, "we are left exactly when we leave");
        assert!(left || me.state == MemberState::Alive, "we never declare ourselves dead");
    }

    /// Number of entries in the long collections that [`Self::check`] walks.
    pub(crate) fn check_cost(&self) -> usize {
        self.table.records() + self.updates.queue.len()
    }

    /// Checks some of the names, different ones each time, so that a node of a large cluster does not spend all its
    /// time on checks.
    fn check_table(&self, cx: &Context) {
        let parts = self.table.records().div_ceil(NAMES_LOOKED_UP) as u64;
        let now = cx.now.as_micros();
        // The time selects the names. Mix in higher bits, or round timestamps would always select the same names.
        self.table.check_in_part((now ^ now >> 10) % parts, parts);
    }
}
