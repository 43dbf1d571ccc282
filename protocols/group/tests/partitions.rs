//! A total order among whole nodes with default settings, across partitions and restarts.

use std::net::SocketAddr;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use rumormill::{Channel, Event as NodeEvent, Instant, Node, Params};
use rumormill_group::MachineDriver;
use rumormill_group::multicast::total::Way;
use rumormill_group::multicast::{Event, FoundingWait, Multicast, Order, Refused, Settings};
use rumormill_sim::{App, Chance, Ctl, Latency, Link, Network, Part, ProcessId, Spawn, World};

use crate::seeds;

const MILLISECOND: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);

/// One boot of a member, with everything that its group has told it.
#[derive(Default)]
struct Member {
    group: Option<MachineDriver<Multicast>>,
    /// The delivered messages, with the word `snapshot` for each snapshot.
    log: Vec<String>,
    waits: Vec<FoundingWait>,
    /// The time of the last turn, and the number of earlier turns at that time.
    turns: (Instant, u32),
}

impl App for Member {
    fn on_event(&mut self, ctl: &mut Ctl<'_>, event: NodeEvent) {
        if let Some(group) = &mut self.group {
            group.on_event(ctl.now(), &event);
        }
    }

    fn on_turn(&mut self, ctl: &mut Ctl<'_>) {
        let Some(group) = &mut self.group else { return };
        let now = ctl.now();
        self.turns = (now, if self.turns.0 == now { self.turns.1 + 1 } else { 0 });
        assert!(self.turns.1 < 1_000, "the group spins at {now:?}");
        while let Some(event) = ctl.call(|node, now| group.poll(node, now)) {
            match event {
                Event::Message { message, .. } => {
                    self.log.push(String::from_utf8_lossy(&message).into());
                }
                Event::StateWanted(ticket) => {
                    group.machine.give_state(now, &ticket, Bytes::new()).unwrap();
                }
                Event::State { .. } => self.log.push("snapshot".into()),
                Event::Serves(_) | Event::OtherOrder(_) => {}
            }
        }
        self.waits.extend(group.machine.take_founding_wait());
    }

    fn wake_at(&self) -> Option<Instant> {
        self.group.as_ref()?.wake_at()
    }
}

struct Cluster {
    world: World<Member>,
    rng: Chance,
    way: Way,
    expect: usize,
}

fn id(member: usize) -> ProcessId {
    ProcessId::new(member)
}

fn addr(member: usize) -> SocketAddr {
    Spawn::numbered(member, Params::lan()).addr
}

impl Cluster {
    /// Creates a cluster without members. The seed also chooses the way of ordering.
    fn empty(seed: u64, expect: usize) -> Self {
        println!("GROUP_SEED={seed}");
        let latency = Latency::Uniform(MILLISECOND);
        let network = Network { latency, jitter: MILLISECOND / 10, ..Network::default() };
        let way = if seed.is_multiple_of(2) { Way::Sequencer } else { Way::Stamps };
        let rng = Chance::child(seed, Part::Workload);
        Self { world: World::new(seed, network), rng, way, expect }
    }

    /// Starts members that found an order, and deliver the message `first`.
    fn with_order(seed: u64, count: usize) -> Self {
        let mut cluster = Self::empty(seed, count);
        cluster.start(0..count, 0..1);
        cluster.wait(10 * SECOND);
        cluster.join_group(0..count);
        cluster.wait(10 * SECOND);
        cluster.say(0, "first").unwrap();
        cluster.wait(SECOND);
        assert_eq!(cluster.logs(0..count), vec!["first"; count]);
        cluster
    }

    fn start(&mut self, members: Range<usize>, seeds: Range<usize>) {
        for member in members.clone() {
            self.world.spawn(Spawn::numbered(member, Params::lan()), Member::default());
        }
        self.join(members, seeds);
    }

    fn join(&mut self, members: Range<usize>, seeds: Range<usize>) {
        let seeds = Vec::from_iter(seeds.map(addr));
        members.for_each(|member| self.call(member, |node, now| node.join(now, &seeds)));
    }

    fn call<R>(&mut self, member: usize, call: impl FnOnce(&mut Node, Instant) -> R) -> R {
        self.world.call(id(member), |ctl, _| ctl.call(call))
    }

