//! A program that uses `Config::lan` keeps its broadcasts when that preset changes from classic gossip to relays, both in a
//! rolling restart and beside members that run memberlist.

use core::time::Duration;
use std::collections::BTreeSet;

use rumormill::{Channel, Config, Event, EventKind, Node, Params};
use rumormill_sim::{App, Ctl, Latency, Network, ProcessId, Ratio, Spawn, World};

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
const CHANNEL: Channel = Channel(100);

/// The numbers of the broadcasts that a process has sent or received.
#[derive(Debug, Default)]
struct Inbox(BTreeSet<u32>);

impl App for Inbox {
    fn on_event(&mut self, _: &mut Ctl<'_>, event: Event) {
        if let EventKind::Rumor { payload, .. } | EventKind::Message { payload, .. } = event.fact {
            self.0.insert(u32::from_be_bytes(*payload.first_chunk().unwrap()));
        }
    }
}

struct Cluster {
    world: World<Inbox>,
    ids: Vec<ProcessId>,
    sent: u32,
}

impl Cluster {
    /// Forms a cluster, whose network then loses 2 % of the datagrams.
    fn new(seed: u64, configs: impl IntoIterator<Item = Config>) -> Self {
        let network = Network { latency: Latency::Uniform(MS), ..Network::default() };
        let mut cluster = Self { world: World::new(seed, network), ids: Vec::new(), sent: 0 };
        for (index, config) in configs.into_iter().enumerate() {
            let spawn = Spawn::numbered(index, Params::try_from(config).unwrap());
            cluster.ids.push(cluster.world.spawn(spawn, Inbox::default()));
            cluster.join(index, 0);
        }
        cluster.meet();
        cluster.world.network_mut().loss = Ratio::percent(2);
        cluster
    }

    fn join(&mut self, index: usize, through: usize) {
        let seed = self.world.addr(self.ids[through]);
        self.world.call(self.ids[index], |ctl, _| ctl.call(|node, now| node.join(now, &[seed])));
    }

    fn meet(&mut self) {
        let ids = &self.ids;
        assert!(self.world.run_until(120 * SECOND, |world| {
            ids.iter().all(|&id| world.node(id).unwrap().live_members() == ids.len())
        }));
        self.world.run_for(3 * SECOND);
    }

    fn broadcast(&mut self, index: usize, channel: Channel, len: usize) {
        let mut payload = self.sent.to_be_bytes().to_vec();
        payload.resize(len, 0);
        self.world.call(self.ids[index], |ctl, inbox| {
            inbox.0.insert(self.sent);
            ctl.call(|node, now| node.broadcast(now, channel, &payload)).unwrap();
        });
        self.sent += 1;
    }

    /// Lets the `writers` broadcast in turn, twenty times a second.
    fn talk(&mut self, writers: &[usize], channel: Channel, count: usize) {
        for &writer in writers.iter().cycle().take(count) {
            self.broadcast(writer, channel, 64);
            self.world.run_for(50 * MS);
        }
    }

    /// Lets a member broadcast as fast as its backpressure allows. Returns the time that this has taken.
    fn burst(&mut self, writer: usize, channel: Channel, count: usize) -> Duration {
        let start = self.world.now();
        for _ in 0..count {
            while self.world.node(self.ids[writer]).is_some_and(Node::is_backlogged) {
                self.world.run_for(10 * MS);
            }
            self.broadcast(writer, channel, 1_000);
        }
        self.world.now().saturating_since(start)
    }

    /// Waits for stragglers, and counts the broadcasts from the number `first` on that the `readers` lack.
    fn count_missing(&mut self, first: u32, readers: &[usize]) -> usize {
        self.world.run_for(30 * SECOND);
        let lacks = |&reader: &usize| {
            let inbox = self.world.app(self.ids[reader]).unwrap();
            (first..self.sent).filter(|number| !inbox.0.contains(number)).count()
        };
        readers.iter().map(lacks).sum()
    }
}

