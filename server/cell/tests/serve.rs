//! Servers on loopback, with disks.

use std::path::PathBuf;
use std::time::Duration;

use rumormill::{Config, NodeName, Params};
use rumormill_coord::cell::request::Freshness;
use rumormill_coord::command::{Command, Condition, Op, Outcome};
use rumormill_coord::disk::Fsync;
use rumormill_coord::serve::{Options, Server};
use rumormill_tokio::NodeOptions;

pub(crate) fn options(name: &str, folder: PathBuf) -> Options {
    let params = Params::try_from(Config::memberlist()).unwrap();
    let bind = "127.0.0.1:0".parse().unwrap();
    Options {
        node: NodeOptions::new(NodeName::new(name).unwrap(), bind, params),
        seeds: Vec::new(),
        folder,
        fsync: Fsync::Always,
        expect: 3,
        peers: None,
        http: None,
        tags: Vec::new(),
    }
}

fn put(key: &'static str, value: &'static str) -> Command {
    let (key, value) = (key.into(), value.into());
    let set = Op::Set { key, value, flags: None, condition: Condition::Always, owner: None };
    Command::Txn(vec![set])
}

/// In ChubbyGo each start drew another number, and a server was a stranger to those that knew it.
#[tokio::test]
async fn a_server_that_starts_again_is_the_same_one() {
    let folder = tempfile::tempdir().unwrap();
    let first = Server::start(options("a", folder.path().join("a"))).await.unwrap();
    let id = first.id();
    first.stop().await;
    let again = Server::start(options("a", folder.path().join("a"))).await.unwrap();
    assert_eq!(again.id(), id);
    again.stop().await;
}

#[tokio::test]
async fn three_servers_find_each_other_and_keep_what_they_answered() {
    let folder = tempfile::tempdir().unwrap();
    let mut servers = Vec::new();
    let mut seeds = Vec::new();
    for name in ["a", "b", "c"] {
        let options = Options { seeds: seeds.clone(), ..options(name, folder.path().join(name)) };
        let server = Server::start(options).await.unwrap();
        seeds.push(server.cluster().local_addr());
        servers.push(server);
    }
    let began = tokio::time::Instant::now();
    while servers[0].handle().write(put("k", "first"), None).await.is_err() {
        assert!(began.elapsed() < Duration::from_secs(20), "they do not become a cell");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    println!("a cell after {:?}", began.elapsed());
    for server in &servers {
        let written = server.handle().write(put("k", "then"), None).await;
        assert!(matches!(written, Ok(Outcome::Done(_))), "{written:?}");
        let read = |cell: &rumormill_coord::cell::Cell| cell.state().get(b"k").unwrap().value;
        assert_eq!(server.handle().read(Freshness::Agreed, None, read).await.unwrap(), "then");
    }
    for server in servers {
        server.stop().await;
    }
}
