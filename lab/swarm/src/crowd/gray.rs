//! Simulates gray failures in a large cluster, in which a few members keep running but lose most of their packets.
//!
//! The faults follow the evaluation of Rapid (Suresh et al., USENIX ATC 2018). An ideal failure detector would remove
//! the faulty members soon and for good, and no healthy member. The faults begin with the run and last to its end.

use core::cell::RefCell;
use core::ops::ControlFlow;
use core::time::Duration;
use std::rc::Rc;

use rumormill::{Config, Event, EventKind, Instant, Params};
use rumormill_sim::{App, Ctl, Hash, ProcessId, Ratio, Spawn, World};

use super::{NODES_MAX, config, count_affected, index_of, network};

/// Share of the packets that a lossy member loses.
const LOSS: Ratio = Ratio::percent(80);
/// Length in seconds of each phase of a flip-flopping member, which alternates between total loss and no loss.
const FLIP_SECONDS: u64 = 20;

/// Kind of gray failure. Each kind affects datagrams and streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum GrayFault {
    /// The faulty members lose 80 % of the packets that are sent to them
    InboundLoss,
    /// The faulty members lose 80 % of the packets that they send
    OutboundLoss,
    /// The faulty members receive nothing for 20 s and everything for 20 s, in turn
    FlipFlop,
}

impl GrayFault {
    /// Inbound and outbound loss of a faulty member in this second of the run.
    const fn loss_in(self, second: u64) -> (Ratio, Ratio) {
        match self {
            Self::InboundLoss => (LOSS, Ratio::ZERO),
            Self::OutboundLoss => (Ratio::ZERO, LOSS),
            Self::FlipFlop if (second / FLIP_SECONDS).is_multiple_of(2) => {
                (Ratio::ONE, Ratio::ZERO)
            }
            Self::FlipFlop => (Ratio::ZERO, Ratio::ZERO),
        }
    }
}

/// Parameters of a run with gray failures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GrayPlan {
    /// Kind of failure.
    pub fault: GrayFault,
    /// Seed of all random numbers.
    pub seed: u64,
    /// Number of nodes, 2 to [`NODES_MAX`].
    pub nodes: usize,
    /// Share of the nodes that are faulty.
    pub share: Ratio,
    /// Duration of the run in virtual seconds.
    pub seconds: u64,
    /// Whether nodes use Lifeguard's local health score and its dynamic suspicion timeouts.
    ///
    /// If not, they run plain SWIM, but still fall back to TCP pings and still exchange differences of their lists.
    pub lifeguard: bool,
}

/// Result of a run with gray failures.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GrayOutcome {
    /// Number of faulty members.
    pub faulty: usize,
    /// Healthy members that some healthy member suspected.
    pub suspected: usize,
    /// Healthy members that some healthy member declared dead.
    pub false_deaths: usize,
    /// Healthy members that some faulty member declared dead.
    pub false_deaths_at_faulty: usize,
    /// For each faulty member, the time until all healthy members considered it dead at once. Sorted in ascending
    /// order. A member for which that never happened has no entry.
    pub removed_after: Vec<Duration>,
    /// Total number of times that a healthy member readmitted a faulty member that it had declared dead.
    pub returns: u64,
    /// Share of the run for which a healthy member listed a faulty member as live, on average over all such pairs.
    pub listed: Ratio,
    /// Hash of the run.
    pub hash: Hash,
}

/// The cluster's opinion of one member.
#[derive(Clone, Copy, Debug, Default)]
struct Standing {
    /// Number of healthy members that count the member dead now.
    dead_at: usize,
    was_suspected: bool,
    was_dead_at_healthy: bool,
    was_dead_at_faulty: bool,
    /// First time at which all healthy members counted the member dead.
    removed_at: Option<Instant>,
    returns: u64,
}

/// An application that records its node's suspicions and declared deaths in the shared `Standing` of each member.
#[derive(Debug)]
struct Reporter {
    is_faulty: bool,
    /// Number of healthy members in the cluster.
    healthy: usize,
    standings: Rc<RefCell<Vec<Standing>>>,
}

impl App for Reporter {
    fn on_event(&mut self, ctl: &mut Ctl<'_>, event: Event) {
        let standings = &mut *self.standings.borrow_mut();
        match event.fact {
            EventKind::Failed { addr, .. } if self.is_faulty => {
                standings[index_of(addr)].was_dead_at_faulty = true;
            }
            _ if self.is_faulty => {}
            EventKind::Suspected { name, .. } => {
                if let Some(member) = ctl.node().member(name.as_bytes()) {
                    standings[index_of(member.addr)].was_suspected = true;
                }
            }
            EventKind::Failed { addr, .. } => {
                let standing = &mut standings[index_of(addr)];
                standing.was_dead_at_healthy = true;
                standing.dead_at += 1;
                if standing.dead_at == self.healthy {
                    standing.removed_at.get_or_insert(event.at);
                }
            }
            // All members know each other from the start, so a member that joins must have been declared dead before.
            EventKind::Joined { addr, .. } => {
                let standing = &mut standings[index_of(addr)];
                standing.dead_at -= 1;
                standing.returns += 1;
            }
            _ => {}
        }
    }
}

