//! Simulations of reported dissemination failures, in which messages miss some members or never stop circulating.

use core::time::Duration;
use std::collections::BTreeMap;

use rumormill::{Channel, Config, Event, EventKind, Mode};
use rumormill_sim::{App, Chance, Ctl, Link, Part, Ratio, Spawn, World};

use super::cluster::{
    MS, Recorder, SECOND, STATE, all_see, among, broadcast, cluster, id, join, names, params, part,
    reconfigure, sum, time_until,
};
use super::{Contrast, DEFAULTS, Field, Figure, Verdict};

const CHANNEL: Channel = Channel(7);
const TIMEOUT: Duration = Duration::from_secs(120);

pub(super) const CHURN: Field = Field {
    name: "churn",
    reports: "memberlist #299",
    story: "news of 32 members fill every datagram while users broadcast",
    measure: "deliveries missing after 10 s",
    run: |seed| {
        let (updates, ours) = churn(seed);
        Verdict {
            arose: ("news of members that waited", updates),
            with: DEFAULTS,
            ours,
            bar: Figure::Share(1, 100),
            contrast: Contrast::PeerOnly {
                because: "memberlist fills datagrams with news of members first, ours never does",
            },
        }
    },
};

fn churn(seed: u64) -> (u64, Figure) {
    let (nodes, broadcasts) = (32, 40);
    let mut world: World<Recorder> = cluster(seed, nodes, &Config::memberlist());
    let mut rng = Chance::child(seed, Part::Workload);
    let mut waiting = 0;
    for number in 0..broadcasts {
        renew(&mut world, nodes, number);
        let from = id(rng.index_below(nodes));
        // Use the bare channel, because the long metadata leaves members no room to advertise support for channels.
        // With 600 bytes of padding, the message does not fit a datagram that already holds two membership updates.
        broadcast(&mut world, from, Channel::BARE, number, 600);
        world.run_for(250 * MS);
        waiting += updates_waiting(&world);
    }
    for number in broadcasts..broadcasts + 40 {
        renew(&mut world, nodes, number);
        world.run_for(250 * MS);
    }
    let heard = sum(&world, |app| app.heard.len() as u64);
    let due = broadcasts * nodes as u64;
    (waiting, Figure::Share(due - heard, due))
}

/// Makes every process announce new metadata of 400 bytes.
fn renew(world: &mut World<Recorder>, nodes: usize, number: u64) {
    let mut meta = vec![0; 400];
    meta[..8].copy_from_slice(&number.to_be_bytes());
    for process in (0..nodes).map(id).filter(|&id| world.node(id).is_some()).collect::<Vec<_>>() {
        let set = world.call(process, |ctl, _| ctl.call(|node, now| node.set_meta(now, &meta)));
        set.expect("it fits");
    }
}

fn updates_waiting<A: App>(world: &World<A>) -> u64 {
    let nodes = world.ids().filter_map(|id| world.node(id));
    nodes.map(|node| node.gauges().updates_waiting() as u64).sum()
}

pub(super) const MISSED: Field = Field {
    name: "missed",
    reports: "moby #53437",
    story: "rumours end by themselves, and on a lossy network some node never hears one",
    measure: "deliveries missing a minute later",
    run: |seed| {
        let (lost, ours) = missed(seed, &Config::memberlist());
        let (_, theirs) =
            missed(seed, &Config { push_pull_interval: None, ..Config::memberlist() });
        Verdict {
            arose: ("datagrams lost", lost),
            with: "what was heard rides in push/pulls",
            ours,
            bar: Figure::Count(0),
            contrast: Contrast::Run {
                with: "`push_pull_interval: None`: rumours without anti-entropy",
                figure: theirs,
            },
        }
    },
};

fn missed(seed: u64, config: &Config) -> (u64, Figure) {
    let (nodes, broadcasts) = (32, 200);
    let mut world: World<Recorder> = cluster(seed, nodes, &Config::memberlist());
    reconfigure(&mut world, config);
    for process in world.ids() {
        world.call(process, |_, app| app.sends_state = true);
    }
    world.network_mut().loss = Ratio::percent(25);
    let mut rng = Chance::child(seed, Part::Workload);
    for number in 0..broadcasts {
        let from = id(rng.index_below(nodes));
        broadcast(&mut world, from, CHANNEL, number, 0);
        world.run_for(250 * MS);
    }
    world.run_for(60 * SECOND);
    let heard = sum(&world, |app| app.heard.len() as u64);
    (world.stats().lost, Figure::Count(broadcasts * nodes as u64 - heard))
}

