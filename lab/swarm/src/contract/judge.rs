//! The record of a trial's run, and the rules of the contract that the record must obey.

use core::fmt;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use rumormill::Instant;

/// Maximum bytes on the shared lines, in percent of the bytes of payloads that must cross them.
const LINE_PERCENT_MAX: u64 = 150;

/// A promise that a trial checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Clause {
    /// No broadcast is delivered twice, or with other bytes.
    OnceAndUnchanged,
    /// No healthy member declares a healthy member dead.
    NoFalseDeath,
    /// A healthy member gets every broadcast whose origin listed that member.
    Delivery,
    /// `RumorsMissed` counts the broadcasts that never arrive, and no others.
    ExactCount,
    /// Backpressure lets the writers finish, and the delay stays within its bound.
    Timeliness,
    /// Broadcasts do not fill a shared line so far that a member is suspected.
    NoSuspicion,
    /// A large payload crosses to each other site about once.
    OneCrossing,
}

impl Clause {
    /// Returns whether a violation means that a broadcast or a member was lost, or that a report was wrong.
    #[must_use]
    pub const fn is_safety(self) -> bool {
        !matches!(self, Self::Timeliness | Self::NoSuspicion | Self::OneCrossing)
    }
}

/// A violation of the contract.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Finding {
    /// The violated promise.
    pub clause: Clause,
    /// A description with the figures.
    pub what: String,
}

/// The figures of a run that kept the contract.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// The 95th percentile of the delays between healthy members, counted from the schedule.
    pub delay: Duration,
    /// The limit for `delay`.
    pub bound: Duration,
    /// The bytes on shared lines in percent of the bytes that had to cross, if the trial has lines and large payloads.
    pub line_percent: Option<u64>,
    /// Number of pieces that the running members have sent along their shortest-path trees.
    pub pieces_on_paths: u64,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "the 95th percentile of the delays is {:?}, of {:?} allowed",
            self.delay, self.bound
        )?;
        if self.pieces_on_paths > 0 {
            write!(f, ", and {} pieces followed paths", self.pieces_on_paths)?;
        }
        self.line_percent.map_or(Ok(()), |percent| {
            write!(f, ", and the lines carried {percent} % of the bytes that had to cross")
        })
    }
}

/// A broadcast of the schedule. Its index in the schedule is its number.
#[derive(Clone, Debug)]
pub(super) struct Scheduled {
    pub(super) origin: usize,
    pub(super) due: Instant,
    /// The other members that the origin listed when it accepted the broadcast; `None` until then.
    pub(super) audience: Option<Vec<usize>>,
}

/// The events that one member's application has received.
#[derive(Clone, Debug, Default)]
pub(super) struct Journal {
    /// The time of arrival by the broadcast's number.
    pub(super) arrivals: BTreeMap<usize, Instant>,
    /// Number of deliveries that were duplicates, or had wrong bytes.
    pub(super) bad_deliveries: usize,
    /// The sum of all `RumorsMissed`.
    pub(super) missed: u64,
    /// Number of times that any member was suspected.
    pub(super) suspicions: usize,
    /// The members that were declared dead.
    pub(super) deaths: BTreeSet<usize>,
}

/// Checks the journals of the running members, of which the first `healthy` had no trouble.
pub(super) fn judge(
    schedule: &[Scheduled],
    journals: &[Journal],
    healthy: usize,
    bound: Duration,
) -> Result<Report, Finding> {
    for (member, journal) in journals.iter().enumerate() {
        check_member(schedule, member, journal, healthy)?;
    }
    let waiting = schedule.iter().filter(|it| it.audience.is_none()).count();
    if waiting > 0 {
        let what = format!("{waiting} of {} broadcasts were never accepted", schedule.len());
        return Err(Finding { clause: Clause::Timeliness, what });
    }
    let mut delays: Vec<_> = journals[..healthy]
        .iter()
        .flat_map(|journal| &journal.arrivals)
        .filter(|&(&number, _)| schedule[number].origin < healthy)
        .map(|(&number, at)| at.saturating_since(schedule[number].due))
        .collect();
    delays.sort_unstable();
    let delay = delays.get(delays.len().saturating_sub(1) * 95 / 100);
    let report = Report {
        delay: delay.copied().unwrap_or(Duration::MAX),
        bound,
        line_percent: None,
        pieces_on_paths: 0,
    };
    if report.delay > bound {
        return Err(Finding { clause: Clause::Timeliness, what: report.to_string() });
    }
    Ok(report)
}

