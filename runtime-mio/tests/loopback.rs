//! Real sockets on loopback.

use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::time::Duration;

use bytes::Bytes;
use rumormill::{
    Channel, Config, Delivery, Event, EventKind, MemberState, Mode, Node, NodeName, Params,
};
use rumormill_mio::{App, Ctl, HandleError, NodeKey, NodeOptions, Runtime, StartError};

/// Timeout of every condition. None comes close to it when all is well.
const TIMEOUT: Duration = Duration::from_secs(30);
const CHANNEL: Channel = Channel(1);

/// Records all events and commands.
#[derive(Default)]
struct Log {
    facts: Vec<(NodeKey, EventKind)>,
    commands: Vec<u32>,
}

impl App for Log {
    type Command = u32;

    fn on_event(&mut self, _: &mut Ctl<'_>, node: NodeKey, event: Event) {
        self.facts.push((node, event.fact));
    }

    fn on_command(&mut self, ctl: &mut Ctl<'_>, command: u32) {
        self.commands.push(command);
        if command == 0 {
            ctl.stop();
        }
    }
}

type World = Runtime<Log>;

fn world() -> World {
    Runtime::new(Log::default()).unwrap().0
}

fn fast() -> Config {
    Config {
        gossip_interval: Some(Duration::from_millis(20)),
        // The preset's two copies per node would miss one of four nodes in one run of nine.
        rumor_retransmit_mult: 16,
        rumor_mode: Mode::Classic,
        ..Config::local()
    }
}

fn options(name: &str, bind: &str, config: Config) -> NodeOptions {
    let name = NodeName::new(name).unwrap();
    NodeOptions::new(name, bind.parse().unwrap(), Params::try_from(config).unwrap())
}

/// Returns the options of a node without a key that listens on all addresses, and advertises the given one.
fn open_options(name: &str, bind: &str, advertise: &str) -> NodeOptions {
    let mut options = options(name, bind, fast());
    options.advertise = Some(advertise.parse().unwrap());
    options.insecure = true;
    options
}

fn add(world: &mut World, name: &str, bind: &str) -> NodeKey {
    world.add(options(name, bind, fast())).unwrap()
}

/// Turns the loop until the condition holds.
#[track_caller]
fn wait<A: App>(world: &mut Runtime<A>, what: &str, reached: impl Fn(&Runtime<A>) -> bool) {
    let clock = rumormill_mio::Clock::start();
    while !reached(world) {
        let waited = Duration::from_micros(clock.now().as_micros());
        assert!(waited < TIMEOUT, "timed out: {what}");
        world.turn(Some(Duration::from_millis(10))).unwrap();
    }
}

fn join(world: &mut World, node: NodeKey, seed: SocketAddr) {
    world.call(node, |node, now| node.join(now, &[seed]));
}

/// Sends a message in a turn, and records how many datagrams had left before that turn and at its end.
#[derive(Default)]
struct Sender {
    tells: Option<(NodeKey, NodeName)>,
    datagrams: usize,
    left: Vec<usize>,
}

impl App for Sender {
    type Command = ();

