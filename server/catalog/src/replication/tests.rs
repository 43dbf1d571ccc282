use std::collections::BTreeMap;

use proptest::prelude::*;

use super::message::{DirectMessage, Message};
use super::service_list::{Delta, LIST_ENTRIES_MAX, ServiceEntry};
use super::*;

/// Nodes on a simulated network that can lose messages and be partitioned.
struct World {
    nodes: Vec<ServiceLists>,
    /// Services that each node runs.
    truth: Vec<BTreeMap<String, String>>,
    /// Partition of each node. Nodes in different partitions do not reach each other.
    sides: Vec<u8>,
    /// One datagram in this many is lost.
    loses: u64,
    now_ms: u64,
    rng_state: u64,
    restarts: u64,
    /// The present boot epoch of each node.
    boot_epochs: BTreeMap<String, u32>,
    /// Number of bytes received.
    sent: usize,
}

const STEP_MS: u64 = 50;

fn name(node: usize) -> String {
    format!("n{node}")
}

impl World {
    fn new(count: usize, loses: u64) -> Self {
        let nodes = (0..count).map(|node| ServiceLists::new(&name(node), 1_000, node as u64));
        let mut world = Self {
            nodes: nodes.collect(),
            truth: vec![BTreeMap::new(); count],
            sides: vec![0; count],
            loses,
            now_ms: 0,
            rng_state: 1,
            restarts: 0,
            boot_epochs: (0..count).map(|node| (name(node), 0)).collect(),
            sent: 0,
        };
        world.nodes.iter_mut().for_each(ServiceLists::begin);
        world.meet();
        world
    }

    /// Tells each node the members of its partition.
    fn meet(&mut self) {
        for (node, lists) in self.nodes.iter_mut().enumerate() {
            let others = (0..self.sides.len())
                .filter(|&other| other != node && self.sides[other] == self.sides[node]);
            lists.set_members(self.now_ms, others.map(name));
            lists.set_boot_epochs(self.boot_epochs.clone());
        }
    }

    fn set(&mut self, node: usize, id: &str, record: &str) {
        self.nodes[node].set(id, record.to_owned()).unwrap();
        self.truth[node].insert(id.to_owned(), record.to_owned());
    }

    fn remove(&mut self, node: usize, id: &str) {
        assert_eq!(self.nodes[node].remove(id), self.truth[node].remove(id).is_some());
    }

    fn restart(&mut self, node: usize, start: u64) {
        self.restarts += 1;
        self.nodes[node] = ServiceLists::new(&name(node), start, self.restarts * 4 + node as u64);
        self.truth[node].clear();
        *self.boot_epochs.get_mut(&name(node)).unwrap() += 1;
        self.meet();
    }

    fn step(&mut self) {
        self.now_ms += STEP_MS;
        for from in 0..self.nodes.len() {
            self.nodes[from].tick(self.now_ms);
            while let Some(post) = self.nodes[from].poll() {
                self.deliver(from, &post);
            }
        }
    }

    fn deliver(&mut self, from: usize, post: &OutgoingMessage) {
        // A broadcast that does not fit a datagram reaches no one.
        let is_lost = post.to.is_none() && post.message.len() > DATAGRAM_LEN_MAX;
        let meant = post.to.as_ref().map(|to| to[1..].parse().unwrap());
        let meant = meant.map_or(0..self.nodes.len(), |to: usize| to..to + 1);
        for to in meant.filter(|&to| to != from && !is_lost) {
            self.rng_state = self.rng_state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let is_lost = !post.by_stream && (self.rng_state >> 33).is_multiple_of(self.loses);
            if is_lost || self.sides[to] != self.sides[from] {
                continue;
            }
            self.sent += post.message.len();
            self.nodes[to].receive(self.now_ms, &post.message, post.by_stream).unwrap();
        }
    }

    fn run(&mut self, ms: u64) {
        (0..ms / STEP_MS).for_each(|_| self.step());
    }

    /// Services of one node as known by another.
    fn entries(&self, node: usize, owner: usize) -> BTreeMap<String, String> {
        let Some(replica) = self.nodes[node].lists.get(&name(owner)) else {
            return BTreeMap::new();
        };
        let live = replica.list.live();
        live.map(|(id, entry)| (id.clone(), entry.record.clone().unwrap())).collect()
    }

