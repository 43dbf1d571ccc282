//! The rules that decide whether an alive, suspect or dead message overrides what we know about a member.
//!
//! The rules follow SWIM §4.2, and `docs/reference/protocol.md#precedence` lists them. A *statement* is any of the
//! three messages, and an *accusation* is a suspect or dead message. The functions here only return a verdict, which
//! the module `statements` carries out.

use core::time::Duration;

use super::claim::Claim;
use super::member::MemberState;
use super::table::Record;
use crate::identity::Incarnation;
use crate::time::Instant;

/// The member that a statement is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Subject {
    /// This node itself.
    Me,
    /// Another member.
    Other,
}

/// Decision on an alive statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AliveVerdict {
    /// Nothing new.
    Stale,
    /// A member that we did not know.
    Insert,
    /// Newer than what we knew, or a name that is free to be taken over.
    Update,
    /// A false statement about this node.
    Refute,
    /// Another address claims the name of a member that left or died recently. The claim must wait, because that member
    /// may still refute the report.
    Delayed {
        /// End of the delay.
        until: Instant,
    },
    /// Two nodes use the same name.
    Conflict,
}

/// Delays after which a name is free for another address.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reclaim {
    /// Delay after the member's death. With `None`, the name stays reserved until the record becomes a tombstone.
    pub(crate) dead_after: Option<Duration>,
    /// Delay after the member has left.
    ///
    /// memberlist frees the name at once. An attacker can then forge a leave message and claim the name before the
    /// owner has a chance to refute.
    pub(crate) left_after: Duration,
}

/// Decides what to do with an alive message (`docs/reference/protocol.md#precedence`).
pub(super) fn judge_alive(
    known: Option<&Record>,
    subject: Subject,
    claim: &Claim<'_>,
    reclaim: Reclaim,
    now: Instant,
) -> AliveVerdict {
    let Some(known) = known else {
        // Ignore incarnation 0. If such a member died, announcing 0 again could not bring it back.
        let real = claim.incarnation > Incarnation(0);
        return if real { AliveVerdict::Insert } else { AliveVerdict::Stale };
    };
    let moved = known.addr != claim.addr;
    if moved && let Some(verdict) = judge_takeover(known, claim.incarnation, reclaim, now) {
        return verdict;
    }
    match subject {
        // Even a free name needs a higher incarnation, because the message may be an old one from the member's previous
        // address. A new owner with a lower incarnation will learn of the death, and refute it with a higher one.
        Subject::Other if claim.incarnation > known.incarnation => AliveVerdict::Update,
        Subject::Other => AliveVerdict::Stale,
        Subject::Me if claim.incarnation < known.incarnation || repeats(known, claim) => {
            AliveVerdict::Stale
        }
        Subject::Me => AliveVerdict::Refute,
    }
}

/// Smallest step of time.
const MOMENT: Duration = Duration::from_micros(1);

/// Decides what to do when another address claims the name of a known member.
///
/// Returns `None` if the name is free. The name of a tombstone (a member that has long been gone) is always free.
pub(super) fn judge_takeover(
    known: &Record,
    claimed: Incarnation,
    reclaim: Reclaim,
    now: Instant,
) -> Option<AliveVerdict> {
    if known.is_tombstone() {
        return None;
    }
    let gone_for = now.saturating_since(known.since);
    match known.state {
        MemberState::Left if gone_for < reclaim.left_after => {
            Some(AliveVerdict::Delayed { until: known.since + reclaim.left_after })
        }
        MemberState::Left => None,
        // A member that has moved refutes its death with a higher incarnation, so such a claim is kept until the name
        // is free. A claim without a higher incarnation is treated as a conflict.
        MemberState::Dead => match reclaim.dead_after {
            Some(after) if gone_for > after => None,
            Some(after) if claimed > known.incarnation => {
                Some(AliveVerdict::Delayed { until: known.since + after + MOMENT })
            }
            Some(_) | None => Some(AliveVerdict::Conflict),
        },
        MemberState::Alive | MemberState::Suspect => Some(AliveVerdict::Conflict),
    }
}

/// Returns whether `claim` is merely an echo of this node's current alive message.
fn repeats(known: &Record, claim: &Claim<'_>) -> bool {
    claim.incarnation == known.incarnation
        && *claim.meta == *known.meta()
        && claim.versions == known.versions
}

