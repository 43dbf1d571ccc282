//! One process of the service. It uses only the public API, in the way that the tutorial does.

use std::sync::Arc;
use std::time::Duration;

use rumormill::{Channel, EventKind, MemberState};
use rumormill_group::multicast::{Order, total::Way};
use rumormill_tokio::simulation::Simulation;
use rumormill_tokio::{
    Cluster, Election, ElectionMethod, Events, Group, GroupEvent, Map, NodeOptions, Request,
    Requests,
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

/// Time after which a map that has reached no seed calls itself complete (`docs/how-to/store.md#limits`).
const SEED_WAIT: Duration = Duration::from_secs(30);

/// The way in which the processes describe themselves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Metadata {
    ShortTags,
    /// Tags that leave no room for the boot epoch, or for the tag that announces maps.
    LongTags,
    /// A format of the program's own. Such a program has no election and no group, because those need tags.
    Json,
}

/// The circumstances of a start.
#[derive(Default)]
pub(super) struct Boot {
    /// The copy of the map that the disk has kept.
    pub(super) snapshot: Option<Vec<u8>>,
    /// If the host starts without a network, this is the number of members that it must find afterwards.
    pub(super) offline_among: Option<usize>,
}

pub(super) struct Process {
    pub(super) id: ProcessId,
    pub(super) name: String,
    pub(super) cluster: Cluster,
    pub(super) map: Map,
    pub(super) election: Option<Election>,
    pub(super) group: Option<Group>,
    sim: Simulation,
    history: SharedHistory,
}