    fn on_event(&mut self, _: &mut Ctl<'_>, _: NodeKey, _: Event) {}

    fn on_datagram(&mut self, _: NodeKey, _: SocketAddr, _: usize, _: &rumormill::Datagram) {
        self.datagrams += 1;
    }

    fn on_turn(&mut self, ctl: &mut Ctl<'_>) {
        if let Some((key, to)) = self.tells.take() {
            self.left.push(self.datagrams);
            let sent = ctl
                .call(key, |node, now| node.send(now, &to, CHANNEL, b"word", Delivery::BestEffort));
            sent.unwrap();
        }
    }

    fn on_sent(&mut self, _: &mut Ctl<'_>) {
        if self.left.len() == 1 {
            self.left.push(self.datagrams);
        }
    }
}

#[test]
fn what_is_said_in_a_turn_has_left_when_the_turn_ends() {
    let mut world = Runtime::new(Sender::default()).unwrap().0;
    let [ada, bob] =
        ["ada", "bob"].map(|name| world.add(options(name, "127.0.0.1:0", fast())).unwrap());
    let seed = world.local_addr(bob);
    world.call(ada, |node, now| node.join(now, &[seed]));
    wait(&mut world, "they meet", |world| world.node(ada).members().count() == 2);
    world.app_mut().tells = Some((ada, NodeName::new("bob").unwrap()));
    world.turn(Some(Duration::ZERO)).unwrap();
    let left = &world.app().left;
    assert!(left[1] > left[0], "{left:?}");
}

#[test]
fn two_nodes_join_over_both_families() {
    for bind in ["127.0.0.1:0", "[::1]:0"] {
        let mut world = world();
        let (a, b) = (add(&mut world, "a", bind), add(&mut world, "b", bind));
        let seed = world.local_addr(a);
        join(&mut world, b, seed);
        wait(&mut world, "both know each other", |world| {
            world.node(a).live_members() == 2 && world.node(b).live_members() == 2
        });
        assert_eq!(world.node(b).member(b"a").unwrap().addr, seed);
    }
}

#[test]
fn a_node_without_a_key_is_refused_beyond_loopback() {
    let mut world = world();
    let error = world.add(options("open", "0.0.0.0:0", fast())).unwrap_err();
    assert!(matches!(error, StartError::Unprotected { .. }), "{error}");
}

#[test]
fn an_unspecified_v6_address_serves_both_families() {
    let mut world = world();
    let dual = world.add(open_options("dual", "[::]:0", "127.0.0.1:0")).unwrap();
    let v4 = add(&mut world, "v4", "127.0.0.1:0");
    let seed = SocketAddr::new("127.0.0.1".parse().unwrap(), world.local_addr(dual).port());
    join(&mut world, v4, seed);
    wait(&mut world, "they know each other", |world| {
        world.node(dual).live_members() == 2 && world.node(v4).live_members() == 2
    });
    wait(&mut world, "probes pass in both directions", |world| {
        let probed = |key| world.node(key).stats().probes > 1;
        probed(dual) && probed(v4)
    });
    for key in [dual, v4] {
        assert_eq!(world.node(key).stats().probes_failed, 0);
    }
}

#[test]
fn a_node_on_an_unspecified_v6_address_joins_a_v4_seed() {
    let mut world = world();
    let dual = world.add(open_options("dual", "[::]:0", "127.0.0.1:0")).unwrap();
    let v4 = add(&mut world, "v4", "127.0.0.1:0");
    let seed = world.local_addr(v4);
    join(&mut world, dual, seed);
    wait(&mut world, "they know each other", |world| {
        world.node(dual).live_members() == 2 && world.node(v4).live_members() == 2
    });
}

#[test]
fn a_node_is_known_by_the_address_that_it_advertises() {
    let mut world = world();
    let a = add(&mut world, "a", "127.0.0.1:0");
    let hidden = world.add(open_options("hidden", "0.0.0.0:0", "127.0.0.2:0")).unwrap();
    let port = world.local_addr(hidden).port();
    let seed = world.local_addr(a);
    join(&mut world, hidden, seed);
    wait(&mut world, "the seed knows it", |world| world.node(a).live_members() == 2);
    let known = world.node(a).member(b"hidden").unwrap().addr;
    assert_eq!(known, SocketAddr::from(([127, 0, 0, 2], port)));
    wait(&mut world, "it is probed there", |world| world.node(a).stats().probes > 1);
    assert_eq!(world.node(a).stats().probes_failed, 0);
}

#[test]
fn broadcasts_and_messages_arrive_over_real_sockets() {
    let mut world = world();
    let keys: Vec<_> =
        (0..4).map(|index| add(&mut world, &format!("n{index}"), "127.0.0.1:0")).collect();
    let seed = world.local_addr(keys[0]);
    for &key in &keys[1..] {
        join(&mut world, key, seed);
    }
    wait(&mut world, "all know all", |world| {
        keys.iter().all(|&key| world.node(key).live_members() == 4)
    });
    world.app_mut().facts.clear();
    world.call(keys[1], |node, now| node.broadcast(now, CHANNEL, b"news")).unwrap();
    let received = |world: &World| {
        let news = |fact: &EventKind| matches!(fact, EventKind::Rumor { payload, .. } if payload == "news");
        world.app().facts.iter().filter(|(_, fact)| news(fact)).count()
    };
    wait(&mut world, "all members have received it", |world| received(world) == 3);
    let long = Bytes::from(vec![7; 2 << 20]);
    let to = NodeName::new("n3").unwrap();
    world
        .call(keys[0], |node, now| node.send(now, &to, CHANNEL, &long, Delivery::Reliable))
        .unwrap();
    wait(&mut world, "two megabytes arrived", |world| {
        world.app().facts.iter().any(|(key, fact)| {
            *key == keys[3]
                && matches!(fact, EventKind::Message { payload, .. } if *payload == long)
        })
    });
    assert_eq!(received(&world), 3, "once each");
}

#[test]
fn a_large_state_crosses_a_stream_whose_peer_reads_slowly() {
    let mut world = world();
    let (a, b) = (add(&mut world, "a", "127.0.0.1:0"), add(&mut world, "b", "127.0.0.1:0"));
    let state = Bytes::from(vec![1; 8 << 20]);
    world.call(a, |node, _| node.set_channel_state(CHANNEL, state.clone()));
    let seed = world.local_addr(a);
    join(&mut world, b, seed);
    wait(&mut world, "eight megabytes arrived", |world| {
        world.app().facts.iter().any(|(key, fact)| {
            *key == b && matches!(fact, EventKind::PeerState { bytes, .. } if *bytes == state)
        })
    });
}

#[test]
fn a_stopped_process_is_found_dead_and_a_leaving_one_left() {
    let (mut stays, mut goes) = (world(), world());
    let quick = Config {
        probe_interval: Some(Duration::from_millis(100)),
        probe_timeout: Duration::from_millis(50),
        ..fast()
    };
    let a = stays.add(options("a", "127.0.0.1:0", quick.clone())).unwrap();
    let b = stays.add(options("b", "127.0.0.1:0", quick.clone())).unwrap();
    let c = goes.add(options("c", "127.0.0.1:0", quick)).unwrap();
    let seed = stays.local_addr(a);
    join(&mut stays, b, seed);
    goes.call(c, |node, now| node.join(now, &[seed]));
    let both = |stays: &mut World, goes: &mut World, reached: &dyn Fn(&World, &World) -> bool| {
        let clock = rumormill_mio::Clock::start();
        while !reached(stays, goes) {
            assert!(clock.now().as_micros() < 30_000_000, "waited in vain");
            stays.turn(Some(Duration::from_millis(2))).unwrap();
            goes.turn(Some(Duration::from_millis(2))).unwrap();
        }
    };
    both(&mut stays, &mut goes, &|stays, goes| {
        stays.node(a).live_members() == 3
            && stays.node(b).live_members() == 3
            && goes.node(c).live_members() == 3
    });
    stays.call(b, Node::leave);
    both(&mut stays, &mut goes, &|stays, goes| {
        let left = |node: &Node| node.member(b"b").unwrap().state == MemberState::Left;
        left(stays.node(a)) && left(goes.node(c))
    });
    drop(goes);
    wait(&mut stays, "the silent member is declared dead", |world| {
        world.node(a).member(b"c").unwrap().state == MemberState::Dead
    });
}

/// Consul's servers are members of a LAN pool and of a WAN pool: one loop with two nodes of one application, which
/// differ in parameters, members and labels.
#[test]
fn one_loop_runs_a_node_in_a_lan_and_one_in_a_wan_pool() {
    let pool = |label: &str, preset: Config| Config {
        label: label.into(),
        gossip_interval: Some(Duration::from_millis(20)),
        ..preset
    };
    let wan = Config { rumor_mode: Mode::Classic, ..Config::wan() };
    let (lan, wan) = (pool("lan", Config::memberlist()), pool("wan", wan));
    let mut server = world();
    let in_lan = server.add(options("server", "127.0.0.1:0", lan.clone())).unwrap();
    let in_wan = server.add(options("server.dc1", "127.0.0.1:0", wan.clone())).unwrap();
    let client = server.add(options("client", "127.0.0.1:0", lan)).unwrap();
    let remote = server.add(options("server.dc2", "127.0.0.1:0", wan)).unwrap();
    let (lan_seed, wan_seed) = (server.local_addr(in_lan), server.local_addr(in_wan));
    join(&mut server, client, lan_seed);
    join(&mut server, remote, wan_seed);
    wait(&mut server, "both pools are whole", |server| {
        [in_lan, in_wan, client, remote].iter().all(|&key| server.node(key).live_members() == 2)
    });
    assert!(server.node(in_lan).member(b"server.dc2").is_none(), "the pools do not mix");
    assert!(server.node(in_wan).member(b"client").is_none(), "the pools do not mix");
    server.app_mut().facts.clear();
    server.call(in_lan, |node, now| node.broadcast(now, CHANNEL, b"lan news")).unwrap();
    server.call(in_wan, |node, now| node.broadcast(now, CHANNEL, b"wan news")).unwrap();
    let received = |server: &World, key: NodeKey, news: &'static [u8]| {
        server.app().facts.iter().any(|(at, fact)| {
            *at == key && matches!(fact, EventKind::Rumor { payload, .. } if *payload == news)
        })
    };
    wait(&mut server, "each pool has its own news", |server| {
        received(server, client, b"lan news") && received(server, remote, b"wan news")
    });
    assert!(!received(&server, client, b"wan news") && !received(&server, remote, b"lan news"));
}

