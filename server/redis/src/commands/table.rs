//! Specifications of all commands, shared by all servers.

// To add a Redis command:
//
// 1. Add the command's usage string to this file. The arity, the key positions, the help and the random tests against
//    Redis are all derived from this string.
// 2. Implement the command in `server/redis/src/data/`, and list its handler in that directory's `table.rs`. A command
//    that concerns the connection belongs in `server/redis/src/session/commands.rs` instead.
// 3. Decide whether nodes can offer the command. They can do so only if they can merge concurrent writes of the
//    command. In that case, list the command in `server/node/src/resp/commands/table.rs` and in
//    `docs/reference/redis.md`.
// 4. If the command needs a new way to merge writes, add a variant to `KeyWrite` in
//    `server/redis/src/data/write_set.rs`. Apply the variant in `server/node/src/resp/commands/data.rs`.
// 5. Give the command an access rule in `server/redis/src/commands/rules.rs`. You can skip this step if the command
//    only reads its keys, or only writes them.
// 6. Add an example call to `CALLS` in `kv-demo/tests/program/access/redis/matrix.rs`. That test fails for any command
//    without a call.

/// Kind of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommandKind {
    /// Reads keys.
    Read,
    /// May change keys.
    Write,
    /// Concerns the connection or the server.
    Other,
    /// Is executed at once after `MULTI`, not queued until `EXEC`.
    Transaction,
    /// Allowed for subscribers in RESP2.
    Listening,
}

impl CommandKind {
    pub(super) const fn flags(self) -> &'static [&'static str] {
        match self {
            Self::Read => &["readonly", "fast"],
            Self::Write => &["write"],
            Self::Other | Self::Transaction => &["loading", "stale", "fast"],
            Self::Listening => &["pubsub", "loading", "stale", "fast"],
        }
    }
}

/// Specification of a command: arguments, kind and purpose.
#[derive(Debug)]
pub struct CommandSpec {
    pub(super) usage: &'static str,
    pub(super) kind: CommandKind,
    /// Whether the command is refused when the memory is full.
    pub(super) needs_memory: bool,
    pub(super) summary: &'static str,
}

impl CommandSpec {
    /// Creates a specification. `usage` is the name of the command, or `client|id` for a subcommand, and [the
    /// arguments](super::usage).
    #[must_use]
    pub const fn new(usage: &'static str, kind: CommandKind, summary: &'static str) -> Self {
        Self { usage, kind, needs_memory: matches!(kind, CommandKind::Write), summary }
    }
}

/// Commands by group. The help of clients shows the groups.
pub type Groups = &'static [(&'static str, &'static [CommandSpec])];

const fn read(usage: &'static str, summary: &'static str) -> CommandSpec {
    CommandSpec::new(usage, CommandKind::Read, summary)
}

const fn write(usage: &'static str, summary: &'static str) -> CommandSpec {
    CommandSpec::new(usage, CommandKind::Write, summary)
}

/// A command that also writes when the memory is full: it frees memory, or takes little.
const fn write_when_full(usage: &'static str, summary: &'static str) -> CommandSpec {
    CommandSpec { needs_memory: false, ..write(usage, summary) }
}

const fn other(usage: &'static str, summary: &'static str) -> CommandSpec {
    CommandSpec::new(usage, CommandKind::Other, summary)
}

const fn transaction(usage: &'static str, summary: &'static str) -> CommandSpec {
    CommandSpec::new(usage, CommandKind::Transaction, summary)
}

const fn for_subscribers(usage: &'static str, summary: &'static str) -> CommandSpec {
    CommandSpec::new(usage, CommandKind::Listening, summary)
}

