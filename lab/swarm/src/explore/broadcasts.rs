//! The subjects *relay* and *trees*: member `a` starts two broadcasts at once, and the caches soon evict the first one.
//!
//! No cache can be so small that it holds only one broadcast, because a payload of several datagrams may take at most a
//! quarter of the cache. The origin therefore writes *fillers* after the window, which push the first broadcast out of
//! every cache that may evict it. The writer obeys backpressure, and the fillers are checked like the two broadcasts.
//!
//! In the subject *bundles*, `a` starts one broadcast, whose acks allow bundles, and then a burst of short ones.

use core::time::Duration;
use std::sync::LazyLock;

use rumormill::{Channel, Config, EventKind, Node, Params};
use rumormill_sim::{ProcessId, Spawn};

use super::cluster::SmallCluster;
use super::fault::name_of;
use super::subject::{Subject, Timing};

const ORIGIN: ProcessId = ProcessId::FIRST;
const CHANNEL: Channel = Channel(1);

/// Number of broadcasts that are due at the start of the window. The others are the fillers.
const FIRST_BROADCASTS: usize = 2;
const FILLERS_AT: Duration = Duration::from_millis(500);

const RELAY_TIMING: Timing = Timing {
    // The members measure their round trips, and so get the timeouts of a running cluster.
    warm_up: Duration::from_secs(2),
    // The window includes the retransmissions to a member, up to the time at which that member counts as silent.
    window: Duration::from_millis(400),
    // At the second moment, a relay is about to get a piece. Outages at the later moments leave a member behind.
    moments: &[
        Duration::ZERO,
        Duration::from_micros(4_500),
        Duration::from_secs(1),
        Duration::from_secs(2),
    ],
    calls: &[Duration::ZERO, FILLERS_AT],
    recovery_max: Duration::from_secs(30),
    calm: Duration::from_secs(1),
};

const TREE_TIMING: Timing = Timing {
    // The window includes the confirmations of both broadcasts, and the first digests.
    window: Duration::from_millis(200),
    // At the second moment, the second broadcast has been requested, but its stream is not open yet.
    moments: &[Duration::ZERO, Duration::from_micros(24_500), Duration::from_secs(1)],
    ..RELAY_TIMING
};

/// The smallest memory that the relay route accepts, in bytes. It has room for three of the longest payloads.
const RELAY_BYTES: usize = 64 << 10;
const RELAYED_LENS: [usize; 4] = [RELAY_BYTES / 4; 4];
/// A size of jumbo frames in bytes that cuts such a payload into three pieces. Fourteen would allow too many schedules.
const RELAY_PACKET_SIZE: usize = 6_000;

/// The second of these broadcasts puts so many bytes in flight that the later ones share two pieces.
const BUNDLED_LENS: [usize; 7] = [1, 2_100, 10, 3_000, 3_000, 1, 100];
const BURST_AT: Duration = Duration::from_millis(50);
const BUNDLE_TIMING: Timing = Timing {
    calls: &[Duration::ZERO, BURST_AT],
    moments: &[Duration::ZERO, BURST_AT],
    ..RELAY_TIMING
};

/// The cache of the trees in bytes. The first broadcast is pushed in a datagram, and the others are fetched over streams.
const TREE_CACHE_BYTES: usize = 8_000;
const TREE_LENS: [usize; 5] = [1_000, 2_000, 2_000, 2_000, 2_000];
/// Number of broadcasts that the later ones push out of that cache.
const TREE_EVICTED: usize = 2;

/// Number of mute, deaf or paused seconds from which a member does not keep up, and may be left behind.
const LEFT_BEHIND_AFTER: usize = 2;
/// The same number for the outages of a member and the origin together. The origin cannot tell whose fault a silence is.
const PATH_SILENT_AFTER: usize = 3;

/// The source of all payloads. Its period is a prime, so a piece in the wrong place changes the payload.
static PATTERN: LazyLock<Vec<u8>> = LazyLock::new(|| (0..251).cycle().take(RELAY_BYTES).collect());

