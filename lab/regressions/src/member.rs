//! The program that each member runs. It uses the library as a service would, and writes what it sees into the journal.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use rumormill_tokio::rumormill::{Channel, EventKind, NodeName};
use rumormill_tokio::rumormill_group::multicast::{Order, total::Way};
use rumormill_tokio::simulation::Simulation;
use rumormill_tokio::{Cluster, Election, ElectionMethod, Group, GroupEvent, Map};
use tokio::time::{Instant, sleep, sleep_until};

use crate::journal::{Journal, Outcome, Source};
use crate::plan::{DURATION_MAX, Kind, Plan};

/// Time for which a caller waits beyond the duration of the handler.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Time by which the other members enter an election later than its first candidate.
const CANDIDATE_LEAD: Duration = Duration::from_secs(6);
const READINESS_INTERVAL_MS: u64 = 50;

/// The state that all members of a run share.
#[derive(Clone)]
pub struct Stage {
    pub sim: Simulation,
    pub plan: Arc<Plan>,
    pub journal: Arc<Mutex<Journal>>,
}

pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("a panic ends the run")
}

pub fn host_name(host: usize) -> String {
    format!("m{host}")
}

fn channel_of(activity: usize) -> Channel {
    Channel(activity as u16 + 1)
}

fn id_of(payload: &[u8]) -> usize {
    usize::from_be_bytes(*payload.first_chunk().expect("each payload begins with its id"))
}

pub struct Member {
    stage: Stage,
    host: usize,
    pub cluster: Cluster,
    /// The handles of the activities that need one.
    maps: BTreeMap<usize, Map>,
    groups: BTreeMap<usize, Group>,
    election: OnceLock<Election>,
    pub is_leaving: Mutex<bool>,
}

impl Member {
    /// Starts a member, which receives all activities and joins in the background.
    pub async fn start(stage: &Stage, host: usize) -> Arc<Self> {
        let mut member = Self {
            stage: stage.clone(),
            host,
            cluster: stage.sim.start(&host_name(host)).await,
            maps: BTreeMap::new(),
            groups: BTreeMap::new(),
            election: OnceLock::new(),
            is_leaving: Mutex::new(false),
        };
        member.set_tag(stage.plan.hosts[host].tag_len);
        for index in 0..stage.plan.activities.len() {
            member.open(index).await.expect("a new member can open each activity");
        }
        let member = Arc::new(member);
        member.spawn(Self::read_events);
        for (index, activity) in stage.plan.activities.iter().enumerate() {
            match activity.kind {
                Kind::Broadcasts | Kind::Messages => {}
                Kind::Requests | Kind::Queries => member.spawn(|it| it.serve(index)),
                Kind::Writes => member.spawn(|it| it.watch_map(index)),
                Kind::FifoGroup | Kind::TotalGroup => member.spawn(|it| it.read_group(index)),
            }
        }
        member.spawn(Self::join);
        member.spawn(Self::enter_election);
        member
    }

    async fn open(&mut self, index: usize) -> std::io::Result<()> {
        let (plan, name) = (&self.stage.plan, format!("a{index}"));
        let activity = &plan.activities[index];
        let join = |order| self.cluster.group(&name, order, plan.founders);
        match activity.kind {
            Kind::Writes => _ = self.maps.insert(index, self.cluster.map(&name).await?),
            Kind::FifoGroup => _ = self.groups.insert(index, join(Order::Fifo)?),
            Kind::TotalGroup => _ = self.groups.insert(index, join(Order::Total(Way::Sequencer))?),
            _ if activity.is_bulk => {
                #[cfg(feature = "bulk-and-queries")]
                self.cluster.set_bulk(channel_of(index));
            }
            _ => {}
        }
        Ok(())
    }

