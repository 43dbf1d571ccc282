//! Every command that a server lists, with every kind of token.

use std::collections::BTreeSet;

use super::super::{TOKENS, secret};
use super::{Connection, SCRIPT_TIMEOUT, Server};
use crate::common::wait_for;

/// The permission that a call needs besides those for its keys.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Class {
    NoToken,
    AnyToken,
    ReadSome,
    ReadAll,
    WriteAll,
    Status,
    Operate,
}

/// Calls of all commands, separated by commas. `<r>` is a key that the call reads, and `<w>` one that it may change.
#[rustfmt::skip]
const CALLS: &[(Class, &str)] = &[
    (Class::NoToken, "auth secret-of-reader, hello 2 auth reader secret-of-reader, quit, reset"),
    (Class::AnyToken, "
        ping, echo x, select 0, readonly, readwrite, multi, exec, discard, unwatch, wait 0 0, waitaof 0 0 0, info, role, time,
        lastsave, config|get save, cluster|info, client|getname, client|id, client|info, client|no-evict on,
        client|no-touch on, client|reply on, client|setinfo lib-name x, client|setname x, command|count, command|docs get,
        command|getkeys get x, command|info get, command|list, sentinel|get-master-addr-by-name m, sentinel|master m,
        sentinel|masters, sentinel|replicas m, sentinel|sentinels m, sentinel|slaves m, subscribe +switch-master,
        psubscribe *, unsubscribe, punsubscribe, sunsubscribe, client help, cluster help, command help, config help,
        function help, gossip help, memory help, object help, pubsub help, script help, sentinel help, slowlog help,
        xgroup help, xinfo help"),
    (Class::AnyToken, "
        append <w> x, decr <w>, decrby <w> 1, get <r>, getdel <w>, getex <w>, getrange <r> 0 1, getset <w> 1, incr <w>,
        incrby <w> 1, incrbyfloat <w> 1, lcs <r> <r>, mget <r> <r>, mset <w> 1 <w> 2, msetnx <w> 1 <w> 2, psetex <w> 9 1,
        set <w> 1, setex <w> 9 1, setnx <w> 1, setrange <w> 0 1, strlen <r>, substr <r> 0 1, bitcount <r>,
        bitfield <w> get u1 0, bitfield_ro <r> get u1 0, bitop and <w> <r> <r>, bitpos <r> 1, getbit <r> 0, setbit <w> 0 1,
        hdel <w> f, hexists <r> f, hget <r> f, hgetall <r>, hincrby <w> f 1, hincrbyfloat <w> f 1, hkeys <r>, hlen <r>,
        hmget <r> f, hmset <w> f 1, hrandfield <r>, hscan <r> 0, hset <w> f 1, hsetnx <w> f 1, hstrlen <r> f, hvals <r>,
        blmove <w> <w> left left 0.001, blmpop 0.001 2 <w> <w> left, blpop <w> <w> 0.001, brpop <w> <w> 0.001,
        brpoplpush <w> <w> 0.001, lindex <r> 0, linsert <w> before x y, llen <r>, lmove <w> <w> left left,
        lmpop 2 <w> <w> left, lpop <w>, lpos <r> x, lpush <w> x, lpushx <w> x, lrange <r> 0 1, lrem <w> 0 x, lset <w> 0 x,
        ltrim <w> 0 1, rpop <w>, rpoplpush <w> <w>, rpush <w> x, rpushx <w> x,
        sadd <w> x, scard <r>, sdiff <r> <r>, sdiffstore <w> <r> <r>, sinter <r> <r>, sintercard 2 <r> <r> limit 1,
        sinterstore <w> <r> <r>, sismember <r> x, smembers <r>, smismember <r> x, smove <w> <w> x, spop <w>, srandmember <r>,
        srem <w> x, sscan <r> 0, sunion <r> <r>, sunionstore <w> <r> <r>,
        bzmpop 0.001 2 <w> <w> min, bzpopmax <w> <w> 0.001, bzpopmin <w> <w> 0.001, zadd <w> 1 x, zcard <r>, zcount <r> 0 1,
        zdiff 2 <r> <r>, zdiffstore <w> 2 <r> <r>, zincrby <w> 1 x, zinter 2 <r> <r> weights 1 2, zintercard 2 <r> <r>,
        zinterstore <w> 2 <r> <r>, zlexcount <r> - +, zmpop 2 <w> <w> min, zmscore <r> x, zpopmax <w>, zpopmin <w>,
        zrandmember <r>, zrange <r> 0 1, zrangebylex <r> - +, zrangebyscore <r> 0 1, zrangestore <w> <r> 0 1, zrank <r> x,
        zrem <w> x, zremrangebylex <w> - +, zremrangebyrank <w> 0 1, zremrangebyscore <w> 0 1, zrevrange <r> 0 1,
        zrevrangebylex <r> + -, zrevrangebyscore <r> 1 0, zrevrank <r> x, zscan <r> 0, zscore <r> x, zunion 2 <r> <r>,
        zunionstore <w> 2 <r> <r> aggregate min,
        geoadd <w> 1 1 x, geodist <r> x y, geohash <r> x, geopos <r> x, georadius <r> 1 1 1 km,
        georadius <r> 1 1 1 km any count 1 STORE <w>, georadius <r> 1 1 1 km store <w> asc storedist <w>,
        georadius_ro <r> 1 1 1 km, georadiusbymember <r> store 1 km, georadiusbymember <r> x 1 km storedist <w>,
        georadiusbymember_ro <r> x 1 km, geosearch <r> fromlonlat 1 1 byradius 1 km,
        geosearchstore <w> <r> fromlonlat 1 1 byradius 1 km, pfadd <w> x, pfcount <r> <r>, pfmerge <w> <r> <r>,
        xack <w> g 1, xadd <w> * f 1, xautoclaim <w> g c 0 0, xclaim <w> g c 0 1, xdel <w> 1, xgroup|create <w> g 0,
        xgroup|createconsumer <w> g c, xgroup|delconsumer <w> g c, xgroup|destroy <w> g, xgroup|setid <w> g 0,
        xinfo|consumers <r> g, xinfo|groups <r>, xinfo|stream <r>, xlen <r>, xpending <r> g, xrange <r> - +,
        xread count 1 streams <r> <r> 0 0, xread block 1 streams <r> 0, xreadgroup group streams c streams <w> <w> > >,
        xreadgroup group g c group streams a/c streams <w> >, xrevrange <r> + -, xsetid <w> 1, xtrim <w> maxlen 0,
        copy <r> <w> replace, del <w> <w>, dump <r>, exists <r> <r>, expire <w> 9, expireat <w> 9, expiretime <r>, move <w> 1,
        object|encoding <r>, object|freq <r>, object|idletime <r>, object|refcount <r>, persist <w>, pexpire <w> 9,
        pexpireat <w> 9, pexpiretime <r>, pttl <r>, rename <w> <w>, renamenx <w> <w>, restore <w> 0 x, sort <r> by nosort get #,
        sort <r> by <r>* store <w>, sort <r> get <r>*->f get <r>*, sort_ro <r> by <r>* get <r>*, touch <r> <r>, ttl <r>,
        type <r>, unlink <w> <w>, watch <r> <r>, memory|usage <r>, gossip|key <r>,
        eval return 2 <r> <r> x, eval_ro return 1 <r>, evalsha 0 1 <r>, evalsha_ro 0 1 <r>, fcall f 1 <r>, fcall_ro f 1 <r>,
        publish <w> x, spublish <w> x, subscribe <r>, subscribe __keyspace@0__:<r>, ssubscribe <r>, pubsub|numsub <r> <r>,
        pubsub|shardnumsub <r>"),
    (Class::ReadSome, "
        keys *, scan 0, randomkey, eval return 0, script|exists 0, script|load return, function|stats, pubsub|channels,
        pubsub|shardchannels, pubsub|numpat, subscribe __keyevent@0__:del"),
    (Class::ReadAll, "dbsize, slowlog|get, function|dump, function|list, sort a/k by *, sort_ro a/k get a*"),
    (Class::WriteAll, "flushall, flushdb, swapdb 0 1, function|delete x, function|flush, function|load x, function|restore x"),
    (Class::Status, "client|list, memory|doctor, slowlog|len, gossip|digest, gossip|health, gossip|members"),
    (Class::Operate, "
        bgrewriteaof, bgsave, save, shutdown, client|kill id 999999, client|unblock 999999, config|set x y, function|kill,
        script|flush, slowlog|reset"),
];

/// Each token with the first letters of the keys that it may read, and of those that it may write.
const KEY_ACCESS: [(&str, &str, &str); 7] = [
    ("reader", "a", ""),
    ("writer", "a", "a"),
    ("other", "b", "b"),
    ("copier", "ab", "b"),
    ("metrics", "", ""),
    ("operate", "", ""),
    ("admin", "ab", "ab"),
];

fn calls() -> impl Iterator<Item = (Class, &'static str)> {
    CALLS.iter().flat_map(|(class, calls)| calls.split(',').map(|call| (*class, call.trim())))
}

fn command_name(call: &str) -> &str {
    call.split(' ').next().unwrap()
}

/// Asks a server for the names of its commands and subcommands.
fn list_commands(server: &Server) -> BTreeSet<String> {
    let mut admin = server.connect("admin");
    let (names, details) = (admin.say("command list"), admin.say("command"));
    let subcommands = details.split(' ').filter(|word| word.contains('|'));
    names.split(' ').chain(subcommands).map(str::to_owned).collect()
}

/// Fills in each key once below `a/` and once below `b/`. Returns each result with whether its keys are permitted.
fn fill_in_keys(call: &str, readable: &str, writable: &str) -> Vec<(String, bool)> {
    let Some((before, rest)) = call.split_once('<') else { return vec![(call.to_owned(), true)] };
    let permitted = if rest.starts_with('r') { readable } else { writable };
    let endings = fill_in_keys(&rest[2..], readable, writable).into_iter();
    let calls = endings.flat_map(|(after, is_permitted)| {
        ['a', 'b'].map(|team| {
            (format!("{before}{team}/k{after}"), is_permitted && permitted.contains(team))
        })
    });
    calls.collect()
}

fn has_class(token: &str, class: Class) -> bool {
    match class {
        Class::NoToken | Class::AnyToken => true,
        Class::ReadSome => !matches!(token, "metrics" | "operate"),
        Class::ReadAll | Class::WriteAll => token == "admin",
        Class::Status => matches!(token, "metrics" | "operate" | "admin"),
        Class::Operate => matches!(token, "operate" | "admin"),
    }
}

fn is_error(reply: &str, code: &str) -> bool {
    reply.starts_with('-') && reply.contains(code)
}

fn check_matrix(server: &Server) {
    let copier = ("copier", "read_keys = ['a/']\nwrite_keys = ['b/']");
    server.files.write(&[&TOKENS[..], &[copier]].concat());
    let log_in = || Connection::new(server.addr).say("auth secret-of-copier") == "+OK";
    wait_for("the new token is in force", || log_in().then_some(()));

    let commands = list_commands(server);
    assert!(commands.len() > 150 && commands.contains("client|kill"), "{commands:?}");
    for name in &commands {
        assert!(calls().any(|(_, call)| command_name(call) == name), "add {name} to `CALLS`");
    }
    for (class, call) in calls().filter(|(_, call)| commands.contains(command_name(call))) {
        let call = call.replace('|', " ");
        let line = fill_in_keys(&call, "", "").remove(0).0;
        let mut pipelines = vec![vec![(line, "NOAUTH", class != Class::NoToken)]];
        pipelines.extend(KEY_ACCESS.map(|access| list_checks(class, &call, access)));
        // One pipeline is much faster than several, but `QUIT` would end it.
        if call != "quit" {
            pipelines = vec![pipelines.join(&("reset".to_owned(), "ERR", false))];
        }
        for checks in pipelines {
            run_checks(server, &checks);
        }
    }
}

/// A command, an error code, and whether the command must get that error.
type Check = (String, &'static str, bool);

/// Lists the checks of a call with one token. The token `copier` also makes the call from a script.
fn list_checks(
    class: Class,
    call: &str,
    (token, readable, writable): (&str, &str, &str),
) -> Vec<Check> {
    let mut checks = vec![(format!("auth {token} {}", secret(token)), "WRONGPASS", false)];
    for (line, has_keys) in fill_in_keys(call, readable, writable) {
        let is_denied = !(has_keys && has_class(token, class));
        if token == "copier" {
            // Scripts come first, because a subscriber cannot run them.
            let script = format!("eval 'return redis.pcall(unpack(ARGV))' 0 {line}");
            checks.insert(1, (script, "NOPERM", is_denied));
        }
        checks.push((line, "NOPERM", is_denied));
    }
    checks
}

fn run_checks(server: &Server, checks: &[Check]) {
    let lines: Vec<&str> = checks.iter().map(|(line, ..)| line.as_str()).collect();
    let replies = wait_for("no script times out", || {
        let mut connection = Connection::new(server.addr);
        connection.0.send(&(lines.join("\r\n") + "\r\n"));
        let replies: Vec<String> = lines.iter().map(|_| connection.read_text()).collect();
        Some(replies)
            .filter(|replies| !replies.iter().any(|reply| reply.starts_with(SCRIPT_TIMEOUT)))
    });
    for (position, (line, code, is_expected)) in checks.iter().enumerate() {
        let reply = &replies[position];
        let is_not_for_scripts = line.contains("redis.pcall") && is_error(reply, "from script");
        let is_right = is_error(reply, code) == *is_expected && !is_error(reply, "wrong number");
        assert!(is_right || is_not_for_scripts, "{reply} after {:#?}", &lines[..=position]);
    }
}

#[test]
fn each_command_of_a_node_needs_its_permissions() {
    check_matrix(&Server::node());
}

#[test]
fn each_command_of_a_cell_needs_its_permissions() {
    check_matrix(&Server::cell());
}
