use kv_config::secret::Password;
use kv_store::{Limits, Now, Origin, Replica, Store};
use rumormill::{BootEpoch, Config, Identity, Incarnation, Instant, Node, NodeName, Params};
use rumormill_redis::clients::ClientInfo;
use rumormill_redis::introduction::Names;
use rumormill_redis::reply::Protocol;
use rumormill_redis::typed;

use super::super::session::{CommandEnv, Session, SharedState};
use super::*;

mod cache;
mod collections;
mod concurrent_expiry;
mod loading;

/// A store with one client, without a network.
struct Fixture {
    node: Node,
    replica: Replica,
    shared: SharedState,
    session: Session,
    now: Now,
    is_leaving: bool,
}

impl Fixture {
    fn new(password: Option<&str>) -> Self {
        Self::with("a", password)
    }

    fn cache() -> Self {
        let mut fixture = Self::new(None);
        fixture.shared.is_cache = true;
        fixture
    }

    fn named(name: &str) -> Self {
        Self::with(name, None)
    }

    /// Replicates all writes of each node to the other nodes.
    fn exchange(fixtures: &mut [Self]) {
        let news: Vec<_> =
            fixtures.iter_mut().map(|fixture| fixture.replica.store_mut().news(0, 1_200)).collect();
        for fixture in fixtures {
            fixture.advance_ms(1);
            for message in news.iter().flatten() {
                fixture.replica.receive(fixture.now, message).unwrap();
            }
        }
    }

    fn with(name: &str, password: Option<&str>) -> Self {
        let identity = Identity {
            name: NodeName::new(name).unwrap(),
            addr: "127.0.0.1:1".parse().unwrap(),
            incarnation: Incarnation(1),
            boot_epoch: BootEpoch(1),
        };
        let params = Params::try_from(Config::memberlist()).unwrap();
        let origin = Origin { name: name.as_bytes().into(), generation: 1 };
        let password = password.map(|text| Password::new(text.as_bytes()));
        let mut shared = SharedState { password, ..SharedState::default() };
        let info = ClientInfo {
            id: 9,
            addr: "127.0.0.1:2".parse().unwrap(),
            local: "127.0.0.1:6379".parse().unwrap(),
            since_ms: 0,
            names: Names::default(),
        };
        shared.clients.insert(1, info);
        Self {
            node: Node::new(Instant::ZERO, identity, params, [7; 32]),
            replica: Replica::new(Store::new(origin, Limits::default(), [7; 16]), [7; 16]),
            session: Session::new(1, &shared, 0),
            shared,
            now: Now { wall_ms: 1_000_000, steady_ms: 0 },
            is_leaving: false,
        }
    }

    fn advance_ms(&mut self, ms: u64) {
        self.now.wall_ms += ms;
        self.now.steady_ms += ms;
    }

    /// Runs an inline command and returns the encoded reply, with spaces for line breaks.
    fn send(&mut self, line: &str) -> String {
        let words = typed::split(line.as_bytes()).unwrap();
        let mut env = CommandEnv {
            replica: &mut self.replica,
            node: &self.node,
            now: self.now,
            shared: &mut self.shared,
            is_leaving: self.is_leaving,
        };
        let mut out = Vec::new();
        run(&words, &mut self.session, &mut env).encode(self.session.protocol, &mut out);
        let text = String::from_utf8_lossy(&out);
        text.strip_suffix("\r\n").unwrap_or(&text).replace("\r\n", " ")
    }

    /// Runs each command and asserts its reply.
    fn check(&mut self, cases: &[(&str, &str)]) {
        for (line, reply) in cases {
            assert_eq!(self.send(line), *reply, "{line}");
        }
    }
}

#[test]
fn values_are_set_read_and_deleted() {
    Fixture::new(None).check(&[
        ("GET a", "$-1"),
        ("set a 'b c'", "+OK"),
        ("GET a", "$3 b c"),
        ("SET a e", "+OK"),
        ("MSET b 1 c 2", "+OK"),
        ("MSET b 1 c", "-ERR wrong number of arguments for 'mset' command"),
        ("MGET a x b", "*3 $1 e $-1 $1 1"),
        ("STRLEN a", ":1"),
        ("EXISTS a a x", ":2"),
        ("TYPE a", "+string"),
        ("TYPE x", "+none"),
        ("DBSIZE", ":3"),
        ("DEL a b c x", ":3"),
        ("UNLINK a", ":0"),
        ("DBSIZE", ":0"),
        ("RANDOMKEY", "$-1"),
        ("SET '' x", "-ERR the key is empty"),
    ]);
}