    fn check(&self) {
        for node in 0..self.nodes.len() {
            for owner in (0..self.nodes.len()).filter(|&it| self.sides[it] == self.sides[node]) {
                assert_eq!(self.entries(node, owner), self.truth[owner], "n{owner} at n{node}");
                for (id, record) in &self.truth[owner] {
                    assert_eq!(self.nodes[node].get(&name(owner), id), Some(&**record));
                }
            }
            let len = |list: &ServiceList| {
                list.entries.iter().map(|(id, entry)| entry.len(id)).sum::<usize>()
            };
            let all: usize =
                self.nodes[node].lists.values().map(|replica| len(&replica.list)).sum();
            assert_eq!(self.nodes[node].len, all);
            for Replica { list, .. } in self.nodes[node].lists.values() {
                let live: Vec<_> = list.live().map(|(id, entry)| entry.len(id)).collect();
                assert_eq!(list.live_without(""), (live.len(), live.iter().sum()));
            }
        }
    }
}

#[test]
fn all_nodes_learn_of_new_and_removed_services_at_once() {
    let mut world = World::new(5, u64::MAX);
    world.run(2_000);
    assert!(world.nodes.iter().all(|node| node.wake_at().is_none()), "nobody has anything to say");
    world.set(0, "web", "1");
    world.step();
    world.check();
    world.remove(0, "web");
    world.step();
    world.check();
    assert!(world.nodes[1].take_changes().contains(&("n0".to_owned(), "web".to_owned())));
}

#[test]
fn a_new_member_receives_all_service_lists_even_long_ones() {
    let mut world = World::new(4, u64::MAX);
    world.sides[3] = 1;
    world.meet();
    for number in 0..300 {
        world.set(0, &format!("web-{number}"), &"x".repeat(3_000));
        world.set(1, &format!("api-{number}"), "1");
    }
    world.run(3_000);
    world.check();
    world.sides[3] = 0;
    world.meet();
    world.run(1_500);
    world.check();
}

#[test]
fn a_new_member_receives_everything_at_once_despite_packet_loss() {
    let mut world = World::new(3, 1);
    world.set(0, "web", "1");
    world.run(30_000);
    world.check();
    world.restart(2, 2_000);
    assert!(!world.nodes[2].has_begun());
    world.run(300);
    world.check();
    // The last message is a datagram.
    world.loses = u64::MAX;
    world.run(1_100);
    assert!(world.nodes[2].has_begun());
}

#[test]
fn new_members_do_not_rely_on_each_other() {
    let mut world = World::new(3, u64::MAX);
    world.set(0, "web", "1");
    world.run(500);
    world.sides[0] = 1;
    world.restart(1, 2_000);
    world.restart(2, 2_000);
    world.set(1, "db", "1");
    world.run(5_000);
    assert!(!world.nodes[1].has_begun() && !world.nodes[2].has_begun());
    world.sides[0] = 0;
    world.meet();
    world.run(5_000);
    assert!(world.nodes[1].has_begun() && world.nodes[2].has_begun());
    world.check();
}

#[test]
fn a_restarted_node_removes_services_that_it_no_longer_runs() {
    let mut world = World::new(3, u64::MAX);
    world.set(0, "web", "1");
    world.run(500);
    world.restart(0, 2_000);
    world.run(500);
    world.check();
    assert_eq!(world.entries(1, 0).len(), 0);
    // The same holds if the clock was set back.
    world.set(0, "web", "2");
    world.run(500);
    world.restart(0, 500);
    world.set(0, "db", "3");
    world.run(2_000);
    world.check();
    assert_eq!(world.entries(1, 0).len(), 1);
}

#[test]
fn the_services_of_an_earlier_run_stay_gone_until_the_node_announces_them_again() {
    let mut world = World::new(3, u64::MAX);
    world.set(0, "web", "1");
    world.run(500);
    world.sides[0] = 1;
    world.meet();
    assert_eq!(world.nodes[1].get("n0", "web"), Some("1"), "a partition changes no epoch");

    // Gossip reports the restart, but no message of the new run arrives. A newcomer gets the old list.
    world.nodes[1].take_changes();
    world.restart(0, 2_000);
    world.restart(2, 2_000);
    assert!(world.nodes[1].take_changes().contains(&("n0".to_owned(), "web".to_owned())));
    for (node, other) in [(1, 2), (2, 1)] {
        world.nodes[node].set_members(world.now_ms, [name(0), name(other)]);
    }
    world.run(10_000);
    assert_eq!(world.entries(2, 0).len(), 1);
    assert_eq!([1, 2].map(|node| world.nodes[node].get("n0", "web")), [None, None]);

    world.set(0, "web", "1");
    world.sides[0] = 0;
    world.meet();
    world.run(2_000);
    assert_eq!([1, 2].map(|node| world.nodes[node].get("n0", "web")), [Some("1"), Some("1")]);
}

