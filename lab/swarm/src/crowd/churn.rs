//! Simulates churn in a large cluster, in which many members restart, die, or are partitioned from the rest.
//!
//! The nodes know each other from the start. Every five seconds, a node that never crashes sends a broadcast. These
//! broadcasts show whether the flood of membership updates delays the application's messages.

use core::cell::RefCell;
use core::ops::ControlFlow;
use core::time::Duration;
use std::collections::BTreeMap;
use std::rc::Rc;

use rumormill::{Config, Event, EventKind, Instant, Member, MemberState, Node, Params};
use rumormill_sim::{
    App, Chance, Ctl, Hash, Network, Part, ProcessId, Ratio, Spawn, World, WorldStats,
};

use super::{
    CHANNEL, CHECK_INTERVAL, NODES_MAX, STRIDE, Traffic, config, count_affected, index_of, network,
};

/// Time within which all restarts happen.
const RESTARTS_WITHIN: Duration = Duration::from_secs(60);
/// Maximum time for which a restarting process is down.
const DOWNTIME_MAX: Duration = Duration::from_secs(10);
/// Duration of a partition.
const CUT_FOR: Duration = Duration::from_secs(300);
/// Maximum time to wait for the member lists to converge after the last fault.
const RECOVERY_MAX: Duration = Duration::from_secs(120);
/// Time for which the run continues after convergence, to catch late deliveries and late false positives.
const AFTERMATH: Duration = Duration::from_secs(20);
/// Number of check intervals between two broadcasts.
const CHECKS_PER_BROADCAST: u64 = 50;
/// Checks in a virtual second.
const CHECKS_PER_SECOND: u64 = 10;

/// Kind of churn.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Churn {
    /// A tenth crashes and restarts within a minute, each down for up to 10 s
    Restart,
    /// A twentieth dies at once
    Die,
    /// A third is cut off for five minutes
    Cut,
}

/// Parameters of a run with churn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChurnPlan {
    /// Kind of churn.
    pub churn: Churn,
    /// Seed of all random numbers.
    pub seed: u64,
    /// Number of nodes, 2 to [`NODES_MAX`].
    pub nodes: usize,
    /// Share of the nodes that restart, die, or are cut off. `None` uses the default of the chosen [`Churn`].
    pub share: Option<Ratio>,
    /// Share of all datagrams that are lost.
    pub loss: Ratio,
}

/// Result of a run with churn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChurnOutcome {
    /// Number of members that restarted, died, or were cut off.
    pub affected: usize,
    /// Time from the last fault until the member lists converged, or `None` if they never did.
    ///
    /// The lists have converged when each shows exactly the running nodes as alive, with their current incarnations.
    pub right_after: Option<Duration>,
    /// Number of times that a node considered a running, reachable member dead.
    ///
    /// A member on the other side of a partition counts only if it was declared dead after the partition ended.
    pub false_deaths: u64,
    /// Longest time for which a running member was wrongly considered dead.
    pub false_death_max: Duration,
    /// Largest number of membership updates that waited at a node.
    pub updates_waiting_max: usize,
    /// Expected deliveries. A broadcast should reach all nodes on the sender's side of the partition that never crash.
    pub wanted: u64,
    /// Number of the expected deliveries that happened.
    pub heard: u64,
    /// Longest time from a broadcast to an expected delivery.
    pub delivery_max: Duration,
    /// Virtual duration of the run.
    pub duration: Duration,
    /// Traffic of the whole run.
    pub traffic: Traffic,
    /// Datagrams that a running node sent on average in the busiest second of the run.
    pub peak_datagrams: u64,
    /// Hash of the run.
    pub hash: Hash,
}

/// True state of the processes, and the measurements of all observers.
#[derive(Debug, Default)]
struct Ledger {
    /// Time at which each process last started, or `None` while it is down.
    up_since: Vec<Option<Instant>>,
    is_affected: Vec<bool>,
    is_cut: bool,
    /// Time of each broadcast, and whether its origin was cut off.
    broadcasts: Vec<(Instant, bool)>,
    false_deaths: u64,
    false_death_max: Duration,
    heard: u64,
    delivery_max: Duration,
}

impl Ledger {
    /// Records that a node considered a member dead from `since` to `until`. Only time in which the member ran counts.
    fn record_death(&mut self, member: usize, since: Instant, until: Instant) {
        if let Some(up_since) = self.up_since[member] {
            self.false_deaths += 1;
            let lasted = until.saturating_since(since.max(up_since));
            self.false_death_max = self.false_death_max.max(lasted);
        }
    }
}