#[test]
fn counters_keep_their_expiry() {
    Fixture::new(None).check(&[
        ("INCR n", ":1"),
        ("INCRBY n 41", ":42"),
        ("DECR n", ":41"),
        ("DECRBY n -9", ":50"),
        ("GET n", "$2 50"),
        ("EXPIRE n 10", ":1"),
        ("INCR n", ":51"),
        ("TTL n", ":10"),
        ("SET t x", "+OK"),
        ("INCR t", "-ERR value is not an integer or out of range"),
        ("INCRBY n x", "-ERR value is not an integer or out of range"),
        ("DECRBY n -9223372036854775808", "-ERR decrement would overflow"),
    ]);
}

#[test]
fn keys_expire_on_time() {
    let mut fixture = Fixture::new(None);
    fixture.check(&[
        ("SET a 1 EX 10", "+OK"),
        ("TTL a", ":10"),
        ("EXPIRETIME a", ":1010"),
        ("SET a 2 KEEPTTL", "+OK"),
        ("PTTL a", ":10000"),
        ("GETEX a PERSIST", "$1 2"),
        ("TTL a", ":-1"),
        ("PERSIST a", ":0"),
        ("EXPIRE a 5 XX", ":0"),
        ("EXPIRE a 5 GT", ":0"),
        (
            "EXPIRE a 5 NX GT",
            "-ERR NX and XX, GT or LT options at the same time are not compatible",
        ),
        ("EXPIRE a 5 LT", ":1"),
        ("PEXPIREAT a 1007000 GT", ":1"),
        ("EXPIRE a 9 NX", ":0"),
        ("SETEX b 7 x", "+OK"),
        ("PSETEX c 8000 x", "+OK"),
        ("TTL x", ":-2"),
        ("SET d 1 EX 0", "-ERR invalid expire time in 'set' command"),
        ("SET d 1 EX 5 PX 5", "-ERR syntax error"),
        ("SETEX d 9223372036854775807 1", "-ERR invalid expire time in 'setex' command"),
    ]);
    fixture.advance_ms(6_999);
    fixture.check(&[("MGET a b c", "*3 $1 2 $1 x $1 x"), ("EXPIRE c -1", ":1")]);
    fixture.advance_ms(1);
    fixture.check(&[("MGET a b c", "*3 $-1 $-1 $-1"), ("DBSIZE", ":0"), ("EXPIRE a 1", ":0")]);
}

#[test]
fn expiry_is_rounded_to_seconds_and_a_past_expiry_deletes() {
    Fixture::new(None).check(&[
        ("SET a 1 PXAT 1007600", "+OK"),
        ("EXPIRETIME a", ":1008"),
        ("PERSIST a", ":1"),
        ("EXPIRE a -1 LT", ":1"),
        ("EXISTS a", ":0"),
    ]);
}

#[test]
fn deleting_a_missing_key_is_still_a_write() {
    let mut fixture = Fixture::cache();
    for (number, line) in (1..).zip([
        "DEL a",
        "UNLINK b",
        "GETDEL c",
        "EXPIRE d -1",
        "EXPIREAT e 1",
        "GETEX f PXAT 1",
    ]) {
        assert!([":0", "$-1"].contains(&&*fixture.send(line)), "{line}");
        assert_eq!(fixture.replica.store().last_write(), number, "{line}");
    }
    fixture.check(&[
        ("DEL ''", ":0"),
        ("EXPIRE g -1 NX", ":0"),
        ("EXPIRE g 5 GT", ":0"),
        ("DBSIZE", ":0"),
    ]);
    assert_eq!(fixture.replica.store().last_write(), 6);
}

