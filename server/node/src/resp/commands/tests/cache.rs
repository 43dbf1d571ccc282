//! Tests of cache mode.

use kv_store::FullPolicy;
use rumormill_redis::data::{AccessTracker, Memory};

use super::super::super::keyspace;
use super::*;

#[test]
fn a_cache_evaluates_conditions_locally() {
    Fixture::cache().check(&[
        ("SET a 1 NX EX 10", "+OK"),
        ("SET a 2 NX", "$-1"),
        ("TTL a", ":10"),
        ("SET a 2 XX GET", "$1 1"),
        ("SET b 2 XX", "$-1"),
        ("SETNX a 3", ":0"),
        ("SETNX b 3", ":1"),
        ("MSETNX b 1 c 1", ":0"),
        ("HSETNX h f 1", ":1"),
        ("HSETNX h f 2", ":0"),
        ("RENAMENX a b", ":0"),
        ("DBSIZE", ":3"),
        ("FLUSHDB ASYNC", "+OK"),
        ("DBSIZE", ":0"),
        ("FLUSHALL NOW", "-ERR syntax error"),
    ]);
}

#[test]
fn a_cache_pops_and_replaces_what_its_own_replica_holds() {
    let wrong_type = "-WRONGTYPE Operation against a key holding the wrong kind of value";
    Fixture::cache().check(&[
        ("GETSET a 1", "$-1"),
        ("GETSET a 2", "$1 1"),
        ("SET a 3 GET", "$1 2"),
        ("GETDEL a", "$1 3"),
        ("EXISTS a", ":0"),
        ("SADD s m", ":1"),
        ("GETSET s 1", wrong_type),
        ("GETDEL s", wrong_type),
        ("SMOVE s t m", ":1"),
        ("SPOP t", "$1 m"),
        ("ZADD z 1 a 2 b 3 c", ":3"),
        ("ZPOPMIN z", "*2 $1 a $1 1"),
        ("ZPOPMAX z", "*2 $1 c $1 3"),
        ("ZMPOP 1 z MIN", "*2 $1 z *1 *2 $1 b $1 2"),
        ("BITFIELD b INCRBY u8 0 7", "*1 :7"),
        ("KEYS *", "*1 $1 b"),
    ]);
}

#[test]
fn a_change_of_a_watched_key_aborts_the_transaction() {
    let mut fixture = Fixture::cache();
    for (change, reply) in [("SET a 2", "*-1"), ("HSET h f 2", "*-1"), ("SET x 2", "*1 +OK")] {
        fixture.check(&[("WATCH a h", "+OK")]);
        fixture.send(change);
        fixture.check(&[("MULTI", "+OK"), ("SET b 1", "+QUEUED"), ("EXEC", reply)]);
    }
    fixture.check(&[("WATCH a", "+OK"), ("SET a 3", "+OK"), ("UNWATCH", "+OK")]);
    fixture.check(&[("MULTI", "+OK"), ("SET b 1", "+QUEUED"), ("EXEC", "*1 +OK")]);
}

#[test]
fn a_watched_key_that_is_created_and_deleted_aborts_the_transaction() {
    let mut fixture = Fixture::cache();
    for (changes, reply) in [
        (&["SET k 1", "DEL k"][..], "*-1"),
        (&["HSET k f 1", "HDEL k f"], "*-1"),
        (&["SADD k m", "DEL k"], "*-1"),
        (&["DEL k", "SET other 1", "DEL other"], "*1 +OK"),
        (&["SET k 1", "DEL k", "UNWATCH"], "*1 +OK"),
        (&["SET k 1", "DEL k", "UNWATCH", "WATCH k"], "*1 +OK"),
    ] {
        fixture.check(&[("WATCH k", "+OK")]);
        for change in changes {
            fixture.send(change);
        }
        fixture.check(&[("MULTI", "+OK"), ("SET b 1", "+QUEUED"), ("EXEC", reply)]);
    }
}

#[test]
fn a_string_that_would_be_too_long_is_refused_before_it_is_built() {
    let too_long = "-ERR the value has 400000001 bytes: use 1048576 at most";
    let mut fixture = Fixture::cache();
    for words in
        ["SETBIT k 3200000000 1", "SETRANGE k 400000000 x", "BITFIELD k SET u8 3200000000 1"]
    {
        // Only a script can see whether the command has built the string.
        let call = words.replace(' ', "', '");
        let script = format!("EVAL \"redis.pcall('{call}') return redis.call('STRLEN', 'k')\" 0");
        fixture.check(&[(words, too_long), (&script, ":0")]);
    }
    fixture.check(&[("SETRANGE k 1048575 x", ":1048576"), ("SETBIT k 8388607 1", ":0")]);
}

