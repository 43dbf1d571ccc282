//! The promise that every broadcast arrives or is counted, as an application with default settings sees it.
//!
//! | file | contents |
//! |---|---|
//! | `accounts` | the counts of losses after absences, merges and restarts |
//! | `tunnels` | clusters behind firewalls that drop UDP, and the members that must get no tunnel |

mod accounts;
mod tunnels;

use std::collections::BTreeMap;
use std::time::Duration;

use rumormill::{Channel, Config, Event, EventKind, Instant, NodeName, Params};
use rumormill_sim::{App, Ctl, Latency, Network, ProcessId, Spawn, World};

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
const NEWS: Channel = Channel(100);

/// Returns the seeds of a test: one, or `whole` in the full form.
fn seeds(whole: u64) -> std::ops::Range<u64> {
    0..if crate::is_whole() { whole } else { 1 }
}

/// The events of one boot of a member.
#[derive(Default)]
struct Journal {
    /// The time of arrival of each broadcast, by its number.
    arrivals: BTreeMap<usize, Instant>,
    /// The reported losses, by their origin.
    missed: BTreeMap<NodeName, u64>,
    /// The time at which this member first listed each name.
    met_at: BTreeMap<NodeName, Instant>,
    /// Number of times that a member was declared dead.
    deaths: usize,
    has_left: bool,
}

impl App for Journal {
    fn on_event(&mut self, ctl: &mut Ctl<'_>, event: Event) {
        match event.fact {
            EventKind::Rumor { channel: NEWS, payload, .. } => {
                let number = usize::from_be_bytes(*payload.first_chunk().unwrap());
                assert_eq!(self.arrivals.insert(number, ctl.now()), None, "{number} came twice");
            }
            EventKind::RumorsMissed { origin, count, .. } => {
                *self.missed.entry(origin).or_default() += count;
            }
            EventKind::Joined { name, .. } => _ = self.met_at.entry(name).or_insert(ctl.now()),
            EventKind::Failed { .. } => self.deaths += 1,
            EventKind::LeaveDone => self.has_left = true,
            _ => {}
        }
    }
}

/// The broadcasts that members lack, and the losses that they have reported.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Losses {
    lacking: u64,
    reported: u64,
}

struct Cluster {
    world: World<Journal>,
    /// The origin and the time of each broadcast, by its number.
    sent: Vec<(usize, Instant)>,
}

fn id(member: usize) -> ProcessId {
    ProcessId::new(member)
}

impl Cluster {
    /// Returns a network without members, whose links have a delay of 1 ms.
    fn empty(seed: u64) -> Self {
        let network =
            Network { latency: Latency::Uniform(MS), jitter: MS / 10, ..Network::default() };
        Self { world: World::new(seed, network), sent: Vec::new() }
    }

    /// Returns members that have known each other for a while.
    fn settled(seed: u64, members: usize) -> Self {
        let mut cluster = Self::empty(seed);
        cluster.grow(members, 0);
        cluster.wait(40 * SECOND);
        cluster
    }

    /// Starts members with default settings, which join through the member `seed`. Returns the last of them.
    fn grow(&mut self, members: usize, seed: usize) -> usize {
        for _ in 0..members {
            let member = self.world.size();
            let params = Config::default().try_into().unwrap();
            self.world.spawn(Spawn::numbered(member, params), Journal::default());
            self.join(member, seed);
        }
        self.world.size() - 1
    }

    fn join(&mut self, member: usize, seed: usize) {
        if member != seed {
            let addr = self.world.addr(id(seed));
            self.world.call(id(member), |ctl, _| ctl.call(|node, now| node.join(now, &[addr])));
        }
    }

    fn restart(&mut self, member: usize) {
        self.world.crash(id(member));
        self.world.restart(id(member), Params::lan(), Journal::default());
        self.join(member, 0);
    }

    fn leave(&mut self, member: usize) {
        self.world.call(id(member), |ctl, _| ctl.call(rumormill::Node::leave));
        self.wait(15 * SECOND);
        self.world.crash(id(member));
    }

    fn cut_off(&mut self, members: &[usize]) {
        self.world.set_partition(&Vec::from_iter(members.iter().copied().map(id)));
    }

    fn wait(&mut self, time: Duration) {
        self.world.run_for(time);
    }

    /// Ends all partitions, and gives the members three minutes to meet and to report their losses.
    fn heal(&mut self) {
        self.world.open_links();
        self.wait(3 * MINUTE);
    }

    /// Sends `count` broadcasts of 100 bytes, at a rate of ten a second.
    fn write(&mut self, origin: usize, count: usize) {
        for _ in 0..count {
            let mut payload = self.sent.len().to_be_bytes().to_vec();
            payload.resize(100, 7);
            self.sent.push((origin, self.world.now()));
            let broadcast = |node: &mut rumormill::Node, now| node.broadcast(now, NEWS, &payload);
            self.world.call(id(origin), |ctl, _| ctl.call(broadcast)).unwrap();
            self.wait(100 * MS);
        }
    }

    fn journal(&self, member: usize) -> &Journal {
        self.world.app(id(member)).unwrap()
    }

    fn running(&self) -> Vec<usize> {
        (0..self.world.size()).filter(|&member| self.world.app(id(member)).is_some()).collect()
    }

    /// Returns the losses of some members. Only the broadcasts from the number `first` on can count as lacking.
    fn losses(&self, members: &[usize], first: usize) -> Losses {
        let mut losses = Losses::default();
        for &member in members {
            let journal = self.journal(member);
            let foreign = (first..self.sent.len()).filter(|&number| self.sent[number].0 != member);
            losses.lacking +=
                foreign.filter(|it| !journal.arrivals.contains_key(it)).count() as u64;
            losses.reported += journal.missed.values().sum::<u64>();
        }
        losses
    }
}
