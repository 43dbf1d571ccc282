//! Records which of this node's recent probes were answered directly
//! (`docs/reference/protocol.md#the-steady-view`).
//!
//! A member that does not answer may be sick, but so may this node or the whole network. The node's probes of the
//! *other* members tell these cases apart. The node blames a member for lost packets only while the others answer well.
//!
//! A node makes one probe per interval in a cluster of any size, so this evidence also exists in a cluster of five. The same
//! rule keeps a sick member from excluding healthy members.

use alloc::collections::VecDeque;

use crate::membership::member::MemberId;

/// Number of recent probes that are remembered. They cover about half a minute by default.
const PROBES_MAX: usize = 32;

/// Reception is good while at most one in this many probes misses its direct ack.
///
/// That tolerates a loss of about 5 % in each direction. With a loss of 20 %, more than one in three probes misses.
const PROBES_PER_MISS_MIN: usize = 8;

/// The outcome of one probe.
#[derive(Clone, Copy, Debug)]
struct ProbeOutcome {
    target: MemberId,
    is_missed: bool,
}

/// The outcomes of the most recent probes, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Reception(VecDeque<ProbeOutcome>);

impl Reception {
    /// Records a probe. A probe is *missed* unless its target has answered the first ping in time.
    pub(super) fn record(&mut self, target: MemberId, is_missed: bool) {
        if self.0.len() == PROBES_MAX {
            self.0.pop_front();
        }
        self.0.push_back(ProbeOutcome { target, is_missed });
    }

    /// Returns whether few probes were missed, among those of the members for which `counts` returns true.
    pub(super) fn is_good(&self, counts: impl Fn(MemberId) -> bool) -> bool {
        let mut probes = 0;
        let mut missed = 0;
        for outcome in self.0.iter().filter(|outcome| counts(outcome.target)) {
            probes += 1;
            missed += usize::from(outcome.is_missed);
        }
        missed * PROBES_PER_MISS_MIN <= probes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::table::Table;

    #[test]
    fn only_recent_misses_of_the_members_that_count_make_reception_bad() {
        let (table, _) = Table::sample(2);
        let [sick, other] = [b"0", b"1"].map(|name| table.find(name).unwrap());
        let mut reception = Reception::default();
        (0..28).for_each(|_| reception.record(other, false));
        (0..4).for_each(|_| reception.record(sick, true));
        assert!(reception.is_good(|_| true));
        reception.record(sick, true);
        assert!(!reception.is_good(|_| true));
        assert!(reception.is_good(|member| member != sick));
        (0..28).for_each(|_| reception.record(other, false));
        assert!(reception.is_good(|_| true));
        assert_eq!(reception.0.len(), PROBES_MAX);
    }
}
