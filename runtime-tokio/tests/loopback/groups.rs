//! Leader election and ordered multicast among members on real sockets.

use std::sync::{Arc, mpsc};

use rumormill_group::election::{Basis, Leadership};
use rumormill_tokio::{Election, Group};
use tempfile::TempDir;
use tokio::runtime::Builder;
use tokio::task::JoinSet;

use super::*;

/// A folder for votes, deleted on drop.
struct Votes(TempDir);

impl Votes {
    fn new() -> Self {
        Self(TempDir::new().unwrap())
    }

    fn elect(&self, cluster: &Cluster) -> Election {
        let name = cluster.call(|node, _| node.local().name.to_string());
        cluster.elect("cleaner", ElectionMethod::majority_of(3, self.0.path().join(name))).unwrap()
    }
}

/// Waits until one of them leads, and returns its name and epoch. On a busy machine the leader may soon change.
async fn wait_for_leader(elections: &[Election]) -> (String, u64) {
    let waiting = async {
        loop {
            let leader = elections.iter().find(|one| one.leads()).and_then(Election::leader);
            if let Some(Leadership { leader, basis: Basis::Quorum { epoch }, .. }) = leader {
                return (leader.to_string(), epoch);
            }
            sleep(Duration::from_millis(1)).await;
        }
    };
    timeout(TIMEOUT, waiting).await.expect("nobody leads")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_majority_elects_one_leader_and_another_when_it_leaves() {
    let votes = Votes::new();
    let names = ["ada", "bob", "eve"];
    let clusters = joined(&names, &Config::memberlist()).await;
    let mut elections: Vec<_> = clusters.iter().map(|cluster| votes.elect(cluster)).collect();
    let (leader, epoch) = wait_for_leader(&elections).await;
    let change = timeout(TIMEOUT, elections[0].changed()).await.expect("all are notified");
    assert!(change.is_some(), "the member lives");
    let first = names.iter().position(|name| *name == leader).unwrap();
    clusters[first].leave().await;
    let gone = elections.remove(first);
    assert!(!gone.leads());
    let (next, later) = wait_for_leader(&elections).await;
    assert!(next != leader && later > epoch, "{next} leads in {later} after {leader} in {epoch}");
    // A restarted member finds its vote.
    let vote = std::fs::read(votes.0.path().join(&next)).unwrap();
    assert!(rumormill_group::votes::Ballot::from_bytes(&vote).unwrap().epoch >= later);
    std::fs::write(votes.0.path().join("ada"), "no vote").unwrap();
    let broken = clusters[(first + 1) % 3]
        .elect("x", ElectionMethod::majority_of(3, votes.0.path().join("ada")));
    assert!(broken.unwrap_err().to_string().contains("ada"));
}

#[test]
fn tasks_that_use_an_election_and_the_node_do_not_deadlock() {
    let runtime = Builder::new_multi_thread().worker_threads(4).enable_all().build().unwrap();
    let (done, ended) = mpsc::channel();
    runtime.spawn(async move {
        let config = Config { rumor_mode: Mode::Classic, ..Config::local() };
        let ada = start("ada", config).await;
        let election = Arc::new(ada.elect("x", ElectionMethod::highest_name()).unwrap());
        let mut tasks = JoinSet::new();
        for task in 0..8 {
            let (ada, election) = (ada.clone(), Arc::clone(&election));
            tasks.spawn(async move {
                for turn in 0..2_000 {
                    if (task + turn) % 2 == 0 {
                        ada.call(|node, now| node.set_tags(now, [("turn", turn.to_string())]))
                            .unwrap();
                    } else {
                        let _ = election.leads();
                    }
                    tokio::task::yield_now().await;
                }
            });
        }
        tasks.join_all().await;
        until(&ada, "a single member leads", |_| election.leads()).await;
        done.send(()).unwrap();
    });
    let ended = ended.recv_timeout(TIMEOUT);
    // Dropping the runtime would wait for the deadlocked threads.
    runtime.shutdown_background();
    ended.expect("deadlock");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_members_that_take_part_count() {
    let clusters = joined(&["ada", "bob", "eve", "zoe"], &Config::memberlist()).await;
    let elect = |at: usize| clusters[at].elect("x", ElectionMethod::highest_name());
    let (ada, bob, eve) = (elect(0).unwrap(), elect(1).unwrap(), elect(2).unwrap());
    let leads = |who: &'static str| {
        let leader = |election: &Election| election.leader().map(|known| known.leader.to_string());
        let all = [&ada, &bob];
        move |_: &Cluster| all.iter().all(|one| leader(one).as_deref() == Some(who))
    };
    until(&clusters[0], "zoe takes no part and never leads", leads("eve")).await;
    assert!(elect(0).is_err(), "it takes part already");
    drop(eve);
    until(&clusters[0], "bob leads after eve has dropped its election", leads("bob")).await;
    assert!(elect(2).is_ok());
    assert!(clusters[0].members_with("role", "web").is_empty());
    clusters[0].set_tags([("role", "web")]).unwrap();
    until(&clusters[1], "tags of the application are kept", |seen| {
        let ada = &seen.members()[0];
        ada.tag("role") == Some("web") && ada.tag("in:e/x").is_some()
    })
    .await;

    let group = clusters[0].group("x", Order::Fifo, 0).unwrap();
    assert!(clusters[0].group("x", Order::Fifo, 0).is_err(), "it takes part already");
    drop(group);
    assert!(clusters[0].group("x", Order::Fifo, 0).is_err(), "a member cannot join a group again");
    let missing = ElectionMethod::majority_of(3, "/nowhere/vote");
    assert!(clusters[0].elect("y", missing).unwrap_err().to_string().contains("/nowhere/vote"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_tags_keep_those_of_elections() {
    let clusters = joined(&["ada", "bob"], &Config::quick()).await;
    let _election = clusters[0].elect("x", ElectionMethod::highest_name()).unwrap();
    let takes_part = |seen: &Cluster| seen.members()[0].tag("in:e/x").is_some();
    until(&clusters[1], "others know that ada takes part", takes_part).await;
    let mut events = clusters[1].events();
    for turn in 1..=50 {
        clusters[0].set_tags([("turn", turn.to_string())]).unwrap();
        sleep(Duration::from_millis(5)).await;
    }
    let is_last = |fact: &EventKind| {
        let EventKind::Updated { meta, .. } = fact else { return false };
        let tags = Tags::of(meta);
        assert!(tags.get("in:e/x").is_some(), "{tags:?}");
        tags.get("turn") == Some("50")
    };
    hears(&mut events, is_last).await;
    let too_long = clusters[0].set_tags([("k", "v".repeat(500))]);
    assert!(matches!(too_long, Err(MetaError::TooLong { .. })), "{too_long:?}");
}

/// Receives the next `count` messages, as text.
async fn receive(group: &Group, count: usize) -> Vec<String> {
    let mut received = Vec::new();
    while received.len() < count {
        let next = timeout(TIMEOUT, group.next()).await.expect("timed out waiting for a message");
        if let GroupEvent::Message { from, message } = next.expect("the member lives") {
            received.push(format!("{from}: {}", message.escape_ascii()));
        }
    }
    received
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_members_of_a_group_receive_messages_in_one_order() {
    let clusters = joined(&["ada", "bob", "eve"], &Config::memberlist()).await;
    let total = Order::Total(Way::Sequencer);
    let groups: Vec<_> =
        clusters.iter().map(|cluster| cluster.group("lobby", total, 3).unwrap()).collect();
    for turn in 0..20 {
        for group in &groups {
            timeout(TIMEOUT, group.send(format!("{turn}"))).await.unwrap().unwrap();
        }
    }
    let first = receive(&groups[0], 60).await;
    assert!(first.contains(&"eve: 19".to_owned()), "{first:?}");
    assert_eq!(
        (receive(&groups[1], 60).await, receive(&groups[2], 60).await),
        (first.clone(), first)
    );
    assert!(groups[0].send(vec![0; 2 << 20]).await.is_err(), "too long");
    timeout(TIMEOUT, groups[0].settled()).await.unwrap();
    clusters[0].leave().await;
    assert!(groups[0].send("late").await.is_err());
    assert_eq!(groups[0].next().await, None);
}
