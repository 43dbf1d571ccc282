//! The things that happen to a service: orderly changes, and faults.

use std::sync::Arc;
use std::time::Duration;

use rumormill_tokio::simulation::Simulation;
use tokio::time::sleep;

use super::fleet::{Fleet, MEMBERS_MAX};
use super::process::{Boot, Process};
use super::{MINUTE, SECOND, draw};

#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    /// All processes are replaced in turn. With a surge, each successor is ready before its predecessor leaves.
    Deploy {
        has_surge: bool,
    },
    Scale {
        size: usize,
    },
    /// The oldest process is replaced, and must drain over a link of 1 Mbit/s.
    SlowDrain,
    /// Like `SlowDrain`, but the last broadcast needs 8 s on that link, and so outlasts the work of all other layers.
    LongDrain,
    /// The service shrinks to one process, which is told to leave as soon as its successor has found it.
    HastyHandover,
    Fault(Fault),
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    /// A process is killed, and is replaced after a pause.
    Kill { pause: Duration },
    /// The oldest processes are cut off from the others.
    Partition { size: usize, lasts: Duration },
    /// A new process loses its power while the others fetch its entry.
    NewcomerDies { after: Duration },
    /// A new process is cut off as soon as a seed has answered.
    NewcomerCutOff,
    /// A process is killed, and a hasty handover follows, to a successor with the name of the killed process.
    HandoverAfterKill,
    /// All processes lose their power. They start again at once, with snapshots of their maps, and before their network.
    PowerCut { network_after: Duration },
    /// A new process starts before its network.
    LateNetwork { after: Duration },
    /// The youngest process is frozen.
    Pause { lasts: Duration, overlap: Overlap },
    /// A firewall drops the datagrams of the youngest process.
    BlockedUdp { lasts: Duration, overlap: Overlap },
}

/// An orderly change that happens during a fault.
#[derive(Clone, Copy, Debug)]
pub(super) enum Overlap {
    Nothing,
    Start,
    Drain,
}

impl Overlap {
    /// Makes the change, and calls `end_fault` after the time `lasts`, even if the change has not finished.
    async fn run(self, fleet: &mut Fleet, lasts: Duration, end_fault: impl FnOnce()) {
        let change = async {
            sleep(SECOND).await;
            match self {
                Self::Nothing => {}
                Self::Start => _ = fleet.start().await,
                Self::Drain => fleet.stop(1, None).await,
            }
        };
        let fault = async {
            sleep(lasts).await;
            end_fault();
        };
        tokio::join!(change, fault);
    }
}

impl Step {
    pub(super) fn draw_orderly(sim: &Simulation) -> Self {
        match sim.random(7) {
            0 | 1 => Self::Deploy { has_surge: sim.random(3) == 0 },
            2 | 3 => Self::Scale { size: 1 + sim.random(MEMBERS_MAX) },
            4 => Self::SlowDrain,
            5 => Self::LongDrain,
            _ => Self::HastyHandover,
        }
    }

    pub(super) async fn run(self, fleet: &mut Fleet) {
        fleet.history.print(&format!("{self:?}"));
        match self {
            Self::Deploy { has_surge } => {
                for _ in 0..fleet.running.len() {
                    replace_oldest(fleet, has_surge).await;
                }
            }
            Self::Scale { size } => fleet.scale_to(size).await,
            Self::SlowDrain => {
                fleet.sim.set_bandwidth(&fleet.running[0].name, 1_000_000);
                replace_oldest(fleet, false).await;
                fleet.sim.heal();
            }
            Self::LongDrain => {
                let size = fleet.running.len();
                fleet.scale_to(size.max(2)).await;
                fleet.sim.set_bandwidth(&fleet.running[0].name, 1_000_000);
                fleet.stop(1, Some(1_000_000)).await;
                fleet.sim.heal();
                fleet.scale_to(size).await;
            }
            Self::HastyHandover => {
                fleet.scale_to(1).await;
                let successor = fleet.start().await;
                hand_over_hastily(fleet, &successor).await;
                fleet.sim.heal();
            }
            Self::Fault(fault) => {
                // No service with quorums survives the loss of a majority, so faults strike a healthy one.
                fleet.scale_to(fleet.running.len().min(MEMBERS_MAX - 1)).await;
                fleet.restore_quorum().await;
                let start = fleet.history.now();
                fleet.history.lock().faults.push(start..Duration::MAX);
                fault.inject(fleet).await;
                fleet.sim.heal();
                let healed_at = fleet.history.now();
                fleet.restore_quorum().await;
                let end = fleet.history.now();
                let recovery = end - healed_at;
                assert!(recovery <= fleet.recovery_limit, "the recovery has taken {recovery:?}");
                fleet.history.lock().faults.last_mut().unwrap().end = end;
            }
        }
    }
}