#[test]
fn a_random_member_is_not_copied_beyond_the_length_of_a_reply() {
    // Two million copies would take a terabyte.
    let fill = "EVAL \"return redis.call('HSET', 'h', 'f', string.rep('x', 500000))\" 0";
    let too_long = "-ERR the answer is too long: ask for less at a time";
    Fixture::cache().check(&[(fill, ":1"), ("HRANDFIELD h -2000000 WITHVALUES", too_long)]);
}

const RATE_LIMIT_SCRIPT: &str = "\"local n = redis.call('INCR', KEYS[1]) \
    if n == 1 then redis.call('EXPIRE', KEYS[1], ARGV[1]) end return n\"";

#[test]
fn scripts_run_on_the_store() {
    let mut fixture = Fixture::cache();
    fixture.check(&[
        (&format!("EVAL {RATE_LIMIT_SCRIPT} 1 hits 10"), ":1"),
        (&format!("EVAL {RATE_LIMIT_SCRIPT} 1 hits 10"), ":2"),
        ("GET hits", "$1 2"),
        ("TTL hits", ":10"),
        (
            "EVAL \"redis.call('ZADD', KEYS[1], 1, 'a') return redis.call('ZCARD', KEYS[1])\" 1 z",
            ":1",
        ),
        ("ZRANGE z 0 -1", "*1 $1 a"),
        ("SCRIPT LOAD 'return 1'", "$40 e0e1f9fabfc9d4800c877a703b823ac0578ff8db"),
        ("EVALSHA e0e1f9fabfc9d4800c877a703b823ac0578ff8db 0", ":1"),
        ("SCRIPT EXISTS x", "*1 :0"),
    ]);
    let reply = fixture.send("EVAL 'while true do end' 0");
    assert!(reply.contains("took too long"), "{reply}");
}

#[test]
fn scripts_can_access_undeclared_keys() {
    let mut fixture = Fixture::cache();
    fixture.check(&[
        ("MSET w:1 7 w:2 x other 1", "+OK"),
        ("HSET w:h a 1", ":1"),
        ("EVAL \"return redis.call('INCR', KEYS[1] .. ':1')\" 1 w", ":8"),
        ("GET w:1", "$1 8"),
        ("EVAL \"return redis.call('HGET', 'w:h', 'a')\" 0", "$1 1"),
        ("EVAL \"redis.call('DEL', 'w:2') redis.call('SET', 'w:3', 1) return #redis.call('KEYS', 'w:*')\" 0", ":3"),
        ("EVAL \"return redis.call('DEL', unpack(redis.call('KEYS', KEYS[1])))\" 1 w:*", ":3"),
        ("KEYS *", "*1 $5 other"),
        ("EVAL \"return redis.call('SELECT', 0)\" 0", "+OK"),
        ("EVAL \"return redis.call('PUBLISH', 'c', 'x')\" 0", ":0"),
    ]);
    assert_eq!(fixture.shared.topics.news, [(Bytes::from("c"), Bytes::from("x"))]);
}

#[test]
fn scripts_read_their_own_writes_and_a_timeout_discards_them() {
    let mut fixture = Fixture::cache();
    fixture.check(&[
        ("ZADD z 1 a 3 c", ":2"),
        (
            "EVAL \"redis.call('ZADD', KEYS[1], 2, 'b') redis.call('ZREM', KEYS[1], 'a') \
                redis.call('RENAME', KEYS[1], 'y') return redis.call('ZRANGE', 'y', 0, -1)\" 1 z",
            "*2 $1 b $1 c",
        ),
        ("ZRANGE y 0 -1", "*2 $1 b $1 c"),
        ("EXISTS z", ":0"),
    ]);
    let reply = fixture.send("EVAL \"redis.call('DEL', 'y') while true do end\" 0");
    assert!(reply.contains("took too long"), "{reply}");
    fixture.check(&[("ZCARD y", ":2")]);
}

#[test]
fn unsupported_commands_fail_in_scripts() {
    let mut fixture = Fixture::cache();
    fixture.send("SET a 1");
    for (call, reason) in [
        ("'LPUSH', 'l', 1", "ERR LPUSH needs one order for all nodes"),
        ("'FLUSHDB'", "ERR FLUSHDB is not for scripts of nodes: let them use KEYS"),
        ("'SCAN', 0", "ERR SCAN is not for scripts of nodes"),
        ("'SELECT', 1", "ERR DB index is out of range"),
        ("'COPY', 'a', 'b', 'DB', 1", "ERR there is only database 0"),
        ("'SWAPDB', 0, 1", "ERR SWAPDB needs several databases"),
    ] {
        let reply = fixture.send(&format!("EVAL \"return redis.call({call})\" 0"));
        assert!(reply.starts_with(&format!("-{reason}")), "{reply}");
    }
    fixture.check(&[("KEYS *", "*1 $1 a")]);
}

