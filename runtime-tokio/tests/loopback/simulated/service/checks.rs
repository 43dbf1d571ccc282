//! What a user expects of the service.
//!
//! - A write that has returned `Ok` is in every complete map from then on.
//! - A broadcast or a group's message reaches every process that is ready and stays. During a fault, a report of the
//!   loss may take its place.
//! - Only a process that is killed may lose its last operations without a report.
//! - All processes see the group's messages in one order, and there are never two leaders.
//! - Without a fault, no leave gives anything up, and every request that a process has read is answered.
//! - Without a fault, a handler can store its result during a leave, and a draining leader makes way for another.
//! - No report is false: a leave or a recipient reports only losses that a fault can have caused.
//! - At the default timings, the service is healthy within two minutes after a fault, and nobody repeats a `join`.
//!
//! The processes themselves check that no call hangs, that nothing arrives twice, and that a loaded map stays complete.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use rumormill_tokio::LeaveError;
use tokio::time::{Instant, sleep};

use super::SECOND;
use super::fleet::Fleet;
use super::history::{History, OperationKind, ProcessId, SharedHistory};
use super::process::Process;

/// Time for which an operation may be in flight. A process that stops within this time need not receive it.
const IN_FLIGHT: Duration = Duration::from_secs(5);

/// Time after which a draining process must no longer lead, if a process that stays could.
const RESIGNED_WITHIN: Duration = Duration::from_secs(4);

/// `Err` describes an expectation that is not met.
pub(super) type Verdict = Result<(), String>;

pub(super) fn require(holds: bool, describe: impl FnOnce() -> String) -> Verdict {
    if holds { Ok(()) } else { Err(describe()) }
}

pub(super) async fn expect_within(limit: Duration, check: impl Fn() -> Verdict) {
    let start = Instant::now();
    while let Err(problem) = check() {
        assert!(start.elapsed() < limit, "{problem}");
        sleep(SECOND / 10 + start.elapsed() / 10).await;
    }
}

/// Returns the end of the last fault that an operation at this time may have run into.
fn find_fault_end(history: &History, at: Duration) -> Option<Duration> {
    history
        .faults
        .iter()
        .rfind(|fault| fault.start <= at + IN_FLIGHT && at <= fault.end)
        .map(|fault| fault.end)
}

/// Returns whether a process is still running when an operation at this time must have arrived.
fn outlasts(history: &History, process: ProcessId, at: Duration) -> bool {
    let due = find_fault_end(history, at).unwrap_or(at).saturating_add(IN_FLIGHT);
    history.processes[process].stopped_at.is_none_or(|stopped_at| stopped_at > due)
}

fn may_die_with_sender(history: &History, sender: ProcessId, at: Duration) -> bool {
    history.processes[sender].is_killed && !outlasts(history, sender, at)
}

/// Checks that a process has all writes from before a time.
pub(super) fn check_writes(history: &History, process: &Process, before: Duration) -> Verdict {
    history.list_accepted(OperationKind::Write).try_for_each(|(id, by, at)| {
        let value = process.map.get(&id.to_string());
        let is_owed = at < before && !may_die_with_sender(history, by, at);
        require(value.map_or(!is_owed, |value| value.starts_with(&id.to_be_bytes())), || {
            format!("process {} lacks the write of process {by} at {at:?}", process.id)
        })
    })
}

/// Checks that all maps are equal, have all writes, and show the owned entries of exactly the running processes.
pub(super) fn check_maps(fleet: &Fleet) -> Verdict {
    let history = fleet.history.lock();
    let first = &fleet.running[0];
    check_writes(&history, first, Duration::MAX)?;
    for name in history.processes.iter().map(|process| &process.name) {
        let is_running = fleet.running.iter().any(|process| process.name == *name);
        require(first.map.get(name).is_some() == is_running, || {
            format!("the owned entry of {name} is wrong")
        })?;
    }
    require(fleet.running.iter().all(|process| process.map.iter().eq(first.map.iter())), || {
        "the maps differ".to_owned()
    })
}

