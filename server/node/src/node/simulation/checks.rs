//! Lets time pass, and compares what the nodes tell their clients with the story's own records.

use std::collections::BTreeSet;
use std::time::Duration;

use rumormill::NodeName;

use super::cluster::{Fault, Seeds};
use super::fleet::Fleet;
use super::process::virtual_time;

/// Interval at which the nodes are examined.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);
/// Time within which a cluster must recover.
pub(super) const RECOVERY_LIMIT: Duration = Duration::from_secs(120);
/// Time that `docker stop` allows, which is enough for every exchange between two healthy nodes.
pub(super) const PROMPTLY: Duration = Duration::from_secs(10);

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
            self.run_to_next_look(LOOK_INTERVAL.min(end.saturating_since(self.world.now())));
            self.check_separation()?;
            if self.fault.take_if(|(_, ends_at)| *ends_at <= self.world.now()).is_some() {
                self.note("the fault ends");
                self.apply_fault();
            }
            (0..self.cluster.machines.len()).try_for_each(|index| self.check_leave(index))?;
            let mut listed = Vec::new();
            for index in self.running() {
                self.check_gate(index)?;
                let unsaved = &self.run(index).unsaved_key;
                require!(
                    unsaved.is_none(),
                    "machine {index} has acknowledged {unsaved:?} before its sync"
                );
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

    /// Runs the nodes for at most `limit`, and stops at the very step in which one first serves, first becomes ready,
    /// or has left.
    ///
    /// A report that comes too early would otherwise be true by the time at which it is checked.
    fn run_to_next_look(&mut self, limit: Duration) {
        let runs = self.cluster.machines.iter().filter_map(|machine| machine.run.as_ref());
        let watched: Vec<_> = runs.filter(|run| !run.was_ready || run.leave.is_some()).collect();
        self.world.run_until(limit, |world| {
            watched.iter().any(|run| {
                let (node, process) = (world.node(run.id).unwrap(), world.app(run.id).unwrap());
                let time = virtual_time(world.now(), process.skew_ms);
                process.app.as_ref().map(|app| app.snapshot(node, time)).is_none_or(|it| {
                    it.unready().is_none() || !run.has_served && it.loaded_store().is_some()
                })
            })
        });
    }

    /// Lets time pass until a check succeeds, which must happen within `limit` after the end of the present faults.
    pub(super) fn expect_within(
        &mut self,
        limit: Duration,
        check: impl Fn(&Self) -> Verdict,
    ) -> Verdict {
        let repairs = self.running().into_iter().filter_map(|it| Some(self.writer(it)?.fault?.1));
        let ends = repairs.chain(self.fault.map(|(_, ends_at)| ends_at));
        let end = ends.fold(self.world.now(), Ord::max) + limit;
        while let Err(violation) = check(self) {
            require!(self.world.now() < end, "after {limit:?} without a fault, {violation}");
            self.pass(LOOK_INTERVAL)?;
        }
        Ok(())
    }

    pub(super) fn leader(&self, index: usize) -> Option<NodeName> {
        Some(self.snapshot(index)?.elector?.leadership(self.world.now())?.leader.name.clone())
    }

    pub(super) fn leads(&self, index: usize) -> bool {
        self.leader(index).as_ref() == Some(&self.cluster.machines[index].name)
    }

    /// Returns whether no fault has touched a machine since the cluster was last whole.
    pub(super) fn is_spared(&self, index: usize) -> bool {
        self.cluster.recent_faults.iter().all(|&fault| match fault {
            Fault::SwitchDown | Fault::OnlyServer(_) => false,
            Fault::NoRoute(one, other) => index != one && index != other,
            Fault::CutOff(hit) | Fault::UdpBlocked(hit) | Fault::Paused(hit) => index != hit,
        })
    }

    /// Returns the machines whose nodes have run undisturbed since the cluster was last whole.
    pub(super) fn steady(&self) -> Vec<usize> {
        let is_steady = |&index: &usize| {
            let run = self.cluster.machines[index].run.as_ref();
            let disk_fault = self.writer(index).and_then(|writer| writer.fault);
            self.is_spared(index)
                && disk_fault.is_none_or(|(_, ends_at)| ends_at < self.cluster.whole_at)
                && run.is_some_and(|it| it.started_at < self.cluster.whole_at && it.leave.is_none())
        };
        (0..self.cluster.machines.len()).filter(is_steady).collect()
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
