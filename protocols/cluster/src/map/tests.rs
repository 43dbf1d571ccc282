//! Replication of a map among simulated members.

use core::time::Duration;
use std::collections::BTreeMap;

use bytes::Bytes;
use rumormill::{Channel, Event, Instant, NodeName, Params};
use rumormill_sim::{App, Ctl, Latency, Network, ProcessId, Ratio, Spawn, World};

use super::discovery::Discovery;
use super::large_writes::LargeWrites;
use super::replication::{Lifetime, Replication, TombstoneLimits};
use crate::tags::MAPS_TAG;
use crate::time::Time;

const MAP: &str = "flags";
/// Upper limit for convergence, in virtual time.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A member with a map. The default member has none, and answers no questions about maps.
#[derive(Default)]
struct Member {
    map: Option<Replication>,
    discovery: Option<Discovery>,
}

fn time(now: Instant) -> Time {
    Time { now, wall: Duration::from_secs(1_700_000_000) + now.saturating_since(Instant::ZERO) }
}

impl App for Member {
    fn on_event(&mut self, ctl: &mut Ctl<'_>, event: Event) {
        if let Some(map) = &mut self.map {
            map.on_event(time(ctl.now()), &event);
        }
        if let Some(discovery) = &mut self.discovery {
            ctl.call(|node, now| discovery.on_event(node, now, &event));
        }
    }

    fn on_turn(&mut self, ctl: &mut Ctl<'_>) {
        let (Some(map), Some(discovery)) = (&mut self.map, &mut self.discovery) else { return };
        ctl.call(|node, now| {
            discovery.turn(node, now);
            discovery.check_silence(node, now, MAP, false);
            map.set_holders(time(now), discovery.holders(MAP));
            map.turn(node, time(now), &mut LargeWrites::default());
        });
    }

    fn wake_at(&self) -> Option<Instant> {
        let discovery = self.discovery.as_ref().and_then(Discovery::wake_at);
        self.map.as_ref().map(Replication::wake_at).into_iter().chain(discovery).min()
    }
}

/// Adds a member that has opened the map.
fn add_member(world: &mut World<Member>, params: Params) -> ProcessId {
    let index = world.size();
    let id = world.spawn(Spawn::numbered(index, params), Member::default());
    let seed = world.addr(ProcessId::new(0));
    world.call(id, |ctl, member| {
        ctl.call(|node, now| {
            let random = [u8::try_from(index).unwrap(); 16];
            let map = Replication::new(
                (node.local().name, MAP),
                time(now),
                random,
                None,
                TombstoneLimits::default(),
            )
            .unwrap();
            node.set_tags(now, [(MAPS_TAG, "")]).unwrap();
            member.discovery.insert(Discovery::default()).add_map(now, MAP, map.generation());
            member.map = Some(map);
            node.join(now, &[seed]);
        });
    });
    id
}

fn write(world: &mut World<Member>, id: ProcessId, key: &str, value: Option<&[u8]>) {
    world.call(id, |ctl, member| {
        let value = value.map(|value| (value, Lifetime::Unlimited));
        member.map.as_mut().unwrap().write(time(ctl.now()), key, value).unwrap();
    });
}

fn entries(world: &World<Member>, id: ProcessId) -> BTreeMap<String, Bytes> {
    let map = world.app(id).unwrap().map.as_ref().unwrap();
    map.keys("").map(|key| (key.clone(), map.get(&key).unwrap())).collect()
}

#[test]
fn the_last_writes_reach_early_and_late_members_although_datagrams_are_lost() {
    for seed in 0..6 {
        let params = if seed % 2 == 0 { Params::quick() } else { Params::memberlist() };
        let latency = Latency::Uniform(Duration::from_millis(5));
        let network = Network { latency, loss: Ratio::percent(20), ..Network::default() };
        let mut world = World::new(seed, network);
        let mut ids: Vec<_> = (0..4).map(|_| add_member(&mut world, params.clone())).collect();
        let mut expected = BTreeMap::new();
        for step in 0..60_usize {
            let key = format!("key-{}", step % 7);
            // Some values are too long for a broadcast.
            let value =
                (step % 5 != 4).then(|| Bytes::from(step.to_string().repeat(1 + step % 3 * 600)));
            write(&mut world, ids[step % 4], &key, value.as_deref());
            match value {
                Some(value) => expected.insert(key, value),
                None => expected.remove(&key),
            };
            world.run_for(Duration::from_millis(20));
        }
        ids.push(add_member(&mut world, params));
        let agree = |world: &World<Member>| ids.iter().all(|&id| entries(world, id) == expected);
        assert!(world.run_until(TIMEOUT, agree), "seed {seed}");
    }
}