/// Decision on an accusation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AccusationVerdict {
    /// Nothing new.
    Stale,
    /// The member is already suspected, and the accusation confirms that suspicion.
    Confirm,
    /// The accusation is about this node.
    Refute,
    /// The accusation is accepted.
    Accept,
    /// The member is already dead or has left, but its record must get the accusation's incarnation and state.
    /// Otherwise a delayed alive message with an incarnation between the two would revive the member.
    Amend,
}

/// Decides what to do with a suspect message, or with a dead message that is not a leave message
/// (`docs/reference/protocol.md#precedence`).
pub(super) fn judge_suspect(
    known: &Record,
    subject: Subject,
    incarnation: Incarnation,
) -> AccusationVerdict {
    if incarnation < known.incarnation {
        return AccusationVerdict::Stale;
    }
    let is_later = incarnation > known.incarnation;
    match (known.state, subject) {
        // The member has refuted the running suspicion, so the new one gets the full timeout.
        (MemberState::Suspect, _) if is_later => AccusationVerdict::Accept,
        (MemberState::Suspect, _) => AccusationVerdict::Confirm,
        (MemberState::Dead | MemberState::Left, Subject::Other) if is_later => {
            AccusationVerdict::Amend
        }
        (MemberState::Dead | MemberState::Left, _) => AccusationVerdict::Stale,
        (MemberState::Alive, Subject::Me) => AccusationVerdict::Refute,
        (MemberState::Alive, Subject::Other) => AccusationVerdict::Accept,
    }
}

