//! Tests of hashes, sets and sorted sets, and of commands that apply to strings too.

use super::*;

#[test]
fn hashes_sets_and_sorted_sets_answer_as_in_redis() {
    Fixture::cache().check(&[
        ("HSET h a 1 b 2", ":2"),
        ("HSET h a 3", ":0"),
        ("HINCRBY h a 4", ":7"),
        ("HINCRBY h new 4", ":4"),
        ("HINCRBYFLOAT h a 0.5", "$3 7.5"),
        ("HGET h a", "$3 7.5"),
        ("HDEL h new b x", ":2"),
        ("HGETALL h", "*2 $1 a $3 7.5"),
        ("HINCRBY h a 1", "-ERR hash value is not an integer"),
        ("SADD s a b a", ":2"),
        ("SADD s a", ":0"),
        ("SISMEMBER s a", ":1"),
        ("SREM s a", ":1"),
        ("SMEMBERS s", "*1 $1 b"),
        ("ZADD z 1 a 2 b 3 c", ":3"),
        ("ZADD z XX 9 x", ":0"),
        ("ZINCRBY z 1.5 a", "$3 2.5"),
        ("ZRANGE z 0 -1 WITHSCORES", "*6 $1 b $1 2 $1 a $3 2.5 $1 c $1 3"),
        ("ZSCAN z 0", "*2 $1 0 *6 $1 b $1 2 $1 a $3 2.5 $1 c $1 3"),
        ("SCAN 0 TYPE zset", "*2 $1 0 *1 $1 z"),
        ("ZADD endless inf a", ":1"),
        ("ZINCRBY endless 1 a", "$3 inf"),
        ("ZSCORE endless a", "$3 inf"),
        ("DEL endless", ":1"),
        ("ZREMRANGEBYSCORE z -inf (3", ":2"),
        ("ZRANK z c", ":0"),
        ("ZUNIONSTORE u 2 z s", ":2"),
        ("ZSCORE u c", "$1 3"),
        ("SPOP s", "$1 b"),
        ("EXISTS h s z u", ":3"),
        ("SADD gone a", ":1"),
        ("DEL gone gone", ":1"),
        ("DBSIZE", ":3"),
        ("DEL h z u", ":3"),
        ("DBSIZE", ":0"),
        ("FCALL f 0", "-ERR FCALL needs libraries on which all servers agree: ask a server of kv-demo cell"),
        ("LPUSH l a", "-ERR LPUSH needs one order for all nodes, as lists and streams do: ask a server of kv-demo cell"),
    ]);
}

#[test]
fn errors_that_recommend_a_cell_name_a_server() {
    let mut fixture = Fixture::new(None);
    fixture.node.set_tags(Instant::ZERO, [("coord-redis", "0.0.0.0:6380")]).unwrap();
    let reply = fixture.send("LPUSH l a");
    assert!(reply.ends_with("ask a server of kv-demo cell, such as 127.0.0.1:6380"), "{reply}");
    let reply = fixture.send("SPOP s");
    assert!(reply.contains("kv-demo cell, such as 127.0.0.1:6380, or start"), "{reply}");
}

#[test]
fn a_key_has_one_type() {
    let wrong = "-WRONGTYPE Operation against a key holding the wrong kind of value";
    Fixture::new(None).check(&[
        ("HSET k f v", ":1"),
        ("GET k", wrong),
        ("INCR k", wrong),
        ("SADD k a", wrong),
        ("TYPE k", "+hash"),
        ("SET k text", "+OK"),
        ("TYPE k", "+string"),
        ("HGET k f", wrong),
        ("DEL k", ":1"),
        ("HGET k f", "$-1"),
        ("SADD k a", ":1"),
        ("MGET k x", "*2 $-1 $-1"),
        ("RENAME k other", "+OK"),
        ("EXISTS k", ":0"),
        ("SMEMBERS other", "*1 $1 a"),
        ("COPY other k", ":1"),
        ("SUNION k other", "*1 $1 a"),
        ("OBJECT ENCODING k", "$9 hashtable"),
    ]);
}