/// The way in which the broadcasts travel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Carrier {
    Relays,
    Bundles,
    Trees,
}

/// The account of one boot of a member. Broadcasts are identified by their index.
#[derive(Clone, Debug, Default)]
struct Account {
    /// The broadcasts that the origin accepted while it listed this boot.
    owed: Vec<usize>,
    delivered: Vec<usize>,
    missed: usize,
}

#[derive(Debug)]
pub(super) struct Broadcasts {
    carrier: Carrier,
    lens: &'static [usize],
    /// Number of broadcasts that the origin has accepted.
    accepted: usize,
    accounts: Vec<Account>,
}

impl Broadcasts {
    pub(super) fn new(carrier: Carrier, members: usize) -> Self {
        let lens: &[usize] = match carrier {
            Carrier::Relays => &RELAYED_LENS,
            Carrier::Bundles => &BUNDLED_LENS,
            Carrier::Trees => &TREE_LENS,
        };
        Self { carrier, lens, accepted: 0, accounts: vec![Account::default(); members] }
    }

    /// Returns the payload of a broadcast, whose first byte is its index.
    fn payload(&self, index: usize) -> &'static [u8] {
        &PATTERN[index..index + self.lens[index]]
    }

    fn may_write(&self, cluster: &SmallCluster) -> bool {
        let (first, rest_at) = if self.carrier == Carrier::Bundles {
            (1, BURST_AT)
        } else {
            (FIRST_BROADCASTS, FILLERS_AT)
        };
        let due = if cluster.elapsed() < rest_at { first } else { self.lens.len() };
        self.accepted < due
            && cluster.can_act(ORIGIN)
            && !cluster.has_ended(ORIGIN)
            && cluster.world.node(ORIGIN).is_some_and(|node| !node.is_backlogged())
    }

    /// Returns whether a member may lack a broadcast without reporting it.
    ///
    /// Trees report no losses, and their writers do not wait for a silent neighbour. After an outage, trees therefore
    /// promise only the broadcasts that are still cached.
    fn may_lack(&self, cluster: &SmallCluster, member: ProcessId, index: usize) -> bool {
        self.carrier == Carrier::Trees
            && index < TREE_EVICTED
            && cluster.count_outages(member) + cluster.count_outages(ORIGIN) > 0
    }

    fn on_delivery(
        &mut self,
        cluster: &mut SmallCluster,
        member: ProcessId,
        payload: &[u8],
    ) -> Result<(), String> {
        let name = name_of(member);
        let index = (0..self.accepted).find(|&index| self.payload(index) == payload);
        let index = index.ok_or_else(|| format!("{name} receives a payload that nobody sent"))?;
        cluster.narrate(format_args!("{name} receives broadcast {index}"));
        let delivered = &mut self.accounts[member.index()].delivered;
        if member == ORIGIN || delivered.contains(&index) {
            return Err(format!("{name} has had broadcast {index} before"));
        }
        delivered.push(index);
        Ok(())
    }
}

impl Subject for Broadcasts {
    fn timing(&self) -> Timing {
        match self.carrier {
            Carrier::Relays => RELAY_TIMING,
            Carrier::Bundles => BUNDLE_TIMING,
            Carrier::Trees => TREE_TIMING,
        }
    }

    fn params(&self, member: ProcessId, members: usize) -> Params {
        let mut config = Config::quick();
        match self.carrier {
            Carrier::Relays | Carrier::Bundles => {
                config.packet_size_max = RELAY_PACKET_SIZE;
                config.payload_cache_bytes_max = RELAY_BYTES;
                config.relay_bytes_max = RELAY_BYTES;
            }
            Carrier::Trees => {
                // The links form a ring, so with four members a broadcast needs two hops.
                let mut neighbors = vec![1, members - 1];
                neighbors.dedup();
                let addr_at = |step| {
                    Spawn::numbered((member.index() + step) % members, Params::memberlist()).addr
                };
                config.neighbors = neighbors.into_iter().map(addr_at).collect();
                config.payload_cache_bytes_max = TREE_CACHE_BYTES;
            }
        }
        Params::try_from(config).expect("the settings are valid")
    }