impl Process {
    /// Starts a process, which joins and begins to work in the background.
    pub(super) async fn start(
        sim: &Simulation,
        history: &SharedHistory,
        options: NodeOptions,
        metadata: Metadata,
        boot: Boot,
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
        match metadata {
            Metadata::ShortTags => cluster.set_tags([("role", "web")]),
            Metadata::LongTags => cluster.set_tags([("notes", "n".repeat(470))]),
            Metadata::Json => cluster.call(|node, now| node.set_meta(now, br#"{"role":"web"}"#)),
        }
        .unwrap();
        if boot.offline_among.is_some() {
            sim.partition(&[&name]);
        }
        let map = match &boot.snapshot {
            Some(snapshot) => cluster.restore_map("state", snapshot).await,
            None => cluster.map("state").await,
        };
        let has_tags = metadata != Metadata::Json;
        let method = ElectionMethod::majority_of(MEMBERS_MAX, "chief.vote");
        let process = Arc::new(Self {
            id,
            name,
            map: map.unwrap(),
            election: has_tags.then(|| cluster.elect("chief", method).unwrap()),
            group: has_tags
                .then(|| cluster.group("log", Order::Total(Way::Sequencer), QUORUM).unwrap()),
            cluster,
            sim: sim.clone(),
            history: history.clone(),
        });
        let Self { name, cluster, map, .. } = &*process;
        map.set_owned(name, [0; 2_000]).unwrap();
        sim.spawn(name, Arc::clone(&process).read_events(cluster.events()));
        sim.spawn(name, Arc::clone(&process).serve(cluster.serve(CHANNEL).unwrap()));
        sim.spawn(name, Arc::clone(&process).read_group());
        sim.spawn(name, Arc::clone(&process).work(boot.offline_among));
        process
    }

    fn record<R>(&self, access: impl FnOnce(&mut ProcessRecord, Duration) -> R) -> R {
        let now = self.history.now();
        access(&mut self.history.lock().processes[self.id], now)
    }

    pub(super) fn is_ready(&self) -> bool {
        self.record(|record, _| record.ready_at.is_some())
    }

    pub(super) fn leads(&self) -> bool {
        self.election.as_ref().is_some_and(Election::leads)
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
                    let now = history.now();
                    if !checks::has_left_before_meeting(&history, &origin.to_string(), self.id) {
                        history.processes[self.id].first_miss_at.get_or_insert(now);
                    }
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
        let Some(group) = &self.group else { return };
        while let Some(event) = group.next().await {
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
            let id = self.history.lock().receive(self.id, &request.payload);
            self.sim.spawn(&self.name, Arc::clone(&self).handle_request(id, request));
        }
    }

    /// Works for a while, stores or broadcasts the result, and replies.
    async fn handle_request(self: Arc<Self>, id: OperationId, request: Request) {
        sleep(Duration::from_millis(draw(&self.sim, &[0, 0, 50, 1_500, 1_500, 6_000]))).await;
        if self.is_ready() && !self.history.lock().is_over {
            // A large broadcast delays the later ones (`docs/reference/broadcasts.md#delays-and-bandwidth`), so a handler that must answer
            // in time limits its wait.
            let stored =
                timeout(2 * SECOND, self.try_operation(self.draw_kind(&KINDS[..3]), 8)).await;
            let mut history = self.history.lock();
            // A leave waits only for the handlers whose callers are still there.
            if matches!(stored, Ok((_, false)))
                && history.processes[history.operations[id].by].stopped_at.is_none()
            {
                history.complain(self.id, "a handler could not store its result");
            }
        }
        let answer = request.payload.clone();
        request.reply(answer);
    }

    /// Joins once, waits until the map is complete, and checks that the map has the earlier writes by then.
    async fn become_ready(&self, offline_among: Option<usize>) {
        if let Err(error) = self.cluster.join_hosts(["seeds:7946"]).await {
            assert!(error.is_retried(), "process {} cannot join: {error}", self.id);
        }
        while self.map.is_incomplete() {
            sleep(SECOND / 10).await;
        }
        let started_at = self.record(|record, _| record.started_at);
        let check_writes = || checks::check_writes(&self.history.lock(), self, started_at);
        if offline_among.is_none() || self.history.now() < started_at + SEED_WAIT {
            check_writes().expect("the map is complete");
        }
        if let Some(size) = offline_among {
            // Members that do not list each other yet can miss broadcasts without a report (`docs/reference/broadcasts.md#losses`), so
            // the work begins when all have met. The supervisor limits this wait, and the one for the values.
            while self.cluster.members().len() < size
                || self.map.is_incomplete()
                || check_writes().is_err()
            {
                sleep(SECOND / 10).await;
            }
        }
        self.history.print(&format!("process {} is ready", self.id));
        self.record(|record, now| record.ready_at = Some(now));
    }

    async fn work(self: Arc<Self>, offline_among: Option<usize>) {
        self.become_ready(offline_among).await;
        while !self.is_stopped() && !self.history.lock().is_over {
            assert!(
                !self.map.is_incomplete(),
                "the loaded map of process {} is incomplete",
                self.id
            );
            self.operate(self.draw_kind(&KINDS), draw(&self.sim, &[8, 8, 8, 2_000])).await;
            let pieces = self.cluster.call(|node, _| node.stats().pieces_on_paths);
            self.record(|record, _| record.pieces_on_paths = pieces);
            sleep(Duration::from_millis(self.sim.random(2_000) as u64)).await;
        }
    }

    /// Makes one call with a payload of `len` bytes, and records whether the call has succeeded.
    pub(super) async fn operate(&self, kind: OperationKind, len: usize) -> OperationId {
        let (id, is_accepted) = self.try_operation(kind, len).await;
        let may_fail = kind == OperationKind::Request || self.is_stopped();
        assert!(is_accepted || may_fail, "a {kind:?} of process {} was rejected", self.id);
        id
    }

    /// Draws one of these kinds of operation. A process without a group broadcasts instead of using the group.
    fn draw_kind(&self, kinds: &[OperationKind]) -> OperationKind {
        match draw(&self.sim, kinds) {
            OperationKind::GroupMessage if self.group.is_none() => OperationKind::Broadcast,
            kind => kind,
        }
    }

    /// Like [`operate`](Self::operate), but returns whether the call has succeeded.
    async fn try_operation(&self, kind: OperationKind, len: usize) -> (OperationId, bool) {
        let id = self.history.lock().operations.len();
        self.history.lock().operations.push(Operation { kind, by: self.id, accepted_at: None });
        let mut payload = vec![0; len];
        *payload.first_chunk_mut().unwrap() = id.to_be_bytes();
        let call = async {
            match kind {
                OperationKind::Write => self.map.set(&id.to_string(), payload).is_ok(),
                OperationKind::Broadcast => self.cluster.broadcast(CHANNEL, &payload).await.is_ok(),
                OperationKind::GroupMessage => {
                    self.group.as_ref().unwrap().send(payload).await.is_ok()
                }
                OperationKind::Request => self.request(id, &payload).await,
            }
        };
        let Ok(is_accepted) = timeout(CALL_LIMIT, call).await else {
            panic!("a {kind:?} of process {} hangs", self.id)
        };
        let now = self.history.now();
        self.history.lock().operations[id].accepted_at = is_accepted.then_some(now);
        if is_accepted && kind == OperationKind::Broadcast && self.seems_cut_off() {
            self.record(|record, _| record.broadcasts_to_the_dead += 1);
        }
        (id, is_accepted)
    }

    /// Returns whether this process is alone, and lists a killed process as dead. A partition looks just the same.
    fn seems_cut_off(&self) -> bool {
        let is_dead = |name: &str| {
            self.cluster.call(|node, _| {
                node.member(name.as_bytes()).is_some_and(|it| it.state == MemberState::Dead)
            })
        };
        self.cluster.members().len() == 1
            && self.history.lock().processes.iter().any(|it| it.is_killed && is_dead(&it.name))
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
            self.operate(self.draw_kind(&KINDS[..3]), len).await;
        }
        if let Some(len) = last_broadcast_len {
            self.operate(OperationKind::Broadcast, len).await;
        }
        self.history.print(&format!("process {} leaves", self.id));
        self.record(|record, now| record.draining_since = Some(now));
        let start = Instant::now();
        let result = self.cluster.leave_within(CALL_LIMIT).await;
        self.history.print(&format!("process {} has left: {result:?}", self.id));
        assert!(start.elapsed() <= CALL_LIMIT, "leaving has taken {:?}", start.elapsed());
        if let Err(error) = result {
            checks::check_leave_report(&mut self.history.lock(), self.id, &error);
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
