//! One process of the service. It uses only the public API, in the way that the tutorial does.

use std::sync::Arc;
use std::time::Duration;

use rumormill::{Channel, EventKind};
use rumormill_group::multicast::{Order, total::Way};
use rumormill_tokio::simulation::Simulation;
use rumormill_tokio::{
    Cluster, Election, ElectionMethod, Events, Group, GroupEvent, Map, NodeOptions, Requests,
};
use tokio::time::{Instant, sleep, timeout};

use super::fleet::{MEMBERS_MAX, QUORUM};
use super::history::{
    Operation, OperationId, OperationKind, ProcessId, ProcessRecord, SharedHistory,
};
use super::{SECOND, checks, draw};

const CHANNEL: Channel = Channel(1);
/// Time after which a call counts as hanging. It is also the limit of a leave.
const CALL_LIMIT: Duration = Duration::from_secs(25);
const KINDS: [OperationKind; 4] = [
    OperationKind::Write,
    OperationKind::Broadcast,
    OperationKind::GroupMessage,
    OperationKind::Request,
];

pub(super) struct Process {
    pub(super) id: ProcessId,
    pub(super) name: String,
    pub(super) cluster: Cluster,
    pub(super) map: Map,
    pub(super) election: Election,
    group: Group,
    sim: Simulation,
    history: SharedHistory,
}

impl Process {
    /// Starts a process, which joins and begins to work in the background.
    pub(super) async fn start(
        sim: &Simulation,
        history: &SharedHistory,
        options: NodeOptions,
    ) -> Arc<Self> {
        let cluster = Cluster::start(options).await.unwrap();
        let name = cluster.name().to_string();
        let id = history.lock().processes.len();
        let record = ProcessRecord {
            name: name.clone(),
            started_at: history.now(),
            ..ProcessRecord::default()
        };
        history.lock().processes.push(record);
        history.print(&format!("process {id} starts as {name} at {}", cluster.local_addr()));
        let process = Arc::new(Self {
            id,
            name,
            map: cluster.map("state").await.unwrap(),
            election: cluster
                .elect("chief", ElectionMethod::majority_of(MEMBERS_MAX, "chief.vote"))
                .unwrap(),
            group: cluster.group("log", Order::Total(Way::Sequencer), QUORUM).unwrap(),
            cluster,
            sim: sim.clone(),
            history: history.clone(),
        });
        let Self { name, cluster, map, .. } = &*process;
        map.set_owned(name, [0; 2_000]).unwrap();
        sim.spawn(name, Arc::clone(&process).read_events(cluster.events()));
        sim.spawn(name, Arc::clone(&process).serve(cluster.serve(CHANNEL).unwrap()));
        sim.spawn(name, Arc::clone(&process).read_group());
        sim.spawn(name, Arc::clone(&process).work());
        process
    }

    fn record<R>(&self, access: impl FnOnce(&mut ProcessRecord, Duration) -> R) -> R {
        let now = self.history.now();
        access(&mut self.history.lock().processes[self.id], now)
    }

    pub(super) fn is_ready(&self) -> bool {
        self.record(|record, _| record.ready_at.is_some())
    }

    fn is_stopped(&self) -> bool {
        self.record(|record, _| record.stopped_at.is_some())
    }

    async fn read_events(self: Arc<Self>, mut events: Events) {
        while let Some(event) = events.next().await {
            let mut history = self.history.lock();
            match event.fact {
                EventKind::Rumor { channel: CHANNEL, payload, .. } => {
                    _ = history.receive(self.id, &payload);
                }
                EventKind::RumorsMissed { origin, count, .. } => {
                    *history.processes[self.id]
                        .broadcasts_missed
                        .entry(origin.to_string())
                        .or_default() += count;
                }
                EventKind::NameTaken { by } => {
                    panic!("process {} has lost its name to {by}", self.id)
                }
                _ => {}
            }
        }
    }

    async fn read_group(self: Arc<Self>) {
        while let Some(event) = self.group.next().await {
            match event {
                GroupEvent::Message { message, .. } => {
                    let id = self.history.lock().receive(self.id, &message);
                    self.record(|record, _| record.log.push(id));
                }
                GroupEvent::Missed => {
                    self.history
                        .print(&format!("process {} has missed messages of the group", self.id));
                    self.record(|record, now| record.log_missed_at = Some(now));
                }
                _ => {}
            }
        }
    }

    async fn serve(self: Arc<Self>, mut requests: Requests) {
        while let Some(request) = requests.next().await {
            self.history.lock().receive(self.id, &request.payload);
            let work = Duration::from_millis(draw(&self.sim, &[0, 50, 1_500]));
            self.sim.spawn(&self.name, async move {
                sleep(work).await;
                let answer = request.payload.clone();
                request.reply(answer);
            });
        }
    }