#[test]
fn messages_of_version_1_are_read_and_all_others_change_nothing() {
    let mut world = World::new(0, Network::default());
    let [ada, bob] = [(); 2].map(|()| add_member(&mut world, Params::quick()));
    assert!(world.run_until(TIMEOUT, |world| world.node(ada).unwrap().live_members() == 2));
    let origin = kv_store::Origin { name: b"eve"[..].into(), generation: 1 };
    let mut store = kv_store::Store::new(origin, kv_store::Limits::default(), [0; 16]);
    store.set(time(Instant::ZERO).into(), b"k", b"v", kv_store::SetOptions::default()).unwrap();
    let news = store.news(0, 1_000).remove(0);
    let mut deliver = |header: &[u8], message: &[u8]| {
        let payload = [header, message].concat();
        world
            .call(ada, |ctl, _| {
                ctl.call(|node, now| node.broadcast(now, Channel(0xfff2), &payload))
            })
            .unwrap();
        world.run_for(Duration::from_secs(1));
        entries(&world, bob).len()
    };
    assert_eq!(deliver(b"\x02\x0ain:m/flags", &news), 0, "another version");
    assert_eq!(deliver(b"\x01\x0bin:m/flags2", &news), 0, "another map");
    assert_eq!(deliver(b"\x01\x0ain:m/flags", &news[..news.len() - 1]), 0, "cut off");
    assert_eq!(deliver(b"\x01\x0ain:m/flags", &news), 1);
}

#[test]
fn a_member_that_knows_no_maps_delays_only_the_first_map_and_is_then_left_alone() {
    let mut world = World::new(0, Network::default());
    let ada = add_member(&mut world, Params::quick());
    let stranger = world.spawn(Spawn::numbered(1, Params::quick()), Member::default());
    let seed = world.addr(ada);
    world.call(stranger, |ctl, _| ctl.call(|node, now| node.join(now, &[seed])));
    assert!(world.run_until(TIMEOUT, |world| world.node(ada).unwrap().live_members() == 2));
    let mut is_complete_after = |pause_ms, map| {
        if map != MAP {
            world.call(ada, |ctl, member| {
                member.discovery.as_mut().unwrap().add_map(ctl.now(), map, 1);
            });
        }
        world.run_for(Duration::from_millis(pause_ms));
        let discovery = world.app(ada).unwrap().discovery.as_ref().unwrap();
        discovery.is_complete(world.node(ada).unwrap(), world.local_now(ada), map)
    };
    assert!(!is_complete_after(900, MAP) && is_complete_after(200, MAP));
    assert!(is_complete_after(2, "second"));
    world.run_for(TIMEOUT);
    assert_eq!(world.app(ada).unwrap().discovery.as_ref().unwrap().wake_at(), None);
}

/// Snapshot in which `ada` has set `kept`, `brief` for a minute and `owned`, and has removed `removed`.
const SNAPSHOT_1: &[u8] = b"RMSS\x01\x05flags\
    !\x02\x04\x03ada\x83\x80\x80\xc0\xd6\xfc\xf3\xc5\x01\x01\x03ada\x80\xd0\x95\xff\xbc1\x00\x00\x00\x01\x01\x00\x04\
    \"\x02\x01\x01\x03ada\x80\xd0\x95\xff\xbc1\x01\x03\x04kept\x01\x8b\xcf\xe5h\x00\x00\x00\x00\x01\x00\x00\x011\
    (\x02\x01\x01\x03ada\x80\xd0\x95\xff\xbc1\x01\x03\x05brief\x01\x8b\xcf\xe5h\x00\x00\x01\x00\x02\xe0\xa4\x99\xff\xbc1\x00\x012\
    #\x02\x01\x01\x03ada\x80\xd0\x95\xff\xbc1\x01\x07\x05owned\x01\x8b\xcf\xe5h\x00\x00\x02\x00\x03\x00\x00\x013\
    !\x02\x01\x01\x03ada\x80\xd0\x95\xff\xbc1\x01\x08\x07removed\x01\x8b\xcf\xe5h\x00\x00\x03\x00\x04\
    \x9c\x1bs\xe1E\x81\xf6\x93";