#[test]
fn a_key_expires_with_all_its_elements() {
    let mut fixture = Fixture::new(None);
    fixture.check(&[
        ("HSET h a 1 b 2", ":2"),
        ("TTL h", ":-1"),
        ("EXPIRE h 10", ":1"),
        ("TTL h", ":10"),
        ("HSET h c 3", ":1"),
        ("HINCRBY h d 3", ":3"),
        ("TTL h", ":10"),
        ("ZADD z 1 a", ":1"),
        ("PEXPIRE z 5000", ":1"),
        ("PERSIST z", ":1"),
    ]);
    fixture.advance_ms(9_999);
    fixture.check(&[("HLEN h", ":4")]);
    fixture.advance_ms(1);
    fixture.check(&[
        ("HLEN h", ":0"),
        ("EXISTS h", ":0"),
        ("ZCARD z", ":1"),
        ("TTL z", ":-1"),
        ("HSET h a 1", ":1"),
        ("TTL h", ":-1"),
        ("EXPIRE h 0", ":1"),
        ("EXISTS h", ":0"),
    ]);
}

#[test]
fn keys_of_all_kinds_are_found() {
    let mut fixture = Fixture::new(None);
    for number in 0..40 {
        fixture.send(&format!("SET t{number} a"));
        fixture.send(&format!("HSET h{number} a b"));
        fixture.send(&format!("SADD s{number} a"));
        fixture.send(&format!("ZADD z{number} 1 a"));
    }
    assert!(fixture.send("KEYS *").starts_with("*160 "));
    assert!(fixture.send("KEYS [hz]1").starts_with("*2 "));
    for (kind, count) in [("", 160), (" TYPE set", 40), (" TYPE string", 40), (" TYPE list", 0)] {
        let (mut cursor, mut found) = ("0".to_owned(), Vec::new());
        loop {
            let reply = fixture.send(&format!("SCAN {cursor} COUNT 7{kind}"));
            let words: Vec<&str> = reply.split(' ').collect();
            found.extend(words[4..].iter().skip(1).step_by(2).map(|&key| key.to_owned()));
            cursor = words[2].to_owned();
            if cursor == "0" {
                break;
            }
        }
        found.sort_unstable();
        found.dedup();
        assert_eq!(found.len(), count, "{kind}: {found:?}");
    }
    assert_ne!(fixture.send("RANDOMKEY"), "$-1");
}

#[test]
fn strings_can_be_changed_in_parts() {
    Fixture::cache().check(&[
        ("APPEND t ab", ":2"),
        ("APPEND t cd", ":4"),
        ("EXPIRE t 10", ":1"),
        ("SETRANGE t 1 X", ":4"),
        ("GETRANGE t 0 -1", "$4 aXcd"),
        ("TTL t", ":10"),
        ("INCRBYFLOAT f 0.1", "$3 0.1"),
        ("INCRBYFLOAT f 0.2", "$3 0.3"),
        ("SETBIT b 7 1", ":0"),
        ("BITCOUNT b", ":1"),
        ("BITOP NOT c b", ":1"),
        ("GETBIT c 0", ":1"),
        ("RENAME x y", "-ERR no such key"),
    ]);
}

/// A write that the store rejects must not be acknowledged.
#[test]
fn an_oversized_write_changes_nothing() {
    let mut fixture = Fixture::new(None);
    let long = "x".repeat(600);
    let reply = fixture.send(&format!("HSET h a 1 {long} 2"));
    assert!(reply.starts_with("-ERR the key and the field or member have 601 bytes"), "{reply}");
    fixture.check(&[("EXISTS h", ":0"), ("SADD '' a", "-ERR the key is empty")]);
}

/// Two nodes write concurrently, then exchange their writes.
#[test]
fn concurrent_additions_on_two_nodes_merge() {
    let mut fixtures = [Fixture::new(None), Fixture::named("b")];
    for fixture in &mut fixtures {
        fixture.send("HINCRBY h sum 1");
        fixture.send("ZINCRBY z 0.5 a");
    }
    fixtures[0].send("SADD s a");
    Fixture::exchange(&mut fixtures);
    fixtures[1].send("SREM s a");
    fixtures[0].check(&[("SADD s a", ":0"), ("HINCRBY h sum 2", ":4")]);
    fixtures[1].check(&[("HINCRBY h sum 3", ":5")]);
    Fixture::exchange(&mut fixtures);
    for fixture in &mut fixtures {
        fixture.check(&[("HGET h sum", "$1 7"), ("ZSCORE z a", "$1 1"), ("SMEMBERS s", "*1 $1 a")]);
    }
}

