//! What operators of a cell do with the data of Redis' clients.

use std::fs;
use std::net::SocketAddr;

use crate::common::redis::Client;
use crate::common::{Cell, Dir, binary, free_ports, refusal, strict_http, wait_for};

/// A cell of one server with a client of Redis.
struct Served {
    dir: Dir,
    cell: Cell,
    client: Client,
}

impl Served {
    fn start(name: &str, flags: &[&str]) -> Self {
        Self::start_in(Dir::new(name), flags)
    }

    fn start_in(dir: Dir, flags: &[&str]) -> Self {
        let resp_addr = SocketAddr::from(([127, 0, 0, 1], free_ports(1)));
        let cell = Cell::start_with(&dir, &[&["--resp", &resp_addr.to_string()], flags].concat());
        Self { dir, cell, client: Client::served(resp_addr) }
    }

    fn say(&mut self, line: &str) -> String {
        self.client.say(line)
    }

    fn operate(&self, what: &[&str]) -> String {
        let http = self.cell.http.to_string();
        let output = binary().arg("cell").args(what).args(["--http", &http]).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }
}

#[test]
fn the_debug_log_of_raft_calls_a_server_by_its_name() {
    let served = Served::start("raft-log", &["--log", "debug"]);
    let log = fs::read_to_string(served.dir.path().join("cell.log")).unwrap();
    let line = log.lines().find(|line| line.contains("became leader")).expect(&log);
    let (_, server) = line.split_once("raft_id=").expect(line);
    assert_eq!(server, "a", "{line}");
}

#[test]
fn a_backup_has_the_data_of_redis_clients() {
    let mut old = Served::start("backup-old", &[]);
    let file = old.dir.path().join("backup.json").to_str().unwrap().to_owned();
    old.operate(&["backup", &file]);
    assert!(fs::read_to_string(&file).unwrap().starts_with('['), "as without Redis");
    for line in ["set lock me px 600000", "rpush jobs a b c", "select 3", "hset h a 1", "select 0"]
    {
        old.say(line);
    }
    let said = old.operate(&["backup", &file]);
    assert!(said.starts_with("0 keys and 3 Redis keys are in "), "{said}");

    let mut new = Served::start("backup-new", &[]);
    assert_eq!(new.say("set jobs other"), "+OK");
    let http = new.cell.http.to_string();
    let refused = refusal(binary().args(["cell", "restore", &file, "--http", &http]));
    assert!(refused.contains("\"jobs\" exists with another value"), "{refused}");
    assert_eq!(new.say("dbsize"), ":1");
    let said = new.operate(&["restore", "--overwrite", &file]);
    assert_eq!(said, "0 keys and 3 Redis keys are restored\n");
    assert_eq!((new.say("lrange jobs 0 -1"), new.say("get lock")), ("a b c".into(), "me".into()));
    let left: u64 = new.say("pttl lock")[1..].parse().unwrap();
    assert!((1..=600_000).contains(&left), "{left}");
    assert_eq!((new.say("select 3"), new.say("hget h a")), ("+OK".into(), "1".into()));
    let again = new.operate(&["restore", &file]);
    assert!(again.contains("3 Redis keys are restored"), "{again}");
}

#[test]
fn keys_go_when_the_memory_is_taken_and_all_can_see_it() {
    let flags = ["--maxmemory", "1mb", "--maxmemory-policy", "allkeys-lru"];
    let mut served = Served::start("memory", &flags);
    for number in 0..100 {
        assert_eq!(served.say(&format!("setrange key:{number} 20000 x")), ":20001");
        assert_eq!(served.say("strlen key:0"), ":20001", "it is in use");
    }
    let keys: usize = served.say("dbsize")[1..].parse().unwrap();
    assert!((40..55).contains(&keys), "{keys}");
    assert_eq!(
        served.say("config get maxmemory*"),
        "maxmemory 1048576 maxmemory-policy allkeys-lru"
    );
    let info = served.say("info memory");
    assert!(info.contains("maxmemory:1048576") && info.contains("maxmemory_policy:allkeys-lru"));
    assert_eq!(served.say("slowlog reset"), "+OK");
    assert!(served.say("slowlog len").starts_with(':'));
    let status = served.operate(&["status"]);
    assert!(status.contains(" of 1 MiB (allkeys-lru). Clients of a: 1;"), "{status}");
    let http = served.cell.http;
    let top = binary().args(["top", &http.to_string()]).output().unwrap();
    assert!(String::from_utf8(top.stdout).unwrap().contains("(allkeys-lru)"));
    let mut metrics = strict_http().get(format!("http://{http}/metrics")).call().unwrap();
    let metrics = metrics.body_mut().read_to_string().unwrap();
    assert!(metrics.contains("rumormill_redis_max_bytes{policy=\"allkeys-lru\"} 1048576\n"));
    assert!(metrics.contains("rumormill_redis_clients 1\n"), "{metrics}");
}

