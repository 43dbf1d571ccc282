//! The subject *membership*: an idle cluster with the settings of [`Params::memberlist`] must make no false accusation, and
//! must agree on who is alive once the faults have ended.

use core::time::Duration;
use std::collections::BTreeMap;

use rumormill::{EventKind, MemberState, Params};
use rumormill_sim::ProcessId;

use super::cluster::SmallCluster;
use super::fault::{FaultKind, name_of};
use super::subject::{Subject, Timing};

const TIMING: Timing = Timing {
    warm_up: Duration::ZERO,
    // The window is longer than the shortest suspicion, so a fault can strike both at its start and at its verdict.
    window: Duration::from_secs(5),
    moments: &[
        Duration::ZERO,
        Duration::from_secs(1),
        Duration::from_secs(2),
        Duration::from_secs(3),
        Duration::from_secs(4),
    ],
    calls: &[],
    recovery_max: Duration::from_secs(40),
    // A probe that a fault has spoiled raises its suspicion within this time.
    calm: Duration::from_secs(2),
};

/// Number of mute, deaf or paused seconds from which a member is *sick*. A sick member may misjudge others, and others
/// may misjudge it.
const SICK_AFTER: usize = 2;

/// The shortest suspicion that [`Params::memberlist`] allows.
const SUSPICION_MIN: Duration = Duration::from_secs(4);

#[derive(Debug, Default)]
pub(super) struct Membership {
    /// The time at which an observer last began to suspect a member, by observer and member.
    suspected_at: BTreeMap<[ProcessId; 2], Duration>,
    /// The table of each observer after its last change.
    tables: BTreeMap<ProcessId, TableSummary>,
}

#[derive(Debug)]
struct TableSummary {
    version: u64,
    live: Vec<ProcessId>,
}

impl Membership {
    /// Checks that `observer` may declare `member` dead now.
    fn check_death(
        &self,
        cluster: &SmallCluster,
        observer: ProcessId,
        member: ProcessId,
    ) -> Result<(), String> {
        let suspected_at = self.suspected_at.get(&[observer, member]);
        let has_waited = suspected_at.is_some_and(|&at| cluster.elapsed() >= at + SUSPICION_MIN);
        let is_explained = may_seem_dead(cluster, member, observer);
        let [observer, member] = [observer, member].map(name_of);
        if !is_explained {
            Err(format!("a false death: {observer} is healthy, and lists {member} as dead"))
        } else if !has_waited {
            Err(format!("{observer} has not given {member} {SUSPICION_MIN:?} to refute"))
        } else {
            Ok(())
        }
    }
}

impl Subject for Membership {
    fn timing(&self) -> Timing {
        TIMING
    }

    fn params(&self, _: ProcessId, _: usize) -> Params {
        Params::memberlist()
    }

    fn on_event(
        &mut self,
        cluster: &mut SmallCluster,
        member: ProcessId,
        event: &EventKind,
    ) -> Result<(), String> {
        let observer = name_of(member);
        match event {
            EventKind::Suspected { name, .. } if !may_be_suspected(cluster, cluster.find(name)) => {
                Err(format!("{observer} suspects {name}, although a probe could reach {name}"))
            }
            EventKind::Suspected { name, .. } => {
                self.suspected_at.insert([member, cluster.find(name)], cluster.elapsed());
                Ok(())
            }
            EventKind::Failed { name, .. } => self.check_death(cluster, member, cluster.find(name)),
            EventKind::Left { name, .. }
                if cluster.count_faults_of(cluster.find(name), &[FaultKind::Leave]) == 0 =>
            {
                Err(format!("{observer} believes that {name} has left, which {name} never did"))
            }
            EventKind::Excluded { name, .. }
                if cluster.count_faults_of(cluster.find(name), &FaultKind::OF_MEMBERS) == 0 =>
            {
                Err(format!("{observer} excludes {name} from its view, although {name} is healthy"))
            }
            _ => Ok(()),
        }
    }

    fn on_restart(&mut self, member: ProcessId) {
        self.tables.remove(&member);
    }

    /// Looks for deaths in the tables too, because a faulty node may record a death without an event.
    fn check_state(&mut self, cluster: &SmallCluster) -> Result<(), String> {
        for (observer, node) in cluster.running() {
            let version = node.members_version();
            if self.tables.get(&observer).is_some_and(|table| table.version == version) {
                continue;
            }
            let state_of = |member| node.member(name_of(member).as_bytes()).map(|it| it.state);
            let is_live = |&member: &ProcessId| state_of(member).is_some_and(MemberState::is_live);
            let live = cluster.world.ids().filter(is_live).collect();
            let before = self.tables.insert(observer, TableSummary { version, live });
            for member in before.into_iter().flat_map(|table| table.live) {
                if state_of(member) == Some(MemberState::Dead) {
                    self.check_death(cluster, observer, member)?;
                }
            }
        }
        Ok(())
    }

    fn check_recovery(&self, cluster: &SmallCluster) -> Result<(), String> {
        for (observer, node) in cluster.running() {
            for member in cluster.world.ids() {
                let listed = node.member(name_of(member).as_bytes());
                let agrees = match cluster.world.node(member) {
                    Some(own) => listed.is_some_and(|listed| {
                        listed.state == MemberState::Alive
                            && listed.incarnation == own.local().incarnation
                            && listed.meta == own.local().meta
                    }),
                    None => listed.is_none_or(|listed| !listed.state.is_live()),
                };
                if !agrees {
                    let view = listed.map_or_else(
                        || "unknown".to_owned(),
                        |it| format!("{} with incarnation {}", it.state, it.incarnation),
                    );
                    let truth = cluster.world.node(member).map_or_else(
                        || "is down".to_owned(),
                        |own| format!("runs with incarnation {}", own.local().incarnation),
                    );
                    let [observer, member] = [observer, member].map(name_of);
                    return Err(format!("{observer} has {member} as {view}, but {member} {truth}"));
                }
            }
        }
        Ok(())
    }
}

/// Returns whether the faults so far explain a suspicion. Faults of datagrams alone never do, because a probe also
/// tries a stream.
fn may_be_suspected(cluster: &SmallCluster, member: ProcessId) -> bool {
    use FaultKind::{Deaf, Mute, Reset, Stall};
    cluster.count_faults_of(member, &FaultKind::OF_MEMBERS) > 0
        || cluster.count_faults(&[Mute, Deaf, Reset, Stall]) > 0
}

/// Returns whether the faults so far explain that `observer` declares `member` dead.
fn may_seem_dead(cluster: &SmallCluster, member: ProcessId, observer: ProcessId) -> bool {
    let outages = cluster.count_outages(member).max(cluster.count_outages(observer));
    let has_left = cluster.count_faults_of(member, &[FaultKind::Leave]) > 0;
    // All copies of a leave message are sent within one second, so a single outage can hide them.
    // A member that leaves right after a restart may not yet know anybody to tell.
    let has_restarted = cluster.count_faults_of(member, &[FaultKind::Restart]) > 0;
    let has_left_unheard = has_left && (outages > 0 || has_restarted);
    cluster.count_faults_of(member, &[FaultKind::Crash]) > 0
        || has_left_unheard
        || outages >= SICK_AFTER
}
