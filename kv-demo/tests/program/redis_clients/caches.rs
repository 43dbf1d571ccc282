//! Caches in a cluster with nodes that are no caches.

use super::start;
use crate::common::redis::Client;
use crate::common::{Dir, binary, wait_for};

const CACHE: [&str; 5] = ["--cache", "--maxmemory", "2mb", "--maxmemory-policy", "allkeys-lru"];
/// Number of values of 50 kB, which together exceed the memory of a cache.
const KEYS: usize = 60;

fn fill(client: &mut Client) {
    let value = "x".repeat(50_000);
    for number in 0..KEYS {
        // The value is too long for an inline command.
        let command = format!("*3\r\n$3\r\nSET\r\n$8\r\norder:{number:02}\r\n$50000\r\n{value}");
        assert_eq!(client.ask(&command), "+OK");
    }
}

fn wait_for_reply(client: &mut Client, command: &str, start: &str) {
    let what = format!("{command} gets {start}");
    wait_for(&what, || client.ask(command).starts_with(start).then_some(()));
}

#[test]
fn a_cache_evicts_nothing_until_the_node_that_is_no_cache_is_forgotten() {
    let dir = Dir::new("cache-beside-node");
    let (mut node, node_addr) = start(&dir, "durable", &[]);
    fill(&mut Client::new(node_addr));
    let (cache, addr) = start(&dir, "small", &[&CACHE[..], &["--join", &node.join()]].concat());
    let (mut client, all_keys) = (Client::new(addr), format!(":{KEYS}"));
    wait_for_reply(&mut client, "DBSIZE", &all_keys);
    let mut check_ban = || {
        for command in ["SET page 1", "HSET hash f 1", "INCR hits", "APPEND page 1"] {
            let reply = client.ask(command);
            assert!(reply.starts_with("-OOM ") && reply.contains("node durable"), "{reply}");
        }
        assert_eq!(client.ask("DBSIZE"), all_keys);
    };
    check_ban();

    node.kill();
    cache.wait_live(1);
    check_ban();

    let forget = binary().args(["forget", "durable", "--http", &cache.http.to_string()]).output();
    assert!(forget.unwrap().status.success());
    assert_eq!(client.ask("SET page 1"), "+OK");
}

#[test]
fn evictions_begin_when_the_last_node_has_restarted_as_a_cache() {
    let dir = Dir::new("cache-converted");
    let (cache, addr) = start(&dir, "small", &CACHE);
    let seed = cache.join();
    let (mut node, node_addr) = start(&dir, "durable", &["--join", &seed]);
    wait_for_reply(&mut Client::new(node_addr), "DBSIZE", ":0");
    cache.wait_live(2);
    fill(&mut Client::new(node_addr));
    let mut client = Client::new(addr);
    wait_for_reply(&mut client, "DBSIZE", &format!(":{KEYS}"));

    node.signal("TERM");
    node.wait_end();
    cache.wait_live(1);
    assert!(client.ask("SET page 1").starts_with("-OOM "), "a node that has left may return");

    let _converted = start(&dir, "durable", &[&CACHE[..], &["--join", &seed]].concat());
    wait_for_reply(&mut client, "SET page 1", "+OK");
}
