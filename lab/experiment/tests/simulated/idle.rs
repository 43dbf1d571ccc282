//! What a cluster costs in which nobody says anything.

use core::time::Duration;

use kv_config::settings::Settings;
use kv_config::{Mode, Overrides, Preset};
use rumormill::Params;
use rumormill_sim::{Latency, Network, Silent, Spawn, World};

const SECOND: Duration = Duration::from_secs(1);
/// Until links are found and nodes hardly look for nearer members any more.
const WARM_UP: Duration = Duration::from_secs(300);
/// Four rounds of push/pull.
const WATCHED_S: u32 = 120;

/// Bytes that each node sends in a second.
#[derive(Debug)]
struct Load {
    datagrams: f64,
    /// Nothing else needs a stream while all is well.
    push_pull: f64,
}

/// In a network of one building. Where round trips vary by milliseconds, nodes go on looking for nearer ones.
fn load(nodes: usize) -> Load {
    let settings = Settings::new(Preset::Lan, Mode::Matching, Overrides::default());
    let params = Params::try_from(settings.config()).unwrap();
    let latency = Latency::Uniform(Duration::from_millis(1));
    let jitter = Duration::from_micros(500);
    let mut world = World::new(1, Network { latency, jitter, ..Network::default() });
    world.spawn_known((0..nodes).map(|index| (Spawn::numbered(index, params.clone()), Silent)));
    world.run_for(WARM_UP);
    let before = *world.stats();
    world.run_for(WATCHED_S * SECOND);
    let after = world.stats();
    #[allow(clippy::cast_precision_loss, reason = "they are below 2^53")]
    let each = |bytes: u64| bytes as f64 / (nodes as f64 * f64::from(WATCHED_S));
    Load {
        datagrams: each(after.datagram_bytes - before.datagram_bytes),
        push_pull: each(after.stream_bytes - before.stream_bytes),
    }
}

/// Prints the loads of clusters of these sizes. Push/pull tells of all members, and so grows with them.
fn datagrams_are_as_many_bytes_in_each(sizes: &[usize]) {
    println!("bytes per node and second\n| nodes | datagrams | push/pull |\n|---|---|---|");
    let (mut least, mut most) = (f64::MAX, 0.0_f64);
    for &nodes in sizes {
        let Load { datagrams, push_pull } = load(nodes);
        println!("| {nodes} | {datagrams:.1} | {push_pull:.1} |");
        (least, most) = (least.min(datagrams), most.max(datagrams));
    }
    assert!(most <= 1.1 * least, "datagrams: {least:.1} to {most:.1} bytes");
}

#[test]
fn a_quiet_node_sends_as_much_in_a_cluster_of_any_size() {
    datagrams_are_as_many_bytes_in_each(if crate::is_whole() { &[16, 64, 128] } else { &[16, 64] });
}

#[test]
#[ignore = "a thousand nodes take minutes unless optimised: `--release -- --ignored --nocapture quiet`"]
fn a_quiet_node_sends_as_much_in_a_cluster_of_a_thousand() {
    datagrams_are_as_many_bytes_in_each(&[16, 64, 256, 1_024]);
}