pub(super) fn check_deliveries(history: &History) -> Verdict {
    for (to, record) in history.processes.iter().enumerate() {
        let Some(ready_at) = record.ready_at else { continue };
        let list_missing = |kind| {
            history.list_accepted(kind).filter(move |&(id, by, at)| {
                at > ready_at
                    && !record.received.contains(&id)
                    && outlasts(history, to, at)
                    && !may_die_with_sender(history, by, at)
            })
        };
        let mut reports = record.broadcasts_missed.clone();
        for (_, by, at) in list_missing(OperationKind::Broadcast).filter(|&(_, by, _)| by != to) {
            let reported = reports.entry(history.processes[by].name.clone()).or_default();
            require(*reported > 0 && find_fault_end(history, at).is_some(), || {
                format!("process {to} lacks the broadcast of process {by} at {at:?}")
            })?;
            *reported -= 1;
        }
        for (id, by, at) in list_missing(OperationKind::GroupMessage) {
            // A newcomer enters the log at some position, and is told that it has missed what came before.
            let is_before_entry = history.processes.iter().any(|other| {
                other.received.contains(&id)
                    && other
                        .log
                        .iter()
                        .take_while(|&&it| it != id)
                        .all(|it| !record.received.contains(it))
            });
            let is_reported = record.log_missed_at.is_some_and(|missed_at| missed_at >= at);
            require(
                is_reported && (is_before_entry || find_fault_end(history, at).is_some()),
                || format!("process {to} lacks the group message of process {by} at {at:?}"),
            )?;
        }
    }
    Ok(())
}

pub(super) fn check_order(history: &History) {
    for (a, first) in history.processes.iter().enumerate() {
        for (b, second) in history.processes[..a].iter().enumerate() {
            let at_first = first.log.iter().filter(|id| second.received.contains(id));
            let at_second = second.log.iter().filter(|id| first.received.contains(id));
            assert!(
                at_first.eq(at_second),
                "processes {a} and {b} disagree on the group's order: {:?} and {:?}",
                first.log,
                second.log
            );
        }
    }
}

pub(super) fn check_complaints(history: &History) {
    for (at, complaint) in &history.complaints {
        // A request that a fault has hit fails only at its timeout.
        let is_justified =
            history.faults.iter().any(|fault| (fault.start..fault.end + 10 * SECOND).contains(at));
        assert!(is_justified, "without a fault, at {at:?}, {complaint}");
    }
}

/// Returns whether a sender began to leave while a new process was still joining. The newcomer may then really miss the
/// broadcasts from the time in which that sender did not list it (`docs/reference/broadcasts.md#losses`).
pub(super) fn has_left_before_meeting(
    history: &History,
    sender: &str,
    newcomer: ProcessId,
) -> bool {
    let newcomer = &history.processes[newcomer];
    let joining = newcomer.started_at..newcomer.ready_at.unwrap_or(Duration::MAX);
    history
        .processes
        .iter()
        .any(|it| it.name == sender && it.draining_since.is_some_and(|at| joining.contains(&at)))
}

/// Checks that only a process that has lived through a fault was told that it has missed broadcasts.
pub(super) fn check_reported_misses(history: &History) {
    for (id, record) in history.processes.iter().enumerate() {
        let Some(at) = record.first_miss_at else { continue };
        let has_cause =
            history.faults.iter().any(|it| it.start <= at && record.started_at <= it.end);
        assert!(has_cause, "without a fault, process {id} has missed broadcasts at {at:?}");
    }
}

/// Checks that a leave reports only what it may really have lost.
pub(super) fn check_leave_report(history: &mut History, process: ProcessId, report: &LeaveError) {
    // No step lets a process leave without a reachable heir.
    assert!(report.maps.is_empty(), "process {process} has an heir, but {report}");
    let at_risk = history
        .list_accepted(OperationKind::Broadcast)
        .filter(|&(_, by, at)| by == process && find_fault_end(history, at).is_some())
        .count();
    // These broadcasts have reached nobody, and the leave cannot know that their recipient was killed and not cut off.
    let unheard = history.processes[process].broadcasts_to_the_dead;
    assert!(
        report.broadcasts <= at_risk as u64 + unheard,
        "a fault has hit {at_risk} broadcasts of process {process}, but {report}"
    );
    if report.broadcasts > unheard
        || report.requests + report.messages > 0
        || !report.groups.is_empty()
    {
        history.complain(process, &report.to_string());
    }
}

pub(super) async fn watch_leaders(
    processes: Arc<Mutex<Vec<Arc<Process>>>>,
    history: SharedHistory,
) {
    loop {
        check_leaders(&processes.lock().unwrap(), &mut history.lock());
        sleep(SECOND / 4).await;
    }
}

fn check_leaders(processes: &[Arc<Process>], history: &mut History) {
    let leaders: Vec<_> = processes.iter().filter(|it| it.leads()).map(|it| it.id).collect();
    assert!(leaders.len() <= 1, "the processes {leaders:?} all lead");
    let now = history.now();
    let is_long_ago = |at: Option<Duration>| at.is_some_and(|at| at + RESIGNED_WITHIN < now);
    if let [leader] = leaders[..]
        && is_long_ago(history.processes[leader].draining_since)
        && history.processes.iter().any(|it| it.stopped_at.is_none() && is_long_ago(it.ready_at))
    {
        history.complain(leader, "it refuses all work, but still leads");
    }
}
