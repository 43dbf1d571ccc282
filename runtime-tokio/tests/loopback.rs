//! Members on tokio beside each other, on this host.

#![allow(clippy::unwrap_used, reason = "this is test code")]

#[path = "loopback/addresses.rs"]
mod addresses;
#[path = "loopback/backpressure.rs"]
mod backpressure;
#[path = "loopback/direct.rs"]
mod direct;
#[path = "loopback/groups.rs"]
mod groups;
#[path = "loopback/keys.rs"]
mod keys;
#[path = "loopback/maps.rs"]
mod maps;
#[path = "loopback/mistakes.rs"]
mod mistakes;
#[path = "loopback/requests.rs"]
mod requests;
#[path = "loopback/serialization.rs"]
mod serialization;
#[path = "loopback/simulated/mod.rs"]
mod simulated;

use std::net::SocketAddr;
use std::time::Duration;

use rumormill::{
    BroadcastError, Channel, Config, Delivery, EventKind, Key, Keyring, MetaError, Mode, NodeName,
    Params, Tags,
};
use rumormill_group::multicast::{Order, total::Way};
use rumormill_tokio::{
    Cluster, ElectionMethod, Events, GroupEvent, JoinError, NodeOptions, Watch, blocking,
    rumormill_group,
};
use tokio::time::{sleep, timeout};

/// Timeout of every condition. None comes close to it when all is well.
const TIMEOUT: Duration = Duration::from_secs(30);
const CHANNEL: Channel = Channel(1);

async fn start(name: &str, config: Config) -> Cluster {
    let bind = "127.0.0.1:0".parse().unwrap();
    let params = Params::try_from(config).unwrap();
    Cluster::start(NodeOptions::new(NodeName::new(name).unwrap(), bind, params)).await.unwrap()
}

/// Starts members that join through the first one.
async fn joined(names: &[&str], config: &Config) -> Vec<Cluster> {
    let mut clusters: Vec<Cluster> = Vec::new();
    for name in names {
        let cluster = start(name, config.clone()).await;
        if let Some(seed) = clusters.first() {
            cluster.join(&[seed.local_addr()]).await.unwrap();
        }
        clusters.push(cluster);
    }
    for cluster in &clusters {
        until(cluster, "all see each other", |seen| seen.members().len() == names.len()).await;
    }
    clusters
}

async fn until(cluster: &Cluster, what: &str, reached: impl Fn(&Cluster) -> bool) {
    let waiting = async {
        while !reached(cluster) {
            sleep(Duration::from_millis(1)).await;
        }
    };
    timeout(TIMEOUT, waiting).await.unwrap_or_else(|_| panic!("timed out: {what}"));
}

async fn hears(events: &mut Events, wanted: impl Fn(&EventKind) -> bool) -> EventKind {
    let waiting = async {
        loop {
            let fact = events.next().await.expect("the member lives").fact;
            if wanted(&fact) {
                return fact;
            }
        }
    };
    timeout(TIMEOUT, waiting).await.expect("timed out waiting for a fact")
}