/// An application that reports declared deaths and received broadcasts to the shared ledger.
#[derive(Debug)]
struct Observer {
    index: usize,
    ledger: Rc<RefCell<Ledger>>,
    /// Members that this node has declared dead, and when. Members behind the partition are left out.
    dead_since: BTreeMap<usize, Instant>,
}

impl App for Observer {
    fn on_event(&mut self, _: &mut Ctl<'_>, event: Event) {
        let ledger = &mut *self.ledger.borrow_mut();
        let is_affected = ledger.is_affected[self.index];
        match event.fact {
            EventKind::Failed { addr, .. }
                if !ledger.is_cut || ledger.is_affected[index_of(addr)] == is_affected =>
            {
                self.dead_since.insert(index_of(addr), event.at);
            }
            EventKind::Joined { addr, .. } => {
                if let Some(since) = self.dead_since.remove(&index_of(addr)) {
                    ledger.record_death(index_of(addr), since, event.at);
                }
            }
            EventKind::Rumor { payload, .. } => {
                let (sent_at, is_from_affected) = ledger.broadcasts[usize::from(payload[0])];
                if is_from_affected == is_affected {
                    ledger.heard += 1;
                    let taken = event.at.saturating_since(sent_at);
                    ledger.delivery_max = ledger.delivery_max.max(taken);
                }
            }
            _ => {}
        }
    }
}

/// A planned fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    Crash(ProcessId),
    Restart(ProcessId),
    Cut,
    Heal,
}

/// Returns the affected processes, and their faults in reverse order of time.
///
/// The first process is never affected, because restarted processes join through it.
fn draw_faults(plan: &ChurnPlan) -> (Vec<ProcessId>, Vec<(Duration, Fault)>) {
    let ChurnPlan { churn, seed, nodes, share, .. } = *plan;
    let mut chance = Chance::child(seed, Part::Scenario);
    let one_in = match churn {
        Churn::Restart => 10,
        Churn::Die => 20,
        Churn::Cut => 3,
    };
    let mut others: Vec<_> = (1..nodes).map(ProcessId::new).collect();
    let draw = |_| others.swap_remove(chance.index_below(others.len()));
    let count = share.map_or(nodes.div_ceil(one_in), |share| count_affected(share, nodes));
    let affected: Vec<_> = (0..count).map(draw).collect();
    let mut up_to = |max: Duration| max / 1_000 * u32::try_from(chance.below(1_001)).unwrap_or(0);
    let mut faults: Vec<_> = match churn {
        Churn::Restart => {
            let restart = |&id| {
                let down = up_to(RESTARTS_WITHIN - DOWNTIME_MAX);
                [(down, Fault::Crash(id)), (down + up_to(DOWNTIME_MAX), Fault::Restart(id))]
            };
            affected.iter().flat_map(restart).collect()
        }
        Churn::Die => affected.iter().map(|&id| (Duration::ZERO, Fault::Crash(id))).collect(),
        Churn::Cut => vec![(Duration::ZERO, Fault::Cut), (CUT_FOR, Fault::Heal)],
    };
    faults.sort_unstable_by(|one, other| other.cmp(one));
    (affected, faults)
}

/// A world under churn, with its measurements.
struct Trial {
    world: World<Observer>,
    ledger: Rc<RefCell<Ledger>>,
    params: Params,
    affected: Vec<ProcessId>,
    /// Processes that never crash.
    stable: Vec<ProcessId>,
    wanted: u64,
    /// The node whose member list was wrong at the last check. It is checked first, because it is probably still wrong.
    laggard: usize,
}