#[test]
fn a_scan_finds_every_key_once() {
    let mut fixture = Fixture::new(None);
    for number in 0..25 {
        fixture.send(&format!("SET k{number} x"));
    }
    let (mut found, mut cursor) = (Vec::new(), "0".to_owned());
    loop {
        let reply = fixture.send(&format!("SCAN {cursor} MATCH k?* COUNT 10"));
        let words: Vec<&str> = reply.split(' ').collect();
        cursor = words[2].to_owned();
        found.extend(
            words[4..].iter().filter(|word| word.starts_with('k')).map(|&word| word.to_owned()),
        );
        if cursor == "0" {
            break;
        }
    }
    found.sort();
    found.dedup();
    assert_eq!(found.len(), 25);
    fixture.check(&[
        ("KEYS k1?", &expected_keys(&found)),
        ("SCAN 0 TYPE hash COUNT 100", "*2 $1 0 *0"),
        ("SCAN x", "-ERR invalid cursor"),
        ("SCAN 0 COUNT 0", "-ERR syntax error"),
    ]);
}

/// Returns the expected reply for the ten keys from `k10` on, in insertion order.
fn expected_keys(found: &[String]) -> String {
    let keys = found.iter().filter(|key| key.len() == 3 && key.starts_with("k1"));
    format!("*10 {}", keys.map(|key| format!("$3 {key}")).collect::<Vec<_>>().join(" "))
}

/// A call of each command that needs a cell or a cache, apart from `WATCH`.
#[rustfmt::skip]
const CACHE_ONLY_CALLS: &[&str] = &[
    "SET a 1 NX", "SET a 1 EX 5 XX", "SETNX a 1", "MSETNX a 1", "HSETNX a f 1", "RENAMENX a b", "FLUSHALL", "FLUSHDB",
    "EVAL x 0", "EVAL_RO x 0", "EVALSHA x 0", "EVALSHA_RO x 0", "SCRIPT EXISTS x", "SCRIPT FLUSH", "SCRIPT LOAD x",
    "APPEND a x", "SETRANGE a 0 x", "SETBIT a 0 1", "BITFIELD a SET u1 0 1", "INCRBYFLOAT a 1", "HINCRBYFLOAT a f 1",
    "GETDEL a", "GETSET a 1", "SPOP a", "ZPOPMIN a", "ZPOPMAX a", "ZMPOP 1 a MIN",
    "SET a 1 GET", "SET a 1 EX 5 get", "SMOVE a b m", "BITOP OR a a b",
    "ZADD a NX 1 m", "ZADD a xx 1 m", "ZADD a GT 1 m", "ZADD a LT 1 m", "ZADD a CH INCR GT 1 m",
    "GEOADD a NX 1 1 m", "GEOADD a CH XX 1 1 m",
];

#[test]
fn commands_that_do_not_merge_are_rejected_outside_cache_mode() {
    let mut fixture = Fixture::new(None);
    for line in CACHE_ONLY_CALLS.iter().chain(&["WATCH a"]) {
        let reply = fixture.send(line);
        let name = line.split(' ').next().unwrap();
        assert!(reply.starts_with(&format!("-ERR {name} ")), "{reply}");
        let after_cell = reply.split_once("kv-demo cell").unwrap().1;
        assert!(after_cell.contains("--cache") && after_cell.contains("may miss keys"), "{reply}");
        assert!(!Fixture::cache().send(line).contains("--cache"), "{line}");
        let info = format!("COMMAND INFO {name}");
        assert_eq!(fixture.send(&info), Fixture::cache().send(&info));
    }
    assert_eq!(fixture.replica.store().last_write(), 0);
}

#[test]
fn a_node_with_a_disputed_clock_sets_no_expiry_but_takes_other_writes() {
    let mut fixture = Fixture::new(None);
    fixture.shared.is_clock_disputed = true;
    fixture.check(&[
        ("SET EX PX", "+OK"),
        ("GETEX EX PERSIST", "$2 PX"),
        ("SET a 1 KEEPTTL", "+OK"),
    ]);
    let with_unit = ["EX", "px", "EXAT", "PXAT"]
        .map(|unit| [format!("SET a 2 {unit} 9"), format!("GETEX a {unit} 9")]);
    let others = [
        "SETEX a 9 2",
        "PSETEX a 9 2",
        "EXPIRE a 9",
        "PEXPIRE a 9",
        "EXPIREAT a 9",
        "PEXPIREAT a 9",
    ];
    for command in with_unit.iter().flatten().map(String::as_str).chain(others) {
        assert!(fixture.send(command).starts_with("-MISCONF this node's clock"), "{command}");
    }
    fixture.check(&[("GET a", "$1 1"), ("TTL a", ":-1")]);
}

