//! Tests of commands that change a key's expiry while another node changes the key.

use super::*;

/// For each type, a command that creates the key `k`, one that adds to it, and one that then replies with 2.
const TYPES: [[&str; 3]; 6] = [
    ["SET k 1", "INCR k", "INCRBY k 0"],
    ["INCR k", "INCR k", "INCRBY k 0"],
    ["HSET k a 1", "HSET k b 1", "HLEN k"],
    ["SADD k a", "SADD k b", "SCARD k"],
    ["ZADD k 1 a", "ZINCRBY k 1 b", "ZCARD k"],
    ["PFADD k a", "PFADD k b", "PFCOUNT k"],
];

/// The commands that extend the life of `k`, and change nothing else.
const EXTENSIONS: [&str; 9] = [
    "EXPIRE k 3600",
    "EXPIRE k 3600 GT",
    "PEXPIRE k 3600000",
    "EXPIREAT k 5000",
    "PEXPIREAT k 5000000",
    "PERSIST k",
    "GETEX k EX 3600",
    "GETEX k PERSIST",
    "EVAL \"return redis.call('EXPIRE', KEYS[1], 3600)\" 1 k",
];

/// Creates `k` with a TTL of a minute at two nodes, and extends it at the first node. `None` if the type lacks that command.
fn extend_at_first_node(creation: &str, extension: &str) -> Option<[Fixture; 2]> {
    let mut nodes = ["a", "b"].map(Fixture::named);
    // Only a cache runs scripts.
    nodes[0].shared.is_cache = true;
    nodes[0].send(creation);
    nodes[0].check(&[("EXPIRE k 60", ":1")]);
    Fixture::exchange(&mut nodes);
    let reply = nodes[0].send(extension);
    if reply.starts_with("-WRONGTYPE") {
        return None;
    }
    assert!(!reply.starts_with('-'), "{extension}: {reply}");
    nodes[1].advance_ms(5);
    Some(nodes)
}

#[test]
fn no_extension_brings_back_a_key_that_another_node_has_deleted_and_forgotten() {
    for [creation, ..] in TYPES {
        for extension in EXTENSIONS {
            let Some(mut nodes) = extend_at_first_node(creation, extension) else { continue };
            nodes[1].replica.store_mut().set_tombstone_budget(0);
            nodes[1].check(&[("DEL k", ":1")]);
            nodes[1].replica.store_mut().pass_time(nodes[1].now);
            assert_eq!(nodes[1].replica.store().deleted(), 0);
            Fixture::exchange(&mut nodes);
            assert_eq!(nodes[1].send("EXISTS k"), ":0", "{creation}, {extension}");
        }
    }
}

#[test]
fn every_extension_also_applies_to_what_another_node_adds_at_the_same_time() {
    for [creation, addition, count] in TYPES {
        for extension in EXTENSIONS {
            let Some(mut nodes) = extend_at_first_node(creation, extension) else { continue };
            nodes[1].send(addition);
            // The first node extends the addition when it arrives, and the second exchange delivers that write.
            (0..2).for_each(|_| Fixture::exchange(&mut nodes));
            for node in &mut nodes {
                node.advance_ms(120_000);
                assert_eq!(node.send(count), ":2", "{addition}, {extension}");
            }
        }
    }
}

#[test]
fn a_field_that_overtakes_a_new_expiry_of_its_large_hash_expires_with_the_hash() {
    let mut nodes = ["a", "b"].map(Fixture::named);
    for field in 0..2_000 {
        nodes[0].send(&format!("HSET k {field} 1"));
    }
    let run_at = |nodes: &mut [Fixture; 2], index: usize, command| {
        nodes[index].check(&[(command, ":1")]);
        nodes[index].replica.store_mut().finish_bulk_writes(|_| ());
    };
    run_at(&mut nodes, 0, "EXPIREAT k 5000");
    Fixture::exchange(&mut nodes);
    run_at(&mut nodes, 1, "EXPIREAT k 9000");
    Fixture::exchange(&mut nodes);
    run_at(&mut nodes, 0, "EXPIREAT k 5000");
    let before_field = nodes[0].replica.store().last_write();
    run_at(&mut nodes, 0, "HSET k new 1");
    for message in nodes[0].replica.store_mut().news(before_field, 1_200) {
        let now = nodes[1].now;
        nodes[1].replica.receive(now, &message).unwrap();
    }
    (0..2).for_each(|_| Fixture::exchange(&mut nodes));
    for node in &mut nodes {
        node.advance_ms(6_000_000);
        node.check(&[("HLEN k", ":0")]);
    }
}