#[test]
fn without_a_policy_writes_are_refused_when_the_memory_is_taken() {
    let mut served = Served::start("refused", &["--maxmemory", "1mb"]);
    let mut said = (0..100).map(|number| served.say(&format!("setrange key:{number} 20000 x")));
    let refused = said.find(|said| said != ":20001").unwrap();
    assert!(refused.starts_with("-OOM "), "{refused}");
    drop(said);
    assert_eq!((served.say("del key:0 key:1"), served.say("set a 1")), (":2".into(), "+OK".into()));
}

#[test]
fn functions_survive_a_restart_and_a_backup() {
    let mut old = Served::start("functions-old", &[]);
    let code =
        "redis.register_function('next', function(keys) return redis.call('incr', keys[1]) end)";
    assert_eq!(old.say(&format!("function load \"#!lua name=jobs\\n{code}\"")), "jobs");
    let file = old.dir.path().join("backup.json").to_str().unwrap().to_owned();
    old.operate(&["backup", &file]);
    assert_eq!(old.say("fcall next 1 n"), ":1");
    assert_eq!(old.say("hset h z 1 a 2 m 3"), ":3");

    let Served { dir, cell, .. } = old;
    drop(cell);
    let mut restarted = Served::start_in(dir, &[]);
    assert_eq!(
        (restarted.say("fcall next 1 n"), restarted.say("hkeys h")),
        (":2".into(), "z a m".into())
    );

    let mut new = Served::start("functions-new", &[]);
    new.operate(&["restore", &file]);
    assert_eq!((new.say("dbsize"), new.say("fcall next 1 n")), (":0".into(), ":1".into()));
}

#[test]
fn saving_is_confirmed_only_if_writes_are_synced_at_once() {
    let mut served = Served::start("save-always", &[]);
    assert_eq!((served.say("save"), served.say("waitaof 1 0 0")), ("+OK".into(), ":1 :0".into()));
    assert_eq!(served.say("bgsave"), "+Background saving started");
    assert!(served.say("lastsave")[1..].parse::<u64>().unwrap() > 1_700_000_000);
    let mut served = Served::start("save-everysec", &["--fsync", "everysec"]);
    assert!(
        ["save", "waitaof 1 0 0"].iter().all(|line| served.say(line).ends_with("--fsync always"))
    );
}

#[test]
fn the_sentinel_port_presents_itself_as_one_and_its_clients_are_listed() {
    let addr = SocketAddr::from(([127, 0, 0, 1], free_ports(1)));
    let mut served = Served::start("sentinel", &["--resp-sentinel", &addr.to_string()]);
    let mut other = Client::new(addr);
    assert!(served.say("info server").contains("redis_mode:standalone"));
    assert!(other.say("info server").contains("redis_mode:sentinel"));
    assert_eq!(other.say("role"), "sentinel mymaster");
    let port = served.client.0.get_ref().peer_addr().unwrap().port();
    wait_for("the leader is named", || {
        (other.say("sentinel get-master-addr-by-name any") == format!("127.0.0.1 {port}"))
            .then_some(())
    });
    other.send("select 3\r\nblpop jobs 0\r\n");
    let blocked = " flags=b db=3 sub=0 psub=0 ssub=0 multi=-1 cmd=blpop ";
    wait_for("it is listed", || served.say("client list").contains(blocked).then_some(()));
    assert!(served.say("client info").contains(" idle=0 flags=N db=0 "));
}

#[test]
fn a_client_that_half_closes_gets_what_a_blocking_command_has_popped() {
    let mut served = Served::start("half-close", &[]);
    let addr = served.client.0.get_ref().peer_addr().unwrap();
    let pop = || {
        let mut client = Client::new(addr);
        client.send("BLPOP jobs 0\r\n");
        client.0.get_ref().shutdown(std::net::Shutdown::Write).unwrap();
        std::io::read_to_string(client.0).unwrap()
    };
    // The end of input cancels the command, which may or may not have popped the element by then.
    for _ in 0..50 {
        assert_eq!(served.client.say("RPUSH jobs a"), ":1");
        let expected = match &*pop() {
            "*2\r\n$4\r\njobs\r\n$1\r\na\r\n" => ":0",
            "*-1\r\n" => ":1",
            other => panic!("{other:?}"),
        };
        assert_eq!(served.client.say("DEL jobs"), expected, "no element is lost");
    }
    // The client may as well have gone, so it does not wait, and no later element is popped for it.
    assert_eq!(pop(), "*-1\r\n");
    assert_eq!(served.client.say("RPUSH jobs a"), ":1");
    assert_eq!(served.client.say("LLEN jobs"), ":1");
}