#[test]
fn no_other_command_needs_cache_mode() {
    for command in TABLE.iter().filter(|command| matches!(command.run, Handler::Cache(_))) {
        let start = command.name.replace('|', " ").to_ascii_uppercase() + " ";
        let is_listed = |line: &&str| format!("{line} ").starts_with(&start);
        assert!(CACHE_ONLY_CALLS.iter().any(is_listed), "{start}");
    }
    Fixture::new(None).check(&[
        ("BITFIELD_RO a GET u1 0", "*1 :0"),
        ("SET GET NX", "+OK"),
        ("RENAME GET a", "+OK"),
        ("ZADD NX 1 XX 2 GT", ":2"),
        ("ZADD NX CH 3 LT", ":1"),
        ("ZADD NX INCR 1 LT", "$1 4"),
        ("GEOADD XX CH 1 1 NX", ":1"),
    ]);
}

#[test]
fn a_transaction_executes_completely_or_not_at_all() {
    Fixture::new(None).check(&[
        ("EXEC", "-ERR EXEC without MULTI"),
        ("MULTI", "+OK"),
        ("SET a 1", "+QUEUED"),
        ("INCR a", "+QUEUED"),
        ("WAIT 1 0", "+QUEUED"),
        ("SET t x", "+QUEUED"),
        ("INCR t", "+QUEUED"),
        ("EXEC", "*5 +OK :2 :0 +OK -ERR value is not an integer or out of range"),
        ("MULTI", "+OK"),
        ("SET a 3", "+QUEUED"),
        ("GETT a", "-ERR unknown command 'GETT', with args beginning with: 'a' "),
        ("EXEC", "-EXECABORT Transaction discarded because of previous errors."),
        ("MULTI", "+OK"),
        ("SET a 3", "+QUEUED"),
        ("SUBSCRIBE c", "-ERR Command not allowed inside a transaction"),
        ("DISCARD", "+OK"),
        ("GET a", "$1 2"),
    ]);
}

#[test]
fn a_rejected_command_aborts_the_transaction() {
    let mut fixture = Fixture::new(None);
    let refused = |reply: String| reply.starts_with("-ERR ");
    for line in CACHE_ONLY_CALLS.iter().chain(&["GET"]) {
        fixture.check(&[("MULTI", "+OK"), ("SET a 1", "+QUEUED")]);
        assert!(refused(fixture.send(line)), "{line}");
        assert!(fixture.send("EXEC").starts_with("-EXECABORT "), "{line}");
    }
    assert!(refused(fixture.send("WATCH a")));
    fixture.check(&[("MULTI", "+OK"), ("SET a 1", "+QUEUED")]);
    assert!(fixture.send("EXEC").starts_with("-EXECABORT "));
    fixture.check(&[
        ("GET a", "$-1"),
        ("MULTI", "+OK"),
        ("SET a 1", "+QUEUED"),
        ("EXEC", "*1 +OK"),
    ]);
    assert!(refused(fixture.send("WATCH a")));
    fixture.check(&[
        ("UNWATCH", "+OK"),
        ("MULTI", "+OK"),
        ("SET a 2", "+QUEUED"),
        ("EXEC", "*1 +OK"),
    ]);
    fixture.check(&[("MULTI", "+OK"), ("SET a 3", "+QUEUED")]);
    fixture.is_leaving = true;
    assert!(fixture.send("EXEC").starts_with("-EXECABORT "), "the others would not get it");
}

#[test]
fn command_docs_and_client_list_work() {
    let mut fixture = Fixture::new(None);
    let docs = fixture.send("COMMAND DOCS expire client");
    assert!(docs.starts_with("*4 $6 expire *8 $7 summary $"), "{docs}");
    for part in
        ["$3 key $4 type $3 key", "$5 token $2 NX", "+optional", "$11 subcommands", "client|id"]
    {
        assert!(docs.contains(part), "{part}");
    }
    assert!(fixture.send("COMMAND DOCS").len() > 10_000);
    assert!(fixture.send("CLIENT HELP").contains("CLIENT LIST"));
    assert!(fixture.send("CLIENT LIST ID 9").contains("id=9 "));
    assert!(fixture.send("CLIENT LIST TYPE normal").contains("id=9 "));
    fixture.check(&[
        ("CLIENT LIST ID 8", "$0 "),
        ("CLIENT LIST ID", "-ERR syntax error"),
        ("CLIENT LIST ID x", "-ERR Invalid client ID"),
        ("CLIENT LIST TYPE x", "-ERR Unknown client type 'x'"),
    ]);
}