#[test]
fn other_threads_send_commands_through_a_bounded_queue() {
    let (mut world, handle) = Runtime::new(Log::default()).unwrap();
    let sender = handle.clone();
    let thread = std::thread::spawn(move || {
        for command in (0..10).rev() {
            sender.send(command).unwrap();
        }
    });
    world.run().unwrap();
    thread.join().unwrap();
    assert_eq!(world.app().commands, (0..10).rev().collect::<Vec<_>>());
    assert_eq!(handle.send(7), Err(HandleError::Stopped(7)), "the loop has ended");

    let (_idle, handle) = Runtime::new(Log::default()).unwrap();
    let refused = (0..2_000).find_map(|command| handle.send(command).err());
    assert_eq!(refused, Some(HandleError::Full(1_024)));
}

#[test]
fn a_used_port_is_an_error_that_leaves_nothing_bound() {
    let mut world = world();
    let (taken, addr, error) = loop {
        let taken = UdpSocket::bind("127.0.0.1:0").unwrap();
        let addr = taken.local_addr().unwrap();
        let error = world.add(options("a", &addr.to_string(), fast())).unwrap_err();
        // Another process may have the same port for TCP.
        if !matches!(error, StartError::AddressInUse { protocol: "TCP", .. }) {
            break (taken, addr, error);
        }
    };
    assert!(matches!(error, StartError::AddressInUse { protocol: "UDP", .. }));
    assert!(error.to_string().contains("bind another port"), "{error}");
    drop(taken);
    world.add(options("a", &addr.to_string(), fast())).unwrap();
}