/// Commands of Redis.
#[rustfmt::skip]
pub(super) static REDIS: Groups = &[
    ("string", &[
        write("append key value", "Appends to a string."),
        write("decr key", "Decrements an integer by one."),
        write("decrby key decrement", "Decrements an integer."),
        read("get key", "Returns a value."),
        write_when_full("getdel key", "Returns a value and deletes the key."),
        write_when_full("getex key [EX seconds|PX milliseconds|EXAT unix-time-seconds|PXAT unix-time-milliseconds|PERSIST]", "Returns a value and sets or removes its expiry."),
        read("getrange key start end", "Returns a substring of a value."),
        write("getset key value", "Sets a value and returns the previous one."),
        write("incr key", "Increments an integer by one."),
        write("incrby key increment", "Increments an integer."),
        write("incrbyfloat key increment", "Increments a number by a floating-point amount."),
        read("lcs key1 key2 [LEN] [IDX] [MINMATCHLEN min-match-len] [WITHMATCHLEN]", "Finds the longest common subsequence of two strings."),
        read("mget key...", "Returns several values."),
        write("mset (key value)...", "Sets several values."),
        write("msetnx (key value)...", "Sets several values if none of the keys exists."),
        write("psetex key milliseconds value", "Sets a value with a time to live in milliseconds."),
        write("set key value [NX|XX] [GET] [EX seconds|PX milliseconds|EXAT unix-time-seconds|PXAT unix-time-milliseconds|KEEPTTL]", "Sets a value."),
        write("setex key seconds value", "Sets a value with a time to live in seconds."),
        write("setnx key value", "Sets a value if the key does not exist."),
        write("setrange key offset value", "Overwrites a string from an offset."),
        read("strlen key", "Returns the length of a value."),
        read("substr key start end", "Returns a substring of a value."),
    ]),
    ("bitmap", &[
        read("bitcount key [start end [BYTE|BIT]]", "Counts the bits that are set."),
        write("bitfield key [GET encoding offset|SET encoding offset value|INCRBY encoding offset increment|OVERFLOW (WRAP|SAT|FAIL)]...", "Reads and changes numbers of any width in a value."),
        read("bitfield_ro key [GET encoding offset]...", "Reads numbers of any width in a value."),
        write("bitop (AND|OR|XOR|NOT) destkey key...", "Combines values bit by bit."),
        read("bitpos key bit [start [end [BYTE|BIT]]]", "Finds the first bit that is set, or not set."),
        read("getbit key offset", "Returns a bit."),
        write("setbit key offset value", "Sets or clears a bit."),
    ]),
    ("hash", &[
        write_when_full("hdel key field...", "Deletes fields."),
        read("hexists key field", "Checks whether a field exists."),
        read("hget key field", "Returns the value of a field."),
        read("hgetall key", "Returns all fields with their values."),
        write("hincrby key field increment", "Increments the integer in a field."),
        write("hincrbyfloat key field increment", "Increments a field by a floating-point amount."),
        read("hkeys key", "Returns all fields."),
        read("hlen key", "Counts the fields."),
        read("hmget key field...", "Returns the values of several fields."),
        write("hmset key (field value)...", "Sets several fields."),
        read("hrandfield key [count [WITHVALUES]]", "Returns random fields."),
        read("hscan key cursor [MATCH pattern] [COUNT count]", "Iterates over fields with a cursor."),
        write("hset key (field value)...", "Sets fields, and counts the new ones."),
        write("hsetnx key field value", "Sets a field if it does not exist."),
        read("hstrlen key field", "Returns the length of a field's value."),
        read("hvals key", "Returns all values."),
    ]),
    ("list", &[
        write("blmove source destination (LEFT|RIGHT) (LEFT|RIGHT) timeout", "Moves an element to another list; blocks while the source is empty."),
        write_when_full("blmpop timeout numkeys key... (LEFT|RIGHT) [COUNT count]", "Pops from the first non-empty list; blocks while all are empty."),
        write_when_full("blpop key... timeout", "Pops the head of a list; blocks while all are empty."),
        write_when_full("brpop key... timeout", "Pops the tail of a list; blocks while all are empty."),
        write("brpoplpush source destination timeout", "Moves the tail of a list to the head of another; blocks while the source is empty."),
        read("lindex key index", "Returns the element at an index."),
        write("linsert key (BEFORE|AFTER) pivot element", "Inserts an element before or after a pivot."),
        read("llen key", "Counts the elements."),
        write("lmove source destination (LEFT|RIGHT) (LEFT|RIGHT)", "Pops an element from one list and pushes it to another."),
        write_when_full("lmpop numkeys key... (LEFT|RIGHT) [COUNT count]", "Pops elements from the first non-empty list."),
        write_when_full("lpop key [count]", "Pops elements from the head of a list."),
        read("lpos key element [RANK rank] [COUNT num-matches] [MAXLEN len]", "Returns the indices of matching elements."),
        write("lpush key element...", "Pushes elements to the head of a list."),
        write("lpushx key element...", "Pushes elements to the head of a list that exists."),
        read("lrange key start stop", "Returns the elements in a range of indices."),
        write_when_full("lrem key count element", "Removes occurrences of an element."),
        write("lset key index element", "Sets the element at an index."),
        write_when_full("ltrim key start stop", "Trims a list to a range of indices."),
        write_when_full("rpop key [count]", "Pops elements from the tail of a list."),
        write("rpoplpush source destination", "Moves the tail of a list to the head of another."),
        write("rpush key element...", "Pushes elements to the tail of a list."),
        write("rpushx key element...", "Pushes elements to the tail of a list that exists."),
    ]),
    ("set", &[
        write("sadd key member...", "Adds members, and counts the new ones."),
        read("scard key", "Counts the members."),
        read("sdiff key...", "Returns the difference of sets."),
        write("sdiffstore destination key...", "Stores the difference of sets."),
        read("sinter key...", "Returns the intersection of sets."),
        read("sintercard numkeys key... [LIMIT limit]", "Counts the members of an intersection."),
        write("sinterstore destination key...", "Stores the intersection of sets."),
        read("sismember key member", "Checks whether a set contains a member."),
        read("smembers key", "Returns all members."),
        read("smismember key member...", "Checks which of several members a set contains."),
        write_when_full("smove source destination member", "Moves a member to another set."),
        write_when_full("spop key [count]", "Pops random members."),
        read("srandmember key [count]", "Returns random members."),
        write_when_full("srem key member...", "Deletes members."),
        read("sscan key cursor [MATCH pattern] [COUNT count]", "Iterates over members with a cursor."),
        read("sunion key...", "Returns the union of sets."),
        write("sunionstore destination key...", "Stores the union of sets."),
    ]),
    ("sorted-set", &[
        write_when_full("bzmpop timeout numkeys key... (MIN|MAX) [COUNT count]", "Pops from the first non-empty sorted set; blocks while all are empty."),
        write_when_full("bzpopmax key... timeout", "Pops the member with the highest score; blocks while there is none."),
        write_when_full("bzpopmin key... timeout", "Pops the member with the lowest score; blocks while there is none."),
        write("zadd key [NX|XX] [GT|LT] [CH] [INCR] (score member)...", "Adds members with their scores."),
        read("zcard key", "Counts the members."),
        read("zcount key min max", "Counts the members between two scores."),
        read("zdiff numkeys key... [WITHSCORES]", "Returns the difference of sorted sets."),
        write("zdiffstore destination numkeys key...", "Stores the difference of sorted sets."),
        write("zincrby key increment member", "Increments a member's score."),
        read("zinter numkeys key... [WEIGHTS weight...] [AGGREGATE (SUM|MIN|MAX)] [WITHSCORES]", "Returns the intersection of sorted sets."),
        read("zintercard numkeys key... [LIMIT limit]", "Counts the members of an intersection."),
        write("zinterstore destination numkeys key... [WEIGHTS weight...] [AGGREGATE (SUM|MIN|MAX)]", "Stores the intersection of sorted sets."),
        read("zlexcount key min max", "Counts the members in a lexicographic range."),
        write_when_full("zmpop numkeys key... (MIN|MAX) [COUNT count]", "Pops members from the first non-empty sorted set."),
        read("zmscore key member...", "Returns several scores."),
        write_when_full("zpopmax key [count]", "Pops the members with the highest scores."),
        write_when_full("zpopmin key [count]", "Pops the members with the lowest scores."),
        read("zrandmember key [count [WITHSCORES]]", "Returns random members."),
        read("zrange key start stop [BYSCORE|BYLEX] [REV] [LIMIT offset count] [WITHSCORES]", "Returns a range of members by rank, score or lexicographic order."),
        read("zrangebylex key min max [LIMIT offset count]", "Returns the members in a lexicographic range."),
        read("zrangebyscore key min max [WITHSCORES] [LIMIT offset count]", "Returns the members between two scores."),
        write("zrangestore destination source min max [BYSCORE|BYLEX] [REV] [LIMIT offset count]", "Stores a range of members by rank, score or lexicographic order."),
        read("zrank key member [WITHSCORE]", "Returns the rank of a member, lowest score first."),
        write_when_full("zrem key member...", "Deletes members."),
        write_when_full("zremrangebylex key min max", "Deletes the members in a lexicographic range."),
        write_when_full("zremrangebyrank key start stop", "Deletes the members in a range of ranks."),
        write_when_full("zremrangebyscore key min max", "Deletes the members between two scores."),
        read("zrevrange key start stop [WITHSCORES]", "Returns the members in a range of ranks, highest score first."),
        read("zrevrangebylex key max min [LIMIT offset count]", "Returns the members in a lexicographic range, in reverse order."),
        read("zrevrangebyscore key max min [WITHSCORES] [LIMIT offset count]", "Returns the members between two scores, highest first."),
        read("zrevrank key member [WITHSCORE]", "Returns the rank of a member, highest score first."),
        read("zscan key cursor [MATCH pattern] [COUNT count]", "Iterates over members and scores with a cursor."),
        read("zscore key member", "Returns a score."),
        read("zunion numkeys key... [WEIGHTS weight...] [AGGREGATE (SUM|MIN|MAX)] [WITHSCORES]", "Returns the union of sorted sets."),
        write("zunionstore destination numkeys key... [WEIGHTS weight...] [AGGREGATE (SUM|MIN|MAX)]", "Stores the union of sorted sets."),
    ]),
    ("geo", &[
        write("geoadd key [NX|XX] [CH] (longitude latitude member)...", "Adds members with their positions."),
        read("geodist key member1 member2 [M|KM|FT|MI]", "Returns the distance between two members."),
        read("geohash key [member...]", "Returns positions as geohashes."),
        read("geopos key [member...]", "Returns positions as longitude and latitude."),
        write("georadius key longitude latitude radius (M|KM|FT|MI) [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] [ASC|DESC] [STORE destination|STOREDIST destination]", "Returns or stores the members around a position."),
        read("georadius_ro key longitude latitude radius (M|KM|FT|MI) [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] [ASC|DESC]", "Returns the members around a position."),
        write("georadiusbymember key member radius (M|KM|FT|MI) [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] [ASC|DESC] [STORE destination|STOREDIST destination]", "Returns or stores the members around a member."),
        read("georadiusbymember_ro key member radius (M|KM|FT|MI) [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] [ASC|DESC]", "Returns the members around a member."),
        read("geosearch key (FROMMEMBER member|FROMLONLAT longitude latitude) (BYRADIUS radius (M|KM|FT|MI)|BYBOX width height (M|KM|FT|MI)) [ASC|DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]", "Returns the members in a circle or a box."),
        write("geosearchstore destination source (FROMMEMBER member|FROMLONLAT longitude latitude) (BYRADIUS radius (M|KM|FT|MI)|BYBOX width height (M|KM|FT|MI)) [ASC|DESC] [COUNT count [ANY]] [STOREDIST]", "Stores the members in a circle or a box."),
    ]),
    ("hyperloglog", &[
        write("pfadd key [element...]", "Adds elements to a HyperLogLog."),
        read("pfcount key...", "Estimates the number of distinct elements."),
        write("pfmerge destkey [sourcekey...]", "Merges HyperLogLogs into one."),
    ]),
    ("stream", &[
        write_when_full("xack key group id...", "Acknowledges pending entries of a consumer group."),
        write("xadd key [NOMKSTREAM] [(MAXLEN|MINID) [=|~] threshold [LIMIT count]] (*|id) (field value)...", "Adds an entry."),
        write_when_full("xautoclaim key group consumer min-idle-time start [COUNT count] [JUSTID]", "Claims pending entries that have been idle for too long."),
        write_when_full("xclaim key group consumer min-idle-time id... [IDLE ms] [TIME unix-time-milliseconds] [RETRYCOUNT count] [FORCE] [JUSTID] [LASTID lastid]", "Claims the given pending entries for a consumer."),
        write_when_full("xdel key id...", "Deletes entries."),
        write_when_full("xgroup subcommand...", "Manages consumer groups."),
        write("xgroup|create key group (id|$) [MKSTREAM] [ENTRIESREAD entries-read]", "Creates a consumer group."),
        write("xgroup|createconsumer key group consumer", "Creates a consumer in a group."),
        write_when_full("xgroup|delconsumer key group consumer", "Deletes a consumer and its pending entries."),
        write_when_full("xgroup|destroy key group", "Deletes a group."),
        write_when_full("xgroup|setid key group (id|$) [ENTRIESREAD entries-read]", "Sets a group's last delivered ID."),
        read("xinfo subcommand...", "Describes streams."),
        read("xinfo|consumers key group", "Describes the consumers of a group."),
        read("xinfo|groups key", "Describes the groups of a stream."),
        read("xinfo|stream key [FULL [COUNT count]]", "Describes a stream."),
        read("xlen key", "Counts the entries."),
        read("xpending key group [[IDLE min-idle-time] start end count [consumer]]", "Returns entries that are delivered but not acknowledged."),
        read("xrange key start end [COUNT count]", "Returns the entries in a range of IDs."),
        read("xread [COUNT count] [BLOCK milliseconds] STREAMS key... id...", "Reads new entries of streams, optionally blocking."),
        write_when_full("xreadgroup GROUP group consumer [COUNT count] [BLOCK milliseconds] [NOACK] STREAMS key... id...", "Reads entries as a consumer of a group, optionally blocking."),
        read("xrevrange key end start [COUNT count]", "Returns the entries in a range of IDs, newest first."),
        write("xsetid key last-id [ENTRIESADDED entries-added] [MAXDELETEDID max-deleted-id]", "Sets a stream's last ID."),
        write_when_full("xtrim key (MAXLEN|MINID) [=|~] threshold [LIMIT count]", "Deletes the oldest entries."),
    ]),
    ("generic", &[
        write("copy source destination [DB destination-db] [REPLACE]", "Copies a key."),
        write_when_full("del key...", "Deletes keys."),
        read("dump key", "Serializes a value for RESTORE."),
        read("exists key...", "Counts how many of the keys exist."),
        write_when_full("expire key seconds [NX|XX|GT|LT]", "Sets a key's time to live in seconds."),
        write_when_full("expireat key unix-time-seconds [NX|XX|GT|LT]", "Sets a key's expiry as Unix time in seconds."),
        read("expiretime key", "Returns a key's expiry as Unix time in seconds."),
        read("keys pattern", "Returns the keys that match a pattern."),
        write_when_full("move key db", "Moves a key to another database."),
        other("object subcommand...", "Inspects how a value is stored."),
        read("object|encoding key", "Returns the encoding of a value."),
        read("object|freq key", "Returns a key's access frequency."),
        read("object|idletime key", "Returns a key's idle time in seconds."),
        read("object|refcount key", "Returns 1."),
        write_when_full("persist key", "Removes a key's expiry."),
        write_when_full("pexpire key milliseconds [NX|XX|GT|LT]", "Sets a key's time to live in milliseconds."),
        write_when_full("pexpireat key unix-time-milliseconds [NX|XX|GT|LT]", "Sets a key's expiry as Unix time in milliseconds."),
        read("pexpiretime key", "Returns a key's expiry as Unix time in milliseconds."),
        read("pttl key", "Returns a key's time to live in milliseconds."),
        read("randomkey", "Returns a random key."),
        write_when_full("rename key newkey", "Renames a key."),
        write_when_full("renamenx key newkey", "Renames a key if the new name does not exist."),
        write("restore key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]", "Creates a key from the output of DUMP."),
        read("scan cursor [MATCH pattern] [COUNT count] [TYPE type]", "Iterates over keys with a cursor."),
        write("sort key [BY pattern] [LIMIT offset count] [GET pattern]... [ASC|DESC] [ALPHA] [STORE destination]", "Sorts elements, and returns or stores them."),
        read("sort_ro key [BY pattern] [LIMIT offset count] [GET pattern]... [ASC|DESC] [ALPHA]", "Returns elements sorted."),
        read("touch key...", "Counts how many of the keys exist."),
        read("ttl key", "Returns a key's time to live in seconds."),
        read("type key", "Returns the type of a value."),
        write_when_full("unlink key...", "Deletes keys."),
        other("wait numreplicas timeout", "Waits until replicas have this connection's last write, and counts them."),
        other("waitaof numlocal numreplicas timeout", "Counts the servers that have the last write of this connection on their disks."),
    ]),
    ("transactions", &[
        transaction("discard", "Aborts a transaction."),
        transaction("exec", "Executes the commands queued since MULTI."),
        transaction("multi", "Begins a transaction: commands are queued until EXEC."),
        other("unwatch", "Stops watching all keys."),
        transaction("watch key...", "Watches keys: EXEC aborts if one of them changes."),
    ]),
    ("scripting", &[
        write_when_full("eval script numkeys [key...] [arg...]", "Runs a Lua script atomically."),
        read("eval_ro script numkeys [key...] [arg...]", "Runs a read-only Lua script."),
        write_when_full("evalsha sha1 numkeys [key...] [arg...]", "Runs a cached script by its SHA-1."),
        read("evalsha_ro sha1 numkeys [key...] [arg...]", "Runs a cached read-only script by its SHA-1."),
        write_when_full("fcall function numkeys [key...] [arg...]", "Calls a function of a library."),
        read("fcall_ro function numkeys [key...] [arg...]", "Calls a read-only function."),
        other("function subcommand...", "Manages libraries of functions."),
        write_when_full("function|delete library-name", "Deletes a library."),
        other("function|dump", "Serializes all libraries for FUNCTION RESTORE."),
        write_when_full("function|flush [ASYNC|SYNC]", "Deletes all libraries."),
        other("function|kill", "Replies that no function is running: the time limit stops each one."),
        other("function|list [LIBRARYNAME library-name-pattern] [WITHCODE]", "Describes libraries."),
        write("function|load [REPLACE] function-code", "Stores a library, and returns its name."),
        write("function|restore serialized-value [FLUSH|APPEND|REPLACE]", "Loads libraries from the output of FUNCTION DUMP."),
        other("function|stats", "Counts libraries and functions."),
        other("script subcommand...", "Manages the script cache."),
        other("script|exists sha1...", "Checks whether scripts are cached."),
        other("script|flush [ASYNC|SYNC]", "Empties the script cache."),
        other("script|load script", "Caches a script and returns its SHA-1."),
    ]),
    ("pubsub", &[
        for_subscribers("psubscribe pattern...", "Subscribes to channels that match patterns."),
        other("publish channel message", "Publishes a message to subscribers on all servers."),
        other("pubsub subcommand...", "Inspects subscriptions."),
        other("pubsub|channels [pattern]", "Returns the channels that have subscribers."),
        other("pubsub|numpat", "Counts the patterns that have subscribers."),
        other("pubsub|numsub [channel...]", "Counts the subscribers of channels."),
        other("pubsub|shardchannels [pattern]", "Returns the shard channels that have subscribers."),
        other("pubsub|shardnumsub [shardchannel...]", "Counts the subscribers of shard channels."),
        for_subscribers("punsubscribe [pattern...]", "Unsubscribes from patterns."),
        other("spublish shardchannel message", "Publishes a message to a shard channel's subscribers on all servers."),
        for_subscribers("ssubscribe shardchannel...", "Subscribes to shard channels."),
        for_subscribers("subscribe channel...", "Subscribes to channels."),
        for_subscribers("sunsubscribe [shardchannel...]", "Unsubscribes from shard channels."),
        for_subscribers("unsubscribe [channel...]", "Unsubscribes from channels."),
    ]),
    ("connection", &[
        other("auth [username] password", "Authenticates the connection."),
        other("client subcommand...", "Manages client connections."),
        other("client|getname", "Returns the name of this connection."),
        other("client|id", "Returns the ID of this connection."),
        other("client|info", "Describes this connection."),
        other("client|kill (addr|(ID client-id|TYPE type|ADDR ip:port|LADDR ip:port|USER username|SKIPME (yes|no))...)", "Closes connections."),
        other("client|list [TYPE type|ID client-id...]", "Describes connections."),
        other("client|no-evict (ON|OFF)", "Is accepted and has no effect."),
        other("client|no-touch (ON|OFF)", "Keeps this connection's commands from updating keys' access times."),
        other("client|reply (ON|OFF|SKIP)", "Turns replies to this connection on or off."),
        other("client|setinfo (LIB-NAME libname|LIB-VER libver)", "Sets the client library's name or version."),
        other("client|setname connection-name", "Names this connection."),
        other("client|unblock client-id [TIMEOUT|ERROR]", "Unblocks a client that waits in a blocking command."),
        other("echo message", "Returns a message."),
        other("hello [protover [AUTH username password] [SETNAME clientname]]", "Negotiates the protocol version."),
        for_subscribers("ping [message]", "Returns PONG, or a message."),
        transaction("quit [argument...]", "Closes the connection."),
        transaction("reset", "Resets the connection's state."),
        other("select index", "Selects a database."),
    ]),
    ("server", &[
        other("bgrewriteaof", "Does nothing: the log is compacted without a command."),
        other("bgsave [SCHEDULE]", "Does nothing: writes are saved without a command."),
        other("command [subcommand...]", "Describes all commands."),
        other("command|count", "Counts the commands."),
        other("command|docs [command-name...]", "Returns the documentation of commands."),
        other("command|getkeys command [argument...]", "Returns the keys among the arguments of a command."),
        other("command|info [command-name...]", "Describes commands."),
        other("command|list [argument...]", "Lists the names of commands."),
        other("config subcommand...", "Reads and changes settings."),
        other("config|get parameter...", "Returns settings."),
        other("config|set (parameter value)...", "Changes settings that the server's flags do not fix."),
        read("dbsize", "Counts the keys."),
        write_when_full("flushall [ASYNC|SYNC]", "Deletes all keys of all databases."),
        write_when_full("flushdb [ASYNC|SYNC]", "Deletes all keys of the database."),
        other("info [section...]", "Describes the server."),
        other("lastsave", "Returns the time up to which writes are saved, in seconds since 1970."),
        other("memory subcommand...", "Inspects memory usage."),
        other("memory|doctor", "Reports memory problems."),
        read("memory|usage key [SAMPLES count]", "Returns a key's memory usage in bytes."),
        other("role", "Returns the server's replication role."),
        other("save", "Replies when all acknowledged writes are saved."),
        other("shutdown [NOSAVE|SAVE] [NOW] [FORCE] [ABORT]", "Shuts the server down."),
        write_when_full("swapdb index1 index2", "Exchanges two databases."),
        other("slowlog subcommand...", "Inspects the slow log."),
        other("slowlog|get [count]", "Returns the latest entries of the slow log."),
        other("slowlog|len", "Counts the entries of the slow log."),
        other("slowlog|reset", "Empties the slow log."),
        other("time", "Returns the server's time."),
    ]),
];
