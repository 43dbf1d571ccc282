//! Lets time pass, and compares what the nodes tell their clients with the story's own records.

use std::collections::BTreeSet;
use std::time::Duration;

use rumormill::{LEAVE_LIMIT, NodeName};

use super::cluster::{Fault, Seeds};
use super::fleet::{Fleet, SECOND};
use crate::node::unready::Unready;

/// Interval at which the nodes are examined.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);
/// Time within which a cluster must recover.
pub(super) const RECOVERY_LIMIT: Duration = Duration::from_secs(120);
/// Time that `docker stop` allows, which is enough for every exchange between two healthy nodes.
const PROMPTLY: Duration = Duration::from_secs(10);

/// The result of a check. The error describes the violation.
pub(super) type Verdict = Result<(), String>;

macro_rules! require {
    ($condition:expr, $($violation:tt)+) => {
        let holds: bool = $condition;
        if !holds {
            return Err(format!($($violation)+));
        }
    };
}
pub(super) use require;

impl Fleet {
    pub(super) fn pass(&mut self, duration: Duration) -> Verdict {
        let end = self.world.now() + duration;
        while self.world.now() < end {
            self.world.run_for(LOOK_INTERVAL.min(end.saturating_since(self.world.now())));
            self.check_separation()?;
            if self.fault.take_if(|(_, ends_at)| *ends_at <= self.world.now()).is_some() {
                self.note("the fault ends");
                self.apply_fault();
            }
            (0..self.cluster.machines.len()).try_for_each(|index| self.check_leave(index))?;
            let mut listed = Vec::new();
            for index in self.running() {
                if self.check_readiness(index)? || self.cluster.plan.seeds == Seeds::RunningNodes {
                    listed.push(self.cluster.machines[index].addr);
                }
            }
            *self.cluster.listed.lock().unwrap() = listed;
            let leaders: Vec<_> =
                self.running().into_iter().filter(|&index| self.leads(index)).collect();
            require!(leaders.len() <= 1, "the machines {leaders:?} lead at the same time");
        }
        Ok(())
    }

    /// Lets time pass until a check succeeds, which must happen within `limit` after the end of the present fault.
    pub(super) fn expect_within(
        &mut self,
        limit: Duration,
        check: impl Fn(&Self) -> Verdict,
    ) -> Verdict {
        let end = self.fault.map_or(self.world.now(), |(_, ends_at)| ends_at) + limit;
        while let Err(violation) = check(self) {
            require!(self.world.now() < end, "after {limit:?} without a fault, {violation}");
            self.pass(LOOK_INTERVAL)?;
        }
        Ok(())
    }

    pub(super) fn leader(&self, index: usize) -> Option<NodeName> {
        Some(self.snapshot(index)?.elector?.leadership(self.world.now())?.leader.name.clone())
    }

    fn leads(&self, index: usize) -> bool {
        self.leader(index).as_ref() == Some(&self.cluster.machines[index].name)
    }

    /// Returns whether no fault has touched a machine since the cluster was last whole.
    fn is_spared(&self, index: usize) -> bool {
        self.cluster.recent_faults.iter().all(|&fault| match fault {
            Fault::SwitchDown => false,
            Fault::NoRoute(one, other) => index != one && index != other,
            Fault::CutOff(hit) | Fault::UdpBlocked(hit) | Fault::Paused(hit) => index != hit,
        })
    }

    /// Returns the machines whose nodes have run undisturbed since the cluster was last whole.
    fn steady(&self) -> Vec<usize> {
        let is_steady = |&index: &usize| {
            let run = self.cluster.machines[index].run.as_ref();
            self.is_spared(index)
                && run.is_some_and(|it| it.started_at < self.cluster.whole_at && it.leave.is_none())
        };
        (0..self.cluster.machines.len()).filter(is_steady).collect()
    }

    /// Checks the answer of `/readyz`, and returns whether the node is ready.
    fn check_readiness(&mut self, index: usize) -> Result<bool, String> {
        let reason = self.snapshot(index).unwrap().unready();
        let run = self.cluster.machines[index].run.as_mut().unwrap();
        let age = self.world.now().saturating_since(run.started_at);
        let Some(reason) = reason else {
            if !core::mem::replace(&mut run.was_ready, true) {
                self.note(format_args!("machine {index} is ready"));
                // A new machine without seeds cannot know of any holder before the operator has joined it.
                let knows_holders =
                    !self.cluster.machines[index].is_new || !self.is_joined_by_hand();
                if knows_holders && self.is_spared(index) && !self.steady().is_empty() {
                    let missing =
                        self.cluster.settled_keys.iter().find(|key| !self.has_key(index, key));
                    require!(
                        missing.is_none(),
                        "machine {index} is ready without the key {missing:?}"
                    );
                }
            }
            return Ok(true);
        };
        let awaited = match &reason {
            Unready::SilentNodes(names) | Unready::GoneNodes(names) => names,
            Unready::DoubtfulVote(doubt) => &doubt.silent,
            _ => return Ok(false),
        };
        // A healthy node may refuse a new address for as long as the name is reserved for the old address.
        if age > PROMPTLY && self.is_spared(index) && !self.cluster.machines[index].is_new {
            let blames_healthy =
                self.steady().iter().any(|&it| awaited.contains(&self.cluster.machines[it].name));
            require!(!blames_healthy, "machine {index} blames a healthy node: {reason}");
        }
        Ok(false)
    }