#[test]
fn a_list_that_arrives_before_the_news_of_the_restart_counts_once_that_news_arrives() {
    let mut world = World::new(2, u64::MAX);
    let old_epochs = world.boot_epochs.clone();
    world.restart(0, 2_000);
    world.nodes[1].set_boot_epochs(old_epochs);
    world.set(0, "web", "1");
    world.run(500);
    world.nodes[1].take_changes();
    world.meet();
    assert_eq!(world.nodes[1].take_changes().len(), 1);
    assert_eq!(world.nodes[1].get("n0", "web"), Some("1"));
}

#[test]
fn a_list_without_a_boot_epoch_counts_for_any_run() {
    let mut lists = ServiceLists::new("a", 1, 1);
    lists.set_boot_epochs([("b".to_owned(), 7)].into());
    lists.receive(0, &Message::Changes(delta("b", 1, "web", "1")).to_bytes(), false).unwrap();
    assert_eq!(lists.get("b", "web"), Some("1"));
}

#[test]
fn services_that_come_and_go_leave_nothing_behind() {
    let mut world = World::new(2, u64::MAX);
    world.set(0, "web", "1");
    for number in 0..2 * LIST_ENTRIES_MAX {
        let id = format!("job-{number}");
        world.set(0, &id, "1");
        world.remove(0, &id);
        if number % 100 == 0 {
            world.step();
            assert_eq!(world.entries(1, 0).get("web").map(|it| &**it), Some("1"), "never missing");
        }
    }
    world.run(12_000);
    world.check();
    assert!(world.nodes[1].lists["n0"].list.entries.len() < LIST_ENTRIES_MAX);
    assert_eq!(world.nodes[1].lists["n0"].list.boot_epoch(), Some(0));
}

#[test]
fn service_lists_of_absent_nodes_are_removed() {
    let mut world = World::new(3, u64::MAX);
    world.set(0, "web", "1");
    world.set(1, "db", "1");
    world.run(500);
    world.sides[0] = 1;
    world.meet();
    world.run(ABSENT_RETENTION_MS - 1_000);
    assert_eq!(world.entries(1, 0).len(), 1);
    world.nodes[1].take_changes();
    world.run(2_000);
    assert_eq!(world.entries(1, 0).len(), 0);
    assert_eq!(world.nodes[1].take_changes().len(), 1);
    world.sides[0] = 0;
    world.meet();
    world.run(2_000);
    world.check();
}

#[test]
fn flapping_checks_do_not_flood_the_network() {
    let mut lists = ServiceLists::new("a", 1, 1);
    lists.set_members(0, ["b".to_owned()]);
    let mut last_broadcast = 0;
    for now_ms in (0..60_000).step_by(10) {
        lists.set("web", now_ms.to_string()).unwrap();
        lists.tick(now_ms);
        while let Some(post) = lists.poll() {
            last_broadcast += u64::from(post.to.is_none());
        }
    }
    assert_eq!(last_broadcast, 60 + BROADCAST_BURST);
}

#[test]
fn exceeding_a_limit_returns_an_error_and_changes_nothing() {
    let mut lists = ServiceLists::new("a", 1, 1);
    let long = "x".repeat(RECORD_LEN_MAX);
    lists.set("long", long.clone()).unwrap();
    assert_eq!(
        lists.set("long", format!("{long}x")),
        Err(RegisterError::TooLong { len: RECORD_LEN_MAX + 1 })
    );
    assert_eq!(lists.get("a", "long"), Some(&*long));
    let full = (0..SERVICES_MAX).find_map(|it| lists.set(&it.to_string(), long.clone()).err());
    assert_eq!(full, Some(RegisterError::Full));
    assert_eq!(lists.set("0", "x".repeat(RECORD_LEN_MAX - 1)), Ok(()), "it is known");
    let mut lists = ServiceLists::new("a", 1, 1);
    let set = |lists: &mut ServiceLists, it: usize| lists.set(&it.to_string(), "1".to_owned());
    (0..SERVICES_MAX).for_each(|it| set(&mut lists, it).unwrap());
    assert_eq!(set(&mut lists, SERVICES_MAX), Err(RegisterError::TooMany));
    assert_eq!(set(&mut lists, 0), Ok(()));
}

fn delta(owner: &str, start: u64, id: &str, record: &str) -> Delta {
    let entry = ServiceEntry { change: 1, record: Some(record.to_owned()) };
    Delta {
        owner: owner.into(),
        start,
        after: 0,
        last_change: 1,
        entries: vec![(id.to_owned(), entry)],
    }
}

