//! Seeds draw small traffic beside the bulk data of the same member, which then leaves.
//!
//! Small traffic must be prompt unless it shares its class with the bulk data. All traffic must arrive in its order, and
//! a broadcast must not overtake the write that it announces.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use rumormill::{Channel, EventKind, NodeName};
use rumormill_group::multicast::Order;
use rumormill_tokio::simulation::simulate;
use rumormill_tokio::{Group, GroupEvent, Map};
use tokio::spawn;
use tokio::time::{Instant, sleep, sleep_until};

use super::*;

const BULK: Channel = Channel(1);
const SMALL: Channel = Channel(2);
const STEPS: u8 = 30;
const STEP: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Broadcast,
    Message,
    Group,
    Write,
    Request,
}

impl Kind {
    /// Returns whether a small message of this kind is sent at a step.
    ///
    /// Unlike TCP, a simulated stream does not join short writes, and passes only one of them through a link's queue at a
    /// time. More frequent messages would measure that limit.
    const fn is_due(self, step: u8) -> bool {
        step.is_multiple_of(5) || !matches!(self, Self::Message | Self::Request)
    }
}

#[derive(Clone, Copy, Debug)]
struct Plan {
    bulk: Kind,
    len: usize,
    is_apart: bool,
    loss_percent: u8,
    delay: Duration,
}

impl Plan {
    fn draw(sim: &Simulation) -> Self {
        Self {
            bulk: [Kind::Broadcast, Kind::Message, Kind::Broadcast, Kind::Group, Kind::Write]
                [usize::try_from(sim.seed() % 5).unwrap()],
            len: [20_000, 200_000, 1_000_000][sim.random(3)],
            is_apart: sim.seed() % 2 == 1,
            loss_percent: [0, 2][sim.random(2)],
            delay: Duration::from_millis([0, 20][sim.random(2)]),
        }
    }

    /// Returns whether a promised order may keep this kind of small traffic behind the bulk data.
    fn may_delay(self, small: Kind) -> bool {
        match (self.bulk, small) {
            (Kind::Broadcast, Kind::Broadcast) | (Kind::Message, Kind::Message | Kind::Request) => {
                !self.is_apart
            }
            (Kind::Group, Kind::Group | Kind::Broadcast) | (Kind::Write, Kind::Write) => true,
            _ => false,
        }
    }
}

/// What one member has received.
#[derive(Debug, Default)]
struct Record {
    small: BTreeMap<Kind, Vec<(u8, Instant)>>,
    bulk_bytes: usize,
    early_announcements: usize,
}

#[derive(Clone)]
struct Service {
    cluster: Cluster,
    map: Map,
    group: Arc<Group>,
    record: Arc<Mutex<Record>>,
}

impl Service {
    async fn start(cluster: Cluster) -> Self {
        let map = cluster.map("flags").await.unwrap();
        let group = Arc::new(cluster.group("log", Order::Fifo, 1).unwrap());
        let service = Self { cluster, map, group, record: Arc::default() };
        spawn(service.clone().receive());
        service
    }

    fn note(&self, kind: Kind, payload: &[u8]) {
        let mut record = self.record.lock().unwrap();
        if let &[step] = payload {
            record.small.entry(kind).or_default().push((step, Instant::now()));
            let is_early = kind == Kind::Broadcast && self.map.get(&format!("1/{step}")).is_none();
            record.early_announcements += usize::from(is_early);
        } else {
            record.bulk_bytes += payload.len();
        }
    }

    async fn receive(self) {
        let (mut events, mut watch) = (self.cluster.events(), self.map.watch());
        let mut requests = self.cluster.serve(SMALL).unwrap();
        loop {
            tokio::select! {
                biased;
                Some(event) = events.next() => match &event.fact {
                    EventKind::Rumor { payload, .. } => self.note(Kind::Broadcast, payload),
                    EventKind::Message { payload, .. } => self.note(Kind::Message, payload),
                    _ => {}
                },
                Some((_, Some(value))) = watch.next() => self.note(Kind::Write, &value),
                Some(event) = self.group.next() => if let GroupEvent::Message { message, .. } = event {
                    self.note(Kind::Group, &message);
                },
                Some(request) = requests.next() => {
                    self.note(Kind::Request, &request.payload);
                    request.reply("");
                }
                else => return,
            }
        }
    }