fn params(lifeguard: bool) -> Params {
    // Merging a large member list causes many events at once, and the reporters must not miss any.
    let mut config = Config { events_max: 4 * NODES_MAX, ..config() };
    if !lifeguard {
        (config.awareness_max, config.suspicion_max_mult) = (1, 1);
    }
    Params::try_from(config).expect("the preset is valid")
}

/// Runs a cluster with gray failures. `on_progress` is called before each virtual second; returning `Break` ends the
/// run without an outcome.
///
/// # Panics
///
/// If there are fewer than 2 nodes, or more than [`NODES_MAX`].
pub fn run(
    plan: &GrayPlan,
    mut on_progress: impl FnMut() -> ControlFlow<()>,
) -> Option<GrayOutcome> {
    let GrayPlan { fault, seed, nodes, share, seconds, lifeguard } = *plan;
    assert!((2..=NODES_MAX).contains(&nodes), "as many nodes as a plan may have");
    // No process has a special role, so the first ones are as good as a random choice.
    let faulty = count_affected(share, nodes);
    let healthy = nodes - faulty;
    let standings = Rc::new(RefCell::new(vec![Standing::default(); nodes]));
    let (mut world, params) = (World::new(seed, network()), params(lifeguard));
    world.spawn_known((0..nodes).map(|index| {
        let reporter =
            Reporter { is_faulty: index < faulty, healthy, standings: Rc::clone(&standings) };
        (Spawn::numbered(index, params.clone()), reporter)
    }));
    let (mut samples, mut listed) = (0, 0);
    for second in 0..seconds {
        on_progress().continue_value()?;
        let (inbound, outbound) = fault.loss_in(second);
        for index in 0..faulty {
            world.set_interface_loss(ProcessId::new(index), inbound, outbound);
        }
        world.run_for(Duration::from_secs(1));
        for standing in &standings.borrow()[..faulty] {
            samples += healthy as u64;
            listed += (healthy - standing.dead_at) as u64;
        }
    }
    let standings = standings.take();
    let (of_faulty, of_healthy) = standings.split_at(faulty);
    let count = |holds: fn(&Standing) -> bool| of_healthy.iter().filter(|it| holds(it)).count();
    let removed_at = of_faulty.iter().filter_map(|standing| standing.removed_at);
    let mut removed_after: Vec<_> =
        removed_at.map(|at| at.saturating_since(Instant::ZERO)).collect();
    removed_after.sort_unstable();
    let listed = u32::try_from(listed * 1_000_000 / samples.max(1)).unwrap_or(u32::MAX);
    Some(GrayOutcome {
        faulty,
        suspected: count(|standing| standing.was_suspected),
        false_deaths: count(|standing| standing.was_dead_at_healthy),
        false_deaths_at_faulty: count(|standing| standing.was_dead_at_faulty),
        removed_after,
        returns: of_faulty.iter().map(|standing| standing.returns).sum(),
        listed: Ratio::per_million(listed),
        hash: world.hash(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run_small(fault: GrayFault, lifeguard: bool) -> GrayOutcome {
        let plan = GrayPlan {
            fault,
            seed: 1,
            nodes: 50,
            share: Ratio::percent(4),
            seconds: 120,
            lifeguard,
        };
        run(&plan, || ControlFlow::Continue(())).unwrap()
    }

    #[test]
    fn with_lifeguard_faulty_members_cause_no_false_deaths() {
        for fault in [GrayFault::InboundLoss, GrayFault::OutboundLoss, GrayFault::FlipFlop] {
            let outcome = run_small(fault, true);
            assert_eq!((outcome.faulty, outcome.false_deaths), (2, 0), "{fault:?}: {outcome:?}");
            assert!(outcome.suspected > 0, "{fault:?} has an effect: {outcome:?}");
        }
    }

    #[test]
    fn members_that_flip_flop_are_removed_and_return() {
        let outcome = run_small(GrayFault::FlipFlop, true);
        assert_eq!(outcome.removed_after.len(), 2, "{outcome:?}");
        assert!(outcome.removed_after[1].as_secs() < FLIP_SECONDS, "{outcome:?}");
        assert_eq!(outcome.returns, 3 * 2 * 48, "three times, each at all healthy members");
        assert!((Ratio::percent(50)..Ratio::percent(90)).contains(&outcome.listed), "{outcome:?}");
        assert_eq!(
            run_small(GrayFault::FlipFlop, true),
            outcome,
            "the same seed gives the same run"
        );
    }

    #[test]
    fn without_lifeguard_faulty_members_declare_healthy_ones_dead() {
        let outcome = run_small(GrayFault::FlipFlop, false);
        assert!(outcome.false_deaths_at_faulty > 0, "{outcome:?}");
    }
}
