//! `kv-demo import` from a running Redis.

#[path = "../../../server/redis/tests/it/process.rs"]
pub(crate) mod process;

use std::net::SocketAddr;

use crate::common::redis::Client;
use crate::common::{Dir, Node, binary, free_ports};
use process::Process;

#[test]
#[ignore = "needs redis-server"]
fn a_node_names_what_it_does_not_keep_before_the_copy_begins() {
    let source = Process::start(&[]);
    let dir = Dir::new("import");
    let resp_addr = SocketAddr::from(([127, 0, 0, 1], free_ports(1)));
    // This first node serves only after 10 s, for which the import must wait.
    let data = dir.path().join("data");
    let _node = Node::start(
        &dir,
        "a",
        &["--resp", &resp_addr.to_string(), "--data-dir", data.to_str().unwrap()],
    );
    let (mut old, mut new) = (Client::served(source.addr.parse().unwrap()), Client::new(resp_addr));
    old.say("set color green");
    let import = || {
        let (from, to) = (format!("redis://{}", source.addr), resp_addr.to_string());
        binary().args(["import", &from, "--to", &to, "--switch", "--replace"]).output().unwrap()
    };
    old.say("hset prices apple 3");
    old.say("rpush jobs a");
    let output = import();
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(!output.status.success() && said.contains("lists (jobs in database 0)"), "{said}");
    assert_eq!(new.say("dbsize"), ":0");
    assert_eq!(old.say("del jobs"), ":1", "it takes writes");
    let code = "#!lua name=shop\\nredis.register_function('f', function() end)";
    assert_eq!(old.say(&format!("function load \"{code}\"")), "shop");
    let refused = import();
    let said = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success() && said.contains("--partial"), "{said}");
    assert_eq!(old.say("function flush"), "+OK");
    let output = import();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(new.say("get color"), "green");
    assert_eq!(new.say("hget prices apple"), "3");
}