#[test]
fn garbage_from_outside_is_ignored() {
    let mut world = world();
    let a = add(&mut world, "a", "127.0.0.1:0");
    let addr = world.local_addr(a);
    let outsider = UdpSocket::bind("127.0.0.1:0").unwrap();
    for len in 0..200 {
        let noise: Vec<u8> = (0..len).map(|byte: u8| byte.wrapping_mul(37)).collect();
        outsider.send_to(&noise, addr).unwrap();
    }
    let mut stream = TcpStream::connect(addr).unwrap();
    std::io::Write::write_all(&mut stream, b"GET / HTTP/1.1\r\n\r\n").unwrap();
    wait(&mut world, "all of it was read", |world| {
        let stats = world.node(a).stats();
        stats.packets_received == 200 && stats.streams_failed == 1
    });
    assert_eq!(world.node(a).members().count(), 1);
    let mut rest = Vec::new();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let _ = std::io::Read::read_to_end(&mut stream, &mut rest);
    assert!(rest.is_empty(), "the stream was closed without an answer");
}

#[test]
fn streams_beyond_the_limit_are_closed() {
    let mut world = world();
    let config = Config { streams_max: 16, streams_per_peer_max: 3, ..fast() };
    let a = world.add(options("a", "127.0.0.1:0", config)).unwrap();
    let addr = world.local_addr(a);
    let idle: Vec<_> = (0..5).map(|_| TcpStream::connect(addr).unwrap()).collect();
    wait(&mut world, "two were closed", |world| world.stats().streams_hung_up == 2);
    assert_eq!(world.node(a).stats().streams_refused, 2);
    drop(idle);
}

