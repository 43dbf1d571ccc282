//! The command table of a node. Arity and key positions come from `rumormill_redis`, except for `GOSSIP`.

use std::sync::LazyLock;

use rumormill_redis::commands::{CommandKind, CommandSpec, Commands, EXPLAINED, Groups};
use rumormill_redis::session::commands as session;

use super::{
    Handler, cache, elements, gossip, keys, publish, scripts, server, strings, transaction,
};

const GOSSIP: Groups = &[(
    "gossip",
    &[
        CommandSpec::new("gossip subcommand...", CommandKind::Other, "Inspects the cluster."),
        CommandSpec::new(
            "gossip|digest",
            CommandKind::Other,
            "Returns a checksum of the store: nodes with equal checksums hold the same data.",
        ),
        CommandSpec::new(
            "gossip|health",
            CommandKind::Other,
            "Returns the node's view of the cluster's health.",
        ),
        CommandSpec::new(
            "gossip|key key",
            CommandKind::Other,
            "Describes the replicated state of a key.",
        ),
        CommandSpec::new("gossip|members", CommandKind::Other, "Describes the members."),
    ],
)];

pub(super) static TABLE: LazyLock<Commands<Handler>> = LazyLock::new(|| {
    use Handler::{Add, Cache, Direct, Explain, Refuse};
    let handlers = [
        ("config|get", Direct(server::config_get)),
        ("config|set", Direct(server::config_set)),
        ("dbsize", Direct(keys::dbsize)),
        ("decr", Direct(strings::decr)),
        ("decrby", Direct(strings::decrby)),
        ("del", Direct(keys::del)),
        ("eval", Cache(scripts::run)),
        ("eval_ro", Cache(scripts::run)),
        ("evalsha", Cache(scripts::run)),
        ("evalsha_ro", Cache(scripts::run)),
        ("exec", Direct(transaction::exec)),
        ("exists", Direct(keys::exists)),
        ("expire", Direct(keys::expire)),
        ("expireat", Direct(keys::expire)),
        ("expiretime", Direct(keys::ttl)),
        ("flushall", Cache(cache::flush)),
        ("flushdb", Cache(cache::flush)),
        ("get", Direct(strings::get)),
        ("getdel", Cache(strings::getdel)),
        ("getex", Direct(strings::getex)),
        ("getset", Cache(strings::getset)),
        ("gossip", Explain),
        ("gossip|digest", Direct(gossip::digest)),
        ("gossip|health", Direct(gossip::health)),
        ("gossip|key", Direct(gossip::key)),
        ("gossip|members", Direct(gossip::members)),
        ("hset", Add(elements::hset)),
        ("incr", Direct(strings::incr)),
        ("incrby", Direct(strings::incrby)),
        ("info", Direct(server::info)),
        ("keys", Direct(keys::keys)),
        ("memory", Explain),
        ("memory|usage", Direct(keys::usage)),
        ("mget", Direct(strings::mget)),
        ("mset", Direct(strings::mset)),
        ("object", Explain),
        ("object|encoding", Direct(keys::encoding)),
        ("persist", Direct(keys::persist)),
        ("pexpire", Direct(keys::expire)),
        ("pexpireat", Direct(keys::expire)),
        ("pexpiretime", Direct(keys::ttl)),
        ("psetex", Direct(strings::setex)),
        ("psubscribe", Direct(publish::subscribe)),
        ("pttl", Direct(keys::ttl)),
        ("publish", Direct(publish::publish)),
        ("punsubscribe", Direct(publish::subscribe)),
        ("randomkey", Direct(keys::randomkey)),
        ("role", Direct(server::role)),
        ("sadd", Add(elements::sadd)),
        ("scan", Direct(keys::scan)),
        ("set", Direct(strings::set)),
        ("setex", Direct(strings::setex)),
        ("script", Explain),
        ("script|exists", Cache(scripts::run)),
        ("script|flush", Cache(scripts::run)),
        ("script|load", Cache(scripts::run)),
        ("shutdown", Refuse("does not stop a node: use kv-demo leave")),
        ("strlen", Direct(strings::strlen)),
        ("subscribe", Direct(publish::subscribe)),
        ("time", Direct(server::time)),
        ("touch", Direct(keys::exists)),
        ("ttl", Direct(keys::ttl)),
        ("type", Direct(keys::key_type)),
        ("unlink", Direct(keys::del)),
        ("unsubscribe", Direct(publish::subscribe)),
        ("wait", Direct(server::wait)),
        ("watch", Direct(transaction::watch)),
        ("zadd", Add(elements::zadd)),
    ];
    let data = DATA.iter().map(|name| (*name, Handler::Data));
    let cache_data = CACHE_DATA.iter().map(|name| (*name, Cache(cache::evaluate_locally)));
    let explained = EXPLAINED.iter().map(|name| (*name, Explain));
    let session = session::commands().into_iter().map(|(name, run)| (name, Handler::Session(run)));
    let all = handlers.into_iter().chain(data).chain(cache_data).chain(explained).chain(session);
    Commands::new(GOSSIP, &all.collect::<Vec<_>>())
});

/// Commands of `rumormill_redis` that a node supports: reads, plain overwrites, and writes that merge.
#[rustfmt::skip]
const DATA: &[&str] = &[
    "bitcount", "bitfield_ro", "bitpos", "copy", "getbit", "getrange", "lcs", "rename", "substr",
    "hdel", "hexists", "hget", "hgetall", "hincrby", "hkeys", "hlen", "hmget", "hmset", "hrandfield", "hscan", "hstrlen",
    "hvals",
    "scard", "sdiff", "sdiffstore", "sinter", "sintercard", "sinterstore", "sismember", "smembers",
    "smismember", "srandmember", "srem", "sscan", "sunion", "sunionstore",
    "zcard", "zcount", "zdiff", "zdiffstore", "zincrby", "zinter", "zintercard", "zinterstore", "zlexcount",
    "zmscore", "zrandmember", "zrange", "zrangebylex", "zrangebyscore", "zrank", "zrem",
    "zremrangebylex", "zremrangebyrank", "zremrangebyscore", "zrevrange", "zrevrangebylex", "zrevrangebyscore",
    "zrangestore", "zrevrank", "zscan", "zscore", "zunion", "zunionstore",
    "geoadd", "geodist", "geohash", "geopos", "georadius", "georadius_ro", "georadiusbymember", "georadiusbymember_ro",
    "geosearch", "geosearchstore",
    "pfadd", "pfcount", "pfmerge",
];

/// Commands of `rumormill_redis` that only a cache supports, because concurrent calls on two nodes do not merge.
#[rustfmt::skip]
const CACHE_DATA: &[&str] = &[
    // Both nodes may find that the condition holds.
    "hsetnx", "msetnx", "renamenx", "setnx",
    // Each node writes the whole new value, so one of the two changes is lost.
    "append", "bitfield", "bitop", "hincrbyfloat", "incrbyfloat", "setbit", "setrange",
    // Both nodes may take the same element.
    "smove", "spop", "zmpop", "zpopmax", "zpopmin",
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_is_in_the_manual() {
        let manual = include_str!("../../../../../docs/reference/redis.md");
        for command in TABLE.iter() {
            let name = command.name.to_ascii_uppercase();
            let whole = name.split('|').next().unwrap();
            assert!(manual.contains(&format!("`{whole}")), "{name}");
        }
    }
}