    async fn work(self: Arc<Self>) {
        while let Err(error) = self.cluster.join_hosts(["seeds:7946"]).await {
            assert!(error.is_retried(), "process {} cannot join: {error}", self.id);
            sleep(SECOND).await;
        }
        while self.map.is_incomplete() {
            sleep(SECOND / 10).await;
        }
        self.history.print(&format!("process {} is ready", self.id));
        let started_at = self.record(|record, now| {
            record.ready_at = Some(now);
            record.started_at
        });
        checks::check_writes(&self.history.lock(), &self, started_at).expect("the map is complete");
        while !self.is_stopped() && !self.history.lock().is_over {
            assert!(
                !self.map.is_incomplete(),
                "the loaded map of process {} is incomplete",
                self.id
            );
            self.operate(draw(&self.sim, &KINDS), draw(&self.sim, &[8, 8, 8, 2_000])).await;
            sleep(Duration::from_millis(self.sim.random(2_000) as u64)).await;
        }
    }

    /// Makes one call with a payload of `len` bytes, and records whether the call has succeeded.
    pub(super) async fn operate(&self, kind: OperationKind, len: usize) -> OperationId {
        let id = self.history.lock().operations.len();
        self.history.lock().operations.push(Operation { kind, by: self.id, accepted_at: None });
        let mut payload = vec![0; len];
        *payload.first_chunk_mut().unwrap() = id.to_be_bytes();
        let call = async {
            match kind {
                OperationKind::Write => self.map.set(&id.to_string(), payload).is_ok(),
                OperationKind::Broadcast => self.cluster.broadcast(CHANNEL, &payload).await.is_ok(),
                OperationKind::GroupMessage => self.group.send(payload).await.is_ok(),
                OperationKind::Request => self.request(id, &payload).await,
            }
        };
        let Ok(is_accepted) = timeout(CALL_LIMIT, call).await else {
            panic!("a {kind:?} of process {} hangs", self.id)
        };
        let may_fail = kind == OperationKind::Request || self.is_stopped();
        assert!(is_accepted || may_fail, "a {kind:?} of process {} was rejected", self.id);
        let now = self.history.now();
        self.history.lock().operations[id].accepted_at = is_accepted.then_some(now);
        id
    }

    async fn request(&self, id: OperationId, payload: &[u8]) -> bool {
        let members = self.cluster.members();
        let to = &members[self.sim.random(members.len())].name;
        let result = self.cluster.request(to, CHANNEL, payload, 10 * SECOND).await;
        let Err(error) = result.map(|answer| assert_eq!(answer, payload)) else { return true };
        let mut history = self.history.lock();
        let has_run = history.processes.iter().any(|it| it.received.contains(&id));
        assert!(error.may_have_run() || !has_run, "a request has run, although {error}");
        // A member that is leaving may turn a request away, but must answer those that it has read.
        let is_leaving = history
            .processes
            .iter()
            .any(|it| it.name.as_bytes() == to.as_bytes() && it.stopped_at.is_some());
        if history.processes[self.id].stopped_at.is_none() && (has_run || !is_leaving) {
            history.complain(self.id, &format!("a request to {to} has failed: {error}"));
        }
        false
    }

    /// Handles the supervisor's signal to stop, which may come right after a burst of work.
    ///
    /// If `last_broadcast_len` is given, that burst ends with a broadcast of this many bytes.
    pub(super) async fn leave(self: Arc<Self>, last_broadcast_len: Option<usize>) {
        self.record(|record, now| record.stopped_at = Some(now));
        let len = draw(&self.sim, &[8, 8, 2_000, 20_000]);
        for _ in 0..self.sim.random(5) {
            self.operate(draw(&self.sim, &KINDS[..3]), len).await;
        }
        if let Some(len) = last_broadcast_len {
            self.operate(OperationKind::Broadcast, len).await;
        }
        self.history.print(&format!("process {} leaves", self.id));
        let start = Instant::now();
        let result = self.cluster.leave_within(CALL_LIMIT).await;
        self.history.print(&format!("process {} has left: {result:?}", self.id));
        assert!(start.elapsed() <= CALL_LIMIT, "leaving has taken {:?}", start.elapsed());
        if let Err(error) = result {
            self.history.lock().complain(self.id, &error.to_string());
        }
        self.sim.crash(&self.name).await;
    }

    pub(super) async fn kill(&self) {
        self.history.print(&format!("process {} is killed", self.id));
        self.record(|record, now| {
            record.stopped_at = Some(now);
            record.is_killed = true;
        });
        self.sim.crash(&self.name).await;
    }
}