/// Rate limiters count on every node, and must not lose the increments of other nodes.
#[test]
fn increments_by_scripts_on_two_nodes_add_up() {
    let mut fixtures = [Fixture::cache(), Fixture::named("b")];
    fixtures[1].shared.is_cache = true;
    for fixture in &mut fixtures {
        fixture.send(&format!("EVAL {RATE_LIMIT_SCRIPT} 1 hits 10"));
        fixture.send(&format!("EVAL {RATE_LIMIT_SCRIPT} 1 hits 10"));
    }
    Fixture::exchange(&mut fixtures);
    for fixture in &mut fixtures {
        fixture.check(&[("GET hits", "$1 4"), ("TTL hits", ":10")]);
    }
}

// ── When memory is full ─────────────────────────────────────────────────────────────────────────────

const MAX: usize = 1_000_000;

/// Returns a cache with a memory limit of [`MAX`] bytes.
fn small_cache(name: &str, policy: &str) -> Fixture {
    let mut fixture = Fixture::named(name);
    let limits = Limits { bytes_max: MAX, when_full: FullPolicy::Evict };
    let store = Store::new(fixture.replica.store().own().clone(), limits, [7; 16]);
    fixture.replica = Replica::new(store, [7; 16]);
    fixture.shared.is_cache = true;
    fixture.shared.memory = Memory { max: MAX, policy: policy.parse().unwrap() };
    fixture.shared.access_tracker = AccessTracker::new(fixture.shared.memory.policy);
    fixture
}

/// Processes key events, as a node does at the end of a turn.
fn end_turn(fixture: &mut Fixture) {
    let SharedState { topics, access_tracker, .. } = &mut fixture.shared;
    keyspace::publish_events(fixture.replica.store_mut(), topics, access_tracker);
}

#[test]
fn two_full_nodes_converge_and_stop_evicting() {
    let mut fixtures = [small_cache("a", "allkeys-lru"), small_cache("b", "allkeys-lru")];
    let value = "x".repeat(5_000);
    for number in 0..300 {
        for (fixture, name) in fixtures.iter_mut().zip(["a", "b"]) {
            fixture.advance_ms(1_000);
            fixture.check(&[
                (&format!("SET {name}:{number} {value}"), "+OK"),
                (&format!("HSET hash:{name}:{number} f {value}"), ":1"),
                (&format!("INCR hits:{name}"), &format!(":{}", number + 1)),
            ]);
        }
        if number % 10 == 0 {
            Fixture::exchange(&mut fixtures);
            fixtures.iter_mut().for_each(end_turn);
        }
    }
    let mut evicted = Vec::new();
    for _ in 0..5 {
        Fixture::exchange(&mut fixtures);
        fixtures.iter_mut().for_each(|fixture| drop(fixture.send("PING")));
        evicted.push(fixtures.each_ref().map(|fixture| fixture.shared.evicted_keys));
    }
    assert!(evicted[0].iter().all(|&count| count > 100), "{evicted:?}");
    assert_eq!(evicted[2], evicted[4], "nothing comes back");
    assert_eq!(fixtures[0].send("GOSSIP DIGEST"), fixtures[1].send("GOSSIP DIGEST"));
    for fixture in &mut fixtures {
        let bytes = fixture.replica.store().live_bytes();
        assert!((MAX / 2..=MAX).contains(&bytes), "{bytes}");
        fixture.check(&[("GET hits:a", "$3 300"), ("GET a:0", "$-1"), ("HGET hash:b:0 f", "$-1")]);
        let info = fixture.send("INFO");
        assert!(info.contains("maxmemory_policy:allkeys-lru") && info.contains("evicted_keys:"));
        let policy = "*2 $16 maxmemory-policy $11 allkeys-lru";
        fixture.check(&[("CONFIG GET maxmemory-policy", policy)]);
    }
}

#[test]
fn tombstones_do_not_count_towards_the_memory_limit() {
    let mut fixture = small_cache("a", "noeviction");
    let value = "x".repeat(50_000);
    for _ in 0..10 {
        let refused =
            (0..40).find(|number| fixture.send(&format!("SET {number} {value}")) != "+OK");
        assert_eq!(refused, Some(20));
        (0..20).for_each(|number| fixture.check(&[(&format!("DEL {number}"), ":1")]));
    }
}