pub(super) const STORM: Field = Field {
    name: "join-storm",
    reports: "consul #9962",
    story: "16 nodes join 8 at once, each telling everybody; then 8 die",
    measure: "until nobody has anything left to say",
    run: |seed| {
        let (told, ours) = storm(seed, Mode::Classic);
        let (_, theirs) = storm(seed, Mode::ThesisClassic);
        Verdict {
            arose: ("announcements heard", told),
            with: "`Mode::Classic`",
            ours,
            bar: Figure::Time(Some(30 * SECOND)),
            contrast: Contrast::Run {
                with: "`Mode::ThesisClassic`: what is heard again is told again",
                figure: theirs,
            },
        }
    },
};

fn storm(seed: u64, mode: Mode) -> (u64, Figure) {
    // Limit the queue, because in `ThesisClassic` it never drains and would grow without bound.
    let config =
        Config { rumor_mode: mode, rumor_queue_bytes_max: 1 << 16, ..Config::memberlist() };
    let mut world: World<Recorder> = cluster(seed, 8, &config);
    for index in 8..24 {
        let process =
            world.spawn(Spawn::numbered(index, params(config.clone())), Recorder::default());
        join(&mut world, process, id(index % 8));
    }
    time_until(&mut world, TIMEOUT, |world| all_see(world, 24));
    for index in 8..24 {
        broadcast(&mut world, id(index), Channel::BARE, index as u64, 600);
    }
    world.run_for(SECOND);
    for index in 16..24 {
        world.crash(id(index));
    }
    let quiet = time_until(&mut world, TIMEOUT, |world| {
        let mut nodes = world.ids().filter_map(|id| world.node(id));
        all_see(world, 16)
            && nodes
                .all(|node| node.gauges().rumors_waiting() + node.gauges().updates_waiting() == 0)
    });
    (sum(&world, |app| app.heard.len() as u64), Figure::Time(quiet))
}

pub(super) const LEAVERS: Field = Field {
    name: "leavers",
    reports: "consul #8435",
    story: "32 of 48 nodes leave one after another while news of members fill every datagram",
    measure: "leaves not seen as such",
    run: |seed| {
        let (said, ours) = leavers(seed, true);
        let (_, theirs) = leavers(seed, false);
        Verdict {
            arose: ("leaves announced while news waited", said),
            with: "processes that end at `LeaveDone`",
            ours,
            bar: Figure::Share(1, 100),
            contrast: Contrast::Run {
                with: "processes that end without waiting for `LeaveDone`",
                figure: theirs,
            },
        }
    },
};

fn leavers(seed: u64, waits: bool) -> (u64, Figure) {
    let (nodes, staying) = (48, 16);
    let mut world: World<Recorder> = cluster(seed, nodes, &Config::memberlist());
    let leavers = names(&world, staying..nodes);
    let mut said = 0;
    for index in staying..nodes {
        renew(&mut world, nodes, index as u64);
        let process = id(index);
        world.call(process, |ctl, _| ctl.call(rumormill::Node::leave));
        if waits {
            time_until(&mut world, TIMEOUT, |world| {
                world.app(process).is_some_and(|app| app.has_left)
            });
        }
        let has_said = world.app(process).is_some_and(|app| app.has_left);
        said += u64::from(has_said && updates_waiting(&world) > 0);
        world.crash(process);
    }
    world.run_for(60 * SECOND);
    let seen = sum(&world, |app| among(&app.left, &leavers));
    let due = (leavers.len() * staying) as u64;
    (said, Figure::Share(due - seen.min(due), due))
}

pub(super) const ZOMBIE: Field = Field {
    name: "returning-zombie",
    reports: "mimir #11275",
    story: "in a small store that this scenario brings along, a value is deleted and its deletion forgotten \
            while one node is cut off; the node comes back with the value",
    measure: "nodes that hold it 2 minutes later",
    run: |seed| {
        let (held, ours) = zombie(seed, true);
        let (_, theirs) = zombie(seed, false);
        Verdict {
            arose: ("nodes that come back with it", held),
            with: "state that tells the floor under which deletions are forgotten",
            ours,
            bar: Figure::Count(0),
            contrast: Contrast::Run {
                with: "state that tells no floor under which deletions are forgotten",
                figure: theirs,
            },
        }
    },
};

