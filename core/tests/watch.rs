//! Who has a tag, as a program is told.

use std::time::Duration;

use crate::util::{Cluster, addr, name};
use rumormill::{Config, Node, Watch};

/// Longer than any news of a few nodes takes.
const LIMIT: Duration = Duration::from_secs(60);

/// Whom a watch tells after a while, if it tells anything.
fn told(cluster: &Cluster, at: usize, watch: &mut Watch) -> Option<Vec<String>> {
    let members = watch.look(cluster.node(at))?;
    Some(members.iter().map(|member| member.name.to_string()).collect())
}

fn serve(cluster: &mut Cluster, index: usize, tags: &[(&str, &str)]) {
    cluster.act(index, |node, now| node.set_tags(now, tags.iter().copied())).unwrap();
}

/// Runs until a watch tells something, which must be this.
fn tells(cluster: &mut Cluster, at: usize, watch: &mut Watch, expected: &[&str]) {
    for _ in 0..LIMIT.as_millis() / 10 {
        if let Some(members) = told(cluster, at, watch) {
            assert_eq!(members, expected);
            return;
        }
        cluster.run_for(Duration::from_millis(10));
    }
    panic!("waited in vain for {expected:?}");
}

#[test]
fn a_watch_begins_with_those_present_and_tells_each_change_once() {
    let mut cluster = Cluster::joined(4, &Config::memberlist());
    let mut watch = Watch::new("role", "web");
    tells(&mut cluster, 0, &mut watch, &[]);
    serve(&mut cluster, 3, &[("role", "web")]);
    tells(&mut cluster, 0, &mut watch, &["node-3"]);
    serve(&mut cluster, 1, &[("role", "web")]);
    tells(&mut cluster, 0, &mut watch, &["node-1", "node-3"]);
    serve(&mut cluster, 0, &[("role", "web")]);
    tells(&mut cluster, 0, &mut watch, &["node-0", "node-1", "node-3"]);
    serve(&mut cluster, 2, &[("role", "db")]);
    let knows_db = |node: &Node| node.members().with("role", "db").count() == 1;
    assert!(cluster.run_until(LIMIT, |cluster| knows_db(cluster.node(0))));
    assert_eq!(told(&cluster, 0, &mut watch), None, "another role");
    serve(&mut cluster, 3, &[("role", "web"), ("port", "8080")]);
    tells(&mut cluster, 0, &mut watch, &["node-0", "node-1", "node-3"]);
    cluster.crash(1);
    tells(&mut cluster, 0, &mut watch, &["node-0", "node-3"]);
    cluster.act(3, Node::leave);
    tells(&mut cluster, 0, &mut watch, &["node-0"]);
    // Where all members look, they see the same.
    let mut late = Watch::new("role", "web");
    tells(&mut cluster, 2, &mut late, &["node-0"]);
}

#[test]
fn a_suspicion_and_a_quick_restart_are_no_news() {
    let mut cluster = Cluster::joined(3, &Config::memberlist());
    serve(&mut cluster, 1, &[("role", "web")]);
    let mut watch = Watch::new("role", "web");
    let is_known = |cluster: &Cluster| cluster.node(0).members().with("role", "web").count() == 1;
    assert!(cluster.run_until(LIMIT, is_known));
    assert_eq!(told(&cluster, 0, &mut watch), Some(vec![name(1).to_string()]));
    let meta = cluster.node(0).member(name(1).as_bytes()).unwrap().meta.to_vec();
    cluster.crash(1);
    cluster.start_at(1, Config::memberlist(), 9);
    serve(&mut cluster, 1, &[("role", "web")]);
    cluster.act(1, |node, now| node.join(now, &[addr(0)]));
    let is_anew =
        |cluster: &Cluster| cluster.node(0).member(name(1).as_bytes()).unwrap().meta != meta;
    assert!(cluster.run_until(LIMIT, is_anew), "its meta shows a restart");
    assert_eq!(told(&cluster, 0, &mut watch), None);
}

#[test]
fn a_node_that_leaves_tells_no_smaller_cluster() {
    let mut cluster = Cluster::joined(2, &Config::memberlist());
    serve(&mut cluster, 0, &[("role", "web")]);
    let mut watch = Watch::new("role", "web");
    tells(&mut cluster, 0, &mut watch, &["node-0"]);
    cluster.act(0, Node::leave);
    cluster.run_for(LIMIT);
    assert_eq!(told(&cluster, 0, &mut watch), None);
}