#[test]
fn unauthenticated_clients_are_rejected() {
    let mut fixture = Fixture::new(Some("s3cret"));
    for line in ["GET a", "SET a 1", "PING", "INFO", "HELLO 3", "CLIENT LIST", "SUBSCRIBE a"] {
        assert!(fixture.send(line).starts_with("-NOAUTH "), "{line}");
    }
    for line in ["AUTH wrong", "AUTH other s3cret", "HELLO 3 AUTH default wrong", "AUTH ''"] {
        assert!(fixture.send(line).starts_with("-WRONGPASS "), "{line}");
    }
    fixture.check(&[("AUTH s3cret", "+OK"), ("PING", "+PONG"), ("RESET", "+RESET")]);
    assert!(fixture.send("PING").starts_with("-NOAUTH "));
    assert!(
        fixture.send("HELLO 3 AUTH default s3cret SETNAME x").starts_with("%7 $6 server $5 redis")
    );
    fixture.check(&[("CLIENT GETNAME", "$1 x"), ("GET a", "_")]);
}

#[test]
fn handshake_commands_of_client_libraries_work() {
    let mut fixture = Fixture::new(None);
    assert!(fixture.send("HELLO").starts_with("*14 $6 server"));
    assert!(fixture.send("HELLO 4").starts_with("-NOPROTO "));
    let info = fixture.send("INFO");
    for part in ["loading:0", "redis_version:", "role:master", "# Gossip"] {
        assert!(info.contains(part), "{part}");
    }
    assert!(
        fixture.send("INFO server").contains("redis_version")
            && !fixture.send("INFO server").contains("role")
    );
    fixture.check(&[
        ("CLIENT SETINFO lib-name redis-py", "+OK"),
        ("CLIENT ID", ":9"),
        (
            "CLIENT SETNAME 'a b'",
            "-ERR Client names cannot contain spaces, newlines or special characters.",
        ),
        (
            "COMMAND INFO get nothing",
            "*2 *10 $3 get :2 *2 +readonly +fast :1 :1 :1 *0 *0 *0 *0 $-1",
        ),
        ("CONFIG GET save", "*2 $4 save $0 "),
        ("CONFIG GET append*", "*2 $10 appendonly $2 no"),
        ("SELECT 0", "+OK"),
        ("SELECT 1", "-ERR DB index is out of range"),
        ("ECHO x", "$1 x"),
        ("PING x", "$1 x"),
        ("TIME", "*2 $4 1000 $1 0"),
        ("GET", "-ERR wrong number of arguments for 'get' command"),
        ("CLIENT ID x", "-ERR wrong number of arguments for 'client|id' command"),
        ("CLIENT x", "-ERR unknown subcommand 'x'. Try CLIENT HELP."),
    ]);
    assert!(fixture.send("CLIENT INFO").contains("lib-name=redis-py"));
    fixture.check(&[("QUIT", "+OK")]);
    assert!(fixture.session.is_over);
}