    fn join_group(&mut self, members: Range<usize>) {
        for member in members {
            let (order, seed) = (Order::Total(self.way), self.rng.node_seed());
            let settings = Settings { order, expect: self.expect, seed };
            self.world.call(id(member), |ctl, member| {
                let now = ctl.now();
                let make = |own| Multicast::new(now, own, &settings);
                let all = Box::new(|_: &rumormill::Member<'_>| true);
                member.group = Some(MachineDriver::new(ctl.node(), Channel(100), "log", all, make));
            });
        }
    }

    /// Kills members, and starts them again at once, with `seed` as their seed.
    fn restart(&mut self, members: Range<usize>, seed: usize) {
        for member in members.clone() {
            self.world.crash(id(member));
            self.world.restart(id(member), Params::lan(), Member::default());
        }
        self.join(members.clone(), seed..seed + 1);
        self.join_group(members);
    }

    fn cut_off(&mut self, members: Range<usize>) {
        self.world.set_partition(&Vec::from_iter(members.map(id)));
    }

    fn wait(&mut self, time: Duration) {
        self.world.run_for(time);
    }

    fn say(&mut self, member: usize, text: &'static str) -> Result<(), Refused> {
        self.world.call(id(member), |ctl, member| {
            member.group.as_mut().unwrap().machine.multicast(ctl.now(), text.into())
        })
    }

    fn member(&self, member: usize) -> &Member {
        self.world.app(id(member)).unwrap()
    }

    fn logs(&self, members: Range<usize>) -> Vec<String> {
        members.map(|member| self.member(member).log.join(" ")).collect()
    }

    /// Lets both sides of the partition between the members 0 to 2 and 3 to 5 speak, and checks that they end in one order.
    fn assert_one_order_after_healing(&mut self) {
        self.wait(MINUTE);
        self.say(0, "old").unwrap();
        self.say(3, "new").unwrap();
        self.wait(10 * SECOND);
        assert_eq!(self.logs(3..6), [""; 3], "the new members have an order of their own");
        self.world.open_links();
        self.wait(90 * SECOND);
        self.say(0, "last").unwrap();
        self.wait(20 * SECOND);
        // A sender keeps nothing for a member that it has never listed, which may then get a snapshot.
        for log in self.logs(0..3) {
            assert!(log == "first old new last" || log == "first old snapshot last", "{log}");
        }
        // A new member gets a snapshot, which may include its own message.
        for log in self.logs(3..6) {
            assert!(log.ends_with("new last") || log.ends_with("snapshot last"), "{log}");
        }
    }
}

#[test]
fn new_members_whose_seeds_do_not_answer_found_no_order() {
    for seed in seeds(6) {
        let mut cluster = Cluster::with_order(seed, 3);
        cluster.start(3..6, 0..0);
        cluster.cut_off(3..6);
        cluster.join(3..6, 0..6);
        cluster.join_group(3..6);
        cluster.assert_one_order_after_healing();
        let wait = FoundingWait { seeds: (0..3).map(addr).collect(), dead: [].into() };
        assert_eq!(cluster.member(3).waits, [wait]);
    }
}

#[test]
fn new_members_that_have_lost_the_old_ones_found_no_order() {
    for seed in seeds(6) {
        let mut cluster = Cluster::with_order(seed, 3);
        cluster.start(3..6, 0..1);
        cluster.wait(5 * SECOND);
        cluster.cut_off(3..6);
        cluster.join_group(3..6);
        cluster.assert_one_order_after_healing();
        assert_eq!(cluster.logs(0..3), ["first old new last"; 3]);
        let dead = (0..3).map(|member| cluster.world.name(id(member)).clone()).collect();
        let wait = FoundingWait { seeds: [].into(), dead };
        assert!(cluster.member(3).waits.contains(&wait), "{:?}", cluster.member(3).waits);
    }
}

/// By the time that the last member starts, the others dial it only twice a minute. They must not wait for that.
#[test]
fn a_first_start_founds_an_order_as_soon_as_the_last_seed_has_joined() {
    for seed in seeds(6) {
        let mut cluster = Cluster::empty(seed, 3);
        for member in 0..3 {
            cluster.wait(MINUTE);
            cluster.start(member..member + 1, 0..3);
            cluster.join_group(member..member + 1);
            cluster.say(member, "hello").unwrap();
        }
        cluster.wait(4 * SECOND);
        assert_eq!(cluster.logs(0..3), ["hello hello hello"; 3]);
        assert!((0..3).all(|member| cluster.member(member).waits.is_empty()));
    }
}

#[test]
fn a_stale_seed_and_a_dead_member_block_a_first_start_until_both_are_forgotten() {
    for seed in seeds(6) {
        let mut cluster = Cluster::empty(seed, 3);
        cluster.start(0..4, 0..5);
        cluster.wait(5 * SECOND);
        let dead = cluster.world.name(id(3)).clone();
        cluster.world.crash(id(3));
        cluster.wait(MINUTE);
        cluster.join_group(0..3);
        cluster.say(0, "hello").unwrap();
        cluster.wait(MINUTE);
        let [wait] = &cluster.member(0).waits[..] else { panic!("one report is due") };
        let causes =
            format!("; the seed {} has never answered; the member {dead} is dead", addr(4));
        assert!(wait.to_string().ends_with(&causes), "{wait}");
        (0..3).for_each(|member| cluster.call(member, |node, _| node.forget_seeds(&[addr(4)])));
        cluster.wait(10 * SECOND);
        assert_eq!(cluster.logs(0..3), [""; 3]);
        assert!((0..3).all(|member| cluster.call(member, |node, now| node.forget(now, &dead))));
        cluster.wait(4 * SECOND);
        assert_eq!(cluster.logs(0..3), ["hello"; 3]);
    }
}

/// All members have been given a name that has an IPv6 address too.
#[test]
fn a_seed_of_another_address_family_blocks_no_first_start() {
    for seed in seeds(2) {
        let mut cluster = Cluster::empty(seed, 3);
        cluster.start(0..3, 0..1);
        for member in 0..3 {
            cluster.call(member, |node, now| node.join(now, &["[fd00::1]:7946".parse().unwrap()]));
        }
        cluster.join_group(0..3);
        cluster.say(0, "hello").unwrap();
        cluster.wait(10 * SECOND);
        assert_eq!(cluster.logs(0..3), ["hello"; 3]);
    }
}

#[test]
fn a_member_whose_only_seed_has_another_address_family_founds_no_order() {
    for seed in seeds(2) {
        let mut cluster = Cluster::empty(seed, 2);
        cluster.start(0..1, 0..0);
        cluster.call(0, |node, now| node.join(now, &["[fd00::1]:7946".parse().unwrap()]));
        cluster.start(1..2, 0..1);
        cluster.join_group(0..2);
        cluster.say(0, "hello").unwrap();
        cluster.wait(MINUTE);
        assert_eq!(cluster.logs(0..2), [""; 2]);
    }
}

#[test]
fn a_stale_seed_keeps_no_member_from_an_existing_order() {
    for seed in seeds(6) {
        let mut cluster = Cluster::with_order(seed, 3);
        cluster.start(3..4, 0..9);
        cluster.join_group(3..4);
        cluster.wait(10 * SECOND);
        cluster.say(3, "new").unwrap();
        cluster.wait(SECOND);
        assert_eq!(cluster.logs(2..4), ["first new", "snapshot new"]);
        assert_eq!(cluster.member(3).waits, []);
    }
}

/// The returning member and the leader may find each other first. The message then has its position before the third member lists its
/// sender again, and before the sender lists that member.
#[test]
fn every_member_delivers_a_message_from_behind_a_long_partition() {
    for seed in seeds(24) {
        let mut cluster = Cluster::with_order(seed, 3);
        cluster.cut_off(0..1);
        cluster.wait(5 * MINUTE);
        cluster.say(0, "second").unwrap();
        cluster.world.open_links();
        cluster.wait(90 * SECOND);
        cluster.say(1, "third").unwrap();
        cluster.wait(10 * SECOND);
        assert_eq!(cluster.logs(0..3), ["first second third"; 3]);
    }
}

#[test]
fn all_members_refuse_messages_after_a_majority_has_restarted() {
    for seed in seeds(18) {
        let count = [3, 3, 5, 5, 2, 2][seed as usize % 6];
        let mut cluster = Cluster::with_order(seed, count);
        cluster.restart(count / 2..count, 0);
        for pause in [10 * SECOND, MINUTE] {
            cluster.wait(pause);
            for member in 0..count {
                assert_eq!(cluster.say(member, "lost"), Err(Refused::MajorityLost), "{member}");
            }
        }
        cluster.restart(0..count, 0);
        cluster.say(1, "anew").unwrap();
        cluster.wait(10 * SECOND);
        assert_eq!(cluster.logs(0..count), vec!["anew"; count]);
    }
}

/// The member returns with a list of voters of which three have restarted, but the order has given their seats to the new boots.
/// The group is idle meanwhile, so each new boot must ask for its snapshot without a message to wake it.
#[test]
fn a_member_that_has_missed_a_rolling_restart_refuses_no_message() {
    for seed in seeds(21) {
        let mut cluster = Cluster::with_order(seed, 5);
        cluster.cut_off(0..1);
        for member in 1..4 {
            cluster.wait(15 * SECOND);
            cluster.restart(member..member + 1, 4);
        }
        cluster.wait(15 * SECOND);
        cluster.world.open_links();
        let mut count = 0;
        while cluster.member(4).log.len() == 1 {
            assert!(count < 6_000, "the member has not returned");
            cluster.say(0, "back").unwrap();
            cluster.wait(10 * MILLISECOND);
            count += 1;
        }
    }
}

/// Member 4 has missed a rolling restart, and polls the newcomer 5. Neither of the two hears from the leader.
#[test]
fn a_newcomer_refuses_no_message_on_the_suspicion_of_a_returning_member() {
    for seed in seeds(6) {
        let mut cluster = Cluster::with_order(seed, 5);
        cluster.cut_off(4..5);
        for member in 1..4 {
            cluster.wait(15 * SECOND);
            cluster.restart(member..member + 1, 0);
        }
        cluster.wait(15 * SECOND);
        cluster.start(5..6, 0..0);
        cluster.cut_off(5..6);
        cluster.world.set_link(id(4), id(5), Link::Open);
        cluster.world.set_link(id(5), id(4), Link::Open);
        cluster.world.set_link(id(0), id(4), Link::Cut);
        cluster.join(4..5, 1..6);
        cluster.join_group(5..6);
        for _ in 0..30 {
            cluster.wait(100 * MILLISECOND);
            cluster.say(5, "new").unwrap();
        }
    }
}