#[test]
fn matching_mode_forwards_at_once_over_real_sockets() {
    // On a slow machine, any other path can be faster than the bus, so the ring and the repair are off. The nodes must also
    // start in mode `matching`. They advertise the mode of their start, and a `classic` node gets copies from everybody.
    let bus = Config {
        rumor_mode: Mode::Matching,
        find_links: Some(false),
        floor: false,
        repair: None,
        rumor_piggyback: false,
        ..fast()
    };
    let mut world = world();
    let keys: Vec<_> = (0..5)
        .map(|index| world.add(options(&format!("n{index}"), "127.0.0.1:0", bus.clone())).unwrap())
        .collect();
    let addrs: Vec<_> = keys.iter().map(|&key| world.local_addr(key)).collect();
    for (index, &key) in keys.iter().enumerate() {
        let ends = [index.checked_sub(1), Some(index + 1)];
        let neighbors = ends.into_iter().flatten().filter_map(|end| addrs.get(end).copied());
        let params =
            Params::try_from(Config { neighbors: neighbors.collect(), ..bus.clone() }).unwrap();
        world.call(key, |node, now| node.set_params(now, params));
        join(&mut world, key, addrs[0]);
    }
    wait(&mut world, "all know all", |world| {
        keys.iter().all(|&key| world.node(key).live_members() == 5)
    });
    world.app_mut().facts.clear();
    world.call(keys[0], |node, now| node.broadcast(now, CHANNEL, b"news")).unwrap();
    wait(&mut world, "the end of the bus has it", |world| {
        world.app().facts.iter().any(|(key, fact)| {
            *key == keys[4] && matches!(fact, EventKind::Rumor { hop: Some(4), .. })
        })
    });
}

#[test]
fn set_delay_adds_latency() {
    const DELAY: Duration = Duration::from_millis(80);
    let mut world = world();
    let [a, b] = ["a", "b"].map(|name| add(&mut world, name, "127.0.0.1:0"));
    let [at_a, at_b] = [a, b].map(|node| world.local_addr(node));
    world.set_delay(a, at_b, DELAY);
    world.set_delay(b, at_a, DELAY);
    join(&mut world, b, at_a);
    wait(&mut world, "both know each other", |world| {
        [a, b].iter().all(|&node| world.node(node).live_members() == 2)
    });
    let clock = rumormill_mio::Clock::start();
    let sent = world.call(a, |node, now| node.broadcast(now, CHANNEL, b"news"));
    sent.unwrap();
    wait(&mut world, "the news arrive", |world| {
        let is_news = |(node, fact): &(NodeKey, EventKind)| {
            *node == b && matches!(fact, EventKind::Rumor { .. })
        };
        world.app().facts.iter().any(is_news)
    });
    assert!(Duration::from_micros(clock.now().as_micros()) >= DELAY);
    assert_eq!(world.stats().datagrams_dropped, 0);
}

/// Broadcasts for as long as its node is not backlogged, and is woken by nothing but the end of a backlog.
#[derive(Default)]
struct EagerWriter {
    unsent: usize,
    received: usize,
    pauses: usize,
}

impl EagerWriter {
    fn write(&mut self, ctl: &mut Ctl<'_>, key: NodeKey) {
        while self.unsent > 0 && !ctl.node(key).is_backlogged() {
            ctl.call(key, |node, now| node.broadcast(now, Channel(1), &[7; 50_000])).unwrap();
            self.unsent -= 1;
        }
    }
}

impl App for EagerWriter {
    type Command = NodeKey;

    fn on_event(&mut self, _: &mut Ctl<'_>, _: NodeKey, event: Event) {
        self.received += usize::from(matches!(event.fact, EventKind::Rumor { .. }));
    }

    fn on_command(&mut self, ctl: &mut Ctl<'_>, key: NodeKey) {
        self.write(ctl, key);
    }

