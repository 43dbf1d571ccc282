//! Where a firewall drops UDP, datagrams take tunnels. Where UDP works, however badly, they do not.

use std::net::SocketAddr;
use std::time::Duration;

use rumormill::wire::message::{Ping, Source};
use rumormill::wire::stream::put_user_message;
use rumormill::{Config, Node, Reach, SeqNo};
use rumormill_sim::{Firewall, Ratio, Spawn};

use super::{Cluster, Journal, Losses, MINUTE, MS, SECOND, id, seeds};

#[test]
fn one_member_needs_no_udp_in_either_direction() {
    for firewall in [Firewall::Both, Firewall::Inbound, Firewall::Outbound] {
        check_service(8, |cluster| cluster.world.set_firewall(id(1), firewall));
    }
}

#[test]
fn no_member_needs_udp() {
    for members in [2, 16] {
        check_service(members, |cluster| cluster.block_all(Firewall::Both));
    }
}

/// The member's round trips take 300 ms, so the fallback probe over TCP ends too late.
#[test]
fn a_distant_member_needs_no_udp() {
    check_service(8, |cluster| {
        cluster.world.set_lag(id(1), 150 * MS);
        cluster.world.set_firewall(id(1), Firewall::Both);
    });
}

/// Each member has more peers than it may keep tunnels open, and sees all of them call from one IP address.
#[test]
fn members_behind_sidecars_share_the_streams_of_one_address() {
    for seed in seeds(3) {
        let mut cluster = Cluster::empty(seed);
        let config = Config { streams_max: 32, streams_per_peer_max: 16, ..Config::default() };
        for member in 0..24 {
            let addr = SocketAddr::from(([127, 0, 0, 6], 7_000 + member as u16));
            let spawn =
                Spawn { addr, ..Spawn::numbered(member, config.clone().try_into().unwrap()) };
            cluster.world.spawn(spawn, Journal::default());
            cluster.world.set_firewall(id(member), Firewall::Both);
            cluster.join(member, 0);
            cluster.wait(200 * MS);
        }
        cluster.wait(40 * SECOND);
        cluster.assert_service(seed);
        assert!(cluster.node(0).stats().tunnels_evicted > 0);
    }
}

#[test]
fn each_direction_returns_to_udp_on_its_own() {
    let mut cluster = Cluster::settled(1, 2);
    let mut reach_after = |firewall| {
        cluster.world.set_firewall(id(1), firewall);
        cluster.write_in_turn(50);
        [cluster.reach(0, 1), cluster.reach(1, 0)]
    };
    assert_eq!(reach_after(Firewall::Both), [Reach::Tunneled; 2]);
    assert_eq!(reach_after(Firewall::Inbound), [Reach::Tunneled, Reach::Both]);
    assert_eq!(reach_after(Firewall::Outbound), [Reach::Both, Reach::Tunneled]);
    assert_eq!(reach_after(Firewall::Open), [Reach::Both; 2]);
    let tunneled = cluster.count_tunneled();
    cluster.write_in_turn(150);
    assert_eq!(cluster.count_tunneled(), tunneled);
    assert!(
        cluster
            .world
            .run_until(SECOND, |world| { world.node(id(0)).unwrap().gauges().streams_open() == 0 })
    );
    assert_eq!(cluster.losses(&[0, 1], 0), Losses::default());
}

#[test]
fn a_crash_and_a_leave_are_told_apart_without_udp() {
    for seed in seeds(5) {
        let mut cluster = Cluster::settled(seed, 6);
        cluster.block_all(Firewall::Both);
        cluster.write_in_turn(100);
        cluster.world.call(id(4), |ctl, _| ctl.call(Node::leave));
        assert!(cluster.world.run_until(10 * SECOND, |world| world.app(id(4)).unwrap().has_left));
        cluster.world.crash(id(4));
        cluster.world.crash(id(5));
        cluster.wait(20 * SECOND);
        let deaths = [0, 1, 2, 3].map(|member| cluster.journal(member).deaths);
        assert_eq!(deaths, [1; 4], "seed {seed}");
    }
}

#[test]
fn a_member_that_has_crashed_behind_a_tunnel_is_not_said_to_be_reached_by_udp() {
    let mut cluster = Cluster::settled(1, 2);
    cluster.block_all(Firewall::Both);
    cluster.write_in_turn(50);
    let name = cluster.world.name(id(1)).clone();
    cluster.world.crash(id(1));
    while cluster.journal(0).deaths == 0 {
        assert_eq!(cluster.node(0).member(name.as_bytes()).unwrap().reach, Reach::Tunneled);
        cluster.write(0, 1);
    }
}

/// A firewall restarts, and silently drops the packets of all open connections.
#[test]
fn a_stalled_tunnel_is_replaced() {
    let mut cluster = Cluster::settled(1, 2);
    cluster.block_all(Firewall::Both);
    cluster.write_in_turn(150);
    cluster.world.network_mut().streams.black_holes = Ratio::ONE;
    cluster.write_in_turn(2);
    cluster.world.network_mut().streams.black_holes = Ratio::ZERO;
    cluster.assert_service(1);
}

