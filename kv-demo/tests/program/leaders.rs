//! Leader election: by each node's own view, and by a majority.

use kv_admin::client::NodeClient;
use kv_node::node::Algorithm;
use kv_status::answers::{BasisView, LeaderQuery, LeaderView};

use crate::common::{Dir, Node, binary, misuse, refusal, wait_for};

fn leader(node: &Node) -> LeaderView {
    NodeClient::new(node.http).leader(&LeaderQuery::default(), None).unwrap()
}

/// Output of the command.
fn output(node: &Node, words: &[&str]) -> String {
    let output = binary().args(words).args(["--http", &node.http.to_string()]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// A voting node, with a folder that survives a restart.
fn voter(dir: &Dir, name: &str, join: &str) -> Node {
    let folder = dir.path().join(format!("{name}.data"));
    let folder = folder.to_str().unwrap();
    let votes = [
        "--election",
        "votes",
        "--expect",
        "3",
        "--data-dir",
        folder,
        "--join",
        join,
        "--log",
        "debug",
    ];
    Node::start(dir, name, &votes)
}

/// Waits until all these nodes name the same leader. Returns the leader and its epoch.
fn wait_agreed(nodes: &[&Node], after: u64) -> (String, u64) {
    wait_for("all name a new leader", || {
        let views: Vec<_> = nodes.iter().map(|node| leader(node)).collect();
        let first = (views[0].leader.clone()?, views[0].epoch()?);
        let is_agreed = views
            .iter()
            .all(|view| view.leader.as_ref() == Some(&first.0) && view.epoch() == Some(first.1));
        (is_agreed && first.1 > after).then_some(first)
    })
}

#[test]
fn a_majority_elects_another_leader_when_one_dies_and_fewer_elect_nobody() {
    let dir = Dir::new("leader-votes");
    let started_at = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs();
    let first = voter(&dir, "a", "127.0.0.1:1");
    let join = first.join();
    let mut nodes = vec![first, voter(&dir, "b", &join), voter(&dir, "c", &join)];
    let (name, epoch) = wait_agreed(&nodes.iter().collect::<Vec<_>>(), 0);
    assert!(epoch >= started_at, "the epoch {epoch} is below the Unix time {started_at}");
    let line = output(&nodes[0], &["leader"]);
    assert!(line.starts_with(&format!("{name} has led for ")), "{line}");
    assert!(line.ends_with(&format!(", by votes: a majority agreed on epoch {epoch}\n")), "{line}");
    assert!(output(&nodes[0], &["members"]).contains("(leads)"));

    let index = nodes.iter().position(|node| leader(node).node == name).unwrap();
    let mut dead = nodes.remove(index);
    dead.kill();
    let (next, later) = wait_agreed(&nodes.iter().collect::<Vec<_>>(), epoch);
    assert_ne!(next, name);
    // The restarted node loads its vote, and follows.
    let again = voter(&dir, &name, &nodes[0].join());
    assert!(wait_agreed(&[&nodes[0], &nodes[1], &again], epoch).1 >= later);
    drop((again, nodes.pop()));
    wait_for("one of three does not lead", || leader(&nodes[0]).leader.is_none().then_some(()));
    assert!(output(&nodes[0], &["leader"]).starts_with("no leader, by votes: "));
    // The last node was a follower or the leader; gossip, the heartbeats or an election may come first.
    let causes = [
        "it has failed",
        "a later epoch has begun",
        "its heartbeats have stopped",
        "no majority has renewed the lease",
    ];
    wait_for("the log gives the cause", || {
        let log = nodes[0].log();
        causes.iter().any(|cause| log.contains(&format!("leader lost: {cause}"))).then_some(())
    });
}

#[test]
fn every_node_names_the_highest_member_and_the_owner_of_a_key() {
    let dir = Dir::new("leader-hints");
    let a = Node::start(&dir, "a", &[]);
    let b = Node::start(&dir, "b", &["--join", &a.join()]);
    let c = Node::start(&dir, "c", &["--join", &a.join()]);
    for node in [&a, &b, &c] {
        node.wait_live(3);
        let view = leader(node);
        assert_eq!((view.leader.as_deref(), &view.algorithm), (Some("c"), &Algorithm::Highest));
        assert!(matches!(view.basis, Some(BasisView::Hint { .. })) && view.epoch().is_none());
    }
    let owners: std::collections::BTreeSet<String> = (0..20)
        .map(|key| {
            let paths = [&a, &b].map(|node| node.get(&format!("/leader?key=job-{key}")).1);
            let owners =
                paths.map(|text| serde_json::from_str::<LeaderView>(&text).unwrap().leader);
            assert_eq!(owners[0], owners[1]);
            owners.into_iter().next().flatten().unwrap()
        })
        .collect();
    assert_eq!(owners.len(), 3, "{owners:?}");
    let line = output(&a, &["members"]);
    assert!(!line.contains("lead"), "nobody has started an election: {line}");
    // A blocking query for another leader returns at the change.
    let waiting = "/leader?known=c&wait_ms=30000&algorithm=HIGHEST";
    let news = std::thread::scope(|scope| {
        let news = scope.spawn(|| a.get(waiting).1);
        drop(c);
        news.join().unwrap()
    });
    assert!(news.contains(r#""leader":"b""#), "{news}");
}

#[test]
fn invalid_queries_and_flags_are_refused_with_the_fix() {
    let dir = Dir::new("leader-refused");
    let a = Node::start(&dir, "a", &[]);
    let ask = |words: &[&str]| {
        refusal(binary().args(["leader", "--http", &a.http.to_string()]).args(words))
    };
    assert!(ask(&["--algorithm", "ring"]).contains("--election ring"));
    assert!(ask(&["--algorithm", "rendezvous"]).contains("--key"));
    assert!(ask(&["--algorithm", "votes", "--key", "k"]).contains("rendezvous"));
    assert_eq!(a.get("/leader?algorithm=king").0, 400);
    for (flags, fix) in [
        (&["--election", "votes", "--expect", "3"][..], "--data-dir"),
        (&["--election", "zookeeper", "--data-dir", "d"], "--expect N"),
        (&["--expect", "3"], "--election"),
        (&["--election", "rendezvous"], "kv-demo leader --key"),
        (&["--election", "ring", "--mode", "thesis-classic"], "--mode classic"),
    ] {
        let text = misuse(binary().arg("node").args(flags));
        assert!(text.contains(fix), "{text}");
    }
}