fn is_rumor(fact: &EventKind, words: &[u8]) -> bool {
    matches!(fact, EventKind::Rumor { payload, .. } if payload == words)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_join_set_tags_broadcast_and_leave() {
    let clusters = joined(&["ada", "bob", "eve"], &Config::memberlist()).await;
    let [ada, bob, eve] = &clusters[..] else { unreachable!() };
    bob.set_tags([("role", "web"), ("port", "8080")]).unwrap();
    let is_web = |seen: &Cluster| seen.members().iter().any(|one| one.tag("role") == Some("web"));
    until(ada, "the tags are known", is_web).await;
    until(eve, "the tags are known", is_web).await;
    assert_eq!(
        bob.set_tags([("k", "v".repeat(600))]).unwrap_err(),
        MetaError::TooLong { len: 607, max: 512 }
    );

    let (mut at_ada, mut at_eve) = (ada.events(), eve.events());
    bob.broadcast(CHANNEL, b"hello").await.unwrap();
    hears(&mut at_ada, |fact| is_rumor(fact, b"hello")).await;
    hears(&mut at_eve, |fact| is_rumor(fact, b"hello")).await;

    let mut at_bob = bob.events();
    timeout(TIMEOUT, bob.leave()).await.expect("it leaves");
    let mut last = None;
    while let Some(event) = at_bob.next().await {
        last = Some(event.fact);
    }
    assert!(matches!(last, Some(EventKind::LeaveDone)), "{last:?}");
    hears(
        &mut at_ada,
        |fact| matches!(fact, EventKind::Left { name, .. } if name.as_bytes() == b"bob"),
    )
    .await;
    assert_eq!(ada.members().len(), 2);
    assert_eq!(bob.broadcast(CHANNEL, b"x").await, Err(BroadcastError::Left));
    assert_eq!(bob.join(&[ada.local_addr()]).await, Err(JoinError::Left));
    timeout(TIMEOUT, bob.leave()).await.expect("it has left");

    let params = Params::try_from(Config::memberlist()).unwrap();
    let again = NodeOptions::new(NodeName::new("bob").unwrap(), bob.local_addr(), params);
    let bob = Cluster::start(again).await.expect("the port is free");
    bob.join(&[ada.local_addr()]).await.unwrap();
    until(ada, "it is back", |seen| seen.members().len() == 3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn join_fails_when_the_name_is_taken() {
    let (ada, other) =
        (start("ada", Config::memberlist()).await, start("ada", Config::memberlist()).await);
    let by = ada.local_addr();
    let joined = timeout(TIMEOUT, other.join(&[by])).await.expect("the seed answers");
    let name = NodeName::new("ada").unwrap();
    assert_eq!(joined, Err(JoinError::NameTaken { name, by }));
    assert_eq!(ada.members().len(), 1);
}

#[tokio::test]
#[should_panic(expected = "use the Node that the closure receives")]
async fn using_the_cluster_within_a_call_of_its_node_panics() {
    let (ada, bob) =
        (start("ada", Config::memberlist()).await, start("bob", Config::memberlist()).await);
    assert_eq!(bob.call(|_, _| ada.members().len()), 1, "another member is free");
    ada.call(|_, _| ada.members());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_with_a_key_exchange_states_larger_than_a_datagram() {
    let mut keyring = Keyring::new();
    keyring.install(Key::new(&[7; 32]).unwrap()).unwrap();
    let config = Config { keyring, ..Config::memberlist() };
    let state = vec![b's'; 3 << 20];
    let ada = start("ada", config.clone()).await;
    ada.call(|node, _| node.set_channel_state(CHANNEL, state.clone().into()));
    let bob = start("bob", config).await;
    let (mut at_ada, mut at_bob) = (ada.events(), bob.events());
    bob.join(&[ada.local_addr()]).await.unwrap();
    let is_state =
        |fact: &EventKind| matches!(fact, EventKind::PeerState { bytes, .. } if *bytes == state);
    hears(&mut at_bob, is_state).await;

    let letter = vec![b'm'; 2 << 20];
    let to = NodeName::new("ada").unwrap();
    bob.call(|node, now| node.send(now, &to, CHANNEL, &letter, Delivery::Reliable)).unwrap();
    let is_letter =
        |fact: &EventKind| matches!(fact, EventKind::Message { payload, .. } if *payload == letter);
    hears(&mut at_ada, is_letter).await;

    let outsider = start("eve", Config::memberlist()).await;
    let refused = timeout(TIMEOUT, outsider.join(&[ada.local_addr()])).await.unwrap();
    assert!(matches!(refused, Err(JoinError::Unanswered { .. })), "{refused:?}");
    assert_eq!(ada.members().len(), 2);
}

#[test]
fn blocking_members_join_broadcast_and_leave() {
    let start = |name, bind| {
        let params = Params::try_from(Config::memberlist()).unwrap();
        blocking::Cluster::start(NodeOptions::new(NodeName::new(name).unwrap(), bind, params))
    };
    let any: SocketAddr = "127.0.0.1:0".parse().unwrap();
    let (ada, bob) = (start("ada", any).unwrap(), start("bob", any).unwrap());
    let taken = start("eve", ada.local_addr()).unwrap_err();
    assert!(taken.to_string().contains("in use"), "{taken}");

    let events = ada.events();
    let listening = std::thread::spawn(move || events.map(|event| event.fact).collect::<Vec<_>>());
    bob.set_tags([("role", "web")]).unwrap();
    bob.join(&[ada.local_addr()]).unwrap();
    bob.broadcast(CHANNEL, b"hello").unwrap();
    let web = ada.watch("role", "web").find(|members| !members.is_empty()).unwrap();
    assert_eq!(web, ada.members_with("role", "web"));
    bob.leave();
    assert_eq!(bob.broadcast(CHANNEL, b"x"), Err(BroadcastError::Left));
    assert!(start("bob", bob.local_addr()).is_ok(), "the port is free");
    ada.leave();
    let received = listening.join().unwrap();
    assert!(received.iter().any(|fact| is_rumor(fact, b"hello")), "{received:?}");
    assert!(matches!(received.last(), Some(EventKind::LeaveDone)), "{received:?}");

    let eve = start("eve", any).unwrap();
    let alone = eve.join(&[ada.local_addr()]);
    assert!(matches!(alone, Err(JoinError::Unanswered { .. })), "{alone:?}");
    let mut events = eve.events();
    drop(eve);
    assert!(
        events.all(|event| !matches!(event.fact, EventKind::LeaveDone)),
        "it ends without a leave message"
    );
}

#[test]
fn blocking_members_elect_a_leader_and_receive_messages_in_order() {
    let start = |name| blocking::Cluster::start(NodeOptions::quick(name, "127.0.0.1:0").unwrap());
    let (ada, bob) = (start("ada").unwrap(), start("bob").unwrap());
    bob.join(&[ada.local_addr()]).unwrap();
    let elect = |cluster: &blocking::Cluster| cluster.elect("x", ElectionMethod::highest_name());
    let (at_ada, at_bob) = (elect(&ada).unwrap(), elect(&bob).unwrap());
    while at_ada.leader().is_none_or(|leader| leader.leader.name.as_bytes() != b"bob") {
        at_ada.changed().expect("the member lives");
    }
    assert!(at_bob.leads() && !at_ada.leads());

    let total = Order::Total(Way::Sequencer);
    let (lobby, other) = (ada.group("x", total, 2).unwrap(), bob.group("x", total, 2).unwrap());
    let hear = |group: &blocking::Group| loop {
        if let GroupEvent::Message { message, .. } = group.next().expect("the member lives") {
            return message;
        }
    };
    std::thread::scope(|scope| {
        let listening = scope.spawn(|| hear(&lobby));
        lobby.send("hello").unwrap();
        assert_eq!(listening.join().unwrap(), "hello");
    });
    assert_eq!(hear(&other), "hello");
    lobby.settled();
    bob.leave();
    // Both end with the member.
    while other.next().is_some() || at_bob.changed().is_some() {}

    let keys = ada.keys(|_| Ok(())).unwrap();
    let error = keys.rotate(Key::new(&[1; 16]).unwrap()).unwrap_err();
    assert!(error.to_string().contains("ada sends or accepts plaintext"), "{error}");
}

#[tokio::test]
async fn a_seed_that_starts_later_is_found() {
    let (late, early) =
        (start("late", Config::memberlist()).await, start("early", Config::memberlist()).await);
    let addr = late.local_addr();
    let mut ended = late.events();
    drop(late);
    while ended.next().await.is_some() {}
    let alone = early.join(&[addr, early.local_addr()]).await;
    assert!(matches!(alone, Err(JoinError::Unanswered { seed, .. }) if seed == addr), "{alone:?}");
    assert_eq!(early.join(&[early.local_addr()]).await, Ok(()), "a member may be its own seed");
    let params = Params::try_from(Config::memberlist()).unwrap();
    let options = NodeOptions::new(NodeName::new("late").unwrap(), addr, params);
    let late = Cluster::start(options).await.unwrap();
    until(&early, "it is tried again", |seen| seen.members().len() == 2).await;
    until(&late, "it knows who came", |seen| seen.members().len() == 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fast_broadcasts_are_not_dropped() {
    const COUNT: u32 = 2_000;
    let config = Config { rumor_mode: Mode::Matching, ..Config::memberlist() };
    let clusters = joined(&["ada", "bob"], &config).await;
    let [ada, bob] = &clusters[..] else { unreachable!() };
    until(bob, "it is linked", |bob| bob.call(|node, _| node.links().count()) > 0).await;
    let mut events = ada.events();
    let talking = async {
        for number in 0..COUNT {
            bob.broadcast(CHANNEL, &[&number.to_be_bytes()[..], &[0; 996]].concat()).await.unwrap();
        }
    };
    let listening = async {
        for _ in 0..COUNT {
            hears(&mut events, |fact| matches!(fact, EventKind::Rumor { .. })).await;
        }
    };
    timeout(TIMEOUT, async { tokio::join!(talking, listening) }).await.unwrap();
    assert_eq!(bob.call(|node, _| node.stats().outbox_overflows), 0);
}

#[tokio::test]
async fn a_member_for_both_families_is_reached_by_either() {
    let params = Params::try_from(Config::memberlist()).unwrap();
    let bind: SocketAddr = "[::]:0".parse().unwrap();
    let advertise = Some("127.0.0.1:0".parse().unwrap());
    let name = NodeName::new("both").unwrap();
    let mut both = NodeOptions::new(name, bind, params);
    (both.advertise, both.insecure) = (advertise, true);
    let both = Cluster::start(both).await.unwrap();
    let seed = SocketAddr::from(([127, 0, 0, 1], both.local_addr().port()));
    let ada = start("ada", Config::memberlist()).await;
    ada.join(&[seed]).await.unwrap();
    let mut events = ada.events();
    both.broadcast(CHANNEL, b"hello").await.unwrap();
    hears(&mut events, |fact| is_rumor(fact, b"hello")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_yields_the_members_with_a_tag_after_each_change_until_the_member_leaves() {
    let clusters = joined(&["ada", "bob"], &Config::memberlist()).await;
    let [ada, bob] = &clusters[..] else { unreachable!() };
    let mut watch = ada.watch("role", "web");
    let next = async |watch: &mut Watch| {
        let members = timeout(TIMEOUT, watch.next()).await.expect("timed out waiting for a change");
        members.map(|members| members.iter().map(|it| it.name.to_string()).collect::<Vec<_>>())
    };
    assert_eq!(next(&mut watch).await.unwrap(), [""; 0], "no member yet");
    bob.set_tags([("role", "web")]).unwrap();
    assert_eq!(next(&mut watch).await.unwrap(), ["bob"]);
    // No event tells of the own tags.
    ada.set_tags([("role", "web")]).unwrap();
    assert_eq!(next(&mut watch).await.unwrap(), ["ada", "bob"]);
    assert_eq!(ada.members_with("role", "web"), ada.members());
    bob.leave().await;
    assert_eq!(next(&mut watch).await.unwrap(), ["ada"]);
    ada.leave().await;
    assert_eq!(next(&mut watch).await, None, "and no set without the one that leaves");
    assert_eq!(next(&mut ada.watch("role", "web")).await, None);
    assert_eq!(ada.join(&[]).await, Err(JoinError::Left));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_members_own_start_is_no_event() {
    for _ in 0..20 {
        let ada = Cluster::start(NodeOptions::quick("ada", "127.0.0.1:0").unwrap()).await.unwrap();
        let mut events = ada.events();
        ada.leave().await;
        while let Some(event) = events.next().await {
            assert!(!matches!(event.fact, EventKind::Joined { .. }), "{event:?}");
        }
    }
}