    fn on_backlog_cleared(&mut self, ctl: &mut Ctl<'_>, key: NodeKey) {
        self.pauses += 1;
        self.write(ctl, key);
    }
}

#[test]
fn a_writer_that_pauses_for_backlogs_is_told_when_to_go_on_and_loses_nothing() {
    let (mut runtime, handle) = Runtime::new(EagerWriter::default()).unwrap();
    let [ada, bob] = ["ada", "bob"]
        .map(|name| runtime.add(NodeOptions::quick(name, "127.0.0.1:0").unwrap()).unwrap());
    let seed = runtime.local_addr(bob);
    runtime.call(ada, |node, now| node.join(now, &[seed]));
    let run_until = |runtime: &mut Runtime<EagerWriter>,
                     is_reached: &dyn Fn(&Runtime<_>) -> bool| {
        let clock = rumormill_mio::Clock::start();
        let deadline = clock.now() + 4 * TIMEOUT;
        while !is_reached(runtime) {
            assert!(clock.now() < deadline, "timed out");
            runtime.turn(Some(Duration::from_millis(100))).unwrap();
        }
    };
    run_until(&mut runtime, &|runtime| runtime.node(ada).live_members() == 2);
    runtime.app_mut().unsent = 500;
    handle.send(ada).unwrap();
    run_until(&mut runtime, &|runtime| runtime.app().received == 500);
    assert!(runtime.app().pauses > 0);
}

#[test]
fn join_hosts_joins_names_and_addresses_and_rejects_a_malformed_seed() {
    let mut world = world();
    let [a, b, c] = ["a", "b", "c"].map(|name| add(&mut world, name, "127.0.0.1:0"));
    for bad in ["localhost", ":7946", "localhost:70000"] {
        let error = world.join_hosts(a, [bad]).unwrap_err();
        assert!(matches!(error, StartError::BadAddress { address } if address == bad));
    }
    let name = format!("localhost:{}", world.local_addr(b).port());
    world.join_hosts(a, [name, world.local_addr(c).to_string()]).unwrap();
    wait(&mut world, "all have met", |world| world.node(a).live_members() == 3);
}

/// The seed is reached at an address that it does not advertise, as if through a load balancer.
#[test]
#[cfg(any(target_os = "linux", windows))]
fn a_hanging_lookup_delays_no_other_name_and_a_name_that_has_answered_is_not_joined_again() {
    use std::sync::atomic::{AtomicU32, Ordering};
    use std::sync::{Arc, Barrier};

    use rumormill_net::HostName;

    let mut world = world();
    let (join_retry, join_retry_max) = (Duration::from_millis(5), Duration::from_millis(10));
    let a = world.add(options("a", "127.0.0.1:0", Config { join_retry, join_retry_max, ..fast() }));
    let b = world.add(open_options("b", "0.0.0.0:0", "127.0.0.1:0"));
    let (a, b) = (a.unwrap(), b.unwrap());
    let alias = SocketAddr::from(([127, 0, 0, 2], world.local_addr(b).port()));
    let (lookups, release) = (Arc::new(AtomicU32::new(0)), Arc::new(Barrier::new(2)));
    let (counter, barrier) = (Arc::clone(&lookups), Arc::clone(&release));
    let hanging = HostName::new("hanging".to_owned(), move || {
        barrier.wait();
        Err("timed out".to_owned())
    });
    let balancer = HostName::new("balancer".to_owned(), move || {
        counter.fetch_add(1, Ordering::Relaxed);
        Ok(vec![alias].into())
    });
    world.follow_seeds(a, vec![hanging, balancer]);
    let answers = |world: &World| {
        let is_answer =
            |(_, fact): &&(NodeKey, EventKind)| matches!(fact, EventKind::SeedReached { .. });
        world.app().facts.iter().filter(is_answer).count()
    };
    wait(&mut world, "the seed answers", |world| answers(world) > 0);
    let goal = lookups.load(Ordering::Relaxed) + 10;
    wait(&mut world, "the lookups go on", |_| lookups.load(Ordering::Relaxed) >= goal);
    assert_eq!(answers(&world), 1);
    release.wait();
}