#[test]
fn writes_are_rejected_when_no_key_can_be_evicted() {
    let mut fixture = small_cache("a", "volatile-ttl");
    let value = "x".repeat(50_000);
    let refused = (0..40).find(|number| fixture.send(&format!("SET {number} {value}")) != "+OK");
    assert_eq!(refused, Some(20));
    let reply = fixture.send("HSET hash f 1");
    assert!(reply.starts_with("-OOM "), "{reply}");
    fixture.check(&[("DEL 0 1", ":2"), ("SET late 1 EX 20", "+OK"), ("SET soon 1 EX 10", "+OK")]);
    fixture.check(&[
        ("SET 0 x", "+OK"),
        (&format!("SET 1 {value}"), "+OK"),
        (&format!("SET 2a {value}"), "+OK"),
    ]);
    fixture.check(&[("EXISTS soon", ":0")]);
}

#[test]
fn a_move_on_a_full_node_loses_no_data() {
    let value = "x".repeat(50_000);
    let mut refusing = Fixture::named("b");
    refusing.shared.is_cache = true;
    let limits = Limits { bytes_max: MAX, when_full: FullPolicy::Refuse };
    let store = Store::new(refusing.replica.store().own().clone(), limits, [7; 16]);
    refusing.replica = Replica::new(store, [7; 16]);
    for mut fixture in [small_cache("a", "noeviction"), refusing] {
        fixture.check(&[("SADD from member", ":1"), (&format!("SET text {value}"), "+OK")]);
        assert!((0..40).any(|number| fixture.send(&format!("SET {number} {value}")) != "+OK"));
        fixture.send("RENAME text moved");
        fixture.send("SMOVE from to member");
        fixture.check(&[("EXISTS text moved", ":1"), ("EXISTS from to", ":1")]);
    }
}

#[test]
fn a_write_that_does_not_fit_changes_nothing() {
    let commands = [
        "MSET a 1 b 2 c 3",
        "HSET h a 1 b 2 c 3",
        "HMSET h a 1 b 2 c 3",
        "SADD s a b c",
        "ZADD z 1 a 2 b 3 c",
    ];
    for command in commands {
        let mut fixture = Fixture::new(None);
        fixture.check(&[("HSET h f v", ":1"), ("EXPIRE h 100", ":1")]);
        let own = fixture.replica.store().own().clone();
        let (used, news) =
            (fixture.replica.store().bytes(), fixture.replica.store_mut().news(0, 1_200));
        let fits = (used..used + 4_000).step_by(10).any(|bytes_max| {
            let limits = Limits { bytes_max, when_full: FullPolicy::Refuse };
            let own = Origin { generation: 2, ..own.clone() };
            fixture.replica = Replica::new(Store::new(own, limits, [7; 16]), [7; 16]);
            news.iter().for_each(|news| fixture.replica.receive(fixture.now, news).unwrap());
            let is_refused = fixture.send(command).starts_with("-OOM");
            assert_eq!(fixture.replica.store().last_write() == 0, is_refused, "{command}");
            !is_refused
        });
        assert!(fits, "{command}");
    }
}

#[test]
fn a_full_store_takes_an_mset_that_needs_no_more_room() {
    let mut fixture = Fixture::new(None);
    let limits = Limits { bytes_max: 1_000, when_full: FullPolicy::Refuse };
    let store = Store::new(fixture.replica.store().own().clone(), limits, [7; 16]);
    fixture.replica = Replica::new(store, [7; 16]);
    assert!((0..40).any(|number| fixture.send(&format!("SET {number} old")) != "+OK"));
    fixture.check(&[("MSET 0 new 1 new", "+OK"), ("GET 1", "$3 new")]);
}

#[test]
fn keys_that_have_expired_together_cause_no_eviction() {
    let mut fixtures = [small_cache("a", "allkeys-lru"), Fixture::named("b")];
    for number in 0..20_000 {
        fixtures[1].send(&format!("SET brief:{number} v PX 100"));
    }
    fixtures[1].send("SET lasting v");
    Fixture::exchange(&mut fixtures);
    let [full, _] = &mut fixtures;
    assert!(full.replica.store().live_bytes() > 2 * MAX);
    full.advance_ms(200);
    full.check(&[("GET lasting", "$1 v")]);
    assert_eq!(full.shared.evicted_keys, 0);
}