#[test]
fn an_empty_first_message_does_not_block_later_changes() {
    let mut lists = ServiceLists::new("a", 1, 1);
    let silent = Delta { last_change: 0, entries: Vec::new(), ..delta("b", 9, "", "") };
    for message in [silent, delta("b", 1, "web", "1")] {
        lists.receive(0, &Message::Changes(message).to_bytes(), false).unwrap();
    }
    assert_eq!(lists.get("b", "web"), Some("1"));
}

#[test]
fn invalid_service_lists_are_rejected_and_change_nothing() {
    let mut lists = ServiceLists::new("a", 1, 1);
    let mut merge = |message: &Message| lists.receive(0, &message.to_bytes(), false);
    let good = Message::Changes(delta("b", 1, "web", "1"));
    for (message, why) in [
        (delta("b", NUMBER_MAX + 1, "web", "1"), "number"),
        (delta("b", 1, &"x".repeat(256), "1"), "name"),
        (delta(&"x".repeat(1_021), 1, "web", "1"), "name"),
        (delta("b", 1, "web", &"x".repeat(RECORD_LEN_MAX + 1)), "record"),
    ] {
        assert_eq!(merge(&Message::Changes(message)), Err(WireError::TooLarge(why)));
    }
    assert_eq!(merge(&good), Ok(()));
    let body = DirectMessage::Deltas(vec![delta("b", 1, "web", "1")]);
    for message in [good, Message::Direct { from: "b".into(), body }] {
        let bytes = message.to_bytes();
        for len in 0..bytes.len() {
            assert_eq!(lists.receive(0, &bytes[..len], false), Err(WireError::Unreadable));
        }
        let longer = [&bytes[..], b"x"].concat();
        assert_eq!(lists.receive(0, &longer, false), Err(WireError::Unreadable));
    }
}

/// Traffic received by each node of a large cluster with ten services per node, without message headers and gossip
/// overhead.
#[test]
#[ignore = "it takes minutes without optimisation, and some GB"]
fn the_traffic_of_a_large_cluster() {
    let nodes = std::env::var("SHEETS_NODES").map_or(1_000, |count| count.parse().unwrap());
    let mut world = World::new(nodes, u64::MAX);
    for node in 0..nodes {
        (0..10).for_each(|id| world.set(node, &format!("web-{id}"), &"x".repeat(200)));
    }
    let tell = |world: &mut World, what: &str, secs: usize| {
        println!("{what}: {} bytes a second", core::mem::take(&mut world.sent) / nodes / secs);
    };
    world.run(10_000);
    world.check();
    tell(&mut world, "all start at once", 10);
    world.run(10_000);
    tell(&mut world, "nothing happens", 10);
    for second in 0..10 {
        world.set(second, "web-0", &"y".repeat(200));
        world.run(1_000);
    }
    tell(&mut world, "one service changes each second", 10);
}

#[derive(Clone, Debug)]
enum Step {
    Set(usize, u8, u8),
    Remove(usize, u8),
    Restart(usize, u64),
    Move(usize, u8),
    Wait(u64),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        4 => (0..4_usize, 0..6_u8, 0..9_u8).prop_map(|(node, id, record)| Step::Set(node, id, record)),
        2 => (0..4_usize, 0..6_u8).prop_map(|(node, id)| Step::Remove(node, id)),
        1 => (0..4_usize, 1..3_000_u64).prop_map(|(node, start)| Step::Restart(node, start)),
        1 => (0..4_usize, 0..2_u8).prop_map(|(node, side)| Step::Move(node, side)),
        3 => (0..2_000_u64).prop_map(Step::Wait),
    ];
    proptest::collection::vec(step, 0..60)
}

proptest! {
    #[test]
    fn all_members_agree_soon_after_any_faults(steps in steps(), loses in 2..9_u64) {
        let mut world = World::new(4, loses);
        for step in steps {
            match step {
                Step::Set(node, id, record) => world.set(node, &id.to_string(), &record.to_string()),
                Step::Remove(node, id) => world.remove(node, &id.to_string()),
                Step::Restart(node, start) => world.restart(node, start),
                Step::Move(node, side) => {
                    world.sides[node] = side;
                    world.meet();
                }
                Step::Wait(ms) => world.run(ms),
            }
        }
        world.sides.fill(0);
        world.meet();
        world.run(30_000);
        world.check();
    }

    #[test]
    fn any_bytes_are_a_message_or_an_error(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
        let mut lists = ServiceLists::new("a", 1, 1);
        let _ = lists.receive(0, &bytes, false);
    }
}