#[test]
fn subscribers_receive_published_messages() {
    let mut fixture = Fixture::new(None);
    fixture.check(&[
        ("SUBSCRIBE a b", "*3 $9 subscribe $1 a :1 *3 $9 subscribe $1 b :2"),
        ("PSUBSCRIBE a*", "*3 $10 psubscribe $2 a* :3"),
        ("PING", "*2 $4 pong $0 "),
    ]);
    assert!(fixture.send("GET a").starts_with("-ERR "), "answers could be taken for messages");
    fixture.session.protocol = Protocol::Resp3;
    fixture.check(&[
        ("PUBLISH a x", ":2"),
        ("PUBLISH c x", ":0"),
        ("PUBSUB CHANNELS", "*2 $1 a $1 b"),
        ("PUBSUB NUMSUB a c", "*4 $1 a :1 $1 c :0"),
        ("PUBSUB NUMPAT", ":1"),
    ]);
    let mut out = Vec::new();
    for (client, push) in core::mem::take(&mut fixture.shared.topics.mail) {
        assert_eq!(client, 1);
        push.encode(Protocol::Resp3, &mut out);
    }
    let received = String::from_utf8(out).unwrap().replace("\r\n", " ");
    assert_eq!(received, ">3 $7 message $1 a $1 x >4 $8 pmessage $2 a* $1 a $1 x ");
    fixture.check(&[
        ("UNSUBSCRIBE", ">3 $11 unsubscribe $1 a :2 >3 $11 unsubscribe $1 b :1"),
        ("PUNSUBSCRIBE a*", ">3 $12 punsubscribe $2 a* :0"),
        ("UNSUBSCRIBE", ">3 $11 unsubscribe _ :0"),
        ("PUBLISH a x", ":0"),
    ]);
}

#[test]
fn a_wait_is_for_the_last_write_of_this_client() {
    let mut fixture = Fixture::new(None);
    fixture.check(&[("SET a 1", "+OK"), ("GET a", "$1 1"), ("WAIT 2 500", "")]);
    let wait = fixture.session.wait.take().unwrap();
    assert_eq!((wait.write, wait.members, wait.until_ms), (1, 2, Some(500)));
    assert!(fixture.send("WAIT 0 -1").starts_with("-ERR "));
}

#[test]
fn a_leaving_node_rejects_writes() {
    let mut fixture = Fixture::new(None);
    fixture.send("SET a 1");
    fixture.is_leaving = true;
    assert!(fixture.send("SET a 2").starts_with("-READONLY this node is leaving"));
    fixture.check(&[("GET a", "$1 1")]);
}

#[test]
fn a_message_that_cannot_reach_other_nodes_is_refused() {
    let mut fixture = Fixture::new(None);
    let long_channel = format!("PUBLISH {} hello", "c".repeat(65_535));
    assert_eq!(fixture.send(&long_channel), ":0", "a node that is alone sends nothing");
    assert!(fixture.shared.topics.news.is_empty());
    fixture.replica.set_members(fixture.now, [&b"b"[..]]);
    assert!(fixture.send(&long_channel).starts_with("-ERR the channel's name is too long"));
    assert_eq!(fixture.send("PUBLISH news hello"), ":0");
    fixture.is_leaving = true;
    assert!(fixture.send("PUBLISH news bye").starts_with("-READONLY this node is leaving"));
    assert_eq!(fixture.shared.topics.news.len(), 1);
}

#[test]
fn only_commands_that_cause_traffic_wait_for_the_network() {
    let traffic = |line: &str| traffic(&typed::split(line.as_bytes()).unwrap());
    assert_eq!(["GET k", "PING", "SUBSCRIBE c", "NONSENSE"].map(traffic), [Traffic::None; 4]);
    assert_eq!(["SET k v", "del k", "HSET k f v"].map(traffic), [Traffic::Writes; 3]);
    assert_eq!(["PUBLISH c m", "EXEC", "EVAL script 0"].map(traffic), [Traffic::Messages; 3]);
}

#[test]
fn gossip_subcommands_describe_cluster_and_keys() {
    let mut fixture = Fixture::new(None);
    fixture.send("SET k 1");
    assert_eq!(
        fixture.send("GOSSIP MEMBERS"),
        "*1 *6 $4 name $1 a $4 addr $11 127.0.0.1:1 $5 state $5 alive"
    );
    assert!(fixture.send("GOSSIP HEALTH").starts_with("*12 $6 health :0"));
    assert_eq!(fixture.send("GOSSIP DIGEST").len(), "$16 ".len() + 16);
    let known = fixture.send("GOSSIP KEY k");
    assert!(known.starts_with("*1 ") && known.ends_with("by a (1), its write 1"), "{known}");
    assert_eq!(fixture.send("GOSSIP KEY unknown"), "*0");
    fixture.send("HSET h a 1 b 2");
    fixture.check(&[("GOSSIP KEY h", "*1 $17 hash, elements: 2"), ("DBSIZE", ":2")]);
    assert!(fixture.send("INFO keyspace").contains("keys=2,"));
}