    /// Checks the duration and the report of a leave, and ends the process once the node has left.
    fn check_leave(&mut self, index: usize) -> Verdict {
        let Some(leave) =
            self.cluster.machines[index].run.as_mut().and_then(|run| run.leave.as_mut())
        else {
            return Ok(());
        };
        let took = self.world.now().saturating_since(leave.at);
        let Ok(report) = leave.report.try_recv() else {
            let can_resign = self.steady().len() > self.cluster.plan.size / 2;
            require!(
                !(can_resign && self.is_spared(index) && self.leads(index)),
                "machine {index} leads while it drains"
            );
            let was_paused = self.cluster.recent_faults.contains(&Fault::Paused(index));
            require!(
                took < LEAVE_LIMIT + SECOND || was_paused,
                "the leave of machine {index} exceeds its limit"
            );
            return Ok(());
        };
        let run = self.cluster.machines[index].run.take().unwrap();
        let leave = run.leave.unwrap();
        self.world.crash(run.id);
        // A member that misses the leave message takes the leave for a death.
        self.exemptions.on_stop(run.id, self.world.now(), !self.cluster.recent_faults.is_empty());
        self.note(format_args!(
            "machine {index} has left, with losses: {}; {report}",
            report.has_losses()
        ));
        if self.is_spared(index)
            && run.started_at < self.cluster.whole_at
            && !self.steady().is_empty()
        {
            require!(
                !report.has_losses() && took < PROMPTLY,
                "the leave beside a healthy heir was slow or has reported a loss"
            );
        }
        if report.has_losses() {
            self.cluster.loss_reported_at = Some(self.world.now());
        } else if leave.decommissions {
            self.remove_machine(index);
        }
        let lost = self.write_off_lost_keys();
        // If several nodes leave together, the heir may be the one that reports the loss.
        let is_reported = self.cluster.loss_reported_at >= Some(leave.at);
        let lost = leave.keys.iter().find(|&key| lost.contains(key));
        require!(is_reported || lost.is_none(), "a clean leave has lost the key {lost:?}");
        Ok(())
    }

    /// Stops expecting the keys that no node and no disk has any more, and returns them.
    pub(super) fn write_off_lost_keys(&mut self) -> BTreeSet<String> {
        let has_copy = |index: usize, key: &str| {
            let machine = &self.cluster.machines[index];
            // A node that has left in this very moment is judged next, by its own report.
            let is_unjudged = machine.run.is_some() && self.snapshot(index).is_none();
            is_unjudged
                || self.has_key(index, key)
                || machine.disk.as_ref().is_some_and(|disk| disk.has_key(key))
        };
        let is_kept =
            |key: &String| (0..self.cluster.machines.len()).any(|index| has_copy(index, key));
        let (kept, lost) = self.cluster.keys.iter().cloned().partition(is_kept);
        self.cluster.keys = kept;
        lost
    }

    pub(super) const fn is_joined_by_hand(&self) -> bool {
        matches!(self.cluster.plan.seeds, Seeds::Once | Seeds::Retired)
    }

    pub(super) fn check_ready(&self, index: usize) -> Verdict {
        let reason = self.snapshot(index).unwrap().unready();
        reason.map_or(Ok(()), |reason| Err(format!("machine {index} is not ready: {reason}")))
    }

    /// Checks that the nodes list exactly each other, are ready, have all keys, and follow one leader.
    pub(super) fn check_whole(&self) -> Verdict {
        let running = self.running();
        let nodes =
            running.iter().map(|&index| self.cluster.machines[index].run.as_ref().unwrap().id);
        let expected: BTreeSet<_> = nodes
            .chain(self.cluster.server)
            .map(|id| (self.world.name(id), self.world.addr(id)))
            .collect();
        for &index in &running {
            let snapshot = self.snapshot(index).unwrap();
            let listed: BTreeSet<_> =
                snapshot.node.members().live().map(|it| (it.name, it.addr)).collect();
            require!(listed == expected, "machine {index} lists {listed:?}");
            self.check_ready(index)?;
            let missing = self.cluster.keys.iter().find(|key| !self.has_key(index, key));
            require!(missing.is_none(), "machine {index} lacks the key {missing:?}");
            let leader = self.leader(index);
            let is_led = leader.is_some() && leader == self.leader(running[0]);
            require!(
                is_led || self.cluster.plan.election.is_none(),
                "machine {index} follows {leader:?}"
            );
        }
        Ok(())
    }
}
