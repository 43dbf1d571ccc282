//! `kv-demo kv list` and `kv-demo kv delete --recurse` at a node.

use std::net::SocketAddr;

use crate::common::redis::Client;
use crate::common::{Dir, Node, binary, free_ports};

#[test]
fn a_prefix_deletes_exactly_the_keys_that_it_lists_whatever_their_types() {
    let (dir, resp) = (Dir::new("listing"), SocketAddr::from(([127, 0, 0, 1], free_ports(1))));
    let node = Node::start(&dir, "a", &["--resp", &resp.to_string()]);
    let run = |line: &str| {
        let mut command = binary();
        command.args(line.split(' ')).args(["--http", &node.http.to_string()]);
        let output = command.output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).unwrap().split_whitespace().collect::<Vec<_>>().join(" ")
    };
    let mut client = Client::served(resp);
    // This set is larger than a batch of deletes.
    let members = (0..700).map(|number| number.to_string()).collect::<Vec<_>>().join(" ");
    for write in ["set user:a v", "hset user:b f v", "hset uses f v", "sadd usep m", "set z v"] {
        assert!(!client.say(write).starts_with('-'), "{write}");
    }
    assert_eq!(run("kv list user"), "user:a user:b");
    // The sorted keys are cached now, and must follow these writes.
    for write in [
        &format!("sadd user:c {members}"),
        "zadd user:d 1 m",
        "pfadd user:e m",
        "rename user:b user:f",
        "copy user:c user:g",
    ] {
        assert!(!client.say(write).starts_with('-'), "{write}");
    }
    assert_eq!(run("kv list user"), "user:a user:c user:d user:e user:f user:g");
    run("kv delete --recurse user");
    assert_eq!((&*run("kv list"), &*client.say("dbsize")), ("usep uses z", ":3"));
}