    async fn send(self, kind: Kind, channel: Channel, payload: Vec<u8>) {
        let (cluster, to) = (&self.cluster, NodeName::new("bob").unwrap());
        match kind {
            Kind::Broadcast => drop(cluster.broadcast(channel, &payload).await.unwrap()),
            Kind::Message => drop(cluster.send(&to, channel, &payload).await.unwrap()),
            Kind::Group => self.group.send(payload).await.unwrap(),
            Kind::Write => {
                self.map.set(&format!("{}/{}", payload.len(), payload[0]), payload).unwrap();
            }
            Kind::Request => drop(cluster.request(&to, channel, &payload, MINUTE).await.unwrap()),
        }
    }
}

/// Sends 2 MB of bulk data beside the small traffic. Returns the time of the first step, and what the second member got.
async fn run(sim: &Simulation, plan: Plan) -> (Instant, Record) {
    let hosts = ["ada", "bob", "eve", "joe"];
    let mut services = Vec::new();
    for cluster in start_joined(sim, hosts).await {
        services.push(Service::start(cluster).await);
    }
    sim.set_delay("ada", plan.delay);
    sleep(5 * SECOND).await;
    hosts.iter().for_each(|host| sim.set_bandwidth(host, 10_000_000));
    sim.set_loss("bob", plan.loss_percent);
    let (ada, writer, start) = (&services[0], services[0].clone(), Instant::now());
    if plan.is_apart {
        ada.cluster.set_bulk(BULK);
    }
    let mut calls = vec![spawn(async move {
        sleep(3 * STEP).await;
        for number in 0..2_000_000 / plan.len {
            writer
                .clone()
                .send(plan.bulk, BULK, vec![u8::try_from(number).unwrap(); plan.len])
                .await;
        }
    })];
    for step in 0..STEPS {
        sleep_until(start + STEP * step.into()).await;
        for kind in [Kind::Write, Kind::Broadcast, Kind::Group, Kind::Message, Kind::Request] {
            if kind.is_due(step) {
                calls.push(spawn(ada.clone().send(kind, SMALL, vec![step])));
            }
            // A map hands its writes to the node in the member's next turn.
            sleep(Duration::from_millis(1)).await;
        }
    }
    for call in calls {
        call.await.unwrap();
    }
    ada.cluster.leave_within(MINUTE).await.unwrap();
    sim.wait_until(MINUTE, || services[1].record.lock().unwrap().bulk_bytes == 2_000_000).await;
    sleep(SECOND).await;
    (start, std::mem::take(&mut services[1].record.lock().unwrap()))
}

#[test]
fn small_traffic_is_prompt_and_in_order_beside_bulk_data() {
    simulate(choose_seeds(5, 100), async |sim| {
        let plan = Plan::draw(&sim);
        let (start, record) = run(&sim, plan).await;
        assert_eq!((record.small.len(), record.early_announcements), (5, 0), "{plan:?}");
        for (&kind, arrivals) in &record.small {
            let count = (0..STEPS).filter(|&step| kind.is_due(step)).count();
            assert_eq!(arrivals.len(), count, "{kind:?} in {plan:?}");
            // Concurrent calls of a group have no order, and a map also fetches its writes.
            let has_order = !matches!(kind, Kind::Group | Kind::Write);
            assert!(!has_order || arrivals.is_sorted(), "{kind:?} in {plan:?}");
            let delays = arrivals.iter().map(|&(step, at)| at - (start + STEP * step.into()));
            let worst = delays.max().unwrap();
            let limit = if plan.loss_percent == 0 { SECOND * 6 / 10 } else { SECOND };
            assert!(plan.may_delay(kind) || worst < limit, "{kind:?} took {worst:?} in {plan:?}");
        }
        let mut pairs = record.small[&Kind::Message].iter().zip(&record.small[&Kind::Request]);
        assert!(pairs.all(|(message, request)| message <= request), "{plan:?}");
        Ok(())
    });
}