#[test]
fn a_snapshot_of_format_1_is_restored_and_a_later_format_is_named() {
    let (ada, start) = (NodeName::new("ada").unwrap(), time(Instant::ZERO));
    let restore = |bytes| {
        Replication::new((&ada, MAP), start, [1; 16], Some(bytes), TombstoneLimits::default())
    };
    let mut map = restore(SNAPSHOT_1).unwrap();
    let values = |map: &Replication| ["kept", "brief", "owned", "removed"].map(|key| map.get(key));
    assert_eq!(values(&map), [Some("1".into()), Some("2".into()), None, None]);
    // The restart happens within the same millisecond, but the new copy must not reuse the old write numbers.
    let earlier = 1_700_000_000_000;
    assert!(map.generation() > earlier);

    let bob = NodeName::new("bob").unwrap();
    let mut other =
        Replication::new((&bob, MAP), start, [2; 16], Some(SNAPSHOT_1), TombstoneLimits::default())
            .unwrap();
    other.set_holders(start, [(ada.clone(), earlier)].into());
    assert_eq!(other.take_changes(), [("owned".to_owned(), true)]);

    assert!(map.expire_keys(|| start.wall + TIMEOUT));
    assert_eq!(values(&map), [Some("1".into()), None, None, None]);
    let later = [b"RMSS\x05", &SNAPSHOT_1[5..]].concat();
    assert_eq!(restore(&later).unwrap_err(), kv_store::snapshot::SnapshotError::Version(5));
}

#[test]
fn a_healthy_program_without_maps_or_tags_keeps_a_map_incomplete_for_less_than_a_second() {
    let latency = Latency::Uniform(Duration::from_millis(5));
    let mut world = World::new(0, Network { latency, ..Network::default() });
    let silent = world.spawn(Spawn::numbered(0, Params::quick()), Member::default());
    world.call(silent, |ctl, _| ctl.call(|node, now| node.set_meta(now, b"version=1"))).unwrap();
    let asker = add_member(&mut world, Params::quick());
    let counts = [(); 20].map(|()| {
        world.run_for(Duration::from_millis(50));
        world.call(asker, |ctl, member| {
            let discovery = member.discovery.as_mut().unwrap();
            ctl.call(|node, now| discovery.check_silence(node, now, MAP, true));
            (discovery.count_awaited(MAP), discovery.count_answers(MAP))
        })
    });
    assert_eq!([counts[5], counts[19]], [(1, 0), (0, 1)]);
}

#[test]
fn neither_blocked_streams_nor_changing_metadata_prolong_the_wait_for_a_member_without_maps() {
    for (blocks_streams, limit) in [(true, 35), (false, 2)] {
        let mut world = World::new(0, Network::default());
        let bob = world.spawn(Spawn::numbered(0, Params::quick()), Member::default());
        let set_meta = |world: &mut World<Member>| {
            world.call(bob, |ctl, _| ctl.call(|node, now| node.set_meta(now, b"{}")).unwrap());
        };
        set_meta(&mut world);
        let ada = add_member(&mut world, Params::quick());
        let is_waiting = |world: &World<Member>| {
            world.app(ada).unwrap().discovery.as_ref().unwrap().count_awaited(MAP) > 0
        };
        assert!(world.run_until(TIMEOUT, is_waiting));
        for _ in 0..limit * 4 {
            if blocks_streams {
                world.network_mut().streams.black_holes = Ratio::ONE;
            } else {
                set_meta(&mut world);
            }
            world.run_for(Duration::from_millis(250));
        }
        assert!(!is_waiting(&world), "{blocks_streams}");
    }
}