impl Fault {
    pub(super) fn draw(sim: &Simulation) -> Self {
        // These times lie on both sides of the timeouts of probes, streams, suspicions and the wait for seeds.
        let lasts = SECOND * draw(sim, &[3, 12, 45]);
        let overlap = draw(sim, &[Overlap::Nothing, Overlap::Start, Overlap::Drain]);
        match sim.random(15) {
            0 | 1 => Self::Kill { pause: SECOND * draw(sim, &[0, 2, 15]) },
            2 | 3 => Self::Partition { size: 1 + sim.random(2), lasts },
            4 => Self::NewcomerDies { after: Duration::from_millis(sim.random(200) as u64) },
            5 => Self::NewcomerCutOff,
            6 | 7 => Self::HandoverAfterKill,
            8 => Self::PowerCut { network_after: SECOND * draw(sim, &[0, 12, 45]) },
            9 | 10 => Self::LateNetwork { after: lasts },
            11 | 12 => Self::Pause { lasts, overlap },
            _ => Self::BlockedUdp { lasts, overlap },
        }
    }

    async fn inject(self, fleet: &mut Fleet) {
        match self {
            Self::Kill { pause } => {
                kill_any(fleet).await;
                sleep(pause).await;
                fleet.start().await;
            }
            Self::Partition { size, lasts } => {
                let side: Vec<_> = fleet.running.iter().take(size).map(|it| &*it.name).collect();
                fleet.sim.partition(&side);
                sleep(lasts).await;
            }
            Self::NewcomerDies { after } => {
                let newcomer = start_newcomer(fleet).await;
                sleep(after).await;
                fleet.sim.partition(&[&newcomer.name]);
                fleet.kill(&newcomer).await;
                sleep(20 * SECOND).await;
            }
            Self::NewcomerCutOff => {
                let newcomer = start_newcomer(fleet).await;
                fleet.sim.partition(&[&newcomer.name]);
                sleep(15 * SECOND).await;
            }
            Self::PowerCut { network_after } => {
                cut_power(fleet).await;
                sleep(network_after).await;
            }
            Self::LateNetwork { after } => {
                let offline_among = Some(fleet.running.len() + 1);
                fleet.start_with(Boot { snapshot: None, offline_among }).await;
                sleep(after).await;
            }
            Self::Pause { lasts, overlap } => {
                let sim = fleet.sim.clone();
                let victim = Arc::clone(fleet.running.back().unwrap());
                sim.pause(&victim.name);
                overlap.run(fleet, lasts, || sim.resume(&victim.name)).await;
            }
            Self::BlockedUdp { lasts, overlap } => {
                let sim = fleet.sim.clone();
                sim.block_udp(&fleet.running.back().unwrap().name);
                overlap.run(fleet, lasts, || sim.heal()).await;
            }
            Self::HandoverAfterKill => {
                let name = kill_any(fleet).await;
                fleet.scale_to(1).await;
                let successor = fleet.start_as(name, Boot::default()).await;
                hand_over_hastily(fleet, &successor).await;
            }
        }
    }
}

async fn replace_oldest(fleet: &mut Fleet, prefers_surge: bool) {
    let size = fleet.running.len();
    let has_surge = size == 1 || prefers_surge && size < MEMBERS_MAX;
    fleet.scale_to(if has_surge { size + 1 } else { size - 1 }).await;
    fleet.scale_to(size).await;
}

/// Kills all processes, and starts as many without a network.
async fn cut_power(fleet: &mut Fleet) {
    let victims = fleet.running.clone();
    victims.iter().for_each(|victim| fleet.sim.partition(&[&victim.name]));
    for victim in &victims {
        fleet.kill(victim).await;
    }
    sleep(5 * SECOND).await;
    for victim in &victims {
        let snapshot = Some(victim.map.snapshot());
        fleet.start_with(Boot { snapshot, offline_among: Some(victims.len()) }).await;
    }
    // The first lookups have failed by now. Nobody is ready, so the name must list the processes that are not.
    fleet.sim.set_dns("seeds", &fleet.running.iter().map(|it| &*it.name).collect::<Vec<_>>());
}

/// Kills a random process, and returns its name.
async fn kill_any(fleet: &mut Fleet) -> String {
    let victim = Arc::clone(&fleet.running[fleet.sim.random(fleet.running.len())]);
    fleet.kill(&victim).await;
    victim.name.clone()
}

/// Tells the only old process to leave as soon as a successor that has just started has found it.
async fn hand_over_hastily(fleet: &mut Fleet, successor: &Process) {
    wait_for_first_contact(fleet, successor).await;
    // The successor needs two and a half round trips to ask for the map. Until then, the old process knows of no heir.
    sleep(SECOND / 10 + 5 * fleet.measure_distance(&fleet.running[0], successor)).await;
    fleet.scale_to(1).await;
}

/// Starts a process, and returns when it has found another member.
async fn start_newcomer(fleet: &mut Fleet) -> Arc<Process> {
    let newcomer = fleet.start().await;
    wait_for_first_contact(fleet, &newcomer).await;
    newcomer
}

/// Waits until a new process has found another member. Its link gets a delay, so it has loaded nothing by then.
async fn wait_for_first_contact(fleet: &Fleet, newcomer: &Process) {
    fleet.sim.set_delay(&newcomer.name, SECOND / 50);
    fleet.sim.wait_until(MINUTE, || newcomer.cluster.members().len() > 1).await;
}
