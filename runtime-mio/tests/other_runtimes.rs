//! Members on this runtime together with one on plain `std` sockets.

use std::time::Duration;

use rumormill::{Channel, Config, Event, EventKind, MemberState, Node, NodeName, Params};
use rumormill_mio::{App, Clock, Ctl, NodeKey, NodeOptions, Runtime};

#[path = "../../core/examples/std_udp.rs"]
#[allow(dead_code, reason = "the example's main is not used here")]
mod std_udp;

/// Timeout of every condition. None comes close to it when all is well.
const TIMEOUT: Duration = Duration::from_secs(30);
const CHANNEL: Channel = Channel(1);

/// Records all events.
#[derive(Default)]
struct Log(Vec<EventKind>);

impl App for Log {
    type Command = ();

    fn on_event(&mut self, _: &mut Ctl<'_>, _: NodeKey, event: Event) {
        self.0.push(event.fact);
    }

    fn on_command(&mut self, _: &mut Ctl<'_>, (): ()) {}
}

/// One member on mio and one on `std` sockets, driven in turns.
struct Pair {
    ours: Runtime<Log>,
    key: NodeKey,
    theirs: std_udp::Member,
    std_events: Vec<EventKind>,
}

impl Pair {
    fn new() -> Self {
        let mut ours = Runtime::new(Log::default()).unwrap().0;
        let params = Params::try_from(Config::memberlist()).unwrap();
        let bind = "127.0.0.1:0".parse().unwrap();
        let key = ours.add(NodeOptions::new(NodeName::new("mio").unwrap(), bind, params)).unwrap();
        // The free port that the system chose for TCP may be taken for UDP.
        let theirs = (0..16).find_map(|_| std_udp::Member::bind("std", "127.0.0.1:0").ok());
        Self { ours, key, theirs: theirs.expect("some port is free"), std_events: Vec::new() }
    }

    /// Runs both members until the condition holds.
    #[track_caller]
    fn wait(&mut self, what: &str, reached: impl Fn(&mut Self) -> bool) {
        let clock = Clock::start();
        while !reached(self) {
            let waited = Duration::from_micros(clock.now().as_micros());
            assert!(waited < TIMEOUT, "timed out: {what}");
            self.ours.turn(Some(Duration::from_millis(1))).unwrap();
            self.std_events.extend(self.theirs.turn());
        }
    }

    /// The state of each member in the view of the other.
    fn states(&mut self) -> [Option<MemberState>; 2] {
        let state = |node: &Node, name: &[u8]| node.member(name).map(|member| member.state);
        let (ours, theirs) = (self.ours.node(self.key), &mut self.theirs);
        [state(ours, b"std"), theirs.call(|node, _| state(node, b"mio"))]
    }
}

fn has_received(facts: &[EventKind], news: &'static [u8]) -> bool {
    facts.iter().any(|fact| matches!(fact, EventKind::Rumor { payload, .. } if *payload == news))
}

#[test]
fn a_member_on_std_sockets_joins_broadcasts_and_leaves() {
    const ALIVE: Option<MemberState> = Some(MemberState::Alive);
    let mut pair = Pair::new();
    let seed = pair.ours.local_addr(pair.key);
    pair.theirs.call(|node, now| node.join(now, &[seed]));
    pair.wait("each sees the other", |pair| pair.states() == [ALIVE, ALIVE]);

    pair.ours.call(pair.key, |node, now| node.broadcast(now, CHANNEL, b"from mio")).unwrap();
    pair.theirs.call(|node, now| node.broadcast(now, CHANNEL, b"from std")).unwrap();
    pair.wait("each has received the other's broadcast", |pair| {
        has_received(&pair.std_events, b"from mio") && has_received(&pair.ours.app().0, b"from std")
    });

    pair.wait("each has probed the other", |pair| {
        let probes = pair.theirs.call(|node, _| node.stats().probes);
        probes > 1 && pair.ours.node(pair.key).stats().probes > 1
    });
    assert_eq!(pair.theirs.call(|node, _| node.stats().probes_failed), 0);
    assert_eq!(pair.ours.node(pair.key).stats().probes_failed, 0);

    pair.theirs.call(Node::leave);
    pair.wait("its departure is complete and known", |pair| {
        pair.states()[0] == Some(MemberState::Left)
            && pair.std_events.iter().any(|fact| matches!(fact, EventKind::LeaveDone))
    });
}

#[test]
fn a_member_on_std_sockets_can_be_a_seed() {
    let mut pair = Pair::new();
    let seed = pair.theirs.call(|node, _| node.local().addr);
    pair.ours.call(pair.key, |node, now| node.join(now, &[seed]));
    pair.wait("the seed answered", |pair| {
        let reached = |fact: &EventKind| matches!(fact, EventKind::SeedReached { .. });
        pair.ours.app().0.iter().any(reached)
    });
    pair.wait("each sees the other", |pair| pair.states().iter().all(Option::is_some));
}

#[test]
#[cfg(target_os = "linux")]
fn a_member_on_std_sockets_does_not_wait_for_a_silent_seed() {
    // Linux ignores attempts to connect while a listener's queue is full, like a machine that is switched off.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    socket2::SockRef::from(&silent).listen(0).unwrap();
    let silent_addr = silent.local_addr().unwrap();
    let _queued = std::net::TcpStream::connect_timeout(&silent_addr, Duration::from_secs(1));

    let mut pair = Pair::new();
    let seeds = [silent_addr, pair.ours.local_addr(pair.key)];
    pair.theirs.call(|node, now| node.join(now, &seeds));
    pair.wait("each sees the other", |pair| pair.states().iter().all(Option::is_some));
    let has_waited = pair.std_events.iter().any(|it| matches!(it, EventKind::SeedFailed { .. }));
    assert!(!has_waited, "the member joined only after it had given up on the silent seed");
}