/// Decides what to do with a leave message (`docs/reference/protocol.md#precedence`).
///
/// A node that is leaving does not refute such a message about itself.
pub(super) fn judge_leave(
    known: &Record,
    subject: Subject,
    incarnation: Incarnation,
) -> AccusationVerdict {
    if incarnation < known.incarnation {
        return AccusationVerdict::Stale;
    }
    // At the same incarnation, the member's own leave message overrides a report of its death.
    let outranks = incarnation > known.incarnation || known.state == MemberState::Dead;
    match (known.state, subject) {
        (MemberState::Dead | MemberState::Left, Subject::Other) if outranks => {
            AccusationVerdict::Amend
        }
        (MemberState::Dead | MemberState::Left, _) => AccusationVerdict::Stale,
        (MemberState::Alive | MemberState::Suspect, Subject::Me) => AccusationVerdict::Refute,
        (MemberState::Alive | MemberState::Suspect, Subject::Other) => AccusationVerdict::Accept,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::message::NodeAddr;
    use alloc::string::String;
    use alloc::vec::Vec;

    fn record(state: MemberState, incarnation: u32) -> Record {
        let mut record = Record::sample("m", 1);
        record.set_meta(b"old");
        record.incarnation = Incarnation(incarnation);
        record.state = state;
        record
    }

    fn alive(known: &Record, port: u16, incarnation: u32) -> AliveVerdict {
        about(known, Subject::Other, port, incarnation, b"old", Some(Duration::from_secs(10)))
    }

    fn about(
        known: &Record,
        subject: Subject,
        port: u16,
        incarnation: u32,
        meta: &[u8],
        reclaim_after: Option<Duration>,
    ) -> AliveVerdict {
        let claim = Claim {
            name: b"m",
            addr: NodeAddr::from_wire(&[10, 0, 0, 1], port).unwrap(),
            incarnation: Incarnation(incarnation),
            meta,
            versions: known.versions,
        };
        let now = Instant::ZERO + Duration::from_secs(10);
        let reclaim = Reclaim { dead_after: reclaim_after, left_after: Duration::from_secs(10) };
        judge_alive(Some(known), subject, &claim, reclaim, now)
    }

    /// Draws the rules as a table. Each row is a known state. Each column is a message, at an incarnation below, equal
    /// to and above the known one. The symbols are `.` for stale, `!` for accepted, `+` for confirms and `^` for
    /// amends.
    #[test]
    fn precedence_is_the_table_of_the_protocol_page() {
        let mut picture = String::new();
        for state in
            [MemberState::Alive, MemberState::Suspect, MemberState::Dead, MemberState::Left]
        {
            let known = record(state, 5);
            let mut row = Vec::new();
            for incarnation in 4..=6 {
                row.push(match alive(&known, 1, incarnation) {
                    AliveVerdict::Update => '!',
                    AliveVerdict::Stale => '.',
                    other => panic!("{other:?}"),
                });
            }
            let accusations = [MemberState::Suspect, MemberState::Left];
            for (stated, incarnation) in accusations
                .into_iter()
                .flat_map(|stated| (4..=6).map(move |at| (stated, Incarnation(at))))
            {
                let verdict = match stated {
                    MemberState::Suspect => judge_suspect(&known, Subject::Other, incarnation),
                    _ => judge_leave(&known, Subject::Other, incarnation),
                };
                row.push(match verdict {
                    AccusationVerdict::Amend => '^',
                    AccusationVerdict::Accept => '!',
                    AccusationVerdict::Confirm => '+',
                    AccusationVerdict::Stale => '.',
                    AccusationVerdict::Refute => '?',
                });
            }
            for (index, mark) in row.into_iter().enumerate() {
                if index % 3 == 0 {
                    picture.push(' ');
                }
                picture.push(mark);
            }
            picture.push('\n');
        }
        let expected = concat!(
            // alive, suspect or dead, left
            " ..! .!! .!!\n", // known alive
            " ..! .+! .!!\n", // known suspect
            " ..! ..^ .^^\n", // known dead
            " ..! ..^ ..^\n", // known left
        );
        assert_eq!(picture, expected);
    }

    #[test]
    fn statements_about_us_are_refuted_unless_old_or_our_own() {
        let me = record(MemberState::Alive, 5);
        let say = |incarnation, meta| about(&me, Subject::Me, 1, incarnation, meta, None);
        assert_eq!(say(4, b"new"), AliveVerdict::Stale);
        assert_eq!(say(5, b"old"), AliveVerdict::Stale);
        assert_eq!(say(5, b"new"), AliveVerdict::Refute);
        assert_eq!(say(6, b"old"), AliveVerdict::Refute);
        for (incarnation, verdict) in [
            (4, AccusationVerdict::Stale),
            (5, AccusationVerdict::Refute),
            (6, AccusationVerdict::Refute),
        ] {
            let incarnation = Incarnation(incarnation);
            assert_eq!(judge_suspect(&me, Subject::Me, incarnation), verdict);
            assert_eq!(judge_leave(&me, Subject::Me, incarnation), verdict);
        }
    }

    #[test]
    fn another_address_is_a_conflict_unless_the_name_is_free() {
        let elsewhere = 2;
        for incarnation in [1, 5, 9] {
            let verdict = |state| alive(&record(state, 5), elsewhere, incarnation);
            assert_eq!(verdict(MemberState::Alive), AliveVerdict::Conflict);
            assert_eq!(verdict(MemberState::Suspect), AliveVerdict::Conflict);
            let left = if incarnation > 5 { AliveVerdict::Update } else { AliveVerdict::Stale };
            assert_eq!(verdict(MemberState::Left), left);
            // The name is free only after more than ten seconds, not at exactly ten.
            let until = Instant::ZERO + Duration::from_secs(10) + MOMENT;
            let held = AliveVerdict::Delayed { until };
            let dead = if incarnation > 5 { held } else { AliveVerdict::Conflict };
            assert_eq!(verdict(MemberState::Dead), dead);
        }
        let mut left = record(MemberState::Left, 5);
        left.since = Instant::from_micros(1);
        let until = left.since + Duration::from_secs(10);
        assert_eq!(alive(&left, elsewhere, 9), AliveVerdict::Delayed { until });
        let dead = record(MemberState::Dead, 5);
        let after = |limit| about(&dead, Subject::Other, elsewhere, 1, b"", limit);
        let long = Duration::from_millis(10_001);
        assert_eq!(after(Some(long)), AliveVerdict::Conflict, "old news");
        assert_eq!(after(None), AliveVerdict::Conflict);
        let until = dead.since + long + MOMENT;
        let newer = about(&dead, Subject::Other, elsewhere, 6, b"", Some(long));
        assert_eq!(newer, AliveVerdict::Delayed { until });
        assert_eq!(about(&dead, Subject::Other, elsewhere, 6, b"", None), AliveVerdict::Conflict);
    }

    #[test]
    fn an_unknown_member_needs_an_incarnation_above_zero() {
        let known = record(MemberState::Alive, 1);
        let mut claim = Claim {
            name: b"m",
            addr: known.addr,
            incarnation: Incarnation(0),
            meta: b"",
            versions: known.versions,
        };
        let reclaim = Reclaim { dead_after: None, left_after: Duration::ZERO };
        let judge =
            |claim: &Claim<'_>| judge_alive(None, Subject::Other, claim, reclaim, Instant::ZERO);
        assert_eq!(judge(&claim), AliveVerdict::Stale);
        claim.incarnation = Incarnation(1);
        assert_eq!(judge(&claim), AliveVerdict::Insert);
    }
}
