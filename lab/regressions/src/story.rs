//! Lets a plan happen: starts the founders and their loops, and injects the events.
//!
//! The network's seed also shifts each start by up to a second. Otherwise an event would meet the members' timers in the same
//! phase in every run, and a harmless change of a timer would look like a steady loss.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rumormill_tokio::simulation::Simulation;
use tokio::time::{Instant, sleep, timeout};

use crate::journal::{Figures, Source};
use crate::member::{Member, Stage, host_name, lock};
use crate::plan::{Event, Incident, Kind, Plan};

/// Time after which `docker stop` kills a process.
const KILL_AFTER: Duration = Duration::from_secs(10);
/// Time that counts for a handover after which nobody leads.
const HANDOVER_MAX: Duration = Duration::from_secs(30);
/// Length of a run. It leaves 40 s after the latest possible call for answers, late deliveries and reports.
const RUN_TIME: Duration = Duration::from_secs(87);
/// Time for which a sole founder runs before the plan begins. By then its maps have stopped waiting for its seeds.
const SOLE_FOUNDER_LEAD: Duration = Duration::from_secs(20);

struct Story {
    stage: Stage,
    members: Mutex<BTreeMap<usize, Arc<Member>>>,
    /// The hosts that are in an outage.
    cut_off: Mutex<Vec<usize>>,
}

pub async fn run(sim: Simulation, plan: Arc<Plan>) -> Figures {
    let stage = Stage { sim, plan: Arc::clone(&plan), journal: Arc::default() };
    let story = Arc::new(Story { stage, members: Mutex::default(), cut_off: Mutex::default() });
    for name in (0..plan.hosts.len()).map(host_name) {
        // A host gets its address, and takes settings, only once a member has run there.
        drop(story.stage.sim.start(&name).await);
        story.stage.sim.crash(&name).await;
    }
    story.shape_network();
    for host in 0..plan.founders {
        story.start(host).await;
        sleep(story.draw_shift()).await;
    }
    if plan.founders == 1 {
        sleep(SOLE_FOUNDER_LEAD).await;
    }
    story.start_loops();
    for &event in &plan.events {
        tokio::spawn(Arc::clone(&story).inject(event));
    }
    sleep(RUN_TIME).await;

    let mut journal = lock(&story.stage.journal);
    for (_, member) in lock(&story.members).iter().filter(|(host, _)| plan.stays(**host)) {
        let (bytes, streams) =
            member.cluster.call(|node, _| (node.stats().bytes_sent, node.stats().streams));
        journal.add("Traffic: datagrams (kB)", bytes / 1_000);
        journal.add("Traffic: connections (count)", streams);
    }
    journal.compute_figures(&plan)
}

impl Story {
    fn draw_shift(&self) -> Duration {
        Duration::from_millis(self.stage.sim.random(1_000) as u64)
    }

    /// Sets all properties of the network anew, because only `heal` ends an outage, and it erases the others too.
    fn shape_network(&self) {
        let Stage { sim, plan, .. } = &self.stage;
        sim.heal();
        for (name, host) in (0..).map(host_name).zip(&plan.hosts) {
            sim.set_delay(&name, host.delay);
            sim.set_loss(&name, host.loss_percent);
            sim.set_bandwidth(&name, host.kbit * 1_000);
        }
        lock(&self.cut_off).iter().for_each(|&host| sim.partition(&[&host_name(host)]));
    }

    async fn start(&self, host: usize) {
        let member = Member::start(&self.stage, host).await;
        lock(&self.members).insert(host, member);
    }

    fn member(&self, host: usize) -> Arc<Member> {
        Arc::clone(&lock(&self.members)[&host])
    }

    fn start_loops(&self) {
        let (plan, now) = (&self.stage.plan, Instant::now());
        for (index, activity) in plan.activities.iter().enumerate() {
            let recipients = match (activity.kind, activity.recipient) {
                (Kind::Messages | Kind::Requests, None) => (0..plan.founders).map(Some).collect(),
                (_, recipient) => vec![recipient],
            };
            for sender in 0..plan.founders {
                for &recipient in recipients.iter().filter(|&&it| it != Some(sender)) {
                    let source = Source { activity: index, sender, recipient };
                    let first_at = now + activity.begins_at - self.draw_shift() / 100;
                    self.member(sender).spawn(|it| it.run_loop(source, first_at));
                }
            }
        }
    }

    async fn inject(self: Arc<Self>, Event { at, host, incident }: Event) {
        sleep(at).await;
        let (sim, name) = (&self.stage.sim, host_name(host));
        match incident {
            Incident::Join => self.start(host).await,
            Incident::BadJoin(duration) => {
                self.start(host).await;
                let (seed, newcomer) = (self.member(0), self.member(host).cluster.name());
                while seed.cluster.members().iter().all(|it| it.name != newcomer) {
                    sleep(Duration::from_millis(1)).await;
                }
                (0..host).for_each(|other| sim.cut(&host_name(other), &name));
                sleep(duration).await;
                sim.crash(&name).await;
            }
            Incident::Tags(len) => self.member(host).spawn(|it| async move { it.set_tag(len) }),
            Incident::Pause(stall) => {
                for _ in 0..stall.count {
                    sim.pause(&name);
                    sleep(stall.duration).await;
                    sim.resume(&name);
                    sleep(stall.gap).await;
                }
            }
            Incident::Outage(stall) | Incident::FirewallRestart(stall) => {
                if matches!(incident, Incident::FirewallRestart(_)) {
                    sim.forget_streams(&name);
                }
                for _ in 0..stall.count {
                    lock(&self.cut_off).push(host);
                    sim.partition(&[&name]);
                    sleep(stall.duration).await;
                    lock(&self.cut_off).retain(|&other| other != host);
                    self.shape_network();
                    sleep(stall.gap).await;
                }
            }
            Incident::Crash { restart_after } | Incident::Leave { restart_after, .. } => {
                if let Incident::Leave { limit, .. } = incident {
                    if self.member(host).leads() {
                        tokio::spawn(Arc::clone(&self).time_handover(host));
                    }
                    self.leave(host, limit).await;
                }
                sim.crash(&name).await;
                if let Some(pause) = restart_after {
                    sleep(pause).await;
                    self.start(host).await;
                }
            }
        }
    }

    async fn leave(&self, host: usize, limit: Duration) {
        let (member, begun) = (self.member(host), Instant::now());
        *lock(&member.is_leaving) = true;
        let leave = async move { member.cluster.leave_within(limit).await };
        let outcome = timeout(KILL_AFTER, self.stage.sim.spawn(&host_name(host), leave)).await;
        let mut journal = lock(&self.stage.journal);
        journal.add("Leaves: duration (ms)", begun.elapsed().as_millis() as u64);
        journal
            .add("Leaves: failed or killed (count)", (!matches!(outcome, Ok(Ok(Ok(()))))).into());
        if let Ok(Ok(Err(report))) = outcome {
            journal.add("Leaves: broadcasts reported as lost (count)", report.broadcasts);
        }
    }

    /// Records the time from now until a member on another host leads.
    async fn time_handover(self: Arc<Self>, host: usize) {
        let begun = Instant::now();
        let has_successor = || lock(&self.members).iter().any(|(at, it)| *at != host && it.leads());
        while !has_successor() && begun.elapsed() < HANDOVER_MAX {
            sleep((begun.elapsed() / 50).max(Duration::from_millis(1))).await;
        }
        lock(&self.stage.journal)
            .add("Elections: handover (ms)", begun.elapsed().as_millis() as u64);
    }
}