/// The expiry is derived from the remaining elements, because a restarted node has nothing else.
#[test]
fn a_key_expires_with_its_last_remaining_element() {
    let mut fixtures = [Fixture::new(None), Fixture::named("b")];
    fixtures[0].check(&[("HSET h a 1 b 2", ":2"), ("EXPIRE h 10", ":1")]);
    fixtures[1].advance_ms(1);
    fixtures[1].check(&[("HSET h stays 1", ":1")]);
    Fixture::exchange(&mut fixtures);
    fixtures[0].check(&[("TTL h", ":-1"), ("HDEL h a", ":1"), ("TTL h", ":-1")]);
    fixtures[0].check(&[("HDEL h stays", ":1"), ("TTL h", ":10"), ("HSET h c 3", ":1")]);
    fixtures[0].advance_ms(10_000);
    fixtures[0].check(&[("EXISTS h", ":0")]);
}

#[test]
fn fields_of_a_small_hash_have_the_order_of_their_writes_on_all_nodes() {
    let mut nodes = ["a", "b"].map(Fixture::named);
    nodes[0].check(&[("HSET h z 1 y 2 x 3", ":3"), ("HINCRBY h z 1", ":2")]);
    Fixture::exchange(&mut nodes);
    nodes[1].check(&[("HSET h a 4", ":1")]);
    Fixture::exchange(&mut nodes);
    for node in &mut nodes {
        node.check(&[("HKEYS h", "*4 $1 z $1 y $1 x $1 a"), ("HVALS h", "*4 $1 2 $1 2 $1 3 $1 4")]);
    }
}

#[test]
fn positions_that_are_added_concurrently_are_all_found() {
    let mut nodes = ["a", "b"].map(Fixture::named);
    nodes[0].check(&[("GEOADD g 13.361389 38.115556 Palermo", ":1")]);
    nodes[1].check(&[("GEOADD g 15.087269 37.502669 Catania", ":1")]);
    Fixture::exchange(&mut nodes);
    for node in &mut nodes {
        node.check(&[
            ("GEOSEARCH g FROMLONLAT 15 37 BYRADIUS 200 km ASC", "*2 $7 Catania $7 Palermo"),
            ("GEODIST g Palermo Catania km", "$8 166.2742"),
        ]);
    }
}

#[test]
fn hyperloglogs_that_are_changed_concurrently_count_all_elements() {
    let (mut nodes, mut alone) = (["a", "b", "c"].map(Fixture::named), Fixture::named("d"));
    for round in 0..8 {
        for (index, node) in nodes.iter_mut().enumerate() {
            let elements = (0..round * 60 + 1).map(|number| format!(" {round}:{index}:{number}"));
            let line = format!("PFADD p shared{}", elements.collect::<String>());
            node.check(&[(&line, ":1")]);
            alone.send(&line);
        }
        Fixture::exchange(&mut nodes);
        let (count, text) = (alone.send("PFCOUNT p"), nodes[0].send("GET p"));
        nodes.iter_mut().for_each(|node| node.check(&[("PFCOUNT p", &count), ("GET p", &text)]));
    }
    // The next write replaces the sketches of all nodes by one.
    nodes[0].check(&[("PFMERGE p", "+OK"), ("STRLEN p", ":12304")]);
    Fixture::exchange(&mut nodes);
    for node in &mut nodes {
        assert_eq!(
            node.replica.store().count_elements(kv_store::CollectionKind::Sketches, b"p"),
            1
        );
        node.check(&[("PFCOUNT p", &alone.send("PFCOUNT p"))]);
    }
    nodes[1].check(&[("DEL p", ":1"), ("PFADD p new", ":1")]);
    Fixture::exchange(&mut nodes);
    nodes.iter_mut().for_each(|node| node.check(&[("PFCOUNT p", ":1")]));
}

#[test]
fn a_hyperloglog_is_a_string_for_other_commands() {
    let mut node = Fixture::new(None);
    let wrong_type = "-WRONGTYPE Operation against a key holding the wrong kind of value";
    node.check(&[
        ("PFADD p a b", ":1"),
        ("TYPE p", "+string"),
        ("HSET p a 1", wrong_type),
        ("HLEN p", wrong_type),
        ("EXPIRE p 10", ":1"),
        ("PFADD p c", ":1"),
        ("RENAME p q", "+OK"),
        ("PFADD q d", ":1"),
        ("TTL q", ":10"),
        ("PFCOUNT q p", ":4"),
        ("KEYS *", "*1 $1 q"),
        ("DBSIZE", ":1"),
    ]);
    node.advance_ms(10_000);
    node.check(&[("EXISTS q", ":0"), ("PFADD q a", ":1"), ("PFCOUNT q", ":1"), ("SET q x", "+OK")]);
    node.check(&[("PFCOUNT q", "-WRONGTYPE Key is not a valid HyperLogLog string value.")]);
}