    fn act(&mut self, cluster: &mut SmallCluster) {
        while self.may_write(cluster) {
            let is_burst = self.carrier == Carrier::Bundles && self.accepted > 0;
            let indexes = self.accepted..if is_burst { self.lens.len() } else { self.accepted + 1 };
            let origin = cluster.world.node(ORIGIN).expect("the origin runs");
            for (member, node) in cluster.running() {
                if member != ORIGIN && lists_present_boot(origin, node) {
                    self.accounts[member.index()].owed.extend(indexes.clone());
                }
            }
            for index in indexes.clone() {
                cluster.narrate(format_args!("{} starts broadcast {index}", name_of(ORIGIN)));
            }
            self.accepted = indexes.end;
            let start_all = |node: &mut Node, now| {
                for index in indexes {
                    node.broadcast(now, CHANNEL, self.payload(index))
                        .expect("the payload is within the limit");
                }
            };
            cluster.world.call(ORIGIN, |ctl, _| ctl.call(start_all));
        }
    }

    fn on_restart(&mut self, member: ProcessId) {
        self.accounts[member.index()] = Account::default();
    }

    fn on_event(
        &mut self,
        cluster: &mut SmallCluster,
        member: ProcessId,
        event: &EventKind,
    ) -> Result<(), String> {
        let name = name_of(member);
        match event {
            EventKind::Rumor { payload, .. } => self.on_delivery(cluster, member, payload)?,
            EventKind::RumorsMissed { count, .. } => {
                cluster.narrate(format_args!("{name} reports {count} of the broadcasts as missed"));
                self.accounts[member.index()].missed +=
                    usize::try_from(*count).unwrap_or(usize::MAX);
                // A restarted member may learn of broadcasts that it is not owed, and may report those as missed.
                let Account { owed, missed, .. } = &self.accounts[member.index()];
                if keeps_up(cluster, member) && *missed > self.accepted - owed.len() {
                    return Err(format!("{name} misses a broadcast, although {name} keeps up"));
                }
            }
            _ => return Ok(()),
        }
        let Account { delivered, missed, .. } = &self.accounts[member.index()];
        if delivered.len() + missed > self.accepted {
            return Err(format!(
                "{name} counts a broadcast as missed that has arrived or never existed"
            ));
        }
        Ok(())
    }

    fn check_recovery(&self, cluster: &SmallCluster) -> Result<(), String> {
        // An origin that is killed may take the only copy with it. An origin that leaves must deliver first.
        if cluster.was_killed(ORIGIN) {
            return Ok(());
        }
        if self.accepted < self.lens.len() && !cluster.has_ended(ORIGIN) {
            return Err(format!("the writer still waits to start broadcast {}", self.accepted));
        }
        for (member, _) in cluster.running() {
            let Account { owed, delivered, missed } = &self.accounts[member.index()];
            let mut lacks = owed.clone();
            lacks.retain(|&it| !delivered.contains(&it) && !self.may_lack(cluster, member, it));
            let excused = if keeps_up(cluster, member) { 0 } else { *missed };
            if lacks.len() > excused {
                let name = name_of(member);
                return Err(format!(
                    "{name} lacks the broadcasts {lacks:?}, and has reported {missed} as missed"
                ));
            }
        }
        Ok(())
    }
}

/// Returns whether the faults so far are so mild that a member must receive every broadcast that it is owed.
fn keeps_up(cluster: &SmallCluster, member: ProcessId) -> bool {
    !cluster.was_killed(ORIGIN)
        && cluster.count_outages(member) < LEFT_BEHIND_AFTER
        && cluster.count_outages(member) + cluster.count_outages(ORIGIN) < PATH_SILENT_AFTER
}

/// Returns whether `origin` lists the present boot of `member` as live.
fn lists_present_boot(origin: &Node, member: &Node) -> bool {
    let own = member.local();
    origin.member(own.name.as_bytes()).is_some_and(|listed| {
        listed.state.is_live() && listed.advert.map(|it| it.epoch) == own.advert.map(|it| it.epoch)
    })
}
