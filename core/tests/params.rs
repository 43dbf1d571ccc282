//! New parameters for a running node: work that is under way continues.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use rumormill::wire::control::{Control, Entries};
use rumormill::wire::envelope::Envelope;
use rumormill::wire::message::MessageType;
use rumormill::{Config, Mode, Params, ShortId, TreeControl};

use crate::util::overlay::{
    SECOND, bus, clear, copies, cube, matching, receipts, ring, said, say, settled, warm,
};
use crate::util::{Cluster, addr};

fn reconfigure(cluster: &mut Cluster, index: usize, config: Config) {
    let params = Params::try_from(config).unwrap();
    cluster.act(index, |node, now| node.set_params(now, params));
}

fn links(cluster: &Cluster, index: usize) -> BTreeSet<SocketAddr> {
    cluster.node(index).links().collect()
}

/// Broadcasts from node 0, checks that all other nodes get the rumour, and returns the number of copies sent.
fn copies_of_a_broadcast(cluster: &mut Cluster) -> usize {
    clear(cluster);
    say(cluster, 0, b"news");
    cluster.run_for(5 * SECOND);
    assert_eq!(receipts(cluster)[&b"news"[..]].len(), cluster.size() - 1);
    copies(cluster) as usize
}

#[test]
fn trees_stay() {
    let graph = cube(3);
    let mut cluster = settled(&graph, |_, _| ());
    warm(&mut cluster, 0);
    for (index, neighbors) in graph.iter().enumerate() {
        reconfigure(&mut cluster, index, Config { gossip_fanout: 5, ..matching(neighbors) });
    }
    assert_eq!(copies_of_a_broadcast(&mut cluster), 7, "a flood would take more");
}

#[test]
fn an_announced_payload_is_still_requested() {
    let graph = bus(3);
    let mut cluster = settled(&graph, |_, config| config.repair = None);
    let id = ShortId(7);
    let entry = [&id.0.to_be_bytes()[..], &[0; 2]].concat();
    let entries = Entries::decode(&entry).unwrap();
    let announcement = Control::IHave { answer: false, fetch: false, passed: false, entries };
    let mut packet = vec![MessageType::USER.0];
    Envelope::Control(announcement).encode(&mut packet).unwrap();
    cluster.hear(1, 2, &packet);
    let is_request = |control: &TreeControl| *control == TreeControl::Graft(id);
    assert!(said(&cluster, is_request).is_empty(), "the tree may still bring the payload");
    reconfigure(&mut cluster, 1, Config { repair: None, ..matching(&graph[1]) });
    cluster.run_for(2 * SECOND);
    assert_eq!(said(&cluster, is_request).first(), Some(&1));
}

#[test]
fn a_new_list_of_neighbours_changes_only_the_links_that_differ() {
    let mut graph = cube(3);
    // Node 8 hangs on node 7, and moves to node 0.
    graph[7].push(8);
    graph.push(vec![7]);
    let mut cluster = settled(&graph, |_, _| ());
    warm(&mut cluster, 0);
    graph[7].pop();
    graph[8] = vec![0];
    graph[0].insert(0, 8);
    for (index, neighbors) in graph.iter().enumerate() {
        reconfigure(&mut cluster, index, matching(neighbors));
        assert_eq!(links(&cluster, index), neighbors.iter().copied().map(addr).collect());
    }
    assert_eq!(copies_of_a_broadcast(&mut cluster), 8, "the tree in the cube is still pruned");
}

#[test]
fn links_that_the_new_parameters_do_not_want_are_dropped() {
    let graph = ring(8);
    // The last member does not relay, so the others search for near links.
    let mut cluster = settled(&vec![Vec::new(); 8], |index, config| config.coordinates = index < 7);
    cluster.run_for(10 * SECOND);
    assert!(links(&cluster, 0).len() > 2, "the node has discovered links");
    for floor in [true, false] {
        for (index, neighbors) in graph.iter().enumerate() {
            reconfigure(&mut cluster, index, Config { floor, ..matching(neighbors) });
        }
        cluster.run_for(10 * SECOND);
        let has_only_listed = |index: usize| {
            links(&cluster, index) == graph[index].iter().copied().map(addr).collect()
        };
        assert_eq!((0..8).all(has_only_listed), !floor);
        copies_of_a_broadcast(&mut cluster);
    }
    reconfigure(&mut cluster, 0, Config { rumor_mode: Mode::Classic, ..Config::memberlist() });
    assert!(links(&cluster, 0).is_empty());
}

#[test]
fn the_preset_quick_differs_from_lan_in_its_mode_alone() {
    assert_eq!(Config::quick(), Config { rumor_mode: Mode::Matching, ..Config::memberlist() });
}