    /// Spawns a task that pauses and dies with the member's process.
    pub fn spawn<F: Future<Output = ()> + Send + 'static>(
        self: &Arc<Self>,
        task: impl FnOnce(Arc<Self>) -> F,
    ) {
        self.stage.sim.spawn(&host_name(self.host), task(Arc::clone(self)));
    }

    fn journal(&self) -> MutexGuard<'_, Journal> {
        lock(&self.stage.journal)
    }

    pub fn set_tag(&self, len: usize) {
        let is_refused = self.cluster.set_tags([("shards", "7".repeat(len))]).is_err();
        self.journal().add("Tags: errors (count)", is_refused.into());
    }

    async fn join(self: Arc<Self>) {
        let begun = Instant::now();
        // A member whose seeds are down keeps trying by itself.
        _ = self.cluster.join_hosts(["m0:7946", "m1:7946"]).await;
        self.journal().add("Joins: duration (ms)", begun.elapsed().as_millis() as u64);
        let mut figure = "Maps: incomplete at first (ms)";
        while !self.maps.is_empty() {
            if self.maps.values().any(Map::is_incomplete) {
                self.journal().add(figure, READINESS_INTERVAL_MS);
            } else {
                figure = "Maps: incomplete again (ms)";
            }
            sleep(Duration::from_millis(READINESS_INTERVAL_MS)).await;
        }
    }

    async fn enter_election(self: Arc<Self>) {
        let plan = &self.stage.plan;
        let Some(first_candidate) = plan.first_candidate else { return };
        if self.host != first_candidate {
            sleep(CANDIDATE_LEAD).await;
        }
        match self.cluster.elect("e", ElectionMethod::majority_of(plan.hosts.len(), "vote")) {
            Ok(election) => _ = self.election.set(election),
            Err(_) => self.journal().add("Tags: errors (count)", 1),
        }
    }

    pub fn leads(&self) -> bool {
        self.election.get().is_some_and(Election::leads)
    }

    /// Records a payload, and returns whether it is a duplicate.
    fn receive(&self, payload: &[u8]) -> bool {
        self.stage.plan.stays(self.host) && self.journal().add_arrival(id_of(payload), self.host)
    }

    fn receive_once(&self, payload: &[u8]) {
        if self.receive(payload) {
            self.journal().add("Events: duplicates (count)", 1);
        }
    }

    async fn read_events(self: Arc<Self>) {
        let mut events = self.cluster.events();
        while let Some(event) = events.next().await {
            match event.fact {
                EventKind::Rumor { payload, .. } | EventKind::Message { payload, .. } => {
                    self.receive_once(&payload)
                }
                EventKind::RumorsMissed { .. } => {
                    self.journal().add("Events: reports of missed broadcasts (count)", 1)
                }
                EventKind::Failed { .. } => self.journal().add("Events: failed members (count)", 1),
                _ => {}
            }
        }
    }

    async fn watch_map(self: Arc<Self>, activity: usize) {
        let mut changes = self.maps[&activity].watch();
        while let Some((_, Some(value))) = changes.next().await {
            // A watch may report a value twice.
            self.receive(&value);
        }
    }

    async fn read_group(self: Arc<Self>, activity: usize) {
        while let Some(event) = self.groups[&activity].next().await {
            match event {
                GroupEvent::Message { message, .. } => self.receive_once(&message),
                GroupEvent::Missed => {
                    self.journal().add("Events: reports of missed group messages (count)", 1)
                }
                _ => {}
            }
        }
    }

    async fn serve(self: Arc<Self>, activity: usize) {
        let mut requests = self.cluster.serve(channel_of(activity)).expect("the channel is free");
        let duration = self.stage.plan.activities[activity].handler;
        while let Some(request) = requests.next().await {
            self.spawn(|_| async move {
                sleep(duration).await;
                request.reply("done");
            });
        }
    }

    /// Makes the calls of one loop on schedule, until the activity ends or the leaving member refuses them.
    pub async fn run_loop(self: Arc<Self>, source: Source, first_at: Instant) {
        let activity = &self.stage.plan.activities[source.activity];
        let bursts = (0..).map(|number| (activity.interval * number, activity.burst, activity.len));
        let is_sender = activity.senders.contains(&self.host);
        let bursts = bursts.take_while(|&(offset, ..)| is_sender && offset < activity.duration);
        let mut first_len = activity.first_len.filter(|_| is_sender);
        let mut ids = Vec::new();
        // One late, short call of every member shows whether the events have done lasting harm.
        for (offset, count, len) in bursts.chain([(DURATION_MAX, 1, size_of::<usize>())]) {
            let due_at = first_at + offset;
            sleep_until(due_at).await;
            for _ in 0..count {
                let id = self.journal().add_call(source, due_at, offset == DURATION_MAX);
                // The loop's first writes give their ids to the keys, which later writes then take in turn.
                let key =
                    activity.keys.and_then(|keys| ids.get(ids.len() % keys)).map_or(id, |it| *it);
                self.journal().calls[id].overwrites =
                    activity.keys.and_then(|keys| ids.len().checked_sub(keys)).map(|at| ids[at]);
                ids.push(id);
                let mut payload = vec![7; first_len.take().unwrap_or(len)];
                payload[..size_of::<usize>()].copy_from_slice(&id.to_be_bytes());
                if matches!(activity.kind, Kind::Requests | Kind::Queries) {
                    self.spawn(|it| it.ask(source, payload));
                } else if self.send(source, key, payload).await {
                    self.journal().calls[id].outcome = Outcome::Accepted;
                    self.journal().order.push(id);
                } else if *lock(&self.is_leaving) {
                    return;
                } else {
                    self.journal().calls[id].outcome = Outcome::Failed;
                }
            }
        }
    }

    /// Makes a one-way call, and returns whether the library has accepted it. Only a write uses the key.
    async fn send(self: &Arc<Self>, source: Source, key: usize, payload: Vec<u8>) -> bool {
        let (channel, id) = (channel_of(source.activity), id_of(&payload));
        if let Some(map) = self.maps.get(&source.activity) {
            return map.set(&format!("{key:06}"), payload).is_ok();
        }
        if let Some(group) = self.groups.get(&source.activity) {
            return group.send(payload).await.is_ok();
        }
        let Some(to) = source.recipient else {
            return self.cluster.broadcast(channel, &payload).await.is_ok();
        };
        let Ok(receipt) = self.cluster.send(&member_name(to), channel, &payload).await else {
            return false;
        };
        self.spawn(|it| async move {
            if receipt.await.is_err() {
                it.journal().calls[id].outcome = Outcome::Failed;
            }
        });
        true
    }

    async fn ask(self: Arc<Self>, source: Source, payload: Vec<u8>) {
        let (channel, id) = (channel_of(source.activity), id_of(&payload));
        let timeout = self.stage.plan.activities[source.activity].handler + REQUEST_TIMEOUT;
        let mut answers = Vec::new();
        if let Some(to) = source.recipient {
            let answer = self.cluster.request(&member_name(to), channel, &payload, timeout).await;
            answers.push(answer.map(|_| self.journal().add_arrival(id, to)));
        } else {
            #[cfg(feature = "bulk-and-queries")]
            {
                let query = rumormill_tokio::Query::new(channel, &payload, timeout);
                let mut query = self.cluster.query(query);
                while let Some((name, answer)) = query.next().await {
                    let from = usize::from(name.as_bytes()[1] - b'0');
                    answers.push(answer.map(|_| self.journal().add_arrival(id, from)));
                }
            }
        }
        self.journal().calls[id].outcome = match answers.iter().all(Result::is_ok) {
            true => Outcome::Accepted,
            false if *lock(&self.is_leaving) => Outcome::Unsent,
            false => Outcome::Failed,
        };
    }
}

fn member_name(host: usize) -> NodeName {
    NodeName::new(host_name(host)).expect("the name is short")
}