/// Runs a cluster under churn.
///
/// `on_progress` is called with the elapsed time ten times per virtual second. If it returns `Break`, the run stops and
/// returns `None`.
///
/// # Panics
///
/// If there are fewer than 2 nodes, or more than [`NODES_MAX`].
pub fn run(
    plan: &ChurnPlan,
    mut on_progress: impl FnMut(Duration) -> ControlFlow<()>,
) -> Option<ChurnOutcome> {
    assert!((2..=NODES_MAX).contains(&plan.nodes), "as many nodes as a plan may have");
    let (affected, mut faults) = draw_faults(plan);
    let faults_end = faults[0].0;
    let mut trial = Trial::start(plan, affected);
    let (mut right_after, mut updates_waiting_max) = (None, 0);
    let (mut elapsed, mut end) = (Duration::ZERO, faults_end + RECOVERY_MAX);
    let (mut datagrams, mut peak_datagrams) = (0, 0);
    for check in 0.. {
        while let Some((at, fault)) = faults.pop_if(|(at, _)| *at <= elapsed) {
            trial.run_until(at);
            trial.inject(fault);
        }
        trial.run_until(elapsed);
        let running = trial.world.ids().filter_map(|id| trial.world.node(id));
        updates_waiting_max =
            running.map(|node| node.gauges().updates_waiting()).fold(updates_waiting_max, Ord::max);
        if check % CHECKS_PER_SECOND == 0 {
            let before = core::mem::replace(&mut datagrams, trial.world.stats().datagrams);
            let running = trial.world.ids().filter_map(|id| trial.world.node(id)).count();
            peak_datagrams = peak_datagrams.max((datagrams - before) / running as u64);
        }
        if right_after.is_none() && faults.is_empty() && trial.are_lists_right() {
            right_after = Some(elapsed - faults_end);
            end = elapsed + AFTERMATH;
        }
        if elapsed >= end {
            break;
        }
        if right_after.is_none() && check % CHECKS_PER_BROADCAST == 0 {
            trial.broadcast();
        }
        on_progress(elapsed).continue_value()?;
        elapsed += CHECK_INTERVAL;
    }
    let Trial { world, ledger, affected, wanted, .. } = trial;
    let mut ledger = ledger.take();
    for (&member, &since) in
        world.ids().filter_map(|id| world.app(id)).flat_map(|it| &it.dead_since)
    {
        ledger.record_death(member, since, world.now());
    }
    Some(ChurnOutcome {
        affected: affected.len(),
        right_after,
        false_deaths: ledger.false_deaths,
        false_death_max: ledger.false_death_max,
        updates_waiting_max,
        wanted,
        heard: ledger.heard,
        delivery_max: ledger.delivery_max,
        duration: elapsed,
        traffic: Traffic::between(&WorldStats::default(), world.stats()),
        peak_datagrams,
        hash: world.hash(),
    })
}

impl Trial {
    fn start(plan: &ChurnPlan, affected: Vec<ProcessId>) -> Self {
        let ChurnPlan { churn, seed, nodes, loss, .. } = *plan;
        // Merging a large member list causes many events at once, and the observers must not miss any.
        let config = Config { events_max: 4 * NODES_MAX, ..config() };
        let params = Params::try_from(config).expect("the preset is valid");
        let mut is_affected = vec![false; nodes];
        affected.iter().for_each(|id| is_affected[id.index()] = true);
        let stable = (0..nodes).filter(|&index| churn == Churn::Cut || !is_affected[index]);
        let stable = stable.map(ProcessId::new).collect();
        let up_since = vec![Some(Instant::ZERO); nodes];
        let ledger = Rc::new(RefCell::new(Ledger { up_since, is_affected, ..Ledger::default() }));
        let world = World::new(seed, Network { loss, ..network() });
        let mut trial = Self { world, ledger, params, affected, stable, wanted: 0, laggard: 0 };
        let process = |index| (Spawn::numbered(index, trial.params.clone()), trial.observer(index));
        let processes: Vec<_> = (0..nodes).map(process).collect();
        trial.world.spawn_known(processes);
        trial
    }

    fn observer(&self, index: usize) -> Observer {
        Observer { index, ledger: Rc::clone(&self.ledger), dead_since: BTreeMap::new() }
    }

    fn run_until(&mut self, elapsed: Duration) {
        self.world.run_for((Instant::ZERO + elapsed).saturating_since(self.world.now()));
    }

    fn inject(&mut self, fault: Fault) {
        match fault {
            Fault::Crash(id) => {
                self.ledger.borrow_mut().up_since[id.index()] = None;
                self.world.crash(id);
            }
            Fault::Restart(id) => {
                self.ledger.borrow_mut().up_since[id.index()] = Some(self.world.now());
                self.world.restart(id, self.params.clone(), self.observer(id.index()));
                let seed = self.world.addr(ProcessId::new(0));
                self.world.call(id, |ctl, _| ctl.call(|node, now| node.join(now, &[seed])));
            }
            Fault::Cut | Fault::Heal => {
                self.ledger.borrow_mut().is_cut = fault == Fault::Cut;
                self.world.set_partition(if fault == Fault::Cut { &self.affected } else { &[] });
            }
        }
    }