/// A member whose limits leave no stream for tunnels answers a hello as a ping, like one of release 0.2.0.
#[test]
fn a_member_without_tunnels_is_reported_and_rarely_dialled() {
    let mut cluster = Cluster::settled(1, 2);
    let params = Config { streams_per_peer_max: 1, ..Config::default() }.try_into().unwrap();
    cluster.world.call(id(1), |ctl, _| ctl.call(|node, now| node.set_params(now, params)));
    cluster.block_all(Firewall::Both);
    let before = cluster.world.stats().streams;
    cluster.wait(MINUTE);
    assert_eq!([cluster.reach(0, 1), cluster.reach(1, 0)], [Reach::StreamsOnly; 2]);
    let fallbacks = [0, 1].map(|member| cluster.node(member).stats().probes_by_stream_only);
    let others = cluster.world.stats().streams - before - fallbacks[0] - fallbacks[1];
    // At most six hellos and four exchanges of state are due, and each member may have a probe under way.
    assert!(others <= 12, "{others} streams beside {fallbacks:?} for probes");
    assert_eq!(cluster.count_tunneled(), 0);
}

#[test]
fn a_lossy_member_is_excluded_and_not_hidden_by_tunnels() {
    for seed in seeds(5) {
        let mut cluster = Cluster::settled(seed, 8);
        cluster.world.set_loss(id(7), Ratio::percent(50));
        cluster.write_in_turn(900);
        let name = cluster.world.name(id(7)).as_bytes();
        assert!((0..7).all(|it| cluster.node(it).exclusion(name).is_some()), "seed {seed}");
        // Thirty tests in a row are lost now and then, so one run in some dozens has a short detour.
        let tunneled = cluster.count_tunneled();
        assert!(tunneled * 100 < cluster.world.stats().datagrams, "seed {seed}: {tunneled}");
    }
}

#[test]
fn a_forged_hello_diverts_no_datagram() {
    let mut cluster = Cluster::settled(1, 2);
    let SocketAddr::V4(victim) = cluster.world.addr(id(1)) else { unreachable!() };
    let addr = [&b"RM\x1d\x04\0\0"[..], &victim.ip().octets()].concat();
    let source = Source { addr: addr[..].into(), port: victim.port(), ..Source::default() };
    let (mut hello, mut frame) = (Vec::new(), Vec::new());
    Ping { seq: SeqNo(0), source, ..Ping::default() }.encode(&mut hello).unwrap();
    // The frame holds one datagram of a single byte.
    put_user_message(&mut frame, &[0, 1, 0]).unwrap();
    let stream = cluster.world.forge_call("10.9.9.9:50000".parse().unwrap(), id(0)).unwrap();
    cluster.world.forge_bytes(id(0), stream, &hello);
    for _ in 0..10 {
        cluster.write_in_turn(5);
        let framed = [&(frame.len() as u32).to_be_bytes()[..], &frame].concat();
        cluster.world.forge_bytes(id(0), stream, &framed);
    }
    cluster.wait(SECOND);
    assert_eq!(cluster.node(0).stats().tunnel_packets_received, 10);
    assert_eq!(cluster.count_tunneled(), 0);
}

/// Checks the service of a cluster whose firewall is there from the start, and of one whose firewall comes while members write.
#[track_caller]
fn check_service(members: usize, block: impl Fn(&mut Cluster)) {
    for seed in seeds(4) {
        let mut cluster = Cluster::empty(seed);
        cluster.grow(members, 0);
        block(&mut cluster);
        cluster.wait(40 * SECOND);
        cluster.assert_service(seed);

        let mut cluster = Cluster::settled(seed, members);
        block(&mut cluster);
        cluster.assert_service(seed);
    }
}

impl Cluster {
    fn node(&self, member: usize) -> &Node {
        self.world.node(id(member)).unwrap()
    }

    fn reach(&self, from: usize, to: usize) -> Reach {
        self.node(from).member(self.world.name(id(to)).as_bytes()).unwrap().reach
    }

    /// Returns the number of datagrams that have taken a tunnel instead of UDP.
    fn count_tunneled(&self) -> u64 {
        self.running().into_iter().map(|it| self.node(it).stats().tunnel_packets_sent).sum()
    }

    fn block_all(&mut self, firewall: Firewall) {
        self.world.ids().for_each(|member| self.world.set_firewall(member, firewall));
    }

    fn write_in_turn(&mut self, count: usize) {
        (0..count).for_each(|turn| self.write(turn % self.world.size(), 1));
    }

    /// Lets all members write for 10 s. Asserts that every broadcast arrives soon, and that nobody is declared dead.
    #[track_caller]
    fn assert_service(&mut self, seed: u64) {
        const SLOWEST: Duration = Duration::from_secs(8);
        self.write_in_turn(100);
        self.wait(SLOWEST);
        assert_eq!(self.losses(&self.running(), 0), Losses::default(), "seed {seed}");
        for member in self.running() {
            let Journal { arrivals, deaths, .. } = self.journal(member);
            let delays = arrivals.iter().map(|(&it, at)| at.saturating_since(self.sent[it].1));
            let slowest = delays.max().unwrap();
            assert!(
                slowest <= SLOWEST && *deaths == 0,
                "seed {seed}: {slowest:?}, {deaths} deaths"
            );
        }
        assert!(self.count_tunneled() > 0);
    }
}