/// Checks the further promises of a trial with shared lines.
pub(super) fn judge_lines(
    report: Report,
    suspicions: usize,
    line_percent: Option<u64>,
) -> Result<Report, Finding> {
    let report = Report { line_percent, ..report };
    if suspicions > 0 {
        let what = format!("members reported {suspicions} suspicions; {report}");
        return Err(Finding { clause: Clause::NoSuspicion, what });
    }
    if line_percent > Some(LINE_PERCENT_MAX) {
        return Err(Finding { clause: Clause::OneCrossing, what: report.to_string() });
    }
    Ok(report)
}

fn check_member(
    schedule: &[Scheduled],
    member: usize,
    journal: &Journal,
    healthy: usize,
) -> Result<(), Finding> {
    // A broadcast whose origin did not list the member is not owed. The member may still report it as missed.
    let (mut absent, mut owed) = (0, 0);
    for (number, broadcast) in schedule.iter().enumerate() {
        if let Some(audience) = &broadcast.audience
            && broadcast.origin != member
            && !journal.arrivals.contains_key(&number)
        {
            absent += 1;
            owed += u64::from(audience.contains(&member));
        }
    }
    let (is_healthy, Journal { bad_deliveries, missed, deaths, .. }) = (member < healthy, journal);
    let (clause, what) = if *bad_deliveries > 0 {
        (Clause::OnceAndUnchanged, format!("got {bad_deliveries} repeated or changed broadcasts"))
    } else if let Some(dead) = deaths.first().filter(|&&dead| is_healthy && dead < healthy) {
        (Clause::NoFalseDeath, format!("declared the healthy node {dead} dead"))
    } else if is_healthy && owed > 0 {
        (Clause::Delivery, format!("is healthy and lacks {owed} broadcasts"))
    } else if !(owed..=absent).contains(missed) {
        (
            Clause::ExactCount,
            format!("reported {missed} as missed, lacks {absent}, and is owed {owed}"),
        )
    } else {
        return Ok(());
    };
    Err(Finding { clause, what: format!("node {member} {what}") })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Judges a faultless record after `spoil` has changed it. Member 0 broadcasts once, and member 2 is in trouble.
    fn violated(spoil: fn(&mut Scheduled, &mut [Journal])) -> Option<Clause> {
        let mut broadcast = Scheduled { origin: 0, due: Instant::ZERO, audience: Some(vec![1, 2]) };
        let mut journals = vec![Journal::default(); 3];
        journals[1].arrivals.insert(0, Instant::from_micros(1_000));
        journals[2].missed = 1;
        spoil(&mut broadcast, &mut journals);
        judge(&[broadcast], &journals, 2, Duration::from_millis(1)).err().map(|it| it.clause)
    }

    #[test]
    fn each_broken_promise_is_found() {
        use Clause::*;
        assert_eq!(violated(|_, all| all[2].bad_deliveries = 1), Some(OnceAndUnchanged));
        assert_eq!(violated(|_, all| all[1].deaths = [0].into()), Some(NoFalseDeath));
        assert_eq!(violated(|_, all| all.swap(1, 2)), Some(Delivery));
        assert_eq!(violated(|_, all| all[2].missed = 0), Some(ExactCount));
        assert_eq!(violated(|_, all| all[1].missed = 1), Some(ExactCount));
        assert_eq!(violated(|it, all| (it.audience, all[2].missed) = (None, 0)), Some(Timeliness));
        let late = violated(|_, all| all[1].arrivals = [(0, Instant::from_micros(1_001))].into());
        assert_eq!(late, Some(Timeliness));
    }

    #[test]
    fn suspicions_and_a_wasted_line_are_found() {
        let report = Report {
            delay: Duration::ZERO,
            bound: Duration::ZERO,
            line_percent: None,
            pieces_on_paths: 0,
        };
        let clauses =
            [(0, None), (0, Some(150)), (1, None), (0, Some(151))].map(|(suspicions, percent)| {
                judge_lines(report, suspicions, percent).err().map(|it| it.clause)
            });
        assert_eq!(clauses, [None, None, Some(Clause::NoSuspicion), Some(Clause::OneCrossing)]);
    }

    #[test]
    fn a_member_in_trouble_may_be_left_behind_or_dropped() {
        assert_eq!(violated(|_, _| {}), None);
        assert_eq!(violated(|_, all| all[0].deaths = [2].into()), None);
        assert_eq!(violated(|it, all| (it.audience, all[2].missed) = (Some(vec![1]), 0)), None);
    }
}