/// Time for which tombstones are kept.
const REMEMBERED: Duration = Duration::from_secs(60);

/// A minimal replicated map that garbage-collects its tombstones, and can tell peers up to which time it has done so.
#[derive(Debug, Default)]
struct Store {
    /// Entries by key: time of the write in microseconds, and whether the key exists.
    entries: BTreeMap<u64, (u64, bool)>,
    /// Time of the newest collected tombstone. An unknown entry that is no newer than this is treated as deleted.
    floor: u64,
    sends_floor: bool,
}

impl Store {
    fn write(&mut self, key: u64, now: u64, is_there: bool) {
        self.entries.insert(key, (now, is_there));
    }

    fn has(&self, key: u64) -> bool {
        self.entries.get(&key).is_some_and(|entry| entry.1)
    }

    fn forget_deletions(&mut self, now: u64) {
        let until = now.saturating_sub(u64::try_from(REMEMBERED.as_micros()).unwrap_or(u64::MAX));
        let old = |written: u64, is_there: bool| !is_there && written <= until;
        let newest =
            self.entries.values().filter(|entry| old(entry.0, entry.1)).map(|entry| entry.0);
        self.floor = self.floor.max(newest.max().unwrap_or_default());
        self.entries.retain(|_, entry| !old(entry.0, entry.1));
    }

    fn encode(&self) -> Vec<u8> {
        let floor = if self.sends_floor { self.floor } else { 0 };
        let entries = self.entries.iter();
        let words = entries.flat_map(|(&key, &(at, is_there))| [key, at, u64::from(is_there)]);
        core::iter::once(floor).chain(words).flat_map(u64::to_be_bytes).collect()
    }

    fn merge(&mut self, bytes: &[u8]) {
        let mut words = bytes.as_chunks().0.iter().map(|word| u64::from_be_bytes(*word));
        let Some(their_floor) = words.next() else { return };
        let mut theirs = BTreeMap::new();
        while let (Some(key), Some(at), Some(is_there)) = (words.next(), words.next(), words.next())
        {
            theirs.insert(key, (at, is_there == 1));
        }
        let floor = if self.sends_floor { self.floor } else { 0 };
        // If the peer lacks an entry that is older than its floor, the peer has deleted the entry, so drop it here too.
        // Likewise, do not accept an unknown entry that is older than our own floor.
        self.entries.retain(|key, entry| entry.0 > their_floor || theirs.contains_key(key));
        for (key, entry) in theirs {
            let known = self.entries.get(&key).map(|known| known.0);
            if known.map_or(entry.0 > floor, |known| entry.0 > known) {
                self.entries.insert(key, entry);
            }
        }
        self.floor = self.floor.max(their_floor);
    }
}

impl App for Store {
    fn on_event(&mut self, _: &mut Ctl<'_>, event: Event) {
        if let EventKind::PeerState { channel: STATE, bytes, .. } = event.fact {
            self.merge(&bytes);
        }
    }

    fn on_turn(&mut self, ctl: &mut Ctl<'_>) {
        self.forget_deletions(ctl.now().as_micros());
        let state = self.encode();
        ctl.call(|node, _| node.set_channel_state(STATE, state.into()));
    }
}

fn zombie(seed: u64, sends_floor: bool) -> (u64, Figure) {
    const DELETED: u64 = 1;
    const KEPT: u64 = 2;
    let nodes = 6;
    let mut world: World<Store> = cluster(seed, nodes, &Config::memberlist());
    for process in world.ids() {
        world.call(process, |_, app| app.sends_floor = sends_floor);
    }
    let write = |world: &mut World<Store>, key, is_there| {
        world.call(id(0), |ctl, app| app.write(key, ctl.now().as_micros(), is_there));
    };
    let holders = |world: &World<Store>, key| {
        world.ids().filter_map(|id| world.app(id)).filter(|app| app.has(key)).count() as u64
    };
    write(&mut world, DELETED, true);
    write(&mut world, KEPT, true);
    time_until(&mut world, TIMEOUT, |world| holders(world, DELETED) == 6);
    part(&mut world, &[5], &[0, 1, 2, 3, 4], Link::Cut);
    write(&mut world, DELETED, false);
    world.run_for(300 * SECOND);
    let held = holders(&world, DELETED);
    world.open_links();
    world.run_for(120 * SECOND);
    let lost = nodes as u64 - holders(&world, KEPT);
    (held, Figure::Count(holders(&world, DELETED) + lost))
}