/// Settings that behave like a program on memberlist, which forwards each new broadcast as its own.
fn foreign() -> Config {
    Config { advertise: false, ..Config::memberlist() }
}

/// Returns how many broadcasts are missing at the members of a mixed cluster: after calm traffic of all members, and after
/// a burst of the first member, which has the settings `ours`.
fn count_losses(
    ours: &Config,
    others: &Config,
    counts: [usize; 2],
    channel: Channel,
) -> [usize; 2] {
    let configs = [vec![ours.clone(); counts[0]], vec![others.clone(); counts[1]]].concat();
    let all: Vec<usize> = (0..configs.len()).collect();
    let mut cluster = Cluster::new(1, configs);
    cluster.talk(&all, channel, 100);
    let (calm, first) = (cluster.count_missing(0, &all), cluster.sent);
    cluster.burst(0, channel, 400);
    [calm, cluster.count_missing(first, &all)]
}

fn assert_no_worse_than_classic_gossip(others: &Config, channel: Channel) {
    for counts in [[1, 1], [1, 7], [4, 4], [7, 1], [3, 13]] {
        let before = count_losses(&Config::memberlist(), others, counts, channel);
        let after = count_losses(&Config::lan(), others, counts, channel);
        assert!(
            after.iter().sum::<usize>() <= before.iter().sum(),
            "{counts:?}: {before:?} before, and {after:?} after"
        );
    }
}

#[test]
fn a_half_upgraded_cluster_loses_no_more_than_before() {
    assert_no_worse_than_classic_gossip(&Config::memberlist(), CHANNEL);
}

#[test]
fn a_cluster_with_foreign_members_loses_no_more_than_before() {
    assert_no_worse_than_classic_gossip(&foreign(), Channel::BARE);
}

#[test]
fn only_lan_waits_and_only_for_a_recipient_that_gossip_alone_reaches() {
    for (ours, other, channel, waits) in [
        (Config::lan(), Config::memberlist(), CHANNEL, true),
        (Config::lan(), foreign(), Channel::BARE, true),
        (Config::lan(), foreign(), CHANNEL, false),
        (Config::lan(), Config::lan(), Channel::BARE, false),
        (Config::quick(), Config::memberlist(), CHANNEL, false),
        (Config::quick(), foreign(), Channel::BARE, false),
    ] {
        let mut cluster = Cluster::new(1, [ours.clone(), ours, other]);
        let took = cluster.burst(0, channel, 100);
        assert_eq!(took > 5 * SECOND, waits, "{channel:?}: {took:?}");
    }
}

#[test]
fn a_cluster_rolls_forwards_and_back_while_its_members_broadcast() {
    const SIZE: usize = 6;
    let mut cluster = Cluster::new(1, vec![Config::memberlist(); SIZE]);
    let all: Vec<usize> = (0..SIZE).collect();
    let mut missing = [0; 3];
    // The first round keeps the settings, and shows what classic gossip loses anyway.
    for (round, config) in
        [Config::memberlist(), Config::lan(), Config::memberlist()].into_iter().enumerate()
    {
        for index in 0..SIZE {
            let (id, first) = (cluster.ids[index], cluster.sent);
            let others: Vec<usize> = (0..SIZE).filter(|&other| other != index).collect();
            cluster.world.call(id, |ctl, _| ctl.call(Node::leave));
            cluster.talk(&others, CHANNEL, 40);
            cluster.world.crash(id);
            cluster.world.restart(id, Params::try_from(config.clone()).unwrap(), Inbox::default());
            cluster.join(index, others[0]);
            cluster.talk(&others, CHANNEL, 40);
            cluster.meet();
            cluster.talk(&all, CHANNEL, 2 * SIZE);
            missing[round] += cluster.count_missing(first, &others);
        }
        let took = cluster.burst(0, CHANNEL, 100);
        assert_eq!(took < SECOND, config == Config::lan(), "a burst has taken {took:?}");
        cluster.world.run_for(20 * SECOND);
    }
    assert!(missing[1] <= missing[0] && missing[2] <= missing[0], "{missing:?}");
}