    fn broadcast(&mut self) {
        let mut ledger = self.ledger.borrow_mut();
        let number = u8::try_from(ledger.broadcasts.len()).expect("a run has few broadcasts");
        let turn = u64::from(number) * STRIDE % self.stable.len() as u64;
        let origin = self.stable[usize::try_from(turn).unwrap_or_default()];
        let side = ledger.is_affected[origin.index()];
        ledger.broadcasts.push((self.world.now(), side));
        let beside = self.stable.iter().filter(|id| ledger.is_affected[id.index()] == side);
        self.wanted += beside.count() as u64 - 1;
        drop(ledger);
        let sent = self
            .world
            .call(origin, |ctl, _| ctl.call(|node, now| node.broadcast(now, CHANNEL, &[number])));
        sent.expect("the payload fits a datagram");
    }

    fn are_lists_right(&mut self) -> bool {
        let nodes: Vec<_> = self.world.ids().map(|id| self.world.node(id)).collect();
        let stated: Vec<_> =
            nodes.iter().map(|node| node.map(|it| it.local().incarnation)).collect();
        let running = nodes.iter().flatten().count();
        let is_current = |member: Member<'_>| {
            member.state == MemberState::Alive
                && stated[index_of(member.addr)] == Some(member.incarnation)
        };
        let is_right =
            |node: &Node| node.live_members() == running && node.members().live().all(is_current);
        let mut indices = (self.laggard..nodes.len()).chain(0..self.laggard);
        let wrong = indices.find(|&index| !nodes[index].is_none_or(is_right));
        self.laggard = wrong.unwrap_or_default();
        wrong.is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAN: ChurnPlan =
        ChurnPlan { churn: Churn::Die, seed: 1, nodes: 100, share: None, loss: Ratio::ZERO };

    fn run_to_end(plan: &ChurnPlan) -> ChurnOutcome {
        run(plan, |_| ControlFlow::Continue(())).unwrap()
    }

    #[test]
    fn lists_are_right_soon_after_each_kind_of_churn() {
        for (churn, affected) in [(Churn::Restart, 10), (Churn::Die, 5), (Churn::Cut, 34)] {
            let outcome = run_to_end(&ChurnPlan { churn, ..PLAN });
            assert_eq!(outcome.affected, affected);
            let right_after = outcome.right_after.expect("lists become right");
            assert!(right_after > Duration::ZERO, "{outcome:?}");
            assert!(right_after <= Duration::from_secs(30), "{outcome:?}");
            assert!(outcome.false_death_max <= Duration::from_secs(2), "{outcome:?}");
            assert!(outcome.heard * 100 >= outcome.wanted * 99, "{outcome:?}");
        }
    }

    #[test]
    fn lists_are_right_within_45_s_after_most_members_die() {
        let cases = [(3, 90, 5), (5, 95, 0), (1, 90, 0), (2, 90, 0), (4, 70, 0)];
        let count = if crate::is_whole() { cases.len() } else { 2 };
        for &(seed, share, loss) in &cases[..count] {
            let (share, loss) = (Some(Ratio::percent(share)), Ratio::percent(loss));
            let outcome = run_to_end(&ChurnPlan { seed, share, loss, ..PLAN });
            let right_after = outcome.right_after.expect("lists become right");
            assert!(right_after <= Duration::from_secs(45), "{outcome:?}");
            assert_eq!(outcome.false_deaths, 0, "{outcome:?}");
        }
    }

    /// Gossip alone sends 15 datagrams per node and second while it has news.
    #[test]
    fn a_partition_into_halves_causes_no_storm_of_probes() {
        let share = Some(Ratio::percent(50));
        let outcome = run_to_end(&ChurnPlan { churn: Churn::Cut, nodes: 60, share, ..PLAN });
        assert!((15..=30).contains(&outcome.peak_datagrams), "{outcome:?}");
        assert!(outcome.right_after.is_some(), "{outcome:?}");
    }

    #[test]
    fn a_death_is_false_for_as_long_as_the_member_runs() {
        let at = |seconds| Instant::ZERO + Duration::from_secs(seconds);
        let mut ledger = Ledger { up_since: vec![None, Some(at(5))], ..Ledger::default() };
        ledger.record_death(0, at(1), at(20));
        ledger.record_death(1, at(1), at(8));
        assert_eq!((ledger.false_deaths, ledger.false_death_max), (1, Duration::from_secs(3)));
    }
}
